//! Raft's RPCs over the host's transport, encoded with postcard in both directions.

use super::state_machine::Raft;
use super::type_config::{NodeId, Snapshot, SnapshotMeta, TypeConfig, Vote, host_id};
use openraft_0_10::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft_0_10::network::{Backoff, RPCOption};
use openraft_0_10::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft_0_10::{EmptyNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use schism::host::Host;
use schism::host::rpc_transport::{RpcError, RpcRequest};
use schism::systems::wire_codec::{decode, encode};
use schism::trace::{HostId, MessageKind};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::future::Future;
use std::time::Duration;

/// The delay before openraft retries an unreachable node. Matches the store on openraft 0.9.
const UNREACHABLE_BACKOFF: Duration = Duration::from_millis(200);

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// The payload of a [`MessageKind::Vote`] request.
#[derive(Serialize, Deserialize)]
enum VoteCall {
    PreVote(VoteRequest<TypeConfig>),
    Vote(VoteRequest<TypeConfig>),
}

/// The factory for per-peer RPC clients.
pub(crate) struct HostNetworkFactory {
    host: Host,
}

impl HostNetworkFactory {
    /// Creates a network that sends from `host`.
    pub(crate) fn new(host: Host) -> HostNetworkFactory {
        HostNetworkFactory { host }
    }
}

impl RaftNetworkFactory<TypeConfig> for HostNetworkFactory {
    type Network = PeerClient;

    async fn new_client(&mut self, target: NodeId, _node: &EmptyNode) -> PeerClient {
        PeerClient { host: self.host.clone(), target: host_id(target), append_kind: MessageKind::AppendEntries }
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &EmptyNode) -> PeerClient {
        PeerClient { append_kind: MessageKind::Heartbeat, ..self.new_client(target, node).await }
    }
}

/// An RPC client for one peer. Calls may overlap, because openraft uses separate clients for entries, heartbeats and
/// snapshots.
pub(crate) struct PeerClient {
    host: Host,
    target: HostId,
    /// The message kind recorded for `AppendEntries` RPCs. The heartbeat client uses `Heartbeat`.
    append_kind: MessageKind,
}

impl PeerClient {
    async fn call<T: DeserializeOwned>(
        &self,
        kind: MessageKind,
        request: impl Serialize,
        option: RPCOption,
    ) -> RpcResult<T> {
        // openraft has a soft and a hard timeout, and drops this future at the hard one. Use the soft timeout, so that
        // the transport can still record that the request timed out.
        let deadline = option.soft_ttl();
        let reply = self.host.transport().call(self.target, kind, encode(&request), deadline, None).await;
        let bytes = reply.map_err(|error| match error {
            // openraft backs off before retrying an unreachable peer. A lost message should be retried immediately, so
            // only a request that was never sent counts as unreachable.
            RpcError::NotSent => RPCError::Unreachable(Unreachable::new(&error)),
            RpcError::Deadline | RpcError::Broken => RPCError::Network(NetworkError::new(&error)),
        })?;
        postcard::from_bytes(&bytes).map_err(|error| RPCError::Network(NetworkError::new(&error)))
    }
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<TypeConfig>> {
        self.call(self.append_kind, rpc, option).await
    }

    async fn vote(&mut self, rpc: VoteRequest<TypeConfig>, option: RPCOption) -> RpcResult<VoteResponse<TypeConfig>> {
        self.call(MessageKind::Vote, VoteCall::Vote(rpc), option).await
    }

    /// The default implementation grants every pre-vote without asking the peer, which disables the feature.
    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.call(MessageKind::Vote, VoteCall::PreVote(rpc), option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sending = self.call(MessageKind::InstallSnapshot, (vote, snapshot.meta, snapshot.snapshot), option);
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            response = sending => Ok(response?),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        self.call(MessageKind::Other, request, option).await
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(UNREACHABLE_BACKOFF)))
    }
}

/// Passes a peer's RPC to the Raft node. Returns `None` if the message is not a Raft RPC or cannot be decoded, or if
/// the node has stopped.
pub(crate) async fn handle_rpc(raft: &Raft, incoming: &RpcRequest) -> Option<Vec<u8>> {
    let payload = &incoming.payload;
    match incoming.kind {
        MessageKind::AppendEntries | MessageKind::Heartbeat => {
            Some(encode(&raft.append_entries(decode(payload)?).await.ok()?))
        }
        MessageKind::Vote => match decode(payload)? {
            VoteCall::PreVote(request) => Some(encode(&raft.pre_vote(request).await.ok()?)),
            VoteCall::Vote(request) => Some(encode(&raft.vote(request).await.ok()?)),
        },
        MessageKind::InstallSnapshot => {
            let (vote, meta, snapshot): (Vote, SnapshotMeta, Vec<u8>) = decode(payload)?;
            Some(encode(&raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await.ok()?))
        }
        MessageKind::Other => Some(encode(&raft.handle_transfer_leader(decode(payload)?).await.ok()?)),
        _ => None,
    }
}
