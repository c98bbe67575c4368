//! Detects followers that lose acknowledged entries.
//!
//! With some injected bugs, a follower rejects an entry that it previously acknowledged to the same leader. openraft
//! assumes that this cannot happen, so this wrapper panics with a clear message before openraft sees the response.

use openraft::error::{InstallSnapshotError, RaftError};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::{EmptyNode, LogId, Vote};
use schism::host::lock;
use schism::systems::raft::rpc_network::RpcResult;
use schism::systems::raft::type_config::{NodeId, TypeConfig};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The acknowledgements of each peer: the leader's `Vote`, which identifies its term, and the last entry that the peer
/// acknowledged in that term.
type AckedEntries = Arc<Mutex<BTreeMap<NodeId, (Vote<NodeId>, Option<LogId<NodeId>>)>>>;

/// A network factory whose clients panic if a peer rejects an entry that it has acknowledged.
pub(crate) struct LostAckDetector<F> {
    inner: F,
    /// The acknowledged entries, shared between all clients. They must outlive each client, because openraft recreates
    /// its clients on a membership change but keeps each peer's replication progress.
    acked: AckedEntries,
}

impl<F> LostAckDetector<F> {
    /// Wraps the network factory `inner`.
    pub(crate) fn new(inner: F) -> LostAckDetector<F> {
        LostAckDetector { inner, acked: AckedEntries::default() }
    }
}

impl<F: RaftNetworkFactory<TypeConfig>> RaftNetworkFactory<TypeConfig> for LostAckDetector<F> {
    type Network = LostAckDetectorClient<F::Network>;

    async fn new_client(&mut self, target: NodeId, node: &EmptyNode) -> LostAckDetectorClient<F::Network> {
        LostAckDetectorClient { inner: self.inner.new_client(target, node).await, target, acked: self.acked.clone() }
    }
}

/// The client for one peer. It panics if the peer rejects an entry that it has acknowledged.
pub(crate) struct LostAckDetectorClient<N> {
    inner: N,
    target: NodeId,
    acked: AckedEntries,
}

impl<N> LostAckDetectorClient<N> {
    fn last_acked(&self, vote: Vote<NodeId>) -> Option<LogId<NodeId>> {
        lock(&self.acked).get(&self.target).filter(|(to, _)| *to == vote).and_then(|(_, upto)| *upto)
    }

    fn record_ack(&self, vote: Vote<NodeId>, upto: Option<LogId<NodeId>>) {
        let upto = upto.max(self.last_acked(vote));
        lock(&self.acked).insert(self.target, (vote, upto));
    }
}

impl<N: RaftNetwork<TypeConfig>> RaftNetwork<TypeConfig> for LostAckDetectorClient<N> {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<NodeId>, RaftError<NodeId>> {
        let (vote, prev) = (rpc.vote, rpc.prev_log_id);
        let last = rpc.entries.last().map(|entry| entry.log_id).or(prev);
        let response = self.inner.append_entries(rpc, option).await?;
        match &response {
            AppendEntriesResponse::Success => self.record_ack(vote, last),
            AppendEntriesResponse::PartialSuccess(upto) => self.record_ack(vote, *upto),
            AppendEntriesResponse::Conflict => {
                let (acked, target) = (self.last_acked(vote), self.target);
                assert!(prev > acked, "n{target} lost log data: it rejected an entry that it had acknowledged");
            }
            AppendEntriesResponse::HigherVote(_) => {}
        }
        Ok(response)
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<NodeId>, RaftError<NodeId, InstallSnapshotError>> {
        let (vote, upto) = (rpc.vote, rpc.meta.last_log_id.filter(|_| rpc.done));
        let response = self.inner.install_snapshot(rpc, option).await?;
        self.record_ack(vote, upto);
        Ok(response)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<NodeId>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<NodeId>, RaftError<NodeId>> {
        self.inner.vote(rpc, option).await
    }

    fn backoff(&self) -> Backoff {
        self.inner.backoff()
    }
}
