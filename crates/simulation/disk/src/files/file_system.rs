//! The file system as processes see it: files, directories and links, independent of any kernel.
//!
//! Every operation takes place at the time last passed to [`SimFileSystem::set_time`]. Durability is handled in
//! the module `sync_and_power_loss`.

pub use super::sim_directory::{FileName, InodeId, SimDirectory};
use super::sync_and_power_loss::PowerFailure;
use crate::crash_model::{CrashModel, DurableHorizon};
use crate::faults::{DiskFaults, DiskOperationCounter, IoOutcome};
use crate::keyed_random::{keyed_random, scale_below};
use crate::sim_file::SimFile;
use crate::sparse_content::PAGE_SIZE;
use crate::time::DiskTime;
use nix::errno::Errno;
use nix::libc::{S_IFDIR, S_IFLNK, S_IFMT, S_IFREG, S_ISGID};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The inode number of the root directory.
pub const ROOT_INODE: InodeId = 1;
/// The maximum length of a file name, in bytes.
pub const MAX_NAME_LEN: usize = 255;
/// The maximum length of a file, in bytes.
const MAX_FILE_LEN: u64 = i64::MAX as u64;
/// The key of the random choice whether a read is corrupted: "bits" in ASCII.
const CORRUPTION_KEY: u64 = 0x6269_7473;

/// An in-memory file system that tracks durability and injects disk faults.
pub struct SimFileSystem {
    pub(super) crash_model: CrashModel,
    pub(super) inodes: BTreeMap<InodeId, Inode>,
    pub(super) next_inode: InodeId,
    /// The timestamp of the last operation. Every change has a unique timestamp, except that the two directory changes
    /// made by a rename share one.
    pub(super) now: DiskTime,
    /// The time up to which the journal has been committed.
    pub(super) journal_committed: DiskTime,
    /// The syncs that have started and not finished, oldest first.
    pub(super) started_syncs: Vec<StartedSync>,
    /// See [`SimFileSystem::defer_syncs`].
    pub(super) defers_syncs: bool,
    /// The directories that may have entries that are not durable.
    pub(super) dirty_dirs: BTreeSet<InodeId>,
    /// The number of pages in memory, including those of deleted files that the kernel still references.
    pub(super) pages: u64,
    pub(super) max_pages: u64,
    pub(super) faults: DiskFaults,
    pub(super) counter: DiskOperationCounter,
    reads: u64,
    pub(super) counts: DiskCounts,
    pub(super) is_off: bool,
    pub(super) power_failure: PowerFailure,
}

/// The numbers of syncs and failures of a file system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskCounts {
    /// The syncs that have started.
    pub syncs: u64,
    /// The file changes that syncs have made durable.
    pub synced_changes: u64,
    /// The injected failures, including corrupted reads.
    pub failures: u64,
}

/// A sync that will succeed, unless the power fails before it finishes.
pub(super) struct StartedSync {
    /// The file or directory, or `None` for the whole file system.
    pub inode: Option<InodeId>,
    /// The time at which the sync started. It covers no later change.
    pub time: DiskTime,
    pub commits_journal: bool,
}

/// A file, directory, link or special file, independent of its names.
pub(super) struct Inode {
    pub kind: InodeKind,
    pub meta: FileAttributes,
    /// The number of directory entries that refer to the inode.
    pub link_count: u32,
    /// The number of subdirectories.
    pub subdir_count: u32,
    /// The number of unsynced directory changes that would link the inode again if they were undone.
    pub undo_count: u64,
    /// The number of references that the kernel holds. It drops them asynchronously, so nothing that a program can
    /// observe may depend on this number.
    pub lookup_count: u64,
    /// The time of the last change of any kind.
    pub last_change: DiskTime,
}

impl Inode {
    /// Records a change to the attributes or links.
    fn mark_changed(&mut self, now: DiskTime) {
        self.last_change = now;
        self.meta.changed = now;
    }

    /// Records a change to the contents.
    fn mark_modified(&mut self, now: DiskTime) {
        self.mark_changed(now);
        self.meta.modified = now;
    }

