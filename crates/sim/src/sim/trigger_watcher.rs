//! The trigger watcher, which fires event-triggered faults.
//!
//! The events of an instant are examined after that instant has ended. If several events match a trigger, the earliest
//! one is used, ordered by time, host and sequence number.

use crate::fault::executed_schedule::{self, TriggerFiring};
use crate::fault::schedule::{Fault, FaultSchedule, Trigger};
use crate::fault::schedule_validation::validate_schedule;
use crate::fault::topology::Topology;
use crate::fault::trigger::TriggerEvent;
use crate::host::Host;
use crate::host::sim_state::SimState;
use schism_trace::rng;
use schism_trace::{EventKind, HostId, MessageId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A watcher for the triggered faults that have not fired yet.
pub(crate) struct TriggerWatcher {
    topology: Topology,
    duration_ms: u64,
    pending: Vec<PendingTrigger>,
    /// The number of events examined so far.
    examined_events: usize,
    /// The time at which each node last received a message from another node, in nanoseconds.
    last_heard_ns: BTreeMap<HostId, u64>,
    /// Messages without a payload, which close streams.
    stream_closes: BTreeSet<MessageId>,
    /// The number of writes that clients have seen acknowledged, or `None` if the nodes record their acknowledgements.
    write_acks: Option<u64>,
}

struct PendingTrigger {
    fault: u32,
    spec: Fault,
    trigger: Trigger,
    /// The node at which the trigger event occurred, and the time at which the fault starts. `None` until the event
    /// occurs.
    due: Option<(HostId, Duration)>,
}

impl TriggerWatcher {
    /// Creates a watcher for the triggered faults of a schedule.
    pub(crate) fn new(schedule: &FaultSchedule, topology: &Topology, duration_ms: u64) -> TriggerWatcher {
        let triggered = (0u32..).zip(&schedule.faults);
        let triggered = triggered.filter_map(|(fault, spec)| {
            Some(PendingTrigger {
                fault,
                spec: spec.clone(),
                trigger: spec.when?,
                due: None,
            })
        });
        TriggerWatcher {
            topology: topology.clone(),
            duration_ms,
            pending: triggered.collect(),
            examined_events: 0,
            last_heard_ns: BTreeMap::new(),
            stream_closes: BTreeSet::new(),
            write_acks: Some(0),
        }
    }

    fn is_active(&self, now: Duration) -> bool {
        !self.pending.is_empty() && now < Duration::from_millis(self.duration_ms)
    }

    /// Returns the next time at which to check for trigger events.
    pub(crate) fn next_check(&self, sim_state: &SimState, now: Duration) -> Option<Duration> {
        if !self.is_active(now) {
            return None;
        }
        if sim_state.recorder().event_count() > self.examined_events {
            return Some(now);
        }
        let next = |pending_trigger: &PendingTrigger| match (pending_trigger.due, pending_trigger.trigger.event) {
            (Some((_, due)), _) => Some(due),
            // These triggers are conditions without a corresponding trace event, so they must be polled.
            (None, TriggerEvent::WriteUnsynced | TriggerEvent::LeaderSilence) => {
                Some(Duration::from_millis(pending_trigger.spec.at_ms))
            }
            (None, _) => None,
        };
        self.pending.iter().filter_map(next).min()
    }

    /// Returns the faults that fire now, between two steps.
    pub(crate) fn take_fired(&mut self, sim_state: &SimState, hosts: &[Host], now: Duration) -> Vec<(u32, Fault)> {
        if !self.is_active(now) {
            return Vec::new();
        }
        self.scan_events(sim_state, hosts, now);
        let mut fired = Vec::new();
        let at_ms = now.as_millis() as u64;
        for pending_trigger in &mut self.pending {
            let Some((node, _)) = pending_trigger.due.filter(|(_, due)| *due <= now) else {
                continue;
            };
            let fault = executed_schedule::to_timed_fault(
                &pending_trigger.spec,
                TriggerFiring { at_ms, node },
                &self.topology,
                self.duration_ms,
            );
            // The fault may be invalid for this node, such as a one-way partition from n1 to n1. In that case, wait for
            // another event.
            pending_trigger.due = None;
            if validate_schedule(std::slice::from_ref(&fault), &self.topology, self.duration_ms).is_ok() {
                fired.push((pending_trigger.fault, fault));
            }
        }
        self.pending
            .retain(|pending_trigger| fired.iter().all(|(fault, _)| *fault != pending_trigger.fault));
        fired
    }

    /// Matches the events of the last step against the pending triggers.
    fn scan_events(&mut self, sim_state: &SimState, hosts: &[Host], now: Duration) {
        let TriggerWatcher {
            topology,
            pending,
            examined_events,
            last_heard_ns,
            stream_closes,
            write_acks,
            ..
        } = self;
        let nodes = 1..=topology.node_count;
        let is_node = |host: HostId| nodes.contains(&host.index());
        // A message can fire a trigger at its receiver only if the link is open and the receiver is running.
        let arrives = |from: HostId, to: HostId| {
            from == to || (sim_state.network().is_link_open(from, to) && !sim_state.is_down(to))
        };
        let now_ns = now.as_nanos() as u64;
        let leader = sim_state.recorder().leader();
        *examined_events += sim_state.recorder().with_events_since(*examined_events, |events| {
            for event in events {
                if let EventKind::Send { message, payload, .. } = event.kind
                    && payload == rng::hash_bytes(0, &[])
                {
                    stream_closes.insert(message);
                }
                match event.kind {
                    EventKind::Deliver { from, .. } if is_node(from) => last_heard_ns.insert(event.host, event.t_ns),
                    // A leader's own election counts as contact.
                    EventKind::Role { .. } => last_heard_ns.insert(event.host, event.t_ns),
                    EventKind::Acknowledge { .. } => write_acks.take(),
                    _ => None,
                };
            }
            for pending in pending.iter_mut().filter(|pending| pending.due.is_none()) {
                let from_ns = pending.spec.at_ms * 1_000_000;
                let found = events.iter().filter(|event| event.t_ns >= from_ns).filter_map(|event| {
                    if let (TriggerEvent::RequestArriving, EventKind::Deliver { from, message, .. }) =
                        (pending.trigger.event, event.kind)
                        && (is_node(from) || stream_closes.contains(&message))
                    {
                        return None;
                    }
                    let target = pending.trigger.event.firing_host(event);
                    let target = target.filter(|target| is_node(*target) && arrives(event.host, *target))?;
                    Some(((event.t_ns, event.host, event.seq), target))
                });
                let due = |ns: u64| Duration::from_nanos(ns) + Duration::from_millis(pending.trigger.delay_ms);
                pending.due = found.min().map(|((t_ns, ..), target)| (target, due(t_ns)));
            }
            events.len()
        });
        let (count, writer) = sim_state.recorder().write_acks();
        let writer = writer.filter(|_| write_acks.is_some_and(|before| before < count));
        *write_acks = write_acks.and(Some(count));
        for pending in pending
            .iter_mut()
            .filter(|pending| pending.due.is_none() && pending.spec.at_ms * 1_000_000 <= now_ns)
        {
            let delay = Duration::from_millis(pending.trigger.delay_ms);
            match pending.trigger.event {
                TriggerEvent::WriteUnsynced => {
                    let target = topology
                        .node_ids()
                        .find(|node| hosts[node.index()].has_unsynced_writes());
                    pending.due = target.map(|target| (target, now + delay));
                }
                TriggerEvent::CommandAcknowledged => pending.due = writer.map(|target| (target, now + delay)),
                TriggerEvent::LeaderSilence => {
                    let silent = |node: &HostId| {
                        last_heard_ns
                            .get(node)
                            .is_some_and(|ns| now >= Duration::from_nanos(*ns) + delay)
                    };
                    pending.due = leader.filter(silent).map(|target| (target, now));
                }
                _ => {}
            }
        }
    }
}
