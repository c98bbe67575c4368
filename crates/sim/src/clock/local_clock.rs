//! A node's local clock, which equals the simulator's true time unless a clock fault is active.
//!
//! Drift changes the rate of the clock, and therefore affects measured durations and new timers. An existing timer
//! keeps the rate that applied when the timer was set. An offset changes only the wall-clock time and does not affect
//! timers.

use crate::mutex::lock;
use schism_trace::HostId;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// The clocks that have drifted at any point in the run.
#[derive(Default)]
pub(crate) struct Clocks {
    /// Whether `drifted` is non-empty. Checking this flag first avoids taking the lock on a hot path.
    have_drifted: AtomicBool,
    drifted: Mutex<BTreeMap<HostId, Drift>>,
    /// The offsets of the wall clocks, in nanoseconds.
    offsets_ns: Mutex<BTreeMap<HostId, i64>>,
    /// Notified when an offset changes.
    steps: Notify,
}

/// The state of a clock at its last rate change.
#[derive(Clone, Copy, Default)]
struct Drift {
    true_ns: u64,
    local_ns: u64,
    ppm: i64,
}

const MILLION: i128 = 1_000_000;

impl Drift {
    fn local_ns(self, now_ns: u64) -> u64 {
        let elapsed_ns = i128::from(now_ns - self.true_ns) * (MILLION + i128::from(self.ppm)) / MILLION;
        self.local_ns + elapsed_ns as u64
    }

    fn true_duration(self, duration: Duration) -> Duration {
        if self.ppm == 0 || duration.is_zero() {
            return duration;
        }
        let ns = duration.as_nanos() as i128 * MILLION / (MILLION + i128::from(self.ppm)).max(1);
        // A loop that sleeps until a deadline would never end if its last nanosecond took no time.
        Duration::from_nanos(u64::try_from(ns).unwrap_or(u64::MAX).max(1))
    }
}

impl Clocks {
    /// Sets the drift of `host` as of `now_ns`.
    pub(crate) fn set_rate(&self, host: HostId, now_ns: u64, ppm: i64) {
        let mut drifted = lock(&self.drifted);
        if ppm != 0 || drifted.contains_key(&host) {
            let drift = drifted.entry(host).or_insert(Drift { true_ns: now_ns, local_ns: now_ns, ppm: 0 });
            *drift = Drift { true_ns: now_ns, local_ns: drift.local_ns(now_ns), ppm };
            self.have_drifted.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn set_offset(&self, host: HostId, offset_ns: i64) {
        if lock(&self.offsets_ns).insert(host, offset_ns).unwrap_or(0) != offset_ns {
            self.steps.notify_waiters();
        }
    }

    fn drift(&self, host: HostId) -> Option<Drift> {
        self.have_drifted.load(Ordering::Relaxed).then(|| lock(&self.drifted).get(&host).copied())?
    }

    /// Returns the local time of `host` at true time `now_ns`.
    pub(crate) fn local_ns(&self, host: HostId, now_ns: u64) -> u64 {
        self.drift(host).map_or(now_ns, |drift| drift.local_ns(now_ns))
    }

    /// Converts a duration on the clock of `host` to true time.
    pub(crate) fn true_duration(&self, host: HostId, duration: Duration) -> Duration {
        self.drift(host).map_or(duration, |drift| drift.true_duration(duration))
    }

    /// Returns a future that completes when an offset next changes.
    pub(crate) fn next_step(&self) -> impl Future<Output = ()> + '_ {
        self.steps.notified()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortest_sleep_on_a_fast_clock_takes_time() {
        let fast = Drift { ppm: 500, ..Drift::default() };
        let true_ns = [0, 1, 1_000_500].map(|ns| fast.true_duration(Duration::from_nanos(ns)).as_nanos());
        assert_eq!(true_ns, [0, 1, 1_000_000]);
    }

    #[test]
    fn accumulated_drift_is_kept_when_rate_changes() {
        let (clocks, host) = (Clocks::default(), HostId(1));
        clocks.set_rate(host, 0, 0);
        assert!(clocks.drift(host).is_none());
        clocks.set_rate(host, 1_000, 500_000);
        assert_eq!(clocks.drift(host).unwrap().local_ns(1_000), 1_000);
        assert_eq!(clocks.drift(host).unwrap().local_ns(3_000), 4_000, "1.5 times as fast");
        clocks.set_rate(host, 3_000, -500_000);
        assert_eq!(clocks.drift(host).unwrap().local_ns(5_000), 5_000, "half as fast");
        clocks.set_rate(host, 5_000, 0);
        assert_eq!(clocks.drift(host).unwrap().local_ns(6_000), 6_000);
    }
}
