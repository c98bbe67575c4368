//! Shrinker tests with fake oracles. Each failure condition is known, so the minimized result can be checked exactly.

use super::candidate_search::edited;
use super::*;
use crate::{Scenario, ScriptedOp, SiteConfig, SitePairLatency};
use schism_checks::CheckName;
use schism_faults::kinds::{Crash, MajoritiesRing, Messages, OneWay, Partition};
use schism_faults::message_chaos::{MessageChaos, MessageFault, MessageFaultKind, MessageKey};
use schism_faults::schedule::{Fault, FaultKind, Target};
use schism_trace::kv::{Key, Op};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, MessageKind};
use std::sync::atomic::{AtomicU64, Ordering};

mod candidate_sequence;

/// An oracle that fails when the predicate holds, and panics on an invalid candidate.
struct FakeOracle<F>(F);

impl<F: Fn(&RunSpec) -> bool + Sync> ShrinkOracle for FakeOracle<F> {
    fn run(&self, candidate: &RunSpec) -> TrialResult {
        if let Err(error) = candidate.validate() {
            panic!("an invalid candidate was run: {}", error.to_plain_text());
        }

        let mut trial = TrialResult {
            verdict: "passes".to_owned(),
            at: Some(ScenarioTime::from_secs(20)),
            simulated_ms: candidate.settings.timing.duration_ms,
            ..TrialResult::default()
        };

        let FakeOracle(fails) = self;
        if fails(candidate) {
            trial.failed.push(FailedCheck::new(BROKEN, ""));
            trial.verdict = "broken".to_owned();
            trial.recording = Some(Recording::without_result(candidate.clone(), "raft"));
        }
        trial
    }
}

const LIMITS: ShrinkLimits = ShrinkLimits {
    jobs: 1,
    simulated_ms: u64::MAX,
};

/// The failure that the fake oracles report.
const BROKEN: Failure = Failure::Check(CheckName::Service);

/// Returns one minute of `chaos`, with a small script and a fault on every tenth message of one link.
fn recorded(seed: u64) -> Recording {
    let mut scenario = Scenario::parse("chaos", include_str!("../../../../../sims/chaos.toml")).unwrap();
    scenario.workload.operations = 200;

    let message_fault = |n: u64| {
        let message_key = MessageKey {
            from: HostId(1),
            to: HostId(5),
            kind: MessageKind::AppendEntries,
            n: n * 10,
        };
        MessageFault {
            key: message_key,
            action: MessageFaultKind::Delay,
            us: 500,
        }
    };
    let mut spec = scenario.generate(seed).unwrap();
    spec.message_faults = Some((0..30).map(message_fault).collect());
    Recording::without_result(spec, "raft")
}

fn has_kind(spec: &RunSpec, kind: &FaultKind) -> bool {
    spec.faults.iter().any(|fault| fault.kind.id() == kind.id())
}

fn has_operation(spec: &RunSpec, id: u32) -> bool {
    spec.script.iter().any(|op| op.id == id)
}

#[test]
fn shrinking_keeps_exactly_the_necessary_elements() {
    let seed = 3;
    let recorded = recorded(seed);

    // The failure needs an arbitrary choice of two kinds of fault, one operation and one delayed message.
    let first_kind = recorded.spec.faults[1].kind.clone();
    let second_kind = recorded.spec.faults[4].kind.clone();
    let op = recorded.spec.script[50].id;
    let has_delay = |spec: &RunSpec| {
        spec.message_faults
            .iter()
            .flatten()
            .any(|message_fault| message_fault.key.n == 70)
    };
    let oracle = FakeOracle(|spec: &RunSpec| {
        has_kind(spec, &first_kind) && has_kind(spec, &second_kind) && has_operation(spec, op) && has_delay(spec)
    });

    let shrunk = shrink(&recorded, BROKEN, &oracle, &LIMITS).unwrap();

    assert!(shrunk.finished);
    assert_eq!(shrunk.before.operations, 200);

    let spec = &shrunk.recording.spec;
    let needed_faults = if first_kind.name() == second_kind.name() { 1 } else { 2 };
    assert_eq!(shrunk.after.faults, needed_faults, "{spec:?}");
    assert_eq!(shrunk.after.message_faults, 1);
    assert_eq!(shrunk.after.operations, 1);
    assert_eq!(shrunk.after.clients, 1);
    assert_eq!(shrunk.after.keys, 1);

    for row in &shrunk.necessity {
        assert!(row.needed, "{row:?}");
        assert_eq!(row.verdict_without, "passes");
    }
    assert_eq!(
        shrunk.necessity.len(),
        needed_faults + 1,
        "expected one row per fault and message fault, and none for jitter"
    );

    assert_eq!(spec.seed, seed, "the seed should be unchanged");
    assert!(spec.settings.expect.is_empty());
    assert!(spec.reactions.is_empty());

    // The result round-trips through TOML.
    let text = shrunk.recording.to_toml();
    assert_eq!(Recording::parse("shrunk.toml", &text).unwrap(), shrunk.recording);
}

