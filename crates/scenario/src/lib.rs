//! The scenario file format: sites, latencies, workload, faults, and the expected result for each system.
//!
//! Lessons, minimized counterexamples and regression tests share this format. A scenario specifies either generators (a
//! nemesis and an operation mix) or an explicit list of faults and operations ([`ExplicitRun`]). If both are present,
//! the explicit list takes precedence.
//!
//! * [`Scenario::parse`] reads and validates a file.
//! * [`Scenario::to_toml`] writes a file.
//! * [`materialize()`] generates the faults and operations of a run before the run starts.
//! * [`shrink`](mod@shrink) minimizes a failing scenario.

mod adaptive_sampling;
pub mod client_script;
mod compact_row_format;
mod coverage_points;
mod display_names;
mod enumerated_scenario;
mod fault_assumptions;
mod materialize;
mod measurement_runs;
pub mod name_suggestions;
mod nemesis_overrides;
mod parse;
pub mod recorded_inputs;
mod seed_configuration;
mod serialize;
pub mod shrink;
pub mod size_limits;
pub mod swarm_testing;
pub mod system_names;
mod system_profile;
mod toml_deserializer;
mod validation;

pub use coverage_points::CoveragePoint;
pub use display_names::DisplayNames;
pub use fault_assumptions::FaultAssumptions;
pub use materialize::{MaterializedRun, materialize};
pub use measurement_runs::MeasurementRun;
pub use nemesis_overrides::override_nemesis;
pub use parse::ScenarioError;
pub use parse::{TomlDocument, normalize_line_endings};
pub use schism_sim::fault::enumeration::ScheduleBound;
pub use schism_sim::fault::nemesis::Nemesis;
pub use seed_configuration::{Setting, SettingCoverage};
pub use swarm_testing::SwarmConfig;
pub use system_names::{BUG_PREFIX, is_injected_bug, is_program, is_system_file};
pub use system_profile::SystemProfile;

use schism_check_core::{CheckName, Verdict};
use schism_sim::fault::message_chaos::MessageFault;
use schism_sim::fault::schedule::{Fault, MessageChaos, Target};
use schism_sim::fault::topology::{SiteSpec, Topology};
use schism_sim::sim::SimulatorKind;
use schism_trace::HostId;
use schism_trace::digest::Digest;
use schism_trace::kv::{Key, Op};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroUsize;

/// The version of the file format that this build reads and writes.
pub const FORMAT_VERSION: u32 = 1;

/// The definition of a run, excluding the system under test and the seed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The file format version. Must be [`FORMAT_VERSION`].
    pub version: u32,
    /// The name used on the command line. May contain lower-case letters, digits and hyphens.
    pub name: String,
    /// A one-line title.
    pub title: String,
    /// A description of the events in the scenario and the behaviour to look for.
    #[serde(default)]
    pub description: String,
    /// The simulator, if the file specifies one. See [`Scenario::simulator`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sim: Option<SimulatorKind>,
    /// The data centres. Nodes are numbered `n1`, `n2`, ... across all sites, in order.
    pub sites: Vec<SiteConfig>,
    /// One-way latencies.
    #[serde(default)]
    pub latency: LatencyConfig,
    /// The run duration and the protocol timeouts.
    #[serde(default)]
    pub timing: TimingConfig,
    /// The client workload.
    #[serde(default)]
    pub workload: WorkloadConfig,
    /// Display names for clients and keys.
    #[serde(default, skip_serializing_if = "DisplayNames::is_empty")]
    pub names: DisplayNames,
    /// Per-message faults that apply throughout the run.
    #[serde(default)]
    pub messages: MessageChaos,
    /// Manually specified faults, which are copied to the schedule unchanged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Fault>,
    /// A generator of additional faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nemesis: Option<Nemesis>,
    /// Parameters that are sampled per seed: the cluster shape, and the kinds and intensity of the nemesis's faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swarm: Option<SwarmConfig>,
    /// A bound on fault schedules. If set, each seed runs one schedule within it, in place of the scenario's own sites and
    /// faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enumerate: Option<ScheduleBound>,
    /// The number of log entries between snapshots. `None` uses the system's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_entries: Option<u64>,
    /// The number of log entries that a node keeps even though its latest snapshot covers them. `None` uses the
    /// system's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retained_entries: Option<u64>,
    /// The number of log entries that openraft passes to the network at a time. `None` uses its default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entries_per_message: Option<u64>,
    /// Whether the systems built on openraft hold a pre-vote before an election. `None` means that they do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pre_vote: Option<bool>,
    /// The number of client sessions that the systems built on openraft keep. `None` uses their default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_sessions: Option<NonZeroUsize>,
    /// The number of obsolete bytes that the systems built on openraft always leave in a journal before they compact
    /// it. `None` uses their default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal_slack_bytes: Option<u32>,
    /// The starts at which the operator tells the nodes of a built-in Raft system to found the cluster. `None` means
    /// only the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapPolicy>,
    /// The storage quota of each node of an external program, in bytes of keys and values. `None` means unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_bytes: Option<u64>,
    /// The rules for what survives a power loss in a data directory. `None` means ext4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crash_model: Option<schism_sim::disk::CrashModel>,
    /// Whether the nodes of an external program must report their Raft state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_raft_state: bool,
    /// Whether the cluster must stay available while its members change, by the rules of the Raft dissertation's
    /// section 4.2.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_available_reconfiguration: bool,
    /// Whether the scenario is that of one seed of an adaptive scenario. The run then ends soon after it has failed, and
    /// `faults` are a background that need not be exercised.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_sampled: bool,
    /// The coverage points that a run must hit. A run that misses one is inconclusive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub coverage: Vec<CoveragePoint>,
    /// The node, or the site of the node, that must be the leader when the first fault starts. A run with another
    /// leader is inconclusive. Ignored for leaderless systems.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required_leader: Option<Target>,
    /// The expected result for each system, keyed by system name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub expect: BTreeMap<String, SystemExpectation>,
    /// The materialized run, if the file contains one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explicit: Option<ExplicitRun>,
}

