//! The clock of a run on real processes. It is based on the kernel's monotonic clock, which all processes share.

use rustix::time::{ClockId, clock_gettime};
use schism_core::host::event_recorder::RecorderClock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Returns the kernel's monotonic clock in nanoseconds, from an arbitrary epoch.
pub(crate) fn monotonic_ns() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// A clock that measures the time since the start of a run.
#[derive(Default)]
pub(crate) struct RunClock {
    /// The monotonic time at which the run started, or 0 if it has not started.
    started_ns: AtomicU64,
}

impl RunClock {
    /// Marks the current time as the start of the run.
    pub(crate) fn start(&self) {
        self.started_ns.store(monotonic_ns(), Ordering::Release);
    }
}

impl RecorderClock for RunClock {
    fn now_ns(&self) -> Option<u64> {
        let started_ns = self.started_ns.load(Ordering::Acquire);
        (started_ns > 0).then(|| monotonic_ns().saturating_sub(started_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_has_no_reading_before_the_run_starts() {
        let clock = RunClock::default();
        assert_eq!(clock.now_ns(), None);
        clock.start();
        let first = clock.now_ns().expect("the clock should have started");
        assert!(clock.now_ns().expect("the clock should have started") >= first);
    }
}
