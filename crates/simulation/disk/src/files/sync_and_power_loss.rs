//! Syncs and simulated power loss for the in-memory file system.

use super::file_system::{Inode, InodeId, InodeKind, ROOT_INODE, SimDirectory, SimFileSystem, StartedSync};
use crate::crash_model::{CrashModel, DurableHorizon};
use crate::faults::{Damage, IoOutcome};
use crate::keyed_random::keyed_random;
use crate::lost_data::LostData;
use crate::sim_file::SimFile;
use crate::time::DiskTime;
use nix::errno::Errno;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tiny_sort::stable::sort;

/// The number of files and directory entries that the description of a power loss names.
const MAX_DESCRIBED_LOSSES: usize = 10;

/// The changes that a power loss discarded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostChanges {
    /// The number of writes and other file changes that were lost completely or partially.
    pub writes: u64,
    /// The number of directory entry changes that were lost.
    pub dir_entries: u64,
    /// A bounded number of phrases that name the losses, such as "`log` lost bytes 0..9".
    pub descriptions: Vec<String>,
}

/// A flag of a file system that can be read without access to it. See [`SimFileSystem::power_failure`].
#[derive(Debug, Clone, Default)]
pub struct PowerFailure(Arc<AtomicBool>);

impl PowerFailure {
    /// Returns `true` if the power has failed.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn set(&self, has_failed: bool) {
        self.0.store(has_failed, Ordering::Relaxed);
    }
}

/// The inode of each path, relative to the root.
type Paths = BTreeMap<String, InodeId>;

/// Describes the data that files have lost, and the differences between the paths `before` and `after` a power loss.
fn describe_losses(mut files: BTreeMap<InodeId, LostData>, before: &Paths, after: &Paths) -> Vec<String> {
    // A file with several paths is reported once, preferably under a path that has survived.
    let mut losses = Vec::new();
    for (path, id) in after.iter().chain(before) {
        if let Some(data) = files.remove(id) {
            losses.push(format!("`{path}` lost {data}"));
        }
    }

    let mut all_paths: Vec<_> = before.keys().chain(after.keys()).collect();
    sort(&mut all_paths);
    all_paths.dedup();
    for path in all_paths {
        let change = match (before.get(path), after.get(path)) {
            (Some(_), None) => "creation",
            (None, Some(_)) => "removal",
            (old, new) if old != new => "replacement",
            _ => continue,
        };
        losses.push(format!("the {change} of `{path}` was lost"));
    }

    if losses.len() > MAX_DESCRIBED_LOSSES {
        let omitted = losses.len() - MAX_DESCRIBED_LOSSES;
        losses.truncate(MAX_DESCRIBED_LOSSES);
        losses.push(format!("and {omitted} more"));
    }
    losses
}

impl SimFileSystem {
    /// Makes a file or directory durable, like fsync(2).
    ///
    /// # Errors
    /// Returns an error, without syncing, if the inode does not exist or if the disk fails or loses power.
    pub fn sync(&mut self, id: InodeId) -> Result<(), Errno> {
        let last_change = self.inode(id)?.last_change;
        let needs_journal = last_change > self.journal_committed;
        self.start_sync(Some(id), needs_journal)
    }

    /// Like [`SimFileSystem::sync`], but may skip metadata that reads do not need, like fdatasync(2).
    ///
    /// # Errors
    /// Returns an error, without syncing, if the inode does not exist or if the disk fails or loses power.
    pub fn sync_data(&mut self, id: InodeId) -> Result<(), Errno> {
        let committed = self.journal_committed;
        let node = self.inode(id)?;
        let skips_metadata = matches!(&node.kind, InodeKind::File(file) if file.resized_at <= committed);
        let needs_journal = node.last_change > committed && !skips_metadata;
        self.start_sync(Some(id), needs_journal)
    }

