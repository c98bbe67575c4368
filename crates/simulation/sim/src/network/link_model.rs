//! One direction of a link: the messages in flight, and the order in which network effects apply to them.
//!
//! 1. **Send**: the message gets an ID, is recorded, and receives a [`DeliveryDecision`], regardless of the link state.
//! 2. **Message chaos**: the message is lost, or each of its one or two copies is delayed, so later messages may
//!    overtake it.
//! 3. **Departure**: a frame waits for its connection to open, and is lost if the connection is broken.
//! 4. **Partition**: a departing message is lost. A lost frame breaks its connection.
//! 5. **Hold**: the message departs again when the hold ends, or is lost if the link is partitioned.
//! 6. **In flight**: the message travels for the link latency plus fault latency and jitter. It is lost if a partition
//!    starts meanwhile. If a hold starts, it arrives no earlier than the end of the hold.
//! 7. **Arrival**.
//!
//! The [`DeliveryPolicy`] of a message determines how each step treats it:
//!
//! |                  | frame                       | segment                        | datagram  |
//! |------------------|-----------------------------|--------------------------------|-----------|
//! | random loss      | lost                        | retransmitted after a timeout  | lost      |
//! | duplication      | delivered twice             | deduplicated by the kernel     | twice     |
//! | partition        | lost; breaks its connection | sent at the next retransmission | lost     |
//! | hold             | waits                       | waits                          | waits     |
//! | sender crashes   | lost if not yet departed    | continues                      | continues |
//! | receiver crashes | lost                        | continues                      | lost      |
//!
//! A frame with [`DeliveryPolicy::External`] travels on an external network (turmoil's), which performs step 4 and
//! supplies the latency of step 6. The link passes the frame to that network (`DirectedLink::hand_off`) even during a
//! partition, and is notified when the frame is delivered ([`DirectedLink::record_external_delivery`]). If a partition
//! drops the frame, the link notices only that the frame is overdue (`DirectedLink::expire`).
//!
//! This module is independent of simulators, clocks and tasks. The caller supplies the time, the link state and the
//! delivery decision, so a link can also be driven in real time.

use schism_faults::active_faults::{LinkState, LinkStatus};
use schism_faults::message_chaos::DeliveryDecision;
use schism_trace::DropReason;
use schism_trace::time::TrueTime;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tiny_sort::stable::{sort, sort_by_key};

/// The initial retransmission timeout of a segment (Linux's minimum). It doubles with each attempt (RFC
/// 6298, section 5.5).
pub(crate) const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
/// The longest retransmission timeout (`TCP_RTO_MAX` in Linux).
const MAX_RETRANSMISSION_TIMEOUT: Duration = Duration::from_secs(120);

/// The identifier of an RPC connection or a byte stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConnectionId(pub u64);

/// The delivery semantics of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeliveryPolicy {
    /// A request or reply on the given connection. A lost frame silently breaks the connection, and all later frames
    /// are lost until the caller abandons the connection.
    Frame(ConnectionId),
    /// A frame carried by an external network. The frame is passed to that network once its jitter and any latency
    /// added by faults have elapsed. It is lost if the sender crashes before then.
    External(ConnectionId),
    /// A segment of the given byte stream, which the sender's kernel retransmits.
    Segment(ConnectionId),
    /// A datagram, which is never retransmitted.
    Datagram,
    /// A datagram whose sender waits for its delivery. It is handled at [`LinkEnd::Sender`] and is lost if the sender
    /// crashes.
    AwaitedDatagram,
}

impl DeliveryPolicy {
    fn is_segment(self) -> bool {
        matches!(self, DeliveryPolicy::Segment(_))
    }

    fn is_external(self) -> bool {
        matches!(self, DeliveryPolicy::External(_))
    }

    fn frame_connection(self) -> Option<ConnectionId> {
        match self {
            DeliveryPolicy::Frame(connection) | DeliveryPolicy::External(connection) => Some(connection),
            _ => None,
        }
    }
}

