//! The fault injector, which applies each transition of the fault schedule before the hosts run at that instant.
//!
//! The state of links and processes is derived from the active faults. Each link receives its new state, and processes
//! are crashed or started according to the difference between their states before and after a transition.

use super::pattern_runner::PatternRunner;
use super::process_control::ProcessControl;
use super::simulation_spec::SimulationSpec;
use super::trigger_watcher::TriggerWatcher;
use crate::executor::host_task::RESTART_DELAY;
use crate::executor::process_table::NodePanic;
use crate::fault::active_faults::{ActiveFaults, FaultTimeline, FaultTransition, ProcessState};
use crate::fault::executed_schedule;
use crate::fault::schedule::{Fault, FaultSchedule, FaultSubject, IneffectiveFault};
use crate::fault::timeline::TransitionKind;
use crate::host::Host;
use crate::host::sim_state::SimState;
use schism_trace::{EventKind, HostId, HostSet, Trace};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// An injector that applies the fault timeline as time advances.
pub(crate) struct FaultInjector {
    /// The pending transitions, in reverse chronological order.
    transitions: Vec<FaultTransition>,
    duration_ms: u64,
    triggers: TriggerWatcher,
    patterns: PatternRunner,
    /// Whether triggers or patterns change the schedule during the run.
    is_dynamic: bool,
    sim_state: Arc<SimState>,
    pub hosts: Vec<Host>,
    /// The panics so far.
    pub(super) panics: Vec<NodePanic>,
    /// The restart time of each process that has panicked or exited.
    restart_times: BTreeMap<HostId, Duration>,
    /// The time and the delay of the last such restart of each node since a fault has ended.
    last_restarts: BTreeMap<HostId, (Duration, Duration)>,
}

impl FaultInjector {
    /// Creates an injector at the start of the timeline.
    pub(crate) fn new(spec: &SimulationSpec, sim_state: Arc<SimState>, hosts: Vec<Host>) -> FaultInjector {
        let FaultTimeline { mut transitions } = spec.timeline();
        transitions.reverse();
        let patterns = PatternRunner::new(spec, sim_state.clone());
        FaultInjector {
            transitions,
            duration_ms: spec.duration_ms,
            is_dynamic: patterns.is_active() || spec.schedule.faults.iter().any(|fault| fault.when.is_some()),
            patterns,
            triggers: TriggerWatcher::new(&spec.schedule, &spec.topology, spec.duration_ms),
            sim_state,
            hosts,
            panics: Vec::new(),
            restart_times: BTreeMap::new(),
            last_restarts: BTreeMap::new(),
        }
    }

    /// Applies the consequences of the last step, and every transition that is due at `now`.
    ///
    /// Triggers and patterns only add transitions to the queue that a replay fills from the recording. They may do so
    /// only before any host has run at `now`, because that is when a replay applies them.
    pub(crate) fn apply_due(&mut self, processes: &mut impl ProcessControl, now: Duration, have_hosts_run: bool) {
        for host in &self.hosts {
            let duration = host.end_step();
            if !duration.is_zero() {
                processes.stall(host.id(), duration);
            }
        }
        for change in self.sim_state.processes().take_changes() {
            let [before, after] = change.states.map(|states| self.with_panicked(states));
            self.apply_process_states(processes, &before, &after, change.torn);
        }
        // Apply pending power losses before the transitions. They occurred in the previous tick, and a transition that
        // is due now may end the fault that caused them.
        for fault in self.sim_state.processes().take_power_losses() {
            self.update_faults(processes, |active, _| active.apply_deferred_power_loss(fault));
        }
        if let Some(start) = self.sim_state.recorder().scenario_start() {
            if !have_hosts_run {
                self.schedule_reactions(now - start);
            }
            let elapsed_ns = (now - start).as_nanos() as u64;
            while let Some(transition) = self.transitions.pop_if(|transition| transition.t_ns <= elapsed_ns) {
                self.apply(processes, &transition);
                // The fault may be why a process could not run, and the system must not be blamed for the back-off.
                if transition.kind == TransitionKind::End {
                    self.last_restarts.clear();
                    self.restart_times
                        .values_mut()
                        .for_each(|at| *at = (*at).min(now + RESTART_DELAY));
                }
            }
        }
        for panic in self.sim_state.processes().take_panics() {
            let restart = self.next_restart(panic.host, now);
            self.update_faults(processes, |_, panicked| panicked.extend([(panic.host, restart)]));
            self.sim_state.processes().pause_gate(panic.host).resume();
            self.panics.push(panic);
        }
        for id in (0..self.hosts.len() as u16).map(HostId) {
            let has_exited = self.sim_state.processes().is_halted(id) && !self.sim_state.is_down(id);
            if has_exited && !self.restart_times.contains_key(&id) {
                let restart = self.next_restart(id, now);
                self.update_faults(processes, |active, restarts| {
                    let is_stopping = active.process_state(id) == ProcessState::Stopping;
                    restarts.insert(id, if is_stopping { now } else { restart });
                });
            }
        }
        // A process that has shut down stays down until its `stop` fault ends.
        let is_due = |active: &ActiveFaults, host: HostId, restart: Duration| {
            restart <= now && active.process_state(host) != ProcessState::Stopping
        };
        if self
            .restart_times
            .iter()
            .any(|(host, at)| self.sim_state.with_active_faults(|active| is_due(active, *host, *at)))
        {
            self.update_faults(processes, |active, restarts| {
                restarts.retain(|host, at| !is_due(active, *host, *at))
            });
        }
    }

