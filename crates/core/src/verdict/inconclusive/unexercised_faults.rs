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
use crate::fault::definition::FaultTiming;
use crate::fault::schedule::Fault;
use crate::history::{History, Operation};
use crate::kv::{Key, Op};
use crate::scenario::TimingConfig;
use crate::trace::time::ScenarioTime;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The context for deciding whether a fault was exercised.
pub(super) struct ExerciseCheck<'a> {
    timing: &'a TimingConfig,
    history: &'a History,
    /// Whether the service is a key-value store, in which only written data can be lost and only a read can reveal the
    /// loss.
    is_key_value: bool,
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
    /// The number of operations during the fault.
    count: usize,
    /// Whether the key was modified during the fault.
    is_changed: bool,
    /// Whether a client read the key while it could hold a value.
    is_read: bool,
    /// Whether a client read the key after it was modified during the fault.
    is_change_read: bool,
    /// The time at which the key was overwritten after the fault. Later reads reveal nothing about the fault.
    overwritten_at: Option<ScenarioTime>,
}

impl<'a> ExerciseCheck<'a> {
    pub(super) fn new(evidence: &FaultEvidence<'a>) -> ExerciseCheck<'a> {
        let FaultEvidence {
            spec,
            history,
            is_key_value,
            ..
        } = *evidence;

        let mut first_write = BTreeMap::new();
        for operation in history
            .operations
            .iter()
            .filter(|operation| operation.op.written_value().is_some())
        {
            first_write.entry(operation.key()).or_insert(operation.start);
        }

        let has_multiple_clients = spec.settings.client_sites().len() > 1;
        ExerciseCheck {
            timing: &spec.settings.timing,
            history,
            is_key_value,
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
        let affects_links = fault.kind.descriptor().family.affects_links();
        let mut keys: BTreeMap<Key, KeyActivity> = BTreeMap::new();
        let mut overlapping = 0;
        let mut has_read_value = false;

        let operations = self.history.operations.iter();
        for operation in operations.filter(|operation| operation.end > from) {
            let activity = keys.entry(operation.key()).or_default();
            self.record_operation(activity, operation, until);
            if operation.start < until {
                overlapping += 1;
            }
            has_read_value |= activity.is_read;

            // A link fault is exposed only if responses from different nodes contradict each other. A node fault can be
            // exposed by any operation.
            let is_exercised = if affects_links {
                self.may_contradict(activity)
            } else {
                overlapping > 1 && (has_read_value || !self.is_key_value)
            };
            if is_exercised {
                return FaultStatus::Exercised;
            }
        }

        FaultStatus::Untested(Cause::Unobserved, describe_unobserved(fault, overlapping))
    }

    /// Adds an operation to the activity of its key. Operations must be added in order of start time. The fault's
    /// effects end at `until`.
    fn record_operation(&self, activity: &mut KeyActivity, operation: &Operation, until: ScenarioTime) {
        let Operation {
            op, start, end, client, ..
        } = *operation;

        // An operation cannot observe its own write.
        let observed_at = if op.is_write() { start } else { end };
        let may_hold_value = self
            .first_write
            .get(&op.key())
            .is_some_and(|written_at| *written_at < observed_at);

        let is_read = matches!(op, Op::Get { .. } | Op::Cas { .. });
        let is_overwritten = activity.overwritten_at.is_some_and(|at| start >= at);
        if is_read && !is_overwritten {
            activity.is_read |= may_hold_value;
            if activity.is_changed {
                activity.is_change_read = true;
                activity.clients.insert(client);
            }
        }

        if start < until {
            activity.count += 1;
            activity.clients.insert(client);
            // A delete changes the key only if there is a value to remove.
            activity.is_changed |= op.written_value().is_some() || (op.is_write() && may_hold_value);
        } else if operation.is_acknowledged_write() {
            let earlier = activity.overwritten_at.unwrap_or(ScenarioTime::NEVER);
            activity.overwritten_at = Some(earlier.min(end));
        }
    }

    /// Returns `true` if one operation on the key could reveal that another's response was wrong.
    fn may_contradict(&self, activity: &KeyActivity) -> bool {
        let is_observed = if self.is_key_value {
            activity.is_change_read
        } else {
            activity.count > 1
        };
        is_observed && (activity.clients.len() > 1 || !self.has_multiple_clients)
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
    use crate::verdict::inconclusive::fault_policy::unmet_requirements;
    use crate::verdict::inconclusive::fault_status::FaultResult;
    use crate::verdict::inconclusive::fault_status::tests::HandwrittenRun;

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

    fn partition(at_ms: u64, for_ms: u64) -> String {
        format!(
            "faults = [{{ at_ms = {at_ms}, for_ms = {for_ms}, fault = \"partition\", groups = [[\"n1\"], [\"n2\"]] }}]"
        )
    }

    #[test]
    fn partition_needs_two_operations_that_could_conflict() {
        // Each operation is given as (client, operation, start in seconds).
        let reasons_for = |operations: &[(u32, Op, u64)]| reasons(&partition(5000, 12_000), operations);
        assert_eq!(reasons_for(&[(0, PUT, 6), (1, GET, 9)]), "");
        assert_eq!(
            reasons_for(&[(0, PUT, 6)]),
            "not exercised: partition n1 | n2, from 5.000 s to 17.000 s: the fault overlapped 1 operation, of which \
             none could contradict another"
        );

        let too_little: [&[(u32, Op, u64)]; 5] = [
            &[],
            &[(0, PUT, 6), (1, GET.with_key(OTHER_KEY), 9)],
            &[(0, PUT, 6), (0, GET, 9)],
            &[(0, GET, 6), (1, GET, 9)],
            &[(0, PUT, 4), (1, GET, 9)],
        ];
        for operations in too_little {
            assert!(
                reasons_for(operations).contains("none could contradict"),
                "{operations:?}"
            );
        }
    }

    #[test]
    fn fault_is_not_exercised_unless_a_write_is_read() {
        let partition = partition(5000, 12_000);
        let crash = r#"faults = [{ at_ms = 5000, for_ms = 12000, fault = "crash", target = "n1" }]"#;

        // Each operation is given as (client, operation, start in seconds).
        let exercised: [&[(u32, Op, u64)]; 4] = [
            &[(0, PUT, 6), (1, PUT, 7), (0, GET, 20)],
            &[(0, PUT, 1), (0, DELETE, 6), (1, GET, 7)],
            &[(0, CAS, 6), (1, CAS, 7)],
            &[(0, PUT, 6), (1, CAS, 7)],
        ];
        for operations in exercised {
            assert_eq!(reasons(&partition, operations), "", "{operations:?}");
            assert_eq!(reasons(crash, operations), "", "{operations:?}");
        }

        let unexercised: [&[(u32, Op, u64)]; 3] = [
            &[(0, PUT, 6), (1, PUT, 7)],
            &[(0, PUT, 6), (1, PUT, 7), (0, PUT, 20), (0, GET, 21)],
            &[(0, DELETE, 6), (1, GET, 7), (0, PUT, 20), (0, GET, 21)],
        ];
        for operations in unexercised {
            let partitioned = reasons(&partition, operations);
            assert!(
                partitioned.ends_with("2 operations, of which none could contradict another"),
                "{operations:?}: {partitioned}"
            );

            let crash = reasons(crash, operations);
            assert!(
                crash.ends_with("2 operations, but no written value was read"),
                "{operations:?}: {crash}"
            );
        }
    }

    /// Returns a write by one client and a read by another in every second.
    fn busy_history() -> Vec<(u32, Op, u64)> {
        (0..30).flat_map(|s| [(0, PUT, s), (1, GET, s)]).collect()
    }

    #[test]
    fn partition_needs_a_minimum_duration() {
        let busy = busy_history();
        assert_eq!(reasons(&partition(5000, 600), &busy), "");
        assert!(
            reasons(&partition(5000, 599), &busy)
                .starts_with("too short to be detected: partition n1 | n2, from 5.000 s to 5.599 s")
        );
        assert!(reasons(&partition(29_900, 100), &busy).starts_with("too short to be detected"));

        let flaps = |down_ms: u64, up_ms: u64| {
            let flaps = format!(r#"fault = "flapping", down_ms = {down_ms}, up_ms = {up_ms}, groups"#);
            reasons(
                &partition(5000, 12_000).replace(r#"fault = "partition", groups"#, &flaps),
                &busy,
            )
        };

        assert!(flaps(599, 1000).starts_with("too short to be detected"));
        assert_eq!(flaps(600, 1000), "");
        assert_eq!(flaps(599, 199), "");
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
