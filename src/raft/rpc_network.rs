//! Raft's RPCs over the host's transport, encoded with postcard in both directions.

use super::append_pipeline::{AppendResults, pipeline};
use super::messages::{AppendResponse, Envelope, MessageFields, SnapshotRequest, VoteCall};
use super::type_config::{NodeId, Raft, RpcResult, Snapshot, StateMachine, TypeConfig, Vote};
use futures_util::Stream;
use futures_util::future::{select_all, select_ok};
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
/// The number of times that a snapshot is sent before the leader stops waiting for a response to the first copy.
const SNAPSHOT_ATTEMPTS: u32 = 64;
/// The request for a node's ID, which is the only one without an [`Envelope`].
const NODE_ID_REQUEST: &[u8] = &[];
/// The response to a request that is meant for another member.
const WRONG_RECIPIENT: &[u8] = &[];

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
        PeerClient {
            host: self.host.clone(),
            target,
            append_timeout: Mutex::new(None),
        }
    }
}

/// An RPC client for one peer.
pub struct PeerClient {
    host: Host,
    target: NodeId,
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

        let sent_at = self.host.local_time();
        let reply = self.send(MessageKind::AppendEntries, &request, timeout).await;
        if matches!(reply, Ok(_) | Err(RpcError::Deadline)) {
            let elapsed = self.host.local_time() - sent_at;
            *lock(&self.append_timeout) = Some(2 * elapsed);
        }

        decode_reply(reply).map(AppendResponse::into)
    }

    /// Repeats a request until the peer responds (Raft paper, section 5.1). openraft sends it only once, so a lost message
    /// could cost an election timeout.
    async fn request_vote(&self, call: VoteCall, option: RPCOption) -> RpcResult<VoteResponse<TypeConfig>> {
        let attempts = self.attempts(MessageKind::Vote, &call, VOTE_ATTEMPTS, option.soft_ttl());
        select_ok(attempts).await.map(|(response, _)| response)
    }

    /// Sends a snapshot. One that is lost should be replaced soon, but one that is only slow must not be abandoned. The
    /// leader cannot tell which is the case, so it repeats the request and accepts the response to any copy.
    async fn send_snapshot(
        &self,
        request: SnapshotRequest,
        option: RPCOption,
    ) -> RpcResult<SnapshotResponse<TypeConfig>> {
        let timeout = option.soft_ttl() * SNAPSHOT_ATTEMPTS;
        let mut attempts = self.attempts(MessageKind::InstallSnapshot, &request, SNAPSHOT_ATTEMPTS, timeout);

        loop {
            let (result, _, remaining) = select_all(attempts).await;

            // The peer may be installing this copy. After an error, openraft would start again with a newer snapshot.
            let is_unanswered = matches!(result, Err(RPCError::Network(_)));
            if !is_unanswered || remaining.is_empty() {
                return result;
            }
            attempts = remaining;
        }
    }

    /// Returns `count` calls that send `request` at equal intervals, and that all wait until `timeout` has passed.
    fn attempts<'a, T: DeserializeOwned>(
        &'a self,
        kind: MessageKind,
        request: &'a impl MessageFields,
        count: u32,
        timeout: Duration,
    ) -> Vec<BoxFuture<'a, RpcResult<T>>> {
        let attempt = |number| -> BoxFuture<'a, _> {
            Box::pin(async move {
                let delay = timeout * number / count;
                if number > 0 {
                    self.host.sleep(delay).await;
                }
                decode_reply(self.send(kind, request, timeout - delay).await)
            })
        };
        (0..count).map(attempt).collect()
    }

    async fn send(
        &self,
        kind: MessageKind,
        request: &impl MessageFields,
        timeout: Duration,
    ) -> Result<Vec<u8>, RpcError> {
        // While a node replaces its predecessor, both are members.
        if self.target.host == self.host.id() {
            return Err(RpcError::NotSent);
        }

        let payload = encode_described(&Envelope {
            recipient: self.target,
            request,
        });
        self.host
            .transport()
            .call(self.target.host, kind, payload, timeout, None)
            .await
    }
}