#[test]
fn unnecessary_faults_are_removed_when_budget_runs_out() {
    let recorded = recorded(3);
    // The failure needs an arbitrary choice of one kind of fault and one operation.
    let kind = recorded.spec.faults[4].kind.clone();
    let op = recorded.spec.script[50].id;
    let oracle = FakeOracle(|spec: &RunSpec| has_kind(spec, &kind) && has_operation(spec, op));
    // A budget of two full runs is too small for the search, so only the final removal of faults has an effect.
    let limits = ShrinkLimits {
        jobs: 1,
        simulated_ms: 2 * recorded.spec.settings.timing.duration_ms,
    };

    let shrunk = shrink(&recorded, BROKEN, &oracle, &limits).unwrap();

    assert!(!shrunk.finished);
    assert!(shrunk.after.operations > 1, "{:?}", shrunk.after);

    assert!(shrunk.before.faults > 1);
    assert_eq!(shrunk.after.faults, 1);
    assert_eq!(shrunk.after.message_faults, 0);
    assert!(shrunk.necessity.iter().all(|row| row.needed), "{:?}", shrunk.necessity);
}

/// An oracle for which [`BROKEN`] always fails, but comes first only while there is a fault.
struct TwoChecksOracle;

impl ShrinkOracle for TwoChecksOracle {
    fn run(&self, candidate: &RunSpec) -> TrialResult {
        let mut trial = FakeOracle(|_: &RunSpec| true).run(candidate);
        if candidate.faults.is_empty() {
            trial
                .failed
                .insert(0, FailedCheck::new(Failure::Check(CheckName::LostWrite), ""));
        }
        trial
    }
}

#[test]
fn cluster_with_stateless_nodes_keeps_its_size() {
    let nodes_after_shrinking = |stateless_nodes: &[u16]| {
        let mut recording = recorded(3);
        recording.spec.settings.hosts.stateless_nodes = stateless_nodes.to_vec();

        let oracle = FakeOracle(|spec: &RunSpec| !spec.faults.is_empty());
        let shrunk = shrink(&recording, BROKEN, &oracle, &LIMITS).unwrap();
        assert_eq!(shrunk.after.faults, 1);
        shrunk.after.nodes
    };

    assert!(nodes_after_shrinking(&[]) < 5);
    assert_eq!(nodes_after_shrinking(&[2]), 5);
}

#[test]
fn most_specific_check_stays_the_most_specific() {
    let shrunk = shrink(&recorded(3), BROKEN, &TwoChecksOracle, &LIMITS).unwrap();
    assert_eq!(shrunk.after.faults, 1);
}

#[test]
fn fault_that_only_hides_a_more_specific_failure_is_kept_but_not_called_needed() {
    let shrunk = shrink(&recorded(3), BROKEN, &TwoChecksOracle, &LIMITS).unwrap();
    assert!(
        matches!(shrunk.necessity[..], [FaultNecessity { needed: false, .. }]),
        "{:?}",
        shrunk.necessity
    );
}

#[test]
fn fault_that_prevents_service_is_not_moved_into_the_start_up() {
    /// An oracle for which any fault causes the given failure.
    struct FailsWithAnyFault(Failure);

    impl ShrinkOracle for FailsWithAnyFault {
        fn run(&self, candidate: &RunSpec) -> TrialResult {
            let mut trial = FakeOracle(|spec: &RunSpec| !spec.faults.is_empty()).run(candidate);
            for failed in &mut trial.failed {
                failed.check = self.0;
            }
            trial
        }
    }

    for check in [CheckName::Liveness, CheckName::ConnectedMajority].map(Failure::Check) {
        let shrunk = shrink(&recorded(3), check, &FailsWithAnyFault(check), &LIMITS)
            .unwrap()
            .recording
            .spec;
        // The start-up lasts for at least one election timeout.
        assert!(
            shrunk.faults[0].at_ms >= shrunk.settings.timing.election_min_ms,
            "{check}"
        );
    }
}

