//! The node state of [`crate::storage::state_types`], instantiated with openraft's types.

use super::type_config::{self, Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig, Vote, host_id};
use crate::storage::state_types::{self, EngineTypes, LogPayload};
use openraft::EntryPayload;
use schism_trace::{HostId, LogPosition};

/// A node's persistent state other than the state machine.
pub type RaftPersistentState = state_types::DurableLog<TypeConfig>;
/// A snapshot on disk.
pub type StoredSnapshot = state_types::StoredSnapshot<TypeConfig>;
/// The applied state of the state machine.
pub type RaftAppliedState = state_types::AppliedState<TypeConfig>;
/// A change to a node's durable state.
pub type RaftStateChange = state_types::StateChange<TypeConfig>;
/// The state changes that result from applying a batch of entries.
pub type RaftApplyEffects = state_types::ApplyEffects<TypeConfig>;

impl EngineTypes for TypeConfig {
    const FORMAT: &'static str = "schism raft storage 1";
    type Vote = Vote;
    type Position = LogId;
    type Members = StoredMembership;
    type Entry = Entry;
    type SnapshotMeta = SnapshotMeta;

    fn index(position: &LogId) -> u64 {
        position.index
    }

    fn position(entry: &Entry) -> LogId {
        entry.log_id
    }

    fn trace_position(position: &LogId) -> LogPosition {
        type_config::log_position(position)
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

    fn snapshot_meta(applied: Option<LogId>, members: &Self::Members) -> Self::SnapshotMeta {
        SnapshotMeta {
            last_log_id: applied,
            last_membership: members.clone(),
        }
    }
}

impl From<StoredSnapshot> for Snapshot {
    fn from(stored: StoredSnapshot) -> Snapshot {
        Snapshot {
            meta: stored.meta,
            snapshot: stored.data,
        }
    }
}