fn decode_reply<T: DeserializeOwned>(reply: Result<Vec<u8>, RpcError>) -> RpcResult<T> {
    let bytes = reply.map_err(|error| match error {
        // openraft backs off before it retries an unreachable peer. A lost message should be retried immediately, so
        // only a request that was never sent counts as unreachable.
        RpcError::NotSent => RPCError::Unreachable(Unreachable::new(&error)),
        RpcError::Deadline | RpcError::Broken => RPCError::Network(NetworkError::new(&error)),
    })?;

    if bytes == WRONG_RECIPIENT {
        return Err(Unreachable::from_string("another member has this address").into());
    }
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
        let call = VoteCall {
            request,
            is_pre_vote: false,
        };
        self.request_vote(call, option).await
    }

    /// The default implementation grants every pre-vote without asking the peer, which disables the feature.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let call = VoteCall {
            request,
            is_pre_vote: true,
        };
        self.request_vote(call, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let request = SnapshotRequest {
            vote,
            meta: snapshot.meta,
            data: snapshot.snapshot,
        };

        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            response = self.send_snapshot(request, option) => Ok(response?),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        decode_reply(self.send(MessageKind::Other, &request, option.soft_ttl()).await)
    }
}

/// Asks the node on `target` for its ID. Returns `None` if there is no response within `timeout`.
pub async fn request_node_id(host: &Host, target: HostId, timeout: Duration) -> Option<NodeId> {
    let response = host
        .transport()
        .call(target, MessageKind::Other, NODE_ID_REQUEST.to_vec(), timeout, None)
        .await;
    decode(&response.ok()?)
}

/// Passes a peer's RPC to the Raft node and returns the encoded response. Returns `None` if the message is not a Raft
/// RPC or cannot be decoded, or if the node has stopped.
pub async fn handle_rpc(raft: &Raft<impl StateMachine>, incoming: &RpcRequest) -> Option<Vec<u8>> {
    if incoming.payload == NODE_ID_REQUEST {
        return Some(encode(raft.node_id()));
    }

    // The type of the request depends on its kind, so only the recipient is decoded here.
    let (Envelope { recipient, request: () }, payload) = postcard::take_from_bytes(&incoming.payload).ok()?;
    if recipient != *raft.node_id() {
        return Some(WRONG_RECIPIENT.to_vec());
    }

    match incoming.kind {
        MessageKind::AppendEntries => {
            let result = Box::pin(raft.append_entries(decode(payload)?)).await.ok()?;
            Some(encode_described(&AppendResponse::from(result)))
        }
        MessageKind::Vote => {
            let VoteCall { request, is_pre_vote } = decode(payload)?;
            let response = if is_pre_vote {
                Box::pin(raft.pre_vote(request)).await.ok()?
            } else {
                Box::pin(raft.vote(request)).await.ok()?
            };
            Some(encode_described(&response))
        }
        MessageKind::InstallSnapshot => {
            let SnapshotRequest { vote, meta, data } = decode(payload)?;
            let snapshot = Snapshot { meta, snapshot: data };
            let response = Box::pin(raft.install_full_snapshot(vote, snapshot)).await.ok()?;
            Some(encode(&response))
        }
        // The trace has no kind of its own for a leadership transfer.
        MessageKind::Other => {
            let response = Box::pin(raft.handle_transfer_leader(decode(payload)?)).await.ok()?;
            Some(encode(&response))
        }
        _ => None,
    }
}

/// Encodes a message, and records its fields if the run is for a report.
fn encode_described(message: &impl MessageFields) -> Vec<u8> {
    let payload = encode(message);
    current_host().describe_message(&payload, || message.to_json());
    payload
}
