//! What a system declares about the faults that it tolerates.

use schism_faults::kinds::FaultKindId;
use serde::{Deserialize, Serialize};

/// The conditions under which a system keeps its promises. An adaptive scenario generates no others, and no
/// scenario generates an excluded fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct FaultAssumptions {
    /// The permitted numbers of nodes, such as `[3, 5]`. The default permits 1 to 15.
    pub nodes: Vec<u16>,
    /// The kinds of fault that the system does not tolerate, such as `power_loss`.
    pub excluded_faults: Vec<FaultKindId>,
    /// Whether the cluster survives damage to a file on one node. Most systems assume that synced data stays intact.
    pub tolerates_corruption: bool,
    /// Whether the cluster survives the replacement of one node's disk with an empty one. Raft and Paxos alone do not.
    pub tolerates_disk_loss: bool,
    /// The maximum drift of a clock, in parts per million. The default is the most that NTP corrects (RFC 5905).
    pub max_drift_ppm: u64,
    /// The maximum offset of a wall clock, in milliseconds.
    pub max_offset_ms: u64,
    /// Whether the system states a bound on its clocks itself. Every generator then keeps to both bounds.
    #[doc(hidden)]
    #[serde(skip)]
    pub states_clock_bounds: bool,
}

impl Default for FaultAssumptions {
    fn default() -> FaultAssumptions {
        FaultAssumptions {
            nodes: (1..=15).collect(),
            excluded_faults: Vec::new(),
            tolerates_corruption: false,
            tolerates_disk_loss: false,
            max_drift_ppm: 500,
            max_offset_ms: 2000,
            states_clock_bounds: false,
        }
    }
}
