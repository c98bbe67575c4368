//! A disk that this process mounts for its own use, and that another process serves.

use super::commands::Command;
use super::disk_server::{DiskConnection, DiskIndex, Request};
use super::shared_state::{ClockSetting, SharedState};
use crate::crash_model::CrashModel;
use crate::time::DiskTime;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use rustix::fs::{statfs, syncfs};
use rustix::thread::gettid;
use serde::de::DeserializeOwned;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The device from which FUSE requests are read.
const FUSE_DEVICE: &str = "/dev/fuse";

/// A handle to such a disk. Dropping it unmounts the disk.
pub(super) struct RemoteDisk {
    connection: DiskConnection,
    index: DiskIndex,
    pub shared: Arc<SharedState>,
    clock: ClockSetting,
    mount_point: PathBuf,
    /// The ID of the only thread that may use the disk.
    simulation_thread: u32,
    is_mounted: bool,
}

impl RemoteDisk {
    /// Creates a disk for the calling thread, without mounting it.
    pub(super) fn new(
        connection: DiskConnection,
        mount_point: &Path,
        crash_model: CrashModel,
        bytes: u64,
    ) -> io::Result<RemoteDisk> {
        let shared = SharedState::new()?;
        let index = connection.call(&Request::Create { crash_model, bytes }, Some(&shared.0))?;
        Ok(RemoteDisk {
            connection,
            index,
            shared: Arc::new(shared),
            clock: ClockSetting::default(),
            mount_point: mount_point.to_owned(),
            simulation_thread: gettid().as_raw_nonzero().get() as u32,
            is_mounted: false,
        })
    }

    pub(super) fn execute<T: DeserializeOwned>(&self, command: Command) -> T {
        let disk = self.index;
        self.connection
            .call(&Request::Execute { disk, command }, None)
            .expect("the server of the disk should outlive the run")
    }

    pub(super) fn set_time(&mut self, now: DiskTime) {
        self.clock.set_time(now);
        self.shared.store_clock(self.clock);
    }

    /// Passes a FUSE device to the server. This process must keep no copy, because it could not close that while it waits
    /// for a request.
    pub(super) fn serve(&self, device: File, simulation_thread: Option<u32>) -> io::Result<()> {
        let request = Request::Serve {
            disk: self.index,
            simulation_thread,
        };
        self.connection.call(&request, Some(&device))
    }

    pub(super) fn mount(&mut self) -> io::Result<()> {
        assert!(!self.is_mounted);
        let device = mount_fuse(&self.mount_point)?;
        self.serve(device, Some(self.simulation_thread))?;
        self.is_mounted = true;
        Ok(())
    }

    pub(super) fn flush(&self) {
        // The kernel sends requests in order, so all writes have been sent once `statfs` returns.
        let _ = File::open(&self.mount_point)
            .and_then(|dir| Ok(syncfs(&dir)?))
            .and_then(|()| Ok(statfs(&self.mount_point)?));
    }

    pub(super) fn unmount(&mut self) {
        if std::mem::take(&mut self.is_mounted) {
            // This fails only if the disk was already unmounted.
            let _ = umount2(&self.mount_point, MntFlags::MNT_FORCE | MntFlags::MNT_DETACH);
            // This fails only if the server has ended.
            let _: io::Result<()> = self.connection.call(&Request::AwaitUnmount { disk: self.index }, None);
        }
    }
}

impl Drop for RemoteDisk {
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
