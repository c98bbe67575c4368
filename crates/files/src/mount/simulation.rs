//! Serves a simulation, whose hosts all run on one thread: what that asks is answered at once, in its order.
//!
//! What other threads of its process ask waits for their turn: until every thread sleeps. Then either the simulation waits for them,
//! or it has asked how much room there is (`statfs`), as [`Disk::settle`](super::Disk::settle) does, which is answered last. So the
//! threads of a database come one after the other, and always at the same place in a run.

use super::server::{Server, Then};
use super::wire::{Answer, Operation, Request, WRITE_HEAD};
use super::{Shared, lock, mounted, next, reply, room};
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

/// What the threads that serve call themselves.
const NAME: &str = "schism disk";
/// How long nobody may have asked anything before it is looked whether all threads sleep.
const PAUSE: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000 };
/// After this long a thread that never sleeps holds up nobody any more.
const PATIENCE: Duration = Duration::from_secs(10);

/// Mounts a disk, and starts the thread that answers until it is unmounted.
pub(crate) fn serve(shared: &Arc<Shared>, folder: &Path, user: u32) -> io::Result<JoinHandle<()>> {
    let (shared, folder, (said, ready)) = (shared.clone(), folder.to_owned(), channel());
    let serving = move || {
        let device = match have_own_files().and_then(|()| mounted(&folder)) {
            Ok(device) => device,
            Err(error) => return drop(said.send(Err(error))),
        };
        let (server, answer, mut late) = (Server::default(), Answer(Vec::with_capacity(4096)), room());
        late.clear();
        let _ = said.send(Ok(()));
        Serving { shared: &shared, device: &device, server, answer, late }.serve(user);
    };
    let thread = Builder::new().name(NAME.into()).spawn(serving)?;
    ready.recv().expect("it says how it went")?;
    Ok(thread)
}

/// From now on this thread has files of its own, and none is open. When the process is killed while it waits for its own disk, the
/// device is closed with this thread, and nobody waits any more.
fn have_own_files() -> io::Result<()> {
    unshare(CloneFlags::CLONE_FILES)?;
    let open: Vec<_> = fs::read_dir("/proc/thread-self/fd")?.filter_map(|file| Some(file.ok()?.file_name())).collect();
    for file in open.iter().filter_map(|file| file.to_str()?.parse::<i32>().ok()).filter(|file| *file > 2) {
        // The list itself is closed by now.
        let _ = close(file);
    }
    Ok(())
}

struct Serving<'a> {
    shared: &'a Shared,
    device: &'a File,
    server: Server,
    answer: Answer,
    /// Requests that were answered, and not carried out yet.
    late: Vec<u8>,
}

