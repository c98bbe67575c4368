//! System files, which specify how to start the nodes of a third-party store and how to connect to them.

use schism::fault::active_faults::Topology;
use schism::host::ip_address::host_address;
use schism::scenario::{Scenario, SystemExpectation};
use schism::trace::HostId;
use schism_process::{Placeholders, UnknownPlaceholder};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The version of the file format.
const FORMAT_VERSION: u32 = 1;

/// The contents of a system file: the processes of a node and the client protocol.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SystemSpec {
    /// The version of the file format, which must be 1.
    pub version: u32,
    /// The name used in outcomes.
    pub name: String,
    /// A one-line description.
    pub title: String,
    /// Installation instructions, shown if a program is missing.
    pub install: String,
    /// The client protocol.
    pub protocol: ClientProtocol,
    /// The command that prints the version. Defaults to the first program with `--version`.
    #[serde(default)]
    pub version_command: Vec<String>,
    /// Whether the system is a single server, which requires a scenario with one node.
    #[serde(default)]
    pub single_node: bool,
    /// The system's own maximum election timeout, in milliseconds. If it is longer than the scenario's, the system
    /// gets correspondingly more time to recover after the faults.
    #[serde(default)]
    pub election_ms: u64,
    /// The node that starts as the leader, for systems that are configured with one.
    #[serde(default)]
    pub initial_leader: InitialLeader,
    /// Additional placeholders by name. Each template is expanded once per node, and the results are joined with
    /// commas.
    #[serde(default)]
    pub lists: BTreeMap<String, String>,
    /// The processes of a node, in start order.
    pub process: Vec<ProcessTemplate>,
    /// The expected results by scenario name.
    #[serde(default)]
    pub expect: BTreeMap<String, SystemExpectation>,
}

/// The client protocol of a store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum ClientProtocol {
    /// The etcd v3 API, through its JSON gateway.
    Etcd {
        /// The client port.
        port: u16,
        /// Whether reads are `serializable`, that is, served from the node's local state without a quorum.
        #[serde(default)]
        local_reads: bool,
        /// The lock session timeout, as in [`AdapterConfig`]. It must be a whole number of seconds.
        #[serde(default)]
        lock_session_ms: Option<u64>,
    },
    /// The Redis protocol.
    Redis {
        /// The server's port.
        port: u16,
        /// The port of the Sentinel on each node, which clients query for the leader. If absent, clients use the node
        /// directly.
        #[serde(default)]
        sentinel: Option<u16>,
    },
    /// Any protocol, through an external client program.
    Adapter(AdapterConfig),
}

/// A client program that reads operations and writes their outcomes as JSON lines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AdapterConfig {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The command that installs the adapter's dependencies, shown if the adapter does not start.
    pub install: String,
    /// The working directory, relative to the system file. Defaults to the directory of that file.
    pub directory: Option<PathBuf>,
    /// The data type, which determines the operations.
    #[serde(default)]
    pub model: DataModel,
    /// The lock session timeout, in milliseconds of inactivity. If set, clients acquire and release a single lock
    /// instead of reading and writing keys.
    pub lock_session_ms: Option<u64>,
    /// Settings that are passed to the adapter unchanged.
    #[serde(default)]
    pub settings: serde_json::Map<String, serde_json::Value>,
}

/// The data type that a store implements.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DataModel {
    /// A key-value store that supports get, put, delete and compare-and-set.
    #[default]
    Kv,
    /// One FIFO queue.
    Queue,
}

impl ClientProtocol {
    /// Returns the session timeout if clients contend for a lock.
    pub(crate) fn lock_session(&self) -> Option<Duration> {
        match self {
            ClientProtocol::Etcd { lock_session_ms, .. }
            | ClientProtocol::Adapter(AdapterConfig { lock_session_ms, .. }) => {
                lock_session_ms.map(Duration::from_millis)
            }
            ClientProtocol::Redis { .. } => None,
        }
    }
}

