//! Serves FUSE requests from a simulation whose hosts all run on one thread. Requests from that thread are handled
//! immediately and in order.
//!
//! Requests from other threads of the process are deferred until all threads are asleep. This happens when the
//! simulation waits for those threads, or when it calls `statfs` in
//! [`MountedDisk::serve_pending_requests`](super::MountedDisk::serve_pending_requests). In the second case, the
//! deferred requests are handled before the `statfs` request. A database's background threads therefore run one at a
//! time, and always at the same point in a run.
//!
//! Asynchronous requests, such as `Release` and `Forget`, race with the simulation. They only free memory: they do not
//! advance the time, and change nothing that a program or the simulator can observe.

use super::fuse_protocol::{FuseReply, FuseRequest, Operation, WRITE_HEADER_LEN};
use super::fuse_server::{FuseServer, RequestDisposition};
use super::{SharedDiskState, lock, mount_fuse, read_request, request_buffer, send_reply};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::close;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::thread::gettid;
use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

/// The name of the serving threads.
const THREAD_NAME: &str = "schism disk";
/// The time without requests after which to check whether all threads are asleep.
const QUIET_PERIOD: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000 };
/// The maximum time to wait for a thread that never sleeps.
const SLEEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Mounts a disk and starts the thread that serves it until it is unmounted.
pub(crate) fn serve(shared: &Arc<SharedDiskState>, dir: &Path, simulation_thread: u32) -> io::Result<JoinHandle<()>> {
    let (shared, dir, (ready_sender, ready)) = (shared.clone(), dir.to_owned(), channel());
    let run = move || {
        let device = match unshare_file_table().and_then(|()| mount_fuse(&dir)) {
            Ok(device) => device,
            Err(error) => return drop(ready_sender.send(Err(error))),
        };
        let (server, reply_buffer, mut deferred) =
            (FuseServer::synchronous(), FuseReply(Vec::with_capacity(4096)), request_buffer());
        deferred.clear();
        let _ = ready_sender.send(Ok(()));
        SimulationServer { shared: &shared, device: &device, server, reply_buffer, deferred }.serve(simulation_thread);
    };
    let thread = Builder::new().name(THREAD_NAME.into()).spawn(run)?;
    ready.recv().expect("the serving thread should report whether mounting succeeded")?;
    Ok(thread)
}

