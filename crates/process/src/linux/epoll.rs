//! The interest list of an epoll instance. See epoll(7).

use super::channel::{READABLE, Readiness};
use crate::wait_queue::WaitQueue;
use nix::errno::Errno;
use nix::libc::{EPOLL_CTL_ADD, EPOLL_CTL_DEL, EPOLL_CTL_MOD, EPOLLET, EPOLLONESHOT};
use nix::poll::PollFlags;
use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::task::Waker;

/// A `struct epoll_event`: the events, and two words of data.
pub(super) type Event = [u32; 3];

/// An open file that can be polled.
pub(super) trait Pollable {
    /// Returns the current events, and wakes `waker` when they may have changed.
    fn poll(&self, waker: &Waker) -> Readiness;

    /// Returns the events among `interest`, together with errors and hang-ups, which are always reported.
    fn poll_for(&self, interest: PollFlags, waker: &Waker) -> Readiness {
        let readiness = self.poll(waker);
        Readiness { events: readiness.events & (interest | PollFlags::POLLERR | PollFlags::POLLHUP), ..readiness }
    }
}

/// An epoll instance.
#[derive(Default)]
pub(super) struct Epoll {
    entries: RefCell<Vec<Entry>>,
    /// The threads that must scan the entries again after a change.
    waiters: WaitQueue,
}

struct Entry {
    fd: i32,
    /// The file, which leaves the list when its last descriptor is closed.
    file: Weak<dyn Pollable>,
    event: Event,
    /// The file's [`Readiness::edges`] when it was last reported.
    reported_edges: Option<u64>,
}

impl Entry {
    /// Returns the readiness of the file if it should be reported.
    fn poll(&self, waker: &Waker) -> Option<Readiness> {
        let has_flag = |flag: i32| self.event[0] & flag as u32 != 0;
        if has_flag(EPOLLONESHOT) && self.reported_edges.is_some() {
            return None;
        }
        let readiness = self.file.upgrade()?.poll_for(PollFlags::from_bits_retain(self.event[0] as i16), waker);
        let is_repeated = has_flag(EPOLLET) && self.reported_edges == Some(readiness.edges);
        (!readiness.events.is_empty() && !is_repeated).then_some(readiness)
    }
}

impl Epoll {
    /// Adds, modifies or removes an entry. See epoll_ctl(2).
    pub(super) fn control(&self, operation: i32, fd: i32, file: Rc<dyn Pollable>, event: Event) -> Result<(), Errno> {
        let mut entries = self.entries.borrow_mut();
        entries.retain(|entry| entry.file.strong_count() > 0);
        let entry = Entry { fd, file: Rc::downgrade(&file), event, reported_edges: None };
        match (operation, entries.iter().position(|known| known.fd == fd && known.file.ptr_eq(&entry.file))) {
            (EPOLL_CTL_ADD, None) => entries.push(entry),
            (EPOLL_CTL_ADD, Some(_)) => return Err(Errno::EEXIST),
            (EPOLL_CTL_MOD, Some(index)) => entries[index] = entry,
            (EPOLL_CTL_DEL, Some(index)) => drop(entries.remove(index)),
            (EPOLL_CTL_MOD | EPOLL_CTL_DEL, None) => return Err(Errno::ENOENT),
            _ => return Err(Errno::EINVAL),
        }
        self.waiters.notify();
        Ok(())
    }

    /// Returns up to `limit` events, and wakes `waker` when there may be more.
    pub(super) fn take_events(&self, limit: usize, waker: &Waker) -> Vec<Event> {
        self.waiters.register(waker);
        let (mut entries, mut events) = (self.entries.borrow_mut(), Vec::new());
        for index in 0..entries.len() {
            let entry = &mut entries[index];
            let Some(readiness) = entry.poll(waker) else { continue };
            entry.reported_edges = Some(readiness.edges);
            events.push([readiness.events.bits() as u32, entry.event[1], entry.event[2]]);
            if events.len() == limit {
                // The next call starts with the other entries, so that none is starved.
                entries.rotate_left(index + 1);
                break;
            }
        }
        events
    }

    /// Returns whether there are events to take, and wakes `waker` when that may have changed.
    pub(super) fn poll(&self, waker: &Waker) -> Readiness {
        let mut readiness = Readiness { events: PollFlags::empty(), edges: self.waiters.register(waker) };
        // The entries are already borrowed if the instance contains itself.
        let Ok(entries) = self.entries.try_borrow_mut() else { return readiness };
        for ready in entries.iter().filter_map(|entry| entry.poll(waker)) {
            readiness = Readiness { events: READABLE, edges: readiness.edges + ready.edges };
        }
        readiness
    }
}
