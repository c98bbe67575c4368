//! Clients for third-party stores. They run on simulated or real hosts, which [`ClientHosts`] abstracts.
//!
//! A [`StoreClient`] implements one protocol. The testbed's clients ([`schism_run::clients`]) follow their scripts and
//! record the history. A store client sends one operation at a time and reports what is known about its outcome.

pub mod adapter;
mod etcd;
mod grpc_connection;
mod http;
pub(crate) mod http_connection;
mod lock_workload;
mod nats;
mod redis_client;
mod request;

use crate::spec::{AdapterConfig, ClientProtocol, SystemSpec};
use adapter::AdapterPipes;
use lock_workload::LockContenders;
pub(crate) use lock_workload::SessionLockWorkload;
pub use lock_workload::{LockRequest, LockResponse, LockSession};
pub(crate) use redis_client::has_commands as has_redis_commands;
pub use request::StoreRequest;
use schism_checks::history::{Access, Call, Reply};
use schism_models::workloads::JsonWorkload;
use schism_scenario::HostSettings;
use schism_service::{CallRequest, CallResult, ClusterLayout, Program};
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::ip_address::host_address;
use schism_trace::kv::{Op, RequestId, Response, Value};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, KeyScope, Role};
use serde_json::Value as Json;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::error::Error;
use std::future::Future;
use std::io;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

/// A boxed future that runs on the single client thread and need not be `Send`.
pub type LocalBoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A connection to a node.
pub trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for T {}

/// The hosts on which store clients and commands run. In a simulation, the caller must be a task of the host concerned.
pub trait ClientHosts {
    /// Opens a TCP connection from one host to another, or to itself.
    fn connect(&self, from: HostId, to: HostId, port: u16) -> LocalBoxFuture<'_, io::Result<Box<dyn ByteStream>>>;

    /// Runs a task in the background.
    fn spawn(&self, task: LocalBoxFuture<'static, ()>);

    /// Starts an adapter on `host`.
    ///
    /// # Errors
    /// Returns an error if its process cannot be started.
    fn start_adapter(&self, host: HostId, config: &AdapterConfig) -> io::Result<AdapterPipes>;

    /// Runs a program on `node` as [`Program::run_once`] does.
    fn run_program<'a>(
        &'a self,
        node: HostId,
        program: &'a Program,
        timeout: Duration,
    ) -> LocalBoxFuture<'a, Result<(), Box<dyn Error>>>;

    /// Adds a line to the output of `node`, if the run keeps that.
    fn log(&self, _node: HostId, _line: &str) {}
}

/// An operation that a client sends to a store.
pub struct StoreInvocation<'a> {
    /// The index of the client, unique across sites.
    pub client_index: u32,
    /// The host of the client.
    pub client_host: HostId,
    /// The client's preferred node.
    pub node: HostId,
    /// The request to send.
    pub request: StoreRequest<'a>,
    /// The timeout of the attempt.
    pub timeout: Duration,
    /// Whether the operation may have reached a node. Set before its first byte is written.
    pub is_sent: Cell<bool>,
    /// The error that the store or the network gave, for the log of the run.
    pub error: Cell<Option<String>>,
    /// The request and its response as they were sent, if a user has described them.
    pub exchange: Cell<Option<String>>,
}

impl<'a> StoreInvocation<'a> {
    fn new(
        client_index: u32,
        client_host: HostId,
        node: HostId,
        request: StoreRequest<'a>,
        timeout: Duration,
    ) -> StoreInvocation<'a> {
        StoreInvocation {
            client_index,
            client_host,
            node,
            request,
            timeout,
            is_sent: Cell::new(false),
            error: Cell::new(None),
            exchange: Cell::new(None),
        }
    }

    /// Returns the operation for a client that has only the key-value model.
    fn op(&self) -> Op {
        match self.request {
            StoreRequest::KeyValue(op) => op,
            StoreRequest::Call(_) => unreachable!("the model of the protocol was validated"),
        }
    }

    /// Records the `cause` of `error`, and returns `error`.
    fn fail(&self, error: StoreError, cause: impl std::fmt::Display) -> StoreError {
        self.error.set(Some(single_line(cause)));
        error
    }
}

