//! Carries the messages of a simulated run: one [`Link`] for each direction between two hosts, whose effects it
//! records, and for each process a task that receives what arrives.
//!
//! A [`Body`] says what to do on arrival; [`super::link`] alone says what the network does to it on the way.

use super::link::{Effect, End, Flow, Link, Policy};
use super::recorder::Recorder;
use super::{Host, lock};
use crate::fault::chaos::Fate;
use crate::fault::fold::LinkState;
use schism_trace::{DropReason, HostId, MessageId, MessageKind, What};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::Sleep;

/// What a message carries. Both copies of a duplicated message share one body.
pub trait Body: Send + Sync {
    /// Called when it arrives, at the end of the link that takes it, in a task of that host's process.
    fn arrive(self: Arc<Self>, at: &Host, letter: &Letter);

    /// Called for a copy that will never arrive.
    fn lost(&self, _reason: DropReason) {}

    /// The wire format. Required of a body that is sent with [`Policy::External`].
    fn encode(&self) -> Option<Vec<u8>> {
        None
    }
}

/// A message's identity, as the trace records it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Letter {
    /// The sender.
    pub from: HostId,
    /// The receiver.
    pub to: HostId,
    /// Its identity.
    pub message: MessageId,
    /// What it carries.
    pub class: MessageKind,
}

impl Letter {
    /// The event at its receiver.
    pub fn delivered(&self) -> What {
        What::Deliver { from: self.from, message: self.message, class: self.class }
    }

    /// The event at its sender, when it is lost.
    pub fn dropped(&self, reason: DropReason) -> What {
        What::Drop { to: self.to, message: self.message, class: self.class, reason }
    }

    /// The event at its sender, when its link had this effect on it.
    pub fn suffered<M>(&self, effect: &Effect<M>) -> What {
        let &Letter { to, message, .. } = self;
        match effect {
            Effect::Lost(_, reason) => self.dropped(*reason),
            Effect::Late(_, by_ns) => What::Delay { to, message, by_ns: *by_ns },
            Effect::Doubled(_, by_ns) => What::Duplicate { to, message, by_ns: *by_ns },
            Effect::Held(_) => What::Hold { to, message },
        }
    }
}

/// A message that was recorded as sent, with what the faults decided for it.
pub struct Sent {
    /// Its name.
    pub letter: Letter,
    /// What the chaos layer does to it.
    pub fate: Fate,
    /// Its jitter in nanoseconds.
    pub jitter_ns: u64,
}

/// What travels on a link.
#[derive(Clone)]
struct Parcel {
    letter: Letter,
    /// Whether the trace knows it: the close of a connection is no message of the system.
    is_recorded: bool,
    body: Arc<dyn Body>,
}

/// A host's task that waits for messages to arrive.
#[derive(Default)]
struct Ear {
    waker: Option<Waker>,
    /// When its timer wakes it.
    alarm_ns: Option<u64>,
}

struct Table {
    /// By sender, then receiver.
    links: Vec<Link<Parcel>>,
    ears: Vec<Ear>,
    /// By host, the task that waits for frames to hand off to the external network.
    senders: Vec<Option<Waker>>,
    due: Due,
}

/// When something happens next on the links: asked for at each step and by each task that listens, for all links at once.
struct Due {
    hosts: usize,
    /// When a copy leaves, by link.
    departures: Moments,
    /// When one arrives: by the host that takes it, then by the other end of the link, then by [`End`].
    arrivals: Vec<Moments>,
}

/// Some moments in nanoseconds, [`NEVER`] for what will not come, and the first of them.
#[derive(Clone)]
struct Moments {
    all_ns: Vec<u64>,
    first_ns: u64,
}

/// No time of a run.
const NEVER: u64 = u64::MAX;

impl Moments {
    fn new(count: usize) -> Moments {
        Moments { all_ns: vec![NEVER; count], first_ns: NEVER }
    }