#[test]
fn cancelled_search_returns_its_best_result_without_further_trials() {
    const TRIALS_UNTIL_CANCELLED: u64 = 6;

    /// An oracle for which every run with a fault fails, and which counts its trials.
    #[derive(Default)]
    struct CancellingOracle {
        trials: AtomicU64,
    }

    impl ShrinkOracle for CancellingOracle {
        fn run(&self, candidate: &RunSpec) -> TrialResult {
            self.trials.fetch_add(1, Ordering::Relaxed);
            FakeOracle(|spec: &RunSpec| !spec.faults.is_empty()).run(candidate)
        }

        fn is_cancelled(&self) -> bool {
            self.trials.load(Ordering::Relaxed) >= TRIALS_UNTIL_CANCELLED
        }
    }

    let oracle = CancellingOracle::default();
    let shrunk = shrink(&recorded(3), BROKEN, &oracle, &LIMITS).unwrap();

    assert!(!shrunk.finished);
    assert_eq!(oracle.trials.into_inner(), TRIALS_UNTIL_CANCELLED);
    assert!(shrunk.after.faults > 0);
    assert!(shrunk.after.duration_ms < shrunk.before.duration_ms);
}

/// Returns a failure condition derived from `seed`. The condition holds only if the run retains certain faults,
/// operations and nodes, and has a minimum duration.
fn random_condition(seed: u64) -> impl Fn(&RunSpec) -> bool + Sync {
    move |spec: &RunSpec| {
        let choose = |salt: u64, bound: u64| rng::scale_below(rng::hash(seed, &[salt]), bound);
        let size = RunSize::from_spec(spec);
        let needs_operation = |salt| seed.is_multiple_of(3) || has_operation(spec, 1 + choose(salt, 60) as u32);
        size.faults as u64 >= choose(1, 4)
            && size.nodes as u64 > choose(2, 5)
            && size.clients as u64 > choose(3, 3)
            && size.duration_ms >= choose(4, 9000)
            && size.message_faults as u64 >= choose(5, 3)
            && needs_operation(6)
            && needs_operation(7)
    }
}

#[test]
fn result_is_valid_failing_and_minimal_for_random_conditions() {
    for seed in 0..6 {
        let fails = random_condition(seed);
        let shrunk = shrink(&recorded(seed), BROKEN, &FakeOracle(&fails), &LIMITS).unwrap();
        let minimized = &shrunk.recording.spec;
        assert!(shrunk.finished, "seed {seed}: {:?}", shrunk.after);
        assert!(fails(minimized), "seed {seed}: {:?}", shrunk.after);

        for fault in 0..shrunk.after.faults {
            let fewer = list_reductions::without_faults(minimized, fault, fault + 1);
            assert!(!fails(&fewer), "seed {seed}: fault {fault}");
        }

        for op in 0..shrunk.after.operations {
            let fewer = list_reductions::without_operations(minimized, op, op + 1);
            assert!(!fails(&fewer), "seed {seed}: operation {op}");
        }

        for node in 0..shrunk.after.nodes {
            if let Some(fewer) = host_reductions::without_nodes(minimized, node, node + 1)
                && fewer.validate().is_ok()
            {
                assert!(!fails(&fewer), "seed {seed}: node {node}");
            }
        }
    }
}

#[test]
fn result_is_independent_of_job_count() {
    for seed in 0..3 {
        let shrunk = |jobs, simulated_ms| {
            shrink(
                &recorded(seed),
                BROKEN,
                &FakeOracle(random_condition(seed)),
                &ShrinkLimits { jobs, simulated_ms },
            )
            .unwrap()
        };

        assert_eq!(shrunk(1, u64::MAX), shrunk(4, u64::MAX));

        // This also holds if the budget runs out partway.
        let one = shrunk(1, 2_000_000);
        let four = shrunk(4, 2_000_000);
        assert_eq!(one.recording, four.recording);
        assert_eq!(one.trials, four.trials);
        assert_eq!(one.finished, four.finished);
    }
}

