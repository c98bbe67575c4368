//! A leader does not commit an entry of an earlier term by counting its replicas, because a later leader could still
//! overwrite that entry (Raft paper, section 5.4.2 and figure 8).

use super::{ClusterState, format_seconds, violation};
use crate::{CheckName, Violation};
use schism_trace::{Event, LogPosition};

/// The rule, for explanations.
pub(super) const CURRENT_TERM_RULE: &str = "a leader commits entries of earlier terms only together with an entry of \
                                            its own term, never by counting their replicas (Raft paper, section 5.4.2 \
                                            and figure 8)";

/// Checks the rule for `event`, at which a node is the first to commit up to `upto`.
pub(super) fn check(event: &Event, upto: LogPosition, before: &ClusterState) -> Option<Violation> {
    let (leader, is_elected) = before.node(event.host).vote?;
    // Paxos records its entries without a term.
    if !is_elected || leader.node != event.host || !(1..leader.term).contains(&upto.term) {
        return None;
    }
    let message = format!(
        "{leader} committed index {} of term {} at {}, but {CURRENT_TERM_RULE}",
        upto.index,
        upto.term,
        format_seconds(event.t_ns)
    );
    Some(violation(CheckName::CommitQuorum, event, &[event.host], &[leader.term], message))
}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;
    use schism_trace::EventKind;

    #[test]
    fn leader_commits_old_entries_only_with_its_own() {
        let violated_by = |commits: &[(u16, EventKind)]| {
            let log = [(1, append(at(1, 2, 1), 10)), (1, vote(3, 1, true)), (1, append(at(3, 1, 2), 20))];
            violated(&[&log, commits].concat())
        };
        let (old, own) = (EventKind::Commit { upto: at(1, 2, 1) }, EventKind::Commit { upto: at(3, 1, 2) });
        assert_eq!(violated_by(&[(1, old)]), [CheckName::CommitQuorum]);
        assert_eq!(violated_by(&[(1, own)]), []);
        assert_eq!(violated_by(&[(2, old), (1, old)]), [], "the entry was already committed");
    }
}