    /// Makes all files and directories durable, like syncfs(2).
    ///
    /// # Errors
    /// Returns an error, without syncing, if the disk fails or loses power.
    pub fn sync_file_system(&mut self) -> Result<(), Errno> {
        self.start_sync(None, true)
    }

    /// Applies the disk faults to a sync of `inode`, or of all inodes if that is `None`. Finishes the sync unless syncs
    /// are deferred.
    fn start_sync(&mut self, inode: Option<InodeId>, needs_journal: bool) -> Result<(), Errno> {
        if let Err(error) = self.check_writable() {
            return Err(if self.is_off { error } else { self.fail_sync(inode) });
        }

        self.counts.syncs += 1;
        let written_range = None;
        match self.counter.record(written_range) {
            IoOutcome::PowerLost => return Err(self.power_off()),
            IoOutcome::Failed => {
                self.inject_failure(Errno::EIO);
                return Err(self.fail_sync(inode));
            }
            IoOutcome::Done if self.faults.loses_syncs => return Ok(()),
            IoOutcome::Done => {}
        }

        let commits_journal = needs_journal && self.crash_model == CrashModel::Ext4;
        self.started_syncs.push(StartedSync {
            inode,
            time: self.now,
            commits_journal,
        });
        if !self.defers_syncs {
            self.finish_syncs(self.now);
        }
        Ok(())
    }

    /// Selects whether the syncs that start from now on take effect only in [`SimFileSystem::finish_syncs`].
    /// Returns the current time.
    pub fn defer_syncs(&mut self, defers: bool) -> DiskTime {
        self.defers_syncs = defers;
        self.now
    }

    /// Finishes the syncs that started no later than `until`. Each makes durable what was changed before it started.
    pub fn finish_syncs(&mut self, until: DiskTime) {
        let count = self.started_syncs.partition_point(|sync| sync.time <= until);
        let finished: Vec<_> = self.started_syncs.drain(..count).collect();
        for sync in finished {
            self.finish_sync(sync);
        }
    }

    /// Makes the changes durable that preceded the start of `sync`. A change becomes durable by losing its undo record.
    fn finish_sync(&mut self, sync: StartedSync) {
        // This horizon selects changes by their time alone. The journal is committed separately below.
        let covered = DurableHorizon {
            journal_time: DiskTime::ZERO,
            writeback_time: sync.time,
            is_ordered: false,
        };
        for id in self.covered_inodes(sync.inode) {
            let synced_changes = self.change_file(id, |file| file.discard_durable_undo(&covered));
            self.counts.synced_changes += synced_changes.unwrap_or(0);

            // On ext4, directory entries become durable through the journal instead.
            if self.crash_model == CrashModel::Posix
                && let Ok(dir) = self.directory(id)
            {
                let unlinked = dir.discard_durable_undo(&covered);
                self.release_inodes(unlinked);
            }
        }

        if sync.commits_journal {
            self.journal_committed = self.journal_committed.max(sync.time);
            self.discard_durable_undo();
        }
    }

    fn covered_inodes(&self, inode: Option<InodeId>) -> Vec<InodeId> {
        inode.map_or_else(|| self.inodes.keys().copied().collect(), |id| vec![id])
    }

    /// Discards the pending writes of a file or of all files, as [`SimFile::fail_sync`] describes.
    fn fail_sync(&mut self, inode: Option<InodeId>) -> Errno {
        let crash_model = self.crash_model;
        let now = self.now;

        // Earlier syncs will report success, so their writes must not be discarded.
        self.finish_syncs(now);
        for id in self.covered_inodes(inode) {
            self.change_file(id, |file| file.fail_sync(crash_model, now));
        }
        Errno::EIO
    }

    /// Calls `change` if the inode is a file, and accounts for its pages.
    fn change_file<T>(&mut self, id: InodeId, change: impl FnOnce(&mut SimFile) -> T) -> Option<T> {
        let InodeKind::File(file) = &mut self.inodes.get_mut(&id)?.kind else {
            return None;
        };
        let before = file.page_count();
        let result = change(file);
        self.pages = self.pages + file.page_count() - before;
        Some(result)
    }

