//! Leader completeness: an entry committed under one leader is in the log of every higher leader.
//!
//! See the Raft paper, section 5.4 and figure 3, and `LeaderCompleteness` in `raft.tla`. When a node wins an election,
//! its log or snapshot must hold every entry known to be committed under a lower leader ID. A delayed candidate that
//! wins after a higher leader therefore need not hold that leader's entries.
//!
//! The trace does not record which leader committed an entry, so the check infers it from the vote of the node that
//! learned of the commit. That vote is an upper bound on the leader's ID. The check may therefore miss a violation, but
//! never reports a false one.

use super::replicas::CommittedEntry;
use super::{LeaderId, Property, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{Event, EventKind};
use std::collections::BTreeSet;

/// Checker for the leader completeness invariant.
#[derive(Default)]
pub(crate) struct LeaderCompleteness {
    won: BTreeSet<LeaderId>,
}

impl Property for LeaderCompleteness {
    fn observe(&mut self, event: &Event, before: &ReplicaSet) -> Option<Violation> {
        // A node wins an election when it first saves a committed vote for itself.
        let EventKind::Vote {
            term,
            candidate,
            committed: true,
        } = event.kind
        else {
            return None;
        };
        if candidate != event.host {
            return None;
        }

        let leader = LeaderId { term, node: candidate };
        let is_new_leader = self.won.insert(leader);
        if !is_new_leader {
            return None;
        }
        let (index, entry) = find_missing_entry(leader, before)?;

        let finding = IncompleteLeader {
            leader,
            time: Seconds(event.time),
            index: *index,
            known: *entry,
        };
        let nodes = [candidate, entry.leader.node];
        let terms = [term, entry.leader.term];
        Some(violation(CheckName::LeaderCompleteness, event, &nodes, &terms, finding))
    }
}

/// Returns the first entry that was committed under a lower leader ID and that `leader` lacks, with its index.
fn find_missing_entry(leader: LeaderId, cluster: &ReplicaSet) -> Option<(&u64, &CommittedEntry)> {
    let winner = cluster.node(leader.node);
    let lacks = |index: u64, entry: &CommittedEntry| match winner.log.get(&index) {
        Some(held) => held.leader != entry.leader,
        None => !winner.may_hold(index),
    };

    // Entries covered by the snapshot cannot be compared.
    let from = winner.covered.map_or(0, |covered| covered.index + 1);
    cluster.committed.range(from..).find(|(index, entry)| {
        let is_earlier = entry.committed_under.is_some_and(|committer| committer < leader);
        is_earlier && lacks(**index, entry)
    })
}

/// A leader that was elected without a committed entry.
#[derive(Debug, thiserror::Error)]
#[error(
    "{leader} was elected at {time} without {}'s entry of term {} at index {index}, which {} knew to be committed \
     at {}",
    .known.leader.node,
    .known.leader.term,
    .known.reported_by,
    Seconds(.known.at)
)]
struct IncompleteLeader {
    leader: LeaderId,
    time: Seconds,
    index: u64,
    known: CommittedEntry,
}

impl Finding for IncompleteLeader {}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    /// Returns events in which n1 leads term 1 and commits index 1 on itself and n2.
    fn committed_in_term_1() -> Vec<(u16, EventKind)> {
        vec![
            (N1, vote(TERM_1, N1)),
            (N2, vote(TERM_1, N1)),
            (N1, committed_vote(TERM_1, N1)),
            (N1, append(at(TERM_1, N1, 1), 7)),
            (N2, committed_vote(TERM_1, N1)),
            (N2, append(at(TERM_1, N1, 1), 7)),
            (
                N1,
                EventKind::Commit {
                    upto: at(TERM_1, N1, 1),
                },
            ),
        ]
    }

    #[test]
    fn leader_missing_committed_entry_is_detected() {
        let mut steps = committed_in_term_1();
        steps.extend([
            (N3, vote(TERM_2, N3)),
            (N4, vote(TERM_2, N3)),
            (N3, committed_vote(TERM_2, N3)),
        ]);
        assert_eq!(violated(&steps), [CheckName::LeaderCompleteness]);
    }

    #[test]
    fn leader_with_conflicting_entry_is_detected() {
        let mut steps = vec![(N3, append(at(TERM_0, N3, 1), 9))];
        steps.extend(committed_in_term_1());
        steps.extend([(N3, vote(TERM_2, N3)), (N3, committed_vote(TERM_2, N3))]);
        assert_eq!(violated(&steps), [CheckName::LeaderCompleteness]);
    }

    #[test]
    fn leader_with_entry_in_log_or_snapshot_passes() {
        let mut steps = committed_in_term_1();
        steps.extend([(N2, vote(TERM_2, N2)), (N2, committed_vote(TERM_2, N2))]);
        steps.push((N3, snapshot_installed(at(TERM_1, N1, 1))));
        steps.extend([(N3, vote(TERM_3, N3)), (N3, committed_vote(TERM_3, N3))]);
        steps.push((N4, committed_vote(TERM_3, N3))); // a follower need not hold the entry

        assert_eq!(violated(&steps), []);
    }

    #[test]
    fn entries_committed_under_same_leader_are_exempt() {
        let learned = [
            (N2, committed_vote(TERM_1, N1)),
            (N2, append(at(TERM_1, N1, 1), 7)),
            (
                N2,
                EventKind::Commit {
                    upto: at(TERM_1, N1, 1),
                },
            ),
        ];
        assert_eq!(
            violated(&[&learned[..], &[(N1, committed_vote(TERM_1, N1))]].concat()),
            []
        );
    }

    #[test]
    fn delayed_lower_candidate_need_not_hold_later_commits() {
        let mut steps = vec![(N3, vote(TERM_0, N3)), (N4, vote(TERM_0, N3))];
        steps.extend(committed_in_term_1());
        steps.push((N3, committed_vote(TERM_0, N3)));
        assert_eq!(violated(&steps), []);
    }

    #[test]
    fn commit_is_attributed_to_lowest_reported_leader() {
        let commit = EventKind::Commit {
            upto: at(TERM_1, N1, 1),
        };
        let late = [(N1, append(at(TERM_1, N1, 1), 7)), (N1, vote(TERM_2, N2)), (N1, commit)];
        let early = [
            (N3, append(at(TERM_1, N1, 1), 7)),
            (N3, committed_vote(TERM_1, N1)),
            (N3, commit),
        ];
        let won = [(N2, committed_vote(TERM_2, N2))];

        assert_eq!(violated(&[&late[..], &won].concat()), []);
        assert_eq!(
            violated(&[&late[..], &early, &won].concat()),
            [CheckName::LeaderCompleteness]
        );
    }
}
