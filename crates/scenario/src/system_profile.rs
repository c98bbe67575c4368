//! What has been measured of a system.

use schism_trace::FaultAssumptions;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The behaviour of a system, as measured in a few short runs. Times are in milliseconds, and are `None` if the event
/// did not occur.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemProfile {
    /// The declared assumptions. Their `nodes` are narrowed to the sizes at which the cluster works without faults.
    pub assumptions: FaultAssumptions,
    /// The reason why each other size was left out.
    pub skipped_sizes: Vec<String>,
    /// The time in which three of four requests are served without faults.
    pub latency_ms: Option<u64>,
    /// The time from the isolation of the leader until another node acknowledges a write.
    pub failover_ms: Option<u64>,
    /// The time for which an isolated leader still serves reads.
    pub lease_ms: Option<u64>,
    /// The time from a restart of all nodes until a request is served.
    pub restart_ms: Option<u64>,
    /// Whether the nodes sync their disks.
    pub syncs: bool,
    /// Whether the nodes record the events of a replicated log, for which triggered faults can wait.
    pub records_log: bool,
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
            time.map_or_else(|| Ok(()), |ms| write!(f, "{name} {ms} ms, "))?;
        }
        match self.assumptions.nodes {
            [1, 1] => write!(f, "1 node"),
            [min, max] if min == max => write!(f, "{min} nodes"),
            [min, max] => write!(f, "{min} to {max} nodes"),
        }
    }
}