/// Gives this thread a private file descriptor table and closes all but the standard streams.
///
/// This prevents a hang if the process is killed while other threads are waiting for the disk. Only this thread holds
/// the FUSE device open, so its exit closes the device and unblocks those threads.
fn unshare_file_table() -> io::Result<()> {
    unshare(CloneFlags::CLONE_FILES)?;
    let open: Vec<_> = fs::read_dir("/proc/thread-self/fd")?.filter_map(|file| Some(file.ok()?.file_name())).collect();
    for file in open.iter().filter_map(|file| file.to_str()?.parse::<i32>().ok()).filter(|file| *file > 2) {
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

impl SimulationServer<'_> {
    fn serve(mut self, simulation_thread: u32) {
        let mut bytes = request_buffer();
        // The pending requests of each thread, with the simulation's sorted last.
        let mut waiting: BTreeMap<(bool, u32), VecDeque<Vec<u8>>> = BTreeMap::new();
        let mut waiting_since = Instant::now();
        loop {
            if let Some(mut first) = waiting.first_entry()
                && self.is_quiet_for(QUIET_PERIOD)
            {
                // Check for requests again, because a thread may have sent one and gone to sleep since the previous
                // check.
                if all_threads_asleep(false) && self.is_quiet_for(Timespec::default())
                    || waiting_since.elapsed() > SLEEP_TIMEOUT
                {
                    let request = first.get_mut().pop_front().expect("a waiting thread should have a request");
                    if first.get().is_empty() {
                        first.remove();
                    }
                    self.shared.has_waiters.store(!waiting.is_empty(), Ordering::Relaxed);
                    self.handle(&request);
                    waiting_since = Instant::now();
                }
                continue;
            }
            let Some(length) = read_request(self.device, &mut bytes) else { return };
            let request = FuseRequest::new(&bytes[..length]);
            if request.is_write_back() && self.deferred.len() + length <= self.deferred.capacity() {
                self.defer_write_back(&bytes[..length]);
                continue;
            }
            if request.operation.is_asynchronous() {
                // A deferred write needs its inode. If that is never forgotten, the next power loss frees it.
                if self.deferred.is_empty() || !matches!(request.operation, Operation::Forget | Operation::BatchForget)
                {
                    self.handle(&bytes[..length]);
                }
                continue;
            }
            self.apply_deferred();
            let is_simulation = request.thread == simulation_thread;
            let must_wait = match is_simulation {
                true => request.operation == Operation::StatFs,
                false => match thread_name(request.thread) {
                    Some(name) if name != THREAD_NAME => {
                        lock(&self.shared.other_threads).insert(name);
                        true
                    }
                    // A serving thread or a child process closes its copy of a descriptor, so the file is still open.
                    _ if request.operation == Operation::Flush => {
                        self.reply_buffer.reset();
                        send_reply(self.device, &mut self.reply_buffer, request.unique, Ok(()));
                        continue;
                    }
                    // The request comes from the kernel or another process.
                    _ => false,
                },
            };
            if !must_wait {
                self.handle(&bytes[..length]);
                continue;
            }
            if waiting.is_empty() {
                waiting_since = Instant::now();
            }
            waiting.entry((is_simulation, request.thread)).or_default().push_back(bytes[..length].to_vec());
            self.shared.has_waiters.store(true, Ordering::Relaxed);
        }
    }

    /// Returns `true` if no request arrives within `timeout`.
    fn is_quiet_for(&self, timeout: Timespec) -> bool {
        poll(&mut [PollFd::new(self.device, PollFlags::IN)], Some(&timeout)) == Ok(0)
    }

    /// Acknowledges a write-back of a shared mapping, and defers applying the write.
    ///
    /// Applying the write may allocate, which could deadlock: `munmap(2)` holds the process's memory map lock while it
    /// waits for the reply.
    fn defer_write_back(&mut self, bytes: &[u8]) {
        self.deferred.extend_from_slice(bytes);
        let request = FuseRequest::new(bytes);
        self.reply_buffer.reset();
        self.reply_buffer.push_u32s(&[request.rest().len() as u32 - WRITE_HEADER_LEN, 0]);
        send_reply(self.device, &mut self.reply_buffer, request.unique, Ok(()));
    }

    /// Applies the deferred writes.
    fn apply_deferred(&mut self) {
        let deferred = std::mem::take(&mut self.deferred);
        let mut rest = &deferred[..];
        while let Some(length) = rest.first_chunk().map(|length| u32::from_ne_bytes(*length) as usize) {
            let mut files = lock(&self.shared.files);
            files.set_time(0);
            self.reply_buffer.reset();
            // The write was already acknowledged, so an error cannot be reported.
            let _ = self.server.serve(&mut files, &mut FuseRequest::new(&rest[..length]), &mut self.reply_buffer);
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
            files.set_time(0);
        }
        let served = match self.server.serve(&mut files, &mut request, &mut self.reply_buffer) {
            Ok(RequestDisposition::NoReply) => return,
            Ok(RequestDisposition::Sync { id, data_only }) => files.sync(id, data_only),
            served => served.map(drop),
        };
        drop(files);
        send_reply(self.device, &mut self.reply_buffer, request.unique, served);
    }
}

/// Returns the name of a thread of this process.
fn thread_name(thread: u32) -> Option<String> {
    fs::read_to_string(format!("/proc/self/task/{thread}/comm")).ok().map(|name| name.trim().to_owned())
}

/// Returns `true` if all other threads of this process were asleep throughout the check. Threads that serve disks are
/// ignored unless `include_servers` is set.
pub(crate) fn all_threads_asleep(include_servers: bool) -> bool {
    let own = gettid().as_raw_nonzero().to_string();
    let sample = || -> Option<Vec<String>> {
        let mut switch_counts = Vec::new();
        for thread in fs::read_dir("/proc/self/task").ok()? {
            let thread = thread.ok()?;
            if thread.file_name() == *own {
                continue;
            }
            let status = fs::read_to_string(thread.path().join("status")).ok()?;
            let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().trim();
            if !include_servers && field("Name:") == THREAD_NAME {
                continue;
            }
            // State `D` also counts as asleep. A thread is in this state while it waits for a file lock whose holder is
            // waiting for a FUSE reply.
            if !field("State:").starts_with(['S', 'D']) {
                return None;
            }
            // The number of times that the thread has gone to sleep.
            switch_counts.push(field("voluntary_ctxt_switches:").to_owned());
        }
        Some(switch_counts)
    };
    let before = sample();
    before.is_some() && before == sample()
}
