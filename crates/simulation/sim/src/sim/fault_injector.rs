//! The fault injector, which applies each transition of the fault schedule before the hosts run at that instant.
//!
//! The state of links and processes is derived from the active faults. Each link receives its new state, and processes
//! are crashed or started according to the difference between their states before and after a transition.

use super::pattern_runner::PatternRunner;
use super::process_control::ProcessControl;
use super::simulation_spec::SimulationSpec;
use super::transition_queue::TransitionQueue;
use super::trigger_watcher::TriggerWatcher;
use crate::executor::host_task::RESTART_DELAY;
use crate::executor::process_table::NodePanic;
use crate::host::Host;
use crate::host::sim_state::SimState;
use litemap::LiteMap;
use schism_faults::active_faults::{ActiveFaults, FaultTimeline, FaultTransition, ProcessState};
use schism_faults::executed_schedule;
use schism_faults::pattern::FaultPattern;
use schism_faults::schedule::{Fault, FaultSchedule, FaultSubject, IneffectiveFault};
use schism_faults::timeline::TransitionKind;
use schism_trace::time::{ScenarioTime, TrueTime};
use schism_trace::{EventKind, HostId, HostSet, Trace};
use std::sync::Arc;
use std::time::Duration;

/// The part of an instant in which the simulator acts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum InstantPhase {
    BeforeHosts,
    AfterHosts,
}

/// The restart of a process that has panicked or exited.
struct Restart {
    at: TrueTime,
    /// The time for which the node was down before.
    delay: Duration,
}

/// An injector that applies the fault timeline as time advances.
pub(crate) struct FaultInjector {
    transitions: TransitionQueue,
    workload_end: ScenarioTime,
    triggers: TriggerWatcher,
    patterns: PatternRunner,
    /// Whether triggers, patterns or vacant roles may change the schedule during the run.
    is_dynamic: bool,
    sim_state: Arc<SimState>,
    pub hosts: Vec<Host>,
    /// The panics so far.
    pub(super) panics: Vec<NodePanic>,
    /// The restart time of each process that has panicked or exited.
    restart_times: LiteMap<HostId, TrueTime>,
    /// The last such restart of each node since a fault has ended.
    last_restarts: LiteMap<HostId, Restart>,
}

impl FaultInjector {
    /// Creates an injector at the start of the timeline.
    pub(crate) fn new(spec: &SimulationSpec, sim_state: Arc<SimState>, hosts: Vec<Host>) -> FaultInjector {
        let patterns = PatternRunner::new(spec, sim_state.clone());
        let may_wait = |fault: &Fault| fault.when.is_some() || executed_schedule::waits_for_roles(fault);

        FaultInjector {
            transitions: TransitionQueue::new(spec),
            workload_end: spec.end(),
            is_dynamic: patterns.is_active() || spec.schedule.faults.iter().any(may_wait),
            patterns,
            triggers: TriggerWatcher::new(&spec.schedule, &spec.topology, spec.end()),
            sim_state,
            hosts,
            panics: Vec::new(),
            restart_times: LiteMap::new(),
            last_restarts: LiteMap::new(),
        }
    }

    /// Applies the consequences of the last step, and every transition that is due at `now`.
    ///
    /// Triggers and patterns only add transitions to the queue that a replay fills from the recording. They may do so
    /// only before any host has run at `now`, because that is when a replay applies them.
    pub(crate) fn apply_due(&mut self, processes: &mut impl ProcessControl, now: TrueTime, phase: InstantPhase) {
        self.stall_for_disks(processes);
        self.apply_manual_changes(processes);

        // Apply pending power losses before the transitions. They occurred in the previous tick, and a transition that
        // is due now may end the fault that caused them.
        for fault in self.sim_state.processes().take_power_losses() {
            self.update_faults(processes, |active, _| active.apply_deferred_power_loss(fault));
        }

        if let Some(start) = self.sim_state.recorder().scenario_start() {
            if phase == InstantPhase::BeforeHosts {
                self.schedule_reactions(now.to_scenario(start));
            }
            self.apply_due_transitions(processes, now, start);
        }

        self.crash_panicked(processes, now);
        self.crash_exited(processes, now);
        self.restart_due(processes, now);
    }