/// The rule that selects the initial leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum InitialLeader {
    /// The first node of the largest site. Ties go to the first site.
    #[default]
    LargestSite,
    /// The first node of the smallest site. Ties go to the last site.
    SmallestSite,
}

/// A process of a node, with unexpanded placeholders.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ProcessTemplate {
    /// The program and its arguments, with placeholders in braces.
    pub command: Vec<String>,
    /// Additional arguments for nodes other than the initial leader.
    #[serde(default)]
    pub follower_args: Vec<String>,
    /// The delay between the start of the node and the start of this process, in milliseconds.
    #[serde(default)]
    pub after_ms: u64,
    /// Templates of files to create in the data directory before the first start, by file name.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
}

/// An error in loading a system file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {problem}")]
pub(crate) struct SystemSpecError {
    /// The name of the file.
    pub file: String,
    /// A description of the problem.
    pub problem: String,
}

/// The maximum of any duration in a system file.
const MAX_DURATION: Duration = Duration::from_secs(86_400);

/// The system files embedded in the binary, as (name, TOML text) pairs.
const EMBEDDED_SYSTEMS: &[(&str, &str)] = embed!("systems", ".toml":
    "etcd", "etcd-local-reads", "etcd-lock", "etcd-pre-vote",
    "mongodb", "mongodb-defaults", "mongodb-defaults-w1", "mongodb-linearizable", "mongodb-w1",
    "nats", "nats-alone", "nats-always", "postgres", "postgres-async", "rabbitmq",
    "redis", "redis-always", "redis-everysec", "redis-sentinel", "redis-sentinel-min-replicas",
    "zookeeper", "zookeeper-lock");

/// Returns the names of the embedded systems.
pub(crate) fn embedded_names() -> impl Iterator<Item = &'static str> {
    EMBEDDED_SYSTEMS.iter().map(|(name, _)| *name)
}

/// Loads the embedded system with this name, or else the file at this path.
///
/// # Errors
/// Returns an error if neither exists, or if the file is unreadable or invalid.
pub(crate) fn load_system_spec(name_or_path: &str) -> Result<SystemSpec, SystemSpecError> {
    if let Some((name, text)) = EMBEDDED_SYSTEMS.iter().find(|(name, _)| *name == name_or_path) {
        return SystemSpec::parse(&format!("{name}.toml"), text);
    }
    let invalid = |problem: String| SystemSpecError { file: name_or_path.to_owned(), problem };
    if !Path::new(name_or_path).exists() {
        let names: Vec<&str> = embedded_names().collect();
        return Err(invalid(format!("no such system or file; available systems: {}", names.join(", "))));
    }
    let text = schism::scenario::size_limits::read_scenario_file(Path::new(name_or_path))
        .map_err(|error| invalid(format!("cannot read the file: {error}")))?;
    let mut spec = SystemSpec::parse(name_or_path, &text)?;
    if let ClientProtocol::Adapter(config) = &mut spec.protocol {
        let file = std::path::absolute(name_or_path).map_err(|error| invalid(error.to_string()))?;
        config.directory = Some(file.with_file_name("").join(config.directory.take().unwrap_or_default()));
    }
    Ok(spec)
}

