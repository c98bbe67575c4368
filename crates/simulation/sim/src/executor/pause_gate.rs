//! Pausing and resuming the tasks of a process.

use crate::mutex::lock;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Waker};
use tokio::sync::Notify;

/// The pause flag of a process, with the tasks that are waiting for it to resume.
#[derive(Default)]
pub struct PauseGate {
    /// Checked on every poll of every task.
    is_paused: AtomicBool,
    waiting: Mutex<Vec<Waker>>,
    pub(crate) resumptions: Notify,
}

impl PauseGate {
    /// Stops every task of the process at its next poll.
    pub(crate) fn pause(&self) {
        self.is_paused.store(true, Ordering::Relaxed);
    }

    /// Returns whether the process is paused.
    pub fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::Relaxed)
    }

    /// Resumes the process and wakes its tasks.
    pub(crate) fn resume(&self) {
        self.is_paused.store(false, Ordering::Relaxed);
        let waiting = std::mem::take(&mut *lock(&self.waiting));
        for waker in waiting {
            waker.wake();
        }
        self.resumptions.notify_waiters();
    }

    /// Wakes the current task when the process resumes.
    pub(super) fn wake_on_resume(&self, context: &Context<'_>) {
        lock(&self.waiting).push(context.waker().clone());
    }
}
