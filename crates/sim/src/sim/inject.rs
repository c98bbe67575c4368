//! Applies each edge of the fault schedule before the hosts run at that instant.
//!
//! The state of links and processes is derived from the active faults. The fabric receives the new state of each link,
//! and processes are crashed or started according to the difference between the states before and after an edge.

use super::ProcessControl;
use super::spec::SimulationSpec;
use super::triggers::TriggerWatcher;
use crate::fault::active_faults::{ActiveFaults, FaultTimeline, FaultTransition, ProcessState, TransitionKind};
use crate::fault::executed_schedule;
use crate::fault::model::Schedule;
use crate::host::Host;
use crate::host::fabric::Fabric;
use crate::host::processes::NodePanic;
use crate::host::task::RESTART_DELAY;
use schism_trace::{EventKind, HostId, Trace};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Applies the fault timeline as time advances.
pub(crate) struct FaultInjector {
    names: Vec<String>,
    /// The pending edges, in reverse chronological order.
    edges: Vec<FaultTransition>,
    duration_ms: u64,
    triggers: TriggerWatcher,
    /// Whether the initial schedule has triggered faults.
    has_triggers: bool,
    fabric: Arc<Fabric>,
    hosts: Vec<Host>,
    /// The panics so far.
    panics: Vec<NodePanic>,
    /// The restart time of each process that has panicked.
    panicked: BTreeMap<HostId, Duration>,
}

impl FaultInjector {
    /// Creates an injector at the start of the timeline.
    pub(crate) fn new(world: &SimulationSpec, fabric: Arc<Fabric>, hosts: Vec<Host>) -> FaultInjector {
        let FaultTimeline { mut transitions } = world.timeline();
        transitions.reverse();
        FaultInjector {
            names: world.topology.names.clone(),
            edges: transitions,
            duration_ms: world.duration_ms,
            has_triggers: world.schedule.faults.iter().any(|fault| fault.when.is_some()),
            triggers: TriggerWatcher::new(&world.schedule, &world.topology, world.duration_ms),
            fabric,
            hosts,
            panics: Vec::new(),
            panicked: BTreeMap::new(),
        }
    }

    /// Applies every edge that is due at `now`.
    pub(crate) fn apply_due(&mut self, processes: &mut impl ProcessControl, now: Duration) {
        for host in &self.hosts {
            let duration = host.end_step();
            if !duration.is_zero() {
                processes.stall(host.id(), duration);
            }
        }
        for change in self.fabric.processes().take_changes() {
            let [before, after] = change.map(|states| self.with_panicked(states));
            self.apply_transitions(processes, &before, &after);
        }
        // Apply this before the edges: power was lost in the previous tick, and the fault may end now.
        for fault in self.fabric.processes().take_power_losses() {
            self.change(processes, |active, _| active.apply_deferred_power_loss(fault));
        }
        self.schedule_fired_triggers(now);
        let now_ns = now.as_nanos() as u64;
        while let Some(edge) = self.edges.pop_if(|edge| edge.t_ns <= now_ns) {
            self.apply(processes, &edge);
        }
        for panic in self.fabric.processes().take_panics() {
            self.change(processes, |_, panicked| panicked.extend([(panic.host, now + RESTART_DELAY)]));
            self.fabric.gate(panic.host).resume();
            self.panics.push(panic);
        }
        if self.panicked.values().any(|restart| *restart <= now) {
            self.change(processes, |_, panicked| panicked.retain(|_, restart| *restart > now));
        }
    }

    /// Returns the time of the next scheduled change.
    pub(crate) fn next_change(&self, now: Duration) -> Option<Duration> {
        let edge = self.edges.last().map(|edge| Duration::from_nanos(edge.t_ns));
        let restart = self.panicked.values().min().copied();
        [edge, restart, self.triggers.next_check(&self.fabric, now)].into_iter().flatten().min()
    }

