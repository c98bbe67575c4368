//! Raft's RPCs over the host's transport, encoded with postcard in both directions.

use super::message_fields::MessageFields;
use super::type_config::{NodeId, Raft, TypeConfig, host_id};
use crate::executor::host_task;
use crate::host::Host;
use crate::network::rpc_transport::{RpcError, RpcRequest};
use crate::systems::wire_codec::{decode, encode};
use crate::trace::{HostId, MessageKind};
use openraft::EmptyNode;
use openraft::error::{InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// The delay before openraft retries an unreachable node.
pub const UNREACHABLE_BACKOFF: Duration = Duration::from_millis(200);

/// The result of an RPC: the peer's response or an error.
pub type RpcResult<T, E> = Result<T, RPCError<NodeId, EmptyNode, E>>;

/// A factory that creates an RPC client for each peer.
pub struct HostNetworkFactory {
    host: Host,
}

impl HostNetworkFactory {
    /// Creates a factory whose clients send from `host`.
    pub fn new(host: Host) -> HostNetworkFactory {
        HostNetworkFactory { host }
    }
}

impl RaftNetworkFactory<TypeConfig> for HostNetworkFactory {
    type Network = PeerClient;

    async fn new_client(&mut self, target: NodeId, _node: &EmptyNode) -> PeerClient {
        PeerClient { host: self.host.clone(), target: host_id(target) }
    }
}

/// An RPC client for one peer. Calls may overlap, because openraft replicates and requests votes concurrently.
pub struct PeerClient {
    host: Host,
    target: HostId,
}

impl PeerClient {
    async fn call<Q, T, E>(&self, kind: MessageKind, request: Q, option: RPCOption) -> RpcResult<T, E>
    where
        Q: Serialize + MessageFields,
        T: DeserializeOwned,
        E: std::error::Error + DeserializeOwned,
    {
        // openraft drops this future when the hard TTL expires. The soft TTL expires earlier, which gives the transport
        // a chance to record the timeout.
        let timeout = option.soft_ttl();
        let payload = encode(&request);
        self.host.describe_message(&payload, || request.to_json());
        let reply = self.host.transport().call(self.target, kind, payload, timeout, None).await;
        decode_reply(reply, self.target)
    }
}

/// Decodes the RPC result in a reply from `peer`.
///
/// # Errors
/// Returns an error if the call failed, the reply cannot be decoded, or the peer returned an error.
#[expect(clippy::result_large_err, reason = "the error type is defined by openraft")]
pub fn decode_reply<T, E>(reply: Result<Vec<u8>, RpcError>, peer: HostId) -> RpcResult<T, E>
where
    T: DeserializeOwned,
    E: std::error::Error + DeserializeOwned,
{
    let bytes = reply.map_err(|error| match error {
        // openraft backs off before it retries an unreachable peer. A lost message should be retried immediately, so
        // only a request that was never sent counts as unreachable.
        RpcError::NotSent => RPCError::Unreachable(Unreachable::new(&error)),
        RpcError::Deadline | RpcError::Broken => RPCError::Network(NetworkError::new(&error)),
    })?;
    let result: Result<T, E> =
        postcard::from_bytes(&bytes).map_err(|error| RPCError::Network(NetworkError::new(&error)))?;
    result.map_err(|error| RPCError::RemoteError(RemoteError::new(u64::from(peer.0), error)))
}

impl RaftNetwork<TypeConfig> for PeerClient {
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

/// Passes a peer's RPC to the Raft node and returns the encoded response. Returns `None` if the message is not a Raft
/// RPC or cannot be decoded.
pub async fn handle_rpc(raft: &Raft, incoming: &RpcRequest) -> Option<Vec<u8>> {
    let payload = &incoming.payload;
    match incoming.kind {
        MessageKind::AppendEntries => Some(encode_reply(&Box::pin(raft.append_entries(decode(payload)?)).await)),
        MessageKind::Vote => Some(encode_reply(&Box::pin(raft.vote(decode(payload)?)).await)),
        MessageKind::InstallSnapshot => Some(encode(&Box::pin(raft.install_snapshot(decode(payload)?)).await)),
        _ => None,
    }
}

fn encode_reply(result: &Result<impl Serialize + MessageFields, impl Serialize>) -> Vec<u8> {
    let payload = encode(result);
    if let Ok(response) = result {
        host_task::current_host().describe_message(&payload, || response.to_json());
    }
    payload
}
