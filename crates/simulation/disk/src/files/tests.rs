//! Tests of the file system against a reference model that logs every operation and derives the surviving state from
//! that log.

use super::file_system::{EntryKind, FileAttributes, InodeId, ROOT_INODE, RenameMode, SimFileSystem};
use super::sync_and_power_loss::LostChanges;
use crate::crash_model::CrashModel;
use crate::faults::{DiskFaults, PowerLossPoint};
use crate::time::DiskTime;
use nix::errno::Errno;
use nix::libc::{S_IFDIR, S_IFREG};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const SECTOR: usize = 512;
/// The seed of a power loss matters only if writes are torn.
const ANY_SEED: u64 = 0;

const FILE: FileAttributes = FileAttributes {
    mode: S_IFREG | 0o644,
    user: 0,
    group: 0,
    device: 0,
    accessed: DiskTime::ZERO,
    modified: DiskTime::ZERO,
    changed: DiskTime::ZERO,
};

/// The path of a directory entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct EntryPath {
    /// 0 for the root, or 1 for its only subdirectory.
    dir: usize,
    name: [u8; 1],
}

impl EntryPath {
    fn new(dir: usize, letter: u8) -> EntryPath {
        EntryPath {
            dir,
            name: [b'a' + letter],
        }
    }
}

#[derive(Debug, Clone)]
enum Step {
    Create(EntryPath),
    Write(EntryPath, u64, Vec<u8>),
    SetLength(EntryPath, u64),
    Clear(EntryPath, u64, u64),
    Rename(EntryPath, EntryPath),
    Link(EntryPath, EntryPath),
    Remove(EntryPath),
    SyncFile(EntryPath),
    SyncDir(usize),
    Wait(u64),
    PowerLoss,
}

/// Generates sequences of operations on three names in each of two directories.
fn steps() -> impl Strategy<Value = Vec<Step>> {
    let path = || (0..2usize, 0..3u8).prop_map(|(dir, letter)| EntryPath::new(dir, letter));
    // Offsets and lengths near sector and page boundaries.
    let offset = || prop_oneof![0..40u64, 500..530u64, 4080..4110u64, 8180..8200u64];
    let bytes = prop_oneof![
        prop::collection::vec(1..=255u8, 0..30),
        (1..=255u8, 500..9000usize).prop_map(|(byte, length)| vec![byte; length])
    ];

    let step = prop_oneof![
        4 => path().prop_map(Step::Create),
        8 => (path(), offset(), bytes).prop_map(|(path, offset, bytes)| Step::Write(path, offset, bytes)),
        2 => (path(), offset()).prop_map(|(path, length)| Step::SetLength(path, length)),
        1 => (path(), offset(), offset()).prop_map(|(path, offset, length)| Step::Clear(path, offset, offset + length)),
        3 => (path(), path()).prop_map(|(from, to)| Step::Rename(from, to)),
        1 => (path(), path()).prop_map(|(from, to)| Step::Link(from, to)),
        2 => path().prop_map(Step::Remove),
        3 => path().prop_map(Step::SyncFile),
        2 => (0..2usize).prop_map(Step::SyncDir),
        1 => (1..40u64).prop_map(Step::Wait),
        2 => Just(Step::PowerLoss),
    ];
    prop::collection::vec(step, 0..60)
}

/// The state of the reference model that a query refers to.
#[derive(Clone, Copy, PartialEq)]
enum View {
    Current,
    AfterPowerLoss,
}

/// The reference model: the state at the last power loss, plus a timestamped log of every operation since.
#[derive(Default)]
struct ReferenceFs {
    crash_model: CrashModel,
    now: DiskTime,
    committed: DiskTime,
    names: BTreeMap<EntryPath, InodeId>,
    contents: BTreeMap<InodeId, Vec<u8>>,
    entry_changes: Vec<(DiskTime, EntryPath, Option<InodeId>)>,
    content_changes: Vec<(DiskTime, InodeId, Step)>,
    synced: Vec<(DiskTime, InodeId)>,
    synced_dirs: Vec<(DiskTime, usize)>,
    /// The files that a rename has put in the place of another, each with the time of that rename.
    replacements: Vec<(DiskTime, InodeId)>,
    touched: BTreeMap<InodeId, DiskTime>,
}