    /// Damages the largest file whose path contains `pattern`, as [`SimFile::damage`] describes. Returns `false` if no such
    /// file has any data.
    pub fn damage_file(&mut self, pattern: &str, random: u64, damage: Damage) -> bool {
        let matching = self
            .regular_files()
            .filter(|(path, ..)| format!("/{path}").contains(pattern));
        let mut files: Vec<_> = matching.map(|(_, id, file)| (Reverse(file.length()), id)).collect();
        sort(&mut files);

        for (_, id) in files {
            let is_damaged = self.change_file(id, |file| file.damage(random, damage));
            if is_damaged == Some(true) {
                return true;
            }
        }
        false
    }

    /// Returns the contents of each regular file as a program would read them now, by its path relative to the root.
    pub fn export(&self) -> impl Iterator<Item = (String, Vec<u8>)> {
        self.regular_files().map(|(path, _, file)| {
            let mut contents = Vec::new();
            file.read(0, file.length(), &mut contents);
            (path, contents)
        })
    }

    /// Returns the regular files, each with its path relative to the root.
    fn regular_files(&self) -> impl Iterator<Item = (String, InodeId, &SimFile)> {
        self.paths()
            .into_iter()
            .filter_map(|(path, id)| match &self.inodes[&id].kind {
                InodeKind::File(file) => Some((path, id, file)),
                _ => None,
            })
    }

    fn paths(&self) -> Paths {
        let mut paths = Paths::new();
        let mut pending = vec![(String::new(), ROOT_INODE)];
        while let Some((prefix, id)) = pending.pop() {
            let InodeKind::Directory(dir) = &self.inodes[&id].kind else {
                continue;
            };
            for (name, id) in dir.entries() {
                let path = format!("{prefix}{}", String::from_utf8_lossy(name));
                pending.push((format!("{path}/"), id));
                paths.insert(path, id);
            }
        }
        paths
    }

    /// Makes everything durable, regardless of active faults.
    pub fn sync_all(&mut self) {
        self.started_syncs.push(StartedSync {
            inode: None,
            time: self.now,
            commits_journal: true,
        });
        self.finish_syncs(self.now);
    }

    /// Discards the directories' undo records for changes that the journal has committed.
    fn discard_durable_undo(&mut self) {
        let durable_up_to = self.durable_horizon();
        for id in std::mem::take(&mut self.dirty_dirs) {
            let Ok(dir) = self.directory(id) else {
                continue;
            };
            let released = dir.discard_durable_undo(&durable_up_to);
            if dir.is_dirty(&durable_up_to) {
                self.dirty_dirs.insert(id);
            }
            self.release_inodes(released);
        }
    }

    /// Returns `true` if a power loss now would lose any change.
    pub fn is_dirty(&self) -> bool {
        let durable_up_to = self.durable_horizon();
        let is_dirty = |node: &Inode| match &node.kind {
            InodeKind::File(file) => file.is_dirty(&durable_up_to),
            InodeKind::Directory(dir) => dir.is_dirty(&durable_up_to),
            _ => false,
        };
        self.inodes.values().filter(|node| node.is_reachable()).any(is_dirty)
    }

    /// Switches the power on or off without discarding data. All changes fail while the power is off.
    pub fn set_power(&mut self, is_on: bool) {
        self.is_off = !is_on;
        self.power_failure.set(false);
    }

    /// Returns the flag that is set when the power fails during an operation, before that operation returns. The next
    /// [`SimFileSystem::lose_power`] or [`SimFileSystem::set_power`] clears it.
    pub fn power_failure(&self) -> &PowerFailure {
        &self.power_failure
    }