    /// Adds the edges of the triggered faults that fire now.
    fn schedule_fired_triggers(&mut self, now: Duration) {
        let fired = self.triggers.fired(&self.fabric, &self.hosts, now);
        if fired.is_empty() {
            return;
        }
        for (fault, fired) in fired {
            self.edges.extend(FaultTimeline::fault_transitions(fault, &fired, self.duration_ms));
            self.fabric.with_active(|active| active.replace_triggered(fault, fired));
        }
        // Within one instant and phase, order edges by the start of their fault, as in the recorded schedule.
        let order = self.fabric.with_active(|active| executed_schedule::start_order(active.schedule()));
        let rank = |fault: u32| order.iter().position(|at| *at == fault as usize);
        self.edges.sort_by_key(|edge| std::cmp::Reverse((edge.t_ns, edge.kind, rank(edge.fault))));
    }

    /// Returns the schedule as executed, and renumbers the fault events in `trace` to match its indexes.
    pub(crate) fn executed_schedule(&self, trace: &mut Trace) -> Schedule {
        if !self.has_triggers {
            return self.fabric.with_active(|active| active.schedule().clone());
        }
        let (acted, new_index) =
            self.fabric.with_active(|active| executed_schedule::resolve_triggers(active.schedule()));
        for event in &mut trace.events {
            if let EventKind::FaultBegin { fault, .. } | EventKind::FaultEnd { fault } = &mut event.kind {
                *fault = new_index[*fault as usize].expect("a started fault should be in the schedule");
            }
        }
        acted
    }

    /// Returns all panics of the run, including those of its last step.
    pub(crate) fn into_panics(self) -> Vec<NodePanic> {
        self.panics.into_iter().chain(self.fabric.processes().take_panics()).collect()
    }

    fn apply(&mut self, processes: &mut impl ProcessControl, edge: &FaultTransition) {
        let world = &self.hosts[HostId::WORLD.index()];
        let resolved = match edge.kind {
            TransitionKind::Start => {
                self.fabric.with_active(|active| active.role(edge.fault)).and_then(|role| self.fabric.role_holder(role))
            }
            _ => None,
        };
        match edge.kind {
            TransitionKind::Start => world.record(EventKind::FaultBegin { fault: edge.fault, resolved }),
            TransitionKind::End => world.record(EventKind::FaultEnd { fault: edge.fault }),
            TransitionKind::FlapUp | TransitionKind::FlapDown => {}
        }
        self.change(processes, |active, _| active.apply(edge, resolved));
    }

    /// Changes the set of active faults and applies the consequences.
    fn change(
        &mut self,
        processes: &mut impl ProcessControl,
        change: impl FnOnce(&mut ActiveFaults, &mut BTreeMap<HostId, Duration>),
    ) {
        let before = self.states();
        self.fabric.with_active(|active| change(active, &mut self.panicked));
        self.fabric.apply_fault_state();
        self.apply_transitions(processes, &before, &self.states());
    }

    /// Returns the required state of each process, by host.
    fn states(&self) -> Vec<ProcessState> {
        let hosts = (0..self.names.len() as u16).map(HostId);
        self.with_panicked(self.fabric.with_active(|active| hosts.map(|host| active.process(host)).collect()))
    }

    /// Marks the processes that have panicked as down.
    fn with_panicked(&self, mut states: Vec<ProcessState>) -> Vec<ProcessState> {
        for host in self.panicked.keys() {
            states[host.index()] = states[host.index()].max(ProcessState::Crashed);
        }
        states
    }

    fn apply_transitions(&self, processes: &mut impl ProcessControl, before: &[ProcessState], after: &[ProcessState]) {
        use ProcessState::{Paused, PoweredOff, Running};
        for (at, (old, new)) in before.iter().zip(after).enumerate() {
            let host = &self.hosts[at];
            let gate = self.fabric.gate(host.id());
            if old == new {
                continue;
            }
            if *old == Paused {
                gate.resume();
                processes.resume(host.id());
                if *new == Running {
                    host.record(EventKind::Resume);
                }
            }
            if new.is_down() {
                // Detach the disk first, so that writes from the process's destructors do not reach it.
                if *new == PoweredOff {
                    host.power_off();
                } else {
                    host.detach_disk();
                }
            }
            match (old.is_down(), new.is_down()) {
                (false, true) => {
                    host.record(EventKind::Crash);
                    processes.crash(host.id());
                    self.fabric.on_crash(host.id());
                }
                (true, false) => processes.start(host.id()),
                _ => {}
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