impl ReferenceFs {
    fn new(crash_model: CrashModel) -> ReferenceFs {
        ReferenceFs {
            crash_model,
            now: DiskTime::of_operation(10),
            committed: DiskTime::of_operation(1),
            ..ReferenceFs::default()
        }
    }

    fn apply(bytes: &mut Vec<u8>, step: &Step) {
        match step {
            Step::Write(_, _, new) if new.is_empty() => {}
            Step::Write(_, at, new) => {
                let end = *at as usize + new.len();
                bytes.resize(bytes.len().max(end), 0);
                bytes[*at as usize..end].copy_from_slice(new);
            }
            Step::SetLength(_, to) => bytes.resize(*to as usize, 0),
            Step::Clear(_, at, end) => {
                let length = bytes.len();
                bytes[(*at as usize).min(length)..(*end as usize).min(length)].fill(0);
            }
            _ => unreachable!("no other step modifies a file's contents"),
        }
    }

    fn names(&self, view: View) -> BTreeMap<EntryPath, InodeId> {
        let journal = self.journal();
        let mut names = self.names.clone();
        for (at, path, to) in &self.entry_changes {
            let survives = match self.crash_model {
                CrashModel::Ext4 => *at <= journal,
                CrashModel::Posix => self.synced_dirs.iter().any(|(when, dir)| when > at && *dir == path.dir),
            };
            if survives || view == View::Current {
                match to {
                    Some(id) => names.insert(*path, *id),
                    None => names.remove(path),
                };
            }
        }
        names
    }

    fn journal(&self) -> DiskTime {
        self.committed.max(self.now - Duration::from_secs(5))
    }

    /// Returns the contents of a file, by replaying those of its changes that are part of `view`.
    fn content(&self, id: InodeId, view: View) -> Vec<u8> {
        let mut bytes = self.contents.get(&id).cloned().unwrap_or_default();
        for (changed_at, _, step) in self.content_changes.iter().filter(|(_, file, _)| *file == id) {
            if self.is_durable(id, step, *changed_at) || view == View::Current {
                ReferenceFs::apply(&mut bytes, step);
            }
        }
        bytes
    }

    /// Returns `true` if the change that `step` made to the contents of a file survives a power loss.
    fn is_durable(&self, id: InodeId, step: &Step, changed_at: DiskTime) -> bool {
        let is_synced = self
            .synced
            .iter()
            .any(|(synced_at, file)| *file == id && *synced_at > changed_at);
        if self.crash_model != CrashModel::Ext4 {
            return is_synced;
        }

        let journalled_until = self.journal();
        let writeback_delay = Duration::from_secs(30);
        let is_written_back = changed_at <= self.now - writeback_delay;
        // The journal covers every kind of change except written data.
        let is_journalled = !matches!(step, Step::Write(..)) && changed_at <= journalled_until;
        // A file that replaces another is written before the rename is journalled.
        let is_flushed_by_rename = self
            .replacements
            .iter()
            .any(|(renamed_at, file)| *file == id && changed_at < *renamed_at && *renamed_at <= journalled_until);

        is_synced || is_written_back || is_journalled || is_flushed_by_rename
    }

    fn lose_power(&mut self) {
        let names = self.names(View::AfterPowerLoss);
        let contents = names
            .values()
            .map(|id| (*id, self.content(*id, View::AfterPowerLoss)))
            .collect();
        *self = ReferenceFs {
            now: self.now,
            committed: self.now,
            names,
            contents,
            ..ReferenceFs::new(self.crash_model)
        };
    }

    fn touch(&mut self, id: InodeId) {
        self.touched.insert(id, self.now);
    }
}

/// The file system under test and the reference model, driven in lockstep.
struct Lockstep {
    files: SimFileSystem,
    reference: ReferenceFs,
    dirs: [InodeId; 2],
}

fn read_all(files: &mut SimFileSystem, id: InodeId) -> Vec<u8> {
    let mut bytes = Vec::new();
    files
        .read(id, 0, u64::MAX, &mut bytes)
        .expect("the entry should be a file");
    bytes
}

impl Lockstep {
    fn new(crash_model: CrashModel) -> Lockstep {
        let mut files = SimFileSystem::new(crash_model, 1 << 30);
        let meta = FileAttributes {
            mode: S_IFDIR | 0o755,
            ..FILE
        };
        let inner = files
            .create(ROOT_INODE, b"inner", meta, None)
            .expect("the disk should be empty");
        files.sync_all();
        Lockstep {
            files,
            reference: ReferenceFs::new(crash_model),
            dirs: [ROOT_INODE, inner],
        }
    }

