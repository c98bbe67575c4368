//! The controller of a run, which acts from outside the hosts: it applies faults and external input, and decides when
//! the run ends.

use super::SimProgress;
use super::fault_injector::FaultInjector;
use super::process_control::ProcessControl;
use super::simulation_spec::SimulationSpec;
use super::workload::SimWorkload;
use crate::host::Host;
use crate::host::sim_state::SimState;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the workload is polled during the warm-up and the quiet period.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The controller of one run.
pub(crate) struct RunController<W> {
    pub sim_state: Arc<SimState>,
    pub injector: FaultInjector,
    workload: Rc<W>,
    quiet_from: Duration,
    /// The time at which the workload was last polled.
    last_poll: Duration,
    /// The scenario time at which the workload has requested to be called next.
    workload_deadline: Option<Duration>,
    /// The scenario time at which the run ended, or [`Duration::MAX`] while it is running.
    pub ended_at: Duration,
}

impl<W: SimWorkload> RunController<W> {
    pub(crate) fn new(
        spec: &SimulationSpec,
        sim_state: Arc<SimState>,
        hosts: Vec<Host>,
        workload: Rc<W>,
    ) -> RunController<W> {
        let injector = FaultInjector::new(spec, sim_state.clone(), hosts);
        let quiet_from = Duration::from_nanos(spec.quiet_period_start_ns());
        RunController {
            sim_state,
            injector,
            workload,
            quiet_from,
            last_poll: Duration::ZERO,
            workload_deadline: None,
            ended_at: Duration::MAX,
        }
    }

    /// Applies everything that is due at `now`, before the hosts run. Returns `true` if the run has ended.
    pub(crate) fn begin_instant(&mut self, processes: &mut impl ProcessControl, now: Duration) -> bool {
        self.update(processes, now, false)
    }

    /// Like [`Self::begin_instant`], but after hosts have run at `now`. No fault of the schedule starts or ends.
    pub(crate) fn continue_instant(&mut self, processes: &mut impl ProcessControl, now: Duration) -> bool {
        self.update(processes, now, true)
    }

    fn update(&mut self, processes: &mut impl ProcessControl, now: Duration, have_hosts_run: bool) -> bool {
        self.sim_state.advance_to(now.as_nanos() as u64);
        let recorder = self.sim_state.recorder();
        if recorder.scenario_start().is_none() && self.workload.is_warmed_up() {
            // A real installation is old enough for the kernel to have written it back.
            self.injector.hosts.iter().for_each(Host::make_disk_durable);
            recorder.end_warm_up();
        }
        let elapsed = recorder.scenario_start().map(|start| now - start);
        self.workload_deadline = elapsed.and_then(|elapsed| self.workload.begin_instant(elapsed, &self.sim_state));
        self.injector.apply_due(processes, now, have_hosts_run);
        self.last_poll = now;
        if let Some(elapsed) = elapsed.filter(|elapsed| self.has_ended(*elapsed)) {
            self.ended_at = elapsed;
            return true;
        }
        recorder.start_step();
        false
    }

    fn has_ended(&self, elapsed: Duration) -> bool {
        let (workload, now_ns) = (&self.workload, elapsed.as_nanos() as u64);
        let is_over = || elapsed >= self.quiet_from + workload.drain_timeout() || workload.is_done(now_ns);
        elapsed >= self.quiet_from && is_over()
            || workload.ends_early(&SimProgress {
                sim_state: &self.sim_state,
                now_ns,
                panics: &self.injector.panics,
            })
    }

    /// Returns the next time at which the controller must run.
    pub(crate) fn next_wakeup(&self, now: Duration) -> Duration {
        let start = self.sim_state.recorder().scenario_start();
        let quiet_from = start
            .map(|start| start + self.quiet_from)
            .filter(|quiet_from| now < *quiet_from);
        let quiet = quiet_from.unwrap_or(self.last_poll + POLL_INTERVAL);
        let deadline = start
            .zip(self.workload_deadline)
            .map(|(start, deadline)| start + deadline);
        let others = [
            deadline,
            self.injector.next_change(now),
            self.sim_state.network().next_departure(),
        ];
        others
            .into_iter()
            .flatten()
            .fold(quiet, Duration::min)
            .max(now + Duration::from_millis(1))
    }
}