/// The end of a link that handles an arriving message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkEnd {
    /// The receiver, which handles all messages except awaited datagrams.
    Receiver,
    /// The sender, which handles awaited datagrams.
    Sender,
}

/// An effect of the link on a message, to be recorded in the trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkEffect<M> {
    /// This copy was dropped.
    Lost(M, DropReason),
    /// The message was delayed by the given duration.
    Delayed(M, Duration),
    /// A second copy departs after the given duration.
    Duplicated(M, Duration),
    /// The message waits until the link is open.
    Held(M),
}

impl<M> LinkEffect<M> {
    /// Returns the affected message.
    pub fn message(&self) -> &M {
        let (LinkEffect::Lost(message, _)
        | LinkEffect::Delayed(message, _)
        | LinkEffect::Duplicated(message, _)
        | LinkEffect::Held(message)) = self;
        message
    }
}

/// One copy of a message.
#[derive(Debug, Clone)]
struct MessageCopy<M> {
    message: M,
    policy: DeliveryPolicy,
    /// A sequence number that orders copies with equal times.
    number: u64,
    sent_at: TrueTime,
    jitter: Duration,
}

/// Message copies, sorted by due time and then by sequence number.
#[derive(Debug)]
struct TimedQueue<M>(VecDeque<(TrueTime, MessageCopy<M>)>);

impl<M> Default for TimedQueue<M> {
    fn default() -> TimedQueue<M> {
        TimedQueue(VecDeque::new())
    }
}

impl<M> TimedQueue<M> {
    fn insert(&mut self, at: TrueTime, copy: MessageCopy<M>) {
        let index = self
            .0
            .partition_point(|(other_at, other)| (*other_at, other.number) < (at, copy.number));
        self.0.insert(index, (at, copy));
    }

    fn next_due(&self) -> Option<TrueTime> {
        self.0.front().map(|(at, _)| *at)
    }

    /// Removes the first copy if it is due.
    fn pop_due(&mut self, now: TrueTime) -> Option<(TrueTime, MessageCopy<M>)> {
        if self.next_due()? <= now {
            self.0.pop_front()
        } else {
            None
        }
    }

    fn copies(&self) -> impl Iterator<Item = &MessageCopy<M>> {
        self.0.iter().map(|(_, copy)| copy)
    }

    /// Removes and returns all message copies that match `predicate`. The predicate receives each copy and the time at
    /// which the copy is due.
    fn extract(&mut self, predicate: impl Fn(&MessageCopy<M>, TrueTime) -> bool) -> Vec<MessageCopy<M>> {
        if !self.0.iter().any(|(at, copy)| predicate(copy, *at)) {
            return Vec::new();
        }

        let (matching, others): (VecDeque<_>, _) = std::mem::take(&mut self.0)
            .into_iter()
            .partition(|(at, copy)| predicate(copy, *at));
        self.0 = others;
        matching.into_iter().map(|(_, copy)| copy).collect()
    }
}

/// The lifecycle stage of an RPC connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ConnectionStage {
    /// Frames wait for the connection to open.
    Opening,
    Open,
    /// No more frames can be sent, but frames already sent are still delivered.
    Closed,
}

#[derive(Debug, Clone, Copy)]
struct Connection {
    stage: ConnectionStage,
    /// Whether the connection has lost a frame.
    broken: bool,
}

