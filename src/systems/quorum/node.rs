//! One process: its state, and what it answers to other nodes.

use super::Setup;
use super::replica::{Claim, Found, Message, Record, Replica, ReplicaAnswer, Version};
use crate::host::Host;
use crate::host::transport::Incoming;
use crate::kv::{Key, Tag};
use crate::systems::message::{decode, encode};
use crate::systems::storage::database::Database;
use crate::systems::storage::process;
use crate::systems::storage::rows::Change;
use crate::systems::storage::states::Shared;
use crate::systems::storage::write_queue::WriteQueue;
use crate::trace::{HostId, MessageKind, What};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use tokio::sync::Notify;

/// One process.
pub(super) struct Node {
    pub host: Host,
    pub setup: Rc<Setup>,
    queue: WriteQueue<Change>,
    replica: Shared<Replica>,
    /// The versions that it has recorded, by key.
    told: RefCell<BTreeMap<Key, Version>>,
    /// How many changes were made, and how many of them are durable.
    changes: Cell<u64>,
    durable: Cell<u64>,
    has_failed: Cell<bool>,
    failure: Notify,
}

impl Node {
    /// A process that starts from what its disk holds.
    pub(crate) fn new(host: &Host, setup: Rc<Setup>, database: Database, replica: Shared<Replica>) -> Rc<Node> {
        Rc::new(Node {
            queue: WriteQueue::new(host.clone(), database, Database::write),
            host: host.clone(),
            setup,
            replica,
            told: RefCell::default(),
            changes: Cell::new(0),
            durable: Cell::new(0),
            has_failed: Cell::new(false),
            failure: Notify::new(),
        })
    }

    /// The other nodes.
    pub(crate) fn peers(&self) -> impl Iterator<Item = HostId> + '_ {
        self.setup.nodes.iter().copied().filter(|node| *node != self.host.id())
    }

    /// Answers a message once everything that the answer says is durable; `None` if the disk has failed.
    pub(crate) async fn handle(&self, message: Message) -> Option<ReplicaAnswer> {
        let (answer, asked) = match message {
            Message::Query { key, claim } => {
                let is_claimed = claim.is_none_or(|(session, claim)| self.claim(session, claim));
                (ReplicaAnswer::Found(Found { record: self.replica.borrow().record(key), is_claimed }), Some(key))
            }
            Message::Store { key, record } => {
                self.store(key, record);
                (ReplicaAnswer::Stored, Some(key))
            }
            Message::Exchange(records) => {
                records.into_iter().for_each(|(key, record)| self.store(key, record));
                (ReplicaAnswer::Everything(self.replica.borrow().everything()), None)
            }
        };
        let version = asked.map(|key| (key, self.version(key)));
        self.settled().await?;
        version.into_iter().for_each(|(key, version)| self.tell(key, version));
        Some(answer)
    }

    /// The version that it has of a key; 0 if none.
    fn version(&self, key: Key) -> Version {
        let none = Version { counter: 0, writer: Tag { session: 0, sequence: 0 } };
        self.replica.borrow().record(key).map_or(none, |record| record.version)
    }

    /// Records a version that is durable, if it is news: of two that were waited for, the newer one may come first.
    fn tell(&self, key: Key, version: Version) {
        let is_news = self.told.borrow().get(&key).is_none_or(|told| *told < version);
        if is_news {
            self.told.borrow_mut().insert(key, version);
            let Version { counter, writer } = version;
            self.host.record(What::Version { key, counter, writer, answers: false });
        }
    }

    fn claim(&self, session: u64, claim: Claim) -> bool {
        let (is_claimed, change) = self.replica.borrow_mut().claim(session, claim);
        self.write(change);
        is_claimed
    }

    fn store(&self, key: Key, record: Record) {
        let change = self.replica.borrow_mut().store(key, record);
        if change.is_some() {
            self.host.record_apply(record.version.writer, key);
        }
        self.write(change);
    }

    fn write(&self, change: Option<Change>) {
        if let Some(change) = change {
            self.queue.change(change);
            self.changes.set(self.changes.get() + 1);
        }
    }

    /// Waits until this node's whole state is durable; `None` if the disk has failed, and then the process ends.
    async fn settled(&self) -> Option<()> {
        let changes = self.changes.get();
        if self.durable.get() >= changes {
            return Some(());
        }
        if self.queue.flushed().await.is_err() {
            self.has_failed.set(true);
            self.failure.notify_one();
            return None;
        }
        self.durable.set(self.durable.get().max(changes));
        Some(())
    }

    /// Calls another node and waits for its answer.
    pub(crate) async fn call(&self, peer: HostId, message: &Message) -> Option<ReplicaAnswer> {
        let kind = match message {
            Message::Query { .. } => MessageKind::Other,
            Message::Store { .. } => MessageKind::Replicate,
            Message::Exchange(_) => MessageKind::AntiEntropy,
        };
        let answer = self.host.transport().call(peer, kind, encode(message), self.setup.deadline, None).await;
        decode(&answer.ok()?)
    }

    /// Exchanges the whole state with one node after the other, so that a majority's values reach all nodes.
    async fn exchange(self: Rc<Self>) {
        loop {
            for peer in self.peers() {
                self.host.sleep(self.setup.interval).await;
                if self.has_failed.get() {
                    return;
                }
                let mine = Message::Exchange(self.replica.borrow().everything());
                if let Some(ReplicaAnswer::Everything(records)) = self.call(peer, &mine).await {
                    records.into_iter().for_each(|(key, record)| self.store(key, record));
                }
            }
        }
    }
}

impl process::Node for Node {
    fn begin(self: &Rc<Self>) {
        self.host.spawn(self.clone().exchange());
    }

    async fn answer(self: Rc<Self>, incoming: Incoming) -> Option<Vec<u8>> {
        if incoming.kind == MessageKind::Request {
            return Some(encode(&self.serve(decode(&incoming.payload)?).await));
        }
        Some(encode(&self.handle(decode(&incoming.payload)?).await?))
    }

    async fn failed(&self) {
        self.failure.notified().await;
    }
}
