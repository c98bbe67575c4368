//! A store client that delegates to an external program, called an adapter. `docs/guides/real-processes.md` specifies
//! the protocol.
//!
//! One adapter runs in the network namespace of every host. On a client host it performs operations, and on a node it
//! reports the node's role. If an adapter fails, the run ends with an error, so that the failure is not attributed to
//! the store.

mod process;

use super::lock_workload::{LockRequest, LockResponse, LockSession};
use super::{LocalBoxFuture, NetworkNamespaces, NodeStatus, StoreClient, StoreError, StoreInvocation, StoreResponse};
use crate::error::RealRunError;
use crate::node_processes::last_lines;
use crate::third_party_store_spec::{AdapterConfig, DataModel};
use process::{AdapterProcess, AdapterResponse, CompletionStatus};
use schism::fault::active_faults::Topology;
use schism::host::ip_address::host_address;
use schism::kv::{Op, Response};
use schism::trace::{HostId, Role};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The time that an adapter may take to respond to `init` and `ping`.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// The built-in Python modules, as (name, source).
const PYTHON_MODULES: &[(&str, &str)] = embed!("adapters", ".py":
    "schism_adapter", "mongodb_adapter", "nats_adapter", "postgres_adapter", "rabbitmq_adapter", "zookeeper_adapter");

/// A store client that manages the adapter processes of all hosts.
pub(crate) struct AdapterClient {
    config: AdapterConfig,
    nodes: Vec<HostId>,
    /// The directory for the built-in modules and each adapter's standard error.
    directory: PathBuf,
    processes: BTreeMap<HostId, Rc<AdapterProcess>>,
    next_session: Cell<u64>,
}

/// The fields of a response to an operation, other than its value.
#[derive(Deserialize)]
struct Acknowledgement {
    node: Option<Ipv4Addr>,
    #[serde(default)]
    term: u64,
}

/// The value of a response to `status`.
#[derive(Deserialize)]
struct StatusResponse {
    leader: bool,
    ready: bool,
    #[serde(default)]
    term: u64,
}

impl AdapterClient {
    /// Creates `directory`, starts an adapter on every host and waits until each has responded to `init`.
    pub(crate) async fn start(
        config: &AdapterConfig,
        topology: &Topology,
        networks: &NetworkNamespaces,
        directory: &Path,
        timeout_ms: u64,
    ) -> Result<AdapterClient, RealRunError> {
        let mut adapters = AdapterClient {
            config: config.clone(),
            nodes: topology.node_ids().collect(),
            directory: directory.to_owned(),
            processes: BTreeMap::new(),
            next_session: Cell::new(0),
        };
        let nodes: Vec<Ipv4Addr> = topology.node_ids().map(host_address).collect();
        let init = json!({ "f": "init", "nodes": nodes, "timeout_ms": timeout_ms, "settings": config.settings });
        let started = async {
            adapters.spawn(topology, networks).map_err(|error| format!("`{}`: {error}", config.command[0]))?;
            adapters.broadcast(init).await.map_err(|error| error.to_string())
        };
        let problem = started.await.err();
        problem.map_or(Ok(adapters), |problem| {
            Err(RealRunError::AdapterStart { problem, install: config.install.clone() })
        })
    }

    fn spawn(&mut self, topology: &Topology, networks: &NetworkNamespaces) -> io::Result<()> {
        fs::create_dir_all(&self.directory)?;
        for (name, source) in PYTHON_MODULES {
            fs::write(self.directory.join(format!("{name}.py")), source)?;
        }
        let mut python_path = vec![self.directory.clone()];
        python_path.extend(std::env::var_os("PYTHONPATH").iter().flat_map(std::env::split_paths));
        let python_path = std::env::join_paths(python_path).map_err(io::Error::other)?;
        for host in topology.node_ids().chain(topology.client_hosts().map(|(_, host)| host)) {
            let mut command = Command::new(&self.config.command[0]);
            command.args(&self.config.command[1..]).env("PYTHONPATH", &python_path);
            command.current_dir(self.config.directory.as_ref().unwrap_or(&self.directory));
            command.stderr(File::create(self.log_path(host))?);
            self.processes
                .insert(host, Rc::new(networks.run_in_namespace(host, || AdapterProcess::spawn(&mut command))??));
        }
        Ok(())
    }

