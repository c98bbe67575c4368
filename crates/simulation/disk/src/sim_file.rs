//! A file that can roll back to its durable state.
//!
//! An undo log keeps the bytes that each unsynced change overwrote, so a sync only has to discard the log. A power loss
//! undoes all unsynced changes and then reapplies the changes that had reached the disk.

use super::crash_model::{CrashModel, DurableHorizon};
use super::faults::Damage;
use super::keyed_random::{keyed_random, scale_below};
use super::lost_data::LostData;
use super::sparse_content::{Extent, PAGE_SIZE, SparseContent};
use super::time::DiskTime;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The unit of atomic writes.
const SECTOR_SIZE: u64 = 512;
/// The keys of a power loss's random choices. Smaller keys are sector numbers.
const LENGTH_KEY: u64 = u64::MAX;
const PREFIX_KEY: u64 = u64::MAX - 1;
const GARBAGE_KEY: u64 = u64::MAX - 2;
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
    /// The contents on the disk of the pages whose writeback has failed, by offset. See [`SimFile::fail_sync`].
    unwritten: BTreeMap<u64, Vec<u8>>,
    /// The time of the last change to the file's length or allocated pages. `fdatasync` must make such changes durable,
    /// along with the data.
    pub resized_at: DiskTime,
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
    time: DiskTime,
    /// The change becomes durable once the journal has been committed up to this time. The value is
    /// [`CrashModel::NOT_JOURNALLED`] if journal commits do not make the change durable.
    journal_time: DiskTime,
}

impl UnsyncedChange {
    fn is_write(&self) -> bool {
        matches!(self.kind, ChangeKind::Write { .. })
    }

    fn is_durable(&self, durable_up_to: &DurableHorizon) -> bool {
        durable_up_to.is_durable(self.time, self.journal_time)
    }

    /// Returns the affected byte range, assuming that all later changes have been undone.
    fn range(&self) -> Range<u64> {
        match self.kind {
            ChangeKind::Write { at, end } | ChangeKind::Clear { at, end } => at..end,
            ChangeKind::Length(to) => to.min(self.length)..to.max(self.length),
        }
    }

    /// Returns the length of the file if this change is an append of which only a prefix reaches the disk. The prefix
    /// ends at a multiple of `unit`. Half of all values of `random` select no prefix.
    fn torn_length(&self, unit: u64, random: u64) -> Option<u64> {
        let ChangeKind::Write { at, end } = self.kind else {
            return None;
        };
        let boundaries = at.max(self.length) / unit + 1..end.div_ceil(unit);
        let chosen = boundaries.start + scale_below(random, 2 * boundaries.end.saturating_sub(boundaries.start));
        boundaries.contains(&chosen).then_some(chosen * unit)
    }
}

/// A change that was undone, with the bytes that it had written.
struct UndoneChange {
    /// The position among the undone changes, oldest first.
    index: u64,
    change: UnsyncedChange,
    bytes: Vec<u8>,
}

/// Returns the sectors that a durable change has partly zeroed, each with the index of the last such change. Such a
/// sector is written before the journal records the change (see `ext4_block_truncate_page` in the kernel).
fn rewritten_sectors(undone: &[UndoneChange], durable_up_to: &DurableHorizon) -> BTreeMap<u64, u64> {
    let mut rewritten = BTreeMap::new();
    for UndoneChange { index, change, .. } in undone {
        let is_durable = change.is_durable(durable_up_to);
        let boundaries = match change.kind {
            ChangeKind::Clear { at, end } if is_durable => [at, end],
            ChangeKind::Length(to) if is_durable => [to, to],
            _ => continue,
        };
        for boundary in boundaries {
            rewritten.insert(boundary / SECTOR_SIZE, *index);
        }
    }
    rewritten
}

/// Decides which parts of the undone changes survive a power loss.
///
/// Durable changes always survive. With torn writes, the length and each sector also keep the changes before a random
/// cutoff of their own.
struct SurvivalRules {
    durable_up_to: DurableHorizon,
    /// The seed of the random choices, if writes are torn.
    torn: Option<u64>,
    /// The index of the first change that cannot survive by chance.
    max_cutoff: u64,
    /// See [`rewritten_sectors`].
    rewritten: BTreeMap<u64, u64>,
    /// The length of the file before all undone changes.
    synced_length: u64,
}

