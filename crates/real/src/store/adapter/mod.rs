//! Stores whose client is an external program, the adapter. `docs/REAL.md` specifies the protocol.
//!
//! One adapter runs in the network namespace of every host: on client hosts it performs operations, on nodes it reports the
//! node's role. An adapter that fails ends the run with an error, so that the store is not blamed for it.

mod process;

use super::locks::{Answer, Lease, Wish};
use super::{Asking, Done, Local, Networks, Store, Trouble, View};
use crate::error::RealError;
use crate::nodes::last_lines;
use crate::subject::{AdapterConfig, Model};
use process::{Completion, Process, Status};
use schism::fault::fold::Topology;
use schism::host::address::address;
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

/// How long an adapter may take to answer `init` and `ping`.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// The built-in Python modules, as (name, source).
const MODULES: &[(&str, &str)] = embed!("adapters", ".py":
    "schism_adapter", "mongodb_adapter", "nats_adapter", "postgres_adapter", "rabbitmq_adapter", "zookeeper_adapter");

/// The adapters of all hosts.
pub(crate) struct Adapters {
    config: AdapterConfig,
    nodes: Vec<HostId>,
    /// Holds the built-in modules and each adapter's standard error.
    directory: PathBuf,
    processes: BTreeMap<HostId, Rc<Process>>,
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
struct NodeStatus {
    leader: bool,
    ready: bool,
    #[serde(default)]
    term: u64,
}

impl Adapters {
    /// Starts an adapter on every host and waits until each has answered `init`. Creates `directory`.
    pub(crate) async fn start(
        config: &AdapterConfig,
        topology: &Topology,
        networks: &Networks,
        directory: &Path,
        timeout_ms: u64,
    ) -> Result<Adapters, RealError> {
        let mut adapters = Adapters {
            config: config.clone(),
            nodes: topology.node_ids().collect(),
            directory: directory.to_owned(),
            processes: BTreeMap::new(),
            next_session: Cell::new(0),
        };
        let nodes: Vec<Ipv4Addr> = topology.node_ids().map(address).collect();
        let init = json!({ "f": "init", "nodes": nodes, "timeout_ms": timeout_ms, "settings": config.settings });
        let started = async {
            adapters.spawn(topology, networks).map_err(|error| format!("`{}`: {error}", config.command[0]))?;
            adapters.broadcast(init).await.map_err(|error| error.to_string())
        };
        let problem = started.await.err();
        problem
            .map_or(Ok(adapters), |problem| Err(RealError::AdapterStart { problem, install: config.install.clone() }))
    }

    fn spawn(&mut self, topology: &Topology, networks: &Networks) -> io::Result<()> {
        fs::create_dir_all(&self.directory)?;
        for (name, source) in MODULES {
            fs::write(self.directory.join(format!("{name}.py")), source)?;
        }
        let mut python_path = vec![self.directory.clone()];
        python_path.extend(std::env::var_os("PYTHONPATH").iter().flat_map(std::env::split_paths));
        let python_path = std::env::join_paths(python_path).map_err(io::Error::other)?;
        for host in topology.node_ids().chain(topology.client_hosts().map(|(_, host)| host)) {
            let mut command = Command::new(&self.config.command[0]);
            command.args(&self.config.command[1..]).env("PYTHONPATH", &python_path);
            command.current_dir(self.config.directory.as_ref().unwrap_or(&self.directory));
            command.stderr(File::create(self.log(host))?);
            self.processes.insert(host, Rc::new(networks.within(host, || Process::spawn(&mut command))??));
        }
        Ok(())
    }

    fn log(&self, host: HostId) -> PathBuf {
        self.directory.join(format!("{}.log", host.0))
    }

    /// Sends a request that every adapter must answer with `ok`.
    async fn broadcast(&self, request: Json) -> Result<(), RealError> {
        for process in self.processes.values() {
            let f = &request["f"];
            match timeout(RESPONSE_TIMEOUT, call(process, request.clone())).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => process.fail(format!("refused {f}: {error}")),
                Err(_) => process.fail(format!("did not answer {f} within {} s", RESPONSE_TIMEOUT.as_secs())),
            }
            self.check()?;
        }
        Ok(())
    }

    async fn ask(&self, asking: &Asking) -> Result<Done, Trouble> {
        let process = &self.processes[&asking.client];
        let mut request = request(self.config.model, asking.op);
        request["client"] = asking.by.into();
        request["node"] = json!(address(asking.node));
        request["timeout_ms"] = json!(asking.timeout.as_millis() as u64);
        asking.is_sent.set(true);
        let completion = process.call(request).await.ok_or(Trouble::Unknown)?;
        match completion.status {
            Status::Fail => Err(Trouble::Refused),
            Status::Info => Err(Trouble::Unknown),
            Status::Ok => self.done(process, asking, &completion).ok_or(Trouble::Unknown),
        }
    }

