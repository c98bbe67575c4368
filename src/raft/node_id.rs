//! The ID of a member of the cluster.
//!
//! Raft assumes that a member never forgets a vote or an entry. A node with a new disk has forgotten all of them, so it
//! must be a new member with a new ID (Raft dissertation, section 3.8). Under its old ID, it could vote twice in a term.
//! It would also find itself in old configurations while it replays the log, and could elect itself under one of them.

use crate::storage::state_types::Incarnation;
use schism_trace::HostId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The ID of a Raft node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId {
    /// The node's address.
    pub host: HostId,
    /// The node's disk.
    pub incarnation: Incarnation,
}

impl NodeId {
    /// Returns the ID of the founding member on `host`.
    pub fn founder(host: HostId) -> NodeId {
        NodeId {
            host,
            incarnation: Incarnation::Founder,
        }
    }
}

/// openraft's test suites create IDs from numbers.
impl From<u64> for NodeId {
    fn from(number: u64) -> NodeId {
        NodeId::founder(HostId(number as u16))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.incarnation {
            Incarnation::Founder => write!(f, "{}", self.host),
            Incarnation::Replacement(number) => write!(f, "{}-{number:x}", self.host),
        }
    }
}
