//! A file that can roll back to its durable state.
//!
//! An undo log keeps the bytes that each unsynced change overwrote, so a sync only has to discard the log. A power loss
//! undoes all unsynced changes and then reapplies the changes that had reached the disk.

use super::crash_model::{CrashModel, DurableHorizon};
use super::keyed_random::{keyed_random, scale_below};
use super::sparse_content::{Extent, PAGE_SIZE, SparseContent};
use std::collections::{BTreeMap, VecDeque};

/// The unit of atomic writes. A torn write ends at a sector boundary.
const SECTOR_SIZE: u64 = 512;
/// The limits of the undo log, in bytes and in changes. When a limit is exceeded, the oldest changes become durable,
/// just as a kernel starts writeback when too much data is dirty.
const MAX_UNDO_BYTES: usize = 64 << 20;
const MAX_UNSYNCED_CHANGES: usize = 1 << 20;

/// The contents of a file, with an undo log of its unsynced changes.
#[derive(Default)]
pub struct SimFile {
    content: SparseContent,
    length: u64,
    unsynced: VecDeque<UnsyncedChange>,
    /// The total size of [`UnsyncedChange::before`] over all changes.
    undo_bytes: usize,
    /// The time of the last change to the file's length or allocated pages. `fdatasync` must make such changes durable,
    /// along with the data.
    pub resized_at: u64,
    /// Whether the file was truncated to zero length since it was last closed.
    pub was_emptied: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ChangeKind {
    Write {
        at: u64,
        end: u64,
    },
    /// A range was zeroed.
    Clear {
        at: u64,
        end: u64,
    },
    Length(u64),
}

/// A change that a power loss may undo.
struct UnsyncedChange {
    kind: ChangeKind,
    /// The length of the file before the change.
    length: u64,
    /// The bytes that the change overwrote or truncated.
    before: Vec<Extent>,
    /// The time of the change.
    time: u64,
    /// The change becomes durable once the journal has been committed up to this time. The value is
    /// [`CrashModel::NOT_JOURNALLED`] if journal commits do not make the change durable.
    journal_time: u64,
}

impl UnsyncedChange {
    /// Returns the affected byte range, assuming that all later changes have been undone.
    fn range(&self) -> (u64, u64) {
        match self.kind {
            ChangeKind::Write { at, end } | ChangeKind::Clear { at, end } => (at, end),
            ChangeKind::Length(to) => (to.min(self.length), to.max(self.length)),
        }
    }
}

/// A change that was undone, with the bytes that it had written.
struct UndoneChange {
    change: UnsyncedChange,
    bytes: Vec<u8>,
}

impl SimFile {
    /// Returns the length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the number of pages in use, including those of the undo log.
    pub fn page_count(&self) -> u64 {
        self.content.page_count() + self.undo_bytes as u64 / PAGE_SIZE
    }

    /// Appends up to `length` bytes, starting at `offset`, to `out`.
    pub fn read(&self, offset: u64, length: u64, out: &mut Vec<u8>) {
        let end = offset.saturating_add(length).min(self.length);
        if offset < end {
            self.content.read(offset, end, out);
        }
    }

    /// Returns the next offset of data or of a hole. See [`SparseContent::seek_data_or_hole`].
    pub fn seek_data_or_hole(&self, from: u64, data: bool) -> Option<u64> {
        // The end of a file counts as a hole.
        let hole = (!data && from < self.length).then_some(self.length);
        self.content.seek_data_or_hole(from, self.length, data).or(hole)
    }

    /// Writes `bytes` at `offset`, extending the file if necessary. An empty write changes nothing, as in write(2).
    pub fn write(&mut self, offset: u64, bytes: &[u8], time: u64) {
        if bytes.is_empty() {
            return;
        }
        let (end, pages) = (offset + bytes.len() as u64, self.content.page_count());
        let before = self.content.extents(offset, end.min(self.length));
        self.push_undo(ChangeKind::Write { at: offset, end }, before, time, CrashModel::NOT_JOURNALLED);
        self.content.write(offset, bytes);
        if end > self.length || self.content.page_count() > pages {
            self.resized_at = time;
        }
        self.length = self.length.max(end);
    }

    /// Truncates the file or extends it with zeros.
    pub fn set_length(&mut self, to: u64, crash_model: CrashModel, time: u64) {
        let before = self.content.extents(to, self.length);
        self.push_undo(ChangeKind::Length(to), before, time, crash_model.metadata_journal_time(time));
        self.content.clear(to, self.length);
        self.was_emptied |= to == 0 && self.length > 0;
        (self.length, self.resized_at) = (to, time);
    }

    /// Zeroes a range and frees its pages.
    pub fn clear(&mut self, at: u64, end: u64, crash_model: CrashModel, time: u64) {
        let end = end.min(self.length);
        if at < end {
            let before = self.content.extents(at, end);
            self.push_undo(ChangeKind::Clear { at, end }, before, time, crash_model.metadata_journal_time(time));
            self.content.clear(at, end);
            self.resized_at = time;
        }
    }

