//! What has been measured of a system.

use crate::FaultAssumptions;
use schism_checks::CheckName;
use schism_faults::kinds::FaultKindId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The shortest attempt, as a multiple of the system's latency.
const MIN_TIMEOUT_LATENCIES: u64 = 8;

/// The behaviour of a system, as declared and as measured in a few short runs. Times are in milliseconds, and are `None`
/// if the event did not occur.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemProfile {
    /// The declared assumptions. Their `nodes` are the sizes that the scenario permits too, with the usual one first.
    pub assumptions: FaultAssumptions,
    /// The number of stateless nodes, which is the same at every size.
    #[serde(default)]
    pub stateless_count: u16,
    /// The declared maximum election timeout, if the system does not use the scenario's.
    pub election_ms: Option<u64>,
    /// Whether the system promises to serve while a majority of its nodes is connected.
    pub promises_failover: bool,
    /// Each size at which the cluster does not work even without faults, with the reason.
    pub skipped_sizes: Vec<(u16, String)>,
    /// Whether the system lists its sizes, and so promises to work at each.
    #[serde(default)]
    pub lists_sizes: bool,
    /// The seeds of the measurements that had a violation. A search runs them like its own seeds.
    pub failed_measurements: Vec<u64>,
    /// The median time to serve a read or a write without faults, whichever is longer.
    pub latency_ms: Option<u64>,
    /// The longest time for which the leader was isolated.
    pub isolation_ms: Option<u64>,
    /// The time from the isolation of the leader until another node acknowledges a write.
    pub failover_ms: Option<u64>,
    /// The time for which an isolated leader still serves reads.
    pub lease_ms: Option<u64>,
    /// The time from a restart of all nodes until a request is served.
    pub restart_ms: Option<u64>,
    /// Whether the nodes sync their disks, or declare that they store data on them.
    pub syncs: bool,
    /// Whether the nodes record the events of a replicated log, for which triggered faults can wait.
    pub records_log: bool,
    /// The names of the commands that an operator can run.
    pub commands: Vec<String>,
    /// Whether faults can target single processes of a node.
    pub has_named_processes: bool,
}

impl SystemProfile {
    /// Returns the size of most clusters of a search.
    ///
    /// # Panics
    /// Panics if no size is permitted.
    pub fn usual_nodes(&self) -> u16 {
        self.assumptions.nodes[0]
    }

    /// Returns the number of members in a cluster of the usual size.
    pub(super) fn usual_members(&self) -> u16 {
        self.usual_nodes().saturating_sub(self.stateless_count)
    }

    /// Returns the shortest time that a client should wait for a response, or 0 if the latency is unknown.
    pub(super) fn min_timeout_ms(&self) -> u64 {
        MIN_TIMEOUT_LATENCIES * self.latency_ms.unwrap_or(0)
    }

    /// Returns the kinds of fault that take one node out of the cluster and that the system tolerates, best first.
    pub(super) fn outage_kinds(&self) -> Vec<FaultKindId> {
        [FaultKindId::Isolate, FaultKindId::Pause, FaultKindId::Crash]
            .into_iter()
            .filter(|kind| self.tolerates(*kind))
            .collect()
    }

    pub(super) fn tolerates(&self, kind: FaultKindId) -> bool {
        !self.assumptions.excluded_faults.contains(&kind)
    }

    /// Returns the promised property that only a long outage of a node exercises, if there is one.
    pub fn property_of_long_outages(&self) -> Option<CheckName> {
        let applies = self.promises_failover && self.usual_members() > 2 && !self.outage_kinds().is_empty();
        applies.then_some(CheckName::ConnectedMajority)
    }

    /// Returns a size that the system lists but that does not work even without faults, with the reason.
    pub fn broken_listed_size(&self) -> Option<&(u16, String)> {
        if self.lists_sizes {
            self.skipped_sizes.first()
        } else {
            None
        }
    }

    /// Describes each size that was left out, each time that could not be measured, and each violation.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for (nodes, problem) in &self.skipped_sizes {
            notes.push(format!(
                "a cluster of {nodes} is left out, because it does not work without faults: {problem}"
            ));
        }

        if let Some(isolation_ms) = self.isolation_ms
            && self.failover_ms.is_none()
        {
            let declared = match self.election_ms {
                Some(ms) => format!("the declared {ms} ms as"),
                None => "the scenario's".to_owned(),
            };
            notes.push(format!(
                "no node took over within {} s of an isolation; using {declared} election timeout",
                isolation_ms / 1000
            ));
            if self.promises_failover {
                notes.push(
                    "if no node should take over, put `failover = false` at the top of the system file".to_owned(),
                );
            }
        }

        if self.latency_ms.is_none() {
            notes.push("no latency could be measured; using the scenario's timeouts".to_owned());
        }
        for seed in &self.failed_measurements {
            notes.push(format!("a measurement failed; it is seed {seed}"));
        }
        notes
    }

    pub(super) fn works_with(&self, nodes: u16) -> bool {
        self.skipped_sizes.iter().all(|(skipped, _)| *skipped != nodes)
    }
}

impl fmt::Display for SystemProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let times = [
            ("latency", self.latency_ms),
            ("failover", self.failover_ms),
            ("lease", self.lease_ms),
            ("restart", self.restart_ms),
        ];
        for (name, time) in times {
            if let Some(ms) = time {
                write!(f, "{name} {ms} ms, ")?;
            }
        }

        let mut sizes = self.assumptions.nodes.clone();
        sizes.retain(|nodes| self.works_with(*nodes));
        sizes.sort_unstable();

        let noun = if sizes == [1] { "node" } else { "nodes" };
        let sizes: Vec<String> = sizes.iter().map(u16::to_string).collect();
        write!(f, "{} {noun}", sizes.join("/"))
    }
}
