//! The requests that openraft sends to other nodes.

use crate::rpc::{CallError, Peer, Request};
use bank::{Accounts, TypeConfig};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, RaftNetworkFactory, RaftNetworkV2};

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// A network that reaches each node at its address in the membership.
pub struct Network;

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, _id: u64, node: &BasicNode) -> Peer {
        Peer::new(&node.addr)
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = Accounts;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        // `AppendResult` itself is not serializable.
        let result: StreamAppendResult<TypeConfig> = self.call(&Request::Append(request)).await?;
        Ok(result.map_err(Into::into))
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        Ok(self.call(&Request::PreVote(request)).await?)
    }

    async fn vote(&mut self, request: VoteRequest<TypeConfig>, _: RPCOption) -> RpcResult<VoteResponse<TypeConfig>> {
        Ok(self.call(&Request::Vote(request)).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, Accounts>,
        cancel: impl Future<Output = ReplicationClosed>,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let request = Request::Snapshot(vote, snapshot.meta, snapshot.snapshot);

        tokio::select! {
            response = self.call(&request) => Ok(response.map_err(RPCError::from)?),
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        Ok(self.call(&Request::TransferLeader(request)).await?)
    }
}

/// Raft's requests are safe to repeat, and `Unreachable` makes openraft do so after a delay.
impl From<CallError> for RPCError<TypeConfig> {
    fn from(error: CallError) -> Self {
        Unreachable::new(&error).into()
    }
}
