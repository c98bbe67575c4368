//! A store client that delegates to an external program, called an adapter. `docs/reference/system-files.md` specifies
//! the protocol.
//!
//! One adapter runs on every host. On a client host it performs operations, and on a node it
//! reports the node's role. If an adapter fails, the run ends with an error, so that the failure is not attributed to
//! the store.

mod process;

pub use process::AdapterPipes;

use super::lock_workload::{LockRequest, LockResponse, LockSession};
use super::{
    ClientFailure, ClientHosts, LocalBoxFuture, NodeStatus, StoreClient, StoreError, StoreInvocation, StoreOutcome,
    StoreRequest, StoreResponse, invalid_value, leader_or_follower,
};
use crate::spec::AdapterConfig;
use process::{AdapterProcess, AdapterResponse, CompletionStatus};
use schism_checks::history::Access;
use schism_linux::last_lines;
use schism_service::ClusterLayout;
use schism_sim::network::ip_address::host_address;
use schism_trace::kv::{Op, Response};
use schism_trace::time::DurationExt;
use schism_trace::{HostId, KeyScope};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The time that an adapter may take to respond to `init` and, on the wall clock, to `ping`, unless an attempt may take
/// longer.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the `PYTHONPATH` of an adapter: the directory of the built-in modules, followed by the user's path.
pub fn python_path(modules: &Path) -> String {
    match std::env::var("PYTHONPATH") {
        Ok(inherited) if !inherited.is_empty() => format!("{}:{inherited}", modules.display()),
        _ => modules.display().to_string(),
    }
}

/// A store client that manages the adapter processes of all hosts.
pub(crate) struct AdapterClient {
    hosts: Rc<dyn ClientHosts>,
    config: AdapterConfig,
    nodes: Vec<HostId>,
    /// The timeout of each attempt.
    attempt_timeout: Duration,
    processes: RefCell<BTreeMap<HostId, Rc<AdapterProcess>>>,
    next_session: Cell<u64>,
    /// The operations that the adapter has, if it has listed them.
    operations: RefCell<Option<Vec<String>>>,
}

/// The reason why an adapter did not start.
#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error("`{program}`: {error}")]
    Spawn { program: String, error: io::Error },
    #[error(transparent)]
    Init(#[from] ClientFailure),
}

/// The fields of a response to an operation, other than its value.
#[derive(Deserialize)]
struct Acknowledgement {
    node: Option<Ipv4Addr>,
    #[serde(default)]
    term: u64,
}

/// The value of a response to `status`. An adapter may omit any field, or the whole value.
#[derive(Default, Deserialize)]
struct StatusResponse {
    leader: Option<bool>,
    ready: Option<bool>,
    shard: Option<u16>,
    #[serde(default)]
    term: u64,
}

impl AdapterClient {
    /// Creates a client without starting any adapter.
    pub(crate) fn new(hosts: Rc<dyn ClientHosts>, config: &AdapterConfig, layout: &ClusterLayout) -> AdapterClient {
        AdapterClient {
            hosts,
            config: config.clone(),
            nodes: layout.nodes(),
            attempt_timeout: layout.attempt_timeout,
            processes: RefCell::default(),
            next_session: Cell::new(0),
            operations: RefCell::default(),
        }
    }

    fn process(&self, host: HostId) -> Rc<AdapterProcess> {
        self.processes.borrow()[&host].clone()
    }

