//! Requires that enough operations were acknowledged.

use super::reason::{InconclusiveReason, UnmetRequirement};
use schism_checks::OperationNames;
use schism_checks::history::{History, Operation};
use schism_trace::kv::{Key, Op};
use schism_trace::time::ScenarioTime;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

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
    /// The end time of the last fault, or zero if there are no faults.
    pub last_fault_end: ScenarioTime,
    /// Whether at least two leaders must have acknowledged operations. A node that leads in two terms counts as two
    /// leaders.
    pub needs_two_leaders: bool,
}

/// Returns a reason for each requirement that the run did not meet.
pub(super) fn check(history: &History, params: &AckRequirements) -> Vec<InconclusiveReason> {
    let mut reasons = Vec::new();
    if let Some(message) = describe_too_few_acks(history, params) {
        reasons.push(InconclusiveReason::new(UnmetRequirement::Acknowledgements, message));
    }
    if params.needs_two_leaders
        && let Some(message) = describe_missing_second_leader(history)
    {
        reasons.push(InconclusiveReason::new(UnmetRequirement::SecondLeader, message));
    }
    if let Some(message) = describe_untested_recovery(history, params.last_fault_end) {
        reasons.push(InconclusiveReason::new(UnmetRequirement::Acknowledgements, message));
    }
    reasons
}

/// Explains the problem if too few of the scheduled operations were acknowledged.
fn describe_too_few_acks(history: &History, params: &AckRequirements) -> Option<String> {
    let (acked, unacked): (Vec<&Operation>, Vec<&Operation>) = history
        .operations
        .iter()
        .filter(|operation| operation.id <= params.last_planned)
        .partition(|operation| operation.outcome().is_some());
    let acked_count = acked.len();
    let sent = acked_count + unacked.len();

    if sent == 0 || acked_count * 2 < sent {
        return Some(format!(
            "only {acked_count} of {sent} operations were acknowledged, less than half"
        ));
    }

    // High load alone can leave operations unsent, which is acceptable. To distinguish that case from blocked clients,
    // compare the time spent on acknowledged and unacknowledged operations.
    let were_clients_blocked = || total_duration(&unacked) >= total_duration(&acked);
    if acked_count * MIN_ACKED_ONE_IN < params.planned && were_clients_blocked() {
        return Some(format!(
            "only {acked_count} of {} planned operations were acknowledged, less than one in {MIN_ACKED_ONE_IN}; most \
             were never sent because their clients were blocked on earlier operations",
            params.planned
        ));
    }
    None
}

fn total_duration(operations: &[&Operation]) -> Duration {
    operations.iter().map(|operation| operation.end - operation.start).sum()
}

fn describe_missing_second_leader(history: &History) -> Option<String> {
    let mut leaders: Vec<_> = history.operations.iter().filter_map(Operation::acknowledger).collect();
    // Only the difference between one and several matters.
    leaders.dedup();
    if leaders.len() >= 2 {
        return None;
    }
    Some(format!(
        "this test needs acknowledgements from at least two leaders, but got them from {}",
        leaders.len()
    ))
}

/// Explains the problem if some key has no acknowledged operation after the last fault.
fn describe_untested_recovery(history: &History, last_fault_end: ScenarioTime) -> Option<String> {
    let mut keys: BTreeSet<Key> = BTreeSet::new();
    let mut served_keys = BTreeSet::new();
    for operation in &history.operations {
        keys.insert(operation.key());
        if operation.outcome().is_some() && operation.start >= last_fault_end {
            served_keys.insert(operation.key());
        }
    }

    let mut unserved_keys = keys.difference(&served_keys);
    let key = unserved_keys.next()?;

    // A workload without keys records all its operations on one key.
    if keys.len() == 1 {
        return Some("recovery was not tested: no operation was acknowledged after the last fault".to_owned());
    }

    let count = keys.len() - served_keys.len();
    Some(format!(
        "recovery was not tested: no operation on {key} was acknowledged after the last fault (keys affected: {count})"
    ))
}

/// The results of the requests of one kind.
#[derive(Default)]
struct KindSummary {
    is_update: bool,
    sent: usize,
    unacknowledged: usize,
    has_succeeded: bool,
}

