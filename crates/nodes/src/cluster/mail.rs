//! The mail: what has arrived for each node, and which client waits for which answer.

use super::answer::Envelope;
use super::provided::Provided;
use schism::host::Host;
use schism::host::carrier::{Body, Letter};
use schism::host::fabric::{Fabric, Sending};
use schism::host::link::Policy;
use schism::host::lock;
use schism::kv::{Key, Tag};
use schism::trace::{AttemptId, DropReason, HostId, MessageId, MessageKind};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::{Notify, oneshot};

/// What a client is waiting for.
pub(crate) struct Asked {
    /// The attempt, which names request and answer to the network.
    pub attempt: AttemptId,
    /// The host of the client.
    pub client: HostId,
    /// The command's identity.
    pub tag: Tag,
    /// The key that it is about.
    pub key: Key,
    /// Where the answer goes, once.
    pub answer: Option<oneshot::Sender<Reply>>,
}

/// A node's answer to a client.
pub(crate) struct Reply {
    /// The message.
    pub envelope: Arc<Envelope>,
    /// Who sent it: the node that was asked, or one to which that has handed the question on.
    pub by: HostId,
    /// The term that the node had reported when it answered.
    pub term: u64,
}

/// What waits for one process.
#[derive(Default)]
pub(crate) struct Mailbox {
    arrived: Mutex<VecDeque<(Option<Letter>, Arc<Envelope>)>>,
    changed: Notify,
}

impl Mailbox {
    /// Takes the first message, with its name if it came over the network.
    pub(crate) fn take(&self) -> Option<(Option<Letter>, Arc<Envelope>)> {
        lock(&self.arrived).pop_front()
    }

    /// Puts a message of the node to itself behind the others.
    pub(crate) fn put(&self, envelope: Envelope) {
        lock(&self.arrived).push_back((None, Arc::new(envelope)));
        self.changed.notify_one();
    }

    /// Returns once something has arrived.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}

/// The mailboxes of the nodes, and the questions of the clients.
#[derive(Default)]
pub(crate) struct Mail {
    nodes: Mutex<BTreeMap<HostId, Arc<Mailbox>>>,
    /// By client and message number.
    asked: Mutex<BTreeMap<(String, u64), Asked>>,
    /// The services that nodes may ask.
    provided: Mutex<Provided>,
}

/// A message as a link carries it.
struct Carried {
    mail: Weak<Mail>,
    envelope: Arc<Envelope>,
    /// For an answer to a client: the term that the node reported.
    term: u64,
}

impl Mail {
    /// The mailbox of a process that starts: an empty one. What its predecessor has not taken is lost.
    pub(crate) fn open(&self, node: &Host) -> Arc<Mailbox> {
        let mailbox = Arc::<Mailbox>::default();
        let before = lock(&self.nodes).insert(node.id(), mailbox.clone());
        let left = before.map(|before| std::mem::take(&mut *lock(&before.arrived))).unwrap_or_default();
        for letter in left.into_iter().filter_map(|(letter, _)| letter) {
            node.fabric().recorder().record(letter.from, letter.dropped(DropReason::Crash));
        }
        mailbox
    }

    /// Enters a client's question, before it is sent.
    pub(crate) fn ask(&self, client: &str, number: u64, asked: Asked) {
        lock(&self.asked).insert((client.to_owned(), number), asked);
    }

    /// Reads what is known of a client's question.
    pub(crate) fn asked<T>(&self, client: &str, number: u64, read: impl FnOnce(&mut Asked) -> T) -> Option<T> {
        lock(&self.asked).get_mut(&(client.to_owned(), number)).map(read)
    }

    /// Whether a client of this name has ever asked, and where it lives.
    pub(crate) fn client(&self, name: &str) -> Option<HostId> {
        let asked = lock(&self.asked);
        asked.range((name.to_owned(), 0)..=(name.to_owned(), u64::MAX)).next().map(|(_, asked)| asked.client)
    }

    /// Sends a message, as a datagram: it arrives once, twice, late or never. One to the world is for a service.
    pub(crate) fn send(self: &Arc<Self>, fabric: &Fabric, from: HostId, to: HostId, sending: Outgoing) {
        let Outgoing { envelope, class, cause, place, term } = sending;
        let payload = envelope.body.get().as_bytes();
        let sent = fabric.send(Sending { from, to, class, cause, payload, place });
        fabric.recorder().label(from, &envelope.head.kind);
        let carried = Carried { mail: Arc::downgrade(self), envelope: Arc::new(envelope), term };
        // No process runs there that could take it.
        let policy = if to == HostId::WORLD { Policy::Errand } else { Policy::Datagram };
        fabric.carry(sent, policy, Arc::new(carried));
    }

    /// Hands an answer to the client that waits for it. Returns whether one does.
    fn answer(&self, by: HostId, envelope: &Arc<Envelope>, term: u64) -> bool {
        let Some(number) = envelope.head.in_reply_to else { return false };
        let waiting = self.asked(&envelope.dest, number, |asked| asked.answer.take());
        let reply = Reply { envelope: envelope.clone(), by, term };
        waiting.flatten().is_some_and(|waiting| waiting.send(reply).is_ok())
    }

    /// Has a service answer what has arrived for it.
    fn serve(self: &Arc<Self>, fabric: &Fabric, letter: &Letter, request: &Envelope) {
        fabric.recorder().record(HostId::WORLD, letter.delivered());
        let Some(envelope) = lock(&self.provided).answer(fabric.seed(), request) else { return };
        let node = fabric.host(&envelope.dest).filter(|node| fabric.is_node(*node));
        let Some(to) = node.or_else(|| self.client(&envelope.dest)) else { return };
        let (class, cause) = (letter.class.reply(), Some(letter.message));
        self.send(fabric, HostId::WORLD, to, Outgoing { envelope, class, cause, place: None, term: 0 });
    }
}

/// A message to be sent.
pub(crate) struct Outgoing {
    /// The message.
    pub envelope: Envelope,
    /// Its kind, for faults that hit kinds.
    pub class: MessageKind,
    /// The message that is being handled.
    pub cause: Option<MessageId>,
    /// For a request of a client and its answer: the attempt.
    pub place: Option<u64>,
    /// For an answer: the term that its sender reported last.
    pub term: u64,
}

impl Body for Carried {
    fn arrive(self: Arc<Self>, at: &Host, letter: &Letter) {
        let Some(mail) = self.mail.upgrade() else { return };
        let recorder = at.fabric().recorder();
        if letter.to == HostId::WORLD {
            return mail.serve(at.fabric(), letter, &self.envelope);
        }
        if !at.fabric().is_node(at.id()) {
            let what = match mail.answer(letter.from, &self.envelope, self.term) {
                true => letter.delivered(),
                false => {
                    schism::trace::What::Discard { from: letter.from, message: letter.message, class: letter.class }
                }
            };
            recorder.record(letter.to, what);
            return;
        }
        let mailbox = lock(&mail.nodes).get(&at.id()).cloned();
        match mailbox {
            Some(mailbox) => {
                lock(&mailbox.arrived).push_back((Some(*letter), self.envelope.clone()));
                mailbox.changed.notify_one();
            }
            None => recorder.record(letter.from, letter.dropped(DropReason::Connection)),
        }
    }
}
