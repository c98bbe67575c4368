//! Disk faults, and the selection of the operations that they affect.

use litemap::LiteMap;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The faults that are currently active on a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFaults {
    /// Whether reads, writes and syncs fail.
    pub fails: bool,
    /// Whether changes that need more space fail.
    pub full: bool,
    /// Whether syncs report success without making data durable.
    pub loses_syncs: bool,
    /// The probability that a read returns a flipped bit, in parts per million.
    pub corrupt_ppm: u32,
    /// The individual operations that fail, each with a fault ID that the caller chooses. An entry `(id, n)` makes
    /// the `n`th write or sync fail, counting from when the entry was added.
    pub fails_at: Vec<(u32, u64)>,
    /// The write or sync at which the power fails, if any.
    pub power_loss_at: Option<PowerLossPoint>,
    /// Whether a power loss preserves a random subset of the unsynced sectors.
    pub torn: bool,
}

/// A kind of damage to stored data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Damage {
    /// One bit is flipped.
    FlippedBit,
    /// The file is cut short.
    Truncation,
    /// One sector that had data reads as zeros, as after a misdirected discard or the remapping of a bad sector.
    ZeroedSector,
}

/// The write or sync at which a disk loses power.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerLossPoint {
    /// A fault ID chosen by the caller.
    pub fault_id: u32,
    /// The position of the operation, counting from 1 when the fault starts.
    pub nth: u64,
    /// Whether to start counting at the next seek instead of at the start of the fault. A seek is a write that neither
    /// continues nor overwrites one of the last two writes. Appends that alternate with updates of a header are thus
    /// not seeks. Seeks occur when a process starts or switches between structures, for example from a full journal to
    /// a new one.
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
    /// The file and byte range of the last two writes, oldest first.
    last_writes: [Option<(u64, Range<u64>)>; 2],
    /// The absolute numbers of the operations that fail, by fault ID.
    fails_at: LiteMap<u32, u64>,
    power_loss: Option<PendingPowerLoss>,
}

#[derive(Debug, Clone, Copy)]
struct PendingPowerLoss {
    point: PowerLossPoint,
    /// The absolute number of the operation. If the power loss counts from a seek, it is unknown until that seek.
    operation: Option<u64>,
}

impl DiskOperationCounter {
    /// Replaces the active faults; see [`DiskFaults`]. A fault that was already active still affects the operation for
    /// which it was first scheduled.
    pub fn set_faults(&mut self, fails_at: &[(u32, u64)], power_at: Option<PowerLossPoint>) {
        let scheduled = std::mem::take(&mut self.fails_at);
        for (fault_id, nth) in fails_at {
            let operation = scheduled.get(fault_id).copied().unwrap_or(self.operations + nth);
            self.fails_at.insert(*fault_id, operation);
        }

        self.power_loss = power_at.map(|point| match self.power_loss {
            Some(pending) if pending.point.fault_id == point.fault_id => pending,
            _ if point.from_seek => PendingPowerLoss { point, operation: None },
            _ => PendingPowerLoss {
                point,
                operation: Some(self.operations + point.nth),
            },
        });
    }

    /// Records that a new process uses the disk, so that its first write counts as a seek.
    pub fn reset_write_position(&mut self) {
        self.last_writes = [None, None];
    }

    /// Returns the number of writes and syncs so far.
    pub fn operation_count(&self) -> u64 {
        self.operations
    }

    /// Counts a write or sync and returns its outcome. For a write, `written` is the file and the byte range.
    pub fn record(&mut self, written: Option<(u64, Range<u64>)>) -> IoOutcome {
        self.operations += 1;
        if let Some((file, range)) = written {
            self.record_write_position(file, range);
        }

        let power_loss_at = self.power_loss.and_then(|pending| pending.operation);
        if power_loss_at.is_some_and(|at| self.operations >= at) {
            IoOutcome::PowerLost
        } else if self.fails_at.values().any(|at| *at == self.operations) {
            IoOutcome::Failed
        } else {
            IoOutcome::Done
        }
    }