impl SurvivalRules {
    fn new(undone: &[UndoneChange], durable_up_to: &DurableHorizon, torn: Option<u64>, synced_length: u64) -> Self {
        // If a length change is lost, later changes are lost too, because they were written to different blocks.
        let first_lost = undone
            .iter()
            .position(|undone| !undone.change.is_write() && !undone.change.is_durable(durable_up_to));
        let rewritten = if torn.is_some() {
            rewritten_sectors(undone, durable_up_to)
        } else {
            BTreeMap::new()
        };

        SurvivalRules {
            durable_up_to: *durable_up_to,
            torn,
            max_cutoff: first_lost.unwrap_or(undone.len()) as u64,
            rewritten,
            synced_length,
        }
    }

    fn cutoff(&self, key: u64) -> u64 {
        match self.torn {
            Some(seed) => scale_below(keyed_random(seed, key), self.max_cutoff + 1),
            None => 0,
        }
    }

    /// Returns `true` if the whole effect of a change on the length of the file survives.
    fn keeps_length(&self, undone: &UndoneChange) -> bool {
        undone.change.is_durable(&self.durable_up_to) || undone.index < self.cutoff(LENGTH_KEY)
    }

    fn keeps_sector(&self, write: &UndoneChange, sector: u64) -> bool {
        let is_rewritten_later = self.rewritten.get(&sector).is_some_and(|index| write.index < *index);
        write.change.is_durable(&self.durable_up_to) || is_rewritten_later || write.index < self.cutoff(sector)
    }

    /// Returns the length that the file has at least because of `write`, if any. The write at the cutoff may be torn.
    fn surviving_length(&self, write: &UndoneChange) -> Option<u64> {
        if self.keeps_length(write) {
            return Some(write.change.range().end);
        }

        let seed = self.torn?;
        if write.index != self.cutoff(LENGTH_KEY) || write.index >= self.max_cutoff {
            return None;
        }
        let unit = if self.durable_up_to.is_ordered { PAGE_SIZE } else { 1 };
        write.change.torn_length(unit, keyed_random(seed, PREFIX_KEY))
    }

    /// Returns the seed of the garbage in the lost sectors of an append, or `None` if they hold zeros.
    fn garbage_seed(&self) -> Option<u64> {
        if self.durable_up_to.is_ordered {
            return None;
        }
        let random = keyed_random(self.torn?, GARBAGE_KEY);
        random.is_multiple_of(2).then_some(random)
    }

    /// Returns `true` if `offset` is in a block that the file has gained, and that must therefore have survived. In
    /// ordered mode, appended blocks reach the disk before the length that includes them.
    fn is_written_before_length(&self, offset: u64, old_length: u64, surviving_length: Option<u64>) -> bool {
        let Some(surviving_length) = surviving_length else {
            return false;
        };
        let appended_blocks = old_length.next_multiple_of(PAGE_SIZE)..surviving_length;
        self.durable_up_to.is_ordered && appended_blocks.contains(&offset)
    }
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

    /// Returns the first offset at or after `from` that lies in an allocated page.
    pub fn next_data(&self, from: u64) -> Option<u64> {
        self.content.next_data(from).filter(|at| *at < self.length)
    }

    /// Returns the first offset at or after `from` that lies in a hole. The end of the file counts as a hole. Returns
    /// `None` if `from` is not within the file.
    pub fn next_hole(&self, from: u64) -> Option<u64> {
        if from >= self.length {
            return None;
        }
        Some(self.content.next_hole(from).min(self.length))
    }

