//! Tests of the status of faults, with fixed traces and histories.

use super::*;
use crate::plan::RunPlan;
use crate::systems::SystemCapabilities;
use crate::verdict::inconclusive::fault_status::untested_kinds;
use Cause::*;
use FaultStatus::{Exercised, Supported};
use schism_checks::history::{History, Operation, OperationStatus};
use schism_faults::schedule::IneffectiveFault;
use schism_scenario::{RunSpec, Scenario};
use schism_sim::sim::SimulationSpec;
use schism_trace::kv::{Key, Op, Response};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, KeyScope, MessageId, MessageKind, Role};
use std::time::Duration;

const CLUSTER: &str = r#"
version = 1
name = "faults"
title = "Faults"
sites = [{ name = "a", nodes = 3, clients = 3 }]
"#;

const CRASH: &str = "fault = 'crash', target = 'n1'";
const OTHER_CRASH: &str = "fault = 'crash', target = 'n2'";
const LEADER_CRASH: &str = "fault = 'crash', target = '@leader'";
const POWER_LOSS: &str = "fault = 'power_loss', target = 'n1'";
const DISK_ERRORS: &str = "fault = 'disk_errors', target = 'n1'";
const WIPE: &str = "fault = 'wipe', target = 'n3'";
const MEMBERSHIP: &str = "fault = 'membership', voters = ['n1', 'n2']";
const PARTITION: &str = "fault = 'partition', groups = [['n1'], ['n2']]";
const SHORT_FLAPS: &str = "fault = 'flapping', groups = [['n1'], ['n2']], down_ms = 100, up_ms = 1000";
const LOSS: &str = "fault = 'messages', from = ['n1'], to = ['n2'], loss_ppm = 1";
const DUPLICATION: &str = "fault = 'messages', from = ['n1'], to = ['n2'], duplicate_ppm = 1, reorder_ms = 5";

const SYNC: EventKind = EventKind::Sync { writes: 1 };

/// The records of a run that was never simulated.
pub(crate) struct HandwrittenRun {
    pub spec: RunSpec,
    simulation: SimulationSpec,
    output: SimOutput,
    history: History,
    capabilities: SystemCapabilities,
    uses_node_protocol: bool,
}

impl HandwrittenRun {
    /// Creates a run of three nodes without events or operations. `fields` is the rest of its scenario.
    pub(crate) fn new(fields: &str) -> HandwrittenRun {
        let scenario = Scenario::parse("faults", &format!("{CLUSTER}{fields}")).unwrap();
        let spec = scenario.generate(1).unwrap();
        HandwrittenRun {
            simulation: RunPlan::new(&spec).spec,
            spec,
            output: SimOutput::default(),
            history: History::default(),
            capabilities: SystemCapabilities {
                disks: true,
                members: true,
                leader: true,
            },
            uses_node_protocol: false,
        }
    }

    /// Replaces the history with acknowledged operations, given as (client, operation, start in seconds).
    pub(crate) fn with_operations(mut self, operations: &[(u32, Op, u64)]) -> HandwrittenRun {
        let status = OperationStatus::Ok {
            outcome: Response::Done,
            by: None,
        };

        self.history.operations.clear();
        for &(client, op, start_s) in operations {
            let start = ScenarioTime::from_secs(start_s);
            let operation = Operation::new(0, op, start..start + Duration::from_millis(5), status);
            self.history.operations.push(Operation { client, ..operation });
        }
        self
    }

    pub(crate) fn evidence(&self) -> FaultEvidence<'_> {
        FaultEvidence {
            spec: &self.spec,
            simulation: &self.simulation,
            output: &self.output,
            history: &self.history,
            capabilities: self.capabilities,
            uses_node_protocol: self.uses_node_protocol,
        }
    }

    fn with(mut self, change: impl FnOnce(&mut HandwrittenRun)) -> HandwrittenRun {
        change(&mut self);
        self
    }

    /// Adds an event of n1 at 5 s.
    fn with_event(mut self, kind: EventKind) -> HandwrittenRun {
        self.output.trace.events.push(Event {
            time: ScenarioTime::from_secs(5),
            host: HostId(1),
            seq: 0,
            kind,
        });
        self
    }

    /// Adds a message from n1 to n2.
    fn with_message(self, class: MessageKind) -> HandwrittenRun {
        let message = MessageId {
            host: HostId(1),
            number: 1,
        };
        self.with_event(EventKind::Send {
            to: HostId(2),
            message,
            class,
            cause: None,
            payload: 0,
        })
    }

    fn with_role(self, role: Role) -> HandwrittenRun {
        self.with_event(EventKind::Role {
            role,
            scope: KeyScope::All,
            term: 1,
        })
    }

    fn with_report(mut self, subject: FaultSubject) -> HandwrittenRun {
        self.output.ineffective.push(IneffectiveFault {
            subject,
            reason: "reported".into(),
        });
        self
    }
}

