//! The counter behind eventfd(2) and timerfd_create(2).

use super::readiness::{READABLE, WRITABLE};
use crate::wait_queue::WaitQueue;
use nix::errno::Errno;
use nix::poll::PollFlags;
use std::cell::Cell;
use std::task::Waker;

/// The largest value that writes can produce.
const MAX_VALUE: u64 = u64::MAX - 1;

/// A number that is readable while it is not zero.
#[derive(Default)]
pub(super) struct Counter {
    value: Cell<u64>,
    /// Whether a read takes 1 instead of the whole value.
    is_semaphore: bool,
    /// Whether the next read fails, because the wall clock has been set.
    is_cancelled: Cell<bool>,
    has_blocked_writer: Cell<bool>,
    waiters: WaitQueue,
}

impl Counter {
    pub(super) fn new(value: u64, is_semaphore: bool) -> Counter {
        Counter {
            value: Cell::new(value),
            is_semaphore,
            ..Counter::default()
        }
    }

    pub(super) fn add(&self, amount: u64) {
        self.value.set(self.value.get().saturating_add(amount));
        self.waiters.notify();
    }

    /// Adds the number in a write to an eventfd.
    pub(super) fn write(&self, bytes: &[u8]) -> Result<usize, Errno> {
        let amount = u64::from_ne_bytes(bytes.try_into().or(Err(Errno::EINVAL))?);
        if amount > MAX_VALUE {
            return Err(Errno::EINVAL);
        }
        if self.value.get() > MAX_VALUE - amount {
            self.has_blocked_writer.set(true);
            return Err(Errno::EAGAIN);
        }

        self.add(amount);
        Ok(bytes.len())
    }

    pub(super) fn clear(&self) {
        self.value.set(0);
        self.is_cancelled.set(false);
    }

    pub(super) fn cancel(&self) {
        self.is_cancelled.set(true);
        self.waiters.notify();
    }

    pub(super) fn read(&self, max_bytes: usize) -> Result<Vec<u8>, Errno> {
        if max_bytes < size_of::<u64>() {
            return Err(Errno::EINVAL);
        }
        let was_cancelled = self.is_cancelled.take();
        if was_cancelled {
            return Err(Errno::ECANCELED);
        }
        if self.value.get() == 0 {
            return Err(Errno::EAGAIN);
        }

        let amount = if self.is_semaphore { 1 } else { self.value.get() };
        self.value.set(self.value.get() - amount);
        if self.has_blocked_writer.take() {
            self.waiters.notify();
        }
        Ok(amount.to_ne_bytes().to_vec())
    }

    /// Returns the current events, and wakes `waker` when they may have changed.
    pub(super) fn poll(&self, waker: &Waker) -> PollFlags {
        self.waiters.register(waker);
        if self.value.get() > 0 || self.is_cancelled.get() {
            READABLE | WRITABLE
        } else {
            WRITABLE
        }
    }
}
