//! The methods of [`Host`] for its disk.

use super::{Host, SimStateAccess};
use crate::context::AbortCause;
use crate::disk::block_device::MemoryDevice;
use crate::disk::sim_disk::DiskFile;
use crate::executor::process_table::StorageFailure;
use schism_trace::EventKind;
use schism_trace::time::TrueTime;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl Host {
    /// Opens this host's disk for the current process. Handles opened by earlier processes fail on every call.
    pub fn disk(&self) -> DiskFile {
        self.inner.disk.open()
    }

    /// Returns how long a writer should wait before it syncs. This is true time, for `tokio::time::sleep`: a disk does
    /// not depend on the clock of its host.
    pub fn disk_latency(&self) -> Duration {
        self.sim_state().uses_disk_latency.store(true, Ordering::Relaxed);
        self.inner.disk.sync_latency()
    }
}

// For the other crates of the workspace.
#[doc(hidden)]
impl Host {
    /// Simulates one disk operation that makes `writes` writes durable, subject to the active disk faults.
    ///
    /// # Errors
    /// Returns an error if the disk is failing or full. Nothing is written in that case.
    pub async fn disk_operation(&self, writes: u32) -> std::io::Result<()> {
        let delay = self.disk_delay();
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        self.complete_disk_operation(writes)
    }

    /// Returns the true time that `slow_disk` faults add to a disk operation.
    pub fn disk_delay(&self) -> Duration {
        self.sim_state().uses_disk_latency.store(true, Ordering::Relaxed);
        self.inner.disk.faults().extra
    }

    /// Like [`Host::disk_operation`], for a caller that waits for [`Host::disk_delay`] itself.
    ///
    /// # Errors
    /// Returns an error if the disk is failing or full. Nothing is written in that case.
    pub fn complete_disk_operation(&self, writes: u32) -> std::io::Result<()> {
        let disk = self.inner.disk.faults();
        if disk.fails {
            self.inner.disk.report_error(StorageFailure::DiskFailed);
            return Err(std::io::Error::other("simulated disk failure"));
        }
        if disk.full {
            self.inner.disk.report_error(StorageFailure::DiskFull);
            return Err(std::io::ErrorKind::StorageFull.into());
        }

        self.record(EventKind::Sync { writes });
        Ok(())
    }

    /// Records that this process has found corrupt data on its disk. The record of its exit includes that.
    pub fn report_corrupt_data(&self) {
        self.inner.disk.set_last_failure(StorageFailure::CorruptData);
    }

    /// Returns a copy of the content that would survive a power loss without torn writes.
    ///
    /// Returns `None` if the disk is already powered off or has lost a sync. In these cases, the content
    /// cannot show whether the node behaved correctly.
    pub fn durable_disk_copy(&self) -> Option<MemoryDevice> {
        self.inner.disk.durable_copy()
    }

    /// Returns the number of writes and syncs so far, provided that all writes are durable.
    ///
    /// Returns `None` if a write is unsynced, a failed sync has left a page unwritten, or
    /// [`Host::durable_disk_copy`] would return `None`.
    pub fn disk_operations_if_synced(&self) -> Option<u64> {
        self.inner.disk.operations_if_synced()
    }

    /// Returns whether this host's disk has unsynced writes.
    pub(crate) fn has_unsynced_writes(&self) -> bool {
        self.inner.disk.has_unsynced_writes()
    }

    /// Makes everything that this host has written durable, regardless of faults.
    pub fn make_disk_durable(&self) {
        if let Some(programs) = self.programs()
            && let Err(error) = programs.write_back()
        {
            self.sim_state().abort(
                AbortCause::SimulatorLimit,
                format!("cannot sync the data directory of {}: {error}", self.name()),
            );
        }

        self.inner.disk.make_durable();
    }

    /// Passes the start time of the next step to the host's data directory.
    pub fn begin_step(&self, now: TrueTime) {
        self.inner.disk.data_dir.begin_step(now);
    }

    /// Records the data directory's activity in the last step, and returns the number of its syncs.
    pub fn end_step(&self) -> u64 {
        self.inner.disk.end_step()
    }

    /// Invalidates the disk handles of a crashed process. The writes of that process are kept.
    pub fn detach_disk(&self) {
        self.inner.disk.detach();
    }

    /// Detaches the disk from its process and erases it, together with the observers' knowledge of its content.
    pub(crate) fn wipe_disk(&self) {
        self.inner.disk.wipe();
        self.reset_observer_state();
        self.sim_state().recorder().record(self.id(), EventKind::Wipe);
    }

    /// Ends this node's process for `reason`, and restarts the node with an empty disk.
    ///
    /// # Panics
    /// Panics if this host is not a node.
    pub fn replace_disk(&self, reason: &str) -> ! {
        self.end_step();
        self.wipe_disk();
        self.exit(reason)
    }

    /// Calls `visit` with the relative path and the contents of each file in the data directory. Returns `false` if the
    /// host has no data directory on its simulated disk.
    pub fn export_data_dir(&self, visit: &mut dyn FnMut(&str, &[u8])) -> bool {
        self.inner.disk.data_dir.export(visit)
    }

    /// Returns the number of times that this host's disk has been erased.
    pub fn disk_wipe_count(&self) -> u32 {
        self.inner.disk.wipe_count()
    }

    /// Returns the number of times that this host has lost its memory, in a power loss or with its disk.
    pub fn reboot_count(&self) -> u32 {
        self.inner.disk.wipe_count() + self.inner.disk.power_loss_count()
    }

    /// Simulates a power loss, in which unsynced writes are lost or torn.
    pub fn power_off(&self, torn: bool) {
        self.inner.disk.power_off(torn);
    }
}
