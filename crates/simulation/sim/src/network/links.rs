//! The links of a run: one [`DirectedLink`] per direction between each pair of hosts.
//!
//! [`super::link_model`] decides what happens to a message in flight, and this module records the result and wakes the
//! receiving task.

use super::link_model::{ConnectionId, DeliveryPolicy, DirectedLink, LinkEffect, LinkEnd};
use super::message::{MessageMeta, SentMessage};
use super::protocol_message::ProtocolMessage;
use crate::context::RunContext;
use crate::mutex::lock;
use schism_faults::active_faults::LinkState;
use schism_faults::message_chaos::DeliveryDecision;
use schism_trace::time::TrueTime;
use schism_trace::{HostId, MessageId, MessageKind};
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::time::Sleep;

/// A message in flight on a link.
#[derive(Clone)]
struct Packet {
    meta: MessageMeta,
    /// Whether the packet appears in the trace. See [`Links::send_untraced`].
    is_recorded: bool,
    body: ProtocolMessage,
}

/// A frame that must be passed to the external network.
pub(crate) struct Handoff {
    pub to: HostId,
    /// The number that identifies the frame on its link.
    pub number: u64,
    pub body: ProtocolMessage,
}

/// The state of a host's receiving task.
#[derive(Default)]
struct ReceiverState {
    waker: Option<Waker>,
    /// The deadline of the task's timer.
    deadline: Option<TrueTime>,
}

impl ReceiverState {
    /// Takes the waker if a message arrives before the task's timer expires.
    fn take_waker_if_earlier(&mut self, arrival: Option<TrueTime>) -> Option<Waker> {
        let arrival = arrival?;
        if self.deadline.is_some_and(|deadline| deadline <= arrival) {
            return None;
        }

        self.waker.take()
    }
}

struct LinksState {
    /// Indexed by sender, then receiver.
    links: Vec<DirectedLink<Packet>>,
    receivers: Vec<ReceiverState>,
    /// For each host, the task that waits to hand frames to the external network.
    senders: Vec<Option<Waker>>,
    due: DueTimes,
}

impl LinksState {
    /// Takes the next packet that `host` handles, which must be due.
    fn take_arrived(&mut self, host: usize, now: TrueTime) -> Packet {
        let (peer, end) = self.due.next_arrival(host);
        let (from, to) = match end {
            LinkEnd::Receiver => (peer, host),
            LinkEnd::Sender => (host, peer),
        };

        let link = &mut self.links[from * self.due.hosts + to];
        let packet = link.take_arrived(now, end).expect("a due packet has arrived");
        self.due.update(from, to, link);
        packet
    }
}

/// A cache of the next departure and arrival times on all links. Every simulator step and every receiving task reads
/// these times.
struct DueTimes {
    hosts: usize,
    /// The next departure on each link.
    departures: Deadlines,
    /// The next arrivals, indexed by receiving host, then by peer, then by [`LinkEnd`].
    arrivals: Vec<Deadlines>,
}

/// A list of deadlines, together with the earliest of them. [`TrueTime::NEVER`] marks an absent deadline.
#[derive(Clone)]
struct Deadlines {
    all: Vec<TrueTime>,
    first: TrueTime,
}

impl Deadlines {
    fn new(count: usize) -> Deadlines {
        Deadlines {
            all: vec![TrueTime::NEVER; count],
            first: TrueTime::NEVER,
        }
    }

    fn set(&mut self, index: usize, deadline: Option<TrueTime>) {
        let deadline = deadline.unwrap_or(TrueTime::NEVER);
        let previous = std::mem::replace(&mut self.all[index], deadline);
        if deadline <= self.first {
            self.first = deadline;
        } else if previous == self.first {
            self.first = self.all.iter().copied().fold(TrueTime::NEVER, TrueTime::min);
        }
    }

    fn first(&self) -> Option<TrueTime> {
        (self.first != TrueTime::NEVER).then_some(self.first)
    }
}

