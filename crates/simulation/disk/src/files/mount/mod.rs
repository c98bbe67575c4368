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

mod fuse_protocol;
mod fuse_server;
mod serve_simulation;

use crate::crash_model::CrashModel;
use crate::files::file_system::SimFileSystem;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use rustix::fs::{statfs, syncfs};
use rustix::thread::gettid;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::JoinHandle;

/// The device from which FUSE requests are read.
const FUSE_DEVICE: &str = "/dev/fuse";

/// The kind of client that uses a mounted disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskClient {
    /// A simulation on the thread with this ID. The simulation sets the time with [`SimFileSystem::set_time`], and
    /// operations take no time. While the power is off, requests fail instead of blocking, because the simulated host's
    /// destructors still have to run.
    Thread(u32),
    /// Like [`DiskClient::Thread`], but the simulation traces other processes. It mounts the disk in their namespace, and
    /// passes the device to [`MountedDisk::serve_device`].
    TracedProcesses,
}

impl DiskClient {
    /// Returns the client for a simulation on the calling thread.
    pub fn current_thread() -> DiskClient {
        DiskClient::Thread(gettid().as_raw_nonzero().get() as u32)
    }
}

/// A simulated disk that is mounted through FUSE while it has power.
pub struct MountedDisk {
    mount_point: PathBuf,
    shared: Arc<SharedDiskState>,
    /// The thread that serves the mount of a [`DiskClient::Thread`].
    thread: Option<JoinHandle<()>>,
}

/// The state shared between a disk and its serving threads.
struct SharedDiskState {
    files: Mutex<SimFileSystem>,
    client: DiskClient,
    other_thread: OnceLock<String>,
}

impl MountedDisk {
    /// Creates an empty disk with a capacity of `bytes` and mounts it at `mount_point`.
    ///
    /// # Errors
    /// Returns an error if `/dev/fuse` cannot be opened or this process is not allowed to mount.
    pub fn new(mount_point: &Path, crash_model: CrashModel, bytes: u64, client: DiskClient) -> io::Result<MountedDisk> {
        let files = Mutex::new(SimFileSystem::new(crash_model, bytes));
        let shared = Arc::new(SharedDiskState {
            files,
            client,
            other_thread: OnceLock::new(),
        });
        let mut disk = MountedDisk {
            mount_point: mount_point.to_owned(),
            shared,
            thread: None,
        };
        disk.power_on()?;
        Ok(disk)
    }

    /// Locks and returns the file system, for example to set faults or to sync everything.
    pub fn file_system(&self) -> MutexGuard<'_, SimFileSystem> {
        lock(&self.shared.files)
    }

    /// Returns the name of the first thread, other than the simulation's, that has used the disk.
    pub fn other_thread(&self) -> Option<&String> {
        self.shared.other_thread.get()
    }

    /// Mounts the disk if it is not mounted.
    ///
    /// # Errors
    /// Returns an error if `/dev/fuse` cannot be opened or this process is not allowed to mount.
    pub fn power_on(&mut self) -> io::Result<()> {
        if self.thread.is_none()
            && let DiskClient::Thread(thread_id) = self.shared.client
        {
            self.thread = Some(serve_simulation::serve(&self.shared, &self.mount_point, thread_id)?);
        }
        Ok(())
    }

    /// Serves the requests of a mount for [`DiskClient::TracedProcesses`], until that mount is removed.
    pub fn serve_device(&self, device: File) {
        serve_simulation::serve_device(&self.shared, device);
    }

    /// Returns the kind of client that uses the disk.
    pub fn client(&self) -> DiskClient {
        self.shared.client
    }

    /// Flushes writes to shared memory mappings into the files, even if the writing processes have exited.
    pub fn flush(&self) {
        // The kernel sends requests in order, so all writes have been sent once `statfs` returns.
        let _ = File::open(&self.mount_point)
            .and_then(|dir| Ok(syncfs(&dir)?))
            .and_then(|()| Ok(statfs(&self.mount_point)?));
    }

    /// Unmounts the disk, even if it is in use, and keeps all written data. [`MountedDisk::power_on`] mounts the disk
    /// again.
    pub fn unmount(&mut self) {
        if let Some(thread) = self.thread.take() {
            // This fails only if the disk was already unmounted.
            let _ = umount2(&self.mount_point, MntFlags::MNT_FORCE | MntFlags::MNT_DETACH);
            // A thread that panicked has already printed its message.
            let _ = thread.join();
        }
    }
}

impl Drop for MountedDisk {
    fn drop(&mut self) {
        self.unmount();
    }
}

/// Mounts a FUSE file system at `dir` and returns the device from which to read requests.
fn mount_fuse(dir: &Path) -> io::Result<File> {
    let with_context = |context: &str, error: io::Error| io::Error::new(error.kind(), format!("{context}: {error}"));
    let device = File::options()
        .read(true)
        .write(true)
        .open(FUSE_DEVICE)
        .map_err(|error| with_context(FUSE_DEVICE, error))?;

    let options = format!(
        "fd={},rootmode=40000,user_id=0,group_id=0,default_permissions,allow_other",
        device.as_raw_fd()
    );
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOATIME;
    mount(Some("schism"), dir, Some("fuse.schism"), flags, Some(options.as_str()))
        .map_err(|error| with_context("cannot mount a file system", error.into()))?;
    Ok(device)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
