//! The contents of a system file.

use crate::clients::SessionLockWorkload;
use crate::http_spec::{HttpSpec, RequestParts, ResponseCondition};
use schism_checks::workload::Workload;
use schism_models::models::KeyValue;
use schism_models::workloads::{JsonWorkload, NamedWorkload};
use schism_run::systems::{
    ExecutorRequirement, Observability, PromisedAvailability, RoleNames, SystemCapabilities, SystemProperties,
};
use schism_scenario::{FaultAssumptions, KnownFailure, SystemExpectation};
use schism_service::{ClusterLayout, Consistency, NodeSelection, PlaceholderDefinitions, Program};
use schism_sim::host::operator_commands::ADD_MEMBER;
use schism_trace::HostId;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

/// A validated system file. `docs/reference/system-files.md` describes its fields.
#[derive(Debug, Clone)]
pub struct SystemSpec {
    /// The name used in outcomes of runs on the wall clock.
    pub name: String,
    /// A one-line description, which may be empty.
    pub title: String,
    /// The absolute path of the file, unless it is embedded.
    pub path: Option<PathBuf>,
    /// The client protocol.
    pub protocol: ClientProtocol,
    /// The model, unless it is the key-value store or a lock with sessions.
    pub(crate) model: Option<&'static NamedWorkload>,
    /// The time in which the replicas converge, if the system promises only eventual consistency.
    pub(crate) convergence: Option<Duration>,
    /// The command that prints the version. If it is empty, the first program is run with `--version`.
    pub version_command: Vec<String>,
    /// Whether the system is a single server, which requires a scenario with one node.
    pub single_node: bool,
    /// The terms by which reports call the roles.
    pub role_names: RoleNames,
    /// The expected results by scenario name.
    pub expect: BTreeMap<String, SystemExpectation>,
    /// Whether the system keeps serving when a minority of its nodes is lost.
    pub(crate) failover: bool,
    /// Whether the scenario begins only once the cluster is ready.
    pub(crate) warm_up: bool,
    /// The files next to the system file that its commands name.
    pub(crate) inputs: Vec<PathBuf>,
    pub(crate) election_timeout: Option<Duration>,
    /// The conditions under which the store keeps its promises.
    pub assumptions: FaultAssumptions,
    pub(crate) known_failures: Vec<KnownFailure>,
    pub(crate) install: Option<String>,
    /// The lists and parameters.
    pub definitions: PlaceholderDefinitions,
    pub(crate) programs: Vec<Program>,
    /// The nodes to which clients send requests.
    pub(crate) serving_nodes: NodeSelection,
    pub(crate) setup: Vec<CommandSpec>,
    pub(crate) commands: BTreeMap<String, CommandSpec>,
}

/// A step of the set-up or an operator's command: either a program, or an HTTP request from a node.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct CommandSpec {
    command: Vec<String>,
    env: BTreeMap<String, String>,
    url: Option<String>,
    method: Option<String>,
    body: String,
    headers: BTreeMap<String, String>,
    /// The responses that mean success. The default is a status of 200 to 299, for a command except 202.
    pub ok: Option<Vec<ResponseCondition>>,
    pub timeout_ms: Option<u64>,
    /// The nodes on which it runs.
    pub nodes: NodeSelection,
    pub per: SetupScope,
    /// Whether a node's processes wait for this step of the set-up, or for the command that adds the node.
    pub before_start: bool,
}

/// The unit for which a step of the set-up runs once.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SetupScope {
    /// Each node, and again if its disk is replaced.
    #[default]
    Node,
    Cluster,
}

impl CommandSpec {
    pub(crate) fn program(&self) -> Program {
        let mut program = Program::from_command(self.command.clone());
        for (name, value) in &self.env {
            program = program.env(name, value);
        }
        program
    }

    /// Returns the request, unless this is a program.
    pub(crate) fn request(&self) -> Option<RequestParts<'_>> {
        let method = self.method.as_deref().unwrap_or("POST");
        Some(RequestParts {
            method,
            url: self.url.as_ref()?,
            body: &self.body,
            headers: self.headers.iter().collect(),
        })
    }
}

/// The client protocol of a store.
#[derive(Debug, Clone)]
pub enum ClientProtocol {
    /// HTTP requests that the file describes.
    Http(Box<HttpSpec>),
    /// The etcd v3 API, through gRPC.
    Etcd(EtcdConfig),
    /// A stream of NATS JetStream, used as a key-value store.
    Nats(NatsConfig),
    /// The Redis protocol.
    Redis(RedisConfig),
    /// Any protocol, through an external client program.
    Adapter(AdapterConfig),
}

/// The settings of the etcd client.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EtcdConfig {
    /// The client port.
    pub port: u16,
    /// Whether reads are `serializable`, that is, served from the node's local state without a quorum.
    #[serde(default)]
    pub local_reads: bool,
    /// The lock session timeout, as in [`AdapterConfig`]. It must be a whole number of seconds.
    pub lock_session_ms: Option<u64>,
}

/// The settings of the NATS client.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NatsConfig {
    /// The client port.
    pub port: u16,
    /// The HTTP port on which a server reports its role.
    pub monitoring_port: u16,
}