    /// Returns `true` if the inode has a name, or could have one after a power loss.
    pub(super) fn is_reachable(&self) -> bool {
        self.link_count > 0 || self.undo_count > 0
    }

    /// Returns the number of pages that count against the capacity of the disk.
    pub(super) fn page_count(&self) -> u64 {
        if let InodeKind::File(file) = &self.kind {
            file.page_count()
        } else {
            0
        }
    }
}

pub(super) enum InodeKind {
    File(SimFile),
    Directory(SimDirectory),
    Symlink(Vec<u8>),
    /// A named pipe, socket or device.
    Special,
}

/// The attributes of an inode, which always survive a power loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FileAttributes {
    /// The file type and permissions, as in `st_mode`.
    pub mode: u32,
    /// The user ID of the owner.
    pub user: u32,
    /// The group ID of the owner.
    pub group: u32,
    /// The device number of a device file.
    pub device: u32,
    /// The access time. It changes only when set explicitly.
    pub accessed: DiskTime,
    /// The time of the last change to the contents.
    pub modified: DiskTime,
    /// The time of the last change to the contents or attributes.
    pub changed: DiskTime,
}

/// The result of `stat(2)`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileStat {
    /// The inode number.
    pub id: InodeId,
    /// The stored attributes.
    pub meta: FileAttributes,
    /// The length in bytes.
    pub length: u64,
    /// The number of pages in use.
    pub pages: u64,
    /// The number of hard links.
    pub links: u32,
}

/// An entry in the listing of a directory.
pub(crate) struct DirEntry {
    pub name: FileName,
    pub id: InodeId,
    /// The file type and permissions, as in `st_mode`.
    pub mode: u32,
}

/// The kind of entry that an operation may remove.
#[derive(Debug, Clone, Copy)]
pub enum EntryKind {
    /// An empty directory.
    Directory,
    /// Anything but a directory.
    File,
}

/// What a rename does with an existing target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RenameMode {
    /// The target is removed.
    Replace,
    /// The target, which must exist, gets the name of the source.
    Exchange,
}

impl SimFileSystem {
    /// Creates an empty file system with a capacity of `bytes`.
    pub fn new(crash_model: CrashModel, bytes: u64) -> SimFileSystem {
        let mut files = SimFileSystem {
            crash_model,
            inodes: BTreeMap::new(),
            next_inode: ROOT_INODE,
            now: DiskTime::ZERO.next(),
            journal_committed: DiskTime::ZERO,
            started_syncs: Vec::new(),
            defers_syncs: false,
            dirty_dirs: BTreeSet::new(),
            pages: 0,
            max_pages: bytes / PAGE_SIZE,
            faults: DiskFaults::default(),
            counter: DiskOperationCounter::default(),
            reads: 0,
            counts: DiskCounts::default(),
            is_off: false,
            power_failure: PowerFailure::default(),
        };

        let meta = FileAttributes {
            mode: S_IFDIR | 0o755,
            ..FileAttributes::default()
        };
        files.add_inode(InodeKind::Directory(SimDirectory::new(ROOT_INODE)), meta);
        files.linked_inode(ROOT_INODE).link_count = 1;
        files
    }

    /// Sets the time of the next operation. The time always advances by at least 1 ns.
    pub fn set_time(&mut self, now: DiskTime) {
        self.now = now.max(self.now.next());
    }

    /// Advances the time just enough to give the next operation its own timestamp.
    pub(crate) fn advance_time(&mut self) {
        self.now = self.now.next();
    }

    /// Returns the time of the last operation.
    pub fn now(&self) -> DiskTime {
        self.now
    }

    /// Returns the totals since the file system was created.
    pub fn counts(&self) -> DiskCounts {
        self.counts
    }

    /// Counts an injected failure and returns `error`.
    pub(super) fn inject_failure(&mut self, error: Errno) -> Errno {
        self.counts.failures += 1;
        error
    }

    /// Returns the total and the free number of pages.
    pub fn total_and_free_pages(&self) -> (u64, u64) {
        let free_pages = if self.faults.full {
            0
        } else {
            self.max_pages.saturating_sub(self.used_pages())
        };
        (self.max_pages, free_pages)
    }