/// One direction of a link between two hosts.
#[derive(Debug)]
pub struct DirectedLink<M> {
    latency: Duration,
    state: LinkState,
    copy_count: u64,
    connections: BTreeMap<ConnectionId, Connection>,
    /// Copies that have not departed, by departure time.
    departing: TimedQueue<M>,
    /// Frames that wait for their connection.
    unconnected: Vec<MessageCopy<M>>,
    /// Held copies, and segments blocked by a partition.
    blocked: Vec<MessageCopy<M>>,
    /// Copies in flight, by arrival time.
    in_flight: TimedQueue<M>,
    awaited: TimedQueue<M>,
    /// Copies that a hold has caught in flight, by the time at which they would have arrived.
    held_in_flight: TimedQueue<M>,
    /// Departed external frames, by handoff time.
    outbound: TimedQueue<M>,
    /// Frames on the external network, by expected arrival time.
    handed_off: TimedQueue<M>,
    /// The time at which the last partition ended.
    repaired_at: TrueTime,
}

impl<M: Clone> DirectedLink<M> {
    /// Creates a fault-free link with the given latency.
    pub fn new(latency: Duration) -> DirectedLink<M> {
        DirectedLink {
            latency,
            state: LinkState::default(),
            copy_count: 0,
            connections: BTreeMap::new(),
            departing: TimedQueue::default(),
            unconnected: Vec::new(),
            blocked: Vec::new(),
            in_flight: TimedQueue::default(),
            awaited: TimedQueue::default(),
            held_in_flight: TimedQueue::default(),
            outbound: TimedQueue::default(),
            handed_off: TimedQueue::default(),
            repaired_at: TrueTime::ZERO,
        }
    }

    /// Sends a message according to its delivery decision. `jitter` is added to the latency.
    pub fn send(
        &mut self,
        now: TrueTime,
        message: M,
        policy: DeliveryPolicy,
        decision: &DeliveryDecision,
        jitter: Duration,
    ) -> Vec<LinkEffect<M>> {
        // The sender's kernel retransmits a lost segment. Other lost messages are gone.
        if decision.lost && !policy.is_segment() {
            return vec![LinkEffect::Lost(message, DropReason::Loss)];
        }
        if let Some(connection_id) = policy.frame_connection()
            && !self.accepts_frames(connection_id)
        {
            return vec![LinkEffect::Lost(message, DropReason::Connection)];
        }

        let delay = if decision.lost {
            decision.delay + RETRANSMISSION_TIMEOUT
        } else {
            decision.delay
        };
        let mut effects = Vec::new();
        if !delay.is_zero() {
            effects.push(LinkEffect::Delayed(message.clone(), delay));
        }
        // The receiver's kernel discards a duplicate segment.
        if !policy.is_segment()
            && let Some(duplicate_delay) = decision.duplicate
        {
            effects.push(LinkEffect::Duplicated(message.clone(), duplicate_delay));
            let copy = self.new_copy(now, message.clone(), policy, jitter);
            self.departing.insert(now + duplicate_delay, copy);
        }

        let copy = self.new_copy(now, message, policy, jitter);
        self.departing.insert(now + delay, copy);

        effects.extend(self.depart(now));
        effects
    }

    fn new_copy(&mut self, sent_at: TrueTime, message: M, policy: DeliveryPolicy, jitter: Duration) -> MessageCopy<M> {
        self.copy_count += 1;
        MessageCopy {
            message,
            policy,
            number: self.copy_count,
            sent_at,
            jitter,
        }
    }

    fn accepts_frames(&self, connection_id: ConnectionId) -> bool {
        self.connections
            .get(&connection_id)
            .is_some_and(|connection| connection.stage != ConnectionStage::Closed)
    }

    /// Returns the time of the next departure.
    pub fn next_departure(&self) -> Option<TrueTime> {
        self.departing.next_due()
    }

    /// Processes all departures that are due.
    ///
    /// Call this before the link changes, and at least once per latency interval, so that no copy is processed after
    /// its arrival time.
    pub fn depart(&mut self, now: TrueTime) -> Vec<LinkEffect<M>> {
        let mut effects = Vec::new();
        while let Some((at, copy)) = self.departing.pop_due(now) {
            self.depart_copy(at, copy, &mut effects);
        }
        effects
    }