    /// Stalls each process whose data directory is slow for the syncs of its last step.
    fn stall_for_disks(&self, processes: &mut impl ProcessControl) {
        for host in &self.hosts {
            let syncs = host.end_step();
            if syncs > 0 && !host.disk_delay().is_zero() {
                processes.stall(host.id(), syncs);
            }
        }
    }

    /// Applies the changes of process states that test code has made.
    fn apply_manual_changes(&self, processes: &mut impl ProcessControl) {
        for change in self.sim_state.processes().take_changes() {
            let before = self.with_panicked(change.before);
            let after = self.with_panicked(change.after);
            self.apply_process_states(processes, &before, &after, change.torn);
        }
    }

    fn apply_due_transitions(&mut self, processes: &mut impl ProcessControl, now: TrueTime, scenario_start: TrueTime) {
        let scenario_time = now.to_scenario(scenario_start);
        while let Some(transition) = self.transitions.pop_due(scenario_time, &self.sim_state) {
            self.apply(processes, &transition);

            // The fault may be why a process could not run, and the system must not be blamed for the back-off.
            if transition.kind == TransitionKind::End {
                self.last_restarts.clear();
                for (_, restart) in &mut self.restart_times {
                    *restart = (*restart).min(now + RESTART_DELAY);
                }
            }
        }
    }

    /// Crashes the processes that have panicked, and schedules their restarts.
    fn crash_panicked(&mut self, processes: &mut impl ProcessControl, now: TrueTime) {
        for panic in self.sim_state.processes().take_panics() {
            let restart = self.next_restart(panic.host, now);
            self.update_faults(processes, |_, restarts| {
                restarts.insert(panic.host, restart);
            });

            self.sim_state.processes().pause_gate(panic.host).resume();
            self.panics.push(panic);
        }
    }

    /// Crashes the processes that have exited, and schedules their restarts.
    fn crash_exited(&mut self, processes: &mut impl ProcessControl, now: TrueTime) {
        for id in (0..self.hosts.len() as u16).map(HostId) {
            let has_exited = self.sim_state.processes().is_halted(id) && !self.sim_state.is_down(id);
            if !has_exited || self.restart_times.contains_key(&id) {
                continue;
            }

            let restart = self.next_restart(id, now);
            self.update_faults(processes, |active, restarts| {
                let is_stopping = active.process_state(id) == ProcessState::Stopping;
                restarts.insert(id, if is_stopping { now } else { restart });
            });
        }
    }

    /// Restarts the processes whose delay after a panic or an exit has passed.
    fn restart_due(&mut self, processes: &mut impl ProcessControl, now: TrueTime) {
        // A process that has shut down stays down until its `stop` fault ends.
        let is_due = |active: &ActiveFaults, host: HostId, restart: TrueTime| {
            restart <= now && active.process_state(host) != ProcessState::Stopping
        };

        let is_any_due = self
            .restart_times
            .iter()
            .any(|(host, at)| self.sim_state.with_active_faults(|active| is_due(active, *host, *at)));
        if is_any_due {
            self.update_faults(processes, |active, restarts| {
                restarts.retain(|host, at| !is_due(active, *host, *at))
            });
        }
    }

    /// Returns the time at which to restart a process that has ended at `now`. The delay doubles for as long as the
    /// processes of a node run for less time than they waited.
    fn next_restart(&mut self, host: HostId, now: TrueTime) -> TrueTime {
        let delay = match self.last_restarts.get(&host) {
            Some(last) if (last.at..last.at + last.delay).contains(&now) => 2 * last.delay,
            _ => RESTART_DELAY,
        };

        let at = now + delay;
        self.last_restarts.insert(host, Restart { at, delay });
        at
    }

    /// Ends the patterns of a run that has ended at `now`, and returns those that have started a fault.
    pub(crate) fn stop_patterns(&mut self, now: ScenarioTime) -> Vec<FaultPattern> {
        self.patterns.stop(now)
    }

    /// Returns the time of the next scheduled change.
    pub(crate) fn next_change(&self, now: TrueTime) -> Option<TrueTime> {
        let restart = self
            .restart_times
            .values()
            .copied()
            .filter(|restart| *restart > now)
            .min();
        let Some(start) = self.sim_state.recorder().scenario_start() else {
            return restart;
        };

        let scheduled = self
            .next_fault_change(now.to_scenario(start))
            .map(|time| time.to_true(start));
        [scheduled, restart].into_iter().flatten().min()
    }