    /// Writes `bytes` at `offset`, extending the file if necessary. An empty write changes nothing, as in write(2).
    pub fn write(&mut self, offset: u64, bytes: &[u8], time: DiskTime) {
        if bytes.is_empty() {
            return;
        }

        let end = offset + bytes.len() as u64;
        let before = self.content.extents(offset, end.min(self.length));
        self.push_undo(
            ChangeKind::Write { at: offset, end },
            before,
            time,
            CrashModel::NOT_JOURNALLED,
        );

        let old_pages = self.content.page_count();
        self.content.write(offset, bytes);
        let has_allocated_page = self.content.page_count() > old_pages;
        if end > self.length || has_allocated_page {
            self.resized_at = time;
        }
        self.length = self.length.max(end);
    }

    /// Truncates the file or extends it with zeros.
    pub fn set_length(&mut self, to: u64, crash_model: CrashModel, time: DiskTime) {
        let before = self.content.extents(to, self.length);
        self.push_undo(
            ChangeKind::Length(to),
            before,
            time,
            crash_model.metadata_journal_time(time),
        );

        self.content.clear(to, self.length);
        self.was_emptied |= to == 0 && self.length > 0;
        self.length = to;
        self.resized_at = time;
    }

    /// Zeroes a range and frees its pages.
    pub fn clear(&mut self, at: u64, end: u64, crash_model: CrashModel, time: DiskTime) {
        let end = end.min(self.length);
        if at < end {
            let before = self.content.extents(at, end);
            self.push_undo(
                ChangeKind::Clear { at, end },
                before,
                time,
                crash_model.metadata_journal_time(time),
            );
            self.content.clear(at, end);
            self.resized_at = time;
        }
    }

    fn push_undo(&mut self, kind: ChangeKind, before: Vec<Extent>, time: DiskTime, journal_time: DiskTime) {
        self.undo_bytes += before.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
        self.unsynced.push_back(UnsyncedChange {
            kind,
            length: self.length,
            before,
            time,
            journal_time,
        });

        while self.undo_bytes > MAX_UNDO_BYTES || self.unsynced.len() > MAX_UNSYNCED_CHANGES {
            self.pop_oldest_undo();
        }
    }

    fn pop_oldest_undo(&mut self) {
        let Some(oldest) = self.unsynced.pop_front() else {
            return;
        };
        self.undo_bytes -= oldest.before.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
        if matches!(oldest.kind, ChangeKind::Length(to) if to > oldest.length) {
            return;
        }

        // The kernel writes whole pages.
        let written = oldest.range();
        self.unwritten
            .retain(|page, _| page + PAGE_SIZE <= written.start || written.end <= *page);
    }

    /// Makes all changes durable and returns how many were unsynced.
    pub fn sync(&mut self) -> u64 {
        let count = self.unsynced.len();
        for _ in 0..count {
            self.pop_oldest_undo();
        }
        count as u64
    }

    /// Simulates a sync that fails. Linux marks the pages as clean, so reads return the new data and a later sync succeeds,
    /// but the data never reaches the disk unless its page is written again (Rebello et al., "Can Applications Recover
    /// from fsync Failures?", USENIX ATC 2020, section 3.3).
    ///
    /// A failed sync does not commit the journal, so the length after an append is not yet durable at `time`.
    pub fn fail_sync(&mut self, crash_model: CrashModel, time: DiskTime) {
        let dirty_offsets = self.dirty_page_offsets();
        if dirty_offsets.is_empty() {
            return;
        }

        // The disk keeps the old contents of the dirty pages.
        let durable = self.durable_bytes();
        let mut unwritten = std::mem::take(&mut self.unwritten);
        for offset in dirty_offsets {
            unwritten.entry(offset).or_insert_with(|| padded_page(&durable, offset));
        }

        // Mark everything as clean, as a successful sync does, but remember the pages that were not written.
        let old_length = self.length_before_last_writes();
        self.sync();
        self.unwritten = unwritten;

        // If the file has grown, its new length remains unsynced.
        if old_length < self.length {
            self.unsynced.push_back(UnsyncedChange {
                kind: ChangeKind::Length(self.length),
                length: old_length,
                before: Vec::new(),
                time,
                journal_time: crash_model.metadata_journal_time(time),
            });
        }
    }

