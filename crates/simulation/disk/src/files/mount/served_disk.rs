//! A disk in the process that serves it. Its FUSE requests come from a simulation, in which one thread runs at a time,
//! so they are handled in order.
//!
//! Asynchronous requests race with the simulation. `Release` and `Forget` only free memory: they do not advance the time,
//! and change nothing that a program or the simulator can observe.

#![allow(clippy::disallowed_methods, reason = "a thread serves the requests of the kernel")]

use super::fuse_protocol::{FuseReply, FuseRequest, Operation, WRITE_HEADER_LEN};
use super::fuse_server::{FuseServer, MAX_WRITE_BYTES};
use super::shared_state::{ClockSetting, SharedState};
use super::{DiskStatus, lock};
use crate::files::file_system::{InodeId, SimFileSystem};
use nix::errno::Errno;
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{close, read, write};
use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

/// A file system, and what its server knows of the simulation.
pub(super) struct ServedDisk {
    pub files: SimFileSystem,
    /// The name of the first thread, other than the simulation's, that has used the disk.
    pub other_thread: Option<String>,
    /// The state shared with the simulation, if that is in another process.
    shared: Option<SharedState>,
    /// The last setting of the clock that was taken from `shared`.
    clock: ClockSetting,
}

impl ServedDisk {
    pub(super) fn new(files: SimFileSystem, shared: Option<SharedState>) -> ServedDisk {
        ServedDisk {
            files,
            other_thread: None,
            shared,
            clock: ClockSetting::default(),
        }
    }

    pub(super) fn status(&self) -> DiskStatus {
        DiskStatus {
            counts: self.files.counts(),
            has_power_failed: self.files.power_failure().is_set(),
            has_other_thread: self.other_thread.is_some(),
        }
    }

    /// Performs `operation` at the simulation's current time, and lets the simulation see the resulting status.
    pub(super) fn perform<T>(&mut self, operation: impl FnOnce(&mut ServedDisk) -> T) -> T {
        if let Some(shared) = &self.shared {
            let clock = shared.load_clock();
            clock.apply(self.clock, &mut self.files);
            self.clock = clock;
        }

        let old_status = self.status();
        let result = operation(self);
        let status = self.status();

        if let Some(shared) = &self.shared
            && status != old_status
        {
            shared.store_status(status);
        }
        result
    }
}

/// Starts a thread that serves a mount of `disk` until it is unmounted. `simulation_thread` is the ID of the only thread
/// that may use the mount, unless its users are traced processes.
pub(super) fn serve(disk: Arc<Mutex<ServedDisk>>, device: File, simulation_thread: Option<u32>) -> JoinHandle<()> {
    std::thread::spawn(move || MountServer::new(device, simulation_thread).serve(&disk))
}

/// Like [`serve`], for a mount of processes that this one traces.
///
/// The simulator can hold descriptors of their files, which it closes if it is killed. It then waits for the server, and
/// only closing the device ends that wait. The thread therefore keeps the device in a descriptor table of its own, which
/// is closed when it exits.
///
/// A core dump would stop the thread before that, and then wait forever for the simulator's request. This process therefore
/// becomes non-dumpable. A limit of 0 on the size of core files is not enough, because Linux checks that after the wait.
pub(super) fn serve_in_tracer(disk: Arc<Mutex<ServedDisk>>, device: File) -> io::Result<()> {
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;

    let descriptor = device.as_raw_fd();
    let (sender, unshared) = channel();
    std::thread::spawn(move || {
        if let Err(error) = unshare(CloneFlags::CLONE_FILES) {
            let _ = sender.send(Err(error.into()));
            return;
        }
        let _ = sender.send(close_descriptors_except(descriptor));
        MountServer::new(device, None).serve(&disk);
    });

    unshared.recv().expect("the thread should report its result")?;
    Ok(close(descriptor)?)
}

/// Closes the descriptors of this thread, except for `kept` and the standard streams.
fn close_descriptors_except(kept: RawFd) -> io::Result<()> {
    let entries: Vec<_> = fs::read_dir("/proc/thread-self/fd")?
        .map(|entry| Ok(entry?.file_name()))
        .collect::<io::Result<_>>()?;

    for descriptor in entries.iter().filter_map(|name| name.to_str()?.parse::<RawFd>().ok()) {
        if descriptor > nix::libc::STDERR_FILENO && descriptor != kept {
            // The descriptor that was used to list the directory is already closed.
            let _ = close(descriptor);
        }
    }
    Ok(())
}

/// The origin of a request.
#[derive(PartialEq, Eq)]
enum Caller {
    /// The simulation's thread, or a traced process.
    Node,
    /// Another thread in the process of the simulation's thread.
    OtherThread { name: String },
    /// The kernel, the tracer, or a child of the simulation's process.
    OtherProcess,
}

