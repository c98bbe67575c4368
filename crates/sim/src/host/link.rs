//! One direction of a link: the queue of what was sent on it and has not arrived, and the one order in which the
//! network acts on a message.
//!
//! 1. It is **sent**: named, recorded, and its fate decided by the faults ([`Fate`]), whatever the state of the link.
//! 2. **Chaos**: it is lost; or each copy of it, one or two, waits its own delay, so that later messages overtake it.
//! 3. It **leaves**. A frame waits for its connection, and is lost on a broken one.
//! 4. A **cut** link loses what leaves. A lost frame breaks its connection.
//! 5. A **held** link keeps it. It leaves again when the hold ends, or is lost when the link is cut.
//! 6. It is **under way** for the link's latency, the delay of latency faults and its own jitter. A cut that begins
//!    meanwhile loses it.
//! 7. It **arrives**.
//!
//! The [`Policy`] of a message says how each kind goes through this order:
//!
//! |                     | frame                         | segment                      | datagram |
//! |---------------------|-------------------------------|------------------------------|----------|
//! | lost by chaos       | lost                          | leaves a time-out later      | lost     |
//! | duplicated          | arrives twice                 | once: the kernel discards it | twice    |
//! | cut                 | lost, and breaks its connection | leaves at its sender's next try | lost |
//! | held                | waits                         | waits                        | waits    |
//! | its sender dies     | lost, if it has not left      | goes on                      | goes on  |
//! | its receiver dies   | lost                          | goes on                      | lost     |
//!
//! A frame with [`Policy::External`] travels on another network (turmoil's), which does step 4 and supplies the latency of
//! step 6. The link hands it off (`Link::hand_off`), whether the link is cut or not, and is told when it has crossed
//! ([`Link::receive`]). It never drops such a frame because of a partition: it only notices that one did not cross
//! (`Link::expire`).
//!
//! Nothing here knows a simulator, a clock or a task. The link is given the time, its state and the fate, and returns
//! what becomes of a message and when. So any carrier can use it, even one that moves packets by the wall clock.

use crate::fault::chaos::Fate;
use crate::fault::fold::{LinkState, Passage};
use schism_trace::DropReason;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The first retransmission time-out of a segment in nanoseconds (Linux's minimum). It doubles with each try (RFC 6298,
/// section 5.5).
const RETRANSMIT_NS: u64 = 200_000_000;

/// Names a connection of frames or a byte stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Flow(pub u64);

/// How a message goes through the order of effects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    /// A request or a reply on this connection. A lost frame breaks the connection without either end noticing: what is
    /// sent on it later is lost too, until the caller gives it up.
    Frame(Flow),
    /// A frame that an external network carries. It waits for its jitter and for the delay of latency faults before the
    /// handoff, and is lost if its sender crashes meanwhile.
    External(Flow),
    /// A piece of this byte stream. Its sender's kernel retransmits it.
    Segment(Flow),
    /// Sent once and never again.
    Datagram,
    /// As a datagram, but its sender waits until it has arrived, and it dies with the sender: [`End::Sender`] takes it.
    Errand,
}

impl Policy {
    fn is_segment(self) -> bool {
        matches!(self, Policy::Segment(_))
    }

    fn is_external(self) -> bool {
        matches!(self, Policy::External(_))
    }

    fn frame(self) -> Option<Flow> {
        match self {
            Policy::Frame(connection) | Policy::External(connection) => Some(connection),
            _ => None,
        }
    }
}

/// Which end of the link takes what arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The host to which it was sent: everything but errands.
    Receiver,
    /// The host that sent it: errands.
    Sender,
}

/// What becomes of a message, for the trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect<M> {
    /// This copy will never arrive.
    Lost(M, DropReason),
    /// It leaves this many nanoseconds later.
    Late(M, u64),
    /// A second copy leaves this many nanoseconds later.
    Doubled(M, u64),
    /// It waits until the link lets it through.
    Held(M),
}

impl<M> Effect<M> {
    /// The message that it is about.
    pub fn message(&self) -> &M {
        let (Effect::Lost(message, _) | Effect::Late(message, _) | Effect::Doubled(message, _) | Effect::Held(message)) =
            self;
        message
    }
}

