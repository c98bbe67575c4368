//! The tasks that wait for an object to change.

use schism_sim::host::lock;
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};

/// A list of wakers that also counts its notifications.
#[derive(Default)]
pub(crate) struct WaitQueue(Mutex<Waiters>);

#[derive(Default)]
struct Waiters {
    wakers: Vec<Waker>,
    notifications: u64,
}

impl WaitQueue {
    /// Registers `waker` for the next notification. Returns the number of notifications so far.
    pub(crate) fn register(&self, waker: &Waker) -> u64 {
        let mut waiters = lock(&self.0);
        if !waiters.wakers.iter().any(|known| known.will_wake(waker)) {
            waiters.wakers.push(waker.clone());
        }
        waiters.notifications
    }

    /// Returns the number of notifications so far.
    pub(crate) fn notifications(&self) -> u64 {
        lock(&self.0).notifications
    }

    /// Wakes all registered tasks.
    pub(crate) fn notify(&self) {
        let mut waiters = lock(&self.0);
        waiters.notifications += 1;
        let wakers = std::mem::take(&mut waiters.wakers);
        // If epoll instances contain each other, a waker notifies this queue again.
        drop(waiters);
        for waker in wakers {
            waker.wake();
        }
    }
}

impl Wake for WaitQueue {
    fn wake(self: Arc<Self>) {
        self.notify();
    }
}