    /// Returns the offset of each page that an unsynced write has touched.
    fn dirty_page_offsets(&self) -> Vec<u64> {
        self.unsynced
            .iter()
            .filter(|change| change.is_write())
            .map(UnsyncedChange::range)
            .flat_map(|range| range.start / PAGE_SIZE..range.end.div_ceil(PAGE_SIZE))
            .map(|page| page * PAGE_SIZE)
            .collect()
    }

    /// Returns the length of the file before the consecutive writes at the end of the undo log.
    fn length_before_last_writes(&self) -> u64 {
        let newest_first = self.unsynced.iter().rev().take_while(|change| change.is_write());
        newest_first.last().map_or(self.length, |oldest| oldest.length)
    }

    /// Damages the file at a position that `random` selects. Trailing zeros are spared, because they are usually unused
    /// space. Some data always remains, because a blank file could not be told from a new disk. Returns `false` if the
    /// file has too little data for that.
    pub fn damage(&mut self, random: u64, damage: Damage) -> bool {
        self.sync();
        // The damage must show in reads, so it applies to the cached contents of pages whose sync has failed.
        let mut bytes = Vec::new();
        self.read(0, self.length, &mut bytes);
        let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else {
            return false;
        };
        let first = bytes.iter().take_while(|byte| **byte == 0).count() as u64;

        let at = scale_below(random, last as u64 + 1);
        match damage {
            Damage::FlippedBit => {
                let flipped = bytes[at as usize] ^ (1 << (random % 8));
                self.write(at, &[flipped], DiskTime::ZERO);
            }
            Damage::Truncation if first == last as u64 => return false,
            Damage::Truncation => self.set_length(at.max(first + 1), CrashModel::Ext4, DiskTime::ZERO),
            Damage::ZeroedSector if first / SECTOR_SIZE == last as u64 / SECTOR_SIZE => return false,
            Damage::ZeroedSector => {
                let zeros_skipped = bytes[at as usize..].iter().take_while(|byte| **byte == 0).count();
                let start = (at + zeros_skipped as u64) / SECTOR_SIZE * SECTOR_SIZE;
                let length = SECTOR_SIZE.min(self.length - start);
                self.write(start, &vec![0; length as usize], DiskTime::ZERO);
            }
        }
        self.sync();
        true
    }

    /// Returns `true` if a power loss now would lose changes.
    pub fn is_dirty(&self, durable_up_to: &DurableHorizon) -> bool {
        !self.unwritten.is_empty() || self.unsynced.iter().any(|change| !change.is_durable(durable_up_to))
    }

    /// Returns the number of unsynced changes.
    pub fn unsynced_count(&self) -> usize {
        self.unsynced.len()
    }

    /// Returns `true` if no change is unsynced, and no failed sync has left a page unwritten.
    pub fn is_durable(&self) -> bool {
        self.unsynced.is_empty() && self.unwritten.is_empty()
    }