impl SystemSpec {
    /// Parses and validates a system file. `file` is the name used in errors.
    ///
    /// # Errors
    /// Returns an error if the TOML is invalid, the version is unsupported, or a command, file name or placeholder is
    /// invalid.
    pub(crate) fn parse(file: &str, text: &str) -> Result<SystemSpec, SystemSpecError> {
        let invalid = |problem: String| SystemSpecError { file: file.to_owned(), problem };
        let spec: SystemSpec =
            toml::from_str(text).map_err(|error| invalid(error.to_string().trim_end().to_owned()))?;
        if spec.version != FORMAT_VERSION {
            return Err(invalid(format!(
                "unsupported version {}; this build reads version {FORMAT_VERSION}",
                spec.version
            )));
        }
        if spec.process.is_empty() || spec.process.iter().any(|program| program.command.is_empty()) {
            return Err(invalid("expected at least one [[process]], each with a `command`".to_owned()));
        }
        if let ClientProtocol::Adapter(config) = &spec.protocol {
            if config.command.is_empty() {
                return Err(invalid("the adapter needs a `command`".to_owned()));
            }
            if config.model == DataModel::Queue && config.lock_session_ms.is_some() {
                return Err(invalid(
                    "locks are not supported with the queue model; remove `model` or `lock_session_ms`".to_owned(),
                ));
            }
        }
        let delays = spec.process.iter().map(|program| program.after_ms).chain([spec.election_ms]);
        if delays.map(Duration::from_millis).chain(spec.protocol.lock_session()).any(|duration| duration > MAX_DURATION)
        {
            return Err(invalid("`after_ms`, `election_ms` and `lock_session_ms` must not exceed one day".to_owned()));
        }
        let is_plain = |name: &String| !name.is_empty() && !name.contains(['/', '\0']) && name != "." && name != "..";
        if let Some(name) = spec.process.iter().flat_map(|program| program.files.keys()).find(|name| !is_plain(name)) {
            return Err(invalid(format!(
                "invalid file name `{name}`; expected a name without a path (the file is created in the data \
                 directory)"
            )));
        }
        ClusterLayout::example().try_processes(&spec, HostId(2)).map_err(|error| invalid(error.to_string()))?;
        Ok(spec)
    }

    /// Runs the version command in `dir` and returns its first line, up to the first word that contains a digit.
    pub(crate) fn query_version(&self, dir: &Path) -> String {
        let default = [self.process[0].command[0].clone(), "--version".to_owned()];
        let command = if self.version_command.is_empty() { &default[..] } else { &self.version_command };
        // A server that ignores `--version` would run forever.
        let output = Command::new("timeout").args(["--signal=KILL", "10"]).args(command).current_dir(dir).output();
        let stdout = output.map(|output| output.stdout).unwrap_or_default();
        let stdout = String::from_utf8_lossy(&stdout);
        let words: Vec<&str> = stdout.lines().next().unwrap_or("unknown").split(' ').collect();
        let last = words.iter().position(|word| word.contains(|c: char| c.is_ascii_digit()));
        words[..last.map_or(words.len(), |last| last + 1)].join(" ")
    }

    /// Checks that the system can have this many nodes.
    pub(crate) fn check_node_count(&self, nodes: usize) -> Result<(), String> {
        if self.single_node && nodes > 1 {
            let name = &self.name;
            return Err(format!(
                "{name} is a single server, but the scenario has {nodes} nodes; use a scenario with one node"
            ));
        }
        Ok(())
    }

    /// Appends the installation instructions to the `error` of a missing program.
    pub(crate) fn with_install_hint(&self, error: &str) -> String {
        format!("{error}; to install it for {}: {}", self.name, self.install)
    }

    /// Returns a copy of `scenario` with this system's expected results.
    pub(crate) fn with_expectations(&self, scenario: &Scenario) -> Scenario {
        let mut scenario = scenario.clone();
        if let Some(expectation) = self.expect.get(&scenario.name) {
            scenario.expect.insert(self.name.clone(), expectation.clone());
        }
        scenario
    }
}

/// The placement and timing of the nodes, from which placeholders are expanded.
#[derive(Debug, Clone)]
pub(crate) struct ClusterLayout {
    nodes: Vec<HostId>,
    /// The node that starts as the leader.
    pub initial_leader: HostId,
    heartbeat_ms: u64,
    election_ms: u64,
    takeover_ms: u64,
    data_dir: fn(HostId) -> String,
}

