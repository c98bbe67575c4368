//! The folder as a file system in memory (`schism_files`), which the kernel mounts for the process of this run only.
//!
//! A node's thread waits in each of its system calls for the thread that serves the disk, so that everything happens in the node's
//! order. That thread knows no simulation: before each step of the node it is told the time and what is wrong with the disk, and
//! after the step it is asked what happened.
//!
//! A dead process's destructors find that nothing can be written any more. The next process has another mount, so that whatever is
//! left of the dead one never reaches its files again, and the kernel remembers nothing but what a real one would read anew.

use super::{ASIDE, Found};
use crate::host::fabric::Fabric;
use crate::host::namespaces::IN_A_CONTAINER;
use crate::host::{Host, lock, machine};
use schism_files::faults::Faults;
use schism_files::mount::{Disk, User};
use schism_files::promise::Promise;
use schism_trace::rng;
use schism_trace::{HostId, What};
use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

/// Memory for the files of a node.
const BYTES: u64 = 4 << 30;

thread_local! {
    /// Where the hosts of this thread's run have their folders, if they may have some, and what is to be said of them.
    static PLACE: RefCell<(Option<PathBuf>, Found)> = RefCell::default();
    /// Whether hosts have run since it was last looked whether other threads are at work.
    static STIRRED: Cell<bool> = const { Cell::new(false) };
}

/// A run begins on this thread. `folders`: where its hosts have theirs. This process may mount there.
pub fn begin(folders: Option<PathBuf>) {
    PLACE.set((folders, Found::default()));
}

/// What there is to say of the folders of this thread's run.
pub fn found() -> Found {
    PLACE.with_borrow(|(_, found)| found.clone())
}

/// The folder of a host. It outlives the host's processes.
pub(crate) struct Folder {
    host: HostId,
    fabric: Arc<Fabric>,
    path: OnceLock<PathBuf>,
    used: Mutex<Option<Used>>,
}

/// A folder that somebody has asked for.
struct Used {
    disk: Disk,
    /// Whether the process that uses it is dead, and no other has started.
    is_dead: bool,
    /// What was known after the last step: how often something was synced, how many changes that made durable, and how often a
    /// fault struck.
    known: [u64; 3],
}

impl Used {
    fn counts(&self) -> [u64; 3] {
        let files = self.disk.files();
        let (syncs, failures) = files.counts();
        [syncs, files.synced(), failures]
    }
}

impl Folder {
    /// Nobody has asked for it yet.
    pub(crate) fn new(host: HostId, fabric: Arc<Fabric>) -> Folder {
        Folder { host, fabric, path: OnceLock::new(), used: Mutex::default() }
    }

    /// What is wrong with its disk now.
    fn faults(&self) -> Faults {
        self.fabric.with_active(|active| {
            let state = active.disk(self.host);
            Faults {
                sync_takes: Duration::from_nanos(state.extra_ns),
                fails: state.fails,
                full: state.full,
                loses_syncs: state.loses_syncs,
                corrupt_ppm: state.corrupt_ppm,
                fails_at: active.disk_errors(self.host).collect(),
                power_at: state.power_at,
                torn: state.torn,
            }
        })
    }

    /// Tells the disk the time and what is wrong with it.
    fn tell(&self, disk: &Disk, now: Duration) {
        let mut files = disk.files();
        files.at((machine::date() + now).as_nanos() as u64);
        files.set_faults(self.faults());
    }

    fn mount(&self) -> Result<PathBuf, String> {
        let Some(folders) = PLACE.with_borrow(|(folders, _)| folders.clone()) else { return Err(ASIDE.into()) };
        let path = folders.join(self.fabric.name(self.host));
        let disk = std::fs::create_dir_all(&path)
            .and_then(|()| machine::aside(|| Disk::new(&path, Promise::default(), BYTES, User::this_thread())))
            .map_err(|error| refused(&error))?;
        self.tell(&disk, Duration::from_nanos(self.fabric.recorder().now_ns()));
        *lock(&self.used) = Some(Used { disk, is_dead: false, known: [0; 3] });
        // This step may start threads as well.
        STIRRED.set(true);
        Ok(path)
    }