    fn set(&mut self, at: usize, to_ns: Option<u64>) {
        let to_ns = to_ns.unwrap_or(NEVER);
        let was_ns = std::mem::replace(&mut self.all_ns[at], to_ns);
        if to_ns <= self.first_ns {
            self.first_ns = to_ns;
        } else if was_ns == self.first_ns {
            self.first_ns = self.all_ns.iter().copied().fold(NEVER, u64::min);
        }
    }

    fn first_ns(&self) -> Option<u64> {
        (self.first_ns != NEVER).then_some(self.first_ns)
    }
}

impl Due {
    fn new(hosts: usize) -> Due {
        Due { hosts, departures: Moments::new(hosts * hosts), arrivals: vec![Moments::new(2 * hosts); hosts] }
    }

    /// Takes note of a link that has changed.
    fn update(&mut self, from: usize, to: usize, link: &mut Link<Parcel>) {
        self.departures.set(from * self.hosts + to, link.next_departure_ns());
        self.arrivals[to].set(2 * from, link.next_arrival_ns(End::Receiver));
        self.arrivals[from].set(2 * to + 1, link.next_arrival_ns(End::Sender));
    }

    /// From or to which other host the next message comes to this one, and for which end of the link.
    fn first_to(&self, host: usize) -> (usize, End) {
        let Moments { all_ns, first_ns } = &self.arrivals[host];
        let at = all_ns.iter().position(|at_ns| at_ns == first_ns).expect("the first is one of them");
        (at / 2, if at % 2 == 0 { End::Receiver } else { End::Sender })
    }
}

/// The links of a run.
pub(crate) struct Carrier {
    hosts: usize,
    recorder: Arc<Recorder>,
    table: Mutex<Table>,
}

impl Carrier {
    /// Links with these latencies, row by sender.
    pub(crate) fn new(recorder: Arc<Recorder>, latency_ns: &[u64]) -> Carrier {
        let links: Vec<_> = latency_ns.iter().map(|latency_ns| Link::new(*latency_ns)).collect();
        let hosts = links.len().isqrt();
        assert_eq!(hosts * hosts, links.len(), "one latency per directed pair of hosts");
        let ears = (0..hosts).map(|_| Ear::default()).collect();
        let table = Table { links, ears, senders: vec![None; hosts], due: Due::new(hosts) };
        Carrier { hosts, recorder, table: Mutex::new(table) }
    }

    /// Puts a message on its link.
    pub(crate) fn carry(&self, sent: Sent, policy: Policy, body: Arc<dyn Body>) {
        let Sent { letter, fate, jitter_ns } = sent;
        let parcel = Parcel { letter, is_recorded: true, body };
        self.with_link(letter.from, letter.to, |link, now_ns| link.send(now_ns, parcel, policy, &fate, jitter_ns));
    }

    /// Notifies the receiver that the sender has closed a connection. The frame is not in the trace, and chaos leaves
    /// it alone.
    pub(crate) fn hang_up(&self, from: HostId, to: HostId, flow: Flow, body: Arc<dyn Body>) {
        let letter = Letter { from, to, message: MessageId { host: from, number: 0 }, class: MessageKind::Other };
        let parcel = Parcel { letter, is_recorded: false, body };
        self.with_link(from, to, |link, now_ns| link.send(now_ns, parcel, Policy::Frame(flow), &Fate::default(), 0));
    }

    /// The faults have changed a link.
    pub(crate) fn changed(&self, from: HostId, to: HostId, state: LinkState) {
        self.with_link(from, to, |link, now_ns| link.changed(now_ns, state));
    }

    /// From now on frames may be sent from `from` to `to` on a connection that is being opened.
    pub(crate) fn opening(&self, from: HostId, to: HostId, flow: Flow) {
        self.with_link(from, to, |link, _| {
            link.opening(flow);
            Vec::new()
        });
    }

    /// A connection is open from `from` to `to`.
    pub(crate) fn open(&self, from: HostId, to: HostId, flow: Flow) {
        self.with_link(from, to, |link, now_ns| link.open(now_ns, flow));
    }

    /// `from` sends nothing more to `to` on a connection.
    pub(crate) fn close(&self, from: HostId, to: HostId, flow: Flow) {
        self.with_link(from, to, |link, _| {
            link.close(flow);
            Vec::new()
        });
    }

