//! A synthetic run modelled on the `split-brain` scenario, for testing reports.

use crate::check::{Certificate, CheckName, Violation};
use crate::fault::kinds::Partition;
use crate::fault::schedule::{Fault, Target};
use crate::history::{Acknowledger, History, Operation, OperationStatus};
use crate::kv::{self, Key, Op, RequestId};
use crate::run::{
    CompletedRun, LivenessResult, OperationCounts, RunCounters, RunOutcome, RunPlan, SiteAvailability, Verdict,
    WriteOutage,
};
use crate::scenario::{AvailabilityBound, ExpectedSafety, Scenario, ScriptedOp, SiteConfig, SystemExpectation};
use crate::trace::{Event, EventKind, HostId, KeyScope, Role, Trace, digest};
use std::collections::BTreeMap;

const PARTITION_MS: u64 = 8000;
const HEALED_MS: u64 = 20_000;
const TAKEOVER_MS: u64 = PARTITION_MS + 1200;
const END_MS: u64 = 34_000;
const OPERATIONS: u32 = 1000;

/// Returns a scenario in which two data centres, with three and two voters, are partitioned for twelve seconds.
pub(crate) fn scenario() -> Scenario {
    let site =
        |name: &str, nodes, clients| SiteConfig { name: name.into(), nodes, clients, witness: false, standby: false };
    let group = |site: &str| vec![Target(site.into())];
    let bound = |site: &str, at_least, at_most| AvailabilityBound { site: site.into(), at_least, at_most };
    Scenario {
        coverage: Vec::new(),
        required_leader: None,
        swarm: None,
        snapshot_entries: None,
        retained_entries: None,
        disk_bytes: None,
        requires_raft_state: false,
        version: crate::scenario::FORMAT_VERSION,
        name: "split-brain".into(),
        title: "Two data centres lose the link between them".into(),
        description: "The link between west and east is cut for twelve seconds.".into(),
        sim: None,
        sites: vec![site("west", 3, 3), site("east", 2, 3)],
        latency: Default::default(),
        timing: Default::default(),
        workload: Default::default(),
        names: Default::default(),
        messages: Default::default(),
        faults: vec![Fault {
            at_ms: PARTITION_MS,
            for_ms: Some(HEALED_MS - PARTITION_MS),
            kind: Partition { groups: vec![group("west"), group("east")] }.into(),
            when: None,
        }],
        nemesis: None,
        expect: BTreeMap::from([
            (
                "raft".into(),
                SystemExpectation {
                    because: "Only the side with a quorum may acknowledge.".into(),
                    availability: vec![bound("west", Some(0.95), None), bound("east", None, Some(0.1))],
                    ..SystemExpectation::default()
                },
            ),
            (
                "dual-primary".into(),
                SystemExpectation {
                    safety: ExpectedSafety::SplitBrain,
                    because: "Both sides acknowledge.".into(),
                    ..SystemExpectation::default()
                },
            ),
        ]),
        program: None,
        explicit: None,
    }
}

/// Returns a trace with the faults and role changes.
fn role_trace(has_split_brain: bool) -> Trace {
    let mut trace = Trace {
        names: ["world", "n1", "n2", "n3", "n4", "n5", "west.clients", "east.clients"].map(String::from).to_vec(),
        nodes: 5,
        ..Trace::default()
    };
    let mut record = |t_ms: u64, host: u16, kind: EventKind| record(&mut trace, t_ms, host, kind);
    record(PARTITION_MS, 0, EventKind::FaultStart { fault: 0, resolved: None });
    record(HEALED_MS, 0, EventKind::FaultEnd { fault: 0 });
    let leader = |scope, term| EventKind::Role { role: Role::Leader, scope, term };
    if has_split_brain {
        record(100, 1, leader(KeyScope::Shard(0), 1));
        record(100, 4, leader(KeyScope::Shard(1), 1));
        record(TAKEOVER_MS, 1, leader(KeyScope::Shard(1), 2));
        record(TAKEOVER_MS, 4, leader(KeyScope::Shard(0), 2));
        record(HEALED_MS + 100, 1, EventKind::Role { role: Role::Follower, scope: KeyScope::Shard(1), term: 3 });
        record(HEALED_MS + 100, 4, EventKind::Role { role: Role::Follower, scope: KeyScope::Shard(0), term: 3 });
    } else {
        record(900, 1, EventKind::Role { role: Role::Candidate, scope: KeyScope::All, term: 1 });
        record(950, 1, leader(KeyScope::All, 1));
        record(12_000, 2, EventKind::Crash);
        record(14_000, 2, EventKind::Start);
        record(15_000, 3, EventKind::Pause);
        record(16_000, 3, EventKind::Resume);
    }
    trace
}

