//! openraft's type parameters, and conversions from openraft's types to the persistent state
//! ([`schism::systems::storage::state_types`]) and to trace IDs.

use super::async_runtime::HostRuntime;
use openraft_0_10::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft_0_10::{EmptyNode, EntryPayload, StoredMembership};
use schism::kv::{ApplyResult, Command};
use schism::systems::storage::state_types::{self, EngineTypes, LogPayload};
use schism::trace::{HostId, LogPosition};

pub(crate) use schism::systems::storage_observer::{host_id, node_id};
pub(crate) use schism_openraft::log_position;

/// A Raft node ID, equal to the host ID.
pub(crate) type NodeId = u64;

openraft_0_10::declare_raft_types!(
    /// The store's Raft types. The response to membership and blank entries is `None`.
    pub(crate) TypeConfig:
        D = Command,
        R = Option<ApplyResult>,
        NodeId = u64,
        Node = EmptyNode,
        AsyncRuntime = HostRuntime,
);

/// A log entry.
pub(crate) type Entry = EntryOf<TypeConfig>;
/// The ID of a log entry.
pub(crate) type LogId = LogIdOf<TypeConfig>;
/// A node's vote, and whether a quorum has granted it.
pub(crate) type Vote = VoteOf<TypeConfig>;
/// A membership and the log ID of its entry.
pub(crate) type Members = StoredMembershipOf<TypeConfig>;
/// The metadata of a snapshot.
pub(crate) type SnapshotMeta = SnapshotMetaOf<TypeConfig>;
/// A serialized snapshot.
pub(crate) type Snapshot = openraft_0_10::type_config::alias::SnapshotOf<TypeConfig, Vec<u8>>;

/// The persistent state other than the state machine.
pub(crate) type Disk = state_types::DurableLog<TypeConfig>;
/// A snapshot on disk.
pub(crate) type StoredSnapshot = state_types::StoredSnapshot<TypeConfig>;
/// The state machine.
pub(crate) type Machine = state_types::AppliedState<TypeConfig>;
/// A change to the persistent state.
pub(crate) type Change = state_types::StateChange<TypeConfig>;
/// The changes made by applying entries.
pub(crate) type Effects = state_types::ApplyEffects<TypeConfig>;

impl EngineTypes for TypeConfig {
    const FORMAT: &'static str = "schism raft-0.10 storage 1";
    type Vote = Vote;
    type Position = LogId;
    type Members = Members;
    type Entry = Entry;
    type SnapshotMeta = SnapshotMeta;

    fn index(position: &LogId) -> u64 {
        position.index
    }

    fn position(entry: &Entry) -> LogId {
        entry.log_id
    }

    fn trace_position(position: &LogId) -> LogPosition {
        self::log_position(position)
    }

    fn term_and_candidate(vote: &Vote) -> (u64, HostId) {
        (vote.leader_id.term, host_id(vote.leader_id.node_id))
    }

    fn payload(entry: Entry) -> LogPayload<TypeConfig> {
        match entry.payload {
            EntryPayload::Blank => LogPayload::Blank,
            EntryPayload::Normal(command) => LogPayload::Command(command),
            EntryPayload::Membership(members) => {
                LogPayload::Members(StoredMembership::new(Some(entry.log_id), members))
            }
        }
    }

    fn snapshot_meta(applied: Option<LogId>, members: &Members) -> SnapshotMeta {
        SnapshotMeta { last_log_id: applied, last_membership: members.clone() }
    }
}

/// Converts a stored snapshot to an openraft snapshot.
pub(crate) fn to_raft_snapshot(stored: StoredSnapshot) -> Snapshot {
    Snapshot { meta: stored.meta, snapshot: stored.data }
}

/// Returns the command in `entry`, or `None` for blank entries and membership changes.
pub(crate) fn entry_command(entry: &Entry) -> Option<&Command> {
    match &entry.payload {
        EntryPayload::Normal(command) => Some(command),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}
