//! A dual-primary node: its state, heartbeats, and handling of messages from other nodes.

use super::lww_store::{Replica, Update};
use super::messages::{Heartbeat, Request, UpdateBatch};
use super::peer_table::PeerTable;
use super::shard_layout::{Claim, ShardLayout};
use crate::encoding::{decode, encode};
use crate::host::{Event, Host, NodeNumber, RpcError};
use crate::storage::{DurableState, Storage};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The state that survives a restart.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PersistentState {
    pub(super) replica: Replica,
    pub(super) claims: Vec<Claim>,
}

/// A change to a [`PersistentState`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Change {
    /// Merges an update into the replica.
    Merge(Update),
    /// Replaces the claim to a shard.
    Claim(u16, Claim),
}

impl PersistentState {
    /// Returns the initial state, in which each shard is held by the first node in its succession order.
    #[expect(clippy::missing_panics_doc, reason = "a layout has a node for every shard")]
    pub fn new(layout: &ShardLayout) -> PersistentState {
        let first = |shard| Claim {
            term: 0,
            holder: layout
                .succession_order(shard)
                .next()
                .expect("a home site should have nodes"),
        };
        PersistentState {
            replica: Replica::default(),
            claims: layout.shards().map(first).collect(),
        }
    }

    /// Returns the holder of each shard, as known to this node.
    pub fn claims(&self) -> &[Claim] {
        &self.claims
    }

    /// Returns all key-value pairs.
    pub fn values(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.replica.values()
    }

    /// Returns roughly the size of a message with the full state, in bytes. Deleted keys and old sessions count for ever.
    pub fn size(&self) -> usize {
        self.replica.size()
    }
}

impl DurableState for PersistentState {
    const FORMAT: &'static str = "schism dual-primary storage 1";
    type Change = Change;

    fn apply(&mut self, change: Change) {
        match change {
            Change::Merge(update) => self.replica.merge(update),
            Change::Claim(shard, claim) => self.claims[usize::from(shard)] = claim,
        }
    }
}

/// The state that is lost in a restart. Times are those of the monotonic clock.
pub(super) struct VolatileState {
    pub peer_table: PeerTable,
    /// Whether the node has caught up since it started or was last paused.
    pub joined: bool,
    pub joining_since: Duration,
    /// The time of the last heartbeat round. A long gap means that the process was paused and its view is stale.
    pub last_heartbeat: Duration,
    /// For each shard, the number of the full-state exchange that this node must complete with its same-site peers
    /// before serving the shard.
    pub barrier: Vec<u64>,
    pub handing_back: BTreeSet<u16>,
    /// For each shard that this node serves, the term last reported.
    pub serving: Vec<Option<u64>>,
}

/// A running node.
pub struct Node<H> {
    pub(super) host: H,
    pub(super) layout: Arc<ShardLayout>,
    pub(super) storage: Storage<H, PersistentState>,
    pub(super) memory: RefCell<VolatileState>,
    /// Notified on any state change that a task may be waiting for.
    pub(super) changed: Notify,
    /// Notified to send heartbeats immediately.
    pub(super) heartbeat_now: Notify,
}

impl<H: Host> Node<H> {
    /// Starts a node from the state in `storage`. Its tasks run until the process ends, which it must if the storage fails.
    ///
    /// # Panics
    /// Panics if the state has another number of shards than `layout`.
    pub fn start(host: H, layout: Arc<ShardLayout>, storage: Storage<H, PersistentState>) -> Rc<Node<H>> {
        let now = host.monotonic_time();
        let shards = layout.shards().count();
        assert_eq!(storage.read().claims.len(), shards);

        let memory = VolatileState {
            peer_table: PeerTable::new(layout.peers(host.number()), layout.takeover_after, now),
            joined: false,
            joining_since: now,
            last_heartbeat: now,
            barrier: vec![0; shards],
            handing_back: BTreeSet::new(),
            serving: vec![None; shards],
        };

        let node = Rc::new(Node {
            host: host.clone(),
            layout,
            storage,
            memory: RefCell::new(memory),
            changed: Notify::new(),
            heartbeat_now: Notify::new(),
        });

        for peer in node.layout.peers(host.number()) {
            host.spawn(node.clone().replicate_to(peer));
        }
        host.spawn(node.clone().heartbeat_loop());
        node
    }

    pub(crate) fn number(&self) -> NodeNumber {
        self.host.number()
    }

    /// Returns the holder of `shard`, as known to this node.
    pub(crate) fn claim(&self, shard: u16) -> Claim {
        self.storage.read().claims[usize::from(shard)]
    }

    /// Re-evaluates this node's roles and sends a heartbeat to every peer, once per interval.
    async fn heartbeat_loop(self: Rc<Self>) {
        loop {
            self.detect_pause();
            self.update_roles();
            for peer in self.layout.peers(self.number()) {
                self.host.spawn(self.clone().send_heartbeat(peer));
            }

            tokio::select! {
                biased;
                () = self.heartbeat_now.notified() => {}
                () = self.host.sleep(self.layout.heartbeat) => {}
            }
        }
    }

