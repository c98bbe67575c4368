//! The methods of [`Host`] for its clock and timers.

use super::Host;
use std::time::Duration;

impl Host {
    /// Returns this host's monotonic time, in nanoseconds since the start of the run. Timers and leases use this clock.
    pub fn local_ns(&self) -> u64 {
        self.sim_state().clocks().local_ns(self.id(), self.now_ns())
    }

    /// Returns this host's wall-clock time, including any offset, in nanoseconds since the start of the run.
    pub fn wall_ns(&self) -> u64 {
        self.wall_at_ns(self.now_ns())
    }

    /// Returns this host's wall-clock time at true time `now_ns`.
    pub(crate) fn wall_at_ns(&self, now_ns: u64) -> u64 {
        let offset_ns = self
            .sim_state()
            .with_active_faults(|active| active.clock_state(self.id()).offset_ns);
        self.sim_state()
            .clocks()
            .local_ns(self.id(), now_ns)
            .saturating_add_signed(offset_ns)
    }

    /// Returns a future that completes at the next step of the wall clock of any host.
    pub fn clock_step(&self) -> impl Future<Output = ()> + '_ {
        self.sim_state().clocks().next_step()
    }

    /// Sleeps for `duration`, as measured by this host's clock. The timer follows any change of the clock's rate.
    pub async fn sleep(&self, duration: Duration) {
        self.sim_state().clocks().sleep(self.id(), duration).await;
    }

    /// Returns the output of `future`, or `None` if `duration` passes on this host's clock first.
    pub async fn timeout<F: Future>(&self, duration: Duration, future: F) -> Option<F::Output> {
        self.sim_state().clocks().timeout(self.id(), duration, future).await
    }
}
