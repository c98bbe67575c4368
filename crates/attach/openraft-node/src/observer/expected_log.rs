//! The entries that a node's log storage must return.

use super::storage_mismatch::StorageMismatch;
use schism_trace::{LogPosition, StorageItem};
use std::collections::BTreeMap;
use std::ops::{Bound, Range, RangeBounds};

/// The identity of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryId {
    pub at: LogPosition,
    /// The hash of the entry.
    pub payload: u64,
}

/// What was written to a node's log, across restarts.
#[derive(Default)]
pub(super) struct ExpectedLog {
    entries: BTreeMap<u64, EntryId>,
    /// The index after the last entry whose `append` has returned.
    readable_end: u64,
    /// The index after the last entry whose flush callback was invoked.
    durable_end: u64,
    /// The last entry that was ever purged. The storage may keep it for longer.
    purged: Option<LogPosition>,
    /// The last purged entry that the current process found.
    pub recovered_purged: Option<LogPosition>,
    /// Whether any process has read the log. The first may find data whose writes were not observed.
    has_recovered: bool,
    /// Whether `entries` is exact. It is not during a removal, or before a new process has read its log.
    is_exact: bool,
    /// The number of times that entries were removed.
    removals: u64,
}

/// A read that has started.
pub(super) struct LogRead {
    requested: Range<u64>,
    /// The index up to which the stored entries must be returned.
    required_end: u64,
    /// The number of removals so far, or `None` if the log was not known exactly.
    removals: Option<u64>,
}

impl LogRead {
    /// Allows the read to stop after `count` entries, but not before the first.
    pub(super) fn limited_to(self, count: usize) -> LogRead {
        let end = self.requested.start + count.max(1) as u64;
        LogRead {
            required_end: self.required_end.min(end),
            ..self
        }
    }
}

/// Returns the index after `last`.
pub(super) fn next_index(last: Option<LogPosition>) -> u64 {
    last.map_or(0, |last| last.index + 1)
}

fn to_range(bounds: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match bounds.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(previous) => previous.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match bounds.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end.max(start)
}

impl ExpectedLog {
    /// Returns the indexes from the first entry to the last.
    pub(super) fn indexes(&self) -> Range<u64> {
        let first = self.entries.keys().next().copied().unwrap_or(0);
        let end = self.entries.keys().next_back().map_or(0, |last| last + 1);
        first..end
    }

    pub(super) fn start_append(&mut self, entry: EntryId) {
        self.entries.insert(entry.at.index, entry);
    }

    pub(super) fn finish_append(&mut self) {
        self.readable_end = self.indexes().end;
    }

    pub(super) fn record_flush(&mut self, last_index: u64) {
        self.durable_end = last_index + 1;
    }

    /// Records that entries may disappear, as they do in a restart.
    pub(super) fn start_removal(&mut self) {
        self.is_exact = false;
        self.removals += 1;
    }

    pub(super) fn start_truncation(&mut self, from: u64) {
        self.start_removal();
        self.entries.split_off(&from);
        self.readable_end = self.readable_end.min(from);
        self.durable_end = self.durable_end.min(from);
    }

    pub(super) fn start_purge(&mut self, upto: LogPosition) {
        self.start_removal();
        self.entries = self.entries.split_off(&(upto.index + 1));
        self.purged = self.purged.max(Some(upto));
    }

    pub(super) fn finish_removal(&mut self) {
        self.is_exact = true;
    }

    pub(super) fn start_read(&self, requested: &impl RangeBounds<u64>) -> LogRead {
        LogRead {
            requested: to_range(requested),
            required_end: self.readable_end,
            removals: self.is_exact.then_some(self.removals),
        }
    }

    /// Checks the entries that `read` has returned.
    ///
    /// A read that overlaps a removal is not checked. A deposed leader's replication task may still be reading the log
    /// while the new leader's entries overwrite it.
    pub(super) fn check_read(&self, read: LogRead, found: &[EntryId]) -> Option<StorageMismatch> {
        if read.removals != Some(self.removals) {
            return None;
        }

        let mut found = found.iter().skip_while(|entry| self.is_purged(entry.at.index));
        for (index, expected) in self.entries.range(read.requested) {
            match found.next() {
                Some(entry) if entry == expected => {}
                None if *index >= read.required_end => return None,
                other => return Some(wrong_entry(other, Some(expected))),
            }
        }

        let surplus = found.next()?;
        Some(wrong_entry(Some(surplus), None))
    }

    fn is_purged(&self, index: u64) -> bool {
        index < next_index(self.purged) && !self.entries.contains_key(&index)
    }

    /// Checks the bounds that a new process reports for its log. `first` is the first entry between them. The
    /// `log_durability` check covers the loss of entries at the end.
    pub(super) fn check_recovered_bounds(
        &self,
        purged: Option<LogPosition>,
        last: Option<LogPosition>,
        first: Option<&EntryId>,
    ) -> Option<StorageMismatch> {
        let start = next_index(purged);
        if last < purged || next_index(last) < start {
            return Some(StorageMismatch::new(StorageItem::Entry, last, purged));
        }

        // A purge need not be durable, but then its entries must still be there.
        let is_first_missing = start < next_index(last) && first.is_none_or(|first| first.at.index > start);
        let has_forgotten_purge = is_first_missing && self.is_purged(start);
        let has_invented_purge = self.has_recovered && start > next_index(self.purged);
        (has_forgotten_purge || has_invented_purge)
            .then(|| StorageMismatch::new(StorageItem::LastPurged, purged, self.purged))
    }