/// The result of an operation that took effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreResponse {
    /// The value that the operation returned.
    pub outcome: StoreOutcome,
    /// The node that responded.
    pub responder: HostId,
    /// The term that the node reported, or 0 if it reported none.
    pub term: u64,
}

/// The value that an operation returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreOutcome {
    /// The response of a key-value store.
    KeyValue(Response),
    /// The result of a [`StoreRequest::Call`], which its workload has yet to decode.
    Json(Json),
}

impl std::fmt::Display for StoreOutcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            StoreOutcome::KeyValue(response) => response.fmt(f),
            StoreOutcome::Json(result) => result.fmt(f),
        }
    }
}

/// The reason why an operation has no result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreError {
    /// The operation did not and will not take effect.
    Refused,
    /// The operation may have taken effect.
    Indeterminate,
    /// The node refused the operation and named another node.
    Redirected(HostId),
    /// No correct store gives this response.
    Invalid(String),
}

/// A failure of a client itself, which ends the run without a verdict on the store.
#[derive(Debug, thiserror::Error)]
pub enum ClientFailure {
    /// An adapter exited, hung or broke the protocol.
    #[error("the adapter on {host} {problem}; its standard error ends with:\n{stderr}")]
    Adapter {
        /// The adapter's host.
        host: Ipv4Addr,
        /// The problem, as a verb phrase.
        problem: String,
        /// The last lines of its standard error.
        stderr: String,
    },
    /// An adapter did not start, usually because its client library is missing.
    #[error("the adapter did not start: {0}")]
    AdapterStart(String),
    /// The requests in the system file do not fit the store.
    #[error("{0}; correct [protocol] in the system file")]
    Protocol(String),
}

/// The status that a node reports about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeStatus {
    /// The role of the node, if the protocol reports one.
    pub role: Option<Role>,
    /// The term or epoch of the role, or 0 if the node reports none.
    pub term: u64,
    /// The keys to which the role applies.
    pub scope: KeyScope,
    /// Whether the node knows all the others, so that faults can start.
    pub is_ready: bool,
}

impl NodeStatus {
    /// The status of a node that is ready and has no role.
    const READY: NodeStatus = NodeStatus {
        role: None,
        term: 0,
        scope: KeyScope::All,
        is_ready: true,
    };
}

fn leader_or_follower(is_leader: bool) -> Role {
    if is_leader { Role::Leader } else { Role::Follower }
}

/// A client for the protocol of a third-party store.
pub trait StoreClient {
    /// Prepares the client for use on `hosts`, replacing whatever an earlier call started there.
    fn start<'a>(&'a self, _hosts: &'a [HostId]) -> LocalBoxFuture<'a, Result<(), ClientFailure>> {
        Box::pin(async { Ok(()) })
    }

    /// Sends one operation and waits for the response. The caller enforces the deadline by dropping the future.
    fn perform<'a>(
        &'a self,
        invocation: &'a StoreInvocation<'_>,
    ) -> LocalBoxFuture<'a, Result<StoreResponse, StoreError>>;

    /// Returns `false` if the store is known to lack this kind of operation.
    fn supports(&self, _op: Op) -> bool {
        true
    }

    /// Explains why the store lacks this kind of operation, if it does although the user has not declared that.
    fn describe_undeclared_lack(&self, _op: Op) -> Option<String> {
        None
    }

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
    ///
    /// # Errors
    /// Returns the first failure.
    fn check_health(&self) -> Result<(), ClientFailure> {
        Ok(())
    }

    /// Explains why gets or puts never succeeded, if that is so. Only a client that cannot query roles needs this.
    fn describe_unserved(&self) -> Option<String> {
        None
    }

    /// Verifies that the client on `host` still responds. If it does not, it has failed.
    fn ping(&self, _host: HostId, _timeout: Duration) -> LocalBoxFuture<'_, Result<(), ClientFailure>> {
        Box::pin(async { Ok(()) })
    }
}

/// Returns the one of `nodes` that is the host of `url`.
pub(crate) fn find_node(
    nodes: impl IntoIterator<Item = HostId>,
    hosts: &HostSettings,
    url: &hyper::Uri,
) -> Option<HostId> {
    let wanted = url.host()?;
    nodes.into_iter().find(|node| {
        let names = [node.to_string(), hosts.hostname(*node), host_address(*node).to_string()];
        names.iter().any(|name| name.eq_ignore_ascii_case(wanted))
    })
}

