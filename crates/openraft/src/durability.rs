//! Finds out whether power losses can affect the application's storage.
//!
//! The first append of a cluster shows where the log is: it must be flushed, so it syncs a file in `Disk::dir`, unless the
//! log is in `Disk::keep`. A node may write to real files, as for debug output or scratch space. Such a file is storage if
//! the node syncs it, reads it after a restart, or keeps it mapped.

use crate::disk::DiskUse;
use schism_interpose::file_calls::{FileCall, descriptor_link, observe_file_calls};
use schism_sim::disk::data_dir::is_simulated;
use schism_sim::host::{Host, try_current_host};
use schism_trace::HostId;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::path::{Path, PathBuf};
use std::rc::Rc;

const LOG_NOT_SYNCED: &str = "an append to the log synced no file in `Disk::dir`; keep a log in files there, and one in \
    memory in `Disk::keep`";

/// The last descriptor of the standard streams, which may be redirected to files.
const STDERR: i32 = 2;

/// The device and the inode of a file, which it keeps if it is renamed.
type FileId = (u64, u64);

/// The last write to a real file.
struct LastWrite {
    path: PathBuf,
    host: HostId,
    /// Whether the process that made it has ended.
    is_from_earlier_process: bool,
}

/// What a run has shown of the place of the storage.
#[derive(Default)]
pub(crate) struct Durability {
    /// The real files that were mapped before the first node started.
    earlier_mappings: OnceCell<Vec<PathBuf>>,
    last_writes: RefCell<BTreeMap<FileId, LastWrite>>,
    /// The first real file that has turned out to be storage.
    real_file: OnceCell<PathBuf>,
    is_untested: Cell<bool>,
}

impl Durability {
    /// Observes the calls of a new process of `host`, whose storage runs on this thread.
    pub(crate) fn observe_process(self: &Rc<Self>, host: HostId) {
        for write in self.last_writes.borrow_mut().values_mut() {
            write.is_from_earlier_process |= write.host == host;
        }
        if self.earlier_mappings.get().is_some() {
            return;
        }
        self.earlier_mappings.get_or_init(list_mapped_real_files);

        // Each run has its own process, so nothing accumulates.
        let durability = self.clone();
        observe_file_calls(Box::leak(Box::new(move |call, descriptor| {
            durability.add_call(call, descriptor)
        })));
    }

    fn add_call(&self, call: FileCall, descriptor: i32) {
        let mut last_writes = self.last_writes.borrow_mut();
        if call == FileCall::Read && last_writes.is_empty() {
            return;
        }
        let Some(host) = try_current_host().map(|host| host.id()) else {
            return;
        };
        let Some((path, id)) = find_real_file(descriptor) else {
            return;
        };

        let is_storage = match call {
            FileCall::Write => {
                let write = LastWrite {
                    path,
                    host,
                    is_from_earlier_process: false,
                };
                last_writes.insert(id, write);
                return;
            }
            FileCall::Read => last_writes
                .get(&id)
                .is_some_and(|write| write.host == host && write.is_from_earlier_process),
            FileCall::Sync => true,
        };
        if is_storage {
            self.real_file.get_or_init(|| path);
        }
    }

    /// Observes `first_append` on `host`. It returns whether it has appended and flushed the first entry.
    pub(crate) async fn observe_first_append<E>(
        &self,
        host: &Host,
        disk_use: DiskUse,
        first_append: impl Future<Output = Result<bool, E>>,
    ) -> Result<bool, E> {
        let earlier_syncs = count_syncs(host);
        let result = first_append.await;
        if !matches!(result, Ok(true)) {
            return result;
        }

        if let Some(path) = self.find_new_mapping() {
            self.real_file.get_or_init(|| path);
        }
        if count_syncs(host) == earlier_syncs && !disk_use.keeps_values {
            self.is_untested.set(true);

            // If the log is in a real file, the next run would find it, and fail for the wrong reason.
            let last_writes = self.last_writes.borrow();
            let paths = last_writes.values().map(|write| &write.path);
            if let Some(path) = paths.min() {
                self.real_file.get_or_init(|| path.clone());
            }
        }
        result
    }

    /// Returns a real file that the storage has mapped. It can then read and write that without any call.
    fn find_new_mapping(&self) -> Option<PathBuf> {
        let earlier = self.earlier_mappings.get()?;
        list_mapped_real_files()
            .into_iter()
            .find(|path| !earlier.contains(path))
    }

    /// Returns the error for storage on the real disk. Its files outlive the run, so not even a violation can be trusted.
    pub(crate) fn describe_real_file(&self) -> Option<String> {
        let path = self.real_file.get()?.display();
        Some(format!(
            "the storage uses {path} on the real disk, which no power loss affects; keep its files in `Disk::dir`"
        ))
    }

    /// Returns the reason why power losses may not reach the log. A log that only omits its sync looks the same, so the
    /// run continues, and may yet find a lost entry.
    pub(crate) fn describe_untested(&self) -> Option<&'static str> {
        self.is_untested.get().then_some(LOG_NOT_SYNCED)
    }
}

/// Returns the path and the ID of `descriptor` if it is a regular file outside the simulated disks.
fn find_real_file(descriptor: i32) -> Option<(PathBuf, FileId)> {
    if descriptor <= STDERR {
        return None;
    }

    let link = descriptor_link(descriptor);
    let path = link.read_link().ok().filter(|path| !is_simulated(path))?;
    // A careful store also syncs the parent of its directory, which is real. The path of a deleted file, or of shared memory
    // such as the simulator's, leads nowhere.
    let metadata = path.metadata().ok().filter(Metadata::is_file)?;
    Some((path, file_id(&metadata)))
}

fn list_mapped_real_files() -> Vec<PathBuf> {
    let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
    // Shared memory and deleted files have names too, but no later process can open them.
    let is_real_file = |path: &&Path| !is_simulated(path) && path.is_file();
    writable_files(&maps).filter(is_real_file).map(Path::to_owned).collect()
}

/// Returns the files that the mappings in the text of `/proc/self/maps` can change.
fn writable_files(maps: &str) -> impl Iterator<Item = &Path> {
    maps.lines().filter_map(|line| {
        let (fields, path) = line.split_at(line.find('/')?);
        fields.contains(" rw-s ").then_some(Path::new(path))
    })
}

#[cfg(unix)]
fn file_id(metadata: &Metadata) -> FileId {
    use std::os::unix::fs::MetadataExt;
    (metadata.dev(), metadata.ino())
}

#[cfg(not(unix))]
fn file_id(_: &Metadata) -> FileId {
    (0, 0)
}

#[cfg(target_os = "linux")]
fn count_syncs(host: &Host) -> u64 {
    host.data_dir_sync_count()
}

#[cfg(not(target_os = "linux"))]
fn count_syncs(_: &Host) -> u64 {
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shared_and_writable_mapping_changes_its_file() {
        let maps = "7f00-7f01 rw-p 00000000 08:01 11   /usr/lib/libc.so.6\n\
                    7f01-7f02 r--s 00000000 08:01 12   /srv/dictionary\n\
                    7f02-7f03 rw-s 00000000 08:01 13   /tmp/my store/log\n\
                    7f03-7f04 rw-p 00000000 00:00 0    [stack]";
        let files: Vec<&Path> = writable_files(maps).collect();
        assert_eq!(files, [Path::new("/tmp/my store/log")]);
    }
}