fn record(trace: &mut Trace, t_ms: u64, host: u16, kind: EventKind) {
    let seq = trace.events.len() as u32;
    trace.events.push(Event { t_ns: t_ms * 1_000_000, host: HostId(host), seq, kind });
}

/// Returns a synthetic run of `scenario`. The run shows a split-brain if `system` is `dual-primary`, and otherwise
/// resembles a run of Raft.
pub(crate) fn run(scenario: &Scenario, system: &str, seed: u64) -> CompletedRun {
    let has_split_brain = system == "dual-primary";
    let mut trace = role_trace(has_split_brain);
    let mut history = History::default();
    let mut script = Vec::new();
    for id in 0..OPERATIONS {
        let t_ms = 2000 + u64::from(id) * 28;
        let (client, east) = (id % 6, id % 6 >= 3);
        let (is_partitioned, settled) =
            ((PARTITION_MS..HEALED_MS).contains(&t_ms), (TAKEOVER_MS..HEALED_MS).contains(&t_ms));
        let key = Key(id % 8);
        let op = if id % 2 == 0 { Op::Put { key, value: u64::from(id) + 1000 } } else { Op::Get { key } };
        let request_id = RequestId { session: u64::from(client), sequence: u64::from(id / 6 + 1) };
        let shard = key.0 % 2;
        let node = match (has_split_brain, east) {
            (false, _) => 1,
            (true, true) if settled || shard == 1 => 4,
            (true, false) if !settled && shard == 1 => 4,
            (true, _) => 1,
        };
        let reachable = !is_partitioned || (node == 4) == east;
        let status = match (reachable, op) {
            (false, _) if settled => OperationStatus::Fail,
            (false, _) => OperationStatus::Info,
            (true, Op::Get { .. }) => OperationStatus::Ok {
                outcome: kv::Response::Value(Some(seed + u64::from(node))),
                by: Some(Acknowledger { node: HostId(node), term: 1 }),
            },
            (true, _) => OperationStatus::Ok {
                outcome: kv::Response::Done,
                by: Some(Acknowledger { node: HostId(node), term: 1 }),
            },
        };
        if reachable {
            record(&mut trace, t_ms + 4, node, EventKind::Acknowledge { request_id, key, term: 1 });
        }
        script.push(ScriptedOp { id, client, at_us: t_ms * 1000, op, fixed_expectation: false });
        let (planned_ns, end_ns) = (t_ms * 1_000_000, (t_ms + 5) * 1_000_000);
        history.operations.push(Operation {
            id,
            client,
            request_id,
            op,
            planned_ns,
            start_ns: planned_ns,
            end_ns,
            status,
            attempts: 1,
        });
    }
    record(&mut trace, END_MS, 1, EventKind::Final { state: seed });
    trace.sort();
    let mut plan = crate::run::build_plan(scenario, seed);
    plan.load.script = script;
    let outcome = outcome(system, &plan, &trace, &history);
    CompletedRun {
        outcome: RunOutcome { scenario: scenario.name.clone(), ..outcome },
        scenario: scenario.clone(),
        plan,
        message_faults: Vec::new(),
        trace,
        history,
        requests: Default::default(),
        reasons: Vec::new(),
        bytes_between_nodes: 0,
        programs: Default::default(),
    }
}