impl DueTimes {
    fn new(hosts: usize) -> DueTimes {
        DueTimes {
            hosts,
            departures: Deadlines::new(hosts * hosts),
            arrivals: vec![Deadlines::new(2 * hosts); hosts],
        }
    }

    /// Updates the cached times after a link has changed.
    fn update(&mut self, from: usize, to: usize, link: &mut DirectedLink<Packet>) {
        self.departures.set(from * self.hosts + to, link.next_departure());
        self.arrivals[to].set(2 * from, link.next_arrival(LinkEnd::Receiver));
        self.arrivals[from].set(2 * to + 1, link.next_arrival(LinkEnd::Sender));
    }

    /// Returns the peer and the link end of the next arrival at `host`.
    fn next_arrival(&self, host: usize) -> (usize, LinkEnd) {
        let Deadlines { all, first } = &self.arrivals[host];
        let index = all
            .iter()
            .position(|at| at == first)
            .expect("the minimum is in the list");

        let end = if index % 2 == 0 {
            LinkEnd::Receiver
        } else {
            LinkEnd::Sender
        };
        (index / 2, end)
    }
}

/// All links of a run.
pub(crate) struct Links {
    hosts: usize,
    context: Arc<RunContext>,
    state: Mutex<LinksState>,
}

impl Links {
    /// Creates the links from a square matrix of latencies with one row per sender.
    pub(crate) fn new(context: Arc<RunContext>, latencies: &[Duration]) -> Links {
        let links: Vec<_> = latencies.iter().copied().map(DirectedLink::new).collect();
        let hosts = links.len().isqrt();
        assert_eq!(
            hosts * hosts,
            links.len(),
            "expected one latency for each ordered pair of hosts"
        );

        let receivers = (0..hosts).map(|_| ReceiverState::default()).collect();
        let state = LinksState {
            links,
            receivers,
            senders: vec![None; hosts],
            due: DueTimes::new(hosts),
        };
        Links {
            hosts,
            context,
            state: Mutex::new(state),
        }
    }

    /// Sends a message on its link.
    pub(crate) fn transmit(&self, sent: SentMessage, policy: DeliveryPolicy, body: ProtocolMessage) {
        let SentMessage { meta, decision, jitter } = sent;
        let packet = Packet {
            meta,
            is_recorded: true,
            body,
        };

        self.with_link(meta.from, meta.to, |link, now| {
            link.send(now, packet, policy, &decision, jitter)
        });
    }

    /// Sends a message that is not traced, and that random message faults do not affect: a notification that the sender
    /// has closed a connection or a port.
    pub(crate) fn send_untraced(&self, from: HostId, to: HostId, policy: DeliveryPolicy, body: ProtocolMessage) {
        let meta = MessageMeta {
            from,
            to,
            message: MessageId { host: from, number: 0 },
            class: MessageKind::Other,
        };
        let packet = Packet {
            meta,
            is_recorded: false,
            body,
        };

        self.with_link(from, to, |link, now| {
            link.send(now, packet, policy, &DeliveryDecision::default(), Duration::ZERO)
        });
    }

    /// Applies a new fault state to a link.
    pub(crate) fn set_link_state(&self, from: HostId, to: HostId, state: LinkState) {
        self.with_link(from, to, |link, now| link.set_state(now, state));
    }

    /// Allows frames to be queued from `from` to `to` on a connection that is still being opened.
    pub(crate) fn start_opening(&self, from: HostId, to: HostId, connection_id: ConnectionId) {
        self.with_link(from, to, |link, _| {
            link.start_opening(connection_id);
            Vec::new()
        });
    }

    /// Marks a connection as open from `from` to `to`.
    pub(crate) fn open(&self, from: HostId, to: HostId, connection_id: ConnectionId) {
        self.with_link(from, to, |link, now| link.open(now, connection_id));
    }

    /// Closes a connection for further sends from `from` to `to`.
    pub(crate) fn close(&self, from: HostId, to: HostId, connection_id: ConnectionId) {
        self.with_link(from, to, |link, _| {
            link.close(connection_id);
            Vec::new()
        });
    }

