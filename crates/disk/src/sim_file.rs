//! A file that can roll back to its durable state.
//!
//! An undo log keeps the bytes that each unsynced change overwrote, so a sync only has to discard the log. A power loss
//! undoes all unsynced changes and then reapplies the changes that had reached the disk.

use super::crash_model::{CrashModel, DurableHorizon};
use super::keyed_random::{keyed_random, scale_below};
use super::lost_data::LostData;
use super::sparse_content::{Extent, PAGE_SIZE, SparseContent};
use std::collections::{BTreeMap, VecDeque};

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
    change: UnsyncedChange,
    bytes: Vec<u8>,
}

/// Returns the sectors that a durable change has partly zeroed, each with the index of the last such change. Such a
/// sector is written before the journal records the change (see `ext4_block_truncate_page` in the kernel).
fn rewritten_sectors(undone: &[UndoneChange], durable_up_to: &DurableHorizon) -> BTreeMap<u64, u64> {
    let mut rewritten = BTreeMap::new();
    for (index, UndoneChange { change, .. }) in (0..).zip(undone) {
        let is_durable = durable_up_to.is_durable(change.time, change.journal_time);
        let boundaries = match change.kind {
            ChangeKind::Clear { at, end } if is_durable => [at, end],
            ChangeKind::Length(to) if is_durable => [to, to],
            _ => continue,
        };
        rewritten.extend(boundaries.map(|boundary| (boundary / SECTOR_SIZE, index)));
    }
    rewritten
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
        self.push_undo(
            ChangeKind::Write { at: offset, end },
            before,
            time,
            CrashModel::NOT_JOURNALLED,
        );
        self.content.write(offset, bytes);
        if end > self.length || self.content.page_count() > pages {
            self.resized_at = time;
        }
        self.length = self.length.max(end);
    }

    /// Truncates the file or extends it with zeros.
    pub fn set_length(&mut self, to: u64, crash_model: CrashModel, time: u64) {
        let before = self.content.extents(to, self.length);
        self.push_undo(
            ChangeKind::Length(to),
            before,
            time,
            crash_model.metadata_journal_time(time),
        );
        self.content.clear(to, self.length);
        self.was_emptied |= to == 0 && self.length > 0;
        (self.length, self.resized_at) = (to, time);
    }

    /// Zeroes a range and frees its pages.
    pub fn clear(&mut self, at: u64, end: u64, crash_model: CrashModel, time: u64) {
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

    fn push_undo(&mut self, kind: ChangeKind, before: Vec<Extent>, time: u64, journal_time: u64) {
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
        let (at, end) = oldest.range();
        self.unwritten.retain(|page, _| page + PAGE_SIZE <= at || end <= *page);
    }

    /// Makes all changes durable and returns how many were unsynced.
    pub fn sync(&mut self) -> u64 {
        let count = self.unsynced.len();
        (0..count).for_each(|_| self.pop_oldest_undo());
        count as u64
    }

    /// Simulates a sync that fails. Linux marks the pages as clean, so reads return the new data and a later sync succeeds,
    /// but the data never reaches the disk unless its page is written again (Rebello et al., "Can Applications Recover
    /// from fsync Failures?", USENIX ATC 2020, section 3.3).
    ///
    /// A failed sync does not commit the journal, so the length after an append is not yet durable at `time`.
    pub fn fail_sync(&mut self, crash_model: CrashModel, time: u64) {
        let is_write = |change: &&UnsyncedChange| matches!(change.kind, ChangeKind::Write { .. });
        let writes = self.unsynced.iter().filter(is_write);
        let pages = writes
            .map(UnsyncedChange::range)
            .flat_map(|(at, end)| at / PAGE_SIZE..end.div_ceil(PAGE_SIZE));
        let offsets: Vec<u64> = pages.map(|page| page * PAGE_SIZE).collect();
        if offsets.is_empty() {
            return;
        }
        let (durable, mut unwritten) = (self.durable_bytes(), std::mem::take(&mut self.unwritten));
        for offset in offsets {
            let old = durable
                .iter()
                .skip(offset as usize)
                .copied()
                .chain(std::iter::repeat(0));
            unwritten
                .entry(offset)
                .or_insert_with(|| old.take(PAGE_SIZE as usize).collect());
        }
        let old_length = self
            .unsynced
            .iter()
            .rev()
            .take_while(is_write)
            .last()
            .map(|first| first.length);
        self.sync();
        self.unwritten = unwritten;
        if let Some(length) = old_length.filter(|length| *length < self.length) {
            let (kind, journal_time) = (ChangeKind::Length(self.length), crash_model.metadata_journal_time(time));
            self.unsynced.push_back(UnsyncedChange {
                kind,
                length,
                before: Vec::new(),
                time,
                journal_time,
            });
        }
    }

    /// Flips one bit or, if `truncates` is set, cuts the file short, at a position that `random` selects. Trailing zeros are
    /// spared, because they are usually unused space. Returns `false` if the file has nothing else.
    pub fn damage(&mut self, random: u64, truncates: bool) -> bool {
        self.sync();
        let bytes = self.durable_bytes();
        let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else {
            return false;
        };
        let at = scale_below(random, last as u64 + 1);
        match truncates {
            // An empty file could not be told from a new disk.
            true => self.set_length(at.max(1).min(last as u64), CrashModel::Ext4, 0),
            false => self.write(at, &[bytes[at as usize] ^ 1 << (random % 8)], 0),
        }
        self.sync();
        true
    }

    /// Returns `true` if a power loss now would lose changes.
    pub fn is_dirty(&self, durable_up_to: &DurableHorizon) -> bool {
        !self.unwritten.is_empty()
            || self
                .unsynced
                .iter()
                .any(|change| !durable_up_to.is_durable(change.time, change.journal_time))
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

    /// Discards the undo records of changes that have become durable, and returns their number.
    pub fn discard_durable_undo(&mut self, durable_up_to: &DurableHorizon) -> u64 {
        let count = self.unsynced.len();
        while self
            .unsynced
            .front()
            .is_some_and(|oldest| durable_up_to.is_durable(oldest.time, oldest.journal_time))
        {
            self.pop_oldest_undo();
        }
        (count - self.unsynced.len()) as u64
    }

    /// Adds all unsynced changes to the journal, so that they become durable once the journal has been committed up to
    /// `time`.
    pub fn bind_to_journal(&mut self, time: u64) {
        self.unsynced
            .iter_mut()
            .for_each(|change| change.journal_time = change.journal_time.min(time));
    }

    /// Simulates a power loss and returns what was lost. To simulate torn writes,
    /// set `torn` to a seed, which selects the length and the sectors that survive; see [`CrashModel`].
    pub fn lose_power(&mut self, durable_up_to: &DurableHorizon, torn: Option<u64>) -> LostData {
        self.discard_durable_undo(durable_up_to);
        let old_length = self.length;
        let undone = self.undo_all();
        let (mut changes, mut ranges) = (self.unwritten.len() as u64, Vec::new());
        for (offset, old) in std::mem::take(&mut self.unwritten) {
            self.content.write(offset, &old);
            ranges.push(offset..old_length.min(offset + PAGE_SIZE));
        }
        let is_durable = |change: &UnsyncedChange| durable_up_to.is_durable(change.time, change.journal_time);
        // If a length change is lost, later changes are lost too, because they were written to different blocks.
        let is_lost = |change: &UnsyncedChange| !matches!(change.kind, ChangeKind::Write { .. }) && !is_durable(change);
        let limit = undone
            .iter()
            .position(|undone| is_lost(&undone.change))
            .unwrap_or(undone.len()) as u64;
        let random = |key: u64| torn.map(|seed| keyed_random(seed, key));
        // The length and each sector keep the changes before their own cutoff.
        let cutoff = |key: u64| random(key).map_or(0, |random| scale_below(random, limit + 1));
        let (length_cutoff, synced_length, is_ordered) = (cutoff(LENGTH_KEY), self.length, durable_up_to.is_ordered);
        let garbage = random(GARBAGE_KEY).filter(|random| !is_ordered && random & 1 == 0);
        let rewritten = if torn.is_some() {
            rewritten_sectors(&undone, durable_up_to)
        } else {
            BTreeMap::new()
        };
        for (index, UndoneChange { change, bytes }) in (0..).zip(&undone) {
            let has_length = is_durable(change) || index < length_cutoff;
            let is_within = matches!(change.kind, ChangeKind::Write { end, .. } if end <= synced_length);
            let mut is_complete = has_length || is_within;
            match change.kind {
                ChangeKind::Length(to) if is_durable(change) => {
                    // Also clear the bytes beyond the current length. A write may have survived there even though the
                    // matching length update was lost.
                    self.content.clear(to, u64::MAX);
                    self.length = to;
                }
                ChangeKind::Clear { at, end } if is_durable(change) => self.content.clear(at, end),
                ChangeKind::Clear { at, end } => ranges.push(at..end),
                ChangeKind::Length(_) => {}
                ChangeKind::Write { at, end } => {
                    let unit = if is_ordered { PAGE_SIZE } else { 1 };
                    let prefix = random(PREFIX_KEY).filter(|_| index == length_cutoff && index < limit);
                    let length = if has_length {
                        Some(end)
                    } else {
                        prefix.and_then(|n| change.torn_length(unit, n))
                    };
                    let new_blocks = change.length.next_multiple_of(PAGE_SIZE)..length.unwrap_or(0);
                    for sector in at / SECTOR_SIZE..end.div_ceil(SECTOR_SIZE) {
                        let (start, stop) = (at.max(sector * SECTOR_SIZE), end.min((sector + 1) * SECTOR_SIZE));
                        let is_kept = index < cutoff(sector).max(rewritten.get(&sector).copied().unwrap_or(0));
                        if is_kept || is_durable(change) || is_ordered && new_blocks.contains(&start) {
                            self.content
                                .write(start, &bytes[(start - at) as usize..(stop - at) as usize]);
                            continue;
                        }
                        is_complete = false;
                        ranges.push(start..stop);
                        if let (Some(seed), Some(_)) = (garbage, length) {
                            self.write_garbage(start.max(change.length), stop, seed);
                        }
                    }
                    self.length = self.length.max(length.unwrap_or(0));
                }
            }
            changes += u64::from(!is_complete);
        }
        self.content.clear(self.length, u64::MAX);
        ranges.push(self.length..old_length);
        LostData {
            changes,
            ranges,
            lengths: [old_length, self.length],
        }
    }

    /// Fills `from..to` with random bytes, which stand for the earlier contents of a block.
    fn write_garbage(&mut self, from: u64, to: u64, seed: u64) {
        if from < to {
            self.content.write(
                from,
                &(from..to).map(|at| keyed_random(seed, at) as u8).collect::<Vec<_>>(),
            );
        }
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

    /// Returns every state in which torn power losses leave `appended` unsynced bytes after `synced` bytes. A state
    /// lists the surviving length of the append and, for each run of bytes, whether it is data, zeros or garbage.
    fn torn_appends(crash_model: CrashModel, synced: usize, appended: usize) -> BTreeSet<(usize, String)> {
        let tear = |seed| {
            let mut file = SimFile::default();
            file.write(0, &vec![1; synced], 1);
            file.sync();
            file.write(synced as u64, &vec![2; appended], 2);
            file.lose_power(&crash_model.durable_horizon(1, 3), Some(seed));
            let mut bytes = bytes(&file);
            let tail = bytes.split_off(synced);
            assert_eq!(bytes, vec![1; synced], "seed {seed} damaged synced data");
            let mut runs: Vec<_> = tail
                .iter()
                .map(|byte| ["zeros", "garbage", "data"].get(*byte as usize))
                .collect();
            runs.dedup();
            let runs: Option<Vec<&str>> = runs.into_iter().map(|run| run.copied()).collect();
            (tail.len(), runs.map_or("garbage".into(), |runs| runs.join(" ")))
        };
        (0..400).map(tear).collect()
    }

    #[test]
    fn ext4_append_ends_at_a_block_boundary_and_has_zeros_only_in_the_old_block() {
        let states = |states: &[(usize, &str)]| states.iter().map(|(length, runs)| (*length, (*runs).into())).collect();
        let tear = |synced, appended| torn_appends(CrashModel::Ext4, synced, appended);
        assert_eq!(tear(40, 40), states(&[(0, ""), (40, "data"), (40, "zeros")]));
        let across_sectors = [
            (0, ""),
            (40, "data"),
            (40, "zeros"),
            (40, "data zeros"),
            (40, "zeros data"),
        ];
        assert_eq!(tear(500, 40), states(&across_sectors));
        let across_blocks = [(0, ""), (6, "data"), (6, "zeros"), (40, "data"), (40, "zeros data")];
        assert_eq!(tear(4090, 40), states(&across_blocks));
        assert_eq!(
            tear(0, 10_000),
            states(&[(0, ""), (4096, "data"), (8192, "data"), (10_000, "data")])
        );
    }

    #[test]
    fn failed_sync_loses_a_page_unless_it_is_written_again() {
        for (rewrites, expected) in [(false, b"old\0\0"), (true, b"newe!")] {
            let mut file = SimFile::default();
            file.write(0, b"old", 1);
            file.sync();
            file.write(0, b"newer", 2);
            file.fail_sync(CrashModel::Ext4, 2);
            assert_eq!(bytes(&file), b"newer");
            if rewrites {
                file.write(4, b"!", 3);
            }
            file.sync();
            file.lose_power(&DurableHorizon::synced_at(4), None);
            assert_eq!(bytes(&file), expected);
        }
    }

    #[test]
    fn posix_append_ends_anywhere_and_may_hold_garbage() {
        let states = torn_appends(CrashModel::Posix, 40, 8);
        assert!(
            (1..=8).all(|length| states.contains(&(length, "data".into()))),
            "{states:?}"
        );
        assert!(
            ["zeros", "garbage"]
                .iter()
                .all(|runs| states.contains(&(8, (*runs).into()))),
            "{states:?}"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5_000))]

        /// This test uses operation numbers as times, as the simulated disk does.
        #[test]
        fn power_loss_keeps_durable_data_and_tears_only_at_sector_boundaries(steps in steps(), is_ordered: bool) {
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
                        let durable_up_to = DurableHorizon { is_ordered, ..DurableHorizon::synced_at(synced) };
                        let durable_up_to = torn.map_or(durable_up_to, |seed| durable_up_to.with_torn_journal(seed, now));
                        let lost = file.lose_power(&durable_up_to, torn).changes;
                        seen = bytes(&file);
                        prop_assert!(torn.is_some() || seen == versions[0] && lost == versions.len() as u64 - 1);
                        let lengths = || versions.iter().map(Vec::len);
                        let (shortest, longest) = (lengths().min().unwrap(), lengths().max().unwrap());
                        prop_assert!((shortest..=longest).contains(&seen.len()));
                        let ends_at_block = seen.len().is_multiple_of(PAGE_SIZE as usize);
                        prop_assert!(!is_ordered || ends_at_block || lengths().any(|length| length == seen.len()));
                        // Without ordering, appended bytes may be garbage.
                        let defined = if is_ordered { &seen } else { &seen[..shortest] };
                        for (number, sector) in defined.chunks(SECTOR_SIZE as usize).enumerate() {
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
