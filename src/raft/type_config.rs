//! openraft's type parameters, and the types that follow from them.

use super::node_id::NodeId;
use crate::host::Host;
use crate::kv::{ApplyResult, Command};
use bytes::Bytes;
use openraft::impls::{self, BasicNode, leader_id_adv};
use openraft::vote::RaftLeaderId;
use openraft::{OptionalSend, RaftTypeConfig};
use std::cmp::Ordering;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

/// A leader or a candidate, and its term.
pub type LeaderId = leader_id_adv::LeaderId<u64, NodeId>;
type CommittedLeaderId = <LeaderId as RaftLeaderId>::Committed;
/// The ID of a log entry: its leader and its index.
pub type LogId = openraft::LogId<CommittedLeaderId>;
/// A node's vote, and whether a quorum has granted it.
pub type Vote = impls::Vote<LeaderId>;
/// The voters and the learners, each with its network address.
pub type Membership = impls::Membership<NodeId, BasicNode>;
/// A client's command, new members, or nothing.
pub type Payload = impls::EntryPayload<Arc<Command>, Membership>;
/// A log entry.
pub type Entry = impls::Entry<CommittedLeaderId, Payload>;
/// A membership and the ID of its entry.
pub type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
/// The last entry and the membership that a snapshot covers.
pub type SnapshotMeta = openraft::storage::SnapshotMeta<CommittedLeaderId, Membership>;
/// An encoded [`AppliedState`](super::state_machine::AppliedState) with its metadata.
pub type Snapshot = openraft::storage::Snapshot<CommittedLeaderId, Membership, Bytes>;

/// The store's Raft types on the host `H`. `openraft::declare_raft_types!` would write all of this, but takes no type parameter.
pub struct TypeConfig<H>(PhantomData<H>);

impl<H: Host> RaftTypeConfig for TypeConfig<H> {
    /// openraft moves and clones each entry many times, which a pointer makes cheap.
    type D = Arc<Command>;
    /// `None` for an entry that holds no command.
    type R = Option<ApplyResult>;
    type NodeId = NodeId;
    type AsyncRuntime = H::Runtime;

    // These are openraft's defaults.
    type Node = BasicNode;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = impls::ChangeMembers<NodeId, BasicNode>;
    type Payload = Payload;
    type Entry = Entry;
    type Responder<T: OptionalSend + 'static> = impls::ProgressResponder<Self, T>;
    type Batch<T: OptionalSend + 'static> = impls::InlineBatch<T>;
    type ErrorSource = impls::BoxedErrorSource;
}

// openraft requires these traits. If they were derived, they would require the same of `H`.

impl<H> fmt::Debug for TypeConfig<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TypeConfig")
    }
}

impl<H> Default for TypeConfig<H> {
    fn default() -> Self {
        TypeConfig(PhantomData)
    }
}

impl<H> Clone for TypeConfig<H> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<H> Copy for TypeConfig<H> {}

impl<H> PartialEq for TypeConfig<H> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<H> Eq for TypeConfig<H> {}

impl<H> PartialOrd for TypeConfig<H> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<H> Ord for TypeConfig<H> {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}