/// A process of a node with all placeholders expanded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProcessSpec {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The delay between the start of the node and the start of this process, in milliseconds.
    pub after_ms: u64,
    /// The files to create in the data directory before the first start, by name.
    pub files: BTreeMap<String, String>,
    /// The standard input of a built-in node. If set, the process writes events to standard output.
    pub input: Option<String>,
}

impl ClusterLayout {
    /// Creates the layout of a scenario. `data_dir` returns the data directory of a node.
    pub(crate) fn new(
        scenario: &Scenario,
        topology: &Topology,
        initial_leader: InitialLeader,
        data_dir: fn(HostId) -> String,
    ) -> ClusterLayout {
        let sites = topology.sites.iter().filter(|site| !site.nodes.is_empty());
        let site = match initial_leader {
            InitialLeader::LargestSite => sites.rev().max_by_key(|site| site.nodes.len()),
            InitialLeader::SmallestSite => sites.rev().min_by_key(|site| site.nodes.len()),
        };
        ClusterLayout {
            nodes: topology.node_ids().collect(),
            initial_leader: site.map_or(HostId(1), |site| site.nodes[0]),
            heartbeat_ms: scenario.timing.heartbeat_ms,
            election_ms: scenario.timing.election_max_ms,
            takeover_ms: scenario.takeover_timeout_ms(),
            data_dir,
        }
    }

    /// Returns a layout of two nodes, of which the second is a follower and so uses every text of a system file.
    fn example() -> ClusterLayout {
        ClusterLayout {
            nodes: vec![HostId(1), HostId(2)],
            initial_leader: HostId(1),
            heartbeat_ms: 0,
            election_ms: 0,
            takeover_ms: 0,
            data_dir: |_| String::new(),
        }
    }

    fn placeholders(&self, node: HostId) -> Placeholders {
        Placeholders::new(node, &(self.data_dir)(node))
            .with("first", host_address(self.initial_leader))
            .with("quorum", self.nodes.len() / 2 + 1)
            .with("heartbeat_ms", self.heartbeat_ms)
            .with("election_ms", self.election_ms)
            .with("takeover_ms", self.takeover_ms)
    }

    /// Returns the processes of `node` with all placeholders expanded.
    ///
    /// # Panics
    /// Panics if the system file uses an unknown placeholder, which parsing rules out.
    pub(crate) fn processes(&self, spec: &SystemSpec, node: HostId) -> Vec<ProcessSpec> {
        self.try_processes(spec, node).expect("placeholders were validated")
    }