    /// Simulates a power loss and then restores the power, even if the power was already off. Only durable data
    /// remains, and all open files are closed. If torn writes are enabled, `seed` selects which unsynced data also
    /// survives.
    pub fn lose_power(&mut self, seed: u64) -> LostChanges {
        let torn_seed = self.faults.torn.then_some(seed);
        let durable_up_to = if self.faults.torn && self.crash_model == CrashModel::Ext4 {
            self.durable_horizon().with_torn_journal(seed, self.now)
        } else {
            self.durable_horizon()
        };

        let old_paths = self.paths();
        let (lost_data, lost_dir_entries) = self.revert_inodes(&durable_up_to, torn_seed);

        self.rebuild_link_counts();
        self.started_syncs.clear();
        self.set_power(true);
        self.counter.reset_write_position();
        self.journal_committed = self.now;

        LostChanges {
            writes: lost_data.values().map(|data| data.changes).sum(),
            dir_entries: lost_dir_entries,
            descriptions: describe_losses(lost_data, &old_paths, &self.paths()),
        }
    }

    /// Reverts each reachable inode to what survives a power loss, and clears its reference counts. Returns the data
    /// that files have lost, and the number of lost changes to directory entries.
    fn revert_inodes(
        &mut self,
        durable_up_to: &DurableHorizon,
        torn_seed: Option<u64>,
    ) -> (BTreeMap<InodeId, LostData>, u64) {
        let mut lost_dir_entries = 0;
        let mut lost_data = BTreeMap::new();
        for (id, node) in &mut self.inodes {
            if !node.is_reachable() {
                continue;
            }
            match &mut node.kind {
                InodeKind::File(file) => {
                    let file_seed = torn_seed.map(|seed| keyed_random(seed, *id));
                    let data = file.lose_power(durable_up_to, file_seed);
                    if data.changes > 0 {
                        lost_data.insert(*id, data);
                    }
                }
                InodeKind::Directory(dir) => lost_dir_entries += dir.lose_power(durable_up_to, torn_seed),
                _ => {}
            }

            // No open file or unsynced change remains. The caller counts the links again.
            node.link_count = 0;
            node.subdir_count = 0;
            node.undo_count = 0;
            node.lookup_count = 0;
        }
        (lost_data, lost_dir_entries)
    }

    /// Erases all files and directories, including durable ones. A mounted disk must be remounted afterwards.
    pub fn wipe(&mut self) {
        if let Some(root) = self.inodes.get_mut(&ROOT_INODE) {
            root.kind = InodeKind::Directory(SimDirectory::new(ROOT_INODE));
            root.subdir_count = 0;
        }
        self.rebuild_link_counts();
    }

    /// Walks the tree from the root, like fsck: recounts the links and removes unreachable inodes.
    fn rebuild_link_counts(&mut self) {
        self.linked_inode(ROOT_INODE).link_count = 1;

        let mut visited = BTreeSet::new();
        visited.insert(ROOT_INODE);
        let mut pending = vec![ROOT_INODE];
        while let Some(parent) = pending.pop() {
            let Ok(dir) = self.directory(parent) else {
                continue;
            };
            let names: Vec<_> = dir.entries().map(|(name, id)| (name.clone(), id)).collect();
            for (name, id) in names {
                let is_first_link = visited.insert(id);
                let node = self.linked_inode(id);
                match &mut node.kind {
                    InodeKind::Directory(subdir) if is_first_link => {
                        subdir.parent = parent;
                        node.link_count += 1;
                        self.linked_inode(parent).subdir_count += 1;
                        pending.push(id);
                    }
                    // A moved directory may now have two entries. Keep the first one found.
                    InodeKind::Directory(_) => {
                        let parent_dir = self.directory(parent).expect("its entries were just listed");
                        parent_dir.remove_duplicate(&name);
                    }
                    _ => node.link_count += 1,
                }
            }
        }

        self.inodes.retain(|id, _| visited.contains(id));
        self.dirty_dirs.clear();
        self.pages = self.inodes.values().map(Inode::page_count).sum();
    }
}
