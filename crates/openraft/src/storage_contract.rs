//! Checks the contract of openraft's storage traits: a node reads back what it has stored.
//!
//! A [`ContractChecker`] remembers what was written to a node's storage, across restarts, and
//! compares it with what the storage returns. Bad data is detected as soon as it is read, before it can lead to a
//! second leader. Examples are a vote that was lost in a restart, cached entries that survive a truncation, and a
//! snapshot whose membership is newer than the snapshot itself. A mismatch is recorded as an event, which the
//! `storage_contract` check reports. A correct storage implementation produces no such events.
//!
//! Uncertain state is not compared: entries that are being written or removed, the effects of failed calls, and entries
//! that were overwritten but not yet durable when the process crashed.

use crate::trace_ids::MembershipId;
use schism_sim::host::{Host, lock};
use schism_trace::postcard_encoding::hash;
use schism_trace::{EventKind, HostId, LogPosition, StorageItem};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// A node's vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ObservedVote {
    /// The term of the vote.
    pub term: u64,
    /// The node that was voted for.
    pub candidate: HostId,
    /// Whether a quorum has granted the vote, making the candidate the leader.
    pub committed: bool,
}

/// The data written to a node's storage, across restarts.
#[derive(Default)]
pub(crate) struct ExpectedStorage {
    /// The last vote that was saved.
    vote: Option<ObservedVote>,
    entries: BTreeMap<u64, ExpectedEntry>,
    /// The number of times that the node has started.
    incarnation: u32,
    /// The number of times that entries were removed or overwritten.
    rewrite_count: u64,
    /// The memberships that were applied or installed from a snapshot.
    members: BTreeMap<u64, MembershipId>,
    /// The kinds of item for which a mismatch has been reported. Later mismatches are usually consequences of the
    /// first.
    reported: Vec<StorageItem>,
}

/// An entry that was appended.
#[derive(Clone, Copy)]
struct ExpectedEntry {
    at: LogPosition,
    /// The hash of the payload.
    payload: u64,
    /// The incarnation of the node that appended this entry. If that incarnation crashes, an older entry that this one
    /// overwrote may reappear.
    incarnation: u32,
}

/// A read that contradicts what was stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StorageMismatch {
    item: StorageItem,
    found: Option<LogPosition>,
    expected: LogPosition,
}

/// Compares what a node's storage returns with what was written to it.
#[derive(Clone)]
pub(crate) struct ContractChecker {
    host: Host,
    expected: Arc<Mutex<ExpectedStorage>>,
}

impl ContractChecker {
    /// Returns the checker for the node on `host`. Its state survives restarts.
    pub(crate) fn new(host: &Host) -> ContractChecker {
        ContractChecker {
            host: host.clone(),
            expected: host.observer_state(),
        }
    }

    /// Locks the expected state.
    pub(crate) fn expected(&self) -> MutexGuard<'_, ExpectedStorage> {
        lock(&self.expected)
    }

    /// Awaits a read of log entries and checks them.
    ///
    /// The check is skipped if entries were removed or overwritten during the read. A deposed leader's
    /// replication task may still be reading the log while the new leader's entries overwrite it.
    pub(crate) async fn observe_read<E: Serialize, Failure>(
        &self,
        position: fn(&E) -> LogPosition,
        read: impl Future<Output = Result<Vec<E>, Failure>>,
    ) -> Result<Vec<E>, Failure> {
        let rewrites_before = self.expected().rewrite_count;
        let entries = read.await?;

        self.check(|expected| {
            if expected.rewrite_count != rewrites_before {
                return None;
            }
            entries
                .iter()
                .find_map(|entry| expected.check_entry(position(entry), hash(entry)))
        });
        Ok(entries)
    }

    /// Records the mismatch that `compare` finds, unless one of the same kind has already been reported.
    pub(crate) fn check(&self, compare: impl FnOnce(&ExpectedStorage) -> Option<StorageMismatch>) {
        let mut state = self.expected();
        let Some(StorageMismatch { item, found, expected }) = compare(&state) else {
            return;
        };
        if !state.reported.contains(&item) {
            state.reported.push(item);
            self.host.record(EventKind::Misread { item, found, expected });
        }
    }
}

/// Encodes a vote's term and candidate as a log position.
fn vote_position(vote: ObservedVote) -> LogPosition {
    LogPosition {
        term: vote.term,
        leader: vote.candidate,
        index: 0,
    }
}

impl ExpectedStorage {
    /// Returns the last vote that was saved.
    pub(crate) fn vote(&self) -> Option<ObservedVote> {
        self.vote
    }