/// Returns a run in which `faults` start at 5 s. While they last, one client writes a key and another reads it.
fn run(faults: &[&str]) -> HandwrittenRun {
    let tables: Vec<String> = faults
        .iter()
        .map(|fault| format!("{{ at_ms = 5000, for_ms = 5000, {fault} }}"))
        .collect();
    let mut run = HandwrittenRun::new(&format!("faults = [{}]", tables.join(", ")));
    for fault in 0..faults.len() as u32 {
        run = run.with_event(EventKind::FaultStart { fault, resolved: None });
    }

    let key = Key(1);
    run.with_operations(&[(0, Op::Put { key, value: 1 }, 6), (1, Op::Get { key }, 7)])
}

fn untested(cause: Cause) -> FaultStatus {
    FaultStatus::Untested(cause, String::new())
}

/// Asserts the statuses of each run's faults, apart from their wording.
#[track_caller]
fn assert_rows<const FAULTS: usize>(rows: &[(HandwrittenRun, [FaultStatus; FAULTS])]) {
    for (index, (run, expected)) in rows.iter().enumerate() {
        let results = run.evidence().results();
        let statuses: Vec<FaultStatus> = results
            .iter()
            .map(|result| result.cause().map_or(result.status.clone(), untested))
            .collect();
        assert_eq!(statuses, expected, "row {index}: {results:?}");
    }
}

#[test]
fn fault_must_take_effect_last_and_be_observed() {
    assert_rows(&[
        (run(&[CRASH]), [Exercised]),
        (run(&[CRASH]).with_operations(&[]), [untested(Unobserved)]),
        (
            run(&[SHORT_FLAPS]).with_message(MessageKind::Vote),
            [untested(TooShort)],
        ),
        (run(&[DISK_ERRORS]).with_event(SYNC), [untested(NoEffect)]),
    ]);
    assert_rows(&[(run(&[CRASH, CRASH]), [Exercised, untested(NoEffect)])]);
}

#[test]
fn weaker_rules_examine_only_support() {
    for rule in [FaultRule::Supported, FaultRule::AllSupported] {
        let mut run = run(&[CRASH, CRASH, PARTITION]).with_operations(&[]);
        run.spec.requirements.faults = rule;

        assert_rows(&[(run, [Supported, Supported, untested(Unsupported)])]);
    }
}

#[test]
fn fault_on_a_role_is_untested_without_a_leader() {
    // By default, the run has an acknowledged write, and its only event starts the fault without resolving the role.
    let crash = || run(&[LEADER_CRASH]);

    assert_rows(&[
        // A leader is reported, but the fault has found none.
        (crash().with_role(Role::Leader), [untested(VacantRole)]),
        // The system should report a leader, and without one among its roles, or any write, it is unknown.
        (crash().with_role(Role::Follower), [untested(UnreportedLeader)]),
        (crash().with_operations(&[]), [untested(UnreportedLeader)]),
        // The system declares that it has no leader.
        (
            crash().with_operations(&[]).with(|run| run.capabilities.leader = false),
            [untested(Leaderless)],
        ),
    ]);
}

#[test]
fn system_without_roles_need_not_report_its_leader() {
    // Both runs have an acknowledged write, from which a leader can be inferred. Their only event starts the fault.
    let unresolved = run(&[LEADER_CRASH]);
    let resolved_start = EventKind::FaultStart {
        fault: 0,
        resolved: Some(HostId(1)),
    };
    let resolved = run(&[LEADER_CRASH]).with(|run| run.output.trace.events[0].kind = resolved_start);

    assert_rows(&[(resolved, [Exercised]), (unresolved, [untested(Leaderless)])]);
}

#[test]
fn disk_fault_needs_a_disk_in_use() {
    // Only a run of unmodified programs records the machine.
    let use_processes = |run: &mut HandwrittenRun| run.output.inputs.machine = [("cpu".into(), "any".into())].into();
    assert_rows(&[
        // A sync, or a write that the power loss discards, shows that the disk is in use.
        (run(&[POWER_LOSS]).with_event(SYNC), [Exercised]),
        (
            run(&[POWER_LOSS]).with_event(EventKind::PowerOff { lost: 1 }),
            [Exercised],
        ),
        (
            run(&[POWER_LOSS]).with_event(EventKind::PowerOff { lost: 0 }),
            [untested(UnusedDisk)],
        ),
        (
            run(&[POWER_LOSS]).with(|run| run.capabilities.disks = false),
            [untested(Unsupported)],
        ),
        // A process may lose the contents of a mapped file, which the trace does not show. Disk errors would show.
        (run(&[POWER_LOSS]).with(use_processes), [Exercised]),
        (run(&[DISK_ERRORS]).with(use_processes), [untested(UnusedDisk)]),
    ]);
}

