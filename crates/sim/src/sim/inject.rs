//! Applies the changes of each edge of the fault schedule, before the hosts do anything at that instant.
//!
//! The state of links and processes is a fold over the active faults. The fabric is given the new state of each link;
//! processes die and start by the difference between the states before and after an edge.

use super::Machines;
use super::watch::Watch;
use super::world::World;
use crate::fault::acted;
use crate::fault::fold::{Active, Edge, Phase, ProcessState, Timeline};
use crate::fault::model::Schedule;
use crate::host::Host;
use crate::host::fabric::Fabric;
use crate::host::processes::Panic;
use crate::host::task::RESTART_PAUSE;
use schism_trace::{HostId, Trace, What};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Walks along the timeline and applies it.
pub(crate) struct Injector {
    names: Vec<String>,
    /// The edges that are to come, the last one first.
    edges: Vec<Edge>,
    duration_ms: u64,
    watch: Watch,
    /// Whether there were aimed faults at the beginning.
    is_aimed: bool,
    fabric: Arc<Fabric>,
    hosts: Vec<Host>,
    /// The panics so far.
    panics: Vec<Panic>,
    /// Processes that panicked, and when they start again.
    panicked: BTreeMap<HostId, Duration>,
}

impl Injector {
    /// Starts at the timeline's beginning.
    pub(crate) fn new(world: &World, fabric: Arc<Fabric>, hosts: Vec<Host>) -> Injector {
        let Timeline { mut edges } = world.timeline();
        edges.reverse();
        Injector {
            names: world.topology.names.clone(),
            edges,
            duration_ms: world.duration_ms,
            is_aimed: world.schedule.faults.iter().any(|fault| fault.when.is_some()),
            watch: Watch::new(&world.schedule, &world.topology, world.duration_ms),
            fabric,
            hosts,
            panics: Vec::new(),
            panicked: BTreeMap::new(),
        }
    }

    /// Applies every edge that is due at `now`.
    pub(crate) fn apply_due(&mut self, machines: &mut impl Machines, now: Duration) {
        for host in &self.hosts {
            let took = host.end_step();
            if !took.is_zero() {
                machines.hold_up(host.id(), took);
            }
        }
        for change in self.fabric.processes().take_changes() {
            let [before, after] = change.map(|states| self.with_panicked(states));
            self.carry_out(machines, &before, &after);
        }
        // Before the edges: the power went in the last tick, and its fault may end now.
        for fault in self.fabric.processes().take_struck() {
            self.change(machines, |active, _| active.strike(fault));
        }
        self.take_aimed(now);
        let now_ns = now.as_nanos() as u64;
        while let Some(edge) = self.edges.pop_if(|edge| edge.t_ns <= now_ns) {
            self.apply(machines, &edge);
        }
        for panic in self.fabric.processes().take_panics() {
            self.change(machines, |_, panicked| panicked.extend([(panic.host, now + RESTART_PAUSE)]));
            self.fabric.gate(panic.host).resume();
            self.panics.push(panic);
        }
        if self.panicked.values().any(|restart| *restart <= now) {
            self.change(machines, |_, panicked| panicked.retain(|_, restart| *restart > now));
        }
    }

    /// When something changes next, without anything else that happens before.
    pub(crate) fn next(&self, now: Duration) -> Option<Duration> {
        let edge = self.edges.last().map(|edge| Duration::from_nanos(edge.t_ns));
        let restart = self.panicked.values().min().copied();
        [edge, restart, self.watch.next(&self.fabric, now)].into_iter().flatten().min()
    }

    /// Gives the aimed faults whose moment has come their edges.
    fn take_aimed(&mut self, now: Duration) {
        let begun = self.watch.begun(&self.fabric, &self.hosts, now);
        if begun.is_empty() {
            return;
        }
        for (fault, begun) in begun {
            self.edges.extend(Timeline::edges_of(fault, &begun, self.duration_ms));
            self.fabric.with_active(|active| active.aimed(fault, begun));
        }
        // Of one instant and one phase the fault counts that began first: it comes first in the recorded schedule.
        let order = self.fabric.with_active(|active| acted::order(active.schedule()));
        let rank = |fault: u32| order.iter().position(|at| *at == fault as usize);
        self.edges.sort_by_key(|edge| std::cmp::Reverse((edge.t_ns, edge.phase, rank(edge.fault))));
    }

