//! Measures whether a leader's message restarts a node's election timer. One from the current leader that does so is a
//! heartbeat, and one from the leader of an earlier term must not.
//!
//! A run rarely shows that: the stale leader steps down at the first response, and the current one restarts the timer
//! anyway. Nor do the `timer` actions, because a program may compare a deadline at each tick, give each timer a new
//! name, or have other timers that any message restarts. So the events of the process are replayed in fresh processes,
//! which then run without the other nodes. One receives nothing, and the other receives copies of the message, as a
//! network may deliver them. The message restarts the timer if only the first times out.
//!
//! The two times are not compared, because a correct program may time out a little later if it has more events. A
//! program that restarts its timer for the first copy only is therefore not found.

use super::SharedState;
use super::error::{EnvironmentError, NodeError};
use super::lockstep_process::{LockstepChild, format_event};
use super::node_timers::NodeTimers;
use super::outbox::{json_members, json_string};
use super::output_parser::{Envelope, NodeAction};
use schism_sim::host::Host;
use schism_trace::time::{LocalTime, WallTime};
use schism_trace::{EventKind, HostId, rng};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// The time within which a node must time out without messages, in maximum election timeouts. A program may choose
/// longer timeouts than the scenario's. If they are longer than this, nothing is measured.
const SILENT_TIMEOUTS: u32 = 5;
/// The time for which the message is repeated, in the same unit. It is so much longer that chance cannot explain why
/// the node does not time out.
const REPEATED_TIMEOUTS: u32 = 4 * SILENT_TIMEOUTS;

/// The maximum number of measurements for one process.
const MAX_MEASUREMENTS: usize = 4;
/// The maximum size of the events of one process, in bytes. Later messages are not measured.
const MAX_EVENT_BYTES: usize = 16 << 20;
/// The maximum number of events that a process receives after the replay.
const MAX_ISOLATED_EVENTS: u64 = 50_000;

/// A message from a leader, which a follower or candidate has just handled.
pub(super) struct LeaderMessage<'a> {
    pub envelope: &'a Envelope,
    pub leader: HostId,
    pub leader_term: u64,
}

/// What a program's reaction to a stale message is likely to depend on. Each situation is measured once per process.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Situation {
    /// The role in which the node received the message.
    pub role: String,
    pub message_type: String,
    pub has_set_timer: bool,
}

/// The state of a running process that a fresh one does not get from the events.
pub(super) struct LiveProcess<'a> {
    pub cluster: &'a SharedState,
    pub host: &'a Host,
    pub term: u64,
    pub timers: &'a NodeTimers,
    /// The messages that the node has sent to itself and not yet received, as the fields of their events.
    pub self_messages: VecDeque<String>,
}

/// The events that one process has received, and the situations that have been measured.
#[derive(Default)]
pub(super) struct TimeoutReplay {
    events: Vec<String>,
    bytes: usize,
    measured: BTreeSet<Situation>,
}

impl TimeoutReplay {
    pub(super) fn record(&mut self, event: &str) {
        self.bytes += event.len();
        if self.bytes <= MAX_EVENT_BYTES {
            self.events.push(event.to_owned());
        }
    }

    /// Returns whether the process can still be replayed.
    pub(super) fn has_all_events(&self) -> bool {
        self.bytes <= MAX_EVENT_BYTES
    }

    /// Returns whether `situation` should be measured now, and if so, counts it as measured.
    pub(super) fn claim(&mut self, situation: Situation) -> bool {
        let is_within_limits = self.has_all_events() && self.measured.len() < MAX_MEASUREMENTS;
        is_within_limits && self.measured.insert(situation)
    }

    /// Returns the event for the trace if copies of `message` keep the node from timing out. The run is not affected.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started or does not respond.
    pub(super) fn measure(
        &self,
        live: &LiveProcess,
        message: &LeaderMessage,
    ) -> Result<Option<EventKind>, EnvironmentError> {
        assert!(self.has_all_events(), "all events are needed for a replay");
        assert!(message.leader_term <= live.term, "the node must know the leader's term");

        match self.compare(live, message) {
            Ok(event) => Ok(event),
            // A crash says nothing about the timer.
            Err(NodeError::Program(_)) => Ok(None),
            Err(NodeError::Environment(error)) => Err(error),
        }
    }

    fn compare(&self, live: &LiveProcess, message: &LeaderMessage) -> Result<Option<EventKind>, NodeError> {
        let (_, election_max) = live.cluster.deployment.election_timeout;
        let repeated_for = election_max * REPEATED_TIMEOUTS;

        // The copies come first, because most programs campaign in spite of them, and then need no second process.
        let repeated = self.replay(live, message)?.run(repeated_for, Input::Copies)?;
        if repeated.campaign.is_some() || repeated.is_cut_short {
            return Ok(None);
        }

        let silent = self
            .replay(live, message)?
            .run(election_max * SILENT_TIMEOUTS, Input::Silence)?;
        let timeout = if silent.campaign.is_some() {
            silent.campaign
        } else if repeated.first_message.is_none() {
            // With pre-vote, an isolated node keeps its term, and only its requests show that it has timed out.
            silent.first_message
        } else {
            None
        };

        Ok(timeout.map(|timeout| EventKind::TimeoutPrevented {
            leader: message.leader,
            leader_term: message.leader_term,
            timeout,
            repeated_for,
        }))
    }