    /// Returns the number of pages of all reachable files.
    fn used_pages(&self) -> u64 {
        self.inodes
            .values()
            .filter(|node| node.is_reachable())
            .map(Inode::page_count)
            .sum()
    }

    fn is_out_of_space(&self) -> bool {
        // The first condition is implied by the second, but is much faster.
        self.pages >= self.max_pages && self.used_pages() >= self.max_pages
    }

    /// Replaces the active faults.
    pub fn set_faults(&mut self, faults: DiskFaults) {
        self.counter.set_faults(&faults.fails_at, faults.power_loss_at);
        self.faults = faults;
    }

    pub(super) fn durable_horizon(&self) -> DurableHorizon {
        self.crash_model.durable_horizon(self.journal_committed, self.now)
    }

    /// Cuts the power during an operation, and returns the error of that operation.
    pub(super) fn power_off(&mut self) -> Errno {
        self.power_failure.set(true);
        self.is_off = true;
        Errno::EIO
    }

    fn add_inode(&mut self, kind: InodeKind, meta: FileAttributes) -> InodeId {
        let id = self.next_inode;
        self.next_inode += 1;

        let now = self.now;
        let meta = FileAttributes {
            accessed: now,
            modified: now,
            changed: now,
            ..meta
        };
        let node = Inode {
            kind,
            meta,
            link_count: 0,
            subdir_count: 0,
            undo_count: 0,
            lookup_count: 0,
            last_change: now,
        };

        self.inodes.insert(id, node);
        id
    }

    pub(super) fn inode(&mut self, id: InodeId) -> Result<&mut Inode, Errno> {
        self.inodes.get_mut(&id).ok_or(Errno::ENOENT)
    }

    /// Returns the root, or an inode that a directory entry refers to.
    pub(super) fn linked_inode(&mut self, id: InodeId) -> &mut Inode {
        self.inode(id).expect("directory entries refer to existing inodes")
    }

    pub(super) fn directory(&mut self, id: InodeId) -> Result<&mut SimDirectory, Errno> {
        match &mut self.inode(id)?.kind {
            InodeKind::Directory(dir) => Ok(dir),
            _ => Err(Errno::ENOTDIR),
        }
    }

    fn file(&mut self, id: InodeId) -> Result<&mut SimFile, Errno> {
        match &mut self.inode(id)?.kind {
            InodeKind::File(file) => Ok(file),
            InodeKind::Directory(_) => Err(Errno::EISDIR),
            _ => Err(Errno::EINVAL),
        }
    }

    /// Returns the status of an inode.
    ///
    /// # Errors
    /// Returns `ENOENT` if the inode does not exist.
    pub fn stat(&mut self, id: InodeId) -> Result<FileStat, Errno> {
        let node = self.inode(id)?;
        let mut stat = FileStat {
            id,
            meta: node.meta,
            length: 0,
            pages: node.page_count(),
            links: node.link_count,
        };

        match &node.kind {
            InodeKind::File(file) => stat.length = file.length(),
            InodeKind::Symlink(to) => stat.length = to.len() as u64,
            InodeKind::Directory(_) => {
                stat.length = PAGE_SIZE;
                stat.pages = 1;
                // The directory's own `.` and the `..` of each subdirectory are links too. A removed one has no `.`.
                let dot_links = node.link_count;
                stat.links = node.link_count + dot_links + node.subdir_count;
            }
            InodeKind::Special => {}
        }
        Ok(stat)
    }

    /// Returns the inode that `name` refers to in a directory.
    ///
    /// # Errors
    /// Returns `ENAMETOOLONG`, `ENOTDIR` or `ENOENT`, as path resolution does.
    pub fn lookup(&mut self, dir: InodeId, name: &[u8]) -> Result<InodeId, Errno> {
        if name.len() > MAX_NAME_LEN {
            return Err(Errno::ENAMETOOLONG);
        }
        self.directory(dir)?.get(name).ok_or(Errno::ENOENT)
    }