    fn log_path(&self, host: HostId) -> PathBuf {
        self.directory.join(format!("{}.log", host.0))
    }

    /// Sends a request to every adapter and requires an `ok` response.
    async fn broadcast(&self, request: Json) -> Result<(), RealRunError> {
        for process in self.processes.values() {
            let f = &request["f"];
            match timeout(RESPONSE_TIMEOUT, call(process, request.clone())).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => process.fail(format!("refused {f}: {error}")),
                Err(_) => process.fail(format!("did not respond to {f} within {} s", RESPONSE_TIMEOUT.as_secs())),
            }
            self.check_health()?;
        }
        Ok(())
    }

    async fn execute(&self, invocation: &StoreInvocation) -> Result<StoreResponse, StoreError> {
        let process = &self.processes[&invocation.client_host];
        let mut request = build_request(self.config.model, invocation.op);
        request["client"] = invocation.client_index.into();
        request["node"] = json!(host_address(invocation.node));
        request["timeout_ms"] = json!(invocation.timeout.as_millis() as u64);
        invocation.is_sent.set(true);
        let completion = process.call(request).await.ok_or(StoreError::Indeterminate)?;
        match completion.status {
            CompletionStatus::Fail => Err(StoreError::Refused),
            CompletionStatus::Info => Err(StoreError::Indeterminate),
            CompletionStatus::Ok => {
                self.parse_response(process, invocation, &completion).ok_or(StoreError::Indeterminate)
            }
        }
    }

    /// Parses an `ok` response. Marks the adapter as failed if the response is malformed.
    fn parse_response(
        &self,
        process: &AdapterProcess,
        invocation: &StoreInvocation,
        completion: &AdapterResponse,
    ) -> Option<StoreResponse> {
        let value = || required_field(process, completion, "value").ok();
        let outcome = match (self.config.model, invocation.op) {
            (DataModel::Queue, op) if op.written_value().is_some() => Response::Done,
            (DataModel::Queue, _) | (_, Op::Get { .. }) => Response::Value(value()?),
            (_, Op::Put { .. } | Op::Delete { .. }) => Response::Done,
            (_, Op::Cas { expected, .. }) => match value()? {
                found if found == expected => Response::Swapped,
                found => Response::Mismatch { found },
            },
        };
        let acknowledged = Acknowledgement::deserialize(&completion.fields).ok().and_then(|ack| {
            let node = ack.node.unwrap_or(host_address(invocation.node));
            Some(StoreResponse {
                outcome,
                responder: *self.nodes.iter().find(|known| host_address(**known) == node)?,
                term: ack.term,
            })
        });
        if acknowledged.is_none() {
            process.fail(format!("responded with an invalid `node` or `term`: {}", json!(completion.fields)));
        }
        acknowledged
    }
}

impl StoreClient for AdapterClient {
    fn perform<'a>(&'a self, invocation: &'a StoreInvocation) -> LocalBoxFuture<'a, Result<StoreResponse, StoreError>> {
        Box::pin(self.execute(invocation))
    }

