//! The methods of [`Host`] for its data directory.

use super::{Host, try_current_host};
use std::fs::File;
use std::path::Path;

impl Host {
    /// Returns this host's data directory, for use with `std::fs` and file-based databases.
    ///
    /// The directory outlives the host's processes. A crash keeps all writes, and a power loss discards unsynced ones,
    /// as the scenario's `crash_model` says. All disk faults apply. A slow disk delays the node at its next `await`.
    ///
    /// Access from any other thread than the node's ends the run without a verdict, because the seed does not control
    /// that thread. In particular, use `std::fs` instead of `tokio::fs`, which runs each operation on another thread.
    ///
    /// # Panics
    /// Panics if the file system cannot be mounted on this machine. The test then fails with the reason.
    pub fn data_dir(&self) -> &Path {
        self.inner.disk.data_dir.path()
    }

    /// Performs a call of `sync` or `syncfs` for the host whose code is running.
    pub(crate) fn sync_current_file_system(descriptor: Option<i32>) -> Option<bool> {
        try_current_host()?.inner.disk.data_dir.sync_file_system(descriptor)
    }
}

// For the other crates of the workspace.
#[doc(hidden)]
impl Host {
    /// Serves the data directory to external programs, through the FUSE device of a new mount in their namespace.
    pub fn serve_data_dir(&self, device: File) {
        self.inner.disk.data_dir.serve(device);
    }

    /// Calls `install` while the data directory has no faults, and then makes the directory durable.
    pub fn install_in_data_dir<T>(&self, install: impl FnOnce() -> T) -> T {
        self.inner
            .disk
            .data_dir
            .with_disk(|disk| disk.set_faults(Default::default()));
        let result = install();
        self.inner.disk.data_dir.sync();
        result
    }

    /// Returns the number of syncs that have started in the data directory on the simulated disk.
    pub fn data_dir_sync_count(&self) -> u64 {
        let syncs = self.inner.disk.data_dir.with_disk(|disk| disk.status().counts.syncs);
        syncs.unwrap_or(0)
    }

    /// Syncs everything in the data directory, subject to the disk faults. Returns `false` if the sync fails.
    pub fn sync_data_dir(&self) -> bool {
        self.inner
            .disk
            .data_dir
            .with_disk(|disk| disk.sync_file_system())
            .unwrap_or(true)
    }

    /// Calls `start`, which may sync files of the data directory, and returns its result and a function that finishes
    /// those syncs. Only that function makes anything durable, and only the changes from before each sync started.
    pub fn start_syncs<T>(&self, start: impl FnOnce() -> T) -> (T, impl FnOnce()) {
        let data_dir = &self.inner.disk.data_dir;

        data_dir.with_disk(|disk| disk.defer_syncs(true));
        let result = start();
        let until = data_dir.with_disk(|disk| disk.defer_syncs(false)).unwrap_or_default();

        let finish = move || {
            data_dir.with_disk(|disk| disk.finish_syncs(until));
        };
        (result, finish)
    }
}
