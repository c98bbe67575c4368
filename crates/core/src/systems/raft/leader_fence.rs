//! A fence around any Raft network client. Once a node has voted for a newer leader, the fence stops it from sending
//! entries under its old leadership.
//!
//! In openraft 0.9, a leader that steps down leaves its replication tasks running. `QuitLeader` drops the leader's
//! state, but replication streams are replaced only when a node becomes leader or the membership changes. This was
//! confirmed in the source code of 0.9.24 and 0.9.25, and observed in runs of both.
//!
//! A replication task that has not learned of a higher vote may read the log *after* the new leader's entries have
//! replaced part of it. The task then sends those entries with the old leader's vote and a `prev_log_id` from the old
//! log. A follower that has not heard of the new leader accepts them. The same entry now has different predecessors in
//! the follower's log and in the new leader's log, which violates the Log Matching Property (Raft paper, section 5.3).
//! openraft's maintainers discuss this hazard in issue #1184.
//!
//! A node saves its new vote before it changes its log. The fence therefore compares votes before entries are sent: the
//! vote in the request must equal the vote that this node has saved.

use super::rpc_network::RpcResult;
use super::state_types::RaftPersistentState;
use super::type_config::{NodeId, TypeConfig};
use crate::host::lock;
use openraft::EmptyNode;
use openraft::error::{InstallSnapshotError, NetworkError, RPCError, RaftError};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use std::sync::{Arc, Mutex};

/// A `RaftNetworkFactory` or `RaftNetwork` that stops replicating once its leader is deposed.
pub struct FencedNetwork<N> {
    inner: N,
    /// The state that holds this node's saved vote.
    disk: Arc<Mutex<RaftPersistentState>>,
}

impl<N> FencedNetwork<N> {
    /// Wraps `inner` so that entries are sent only if the request's vote equals the vote saved in `disk`.
    pub fn new(inner: N, disk: Arc<Mutex<RaftPersistentState>>) -> FencedNetwork<N> {
        FencedNetwork { inner, disk }
    }
}

/// The error returned when this node has saved a newer vote than the one in the request.
#[derive(Debug, thiserror::Error)]
#[error("this node is no longer the leader")]
struct Deposed;

impl<F: RaftNetworkFactory<TypeConfig>> RaftNetworkFactory<TypeConfig> for FencedNetwork<F> {
    type Network = FencedNetwork<F::Network>;

    async fn new_client(&mut self, target: NodeId, node: &EmptyNode) -> FencedNetwork<F::Network> {
        FencedNetwork::new(self.inner.new_client(target, node).await, self.disk.clone())
    }
}

impl<N: RaftNetwork<TypeConfig>> RaftNetwork<TypeConfig> for FencedNetwork<N> {
    // Boxed because openraft moves this future several times and embeds it in its tasks.
    fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> impl Future<Output = RpcResult<AppendEntriesResponse<NodeId>, RaftError<NodeId>>> {
        Box::pin(async move {
            // The entries were read before this check. If the saved vote is still this leader's vote, it cannot have
            // changed before the read. The entries therefore come from this leader's log.
            if lock(&self.disk).vote != Some(rpc.vote) {
                return Err(RPCError::Network(NetworkError::new(&Deposed)));
            }
            self.inner.append_entries(rpc, option).await
        })
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<NodeId>, RaftError<NodeId, InstallSnapshotError>> {
        self.inner.install_snapshot(rpc, option).await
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
