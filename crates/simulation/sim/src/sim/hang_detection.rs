//! A step counter that lets another thread detect a hung run.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

thread_local! {
    static CURRENT: RefCell<Arc<StepCounter>> = RefCell::default();
}

/// A counter of the simulator's steps on one thread. A step normally takes less than a millisecond.
#[derive(Debug, Default)]
pub struct StepCounter(AtomicU64);

impl StepCounter {
    /// Installs this counter for subsequent simulations on the current thread.
    pub fn install(self: Arc<Self>) {
        CURRENT.set(self);
    }

    /// Returns the current step number, or `None` if no host is running, for example before a simulation or while its
    /// results are checked.
    pub fn current_step(&self) -> Option<u64> {
        let step = self.0.load(Ordering::Relaxed);
        (step > 0).then_some(step)
    }

    /// Records the start of a step.
    pub fn start_step(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that the hosts have stopped running.
    pub(super) fn end(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    pub(super) fn current() -> Arc<StepCounter> {
        CURRENT.with_borrow(Arc::clone)
    }
}