#[test]
fn result_still_fails_when_budget_runs_out() {
    let seed = 4;
    let recorded = recorded(seed);
    let fails = random_condition(seed);
    let spent_ms = AtomicU64::new(0);
    let oracle = FakeOracle(|spec: &RunSpec| {
        spent_ms.fetch_add(spec.settings.timing.duration_ms, Ordering::Relaxed);
        fails(spec)
    });
    let limits = ShrinkLimits {
        jobs: 1,
        simulated_ms: 100_000,
    };

    let shrunk = shrink(&recorded, BROKEN, &oracle, &limits).unwrap();

    assert!(!shrunk.finished);
    assert!(fails(&shrunk.recording.spec));

    // The search may exceed its budget by one trial, which is at most as long as the original run.
    let search_ms = limits.simulated_ms + recorded.spec.settings.timing.duration_ms;
    // Up to two passes then try to remove each fault, all message faults, and the jitter.
    let trials_per_pass = shrunk.before.faults as u64 + 2;
    let removal_ms = 2 * trials_per_pass * shrunk.after.duration_ms;
    // Finally, the necessity table takes one trial per row.
    let table_ms = shrunk.necessity.len() as u64 * shrunk.after.duration_ms;
    assert!(spent_ms.into_inner() <= search_ms + removal_ms + table_ms);
}

#[test]
fn run_without_the_given_failure_is_rejected() {
    let error = shrink(&recorded(1), BROKEN, &FakeOracle(|_: &RunSpec| false), &LIMITS).unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot reproduce the service failure: the run passes"
    );

    let other_failure = Failure::Check(CheckName::SplitBrain);
    assert!(shrink(&recorded(1), other_failure, &FakeOracle(|_: &RunSpec| true), &LIMITS).is_err());
}

#[test]
fn panic_is_shrunk_without_a_recording() {
    /// An oracle for which any run with operation 5 aborts, and so leaves no recording.
    struct Panics;
    impl ShrinkOracle for Panics {
        fn run(&self, candidate: &RunSpec) -> TrialResult {
            let mut failed = Vec::new();
            if has_operation(candidate, 5) {
                failed.push(FailedCheck::new(Failure::Aborted, ""));
            }
            TrialResult {
                failed,
                verdict: "panics".into(),
                simulated_ms: 1,
                ..TrialResult::default()
            }
        }
    }

    let mut recorded = recorded(1);
    // Without a list, the message faults are derived from hashes, at the rates in `settings.messages`.
    recorded.spec.message_faults = None;

    let shrunk = shrink(&recorded, Failure::Aborted, &Panics, &LIMITS).unwrap();

    assert_eq!(shrunk.after.faults, 0);
    assert_eq!(shrunk.after.message_faults, 0);
    assert_eq!(shrunk.after.operations, 1);
    assert_eq!(shrunk.after.nodes, 1);
    assert_eq!(
        shrunk.recording.spec.settings.messages,
        Default::default(),
        "hash-derived message faults should also be removed"
    );
}

#[test]
fn first_failing_candidate_is_accepted_and_later_ones_are_not_charged() {
    let recorded = recorded(2);
    let oracle = FakeOracle(|spec: &RunSpec| RunSize::from_spec(spec).operations != 190);

    for jobs in [1, 3] {
        let limits = ShrinkLimits { jobs, ..LIMITS };
        let mut search = ShrinkSearch::new(&recorded, BROKEN, &oracle, &limits).unwrap();
        let without = |count| Some(list_reductions::without_operations(&recorded.spec, 0, count));

        let accepted = search.try_candidates([None, without(10), without(20), without(30)]);

        assert_eq!(accepted, Some(2));
        assert_eq!(RunSize::from_spec(search.best()).operations, 180);
        assert_eq!(search.trial_count(), 3);
    }
}

