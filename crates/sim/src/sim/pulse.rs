//! Tells another thread whether the hosts of a run go on.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

thread_local! {
    static HERE: RefCell<Arc<Pulse>> = RefCell::default();
}

/// The steps of the simulator on one thread. A step takes the hosts less than a millisecond.
#[derive(Debug, Default)]
pub struct Pulse(AtomicU64);

impl Pulse {
    /// The next simulations on this thread can be watched here.
    pub fn watch(self: Arc<Self>) {
        HERE.set(self);
    }

    /// The step that the hosts are at; `None` if no host runs: before a simulation, and while its run is checked.
    pub fn step(&self) -> Option<u64> {
        Some(self.0.load(Ordering::Relaxed)).filter(|step| *step > 0)
    }

    /// The hosts begin another step.
    pub fn begin_step(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// They have ended.
    pub(super) fn end(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    pub(super) fn here() -> Arc<Pulse> {
        HERE.with_borrow(Arc::clone)
    }
}