    /// Checks the entries that a new process has `found` at `indexes`.
    pub(super) fn check_recovered_entries(&self, indexes: Range<u64>, found: &[EntryId]) -> Option<StorageMismatch> {
        let mut found = found.iter();
        for index in indexes {
            let entry = found.next();
            let expected = self.entries.get(&index);

            let is_valid = match (entry, expected) {
                (Some(entry), _) if entry.at.index != index => false,
                // An entry that was overwritten may reappear, until its successor is durable.
                (Some(entry), Some(expected)) if entry.at != expected.at => index >= self.durable_end,
                (Some(entry), Some(expected)) => entry == expected,
                (None, Some(_)) => false,
                (_, None) => true,
            };
            if !is_valid {
                return Some(wrong_entry(entry, expected));
            }
        }
        None
    }

    /// Continues with the log that a new process has found.
    pub(super) fn recover(&mut self, purged: Option<LogPosition>, found: &[EntryId]) {
        self.entries = found.iter().map(|entry| (entry.at.index, *entry)).collect();
        self.purged = self.purged.max(purged);
        self.recovered_purged = purged;
        self.has_recovered = true;
        self.readable_end = self.indexes().end;
        self.durable_end = self.durable_end.min(self.readable_end);
        self.is_exact = true;
    }
}

fn wrong_entry(found: Option<&EntryId>, expected: Option<&EntryId>) -> StorageMismatch {
    StorageMismatch::new(
        StorageItem::Entry,
        found.map(|entry| entry.at),
        expected.map(|entry| entry.at),
    )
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

    fn entries(term: u64, indexes: Range<u64>) -> Vec<EntryId> {
        indexes
            .map(|index| EntryId {
                at: at(term, index),
                payload: index,
            })
            .collect()
    }

    /// Returns a log with the durable entries 0 to 3 of term 1.
    fn log() -> ExpectedLog {
        let mut log = ExpectedLog::default();
        log.recover(None, &entries(1, 0..4));
        log.record_flush(3);
        log
    }

    fn accepts(log: &ExpectedLog, requested: Range<u64>, found: &[EntryId]) -> bool {
        log.check_read(log.start_read(&requested), found).is_none()
    }

    #[test]
    fn read_must_return_exactly_the_stored_entries() {
        let log = log();
        assert!(accepts(&log, 1..3, &entries(1, 1..3)));
        assert!(accepts(&log, 2..9, &entries(1, 2..4)));

        let changed = vec![
            EntryId {
                at: at(1, 1),
                payload: 9,
            },
            entries(1, 2..3)[0],
        ];
        for wrong in [
            entries(1, 1..2),
            entries(1, 2..3),
            entries(1, 1..4),
            entries(2, 1..3),
            changed,
        ] {
            assert!(!accepts(&log, 1..3, &wrong), "{wrong:?}");
        }
    }

    #[test]
    fn limited_read_must_return_one_entry() {
        let log = log();
        let check = |found: &[EntryId]| log.check_read(log.start_read(&(1..4)).limited_to(found.len()), found);

        assert_eq!(check(&entries(1, 1..2)), None);
        assert!(check(&[]).is_some());
    }

    #[test]
    fn write_must_be_visible_only_after_it_has_returned() {
        let mut log = log();
        let earlier_read = log.start_read(&(0..9));

        log.start_truncation(2);
        assert!(accepts(&log, 0..9, &entries(1, 0..4)));
        log.finish_removal();
        assert!(!accepts(&log, 0..9, &entries(1, 0..4)));
        assert_eq!(log.check_read(earlier_read, &entries(1, 0..4)), None);

        log.start_append(entries(2, 2..3)[0]);
        assert!(accepts(&log, 2..9, &[]));
        log.finish_append();
        assert!(!accepts(&log, 2..9, &[]));
    }

    #[test]
    fn overwritten_entry_may_reappear_until_its_successor_is_durable() {
        let mut log = log();
        log.start_truncation(2);
        log.start_append(entries(2, 2..3)[0]);
        assert_eq!(log.check_recovered_entries(0..4, &entries(1, 0..4)), None);

        log.record_flush(2);
        assert!(log.check_recovered_entries(0..4, &entries(1, 0..4)).is_some());
    }

    #[test]
    fn purge_may_be_lost_only_as_a_whole() {
        let mut log = log();
        log.start_purge(at(1, 1));
        let is_valid = |purged, first_index| {
            log.check_recovered_bounds(purged, Some(at(1, 3)), entries(1, first_index..4).first())
                .is_none()
        };

        assert!(is_valid(Some(at(1, 1)), 2));
        assert!(is_valid(None, 0));
        assert!(!is_valid(None, 2));
        assert!(!is_valid(Some(at(1, 2)), 3));
    }
}
