//! Serves FUSE requests from a simulation, in which one thread runs at a time. Requests are handled immediately and in
//! order.
//!
//! Asynchronous requests, such as `Release` and `Forget`, race with the simulation. They only free memory: they do not
//! advance the time, and change nothing that a program or the simulator can observe.

#![allow(clippy::disallowed_methods, reason = "a thread serves the requests of the kernel")]

use super::fuse_protocol::{FuseReply, FuseRequest, Operation, WRITE_HEADER_LEN};
use super::fuse_server::{FuseServer, MAX_WRITE_BYTES};
use super::{SharedDiskState, lock, mount_fuse};
use nix::errno::Errno;
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{close, read, write};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread::{Builder, JoinHandle};

/// The name of the serving threads.
const THREAD_NAME: &str = "schism disk";

/// Mounts a disk and starts the thread that serves it until it is unmounted.
pub(crate) fn serve(shared: &Arc<SharedDiskState>, dir: &Path, simulation_thread: u32) -> io::Result<JoinHandle<()>> {
    let shared = shared.clone();
    let dir = dir.to_owned();
    let (ready_sender, ready) = channel();
    let run = move || {
        let device = match unshare_file_table().and_then(|()| mount_fuse(&dir)) {
            Ok(device) => device,
            Err(error) => {
                let _ = ready_sender.send(Err(error));
                return;
            }
        };
        let server = SimulationServer::new(&shared, &device);
        let _ = ready_sender.send(Ok(()));
        server.serve(Some(simulation_thread));
    };

    let thread = Builder::new().name(THREAD_NAME.into()).spawn(run)?;
    ready
        .recv()
        .expect("the serving thread should report whether mounting succeeded")?;
    Ok(thread)
}

/// Starts a thread that serves a disk that another process has mounted, until it is unmounted.
pub(crate) fn serve_device(shared: &Arc<SharedDiskState>, device: File) {
    let shared = shared.clone();
    std::thread::spawn(move || SimulationServer::new(&shared, &device).serve(None));
}

/// Gives this thread a private file descriptor table and closes all but the standard streams.
///
/// This prevents a hang if the process is killed while other threads are waiting for the disk. Only this thread holds
/// the FUSE device open, so its exit closes the device and unblocks those threads.
fn unshare_file_table() -> io::Result<()> {
    unshare(CloneFlags::CLONE_FILES)?;

    let open: Vec<_> = fs::read_dir("/proc/thread-self/fd")?
        .filter_map(|file| Some(file.ok()?.file_name()))
        .collect();
    let descriptors = open.iter().filter_map(|file| file.to_str()?.parse::<i32>().ok());
    for file in descriptors.filter(|file| *file > nix::libc::STDERR_FILENO) {
        // The descriptor that was used to list the directory is already closed.
        let _ = close(file);
    }
    Ok(())
}

struct SimulationServer<'a> {
    shared: &'a SharedDiskState,
    device: &'a File,
    server: FuseServer,
    reply_buffer: FuseReply,
    /// Write requests that were acknowledged but not yet applied.
    deferred: Vec<u8>,
}