/// The starts at which an operator tells a node that it is a founding member of the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BootstrapPolicy {
    /// Only the first start.
    #[default]
    FirstStart,
    /// Every start. This is a mistake, because nodes with new disks then found a second cluster.
    EveryStart,
}

/// A data centre, with its nodes and clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SiteConfig {
    /// The site name, which faults can use as a target.
    pub name: String,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of clients at this site. They share one client host. A site with no clients has no client host.
    #[serde(default)]
    pub clients: u16,
    /// Whether this is a witness site, which votes but is not the home of any key. In dual-primary, a witness owns no
    /// keys.
    #[serde(default)]
    pub witness: bool,
    /// Whether this is a standby site. A standby is not the home of any key, but takes over the keys when it loses
    /// contact with the other sites. With a standby, dual-primary has a single primary until a partition occurs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
}

/// One-way latencies in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LatencyConfig {
    /// The latency within a site.
    pub local_ms: u64,
    /// The latency between sites that have no entry in `between`.
    pub wan_ms: u64,
    /// Overrides for specific pairs of sites.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub between: Vec<SitePairLatency>,
}

/// The one-way latency between two sites, which is the same in both directions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SitePairLatency {
    /// The name of the first site.
    pub a: String,
    /// The name of the second site.
    pub b: String,
    /// The latency in milliseconds.
    pub ms: u64,
}

/// The run duration and the protocol and client timeouts, in simulated milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TimingConfig {
    /// The maximum tick length. On turmoil, and for a user's service, hosts take turns running for one tick each, and
    /// faults are applied between ticks. The `fast` simulator has no ticks.
    pub tick_ms: u64,
    /// The duration of the workload and faults. A fault-free period follows, for the liveness check and the final
    /// reads.
    pub duration_ms: u64,
    /// The heartbeat interval.
    pub heartbeat_ms: u64,
    /// The minimum election timeout.
    pub election_min_ms: u64,
    /// The maximum election timeout. Also the default for `takeover_after_ms`.
    pub election_max_ms: u64,
    /// The time without contact after which a dual-primary site takes over the other site's keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub takeover_after_ms: Option<u64>,
    /// The time that the system takes to replace its leader or to restart. It scales the fault patterns and the deadlines
    /// for recovery, but unlike the election timeouts it does not configure the system.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover_ms: Option<u64>,
    /// The time that the system takes to serve a request. If it is long, it scales the fault patterns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub response_ms: Option<u64>,
    /// The client timeout for a single attempt.
    pub attempt_timeout_ms: u64,
    /// The client timeout for an operation, including retries.
    pub operation_timeout_ms: u64,
    /// The time after which a refused write is recorded as failed, instead of being retried. A node that has held a write
    /// may have replicated it, and a retry would hide that the refusal was wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_refusal_ms: Option<u64>,
}

