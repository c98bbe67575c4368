//! The node state of [`crate::systems::storage::state_types`], instantiated with openraft's types.

use super::type_config::{self, Entry, NodeId, TypeConfig, host_id};
use crate::systems::storage::state_types::{self, EngineTypes, LogPayload};
use crate::trace::{HostId, LogPosition};
use openraft::{EmptyNode, EntryPayload, LogId, Snapshot, SnapshotMeta, StoredMembership, Vote};
use std::io::Cursor;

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
    type Vote = Vote<NodeId>;
    type Position = LogId<NodeId>;
    type Members = StoredMembership<NodeId, EmptyNode>;
    type Entry = Entry;
    type SnapshotMeta = SnapshotMeta<NodeId, EmptyNode>;

    fn index(position: &LogId<NodeId>) -> u64 {
        position.index
    }

    fn position(entry: &Entry) -> LogId<NodeId> {
        entry.log_id
    }

    fn trace_position(position: &LogId<NodeId>) -> LogPosition {
        type_config::log_position(position)
    }

    fn term_and_candidate(vote: &Vote<NodeId>) -> (u64, HostId) {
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

    fn snapshot_meta(applied: Option<LogId<NodeId>>, members: &Self::Members) -> Self::SnapshotMeta {
        let snapshot_id = applied.map_or_else(String::new, |log_id| log_id.to_string());
        SnapshotMeta { last_log_id: applied, last_membership: members.clone(), snapshot_id }
    }
}

/// The state that a leader had before it restarted. After the restart, the node continues as leader in the same term.
#[derive(Debug, Clone, Copy)]
pub struct PriorLeadership {
    /// The term in which the node was leader.
    pub term: u64,
    /// The last log index. No later entry was acknowledged.
    pub last_index: u64,
}

impl RaftPersistentState {
    /// Returns the term and last index if `node`, the owner of this state, was leader when its process ended.
    pub fn prior_leadership(&self, node: NodeId) -> Option<PriorLeadership> {
        let vote = self.vote.filter(|vote| vote.committed && vote.leader_id.node_id == node)?;
        Some(PriorLeadership { term: vote.leader_id.term, last_index: self.last_position()?.index })
    }
}

impl From<StoredSnapshot> for Snapshot<TypeConfig> {
    fn from(stored: StoredSnapshot) -> Snapshot<TypeConfig> {
        Snapshot { meta: stored.meta, snapshot: Box::new(Cursor::new(stored.data)) }
    }
}
