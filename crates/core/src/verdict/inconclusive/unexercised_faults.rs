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
use std::collections::{BTreeMap, BTreeSet};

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
    first_write_ns: BTreeMap<Key, u64>,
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
    overwritten_ns: Option<u64>,
}

impl<'a> ExerciseCheck<'a> {
    pub(super) fn new(evidence: &FaultEvidence<'a>) -> ExerciseCheck<'a> {
        let FaultEvidence {
            spec,
            history,
            is_key_value,
            ..
        } = *evidence;

        let mut first_write_ns = BTreeMap::new();
        for operation in history
            .operations
            .iter()
            .filter(|operation| operation.op.written_value().is_some())
        {
            first_write_ns.entry(operation.key()).or_insert(operation.start_ns);
        }

        let has_multiple_clients = spec.settings.client_sites().len() > 1;
        ExerciseCheck {
            timing: &spec.settings.timing,
            history,
            is_key_value,
            has_multiple_clients,
            first_write_ns,
        }
    }

    /// Returns the status of a fault that has taken effect.
    pub(super) fn status(&self, fault: &Fault) -> FaultStatus {
        let TimingConfig {
            heartbeat_ms,
            election_min_ms,
            election_max_ms,
            ..
        } = self.timing;
        let (at_ms, ends_ms) = (
            fault.at_ms,
            fault.end_ms().unwrap_or(u64::MAX).min(self.timing.duration_ms),
        );
        // A link fault is exposed only if responses from different nodes contradict each other. A node fault can be
        // exposed by any operation.
        let affects_links = fault.kind.descriptor().family.affects_links();
        // Whether the fault has an effect however short it is.
        let is_immediate = fault.kind.id().timing() != FaultTiming::AfterTimeout;
        // The effective duration of a flapping fault is a single down period. If the up periods are shorter than a
        // heartbeat interval, the fault is treated as continuous instead.
        let flaps = fault.kind.flap_intervals().filter(|flaps| flaps.up_ms >= *heartbeat_ms);
        let effective_ms = flaps.map_or(u64::MAX, |flaps| flaps.down_ms).min(ends_ms - at_ms);
        if !is_immediate && effective_ms < *election_min_ms {
            let message =
                format!("too short to be detected: {fault} (the minimum election timeout is {election_min_ms} ms)");
            return FaultStatus::Untested(Cause::TooShort, message);
        }
        // The effects of a crash can last for up to one election timeout after the restart.
        let until_ms = if is_immediate {
            ends_ms + election_max_ms
        } else {
            ends_ms
        };
        let (from_ns, until_ns) = (at_ms * 1_000_000, until_ms * 1_000_000);
        let mut keys: BTreeMap<Key, KeyActivity> = BTreeMap::new();
        let (mut count, mut is_read) = (0, !self.is_key_value);
        let is_exercised = self
            .history
            .operations
            .iter()
            .filter(|operation| operation.end_ns > from_ns)
            .any(|operation| {
                let activity = keys.entry(operation.key()).or_default();
                self.record_operation(activity, operation, until_ns);
                count += usize::from(operation.start_ns < until_ns);
                is_read |= activity.is_read;
                if affects_links {
                    self.may_contradict(activity)
                } else {
                    count > 1 && is_read
                }
            });
        if is_exercised {
            return FaultStatus::Exercised;
        }

        let message = match (count, affects_links) {
            (0 | 1, false) => "",
            (_, true) => ", of which none could contradict another",
            (_, false) => ", but no written value was read",
        };
        let activity = if count == 1 {
            "1 operation".to_owned()
        } else {
            format!("{count} operations")
        };
        FaultStatus::Untested(
            Cause::Unobserved,
            format!("not exercised: {fault}: the fault overlapped {activity}{message}"),
        )
    }

    /// Adds an operation to the activity of its key. Operations must be added in order of start time. The fault's
    /// effects end at `until_ns`.
    fn record_operation(&self, activity: &mut KeyActivity, operation: &Operation, until_ns: u64) {
        let Operation {
            op,
            start_ns,
            end_ns,
            client,
            ..
        } = *operation;
        // An operation cannot observe its own write.
        let by_ns = if op.is_write() { start_ns } else { end_ns };
        let may_hold_value = self
            .first_write_ns
            .get(&op.key())
            .is_some_and(|since_ns| *since_ns < by_ns);
        if matches!(op, Op::Get { .. } | Op::Cas { .. }) && activity.overwritten_ns.is_none_or(|ns| start_ns < ns) {
            activity.is_read |= may_hold_value;
            if activity.is_changed {
                activity.is_change_read = true;
                activity.clients.insert(client);
            }
        }
        if start_ns < until_ns {
            activity.count += 1;
            activity.clients.insert(client);
            activity.is_changed |= op.written_value().is_some() || op.is_write() && may_hold_value;
        } else if operation.is_acknowledged_write() {
            activity.overwritten_ns = Some(activity.overwritten_ns.map_or(end_ns, |ns| ns.min(end_ns)));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdict::inconclusive::fault_policy::unmet_requirements;
    use crate::verdict::inconclusive::fault_status::FaultResult;
    use crate::verdict::inconclusive::fault_status::tests::HandwrittenRun;

    /// Returns the reasons for a history of (client, key, is write, start in seconds) tuples.
    fn reasons(faults: &str, operations: &[(u32, u32, bool, u64)]) -> String {
        let op = |key, is_write| {
            if is_write {
                Op::Put { key, value: 1 }
            } else {
                Op::Get { key }
            }
        };
        let ops = operations
            .iter()
            .map(|(client, key, is_write, s)| (*client, op(Key(*key), *is_write), *s));
        reasons_for_ops(faults, &ops.collect::<Vec<_>>())
    }

    /// Like `reasons`, but accepts any kind of operation.
    fn reasons_for_ops(faults: &str, operations: &[(u32, Op, u64)]) -> String {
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
        let reasons_for = |operations: &[(u32, u32, bool, u64)]| reasons(&partition(5000, 12_000), operations);
        assert_eq!(reasons_for(&[(0, 1, true, 6), (1, 1, false, 9)]), "");
        assert_eq!(
            reasons_for(&[(0, 1, true, 6)]),
            "not exercised: partition n1 | n2, from 5.000 s to 17.000 s: the fault overlapped 1 operation, of which none could contradict \
             another"
        );
        let too_little: [&[(u32, u32, bool, u64)]; 5] = [
            &[],
            &[(0, 1, true, 6), (1, 2, false, 9)],
            &[(0, 1, true, 6), (0, 1, false, 9)],
            &[(0, 1, false, 6), (1, 1, false, 9)],
            &[(0, 1, true, 4), (1, 1, false, 9)],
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
        let key = Key(1);
        let (put, get, delete) = (Op::Put { key, value: 1 }, Op::Get { key }, Op::Delete { key });
        let cas = Op::Cas {
            key,
            expected: None,
            new: 2,
        };
        let crash = r#"faults = [{ at_ms = 5000, for_ms = 12000, fault = "crash", target = "n1" }]"#;
        let both_reasons = |ops: &[(u32, Op, u64)]| {
            (
                reasons_for_ops(&partition(5000, 12_000), ops),
                reasons_for_ops(crash, ops),
            )
        };
        let exercised: [&[(u32, Op, u64)]; 4] = [
            &[(0, put, 6), (1, put, 7), (0, get, 20)],
            &[(0, put, 1), (0, delete, 6), (1, get, 7)],
            &[(0, cas, 6), (1, cas, 7)],
            &[(0, put, 6), (1, cas, 7)],
        ];
        for operations in exercised {
            assert_eq!(both_reasons(operations), Default::default(), "{operations:?}");
        }
        let unexercised: [&[(u32, Op, u64)]; 3] = [
            &[(0, put, 6), (1, put, 7)],
            &[(0, put, 6), (1, put, 7), (0, put, 20), (0, get, 21)],
            &[(0, delete, 6), (1, get, 7), (0, put, 20), (0, get, 21)],
        ];
        for operations in unexercised {
            let (partitioned, crash) = both_reasons(operations);
            assert!(
                partitioned.ends_with("2 operations, of which none could contradict another"),
                "{operations:?}: {partitioned}"
            );
            assert!(
                crash.ends_with("2 operations, but no written value was read"),
                "{operations:?}: {crash}"
            );
        }
    }

    #[test]
    fn partition_needs_a_minimum_duration_but_crash_does_not() {
        let busy: Vec<_> = (0..30).flat_map(|s| [(0, 1, true, s), (1, 1, false, s)]).collect();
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
        assert_eq!((flaps(600, 1000), flaps(599, 199)), (String::new(), String::new()));
        let crash = r#"faults = [{ at_ms = 4500, for_ms = 1, fault = "crash", target = "n1" }]"#;
        assert_eq!(
            reasons(crash, &busy),
            "",
            "operations shortly after a crash exercise it"
        );
        assert_eq!(
            reasons(crash, &[(0, 1, true, 5), (0, 2, true, 5), (0, 1, false, 9)]),
            "",
            "a later read could reveal a lost write"
        );
        assert_eq!(
            reasons(crash, &[(0, 1, true, 5)]),
            "not exercised: crash of n1, from 4.500 s to 4.501 s: the fault overlapped 1 operation"
        );
    }

    #[test]
    fn one_exercised_nemesis_fault_is_enough() {
        let nemesis = "[nemesis]\nfaults = 9\nstart_ms = 4000\nuntil_ms = 25000\nmin_ms = 1000\nmax_ms = 3000";
        assert_eq!(reasons(nemesis, &[(0, 1, true, 5), (1, 1, false, 5)]), "");
        assert_eq!(
            reasons(nemesis, &[]).matches("not exercised").count(),
            1,
            "only one fault should be reported"
        );
    }
}
