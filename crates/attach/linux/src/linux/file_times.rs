//! Replaces the parts of a file's status that differ between runs.

use super::process::Credentials;
use nix::libc::{S_IFDIR, S_IFMT};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

/// A `struct stat`, and the indices of its words. Each time is followed by its nanoseconds.
pub(super) type Stat = [u64; 18];
const DEVICE: usize = 0;
const INODE: usize = 1;
const LINKS: usize = 2;
/// The upper half of this word is the user.
const MODE: usize = 3;
const GROUP: usize = 4;
const BLOCK_SIZE: usize = 7;
const ACCESSED: usize = 9;
const MODIFIED: usize = 11;
const CHANGED: usize = 13;

/// Returns the status of a pipe or socket with this file type.
pub(super) fn special_file(mode: u32, inode: u64) -> Stat {
    let mut stat = Stat::default();
    stat[INODE] = inode;
    stat[LINKS] = 1;
    stat[MODE] = mode.into();
    stat[BLOCK_SIZE] = 4096;
    stat
}

/// The simulated times of the files that the kernel stamps with the real clock: those in the sandbox's memory and in
/// `/proc`. The simulated disk keeps its own times.
pub(super) struct FileTimes {
    /// The device number of the sandbox's memory.
    device: u64,
    /// The device number of the simulated disk, if it is mounted.
    disk_device: Cell<Option<u64>>,
    /// The real time at which the sandbox was created, in seconds and nanoseconds.
    real_start: [u64; 2],
    /// The time of directories and of files that no program has written, since the Unix epoch.
    initial: Duration,
    /// The times of the other files, by inode number.
    modified: RefCell<BTreeMap<u64, Duration>>,
    /// The numbers under which programs have seen other devices, by real number.
    devices: RefCell<BTreeMap<u64, u64>>,
}

impl FileTimes {
    /// Creates the table from the metadata of the sandbox's writable directory.
    pub(super) fn new(root: &Metadata, initial: Duration) -> FileTimes {
        FileTimes {
            device: root.dev(),
            disk_device: Cell::default(),
            real_start: [root.atime() as u64, root.atime_nsec() as u64],
            initial,
            modified: RefCell::default(),
            devices: RefCell::default(),
        }
    }

    pub(super) fn is_in_memory(&self, file: &Metadata) -> bool {
        file.dev() == self.device
    }

    pub(super) fn set_modified(&self, inode: u64, since_epoch: Duration) {
        self.modified.borrow_mut().insert(inode, since_epoch);
    }

    /// Records a new mount of the simulated disk.
    pub(super) fn set_disk_device(&self, device: u64) {
        self.disk_device.set(Some(device));
    }

    /// Makes a status the same in every run. The times of access and of the last change become that of modification.
    /// If `owner` is set, writable files appear to belong to its effective user and group.
    pub(super) fn normalize(&self, stat: &mut Stat, owner: Option<Credentials>) {
        let is_writable = stat[DEVICE] == self.device || Some(stat[DEVICE]) == self.disk_device.get();
        let mode = stat[MODE] as u32;
        if is_writable && let Some(owner) = owner {
            // The user ID is the upper half of the word that holds the mode.
            stat[MODE] = (u64::from(owner.user.effective) << 32) | u64::from(mode);
            stat[GROUP] = owner.group.effective.into();
        }

        let modified = if self.has_unstable_time(stat) {
            let since_epoch = self.last_write(stat).unwrap_or(self.initial);
            [since_epoch.as_secs(), since_epoch.subsec_nanos().into()]
        } else {
            Self::modification_time(stat)
        };
        for field in [ACCESSED, MODIFIED, CHANGED] {
            stat[field..field + modified.len()].copy_from_slice(&modified);
        }

        stat[DEVICE] = self.stable_device_number(stat[DEVICE]);
    }

    /// Returns the seconds and nanoseconds of a file's modification time.
    fn modification_time(stat: &Stat) -> [u64; 2] {
        [stat[MODIFIED], stat[MODIFIED + 1]]
    }

    /// Returns `true` if the modification time that the kernel reports can differ between runs.
    fn has_unstable_time(&self, stat: &Stat) -> bool {
        if Some(stat[DEVICE]) == self.disk_device.get() {
            return false;
        }

        // Any new file changes the time of a directory of the machine, and Python then lists the directory again at the
        // next import.
        let is_directory = stat[MODE] as u32 & S_IFMT == S_IFDIR;
        stat[DEVICE] == self.device || is_directory || Self::modification_time(stat) >= self.real_start
    }

    /// Returns the time at which a program last wrote a file in the sandbox's memory.
    fn last_write(&self, stat: &Stat) -> Option<Duration> {
        if stat[DEVICE] != self.device {
            return None;
        }
        self.modified.borrow().get(&stat[INODE]).copied()
    }

    /// Returns the number under which programs see a device. The kernel assigns new numbers to each sandbox, and the
    /// number of the machine's file systems varies.
    fn stable_device_number(&self, device: u64) -> u64 {
        if device == self.device {
            return 1;
        }
        if Some(device) == self.disk_device.get() {
            return 2;
        }

        let mut devices = self.devices.borrow_mut();
        let next = 3 + devices.len() as u64;
        *devices.entry(device).or_insert(next)
    }
}
