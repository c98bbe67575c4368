//! What each peer has confirmed.
//!
//! With some bugs a follower denies an entry that it had confirmed to the same leader. Raft excludes that, and openraft counts on
//! it. So the node ends here, with a panic of its own, before openraft learns of it.

use openraft::error::{InstallSnapshotError, RaftError};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::{EmptyNode, LogId, Vote};
use schism::host::lock;
use schism::systems::raft::network::RpcResult;
use schism::systems::raft::types::{NodeId, Types};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The last entry that each peer has confirmed, and to the leader of which vote.
type Confirmed = Arc<Mutex<BTreeMap<NodeId, (Vote<NodeId>, Option<LogId<NodeId>>)>>>;

/// Makes clients that end this node when a peer denies what it has confirmed.
pub(crate) struct Remembering<F> {
    inner: F,
    /// openraft makes new clients when members change, and goes on from what it knew of each peer.
    confirmed: Confirmed,
}

impl<F> Remembering<F> {
    /// Calls over `inner`.
    pub(crate) fn new(inner: F) -> Remembering<F> {
        Remembering { inner, confirmed: Confirmed::default() }
    }
}

impl<F: RaftNetworkFactory<Types>> RaftNetworkFactory<Types> for Remembering<F> {
    type Network = RememberingPeer<F::Network>;

    async fn new_client(&mut self, target: NodeId, node: &EmptyNode) -> RememberingPeer<F::Network> {
        RememberingPeer { inner: self.inner.new_client(target, node).await, target, confirmed: self.confirmed.clone() }
    }
}

/// Calls to one peer.
pub(crate) struct RememberingPeer<N> {
    inner: N,
    target: NodeId,
    confirmed: Confirmed,
}

impl<N> RememberingPeer<N> {
    fn confirmed(&self, vote: Vote<NodeId>) -> Option<LogId<NodeId>> {
        lock(&self.confirmed).get(&self.target).filter(|(to, _)| *to == vote).and_then(|(_, upto)| *upto)
    }

    fn confirm(&self, vote: Vote<NodeId>, upto: Option<LogId<NodeId>>) {
        let upto = upto.max(self.confirmed(vote));
        lock(&self.confirmed).insert(self.target, (vote, upto));
    }
}

impl<N: RaftNetwork<Types>> RaftNetwork<Types> for RememberingPeer<N> {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<NodeId>, RaftError<NodeId>> {
        let (vote, before) = (rpc.vote, rpc.prev_log_id);
        let last = rpc.entries.last().map(|entry| entry.log_id).or(before);
        let answer = self.inner.append_entries(rpc, option).await?;
        match &answer {
            AppendEntriesResponse::Success => self.confirm(vote, last),
            AppendEntriesResponse::PartialSuccess(upto) => self.confirm(vote, *upto),
            AppendEntriesResponse::Conflict => {
                let (confirmed, target) = (self.confirmed(vote), self.target);
                assert!(before > confirmed, "n{target} denies an entry that it had confirmed");
            }
            AppendEntriesResponse::HigherVote(_) => {}
        }
        Ok(answer)
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<NodeId>, RaftError<NodeId, InstallSnapshotError>> {
        let (vote, upto) = (rpc.vote, rpc.meta.last_log_id.filter(|_| rpc.done));
        let answer = self.inner.install_snapshot(rpc, option).await?;
        self.confirm(vote, upto);
        Ok(answer)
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