#[test]
fn ddmin_finds_jointly_necessary_operations() {
    let recorded = recorded(2);
    let needed = [7, 8, 150];
    let oracle = FakeOracle(|spec: &RunSpec| needed.iter().all(|id| has_operation(spec, *id)));
    let mut search = ShrinkSearch::new(&recorded, BROKEN, &oracle, &LIMITS).unwrap();

    let min_chunk = 1;
    ddmin(
        &mut search,
        min_chunk,
        |spec| spec.script.len(),
        |base, from, to| Some(list_reductions::without_operations(base, from, to)),
    );

    assert!(search.accepted_count() > 0);
    let ids: Vec<u32> = search.best().script.iter().map(|op| op.id).collect();
    assert_eq!(ids, needed);
    assert!(
        search.trial_count() < 100,
        "{} trials for 3 of 200",
        search.trial_count()
    );
}

/// Returns a run with sites east (3 nodes, 2 clients) and west (2 nodes, 1 client). Hosts 1 to 5 are nodes, and 6
/// and 7 are client hosts.
fn two_sites() -> RunSpec {
    let mut spec = recorded(1).spec;
    spec.settings.sites[0].clients = 2;
    spec.settings.sites[1].clients = 1;
    spec.faults = faults_of_two_sites();
    spec.script = script_of_two_sites();
    spec.message_faults = Some(vec![
        lost_request(2, 3),
        lost_request(3, 5),
        lost_request(6, 1),
        lost_request(7, 4),
    ]);
    spec
}

/// Returns four faults that name hosts in different ways. One starts each second, and lasts for 500 ms.
fn faults_of_two_sites() -> Vec<Fault> {
    let group = |names: &[&str]| -> Vec<Target> { names.iter().map(|name| Target((*name).into())).collect() };

    let partition = Partition {
        groups: vec![group(&["n2", "n4"]), group(&["n5"])],
    };
    let crash = Crash { target: "n2".into() };
    let one_way = OneWay {
        from: group(&["west"]),
        to: group(&["east.clients"]),
    };
    let ring = MajoritiesRing {
        order: group(&["n5", "n4", "n3", "n2", "n1"]),
    };

    vec![
        Fault::new(1000, Some(500), partition),
        Fault::new(2000, Some(500), crash),
        Fault::new(3000, Some(500), one_way),
        Fault::new(4000, Some(500), ring),
    ]
}

/// Returns one operation for each of the three clients. The IDs and the keys have gaps.
fn script_of_two_sites() -> Vec<ScriptedOp> {
    let op = |id, client, at_us, op| ScriptedOp {
        id,
        client,
        at_us,
        op,
        fixed_expectation: false,
        node: None,
    };
    let cas = Op::Cas {
        key: Key(2),
        expected: None,
        new: 9,
    };

    vec![
        op(1, 0, 1_000_000, Op::Get { key: Key(2) }),
        op(4, 1, 2_000_000, Op::Put { key: Key(7), value: 4 }),
        op(9, 2, 5_000_000, cas),
    ]
}

fn lost_request(from: u16, to: u16) -> MessageFault {
    let message_key = MessageKey {
        from: HostId(from),
        to: HostId(to),
        kind: MessageKind::Request,
        n: 0,
    };
    MessageFault {
        key: message_key,
        action: MessageFaultKind::Lose,
        us: 0,
    }
}

fn fault_descriptions(spec: &RunSpec) -> Vec<String> {
    spec.validate().unwrap();
    spec.faults.iter().map(|fault| fault.kind.to_string()).collect()
}

fn message_faults(spec: &RunSpec) -> Vec<(u16, u16)> {
    let message_faults = spec.message_faults.as_deref().unwrap();
    message_faults
        .iter()
        .map(|message_fault| (message_fault.key.from.0, message_fault.key.to.0))
        .collect()
}

#[test]
fn removing_a_node_renumbers_the_later_hosts() {
    // This removes n2, and with it its crash and its message fault.
    let fewer = host_reductions::without_nodes(&two_sites(), 1, 2).unwrap();

    assert_eq!(
        fault_descriptions(&fewer),
        [
            "partition n3 | n4",
            "one-way partition west -> east.clients",
            "ring of majorities n4, n3, n2, n1"
        ]
    );
    assert_eq!(message_faults(&fewer), [(2, 4), (5, 1), (6, 3)]);
}

