//! The places in which a store on the simulator's thread can keep its log.

use crate::flushers::{last_state, recover, to_line};
use crate::store::{Flush, PersistentState, Store};
use schism_openraft::Disk;
use schism_sim::host::{SimStateAccess, current_host};
use schism_trace::HostId;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// The variable that selects the [`LogPlace`] of an ignored test.
pub(crate) const PLACE_VAR: &str = "INJECTED_LOG_PLACE";
/// The variable with a directory on the real disk.
pub(crate) const REAL_DIR_VAR: &str = "INJECTED_REAL_DIR";

type MemoryLog = Arc<Mutex<PersistentState>>;

/// The logs of [`LogPlace::Static`], by their host and the number of its earlier disks.
static LOGS: Mutex<BTreeMap<(HostId, u32), MemoryLog>> = Mutex::new(BTreeMap::new());

/// A place of the log.
#[derive(Debug, Clone, Copy, strum::Display, strum::EnumString)]
pub(crate) enum LogPlace {
    /// In `Disk::dir`.
    Dir,
    /// In `Disk::dir`, without any sync of an append.
    DirWithoutSync,
    /// In a real directory whose path is in `Disk::keep`, without any sync.
    RealDisk,
    /// In a real directory, without any sync or any use of the `Disk`.
    OnlyRealDisk,
    /// In `Disk::keep`, but the store also syncs a real file.
    MemoryAndRealFile,
    /// In `Disk::keep`. The store also has real files for debug output and as scratch space.
    MemoryAndScratchFiles,
    /// In a static.
    Static,
}

impl LogPlace {
    pub(crate) fn from_env() -> Option<LogPlace> {
        Some(std::env::var(PLACE_VAR).ok()?.parse().unwrap())
    }

    pub(crate) fn open(self, disk: &Disk) -> io::Result<Store> {
        match self {
            LogPlace::Dir => {
                let (state, file) = recover(disk.dir())?;
                Ok(append_to(file, state, File::sync_data))
            }
            LogPlace::DirWithoutSync => {
                let (state, file) = recover(disk.dir())?;
                Ok(append_to(file, state, |_| Ok(())))
            }
            LogPlace::RealDisk => open_without_sync(disk.keep("dir", create_real_dir)),
            LogPlace::OnlyRealDisk => open_without_sync(create_real_dir()),
            LogPlace::MemoryAndRealFile => {
                File::create(create_real_dir().join("snapshot"))?.sync_all()?;
                Ok(Store::open(disk.keep("store", Default::default), None))
            }
            LogPlace::MemoryAndScratchFiles => {
                let dir = disk.keep("dir", create_real_dir);
                let mut debug_output = File::options().append(true).create(true).open(dir.join("debug"))?;
                debug_output.write_all(b"started")?;
                fs::write(dir.join("scratch"), "text")?;
                fs::read(dir.join("scratch"))?;
                Ok(Store::open(disk.keep("store", Default::default), None))
            }
            LogPlace::Static => Ok(Store::open(static_log(), None)),
        }
    }
}

fn create_real_dir() -> PathBuf {
    let parent = std::env::var(REAL_DIR_VAR).unwrap();
    tempfile::tempdir_in(parent).unwrap().keep()
}

/// Returns a store that appends its state to `file` at each flush, and then calls `sync`.
fn append_to(file: File, state: PersistentState, sync: fn(&File) -> io::Result<()>) -> Store {
    let flusher = move |flush: Flush| {
        let line = to_line(&flush.buffer.lock().unwrap());
        let result = (&file).write_all(&line).and_then(|()| sync(&file));
        (flush.callback)(result);
    };
    Store::new(state, Arc::new(flusher), None)
}

fn open_without_sync(dir: PathBuf) -> io::Result<Store> {
    let path = dir.join("state");
    let state = last_state(&fs::read(&path).unwrap_or_default());
    let file = File::options().append(true).create(true).open(path)?;
    Ok(append_to(file, state, |_| Ok(())))
}

fn static_log() -> MemoryLog {
    let host = current_host();
    // Any other host opens several stores, for the reference.
    if !host.sim_state().is_node(host.id()) {
        return MemoryLog::default();
    }

    let key = (host.id(), host.disk_wipe_count());
    LOGS.lock().unwrap().entry(key).or_default().clone()
}