    /// Interprets an `ok`. If it is malformed, the adapter fails.
    fn done(&self, process: &Process, asking: &Asking, completion: &Completion) -> Option<Done> {
        let value = || field(process, completion, "value").ok();
        let outcome = match (self.config.model, asking.op) {
            (Model::Queue, op) if op.written().is_some() => Response::Done,
            (Model::Queue, _) | (_, Op::Get { .. }) => Response::Value(value()?),
            (_, Op::Put { .. } | Op::Delete { .. }) => Response::Done,
            (_, Op::Cas { expected, .. }) => match value()? {
                found if found == expected => Response::Swapped,
                found => Response::Mismatch { found },
            },
        };
        let acknowledged = Acknowledgement::deserialize(&completion.fields).ok().and_then(|ack| {
            let node = ack.node.unwrap_or(address(asking.node));
            Some(Done { outcome, by: *self.nodes.iter().find(|known| address(**known) == node)?, term: ack.term })
        });
        if acknowledged.is_none() {
            process.fail(format!("answered with an invalid `node` or `term`: {}", json!(completion.fields)));
        }
        acknowledged
    }
}

impl Store for Adapters {
    fn perform<'a>(&'a self, asking: &'a Asking) -> Local<'a, Result<Done, Trouble>> {
        Box::pin(self.ask(asking))
    }

    fn look<'a>(&'a self, node: HostId) -> Local<'a, io::Result<View>> {
        Box::pin(async move {
            let process = &self.processes[&node];
            let completion = call(process, json!({ "f": "status", "node": address(node) })).await?;
            let NodeStatus { leader, ready, term } = field(process, &completion, "value")?;
            Ok(View { role: if leader { Role::Primary } else { Role::Backup }, term, is_ready: ready })
        })
    }

    fn open(&self, from: HostId, to: HostId, length: Duration) -> Local<'_, io::Result<(Box<dyn Lease>, Instant)>> {
        Box::pin(async move {
            let id = self.next_session.replace(self.next_session.get() + 1);
            let session = Session { process: self.processes[&from].clone(), id };
            let open = json!({ "f": "open", "node": address(to), "session_ms": length.as_millis() as u64 });
            let (_, until) = session.call(open).await?;
            Ok((Box::new(session) as Box<dyn Lease>, until))
        })
    }

    fn check(&self) -> Result<(), RealError> {
        let failed = self.processes.iter().find_map(|(host, process)| Some((*host, process.failure()?.to_owned())));
        failed.map_or(Ok(()), |(host, problem)| {
            Err(RealError::Adapter { host: address(host), problem, stderr: last_lines(&self.log(host)) })
        })
    }

    /// Without this check, an adapter that hangs would look like a store that never recovers.
    fn finish(&self) -> Local<'_, Result<(), RealError>> {
        Box::pin(self.broadcast(json!({ "f": "ping" })))
    }
}

fn request(model: Model, op: Op) -> Json {
    let key = op.key().to_string();
    match (model, op, op.written()) {
        (Model::Queue, _, Some(value)) => json!({ "f": "enqueue", "value": value }),
        (Model::Queue, _, None) => json!({ "f": "dequeue" }),
        (_, Op::Get { .. }, _) => json!({ "f": "get", "key": key }),
        (_, Op::Put { value, .. }, _) => json!({ "f": "put", "key": key, "value": value }),
        (_, Op::Delete { .. }, _) => json!({ "f": "delete", "key": key }),
        (_, Op::Cas { expected, new, .. }, _) => json!({ "f": "cas", "key": key, "expected": expected, "value": new }),
    }
}

/// Sends a request for which anything but `ok` is an error.
async fn call(process: &Process, request: Json) -> io::Result<Completion> {
    let completion = process.call(request).await.ok_or(io::ErrorKind::BrokenPipe)?;
    match completion.status {
        Status::Ok => Ok(completion),
        Status::Fail | Status::Info => Err(io::Error::other(json!(completion.fields).to_string())),
    }
}

/// Reads a required field of a response. If it is missing or malformed, the adapter fails.
fn field<T: DeserializeOwned>(process: &Process, completion: &Completion, name: &str) -> io::Result<T> {
    completion.fields.get(name).and_then(|value| T::deserialize(value).ok()).ok_or_else(|| {
        process.fail(format!("answered `ok` without a valid `{name}`: {}", json!(completion.fields)));
        io::ErrorKind::InvalidData.into()
    })
}

/// The session of a contender for the lock.
struct Session {
    process: Rc<Process>,
    id: u64,
}

impl Session {
    /// Sends a request in this session, and also returns until when the session is valid.
    async fn call(&self, mut request: Json) -> io::Result<(Completion, Instant)> {
        request["session"] = self.id.into();
        // Counted from before the request, so that a slow adapter cannot extend a lease.
        let sent = Instant::now();
        let completion = call(&self.process, request).await?;
        let valid_ms: u32 = field(&self.process, &completion, "valid_ms")?;
        Ok((completion, sent + Duration::from_millis(valid_ms.into())))
    }
}

impl Lease for Session {
    fn ask(&mut self, wish: Wish) -> Local<'_, io::Result<Answer>> {
        Box::pin(async move {
            let (completion, until) = self.call(json!({ "f": wish })).await?;
            let is_granted = wish != Wish::Acquire || field(&self.process, &completion, "value")?;
            Ok(Answer { is_granted, until: Some(until) })
        })
    }
}

impl Drop for Session {
    /// Otherwise the client library would keep the session, and with it the lock, alive.
    fn drop(&mut self) {
        drop(self.process.send(json!({ "f": "close", "session": self.id })));
    }
}