/// The settings of the Redis client.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RedisConfig {
    /// The server's port.
    pub port: u16,
    /// The port of the Sentinel on each node, which clients query for the leader. If absent, clients use the node
    /// directly.
    pub sentinel: Option<u16>,
    /// The operations that the store does not have, and that clients therefore replace.
    #[serde(default)]
    pub missing_operations: BTreeSet<OptionalOperation>,
}

/// An operation that a key-value store need not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OptionalOperation {
    /// A compare-and-set.
    Cas,
    /// A delete.
    Delete,
}

/// A client program that reads operations and writes their outcomes as JSON lines.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdapterConfig {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The command that installs the adapter's dependencies, shown if the adapter does not start.
    pub install: Option<String>,
    /// The working directory, relative to the system file. Defaults to the directory of that file.
    pub directory: Option<PathBuf>,
    /// The lock session timeout, in milliseconds of inactivity. If set, clients acquire and release a single lock
    /// instead of reading and writing keys.
    pub lock_session_ms: Option<u64>,
    /// Settings that are passed to the adapter unchanged.
    #[serde(default)]
    pub settings: serde_json::Map<String, serde_json::Value>,
}

impl ClientProtocol {
    /// Returns the session timeout if clients contend for a lock.
    pub fn lock_session(&self) -> Option<Duration> {
        match self {
            ClientProtocol::Etcd(EtcdConfig { lock_session_ms, .. })
            | ClientProtocol::Adapter(AdapterConfig { lock_session_ms, .. }) => {
                lock_session_ms.map(Duration::from_millis)
            }
            ClientProtocol::Http(_) | ClientProtocol::Nats(_) | ClientProtocol::Redis(_) => None,
        }
    }

    /// Returns `true` if the client can ask a node whether it is the leader.
    pub(crate) fn reports_roles(&self) -> bool {
        !matches!(self, ClientProtocol::Http(_))
    }
}

impl SystemSpec {
    /// Returns the programs of `node`, in start order.
    pub fn programs(&self, node: HostId, layout: &ClusterLayout, definitions: &PlaceholderDefinitions) -> Vec<Program> {
        let own = self
            .programs
            .iter()
            .filter(|program| definitions.selects(&program.nodes, node, layout));
        own.map(|program| self.complete(program.clone(), definitions.clone()))
            .collect()
    }

    /// Adds what all programs of the system share. Any of them may use any file.
    pub(crate) fn complete(&self, mut program: Program, definitions: PlaceholderDefinitions) -> Program {
        program.files = self.programs.iter().flat_map(|program| program.files.clone()).collect();
        program.install = self.install.clone();
        program.definitions = definitions;
        program
    }

    /// Returns the nodes to which clients send requests.
    pub fn serving_nodes(&self, layout: &ClusterLayout) -> Vec<HostId> {
        layout
            .nodes()
            .into_iter()
            .filter(|node| self.definitions.selects(&self.serving_nodes, *node, layout))
            .collect()
    }

    /// Returns `true` if clients can learn which member leads. Gateways hide that.
    fn members_report_roles(&self) -> bool {
        let hosts = &self.definitions.hosts;
        let has_member = |numbers: &Vec<u16>| numbers.iter().any(|number| !hosts.is_stateless(HostId(*number)));
        self.protocol.reports_roles() && hosts.serving_nodes.as_ref().is_none_or(has_member)
    }

    /// Returns the consistency that the system promises.
    pub fn consistency(&self) -> Consistency<KeyValue> {
        self.convergence
            .map_or_else(Consistency::linearizable, Consistency::eventual)
    }

    /// Returns the workload of the clients, unless the system is a key-value store.
    ///
    /// # Panics
    /// Panics if the model lacks the consistency, which validation rules out.
    pub fn json_workload(&self) -> Option<Box<dyn JsonWorkload>> {
        if self.protocol.lock_session().is_some() {
            return Some(Box::new(SessionLockWorkload));
        }

        let model = self.model?;
        let create = match self.convergence {
            Some(_) => model.eventual.expect("the consistency was validated"),
            None => model.linearizable,
        };
        Some(create())
    }

    /// Returns the workload of the clients.
    pub fn workload(&self) -> Box<dyn Workload> {
        match self.json_workload() {
            Some(workload) => workload,
            None => self.consistency().workload(KeyValue),
        }
    }

    /// Returns the properties of the system.
    pub fn properties(&self) -> SystemProperties {
        SystemProperties {
            consistency: self.consistency().promise(),
            availability: if self.failover {
                PromisedAvailability::WithMajority
            } else {
                PromisedAvailability::AfterFaults
            },
            needs_warm_up: self.warm_up,
            exposes_state: false,
            // etcd 3.4 reports the term of its last applied entry, and the epoch of Redis is that of a sentinel.
            has_unique_terms: matches!(self.protocol, ClientProtocol::Adapter(_)),
            must_fail_over: self.members_report_roles() && !self.single_node && self.failover,
            deduplicates_requests: false,
            capabilities: SystemCapabilities {
                disks: true,
                members: self.commands.contains_key(ADD_MEMBER),
                leader: true,
            },
            observability: Observability::Events,
            executor: ExecutorRequirement::Fast,
            // A lock becomes available only when the session of its last holder has expired.
            election_timeout: self
                .election_timeout
                .max(self.protocol.lock_session().map(|session| session / 4)),
            max_round_trip: None,
        }
    }
}