    /// Starts an adapter on each of `hosts`, and waits until all have responded to `init`.
    async fn start_processes(&self, hosts: &[HostId]) -> Result<(), StartError> {
        for host in hosts {
            let pipes = self.hosts.start_adapter(*host, &self.config);
            let pipes = pipes.map_err(|error| StartError::Spawn {
                program: self.config.command[0].clone(),
                error,
            })?;
            let process = AdapterProcess::new(pipes, |task| self.hosts.spawn(task));
            self.processes.borrow_mut().insert(*host, Rc::new(process));
        }

        let nodes: Vec<Ipv4Addr> = self.nodes.iter().copied().map(host_address).collect();
        let timeout_ms = self.attempt_timeout.whole_millis();
        let init = json!({ "f": "init", "nodes": nodes, "timeout_ms": timeout_ms, "settings": self.config.settings });
        for host in hosts {
            self.require_ok(*host, init.clone(), RESPONSE_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Sends a request to the adapter on `host`, which has failed unless it responds `ok` within `limit`.
    async fn require_ok(&self, host: HostId, request: Json, limit: Duration) -> Result<(), ClientFailure> {
        let process = self.process(host);
        let f = request["f"].clone();
        let limit = limit.max(self.attempt_timeout);

        match timeout(limit, call(&process, request)).await {
            Ok(Ok(response)) if f == "init" && response.fields.contains_key("operations") => {
                self.operations
                    .replace(required_field(&process, &response, "operations").ok());
            }
            Ok(Ok(_)) => {}
            Ok(Err(error)) => process.fail(format!("refused {f}: {error}")),
            Err(_) => process.fail(format!("did not respond to {f} within {} s", limit.as_secs_f64())),
        }
        self.check_health()
    }

    async fn execute(&self, invocation: &StoreInvocation<'_>) -> Result<StoreResponse, StoreError> {
        let process = &self.process(invocation.client_host);
        // Without a warm-up, a client can choose its first operation before any adapter has listed its own.
        if matches!(invocation.request, StoreRequest::KeyValue(op) if !self.supports(op)) {
            return Err(invocation.fail(StoreError::Refused, "the adapter does not have this operation"));
        }

        let mut request = build_request(invocation.request);
        request["client"] = invocation.client_index.into();
        request["node"] = json!(host_address(invocation.node));
        request["timeout_ms"] = json!(invocation.timeout.whole_millis());
        let sent = request.to_string();

        invocation.is_sent.set(true);
        let completion = process.call(request).await.ok_or(StoreError::Indeterminate)?;
        let returned = format!(
            "{} {:.200}",
            json!(completion.status),
            json!(completion.fields).to_string()
        );
        invocation
            .exchange
            .set(Some(format!("the adapter got {sent} and returned {returned}")));

        let cause = completion
            .fields
            .get("error")
            .and_then(|error| error.as_str())
            .unwrap_or("no details");
        match completion.status {
            CompletionStatus::Fail => Err(invocation.fail(StoreError::Refused, cause)),
            CompletionStatus::Info => Err(invocation.fail(StoreError::Indeterminate, cause)),
            CompletionStatus::Ok => {
                self.check_value(invocation, &completion)?;
                self.parse_response(process, invocation, &completion)
                    .ok_or(StoreError::Indeterminate)
            }
        }
    }

    /// Fails if the operation of a key-value store returns a value, and the response has one that no client writes.
    fn check_value(&self, invocation: &StoreInvocation<'_>, completion: &AdapterResponse) -> Result<(), StoreError> {
        let value = completion.fields.get("value").unwrap_or(&Json::Null);
        if value.is_null() || value.is_u64() {
            return Ok(());
        }

        let StoreRequest::KeyValue(op @ (Op::Get { .. } | Op::Cas { .. })) = invocation.request else {
            return Ok(());
        };
        let text = value.to_string().replace('"', "");
        Err(invalid_value(invocation.node, op, text.as_bytes()))
    }

    /// Parses an `ok` response. Marks the adapter as failed if the response is malformed.
    fn parse_response(
        &self,
        process: &AdapterProcess,
        invocation: &StoreInvocation<'_>,
        completion: &AdapterResponse,
    ) -> Option<StoreResponse> {
        let outcome = match invocation.request {
            StoreRequest::KeyValue(op) => StoreOutcome::KeyValue(parse_key_value_result(op, process, completion)?),
            StoreRequest::Call(call) if call.access == Access::Update => StoreOutcome::Json(Json::Null),
            StoreRequest::Call(_) => StoreOutcome::Json(required_field(process, completion, "value").ok()?),
        };

        let Some((responder, term)) = self.parse_acknowledgement(invocation, completion) else {
            process.fail(format!(
                "responded with an invalid `node` or `term`: {}",
                json!(completion.fields)
            ));
            return None;
        };
        Some(StoreResponse {
            outcome,
            responder,
            term,
        })
    }

    /// Returns the node that has responded and its term. The default is the node to which the request was sent.
    fn parse_acknowledgement(
        &self,
        invocation: &StoreInvocation<'_>,
        completion: &AdapterResponse,
    ) -> Option<(HostId, u64)> {
        let Acknowledgement { node, term } = Acknowledgement::deserialize(&completion.fields).ok()?;
        let address = node.unwrap_or(host_address(invocation.node));
        let responder = self.nodes.iter().find(|known| host_address(**known) == address)?;
        Some((*responder, term))
    }
}

impl StoreClient for AdapterClient {
    fn start<'a>(&'a self, hosts: &'a [HostId]) -> LocalBoxFuture<'a, Result<(), ClientFailure>> {
        let to_error = |error: StartError| {
            ClientFailure::AdapterStart(match &self.config.install {
                Some(install) => format!("{error}\nInstall its dependencies with: {install}"),
                None => error.to_string(),
            })
        };
        Box::pin(async move { self.start_processes(hosts).await.map_err(to_error) })
    }

    fn perform<'a>(
        &'a self,
        invocation: &'a StoreInvocation<'_>,
    ) -> LocalBoxFuture<'a, Result<StoreResponse, StoreError>> {
        Box::pin(self.execute(invocation))
    }

    fn supports(&self, op: Op) -> bool {
        let name = match op {
            Op::Delete { .. } => "delete",
            Op::Cas { .. } => "cas",
            Op::Get { .. } | Op::Put { .. } => return true,
        };
        self.operations
            .borrow()
            .as_ref()
            .is_none_or(|operations| operations.iter().any(|known| known == name))
    }

    fn status<'a>(&'a self, node: HostId) -> LocalBoxFuture<'a, io::Result<NodeStatus>> {
        Box::pin(async move {
            let process = &self.process(node);
            let completion = call(process, json!({ "f": "status", "node": host_address(node) })).await?;
            let has_value = completion.fields.get("value").is_some_and(|value| !value.is_null());
            let status = if has_value {
                required_field(process, &completion, "value")?
            } else {
                StatusResponse::default()
            };

            Ok(NodeStatus {
                role: status.leader.map(leader_or_follower),
                term: status.term,
                scope: status.shard.map_or(KeyScope::All, KeyScope::Shard),
                is_ready: status.ready.unwrap_or(true),
            })
        })
    }

    fn open_session(
        &self,
        from: HostId,
        to: HostId,
        session_timeout: Duration,
    ) -> LocalBoxFuture<'_, io::Result<(Box<dyn LockSession>, Instant)>> {
        Box::pin(async move {
            let id = self.next_session.get();
            self.next_session.set(id + 1);
            let session = AdapterSession {
                process: self.process(from),
                id,
            };

            let open = json!({ "f": "open", "node": host_address(to), "session_ms": session_timeout.whole_millis() });
            let (_, until) = session.call(open).await?;
            Ok((Box::new(session) as Box<dyn LockSession>, until))
        })
    }

    fn check_health(&self) -> Result<(), ClientFailure> {
        for (host, process) in self.processes.borrow().iter() {
            if let Some(problem) = process.failure() {
                let stderr = last_lines(&(process.read_stderr)());
                return Err(ClientFailure::Adapter {
                    host: host_address(*host),
                    problem: problem.to_owned(),
                    stderr,
                });
            }
        }
        Ok(())
    }

    fn ping(&self, host: HostId, timeout: Duration) -> LocalBoxFuture<'_, Result<(), ClientFailure>> {
        Box::pin(self.require_ok(host, json!({ "f": "ping" }), timeout))
    }
}

