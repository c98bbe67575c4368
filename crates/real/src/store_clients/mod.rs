//! Clients for third-party stores. They run on simulated or real hosts, which [`ClientHosts`] abstracts.
//!
//! A [`StoreClient`] implements one protocol. The testbed's clients ([`schism::clients`]) follow their scripts and
//! record the history. A store client sends one operation at a time and reports what is known about its outcome.

pub(crate) mod adapter;
mod etcd;
mod lock_workload;
mod redis_client;

use super::queue_checker::QueueChecker;
use super::third_party_store_spec::{AdapterConfig, ClientProtocol, DataModel};
use crate::error::RealRunError;
use adapter::AdapterPipes;
use lock_workload::{LockChecker, LockSession, LockWorkload};
use schism::host::Host;
use schism::kv::{Op, Response};
use schism::run::ModelChecker;
use schism::scenario::Scenario;
use schism::systems::client_protocol::ClientReply;
use schism::systems::{AttemptFuture, AttemptResult, Cluster, OperationAttempt, ProcessFuture};
use schism::trace::{HostId, Role};
use std::cell::Cell;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

/// A boxed future that runs on the single client thread and need not be `Send`.
pub(crate) type LocalBoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A connection to a node.
pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for T {}

/// The hosts on which store clients run. In a simulation, the caller must be a task of the host concerned.
pub(crate) trait ClientHosts {
    /// Opens a TCP connection from one host to another, or to itself.
    fn connect(&self, from: HostId, to: HostId, port: u16) -> LocalBoxFuture<'_, io::Result<Box<dyn ByteStream>>>;

    /// Runs a task in the background.
    fn spawn(&self, task: LocalBoxFuture<'static, ()>);

    /// Starts an adapter on `host`.
    fn start_adapter(&self, host: HostId, config: &AdapterConfig) -> io::Result<AdapterPipes>;
}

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
    /// Whether the node knows all the others, so that faults can start.
    pub is_ready: bool,
}

/// A client for the protocol of a third-party store.
pub(crate) trait StoreClient {
    /// Prepares the client for use on `hosts`, replacing whatever an earlier call started there.
    fn start<'a>(&'a self, _hosts: &'a [HostId]) -> LocalBoxFuture<'a, Result<(), RealRunError>> {
        Box::pin(async { Ok(()) })
    }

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

    /// Verifies that the client on `host` still responds. If it does not, it has failed.
    fn ping(&self, _host: HostId, _timeout: Duration) -> LocalBoxFuture<'_, Result<(), RealRunError>> {
        Box::pin(async { Ok(()) })
    }
}

/// Creates the client for a protocol.
pub(crate) fn create_client(
    protocol: &ClientProtocol,
    scenario: &Scenario,
    hosts: Rc<dyn ClientHosts>,
) -> Rc<dyn StoreClient> {
    match *protocol {
        ClientProtocol::Etcd { port, local_reads, .. } => Rc::new(etcd::EtcdClient::new(hosts, port, local_reads)),
        ClientProtocol::Redis { port, sentinel } => {
            Rc::new(redis_client::RedisClient::new(hosts, port, sentinel, scenario.topology().node_count))
        }
        ClientProtocol::Adapter(ref config) => Rc::new(adapter::AdapterClient::new(hosts, config, scenario)),
    }
}

/// Returns the checker for a queue or a lock, or `None` for a key-value store.
pub(crate) fn checker_for(protocol: &ClientProtocol) -> Option<Arc<dyn ModelChecker>> {
    match protocol {
        ClientProtocol::Adapter(config) if config.model == DataModel::Queue => Some(Arc::new(QueueChecker)),
        _ if protocol.lock_session().is_some() => Some(Arc::new(LockChecker)),
        _ => None,
    }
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
        hosts: Rc<dyn ClientHosts>,
        lock_session: Option<Duration>,
    ) -> ThirdPartyCluster {
        let locks = lock_session.map(|session| LockWorkload::new(store.clone(), hosts, session));
        ThirdPartyCluster { store, locks }
    }
}

impl Cluster for ThirdPartyCluster {
    fn node_process(&self, _host: Host) -> ProcessFuture {
        unreachable!("this is only the client side of the cluster")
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
                Some(locks) => Box::pin(locks.perform(client, &invocation)),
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