/// The parameters of the client workload, an open-loop script generated from the seed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct WorkloadConfig {
    /// The number of operations, which are spread evenly over the run.
    pub operations: u32,
    /// The scheduled time of the first operation.
    pub start_ms: u64,
    /// The number of keys. Every client uses all keys.
    pub keys: u32,
    /// Relative weight of gets.
    pub get: u32,
    /// Relative weight of puts.
    pub put: u32,
    /// Relative weight of deletes.
    pub delete: u32,
    /// Relative weight of compare-and-set operations.
    pub cas: u32,
    /// How the clients differ from ones that take turns at a steady rate.
    #[serde(skip_serializing_if = "ClientBehaviour::is_default")]
    pub clients: ClientBehaviour,
    /// Operations that replace the generated ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub script: Vec<TimedOp>,
    /// Whether each node has a co-located client that reads from the node while it is the leader. Partitions do not
    /// separate this client from its node. Applies only to systems that replicate a log.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reads_at_leaders: bool,
    /// Whether to run the ticket sale workload. Each key is a seat that can be sold once. Seats go on sale one at a
    /// time, and a client at each site tries to buy each seat. Only `keys` and `start_ms` apply.
    ///
    /// Clients do not receive an operation until it is due. This allows people to act as the customers while keeping
    /// the run exactly replayable.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sale: bool,
}

/// The ways in which generated clients can behave.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClientBehaviour {
    /// The number of clients that only read. They are the last ones.
    pub read_only: u32,
    /// The number of clients that send the first attempt of every operation to one node. They are the first ones, and
    /// are spread over the nodes. Other clients stay with the node that last served them.
    pub pinned: u32,
    /// The number of operations that are scheduled on one key at about the same time, if more than one.
    pub burst: u32,
    /// Whether the operations of a burst keep their own keys instead.
    pub spread_bursts: bool,
    /// The duration of a period, at another time for each client, in which it sends nothing.
    pub quiet_ms: u64,
    /// Whether a CAS expects the value that the script gives its key before its burst, instead of the value that its
    /// client saw last. With many clients, few would succeed otherwise.
    pub chained_cas: bool,
    /// The number of keys that are written twice and otherwise only read. They are the last ones, and get a quarter of the
    /// operations, to which `pinned` and `burst` do not apply. A wrong value of any other key is often overwritten before a
    /// client has read it.
    pub cold_keys: u32,
}

impl ClientBehaviour {
    fn is_default(&self) -> bool {
        *self == ClientBehaviour::default()
    }
}

/// An operation that a scenario lists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TimedOp {
    /// The scheduled time.
    pub at_ms: u64,
    /// The client. Clients are numbered from 0 across all sites.
    #[serde(default)]
    pub client: u32,
    /// The operation, such as `put k0=1`.
    pub op: String,
    /// The node that receives the first attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
}

/// The expected result of running a scenario on a particular system.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SystemExpectation {
    /// The expected safety verdict.
    pub safety: ExpectedSafety,
    /// Whether liveness is required after the last fault. If `None`, liveness is required whenever a quorum retains its
    /// disks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub live: Option<bool>,
    /// Whether every run is expected to include a period in which the system is unavailable even though a majority of
    /// nodes is connected.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub strands_majority: bool,
    /// A one-sentence explanation of the system's behaviour, for students.
    pub because: String,
    /// Per-site bounds on the fraction of operations that complete in time while faults are active.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub availability: Vec<AvailabilityBound>,
    /// Known limitations, which a sweep or test reports without failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tolerate: Option<SweepTolerance>,
}

/// The percentage of a sweep's seeds that may hit a known limitation, rounded up to a whole number of seeds.
///
/// Safety and liveness violations cannot be tolerated, unless they are a [`KnownFailure`] of the system.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SweepTolerance {
    /// The percentage of seeds in which the system may be unavailable despite a connected majority.
    #[serde(default)]
    pub unavailable_percent: u64,
    /// The percentage of seeds that may be inconclusive.
    #[serde(default)]
    pub inconclusive_percent: u64,
    /// The reason, which the sweep prints.
    pub because: String,
}

/// A failure that a system is known to have. A sweep or test counts it without failing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownFailure {
    /// The symptom as a sweep prints it, such as `linearizability: inconsistent read`, or its beginning.
    pub symptom: String,
    /// The reason why the failure is accepted, which the sweep prints.
    pub because: String,
}