impl Serving<'_> {
    fn serve(mut self, user: u32) {
        let mut bytes = room();
        // The requests of each thread, the simulation's last.
        let mut waiting: BTreeMap<(bool, u32), VecDeque<Vec<u8>>> = BTreeMap::new();
        let mut since = Instant::now();
        loop {
            if let Some(mut first) = waiting.first_entry()
                && self.is_quiet_for(PAUSE)
            {
                // Who fell asleep while this looked may have asked something before.
                if all_sleep(false) && self.is_quiet_for(Timespec::default()) || since.elapsed() > PATIENCE {
                    let request = first.get_mut().pop_front().expect("whoever has no request does not wait");
                    if first.get().is_empty() {
                        first.remove();
                    }
                    self.shared.is_awaited.store(!waiting.is_empty(), Ordering::Relaxed);
                    self.answer(&request);
                    since = Instant::now();
                }
                continue;
            }
            let Some(length) = next(self.device, &mut bytes) else { return };
            let request = Request::new(&bytes[..length]);
            if request.is_write_back() && self.late.len() + length <= self.late.capacity() {
                self.acknowledge(&bytes[..length]);
                continue;
            }
            self.catch_up();
            let is_user = request.thread == user;
            let waits = match is_user {
                true => request.operation == Operation::StatFs,
                false => match name_of(request.thread) {
                    Some(name) if name != NAME => {
                        lock(&self.shared.others).insert(name);
                        true
                    }
                    // The kernel's, of another process, or about this mount itself.
                    _ => false,
                },
            };
            if !waits {
                self.answer(&bytes[..length]);
                continue;
            }
            if waiting.is_empty() {
                since = Instant::now();
            }
            waiting.entry((is_user, request.thread)).or_default().push_back(bytes[..length].to_vec());
            self.shared.is_awaited.store(true, Ordering::Relaxed);
        }
    }

    /// Whether nobody asks anything for so long.
    fn is_quiet_for(&self, pause: Timespec) -> bool {
        poll(&mut [PollFd::new(self.device, PollFlags::IN)], Some(&pause)) == Ok(0)
    }

    /// Answers the kernel, which writes memory that is shared with a file, and carries that out later. Until it has its answer, this
    /// process may get no more memory, in which this could be carried out: `munmap(2)` waits for it with the process's map locked.
    fn acknowledge(&mut self, bytes: &[u8]) {
        self.late.extend_from_slice(bytes);
        let request = Request::new(bytes);
        self.answer.begin();
        self.answer.u32s(&[request.rest().len() as u32 - WRITE_HEAD, 0]);
        reply(self.device, &mut self.answer, request.unique, Ok(()));
    }

    /// Carries out what was only answered.
    fn catch_up(&mut self) {
        let late = std::mem::take(&mut self.late);
        let mut rest = &late[..];
        while let Some(length) = rest.first_chunk().map(|length| u32::from_ne_bytes(*length) as usize) {
            let mut files = lock(&self.shared.files);
            files.at(0);
            self.answer.begin();
            // The kernel has dropped it, whatever becomes of it.
            let _ = self.server.serve(&mut files, &mut Request::new(&rest[..length]), &mut self.answer);
            rest = &rest[length..];
        }
        self.late = late;
        self.late.clear();
    }

    fn answer(&mut self, bytes: &[u8]) {
        let mut request = Request::new(bytes);
        self.answer.begin();
        let mut files = lock(&self.shared.files);
        // Each change has a moment of its own. How often the kernel asks for what it has forgotten is its affair.
        if request.operation.changes() {
            files.at(0);
        }
        let served = match self.server.serve(&mut files, &mut request, &mut self.answer) {
            Ok(Then::Nothing) => return,
            Ok(Then::Sync { id, data_only }) => files.sync(id, data_only),
            served => served.map(drop),
        };
        drop(files);
        reply(self.device, &mut self.answer, request.unique, served);
    }
}

/// What a thread of this process calls itself.
fn name_of(thread: u32) -> Option<String> {
    fs::read_to_string(format!("/proc/self/task/{thread}/comm")).ok().map(|name| name.trim().to_owned())
}

/// Whether all other threads of this process sleep, and have slept while this looked. `even_disks`: those that serve disks, too.
pub(crate) fn all_sleep(even_disks: bool) -> bool {
    let own = gettid().as_raw_nonzero().to_string();
    let look = || -> Option<Vec<String>> {
        let mut slept = Vec::new();
        for thread in fs::read_dir("/proc/self/task").ok()? {
            let thread = thread.ok()?;
            if thread.file_name() == *own {
                continue;
            }
            let status = fs::read_to_string(thread.path().join("status")).ok()?;
            let of = |name: &str| status.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().trim();
            if !even_disks && of("Name:") == NAME {
                continue;
            }
            // `D`: it waits for a file at which another one is at work, who waits for an answer.
            if !of("State:").starts_with(['S', 'D']) {
                return None;
            }
            // How often it fell asleep.
            slept.push(of("voluntary_ctxt_switches:").to_owned());
        }
        Some(slept)
    };
    let before = look();
    before.is_some() && before == look()
}