    /// Renames an entry in the file system and, if that succeeds, in the reference model.
    fn rename(&mut self, from: EntryPath, to: EntryPath) -> Result<(), Errno> {
        self.files.rename(
            (self.dirs[from.dir], &from.name),
            (self.dirs[to.dir], &to.name),
            RenameMode::Replace,
        )?;

        let names = self.reference.names(View::Current);
        let id = names[&from];
        let replaced = names.get(&to);
        if replaced == Some(&id) {
            return Ok(());
        }

        if let Some(replaced) = replaced {
            self.reference.replacements.push((self.reference.now, id));
            self.reference.touch(*replaced);
        }
        self.record_unlink(from, id);
        self.record_link(to, id);
        Ok(())
    }

    fn lookup(&mut self, path: EntryPath) -> Result<InodeId, Errno> {
        self.files.lookup(self.dirs[path.dir], &path.name)
    }

    fn record_link(&mut self, path: EntryPath, id: InodeId) {
        self.reference.entry_changes.push((self.reference.now, path, Some(id)));
        self.reference.touch(self.dirs[path.dir]);
        self.reference.touch(id);
    }

    fn record_unlink(&mut self, path: EntryPath, id: InodeId) {
        self.reference.entry_changes.push((self.reference.now, path, None));
        self.reference.touch(self.dirs[path.dir]);
        self.reference.touch(id);
    }

    fn change_content(&mut self, path: EntryPath, step: &Step) -> Result<(), Errno> {
        let id = self.lookup(path)?;
        match step {
            Step::Write(_, at, bytes) => self.files.write(id, *at, bytes)?,
            Step::SetLength(_, to) => self.files.set_length(id, *to)?,
            Step::Clear(_, at, end) => self.files.zero_range(id, *at..*end, 0)?,
            _ => {}
        }

        self.reference
            .content_changes
            .push((self.reference.now, id, step.clone()));
        self.reference.touch(id);
        Ok(())
    }

    fn commit(&mut self, id: InodeId) {
        if self
            .reference
            .touched
            .get(&id)
            .is_some_and(|at| *at > self.reference.committed)
        {
            self.reference.committed = self.reference.now;
        }
    }

    /// Applies a step to both implementations.
    fn step(&mut self, step: &Step) -> Result<(), Errno> {
        let now = match step {
            Step::Wait(seconds) => self.reference.now + Duration::from_secs(*seconds),
            _ => self.reference.now.next(),
        };
        self.reference.now = now;
        self.files.set_time(now);

        match step {
            Step::Create(path) => {
                let id = self.files.create(self.dirs[path.dir], &path.name, FILE, None)?;
                self.record_link(*path, id);
            }
            Step::Write(path, ..) | Step::SetLength(path, _) | Step::Clear(path, ..) => {
                self.change_content(*path, step)?
            }
            Step::Rename(from, to) => self.rename(*from, *to)?,
            Step::Link(from, to) => {
                let id = self.lookup(*from)?;
                self.files.link(id, self.dirs[to.dir], &to.name)?;
                self.record_link(*to, id);
            }
            Step::Remove(path) => {
                let id = self.lookup(*path)?;
                self.files.remove(self.dirs[path.dir], &path.name, EntryKind::File)?;
                self.record_unlink(*path, id);
            }
            Step::SyncFile(path) => {
                let id = self.lookup(*path)?;
                self.files.sync(id)?;
                self.reference.synced.push((now, id));
                self.commit(id);
            }
            Step::SyncDir(dir) => {
                self.files.sync(self.dirs[*dir])?;
                self.reference.synced_dirs.push((now, *dir));
                self.commit(self.dirs[*dir]);
            }
            Step::Wait(_) => {}
            Step::PowerLoss => {
                self.files.lose_power(ANY_SEED);
                self.reference.lose_power();
            }
        }
        Ok(())
    }

