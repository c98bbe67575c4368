//! Injected bugs in message and vote handling.

use crate::systems::injected_bugs::Bug;
use openraft::error::{InstallSnapshotError, RaftError};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::{EmptyNode, LogId};
use schism::host::rpc_transport::{RpcError, RpcRequest};
use schism::host::{Host, lock};
use schism::systems::raft::rpc_network::{RpcResult, UNREACHABLE_BACKOFF, decode_reply};
use schism::systems::raft::state_types::RaftPersistentState;
use schism::systems::raft::type_config::{NodeId, TypeConfig, host_id};
use schism::systems::wire_codec::{decode, encode};
use schism::trace::{HostId, MessageKind};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

/// The number of entries that fit in one read, for [`Bug::TruncatedFrameAccepted`].
const ENTRIES_PER_READ: usize = 8;

/// Rewrites an incoming RPC so that the correct implementation behaves as if it had `bug`. Returns `None` if the RPC
/// cannot be decoded.
pub(crate) fn rewrite_rpc(incoming: RpcRequest, disk: &Mutex<RaftPersistentState>, bug: Bug) -> Option<RpcRequest> {
    let payload = match incoming.kind {
        MessageKind::AppendEntries if bug == Bug::TruncatedFrameAccepted => {
            let mut rpc: AppendEntriesRequest<TypeConfig> = decode(&incoming.payload)?;
            rpc.entries.truncate(ENTRIES_PER_READ);
            encode(&rpc)
        }
        MessageKind::AppendEntries if bug == Bug::CommitPastMatch => {
            let mut rpc: AppendEntriesRequest<TypeConfig> = decode(&incoming.payload)?;
            if rpc.entries.is_empty() {
                rpc.prev_log_id = assumed_match(&rpc, &lock(disk));
            }
            encode(&rpc)
        }
        // Bug: the candidate's log always appears up to date (Raft paper, section 5.4.1).
        MessageKind::Vote if bug == Bug::VoteIgnoresLog => {
            let mut rpc: VoteRequest<NodeId> = decode(&incoming.payload)?;
            rpc.last_log_id = Some(LogId::new(*rpc.vote.leader_id(), u64::MAX));
            encode(&rpc)
        }
        // Bug: the candidate's last entry is relabelled with the term of the election, so the voter never rejects the
        // log because of an old term.
        MessageKind::Vote if bug == Bug::VoteComparesLength => {
            let mut rpc: VoteRequest<NodeId> = decode(&incoming.payload)?;
            let leader = *rpc.vote.leader_id();
            rpc.last_log_id = rpc.last_log_id.map(|last| LogId::new(leader, last.index));
            encode(&rpc)
        }
        _ => return Some(incoming),
    };
    Some(RpcRequest { payload, ..incoming })
}

/// Returns the last entry that a follower with [`Bug::CommitPastMatch`] assumes to match the leader's log after a
/// heartbeat.
fn assumed_match(heartbeat: &AppendEntriesRequest<TypeConfig>, disk: &RaftPersistentState) -> Option<LogId<NodeId>> {
    let local_id = |index: u64| disk.log.get(&index).map(|entry| entry.log_id);
    let prev_log_id = heartbeat.prev_log_id;
    if prev_log_id.is_some_and(|prev_log_id| local_id(prev_log_id.index).or(disk.purged) != Some(prev_log_id)) {
        return prev_log_id;
    }
    // Bug: the heartbeat says nothing about the entries after `prev_log_id`.
    let end = disk.last_position()?.index.min(heartbeat.leader_commit?.index);
    if prev_log_id.is_some_and(|prev_log_id| prev_log_id.index >= end) {
        prev_log_id
    } else {
        local_id(end).or(prev_log_id)
    }
}

/// A network for [`Bug::ReplyToWrongRequest`]. Its clients treat any response as the response to their latest request,
/// like a connection without request IDs.
pub(crate) struct UncorrelatedNetwork {
    host: Host,
}

impl UncorrelatedNetwork {
    /// Creates a network that sends from `host`.
    pub(crate) fn new(host: Host) -> UncorrelatedNetwork {
        UncorrelatedNetwork { host }
    }
}

impl RaftNetworkFactory<TypeConfig> for UncorrelatedNetwork {
    type Network = UncorrelatedClient;

