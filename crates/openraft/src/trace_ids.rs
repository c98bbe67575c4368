//! Conversions from openraft's IDs to those of the trace.

use openraft::entry::RaftEntry;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::type_config::alias::{EntryOf, LogIdOf, StoredMembershipOf};
use openraft::{LogId, Membership, RaftTypeConfig};
use schism_trace::postcard_encoding::hash;
use schism_trace::{HostId, LogPosition};

/// A Raft node ID that belongs to a host. IDs of different hosts must have the same order as those hosts.
pub trait HostedNodeId: openraft::NodeId + Copy {
    /// Returns the host on which the node runs.
    fn host(self) -> HostId;
}

/// Node 1 runs on `n1`.
impl HostedNodeId for u64 {
    fn host(self) -> HostId {
        HostId(self as u16)
    }
}

/// An openraft type configuration that the wrappers support: `NodeId` is a [`HostedNodeId`], and `Term`, `LeaderId` and
/// `Membership` are the defaults of `declare_raft_types!`.
pub trait SupportedTypeConfig:
    RaftTypeConfig<NodeId: HostedNodeId, Term = u64, LeaderId = OrderedLeaderId<Self>, Membership = Majorities<Self>>
{
}

impl<C> SupportedTypeConfig for C where
    C: RaftTypeConfig<NodeId: HostedNodeId, Term = u64, LeaderId = OrderedLeaderId<C>, Membership = Majorities<C>>
{
}

/// The leader ID that is ordered by term and then by node, as the checks assume.
type OrderedLeaderId<C> = LeaderId<u64, <C as RaftTypeConfig>::NodeId>;

/// The membership whose quorums are majorities, as the checks assume.
type Majorities<C> = Membership<<C as RaftTypeConfig>::NodeId, <C as RaftTypeConfig>::Node>;

/// The identity of a membership.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct MembershipId {
    /// The position of the entry that defined it.
    pub at: LogPosition,
    /// The hash of its encoding.
    pub hash: u64,
}

/// Converts a Raft node ID to a host ID.
pub fn host_id(node: impl HostedNodeId) -> HostId {
    node.host()
}

/// Converts a host ID to a Raft node ID.
pub fn node_id(host: HostId) -> u64 {
    u64::from(host.0)
}

/// Converts an openraft log ID to a trace position.
pub fn log_position(log_id: &LogId<LeaderId<u64, impl HostedNodeId>>) -> LogPosition {
    LogPosition {
        term: log_id.leader_id.term,
        leader: host_id(log_id.leader_id.node_id),
        index: log_id.index,
    }
}

/// Returns the position of an entry in the log.
pub(crate) fn entry_position<C: SupportedTypeConfig>(entry: &EntryOf<C>) -> LogPosition {
    log_position(&entry.log_id())
}

pub(crate) fn optional_position<C: SupportedTypeConfig>(log_id: &Option<LogIdOf<C>>) -> Option<LogPosition> {
    log_id.as_ref().map(log_position)
}

pub(crate) fn membership_id<C: SupportedTypeConfig>(stored: &StoredMembershipOf<C>) -> Option<MembershipId> {
    let log_id = stored.log_id().as_ref()?;
    Some(MembershipId {
        at: log_position(log_id),
        hash: hash(stored.membership()),
    })
}