/// Parses the `ok` response to `op`. Marks the adapter as failed if the response lacks its value.
fn parse_key_value_result(op: Op, process: &AdapterProcess, completion: &AdapterResponse) -> Option<Response> {
    let value = || required_field(process, completion, "value").ok();
    Some(match op {
        Op::Get { .. } => Response::Value(value()?),
        Op::Put { .. } | Op::Delete { .. } => Response::Done,
        // The adapter returns the value that the compare-and-set found.
        Op::Cas { expected, .. } => match value()? {
            found if found == expected => Response::Swapped,
            found => Response::Mismatch { found },
        },
    })
}

fn build_request(request: StoreRequest<'_>) -> Json {
    let op = match request {
        StoreRequest::KeyValue(op) => op,
        StoreRequest::Call(call) => {
            return match call.argument_json() {
                Some(value) => json!({ "f": call.kind, "value": value }),
                None => json!({ "f": call.kind }),
            };
        }
    };

    let key = op.key().to_string();
    match op {
        Op::Get { .. } => json!({ "f": "get", "key": key }),
        Op::Put { value, .. } => json!({ "f": "put", "key": key, "value": value }),
        Op::Delete { .. } => json!({ "f": "delete", "key": key }),
        Op::Cas { expected, new, .. } => json!({ "f": "cas", "key": key, "expected": expected, "value": new }),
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
    if let Some(Ok(value)) = completion.fields.get(name).map(T::deserialize) {
        return Ok(value);
    }

    process.fail(format!(
        "responded `ok` without a valid `{name}`: {}",
        json!(completion.fields)
    ));
    Err(io::ErrorKind::InvalidData.into())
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
            let is_granted = match request {
                LockRequest::Acquire => required_field(&self.process, &completion, "value")?,
                LockRequest::Renew | LockRequest::Release => true,
            };
            Ok(LockResponse {
                is_granted,
                valid_until: Some(until),
            })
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
