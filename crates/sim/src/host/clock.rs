//! The methods of [`Host`] for its clock and timers.

use super::Host;
use std::time::Duration;

impl Host {
    /// Returns this host's monotonic time, in nanoseconds since the start of the run. Timers and leases use this clock.
    pub fn local_ns(&self) -> u64 {
        self.sim_state().clocks().local_ns(self.id(), self.now_ns())
    }

    /// Converts a duration on this host's clock to true time.
    pub fn true_duration(&self, duration: Duration) -> Duration {
        self.sim_state().clocks().true_duration(self.id(), duration)
    }

    /// Returns this host's wall-clock time, including any offset, in nanoseconds since the start of the run.
    pub fn wall_ns(&self) -> u64 {
        self.wall_at_ns(self.now_ns())
    }

    /// Returns this host's wall-clock time at true time `now_ns`.
    pub(crate) fn wall_at_ns(&self, now_ns: u64) -> u64 {
        let offset_ns = self.sim_state().with_active_faults(|active| active.clock_state(self.id()).offset_ns);
        self.sim_state().clocks().local_ns(self.id(), now_ns).saturating_add_signed(offset_ns)
    }

    /// Returns a future that completes at the next step of the wall clock of any host.
    pub fn clock_step(&self) -> impl Future<Output = ()> + '_ {
        self.sim_state().clocks().next_step()
    }

    /// Sleeps for `duration`, as measured by this host's clock.
    pub async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(self.true_duration(duration)).await;
    }
}
