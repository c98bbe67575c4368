//! Disk faults, and the selection of the operations that they affect.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// The faults that are currently active on a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiskFaults {
    /// The duration of each sync.
    pub sync_latency: Duration,
    /// Whether reads, writes and syncs fail.
    pub fails: bool,
    /// Whether changes that need more space fail.
    pub full: bool,
    /// Whether syncs report success without making data durable.
    pub loses_syncs: bool,
    /// The probability that a read returns a flipped bit, in parts per million.
    pub corrupt_ppm: u32,
    /// The individual operations that fail, by a fault ID that the caller chooses. An entry with the value `n` makes
    /// the `n`th write or sync fail, counting from when the entry was added.
    pub fails_at: BTreeMap<u32, u64>,
    /// The write or sync at which the power fails, if any.
    pub power_loss_at: Option<PowerLossPoint>,
    /// Whether a power loss preserves a random subset of the unsynced sectors.
    pub torn: bool,
}

/// The write or sync at which a disk loses power.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PowerLossPoint {
    /// A fault ID chosen by the caller.
    pub fault_id: u32,
    /// The position of the operation, counting from 1 when the fault starts.
    pub nth: u64,
    /// Whether to start counting at the next seek instead of at the start of the fault. A seek is a write that does not
    /// begin where the previous write ended. Seeks occur when a process starts or switches between structures, for
    /// example from a full journal to a new one, or from data to its header.
    pub from_seek: bool,
}

/// The outcome of a write or sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IoOutcome {
    /// The operation succeeds.
    Done,
    /// The operation fails with an I/O error.
    Failed,
    /// The power fails during the write, or before the sync completes.
    PowerLost,
}

/// A counter of a disk's writes and syncs. It determines which operations are affected by faults.
#[derive(Debug, Default)]
pub struct DiskOperationCounter {
    operations: u64,
    /// The file and end offset of the last write.
    last_write_end: Option<(u64, u64)>,
    /// The absolute numbers of the operations that fail, by fault ID.
    fails_at: BTreeMap<u32, u64>,
    /// The pending power loss and its absolute operation number. If the power loss counts from a seek, the number is
    /// unknown until that seek occurs.
    power_loss_at: Option<(PowerLossPoint, Option<u64>)>,
}

impl DiskOperationCounter {
    /// Replaces the active faults; see [`DiskFaults`]. A fault that was already active still affects the operation for
    /// which it was first scheduled.
    pub fn set_faults(&mut self, fails_at: &BTreeMap<u32, u64>, power_at: Option<PowerLossPoint>) {
        let (known, now) = (std::mem::take(&mut self.fails_at), self.operations);
        let at = |fault_id: &u32, nth: &u64| known.get(fault_id).copied().unwrap_or(now + nth);
        self.fails_at = fails_at
            .iter()
            .map(|(fault_id, nth)| (*fault_id, at(fault_id, nth)))
            .collect();
        let armed = self.power_loss_at;
        self.power_loss_at = power_at.map(|new| {
            let same = armed.filter(|(known, _)| known.fault_id == new.fault_id);
            same.unwrap_or((new, (!new.from_seek).then_some(now + new.nth)))
        });
    }

    /// Records that a new process uses the disk, so that its first write counts as a seek.
    pub fn reset_write_position(&mut self) {
        self.last_write_end = None;
    }

    /// Returns the number of writes and syncs so far.
    pub fn operation_count(&self) -> u64 {
        self.operations
    }

    /// Counts a write or sync and returns its outcome. For a write, `written` is the file and the byte range.
    pub fn record(&mut self, written: Option<(u64, Range<u64>)>) -> IoOutcome {
        self.operations += 1;
        if let Some((file, Range { start, end })) = written
            && self.last_write_end.replace((file, end)) != Some((file, start))
            && let Some((PowerLossPoint { nth, .. }, at @ None)) = &mut self.power_loss_at
        {
            *at = Some(self.operations + *nth - 1);
        }
        if self
            .power_loss_at
            .is_some_and(|(_, at)| at.is_some_and(|at| self.operations >= at))
        {
            return IoOutcome::PowerLost;
        }
        match self.fails_at.values().any(|at| *at == self.operations) {
            true => IoOutcome::Failed,
            false => IoOutcome::Done,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the index of the operation at which the power fails. In `operations`, `Some(range)` is a write and
    /// `None` is a sync.
    fn power_loss_index(nth: u64, from_seek: bool, operations: &[Option<Range<u64>>]) -> Option<usize> {
        let mut counter = DiskOperationCounter::default();
        assert_eq!(counter.record(Some((0, 0..9))), IoOutcome::Done);
        counter.set_faults(
            &BTreeMap::new(),
            Some(PowerLossPoint {
                fault_id: 3,
                nth,
                from_seek,
            }),
        );
        operations
            .iter()
            .position(|range| counter.record(range.clone().map(|range| (0, range))) == IoOutcome::PowerLost)
    }

    #[test]
    fn power_loss_is_counted_from_now_or_from_the_next_seek() {
        let journal = [
            Some(9..12),
            None,
            Some(12..15),
            None,
            Some(0..2),
            None,
            Some(15..18),
            None,
        ];
        assert_eq!(
            [1, 2, 8, 9].map(|nth| power_loss_index(nth, false, &journal)),
            [Some(0), Some(1), Some(7), None]
        );
        assert_eq!(
            [1, 2, 4, 5].map(|nth| power_loss_index(nth, true, &journal)),
            [Some(4), Some(5), Some(7), None]
        );
    }

    #[test]
    fn first_write_of_a_process_is_a_seek() {
        let mut counter = DiskOperationCounter::default();
        counter.record(Some((0, 0..9)));
        counter.reset_write_position();
        counter.set_faults(
            &BTreeMap::new(),
            Some(PowerLossPoint {
                fault_id: 3,
                nth: 1,
                from_seek: true,
            }),
        );
        assert_eq!(
            [None, Some((0, 9..12))].map(|written| counter.record(written)),
            [IoOutcome::Done, IoOutcome::PowerLost]
        );
    }
}
