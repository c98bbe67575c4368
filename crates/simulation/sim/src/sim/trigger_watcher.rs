//! The trigger watcher, which fires event-triggered faults.
//!
//! The events of an instant are examined after that instant has ended. If several events match a trigger, the earliest
//! one is used, ordered by time, host and sequence number.

use crate::host::Host;
use crate::host::sim_state::SimState;
use litemap::LiteMap;
use schism_faults::executed_schedule::{self, TriggerFiring};
use schism_faults::schedule::{Fault, FaultSchedule, Trigger};
use schism_faults::schedule_validation::validate_schedule;
use schism_faults::topology::Topology;
use schism_faults::trigger::TriggerEvent;
use schism_trace::rng;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, MessageId};
use std::collections::BTreeSet;
use std::time::Duration;

/// A watcher for the triggered faults that have not fired yet.
pub(crate) struct TriggerWatcher {
    topology: Topology,
    workload_end: ScenarioTime,
    pending: Vec<PendingTrigger>,
    /// The number of events examined so far.
    examined_events: usize,
    /// The time at which each node last received a message from another node.
    last_heard: LiteMap<HostId, ScenarioTime>,
    /// Messages without a payload, which close streams.
    stream_closes: BTreeSet<MessageId>,
    /// The number of writes that clients have seen acknowledged, or `None` if the nodes record their acknowledgements.
    write_acks: Option<u64>,
}

struct PendingTrigger {
    fault: u32,
    spec: Fault,
    trigger: Trigger,
    /// `None` until the trigger event occurs.
    due: Option<DueFault>,
}

/// The node at which a trigger event occurred, and the time at which its fault starts.
#[derive(Clone, Copy)]
struct DueFault {
    node: HostId,
    at: ScenarioTime,
}

impl PendingTrigger {
    fn not_before(&self) -> ScenarioTime {
        self.spec.start()
    }

    fn delay(&self) -> Duration {
        Duration::from_millis(self.trigger.delay_ms)
    }

    /// Consumes the trigger event if its fault is due, and returns that fault with its node and start time.
    fn take_due_fault(&mut self, now: ScenarioTime, topology: &Topology, workload_end: ScenarioTime) -> Option<Fault> {
        let due = self.due.take_if(|due| due.at <= now)?;
        let firing = TriggerFiring {
            at_ms: now.as_millis(),
            node: due.node,
        };
        let duration_ms = workload_end.as_millis();
        let fault = executed_schedule::to_timed_fault(&self.spec, firing, topology, duration_ms);

        // The fault may be invalid for this node, such as a one-way partition from n1 to n1. In that case, wait for
        // another event.
        validate_schedule(std::slice::from_ref(&fault), topology, duration_ms).ok()?;
        Some(fault)
    }

    /// Returns the time at which this trigger needs attention even if no event is recorded.
    fn next_check(&self) -> Option<ScenarioTime> {
        if let Some(due) = self.due {
            return Some(due.at);
        }

        match self.trigger.event {
            // These triggers are conditions without a corresponding trace event, so they must be polled.
            TriggerEvent::WriteUnsynced | TriggerEvent::LeaderSilence => Some(self.not_before()),
            _ => None,
        }
    }
}

impl TriggerWatcher {
    /// Creates a watcher for the triggered faults of a schedule.
    pub(crate) fn new(schedule: &FaultSchedule, topology: &Topology, workload_end: ScenarioTime) -> TriggerWatcher {
        let mut pending = Vec::new();
        for (fault, spec) in (0u32..).zip(&schedule.faults) {
            let Some(trigger) = spec.when else { continue };
            pending.push(PendingTrigger {
                fault,
                spec: spec.clone(),
                trigger,
                due: None,
            });
        }

        TriggerWatcher {
            topology: topology.clone(),
            workload_end,
            pending,
            examined_events: 0,
            last_heard: LiteMap::new(),
            stream_closes: BTreeSet::new(),
            write_acks: Some(0),
        }
    }

    fn is_active(&self, now: ScenarioTime) -> bool {
        !self.pending.is_empty() && now < self.workload_end
    }

    /// Returns the next time at which to check for trigger events.
    pub(crate) fn next_check(&self, sim_state: &SimState, now: ScenarioTime) -> Option<ScenarioTime> {
        if !self.is_active(now) {
            return None;
        }
        if sim_state.recorder().event_count() > self.examined_events {
            return Some(now);
        }

        self.pending.iter().filter_map(PendingTrigger::next_check).min()
    }

