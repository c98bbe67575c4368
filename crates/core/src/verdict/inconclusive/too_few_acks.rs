//! Requires that enough operations were acknowledged.

use super::reason::{InconclusiveReason, UnmetRequirement};
use crate::history::{History, Operation};
use crate::kv::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

/// At least one in this many scheduled operations must be acknowledged. The threshold is low because long faults block
/// clients, so many operations may never be sent.
const MIN_ACKED_ONE_IN: usize = 10;

/// The number of unacknowledged updates of one kind that may be due to faults alone. Reads have no such allowance.
const MAX_UNACKED_UPDATES: usize = 4;

/// The requirements for a run to be conclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AckRequirements {
    /// The number of scheduled operations.
    pub planned: usize,
    /// The ID of the last scheduled operation. The liveness probes have larger IDs and are not counted.
    pub last_planned: u32,
    /// The end time of the last fault in nanoseconds, or 0 if there are no faults.
    pub last_fault_end_ns: u64,
    /// Whether at least two leaders must have acknowledged operations. A node that leads in two terms counts as two
    /// leaders.
    pub needs_two_leaders: bool,
}

/// Returns a reason for each requirement that the run did not meet.
pub(super) fn check(history: &History, params: &AckRequirements) -> Vec<InconclusiveReason> {
    let mut reasons = Vec::new();
    let acked = history
        .operations
        .iter()
        .filter(|operation| operation.outcome().is_some());
    let planned = |operation: &&Operation| operation.id <= params.last_planned;
    let sent = history.operations.iter().filter(planned).count();
    let acked_count = acked.clone().filter(planned).count();
    // High load alone can leave operations unsent, which is acceptable. To distinguish that case from blocked clients,
    // compare the time spent on acknowledged and unacknowledged operations.
    let waited_ns = |is_acknowledged: bool| {
        let scheduled = history.operations.iter().filter(planned);
        let matching = scheduled.filter(|operation| operation.outcome().is_some() == is_acknowledged);
        matching.fold(0u64, |sum, operation| {
            sum.saturating_add(operation.end_ns - operation.start_ns)
        })
    };
    if sent == 0 || acked_count * 2 < sent {
        let message = format!("only {acked_count} of {sent} operations were acknowledged, less than half");
        reasons.push(InconclusiveReason::new(UnmetRequirement::Acknowledgements, message));
    } else if acked_count * MIN_ACKED_ONE_IN < params.planned && waited_ns(false) >= waited_ns(true) {
        let message = format!(
            "only {acked_count} of {} planned operations were acknowledged, less than one in {MIN_ACKED_ONE_IN}; most \
             were never sent because their clients were blocked on earlier operations",
            params.planned
        );
        reasons.push(InconclusiveReason::new(UnmetRequirement::Acknowledgements, message));
    }
    if params.needs_two_leaders {
        let leaders: BTreeSet<_> = acked.clone().filter_map(|operation| operation.acknowledger()).collect();
        if leaders.len() < 2 {
            let message = format!(
                "this test needs acknowledgements from at least two leaders, but got them from {}",
                leaders.len()
            );
            reasons.push(InconclusiveReason::new(UnmetRequirement::SecondLeader, message));
        }
    }
    let mut served_after: BTreeMap<Key, bool> = BTreeMap::new();
    for operation in &history.operations {
        let after = operation.outcome().is_some() && operation.start_ns >= params.last_fault_end_ns;
        *served_after.entry(operation.key()).or_default() |= after;
    }
    if let Some((key, _)) = served_after.iter().find(|(_, served)| !**served) {
        let count = served_after.values().filter(|served| !**served).count();
        // A workload without keys records all its operations on one key.
        let (on_key, affected) = match served_after.len() {
            1 => Default::default(),
            _ => (format!(" on {key}"), format!(" (keys affected: {count})")),
        };
        let message =
            format!("recovery was not tested: no operation{on_key} was acknowledged after the last fault{affected}");
        reasons.push(InconclusiveReason::new(UnmetRequirement::Acknowledgements, message));
    }
    reasons
}