    /// Drops everything that `from` sends to `to` on a connection.
    pub(crate) fn abandon(&self, from: HostId, to: HostId, connection_id: ConnectionId) {
        self.with_link(from, to, |link, _| link.abandon(connection_id));
    }

    /// Drops the segments that `from` would retransmit to `to` on a stream.
    pub(crate) fn discard_segments(&self, from: HostId, to: HostId, stream: ConnectionId) {
        self.with_link(from, to, |link, _| link.discard_segments(stream));
    }

    /// Updates the links of `host` after its process has crashed.
    pub(crate) fn on_crash(&self, host: HostId) {
        self.with_links_of(host, DirectedLink::on_sender_crash, |link, _| link.on_receiver_crash());
    }

    /// Updates the links of `host` when its process starts.
    pub(crate) fn on_start(&self, host: HostId) {
        self.with_links_of(host, |_| Vec::new(), DirectedLink::on_receiver_start);
    }

    /// Sends the delayed messages that are due. Called at the start of each simulator step.
    pub(crate) fn step(&self) {
        let now = self.context.recorder().now();
        let due: Vec<usize> = {
            let Deadlines { all, first } = &lock(&self.state).due.departures;
            if *first > now {
                return;
            }
            (0..all.len()).filter(|index| all[*index] <= now).collect()
        };

        for index in due {
            let (from, to) = self.link_endpoints(index);
            self.with_link(from, to, |link, now| link.depart(now));
        }
    }

    /// Returns the time at which the next delayed message is due.
    pub(crate) fn next_departure(&self) -> Option<TrueTime> {
        lock(&self.state).due.departures.first()
    }

    /// Polls for the next frame that host `from` must pass to the external network no later than `until`.
    pub(crate) fn poll_handoff(&self, from: HostId, until: TrueTime, context: &Context<'_>) -> Poll<Handoff> {
        let now = self.context.recorder().now();
        let mut state = lock(&self.state);

        let outgoing_links = &mut state.links[from.index() * self.hosts..][..self.hosts];
        for link in outgoing_links {
            if let Some((number, Packet { meta, body, .. })) = link.hand_off(now, until) {
                return Poll::Ready(Handoff {
                    to: meta.to,
                    number,
                    body,
                });
            }
        }

        state.senders[from.index()] = Some(context.waker().clone());
        Poll::Pending
    }

    /// Records that the external network delivered frame `number`. The receiver gets `body` instead of the original
    /// body.
    pub(crate) fn receive_external(&self, from: HostId, to: HostId, number: u64, body: ProtocolMessage) {
        self.with_link(from, to, |link, _| {
            link.record_external_delivery(number, |packet| packet.body = body)
        });
    }

    /// Returns whether any frame is on the external network, or waits to be passed to it.
    pub(crate) fn has_external_frames(&self) -> bool {
        let has_frames =
            |link: &DirectedLink<Packet>| link.has_overdue(TrueTime::NEVER) || link.next_handoff().is_some();
        lock(&self.state).links.iter().any(has_frames)
    }

    /// Records the frames that the external network has dropped, and wakes the senders that have frames waiting.
    pub(crate) fn sync_external(&self) {
        let now = self.context.recorder().now();
        let is_active = |link: &DirectedLink<Packet>| link.has_overdue(now) || link.next_handoff().is_some();
        let active: Vec<usize> = {
            let links = &lock(&self.state).links;
            (0..links.len()).filter(|index| is_active(&links[*index])).collect()
        };

        for index in active {
            let (from, to) = self.link_endpoints(index);
            self.with_link(from, to, DirectedLink::expire);
        }
    }

    /// Returns the sender and receiver of the link with the given index.
    fn link_endpoints(&self, index: usize) -> (HostId, HostId) {
        (HostId((index / self.hosts) as u16), HostId((index % self.hosts) as u16))
    }