/// One copy of a message.
#[derive(Debug, Clone)]
struct Copy<M> {
    message: M,
    policy: Policy,
    /// The order of copies that leave or arrive at one instant.
    number: u64,
    sent_ns: u64,
    jitter_ns: u64,
}

/// Copies in the order of the times at which they leave or arrive, and of their numbers.
#[derive(Debug)]
struct Queue<M>(VecDeque<(u64, Copy<M>)>);

impl<M> Default for Queue<M> {
    fn default() -> Queue<M> {
        Queue(VecDeque::new())
    }
}

impl<M> Queue<M> {
    fn insert(&mut self, at_ns: u64, copy: Copy<M>) {
        let place = self.0.partition_point(|(other_ns, other)| (*other_ns, other.number) < (at_ns, copy.number));
        self.0.insert(place, (at_ns, copy));
    }

    fn next_ns(&self) -> Option<u64> {
        self.0.front().map(|(at_ns, _)| *at_ns)
    }

    /// The first copy, if its time has come.
    fn take(&mut self, now_ns: u64) -> Option<(u64, Copy<M>)> {
        if self.next_ns()? <= now_ns { self.0.pop_front() } else { None }
    }

    fn copies(&self) -> impl Iterator<Item = &Copy<M>> {
        self.0.iter().map(|(_, copy)| copy)
    }

    /// Takes out every copy for which `is_wanted` holds, given its time.
    fn extract(&mut self, is_wanted: impl Fn(&Copy<M>, u64) -> bool) -> Vec<Copy<M>> {
        if !self.0.iter().any(|(at_ns, copy)| is_wanted(copy, *at_ns)) {
            return Vec::new();
        }
        let (wanted, others) =
            std::mem::take(&mut self.0).into_iter().partition(|(at_ns, copy)| is_wanted(copy, *at_ns));
        self.0 = others;
        VecDeque::into_iter(wanted).map(|(_, copy)| copy).collect()
    }
}

/// The state of a connection of frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Frames wait for the connection to open.
    Opening,
    Open,
    /// Nothing more can be sent on it. What was sent goes on.
    Closed,
}

#[derive(Debug, Clone, Copy)]
struct Connection {
    stage: Stage,
    /// It has lost a frame.
    broken: bool,
}

/// One direction of a link between two hosts.
#[derive(Debug)]
pub struct Link<M> {
    latency_ns: u64,
    state: LinkState,
    copies: u64,
    connections: BTreeMap<Flow, Connection>,
    /// Copies that have not left yet, by the time when they will.
    leaving: Queue<M>,
    /// Frames that wait for their connection.
    unconnected: Vec<Copy<M>>,
    /// Copies that a hold keeps, and segments that a cut keeps from leaving.
    stopped: Vec<Copy<M>>,
    /// Copies under way, by the time when they arrive.
    under_way: Queue<M>,
    errands: Queue<M>,
    /// External frames that have left, by the time of their handoff.
    outbound: Queue<M>,
    /// Frames that the external network has, by the time when they are due.
    handed_off: Queue<M>,
    /// When the last partition ended.
    repaired_ns: u64,
}

impl<M: Clone> Link<M> {
    /// A link that no fault touches, on which a message takes this long.
    pub fn new(latency_ns: u64) -> Link<M> {
        Link {
            latency_ns,
            state: LinkState::default(),
            copies: 0,
            connections: BTreeMap::new(),
            leaving: Queue::default(),
            unconnected: Vec::new(),
            stopped: Vec::new(),
            under_way: Queue::default(),
            errands: Queue::default(),
            outbound: Queue::default(),
            handed_off: Queue::default(),
            repaired_ns: 0,
        }
    }

    /// Takes a message whose fate was decided. `jitter_ns` is part of its latency.
    pub fn send(&mut self, now_ns: u64, message: M, policy: Policy, fate: &Fate, jitter_ns: u64) -> Vec<Effect<M>> {
        let mut effects = Vec::new();
        let mut delay_ns = fate.delay_ns;
        let mut second_ns = fate.duplicate_ns;
        if policy.is_segment() {
            delay_ns += if fate.lost { RETRANSMIT_NS } else { 0 };
            second_ns = None;
        } else if fate.lost {
            return vec![Effect::Lost(message, DropReason::Loss)];
        }
        if policy.frame().is_some_and(|flow| !self.takes(flow)) {
            return vec![Effect::Lost(message, DropReason::Connection)];
        }
        if delay_ns > 0 {
            effects.push(Effect::Late(message.clone(), delay_ns));
        }
        if let Some(second_ns) = second_ns {
            effects.push(Effect::Doubled(message.clone(), second_ns));
            let copy = self.copy(now_ns, message.clone(), policy, jitter_ns);
            self.leaving.insert(now_ns + second_ns, copy);
        }
        let copy = self.copy(now_ns, message, policy, jitter_ns);
        self.leaving.insert(now_ns + delay_ns, copy);
        effects.extend(self.depart(now_ns));
        effects
    }

