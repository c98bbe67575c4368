//! The interest list of an epoll instance. See epoll(7).

use super::readiness::{ALWAYS_REPORTED, READABLE};
use crate::wait_queue::WaitQueue;
use nix::errno::Errno;
use nix::libc::{
    EPOLL_CTL_ADD, EPOLL_CTL_DEL, EPOLL_CTL_MOD, EPOLLERR, EPOLLET, EPOLLEXCLUSIVE, EPOLLHUP, EPOLLIN, EPOLLONESHOT,
    EPOLLOUT, EPOLLWAKEUP,
};
use nix::poll::PollFlags;
use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Wake, Waker};

/// A `struct epoll_event`: the events, and two words of data.
pub(super) type Event = [u32; 3];

/// The flags that an entry with `EPOLLEXCLUSIVE` may have.
const EXCLUSIVE_FLAGS: i32 = EPOLLEXCLUSIVE | EPOLLIN | EPOLLOUT | EPOLLERR | EPOLLHUP | EPOLLWAKEUP | EPOLLET;

/// An open file that can be polled.
pub(super) trait Pollable {
    /// Returns the current events, and wakes `waker` when they may have changed.
    fn poll(&self, waker: &Waker) -> PollFlags;
}

/// An epoll instance.
#[derive(Default)]
pub(super) struct Epoll {
    entries: RefCell<Vec<Entry>>,
    waiters: Arc<WaitQueue>,
}

struct Entry {
    fd: i32,
    /// The file, which leaves the list when its last descriptor is closed.
    file: Weak<dyn Pollable>,
    /// `None` after the entry has been removed. Adding it again reuses its waker, which the file may still hold.
    event: Option<Event>,
    /// Whether an entry with `EPOLLONESHOT` has been reported.
    is_disabled: bool,
    candidate: Arc<Candidate>,
}

/// The waker of an entry. Only the entries that it has marked are polled, like those on the kernel's ready list.
struct Candidate {
    is_marked: AtomicBool,
    waiters: Arc<WaitQueue>,
}

impl Wake for Candidate {
    fn wake(self: Arc<Self>) {
        self.is_marked.store(true, Relaxed);
        self.waiters.notify();
    }
}

impl Entry {
    /// Creates an entry that has not been added yet.
    fn new(fd: i32, file: Weak<dyn Pollable>, waiters: Arc<WaitQueue>) -> Entry {
        let candidate = Arc::new(Candidate {
            is_marked: AtomicBool::new(false),
            waiters,
        });
        Entry {
            fd,
            file,
            event: None,
            is_disabled: false,
            candidate,
        }
    }

    /// Returns the event to report, if any. The entry stays marked only if there is one.
    fn poll(&self) -> Option<Event> {
        let is_marked = &self.candidate.is_marked;
        let [interest, data_low, data_high] = self.event?;
        if self.is_disabled || !is_marked.load(Relaxed) {
            return None;
        }

        is_marked.store(false, Relaxed);
        let waker = Waker::from(self.candidate.clone());
        let file = self.file.upgrade()?;
        let events = file.poll(&waker) & (PollFlags::from_bits_retain(interest as i16) | ALWAYS_REPORTED);
        if events.is_empty() {
            return None;
        }

        is_marked.store(true, Relaxed);
        Some([events.bits() as u32, data_low, data_high])
    }

    fn has_flag(&self, flag: i32) -> bool {
        self.event.is_some_and(|[flags, ..]| flags & flag as u32 != 0)
    }
}

impl Epoll {
    /// Adds, modifies or removes an entry. See epoll_ctl(2).
    pub(super) fn control(&self, operation: i32, fd: i32, file: Rc<dyn Pollable>, event: Event) -> Result<(), Errno> {
        let flags = event[0] as i32;
        if flags & EPOLLEXCLUSIVE != 0 && (operation == EPOLL_CTL_MOD || flags & !EXCLUSIVE_FLAGS != 0) {
            return Err(Errno::EINVAL);
        }

        let mut entries = self.entries.borrow_mut();
        entries.retain(|entry| entry.file.strong_count() > 0);

        // Every operation finds or creates an entry. The descriptor is registered only while that entry has an event.
        let file = Rc::downgrade(&file);
        let is_same = |entry: &Entry| entry.fd == fd && entry.file.ptr_eq(&file);
        let index = match entries.iter().position(is_same) {
            Some(index) => index,
            None => {
                entries.push(Entry::new(fd, file, self.waiters.clone()));
                entries.len() - 1
            }
        };

        let entry = &mut entries[index];
        entry.event = match (operation, entry.event) {
            (EPOLL_CTL_MOD, Some(_)) if entry.has_flag(EPOLLEXCLUSIVE) => return Err(Errno::EINVAL),
            (EPOLL_CTL_ADD, None) | (EPOLL_CTL_MOD, Some(_)) => Some(event),
            (EPOLL_CTL_DEL, Some(_)) => None,
            (EPOLL_CTL_ADD, Some(_)) => return Err(Errno::EEXIST),
            (EPOLL_CTL_MOD | EPOLL_CTL_DEL, None) => return Err(Errno::ENOENT),
            _ => return Err(Errno::EINVAL),
        };

        // Have the next wait check whether the file is ready.
        entry.is_disabled = false;
        entry.candidate.wake_by_ref();
        Ok(())
    }

    /// Returns up to `limit` events, and wakes `waker` when there may be more.
    pub(super) fn take_events(&self, limit: usize, waker: &Waker) -> Vec<Event> {
        self.waiters.register(waker);

        let mut entries = self.entries.borrow_mut();
        let mut events = Vec::new();
        for index in 0..entries.len() {
            let entry = &mut entries[index];
            let Some(event) = entry.poll() else { continue };
            entry.is_disabled = entry.has_flag(EPOLLONESHOT);
            entry.candidate.is_marked.store(!entry.has_flag(EPOLLET), Relaxed);
            events.push(event);
            if events.len() == limit {
                // The next call starts with the other entries, so that none is starved.
                entries.rotate_left(index + 1);
                break;
            }
        }
        events
    }

    /// Returns whether there are events to take, and wakes `waker` when that may have changed.
    pub(super) fn poll(&self, waker: &Waker) -> PollFlags {
        self.waiters.register(waker);
        let has_events = self.entries.borrow().iter().any(|entry| entry.poll().is_some());
        if has_events { READABLE } else { PollFlags::empty() }
    }
}