impl<'a> SimulationServer<'a> {
    fn new(shared: &'a SharedDiskState, device: &'a File) -> SimulationServer<'a> {
        let reply_buffer = FuseReply(Vec::with_capacity(4096));
        let mut deferred = request_buffer();
        deferred.clear();
        SimulationServer {
            shared,
            device,
            server: FuseServer::default(),
            reply_buffer,
            deferred,
        }
    }

    /// Serves requests until the disk is unmounted. `simulation_thread` is set if the simulation is in this process.
    fn serve(mut self, simulation_thread: Option<u32>) {
        let mut bytes = request_buffer();
        loop {
            match read(self.device, &mut bytes) {
                Ok(length) => self.dispatch(&bytes[..length], simulation_thread),
                // The request was interrupted, or a signal arrived.
                Err(Errno::ENOENT | Errno::EINTR) => {}
                Err(_) => return,
            }
        }
    }

    /// Defers, skips or handles one request. `simulation_thread` is set if the simulation runs in this process. In that
    /// case, the kernel's write-backs are deferred until the next synchronous request.
    fn dispatch(&mut self, bytes: &[u8], simulation_thread: Option<u32>) {
        let request = FuseRequest::new(bytes);
        let is_in_process = simulation_thread.is_some();
        let has_room = self.deferred.len() + bytes.len() <= self.deferred.capacity();
        if is_in_process && request.is_write_back() && has_room {
            self.defer_write_back(bytes);
            return;
        }

        if request.operation.is_asynchronous() {
            // A deferred write needs its inode, so `Forget` is skipped. The next power loss frees the inode instead.
            let may_free_needed_inode = request.operation.is_forget() && !self.deferred.is_empty();
            if !may_free_needed_inode {
                self.handle(bytes);
            }
            return;
        }

        self.apply_deferred();

        let is_from_other_thread = simulation_thread.is_some_and(|thread| thread != request.thread);
        if is_from_other_thread {
            self.handle_from_other_thread(&request, bytes);
        } else {
            self.handle(bytes);
        }
    }

    /// Handles a synchronous `request`, parsed from `bytes`, that does not come from the simulation's thread.
    fn handle_from_other_thread(&mut self, request: &FuseRequest, bytes: &[u8]) {
        match thread_name(request.thread) {
            Some(name) if name != THREAD_NAME => {
                // Another thread of this process uses the disk. Only the first such thread is reported.
                let _ = self.shared.other_thread.set(name);
                self.handle(bytes);
            }
            // A serving thread or a child process closes its copy of a descriptor, so the file is still open.
            _ if request.operation == Operation::Flush => {
                self.reply_buffer.reset();
                self.send_reply(request.unique, Ok(()));
            }
            // The request comes from the kernel or another process.
            _ => self.handle(bytes),
        }
    }

    fn send_reply(&mut self, unique: u64, result: Result<(), Errno>) {
        let errno = result.err().map_or(0, |error| error as i32);
        let reply = self.reply_buffer.finish(unique, errno);
        // This fails if the request was interrupted.
        let _ = write(self.device, reply);
    }

    /// Acknowledges a write-back of a shared mapping, and defers applying the write.
    ///
    /// Applying the write may allocate, which could deadlock: `munmap(2)` holds the process's memory map lock while it
    /// waits for the reply.
    fn defer_write_back(&mut self, bytes: &[u8]) {
        self.deferred.extend_from_slice(bytes);
        let request = FuseRequest::new(bytes);
        self.reply_buffer.reset();
        self.reply_buffer
            .push_u32s(&[request.rest().len() as u32 - WRITE_HEADER_LEN, 0]);
        self.send_reply(request.unique, Ok(()));
    }

    /// Applies the deferred writes.
    fn apply_deferred(&mut self) {
        let deferred = std::mem::take(&mut self.deferred);
        let mut rest = &deferred[..];
        while let Some(length) = rest.first_chunk().map(|length| u32::from_ne_bytes(*length) as usize) {
            let mut files = lock(&self.shared.files);
            files.advance_time();
            self.reply_buffer.reset();
            // The write was already acknowledged, so an error cannot be reported.
            let _ = self.server.serve(
                &mut files,
                &mut FuseRequest::new(&rest[..length]),
                &mut self.reply_buffer,
            );
            rest = &rest[length..];
        }

        self.deferred = deferred;
        self.deferred.clear();
    }

    fn handle(&mut self, bytes: &[u8]) {
        let mut request = FuseRequest::new(bytes);
        self.reply_buffer.reset();

        let mut files = lock(&self.shared.files);
        // Give each modification its own timestamp. Reads do not advance the time, because their number depends on the
        // kernel's caches.
        if request.operation.may_modify() {
            files.advance_time();
        }
        let served = self.server.serve(&mut files, &mut request, &mut self.reply_buffer);
        drop(files);

        if !request.operation.is_forget() {
            self.send_reply(request.unique, served);
        }
    }
}

/// Allocates a buffer that can hold the largest request. Filling the buffer with non-zero bytes forces the kernel to
/// allocate its pages now instead of on first use.
fn request_buffer() -> Vec<u8> {
    vec![1; MAX_WRITE_BYTES as usize + 4096]
}

/// Returns the name of a thread of this process.
fn thread_name(thread: u32) -> Option<String> {
    fs::read_to_string(format!("/proc/self/task/{thread}/comm"))
        .ok()
        .map(|name| name.trim().to_owned())
}