#[test]
fn removing_a_site_renumbers_the_other_hosts_and_clients() {
    // West's nodes n4 and n5 become n1 and n2, and its client host becomes host 3.
    let east = 0;
    let west_alone = host_reductions::without_site(&two_sites(), east).unwrap();
    assert_eq!(fault_descriptions(&west_alone), ["partition n1 | n2"]);
    assert_eq!(message_faults(&west_alone), [(3, 1)]);
    assert_eq!(west_alone.script.len(), 1);

    let remaining = west_alone.script[0];
    assert_eq!(remaining.id, 9);
    assert_eq!(remaining.client, 0);
    assert_eq!(remaining.at_us, 5_000_000);
    assert!(matches!(remaining.op, Op::Cas { .. }));
}

#[test]
fn removing_the_clients_of_a_site_renumbers_the_later_client_hosts() {
    // Without its two clients, east has no client host, so that of west changes from 7 to 6.
    let quiet_east = host_reductions::without_clients(&two_sites(), 0, 2).unwrap();
    assert_eq!(message_faults(&quiet_east), [(2, 3), (3, 5), (6, 4)]);
    assert_eq!(
        fault_descriptions(&quiet_east).len(),
        3,
        "the one-way partition should be removed along with its target"
    );
}

#[test]
fn last_client_and_last_node_are_not_removed() {
    let base = two_sites();
    assert_eq!(host_reductions::without_clients(&base, 0, 3), None);
    assert_eq!(host_reductions::without_nodes(&base, 0, 5), None);
}

#[test]
fn merging_removes_a_client() {
    let merged = host_reductions::merge_clients(&two_sites(), 1, 2).unwrap();
    assert_eq!(host_reductions::client_count(&merged), 2);
}

#[test]
fn latency_is_kept_while_both_sites_remain() {
    let mut base = two_sites();
    base.settings.sites.push(SiteConfig {
        name: "north".into(),
        nodes: 1,
        clients: 0,
        ..base.settings.sites[0].clone()
    });
    let between = |a: &str, b: &str| SitePairLatency {
        a: a.into(),
        b: b.into(),
        ms: 20,
    };
    base.settings.latency.between = vec![
        between("east", "west"),
        between("west", "north"),
        between("north", "east"),
    ];

    let north = base.settings.sites.len() - 1;
    let fewer = host_reductions::without_site(&base, north).unwrap();
    assert_eq!(fewer.settings.latency.between, [between("east", "west")]);
}

/// Returns `base` with a scheduled fault that loses messages, and without its list of message faults.
fn with_scheduled_message_loss(base: &RunSpec) -> RunSpec {
    edited(base, |spec| {
        let chaos = MessageChaos {
            loss_ppm: 1000,
            ..MessageChaos::default()
        };
        let kind = Messages::all(chaos);
        spec.faults.push(Fault::new(9000, Some(500), kind));
        spec.message_faults = None;
    })
}

#[test]
fn outage_keeps_the_scheduled_fault_that_loses_its_messages() {
    const OUTAGE: Failure = Failure::Check(CheckName::Liveness);

    /// Fails if a message is lost, and lists that message in the recording, as a simulation does.
    struct FailsOnLoss(Vec<MessageFault>);

    impl ShrinkOracle for FailsOnLoss {
        fn run(&self, candidate: &RunSpec) -> TrialResult {
            let mut spec = candidate.clone();
            let drawn = if has_scheduled_loss(&spec) { &self.0[..] } else { &[] };
            if spec.message_faults.get_or_insert(drawn.to_vec()).is_empty() {
                return TrialResult::default();
            }

            TrialResult {
                failed: vec![FailedCheck::new(OUTAGE, "")],
                recording: Some(Recording::without_result(spec, "raft")),
                ..TrialResult::default()
            }
        }
    }

    fn has_scheduled_loss(spec: &RunSpec) -> bool {
        has_kind(spec, &Messages::all(MessageChaos::NONE).into())
    }

    let mut recorded = recorded(3);
    let oracle = FailsOnLoss(recorded.spec.message_faults.take().unwrap());
    recorded.spec = with_scheduled_message_loss(&recorded.spec);

    let shrunk = shrink(&recorded, OUTAGE, &oracle, &LIMITS).unwrap();
    assert_eq!(shrunk.after.faults, 1);
    assert!(has_scheduled_loss(&shrunk.recording.spec));
}