#[test]
fn link_fault_needs_traffic_except_with_the_node_protocol() {
    let use_node_protocol = |run: &mut HandwrittenRun| run.uses_node_protocol = true;
    assert_rows(&[
        (run(&[PARTITION]), [untested(Unsupported)]),
        (run(&[PARTITION]).with_message(MessageKind::Vote), [Exercised]),
        (run(&[PARTITION]).with(use_node_protocol), [Exercised]),
        (run(&[LOSS]).with(use_node_protocol), [Exercised]),
        (
            run(&[LOSS]).with(use_node_protocol).with_message(MessageKind::Vote),
            [untested(NoEffect)],
        ),
    ]);
}

#[test]
fn streams_do_not_support_duplication() {
    assert_rows(&[
        (
            run(&[DUPLICATION]).with_message(MessageKind::Segment),
            [untested(Unsupported)],
        ),
        (
            run(&[DUPLICATION]).with_message(MessageKind::Vote),
            [untested(NoEffect)],
        ),
        (run(&[LOSS]).with_message(MessageKind::Segment), [untested(NoEffect)]),
    ]);
}

#[test]
fn duplication_on_streams_throughout_a_run_counts_as_an_unsupported_fault() {
    for (needs_fault, origin) in [(false, Origin::Listed), (true, Origin::Background)] {
        let mut run =
            HandwrittenRun::new("messages = { duplicate_ppm = 1, reorder_ms = 5 }").with_message(MessageKind::Segment);
        run.spec.requirements.needs_fault = needs_fault;

        let [result] = run.evidence().results().try_into().unwrap();
        assert_eq!(result.origin, origin);
        assert_eq!(result.cause(), Some(Unsupported));
        assert!(untested_kinds(&[result])[&FaultKindId::Messages].starts_with("duplication has no effect"));

        run.spec.settings.messages.loss_ppm = 1;
        assert_eq!(run.evidence().results(), []);
    }
}

#[test]
fn report_applies_only_to_its_subject() {
    // In each run, the simulation reports that `subject` could not act. The sync gives a wipe a disk to act on.
    let reported = |faults: &[&str], subject| run(faults).with_event(SYNC).with_report(subject);
    assert_rows(&[
        // The subject is the fault at index 1.
        (
            reported(&[CRASH, OTHER_CRASH], FaultSubject::Scheduled(1)),
            [Exercised, untested(Unsupported)],
        ),
        // A pattern is not a fault of the schedule.
        (
            reported(&[CRASH, OTHER_CRASH], FaultSubject::Pattern(FaultKindId::Crash)),
            [Exercised, Exercised],
        ),
        // Reconfigurations are the membership faults or, only if there are none, the wipes.
        (
            reported(&[WIPE, MEMBERSHIP], FaultSubject::Reconfigurations),
            [Exercised, untested(Unsupported)],
        ),
        (
            reported(&[WIPE, CRASH], FaultSubject::Reconfigurations),
            [untested(Unsupported), Exercised],
        ),
    ]);
}

#[test]
fn faults_that_never_start_follow_those_of_the_schedule() {
    let untriggered = run(&["fault = 'crash', target = '@there', when = { event = 'snapshot_built' }"])
        .spec
        .faults;
    let mut run = run(&[CRASH]).with_report(FaultSubject::Pattern(FaultKindId::Pause));
    run.output.untriggered = untriggered;
    run.spec.skipped_faults = skipped_faults(&run.output);

    assert!(
        run.spec.skipped_faults[0].reason.starts_with("never triggered: crash"),
        "{:?}",
        run.spec.skipped_faults
    );
    assert_rows(&[(run, [Exercised, untested(NeverStarted), untested(NeverStarted)])]);
}

#[test]
fn kind_is_untested_only_if_all_of_its_faults_are() {
    let results = [
        (FaultKindId::Crash, untested(NoEffect)),
        (FaultKindId::Crash, Exercised),
        (FaultKindId::Clock, Supported),
        (FaultKindId::Clock, untested(NeverStarted)),
        (FaultKindId::Pause, FaultStatus::Untested(TooShort, "first".into())),
        (FaultKindId::Pause, FaultStatus::Untested(Unobserved, "second".into())),
    ];
    let results = results.map(|(kind, status)| FaultResult {
        kind,
        origin: Origin::Generated,
        status,
    });

    let expected = [(FaultKindId::Pause, "first; run more seeds, or longer faults".to_owned())];
    assert_eq!(untested_kinds(&results), expected.into());
}