    fn copy(&mut self, sent_ns: u64, message: M, policy: Policy, jitter_ns: u64) -> Copy<M> {
        self.copies += 1;
        Copy { message, policy, number: self.copies, sent_ns, jitter_ns }
    }

    fn takes(&self, flow: Flow) -> bool {
        self.connections.get(&flow).is_some_and(|connection| connection.stage != Stage::Closed)
    }

    /// When [`Link::depart`] next has something to do.
    pub fn next_departure_ns(&self) -> Option<u64> {
        self.leaving.next_ns()
    }

    /// Lets every copy leave whose time has come. Call it before the link changes, and before anything that leaves now
    /// can arrive: at least once in each span as long as the latency.
    pub fn depart(&mut self, now_ns: u64) -> Vec<Effect<M>> {
        let mut effects = Vec::new();
        while let Some((at_ns, copy)) = self.leaving.take(now_ns) {
            self.leave(at_ns, copy, &mut effects);
        }
        effects
    }

    /// Steps 3 to 6 for one copy.
    fn leave(&mut self, at_ns: u64, copy: Copy<M>, effects: &mut Vec<Effect<M>>) {
        let connection = copy.policy.frame().map(|flow| self.connections.get(&flow).copied());
        let is_external = copy.policy.is_external();
        match (connection, self.state.passage()) {
            (Some(Some(Connection { stage: Stage::Opening, .. })), _) => self.unconnected.push(copy),
            (_, Passage::Cut) if !copy.policy.is_segment() && !is_external => self.lose(copy, DropReason::Cut, effects),
            (Some(None | Some(Connection { broken: true, .. })), _) => self.lose(copy, DropReason::Connection, effects),
            (_, Passage::Cut) if is_external => self.outbound.insert(at_ns, copy),
            (_, Passage::Open { extra_ns }) if is_external => {
                self.outbound.insert(at_ns + extra_ns + copy.jitter_ns, copy)
            }
            (_, Passage::Cut | Passage::Held) => {
                effects.push(Effect::Held(copy.message.clone()));
                self.stopped.push(copy);
            }
            (_, Passage::Open { extra_ns }) => {
                let arrives_ns = at_ns + self.latency_ns + extra_ns + copy.jitter_ns;
                let arriving = if copy.policy == Policy::Errand { &mut self.errands } else { &mut self.under_way };
                arriving.insert(arrives_ns, copy);
            }
        }
    }

    fn lose(&mut self, copy: Copy<M>, reason: DropReason, effects: &mut Vec<Effect<M>>) {
        if let Some(connection) = copy.policy.frame().and_then(|flow| self.connections.get_mut(&flow)) {
            connection.broken |= reason == DropReason::Cut;
        }
        effects.push(Effect::Lost(copy.message, reason));
    }

    fn arriving(&mut self, end: End) -> &mut Queue<M> {
        match end {
            End::Receiver => &mut self.under_way,
            End::Sender => &mut self.errands,
        }
    }

    /// When the next copy arrives that this end takes.
    pub fn next_arrival_ns(&mut self, end: End) -> Option<u64> {
        self.arriving(end).next_ns()
    }

    /// The earliest copy that has arrived and was not taken yet.
    pub fn arrive(&mut self, now_ns: u64, end: End) -> Option<M> {
        self.arriving(end).take(now_ns).map(|(_, copy)| copy.message)
    }

    /// When the next external frame is to be handed off.
    pub(crate) fn next_handoff_ns(&self) -> Option<u64> {
        self.outbound.next_ns()
    }

