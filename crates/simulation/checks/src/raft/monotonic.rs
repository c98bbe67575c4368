//! Monotonicity: a node's vote, commit index and applied index never decrease.
//!
//! In figure 2 of the Raft paper, `currentTerm` is monotonic and persistent, whereas `commitIndex` and `lastApplied`
//! are monotonic and volatile. The vote must therefore not regress even across restarts, but the commit and applied
//! indices may restart from the snapshot or from 0.

use super::replicas::SavedVote;
use super::{LeaderId, Property, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use litemap::LiteMap;
use schism_trace::{Event, EventKind, HostId};

/// Checker for the monotonicity invariant.
#[derive(Default)]
pub(crate) struct Monotonic {
    /// The last index that each node applied or installed from a snapshot in its current incarnation.
    applied: LiteMap<HostId, u64>,
}

impl Property for Monotonic {
    fn observe(&mut self, event: &Event, before: &ReplicaSet) -> Option<Violation> {
        match event.kind {
            EventKind::Vote {
                term,
                candidate,
                committed,
            } => check_vote(
                event,
                before.node(event.host).vote?,
                SavedVote::new(term, candidate, committed),
            ),
            EventKind::SurvivingLog { term, candidate, .. } => {
                let surviving = LeaderId { term, node: candidate };
                check_surviving_vote(event, before.node(event.host).vote?, surviving)
            }
            EventKind::Commit { upto } => {
                let previous = before.node(event.host).commit?;
                (upto.index < previous).then(|| regression(event, IndexKind::Commit, previous, upto.index))
            }
            EventKind::ApplyEntry { at, .. } => {
                let previous = self.applied.insert(event.host, at.index)?;
                // Unlike a commit or a snapshot, applying an entry must not even repeat the index.
                (at.index <= previous).then(|| regression(event, IndexKind::Applied, previous, at.index))
            }
            EventKind::SnapshotInstalled { upto: Some(upto), .. } => {
                let previous = self.applied.insert(event.host, upto.index)?;
                (upto.index < previous).then(|| regression(event, IndexKind::Applied, previous, upto.index))
            }
            EventKind::Start => {
                self.applied.remove(&event.host);
                None
            }
            _ => None,
        }
    }
}

fn check_vote(event: &Event, old: SavedVote, new: SavedVote) -> Option<Violation> {
    if new >= old {
        return None;
    }

    let finding = Regression::Vote {
        node: event.host,
        candidate: new.leader.node,
        term: new.leader.term,
        time: Seconds(event.time),
        leader: old.leader,
    };
    let terms = [old.leader.term, new.leader.term];
    Some(violation(CheckName::Monotonic, event, &[event.host], &terms, finding))
}

/// Checks that the vote that would survive a power loss is not lower than the `saved` one.
fn check_surviving_vote(event: &Event, saved: SavedVote, surviving: LeaderId) -> Option<Violation> {
    // For a committed vote, only the term must be durable.
    let is_durable = if saved.committed {
        surviving.term >= saved.leader.term
    } else {
        surviving >= saved.leader
    };
    if is_durable {
        return None;
    }

    let finding = Regression::VoteNotDurable {
        node: event.host,
        leader: saved.leader,
        time: Seconds(event.time),
    };
    let terms = [saved.leader.term, surviving.term];
    Some(violation(CheckName::Monotonic, event, &[event.host], &terms, finding))
}

fn regression(event: &Event, kind: IndexKind, last: u64, now: u64) -> Violation {
    let finding = Regression::Index {
        kind,
        node: event.host,
        last,
        now,
        time: Seconds(event.time),
    };
    violation(CheckName::Monotonic, event, &[event.host], &[], finding)
}

/// A vote or an index that decreased.
#[derive(Debug, thiserror::Error)]
enum Regression {
    #[error(
        "the vote of {node} went backwards: it voted for {candidate} in term {term} at {time}, after it had voted for \
         {leader}"
    )]
    Vote {
        node: HostId,
        candidate: HostId,
        term: u64,
        time: Seconds,
        leader: LeaderId,
    },
    #[error("{node} would have lost its vote for {leader} after a power loss at {time}")]
    VoteNotDurable {
        node: HostId,
        leader: LeaderId,
        time: Seconds,
    },
    #[error("the {kind} of {node} went from {last} to {now} at {time}")]
    Index {
        kind: IndexKind,
        node: HostId,
        last: u64,
        now: u64,
        time: Seconds,
    },
}