    /// The schedule as it was carried out. Events of faults in the trace name them by their places in it.
    pub(crate) fn acted(&self, trace: &mut Trace) -> Schedule {
        if !self.is_aimed {
            return self.fabric.with_active(|active| active.schedule().clone());
        }
        let (acted, moved) = self.fabric.with_active(|active| acted::acted(active.schedule()));
        for event in &mut trace.events {
            if let What::FaultBegin { fault, .. } | What::FaultEnd { fault } = &mut event.what {
                *fault = moved[*fault as usize].expect("what began is in the schedule");
            }
        }
        acted
    }

    /// All panics of the run, including those of its last step.
    pub(crate) fn into_panics(self) -> Vec<Panic> {
        self.panics.into_iter().chain(self.fabric.processes().take_panics()).collect()
    }

    fn apply(&mut self, machines: &mut impl Machines, edge: &Edge) {
        let world = &self.hosts[HostId::WORLD.index()];
        let resolved = match edge.phase {
            Phase::Begin => {
                self.fabric.with_active(|active| active.role(edge.fault)).and_then(|role| self.fabric.holder(role))
            }
            _ => None,
        };
        match edge.phase {
            Phase::Begin => world.record(What::FaultBegin { fault: edge.fault, resolved }),
            Phase::End => world.record(What::FaultEnd { fault: edge.fault }),
            Phase::FlapUp | Phase::FlapDown => {}
        }
        self.change(machines, |active, _| active.apply(edge, resolved));
    }

    /// Changes the set of active faults and applies the consequences.
    fn change(
        &mut self,
        machines: &mut impl Machines,
        change: impl FnOnce(&mut Active, &mut BTreeMap<HostId, Duration>),
    ) {
        let before = self.states();
        self.fabric.with_active(|active| change(active, &mut self.panicked));
        self.fabric.changed();
        self.carry_out(machines, &before, &self.states());
    }

    /// The state that each process should have, by host.
    fn states(&self) -> Vec<ProcessState> {
        let hosts = (0..self.names.len() as u16).map(HostId);
        self.with_panicked(self.fabric.with_active(|active| hosts.map(|host| active.process(host)).collect()))
    }

    /// What faults make of processes, and with it those that panicked.
    fn with_panicked(&self, mut states: Vec<ProcessState>) -> Vec<ProcessState> {
        for host in self.panicked.keys() {
            states[host.index()] = states[host.index()].max(ProcessState::Down);
        }
        states
    }

    fn carry_out(&self, machines: &mut impl Machines, before: &[ProcessState], after: &[ProcessState]) {
        use ProcessState::{Off, Paused, Running};
        for (at, (old, new)) in before.iter().zip(after).enumerate() {
            let host = &self.hosts[at];
            let gate = self.fabric.gate(host.id());
            if old == new {
                continue;
            }
            if *old == Paused {
                gate.resume();
                machines.resume(host.id());
                if *new == Running {
                    host.record(What::Resume);
                }
            }
            if new.is_dead() {
                // The disk first: what the process's destructors still want to write must not reach it.
                if *new == Off {
                    host.power_off();
                } else {
                    host.detach_disk();
                }
            }
            match (old.is_dead(), new.is_dead()) {
                (false, true) => {
                    host.record(What::Crash);
                    machines.kill(host.id());
                    self.fabric.crashed(host.id());
                }
                (true, false) => machines.start(host.id()),
                _ => {}
            }
            if *new == Paused {
                if !machines.pause(host.id()) {
                    gate.pause();
                }
                host.record(What::Pause);
            }
        }
    }
}
