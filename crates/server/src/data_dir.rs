//! The directory in which a node keeps its data.
//!
//! | file | content |
//! |---|---|
//! | `lock` | Nothing. The process that uses the directory holds a lock on it, which ends with the process. |
//! | `identity.json` | The [`Identity`] of the node. It is named `identity.pending` until the journal has been created. |
//! | `journal` | The state of the store. |

use crate::error::Error;
use crate::machine::Machine;
use crate::store::System;
use schism_kv::host::NodeNumber;
use schism_kv::storage::journal::OpenError;
use schism_kv::storage::{Disk, DurableState, Storage};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

pub(crate) const IDENTITY_FILE: &str = "identity.json";
const PENDING_IDENTITY_FILE: &str = "identity.pending";
pub(crate) const JOURNAL_FILE: &str = "journal";

/// The node to which a directory belongs, and as which a process presents itself to its peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub(crate) system: System,
    pub(crate) cluster: String,
    pub(crate) node: NodeNumber,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} of the {} cluster `{}`",
            self.node,
            self.system,
            self.cluster.escape_debug()
        )
    }
}

/// A directory that no other process uses.
pub(crate) struct DataDir {
    path: PathBuf,
}

impl DataDir {
    /// Creates the directory if necessary, and locks it until the process ends.
    pub(crate) fn lock(path: &Path) -> Result<DataDir, Error> {
        let failed = |error| Error::DataDir(format!("cannot use the directory {}: {error}", path.display()));
        create_durably(path).map_err(failed)?;
        let lock = open_or_create(&path.join("lock")).map_err(failed)?;

        match lock.try_lock() {
            Ok(()) => {
                // The thread for the disk may go on writing after everything else has been dropped.
                std::mem::forget(lock);
                Ok(DataDir { path: path.to_owned() })
            }
            Err(TryLockError::WouldBlock) => Err(Error::DataDir(format!(
                "another process is using {}; stop it, or choose another --dir",
                path.display()
            ))),
            Err(TryLockError::Error(error)) => Err(failed(error)),
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Returns the content of the JSON file `name`, or `None` if there is no such file.
    pub(crate) fn read_json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Error> {
        let content = match fs::read(self.path(name)) {
            Ok(content) => content,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(self.error(name, error)),
        };

        serde_json::from_slice(&content)
            .map_err(|error| self.error(name, format!("{error}; restore the file, or use an empty directory")))
    }

    /// Replaces the JSON file `name`. After a power loss, it has either its old or its new content.
    pub(crate) fn write_json(&self, name: &str, content: &impl Serialize) -> Result<(), Error> {
        let write = || {
            let temporary = format!("{name}.new");
            let mut file = File::create(self.path(&temporary))?;
            writeln!(file, "{}", serde_json::to_string_pretty(content)?)?;
            file.sync_all()?;
            self.rename(&temporary, name)
        };
        write().map_err(|error| self.error(name, error))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))?;
        sync_directory(&self.path)
    }

    /// Opens the journal of the node `identity`. At the first start, creates it with the `initial` state.
    pub(crate) fn open_storage<S: DurableState>(
        &self,
        machine: Machine,
        identity: &Identity,
        slack_bytes: u64,
        initial: impl FnOnce() -> S,
    ) -> Result<Storage<Machine, S>, Error> {
        let is_first_start = !self.path(IDENTITY_FILE).exists();
        let journal_error = |error: &dyn fmt::Display| self.error(JOURNAL_FILE, error);

        // The store would take an empty file for a new disk.
        if !is_first_start && !has_header(&self.path(JOURNAL_FILE)).map_err(|error| journal_error(&error))? {
            return Err(journal_error(&OpenError::corrupt("the header of the journal")));
        }

        if is_first_start {
            // A first start that was interrupted may be repeated, but a journal of unknown origin must not be adopted.
            if self.path(JOURNAL_FILE).exists() && !self.path(PENDING_IDENTITY_FILE).exists() {
                return Err(self.error(IDENTITY_FILE, "it is missing; restore it, or use an empty directory"));
            }
            self.write_json(PENDING_IDENTITY_FILE, identity)?;
        }

        let file = open_or_create(&self.path(JOURNAL_FILE)).map_err(|error| journal_error(&error))?;
        let storage =
            Storage::open(machine, FileDisk(file), slack_bytes, initial).map_err(|error| journal_error(&error))?;

        if is_first_start {
            sync_directory(&self.path).map_err(|error| journal_error(&error))?;
            self.rename(PENDING_IDENTITY_FILE, IDENTITY_FILE)
                .map_err(|error| self.error(IDENTITY_FILE, error))?;
        }
        Ok(storage)
    }

    /// Returns the error for a `problem` with the file `name`.
    pub(crate) fn error(&self, name: &str, problem: impl fmt::Display) -> Error {
        Error::DataDir(format!("{}: {problem}", self.path(name).display()))
    }
}

/// Returns whether the file at `path` exists, and starts with anything but zeros.
fn has_header(path: &Path) -> io::Result<bool> {
    let mut start = Vec::new();
    if path.exists() {
        File::open(path)?.take(16).read_to_end(&mut start)?;
    }
    Ok(start.iter().any(|byte| *byte != 0))
}

fn open_or_create(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)
}

/// Creates a directory and its missing parents, so that they survive a power loss.
fn create_durably(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing = path.ancestors().take_while(|directory| !directory.exists()).count();
    fs::create_dir_all(&path)?;

    for parent in path.ancestors().skip(1).take(missing) {
        sync_directory(parent)?;
    }
    Ok(())
}

/// Makes the names in a directory durable. Windows has no such call.
fn sync_directory(path: &Path) -> io::Result<()> {
    if cfg!(unix) {
        File::open(path)?.sync_all()?;
    }
    Ok(())
}

/// A file as the disk of a store.
struct FileDisk(File);

impl Disk for FileDisk {
    fn length(&mut self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn grow(&mut self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn read(&mut self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.0.seek(SeekFrom::Start(offset))?;
        self.0.read_exact(bytes)
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.seek(SeekFrom::Start(offset))?;
        self.0.write_all(bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync_data()
    }
}