    /// At the end of a run, records undelivered messages older than `grace` as lost.
    pub(crate) fn drop_undelivered(&self, grace: Duration) {
        for from in self.hosts() {
            for to in self.hosts() {
                self.with_link(from, to, |link, now| link.drop_undelivered(now - grace));
            }
        }
    }

    fn hosts(&self) -> impl Iterator<Item = HostId> + use<> {
        (0..self.hosts as u16).map(HostId)
    }

    fn with_links_of(
        &self,
        host: HostId,
        outgoing: impl Fn(&mut DirectedLink<Packet>) -> Vec<LinkEffect<Packet>>,
        incoming: impl Fn(&mut DirectedLink<Packet>, TrueTime) -> Vec<LinkEffect<Packet>>,
    ) {
        for other in self.hosts() {
            self.with_link(host, other, |link, _| outgoing(link));
            self.with_link(other, host, |link, now| incoming(link, now));
        }
    }

    /// Modifies a link, records the effects, and wakes any task whose next deadline has moved earlier.
    fn with_link(
        &self,
        from: HostId,
        to: HostId,
        change: impl FnOnce(&mut DirectedLink<Packet>, TrueTime) -> Vec<LinkEffect<Packet>>,
    ) {
        let now = self.context.recorder().now();
        let mut guard = lock(&self.state);
        let state = &mut *guard;

        let link = &mut state.links[from.index() * self.hosts + to.index()];
        let effects = change(link, now);
        state.due.update(from.index(), to.index(), link);

        // An awaited datagram arrives at the sender's end of the link, so either host may have a new next arrival.
        let task_at_receiver = state.receivers[to.index()].take_waker_if_earlier(link.next_arrival(LinkEnd::Receiver));
        let task_at_sender = state.receivers[from.index()].take_waker_if_earlier(link.next_arrival(LinkEnd::Sender));
        // This task passes the sender's frames to the external network.
        let handoff_task = match link.next_handoff() {
            Some(_) => state.senders[from.index()].take(),
            None => None,
        };
        drop(guard);

        for waker in [task_at_receiver, task_at_sender, handoff_task].into_iter().flatten() {
            waker.wake();
        }
        for effect in &effects {
            self.record(effect);
        }
    }

    fn record(&self, effect: &LinkEffect<Packet>) {
        let packet = effect.message();
        if packet.is_recorded {
            self.context
                .recorder()
                .record(packet.meta.from, packet.meta.effect_event(effect));
        }
    }

    /// Polls for the next message to `host`. If no message is due yet, sets `timer` to the time of the next arrival.
    pub(super) fn poll_arrival(
        &self,
        host: HostId,
        context: &mut Context<'_>,
        timer: &mut ArrivalTimer,
    ) -> Poll<(MessageMeta, ProtocolMessage)> {
        loop {
            let now = self.context.recorder().now();
            let mut state = lock(&self.state);

            let next = state.due.arrivals[host.index()].first();
            if next.is_some_and(|next| next <= now) {
                let packet = state.take_arrived(host.index(), now);
                return Poll::Ready((packet.meta, packet.body));
            }

            state.receivers[host.index()] = ReceiverState {
                waker: Some(context.waker().clone()),
                deadline: next,
            };
            drop(state);

            let Some(next) = next else { return Poll::Pending };
            ready!(timer.poll(next, now, context));
        }
    }
}

/// A timer that is reset only when its deadline changes.
#[derive(Default)]
pub(super) struct ArrivalTimer {
    deadline: TrueTime,
    sleep: Option<Pin<Box<Sleep>>>,
}

impl ArrivalTimer {
    fn poll(&mut self, at: TrueTime, now: TrueTime, context: &mut Context<'_>) -> Poll<()> {
        let sleep = match &mut self.sleep {
            Some(sleep) if self.deadline == at => sleep,
            outdated => {
                self.deadline = at;
                outdated.insert(Box::pin(tokio::time::sleep(at - now)))
            }
        };

        ready!(sleep.as_mut().poll(context));
        self.sleep = None;
        Poll::Ready(())
    }
}