    fn try_processes(&self, spec: &SystemSpec, node: HostId) -> Result<Vec<ProcessSpec>, UnknownPlaceholder> {
        let nodes: Vec<_> = self.nodes.iter().map(|node| self.placeholders(*node)).collect();
        let placeholders = self.placeholders(node).with_lists(&spec.lists, &nodes)?;
        let to_process = |program: &ProcessTemplate| {
            let follower_args = program.follower_args.iter().filter(|_| node != self.initial_leader);
            let command = program.command.iter().chain(follower_args).map(|word| placeholders.expand(word));
            let files = program.files.iter().map(|(name, text)| Ok((name.clone(), placeholders.expand(text)?)));
            Ok(ProcessSpec {
                command: command.collect::<Result<_, _>>()?,
                after_ms: program.after_ms,
                files: files.collect::<Result<_, _>>()?,
                input: None,
            })
        };
        spec.process.iter().map(to_process).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism::scenario;

    const SYSTEM_FILE: &str = r#"
version = 1
name = "mine"
title = "a store of mine"
install = "make install"
initial_leader = "smallest_site"
protocol = { kind = "redis", port = 6379 }
lists = { all = "{node}={address}" }

[[process]]
command = ["store", "--me", "{node}", "--of", "{all}", "--dir", "{data}"]
follower_args = ["--follow", "{first}"]
files = { "store.conf" = "quorum {{ {quorum} }" }
"#;

    #[test]
    fn every_embedded_system_is_valid_and_loads_by_name() {
        let scenarios: Vec<String> = scenario::built_in_scenarios().into_iter().map(|scenario| scenario.name).collect();
        for (name, _) in EMBEDDED_SYSTEMS {
            let spec = load_system_spec(name).expect("the system file is valid");
            assert_eq!(spec.name, *name);
            let unknown: Vec<_> = spec.expect.keys().filter(|name| !scenarios.contains(name)).collect();
            assert!(unknown.is_empty(), "{name} has expectations for unknown scenarios {unknown:?}");
        }
    }

    #[test]
    fn maximal_durations_are_rejected() {
        for (from, to) in [
            ("initial_leader", "election_ms = MAX\ninitial_leader"),
            ("follower_args", "after_ms = MAX\nfollower_args"),
            ("\"redis\"", "\"etcd\", lock_session_ms = MAX"),
        ] {
            let text = SYSTEM_FILE.replace(from, &to.replace("MAX", &i64::MAX.to_string()));
            let error = SystemSpec::parse("mine.toml", &text).unwrap_err();
            assert!(error.problem.contains("must not exceed one day"), "{to}: {error}");
        }
    }

    #[test]
    fn placeholders_are_expanded_for_each_node() {
        let spec = SystemSpec::parse("mine.toml", SYSTEM_FILE).expect("the system file is valid");
        let scenario = scenario::find_built_in("split-brain").expect("the scenario is embedded");
        let data_dir = |node| format!("/data/{node}");
        let layout = ClusterLayout::new(&scenario, &scenario.topology(), spec.initial_leader, data_dir);
        let all = "n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3,n4=10.0.0.4,n5=10.0.0.5";
        let command = |node| layout.processes(&spec, HostId(node))[0].command.join(" ");
        assert_eq!(command(1), format!("store --me n1 --of {all} --dir /data/n1"));
        assert_eq!(command(4), format!("store --me n4 --of {all} --dir /data/n4 --follow 10.0.0.1"));
        assert_eq!(
            ClusterLayout::new(&scenario, &scenario.topology(), InitialLeader::LargestSite, data_dir).initial_leader,
            HostId(3)
        );
        assert_eq!(layout.processes(&spec, HostId(1))[0].files["store.conf"], "quorum { 3 }");
    }

    #[test]
    fn election_timeout_of_a_store_extends_only_its_recovery_deadline() {
        let scenario = scenario::find_built_in("swarm").expect("the scenario is embedded");
        let plan = |name: &str| {
            let system = crate::SystemUnderTest::resolve(name).expect("the system is embedded");
            system.build_plan(&system.with_expectations(&scenario), 1)
        };
        assert_eq!(plan("etcd").load.recovery_ms, plan("raft").load.recovery_ms);
        for (name, recovery_ms) in [("nats", 90_000), ("mongodb-defaults", 115_000), ("zookeeper", 100_000)] {
            assert_eq!((plan(name).load.recovery_ms, plan(name).faults()), (recovery_ms, plan("raft").faults()));
        }
    }

    #[test]
    fn errors_name_the_file_and_the_problem() {
        let error = |from: &str, to: &str| {
            SystemSpec::parse("mine.toml", &SYSTEM_FILE.replace(from, to)).unwrap_err().to_string()
        };
        assert!(
            error("{node}\", \"--of", "{nod}\", \"--of")
                .starts_with("mine.toml: unknown placeholder {nod}; expected one of: address, ")
        );
        assert!(error("version = 1", "version = 2").contains("unsupported version 2; this build reads version 1"));
        assert!(error("store.conf", "../store.conf").contains("invalid file name"));
        let typo = error("title =", "titel =");
        assert!(typo.contains("line 4") && typo.contains("titel"), "{typo}");
        assert!(error("\"redis\"", "\"memcached\"").contains("line 7"), "the error includes the line number");
        let missing = load_system_spec("no-such-system").unwrap_err().to_string();
        assert!(missing.contains("systems: etcd, "), "{missing}");
    }
}
