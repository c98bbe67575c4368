//! A node's local clock, which equals the simulator's true time unless a clock fault is active.
//!
//! Drift changes the rate of the clock, and therefore affects measured durations and timers. A timer expires when its
//! clock reaches the deadline, however the rate has changed in between. An offset changes only the wall-clock time and
//! does not affect timers.

use crate::context::RunContext;
use crate::mutex::lock;
use schism_trace::HostId;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;

/// The clocks of all hosts.
pub(crate) struct Clocks {
    context: Arc<RunContext>,
    /// Whether `drifted` is non-empty. Checking this flag first avoids taking the lock on a hot path.
    have_drifted: AtomicBool,
    /// The clocks that have drifted at any point in the run.
    drifted: Mutex<BTreeMap<HostId, Drift>>,
    /// Notified when the rate of a clock changes. Indexed by [`HostId`].
    rate_changes: Vec<Notify>,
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

    /// Returns the state after a change of the drift to `ppm` at true time `now_ns`.
    fn with_rate(self, now_ns: u64, ppm: i64) -> Drift {
        Drift {
            true_ns: now_ns,
            local_ns: self.local_ns(now_ns),
            ppm,
        }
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
    pub(crate) fn new(context: Arc<RunContext>) -> Clocks {
        Clocks {
            have_drifted: AtomicBool::new(false),
            drifted: Mutex::default(),
            rate_changes: context.host_names().iter().map(|_| Notify::new()).collect(),
            offsets_ns: Mutex::default(),
            steps: Notify::new(),
            context,
        }
    }

    /// Sets the drift of `host` as of `now_ns`.
    pub(crate) fn set_rate(&self, host: HostId, now_ns: u64, ppm: i64) {
        let drift = self.drift(host).unwrap_or_default();
        if drift.ppm == ppm {
            return;
        }

        lock(&self.drifted).insert(host, drift.with_rate(now_ns, ppm));
        self.have_drifted.store(true, Ordering::Relaxed);
        self.rate_changes[host.index()].notify_waiters();
    }

    pub(crate) fn set_offset(&self, host: HostId, offset_ns: i64) {
        let previous_ns = lock(&self.offsets_ns).insert(host, offset_ns).unwrap_or(0);
        if previous_ns != offset_ns {
            self.steps.notify_waiters();
        }
    }

    fn drift(&self, host: HostId) -> Option<Drift> {
        if !self.have_drifted.load(Ordering::Relaxed) {
            return None;
        }

        lock(&self.drifted).get(&host).copied()
    }

    /// Returns the local time of `host` at true time `now_ns`.
    pub(crate) fn local_ns(&self, host: HostId, now_ns: u64) -> u64 {
        self.drift(host).map_or(now_ns, |drift| drift.local_ns(now_ns))
    }

    /// Returns the time since the start of the run on the clock of `host`.
    fn now(&self, host: HostId) -> Duration {
        Duration::from_nanos(self.local_ns(host, self.context.recorder().now_ns()))
    }

    /// Waits until the clock of `host` has advanced by `duration`.
    pub(crate) async fn sleep(&self, host: HostId, duration: Duration) {
        let deadline = self.now(host).saturating_add(duration);
        let mut remaining = duration;

        loop {
            let true_remaining = self.drift(host).unwrap_or_default().true_duration(remaining);
            let rate_change = self.rate_changes[host.index()].notified();
            if tokio::time::timeout(true_remaining, rate_change).await.is_err() {
                return;
            }

            remaining = deadline.saturating_sub(self.now(host));
        }
    }

    /// Returns the output of `future`, or `None` if the clock of `host` advances by `duration` first.
    pub(crate) async fn timeout<F: Future>(&self, host: HostId, duration: Duration, future: F) -> Option<F::Output> {
        tokio::select! {
            biased;
            output = future => Some(output),
            () = self.sleep(host, duration) => None,
        }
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
        let fast = Drift {
            ppm: 500,
            ..Drift::default()
        };
        let true_ns = [0, 1, 1_000_500].map(|ns| fast.true_duration(Duration::from_nanos(ns)).as_nanos());
        assert_eq!(true_ns, [0, 1, 1_000_000]);
    }

    #[test]
    fn accumulated_drift_is_kept_when_rate_changes() {
        let fast = Drift::default().with_rate(1_000, 500_000);
        assert_eq!(fast.local_ns(1_000), 1_000);
        assert_eq!(fast.local_ns(3_000), 4_000, "1.5 times as fast");

        let slow = fast.with_rate(3_000, -500_000);
        assert_eq!(slow.local_ns(5_000), 5_000, "half as fast");
        assert_eq!(slow.with_rate(5_000, 0).local_ns(6_000), 6_000);
    }
}
