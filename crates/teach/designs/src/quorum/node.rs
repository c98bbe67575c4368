//! A quorum node: its state and its handling of requests from other nodes.

use super::QuorumConfig;
use super::replica::{CommandClaim, QueryResult, Replica, ReplicaRequest, ReplicaResponse, Version, VersionedValue};
use crate::node_states::SharedNodeState;
use crate::rows::RowChange;
use crate::rows::RowStorage;
use schism_kv::simulation::node_supervisor;
use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::kv::{Key, RequestId};
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{EventKind, HostId, MessageKind};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use tokio::sync::Notify;

/// One process of a quorum node.
pub(super) struct QuorumNode {
    pub host: Host,
    pub config: Rc<QuorumConfig>,
    storage: RowStorage,
    replica: SharedNodeState<Replica>,
    /// The last version of each key that was recorded in the trace.
    recorded_versions: RefCell<BTreeMap<Key, Version>>,
    /// The number of changes made, and the number that are durable.
    changes: Cell<u64>,
    durable: Cell<u64>,
    has_failed: Cell<bool>,
    failure: Notify,
}

impl QuorumNode {
    /// Creates a node from the state recovered from its disk.
    pub(crate) fn new(
        host: &Host,
        config: Rc<QuorumConfig>,
        storage: RowStorage,
        replica: SharedNodeState<Replica>,
    ) -> Rc<QuorumNode> {
        Rc::new(QuorumNode {
            storage,
            host: host.clone(),
            config,
            replica,
            recorded_versions: RefCell::default(),
            changes: Cell::new(0),
            durable: Cell::new(0),
            has_failed: Cell::new(false),
            failure: Notify::new(),
        })
    }

    /// Returns the other nodes.
    pub(crate) fn peers(&self) -> impl Iterator<Item = HostId> + '_ {
        self.config.nodes.iter().copied().filter(|node| *node != self.host.id())
    }

    /// Handles a message from a peer. The response is returned only after the state that it reports is durable. Returns
    /// `None` if the disk has failed.
    pub(crate) async fn handle_peer_request(&self, message: ReplicaRequest) -> Option<ReplicaResponse> {
        match message {
            ReplicaRequest::Query { key, claim } => {
                let is_claimed = match claim {
                    Some((session, claim)) => self.claim(session, claim),
                    // A read needs no claim.
                    None => true,
                };
                let record = self.replica.borrow().record(key);
                self.flush_and_record(key).await?;
                Some(ReplicaResponse::Found(QueryResult { record, is_claimed }))
            }
            ReplicaRequest::Store { key, record } => {
                self.store(key, record);
                self.flush_and_record(key).await?;
                Some(ReplicaResponse::Stored)
            }
            ReplicaRequest::Exchange(records) => {
                self.store_all(records);
                let records = self.replica.borrow().all_records();
                self.wait_until_durable().await?;
                Some(ReplicaResponse::AllRecords(records))
            }
        }
    }

    /// Waits until the state is durable, and then records the version that `key` had before the wait.
    async fn flush_and_record(&self, key: Key) -> Option<()> {
        let version = self.version(key);
        self.wait_until_durable().await?;
        self.record_version(key, version);
        Some(())
    }

    /// Returns this node's version of a key, or version 0 if it has none.
    fn version(&self, key: Key) -> Version {
        let none = Version {
            counter: 0,
            writer: RequestId {
                session: 0,
                sequence: 0,
            },
        };
        self.replica.borrow().record(key).map_or(none, |record| record.version)
    }

    /// Records a durable version unless a newer one has been recorded. Concurrent flushes can complete out of order.
    fn record_version(&self, key: Key, version: Version) {
        let is_newer = self
            .recorded_versions
            .borrow()
            .get(&key)
            .is_none_or(|recorded| *recorded < version);
        if is_newer {
            self.recorded_versions.borrow_mut().insert(key, version);
            let Version { counter, writer } = version;
            self.host.record(EventKind::Version {
                key,
                counter,
                writer,
                returned: false,
            });
        }
    }

    fn claim(&self, session: u64, claim: CommandClaim) -> bool {
        let (is_claimed, change) = self.replica.borrow_mut().claim(session, claim);
        self.write(change);
        is_claimed
    }

    fn store(&self, key: Key, record: VersionedValue) {
        let change = self.replica.borrow_mut().store(key, record);
        if change.is_some() {
            self.host.record_apply(record.version.writer, key);
        }
        self.write(change);
    }

    fn store_all(&self, records: Vec<(Key, VersionedValue)>) {
        for (key, record) in records {
            self.store(key, record);
        }
    }

    fn write(&self, change: Option<RowChange>) {
        if let Some(change) = change {
            self.storage.update(change);
            self.changes.set(self.changes.get() + 1);
        }
    }

    /// Waits until the whole state is durable. Returns `None` if the disk has failed, which ends the process.
    async fn wait_until_durable(&self) -> Option<()> {
        let changes = self.changes.get();
        if self.durable.get() >= changes {
            return Some(());
        }

        if self.storage.flushed().await.is_err() {
            self.has_failed.set(true);
            self.failure.notify_one();
            return None;
        }
        self.durable.set(self.durable.get().max(changes));
        Some(())
    }

    /// Sends a message to another node and waits for the response.
    pub(crate) async fn call(&self, peer: HostId, message: &ReplicaRequest) -> Option<ReplicaResponse> {
        let kind = match message {
            ReplicaRequest::Query { .. } => MessageKind::Other,
            ReplicaRequest::Store { .. } => MessageKind::Replicate,
            ReplicaRequest::Exchange(_) => MessageKind::AntiEntropy,
        };
        let response = self
            .host
            .transport()
            .call(peer, kind, encode(message), self.config.rpc_timeout, None)
            .await;
        decode(&response.ok()?)
    }

    /// Exchanges the full state with each peer in turn, so that all nodes converge.
    async fn anti_entropy_loop(self: Rc<Self>) {
        // Without a peer, the loop would never wait.
        while self.peers().next().is_some() {
            for peer in self.peers() {
                self.host.sleep(self.config.exchange_interval).await;
                if self.has_failed.get() {
                    return;
                }

                let request = ReplicaRequest::Exchange(self.replica.borrow().all_records());
                if let Some(ReplicaResponse::AllRecords(records)) = self.call(peer, &request).await {
                    self.store_all(records);
                }
            }
        }
    }
}

impl node_supervisor::SupervisedNode for QuorumNode {
    fn spawn_tasks(self: &Rc<Self>) {
        self.host.spawn(self.clone().anti_entropy_loop());
    }

    async fn handle(self: Rc<Self>, incoming: RpcRequest) -> Option<Vec<u8>> {
        if incoming.kind == MessageKind::Request {
            let reply = self.serve(decode(&incoming.payload)?).await;
            return Some(encode(&reply));
        }

        let response = self.handle_peer_request(decode(&incoming.payload)?).await?;
        Some(encode(&response))
    }

    async fn wait_for_storage_failure(&self) {
        self.failure.notified().await;
    }
}
