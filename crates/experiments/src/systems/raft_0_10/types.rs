//! openraft's type parameters, what it calls the parts of a node's state ([`schism::systems::storage::durable`]), and how
//! its ids map to those of the trace.

use super::runtime::HostRuntime;
use openraft_0_10::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft_0_10::{EmptyNode, EntryPayload, StoredMembership};
use schism::kv::{Applied, Command};
use schism::systems::storage::durable::{self, Engine, Payload};
use schism::trace::{HostId, LogPosition};

pub(crate) use schism::systems::observer::{host_id, node_id};
pub(crate) use schism_openraft::position;

/// A Raft node's id: its host id.
pub(crate) type NodeId = u64;

openraft_0_10::declare_raft_types!(
    /// The store's Raft types. The response to membership and blank entries is `None`.
    pub(crate) Types:
        D = Command,
        R = Option<Applied>,
        NodeId = u64,
        Node = EmptyNode,
        AsyncRuntime = HostRuntime,
);

/// A log entry.
pub(crate) type Entry = EntryOf<Types>;
/// The identity of a log entry.
pub(crate) type LogId = LogIdOf<Types>;
/// Who a node has voted for, and whether a quorum has.
pub(crate) type Vote = VoteOf<Types>;
/// Members, and where the log says so.
pub(crate) type Members = StoredMembershipOf<Types>;
/// What a snapshot covers.
pub(crate) type SnapshotMeta = SnapshotMetaOf<Types>;
/// A snapshot, in bytes.
pub(crate) type Snapshot = openraft_0_10::type_config::alias::SnapshotOf<Types, Vec<u8>>;

/// What a node's disk holds beside the state machine.
pub(crate) type Disk = durable::Disk<Types>;
/// A snapshot on disk.
pub(crate) type StoredSnapshot = durable::StoredSnapshot<Types>;
/// The state machine.
pub(crate) type Machine = durable::Machine<Types>;
/// One change of a node's durable state.
pub(crate) type Change = durable::Change<Types>;
/// The changes that applying some entries made.
pub(crate) type Effects = durable::Effects<Types>;

impl Engine for Types {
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

    fn traced(position: &LogId) -> LogPosition {
        self::position(position)
    }

    fn voted(vote: &Vote) -> (u64, HostId) {
        (vote.leader_id.term, host_id(vote.leader_id.node_id))
    }

    fn payload(entry: Entry) -> Payload<Types> {
        match entry.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(command) => Payload::Command(command),
            EntryPayload::Membership(members) => Payload::Members(StoredMembership::new(Some(entry.log_id), members)),
        }
    }

    fn meta(applied: Option<LogId>, members: &Members) -> SnapshotMeta {
        SnapshotMeta { last_log_id: applied, last_membership: members.clone() }
    }
}

/// A stored snapshot as openraft has it.
pub(crate) fn snapshot(stored: StoredSnapshot) -> Snapshot {
    Snapshot { meta: stored.meta, snapshot: stored.data }
}

/// The command that an entry carries; none for blank entries and membership changes.
pub(crate) fn command(entry: &Entry) -> Option<&Command> {
    match &entry.payload {
        EntryPayload::Normal(command) => Some(command),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}