    /// Removes the faults that fire now, between two steps, and returns each with its index in the schedule.
    pub(crate) fn take_fired(&mut self, sim_state: &SimState, hosts: &[Host], now: ScenarioTime) -> Vec<(u32, Fault)> {
        if !self.is_active(now) {
            return Vec::new();
        }

        self.scan_events(sim_state);
        self.poll_conditions(sim_state, hosts, now);

        let mut fired = Vec::new();
        for pending in &mut self.pending {
            if let Some(fault) = pending.take_due_fault(now, &self.topology, self.workload_end) {
                fired.push((pending.fault, fault));
            }
        }

        let has_fired = |index: u32| fired.iter().any(|(fired_index, _)| *fired_index == index);
        self.pending.retain(|pending| !has_fired(pending.fault));
        fired
    }

    /// Matches the events of the last step against the pending triggers.
    fn scan_events(&mut self, sim_state: &SimState) {
        sim_state.recorder().with_events_since(self.examined_events, |events| {
            self.examined_events += events.len();
            for event in events {
                self.observe(event, sim_state);
            }

            for index in 0..self.pending.len() {
                if self.pending[index].due.is_none() {
                    self.pending[index].due = self.earliest_match(&self.pending[index], events, sim_state);
                }
            }
        });
    }

    /// Notes what triggers need to know of `event` later.
    fn observe(&mut self, event: &Event, sim_state: &SimState) {
        match event.kind {
            EventKind::Send { message, payload, .. } if payload == rng::hash_bytes(0, &[]) => {
                self.stream_closes.insert(message);
            }
            EventKind::Deliver { from, .. } if sim_state.is_node(from) => {
                self.last_heard.insert(event.host, event.time);
            }
            // A leader's own election counts as contact.
            EventKind::Role { .. } => {
                self.last_heard.insert(event.host, event.time);
            }
            EventKind::Acknowledge { .. } => self.write_acks = None,
            _ => {}
        }
    }

    /// Returns the start of the fault for the earliest of `events` that fires its trigger.
    fn earliest_match(&self, pending: &PendingTrigger, events: &[Event], sim_state: &SimState) -> Option<DueFault> {
        let not_before = pending.not_before();
        let (event, node) = events
            .iter()
            .filter(|event| event.time >= not_before)
            .filter_map(|event| Some((event, self.firing_node(pending.trigger.event, event, sim_state)?)))
            .min_by_key(|(event, _)| (event.time, event.host, event.seq))?;

        let at = event.time + pending.delay();
        Some(DueFault { node, at })
    }

    /// Returns the node on which `event` fires `trigger`, if it does.
    fn firing_node(&self, trigger: TriggerEvent, event: &Event, sim_state: &SimState) -> Option<HostId> {
        let node = trigger.firing_host(event).filter(|host| sim_state.is_node(*host))?;

        if trigger == TriggerEvent::RequestArriving
            && let EventKind::Deliver { from, message, .. } = event.kind
        {
            let is_client_data = !sim_state.is_node(from) && !self.stream_closes.contains(&message);
            return is_client_data.then_some(node);
        }
        if node == event.host {
            return Some(node);
        }

        // A message can fire a trigger at its receiver only if the link is open and the receiver is running.
        let arrives = sim_state.network().is_link_open(event.host, node) && !sim_state.is_down(node);
        arrives.then_some(node)
    }

    /// Checks the pending triggers whose conditions have no event in the trace.
    fn poll_conditions(&mut self, sim_state: &SimState, hosts: &[Host], now: ScenarioTime) {
        let leader = sim_state.recorder().leader();
        let writer = self.take_new_writer(sim_state);

        for pending in &mut self.pending {
            if pending.due.is_some() || now < pending.not_before() {
                continue;
            }

            let delay = pending.delay();
            let after_delay = |node| DueFault { node, at: now + delay };
            pending.due = match pending.trigger.event {
                TriggerEvent::WriteUnsynced => {
                    let mut nodes = self.topology.node_ids();
                    nodes
                        .find(|node| hosts[node.index()].has_unsynced_writes())
                        .map(after_delay)
                }
                TriggerEvent::CommandAcknowledged => writer.map(after_delay),
                // The delay of this trigger is the duration of the silence.
                TriggerEvent::LeaderSilence => {
                    let is_silent = |node: &HostId| {
                        let heard_at = self.last_heard.get(node);
                        heard_at.is_some_and(|heard_at| now >= *heard_at + delay)
                    };
                    leader.filter(is_silent).map(|node| DueFault { node, at: now })
                }
                _ => None,
            };
        }
    }

    /// Returns the node that a client has seen acknowledge a write since the last call, unless the nodes record their
    /// acknowledgements themselves.
    fn take_new_writer(&mut self, sim_state: &SimState) -> Option<HostId> {
        let previous_count = self.write_acks?;
        let (count, writer) = sim_state.recorder().write_acks();
        self.write_acks = Some(count);

        if count > previous_count { writer } else { None }
    }
}
