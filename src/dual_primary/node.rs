//! A dual-primary node: its state, heartbeats, and handling of messages from other nodes.

use super::lww_store::{Replica, Update};
use super::messages::{Heartbeat, UpdateBatch};
use super::peer_table::PeerTable;
use super::shard_layout::{Claim, ShardLayout};
use schism_sim::host::{Host, lock};
use schism_sim::network::rpc_transport::{RpcError, RpcRequest};
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::time::LocalTime;
use schism_trace::{HostId, MessageKind};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;

/// The state that survives a restart. Every completed write is treated as synced.
#[derive(Debug)]
pub(crate) struct PersistentState {
    pub replica: Replica,
    /// The holder of each shard, as known to this node.
    pub claims: Vec<Claim>,
}

impl PersistentState {
    /// Returns the initial state, in which each shard is held by the first node in its succession order.
    pub(crate) fn new(layout: &ShardLayout) -> PersistentState {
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
}

/// The state that is lost in a restart.
pub(super) struct VolatileState {
    pub peer_table: PeerTable,
    /// Whether the node has caught up since it started or was last paused.
    pub joined: bool,
    pub joining_since: LocalTime,
    /// The time of the last heartbeat round. A long gap means that the process was paused and its view is stale.
    pub last_heartbeat: LocalTime,
    /// For each shard, the number of the full-state exchange that this node must complete with its same-site peers
    /// before serving the shard.
    pub barrier: Vec<u64>,
    pub handing_back: BTreeSet<u16>,
    /// For each shard that this node serves, the term last recorded in the trace.
    pub serving: Vec<Option<u64>>,
}

pub(super) struct Node {
    pub host: Host,
    pub layout: Arc<ShardLayout>,
    pub disk: Arc<Mutex<PersistentState>>,
    pub memory: RefCell<VolatileState>,
    /// Notified on any state change that a task may be waiting for.
    pub changed: Notify,
    /// Notified to send heartbeats immediately.
    pub heartbeat_now: Notify,
}

impl Node {
    /// Runs the node until it crashes.
    pub(crate) async fn run(host: Host, layout: Arc<ShardLayout>, disk: Arc<Mutex<PersistentState>>) {
        let now = host.local_time();
        let shards = layout.shards().count();
        let memory = VolatileState {
            peer_table: PeerTable::new(layout.peers(host.id()), layout.takeover_after, now),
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
            disk,
            memory: RefCell::new(memory),
            changed: Notify::new(),
            heartbeat_now: Notify::new(),
        });

        for peer in node.layout.peers(host.id()) {
            host.spawn(node.clone().replicate_to(peer));
        }
        host.spawn(node.clone().heartbeat_loop());

        let handler = Rc::new(move |incoming: RpcRequest| {
            let response: Pin<Box<dyn Future<Output = Option<Vec<u8>>>>> = Box::pin(node.clone().handle(incoming));
            response
        });
        host.serve(handler).await.expect("the node's port should be free");
    }

    pub(crate) fn id(&self) -> HostId {
        self.host.id()
    }

    /// Returns the holder of `shard`, as known to this node.
    pub(crate) fn claim(&self, shard: u16) -> Claim {
        lock(&self.disk).claims[usize::from(shard)]
    }

    /// Re-evaluates this node's roles and sends a heartbeat to every peer, once per interval.
    async fn heartbeat_loop(self: Rc<Self>) {
        loop {
            self.detect_pause();
            self.update_roles();
            for peer in self.layout.peers(self.id()) {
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
        let now = self.host.local_time();
        let mut memory = self.memory.borrow_mut();
        if now - memory.last_heartbeat > self.max_pause() {
            memory.peer_table.reset(now);
            memory.joined = false;
            memory.joining_since = now;
        }
        memory.last_heartbeat = now;
    }

    async fn send_heartbeat(self: Rc<Self>, peer: HostId) {
        let heartbeat = encode(&self.heartbeat_for(peer));
        let timeout = self.layout.takeover_after / 2;
        let response = self.call(peer, MessageKind::Heartbeat, heartbeat, timeout).await;

        if let Some(heartbeat) = response.ok().and_then(|bytes| decode::<Heartbeat>(&bytes)) {
            self.on_response(peer);
            self.on_heartbeat(peer, &heartbeat);
        }
    }

    /// Sends a request to `peer`, and returns its response.
    pub(crate) async fn call(
        &self,
        peer: HostId,
        kind: MessageKind,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, RpcError> {
        self.host.transport().call(peer, kind, payload, timeout, None).await
    }

    /// Records that `peer` has just responded.
    pub(crate) fn on_response(&self, peer: HostId) {
        let now = self.host.local_time();
        self.memory.borrow_mut().peer_table.on_response(peer, now);
    }

    /// Returns the heartbeat to send to `peer`.
    pub(crate) fn heartbeat_for(&self, peer: HostId) -> Heartbeat {
        let is_relevant = |claim: &Claim| claim.holder == self.id() || claim.holder == peer;
        let disk = lock(&self.disk);
        let claims = self
            .layout
            .shards()
            .map(|shard| (shard, disk.claims[usize::from(shard)]));

        Heartbeat {
            joined: self.memory.borrow().joined,
            claims: claims.filter(|(_, claim)| is_relevant(claim)).collect(),
        }
    }

    /// Handles a request. Returns `None` if it cannot be decoded.
    async fn handle(self: Rc<Self>, incoming: RpcRequest) -> Option<Vec<u8>> {
        let from = incoming.from;
        self.memory
            .borrow_mut()
            .peer_table
            .on_message(from, self.host.local_time());

        match incoming.kind {
            MessageKind::Request => {
                let request = decode(&incoming.payload)?;
                let reply = self.serve(from, request, incoming.payload).await;
                Some(encode(&reply))
            }
            MessageKind::Heartbeat => {
                self.on_heartbeat(from, &decode(&incoming.payload)?);
                Some(encode(&self.heartbeat_for(from)))
            }
            MessageKind::Replicate => {
                let batch: UpdateBatch = decode(&incoming.payload)?;
                self.merge(&batch.updates);
                self.on_heartbeat(from, &batch.heartbeat);
                Some(encode(&self.heartbeat_for(from)))
            }
            MessageKind::AntiEntropy => {
                let batch: UpdateBatch = decode(&incoming.payload)?;
                self.merge_and_forward(&batch.updates);
                self.on_heartbeat(from, &batch.heartbeat);
                Some(encode(&UpdateBatch {
                    heartbeat: self.heartbeat_for(from),
                    updates: lock(&self.disk).replica.to_updates(),
                }))
            }
            _ => None,
        }
    }

    /// Merges `updates` and returns those that were new.
    pub(crate) fn merge(&self, updates: &[Update]) -> Vec<Update> {
        let mut disk = lock(&self.disk);
        let mut new_updates = Vec::new();

        for update in updates {
            let Some(new) = disk.replica.merge(update) else {
                continue;
            };
            if let Some((key, record)) = new.write {
                self.host.record_apply(record.request_id, key);
            }
            new_updates.push(new);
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
