//! The vote that a node's log storage must return.

use super::storage_mismatch::StorageMismatch;
use schism_trace::{HostId, LogPosition, StorageItem};

/// A node's vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ObservedVote {
    /// The term of the vote.
    pub term: u64,
    /// The node that was voted for.
    pub candidate: HostId,
    /// Whether a quorum has granted the vote, making the candidate the leader.
    pub committed: bool,
}

impl ObservedVote {
    /// Encodes the term and the candidate as a log position.
    fn to_position(self) -> LogPosition {
        LogPosition {
            term: self.term,
            leader: self.candidate,
            index: 0,
        }
    }

    /// Returns whether a storage may return this after it was given `written`. Some clear `committed`, so that a
    /// restarted leader must be elected again.
    fn is_copy_of(self, written: ObservedVote) -> bool {
        self.to_position() == written.to_position() && (written.committed || !self.committed)
    }
}

/// The votes that were passed to `save_vote`, across restarts.
#[derive(Default)]
pub(super) struct ExpectedVotes {
    written: Vec<ObservedVote>,
    /// The position in `written` of the last vote whose call has returned.
    saved: Option<usize>,
    /// The last vote in the trace.
    pub traced: Option<ObservedVote>,
}

/// A read that has started, with the position of the vote that had been saved by then.
pub(super) struct VoteRead(Option<usize>);

impl ExpectedVotes {
    pub(super) fn start_save(&mut self, vote: ObservedVote) {
        self.written.push(vote);
    }

    pub(super) fn finish_save(&mut self) {
        self.saved = self.written.len().checked_sub(1);
    }

    pub(super) fn saved(&self) -> Option<ObservedVote> {
        Some(self.written[self.saved?])
    }

    pub(super) fn start_read(&self) -> VoteRead {
        VoteRead(self.saved)
    }

    /// Checks the vote that `read` has returned. A later one is allowed, because a process may have crashed while saving it.
    pub(super) fn check_read(&self, read: VoteRead, found: Option<ObservedVote>) -> Option<StorageMismatch> {
        let allowed = &self.written[read.0?..];
        if found.is_some_and(|found| allowed.iter().any(|written| found.is_copy_of(*written))) {
            return None;
        }

        let found = found.map(ObservedVote::to_position);
        Some(StorageMismatch::new(
            StorageItem::Vote,
            found,
            Some(allowed[0].to_position()),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vote(term: u64, candidate: u16) -> ObservedVote {
        ObservedVote {
            term,
            candidate: HostId(candidate),
            committed: false,
        }
    }

    fn committed(vote: ObservedVote) -> ObservedVote {
        ObservedVote {
            committed: true,
            ..vote
        }
    }

    #[test]
    fn vote_must_be_the_last_saved_or_an_unfinished_one() {
        let mut votes = ExpectedVotes::default();
        for saved in [committed(vote(3, 1)), vote(3, 2)] {
            votes.start_save(saved);
            votes.finish_save();
        }
        votes.start_save(committed(vote(4, 1)));
        let accepts = |found| votes.check_read(votes.start_read(), found).is_none();

        for valid in [vote(3, 2), committed(vote(4, 1)), vote(4, 1)] {
            assert!(accepts(Some(valid)), "{valid:?}");
        }
        for invalid in [committed(vote(3, 1)), committed(vote(3, 2)), vote(5, 1)] {
            assert!(!accepts(Some(invalid)), "{invalid:?}");
        }
        assert!(!accepts(None));
    }
}