    /// Lets one copy depart at time `at`. Depending on its connection and the state of the link, it waits, is dropped,
    /// or starts to travel. These are steps 3 to 6 in the module's documentation.
    fn depart_copy(&mut self, at: TrueTime, copy: MessageCopy<M>, effects: &mut Vec<LinkEffect<M>>) {
        // Only frames depend on the state of their connection.
        let connection_id = copy.policy.frame_connection();
        let connection = connection_id.and_then(|id| self.connections.get(&id).copied());
        if connection.is_some_and(|connection| connection.stage == ConnectionStage::Opening) {
            self.unconnected.push(copy);
            return;
        }

        // A segment waits for the end of a partition, and the external network drops its frames itself.
        let survives_partition = copy.policy.is_segment() || copy.policy.is_external();
        if self.state.partitioned && !survives_partition {
            self.drop_copy(copy, DropReason::Partition, effects);
            return;
        }

        let is_closed = connection_id.is_some() && connection.is_none();
        let is_broken = connection.is_some_and(|connection| connection.broken);
        if is_closed || is_broken {
            self.drop_copy(copy, DropReason::Connection, effects);
            return;
        }

        self.enqueue_copy(at, copy, effects);
    }

    /// Puts a copy that departs at `at`, and is not dropped, into the queue for its policy and the status of the link.
    fn enqueue_copy(&mut self, at: TrueTime, copy: MessageCopy<M>, effects: &mut Vec<LinkEffect<M>>) {
        match self.state.status() {
            LinkStatus::Partitioned if copy.policy.is_external() => self.outbound.insert(at, copy),
            LinkStatus::Partitioned | LinkStatus::Held => self.block_copy(copy, effects),
            LinkStatus::Open { extra } => {
                let leaves_at = at + extra + copy.jitter;
                if copy.policy.is_external() {
                    self.outbound.insert(leaves_at, copy);
                } else {
                    self.schedule_arrival(leaves_at + self.latency, copy);
                }
            }
        }
    }

    fn schedule_arrival(&mut self, at: TrueTime, copy: MessageCopy<M>) {
        match copy.policy {
            DeliveryPolicy::AwaitedDatagram => self.awaited.insert(at, copy),
            _ => self.in_flight.insert(at, copy),
        }
    }

    fn hold_in_flight(&mut self, due: TrueTime, copy: MessageCopy<M>, effects: &mut Vec<LinkEffect<M>>) {
        effects.push(LinkEffect::Held(copy.message.clone()));
        self.held_in_flight.insert(due, copy);
    }

    fn block_copy(&mut self, copy: MessageCopy<M>, effects: &mut Vec<LinkEffect<M>>) {
        effects.push(LinkEffect::Held(copy.message.clone()));
        self.blocked.push(copy);
    }

    fn drop_copy(&mut self, copy: MessageCopy<M>, reason: DropReason, effects: &mut Vec<LinkEffect<M>>) {
        if reason == DropReason::Partition
            && let Some(connection_id) = copy.policy.frame_connection()
            && let Some(connection) = self.connections.get_mut(&connection_id)
        {
            connection.broken = true;
        }

        effects.push(LinkEffect::Lost(copy.message, reason));
    }

    fn arrival_queue(&mut self, end: LinkEnd) -> &mut TimedQueue<M> {
        match end {
            LinkEnd::Receiver => &mut self.in_flight,
            LinkEnd::Sender => &mut self.awaited,
        }
    }

    /// Returns the time of the next arrival at `end`.
    pub fn next_arrival(&mut self, end: LinkEnd) -> Option<TrueTime> {
        self.arrival_queue(end).next_due()
    }

    /// Takes the earliest message that has arrived at `end`.
    pub fn take_arrived(&mut self, now: TrueTime, end: LinkEnd) -> Option<M> {
        self.arrival_queue(end).pop_due(now).map(|(_, copy)| copy.message)
    }

    /// Returns the time of the next handoff to the external network.
    pub(crate) fn next_handoff(&self) -> Option<TrueTime> {
        self.outbound.next_due()
    }