impl Finding for Regression {}

/// An index that must not decrease.
#[derive(Debug, Clone, Copy, strum::Display)]
enum IndexKind {
    #[strum(to_string = "applied index")]
    Applied,
    #[strum(to_string = "commit index")]
    Commit,
}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    fn regresses(steps: &[(u16, EventKind)]) -> bool {
        violated(steps).contains(&CheckName::Monotonic)
    }

    const CRASH: (u16, EventKind) = (N1, EventKind::Crash);
    const START: (u16, EventKind) = (N1, EventKind::Start);

    #[test]
    fn commit_index_may_reset_only_after_restart() {
        let commit = |index| {
            (
                N1,
                EventKind::Commit {
                    upto: at(TERM_1, N1, index),
                },
            )
        };

        assert!(!regresses(&[commit(2), CRASH, START, commit(1)]));
        assert!(regresses(&[commit(2), commit(1)]));
        assert!(
            !regresses(&[commit(2), commit(2)]),
            "repeating the commit index is not a regression"
        );
    }

    #[test]
    fn applied_index_may_reset_only_after_restart() {
        let apply = |index| (N1, apply(at(TERM_1, N1, index), index));
        assert!(!regresses(&[apply(1), apply(2), CRASH, START, apply(1)]));
        assert!(regresses(&[apply(1), apply(2), apply(1)]));
        assert!(
            regresses(&[apply(1), apply(2), apply(2)]),
            "an entry was applied twice in one incarnation"
        );

        let snapshot = |index| (N1, snapshot_installed(at(TERM_1, N1, index)));
        assert!(!regresses(&[apply(1), apply(2), snapshot(5)]));
        assert!(
            !regresses(&[apply(1), apply(2), snapshot(2)]),
            "the snapshot ends at the applied index"
        );
        assert!(regresses(&[apply(1), apply(2), snapshot(1)]));
    }

    #[test]
    fn vote_must_not_regress_across_restart() {
        let restart = [(N1, EventKind::Crash), (N1, EventKind::Start)];
        let steps = |last| [&[(N1, committed_vote(TERM_2, N2))][..], &restart, &[(N1, last)]].concat();

        assert!(
            !regresses(&steps(vote(TERM_2, N3))),
            "a higher leader ID in the same term"
        );
        assert!(!regresses(&steps(committed_vote(TERM_2, N2))));
        assert!(regresses(&steps(vote(TERM_2, N2))));
        assert!(regresses(&steps(committed_vote(TERM_2, N1))));
        assert!(regresses(&steps(committed_vote(TERM_1, N3))));
    }

    #[test]
    fn vote_that_would_not_survive_power_loss_is_a_violation() {
        let surviving = |term, candidate| EventKind::SurvivingLog {
            term,
            candidate: n(candidate),
            last: None,
        };

        // Votes are ordered by term, and then by candidate.
        let loses_vote = |surviving_log| regresses(&[(N1, vote(TERM_2, N2)), (N1, surviving_log)]);
        assert!(!loses_vote(surviving(TERM_2, N2)));
        assert!(
            !loses_vote(surviving(TERM_2, N3)),
            "the write of a newer vote is in flight"
        );
        assert!(!loses_vote(surviving(TERM_3, N1)));
        assert!(loses_vote(surviving(TERM_2, N1)));
        assert!(loses_vote(surviving(TERM_1, N3)));

        // Of a committed vote, only the term must survive.
        let loses_committed_vote = |surviving_log| regresses(&[(N1, committed_vote(TERM_2, N2)), (N1, surviving_log)]);
        assert!(
            !loses_committed_vote(surviving(TERM_2, NOBODY)),
            "the electing quorum has persisted the vote"
        );
        assert!(loses_committed_vote(surviving(TERM_1, N3)));
    }
}
