//! Finds out whether power losses can affect the application's storage.
//!
//! The first append of a cluster shows where the log is: it must be flushed, so it syncs a file in `Disk::dir`, unless the
//! log is in `Disk::keep`. Other writes to real files are allowed, as for debug output, but a sync of one is not.

use crate::disk::DiskUse;
use schism_interpose::file_calls::{FileCall, descriptor_link, observe_file_calls};
use schism_sim::disk::data_dir::is_simulated;
use schism_sim::host::Host;
use std::cell::{Cell, OnceCell};
use std::path::PathBuf;
use std::rc::Rc;
use tokio::runtime::{self, Handle};

const LOG_NOT_SYNCED: &str = "an append to the log synced no file in `Disk::dir`; keep a log in files there, and one in \
    memory in `Disk::keep`";

/// The last descriptor of the standard streams, which may be redirected to files.
const STDERR: i32 = 2;

/// What a run has shown of the place of the storage.
#[derive(Default)]
pub(crate) struct Durability {
    is_observing: Cell<bool>,
    /// The runtime of the node that is making the first append. It also runs the tasks that flush in the background.
    appending_runtime: Cell<Option<runtime::Id>>,
    /// The first real file that was written during that append.
    appended_file: OnceCell<PathBuf>,
    /// The first real file that holds the log, or that was synced.
    real_file: OnceCell<PathBuf>,
    is_untested: Cell<bool>,
}

impl Durability {
    /// Starts to observe the calls of storage that runs on this thread.
    pub(crate) fn observe_thread(self: &Rc<Self>) {
        if self.is_observing.replace(true) {
            return;
        }

        // Each run has its own process, so nothing accumulates.
        let durability = self.clone();
        observe_file_calls(Box::leak(Box::new(move |call, descriptor| {
            durability.add_call(call, descriptor)
        })));
    }

    fn add_call(&self, call: FileCall, descriptor: i32) {
        let record = match call {
            FileCall::Sync => &self.real_file,
            FileCall::Write if self.is_appending() => &self.appended_file,
            FileCall::Write => return,
        };
        if let Some(path) = find_real_file(descriptor) {
            record.get_or_init(|| path);
        }
    }

    fn is_appending(&self) -> bool {
        let Some(appending) = self.appending_runtime.get() else {
            return false;
        };
        Handle::try_current().is_ok_and(|current| current.id() == appending)
    }

    /// Observes `first_append` on `host`. It returns whether it has appended and flushed the first entry.
    pub(crate) async fn observe_first_append<E>(
        &self,
        host: &Host,
        disk_use: DiskUse,
        first_append: impl Future<Output = Result<bool, E>>,
    ) -> Result<bool, E> {
        let earlier_syncs = count_syncs(host);
        self.appending_runtime.set(Some(Handle::current().id()));
        let result = first_append.await;
        self.appending_runtime.set(None);

        if matches!(result, Ok(true)) && count_syncs(host) == earlier_syncs {
            if let Some(path) = self.appended_file.get() {
                self.real_file.get_or_init(|| path.clone());
            }
            self.is_untested.set(!disk_use.keeps_values);
        }
        result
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

/// Returns the path of `descriptor` if it is a regular file outside the simulated disks.
fn find_real_file(descriptor: i32) -> Option<PathBuf> {
    if descriptor <= STDERR {
        return None;
    }

    let link = descriptor_link(descriptor);
    let path = link.read_link().ok()?;
    // A careful store also syncs the parent of its directory, which is real.
    let is_real_file = !is_simulated(&path) && link.is_file();
    is_real_file.then_some(path)
}

#[cfg(target_os = "linux")]
fn count_syncs(host: &Host) -> u64 {
    host.data_dir_sync_count()
}

#[cfg(not(target_os = "linux"))]
fn count_syncs(_: &Host) -> u64 {
    0
}