    /// Returns the time at which to restart a process that has ended at `now`. The delay doubles for as long as the
    /// processes of a node run for less time than they waited.
    fn next_restart(&mut self, host: HostId, now: Duration) -> Duration {
        let failed_start = self
            .last_restarts
            .get(&host)
            .filter(|(at, delay)| (*at..*at + *delay).contains(&now));
        let delay = failed_start.map_or(RESTART_DELAY, |(_, delay)| 2 * *delay);
        self.last_restarts.insert(host, (now + delay, delay));
        now + delay
    }

    /// Ends the patterns of a run that has ended at scenario time `now`.
    pub(crate) fn stop_patterns(&mut self, now: Duration) {
        self.patterns.stop(now);
    }

    /// Returns the time of the next scheduled change.
    pub(crate) fn next_change(&self, now: Duration) -> Option<Duration> {
        let restart = self
            .restart_times
            .values()
            .copied()
            .filter(|restart| *restart > now)
            .min();
        let Some(start) = self.sim_state.recorder().scenario_start() else {
            return restart;
        };
        let transition = self
            .transitions
            .last()
            .map(|transition| Duration::from_nanos(transition.t_ns));
        let pattern = self.patterns.is_active().then_some(now - start);
        let scheduled = [
            transition,
            pattern,
            self.triggers.next_check(&self.sim_state, now - start),
        ];
        scheduled
            .into_iter()
            .flatten()
            .map(|elapsed| start + elapsed)
            .chain(restart)
            .min()
    }

    /// Adds the transitions of the triggered faults that fire at scenario time `now`, and those of the current pattern.
    fn schedule_reactions(&mut self, now: Duration) {
        let fired = self.triggers.take_fired(&self.sim_state, &self.hosts, now);
        let from_pattern = self.patterns.poll(now);
        if fired.is_empty() && from_pattern.is_empty() {
            return;
        }
        self.transitions.extend(from_pattern);
        for (fault, fired) in fired {
            self.transitions
                .extend(FaultTimeline::fault_transitions(fault, &fired, self.duration_ms));
            self.sim_state
                .with_active_faults(|active| active.replace_triggered(fault, fired));
        }
        // If transitions have the same time and kind, order them by when their faults started, as the recorded schedule
        // does.
        let order = self.sim_state.with_active_faults(ActiveFaults::order_by_start);
        let rank = |fault: u32| order.iter().position(|index| *index == fault as usize);
        self.transitions
            .sort_by_key(|transition| std::cmp::Reverse((transition.t_ns, transition.kind, rank(transition.fault))));
    }

