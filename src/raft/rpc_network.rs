//! Raft's RPCs over the host's transport, encoded with postcard in both directions.

use super::append_pipeline::{AppendResults, pipeline};
use super::messages::{AppendResponse, MessageFields, SnapshotRequest, VoteCall};
use super::type_config::{NodeId, Raft, RpcResult, Snapshot, StateMachine, TypeConfig, Vote, host_id};
use futures_util::Stream;
use futures_util::future::select_ok;
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{EmptyNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use schism_core::host::{Host, current_host, lock};
use schism_core::network::rpc_transport::{RpcError, RpcRequest};
use schism_core::systems::wire_codec::{decode, encode};
use schism_core::trace::{HostId, MessageKind};
use serde::de::DeserializeOwned;
use std::sync::Mutex;
use std::time::Duration;

/// The longest timeout of an append, in heartbeat intervals.
pub(super) const MAX_APPEND_HEARTBEATS: u32 = 4;
/// The number of times that a request for a vote is sent if there is no response.
const VOTE_ATTEMPTS: u32 = 4;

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
        PeerClient { host: self.host.clone(), target: host_id(target), append_timeout: Mutex::new(None) }
    }
}

/// An RPC client for one peer.
pub struct PeerClient {
    host: Host,
    target: HostId,
    /// The timeout of the next append, or `None` before the first.
    append_timeout: Mutex<Option<Duration>>,
}

impl PeerClient {
    /// Sends one append. openraft leaves its timeout to the network. A long one stalls replication after a lost message,
    /// and a short one never succeeds on a slow link. An append therefore gets twice the time that the previous one took,
    /// within bounds that follow from the `heartbeat` interval.
    ///
    /// # Errors
    /// Returns an error if there is no valid response in time.
    pub async fn append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        heartbeat: Duration,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let timeout = lock(&self.append_timeout).unwrap_or(heartbeat);
        let timeout = timeout.clamp(heartbeat / 3, heartbeat * MAX_APPEND_HEARTBEATS);
        let sent_ns = self.host.now_ns();
        let reply = self.send(MessageKind::AppendEntries, &request, timeout).await;
        if matches!(reply, Ok(_) | Err(RpcError::Deadline)) {
            *lock(&self.append_timeout) = Some(2 * Duration::from_nanos(self.host.now_ns() - sent_ns));
        }
        decode_reply(reply).map(AppendResponse::into)
    }

    /// Repeats a request until the peer responds (Raft paper, section 5.1). openraft sends it only once, so a lost message
    /// could cost an election timeout.
    async fn request_vote(&self, call: VoteCall, option: RPCOption) -> RpcResult<VoteResponse<TypeConfig>> {
        let (call, deadline) = (&call, option.soft_ttl());
        let attempt = |number| async move {
            let delay = deadline * number / VOTE_ATTEMPTS;
            if number > 0 {
                self.host.sleep(delay).await;
            }
            decode_reply(self.send(MessageKind::Vote, call, deadline - delay).await)
        };
        select_ok((0..VOTE_ATTEMPTS).map(attempt).map(Box::pin)).await.map(|(response, _)| response)
    }

    async fn send(
        &self,
        kind: MessageKind,
        request: &impl MessageFields,
        timeout: Duration,
    ) -> Result<Vec<u8>, RpcError> {
        self.host.transport().call(self.target, kind, encode_described(request), timeout, None).await
    }

    async fn call<T: DeserializeOwned>(
        &self,
        kind: MessageKind,
        request: impl MessageFields,
        option: RPCOption,
    ) -> RpcResult<T> {
        decode_reply(self.send(kind, &request, option.soft_ttl()).await)
    }
}

fn decode_reply<T: DeserializeOwned>(reply: Result<Vec<u8>, RpcError>) -> RpcResult<T> {
    let bytes = reply.map_err(|error| match error {
        // openraft backs off before it retries an unreachable peer. A lost message should be retried immediately, so
        // only a request that was never sent counts as unreachable.
        RpcError::NotSent => RPCError::Unreachable(Unreachable::new(&error)),
        RpcError::Deadline | RpcError::Broken => RPCError::Network(NetworkError::new(&error)),
    })?;
    postcard::from_bytes(&bytes).map_err(|error| RPCError::Network(NetworkError::new(&error)))
}

impl RaftNetworkV2<TypeConfig> for PeerClient {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        self.append(request, option.hard_ttl()).await
    }

    fn stream_append<'s, S>(&'s mut self, requests: S, option: RPCOption) -> BoxFuture<'s, RpcResult<AppendResults<'s>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let client = &*self;
        pipeline(requests, move |request| client.append(request, option.hard_ttl()))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.request_vote(VoteCall { request, is_pre_vote: false }, option).await
    }

    /// The default implementation grants every pre-vote without asking the peer, which disables the feature.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.request_vote(VoteCall { request, is_pre_vote: true }, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let request = SnapshotRequest { vote, meta: snapshot.meta, data: snapshot.snapshot };
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            response = self.call(MessageKind::InstallSnapshot, request, option) => Ok(response?),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        self.call(MessageKind::Other, request, option).await
    }
}

/// Passes a peer's RPC to the Raft node and returns the encoded response. Returns `None` if the message is not a Raft
/// RPC or cannot be decoded, or if the node has stopped.
pub async fn handle_rpc(raft: &Raft<impl StateMachine>, incoming: &RpcRequest) -> Option<Vec<u8>> {
    let payload = &incoming.payload;
    Some(match incoming.kind {
        MessageKind::AppendEntries => {
            let result = Box::pin(raft.append_entries(decode(payload)?)).await.ok()?;
            encode_described(&AppendResponse::from(result))
        }
        MessageKind::Vote => encode_described(&match decode(payload)? {
            VoteCall { request, is_pre_vote: true } => Box::pin(raft.pre_vote(request)).await.ok()?,
            VoteCall { request, is_pre_vote: false } => Box::pin(raft.vote(request)).await.ok()?,
        }),
        MessageKind::InstallSnapshot => {
            let SnapshotRequest { vote, meta, data } = decode(payload)?;
            encode(&Box::pin(raft.install_full_snapshot(vote, Snapshot { meta, snapshot: data })).await.ok()?)
        }
        // The trace has no kind of its own for a leadership transfer.
        MessageKind::Other => encode(&Box::pin(raft.handle_transfer_leader(decode(payload)?)).await.ok()?),
        _ => return None,
    })
}

/// Encodes a message, and records its fields if the run is for a report.
fn encode_described(message: &impl MessageFields) -> Vec<u8> {
    let payload = encode(message);
    current_host().describe_message(&payload, || message.to_json());
    payload
}