    /// Returns the longest gap between heartbeat rounds that the node tolerates. After a longer gap, the node considers
    /// its view of the cluster stale.
    pub(crate) fn max_pause(&self) -> Duration {
        self.layout.heartbeat + self.layout.takeover_after / 2
    }

    /// Rejoins the cluster if the process was paused, because the node may have missed a takeover.
    fn detect_pause(&self) {
        let now = self.host.monotonic_time();
        let mut memory = self.memory.borrow_mut();
        if now - memory.last_heartbeat > self.max_pause() {
            memory.peer_table.reset(now);
            memory.joined = false;
            memory.joining_since = now;
        }
        memory.last_heartbeat = now;
    }

    async fn send_heartbeat(self: Rc<Self>, peer: NodeNumber) {
        let request = Request::Heartbeat(self.heartbeat_for(peer));
        let timeout = self.layout.takeover_after / 2;

        if let Ok(heartbeat) = self.call::<Heartbeat>(peer, &request, timeout).await {
            self.on_response(peer);
            self.on_heartbeat(peer, &heartbeat);
        }
    }

    /// Sends a request to `peer`, and returns its response.
    pub(crate) async fn call<R: DeserializeOwned>(
        &self,
        peer: NodeNumber,
        request: &Request,
        timeout: Duration,
    ) -> Result<R, RpcError> {
        let response = self.host.call(peer, request.kind(), encode(request), timeout).await?;
        decode(&response).ok_or(RpcError::NoResponse)
    }

    /// Records that `peer` has just responded.
    pub(crate) fn on_response(&self, peer: NodeNumber) {
        let now = self.host.monotonic_time();
        self.memory.borrow_mut().peer_table.on_response(peer, now);
    }

    /// Returns the heartbeat to send to `peer`.
    pub(crate) fn heartbeat_for(&self, peer: NodeNumber) -> Heartbeat {
        let is_relevant = |claim: &Claim| claim.holder == self.number() || claim.holder == peer;
        let claims = self.layout.shards().map(|shard| (shard, self.claim(shard)));

        Heartbeat {
            joined: self.memory.borrow().joined,
            claims: claims.filter(|(_, claim)| is_relevant(claim)).collect(),
        }
    }

    /// Handles a request from the node `from`, and returns the response. Returns `None` if the request is malformed, or if the
    /// storage has failed.
    pub async fn handle(self: &Rc<Self>, from: NodeNumber, request: &[u8]) -> Option<Vec<u8>> {
        let request = decode(request)?;
        let now = self.host.monotonic_time();
        self.memory.borrow_mut().peer_table.on_message(from, now);

        let response = match request {
            // A command is passed on at most once, so that two nodes that disagree about the holder do not forward it in a loop.
            Request::Forward(command) => return Some(encode(&self.execute_as_holder(&command).await)),
            Request::Heartbeat(heartbeat) => {
                self.on_heartbeat(from, &heartbeat);
                encode(&self.heartbeat_for(from))
            }
            Request::Replicate(batch) => {
                self.merge(&batch.updates);
                self.on_heartbeat(from, &batch.heartbeat);
                encode(&self.heartbeat_for(from))
            }
            Request::AntiEntropy(batch) => {
                self.merge_and_forward(&batch.updates);
                self.on_heartbeat(from, &batch.heartbeat);
                encode(&UpdateBatch {
                    heartbeat: self.heartbeat_for(from),
                    updates: self.storage.read().replica.to_updates(),
                })
            }
        };

        // The response tells the peer that this node has its updates.
        self.storage.flushed().await.ok()?;
        Some(response)
    }

    /// Applies `change`, and starts to make it durable.
    pub(super) fn persist(&self, change: Change) {
        self.storage.update(change);
        // A task that depends on the change waits for it, and sees any error.
        self.storage.flush(drop);
    }

    /// Merges an update that is newer than what this node has.
    pub(super) fn store_update(&self, update: Update) {
        if let Some((key, record)) = &update.write {
            self.host.report(Event::Applied {
                request_id: record.request_id,
                key,
                entry: None,
            });
        }
        self.persist(Change::Merge(update));
    }

    /// Merges `updates` and returns those that were new.
    pub(crate) fn merge(&self, updates: &[Update]) -> Vec<Update> {
        let mut new_updates = Vec::new();
        for update in updates {
            let new = self.storage.read().replica.newer_part(update);
            if !new.is_empty() {
                self.store_update(new.clone());
                new_updates.push(new);
            }
        }
        new_updates
    }

    /// Merges a peer's full state and forwards any new updates. Other peers may lack these updates if the node that
    /// made them has crashed.
    pub(crate) fn merge_and_forward(&self, updates: &[Update]) {
        let new_updates = self.merge(updates);
        let peer_table = &mut self.memory.borrow_mut().peer_table;
        for update in new_updates {
            peer_table.push(update);
        }
        self.changed.notify_waiters();
    }
}