    /// Takes the next frame that is due to be passed to the external network by `until`. The caller must send the
    /// frame on that network. The returned number identifies the frame in [`DirectedLink::record_external_delivery`].
    pub(crate) fn hand_off(&mut self, now: TrueTime, until: TrueTime) -> Option<(u64, M)> {
        let (at, copy) = self.outbound.pop_due(until)?;
        let frame = (copy.number, copy.message.clone());
        self.handed_off.insert(at.max(now) + self.latency, copy);
        Some(frame)
    }

    /// Records that the external network delivered frame `number`. `store` writes the received content into the
    /// message. The external network knows nothing of holds, so a frame that one has caught in flight is held from here.
    ///
    /// Does nothing if the frame has since been lost with its connection or receiver.
    pub fn record_external_delivery(&mut self, number: u64, store: impl FnOnce(&mut M)) -> Vec<LinkEffect<M>> {
        let mut effects = Vec::new();
        let index = self.handed_off.copies().position(|copy| copy.number == number);
        if let Some((due, mut copy)) = index.and_then(|index| self.handed_off.0.remove(index)) {
            store(&mut copy.message);
            if self.state.status() == LinkStatus::Held {
                self.hold_in_flight(due, copy, &mut effects);
            } else {
                self.in_flight.insert(due, copy);
            }
        }
        effects
    }

    /// Returns whether [`DirectedLink::expire`] would drop a frame.
    pub(crate) fn has_overdue(&self, now: TrueTime) -> bool {
        self.handed_off.next_due().is_some_and(|due| due < now)
    }

    /// Reports overdue frames as lost. A frame is overdue if it was due before `now` and the external network has
    /// not delivered it.
    pub(crate) fn expire(&mut self, now: TrueTime) -> Vec<LinkEffect<M>> {
        let mut effects = Vec::new();
        while self.has_overdue(now)
            && let Some((due, copy)) = self.handed_off.pop_due(now)
        {
            let handed_off_at = due - self.latency;
            let hit_partition = self.state.partitioned || handed_off_at < self.repaired_at;

            // If no partition explains the loss, then no process was listening.
            let reason = if hit_partition {
                DropReason::Partition
            } else {
                DropReason::Connection
            };
            self.drop_copy(copy, reason, &mut effects);
        }

        effects
    }

    /// Applies a new fault state. Copies that depart at `now` are subject to the new state.
    pub fn set_state(&mut self, now: TrueTime, state: LinkState) -> Vec<LinkEffect<M>> {
        // Copies that were due before `now` still depart under the previous state.
        let mut effects = if now > TrueTime::ZERO {
            self.depart(now - Duration::from_nanos(1))
        } else {
            Vec::new()
        };

        let previous = std::mem::replace(&mut self.state, state);

        if state.partitioned && !previous.partitioned {
            self.start_partition(now, &mut effects);
        }
        if previous.partitioned && !state.partitioned {
            self.repaired_at = now;
        }
        if state.status() == LinkStatus::Held {
            self.hold_arrivals_after(now, &mut effects);
        }

        let was_blocked = previous.partitioned || previous.hold;
        if was_blocked && matches!(state.status(), LinkStatus::Open { .. }) {
            self.release(now, previous);
        }

        effects.extend(self.depart(now));
        effects
    }

    /// Holds the copies in flight that would arrive after `now`.
    fn hold_arrivals_after(&mut self, now: TrueTime, effects: &mut Vec<LinkEffect<M>>) {
        for end in [LinkEnd::Receiver, LinkEnd::Sender] {
            let queue = &mut self.arrival_queue(end).0;
            let arrived = queue.partition_point(|(at, _)| *at <= now);
            for (due, copy) in queue.split_off(arrived) {
                self.hold_in_flight(due, copy, effects);
            }
        }
    }