    pub(crate) fn record_vote(&mut self, vote: ObservedVote) {
        self.vote = Some(vote);
    }

    /// Checks a vote that the storage returned. A newer vote is allowed, because the process may have crashed while
    /// saving it.
    pub(crate) fn check_vote(&self, found: Option<ObservedVote>) -> Option<StorageMismatch> {
        let expected = self.vote?;
        let is_lost = match found {
            None => true,
            // For a committed vote, only the term must be preserved.
            Some(found) if expected.committed => found.term < expected.term,
            Some(found) => (found.term, found.candidate) < (expected.term, expected.candidate),
        };
        is_lost.then_some(StorageMismatch {
            item: StorageItem::Vote,
            found: found.map(vote_position),
            expected: vote_position(expected),
        })
    }

    /// Records that a new process has started.
    pub(crate) fn record_restart(&mut self) {
        self.incarnation += 1;
    }

    /// Forgets the entries from `index` onwards, which are about to be written or removed.
    pub(crate) fn invalidate_from(&mut self, index: u64) {
        let removed = self.entries.split_off(&index);
        if !removed.is_empty() {
            self.rewrite_count += 1;
        }
    }

    pub(crate) fn record_append(&mut self, at: LogPosition, payload: u64) {
        let entry = ExpectedEntry {
            at,
            payload,
            incarnation: self.incarnation,
        };
        self.entries.insert(at.index, entry);
    }

    /// Forgets the entries up to and including `upto`.
    pub(crate) fn record_purge(&mut self, upto: u64) {
        self.entries = self.entries.split_off(&(upto + 1));
    }

    /// Checks an entry that the storage returned.
    pub(crate) fn check_entry(&self, found: LogPosition, payload: u64) -> Option<StorageMismatch> {
        let expected = *self.entries.get(&found.index)?;
        let is_wrong = if found == expected.at {
            payload != expected.payload
        } else {
            // An overwritten entry may reappear, but only after a restart.
            expected.incarnation == self.incarnation
        };
        is_wrong.then_some(StorageMismatch {
            item: StorageItem::Entry,
            found: Some(found),
            expected: expected.at,
        })
    }

    /// Records a membership that was applied or installed from a snapshot.
    pub(crate) fn record_membership(&mut self, members: MembershipId) {
        self.members.insert(members.at.index, members);
    }

    /// Returns the last membership that was applied up to `upto`.
    fn membership_at(&self, upto: LogPosition) -> Option<MembershipId> {
        let (_, members) = self.members.range(..=upto.index).next_back()?;
        Some(*members)
    }

    /// Checks the membership that the storage returned with the state at `upto`. It must not be older than the last
    /// membership that was applied up to that position. A newer membership is allowed, because openraft would find that
    /// membership in the log anyway.
    pub(crate) fn check_membership(
        &self,
        upto: Option<LogPosition>,
        found: Option<MembershipId>,
    ) -> Option<StorageMismatch> {
        let expected = self.membership_at(upto?)?;
        if found.is_some_and(|found| found == expected || found.at.index > expected.at.index) {
            return None;
        }

        Some(StorageMismatch {
            item: StorageItem::Members,
            found: found.map(|found| found.at),
            expected: expected.at,
        })
    }