/// The server of one mount.
struct MountServer {
    device: File,
    simulation_thread: Option<u32>,
    fuse: FuseServer,
    reply_buffer: FuseReply,
    /// See [`MountServer::defer_write_back`].
    deferred_writes: Vec<Vec<u8>>,
    /// The files for which a deferred write has failed since their last sync.
    failed_files: BTreeSet<InodeId>,
}

impl MountServer {
    fn new(device: File, simulation_thread: Option<u32>) -> MountServer {
        MountServer {
            device,
            simulation_thread,
            fuse: FuseServer::default(),
            reply_buffer: FuseReply(Vec::new()),
            deferred_writes: Vec::new(),
            failed_files: BTreeSet::new(),
        }
    }

    fn serve(mut self, disk: &Mutex<ServedDisk>) {
        let mut buffer = vec![0; MAX_WRITE_BYTES as usize + 4096];
        loop {
            match read(&self.device, &mut buffer) {
                Ok(length) => self.dispatch(disk, &buffer[..length]),
                // The request was interrupted, or a signal arrived.
                Err(Errno::ENOENT | Errno::EINTR) => {}
                Err(_) => return,
            }
        }
    }

    /// Defers, skips or handles one request, and replies to it.
    fn dispatch(&mut self, disk: &Mutex<ServedDisk>, bytes: &[u8]) {
        let request = FuseRequest::new(bytes);

        // A deferred write needs its inode. The next power loss frees the inode instead.
        if request.operation.is_forget() && !self.deferred_writes.is_empty() {
            return;
        }

        let result = if self.simulation_thread.is_some() && request.is_write_back() {
            self.defer_write_back(bytes);
            Ok(())
        } else if request.operation.is_asynchronous() {
            self.apply(&mut lock(disk).files, bytes)
        } else {
            lock(disk).perform(|disk| self.handle_system_call(disk, bytes))
        };

        if !request.operation.is_forget() {
            let errno = result.err().map_or(0, |error| error as i32);
            // This fails if the request was interrupted.
            let _ = write(&self.device, self.reply_buffer.finish(request.unique, errno));
        }
    }

    /// Acknowledges a write-back of a shared mapping, but applies it only before the next synchronous request.
    ///
    /// Before Linux 6.16, `munmap(2)` does not wait for the reply, so the request can arrive in any later step.
    fn defer_write_back(&mut self, bytes: &[u8]) {
        self.deferred_writes.push(bytes.to_vec());

        let length = FuseRequest::new(bytes).rest().len() as u32 - WRITE_HEADER_LEN;
        self.reply_buffer.reset();
        self.reply_buffer.push_u32s(&[length, 0]);
    }

    /// Handles a request for which a system call waits.
    fn handle_system_call(&mut self, disk: &mut ServedDisk, bytes: &[u8]) -> Result<(), Errno> {
        for deferred in std::mem::take(&mut self.deferred_writes) {
            if self.apply(&mut disk.files, &deferred).is_err() {
                self.failed_files.insert(FuseRequest::new(&deferred).id);
            }
        }

        let request = FuseRequest::new(bytes);
        let caller = self.identify(request.thread);
        if caller == Caller::OtherProcess && request.operation == Operation::Flush {
            // That process closes its copy of a descriptor, so the file is still open.
            self.reply_buffer.reset();
            return Ok(());
        }
        if let Caller::OtherThread { name } = caller {
            disk.other_thread.get_or_insert(name);
        }

        // As on Linux, the next sync of a file reports a failed write-back.
        if request.operation == Operation::FSync && self.failed_files.remove(&request.id) {
            return Err(Errno::EIO);
        }
        self.apply(&mut disk.files, bytes)
    }

    /// Returns the origin of a request, given the thread ID in its header.
    fn identify(&self, thread: u32) -> Caller {
        // The simulator has no ID in the namespace of the processes that it traces.
        const NO_THREAD: u32 = 0;

        match self.simulation_thread {
            _ if thread == NO_THREAD => Caller::OtherProcess,
            Some(own) if thread != own => match fs::read_to_string(format!("/proc/{own}/task/{thread}/comm")) {
                Ok(name) => Caller::OtherThread {
                    name: name.trim().to_owned(),
                },
                Err(_) => Caller::OtherProcess,
            },
            _ => Caller::Node,
        }
    }

    /// Applies a request to `files`, and writes the body of its reply to the buffer.
    fn apply(&mut self, files: &mut SimFileSystem, bytes: &[u8]) -> Result<(), Errno> {
        let mut request = FuseRequest::new(bytes);
        // Give each modification its own timestamp. Reads do not advance the time, because their number depends on the
        // kernel's caches.
        if request.operation.may_modify() {
            files.advance_time();
        }

        self.reply_buffer.reset();
        self.fuse.serve(files, &mut request, &mut self.reply_buffer)
    }
}
