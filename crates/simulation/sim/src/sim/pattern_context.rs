//! The operations from which fault patterns are built: starting a fault, and waiting for the cluster.
//!
//! A pattern observes only what any service reveals: messages, responses to clients, and roles if it reports them.

use crate::host::sim_state::SimState;
use schism_faults::kinds::{Crash, FaultKindId};
use schism_faults::pattern::{FaultPattern, PatternSchedule};
use schism_faults::schedule::{Fault, FaultKind, Origin, Target};
use schism_faults::timeline::{FaultTransition, TransitionKind};
use schism_faults::topology::Topology;
use schism_faults::trigger::TriggerEvent;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, Role, rng};
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tiny_sort::stable::sort;

/// The resolution of a pattern's clock. A recording cannot hold finer times.
pub(super) const RESOLUTION: Duration = Duration::from_millis(1);

/// A summary of the first `events` events of the run.
#[derive(Clone, Copy, Default)]
struct Activity {
    events: usize,
    /// The number of operations that ended without an acknowledgement.
    failures: u64,
    acks: u64,
    has_roles: bool,
    has_peer_messages: bool,
}

/// The triggers among the first `events` events of the run.
#[derive(Default)]
struct SeenTriggers {
    events: usize,
    triggers: Vec<TriggerEvent>,
}

/// A pattern's interface to the simulation.
pub(super) struct PatternContext {
    pub schedule: PatternSchedule,
    pub topology: Topology,
    pub sim_state: Arc<SimState>,
    /// The current time, rounded down to the [`RESOLUTION`].
    pub now: Cell<ScenarioTime>,
    /// The transitions that the injector has not taken yet.
    pub transitions: RefCell<Vec<FaultTransition>>,
    /// The pattern that is running.
    pub pattern: Cell<Option<FaultPattern>>,
    /// The patterns that have started a fault.
    pub started_patterns: RefCell<Vec<FaultPattern>>,
    activity: Cell<Activity>,
    seen_triggers: RefCell<SeenTriggers>,
}

/// An active fault of a pattern.
#[must_use = "the fault ends when the guard is dropped"]
pub(super) struct FaultGuard<'a> {
    context: &'a PatternContext,
    /// `None` if the fault was skipped, or never ends.
    fault: Option<u32>,
    start: ScenarioTime,
}

impl FaultGuard<'_> {
    /// Lets the fault last until the end of the run.
    pub(super) fn never_end(mut self) {
        self.fault = None;
    }
}

impl Drop for FaultGuard<'_> {
    fn drop(&mut self) {
        let Some(fault) = self.fault else { return };
        // A fault's duration must be positive.
        let end = self.context.now.get().max(self.start + RESOLUTION);
        self.context
            .sim_state
            .with_active_faults(|active| active.set_end(fault, end));
        self.context.push_transition(fault, TransitionKind::End, end);
    }
}

impl PatternContext {
    pub(super) fn new(schedule: PatternSchedule, topology: Topology, sim_state: Arc<SimState>) -> PatternContext {
        PatternContext {
            schedule,
            topology,
            sim_state,
            now: Cell::default(),
            transitions: RefCell::default(),
            pattern: Cell::default(),
            started_patterns: RefCell::default(),
            activity: Cell::default(),
            seen_triggers: RefCell::default(),
        }
    }

    /// Starts a fault before the next step. An excluded power loss becomes a crash, and other excluded faults are skipped,
    /// as are those for which the schedule has no room.
    pub(super) fn inject(&self, kind: impl Into<FaultKind>) -> FaultGuard<'_> {
        let is_excluded = |kind: &FaultKind| self.schedule.excluded_kinds.contains(&kind.id());
        let excludes_power_loss = self.schedule.excluded_kinds.contains(&FaultKindId::PowerLoss);
        let start = self.now.get();

        let kind: FaultKind = match kind.into() {
            FaultKind::PowerLoss(loss) if excludes_power_loss => FaultKind::Crash(Crash { target: loss.target }),
            requested => requested,
        };
        if is_excluded(&kind) || self.is_schedule_full() {
            return FaultGuard {
                context: self,
                fault: None,
                start,
            };
        }

        let is_from_pattern = self.schedule.phases.is_empty();
        let origin = if is_from_pattern {
            Origin::Generated
        } else {
            Origin::Enumerated
        };
        let fault = Fault::new(start.as_millis(), None, kind).with_origin(origin);
        let index = self.sim_state.with_active_faults(|active| active.register(fault));
        let index = index.expect("a pattern's faults are valid in a cluster that is large enough for it");
        self.push_transition(index, TransitionKind::Start, start);

