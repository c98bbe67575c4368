//! A leader does not commit an entry of an earlier term by counting its replicas, because a later leader could still
//! overwrite that entry (Raft paper, section 5.4.2 and figure 8).

use super::{LeaderId, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{Event, LogPosition};

/// The rule, for explanations.
pub(super) const CURRENT_TERM_RULE: &str = "a leader commits entries of earlier terms only together with an entry of \
                                            its own term, never by counting their replicas (Raft paper, section 5.4.2 \
                                            and figure 8)";

/// Checks that a leader that is the first to commit up to `upto` does not end its commit at an earlier term's entry.
pub(super) fn check(event: &Event, upto: LogPosition, before: &ReplicaSet) -> Option<Violation> {
    let leader = before.node(event.host).elected_leader()?;
    // No leader creates an entry in term 0, such as openraft's first configuration.
    let has_term = upto.term != 0;
    let is_of_earlier_term = has_term && upto.term < leader.term;
    if leader.node != event.host || !is_of_earlier_term {
        return None;
    }

    let finding = EarlierTermCommit {
        leader,
        index: upto.index,
        term: upto.term,
        time: Seconds(event.time),
    };
    Some(violation(
        CheckName::CommitQuorum,
        event,
        &[event.host],
        &[leader.term],
        finding,
    ))
}

/// A commit that ends at an entry from before the leader's term.
#[derive(Debug, thiserror::Error)]
#[error("{leader} committed index {index} of term {term} at {time}, but {CURRENT_TERM_RULE}")]
struct EarlierTermCommit {
    leader: LeaderId,
    index: u64,
    term: u64,
    time: Seconds,
}

impl Finding for EarlierTermCommit {}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;
    use schism_trace::EventKind;

    #[test]
    fn leader_commits_old_entries_only_with_its_own() {
        let violated_by = |commits: &[(u16, EventKind)]| {
            let log = [
                (N1, append(at(TERM_1, N2, 1), 10)),
                (N1, committed_vote(TERM_3, N1)),
                (N1, append(at(TERM_3, N1, 2), 20)),
            ];
            violated(&[&log, commits].concat())
        };
        let old = EventKind::Commit {
            upto: at(TERM_1, N2, 1),
        };
        let own = EventKind::Commit {
            upto: at(TERM_3, N1, 2),
        };

        assert_eq!(violated_by(&[(N1, old)]), [CheckName::CommitQuorum]);
        assert_eq!(violated_by(&[(N1, own)]), []);
        assert_eq!(
            violated_by(&[(N2, old), (N1, old)]),
            [],
            "the entry was already committed"
        );
    }
}
