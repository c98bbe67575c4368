//! The controller of a run, which acts from outside the hosts: it applies faults and external input, and decides when
//! the run ends.

use super::fault_injector::{FaultInjector, InstantPhase};
use super::process_control::ProcessControl;
use super::sim_output::SimProgress;
use super::simulation_spec::SimulationSpec;
use super::workload::SimWorkload;
use crate::host::Host;
use crate::host::sim_state::SimState;
use schism_trace::time::{ScenarioTime, TrueTime};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the workload is polled during the warm-up and the quiet period.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The controller of one run.
pub(crate) struct RunController {
    pub sim_state: Arc<SimState>,
    pub injector: FaultInjector,
    workload: Rc<dyn SimWorkload>,
    quiet_from: ScenarioTime,
    /// The time at which the workload was last polled.
    last_poll: TrueTime,
    /// The time at which the workload has requested to be called next.
    workload_deadline: Option<ScenarioTime>,
    /// The time at which the run ended, or [`ScenarioTime::NEVER`] while it is running.
    pub ended_at: ScenarioTime,
}

impl RunController {
    pub(crate) fn new(
        spec: &SimulationSpec,
        sim_state: Arc<SimState>,
        hosts: Vec<Host>,
        workload: Rc<dyn SimWorkload>,
    ) -> RunController {
        let injector = FaultInjector::new(spec, sim_state.clone(), hosts);
        let quiet_from = spec.quiet_period_start();

        RunController {
            sim_state,
            injector,
            workload,
            quiet_from,
            last_poll: TrueTime::ZERO,
            workload_deadline: None,
            ended_at: ScenarioTime::NEVER,
        }
    }

    /// Applies everything that is due at `now`, before the hosts run. Returns `true` if the run has ended.
    pub(crate) fn begin_instant(&mut self, processes: &mut impl ProcessControl, now: TrueTime) -> bool {
        self.update(processes, now, InstantPhase::BeforeHosts)
    }

    /// Like [`Self::begin_instant`], but after hosts have run at `now`. No fault of the schedule starts or ends.
    pub(crate) fn continue_instant(&mut self, processes: &mut impl ProcessControl, now: TrueTime) -> bool {
        self.update(processes, now, InstantPhase::AfterHosts)
    }

    /// Advances the run to `now`: ends the warm-up once the workload is ready, and applies the faults that are due.
    /// Returns whether the run has ended.
    fn update(&mut self, processes: &mut impl ProcessControl, now: TrueTime, phase: InstantPhase) -> bool {
        self.sim_state.advance_to(now);

        let recorder = self.sim_state.recorder();
        if recorder.scenario_start().is_none() && self.workload.is_warmed_up() {
            recorder.end_warm_up();
        }

        // There is no scenario time during the warm-up.
        let scenario_time = recorder.scenario_start().map(|start| now.to_scenario(start));
        if let Some(scenario_time) = scenario_time {
            self.workload_deadline = self.workload.begin_instant(scenario_time, &self.sim_state);
        }
        self.injector.apply_due(processes, now, phase);
        self.last_poll = now;

        if let Some(scenario_time) = scenario_time
            && self.has_ended(scenario_time)
        {
            self.ended_at = scenario_time;
            return true;
        }

        recorder.start_step();
        false
    }

    fn has_ended(&self, now: ScenarioTime) -> bool {
        if now >= self.quiet_from {
            let has_timed_out = now >= self.quiet_from + self.workload.drain_timeout();
            if has_timed_out || self.workload.is_done(now, &self.sim_state) {
                return true;
            }
        }

        self.workload.ends_early(&SimProgress {
            sim_state: &self.sim_state,
            now,
            panics: &self.injector.panics,
        })
    }

    /// Returns the next time at which the controller must run.
    pub(crate) fn next_wakeup(&self, now: TrueTime) -> TrueTime {
        let mut wakeup = self.next_workload_call(now);
        if let Some(change) = self.injector.next_change(now) {
            wakeup = wakeup.min(change);
        }
        if let Some(departure) = self.sim_state.network().next_departure() {
            wakeup = wakeup.min(departure);
        }

        wakeup.max(now + Duration::from_millis(1))
    }

    /// Returns the next time at which the workload must be polled, or has requested to be called.
    fn next_workload_call(&self, now: TrueTime) -> TrueTime {
        let next_poll = self.last_poll + POLL_INTERVAL;
        let Some(start) = self.sim_state.recorder().scenario_start() else {
            return next_poll;
        };

        let quiet_from = self.quiet_from.to_true(start);
        let poll = if now < quiet_from { quiet_from } else { next_poll };
        match self.workload_deadline {
            Some(deadline) => poll.min(deadline.to_true(start)),
            None => poll,
        }
    }
}
