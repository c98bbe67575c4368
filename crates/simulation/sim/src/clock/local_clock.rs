//! A node's local clock, which equals the simulator's true time unless a clock fault is active.
//!
//! Drift changes the rate of the clock, and therefore affects measured durations and timers. A timer expires when its
//! clock reaches the deadline, however the rate has changed in between. An offset changes only the wall-clock time and
//! does not affect timers.

use crate::context::RunContext;
use crate::mutex::lock;
use litemap::LiteMap;
use schism_trace::HostId;
use schism_trace::time::{DurationExt, LocalTime, TrueTime};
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
    drifted: Mutex<LiteMap<HostId, Drift>>,
    /// Notified when the rate of a clock changes. Indexed by [`HostId`].
    rate_changes: Vec<Notify>,
    /// The offsets of the wall clocks, in nanoseconds.
    offsets_ns: Mutex<LiteMap<HostId, i64>>,
    /// Notified when an offset changes.
    steps: Notify,
}

/// The state of a clock at its last rate change.
#[derive(Clone, Copy, Default)]
struct Drift {
    true_time: TrueTime,
    local_time: LocalTime,
    ppm: i64,
}

const MILLION: i128 = 1_000_000;

impl Drift {
    fn local_time(self, now: TrueTime) -> LocalTime {
        let true_elapsed = now - self.true_time;
        let local_nanos = i128::from(true_elapsed.whole_nanos()) * (MILLION + i128::from(self.ppm)) / MILLION;
        self.local_time + Duration::from_nanos(local_nanos as u64)
    }

    /// Returns the state after a change of the drift to `ppm` at true time `now`.
    fn with_rate(self, now: TrueTime, ppm: i64) -> Drift {
        Drift {
            true_time: now,
            local_time: self.local_time(now),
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

    /// Sets the drift of `host` as of `now`.
    pub(crate) fn set_rate(&self, host: HostId, now: TrueTime, ppm: i64) {
        let drift = self.drift(host).unwrap_or_default();
        if drift.ppm == ppm {
            return;
        }

        lock(&self.drifted).insert(host, drift.with_rate(now, ppm));
        self.have_drifted.store(true, Ordering::Relaxed);
        self.rate_changes[host.index()].notify_waiters();
    }

    pub(crate) fn set_offset(&self, host: HostId, offset_ns: i64) {
        let previous_offset_ns = lock(&self.offsets_ns).insert(host, offset_ns).unwrap_or(0);
        if previous_offset_ns != offset_ns {
            self.steps.notify_waiters();
        }
    }

    fn drift(&self, host: HostId) -> Option<Drift> {
        if !self.have_drifted.load(Ordering::Relaxed) {
            return None;
        }

        lock(&self.drifted).get(&host).copied()
    }

    /// Returns the local time of `host` at true time `now`.
    pub(crate) fn local_time(&self, host: HostId, now: TrueTime) -> LocalTime {
        match self.drift(host) {
            Some(drift) => drift.local_time(now),
            None => LocalTime::from_nanos(now.as_nanos()),
        }
    }

    /// Returns the current time on the clock of `host`.
    fn now(&self, host: HostId) -> LocalTime {
        self.local_time(host, self.context.recorder().now())
    }

    /// Waits until the clock of `host` has advanced by `duration`.
    pub(crate) async fn sleep(&self, host: HostId, duration: Duration) {
        let deadline = self.now(host) + duration;
        let mut remaining = duration;

        loop {
            let true_remaining = self.drift(host).unwrap_or_default().true_duration(remaining);
            let rate_change = self.rate_changes[host.index()].notified();
            if tokio::time::timeout(true_remaining, rate_change).await.is_err() {
                return;
            }

            remaining = deadline - self.now(host);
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
        let true_nanos = [0, 1, 1_000_500].map(|ns| fast.true_duration(Duration::from_nanos(ns)).as_nanos());
        assert_eq!(true_nanos, [0, 1, 1_000_000]);
    }

    #[test]
    fn accumulated_drift_is_kept_when_rate_changes() {
        let true_us = TrueTime::from_micros;
        let local_us = LocalTime::from_micros;
        let fifty_percent_ppm = 500_000;

        // From 1 to 3 microseconds, the clock gains one.
        let fast = Drift::default().with_rate(true_us(1), fifty_percent_ppm);
        assert_eq!(fast.local_time(true_us(1)), local_us(1));
        assert_eq!(fast.local_time(true_us(3)), local_us(4), "1.5 times as fast");

        // From 3 to 5 microseconds, it loses that gain.
        let slow = fast.with_rate(true_us(3), -fifty_percent_ppm);
        assert_eq!(slow.local_time(true_us(5)), local_us(5), "half as fast");

        let exact = slow.with_rate(true_us(5), 0);
        assert_eq!(exact.local_time(true_us(6)), local_us(6));
    }
}