    /// Returns the entries of a directory, including `.` and `..`.
    ///
    /// # Errors
    /// Returns an error if the inode does not exist or is not a directory.
    pub(crate) fn read_dir(&mut self, dir: InodeId) -> Result<Vec<DirEntry>, Errno> {
        let directory = self.directory(dir)?;
        let mut names = vec![(b".".to_vec(), dir), (b"..".to_vec(), directory.parent)];
        names.extend(directory.entries().map(|(name, id)| (name.clone(), id)));

        let entries = names.into_iter().map(|(name, id)| {
            let mode = self.inodes.get(&id).map_or(S_IFREG, |node| node.meta.mode);
            DirEntry { name, id, mode }
        });
        Ok(entries.collect())
    }

    /// Creates an inode whose type is given by `meta.mode`. If `link` is set, creates a symbolic link that points to
    /// `link` instead.
    ///
    /// # Errors
    /// Returns the errors of mknod(2), mkdir(2) or symlink(2), including injected ones.
    pub fn create(
        &mut self,
        dir: InodeId,
        name: &[u8],
        mut meta: FileAttributes,
        link: Option<&[u8]>,
    ) -> Result<InodeId, Errno> {
        self.check_can_add(dir, name)?;

        let parent_meta = self.inode(dir)?.meta;
        let kind = match (meta.mode & S_IFMT, link) {
            (_, Some(to)) => {
                meta.mode = S_IFLNK | 0o777;
                InodeKind::Symlink(to.to_vec())
            }
            (S_IFREG, _) => InodeKind::File(SimFile::default()),
            (S_IFDIR, _) => InodeKind::Directory(SimDirectory::new(dir)),
            _ => InodeKind::Special,
        };

        // A set-group-ID directory passes its group on to new entries, and the bit itself to subdirectories.
        if parent_meta.mode & S_ISGID != 0 {
            meta.group = parent_meta.group;
            if matches!(kind, InodeKind::Directory(_)) {
                meta.mode |= S_ISGID;
            }
        }

        let id = self.add_inode(kind, meta);
        self.set_entry(dir, name, Some(id));
        Ok(id)
    }