/// Parses a value that a store has returned. Clients write only numbers in their shortest decimal form.
fn parse_written_value(bytes: &[u8]) -> Option<Value> {
    str::from_utf8(bytes)
        .ok()?
        .parse()
        .ok()
        .filter(|value: &Value| value.to_string().as_bytes() == bytes)
}

/// Returns the error for a response of `node` to `op` that holds something that no client writes.
fn invalid_value(node: HostId, op: impl std::fmt::Display, value: &[u8]) -> StoreError {
    StoreError::Invalid(format!(
        "{node} responded to `{op}` with `{:.200}`, which no client wrote",
        value.escape_ascii().to_string().replace("\\\"", "\"")
    ))
}

/// Returns the error for a response of `node` to `op` that is complete and violates the protocol.
fn malformed_response(node: HostId, op: impl std::fmt::Display, problem: impl std::fmt::Display) -> StoreError {
    let problem = single_line(problem);
    StoreError::Invalid(format!("the response of {node} to `{op}` is malformed: {problem:.200}"))
}

/// Replaces each run of whitespace with one space.
fn single_line(text: impl std::fmt::Display) -> String {
    text.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The clients of a store in one run.
pub struct StoreClients {
    /// The implementation of the protocol.
    pub store: Rc<dyn StoreClient>,
    /// The contenders, if clients compete for a lock instead of reading and writing keys.
    locks: Option<LockContenders>,
    /// The workload that decodes the results of calls, unless this is a key-value store.
    workload: Option<Box<dyn JsonWorkload>>,
    serving_nodes: Vec<HostId>,
    /// An operation of each kind that clients have replaced, by the name of the kind.
    replaced: RefCell<BTreeMap<&'static str, Op>>,
    /// The last request and response of each operation of the warm-up.
    pub warm_up_exchanges: RefCell<Vec<(RequestId, String)>>,
}

impl StoreClients {
    /// Creates the clients without starting or connecting them.
    pub fn new(spec: &SystemSpec, layout: &ClusterLayout, hosts: Rc<dyn ClientHosts>) -> StoreClients {
        let serving_nodes = spec.serving_nodes(layout);
        let store: Rc<dyn StoreClient> = match &spec.protocol {
            ClientProtocol::Http(http) => {
                Rc::new(http::HttpClient::new(hosts.clone(), http, &spec.definitions, layout))
            }
            ClientProtocol::Etcd(etcd) => Rc::new(etcd::EtcdClient::new(hosts.clone(), etcd.port, etcd.local_reads)),
            ClientProtocol::Redis(redis) => Rc::new(redis_client::RedisClient::new(
                hosts.clone(),
                redis.clone(),
                spec.model.map(|model| model.name),
                serving_nodes.len(),
            )),
            ClientProtocol::Nats(config) => Rc::new(nats::NatsClient::new(hosts.clone(), *config, serving_nodes.len())),
            ClientProtocol::Adapter(config) => Rc::new(adapter::AdapterClient::new(hosts.clone(), config, layout)),
        };

        let locks = spec
            .protocol
            .lock_session()
            .map(|session| LockContenders::new(store.clone(), hosts, session));
        StoreClients {
            store,
            locks,
            workload: spec.json_workload(),
            serving_nodes,
            replaced: RefCell::default(),
            warm_up_exchanges: RefCell::default(),
        }
    }

    /// Replaces an operation that a key-value store does not have.
    pub fn adapt_operation(&self, op: Op) -> Op {
        if self.workload.is_some() || self.store.supports(op) {
            return op;
        }

        self.replaced.borrow_mut().insert(op.kind(), op);
        let key = op.key();
        match op.written_value() {
            Some(value) => Op::Put { key, value },
            None => Op::Get { key },
        }
    }

    /// Returns the operations that the scenario has asked for and that the store turned out to lack, each with the reason.
    pub fn untested_features(&self) -> BTreeMap<String, String> {
        let mut untested = BTreeMap::new();
        for (kind, op) in self.replaced.borrow().iter() {
            if let Some(reason) = self.store.describe_undeclared_lack(*op) {
                untested.insert((*kind).to_owned(), reason);
            }
        }
        untested
    }

    /// Implements [`Service::call`](schism_service::Service::call).
    ///
    /// # Panics
    /// Panics if `request` names a node of another run.
    pub async fn call(&self, client: &Host, request: CallRequest<'_, Op>) -> CallResult<Response> {
        let result = self
            .send(client, request.with_op(&StoreRequest::KeyValue(*request.op)))
            .await;
        result.map(|outcome| match outcome {
            StoreOutcome::KeyValue(response) => response,
            StoreOutcome::Json(_) => unreachable!("only a call has a JSON result"),
        })
    }

    /// Implements [`Service::send_call`](schism_service::Service::send_call).
    ///
    /// # Panics
    /// Panics if `request` names a node of another run, or if the store is a key-value store.
    pub async fn send_call(&self, client: &Host, request: CallRequest<'_, Call>) -> CallResult<Reply> {
        let call = request.op;
        let workload = self.workload.as_deref().expect("only a workload makes calls");
        let result = self.send(client, request.with_op(&StoreRequest::Call(call))).await;

        let CallResult::OkFrom { ret, node, term } = result else {
            return result.map(|_| unreachable!("a client names the node that has responded"));
        };
        // A store may return anything for an update.
        let text = if call.access == Access::Update {
            Json::Null.to_string()
        } else {
            ret.to_string()
        };
        match workload.decode(call, &text) {
            Ok(ret) => CallResult::OkFrom { ret, node, term },
            Err(error) => CallResult::Invalid(format!(
                "{node} responded to `{}` with `{text:.200}`, which is not a possible result: {error:.200}",
                call.text
            )),
        }
    }

    async fn send(&self, client: &Host, request: CallRequest<'_, StoreRequest<'_>>) -> CallResult<StoreOutcome> {
        let sim_state = client.sim_state();
        let node = sim_state.host_by_name(request.node).expect("the node should exist");
        if !self.serving_nodes.contains(&node) {
            return CallResult::refused();
        }

        let invocation = StoreInvocation::new(request.client_id, client.id(), node, *request.op, request.timeout);
        let result = self.perform(client, &invocation).await;

        let is_warming_up = client.scenario_time() == ScenarioTime::ZERO;
        if is_warming_up {
            self.record_warm_up_exchange(request.request_id, &invocation, &result);
        }
        if let Some(text) = invocation.error.take() {
            sim_state.record_output(client.id(), Some(request.client_id), text);
        }

        let name = |node| sim_state.host_name(node).to_owned();
        match result {
            Ok(response) => CallResult::OkFrom {
                ret: response.outcome,
                node: name(response.responder),
                term: response.term,
            },
            Err(StoreError::Indeterminate) => CallResult::Unknown,
            Err(StoreError::Refused) => CallResult::refused(),
            Err(StoreError::Redirected(node)) => CallResult::Refused {
                leader_hint: Some(name(node)),
            },
            Err(StoreError::Invalid(message)) => CallResult::Invalid(message),
        }
    }

    /// Performs an operation until its timeout.
    async fn perform(&self, client: &Host, invocation: &StoreInvocation<'_>) -> Result<StoreResponse, StoreError> {
        let pending = match &self.locks {
            Some(locks) => Box::pin(locks.perform(client, invocation)),
            None => self.store.perform(invocation),
        };

        let result = tokio::time::timeout(invocation.timeout, pending).await;
        match result {
            Ok(result) => result,
            Err(_) if invocation.is_sent.get() => Err(StoreError::Indeterminate),
            Err(_) => Err(StoreError::Refused),
        }
    }

    fn record_warm_up_exchange(
        &self,
        request_id: RequestId,
        invocation: &StoreInvocation<'_>,
        result: &Result<StoreResponse, StoreError>,
    ) {
        let op = invocation.request;
        let exchange = invocation.exchange.take().unwrap_or_else(|| match result {
            Ok(response) => format!("{} returned {} for `{op}`", response.responder, response.outcome),
            Err(_) => format!("{} returned no result for `{op}`", invocation.node),
        });

        // A retry replaces the previous attempt.
        let mut exchanges = self.warm_up_exchanges.borrow_mut();
        exchanges.pop_if(|(previous, _)| *previous == request_id);
        exchanges.push((request_id, exchange));
    }
}