    /// A step of its host begins.
    pub(crate) fn begin_step(&self, now: Duration) {
        if let Some(used) = &*lock(&self.used) {
            STIRRED.set(true);
            self.tell(&used.disk, now);
        }
    }

    /// Records what happened in the step that has ended. Returns how much longer its system calls took than no time, and the fault
    /// that took its power at one of them, if one did.
    pub(crate) fn end_step(&self) -> (Duration, Option<u32>) {
        let mut used = lock(&self.used);
        let Some(used) = used.as_mut().filter(|used| !used.is_dead) else { return (Duration::ZERO, None) };
        if machine::threads() > 0 {
            // Once for all hosts: it takes its time.
            used.disk.settle(STIRRED.replace(false));
        }
        let now = used.counts();
        let [syncs, synced, failures] = [0, 1, 2].map(|at| now[at] - used.known[at]);
        used.known = now;
        if syncs > 0 {
            self.fabric.recorder().record(self.host, What::Sync { writes: synced as u32 });
        }
        if failures > 0 {
            self.fabric.disk_failed(self.host);
        }
        let others = used.disk.other_threads();
        if !others.is_empty() {
            PLACE.with_borrow_mut(|(_, found)| {
                found.threads.extend(others);
                found.threads.sort();
                found.threads.dedup();
            });
        }
        let files = used.disk.files();
        let struck = files.is_off().then(|| self.faults().power_at.map(|at| at.whose)).flatten();
        (files.sync_takes() * syncs as u32, struck)
    }

    /// Whether a power loss would take something.
    pub(crate) fn is_dirty(&self) -> bool {
        lock(&self.used).as_ref().is_some_and(|used| used.disk.files().is_dirty())
    }

    /// The power goes. Returns how many changes that takes.
    pub(crate) fn power_off(&self) -> u32 {
        let mut used = lock(&self.used);
        let Some(used) = &mut *used else { return 0 };
        used.is_dead = true;
        let now_ns = self.fabric.recorder().now_ns();
        self.tell(&used.disk, Duration::from_nanos(now_ns));
        let mut files = used.disk.files();
        let lost = files.lose_power(rng::hash(self.fabric.seed(), &[0x6669_6c65, u64::from(self.host.0), now_ns]));
        files.set_power(false);
        (lost.writes + lost.names) as u32
    }

    /// The process has died. The kernel has what it wrote.
    pub(crate) fn detach(&self) {
        if let Some(used) = lock(&self.used).as_mut().filter(|used| !used.is_dead) {
            used.is_dead = true;
            used.disk.flush();
            used.disk.files().set_power(false);
        }
    }

    /// Another process starts.
    pub(crate) fn power_on(&self) {
        let mut used = lock(&self.used);
        let Some(used) = used.as_mut().filter(|used| used.is_dead) else { return };
        used.is_dead = false;
        used.disk.unmount();
        used.disk.files().set_power(true);
        if let Err(error) = machine::aside(|| used.disk.power_on()) {
            missing(refused(&error));
        }
        used.known = used.counts();
    }
}

/// What to say when nothing can be mounted.
fn refused(error: &io::Error) -> String {
    format!(
        "host.folder() mounts a file system, which this machine refuses ({error}): without /dev/fuse try \
         `sudo modprobe fuse`; {IN_A_CONTAINER}"
    )
}

/// The run is worth nothing: no node has what it asked for.
fn missing(why: String) {
    PLACE.with_borrow_mut(|(_, found)| found.missing = Some(found.missing.take().unwrap_or(why)));
}

impl Host {
    /// This host's own folder, for `std::fs` and every database that works with files. It outlives the host's processes, as a disk
    /// does: a kill leaves what was written, and a power loss takes what was not synced, as ext4 with its defaults does. All faults
    /// of disks act on it; a slow one delays what the node does after its next `await`.
    ///
    /// Work in it on the node's own thread. What others do there is not decided by the seed.
    ///
    /// # Panics
    /// If this machine cannot mount it. The test then fails with the reason.
    pub fn folder(&self) -> &Path {
        let folder = &self.disk_device().folder;
        if let Some(path) = folder.path.get() {
            return path;
        }
        match folder.mount() {
            Ok(path) => folder.path.get_or_init(|| path),
            Err(why) => {
                missing(why.clone());
                panic!("{why}")
            }
        }
    }
}