    /// Checks that `name` can be added to a directory.
    fn check_can_add(&mut self, dir: InodeId, name: &[u8]) -> Result<(), Errno> {
        self.check_writable()?;
        match self.lookup(dir, name) {
            Ok(_) => Err(Errno::EEXIST),
            // Entries cannot be created in a removed directory.
            Err(Errno::ENOENT) if self.inode(dir)?.link_count == 0 => Err(Errno::ENOENT),
            Err(Errno::ENOENT) if self.faults.full => Err(self.inject_failure(Errno::ENOSPC)),
            Err(Errno::ENOENT) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub(super) fn check_writable(&mut self) -> Result<(), Errno> {
        if self.is_off {
            return Err(Errno::EIO);
        }
        if self.faults.fails {
            return Err(self.inject_failure(Errno::EIO));
        }
        Ok(())
    }

    /// Points a directory entry at an inode, or removes the entry.
    fn set_entry(&mut self, dir: InodeId, name: &[u8], to: Option<InodeId>) {
        let now = self.now;
        let journal_time = self.crash_model.metadata_journal_time(now);
        let directory = self.directory(dir).expect("the caller has checked the directory");
        let before = directory.get(name);
        directory.set_entry(name, to, now, journal_time);
        self.dirty_dirs.insert(dir);

        if let Some(id) = before {
            self.count_removed_link(dir, id);
        }
        if let Some(id) = to {
            self.count_added_link(dir, id);
        }
        self.linked_inode(dir).mark_modified(now);
    }

    fn count_removed_link(&mut self, dir: InodeId, id: InodeId) {
        let now = self.now;
        let node = self.linked_inode(id);
        node.link_count -= 1;
        node.undo_count += 1;
        node.mark_changed(now);

        if matches!(node.kind, InodeKind::Directory(_)) {
            self.linked_inode(dir).subdir_count -= 1;
        }
    }

    fn count_added_link(&mut self, dir: InodeId, id: InodeId) {
        let now = self.now;
        let node = self.linked_inode(id);
        node.link_count += 1;
        node.mark_changed(now);

        if let InodeKind::Directory(subdir) = &mut node.kind {
            subdir.parent = dir;
            self.linked_inode(dir).subdir_count += 1;
        }
    }

    /// Creates a hard link.
    ///
    /// # Errors
    /// Returns the errors of link(2), including injected ones.
    pub fn link(&mut self, id: InodeId, dir: InodeId, name: &[u8]) -> Result<(), Errno> {
        self.check_can_add(dir, name)?;
        match self.inode(id)?.kind {
            InodeKind::Directory(_) => Err(Errno::EPERM),
            _ => {
                self.set_entry(dir, name, Some(id));
                Ok(())
            }
        }
    }

    /// Removes a directory entry, like rmdir(2) or unlink(2).
    ///
    /// # Errors
    /// Returns the errors of those system calls, including injected ones.
    pub fn remove(&mut self, dir: InodeId, name: &[u8], kind: EntryKind) -> Result<(), Errno> {
        self.check_writable()?;
        let id = self.lookup(dir, name)?;
        self.check_removable(id, kind)?;

        self.set_entry(dir, name, None);
        Ok(())
    }

    fn check_removable(&mut self, id: InodeId, expected: EntryKind) -> Result<(), Errno> {
        match (&self.inode(id)?.kind, expected) {
            (InodeKind::Directory(dir), EntryKind::Directory) if dir.is_empty() => Ok(()),
            (InodeKind::Directory(_), EntryKind::Directory) => Err(Errno::ENOTEMPTY),
            (InodeKind::Directory(_), EntryKind::File) => Err(Errno::EISDIR),
            (_, EntryKind::Directory) => Err(Errno::ENOTDIR),
            (_, EntryKind::File) => Ok(()),
        }
    }

    /// Renames an entry.
    ///
    /// # Errors
    /// Returns the errors of rename(2), including injected ones.
    pub fn rename(
        &mut self,
        (from_dir, from_name): (InodeId, &[u8]),
        (to_dir, to_name): (InodeId, &[u8]),
        mode: RenameMode,
    ) -> Result<(), Errno> {
        self.check_writable()?;
        let id = self.lookup(from_dir, from_name)?;
        let replaced = self.rename_target(to_dir, to_name, mode)?;
        if replaced == Some(id) {
            return Ok(());
        }

        if mode == RenameMode::Exchange {
            self.set_entry(from_dir, from_name, replaced);
            self.set_entry(to_dir, to_name, Some(id));
            return Ok(());
        }

        if let Some(replaced) = replaced {
            self.prepare_replacement(id, replaced)?;
        }

        self.set_entry(from_dir, from_name, None);
        self.set_entry(to_dir, to_name, Some(id));
        Ok(())
    }

    /// Returns the inode at the destination of a rename, or `None` if the name is free and the rename may create it.
    fn rename_target(&mut self, dir: InodeId, name: &[u8], mode: RenameMode) -> Result<Option<InodeId>, Errno> {
        match self.lookup(dir, name) {
            Ok(target) => Ok(Some(target)),
            // Only an exchange needs an existing target.
            Err(Errno::ENOENT) if mode == RenameMode::Replace => {
                let is_dir_removed = self.inode(dir)?.link_count == 0;
                if is_dir_removed { Err(Errno::ENOENT) } else { Ok(None) }
            }
            Err(error) => Err(error),
        }
    }

    /// Checks that a rename may put `id` in the place of `replaced`, and orders its contents before that rename.
    fn prepare_replacement(&mut self, id: InodeId, replaced: InodeId) -> Result<(), Errno> {
        let kind = match self.inode(id)?.kind {
            InodeKind::Directory(_) => EntryKind::Directory,
            _ => EntryKind::File,
        };
        self.check_removable(replaced, kind)?;

        // ext4 writes the new content before it journals the rename.
        let now = self.now;
        if self.crash_model == CrashModel::Ext4
            && let Ok(file) = self.file(id)
        {
            file.bind_to_journal(now);
        }
        Ok(())
    }

    /// Returns the target of a symbolic link.
    ///
    /// # Errors
    /// Returns an error if the inode does not exist or is not a symbolic link.
    pub fn read_link(&mut self, id: InodeId) -> Result<Vec<u8>, Errno> {
        match &self.inode(id)?.kind {
            InodeKind::Symlink(to) => Ok(to.clone()),
            _ => Err(Errno::EINVAL),
        }
    }

    /// Sets the attributes of an inode.
    ///
    /// # Errors
    /// Returns an error if the inode does not exist, or if the disk is failing or powered off.
    pub fn set_attributes(&mut self, id: InodeId, meta: FileAttributes) -> Result<(), Errno> {
        self.check_writable()?;
        let now = self.now;
        let node = self.inode(id)?;
        node.meta = meta;
        node.last_change = now;
        Ok(())
    }

    /// Appends up to `length` bytes of a file, starting at `offset`, to `out`.
    ///
    /// # Errors
    /// Returns an error if the inode is not a regular file or the disk is failing.
    pub fn read(&mut self, id: InodeId, offset: u64, length: u64, out: &mut Vec<u8>) -> Result<(), Errno> {
        // Reads succeed even without power, because a process that has mapped the file could not handle an error.
        if self.faults.fails {
            return Err(self.inject_failure(Errno::EIO));
        }
        let start = out.len();
        self.file(id)?.read(offset, length, out);
        self.maybe_corrupt(&mut out[start..]);
        Ok(())
    }

    /// Flips a random bit of the data read, with the probability set by the active faults.
    fn maybe_corrupt(&mut self, bytes: &mut [u8]) {
        self.reads += 1;
        if self.faults.corrupt_ppm == 0 || bytes.is_empty() {
            return;
        }

        let random = keyed_random(self.reads, CORRUPTION_KEY);
        if scale_below(random, 1_000_000) < u64::from(self.faults.corrupt_ppm) {
            let bit = scale_below(keyed_random(random, 1), bytes.len() as u64 * 8) as usize;
            bytes[bit / 8] ^= 1 << (bit % 8);
            self.inject_failure(Errno::EIO);
        }
    }

    /// Checks that a file can grow. If the disk is out of space, first reclaims that of unlinked files.
    fn ensure_free_space(&mut self) -> Result<(), Errno> {
        if self.faults.full {
            return Err(self.inject_failure(Errno::ENOSPC));
        }
        if self.is_out_of_space() {
            self.sync_directories();
            if self.is_out_of_space() {
                return Err(Errno::ENOSPC);
            }
        }
        Ok(())
    }

    /// Makes all directory entries durable, which frees the space of unlinked files. A kernel does the same before it
    /// reports a full disk.
    pub(super) fn sync_directories(&mut self) {
        self.journal_committed = self.now;
        for id in std::mem::take(&mut self.dirty_dirs) {
            if let Ok(dir) = self.directory(id) {
                let unlinked = dir.sync();
                self.release_inodes(unlinked);
            }
        }
    }

    /// Applies `change` to a file's contents. `end` is the minimum length of the file after the change. If the change
    /// is a write, `written` is the byte range that it covers.
    fn modify_file(
        &mut self,
        id: InodeId,
        end: u64,
        written: Option<Range<u64>>,
        change: impl FnOnce(&mut SimFile, CrashModel, DiskTime),
    ) -> Result<(), Errno> {
        self.check_writable()?;
        let crash_model = self.crash_model;
        let now = self.now;
        let durable_up_to = self.durable_horizon();

        let file = self.file(id)?;
        let old_pages = file.page_count();
        if end > MAX_FILE_LEN {
            return Err(Errno::EFBIG);
        }
        if end > file.length() {
            self.ensure_free_space()?;
        }

        // A failed operation changes nothing. One during which the power fails is still applied, as an unsynced change.
        let outcome = self.counter.record(written.map(|range| (id, range)));
        if outcome == IoOutcome::Failed {
            return Err(self.inject_failure(Errno::EIO));
        }

        let file = self.file(id)?;
        file.discard_durable_undo(&durable_up_to);
        change(file, crash_model, now);
        let new_pages = file.page_count();
        self.pages = self.pages + new_pages - old_pages;
        self.inode(id)?.mark_modified(now);

        match outcome {
            IoOutcome::PowerLost => Err(self.power_off()),
            _ => Ok(()),
        }
    }

    /// Writes `bytes` to a file at `offset`.
    ///
    /// # Errors
    /// Returns the errors of write(2), including injected ones.
    pub fn write(&mut self, id: InodeId, offset: u64, bytes: &[u8]) -> Result<(), Errno> {
        let end = offset.checked_add(bytes.len() as u64).ok_or(Errno::EFBIG)?;
        self.modify_file(id, end, Some(offset..end), |file, _, now| {
            file.write(offset, bytes, now)
        })
    }

    /// Truncates a file or extends it with zeros.
    ///
    /// # Errors
    /// Returns the errors of ftruncate(2), including injected ones.
    pub fn set_length(&mut self, id: InodeId, length: u64) -> Result<(), Errno> {
        self.modify_file(id, length, None, |file, crash_model, now| {
            file.set_length(length, crash_model, now)
        })
    }

    /// Zeroes a range of a file, and extends the file if it is shorter than `min_length`.
    ///
    /// # Errors
    /// Returns the errors of fallocate(2), including injected ones.
    pub fn zero_range(&mut self, id: InodeId, range: Range<u64>, min_length: u64) -> Result<(), Errno> {
        self.modify_file(id, min_length, None, |file, crash_model, now| {
            file.clear(range.start, range.end, crash_model, now);
            if min_length > file.length() {
                file.set_length(min_length, crash_model, now);
            }
        })
    }

    /// Returns the offset of the first byte of data at or after `from`, like `SEEK_DATA`.
    ///
    /// # Errors
    /// Returns `ENXIO` if there is none, or another error if the inode is not a regular file.
    pub fn seek_data(&mut self, id: InodeId, from: u64) -> Result<u64, Errno> {
        self.file(id)?.next_data(from).ok_or(Errno::ENXIO)
    }

    /// Returns the offset of the first byte of a hole at or after `from`, like `SEEK_HOLE`.
    ///
    /// # Errors
    /// Returns `ENXIO` if there is none, or another error if the inode is not a regular file.
    pub fn seek_hole(&mut self, id: InodeId, from: u64) -> Result<u64, Errno> {
        self.file(id)?.next_hole(from).ok_or(Errno::ENXIO)
    }

    /// Records that a file descriptor was closed.
    pub fn close(&mut self, id: InodeId) {
        let now = self.now;
        if self.crash_model == CrashModel::Ext4
            && let Ok(file) = self.file(id)
            && file.was_emptied
        {
            file.was_emptied = false;
            file.bind_to_journal(now);
        }
    }

    /// Adds a reference of the kernel, which keeps an inode alive even without any links.
    pub fn retain_inode(&mut self, id: InodeId) {
        if let Some(node) = self.inodes.get_mut(&id) {
            node.lookup_count += 1;
        }
    }

    /// Drops `count` references of the kernel, and frees the inode if it is then unused.
    pub fn forget_inode(&mut self, id: InodeId, count: u64) {
        if let Some(node) = self.inodes.get_mut(&id) {
            node.lookup_count = node.lookup_count.saturating_sub(count);
            self.free_if_unused(id);
        }
    }

    /// Records that the removal of a link to each inode has become durable, and frees those that are then unused.
    pub(super) fn release_inodes(&mut self, unlinked: Vec<InodeId>) {
        for id in unlinked {
            if let Some(node) = self.inodes.get_mut(&id) {
                node.undo_count -= 1;
                self.free_if_unused(id);
            }
        }
    }

    /// Frees an inode if it has no links and no references.
    fn free_if_unused(&mut self, id: InodeId) {
        let is_unused = |node: &&Inode| !node.is_reachable() && node.lookup_count == 0;
        let Some(node) = self.inodes.get(&id).filter(is_unused) else {
            return;
        };
        self.pages -= node.page_count();
        self.inodes.remove(&id);
        self.dirty_dirs.remove(&id);
    }
}