    /// Remembers the position of a write. If it is a seek, schedules the power loss that has been waiting for one.
    fn record_write_position(&mut self, file: u64, range: Range<u64>) {
        // A write overwrites an earlier one if it starts within it, and continues it if it starts at its end.
        let follows = |(earlier_file, earlier): &(u64, Range<u64>)| {
            *earlier_file == file && (earlier.start..=earlier.end).contains(&range.start)
        };
        let is_seek = !self.last_writes.iter().flatten().any(follows);
        self.last_writes = [self.last_writes[1].take(), Some((file, range))];

        if is_seek
            && let Some(pending) = &mut self.power_loss
            && pending.operation.is_none()
        {
            pending.operation = Some(self.operations + pending.point.nth - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(PartialEq)]
    enum CountFrom {
        Now,
        NextSeek,
    }

    /// Returns the index of the operation at which the power fails. In `operations`, `Some(range)` is a write and
    /// `None` is a sync.
    fn power_loss_index(nth: u64, count_from: CountFrom, operations: &[Option<Range<u64>>]) -> Option<usize> {
        let mut counter = DiskOperationCounter::default();
        assert_eq!(counter.record(Some((0, 0..9))), IoOutcome::Done);
        counter.set_faults(
            &[],
            Some(PowerLossPoint {
                fault_id: 3,
                nth,
                from_seek: count_from == CountFrom::NextSeek,
            }),
        );

        for (index, range) in operations.iter().enumerate() {
            let outcome = counter.record(range.clone().map(|range| (0, range)));
            if outcome == IoOutcome::PowerLost {
                return Some(index);
            }
        }
        None
    }

    #[test]
    fn power_loss_is_counted_from_now_or_from_the_next_seek() {
        const SYNC: Option<Range<u64>> = None;
        let write = Some;

        // Bytes 0..9 are already written, so the first seek is `write(0..2)`, at index 4.
        let journal = [
            write(9..12),
            SYNC,
            write(12..15),
            SYNC,
            write(0..2),
            SYNC,
            write(15..18),
            SYNC,
        ];

        // `nth` counts from 1. The result is the index in `journal` at which the power fails.
        let from_now = |nth| power_loss_index(nth, CountFrom::Now, &journal);
        assert_eq!(from_now(1), Some(0));
        assert_eq!(from_now(2), Some(1));
        assert_eq!(from_now(8), Some(7));
        assert_eq!(from_now(9), None);

        let from_seek = |nth| power_loss_index(nth, CountFrom::NextSeek, &journal);
        assert_eq!(from_seek(1), Some(4));
        assert_eq!(from_seek(2), Some(5));
        assert_eq!(from_seek(4), Some(7));
        assert_eq!(from_seek(5), None);
    }

    #[test]
    fn seek_neither_continues_nor_overwrites_one_of_the_last_two_writes() {
        // Bytes 0..9 are already written.
        let first_seek = |writes: &[Range<u64>]| {
            let operations: Vec<_> = writes.iter().cloned().map(Some).collect();
            power_loss_index(1, CountFrom::NextSeek, &operations)
        };

        assert_eq!(first_seek(&[9..12, 12..15]), None);
        assert_eq!(first_seek(&[0..9, 4..6]), None);
        assert_eq!(first_seek(&[9..12, 0..2, 12..15, 0..2, 15..18]), None);

        assert_eq!(first_seek(&[9..12, 13..15]), Some(1));
        assert_eq!(first_seek(&[9..12, 12..15, 0..2]), Some(2));
        assert_eq!(first_seek(&[9..12, 0..2, 12..15, 0..2, 20..30]), Some(4));
    }

    #[test]
    fn write_to_another_file_is_a_seek() {
        let mut counter = DiskOperationCounter::default();
        counter.record(Some((0, 0..9)));
        let point = PowerLossPoint {
            fault_id: 3,
            nth: 1,
            from_seek: true,
        };
        counter.set_faults(&[], Some(point));

        assert_eq!(counter.record(Some((1, 9..12))), IoOutcome::PowerLost);
    }

    #[test]
    fn first_write_of_a_process_is_a_seek() {
        let mut counter = DiskOperationCounter::default();
        counter.record(Some((0, 0..9)));
        counter.reset_write_position();
        counter.set_faults(
            &[],
            Some(PowerLossPoint {
                fault_id: 3,
                nth: 1,
                from_seek: true,
            }),
        );

        assert_eq!(counter.record(None), IoOutcome::Done);
        assert_eq!(counter.record(Some((0, 9..12))), IoOutcome::PowerLost);
    }
}