    /// Checks the membership returned with the snapshot at `upto`. The membership must not be newer than the snapshot,
    /// because a node that installs the snapshot has no log from which to recover the correct membership.
    pub(crate) fn check_snapshot(
        &self,
        upto: Option<LogPosition>,
        found: Option<MembershipId>,
    ) -> Option<StorageMismatch> {
        let last = upto?;
        match found {
            Some(found) if found.at.index > last.index => Some(StorageMismatch {
                item: StorageItem::Members,
                found: Some(found.at),
                expected: self.membership_at(last).map_or(last, |members| members.at),
            }),
            _ => self.check_membership(upto, found),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const N1: u16 = 1;
    const N2: u16 = 2;
    const N3: u16 = 3;

    fn at(term: u64, index: u64) -> LogPosition {
        LogPosition {
            term,
            leader: HostId(1),
            index,
        }
    }

    fn vote(term: u64, candidate: u16) -> ObservedVote {
        ObservedVote {
            term,
            candidate: HostId(candidate),
            committed: false,
        }
    }

    fn membership(at: LogPosition, hash: u64) -> MembershipId {
        MembershipId { at, hash }
    }

    #[test]
    fn vote_may_be_newer_than_the_last_saved_but_not_older() {
        // `check_vote` takes the vote that the storage returns, and reports a mismatch or `None`.
        let mut expected = ExpectedStorage::default();
        assert_eq!(expected.check_vote(None), None, "nothing was saved");

        let term = 3;
        expected.record_vote(vote(term, N2));
        assert_eq!(expected.check_vote(Some(vote(term, N2))), None);
        assert_eq!(
            expected.check_vote(Some(vote(term + 1, N1))),
            None,
            "the process may have crashed while saving this vote"
        );

        // Votes are ordered by term, and then by candidate.
        for older in [Some(vote(term, N1)), Some(vote(term - 1, N3)), None] {
            let mismatch = expected.check_vote(older).unwrap();
            assert_eq!(mismatch.found, older.map(vote_position));
        }

        expected.record_vote(ObservedVote {
            committed: true,
            ..vote(term, N2)
        });
        assert_eq!(
            expected.check_vote(Some(vote(term, N1))),
            None,
            "only the term of a committed vote matters"
        );
    }

    #[test]
    fn entry_is_checked_unless_it_may_have_changed() {
        const OLD_TERM: u64 = 1;
        const NEW_TERM: u64 = 2;

        let mut expected = ExpectedStorage::default();
        for index in 1..=4 {
            let payload = index;
            expected.record_append(at(OLD_TERM, index), payload);
        }
        assert_eq!(expected.rewrite_count, 0);

        // `check_entry` takes an entry that the storage returns, and reports a mismatch or `None`.
        let index = 3;
        let old = at(OLD_TERM, index);
        let old_payload = index;
        assert_eq!(expected.check_entry(old, old_payload), None);
        assert!(
            expected.check_entry(old, old_payload + 1).is_some(),
            "the payload differs"
        );

        // A truncation starts.
        expected.invalidate_from(index);
        assert_eq!(expected.rewrite_count, 1);
        assert_eq!(
            expected.check_entry(old, old_payload),
            None,
            "the old entry may not have been removed yet"
        );

        let new = at(NEW_TERM, index);
        let new_payload = 9;
        expected.record_append(new, new_payload);
        assert!(
            expected.check_entry(old, old_payload).is_some(),
            "a stale cache must not survive the truncation"
        );

        expected.record_restart();
        assert_eq!(
            expected.check_entry(old, old_payload),
            None,
            "the process may have crashed before the truncation was durable"
        );
        assert!(
            expected.check_entry(new, old_payload).is_some(),
            "the position matches but the payload differs"
        );

        // A purged entry is no longer checked.
        expected.record_purge(index);
        assert_eq!(expected.check_entry(new, old_payload), None);
    }

    #[test]
    fn membership_must_not_be_older_than_the_last_applied() {
        const TERM: u64 = 1;

        let old = MembershipId {
            at: at(TERM, 1),
            hash: 123,
        };
        let new_index = 7;
        let new = MembershipId {
            at: at(TERM, new_index),
            hash: 12,
        };
        let mut expected = ExpectedStorage::default();
        expected.record_membership(old);
        expected.record_membership(new);

        // A check takes the last applied entry and the membership stored with it, and reports a mismatch or `None`.
        let before_new = Some(at(TERM, new_index - 1));
        let at_new = Some(new.at);
        assert_eq!(expected.check_membership(before_new, Some(old)), None);
        assert_eq!(expected.check_membership(at_new, Some(new)), None);
        assert!(
            expected.check_membership(at_new, Some(old)).is_some(),
            "the membership was not saved with the state"
        );
        let other_members = MembershipId { hash: 13, ..new };
        assert!(expected.check_membership(at_new, Some(other_members)).is_some());
        assert!(expected.check_membership(at_new, None).is_some());

        assert_eq!(
            expected.check_membership(before_new, Some(new)),
            None,
            "a state may have a newer membership"
        );
        assert!(
            expected.check_snapshot(before_new, Some(new)).is_some(),
            "a snapshot must not have a newer membership"
        );
        assert_eq!(expected.check_snapshot(at_new, Some(new)), None);

        // A third membership supersedes `new` from its index on, whatever the term.
        let third_index = 9;
        let third_hash = 1;
        expected.record_membership(membership(at(TERM + 1, third_index), third_hash));
        let at_third = Some(at(TERM, third_index));
        let before_third = Some(at(TERM, third_index - 1));
        assert!(expected.check_membership(at_third, Some(new)).is_some());
        assert_eq!(expected.check_membership(before_third, Some(new)), None);
    }
}