    /// Takes the next external frame whose handoff is due by `until_ns`, with the number by which [`Link::receive`]
    /// identifies it. The caller sends it on the external network.
    pub(crate) fn hand_off(&mut self, now_ns: u64, until_ns: u64) -> Option<(u64, M)> {
        let (at_ns, copy) = self.outbound.take(until_ns)?;
        let frame = (copy.number, copy.message.clone());
        self.handed_off.insert(at_ns.max(now_ns) + self.latency_ns, copy);
        Some(frame)
    }

    /// The external network has delivered frame `number`; `store` puts the received content into the message. Does nothing
    /// if the frame was lost meanwhile, with its connection or its receiver.
    pub fn receive(&mut self, number: u64, store: impl FnOnce(&mut M)) {
        let index = self.handed_off.copies().position(|copy| copy.number == number);
        if let Some((due_ns, mut copy)) = index.and_then(|index| self.handed_off.0.remove(index)) {
            store(&mut copy.message);
            self.under_way.insert(due_ns, copy);
        }
    }

    /// Whether [`Link::expire`] would find a frame.
    pub(crate) fn has_overdue(&self, now_ns: u64) -> bool {
        self.handed_off.next_ns().is_some_and(|due_ns| due_ns < now_ns)
    }

    /// Reports as lost every frame that was due before `now_ns` and that the external network has not delivered.
    pub(crate) fn expire(&mut self, now_ns: u64) -> Vec<Effect<M>> {
        let mut effects = Vec::new();
        while let Some((due_ns, copy)) = now_ns.checked_sub(1).and_then(|before_ns| self.handed_off.take(before_ns)) {
            let met_partition = self.state.cut || due_ns - self.latency_ns < self.repaired_ns;
            // Otherwise no process was listening.
            self.lose(copy, if met_partition { DropReason::Cut } else { DropReason::Connection }, &mut effects);
        }
        effects
    }

    /// The active faults have changed the link. A copy that leaves at this instant meets the new state.
    pub fn changed(&mut self, now_ns: u64, state: LinkState) -> Vec<Effect<M>> {
        let mut effects = now_ns.checked_sub(1).map(|before_ns| self.depart(before_ns)).unwrap_or_default();
        let was = std::mem::replace(&mut self.state, state);
        if state.cut && !was.cut {
            self.sever(now_ns, &mut effects);
        }
        if was.cut && !state.cut {
            self.repaired_ns = now_ns;
        }
        if (was.cut || was.hold) && matches!(state.passage(), Passage::Open { .. }) {
            self.release(now_ns, was.cut);
        }
        effects.extend(self.depart(now_ns));
        effects
    }

    /// A cut begins: copies under way or held are lost. An idle connection survives the cut, as in reality.
    fn sever(&mut self, now_ns: u64, effects: &mut Vec<Effect<M>>) {
        for copy in std::mem::take(&mut self.stopped) {
            match copy.policy {
                Policy::Segment(_) => self.stopped.push(copy),
                Policy::External(_) => self.outbound.insert(now_ns, copy),
                _ => self.lose(copy, DropReason::Cut, effects),
            }
        }
        for end in [End::Receiver, End::Sender] {
            for copy in self.arriving(end).extract(|_, at_ns| at_ns > now_ns) {
                match copy.policy.is_segment() {
                    true => {
                        effects.push(Effect::Held(copy.message.clone()));
                        self.stopped.push(copy);
                    }
                    false => self.lose(copy, DropReason::Cut, effects),
                }
            }
        }
    }

    /// The link is open again: waiting copies leave. After a cut, a stream's segments leave at their sender's next try.
    fn release(&mut self, now_ns: u64, after_cut: bool) {
        let stopped = std::mem::take(&mut self.stopped);
        let mut oldest_ns: BTreeMap<Flow, u64> = BTreeMap::new();
        for copy in &stopped {
            if let Policy::Segment(stream) = copy.policy {
                let oldest_ns = oldest_ns.entry(stream).or_insert(copy.sent_ns);
                *oldest_ns = copy.sent_ns.min(*oldest_ns);
            }
        }
        for copy in stopped {
            let at_ns = match copy.policy {
                Policy::Segment(stream) if after_cut => next_try_ns(oldest_ns[&stream], now_ns),
                _ => now_ns,
            };
            self.leaving.insert(at_ns, copy);
        }
    }

    /// Frames may be sent on this connection, and wait until it is open.
    pub fn opening(&mut self, flow: Flow) {
        self.connections.insert(flow, Connection { stage: Stage::Opening, broken: false });
    }

