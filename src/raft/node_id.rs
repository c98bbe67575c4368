//! The ID of a member of the cluster.
//!
//! Raft assumes that a member never forgets a vote or an entry. A node with a new disk has forgotten all of them, so it
//! must be a new member with a new ID (Raft dissertation, section 3.8). Under its old ID, it could vote twice in a term.
//! It would also find itself in old configurations while it replays the log, and could elect itself under one of them.

use crate::host::{Host, NodeNumber};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The ID of a Raft node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId {
    /// The node's number, by which its peers reach it.
    pub number: NodeNumber,
    /// The node's disk.
    pub incarnation: Incarnation,
}

/// The identity of a node's data. It survives a restart, but not the loss of the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Incarnation {
    /// The disk with which the node founded the cluster.
    Founder,
    /// Any other disk, with a random number.
    Replacement(u64),
}

/// What an empty disk means. It may belong to a new cluster or to a replaced machine, and only the operator can know which.
/// If nodes always took it for a new cluster, replaced machines would found a second one (Raft dissertation, section 4.4).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bootstrap {
    /// The node is one of the founders, and has never started before.
    NewCluster,
    /// The node waits until a leader adds it.
    ExistingCluster,
}

impl Bootstrap {
    /// Chooses the ID of the node on `host`, whose disk is empty.
    pub fn choose_id(self, host: &impl Host) -> NodeId {
        let incarnation = match self {
            Bootstrap::NewCluster => Incarnation::Founder,
            Bootstrap::ExistingCluster => Incarnation::Replacement(host.random()),
        };
        NodeId {
            number: host.number(),
            incarnation,
        }
    }
}

impl NodeId {
    /// Returns the ID of the founding member with this number.
    pub fn founder(number: NodeNumber) -> NodeId {
        NodeId {
            number,
            incarnation: Incarnation::Founder,
        }
    }
}

/// openraft's test suites create IDs from numbers.
impl From<u64> for NodeId {
    fn from(number: u64) -> NodeId {
        NodeId::founder(NodeNumber(number as u16))
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.incarnation {
            Incarnation::Founder => write!(f, "{}", self.number),
            Incarnation::Replacement(number) => write!(f, "{}-{number:x}", self.number),
        }
    }
}
