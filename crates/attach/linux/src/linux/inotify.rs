//! An inotify instance. See inotify(7).
//!
//! The kernel keeps the watches and queues the events. Only a running thread of the same host causes events, so the
//! simulator looks for new ones whenever such a thread stops.

use super::readiness::READABLE;
use crate::wait_queue::WaitQueue;
use nix::errno::Errno;
use nix::libc::inotify_event;
use nix::poll::PollFlags;
use std::cell::Cell;
use std::fs::File;
use std::mem::offset_of;
use std::task::Waker;

/// An inotify instance, whose placeholder is a real one.
pub(super) struct Inotify {
    /// The simulator's descriptor of the instance, which does not block.
    file: File,
    /// The length of the queue when it was last checked or read.
    unread_bytes: Cell<usize>,
    waiters: WaitQueue,
    /// The kernel's cookie for the last rename. It counts the renames of the whole machine.
    last_real_cookie: Cell<u32>,
    /// The number of renames that this instance has reported, which replaces that cookie.
    renames: Cell<u32>,
}

impl Inotify {
    pub(super) fn new(file: File) -> Inotify {
        Inotify {
            file,
            unread_bytes: Cell::new(0),
            waiters: WaitQueue::default(),
            last_real_cookie: Cell::new(0),
            renames: Cell::new(0),
        }
    }

    /// Wakes the waiting threads if the kernel has queued new events.
    pub(super) fn check_for_events(&self) {
        let queued_bytes = rustix::io::ioctl_fionread(&self.file).unwrap_or(0) as usize;
        if queued_bytes > self.unread_bytes.get() {
            self.waiters.notify();
        }
        self.unread_bytes.set(queued_bytes);
    }

    fn unread_bytes(&self) -> usize {
        self.unread_bytes.get()
    }

    /// Removes the events that fit into `max_bytes`, and returns them.
    pub(super) fn read(&self, max_bytes: usize) -> Result<Vec<u8>, Errno> {
        self.check_for_events();
        if self.unread_bytes() == 0 {
            return Err(Errno::EAGAIN);
        }

        let mut events = vec![0; max_bytes.min(self.unread_bytes())];
        let length = nix::unistd::read(&self.file, &mut events)?;
        events.truncate(length);
        self.unread_bytes.update(|unread| unread - length);

        self.replace_cookies(&mut events);
        Ok(events)
    }

    fn replace_cookies(&self, mut events: &mut [u8]) {
        let field = |offset| offset..offset + size_of::<u32>();

        while !events.is_empty() {
            let cookie = &mut events[field(offset_of!(inotify_event, cookie))];
            let stable = self.stable_cookie(bytemuck::pod_read_unaligned(cookie));
            cookie.copy_from_slice(&stable.to_ne_bytes());

            let name_bytes: u32 = bytemuck::pod_read_unaligned(&events[field(offset_of!(inotify_event, len))]);
            events = &mut events[size_of::<inotify_event>() + name_bytes as usize..];
        }
    }

    fn stable_cookie(&self, real: u32) -> u32 {
        let is_rename = real != 0;
        if !is_rename {
            return 0;
        }

        // The two events of a rename are adjacent, because only one thread runs at a time.
        if real != self.last_real_cookie.get() {
            self.last_real_cookie.set(real);
            self.renames.update(|renames| renames + 1);
        }
        self.renames.get()
    }

    /// Returns the current events, and wakes `waker` when they may have changed.
    pub(super) fn poll(&self, waker: &Waker) -> PollFlags {
        self.waiters.register(waker);
        if self.unread_bytes() > 0 {
            READABLE
        } else {
            PollFlags::empty()
        }
    }
}
