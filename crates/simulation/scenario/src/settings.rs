//! The cluster, its timing and its configuration: what a scenario and each of its runs have in common.

use crate::{DisplayNames, HostSettings, ScenarioError, SystemExpectation};
use schism_faults::schedule::MessageChaos;
use schism_faults::topology::{SiteSpec, Topology};
use schism_sim::sim::SimulatorKind;
use schism_trace::HostId;
use schism_trace::time::{DurationExt, ScenarioTime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::time::Duration;

/// The parameters of a run other than its faults and operations. The factory of a system sees only these.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RunSettings {
    /// The name used on the command line. May contain lower-case letters, digits and hyphens.
    pub name: String,
    /// A one-line title.
    pub title: String,
    /// A description of the events in the scenario and the behaviour to look for.
    #[serde(default)]
    pub description: String,
    /// The simulator, if the file specifies one. See [`RunSettings::simulator`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sim: Option<SimulatorKind>,
    /// The data centres. Nodes are numbered `n1`, `n2`, ... across all sites, in order.
    pub sites: Vec<SiteConfig>,
    /// The roles, names and date of the hosts. They come from the system, not from the scenario.
    #[serde(default, skip_serializing_if = "HostSettings::is_empty")]
    pub hosts: HostSettings,
    /// One-way latencies.
    #[serde(default)]
    pub latency: LatencyConfig,
    /// The run duration and the protocol timeouts.
    #[serde(default)]
    pub timing: TimingConfig,
    /// Display names for clients and keys.
    #[serde(default, skip_serializing_if = "DisplayNames::is_empty")]
    pub names: DisplayNames,
    /// Per-message faults that apply throughout the run.
    #[serde(default)]
    pub messages: MessageChaos,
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
    /// Whether the systems built on openraft or raft-rs hold a pre-vote before an election. `None` uses their default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pre_vote: Option<bool>,
    /// The number of client sessions that the systems built on openraft keep. `None` uses their default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_sessions: Option<NonZeroUsize>,
    /// The number of obsolete bytes that the systems built on openraft always leave in a journal before they compact
    /// it. `None` uses their default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal_slack_bytes: Option<u32>,
    /// The longest random delay of a storage call in the systems built on openraft. Calls on snapshots take longer.
    /// `None` means no delay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_delay_ms: Option<u16>,
    /// The commands of an openraft application that the shrinker has simplified.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub simplified_commands: Vec<SimplifiedCommand>,
    /// The starts at which the operator tells the nodes of a built-in Raft system to found the cluster. `None` means
    /// only the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<BootstrapPolicy>,
    /// The storage quota of each node of an external program, in bytes of keys and values. `None` means unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_bytes: Option<u64>,
    /// The rules for what survives a power loss in a data directory. `None` means ext4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crash_model: Option<schism_disk::crash_model::CrashModel>,
    /// Whether the nodes of an external program must report their Raft state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_raft_state: bool,
    /// Whether the cluster must stay available while its members change, by the rules of the Raft dissertation's
    /// section 4.2.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_available_reconfiguration: bool,
    /// The expected result for each system, keyed by system name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub expect: BTreeMap<String, SystemExpectation>,
}

/// The way from the command that a proptest strategy generates for an operation to a simpler one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SimplifiedCommand {
    /// The ID of the operation.
    pub operation: u32,
    /// The steps, in order.
    pub steps: Vec<ShrinkStep>,
}

/// A method of proptest's `ValueTree`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ShrinkStep {
    /// Tries a simpler value.
    Simplify,
    /// Partly undoes the last simplification.
    Complicate,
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
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct SiteConfig {
    /// The site name, which faults can use as a target.
    pub name: String,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of clients at this site. They share one client host. A site with no clients has no client host.
    #[serde(default)]
    pub clients: u16,
    /// Whether this is a witness site, whose nodes vote but never serve clients.
    #[serde(default)]
    pub witness: bool,
    /// Whether this is a standby site. A standby is not the home of any key, but takes over the keys when it loses
    /// contact with the other sites. With a standby, dual-primary has a single primary until a partition occurs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
}

