//! Guards for the invariants on which openraft relies. Some injected bugs violate them. A guard then stops the node
//! with a clear message, before openraft sees the inconsistent data.

use openraft::raft::AppendEntriesRequest;
use openraft::{OptionalSend, RaftLogReader};
use schism_kv::raft::log_store::LogStore;
use schism_kv::raft::messages::{Envelope, SnapshotRequest};
use schism_kv::raft::state_types::RaftPersistentState;
use schism_kv::raft::type_config::{Entry, LogId, NodeId, Raft, StateMachine, TypeConfig, Vote};
use schism_sim::host::lock;
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::postcard_encoding::decode;
use schism_trace::{HostId, MessageKind};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};

/// The last entry that each peer acknowledged, by peer and by the term in which this node was leader.
type AckedEntries = BTreeMap<(NodeId, u64), Option<LogId>>;

/// The acknowledgements that a process has received. Clones share them, because openraft has several clients per peer.
#[derive(Clone, Default)]
pub(crate) struct LostAckDetector(Arc<Mutex<AckedEntries>>);

impl LostAckDetector {
    /// Records that `peer` acknowledged the entries up to `upto` to the leader with `vote`.
    pub(crate) fn record_ack(&self, peer: NodeId, vote: Vote, upto: Option<LogId>) {
        let mut entries = lock(&self.0);
        let acked = entries.entry((peer, vote.leader_id.term)).or_default();
        *acked = upto.max(*acked);
    }

    /// Panics if `peer` has acknowledged the entry that it now rejects.
    pub(crate) fn check_rejection(&self, peer: NodeId, vote: Vote, rejected: LogId) {
        let acked = lock(&self.0).get(&(peer, vote.leader_id.term)).copied().flatten();
        assert!(
            Some(rejected) > acked,
            "{peer} lost log data: it rejected an entry that it had acknowledged"
        );
    }
}

/// Returns the ID of the entry that precedes those of `request`, if there is one, followed by their own IDs.
pub(crate) fn log_ids(request: &AppendEntriesRequest<TypeConfig>) -> impl Iterator<Item = LogId> {
    let own_ids = request.entries.iter().map(|entry| entry.log_id);
    request.prev_log_id.into_iter().chain(own_ids)
}

/// Panics if `incoming` shows that the current leader's log lacks an entry that `raft` has committed. Returns `None` if
/// the request cannot be decoded or the node has stopped.
pub(crate) async fn check_commits_kept(incoming: &RpcRequest, raft: &Raft<impl StateMachine>) -> Option<()> {
    let (vote, leader_log_ids): (Vote, Vec<LogId>) = match incoming.kind {
        MessageKind::AppendEntries => {
            let rpc = decode::<Envelope<AppendEntriesRequest<TypeConfig>>>(&incoming.payload)?.request;
            (rpc.vote, log_ids(&rpc).collect())
        }
        MessageKind::InstallSnapshot => {
            let SnapshotRequest { vote, meta, .. } = decode::<Envelope<_>>(&incoming.payload)?.request;
            (vote, meta.last_log_id.into_iter().collect())
        }
        _ => return Some(()),
    };

    let state = raft.with_raft_state(|state| (*state.vote_ref(), state.local_committed().copied()));
    let (own_vote, committed) = state.await.ok()?;

    let is_from_current_leader = vote >= own_vote;
    if is_from_current_leader && let Some(committed) = committed {
        // Log IDs are ordered by leader first. Within one log, that order agrees with the order of the indices.
        let is_consistent = leader_log_ids.iter().all(|id| {
            let order_by_index = id.index.cmp(&committed.index);
            let order_by_log_id = id.cmp(&committed);
            order_by_index == order_by_log_id
        });
        assert!(
            is_consistent,
            "the leader's log conflicts with an entry that this node has committed"
        );
    }
    Some(())
}

/// Returns a storage error if `node`, having lost its vote, starts an election in a term that its log has already
/// reached.
pub(crate) fn check_campaign(node: HostId, vote: Vote, disk: &RaftPersistentState) -> io::Result<()> {
    let is_for_self = vote.leader_id.node_id.host == node;
    let is_new = Some(vote.leader_id) > disk.vote.map(|saved| saved.leader_id);
    let is_reached_by_log = disk
        .last_position()
        .is_some_and(|last| last.leader_id >= vote.leader_id);

    if is_for_self && is_new && is_reached_by_log {
        return Err(io::Error::other(format!("the vote {vote} is not newer than the log")));
    }
    Ok(())
}

/// Reads a range of entries. Returns a storage error, which stops the node, if the range is reversed or incomplete.
/// openraft would otherwise panic or continue with incomplete data.
pub(crate) async fn read_contiguous<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
    log: &mut LogStore,
    range: RB,
) -> io::Result<Vec<Entry>> {
    let (Bound::Included(&from), Bound::Excluded(&end)) = (range.start_bound(), range.end_bound()) else {
        return log.try_get_log_entries(range).await;
    };

    let entries = log.try_get_log_entries(from..end.max(from)).await?;
    if from + entries.len() as u64 != end {
        return Err(io::Error::other(format!(
            "the log has only {} of the entries {from}..{end}",
            entries.len()
        )));
    }
    Ok(entries)
}