#[test]
fn scheduled_message_faults_can_be_removed() {
    let base = two_sites();
    let disturbed = with_scheduled_message_loss(&base);

    assert_eq!(
        fault_descriptions(&disturbed).len(),
        fault_descriptions(&base).len() + 1
    );
    assert_eq!(
        fault_descriptions(&list_reductions::without_scheduled_message_faults(&disturbed)),
        fault_descriptions(&base)
    );
}

#[test]
fn removing_jitter_keeps_message_loss() {
    let disturbed = with_scheduled_message_loss(&two_sites());
    let baseline = disturbed.settings.messages;
    assert!(baseline.jitter_ms > 0);
    assert!(baseline.loss_ppm > 0);

    assert_eq!(
        list_reductions::without_jitter(&disturbed).settings.messages,
        MessageChaos {
            jitter_ms: 0,
            ..baseline
        }
    );
}

#[test]
fn keys_are_renumbered_or_unused_keys_removed() {
    let mut base = two_sites();
    base.workload.keys = 20;
    let [compact, lowered, middle] = list_reductions::fewer_keys(&base).try_into().unwrap();
    let keys = |spec: &RunSpec| spec.script.iter().map(|op| op.op.key().0).collect::<Vec<_>>();

    assert_eq!(keys(&compact), [0, 1, 0]);
    assert_eq!(compact.workload.keys, 2);
    assert_eq!(keys(&lowered), [2, 7, 2]);
    assert_eq!(lowered.workload.keys, 8);
    assert_eq!(middle.workload.keys, 16);

    base.workload.keys = 16;
    assert_eq!(
        list_reductions::fewer_keys(&base).len(),
        2,
        "a candidate must have strictly fewer keys"
    );
}

#[test]
fn cas_is_replaced_with_a_put() {
    let put = list_reductions::replace_with_put(&two_sites(), 2).unwrap();
    assert_eq!(put.script[2].op, Op::Put { key: Key(2), value: 9 });
    assert_eq!(list_reductions::replace_with_put(&put, 2), None);
}

#[test]
fn delete_is_replaced_with_a_put_of_an_unused_value() {
    let mut base = two_sites();
    base.script[0].op = Op::Delete { key: Key(2) };
    base.script[1].op = Op::Put { key: Key(7), value: 1 };

    let put = list_reductions::replace_with_put(&base, 0).unwrap();
    assert_eq!(put.script[0].op, Op::Put { key: Key(2), value: 2 });
}

#[test]
fn operations_are_moved_to_each_used_key() {
    let keys_of = |spec: &RunSpec| spec.script.iter().map(|op| op.op.key().0).collect();
    let keys: Vec<Vec<u32>> = list_reductions::on_one_key(&two_sites()).iter().map(keys_of).collect();
    assert_eq!(keys, [[2, 2, 2], [7, 7, 7]]);
}

fn bare_two_sites() -> RunSpec {
    list_reductions::without_unused_fields(&two_sites(), "short")
}

/// Returns the start and the duration of each fault.
fn fault_times(spec: &RunSpec) -> Vec<(u64, Option<u64>)> {
    spec.validate().unwrap();
    spec.faults.iter().map(|fault| (fault.at_ms, fault.for_ms)).collect()
}

fn scheduled_ms(spec: &RunSpec) -> Vec<u64> {
    spec.script.iter().map(|op| op.at().as_millis()).collect()
}

#[test]
fn truncation_removes_later_events_and_shortens_faults() {
    let base = bare_two_sites();

    let short = time_reductions::truncate(&base, 2200).unwrap();
    assert_eq!(fault_times(&short), [(1000, Some(500)), (2000, Some(200))]);
    assert_eq!(scheduled_ms(&short), [1000, 2000]);
    assert_eq!(short.settings.timing.duration_ms, 2200);

    let shorter = time_reductions::truncate(&base, 2000).unwrap();
    assert_eq!(fault_times(&shorter), [(1000, Some(500))]);
    assert_eq!(scheduled_ms(&shorter), [1000]);

    assert_eq!(time_reductions::truncate(&base, 60_000), None);
    assert_eq!(
        time_reductions::candidate_end_times(10_000, Some(9_900)),
        [4950, 7425],
        "end times must precede the original end"
    );
}