    fn push_undo(&mut self, kind: ChangeKind, before: Vec<Extent>, time: u64, journal_time: u64) {
        self.undo_bytes += before.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
        self.unsynced.push_back(UnsyncedChange { kind, length: self.length, before, time, journal_time });
        while self.undo_bytes > MAX_UNDO_BYTES || self.unsynced.len() > MAX_UNSYNCED_CHANGES {
            self.pop_oldest_undo();
        }
    }

    fn pop_oldest_undo(&mut self) {
        let oldest = self.unsynced.pop_front().map_or_else(Vec::new, |change| change.before);
        self.undo_bytes -= oldest.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
    }

    /// Makes all changes durable and returns how many were unsynced.
    pub fn sync(&mut self) -> u64 {
        self.undo_bytes = 0;
        self.unsynced.drain(..).len() as u64
    }

    /// Returns `true` if a power loss now would lose changes.
    pub fn is_dirty(&self, durable_up_to: &DurableHorizon) -> bool {
        self.unsynced.iter().any(|change| !durable_up_to.is_durable(change.time, change.journal_time))
    }

    /// Returns the number of unsynced changes.
    pub fn unsynced_count(&self) -> usize {
        self.unsynced.len()
    }

    /// Returns the contents that would remain after a power loss if no unsynced change had been written back.
    pub fn durable_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.length as usize);
        self.content.read(0, self.length, &mut bytes);
        for change in self.unsynced.iter().rev() {
            bytes.resize(change.length as usize, 0);
            let (at, end) = change.range();
            let clamp = |at: u64| at.min(change.length) as usize;
            bytes[clamp(at)..clamp(end)].fill(0);
            for (at, before) in &change.before {
                bytes[*at as usize..][..before.len()].copy_from_slice(before);
            }
        }
        bytes
    }

    /// Discards the undo records of changes that have become durable.
    pub fn discard_durable_undo(&mut self, durable_up_to: &DurableHorizon) {
        while self.unsynced.front().is_some_and(|oldest| durable_up_to.is_durable(oldest.time, oldest.journal_time)) {
            self.pop_oldest_undo();
        }
    }

    /// Adds all unsynced changes to the journal, so that they become durable once the journal has been committed up to
    /// `time`.
    pub fn bind_to_journal(&mut self, time: u64) {
        self.unsynced.iter_mut().for_each(|change| change.journal_time = change.journal_time.min(time));
    }

    /// Simulates a power loss and returns the number of changes that were completely or partially lost. To simulate
    /// torn writes, set `torn` to a seed, which selects the sectors that survive.
    pub fn lose_power(&mut self, durable_up_to: &DurableHorizon, torn: Option<u64>) -> u64 {
        self.discard_durable_undo(durable_up_to);
        let undone = self.undo_all();
        let durable: Vec<bool> = undone
            .iter()
            .map(|UndoneChange { change, .. }| durable_up_to.is_durable(change.time, change.journal_time))
            .collect();
        // If a length change is lost, later changes are lost too, because they were written to different blocks.
        let is_lost = |at: &usize| !matches!(undone[*at].change.kind, ChangeKind::Write { .. }) && !durable[*at];
        let limit = (0..undone.len()).find(is_lost).unwrap_or(undone.len()) as u64;
        let cutoff = |key: u64| torn.map_or(0, |seed| scale_below(keyed_random(seed, key), limit + 1));
        let (length_cutoff, synced_length) = (cutoff(u64::MAX), self.length);
        // With torn writes, a partially zeroed sector is written before the journal records the change (see
        // ext4_block_truncate_page in the kernel).
        let mut rewritten = BTreeMap::new();
        for (index, UndoneChange { change, .. }) in
            undone.iter().enumerate().filter(|(index, _)| torn.is_some() && durable[*index])
        {
            let boundaries = match change.kind {
                ChangeKind::Write { .. } => continue,
                ChangeKind::Clear { at, end } => [at, end],
                ChangeKind::Length(to) => [to, to],
            };
            rewritten.extend(boundaries.map(|boundary| (boundary / SECTOR_SIZE, index as u64)));
        }
        let mut lost = 0;
        for (index, UndoneChange { change, bytes }) in undone.iter().enumerate() {
            let has_length = durable[index] || (index as u64) < length_cutoff;
            let is_within = matches!(change.kind, ChangeKind::Write { end, .. } if end <= synced_length);
            let mut is_complete = has_length || is_within;
            match change.kind {
                ChangeKind::Length(to) if durable[index] => {
                    // Also clear the bytes beyond the current length. A write may have survived there even though the
                    // matching length update was lost.
                    self.content.clear(to, u64::MAX);
                    self.length = to;
                }
                ChangeKind::Clear { at, end } if durable[index] => self.content.clear(at, end),
                ChangeKind::Length(_) | ChangeKind::Clear { .. } => {}
                ChangeKind::Write { at, end } => {
                    for sector in at / SECTOR_SIZE..end.div_ceil(SECTOR_SIZE) {
                        let (start, stop) = (at.max(sector * SECTOR_SIZE), end.min((sector + 1) * SECTOR_SIZE));
                        let ordered = if durable_up_to.is_ordered && stop > synced_length { length_cutoff } else { 0 };
                        let min_cutoff = rewritten.get(&sector).map_or(ordered, |rewritten| ordered.max(*rewritten));
                        match durable[index] || (index as u64) < cutoff(sector).max(min_cutoff) {
                            true => self.content.write(start, &bytes[(start - at) as usize..(stop - at) as usize]),
                            false => is_complete = false,
                        }
                    }
                    if has_length {
                        self.length = self.length.max(end);
                    }
                }
            }
            lost += u64::from(!is_complete);
        }
        self.content.clear(self.length, u64::MAX);
        lost
    }

    /// Rolls back to the synced state and returns the undone changes in their original order.
    fn undo_all(&mut self) -> Vec<UndoneChange> {
        let mut undone = Vec::with_capacity(self.unsynced.len());
        while let Some(mut change) = self.unsynced.pop_back() {
            let (mut bytes, before) = (Vec::new(), std::mem::take(&mut change.before));
            let (at, end) = change.range();
            if let ChangeKind::Write { .. } = change.kind {
                self.content.read(at, end, &mut bytes);
            }
            self.content.clear(at, end);
            before.iter().for_each(|(at, bytes)| self.content.write(*at, bytes));
            self.length = change.length;
            undone.push(UndoneChange { change, bytes });
        }
        self.undo_bytes = 0;
        undone.reverse();
        undone
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[derive(Debug, Clone)]
    enum Step {
        Write(u64, Vec<u8>),
        Length(u64),
        Clear(u64, u64),
        Sync,
        PowerLoss(Option<u64>),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        // Offsets near sector boundaries.
        let at = || prop_oneof![0..40u64, 500..530u64, 1010..1040u64];
        let write = (at(), prop::collection::vec(any::<u8>(), 0..600)).prop_map(|(at, bytes)| Step::Write(at, bytes));
        let step = prop_oneof![
            6 => write,
            2 => at().prop_map(Step::Length),
            1 => (at(), 1..600u64).prop_map(|(at, length)| Step::Clear(at, at + length)),
            1 => Just(Step::Sync),
            1 => any::<Option<u64>>().prop_map(Step::PowerLoss),
        ];
        prop::collection::vec(step, 0..40)
    }

    fn bytes(file: &SimFile) -> Vec<u8> {
        let mut bytes = Vec::new();
        file.read(0, u64::MAX, &mut bytes);
        bytes
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5_000))]

        /// This test uses operation numbers as times, as the simulated disk does.
        #[test]
        fn power_loss_keeps_durable_data_and_tears_only_at_sector_boundaries(steps in steps()) {
            let (mut file, mut seen, mut synced) = (SimFile::default(), Vec::<u8>::new(), 0);
            // Every version of the file since the last durable one.
            let mut versions = vec![seen.clone()];
            for (now, step) in (1..).zip(steps) {
                match step {
                    Step::Write(at, bytes) => {
                        file.write(at, &bytes, now);
                        if bytes.is_empty() {
                            continue;
                        }
                        let end = at as usize + bytes.len();
                        seen.resize(seen.len().max(end), 0);
                        seen[at as usize..end].copy_from_slice(&bytes);
                    }
                    Step::Length(to) => {
                        file.set_length(to, CrashModel::Ext4, now);
                        seen.resize(to as usize, 0);
                    }
                    Step::Clear(at, end) => {
                        file.clear(at, end, CrashModel::Ext4, now);
                        let end = seen.len().min(end as usize);
                        if end <= at as usize {
                            continue;
                        }
                        seen[at as usize..end].fill(0);
                    }
                    Step::Sync => {
                        file.sync();
                        (synced, versions) = (now, Vec::new());
                    }
                    Step::PowerLoss(torn) => {
                        let durable_up_to = DurableHorizon::synced_at(synced);
                        let durable_up_to = torn.map_or(durable_up_to, |seed| durable_up_to.with_torn_journal(seed, now));
                        let lost = file.lose_power(&durable_up_to, torn);
                        seen = bytes(&file);
                        prop_assert!(torn.is_some() || seen == versions[0] && lost == versions.len() as u64 - 1);
                        prop_assert!(versions.iter().any(|version| version.len() == seen.len()));
                        for (number, sector) in seen.chunks(SECTOR_SIZE as usize).enumerate() {
                            let mut once = versions.iter().map(|version| {
                                let start = version.len().min(number * SECTOR_SIZE as usize);
                                let mut then = version[start..].to_vec();
                                then.resize(sector.len(), 0);
                                then
                            });
                            prop_assert!(once.any(|then| then == sector), "sector {}", number);
                        }
                        (synced, versions) = (now, Vec::new());
                    }
                }
                versions.push(seen.clone());
                prop_assert_eq!(&bytes(&file), &seen);
                prop_assert_eq!(file.unsynced_count(), versions.len() - 1);
                prop_assert_eq!(&file.durable_bytes(), &versions[0]);
            }
        }
    }
}
