//! Requires that enough operations were acknowledged.

use super::reason::{Reason, ReasonKind};
use crate::history::{History, Operation};
use crate::kv::Key;
use std::collections::{BTreeMap, BTreeSet};

/// One in so many of the planned operations must be acknowledged. Long faults keep clients waiting, so many may never be sent.
const PLANNED: usize = 10;

/// What a run must have done to count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Params {
    /// How many operations clients were to request.
    pub planned: usize,
    /// The greatest id of these. What clients ask after the faults, to see whether they are served again, has greater ones, and says
    /// nothing about the time before.
    pub last_planned: u32,
    /// When the last fault had ended, in nanoseconds; 0 without faults.
    pub last_fault_end_ns: u64,
    /// Whether operations must have been acknowledged by at least two leaders (two terms of one node count).
    pub two_leaders: bool,
}

/// The requirements that the run did not meet, each with a sentence; empty if the run counts.
pub(super) fn check(history: &History, params: &Params) -> Vec<Reason> {
    let mut reasons = Vec::new();
    let acked = history.operations.iter().filter(|operation| operation.outcome().is_some());
    let planned = |operation: &&Operation| operation.id <= params.last_planned;
    let sent = history.operations.iter().filter(planned).count();
    let acked_count = acked.clone().filter(planned).count();
    // For answers that came, or for others. Many operations for few clients are no fault.
    let waited_ns = |are_answered: bool| {
        let asked = history.operations.iter().filter(planned);
        let wanted = asked.filter(|operation| operation.outcome().is_some() == are_answered);
        wanted.fold(0u64, |sum, operation| sum.saturating_add(operation.end_ns - operation.start_ns))
    };
    if sent == 0 || acked_count * 2 < sent {
        let why = format!("only {acked_count} of {sent} operations were acknowledged, less than half");
        reasons.push(Reason::new(ReasonKind::Service, why));
    } else if acked_count * PLANNED < params.planned && waited_ns(false) >= waited_ns(true) {
        let why = format!(
            "only {acked_count} of {} planned operations were acknowledged, less than one in {PLANNED}; most were never sent, since \
             their clients still waited for others",
            params.planned
        );
        reasons.push(Reason::new(ReasonKind::Service, why));
    }
    if params.two_leaders {
        let leaders: BTreeSet<_> = acked.clone().filter_map(|operation| operation.acknowledger()).collect();
        if leaders.len() < 2 {
            let why = format!("operations were acknowledged by {} leader, not by two", leaders.len());
            reasons.push(Reason::new(ReasonKind::SecondLeader, why));
        }
    }
    let mut served_after: BTreeMap<Key, bool> = BTreeMap::new();
    for operation in &history.operations {
        let after = operation.outcome().is_some() && operation.start_ns >= params.last_fault_end_ns;
        *served_after.entry(operation.key()).or_default() |= after;
    }
    if let Some((key, _)) = served_after.iter().find(|(_, served)| !**served) {
        let count = served_after.values().filter(|served| !**served).count();
        let why = format!("no operation on {key} was acknowledged after the last fault ({count} such keys)");
        reasons.push(Reason::new(ReasonKind::Service, why));
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Acknowledger, Status};
    use crate::kv::{Op, Response, Tag};
    use crate::trace::HostId;

    fn get(key: u32, start_ns: u64, by: Option<(u16, u64)>) -> Operation {
        let ok = |(node, term)| Status::Ok {
            outcome: Response::Value(None),
            by: Some(Acknowledger { node: HostId(node), term }),
        };
        Operation {
            id: 0,
            client: 0,
            tag: Tag { session: 0, sequence: 0 },
            op: Op::Get { key: Key(key) },
            planned_ns: start_ns,
            start_ns,
            end_ns: start_ns + 1,
            status: by.map_or(Status::Fail, ok),
            attempts: 1,
        }
    }

    fn reasons(operations: &[Operation]) -> usize {
        let params = Params { planned: operations.len(), last_planned: 0, last_fault_end_ns: 100, two_leaders: true };
        check(&History { operations: operations.to_vec() }, &params).len()
    }

    #[test]
    fn a_run_counts_only_if_enough_happened() {
        let (a, b) = (Some((1, 1)), Some((2, 2)));
        assert_eq!(reasons(&[get(1, 0, a), get(1, 100, b), get(1, 101, None), get(1, 102, None)]), 0);
        assert_eq!(reasons(&[get(1, 0, a), get(1, 100, Some((1, 3)))]), 0, "one node in two terms");
        assert_eq!(
            reasons(&[get(1, 0, a), get(1, 100, b), get(1, 0, None), get(1, 0, None), get(1, 0, None)]),
            1,
            "acks"
        );
        assert_eq!(reasons(&[get(1, 0, a), get(1, 100, a)]), 1, "leaders");
        assert_eq!(reasons(&[get(1, 0, a), get(1, 100, b), get(2, 99, a)]), 1, "key 2 after the fault");
        assert_eq!(reasons(&[]), 2, "nothing offered, no leader");
        let half =
            [get(1, 0, a), get(1, 100, b), get(1, 101, b), get(1, 102, None), get(1, 103, None), get(1, 104, None)];
        assert_eq!(reasons(&half), 0, "half is enough");
        let params = Params { planned: 3, last_planned: 0, last_fault_end_ns: 100, two_leaders: false };
        let two_keys = History { operations: vec![get(1, 100, a), get(2, 99, a), get(3, 0, a)] };
        let why = "no operation on k2 was acknowledged after the last fault (2 such keys)";
        assert_eq!(check(&two_keys, &params), [Reason::new(ReasonKind::Service, why.to_owned())]);
    }

    #[test]
    fn what_clients_ask_after_the_faults_does_not_make_up_for_what_they_asked_before() {
        let why = |planned, before: &[Operation]| {
            let after = (1..9).map(|id| Operation { id, ..get(1, 100, Some((1, 1))) });
            let history = History { operations: before.iter().copied().chain(after).collect() };
            let params = Params { planned, last_planned: 0, last_fault_end_ns: 100, two_leaders: false };
            check(&history, &params).into_iter().map(|reason| reason.why).collect::<Vec<_>>().join("; ")
        };
        let (answered, unanswered) = (get(1, 0, Some((1, 1))), get(1, 0, None));
        assert_eq!(
            why(3, &[answered, unanswered, unanswered]),
            "only 1 of 3 operations were acknowledged, less than half"
        );
        assert_eq!(why(10, &[answered, unanswered]), "");
        assert!(why(11, &[answered, unanswered]).starts_with("only 1 of 11 planned operations were acknowledged"));
    }
}
