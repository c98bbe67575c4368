//! The memberships and the snapshot that a node's state machine must return.

use super::expected_log::next_index;
use super::storage_mismatch::StorageMismatch;
use schism_trace::{LogPosition, StorageItem};
use std::collections::BTreeMap;

/// The identity of a membership.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct MembershipId {
    /// The position of the entry that defined it.
    pub at: LogPosition,
    /// The hash of its content.
    pub hash: u64,
}

/// What a node's state machine was given, across restarts.
#[derive(Default)]
pub(super) struct ExpectedState {
    /// The memberships that were applied or installed from a snapshot.
    members: BTreeMap<u64, MembershipId>,
    /// The newest snapshot that the current process has built or installed. A persistent state machine need not keep it
    /// for the next one.
    pub snapshot: Option<LogPosition>,
}

impl ExpectedState {
    pub(super) fn record_snapshot(&mut self, upto: Option<LogPosition>) {
        if next_index(upto) > next_index(self.snapshot) {
            self.snapshot = upto;
        }
    }

    /// Records a membership that was applied or installed from a snapshot.
    pub(super) fn record_membership(&mut self, members: MembershipId) {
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
    pub(super) fn check_membership(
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
            expected: Some(expected.at),
        })
    }

    /// Checks the membership returned with the snapshot at `upto`. The membership must not be newer than the snapshot,
    /// because a node that installs the snapshot has no log from which to recover the correct membership.
    pub(super) fn check_snapshot(
        &self,
        upto: Option<LogPosition>,
        found: Option<MembershipId>,
    ) -> Option<StorageMismatch> {
        let last = upto?;
        match found {
            Some(found) if found.at.index > last.index => Some(StorageMismatch {
                item: StorageItem::Members,
                found: Some(found.at),
                expected: self.membership_at(last).map(|members| members.at),
            }),
            _ => self.check_membership(upto, found),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::HostId;

    fn at(term: u64, index: u64) -> LogPosition {
        LogPosition {
            term,
            leader: HostId(1),
            index,
        }
    }

    fn membership(at: LogPosition, hash: u64) -> MembershipId {
        MembershipId { at, hash }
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
        let mut expected = ExpectedState::default();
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