    /// Starts a partition, dropping the copies that are in flight or held. Idle connections survive, as they do with
    /// TCP.
    fn start_partition(&mut self, now: TrueTime, effects: &mut Vec<LinkEffect<M>>) {
        for copy in std::mem::take(&mut self.blocked) {
            match copy.policy {
                DeliveryPolicy::Segment(_) => self.blocked.push(copy),
                DeliveryPolicy::External(_) => self.outbound.insert(now, copy),
                _ => self.drop_copy(copy, DropReason::Partition, effects),
            }
        }

        for (_, copy) in std::mem::take(&mut self.held_in_flight).0 {
            if copy.policy.is_segment() {
                self.blocked.push(copy);
            } else {
                self.drop_copy(copy, DropReason::Partition, effects);
            }
        }

        for end in [LinkEnd::Receiver, LinkEnd::Sender] {
            for copy in self.arrival_queue(end).extract(|_, at| at > now) {
                if copy.policy.is_segment() {
                    self.block_copy(copy, effects);
                } else {
                    self.drop_copy(copy, DropReason::Partition, effects);
                }
            }
        }
    }

    /// Releases the blocked copies. After a partition, segments depart at their next retransmission.
    fn release(&mut self, now: TrueTime, previous: LinkState) {
        for (due, copy) in std::mem::take(&mut self.held_in_flight).0 {
            self.schedule_arrival(due.max(now), copy);
        }

        let released = std::mem::take(&mut self.blocked);

        // The oldest segment of a stream determines when all of them are retransmitted.
        let mut oldest: BTreeMap<ConnectionId, TrueTime> = BTreeMap::new();
        for copy in &released {
            if let DeliveryPolicy::Segment(stream) = copy.policy {
                let oldest = oldest.entry(stream).or_insert(copy.sent_at);
                *oldest = copy.sent_at.min(*oldest);
            }
        }

        for copy in released {
            let at = match copy.policy {
                DeliveryPolicy::Segment(stream) if previous.partitioned => next_retransmission(oldest[&stream], now),
                _ => now,
            };
            self.departing.insert(at, copy);
        }
    }

    /// Starts opening a connection. Frames sent on it wait until it is open.
    pub fn start_opening(&mut self, connection_id: ConnectionId) {
        self.connections.insert(
            connection_id,
            Connection {
                stage: ConnectionStage::Opening,
                broken: false,
            },
        );
    }

    /// Marks a connection as open and sends the frames that were waiting for it.
    pub fn open(&mut self, now: TrueTime, connection_id: ConnectionId) -> Vec<LinkEffect<M>> {
        self.connections.insert(
            connection_id,
            Connection {
                stage: ConnectionStage::Open,
                broken: false,
            },
        );

        let is_waiting = |copy: &mut MessageCopy<M>| copy.policy.frame_connection() == Some(connection_id);
        for copy in self.unconnected.extract_if(.., is_waiting) {
            self.departing.insert(now, copy);
        }

        self.depart(now)
    }

    /// Closes a connection at the sender. Frames already sent are still delivered.
    pub fn close(&mut self, connection_id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&connection_id) {
            connection.stage = ConnectionStage::Closed;
        }