/// Describes each kind of operation that was sent but never acknowledged. The checkers see only acknowledged results,
/// so a system that refuses or ignores one kind would otherwise pass.
pub(super) fn find_unacknowledged_kinds(history: &History, name: &dyn Fn(&Operation) -> String) -> Vec<String> {
    // The first operation of each kind, their number, and whether any was acknowledged.
    let mut kinds: Vec<(&Operation, usize, bool)> = Vec::new();
    for operation in &history.operations {
        let is_acked = operation.outcome().is_some();
        match kinds
            .iter_mut()
            .find(|(first, ..)| discriminant(&first.op) == discriminant(&operation.op))
        {
            Some((_, sent, is_any_acked)) => (*sent, *is_any_acked) = (*sent + 1, *is_any_acked || is_acked),
            None => kinds.push((operation, 1, is_acked)),
        }
    }
    // `check` already reports a run without any acknowledgement.
    let has_acks = kinds.iter().any(|(.., is_acked)| *is_acked);
    kinds.retain(|(first, sent, is_acked)| {
        has_acks && !is_acked && (!first.op.is_write() || *sent > MAX_UNACKED_UPDATES)
    });
    let describe = |(first, sent, _)| format!("no `{}` of the workload was acknowledged ({sent} sent)", name(first));
    kinds.into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Acknowledger, OperationStatus};
    use crate::kv::{Op, Response};
    use crate::trace::HostId;

    fn get(key: u32, start_ns: u64, by: Option<(u16, u64)>) -> Operation {
        let ok = |(node, term)| OperationStatus::Ok {
            outcome: Response::Value(None),
            by: Some(Acknowledger {
                node: HostId(node),
                term,
            }),
        };
        Operation::new(
            0,
            Op::Get { key: Key(key) },
            start_ns..start_ns + 1,
            by.map_or(OperationStatus::Fail, ok),
        )
    }

    fn reasons(operations: &[Operation]) -> usize {
        let params = AckRequirements {
            planned: operations.len(),
            last_planned: 0,
            last_fault_end_ns: 100,
            needs_two_leaders: true,
        };
        check(
            &History {
                operations: operations.to_vec(),
            },
            &params,
        )
        .len()
    }

    #[test]
    fn run_is_conclusive_only_with_enough_acknowledgements() {
        let (a, b) = (Some((1, 1)), Some((2, 2)));
        assert_eq!(
            reasons(&[get(1, 0, a), get(1, 100, b), get(1, 101, None), get(1, 102, None)]),
            0
        );
        assert_eq!(
            reasons(&[get(1, 0, a), get(1, 100, Some((1, 3)))]),
            0,
            "one node in two terms"
        );
        assert_eq!(
            reasons(&[
                get(1, 0, a),
                get(1, 100, b),
                get(1, 0, None),
                get(1, 0, None),
                get(1, 0, None)
            ]),
            1,
            "fewer than half were acknowledged"
        );
        assert_eq!(
            reasons(&[get(1, 0, a), get(1, 100, a)]),
            1,
            "only one leader acknowledged"
        );
        assert_eq!(
            reasons(&[get(1, 0, a), get(1, 100, b), get(2, 99, a)]),
            1,
            "key 2 was not served after the fault"
        );
        assert_eq!(reasons(&[]), 2, "nothing offered, no leader");
        let half = [
            get(1, 0, a),
            get(1, 100, b),
            get(1, 101, b),
            get(1, 102, None),
            get(1, 103, None),
            get(1, 104, None),
        ];
        assert_eq!(reasons(&half), 0, "half is enough");
        let params = AckRequirements {
            planned: 3,
            last_planned: 0,
            last_fault_end_ns: 100,
            needs_two_leaders: false,
        };
        let two_keys = History {
            operations: vec![get(1, 100, a), get(2, 99, a), get(3, 0, a)],
        };
        let message =
            "recovery was not tested: no operation on k2 was acknowledged after the last fault (keys affected: 2)";
        assert_eq!(
            check(&two_keys, &params),
            [InconclusiveReason::new(
                UnmetRequirement::Acknowledgements,
                message.to_owned()
            )]
        );
    }

    #[test]
    fn each_kind_of_operation_must_be_acknowledged() {
        let name = |operation: &Operation| operation.op.to_string()[..3].to_owned();
        let find = |parts: &[&[Operation]]| {
            find_unacknowledged_kinds(
                &History {
                    operations: parts.concat(),
                },
                &name,
            )
        };
        let (acked, failed) = (get(1, 0, Some((1, 1))), get(1, 0, None));
        let put = Operation {
            op: Op::Put { key: Key(1), value: 1 },
            ..acked
        };
        let cas = |operation| Operation {
            op: Op::Cas {
                key: Key(1),
                expected: None,
                new: 2,
            },
            ..operation
        };
        assert_eq!(
            find(&[&[put, failed]]),
            ["no `get` of the workload was acknowledged (1 sent)"]
        );
        assert_eq!(
            find(&[&[acked], &[cas(failed); 5]]),
            ["no `cas` of the workload was acknowledged (5 sent)"]
        );
        assert!(find(&[&[put, failed, acked, cas(acked)], &[cas(failed); 5]]).is_empty());
        assert!(
            find(&[&[acked], &[cas(failed); 4]]).is_empty(),
            "faults can explain a few failures"
        );
    }

    #[test]
    fn probes_after_the_faults_do_not_count_as_acknowledged_operations() {
        let message = |planned, before: &[Operation]| {
            let after = (1..9).map(|id| Operation {
                id,
                ..get(1, 100, Some((1, 1)))
            });
            let history = History {
                operations: before.iter().copied().chain(after).collect(),
            };
            let params = AckRequirements {
                planned,
                last_planned: 0,
                last_fault_end_ns: 100,
                needs_two_leaders: false,
            };
            check(&history, &params)
                .into_iter()
                .map(|reason| reason.message)
                .collect::<Vec<_>>()
                .join("; ")
        };
        let (acked, failed) = (get(1, 0, Some((1, 1))), get(1, 0, None));
        assert_eq!(
            message(3, &[acked, failed, failed]),
            "only 1 of 3 operations were acknowledged, less than half"
        );
        assert_eq!(message(10, &[acked, failed]), "");
        assert!(message(11, &[acked, failed]).starts_with("only 1 of 11 planned operations were acknowledged"));
    }
}
