//! The places in which a store on the simulator's thread can keep its log.

use crate::flushers::{recover, to_line};
use crate::store::{Flush, PersistentState, Store};
use schism_openraft::Disk;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// The variable that selects the [`LogPlace`] of an ignored test.
pub(crate) const PLACE_VAR: &str = "INJECTED_LOG_PLACE";
/// The variable with a directory on the real disk.
pub(crate) const REAL_DIR_VAR: &str = "INJECTED_REAL_DIR";

/// The logs of [`LogPlace::Static`].
static LOGS: Mutex<Vec<Arc<Mutex<PersistentState>>>> = Mutex::new(Vec::new());

/// A place of the log.
#[derive(Debug, Clone, Copy, strum::Display, strum::EnumString)]
pub(crate) enum LogPlace {
    /// In `Disk::dir`, which the store makes durable only with `syncfs`.
    DirWithSyncfs,
    /// In `Disk::dir`, without any sync of an append.
    DirWithoutSync,
    /// In a real directory whose path is in `Disk::keep`, without any sync.
    RealDisk,
    /// In `Disk::keep`, but the store also syncs a real file.
    MemoryAndRealFile,
    /// In a static, under a number that is in `Disk::dir`.
    Static,
}

impl LogPlace {
    pub(crate) fn from_env() -> Option<LogPlace> {
        Some(std::env::var(PLACE_VAR).ok()?.parse().unwrap())
    }

    pub(crate) fn open(self, disk: &Disk) -> io::Result<Store> {
        match self {
            LogPlace::DirWithSyncfs => {
                let (state, file) = recover(disk.dir())?;
                // rustix makes this call without libc.
                Ok(append_to(file, state, |file| Ok(rustix::fs::syncfs(file)?)))
            }
            LogPlace::DirWithoutSync => {
                let (state, file) = recover(disk.dir())?;
                Ok(append_to(file, state, |_| Ok(())))
            }
            LogPlace::RealDisk => {
                let file = File::create(disk.keep("dir", create_real_dir).join("state"))?;
                Ok(append_to(file, PersistentState::default(), |_| Ok(())))
            }
            LogPlace::MemoryAndRealFile => {
                File::create(create_real_dir().join("snapshot"))?.sync_all()?;
                Ok(Store::open(disk.keep("store", Default::default), None))
            }
            LogPlace::Static => {
                let number = log_number(disk)?;
                Ok(Store::open(LOGS.lock().unwrap()[number].clone(), None))
            }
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

/// Returns the position in [`LOGS`] that belongs to `disk`.
fn log_number(disk: &Disk) -> io::Result<usize> {
    let link = disk.dir().join("number");
    if !link.is_symlink() {
        let mut logs = LOGS.lock().unwrap();
        std::os::unix::fs::symlink(logs.len().to_string(), &link)?;
        logs.push(Arc::default());
    }
    File::open(disk.dir())?.sync_all()?;
    Ok(fs::read_link(link)?.to_str().unwrap().parse().unwrap())
}