    fn actual_contents(&mut self) -> BTreeMap<EntryPath, Vec<u8>> {
        let mut contents = BTreeMap::new();
        for dir in 0..2 {
            for letter in 0..3 {
                let path = EntryPath::new(dir, letter);
                if let Ok(id) = self.lookup(path) {
                    contents.insert(path, read_all(&mut self.files, id));
                }
            }
        }
        contents
    }

    fn expected_contents(&self) -> BTreeMap<EntryPath, Vec<u8>> {
        let names = self.reference.names(View::Current);
        names
            .into_iter()
            .map(|(path, id)| (path, self.reference.content(id, View::Current)))
            .collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn visible_and_durable_state_match_reference_model(steps in steps(), is_ext4: bool) {
        let mut pair = Lockstep::new(if is_ext4 { CrashModel::Ext4 } else { CrashModel::Posix });
        for step in steps {
            // An invalid step changes nothing.
            let _ = pair.step(&step);
            prop_assert_eq!(pair.actual_contents(), pair.expected_contents(), "after {:?}", step);
        }

        pair.files.sync_all();
        let ids: Vec<InodeId> = pair.files.inodes.keys().copied().collect();
        let stats = ids.into_iter().map(|id| pair.files.stat(id).unwrap());
        let pages: u64 = stats.filter(|stat| stat.meta.mode & S_IFDIR == 0).map(|stat| stat.pages).sum();
        prop_assert_eq!(pair.files.pages, pages);
    }

    /// After a torn write, each sector holds a version that existed at some time since the last sync.
    #[test]
    fn torn_sector_holds_a_previous_version(
        synced_writes in 0..4usize, writes in prop::collection::vec((0..8u64, 1..5u64), 1..12), seed: u64, is_ext4: bool
    ) {
        let mut files = SimFileSystem::new(if is_ext4 { CrashModel::Ext4 } else { CrashModel::Posix }, GIB);
        files.set_faults(DiskFaults { torn: true, ..DiskFaults::default() });
        let id = files.create(ROOT_INODE, b"f", FILE, None).unwrap();

        // The contents at the last sync, and after each later write. Each write has its own non-zero byte.
        let mut versions = vec![Vec::new()];
        for (number, (first_sector, sector_count)) in writes.iter().enumerate() {
            let bytes = vec![number as u8 + 1; *sector_count as usize * SECTOR];
            files.advance_time();
            files.write(id, first_sector * SECTOR as u64, &bytes).unwrap();
            if number < synced_writes {
                files.sync_all();
                versions.clear();
            }
            versions.push(read_all(&mut files, id));
        }

        files.sync_directories();
        files.lose_power(seed);
        let surviving = read_all(&mut files, id);

        let synced_length = versions[0].len();
        let latest_length = versions.last().unwrap().len();
        prop_assert!((synced_length..=latest_length).contains(&surviving.len()));

        // POSIX does not define the contents of a torn append.
        let defined_length = if is_ext4 { surviving.len() } else { synced_length };
        let beyond_end = [0; SECTOR];
        for (number, sector) in surviving[..defined_length].chunks(SECTOR).enumerate() {
            let has_sector = |version: &Vec<u8>| version.chunks(SECTOR).nth(number).unwrap_or(&beyond_end) == sector;
            prop_assert!(versions.iter().any(has_sector), "sector {number}");
        }
    }
}

#[test]
fn torn_power_loss_keeps_any_subset_of_sectors() {
    let mut outcomes = BTreeMap::new();
    for seed in 0..200 {
        let mut files = SimFileSystem::new(CrashModel::Ext4, GIB);
        files.set_faults(DiskFaults {
            torn: true,
            power_loss_at: Some(PowerLossPoint {
                fault_id: 1,
                nth: 2,
                from_seek: false,
            }),
            ..DiskFaults::default()
        });
        let id = files.create(ROOT_INODE, b"f", FILE, None).unwrap();
        files.write(id, 0, &[0; 2 * SECTOR]).unwrap();
        files.sync_all();

        // Power is lost during this write, the second operation: `create` and `sync_all` are not counted.
        assert_eq!(files.write(id, 0, &[1; 2 * SECTOR]), Err(Errno::EIO));
        assert!(files.power_failure().is_set());
        assert_eq!(files.write(id, 0, b"late"), Err(Errno::EIO));

        files.lose_power(seed);
        let bytes = read_all(&mut files, id);
        let first_sector = bytes[0];
        let second_sector = bytes[2 * SECTOR - 1];
        *outcomes.entry((first_sector, second_sector)).or_insert(0) += 1;
    }

    // Each of the two sectors is old or new, and all four combinations are common.
    assert_eq!(outcomes.len(), 4, "{outcomes:?}");
    assert!(outcomes.values().all(|count| *count > 20), "{outcomes:?}");
}

#[test]
fn deleted_file_has_no_effect_whether_or_not_the_kernel_has_forgotten_it() {
    for forgotten_references in [1, 0] {
        let mut files = SimFileSystem::new(CrashModel::Ext4, 1 << 20);
        let id = files.create(ROOT_INODE, b"f", FILE, None).unwrap();
        files.retain_inode(id);
        files.write(id, 0, &[1; 1 << 20]).unwrap();

        files.remove(ROOT_INODE, b"f", EntryKind::File).unwrap();
        files.sync(ROOT_INODE).unwrap();
        files.forget_inode(id, forgotten_references);

        assert_eq!(files.total_and_free_pages(), (256, 256));
        assert!(!files.is_dirty());
        assert_eq!(files.lose_power(0), LostChanges::default());
    }
}

#[test]
fn ext4_replace_by_rename_never_leaves_an_empty_file() {
    // Replaces `f` without a sync, cuts the power after `wait`, and returns what `f` then contains.
    let replace = |crash_model: CrashModel, wait: Duration| {
        let mut files = SimFileSystem::new(crash_model, GIB);
        let old = files.create(ROOT_INODE, b"f", FILE, None).unwrap();
        files.write(old, 0, b"old").unwrap();
        files.sync_all();

        let new = files.create(ROOT_INODE, b"f.new", FILE, None).unwrap();
        files.write(new, 0, b"new").unwrap();
        files.advance_time();
        files
            .rename((ROOT_INODE, b"f.new"), (ROOT_INODE, b"f"), RenameMode::Replace)
            .unwrap();

        files.set_time(DiskTime::after_epoch(wait));
        files.lose_power(ANY_SEED);
        let id = files.lookup(ROOT_INODE, b"f").unwrap();
        read_all(&mut files, id)
    };

    // ext4 commits its journal after five seconds. POSIX promises nothing without a sync.
    let before_commit = Duration::from_secs(1);
    let after_commit = Duration::from_secs(6);
    assert_eq!(replace(CrashModel::Ext4, before_commit), b"old");
    assert_eq!(replace(CrashModel::Ext4, after_commit), b"new");
    assert_eq!(replace(CrashModel::Posix, after_commit), b"old");
}

/// Asserts how writes and syncs of the one-page file `id` fare under each fault. Only its first byte changes.
fn assert_faults_fail_three_writes_and_a_sync(files: &mut SimFileSystem, id: InodeId) {
    let fault_id = 3;
    let second_operation = 2;
    files.set_faults(DiskFaults {
        fails_at: vec![(fault_id, second_operation)],
        ..DiskFaults::default()
    });
    assert_eq!(files.write(id, 0, b"x"), Ok(()));
    assert_eq!(files.write(id, 0, b"x"), Err(Errno::EIO));
    assert_eq!(files.write(id, 0, b"x"), Ok(()));

    // On a full disk, a file can be overwritten but not extended.
    files.set_faults(DiskFaults {
        full: true,
        ..DiskFaults::default()
    });
    assert_eq!(files.write(id, 0, b"x"), Ok(()));
    assert_eq!(files.write(id, 4096, b"x"), Err(Errno::ENOSPC));

    files.set_faults(DiskFaults {
        fails: true,
        ..DiskFaults::default()
    });
    assert_eq!(files.write(id, 0, b"x"), Err(Errno::EIO));
    assert_eq!(files.sync_data(id), Err(Errno::EIO));
}

/// Asserts that a corrupted read flips one bit. The one-page file `id` consists of `fill` after its first byte.
fn assert_corrupted_read_flips_one_bit(files: &mut SimFileSystem, id: InodeId, fill: u8) {
    files.set_faults(DiskFaults {
        corrupt_ppm: 1_000_000,
        ..DiskFaults::default()
    });
    let mut bytes = Vec::new();
    files.read(id, 1, 4095, &mut bytes).unwrap();
    let flipped_bits: u32 = bytes.iter().map(|byte| (byte ^ fill).count_ones()).sum();
    assert_eq!(flipped_bits, 1);
}

#[test]
fn disk_faults_affect_file_operations() {
    const FILL: u8 = 7;

    let mut files = SimFileSystem::new(CrashModel::Ext4, MIB);
    let id = files.create(ROOT_INODE, b"f", FILE, None).unwrap();
    files.write(id, 0, &[FILL; 4096]).unwrap();

    assert_faults_fail_three_writes_and_a_sync(&mut files, id);

    files.set_faults(DiskFaults {
        loses_syncs: true,
        ..DiskFaults::default()
    });
    assert_eq!(files.sync(id), Ok(()));

    assert_corrupted_read_flips_one_bit(&mut files, id, FILL);

    let failures = files.counts().failures;
    assert_eq!(failures, 5, "every failed or corrupted operation should be counted");

    files.set_faults(DiskFaults::default());
    // The failed sync has lost the only page. The length and the name are also lost, because the second sync was dropped.
    let descriptions = [
        "`f` lost bytes 0..4096 (length 0 instead of 4096)",
        "the creation of `f` was lost",
    ];
    let descriptions = descriptions.map(String::from).into();
    assert_eq!(
        files.lose_power(ANY_SEED),
        LostChanges {
            writes: 2,
            dir_entries: 1,
            descriptions
        }
    );
    assert_eq!(files.lookup(ROOT_INODE, b"f"), Err(Errno::ENOENT));

    assert_holds_one_mib_and_reuses_space(&mut files);
}

fn assert_holds_one_mib_and_reuses_space(files: &mut SimFileSystem) {
    let id = files.create(ROOT_INODE, b"g", FILE, None).unwrap();
    for page in 0..256 {
        files
            .write(id, page * 4096, &[1; 4096])
            .expect("the disk should hold one megabyte");
    }
    assert!(files.write(id, 256 * 4096, &[1; 4096]).is_err());

    files.remove(ROOT_INODE, b"g", EntryKind::File).unwrap();
    let id = files.create(ROOT_INODE, b"h", FILE, None).unwrap();
    files.write(id, 0, b"there is room again").unwrap();
}

#[test]
fn started_sync_is_undone_by_a_power_loss_but_not_by_a_later_failure() {
    for later_sync_fails in [false, true] {
        let mut files = SimFileSystem::new(CrashModel::Ext4, 1 << 20);
        let id = files.create(ROOT_INODE, b"f", FILE, None).unwrap();
        files.write(id, 0, b"x").unwrap();
        files.defer_syncs(true);
        files.sync(id).unwrap();

        files.set_faults(DiskFaults {
            fails: later_sync_fails,
            ..DiskFaults::default()
        });
        assert_eq!(files.sync(id).is_err(), later_sync_fails);

        files.lose_power(0);
        assert_eq!(files.export().any(|(_, bytes)| bytes == b"x"), later_sync_fails);
    }
}

#[test]
fn description_of_a_power_loss_is_bounded() {
    let mut files = SimFileSystem::new(CrashModel::Posix, MIB);
    let id = files.create(ROOT_INODE, b"a", FILE, None).unwrap();
    files.create(ROOT_INODE, b"b", FILE, None).unwrap();
    files.create(ROOT_INODE, b"c", FILE, None).unwrap();
    files.set_length(id, 99).unwrap();
    files.sync_all();

    // Nothing below is synced. The writes at 0, 1 and 2 merge, which leaves six ranges, of which four are listed.
    for offset in [50, 2, 0, 1, 10, 20, 30, 40] {
        files.write(id, offset, b"xx").unwrap();
    }
    files
        .rename((ROOT_INODE, b"b"), (ROOT_INODE, b"c"), RenameMode::Replace)
        .unwrap();
    for name in b'd'..=b'z' {
        files.link(id, ROOT_INODE, &[name]).unwrap();
    }

    // There are 26 losses: the data of `a`, two names in the rename, and 23 links. Ten are listed.
    let lines = files.lose_power(ANY_SEED).descriptions;
    assert_eq!(lines[0], "`a` lost bytes 0..4, 10..12, 20..22, 30..32 and 2 more");
    assert_eq!(
        lines[1..3],
        ["the removal of `b` was lost", "the replacement of `c` was lost"]
    );
    assert_eq!(lines[10..], ["and 16 more"]);
}