impl KnownFailure {
    /// Returns `true` if this failure excuses `symptom`. One with an empty symptom excuses nothing.
    pub fn matches(&self, symptom: &str) -> bool {
        !self.symptom.is_empty() && symptom.starts_with(&self.symptom)
    }
}

/// The safety verdict that a scenario expects of a system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ExpectedSafety {
    /// No violation in any run.
    #[default]
    Holds,
    /// A certified split-brain in every run.
    SplitBrain,
    /// Some safety violation in every run.
    Violated,
    /// A violation in some runs. Both outcomes count as expected.
    MayBreak,
}

/// Bounds on a site's availability: the fraction (0 to 1) of operations issued during a fault that complete in time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AvailabilityBound {
    /// The site whose clients are measured.
    pub site: String,
    /// The minimum availability.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_least: Option<f64>,
    /// The maximum availability.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_most: Option<f64>,
}

/// An operation in a client script.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScriptedOp {
    /// The operation ID. IDs are unique and increase with the scheduled time.
    pub id: u32,
    /// The client that issues the operation. Clients are numbered across all sites.
    pub client: u32,
    /// The scheduled time, in microseconds since the start of the run.
    pub at_us: u64,
    /// The operation. The expected value of a CAS is a placeholder unless `fixed_expectation` is set.
    pub op: Op,
    /// Whether a CAS uses the expected value in `op` instead of the last value that its client observed.
    #[serde(default)]
    pub fixed_expectation: bool,
    /// The node that receives the first attempt. By default, it is the one that last served the client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<HostId>,
}

impl ScriptedOp {
    /// Creates an operation that buys the seat `key` if the seat is free. Like any write, the operation writes its own
    /// ID as the value.
    pub fn purchase(id: u32, client: u32, at_us: u64, key: Key) -> ScriptedOp {
        let op = Op::Cas { key, expected: None, new: u64::from(id) };
        ScriptedOp { id, client, at_us, op, fixed_expectation: true, node: None }
    }
}

/// A materialized run, with its faults and operations listed explicitly. Failing runs are saved in this form, and the
/// shrinker operates on it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExplicitRun {
    /// The seed, which determines the remaining randomness: network jitter and the nodes' random choices.
    pub seed: u64,
    /// The name of the system that was recorded.
    pub system: String,
    /// The fault schedule, which overrides `faults` and `nemesis`.
    pub schedule: Vec<Fault>,
    /// The client script, which overrides `workload`.
    pub script: Vec<ScriptedOp>,
    /// The message faults. If `None`, they are derived by hashing, as configured by `messages` and the fault schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_faults: Option<Vec<MessageFault>>,
    /// The result of the recorded run.
    pub verdict: RecordedVerdict,
    /// For each fault that led to a violation, the node that was leader at its start, or an empty string. A replay under
    /// other leaders cannot show that the violation is fixed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaders: Vec<String>,
    /// The files that external programs read, and the machine on which they ran.
    #[serde(default)]
    pub inputs: recorded_inputs::RecordedInputs,
}

/// The result of a recorded run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecordedVerdict {
    /// The verdict.
    pub verdict: Verdict,
    /// The checks that failed.
    #[serde(default)]
    pub checks: Vec<CheckName>,
    /// The time at which the run ended because it had failed, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_early_ms: Option<u64>,
    /// The run's digest.
    pub digest: Digest,
}

impl RecordedVerdict {
    /// Returns `true` if the recorded run had a violation.
    pub fn is_violation(&self) -> bool {
        self.verdict == Verdict::Violation
    }
}

impl Scenario {
    /// Returns the simulator to run on. The default is turmoil, or `fast` for a recording.
    pub fn simulator(&self) -> SimulatorKind {
        self.sim.unwrap_or(if self.explicit.is_some() { SimulatorKind::Fast } else { SimulatorKind::Turmoil })
    }

    /// Sets the simulator.
    #[must_use]
    pub fn with_simulator(self, simulator: SimulatorKind) -> Scenario {
        Scenario { sim: Some(simulator), ..self }
    }

    /// Selects the `fast` simulator unless the scenario specifies one. Intended for long sweeps and interactive use.
    #[must_use]
    pub fn prefer_fast(self) -> Scenario {
        Scenario { sim: self.sim.or(Some(SimulatorKind::Fast)), ..self }
    }

    /// Returns `true` if each seed generates its own faults, with a nemesis or a swarm configuration.
    pub fn is_generated(&self) -> bool {
        self.explicit.is_none() && self.enumerate.is_none() && (self.nemesis.is_some() || self.swarm.is_some())
    }

