//! openraft's type parameters, and the types that follow from them.

use super::runtime::HostRuntime;
use crate::kv::ApplyResult;
use openraft::errors::RPCError;
use openraft::storage::RaftStateMachine;
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf};
use openraft::{EmptyNode, EntryPayload};
use schism_openraft_node::observer::ObservedStateMachine;
use schism_trace::kv::Command;
use schism_trace::{HostId, LogPosition};

pub use super::node_id::NodeId;

openraft::declare_raft_types!(
    /// The store's Raft types. The response to membership and blank entries is `None`.
    pub TypeConfig:
        D = Command,
        R = Option<ApplyResult>,
        NodeId = NodeId,
        Node = EmptyNode,
        AsyncRuntime = HostRuntime,
);

/// A state machine for the store. Injected bugs replace the correct one.
pub trait StateMachine: RaftStateMachine<TypeConfig, SnapshotData = Vec<u8>> {}

impl<M: RaftStateMachine<TypeConfig, SnapshotData = Vec<u8>>> StateMachine for M {}

/// A running Raft node with the state machine `M`.
pub type Raft<M> = openraft::Raft<TypeConfig, ObservedStateMachine<TypeConfig, M, Vec<u8>>>;
/// A log entry.
pub type Entry = EntryOf<TypeConfig>;
/// The ID of a log entry: its leader and its index.
pub type LogId = LogIdOf<TypeConfig>;
/// A node's vote, and whether a quorum has granted it.
pub type Vote = VoteOf<TypeConfig>;
/// A membership and the ID of its entry.
pub type StoredMembership = StoredMembershipOf<TypeConfig>;
/// The last entry and the membership that a snapshot covers.
pub type SnapshotMeta = SnapshotMetaOf<TypeConfig>;
/// An encoded snapshot with its metadata.
pub type Snapshot = SnapshotOf<TypeConfig, Vec<u8>>;
/// The result of an RPC: the peer's response or an error.
pub type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// Returns the command in `entry`, or `None` for blank entries and membership changes.
pub fn entry_command(entry: &Entry) -> Option<Command> {
    match entry.payload {
        EntryPayload::Normal(command) => Some(command),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}

/// Returns the host on which a member runs.
pub fn host_id(node: NodeId) -> HostId {
    node.host
}

/// Converts a log ID to a position in the trace.
pub fn log_position(log_id: &LogId) -> LogPosition {
    LogPosition {
        term: log_id.leader_id.term,
        leader: log_id.leader_id.node_id.host,
        index: log_id.index,
    }
}
