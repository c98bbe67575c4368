//! Mounts a [`SimFileSystem`] as a directory that any program can use, through FUSE but without libfuse or root
//! privileges.
//!
//! The kernel caches pages that were read and forwards every `write(2)` immediately. Writes to a shared memory mapping
//! arrive on `msync(2)`. File locks are handled by the kernel. The disk is remounted after a power loss, which also
//! clears the kernel's caches.
//!
//! Mounting requires a mount namespace in which this process is root, such as one created by
//! `unshare --user --map-root-user --mount`. The kernel unmounts any remaining disks when the last process in the
//! namespace exits.
//!
//! A simulation's operations are applied in order, because it runs one thread at a time, which blocks in each system
//! call until the serving thread responds. The exception is unsynced writes to shared mappings, which the kernel writes
//! back on its own after about 30 seconds of real time.
//!
//! A disk is never served by a process that can map its files. A process that dies writes its mappings back and waits for its pending
//! requests, and nothing could end that wait if the server had died with it. The simulator therefore serves only the disks of
//! traced processes. A simulation that uses a disk itself needs a [`disk_server`] in another process.
//!
//! * `fuse_protocol` and `fuse_server`: the requests of the kernel, and their effect on the file system.
//! * `served_disk`: the thread that handles those requests.
//! * `commands`: what the simulator can do to a disk.
//! * [`disk_server`], `remote_disk` and `shared_state`: the two sides of a disk in another process, and the state between them.

mod commands;
pub mod disk_server;
mod fuse_protocol;
mod fuse_server;
mod remote_disk;
mod served_disk;
mod shared_state;

use crate::crash_model::CrashModel;
use crate::faults::DiskFaults;
use crate::files::file_system::{DiskCounts, SimFileSystem};
use crate::time::DiskTime;
use disk_server::DiskConnection;
use remote_disk::RemoteDisk;
use served_disk::ServedDisk;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A simulated disk that is mounted through FUSE.
///
/// The simulation sets the time, and operations take no time. While the power is off, requests fail instead of blocking,
/// because the simulated host's destructors still have to run.
///
/// Methods that return no error panic if the [`disk_server`] has ended.
pub struct MountedDisk {
    server: Server,
    faults: DiskFaults,
    /// Whether `faults` can cut the power during an operation.
    may_lose_power: Arc<AtomicBool>,
}

/// The process that serves a disk.
enum Server {
    /// This process, for processes that it traces.
    Local(Arc<Mutex<ServedDisk>>),
    /// Another process, for this one.
    Remote(RemoteDisk),
}

/// What the simulator needs to know about a disk after each step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskStatus {
    /// The totals since the disk was created.
    pub counts: DiskCounts,
    /// See [`SimFileSystem::power_failure`].
    pub has_power_failed: bool,
    /// Whether [`MountedDisk::other_thread`] returns a name.
    pub has_other_thread: bool,
}

impl MountedDisk {
    /// Creates an empty disk with a capacity of `bytes`, and mounts it at `mount_point` for the calling thread.
    ///
    /// # Errors
    /// Returns an error if `/dev/fuse` cannot be opened, this process is not allowed to mount, or the server has ended.
    pub fn for_current_thread(
        connection: DiskConnection,
        mount_point: &Path,
        crash_model: CrashModel,
        bytes: u64,
    ) -> io::Result<MountedDisk> {
        let mut disk = RemoteDisk::new(connection, mount_point, crash_model, bytes)?;
        disk.mount()?;
        Ok(MountedDisk::new(Server::Remote(disk)))
    }

    /// Creates an empty disk with a capacity of `bytes`. The simulator mounts it in the namespace of the processes that it
    /// traces, and passes the device to [`MountedDisk::serve_device`].
    pub fn for_traced_processes(crash_model: CrashModel, bytes: u64) -> MountedDisk {
        let disk = ServedDisk::new(SimFileSystem::new(crash_model, bytes), None);
        MountedDisk::new(Server::Local(Arc::new(Mutex::new(disk))))
    }

    fn new(server: Server) -> MountedDisk {
        MountedDisk {
            server,
            faults: DiskFaults::default(),
            may_lose_power: Arc::default(),
        }
    }

    /// Returns `true` if the disk comes from [`MountedDisk::for_traced_processes`].
    pub fn is_for_traced_processes(&self) -> bool {
        matches!(self.server, Server::Local(_))
    }

    /// Serves the requests of a mount of traced processes, until that mount is removed.
    ///
    /// # Errors
    /// Returns an error if the server cannot be started, or has ended.
    pub fn serve_device(&self, device: File) -> io::Result<()> {
        match &self.server {
            Server::Local(disk) => served_disk::serve_in_tracer(disk.clone(), device),
            Server::Remote(disk) => disk.serve(device, None),
        }
    }

    /// Sets the time of the next operation.
    pub fn set_time(&mut self, now: DiskTime) {
        match &mut self.server {
            Server::Local(disk) => lock(disk).files.set_time(now),
            Server::Remote(disk) => disk.set_time(now),
        }
    }

    /// Replaces the active faults.
    pub fn set_faults(&mut self, faults: DiskFaults) {
        // This is called at every step, and a command may have to wake the server.
        if faults != self.faults {
            self.replace_faults(faults.clone());
            self.may_lose_power
                .store(faults.power_loss_at.is_some(), Ordering::Relaxed);
            self.faults = faults;
        }
    }

    /// Returns the status after the last operation.
    pub fn status(&self) -> DiskStatus {
        match &self.server {
            Server::Local(disk) => lock(disk).status(),
            Server::Remote(disk) => disk.shared.load_status(),
        }
    }

    /// Returns a function that reads [`DiskStatus::has_power_failed`]. It takes no lock, so a panic hook may call it.
    pub fn power_failure_probe(&self) -> Box<dyn Fn() -> bool + Send + Sync> {
        match &self.server {
            Server::Local(disk) => {
                let failure = lock(disk).files.power_failure().clone();
                Box::new(move || failure.is_set())
            }
            Server::Remote(disk) => {
                let shared = disk.shared.clone();
                let may_lose_power = self.may_lose_power.clone();
                // The first condition saves a system call.
                Box::new(move || may_lose_power.load(Ordering::Relaxed) && shared.load_status().has_power_failed)
            }
        }
    }

    /// Flushes writes to shared memory mappings of the calling thread's mount into the files.
    pub fn flush(&self) {
        if let Server::Remote(disk) = &self.server {
            disk.flush();
        }
    }

    /// Switches the power on, and replaces the calling thread's mount, even if it is in use. Handles to the old mount
    /// then fail, and the kernel has no cached state.
    ///
    /// # Errors
    /// Returns the errors of [`MountedDisk::for_current_thread`].
    pub fn restart(&mut self) -> io::Result<()> {
        if let Server::Remote(disk) = &mut self.server {
            disk.unmount();
            disk.mount()?;
        }
        self.set_power(true);
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
