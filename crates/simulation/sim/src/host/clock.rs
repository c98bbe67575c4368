//! The methods of [`Host`] for its clock and timers.

use super::{Host, SimStateAccess};
use schism_trace::time::{LocalTime, TrueTime, WallTime};
use std::sync::atomic::Ordering;
use std::time::Duration;

impl Host {
    /// Returns this host's monotonic time. Timers and leases use this clock.
    pub fn local_time(&self) -> LocalTime {
        self.record_clock_use();
        self.sim_state().clocks().local_time(self.id(), self.now())
    }

    /// Returns this host's wall-clock time, including any offset.
    pub fn wall_time(&self) -> WallTime {
        self.record_clock_use();
        self.wall_time_at(self.now())
    }

    /// Returns this host's wall-clock time at true time `now`.
    pub(crate) fn wall_time_at(&self, now: TrueTime) -> WallTime {
        let offset_ns = self
            .sim_state()
            .with_active_faults(|active| active.clock_state(self.id()).offset_ns);
        let local_time = self.sim_state().clocks().local_time(self.id(), now);
        WallTime::from_nanos(local_time.as_nanos().saturating_add_signed(offset_ns))
    }

    /// Records that a `clock` fault could affect this host.
    #[inline]
    pub(crate) fn record_clock_use(&self) {
        let sim_state = self.sim_state();
        if !sim_state.uses_clock.load(Ordering::Relaxed) && sim_state.is_node(self.id()) {
            sim_state.uses_clock.store(true, Ordering::Relaxed);
        }
    }

    /// Returns a future that completes at the next step of the wall clock of any host.
    #[doc(hidden)]
    pub fn clock_step(&self) -> impl Future<Output = ()> + '_ {
        self.sim_state().clocks().next_step()
    }

    /// Sleeps for `duration`, as measured by this host's clock. The timer follows any change of the clock's rate.
    pub async fn sleep(&self, duration: Duration) {
        self.record_clock_use();
        self.sim_state().clocks().sleep(self.id(), duration).await;
    }

    /// Returns the output of `future`, or `None` if `duration` passes on this host's clock first.
    pub async fn timeout<F: Future>(&self, duration: Duration, future: F) -> Option<F::Output> {
        self.record_clock_use();
        self.sim_state().clocks().timeout(self.id(), duration, future).await
    }
}