    /// Returns the next time at which a fault may start or end.
    fn next_fault_change(&self, now: ScenarioTime) -> Option<ScenarioTime> {
        let transition = self.transitions.next_time();
        let pattern = self.patterns.is_active().then_some(now);
        let trigger = self.triggers.next_check(&self.sim_state, now);

        [transition, pattern, trigger].into_iter().flatten().min()
    }

    /// Adds the transitions of the triggered faults that fire at `now`, and those of the current pattern.
    fn schedule_reactions(&mut self, now: ScenarioTime) {
        let fired = self.triggers.take_fired(&self.sim_state, &self.hosts, now);
        let mut transitions = self.patterns.poll(now);
        if fired.is_empty() && transitions.is_empty() {
            return;
        }

        for (index, fault) in fired {
            transitions.extend(FaultTimeline::fault_transitions(index, &fault, self.workload_end));
            self.sim_state
                .with_active_faults(|active| active.reschedule(index, fault));
        }
        self.transitions.extend(transitions, &self.sim_state);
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
        change: impl FnOnce(&mut ActiveFaults, &mut LiteMap<HostId, TrueTime>),
    ) {
        let before = self.states();
        self.sim_state
            .change_active_faults(|active| change(active, &mut self.restart_times));
        self.apply_process_states(processes, &before, &self.states(), self.sim_state.torn_disks());
    }

    /// Returns the required state of each process, by host.
    fn states(&self) -> Vec<ProcessState> {
        self.with_panicked(self.sim_state.process_states())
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
        for host in &self.hosts {
            let old = before[host.id().index()];
            let new = after[host.id().index()];
            if old != new {
                self.change_process_state(processes, host, old, new, torn);
            }
        }
    }

    /// Takes the process of `host` from the state `old` to the different state `new`.
    fn change_process_state(
        &self,
        processes: &mut impl ProcessControl,
        host: &Host,
        old: ProcessState,
        new: ProcessState,
        torn: HostSet,
    ) {
        use ProcessState::{Paused, Running, Stopping};

        let gate = self.sim_state.processes().pause_gate(host.id());
        if old == Paused {
            gate.resume();
            processes.resume(host.id());
            if matches!(new, Running | Stopping) {
                host.record(EventKind::Resume);
            }
        }

        match (old.is_down(), new.is_down()) {
            (false, true) => {
                // Detach the disk first, so that writes from the process's destructors do not reach it.
                self.disconnect_disk(host, new, torn);
                self.crash(processes, host);
            }
            // A node that is already down can still lose power.
            (true, true) => self.disconnect_disk(host, new, torn),
            (true, false) => self.start(processes, host),
            (false, false) if old == Stopping => {
                // A process that has not shut down by the end of its `stop` fault is killed.
                host.detach_disk();
                self.crash(processes, host);
                self.start(processes, host);
            }
            (false, false) => {}
        }

        match new {
            Stopping => self.sim_state.request_stop(host.id()),
            Paused => {
                let is_paused_by_executor = processes.pause(host.id());
                if !is_paused_by_executor {
                    gate.pause();
                }
                host.record(EventKind::Pause);
            }
            _ => {}
        }
    }

    /// Applies to the disk of `host` the `state` in which its process is down.
    fn disconnect_disk(&self, host: &Host, state: ProcessState, torn: HostSet) {
        match state {
            ProcessState::PoweredOff => host.power_off(torn.contains(host.id())),
            ProcessState::Wiped => {
                host.wipe_disk();
                self.sim_state.report_wipe(host.id());
            }
            _ => host.detach_disk(),
        }
    }

    fn crash(&self, processes: &mut impl ProcessControl, host: &Host) {
        self.sim_state.processes().set_halted(host.id(), true);
        self.sim_state.recorder().record(host.id(), EventKind::Crash);
        processes.crash(host.id());
        self.sim_state.on_crash(host.id());
    }

    fn start(&self, processes: &mut impl ProcessControl, host: &Host) {
        self.sim_state.processes().set_halted(host.id(), false);
        processes.start(host.id());
    }
}