    /// Returns the contents that would remain after a power loss if no unsynced change had been written back.
    pub fn durable_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.length as usize);
        self.content.read(0, self.length, &mut bytes);

        for change in self.unsynced.iter().rev() {
            bytes.resize(change.length as usize, 0);
            let changed = change.range();
            let clamp = |at: u64| at.min(change.length) as usize;
            bytes[clamp(changed.start)..clamp(changed.end)].fill(0);
            for (at, before) in &change.before {
                bytes[*at as usize..][..before.len()].copy_from_slice(before);
            }
        }

        for (offset, old) in &self.unwritten {
            let rest = bytes.get_mut(*offset as usize..).unwrap_or_default();
            let length = rest.len().min(old.len());
            rest[..length].copy_from_slice(&old[..length]);
        }
        bytes
    }

    /// Discards the undo records of changes that have become durable, and returns their number.
    pub fn discard_durable_undo(&mut self, durable_up_to: &DurableHorizon) -> u64 {
        let count = self.unsynced.len();
        while self
            .unsynced
            .front()
            .is_some_and(|oldest| oldest.is_durable(durable_up_to))
        {
            self.pop_oldest_undo();
        }
        (count - self.unsynced.len()) as u64
    }

    /// Adds all unsynced changes to the journal, so that they become durable once the journal has been committed up to
    /// `time`.
    pub fn bind_to_journal(&mut self, time: DiskTime) {
        for change in &mut self.unsynced {
            change.journal_time = change.journal_time.min(time);
        }
    }

    /// Simulates a power loss and returns what was lost. To simulate torn writes,
    /// set `torn` to a seed, which selects the length and the sectors that survive; see [`CrashModel`].
    pub fn lose_power(&mut self, durable_up_to: &DurableHorizon, torn: Option<u64>) -> LostData {
        self.discard_durable_undo(durable_up_to);
        let old_length = self.length;

        // Undo every unsynced change. What survives of them is reapplied below.
        let undone = self.undo_all();

        // Restore the pages that a failed sync did not write.
        let mut lost_changes = self.unwritten.len() as u64;
        let mut lost_ranges = Vec::new();
        for (offset, old) in std::mem::take(&mut self.unwritten) {
            self.content.write(offset, &old);
            lost_ranges.push(offset..old_length.min(offset + PAGE_SIZE));
        }

        let rules = SurvivalRules::new(&undone, durable_up_to, torn, self.length);
        for change in &undone {
            let survives_entirely = self.reapply(change, &rules, &mut lost_ranges);
            if !survives_entirely {
                lost_changes += 1;
            }
        }

        // Everything beyond the surviving length is lost too.
        self.content.clear(self.length, u64::MAX);
        lost_ranges.push(self.length..old_length);
        LostData {
            changes: lost_changes,
            ranges: lost_ranges,
            old_length,
            new_length: self.length,
        }
    }

    /// Reapplies the surviving part of a change, and adds the rest to `lost`. Returns `true` if all of it survives.
    fn reapply(&mut self, undone: &UndoneChange, rules: &SurvivalRules, lost: &mut Vec<Range<u64>>) -> bool {
        let is_durable = undone.change.is_durable(&rules.durable_up_to);
        match undone.change.kind {
            ChangeKind::Write { .. } => return self.reapply_write(undone, rules, lost),
            ChangeKind::Length(to) if is_durable => {
                // Also clear the bytes beyond the current length. A write may have survived there even though the
                // matching length update was lost.
                self.content.clear(to, u64::MAX);
                self.length = to;
            }
            ChangeKind::Length(_) => {}
            ChangeKind::Clear { at, end } if is_durable => self.content.clear(at, end),
            ChangeKind::Clear { at, end } => lost.push(at..end),
        }
        rules.keeps_length(undone)
    }

    /// Reapplies the surviving sectors of a write, and adds the others to `lost`. Returns `true` if all of it survives.
    fn reapply_write(&mut self, write: &UndoneChange, rules: &SurvivalRules, lost: &mut Vec<Range<u64>>) -> bool {
        let range = write.change.range();
        let old_length = write.change.length;
        // This is `None` if the write's effect on the file's length is lost entirely.
        let new_length = rules.surviving_length(write);

        let end_survives = rules.keeps_length(write) || range.end <= rules.synced_length;
        let mut all_sectors_survive = true;
        for sector in range.start / SECTOR_SIZE..range.end.div_ceil(SECTOR_SIZE) {
            let start = range.start.max(sector * SECTOR_SIZE);
            let end = range.end.min((sector + 1) * SECTOR_SIZE);

            if rules.is_written_before_length(start, old_length, new_length) || rules.keeps_sector(write, sector) {
                let part = (start - range.start) as usize..(end - range.start) as usize;
                self.content.write(start, &write.bytes[part]);
                continue;
            }

            all_sectors_survive = false;
            lost.push(start..end);

            // If the file has grown without this sector, its appended part may hold garbage.
            if new_length.is_some()
                && let Some(seed) = rules.garbage_seed()
            {
                self.write_garbage(start.max(old_length), end, seed);
            }
        }

        if let Some(new_length) = new_length {
            self.length = self.length.max(new_length);
        }
        end_survives && all_sectors_survive
    }

    /// Fills `from..to` with random bytes, which stand for the earlier contents of a block.
    fn write_garbage(&mut self, from: u64, to: u64, seed: u64) {
        if from < to {
            let garbage: Vec<u8> = (from..to).map(|at| keyed_random(seed, at) as u8).collect();
            self.content.write(from, &garbage);
        }
    }

    /// Rolls back to the synced state and returns the undone changes in their original order.
    fn undo_all(&mut self) -> Vec<UndoneChange> {
        let mut undone = Vec::with_capacity(self.unsynced.len());
        while let Some(mut change) = self.unsynced.pop_back() {
            let Range { start, end } = change.range();
            // Save what a write has written, so that it can be reapplied.
            let mut bytes = Vec::new();
            if change.is_write() {
                self.content.read(start, end, &mut bytes);
            }

            self.content.clear(start, end);
            for (at, overwritten) in std::mem::take(&mut change.before) {
                self.content.write(at, &overwritten);
            }
            self.length = change.length;

            // The changes that remain are those before this one.
            let index = self.unsynced.len() as u64;
            undone.push(UndoneChange { index, change, bytes });
        }

        self.undo_bytes = 0;
        undone.reverse();
        undone
    }
}

