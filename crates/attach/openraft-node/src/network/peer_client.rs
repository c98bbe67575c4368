//! The requests to one peer, with their timeouts and retries.

use super::HostNetwork;
use super::adapter::{NetworkAdapter, Request, RequestOf, Response};
use super::append_pipeline::{AppendResults, RpcResult, pipeline};
use crate::SupportedTypeConfig;
use futures_util::Stream;
use futures_util::future::{select_all, select_ok};
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::type_config::alias::{NodeIdOf, SnapshotOf};
use openraft::{OptionalSend, RaftNetworkV2};
use schism_sim::host::{Host, lock};
use schism_sim::network::rpc_transport::RpcError;
use schism_trace::{HostId, HostSet, MessageKind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The longest timeout of an append, in heartbeat intervals.
pub(crate) const MAX_APPEND_HEARTBEATS: u32 = 4;
/// The number of times that a request for a vote is sent if there is no response.
const VOTE_ATTEMPTS: u32 = 4;
/// The number of times that a snapshot is sent before the leader stops waiting for a response to the first copy.
const SNAPSHOT_ATTEMPTS: u32 = 64;
/// The response to a request that is meant for another member, or that cannot be decoded.
pub(super) const REFUSAL: &[u8] = &[];

/// An RPC client for one peer.
pub struct PeerClient<A: NetworkAdapter> {
    host: Host,
    adapter: A,
    target: NodeIdOf<A::Config>,
    target_host: HostId,
    /// The timeout of the next append, or `None` before the first.
    append_timeout: Mutex<Option<Duration>>,
    /// The peers to which the network replicates nothing at present.
    suspended_peers: Arc<Mutex<HostSet>>,
}

#[derive(Clone)]
struct EncodedRequest {
    kind: MessageKind,
    payload: Vec<u8>,
}

impl<C: SupportedTypeConfig, A: NetworkAdapter<Config = C>> PeerClient<A> {
    /// Creates a client that sends on `network` to the member `target`.
    pub fn new(network: HostNetwork<A>, target: C::NodeId) -> PeerClient<A> {
        PeerClient {
            target_host: network.adapter.host(&target),
            host: network.host,
            adapter: network.adapter,
            target,
            append_timeout: Mutex::new(None),
            suspended_peers: network.suspended_peers,
        }
    }

    /// Sends one append. openraft leaves its timeout to the network. A long one stalls replication after a lost message,
    /// and a short one never succeeds on a slow link. An append therefore gets twice the time that the previous one took,
    /// within bounds that follow from the `heartbeat` interval.
    ///
    /// # Errors
    /// Returns an error if there is no valid response in time.
    pub async fn append(&self, request: AppendEntriesRequest<C>, heartbeat: Duration) -> RpcResult<C, AppendResult<C>> {
        let timeout = lock(&self.append_timeout).unwrap_or(heartbeat);
        let timeout = timeout.clamp(heartbeat / 3, heartbeat * MAX_APPEND_HEARTBEATS);

        let sent_at = self.host.local_time();
        let reply = self.send(self.encode(Request::Append(request)), timeout).await;
        if matches!(reply, Ok(_) | Err(RpcError::Deadline)) {
            let elapsed = self.host.local_time() - sent_at;
            *lock(&self.append_timeout) = Some(2 * elapsed);
        }

        match self.decode(MessageKind::AppendEntries, reply)? {
            Response::Append(result) => Ok(result),
            _ => Err(invalid_response()),
        }
    }

    /// Repeats a request until the peer responds (Raft paper, section 5.1). openraft sends it only once, so a lost message
    /// could cost an election timeout.
    async fn request_vote(&self, request: RequestOf<A>, option: RPCOption) -> RpcResult<C, VoteResponse<C>> {
        let request = self.encode(request);
        let attempts = self.attempts(&request, VOTE_ATTEMPTS, option.soft_ttl());

        match select_ok(attempts).await? {
            (Response::Vote(response), _) => Ok(response),
            _ => Err(invalid_response()),
        }
    }

    /// Sends a snapshot. One that is lost should be replaced soon, but one that is only slow must not be abandoned. The
    /// leader cannot tell which is the case, so it repeats the request and accepts the response to any copy.
    async fn send_snapshot(&self, request: RequestOf<A>, option: RPCOption) -> RpcResult<C, SnapshotResponse<C>> {
        let request = self.encode(request);
        let timeout = option.soft_ttl() * SNAPSHOT_ATTEMPTS;
        let mut attempts = self.attempts(&request, SNAPSHOT_ATTEMPTS, timeout);

        loop {
            let (result, _, remaining) = select_all(attempts).await;
            match result {
                Ok(Response::Snapshot(vote)) => return Ok(SnapshotResponse::new(vote)),
                Ok(_) => return Err(invalid_response()),
                // The peer may be installing this copy. After an error, openraft would start again with a newer snapshot.
                Err(RPCError::Network(_)) if !remaining.is_empty() => attempts = remaining,
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns `count` calls that send `request` at equal intervals, and that all wait until `timeout` has passed.
    fn attempts<'a>(
        &'a self,
        request: &'a EncodedRequest,
        count: u32,
        timeout: Duration,
    ) -> Vec<BoxFuture<'a, RpcResult<C, Response<C>>>> {
        let attempt = |number| -> BoxFuture<'a, _> {
            Box::pin(async move {
                let delay = timeout * number / count;
                if number > 0 {
                    self.host.sleep(delay).await;
                }

                let reply = self.send(request.clone(), timeout - delay).await;
                self.decode(request.kind, reply)
            })
        };
        (0..count).map(attempt).collect()
    }

    async fn send(&self, request: EncodedRequest, timeout: Duration) -> Result<Vec<u8>, RpcError> {
        // While a node replaces its predecessor, both are members.
        if self.target_host == self.host.id() {
            return Err(RpcError::NotSent);
        }

        let is_replication = matches!(request.kind, MessageKind::AppendEntries | MessageKind::InstallSnapshot);
        if is_replication && lock(&self.suspended_peers).contains(self.target_host) {
            return Err(RpcError::NotSent);
        }

        let transport = self.host.transport();
        transport
            .call(self.target_host, request.kind, request.payload, timeout, None)
            .await
    }

    fn encode(&self, request: RequestOf<A>) -> EncodedRequest {
        EncodedRequest {
            kind: request.kind(),
            payload: self.adapter.encode_request(&self.target, request),
        }
    }

    fn decode(&self, kind: MessageKind, reply: Result<Vec<u8>, RpcError>) -> RpcResult<C, Response<C>> {
        let payload = reply.map_err(|error| match error {
            // openraft backs off before it retries an unreachable peer. A lost message should be retried immediately, so
            // only a request that was never sent counts as unreachable.
            RpcError::NotSent => RPCError::Unreachable(Unreachable::new(&error)),
            RpcError::Deadline | RpcError::Broken => RPCError::Network(NetworkError::new(&error)),
        })?;

        if payload == REFUSAL {
            return Err(Unreachable::from_string("the node at this address has refused the request").into());
        }
        self.adapter
            .decode_response(kind, &payload)
            .ok_or_else(invalid_response)
    }
}

fn invalid_response<C: SupportedTypeConfig>() -> RPCError<C> {
    NetworkError::from_string("the response does not match the request").into()
}

impl<C: SupportedTypeConfig, A: NetworkAdapter<Config = C>> RaftNetworkV2<C> for PeerClient<A> {
    type SnapshotData = A::SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> RpcResult<C, AppendResult<C>> {
        self.append(request, option.hard_ttl()).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<C, AppendResults<'s, C>>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
    {
        let client = &*self;
        pipeline(requests, move |request| client.append(request, option.hard_ttl()))
    }

    async fn vote(&mut self, request: VoteRequest<C>, option: RPCOption) -> RpcResult<C, VoteResponse<C>> {
        self.request_vote(Request::Vote(request), option).await
    }

    /// The default implementation grants every pre-vote without asking the peer, which disables the feature.
    async fn pre_vote(&mut self, request: VoteRequest<C>, option: RPCOption) -> RpcResult<C, VoteResponse<C>> {
        self.request_vote(Request::PreVote(request), option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: C::Vote,
        snapshot: SnapshotOf<C, A::SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            response = self.send_snapshot(Request::Snapshot(vote, snapshot), option) => Ok(response?),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> RpcResult<C, TransferLeaderResponse<C>> {
        let reply = self
            .send(self.encode(Request::Transfer(request)), option.soft_ttl())
            .await;
        match self.decode(MessageKind::Other, reply)? {
            Response::Transfer(response) => Ok(response),
            _ => Err(invalid_response()),
        }
    }
}