impl SiteConfig {
    /// Creates a site with the given numbers of nodes and clients.
    pub fn new(name: &str, nodes: u16, clients: u16) -> SiteConfig {
        SiteConfig {
            name: name.into(),
            nodes,
            clients,
            witness: false,
            standby: false,
        }
    }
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
    /// The client timeout for an operation, including retries. No response is awaited beyond it, but the failure is
    /// recorded only after the back-off that follows the last attempt.
    pub operation_timeout_ms: u64,
    /// The time after which a refused write is recorded as failed, instead of being retried. A node that has held a write
    /// may have replicated it, and a retry would hide that the refusal was wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_refusal_ms: Option<u64>,
}

impl RunSettings {
    /// Returns the simulator to run on. The default is turmoil.
    pub fn simulator(&self) -> SimulatorKind {
        self.sim.unwrap_or(SimulatorKind::Turmoil)
    }

    /// Adds what the file of `system` expects in this scenario. `own` has its expectations by the name of the scenario.
    ///
    /// # Errors
    /// Returns an error if the scenario expects another result, because one of the two would be ignored.
    #[doc(hidden)]
    pub fn add_expectation(
        &mut self,
        system: &str,
        own: &BTreeMap<String, SystemExpectation>,
    ) -> Result<(), ScenarioError> {
        let Some(own) = own.get(&self.name) else { return Ok(()) };
        if *self.expect.entry(system.to_owned()).or_insert_with(|| own.clone()) == *own {
            return Ok(());
        }

        let problem = format!("the two files expect different results of `{system}`");
        let help = "remove the `expect` table of the scenario or of the system file, or change the scenario's `name`";
        Err(ScenarioError::without_location(&self.name, problem, help.to_owned()))
    }

    /// Returns the fields that configure the built-in Raft systems and are set, each with the reason why a user's own system
    /// is not tested with it. `snapshot_entries` and `retained_entries` are left out, because built-in scenarios set them.
    #[doc(hidden)]
    pub fn unapplied_raft_fields(&self) -> BTreeMap<String, String> {
        const REASON: &str = "the field does not reach this system; remove it, and configure the system itself";

        let fields = [
            ("entries_per_message", self.entries_per_message.is_some()),
            ("pre_vote", self.pre_vote.is_some()),
            ("max_sessions", self.max_sessions.is_some()),
            ("journal_slack_bytes", self.journal_slack_bytes.is_some()),
            ("storage_delay_ms", self.storage_delay_ms.is_some()),
            ("bootstrap", self.bootstrap.is_some()),
        ];
        let set_fields = fields.into_iter().filter(|(_, is_set)| *is_set);
        set_fields
            .map(|(name, _)| (name.to_owned(), REASON.to_owned()))
            .collect()
    }

    /// Selects the `fast` simulator unless one is specified. Intended for long sweeps and interactive use.
    pub fn prefer_fast(&mut self) {
        self.sim.get_or_insert(SimulatorKind::Fast);
    }

    /// Returns the durations at which the behaviour of the system under test changes (its timeouts and heartbeat
    /// interval), in milliseconds and in ascending order.
    pub fn timing_thresholds_ms(&self) -> Vec<u64> {
        let timing = &self.timing;
        let mut thresholds = vec![
            timing.heartbeat_ms,
            timing.election_min_ms,
            timing.election_max_ms,
            self.takeover_timeout().whole_millis(),
            timing.failover_ms.unwrap_or(timing.election_max_ms),
            timing.attempt_timeout_ms,
            timing.operation_timeout_ms,
        ];
        thresholds.sort_unstable();
        thresholds.dedup();
        thresholds
    }

    /// Returns the hosts and sites of a run.
    ///
    /// # Panics
    /// Panics if there are more than [`Topology::MAX_HOSTS`] hosts. Validation rejects such scenarios.
    pub fn topology(&self) -> Topology {
        let mut topology = Topology::from_sites(self.sites.iter().map(|site| SiteSpec {
            name: site.name.clone(),
            nodes: site.nodes,
            has_clients: site.clients > 0,
            is_witness: site.witness,
        }));

        let hosts = &self.hosts;
        topology.stateless_nodes = topology.node_ids().filter(|node| hosts.is_stateless(*node)).collect();
        topology.internal_nodes = topology.node_ids().filter(|node| !hosts.is_serving(*node)).collect();
        if hosts.hostnames.is_some() {
            topology.dns_names = topology.node_ids().map(|node| (node, hosts.hostname(node))).collect();
        }
        topology
    }

