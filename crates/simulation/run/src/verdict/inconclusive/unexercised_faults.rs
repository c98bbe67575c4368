//! Detects faults that the workload did not exercise. If every response would have been the same without a fault, the
//! run is inconclusive for that fault.
//!
//! A fault is exercised if all of the following hold:
//!
//! 1. It took effect (see `no_effect_faults`).
//! 2. It was detectable. Crashes, disk errors and clock faults are detectable immediately. Link faults, pauses and slow
//!    disks are detected only by a timeout, so they must last for at least the minimum election timeout.
//! 3. Clients issued operations that could expose an error. A single response cannot contradict anything, and a write
//!    is verified only by reading it.

use super::fault_status::{Cause, FaultEvidence, FaultStatus};
use schism_checks::history::{Access, History, Operation, Progress};
use schism_faults::definition::FaultTiming;
use schism_faults::schedule::Fault;
use schism_scenario::TimingConfig;
use schism_trace::kv::{Key, Op};
use schism_trace::time::ScenarioTime;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The context for deciding whether a fault was exercised.
pub(super) struct ExerciseCheck<'a> {
    timing: &'a TimingConfig,
    history: &'a History,
    /// Whether there is more than one client.
    has_multiple_clients: bool,
    /// The earliest time at which each key may hold a value.
    first_write: BTreeMap<Key, ScenarioTime>,
}

/// The operations on one key since a fault started.
#[derive(Default)]
struct KeyActivity {
    /// The clients that accessed the key during the fault, or that read a value written during the fault.
    clients: BTreeSet<u32>,
    /// Whether the key was modified during the fault.
    is_changed: bool,
    /// Whether a client read the key while it could hold a value.
    is_read: bool,
    /// Whether a client read the key after it was modified during the fault.
    is_change_read: bool,
    /// The time at which the key was overwritten after the fault. Later reads reveal nothing about the fault.
    overwritten_at: Option<ScenarioTime>,
}

impl KeyActivity {
    /// Records an operation that observes the key, unless the key has been overwritten since the fault.
    fn record_read(&mut self, read: &Operation, may_hold_value: bool) {
        if self.overwritten_at.is_some_and(|at| read.start >= at) {
            return;
        }

        self.is_read |= may_hold_value;
        if self.is_changed {
            self.is_change_read = true;
            self.clients.insert(read.client);
        }
    }

    /// Records a write after the fault that completed at `end`. The earliest one counts.
    fn record_overwrite(&mut self, end: ScenarioTime) {
        let earlier = self.overwritten_at.unwrap_or(ScenarioTime::NEVER);
        self.overwritten_at = Some(earlier.min(end));
    }
}

