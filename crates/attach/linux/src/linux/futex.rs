//! The threads that wait on futexes. See futex(2).

use super::tracee::Tracee;
use crate::wait_queue::WaitQueue;
use std::cell::RefCell;
use std::rc::{Rc, Weak};

/// A futex word, and the waiters on it that an operation selects.
#[derive(Clone, Copy)]
pub(super) struct Futex {
    /// The first thread of the process.
    pub process: Tracee,
    pub address: u64,
    pub bitset: u32,
    /// Whether other processes may map the word.
    pub is_shared: bool,
}

/// The waiters of a host, oldest first.
#[derive(Default)]
pub(super) struct Futexes(RefCell<Vec<(Futex, Weak<WaitQueue>)>>);

impl Futexes {
    /// Adds a waiter. It is notified when it is woken, and stops waiting when it is dropped.
    pub(super) fn add_waiter(&self, futex: Futex) -> Rc<WaitQueue> {
        let waiter = Rc::default();
        let mut waiters = self.0.borrow_mut();
        waiters.retain(|(_, waiter)| waiter.strong_count() > 0);
        waiters.push((futex, Rc::downgrade(&waiter)));
        waiter
    }

    /// Wakes up to `limit` waiters on a futex, and returns their number.
    pub(super) fn wake(&self, futex: Futex, limit: u64) -> u64 {
        if futex.is_shared {
            // Another process may map the word at any address. Programs must tolerate spurious wake-ups.
            self.wake_if(u64::MAX, |other| other.is_shared && other.process != futex.process);
        }
        self.wake_if(limit, |other| {
            other.process == futex.process && other.address == futex.address && other.bitset & futex.bitset != 0
        })
    }

    /// Wakes all waiters on shared futexes. When a thread exits, the kernel changes the words that other threads use to
    /// join it or to take over its locks, and these are always shared.
    pub(super) fn wake_shared(&self) {
        self.wake_if(u64::MAX, |futex| futex.is_shared);
    }

    fn wake_if(&self, limit: u64, is_selected: impl Fn(&Futex) -> bool) -> u64 {
        let mut waiters = self.0.borrow_mut();
        let selected = waiters.extract_if(.., |(futex, _)| is_selected(futex));

        let mut woken = 0;
        for waiter in selected.filter_map(|(_, waiter)| waiter.upgrade()).take(limit as usize) {
            waiter.notify();
            woken += 1;
        }
        woken
    }
}