    /// Starts a process and brings it to the state of the live one.
    fn replay<'a>(
        &self,
        live: &'a LiveProcess<'a>,
        message: &'a LeaderMessage<'a>,
    ) -> Result<IsolatedProcess<'a>, NodeError> {
        let mut child = LockstepChild::spawn(&live.cluster.program.argv, live.host.name())?;
        for event in &self.events {
            child.send_event(event)?;
        }

        Ok(IsolatedProcess {
            live,
            message,
            child,
            timers: live.timers.clone(),
            self_messages: live.self_messages.clone(),
            local_start: live.host.local_time(),
            wall_start: live.host.wall_time(),
            elapsed: Duration::ZERO,
            event_count: 0,
            signs: TimeoutSigns::default(),
        })
    }
}

/// What an isolated process receives from other nodes.
#[derive(PartialEq)]
enum Input {
    Silence,
    /// A copy of the message per heartbeat interval, which any election timeout must outlast.
    Copies,
}

/// The times after which an isolated process showed signs of a timeout.
#[derive(Default)]
struct TimeoutSigns {
    /// It reported a higher term.
    campaign: Option<Duration>,
    /// It sent a message to another node. Messages to the leader do not count, because they may be responses.
    first_message: Option<Duration>,
    /// Whether it reached [`MAX_ISOLATED_EVENTS`], so that the absence of a sign means nothing.
    is_cut_short: bool,
}

/// A copy of a process, which has its own clock and whose messages reach no other node.
struct IsolatedProcess<'a> {
    live: &'a LiveProcess<'a>,
    message: &'a LeaderMessage<'a>,
    child: LockstepChild,
    timers: NodeTimers,
    self_messages: VecDeque<String>,
    local_start: LocalTime,
    wall_start: WallTime,
    elapsed: Duration,
    event_count: u64,
    signs: TimeoutSigns,
}

impl IsolatedProcess<'_> {
    /// Runs the process for `duration` on its clock, or until it campaigns.
    fn run(mut self, duration: Duration, input: Input) -> Result<TimeoutSigns, NodeError> {
        let interval = self.live.cluster.deployment.heartbeat;
        let mut next_copy = match input {
            Input::Copies => interval,
            Input::Silence => Duration::MAX,
        };

        while self.elapsed <= duration && self.signs.campaign.is_none() {
            if self.event_count == MAX_ISOLATED_EVENTS {
                self.signs.is_cut_short = true;
                break;
            }

            // As in a run, timers precede the messages of their instant.
            let now = self.local_start + self.elapsed;
            if let Some(name) = self.timers.pop_expired(now) {
                self.handle("timer", &format!(r#""timer":{}"#, json_string(&name)))?;
            } else if let Some(fields) = self.self_messages.pop_front() {
                self.handle("message", &fields)?;
            } else if next_copy <= self.elapsed {
                next_copy += interval;
                self.handle("message", &json_members(self.message.envelope))?;
            } else {
                let until_timer = self.timers.next_sleep(now).unwrap_or(Duration::MAX);
                self.elapsed = self.elapsed.saturating_add(until_timer).min(next_copy);
            }
        }
        Ok(self.signs)
    }

    /// Sends an event to the process, and looks for signs of a timeout in its output.
    fn handle(&mut self, kind: &str, fields: &str) -> Result<(), NodeError> {
        // Drawing from the node's own random numbers would change the run.
        self.event_count += 1;
        let random = rng::hash(self.local_start.as_nanos(), &[self.event_count]);
        let event = format_event(kind, self.wall_start + self.elapsed, random, fields);
        let output = self.child.send_event(&event)?;

        let mut terms = output.reports.iter().filter_map(|report| report.term());
        if terms.any(|term| term > self.live.term) {
            self.signs.campaign = Some(self.elapsed);
        }
        for action in output.actions {
            self.perform(action);
        }
        Ok(())
    }

    fn perform(&mut self, action: NodeAction) {
        match action {
            NodeAction::Timer { name, after } => self.timers.set(name, after, self.local_start + self.elapsed),
            NodeAction::Send(message) if message.to == self.live.host.name() => {
                let envelope = Envelope {
                    src: message.from.unwrap_or_else(|| message.to.clone()),
                    dest: message.to,
                    body: message.body,
                    header: message.header,
                    leader_term: None,
                };
                self.self_messages.push_back(json_members(&envelope));
            }
            NodeAction::Send(message) => {
                let receiver = self.live.cluster.router.node_by_name(&message.to);
                if receiver.is_some_and(|node| node != self.message.leader) {
                    self.signs.first_message.get_or_insert(self.elapsed);
                }
            }
            // The process never restarts, so it needs no disk.
            NodeAction::Save { .. } | NodeAction::Sync | NodeAction::Role { .. } | NodeAction::Log(_) => {}
        }
    }
}