    /// What `from` sends to `to` on a connection is lost.
    pub(crate) fn abandon(&self, from: HostId, to: HostId, flow: Flow) {
        self.with_link(from, to, |link, _| link.abandon(flow));
    }

    /// A process has died.
    pub(crate) fn died(&self, host: HostId) {
        self.with_links_of(host, Link::sender_died, |link, _| link.receiver_died());
    }

    /// A process starts.
    pub(crate) fn starts(&self, host: HostId) {
        self.with_links_of(host, |_| Vec::new(), Link::receiver_starts);
    }

    /// A step of the simulator begins: what was delayed leaves.
    pub(crate) fn step(&self) {
        let now_ns = self.recorder.now_ns();
        let due: Vec<usize> = {
            let Moments { all_ns, first_ns } = &lock(&self.table).due.departures;
            if *first_ns > now_ns {
                return;
            }
            (0..all_ns.len()).filter(|at| all_ns[*at] <= now_ns).collect()
        };
        for at in due {
            let (from, to) = self.ends(at);
            self.with_link(from, to, |link, now_ns| link.depart(now_ns));
        }
    }

    /// When something that was delayed leaves next.
    pub(crate) fn next_departure_ns(&self) -> Option<u64> {
        lock(&self.table).due.departures.first_ns()
    }