/// Returns the page of `bytes` that starts at `offset`, with zeros after the end of `bytes`.
fn padded_page(bytes: &[u8], offset: u64) -> Vec<u8> {
    let rest = bytes.iter().skip(offset as usize).copied();
    rest.chain(std::iter::repeat(0)).take(PAGE_SIZE as usize).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[derive(Debug, Clone)]
    enum Step {
        Write(u64, Vec<u8>),
        Length(u64),
        Clear(u64, u64),
        Sync,
        PowerLoss(Option<u64>),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        // Offsets near sector and page boundaries.
        let at = || prop_oneof![0..40u64, 500..530u64, 1010..1040u64, 4080..4110u64];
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

    /// Names each run of equal bytes in an append that consisted of the byte 2.
    fn describe_runs(bytes: &[u8]) -> String {
        let mut runs = Vec::new();
        for byte in bytes {
            match byte {
                0 => runs.push("zeros"),
                1 => runs.push("garbage"),
                2 => runs.push("data"),
                _ => return "garbage".into(),
            }
        }
        runs.dedup();
        runs.join(" ")
    }

    /// Returns every state in which torn power losses leave `appended` unsynced bytes after `synced` bytes. A state
    /// lists the surviving length of the append and, for each run of bytes, whether it is data, zeros or garbage.
    fn torn_appends(crash_model: CrashModel, synced: usize, appended: usize) -> BTreeSet<(usize, String)> {
        let tear = |seed| {
            let mut file = SimFile::default();
            file.write(0, &vec![1; synced], DiskTime::of_operation(1));
            file.sync();
            file.write(synced as u64, &vec![2; appended], DiskTime::of_operation(2));
            let horizon = crash_model.durable_horizon(DiskTime::of_operation(1), DiskTime::of_operation(3));
            file.lose_power(&horizon, Some(seed));

            let mut bytes = bytes(&file);
            let tail = bytes.split_off(synced);
            assert_eq!(bytes, vec![1; synced], "seed {seed} damaged synced data");
            (tail.len(), describe_runs(&tail))
        };
        (0..400).map(tear).collect()
    }

    #[test]
    fn ext4_append_ends_at_a_block_boundary_and_has_zeros_only_in_the_old_block() {
        // `tear` returns every state in which a power loss can leave `appended` bytes that follow `synced` bytes. A
        // state is the surviving length of the append, and what those bytes consist of.
        let states = |states: &[(usize, &str)]| states.iter().map(|(length, runs)| (*length, (*runs).into())).collect();
        let tear = |synced, appended| torn_appends(CrashModel::Ext4, synced, appended);

        let within_sector = [(0, ""), (40, "data"), (40, "zeros")];
        assert_eq!(tear(40, 40), states(&within_sector));

        // A sector ends at byte 512, and each of the two survives independently.
        let across_sectors = [
            (0, ""),
            (40, "data"),
            (40, "zeros"),
            (40, "data zeros"),
            (40, "zeros data"),
        ];
        assert_eq!(tear(500, 40), states(&across_sectors));

        // The old block ends at byte 4096, which is 6 bytes into the append.
        let across_blocks = [(0, ""), (6, "data"), (6, "zeros"), (40, "data"), (40, "zeros data")];
        assert_eq!(tear(4090, 40), states(&across_blocks));

        let only_new_blocks = [(0, ""), (4096, "data"), (8192, "data"), (10_000, "data")];
        assert_eq!(tear(0, 10_000), states(&only_new_blocks));
    }

    #[test]
    fn failed_sync_loses_a_page_unless_it_is_written_again() {
        for (rewrites, expected) in [(false, b"old\0\0"), (true, b"newe!")] {
            let mut file = SimFile::default();
            file.write(0, b"old", DiskTime::of_operation(1));
            file.sync();

            file.write(0, b"newer", DiskTime::of_operation(2));
            file.fail_sync(CrashModel::Ext4, DiskTime::of_operation(2));
            assert_eq!(bytes(&file), b"newer");

            if rewrites {
                file.write(4, b"!", DiskTime::of_operation(3));
            }
            file.sync();
            assert_eq!(file.is_durable(), rewrites);
            assert_eq!(file.durable_bytes(), expected);

            file.lose_power(&DurableHorizon::synced_at(DiskTime::of_operation(4)), None);
            assert_eq!(bytes(&file), expected);
        }
    }

    #[test]
    fn zeroed_sector_is_any_one_sector_that_had_data() {
        const SECTOR: usize = SECTOR_SIZE as usize;
        // Sector 1 is blank, and sector 3 is incomplete.
        let original = [&[1; SECTOR][..], &[0; SECTOR], &[2; SECTOR], &[3; 200]].concat();

        let mut zeroed_sectors = BTreeSet::new();
        for seed in 0..200 {
            let mut file = SimFile::default();
            file.write(0, &original, DiskTime::of_operation(1));
            assert!(file.damage(keyed_random(seed, 0), Damage::ZeroedSector));

            let damaged = file.durable_bytes();
            let first_change = damaged.iter().zip(&original).position(|(new, old)| new != old);
            let sector = first_change.expect("the damage should change data") / SECTOR;
            let mut expected = original.clone();
            expected.chunks_mut(SECTOR).nth(sector).unwrap().fill(0);
            assert_eq!(damaged, expected, "seed {seed}");
            zeroed_sectors.insert(sector);
        }
        assert_eq!(zeroed_sectors, BTreeSet::from([0, 2, 3]));
    }

    #[test]
    fn repeated_damage_never_leaves_a_blank_file() {
        for seed in 0..50 {
            let mut file = SimFile::default();
            file.write(0, &[1; 1500], DiskTime::of_operation(1));

            for step in 0..20 {
                let random = keyed_random(seed, step);
                file.damage(random, [Damage::ZeroedSector, Damage::Truncation][random as usize % 2]);
            }
            assert!(file.durable_bytes().contains(&1), "seed {seed}");
        }
    }

    #[test]
    fn blank_file_has_no_sector_to_zero() {
        let mut file = SimFile::default();
        file.set_length(PAGE_SIZE, CrashModel::Ext4, DiskTime::of_operation(1));
        assert!(!file.damage(7, Damage::ZeroedSector));
    }

    #[test]
    fn posix_append_ends_anywhere_and_may_hold_garbage() {
        let states = torn_appends(CrashModel::Posix, 40, 8);

        for length in 1..=8 {
            assert!(states.contains(&(length, "data".into())), "{states:?}");
        }
        assert!(states.contains(&(8, "zeros".into())), "{states:?}");
        assert!(states.contains(&(8, "garbage".into())), "{states:?}");
    }

    /// A file, with every version that it has had since the last durable one.
    struct VersionedFile {
        file: SimFile,
        versions: Vec<Vec<u8>>,
        synced_at: DiskTime,
        is_ordered: bool,
    }

    impl VersionedFile {
        fn new(is_ordered: bool) -> VersionedFile {
            VersionedFile {
                file: SimFile::default(),
                versions: vec![Vec::new()],
                synced_at: DiskTime::ZERO,
                is_ordered,
            }
        }

        /// Applies a step to the file, and adds the version that should result, unless the step changes no byte.
        fn apply(&mut self, step: Step, now: DiskTime) {
            let mut expected = self.versions.last().unwrap().clone();

            match step {
                Step::Write(start, bytes) => {
                    self.file.write(start, &bytes, now);
                    if bytes.is_empty() {
                        return;
                    }
                    let end = start as usize + bytes.len();
                    expected.resize(expected.len().max(end), 0);
                    expected[start as usize..end].copy_from_slice(&bytes);
                }
                Step::Length(length) => {
                    self.file.set_length(length, CrashModel::Ext4, now);
                    expected.resize(length as usize, 0);
                }
                Step::Clear(start, end) => {
                    self.file.clear(start, end, CrashModel::Ext4, now);
                    let end = expected.len().min(end as usize);
                    if end <= start as usize {
                        return;
                    }
                    expected[start as usize..end].fill(0);
                }
                Step::Sync => {
                    self.file.sync();
                    self.forget_versions(now);
                }
                Step::PowerLoss(torn) => {
                    expected = self.lose_power(torn, now);
                    self.forget_versions(now);
                }
            }

            self.versions.push(expected);
        }

        fn forget_versions(&mut self, now: DiskTime) {
            self.synced_at = now;
            self.versions.clear();
        }

        /// Cuts the power, and checks and returns the surviving contents.
        fn lose_power(&mut self, torn: Option<u64>, now: DiskTime) -> Vec<u8> {
            let mut durable_up_to = DurableHorizon::synced_at(self.synced_at);
            durable_up_to.is_ordered = self.is_ordered;
            if let Some(seed) = torn {
                durable_up_to = durable_up_to.with_torn_journal(seed, now);
            }

            let lost = self.file.lose_power(&durable_up_to, torn);

            let surviving = bytes(&self.file);
            if torn.is_none() {
                assert_eq!(surviving, self.versions[0]);
                assert_eq!(lost.changes, self.versions.len() as u64 - 1);
            }
            self.assert_is_mix_of_versions(&surviving);
            surviving
        }

        /// Asserts that the `surviving` length is possible, and that each sector is from some version since the last
        /// sync.
        fn assert_is_mix_of_versions(&self, surviving: &[u8]) {
            let lengths: BTreeSet<usize> = self.versions.iter().map(Vec::len).collect();
            let shortest = *lengths.first().unwrap();
            let longest = *lengths.last().unwrap();
            assert!((shortest..=longest).contains(&surviving.len()));
            if self.is_ordered {
                let ends_at_block = surviving.len().is_multiple_of(PAGE_SIZE as usize);
                assert!(ends_at_block || lengths.contains(&surviving.len()));
            }

            // Without ordering, appended bytes may be garbage.
            let defined = if self.is_ordered {
                surviving
            } else {
                &surviving[..shortest]
            };
            for (number, sector) in defined.chunks(SECTOR_SIZE as usize).enumerate() {
                let offset = number as u64 * SECTOR_SIZE;
                let has_sector = |version: &Vec<u8>| padded_page(version, offset).starts_with(sector);
                assert!(self.versions.iter().any(has_sector), "sector {number}");
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5_000))]

        /// This test uses operation numbers as times, as the simulated disk does.
        #[test]
        fn power_loss_keeps_durable_data_and_tears_only_at_sector_boundaries(steps in steps(), is_ordered: bool) {
            let mut versioned = VersionedFile::new(is_ordered);
            for (number, step) in (1..).zip(steps) {
                versioned.apply(step, DiskTime::of_operation(number));

                let VersionedFile { file, versions, .. } = &versioned;
                prop_assert_eq!(&bytes(file), versions.last().unwrap());
                prop_assert_eq!(file.unsynced_count(), versions.len() - 1);
                prop_assert_eq!(&file.durable_bytes(), &versions[0]);
            }
        }
    }
}
