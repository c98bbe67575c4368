//! Controls a run from outside the hosts: applies faults and external input, and decides when the run ends.

use super::ProcessControl;
use super::inject::FaultInjector;
use super::spec::SimulationSpec;
use super::workload::Workload;
use crate::host::Host;
use crate::host::fabric::Fabric;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the workload is polled for completion during the quiet period.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The controller of one run.
pub(crate) struct Controller<W> {
    pub fabric: Arc<Fabric>,
    pub injector: FaultInjector,
    workload: Rc<W>,
    quiet_from: Duration,
    /// The time at which the workload was last polled.
    last_poll: Duration,
    /// The time at which the workload asked to be called next.
    workload_deadline: Option<Duration>,
    /// The time at which the run ended, or [`Duration::MAX`] while it is running.
    pub ended: Duration,
}

impl<W: Workload> Controller<W> {
    pub(crate) fn new(world: &SimulationSpec, fabric: Arc<Fabric>, hosts: Vec<Host>, workload: Rc<W>) -> Controller<W> {
        let injector = FaultInjector::new(world, fabric.clone(), hosts);
        let quiet_from = Duration::from_nanos(world.quiet_from_ns());
        Controller {
            fabric,
            injector,
            workload,
            quiet_from,
            last_poll: Duration::ZERO,
            workload_deadline: None,
            ended: Duration::MAX,
        }
    }

    /// Applies everything that is due at `now`, before the hosts run. Returns `true` if the run has ended.
    pub(crate) fn begin_instant(&mut self, processes: &mut impl ProcessControl, now: Duration) -> bool {
        let now_ns = now.as_nanos() as u64;
        self.fabric.advance_to(now_ns);
        self.workload_deadline = self.workload.begin_instant(now, &self.fabric);
        self.injector.apply_due(processes, now);
        self.last_poll = now;
        let is_timed_out = now >= self.quiet_from + self.workload.drain_timeout();
        if is_timed_out || now >= self.quiet_from && self.workload.is_done(now_ns) {
            self.ended = now;
            return true;
        }
        self.fabric.recorder().start_step();
        false
    }

    /// Returns the next time at which the controller must run.
    pub(crate) fn next_wakeup(&self, now: Duration) -> Duration {
        let quiet = if now < self.quiet_from { self.quiet_from } else { self.last_poll + POLL_INTERVAL };
        let others = [self.workload_deadline, self.injector.next_change(now), self.fabric.next_departure()];
        others.into_iter().flatten().fold(quiet, Duration::min).max(now + Duration::from_millis(1))
    }
}