        // A closed connection is forgotten once none of its frames waits to depart.
        let waiting = self.departing.copies().chain(&self.blocked);
        let mut used: Vec<ConnectionId> = waiting.filter_map(|copy| copy.policy.frame_connection()).collect();
        sort(&mut used);
        self.connections.retain(|connection_id, connection| {
            connection.stage != ConnectionStage::Closed || used.binary_search(connection_id).is_ok()
        });
    }

    /// Drops a connection and its frames, because it could not be opened or the receiver closed it.
    pub fn abandon(&mut self, connection_id: ConnectionId) -> Vec<LinkEffect<M>> {
        self.connections.remove(&connection_id);
        self.drop_matching(DropReason::Connection, |copy, _| {
            copy.policy.frame_connection() == Some(connection_id)
        })
    }

    /// Drops the segments of a stream that wait for a retransmission, because their sender has given up.
    pub(crate) fn discard_segments(&mut self, stream: ConnectionId) -> Vec<LinkEffect<M>> {
        self.drop_matching(DropReason::Connection, |copy, arrives_at| {
            copy.policy == DeliveryPolicy::Segment(stream) && arrives_at.is_none()
        })
    }

    /// Drops the messages that do not survive a crash of the sender.
    pub(crate) fn on_sender_crash(&mut self) -> Vec<LinkEffect<M>> {
        self.connections
            .retain(|_, connection| connection.stage != ConnectionStage::Opening);
        self.drop_matching(DropReason::Crash, |copy, arrives_at| match copy.policy {
            DeliveryPolicy::Frame(_) | DeliveryPolicy::External(_) => arrives_at.is_none(),
            DeliveryPolicy::AwaitedDatagram => true,
            DeliveryPolicy::Segment(_) | DeliveryPolicy::Datagram => false,
        })
    }

    /// Drops the frames and datagrams in flight to a crashed receiver.
    pub(crate) fn on_receiver_crash(&mut self) -> Vec<LinkEffect<M>> {
        self.drop_matching(DropReason::Crash, |copy, arrives_at| {
            !copy.policy.is_segment() && arrives_at.is_some()
        })
    }

    /// Drops the messages that arrived while the receiver was down.
    pub(crate) fn on_receiver_start(&mut self, now: TrueTime) -> Vec<LinkEffect<M>> {
        self.drop_matching(DropReason::Connection, |copy, arrives_at| {
            matches!(
                copy.policy,
                DeliveryPolicy::Frame(_) | DeliveryPolicy::External(_) | DeliveryPolicy::Datagram
            ) && arrives_at.is_some_and(|at| at <= now)
        })
    }

    /// At the end of a run, drops the undelivered frames and datagrams that were sent before `before`.
    pub fn drop_undelivered(&mut self, before: TrueTime) -> Vec<LinkEffect<M>> {
        self.drop_matching(DropReason::Connection, |copy, _| {
            !copy.policy.is_segment() && copy.sent_at < before
        })
    }

    /// Drops every copy for which `is_lost` holds. The second argument of `is_lost` is the arrival time, if the copy is
    /// in flight.
    fn drop_matching(
        &mut self,
        reason: DropReason,
        is_lost: impl Fn(&MessageCopy<M>, Option<TrueTime>) -> bool,
    ) -> Vec<LinkEffect<M>> {
        let mut lost: Vec<MessageCopy<M>> = Vec::new();
        for waiting in [&mut self.departing, &mut self.outbound] {
            lost.extend(waiting.extract(|copy, _| is_lost(copy, None)));
        }
        lost.extend(self.unconnected.extract_if(.., |copy| is_lost(copy, None)));
        lost.extend(self.blocked.extract_if(.., |copy| is_lost(copy, None)));
        for arriving in [&mut self.in_flight, &mut self.awaited, &mut self.handed_off] {
            lost.extend(arriving.extract(|copy, at| is_lost(copy, Some(at))));
        }
        lost.extend(
            self.held_in_flight
                .extract(|copy, _| is_lost(copy, Some(TrueTime::NEVER))),
        );

        sort_by_key(&mut lost, |copy| copy.number);
        lost.into_iter()
            .map(|copy| LinkEffect::Lost(copy.message, reason))
            .collect()
    }
}

/// Returns the next retransmission time of a segment that was first sent at `sent_at`. The result is at or after
/// `now`.
pub(crate) fn next_retransmission(sent_at: TrueTime, now: TrueTime) -> TrueTime {
    let mut at = sent_at;
    let mut wait = RETRANSMISSION_TIMEOUT;
    while at < now {
        at += wait;
        wait = MAX_RETRANSMISSION_TIMEOUT.min(2 * wait);
    }
    at
}

#[cfg(test)]
mod tests;