    /// The connection is open: what waited for it leaves.
    pub fn open(&mut self, now_ns: u64, flow: Flow) -> Vec<Effect<M>> {
        self.connections.insert(flow, Connection { stage: Stage::Open, broken: false });
        for copy in self.unconnected.extract_if(.., |copy| copy.policy.frame() == Some(flow)) {
            self.leaving.insert(now_ns, copy);
        }
        self.depart(now_ns)
    }

    /// The sender closes the connection: what it has sent goes on.
    pub fn close(&mut self, flow: Flow) {
        if let Some(connection) = self.connections.get_mut(&flow) {
            connection.stage = Stage::Closed;
        }
        let waiting = self.leaving.copies().chain(&self.stopped);
        let used: BTreeSet<Flow> = waiting.filter_map(|copy| copy.policy.frame()).collect();
        self.connections.retain(|flow, connection| connection.stage != Stage::Closed || used.contains(flow));
    }

    /// The connection cannot be opened, or its receiver has closed it: what is on it is lost.
    pub fn abandon(&mut self, flow: Flow) -> Vec<Effect<M>> {
        self.connections.remove(&flow);
        self.drain(DropReason::Connection, |copy, _| copy.policy.frame() == Some(flow))
    }

    /// The process at the sending end is gone.
    pub(crate) fn sender_died(&mut self) -> Vec<Effect<M>> {
        self.connections.retain(|_, connection| connection.stage != Stage::Opening);
        self.drain(DropReason::Crash, |copy, arrives_ns| match copy.policy {
            Policy::Frame(_) | Policy::External(_) => arrives_ns.is_none(),
            Policy::Errand => true,
            Policy::Segment(_) | Policy::Datagram => false,
        })
    }

    /// The process at the receiving end is gone. Everything under way to it is lost.
    pub(crate) fn receiver_died(&mut self) -> Vec<Effect<M>> {
        self.drain(DropReason::Crash, |copy, arrives_ns| !copy.policy.is_segment() && arrives_ns.is_some())
    }

    /// A process starts at the receiving end: what arrived while there was none is lost.
    pub(crate) fn receiver_starts(&mut self, now_ns: u64) -> Vec<Effect<M>> {
        self.drain(DropReason::Connection, |copy, arrives_ns| {
            matches!(copy.policy, Policy::Frame(_) | Policy::External(_) | Policy::Datagram)
                && arrives_ns.is_some_and(|at_ns| at_ns <= now_ns)
        })
    }

    /// The run ends: a copy that was sent before this instant and has not arrived is lost.
    pub fn settle(&mut self, before_ns: u64) -> Vec<Effect<M>> {
        self.drain(DropReason::Connection, |copy, _| !copy.policy.is_segment() && copy.sent_ns < before_ns)
    }

    /// Loses every copy for which `is_lost` holds; it is given the copy's arrival time if the copy is under way.
    fn drain(&mut self, reason: DropReason, is_lost: impl Fn(&Copy<M>, Option<u64>) -> bool) -> Vec<Effect<M>> {
        let mut lost: Vec<Copy<M>> = Vec::new();
        for waiting in [&mut self.leaving, &mut self.outbound] {
            lost.extend(waiting.extract(|copy, _| is_lost(copy, None)));
        }
        lost.extend(self.unconnected.extract_if(.., |copy| is_lost(copy, None)));
        lost.extend(self.stopped.extract_if(.., |copy| is_lost(copy, None)));
        for arriving in [&mut self.under_way, &mut self.errands, &mut self.handed_off] {
            lost.extend(arriving.extract(|copy, at_ns| is_lost(copy, Some(at_ns))));
        }
        lost.sort_by_key(|copy| copy.number);
        lost.into_iter().map(|copy| Effect::Lost(copy.message, reason)).collect()
    }
}

/// When a segment first sent at `sent_ns` is tried again, at or after `now_ns`.
fn next_try_ns(sent_ns: u64, now_ns: u64) -> u64 {
    let (mut at_ns, mut wait_ns) = (sent_ns, RETRANSMIT_NS);
    while at_ns < now_ns {
        at_ns += wait_ns;
        wait_ns *= 2;
    }
    at_ns
}

#[cfg(test)]
mod tests;