/// Describes each kind of request that never succeeded, unless the state or the faults may explain that. The checkers see
/// only acknowledged results, so a system that refuses or ignores one kind would otherwise pass. Maelstrom's `stats` checker
/// has the same purpose.
pub(super) fn find_unsuccessful_kinds(history: &History, names: OperationNames) -> Vec<String> {
    // `check` already reports a run without any acknowledgement.
    if history.operations.iter().all(|operation| operation.outcome().is_none()) {
        return Vec::new();
    }

    let mut kinds: BTreeMap<(&str, &str), KindSummary> = BTreeMap::new();
    for operation in &history.operations {
        // A store may be able to create a key, but not to compare its value.
        let replaces_value = operation.call.is_none() && matches!(operation.op, Op::Cas { expected: Some(_), .. });
        let qualifier = if replaces_value { "value-replacing " } else { "" };

        let kind = kinds.entry((names.kind(operation), qualifier)).or_default();
        kind.is_update = operation.is_update();
        kind.sent += 1;
        kind.unacknowledged += usize::from(operation.outcome().is_none());
        kind.has_succeeded |= operation.is_served();
    }

    let mut messages = Vec::new();
    for ((name, qualifier), kind) in kinds {
        let allowed = if kind.is_update { MAX_UNACKED_UPDATES } else { 0 };
        if !kind.has_succeeded && kind.unacknowledged > allowed {
            messages.push(format!("no {qualifier}`{name}` request succeeded ({} sent)", kind.sent));
        }
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_checks::history::{Acknowledger, OperationStatus};
    use schism_trace::HostId;
    use schism_trace::kv::{Op, Response};

    const FAULTS_END: ScenarioTime = ScenarioTime::from_nanos(100);
    const MOMENT: Duration = Duration::from_nanos(1);

    const FIRST_LEADER: Acknowledger = Acknowledger {
        node: HostId(1),
        term: 1,
    };
    const SECOND_LEADER: Acknowledger = Acknowledger {
        node: HostId(2),
        term: 2,
    };

    fn failed_get(key: u32, start: ScenarioTime) -> Operation {
        Operation::new(
            0,
            Op::Get { key: Key(key) },
            start..start + MOMENT,
            OperationStatus::Fail,
        )
    }

    fn served_get(key: u32, start: ScenarioTime, by: Acknowledger) -> Operation {
        let status = OperationStatus::Ok {
            outcome: Response::Value(None),
            by: Some(by),
        };
        Operation {
            status,
            ..failed_get(key, start)
        }
    }

    fn history(operations: &[&Operation]) -> History {
        History {
            operations: operations.iter().copied().cloned().collect(),
        }
    }

    fn requirements(planned: usize) -> AckRequirements {
        AckRequirements {
            planned,
            last_planned: 0,
            last_fault_end: FAULTS_END,
            needs_two_leaders: false,
        }
    }

    /// Counts the unmet requirements of a run that needs two leaders.
    fn count_reasons(operations: &[&Operation]) -> usize {
        let params = AckRequirements {
            needs_two_leaders: true,
            ..requirements(operations.len())
        };
        check(&history(operations), &params).len()
    }

    #[test]
    fn half_of_the_operations_must_be_acknowledged() {
        let before = &served_get(1, ScenarioTime::ZERO, FIRST_LEADER);
        let after = &served_get(1, FAULTS_END, SECOND_LEADER);
        let failed_before = &failed_get(1, ScenarioTime::ZERO);
        let failed = &failed_get(1, FAULTS_END + MOMENT);

        assert_eq!(count_reasons(&[before, after, failed, failed]), 0);
        assert_eq!(count_reasons(&[before, after, after, failed, failed, failed]), 0);
        assert_eq!(
            count_reasons(&[before, after, failed_before, failed_before, failed_before]),
            1
        );
        assert_eq!(count_reasons(&[]), 2, "nothing offered, no leader");
    }

    #[test]
    fn one_node_counts_as_two_leaders_only_in_two_terms() {
        let before = &served_get(1, ScenarioTime::ZERO, FIRST_LEADER);
        let reelected = Acknowledger {
            term: 3,
            ..FIRST_LEADER
        };

        assert_eq!(count_reasons(&[before, &served_get(1, FAULTS_END, reelected)]), 0);
        assert_eq!(count_reasons(&[before, &served_get(1, FAULTS_END, FIRST_LEADER)]), 1);
    }

    #[test]
    fn every_key_must_be_served_after_the_faults() {
        let too_early = &served_get(2, FAULTS_END - MOMENT, FIRST_LEADER);
        let one_unserved = [
            &served_get(1, ScenarioTime::ZERO, FIRST_LEADER),
            &served_get(1, FAULTS_END, SECOND_LEADER),
            too_early,
        ];
        assert_eq!(count_reasons(&one_unserved), 1);

        let two_unserved = [
            &served_get(1, FAULTS_END, FIRST_LEADER),
            too_early,
            &served_get(3, ScenarioTime::ZERO, FIRST_LEADER),
        ];
        let message =
            "recovery was not tested: no operation on k2 was acknowledged after the last fault (keys affected: 2)";
        let expected = InconclusiveReason::new(UnmetRequirement::Acknowledgements, message.to_owned());
        assert_eq!(check(&history(&two_unserved), &requirements(3)), [expected]);
    }

    /// Describes the unacknowledged kinds in the concatenation of `parts`.
    fn unacknowledged_kinds(parts: &[&[&Operation]]) -> Vec<String> {
        find_unsuccessful_kinds(&history(&parts.concat()), OperationNames::PutGet)
    }

    #[test]
    fn each_kind_of_operation_must_be_acknowledged() {
        let put = Op::Put { key: Key(1), value: 1 };
        let cas = Op::Cas {
            key: Key(1),
            expected: None,
            new: 2,
        };
        let acked_get = &served_get(1, ScenarioTime::ZERO, FIRST_LEADER);
        let acked_put = &Operation {
            op: put,
            ..acked_get.clone()
        };
        let acked_cas = &Operation {
            op: cas,
            ..acked_get.clone()
        };
        let unacked_get = &failed_get(1, ScenarioTime::ZERO);
        let unacked_cas = &Operation {
            op: cas,
            ..unacked_get.clone()
        };

        // A single unacknowledged read is reported, but faults can explain up to four unacknowledged writes.
        assert_eq!(
            unacknowledged_kinds(&[&[acked_put, unacked_get]]),
            ["no `get` request succeeded (1 sent)"]
        );
        assert_eq!(
            unacknowledged_kinds(&[&[acked_get], &[unacked_cas; 5]]),
            ["no `cas` request succeeded (5 sent)"]
        );
        assert!(unacknowledged_kinds(&[&[acked_get], &[unacked_cas; 4]]).is_empty());

        // One acknowledgement of each kind is enough.
        let each_kind_acked = [acked_put, unacked_get, acked_get, acked_cas];
        assert!(unacknowledged_kinds(&[&each_kind_acked, &[unacked_cas; 5]]).is_empty());
    }

    /// Returns the reasons for a run in which eight probes succeed after the `scripted` operations.
    fn messages_with_probes(planned: usize, scripted: &[&Operation]) -> Vec<String> {
        let mut history = history(scripted);
        let probe = &served_get(1, FAULTS_END, FIRST_LEADER);
        history
            .operations
            .extend((1..9).map(|id| Operation { id, ..probe.clone() }));

        let reasons = check(&history, &requirements(planned));
        reasons.into_iter().map(|reason| reason.message).collect()
    }

    #[test]
    fn probes_after_the_faults_do_not_count_as_acknowledged_operations() {
        let acked = &served_get(1, ScenarioTime::ZERO, FIRST_LEADER);
        let failed = &failed_get(1, ScenarioTime::ZERO);

        assert_eq!(
            messages_with_probes(3, &[acked, failed, failed]),
            ["only 1 of 3 operations were acknowledged, less than half"]
        );
        assert!(messages_with_probes(10, &[acked, failed]).is_empty());

        let messages = messages_with_probes(11, &[acked, failed]);
        assert!(messages[0].starts_with("only 1 of 11 planned operations were acknowledged"));
    }
}
