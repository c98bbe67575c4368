//! Clients for third-party stores, over real TCP connections.
//!
//! A [`StoreClient`] implements one protocol. The testbed's clients ([`schism::clients`]) follow their scripts and
//! record the history. A store client sends one operation at a time and reports what is known about its outcome.

mod adapter;
mod etcd;
mod lock_workload;
mod redis_client;

use super::network_namespaces::NetworkNamespaces;
use super::third_party_store_spec::ClientProtocol;
use crate::error::RealRunError;
use lock_workload::{LockSession, LockWorkload};
use schism::fault::active_faults::Topology;
use schism::host::Host;
use schism::host::sim_state::SimState;
use schism::kv::{Op, Response};
use schism::systems::client_protocol::ClientReply;
use schism::systems::{AttemptFuture, AttemptResult, Cluster, OperationAttempt, ProcessFuture};
use schism::trace::{HostId, Role};
use std::cell::Cell;
use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A boxed future that runs on the single client thread and need not be `Send`.
pub(crate) type LocalBoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// An operation that a client sends to a store.
pub(crate) struct StoreInvocation {
    /// The index of the client, unique across sites.
    pub client_index: u32,
    /// The host of the client.
    pub client_host: HostId,
    /// The client's preferred node.
    pub node: HostId,
    /// The operation to perform.
    pub op: Op,
    /// The timeout of the attempt.
    pub timeout: Duration,
    /// Whether the operation may have reached a node. Set before its first byte is written.
    pub is_sent: Cell<bool>,
}

/// The result of an operation that took effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StoreResponse {
    /// The value that the operation returned.
    pub outcome: Response,
    /// The node that responded.
    pub responder: HostId,
    /// The term that the node reported, or 0 if it reported none.
    pub term: u64,
}

/// The reason why an operation has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreError {
    /// The operation did not and will not take effect.
    Refused,
    /// The operation may have taken effect.
    Indeterminate,
}

/// The status that a node reports about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NodeStatus {
    /// The role of the node.
    pub role: Role,
    /// The term or epoch of the role, or 0 if the node reports none.
    pub term: u64,
    /// Whether the node knows all the others, so that the run can start.
    pub is_ready: bool,
}

/// A client for the protocol of a third-party store.
pub(crate) trait StoreClient {
    /// Sends one operation and waits for the response. The caller enforces the deadline by dropping the future.
    fn perform<'a>(&'a self, invocation: &'a StoreInvocation) -> LocalBoxFuture<'a, Result<StoreResponse, StoreError>>;

    /// Queries the status of a node, connecting from that node's own host.
    fn status<'a>(&'a self, node: HostId) -> LocalBoxFuture<'a, io::Result<NodeStatus>>;

    /// Opens a lock session with the given timeout from a client host to a node. Returns the session and its expiry
    /// time.
    fn open_session(
        &self,
        _from: HostId,
        _to: HostId,
        _timeout: Duration,
    ) -> LocalBoxFuture<'_, io::Result<(Box<dyn LockSession>, Instant)>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    /// Returns an error if the client itself has failed. The run then has no verdict.
    fn check_health(&self) -> Result<(), RealRunError> {
        Ok(())
    }

    /// Verifies at the end of a run that the client itself still works.
    fn finish(&self) -> LocalBoxFuture<'_, Result<(), RealRunError>> {
        Box::pin(async { Ok(()) })
    }
}

/// Starts the client for a protocol.
///
/// Only adapters use `directory` and `timeout_ms`. They keep their files in `directory`, and `timeout_ms` is the
/// timeout of each attempt.
pub(crate) async fn start_client(
    protocol: &ClientProtocol,
    topology: &Topology,
    networks: &Arc<NetworkNamespaces>,
    directory: &Path,
    timeout_ms: u64,
) -> Result<Rc<dyn StoreClient>, RealRunError> {
    Ok(match *protocol {
        ClientProtocol::Etcd { port, local_reads, .. } => {
            Rc::new(etcd::EtcdClient::new(networks.clone(), port, local_reads))
        }
        ClientProtocol::Redis { port, sentinel } => {
            Rc::new(redis_client::RedisClient::new(networks.clone(), port, sentinel, topology.node_count))
        }
        ClientProtocol::Adapter(ref config) => {
            Rc::new(adapter::AdapterClient::start(config, topology, networks, directory, timeout_ms).await?)
        }
    })
}

/// The client side of a cluster whose nodes are third-party processes.
pub(crate) struct ThirdPartyCluster {
    store: Rc<dyn StoreClient>,
    locks: Option<LockWorkload>,
}

impl ThirdPartyCluster {
    /// Creates the cluster. With a `lock_session`, clients contend for a lock instead of reading and writing keys.
    pub(crate) fn new(
        store: Rc<dyn StoreClient>,
        sim_state: &Arc<SimState>,
        lock_session: Option<Duration>,
    ) -> ThirdPartyCluster {
        let locks = lock_session.map(|session| LockWorkload::new(store.clone(), sim_state.clone(), session));
        ThirdPartyCluster { store, locks }
    }
}

impl Cluster for ThirdPartyCluster {
    fn node_process(&self, _host: Host) -> ProcessFuture {
        unreachable!("the nodes run as operating system processes")
    }

    fn attempt<'a>(&'a self, attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        Box::pin(async move {
            let OperationAttempt { client, node, command, client_id, timeout, .. } = attempt;
            let invocation = StoreInvocation {
                client_index: client_id,
                client_host: client.id(),
                node,
                op: command.op,
                timeout,
                is_sent: Cell::new(false),
            };
            let result = match &self.locks {
                Some(locks) => Box::pin(locks.perform(&invocation)),
                None => self.store.perform(&invocation),
            };
            let reply = match tokio::time::timeout(timeout, result).await {
                Ok(Ok(StoreResponse { outcome, responder, term })) => {
                    ClientReply::Ok { outcome, acknowledged_by: responder, term }
                }
                Ok(Err(StoreError::Indeterminate)) => ClientReply::Unknown,
                Ok(Err(StoreError::Refused)) => ClientReply::Refused { hint: None },
                Err(_) if invocation.is_sent.get() => ClientReply::Unknown,
                Err(_) => ClientReply::Refused { hint: None },
            };
            AttemptResult::from(reply)
        })
    }

    /// Third-party stores do not deduplicate requests, so a retry could execute twice.
    fn can_retry(&self, _operation: u32) -> bool {
        false
    }
}