    async fn new_client(&mut self, target: NodeId, _node: &EmptyNode) -> UncorrelatedClient {
        UncorrelatedClient { host: self.host.clone(), target: host_id(target), late: Arc::default() }
    }
}

/// A response that arrived after its request timed out: the request kind and the payload.
type LateResponse = (MessageKind, Vec<u8>);

/// The client for one peer.
pub(crate) struct UncorrelatedClient {
    host: Host,
    target: HostId,
    /// The most recent late response.
    late: Arc<Mutex<Option<LateResponse>>>,
}

impl UncorrelatedClient {
    async fn call<Q, T, E>(&self, kind: MessageKind, request: Q, option: RPCOption) -> RpcResult<T, E>
    where
        Q: Serialize,
        T: DeserializeOwned,
        E: std::error::Error + DeserializeOwned,
    {
        decode_reply(self.send_request(kind, encode(&request), option.soft_ttl()).await, self.target)
    }

    async fn send_request(&self, kind: MessageKind, payload: Vec<u8>, ttl: Duration) -> Result<Vec<u8>, RpcError> {
        let (transport, target, late) = (self.host.transport(), self.target, self.late.clone());
        let unread = lock(&late).take().filter(|(late_kind, _)| *late_kind == kind);
        let (sender, response) = oneshot::channel();
        self.host.spawn(async move {
            let call = transport.call(target, kind, payload, ttl * 20, None);
            let Ok(bytes) = call.await else { return };
            if sender.is_closed() || sender.send(Ok(bytes.clone())).is_err() {
                *lock(&late) = Some((kind, bytes));
            }
        });
        if let Some((_, bytes)) = unread {
            return Ok(bytes);
        }
        match tokio::time::timeout(ttl, response).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Err(RpcError::Broken),
            Err(_) => Err(RpcError::Deadline),
        }
    }
}

impl RaftNetwork<TypeConfig> for UncorrelatedClient {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<NodeId>, RaftError<NodeId>> {
        self.call(MessageKind::AppendEntries, rpc, option).await
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<NodeId>, RaftError<NodeId, InstallSnapshotError>> {
        self.call(MessageKind::InstallSnapshot, rpc, option).await
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<NodeId>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<NodeId>, RaftError<NodeId>> {
        self.call(MessageKind::Vote, rpc, option).await
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(UNREACHABLE_BACKOFF))
    }
}

/// One of two network types. Using one enum avoids monomorphizing openraft once per network type.
pub(crate) enum EitherNetwork<A, B> {
    Left(A),
    Right(B),
}

impl<A: RaftNetworkFactory<TypeConfig>, B: RaftNetworkFactory<TypeConfig>> RaftNetworkFactory<TypeConfig>
    for EitherNetwork<A, B>
{
    type Network = EitherNetwork<A::Network, B::Network>;

    async fn new_client(&mut self, target: NodeId, node: &EmptyNode) -> Self::Network {
        match self {
            EitherNetwork::Left(network) => EitherNetwork::Left(network.new_client(target, node).await),
            EitherNetwork::Right(network) => EitherNetwork::Right(network.new_client(target, node).await),
        }
    }
}

impl<A: RaftNetwork<TypeConfig>, B: RaftNetwork<TypeConfig>> RaftNetwork<TypeConfig> for EitherNetwork<A, B> {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<NodeId>, RaftError<NodeId>> {
        match self {
            EitherNetwork::Left(peer) => peer.append_entries(rpc, option).await,
            EitherNetwork::Right(peer) => peer.append_entries(rpc, option).await,
        }
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<NodeId>, RaftError<NodeId, InstallSnapshotError>> {
        match self {
            EitherNetwork::Left(peer) => peer.install_snapshot(rpc, option).await,
            EitherNetwork::Right(peer) => peer.install_snapshot(rpc, option).await,
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<NodeId>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<NodeId>, RaftError<NodeId>> {
        match self {
            EitherNetwork::Left(peer) => peer.vote(rpc, option).await,
            EitherNetwork::Right(peer) => peer.vote(rpc, option).await,
        }
    }

    fn backoff(&self) -> Backoff {
        match self {
            EitherNetwork::Left(peer) => peer.backoff(),
            EitherNetwork::Right(peer) => peer.backoff(),
        }
    }
}