    /// Returns the one-way latency between two hosts.
    pub fn one_way_latency(&self, topology: &Topology, a: HostId, b: HostId) -> Duration {
        let name = |host| {
            topology
                .site_index(host)
                .map(|index| topology.sites[index].name.as_str())
        };
        let latency_ms = match (name(a), name(b)) {
            (Some(a), Some(b)) => self.latency.one_way_ms(a, b),
            _ => self.latency.local_ms,
        };
        Duration::from_millis(latency_ms)
    }

    /// Returns the time without contact after which a dual-primary site takes over the other site's keys.
    pub fn takeover_timeout(&self) -> Duration {
        Duration::from_millis(self.timing.takeover_after_ms.unwrap_or(self.timing.election_max_ms))
    }

    /// Returns the time within which a connected majority must serve its clients. `election` is the system's own
    /// maximum election timeout, if it does not use the scenario's.
    ///
    /// The limit is the sum of:
    /// * one lease period, to detect the loss of the leader;
    /// * one randomized election timeout;
    /// * three more election timeouts, for split votes and candidates with outdated logs;
    /// * time for each client to time out once at every node.
    pub fn majority_limit(&self, election: Option<Duration>) -> Duration {
        let timing = &self.timing;
        let configured = timing.election_max().max(self.takeover_timeout());
        let lease = configured.max(election.max(timing.failover()).unwrap_or_default());
        5 * lease + self.topology().node_count as u32 * timing.attempt_timeout()
    }

    /// Returns the site index of each client, ordered by client number.
    pub fn client_sites(&self) -> Vec<usize> {
        let sites = self.sites.iter().enumerate();
        sites
            .flat_map(|(index, site)| std::iter::repeat_n(index, usize::from(site.clients)))
            .collect()
    }
}

impl TimingConfig {
    /// The longest response time, in milliseconds, for which the fixed times of generators and patterns are meant.
    const USUAL_RESPONSE_MS: u64 = 50;

    /// Returns the factor by which `response_ms` lengthens those times, which is at least 1.
    pub fn time_scale(&self) -> u64 {
        (self.response_ms.unwrap_or(0) / TimingConfig::USUAL_RESPONSE_MS).max(1)
    }

    /// Returns the maximum tick length.
    pub fn tick(&self) -> Duration {
        Duration::from_millis(self.tick_ms)
    }

    /// Returns the duration of the workload and faults.
    pub fn duration(&self) -> Duration {
        Duration::from_millis(self.duration_ms)
    }

    /// Returns the time at which the workload and faults end.
    pub fn end(&self) -> ScenarioTime {
        ScenarioTime::from_millis(self.duration_ms)
    }

    /// Returns the heartbeat interval.
    pub fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms)
    }

    /// Returns the minimum election timeout.
    pub fn election_min(&self) -> Duration {
        Duration::from_millis(self.election_min_ms)
    }

    /// Returns the maximum election timeout.
    pub fn election_max(&self) -> Duration {
        Duration::from_millis(self.election_max_ms)
    }

    /// Returns the time that the system takes to replace its leader or to restart, if it is specified.
    pub fn failover(&self) -> Option<Duration> {
        self.failover_ms.map(Duration::from_millis)
    }

    /// Returns the client timeout for a single attempt.
    pub fn attempt_timeout(&self) -> Duration {
        Duration::from_millis(self.attempt_timeout_ms)
    }

    /// Returns the client timeout for an operation, including retries.
    pub fn operation_timeout(&self) -> Duration {
        Duration::from_millis(self.operation_timeout_ms)
    }

    /// Returns the time after which a refused write is recorded as failed, if there is one.
    pub fn late_refusal(&self) -> Option<Duration> {
        self.late_refusal_ms.map(Duration::from_millis)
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
        LatencyConfig {
            local_ms: 1,
            wan_ms: 10,
            between: Vec::new(),
        }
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