    /// Returns the bound from which each seed selects a schedule. A recording has none, because it lists its faults.
    pub fn schedule_bound(&self) -> Option<&ScheduleBound> {
        self.enumerate.as_ref().filter(|_| self.explicit.is_none())
    }

    /// Returns the hosts and sites of a run.
    ///
    /// # Panics
    /// Panics if there are more than [`Topology::MAX_HOSTS`] hosts. Validation rejects such scenarios.
    pub fn topology(&self) -> Topology {
        Topology::from_sites(self.sites.iter().map(|site| SiteSpec {
            name: site.name.clone(),
            nodes: site.nodes,
            has_clients: site.clients > 0,
            is_witness: site.witness,
        }))
    }

    /// Returns the one-way latency between two hosts, in nanoseconds.
    pub fn one_way_latency_ns(&self, topology: &Topology, a: HostId, b: HostId) -> u64 {
        let name = |host| topology.site_index(host).map(|index| topology.sites[index].name.as_str());
        1_000_000
            * match (name(a), name(b)) {
                (Some(a), Some(b)) => self.latency.one_way_ms(a, b),
                _ => self.latency.local_ms,
            }
    }

    /// Returns the time without contact after which a dual-primary site takes over the other site's keys, in
    /// milliseconds.
    pub fn takeover_timeout_ms(&self) -> u64 {
        self.timing.takeover_after_ms.unwrap_or(self.timing.election_max_ms)
    }

    /// Returns the time within which a connected majority must serve its clients, in milliseconds. `election_ms` is the
    /// system's own maximum election timeout, if it does not use the scenario's.
    ///
    /// The limit is the sum of:
    /// * one lease period, to detect the loss of the leader;
    /// * one randomized election timeout;
    /// * three more election timeouts, for split votes and candidates with outdated logs;
    /// * time for each client to time out once at every node.
    pub fn majority_limit_ms(&self, election_ms: Option<u64>) -> u64 {
        let timing = &self.timing;
        let configured_ms = timing.election_max_ms.max(self.takeover_timeout_ms());
        let lease_ms = configured_ms.max(election_ms.max(timing.failover_ms).unwrap_or(0));
        5 * lease_ms + self.topology().node_count as u64 * timing.attempt_timeout_ms
    }

    /// Returns the site index of each client, ordered by client number.
    pub fn client_sites(&self) -> Vec<usize> {
        let sites = self.sites.iter().enumerate();
        sites.flat_map(|(index, site)| std::iter::repeat_n(index, usize::from(site.clients))).collect()
    }
}

impl TimingConfig {
    /// The longest response time, in milliseconds, for which the fixed times of generators and patterns are meant.
    const USUAL_RESPONSE_MS: u64 = 50;

    /// Returns the factor by which `response_ms` lengthens those times, which is at least 1.
    pub fn time_scale(&self) -> u64 {
        (self.response_ms.unwrap_or(0) / TimingConfig::USUAL_RESPONSE_MS).max(1)
    }
}

impl LatencyConfig {
    /// Returns the one-way latency between two sites in milliseconds, or the local latency if `a` and `b` are the same
    /// site.
    pub fn one_way_ms(&self, a: &str, b: &str) -> u64 {
        if a == b {
            return self.local_ms;
        }
        let pair =
            |between: &&SitePairLatency| (between.a == a && between.b == b) || (between.a == b && between.b == a);
        self.between.iter().find(pair).map_or(self.wan_ms, |between| between.ms)
    }
}

impl Default for LatencyConfig {
    fn default() -> Self {
        LatencyConfig { local_ms: 1, wan_ms: 10, between: Vec::new() }
    }
}

impl Default for TimingConfig {
    fn default() -> Self {
        TimingConfig {
            tick_ms: 1,
            duration_ms: 30_000,
            heartbeat_ms: 200,
            election_min_ms: 600,
            election_max_ms: 1200,
            takeover_after_ms: None,
            failover_ms: None,
            response_ms: None,
            attempt_timeout_ms: 500,
            operation_timeout_ms: 2000,
            late_refusal_ms: None,
        }
    }
}

impl Default for WorkloadConfig {
    fn default() -> Self {
        WorkloadConfig {
            operations: 1000,
            start_ms: 2000,
            keys: 8,
            get: 4,
            put: 3,
            delete: 0,
            cas: 3,
            clients: ClientBehaviour::default(),
            script: Vec::new(),
            reads_at_leaders: false,
            sale: false,
        }
    }
}
