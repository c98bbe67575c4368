//! Conversions from an application's IDs and entries to those of the trace.

use super::expected_log::EntryId;
use super::expected_state::MembershipId;
use super::expected_votes::ObservedVote;
use crate::debug_hash::debug_hash;
use openraft::entry::RaftEntry;
use openraft::type_config::alias::{CommittedLeaderIdOf, LogIdOf, StoredMembershipOf};
use openraft::vote::{RaftLeaderId, RaftTerm, RaftVote};
use schism_raft_network::SupportedTypeConfig;
use schism_sim::host::{Host, lock};
use schism_trace::kv::RequestId;
use schism_trace::{HostId, HostSet, LogPosition};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// A function that returns the host of a member.
type HostOf<N> = dyn Fn(&N) -> HostId + Send + Sync;

/// The term and the host of each leader of a run.
///
/// openraft's traits give neither for a log ID, and with the standard leader ID, a log ID has no node at all. Both are
/// therefore taken from the vote that a leader saves before it creates an entry.
type Leaders<C> = Arc<Mutex<BTreeMap<CommittedLeaderIdOf<C>, (u64, HostId)>>>;

/// Describes the values of an application's types.
#[derive(Clone)]
pub(super) struct TraceIds<C: SupportedTypeConfig> {
    host_of: Arc<HostOf<C::NodeId>>,
    leaders: Leaders<C>,
    pub hash_entry: fn(&C::Entry) -> u64,
    pub request_id_of: fn(&C::Entry) -> Option<RequestId>,
}

impl<C: SupportedTypeConfig> TraceIds<C> {
    pub(super) fn new(host: &Host, host_of: Arc<HostOf<C::NodeId>>) -> TraceIds<C> {
        TraceIds {
            host_of,
            leaders: Arc::clone(&host.run_global::<Leaders<C>>()),
            hash_entry: |entry| debug_hash(entry),
            request_id_of: |_| None,
        }
    }

    /// Records that log IDs may name `leader`.
    pub(super) fn add_leader(&self, leader: &C::LeaderId) {
        lock(&self.leaders)
            .entry(leader.to_committed())
            .or_insert_with(|| self.leader(leader));
    }

    fn leader(&self, leader: &C::LeaderId) -> (u64, HostId) {
        let term = leader
            .term()
            .as_u64()
            .expect("the checks need terms for which `as_u64` returns a number");
        (term, (self.host_of)(leader.node_id()))
    }

    pub(super) fn hosts(&self, nodes: impl IntoIterator<Item = C::NodeId>) -> HostSet {
        nodes.into_iter().map(|node| (self.host_of)(&node)).collect()
    }

    pub(super) fn vote(&self, vote: &C::Vote) -> ObservedVote {
        let (term, candidate) = self.leader(vote.leader_id());
        ObservedVote {
            term,
            candidate,
            committed: vote.is_committed(),
        }
    }

    /// Returns the position of `log_id`, or `None` if its leader has not saved its vote.
    pub(super) fn known_position(&self, log_id: &LogIdOf<C>) -> Option<LogPosition> {
        let (term, leader) = *lock(&self.leaders).get(&log_id.leader_id)?;
        Some(LogPosition {
            term,
            leader,
            index: log_id.index,
        })
    }

    /// Returns the position of `log_id`. If faulty storage has invented its leader, the position matches no entry.
    pub(super) fn position(&self, log_id: &LogIdOf<C>) -> LogPosition {
        self.known_position(log_id).unwrap_or(LogPosition {
            term: 0,
            leader: HostId::WORLD,
            index: log_id.index,
        })
    }

    pub(super) fn optional_position(&self, log_id: &Option<LogIdOf<C>>) -> Option<LogPosition> {
        log_id.as_ref().map(|log_id| self.position(log_id))
    }

    pub(super) fn entry(&self, entry: &C::Entry) -> EntryId {
        EntryId {
            at: self.position(&entry.log_id()),
            payload: (self.hash_entry)(entry),
        }
    }

    pub(super) fn entries<'a>(&self, entries: impl IntoIterator<Item = &'a C::Entry>) -> Vec<EntryId> {
        entries.into_iter().map(|entry| self.entry(entry)).collect()
    }

    pub(super) fn membership(&self, stored: &StoredMembershipOf<C>) -> Option<MembershipId> {
        Some(MembershipId {
            at: self.optional_position(stored.log_id())?,
            hash: debug_hash(stored.membership()),
        })
    }
}