impl<'a> ExerciseCheck<'a> {
    pub(super) fn new(evidence: &FaultEvidence<'a>) -> ExerciseCheck<'a> {
        let FaultEvidence { spec, history, .. } = *evidence;

        let mut first_write = BTreeMap::new();
        for operation in history.operations.iter().filter(|operation| may_store(operation)) {
            first_write.entry(operation.key()).or_insert(operation.start);
        }

        let has_multiple_clients = spec.settings.client_sites().len() > 1;
        ExerciseCheck {
            timing: &spec.settings.timing,
            history,
            has_multiple_clients,
            first_write,
        }
    }

    /// Returns the status of a fault that has taken effect.
    pub(super) fn status(&self, fault: &Fault) -> FaultStatus {
        let timing = self.timing;
        let end = fault.end().unwrap_or(ScenarioTime::NEVER).min(timing.end());

        // Whether the fault has an effect however short it is.
        let is_immediate = fault.kind.id().timing() != FaultTiming::AfterTimeout;
        if !is_immediate && self.uninterrupted_duration(fault, end) < timing.election_min() {
            let election_min_ms = timing.election_min_ms;
            let message =
                format!("too short to be detected: {fault} (the minimum election timeout is {election_min_ms} ms)");
            return FaultStatus::Untested(Cause::TooShort, message);
        }

        // The effects of a crash can last for up to one election timeout after the restart.
        let until = if is_immediate { end + timing.election_max() } else { end };
        self.status_from_operations(fault, fault.start(), until)
    }

    /// Returns the time for which a fault that ends at `end` acts without a break.
    fn uninterrupted_duration(&self, fault: &Fault, end: ScenarioTime) -> Duration {
        let duration = end - fault.start();
        match fault.kind.flap_intervals() {
            // A link that is up for less than a heartbeat interval at a time counts as down throughout.
            Some(flaps) if flaps.up >= self.timing.heartbeat() => flaps.down.min(duration),
            _ => duration,
        }
    }

    /// Decides whether the operations could have revealed the harm of a fault whose effects last from `from` to `until`.
    fn status_from_operations(&self, fault: &Fault, from: ScenarioTime, until: ScenarioTime) -> FaultStatus {
        // Operations after the fault count too, because they can read what was written during it.
        let since_start = self.history.operations.iter().filter(|operation| operation.end > from);
        let overlapping = since_start.clone().filter(|operation| operation.start < until);

        // A link fault is exposed only if responses on one key contradict each other. For a node fault, it is
        // enough that two operations overlap it and that some value is read.
        let is_exercised = if fault.kind.descriptor().family.affects_links() {
            self.any_key_reaches(since_start, until, |activity| self.may_contradict(activity))
        } else if overlapping.clone().take(2).count() < 2 {
            false
        } else {
            self.any_key_reaches(since_start, until, |activity| activity.is_read)
        };

        if is_exercised {
            FaultStatus::Exercised
        } else {
            FaultStatus::Untested(Cause::Unobserved, describe_unobserved(fault, overlapping.count()))
        }
    }

    /// Returns whether `operations` make the activity of some key meet `condition`. The fault's effects end at `until`.
    fn any_key_reaches<'h>(
        &self,
        operations: impl Iterator<Item = &'h Operation>,
        until: ScenarioTime,
        condition: impl Fn(&KeyActivity) -> bool,
    ) -> bool {
        let mut keys: BTreeMap<Key, KeyActivity> = BTreeMap::new();
        for operation in operations {
            let activity = keys.entry(operation.key()).or_default();
            self.record_operation(activity, operation, until);
            if condition(activity) {
                return true;
            }
        }
        false
    }

    /// Adds an operation to the activity of its key. Operations must be added in order of start time. The fault's
    /// effects end at `until`.
    fn record_operation(&self, activity: &mut KeyActivity, operation: &Operation, until: ScenarioTime) {
        let may_hold_value = self.may_find_value(operation);
        if operation.access() != Access::Update {
            activity.record_read(operation, may_hold_value);
        }

        let is_during_fault = operation.start < until;
        if is_during_fault {
            activity.clients.insert(operation.client);
            // A delete changes the key only if there is a value to remove.
            let is_delete = operation.call.is_none() && matches!(operation.op, Op::Delete { .. });
            activity.is_changed |= may_store(operation) || (is_delete && may_hold_value);
        } else if operation.is_acknowledged_write() && operation.call.is_none() {
            // Only a write to a register is known to hide all earlier ones.
            activity.record_overwrite(operation.end);
        }
    }

    /// Returns `true` if a value may have been written to the key of `operation` before it observes that key.
    fn may_find_value(&self, operation: &Operation) -> bool {
        // An operation cannot observe its own write.
        let observed_at = if operation.is_update() {
            operation.start
        } else {
            operation.end
        };
        let first_write = self.first_write.get(&operation.key());
        first_write.is_some_and(|written_at| *written_at < observed_at)
    }

    /// Returns `true` if one operation on the key could reveal that another's response was wrong.
    fn may_contradict(&self, activity: &KeyActivity) -> bool {
        activity.is_change_read && (activity.clients.len() > 1 || !self.has_multiple_clients)
    }
}

/// Returns whether `operation` tries to store something. A dequeue that finds nothing, for example, has only read.
fn may_store(operation: &Operation) -> bool {
    match &operation.call {
        Some(_) => operation.is_update() && operation.progress() != Some(Progress::None),
        None => operation.op.written_value().is_some(),
    }
}