#[test]
fn removing_an_interval_moves_later_events() {
    let base = bare_two_sites();

    // From the middle of the second fault to the middle of the third.
    let excised = time_reductions::remove_interval(&base, 2300, 3100).unwrap();
    assert_eq!(
        fault_times(&excised),
        [
            (1000, Some(500)),
            (2000, Some(300)),
            (2300, Some(400)),
            (3200, Some(500))
        ]
    );
    assert_eq!(scheduled_ms(&excised), [1000, 2000, 4200]);
    assert_eq!(excised.settings.timing.duration_ms, 59_200);

    assert_eq!(time_reductions::remove_interval(&base, 2000, 2000), None);
    assert_eq!(time_reductions::remove_interval(&base, 0, 60_000), None);
}

#[test]
fn either_half_of_a_fault_can_be_kept() {
    let base = bare_two_sites();

    let first = time_reductions::halve_fault(&base, 0, Half::First).unwrap();
    assert_eq!(fault_times(&first)[0], (1000, Some(250)));

    let second = time_reductions::halve_fault(&base, 0, Half::Second).unwrap();
    assert_eq!(fault_times(&second)[0], (1250, Some(250)));
}

#[test]
fn times_are_rounded_down_but_short_faults_keep_their_duration() {
    let unaligned = edited(&bare_two_sites(), |spec| {
        spec.faults[0].at_ms = 1013;
        spec.faults[1].for_ms = Some(7);
        spec.script[0].at_us = 1_012_345;
    });

    let halved = time_reductions::halve_fault(&unaligned, 1, Half::First);
    assert_eq!(halved, None, "half the duration is less than one tick");

    let rounded = time_reductions::round_faults(&unaligned, 10);
    assert_eq!(fault_times(&rounded)[..2], [(1010, Some(500)), (2000, Some(7))]);

    let rounded = time_reductions::round_operations(&unaligned, 10);
    assert_eq!(scheduled_ms(&rounded)[0], 1010);
}

/// An oracle whose probes read one key many times, and then another. That read fails if it follows one of the first key.
struct ProbingOracle;

impl ProbingOracle {
    const FIRST_KEY: Key = Key(0);
    const LAST_KEY: Key = Key(1);
    const PROBES: u32 = 30;

    fn probe(index: u32) -> ScriptedOp {
        let is_last = index == Self::PROBES;
        let key = if is_last { Self::LAST_KEY } else { Self::FIRST_KEY };
        ScriptedOp {
            id: 10_000 + index,
            client: 0,
            at_us: 1000 * u64::from(index),
            op: Op::Get { key },
            fixed_expectation: false,
            node: None,
        }
    }
}

impl ShrinkOracle for ProbingOracle {
    fn run(&self, candidate: &RunSpec) -> TrialResult {
        let probes: Vec<ScriptedOp> = (1..=Self::PROBES).map(Self::probe).collect();
        let operations = candidate.script.iter().chain(&probes);
        let failing_read = operations
            .skip_while(|read| read.op.key() != Self::FIRST_KEY)
            .find(|read| read.op.key() == Self::LAST_KEY)
            .unwrap();

        let mut trial = FakeOracle(|spec: &RunSpec| spec.workload.keys > Self::LAST_KEY.0).run(candidate);
        if let Some(failed) = trial.failed.first_mut() {
            failed.operations = vec![vec![failing_read.id]];
        }
        trial.probes = probes;
        trial
    }
}

/// Shrinks a failure that only probes expose, with a budget of `simulated_ms`.
fn shrink_probes(simulated_ms: u64) -> ShrinkResult {
    let mut recorded = recorded(3);
    recorded.spec.script.clear();
    let limits = ShrinkLimits { simulated_ms, ..LIMITS };
    shrink(&recorded, BROKEN, &ProbingOracle, &limits).unwrap()
}

#[test]
fn only_the_necessary_probes_are_added_to_the_script() {
    let shrunk = shrink_probes(u64::MAX);

    let keys: Vec<Key> = shrunk.recording.spec.script.iter().map(|read| read.op.key()).collect();
    assert_eq!(keys, [ProbingOracle::FIRST_KEY, ProbingOracle::LAST_KEY]);
}

#[test]
fn a_search_that_keeps_unnecessary_probes_is_not_finished() {
    let budgets_ms = (1..100).map(|step| step * 10_000);

    let first_finished = budgets_ms.map(shrink_probes).find(|shrunk| shrunk.finished).unwrap();

    assert_eq!(first_finished.after.operations, 2);
}