    /// Returns the schedule as executed, and renumbers the faults in `trace` and `reports` to match it.
    pub(crate) fn executed_schedule(&self, trace: &mut Trace, reports: &mut [IneffectiveFault]) -> FaultSchedule {
        if !self.is_dynamic {
            return self.sim_state.with_active_faults(|active| active.schedule().clone());
        }
        let (executed, new_index) = self
            .sim_state
            .with_active_faults(|active| executed_schedule::resolve_triggers(active.schedule()));
        let renumber = |fault: u32| new_index[fault as usize].expect("a started fault should be in the schedule");

        for event in &mut trace.events {
            if let EventKind::FaultStart { fault, .. }
            | EventKind::FollowerResolved { fault, .. }
            | EventKind::FaultEnd { fault } = &mut event.kind
            {
                *fault = renumber(*fault);
            }
        }
        for report in reports {
            if let FaultSubject::Scheduled(fault) = &mut report.subject {
                *fault = renumber(*fault);
            }
        }
        executed
    }

    /// Returns the faults that still wait for their triggers.
    pub(crate) fn untriggered_faults(&self) -> Vec<Fault> {
        self.sim_state.with_active_faults(|active| {
            active
                .schedule()
                .faults
                .iter()
                .filter(|fault| fault.when.is_some())
                .cloned()
                .collect()
        })
    }

    /// Returns all panics of the run, including those of its last step.
    pub(crate) fn into_panics(self) -> Vec<NodePanic> {
        self.panics
            .into_iter()
            .chain(self.sim_state.processes().take_panics())
            .collect()
    }

    fn apply(&mut self, processes: &mut impl ProcessControl, transition: &FaultTransition) {
        let role_holders = self.sim_state.record_transition(transition);
        self.update_faults(processes, |active, _| active.apply(transition, role_holders));
    }

    /// Changes the set of active faults and applies the consequences.
    fn update_faults(
        &mut self,
        processes: &mut impl ProcessControl,
        change: impl FnOnce(&mut ActiveFaults, &mut BTreeMap<HostId, Duration>),
    ) {
        let before = self.states();
        self.sim_state
            .change_active_faults(|active| change(active, &mut self.restart_times));
        self.apply_process_states(processes, &before, &self.states(), self.sim_state.torn_disks());
    }

    /// Returns the required state of each process, by host.
    fn states(&self) -> Vec<ProcessState> {
        let hosts = (0..self.hosts.len() as u16).map(HostId);
        self.with_panicked(
            self.sim_state
                .with_active_faults(|active| hosts.map(|host| active.process_state(host)).collect()),
        )
    }

    /// Marks the processes that have panicked or exited as down.
    fn with_panicked(&self, mut states: Vec<ProcessState>) -> Vec<ProcessState> {
        for host in self.restart_times.keys() {
            states[host.index()] = states[host.index()].max(ProcessState::Crashed);
        }
        states
    }

    fn apply_process_states(
        &self,
        processes: &mut impl ProcessControl,
        before: &[ProcessState],
        after: &[ProcessState],
        torn: HostSet,
    ) {
        use ProcessState::{Paused, PoweredOff, Running, Stopping, Wiped};
        for (index, (old, new)) in before.iter().zip(after).enumerate() {
            let host = &self.hosts[index];
            let gate = self.sim_state.processes().pause_gate(host.id());
            if old == new {
                continue;
            }
            if *old == Paused {
                gate.resume();
                processes.resume(host.id());
                if matches!(new, Running | Stopping) {
                    host.record(EventKind::Resume);
                }
            }
            // A process that has not shut down by the end of its `stop` fault is killed.
            let is_killed = *old == Stopping && !new.is_down();
            if new.is_down() || is_killed {
                // Detach the disk first, so that writes from the process's destructors do not reach it.
                match new {
                    PoweredOff => host.power_off(torn.contains(host.id())),
                    Wiped => {
                        host.wipe_disk();
                        self.sim_state.report_wipe(host.id());
                    }
                    _ => host.detach_disk(),
                }
            }
            if !old.is_down() && new.is_down() || is_killed {
                self.sim_state.processes().set_halted(host.id(), true);
                self.sim_state.recorder().record(host.id(), EventKind::Crash);
                processes.crash(host.id());
                self.sim_state.on_crash(host.id());
            }
            if old.is_down() && !new.is_down() || is_killed {
                self.sim_state.processes().set_halted(host.id(), false);
                processes.start(host.id());
            }
            if *new == Stopping {
                self.sim_state.request_stop(host.id());
            }
            if *new == Paused {
                if !processes.pause(host.id()) {
                    gate.pause();
                }
                host.record(EventKind::Pause);
            }
        }
    }
}