/// Explains why the `overlapping` operations did not exercise `fault`.
fn describe_unobserved(fault: &Fault, overlapping: usize) -> String {
    let noun = if overlapping == 1 { "operation" } else { "operations" };
    let detail = if fault.kind.descriptor().family.affects_links() {
        ", of which none could contradict another"
    } else if overlapping > 1 {
        ", but no written value was read"
    } else {
        ""
    };
    format!("not exercised: {fault}: the fault overlapped {overlapping} {noun}{detail}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdict::inconclusive::fault_classification::tests::HandwrittenRun;
    use crate::verdict::inconclusive::fault_policy::unmet_requirements;
    use crate::verdict::inconclusive::fault_status::FaultResult;

    const CLIENT_A: u32 = 0;
    const CLIENT_B: u32 = 1;

    const KEY: Key = Key(1);
    const OTHER_KEY: Key = Key(2);

    const GET: Op = Op::Get { key: KEY };
    const PUT: Op = Op::Put { key: KEY, value: 1 };
    const DELETE: Op = Op::Delete { key: KEY };
    const CAS: Op = Op::Cas {
        key: KEY,
        expected: None,
        new: 2,
    };

    /// Returns the reasons for a history of (client, operation, start in seconds) tuples.
    fn reasons(faults: &str, operations: &[(u32, Op, u64)]) -> String {
        let run = HandwrittenRun::new(faults).with_operations(operations);
        let check = ExerciseCheck::new(&run.evidence());
        let result = |fault: &Fault| FaultResult {
            kind: fault.kind.id(),
            origin: fault.origin,
            status: check.status(fault),
        };
        let results: Vec<FaultResult> = run.spec.faults.iter().map(result).collect();

        let reasons = unmet_requirements(&results, &run.spec.requirements);
        reasons
            .into_iter()
            .map(|reason| reason.message)
            .collect::<Vec<_>>()
            .join("; ")
    }

    fn partition(span_ms: std::ops::Range<u64>) -> String {
        let at_ms = span_ms.start;
        let for_ms = span_ms.end - span_ms.start;
        format!(
            "faults = [{{ at_ms = {at_ms}, for_ms = {for_ms}, fault = \"partition\", groups = [[\"n1\"], [\"n2\"]] }}]"
        )
    }

    #[test]
    fn partition_needs_two_operations_that_could_conflict() {
        // Each operation is given as (client, operation, start in seconds).
        let reasons_for = |operations: &[(u32, Op, u64)]| reasons(&partition(5000..17_000), operations);
        assert_eq!(reasons_for(&[(CLIENT_A, PUT, 6), (CLIENT_B, GET, 9)]), "");
        assert_eq!(
            reasons_for(&[(CLIENT_A, PUT, 6)]),
            "not exercised: partition n1 | n2, from 5.000 s to 17.000 s: the fault overlapped 1 operation, of which \
             none could contradict another"
        );

        let too_little: [&[(u32, Op, u64)]; 5] = [
            &[],
            // The keys differ.
            &[(CLIENT_A, PUT, 6), (CLIENT_B, GET.with_key(OTHER_KEY), 9)],
            // There is only one client.
            &[(CLIENT_A, PUT, 6), (CLIENT_A, GET, 9)],
            // Nothing is written.
            &[(CLIENT_A, GET, 6), (CLIENT_B, GET, 9)],
            // The write precedes the partition.
            &[(CLIENT_A, PUT, 4), (CLIENT_B, GET, 9)],
        ];
        for operations in too_little {
            assert!(
                reasons_for(operations).contains("none could contradict"),
                "{operations:?}"
            );
        }
    }

    const CRASH_FROM_5_TO_17_S: &str = r#"faults = [{ at_ms = 5000, for_ms = 12000, fault = "crash", target = "n1" }]"#;

    #[test]
    fn fault_is_exercised_if_a_write_is_read() {
        let partition = partition(5000..17_000);

        // Each operation is given as (client, operation, start in seconds).
        let exercised: [&[(u32, Op, u64)]; 4] = [
            // The read may follow the fault.
            &[(CLIENT_A, PUT, 6), (CLIENT_B, PUT, 7), (CLIENT_A, GET, 20)],
            // Deleting a value counts as a write.
            &[(CLIENT_A, PUT, 1), (CLIENT_A, DELETE, 6), (CLIENT_B, GET, 7)],
            // A CAS both reads and writes.
            &[(CLIENT_A, CAS, 6), (CLIENT_B, CAS, 7)],
            &[(CLIENT_A, PUT, 6), (CLIENT_B, CAS, 7)],
        ];
        for operations in exercised {
            assert_eq!(reasons(&partition, operations), "", "{operations:?}");
            assert_eq!(reasons(CRASH_FROM_5_TO_17_S, operations), "", "{operations:?}");
        }
    }

    #[test]
    fn fault_is_not_exercised_unless_a_write_is_read() {
        let partition = partition(5000..17_000);

        // Each operation is given as (client, operation, start in seconds).
        let unexercised: [&[(u32, Op, u64)]; 3] = [
            // Nothing is read.
            &[(CLIENT_A, PUT, 6), (CLIENT_B, PUT, 7)],
            // The key is overwritten after the fault, before it is read.
            &[
                (CLIENT_A, PUT, 6),
                (CLIENT_B, PUT, 7),
                (CLIENT_A, PUT, 20),
                (CLIENT_A, GET, 21),
            ],
            // The key has no value to delete or read until after the fault.
            &[
                (CLIENT_A, DELETE, 6),
                (CLIENT_B, GET, 7),
                (CLIENT_A, PUT, 20),
                (CLIENT_A, GET, 21),
            ],
        ];
        for operations in unexercised {
            let partitioned = reasons(&partition, operations);
            assert!(
                partitioned.ends_with("2 operations, of which none could contradict another"),
                "{operations:?}: {partitioned}"
            );

            let crashed = reasons(CRASH_FROM_5_TO_17_S, operations);
            assert!(
                crashed.ends_with("2 operations, but no written value was read"),
                "{operations:?}: {crashed}"
            );
        }
    }

    /// Returns a write by one client and a read by another in every second.
    fn busy_history() -> Vec<(u32, Op, u64)> {
        (0..30).flat_map(|s| [(0, PUT, s), (1, GET, s)]).collect()
    }

    #[test]
    fn partition_needs_a_minimum_duration() {
        // The minimum election timeout is 600 ms.
        let busy = busy_history();
        assert_eq!(reasons(&partition(5000..5600), &busy), "");
        assert!(
            reasons(&partition(5000..5599), &busy)
                .starts_with("too short to be detected: partition n1 | n2, from 5.000 s to 5.599 s")
        );
        assert!(reasons(&partition(29_900..30_000), &busy).starts_with("too short to be detected"));
    }

    #[test]
    fn flapping_link_must_be_down_for_a_minimum_duration() {
        let reasons_for = |intervals: &str| {
            let flapping = format!(r#"fault = "flapping", {intervals}"#);
            let faults = partition(5000..17_000).replace(r#"fault = "partition""#, &flapping);
            reasons(&faults, &busy_history())
        };

        // The minimum election timeout is 600 ms.
        assert!(reasons_for("down_ms = 599, up_ms = 1000").starts_with("too short to be detected"));
        assert_eq!(reasons_for("down_ms = 600, up_ms = 1000"), "");

        // A link that is up for less than a heartbeat interval counts as down throughout.
        assert_eq!(reasons_for("down_ms = 599, up_ms = 199"), "");
    }

    #[test]
    fn crash_needs_no_minimum_duration() {
        let crash = r#"faults = [{ at_ms = 4500, for_ms = 1, fault = "crash", target = "n1" }]"#;

        assert_eq!(
            reasons(crash, &busy_history()),
            "",
            "operations shortly after a crash exercise it"
        );
        assert_eq!(
            reasons(crash, &[(0, PUT, 5), (0, PUT.with_key(OTHER_KEY), 5), (0, GET, 9)]),
            "",
            "a later read could reveal a lost write"
        );
        assert_eq!(
            reasons(crash, &[(0, PUT, 5)]),
            "not exercised: crash of n1, from 4.500 s to 4.501 s: the fault overlapped 1 operation"
        );
    }

    #[test]
    fn one_exercised_nemesis_fault_is_enough() {
        let nemesis = "[nemesis]\nfaults = 9\nstart_ms = 4000\nuntil_ms = 25000\nmin_ms = 1000\nmax_ms = 3000";
        assert_eq!(reasons(nemesis, &[(0, PUT, 5), (1, GET, 5)]), "");
        assert_eq!(
            reasons(nemesis, &[]).matches("not exercised").count(),
            1,
            "only one fault should be reported"
        );
    }
}
