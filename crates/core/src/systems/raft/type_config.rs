//! openraft's type parameters, and conversions from its IDs to those of the trace.

use super::runtime::HostRuntime;
use crate::kv::{ApplyResult, Command};
use crate::trace::LogPosition;
use openraft::{EmptyNode, LogId};
use std::io::Cursor;

pub use crate::systems::storage_observer::{host_id, node_id};

/// A Raft node's ID, which equals its host ID.
pub type NodeId = u64;

openraft::declare_raft_types!(
    /// The store's Raft types. The response to membership and blank entries is `None`.
    pub TypeConfig:
        D = Command,
        R = Option<ApplyResult>,
        NodeId = u64,
        Node = EmptyNode,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = Cursor<Vec<u8>>,
        AsyncRuntime = HostRuntime,
);

/// A running Raft node.
pub type Raft = openraft::Raft<TypeConfig>;
/// A log entry.
pub type Entry = openraft::Entry<TypeConfig>;
/// A storage error.
pub type StorageError = openraft::StorageError<NodeId>;

/// Converts an openraft log ID to a trace position.
pub fn log_position(log_id: &LogId<NodeId>) -> LogPosition {
    LogPosition { term: log_id.leader_id.term, leader: host_id(log_id.leader_id.node_id), index: log_id.index }
}