    fn status<'a>(&'a self, node: HostId) -> LocalBoxFuture<'a, io::Result<NodeStatus>> {
        Box::pin(async move {
            let process = &self.processes[&node];
            let completion = call(process, json!({ "f": "status", "node": host_address(node) })).await?;
            let StatusResponse { leader, ready, term } = required_field(process, &completion, "value")?;
            Ok(NodeStatus { role: if leader { Role::Leader } else { Role::Follower }, term, is_ready: ready })
        })
    }

    fn open_session(
        &self,
        from: HostId,
        to: HostId,
        session_timeout: Duration,
    ) -> LocalBoxFuture<'_, io::Result<(Box<dyn LockSession>, Instant)>> {
        Box::pin(async move {
            let id = self.next_session.replace(self.next_session.get() + 1);
            let session = AdapterSession { process: self.processes[&from].clone(), id };
            let open =
                json!({ "f": "open", "node": host_address(to), "session_ms": session_timeout.as_millis() as u64 });
            let (_, until) = session.call(open).await?;
            Ok((Box::new(session) as Box<dyn LockSession>, until))
        })
    }

    fn check_health(&self) -> Result<(), RealRunError> {
        let failed = self.processes.iter().find_map(|(host, process)| Some((*host, process.failure()?.to_owned())));
        failed.map_or(Ok(()), |(host, problem)| {
            Err(RealRunError::Adapter { host: host_address(host), problem, stderr: last_lines(&self.log_path(host)) })
        })
    }

    /// Pings every adapter. Without this check, an adapter that hangs would look like a store that never recovers.
    fn finish(&self) -> LocalBoxFuture<'_, Result<(), RealRunError>> {
        Box::pin(self.broadcast(json!({ "f": "ping" })))
    }
}

fn build_request(model: DataModel, op: Op) -> Json {
    let key = op.key().to_string();
    match (model, op, op.written_value()) {
        (DataModel::Queue, _, Some(value)) => json!({ "f": "enqueue", "value": value }),
        (DataModel::Queue, _, None) => json!({ "f": "dequeue" }),
        (_, Op::Get { .. }, _) => json!({ "f": "get", "key": key }),
        (_, Op::Put { value, .. }, _) => json!({ "f": "put", "key": key, "value": value }),
        (_, Op::Delete { .. }, _) => json!({ "f": "delete", "key": key }),
        (_, Op::Cas { expected, new, .. }, _) => json!({ "f": "cas", "key": key, "expected": expected, "value": new }),
    }
}

/// Sends a request and returns an error unless the response is `ok`.
async fn call(process: &AdapterProcess, request: Json) -> io::Result<AdapterResponse> {
    let completion = process.call(request).await.ok_or(io::ErrorKind::BrokenPipe)?;
    match completion.status {
        CompletionStatus::Ok => Ok(completion),
        CompletionStatus::Fail | CompletionStatus::Info => Err(io::Error::other(json!(completion.fields).to_string())),
    }
}

/// Reads a required field of a response. Marks the adapter as failed if the field is missing or malformed.
fn required_field<T: DeserializeOwned>(
    process: &AdapterProcess,
    completion: &AdapterResponse,
    name: &str,
) -> io::Result<T> {
    completion.fields.get(name).and_then(|value| T::deserialize(value).ok()).ok_or_else(|| {
        process.fail(format!("responded `ok` without a valid `{name}`: {}", json!(completion.fields)));
        io::ErrorKind::InvalidData.into()
    })
}

/// The session of a contender for the lock.
struct AdapterSession {
    process: Rc<AdapterProcess>,
    id: u64,
}

impl AdapterSession {
    /// Sends a request in this session. Returns the response and the session's expiry time.
    async fn call(&self, mut request: Json) -> io::Result<(AdapterResponse, Instant)> {
        request["session"] = self.id.into();
        // Count the session's lifetime from just before the request is sent, so that a slow adapter cannot extend a
        // lease.
        let sent = Instant::now();
        let completion = call(&self.process, request).await?;
        let valid_ms: u32 = required_field(&self.process, &completion, "valid_ms")?;
        Ok((completion, sent + Duration::from_millis(valid_ms.into())))
    }
}

impl LockSession for AdapterSession {
    fn request(&mut self, request: LockRequest) -> LocalBoxFuture<'_, io::Result<LockResponse>> {
        Box::pin(async move {
            let (completion, until) = self.call(json!({ "f": request })).await?;
            let is_granted = request != LockRequest::Acquire || required_field(&self.process, &completion, "value")?;
            Ok(LockResponse { is_granted, valid_until: Some(until) })
        })
    }
}

impl Drop for AdapterSession {
    /// Closes the session. Otherwise, the client library would keep renewing the session, and the lock would never be
    /// released.
    fn drop(&mut self) {
        drop(self.process.send(json!({ "f": "close", "session": self.id })));
    }
}