    /// The next frame that `from` hands off to the external network by `until_ns`: its receiver, number and body.
    pub(super) fn poll_handoff(
        &self,
        from: HostId,
        until_ns: u64,
        context: &Context<'_>,
    ) -> Poll<(HostId, u64, Arc<dyn Body>)> {
        let now_ns = self.recorder.now_ns();
        let mut table = lock(&self.table);
        let links = &mut table.links[from.index() * self.hosts..][..self.hosts];
        match links.iter_mut().find_map(|link| link.hand_off(now_ns, until_ns)) {
            Some((number, Parcel { letter, body, .. })) => Poll::Ready((letter.to, number, body)),
            None => {
                table.senders[from.index()] = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }

    /// The external network has delivered frame `number` of a link. Its receiver gets this body, not the one that was sent.
    pub(super) fn receive_external(&self, from: HostId, to: HostId, number: u64, body: Arc<dyn Body>) {
        self.with_link(from, to, |link, _| {
            link.receive(number, |parcel| parcel.body = body);
            Vec::new()
        });
    }

    /// Records the frames that the external network has dropped, and wakes the senders that have frames waiting.
    pub(super) fn sync_external(&self) {
        let now_ns = self.recorder.now_ns();
        let is_active = |link: &Link<Parcel>| link.has_overdue(now_ns) || link.next_handoff_ns().is_some();
        let active: Vec<usize> = {
            let links = &lock(&self.table).links;
            (0..links.len()).filter(|at| is_active(&links[*at])).collect()
        };
        for at in active {
            let (from, to) = self.ends(at);
            self.with_link(from, to, Link::expire);
        }
    }

    /// Sender and receiver of the link at this index.
    fn ends(&self, at: usize) -> (HostId, HostId) {
        (HostId((at / self.hosts) as u16), HostId((at % self.hosts) as u16))
    }

    /// The run ends: what was sent more than `grace` ago and has not arrived was lost.
    pub(crate) fn settle(&self, grace: Duration) {
        let grace_ns = grace.as_nanos() as u64;
        for (from, to) in self.hosts().flat_map(|from| self.hosts().map(move |to| (from, to))) {
            self.with_link(from, to, |link, now_ns| link.settle(now_ns.saturating_sub(grace_ns)));
        }
    }

    fn hosts(&self) -> impl Iterator<Item = HostId> + use<> {
        (0..self.hosts as u16).map(HostId)
    }

    fn with_links_of(
        &self,
        host: HostId,
        from_it: impl Fn(&mut Link<Parcel>) -> Vec<Effect<Parcel>>,
        to_it: impl Fn(&mut Link<Parcel>, u64) -> Vec<Effect<Parcel>>,
    ) {
        for other in self.hosts() {
            self.with_link(host, other, |link, _| from_it(link));
            self.with_link(other, host, |link, now_ns| to_it(link, now_ns));
        }
    }

    /// Changes a link, records the effects, and wakes each waiting task that now has to wake earlier.
    fn with_link(&self, from: HostId, to: HostId, change: impl FnOnce(&mut Link<Parcel>, u64) -> Vec<Effect<Parcel>>) {
        let now_ns = self.recorder.now_ns();
        let (effects, wakers, sender) = {
            let mut guard = lock(&self.table);
            let Table { links, ears, senders, due } = &mut *guard;
            let link = &mut links[from.index() * self.hosts + to.index()];
            let effects = change(link, now_ns);
            due.update(from.index(), to.index(), link);
            let wakers = [(to, End::Receiver), (from, End::Sender)].map(|(host, end)| {
                let ear = &mut ears[host.index()];
                let is_earlier = |at_ns: u64| ear.alarm_ns.is_none_or(|alarm_ns| at_ns < alarm_ns);
                if link.next_arrival_ns(end).is_some_and(is_earlier) { ear.waker.take() } else { None }
            });
            (effects, wakers, link.next_handoff_ns().and_then(|_| senders[from.index()].take()))
        };
        wakers.into_iter().flatten().for_each(Waker::wake);
        sender.into_iter().for_each(Waker::wake);
        effects.iter().for_each(|effect| self.record(effect));
    }

    fn record(&self, effect: &Effect<Parcel>) {
        let parcel = effect.message();
        if let Effect::Lost(_, reason) = effect {
            parcel.body.lost(*reason);
        }
        if parcel.is_recorded {
            self.recorder.record(parcel.letter.from, parcel.letter.suffered(effect));
        }
    }

    /// The next message that `host` receives; while there is none, sets the alarm for the next arrival.
    fn poll_arrival(&self, host: HostId, context: &mut Context<'_>, alarm: &mut Alarm) -> Poll<Parcel> {
        loop {
            let now_ns = self.recorder.now_ns();
            let next_ns = {
                let mut guard = lock(&self.table);
                let Table { links, ears, due, .. } = &mut *guard;
                let next_ns = due.arrivals[host.index()].first_ns();
                if next_ns.is_some_and(|next_ns| next_ns <= now_ns) {
                    let (other, end) = due.first_to(host.index());
                    let (from, to) = match end {
                        End::Receiver => (other, host.index()),
                        End::Sender => (host.index(), other),
                    };
                    let link = &mut links[from * self.hosts + to];
                    let parcel = link.arrive(now_ns, end).expect("what is due has arrived");
                    due.update(from, to, link);
                    return Poll::Ready(parcel);
                }
                ears[host.index()] = Ear { waker: Some(context.waker().clone()), alarm_ns: next_ns };
                next_ns
            };
            let Some(next_ns) = next_ns else { return Poll::Pending };
            if alarm.poll(next_ns, now_ns, context).is_pending() {
                return Poll::Pending;
            }
        }
    }
}

/// A timer that is reset only when the time changes.
#[derive(Default)]
struct Alarm(Option<(u64, Pin<Box<Sleep>>)>);

impl Alarm {
    fn poll(&mut self, at_ns: u64, now_ns: u64, context: &mut Context<'_>) -> Poll<()> {
        if self.0.as_ref().is_none_or(|(set_ns, _)| *set_ns != at_ns) {
            self.0 = Some((at_ns, Box::pin(tokio::time::sleep(Duration::from_nanos(at_ns - now_ns)))));
        }
        let Some((_, sleep)) = &mut self.0 else { return Poll::Pending };
        let poll = sleep.as_mut().poll(context);
        if poll.is_ready() {
            self.0 = None;
        }
        poll
    }
}

/// Receives what arrives at a host, for as long as its process lives.
pub(super) async fn receive(host: Host) {
    let mut alarm = Alarm::default();
    loop {
        let carrier = host.fabric().carrier();
        let parcel = poll_fn(|context| carrier.poll_arrival(host.id(), context, &mut alarm)).await;
        parcel.body.arrive(&host, &parcel.letter);
    }
}