/// Returns the outcome of the run, with an empty scenario name.
fn outcome(system: &str, plan: &RunPlan, trace: &Trace, history: &History) -> RunOutcome {
    let has_split_brain = system == "dual-primary";
    let violations = Vec::from_iter(has_split_brain.then(split_brain));
    let verdict = if has_split_brain { Verdict::Violation } else { Verdict::Pass };
    let count = |predicate: fn(&OperationStatus) -> bool| {
        history.operations.iter().filter(|operation| predicate(&operation.status)).count() as u64
    };
    let mut acks_by_node = BTreeMap::new();
    for by in history.operations.iter().filter_map(Operation::acknowledger) {
        *acks_by_node.entry(trace.name(by.node).to_string()).or_insert(0) += 1;
    }
    let mut hasher = digest::DigestHasher::default();
    hasher.add(&trace.events);
    hasher.add(history);
    RunOutcome {
        fault_kinds: Default::default(),
        coverage: BTreeMap::new(),
        scenario: String::new(),
        system: system.into(),
        system_version: None,
        overloaded: false,
        seed: plan.spec.seed,
        verdict,
        violations,
        inconclusive: Vec::new(),
        inapplicable: Vec::new(),
        liveness: LivenessResult::Ok,
        converged: true,
        digest: hasher.finish(),
        // Hash the faults as JSON, because postcard cannot encode flattened fields.
        schedule_digest: digest::compute(
            &serde_json::to_string(plan.faults()).expect("faults should serialize to JSON"),
        ),
        script_digest: digest::compute(&plan.load.script),
        acked: count(|status| matches!(status, OperationStatus::Ok { .. })),
        failed: count(|status| *status == OperationStatus::Fail),
        unknown: count(|status| *status == OperationStatus::Info),
        lost_acked_writes: if has_split_brain { 31 } else { 0 },
        conflicting_acks: if has_split_brain { 2 } else { 0 },
        linearizable: Some(!has_split_brain),
        leader_changes: u64::from(!has_split_brain),
        sim: Some(plan.spec.simulator),
        leader_overlap_s: if has_split_brain { 10.9 } else { 0.0 },
        two_writers_s: if has_split_brain { 10.7 } else { 0.0 },
        acks_by_node,
        availability: availability(history),
        recovered_ms: Some(840),
        outages: vec![WriteOutage { fault: "partition".into(), from_ms: PARTITION_MS, during_ms: 1210, after_ms: 49 }],
        simulated_s: END_MS as f64 / 1000.0,
        tick_ms: 1,
        nodes: trace.nodes,
        hosts: trace.names.len() - 1,
        counters: RunCounters { messages_sent: 12_000, messages_dropped: 900, partitions: 1, ..RunCounters::default() },
    }
}

fn split_brain() -> Violation {
    Violation {
        check: CheckName::SplitBrain,
        certificate: Certificate {
            explanation:
                "client 0 put k0=1264 through n1 (epoch 2) at 9.396 s and client 3 read k0 = 4 through n4 (epoch 2) \
                       at 9.480 s, and neither node had applied the other's operation"
                    .into(),
            operations: vec![264, 267],
            nodes: vec![HostId(1), HostId(4)],
            terms: vec![2, 2],
            at_ns: Some(9_480_000_000),
            ..Certificate::default()
        },
    }
}

fn availability(history: &History) -> Vec<SiteAvailability> {
    let mut availability = Vec::new();
    for (site, east) in [("west", false), ("east", true)] {
        for (during, from, to) in
            [("run", 0, END_MS), ("faults", PARTITION_MS, HEALED_MS), ("settled", PARTITION_MS + 3600, HEALED_MS)]
        {
            let offered = history.operations.iter().filter(|operation| {
                (operation.client >= 3) == east && (from..to).contains(&(operation.planned_ns / 1_000_000))
            });
            let served_in_time = offered.clone().filter(|operation| operation.outcome().is_some()).count() as u64;
            let offered = offered.count() as u64;
            availability.push(SiteAvailability {
                site: site.into(),
                during: during.into(),
                from_ms: from,
                until_ms: to,
                served: OperationCounts { offered, served_in_time, late: 0, unserved: offered - served_in_time },
            });
        }
    }
    availability
}