        let mut started = self.started_patterns.borrow_mut();
        if let Some(pattern) = self.pattern.get()
            && !started.contains(&pattern)
        {
            started.push(pattern);
        }

        FaultGuard {
            context: self,
            fault: Some(index),
            start,
        }
    }

    /// Returns the triggers that have occurred on nodes in this run, except `RequestArriving`.
    pub(super) fn seen_triggers(&self) -> Vec<TriggerEvent> {
        let mut seen = self.seen_triggers.borrow_mut();
        self.sim_state.recorder().with_events_since(seen.events, |events| {
            seen.events += events.len();

            for &trigger in TriggerEvent::ALL {
                if trigger == TriggerEvent::RequestArriving || seen.triggers.contains(&trigger) {
                    continue;
                }
                if events.iter().any(|event| self.firing_node(trigger, event).is_some()) {
                    seen.triggers.push(trigger);
                }
            }
        });

        sort(&mut seen.triggers);
        seen.triggers.clone()
    }

    /// Returns the node on which `event` fires `trigger`, if it does.
    pub(super) fn firing_node(&self, trigger: TriggerEvent, event: &Event) -> Option<HostId> {
        trigger.firing_host(event).filter(|host| self.sim_state.is_node(*host))
    }

    fn push_transition(&self, fault: u32, kind: TransitionKind, time: ScenarioTime) {
        self.transitions
            .borrow_mut()
            .push(FaultTransition { time, kind, fault });
    }

    /// Returns the target that names `host`.
    pub(super) fn target(&self, host: HostId) -> Target {
        self.topology.host_name(host).into()
    }

    /// Returns all nodes except `node`.
    pub(super) fn peers(&self, node: HostId) -> Vec<HostId> {
        self.topology.node_ids().filter(|peer| *peer != node).collect()
    }

    /// Returns all members except `node`.
    pub(super) fn other_members(&self, node: HostId) -> Vec<HostId> {
        self.topology
            .member_nodes()
            .iter()
            .filter(|member| *member != node)
            .collect()
    }

    /// Returns whether any node has reported a role.
    pub(super) fn has_roles(&self) -> bool {
        self.activity().has_roles
    }

    /// Returns whether the patterns have used up their time, the room in the schedule, or their allowance of failed
    /// operations.
    pub(super) fn is_over(&self) -> bool {
        let schedule = &self.schedule;
        let now = self.now.get();
        let Activity { failures, acks, .. } = self.activity();

        let halfway = ScenarioTime::from_millis(schedule.start_ms.midpoint(schedule.until_ms));
        let is_second_half = now > halfway;
        let is_behind = is_second_half && schedule.min_acks.is_some_and(|min| acks < min.max(failures));

        now >= schedule.until() || failures > schedule.max_failures || is_behind || self.is_schedule_full()
    }

    fn is_schedule_full(&self) -> bool {
        let fault_count = self
            .sim_state
            .with_active_faults(|active| active.schedule().faults.len());
        fault_count >= self.schedule.max_faults
    }

    /// Adds the events since the last call to the cached summary of the run, and returns it.
    fn activity(&self) -> Activity {
        let mut activity = self.activity.get();
        self.sim_state.recorder().with_events_since(activity.events, |events| {
            activity.events += events.len();
            for event in events {
                match event.kind {
                    EventKind::Fail { .. } | EventKind::Info { .. } => activity.failures += 1,
                    // The operations of the warm-up, whose time is 0, do not count.
                    EventKind::Ok { .. } if event.time > ScenarioTime::ZERO => activity.acks += 1,
                    EventKind::Role { .. } => activity.has_roles = true,
                    EventKind::Send { to, .. } => {
                        activity.has_peer_messages |= self.sim_state.is_node(event.host) && self.sim_state.is_node(to)
                    }
                    _ => {}
                }
            }
        });

        self.activity.set(activity);
        activity
    }

    /// Returns the time to wait for an election. Nodes that never communicate do not hold any.
    pub(super) fn election_wait(&self) -> Duration {
        if self.activity().has_peer_messages {
            self.schedule.max_wait()
        } else {
            self.schedule.restart_wait()
        }
    }

    /// Waits until `condition` returns a value, but for at most `limit`, rounded down to the [`RESOLUTION`].
    pub(super) async fn wait<T>(&self, limit: Duration, mut condition: impl FnMut() -> Option<T>) -> Option<T> {
        let deadline = (self.now.get() + limit).round_down(RESOLUTION);
        poll_fn(|_| match condition() {
            None if self.now.get() < deadline => Poll::Pending,
            result => Poll::Ready(result),
        })
        .await
    }

    pub(super) async fn sleep(&self, duration: Duration) {
        self.wait(duration, || None::<()>).await;
    }

    /// Waits for the next event for which `select` returns a value, but for at most `limit`.
    pub(super) async fn wait_for_event<T>(
        &self,
        limit: Duration,
        mut select: impl FnMut(&Event) -> Option<T>,
    ) -> Option<T> {
        let recorder = self.sim_state.recorder();
        let mut examined = recorder.event_count();
        let scan = || {
            recorder.with_events_since(examined, |events| {
                examined += events.len();
                events.iter().find_map(&mut select)
            })
        };

        self.wait(limit, scan).await
    }

    /// Waits for the next event for which `is_wanted` holds, but for at most `limit`, and returns its host.
    pub(super) async fn wait_for_match(&self, limit: Duration, is_wanted: impl Fn(&Event) -> bool) -> Option<HostId> {
        self.wait_for_event(limit, |event| is_wanted(event).then_some(event.host))
            .await
    }

    /// Returns the receiver if `event` sends data to a host that can receive it. The end of a stream is not data.
    fn data_receiver(&self, event: &Event) -> Option<HostId> {
        let EventKind::Send { to, payload, .. } = event.kind else {
            return None;
        };

        let has_data = payload != rng::hash_bytes(0, &[]);
        let arrives = self.sim_state.network().is_link_open(event.host, to) && !self.sim_state.is_down(to);
        (has_data && arrives && to != event.host).then_some(to)
    }

    /// Waits until a message is in flight from one node to another, and returns its sender and receiver. If `from` is
    /// set, waits for that sender.
    pub(super) async fn wait_for_peer_message(&self, from: Option<HostId>) -> Option<(HostId, HostId)> {
        let select = |event: &Event| {
            let to = self.data_receiver(event)?;
            let is_wanted_sender = match from {
                Some(from) => event.host == from,
                None => self.sim_state.is_node(event.host),
            };
            (is_wanted_sender && self.sim_state.is_node(to)).then_some((event.host, to))
        };
        self.wait_for_event(self.election_wait(), select).await
    }

    /// Waits until `node` has sent a response to a client.
    pub(super) async fn wait_for_response(&self, node: HostId) {
        let is_response = |event: &Event| {
            event.host == node && self.data_receiver(event).is_some_and(|to| !self.sim_state.is_node(to))
        };
        self.wait_for_match(self.schedule.attempt_timeout(), is_response).await;
    }

    /// Waits until `node` has read a client's request, and returns the client's host.
    pub(super) async fn wait_for_request(&self, node: HostId) -> Option<HostId> {
        let mut sent = Vec::new();
        let select = |event: &Event| match event.kind {
            EventKind::Send { message, .. } if !self.sim_state.is_node(event.host) => {
                if self.data_receiver(event) == Some(node) {
                    sent.push(message);
                }
                None
            }
            EventKind::Deliver { from, message, .. } => sent.contains(&message).then_some(from),
            _ => None,
        };
        self.wait_for_event(self.schedule.attempt_timeout(), select).await
    }

    /// Waits until a client learns that a node other than `except` has acknowledged its write, and returns that node.
    pub(super) async fn wait_for_write_ack(&self, except: Option<HostId>) -> Option<HostId> {
        self.wait_for_write_ack_within(self.election_wait(), except).await
    }

    /// Like [`Self::wait_for_write_ack`], but waits for at most `limit`.
    pub(super) async fn wait_for_write_ack_within(&self, limit: Duration, except: Option<HostId>) -> Option<HostId> {
        let recorder = self.sim_state.recorder();
        let (before, _) = recorder.write_acks();
        let writer = || {
            let (count, writer) = recorder.write_acks();
            if count > before && writer != except {
                writer
            } else {
                None
            }
        };

        self.wait(limit, writer).await
    }

    /// Waits until a node other than `old` reports that it is leader or, in a service without roles, acknowledges a
    /// write. Returns that node.
    pub(super) async fn wait_for_new_leader(&self, old: HostId) -> Option<HostId> {
        if self.has_roles() {
            return self.wait_for_election(|node| node != old).await;
        }

        // The writer may have forwarded the request to the leader.
        let writer = self.wait_for_write_ack(Some(old)).await?;
        match self.sim_state.recorder().leader() {
            Some(leader) if leader != old => Some(leader),
            _ => Some(writer),
        }
    }

    /// Waits until a node for which `is_wanted` holds reports that it is leader, and returns that node.
    pub(super) async fn wait_for_election(&self, is_wanted: impl Fn(HostId) -> bool) -> Option<HostId> {
        let is_election =
            |event: &Event| matches!(event.kind, EventKind::Role { role: Role::Leader, .. }) && is_wanted(event.host);
        self.wait_for_match(self.election_wait(), is_election).await
    }
}
