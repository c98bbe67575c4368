//! Sends Raft's RPCs over a [`Transport`], with their timeouts and retries, and handles those that arrive.

use crate::append_pipeline::{AppendResults, RpcResult, pipeline};
use crate::transport::{Assembly, CallError, Request, RequestOf, Response, Rpc, Transport};
use crate::{SupportedTypeConfig, lock};
use futures_util::Stream;
use futures_util::future::{select_all, select_ok};
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::rt::Instant;
use openraft::storage::{RaftStateMachine, Snapshot};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{NodeIdOf, NodeOf, SnapshotOf};
use openraft::{OptionalSend, Raft, RaftNetworkFactory, RaftNetworkV2};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The longest timeout of an append, in heartbeat intervals.
pub(crate) const MAX_APPEND_HEARTBEATS: u32 = 4;
/// The number of times that a request for a vote is sent if there is no response.
const VOTE_ATTEMPTS: u32 = 4;
/// The number of times that a chunk of a snapshot is sent before the leader stops waiting for a response to the first copy.
const CHUNK_ATTEMPTS: u32 = 64;

/// The network of one node. Pass a clone to `Raft::new`, and then spawn [`Network::probe_quorum`].
#[derive(Clone)]
pub struct Network<T: Transport> {
    pub(crate) transport: T,
    /// The nodes to which appends and snapshots fail, as if they were unreachable.
    pub(crate) suspended_peers: Arc<Mutex<BTreeSet<T::Address>>>,
}

impl<T: Transport> RaftNetworkFactory<T::Config> for Network<T> {
    type Network = PeerClient<T>;

    async fn new_client(&mut self, target: NodeIdOf<T::Config>, _node: &NodeOf<T::Config>) -> PeerClient<T> {
        PeerClient {
            network: self.clone(),
            address: self.transport.address(&target),
            target,
            append_timeout: Mutex::new(None),
        }
    }
}

impl<C: SupportedTypeConfig, T: Transport<Config = C>> Network<T> {
    /// Creates a network that sends over `transport`.
    pub fn new(transport: T) -> Network<T> {
        Network {
            transport,
            suspended_peers: Arc::default(),
        }
    }

    /// Returns the transport.
    pub fn transport(&self) -> &T {
        &self.transport
    }

    /// Passes a request from the node at `from` to `raft`, and returns the response. Returns `None` if `raft` has stopped.
    pub async fn handle<M>(&self, raft: &Raft<C, M>, from: T::Address, request: RequestOf<T>) -> Option<Response<C>>
    where
        M: RaftStateMachine<C, SnapshotData = T::SnapshotData>,
    {
        match request {
            // A node with a new disk has the address of its predecessor, but must not vote or acknowledge entries in its
            // place.
            Request::Raft { recipient, .. } if recipient != *raft.node_id() => Some(Response::Refused),
            Request::Raft { rpc, .. } => self.dispatch(raft, rpc).await.ok(),
            Request::Probe if !self.is_released(raft, from) => Some(Response::Refused),
            Request::Probe | Request::Identify => Some(Response::Id(raft.node_id().clone())),
        }
    }

    /// openraft's futures are kilobytes in size. They are boxed so that moving the enclosing future is cheap.
    async fn dispatch<M>(&self, raft: &Raft<C, M>, rpc: Rpc<C, T::Chunk>) -> Result<Response<C>, RaftError<C>>
    where
        M: RaftStateMachine<C, SnapshotData = T::SnapshotData>,
    {
        let response = match rpc {
            Rpc::Append(request) => Response::Append(Box::pin(raft.append_entries(request)).await?.into()),
            Rpc::Vote(request) => Response::Vote(Box::pin(raft.vote(request)).await?),
            Rpc::PreVote(request) => Response::Vote(Box::pin(raft.pre_vote(request)).await?),
            Rpc::Transfer(request) => Response::Transfer(Box::pin(raft.handle_transfer_leader(request)).await?),
            Rpc::Snapshot(vote, meta, chunk) => match self.transport.assemble_snapshot(&meta, chunk).await {
                Assembly::Incomplete => Response::ChunkReceived,
                Assembly::Failed => Response::Refused,
                Assembly::Complete(snapshot) => {
                    let installation = raft.install_full_snapshot(vote, Snapshot { meta, snapshot });
                    Response::Snapshot(Box::pin(installation).await?.vote)
                }
            },
        };
        Ok(response)
    }

    pub(crate) fn addresses(&self, ids: impl IntoIterator<Item = C::NodeId>) -> BTreeSet<T::Address> {
        ids.into_iter().map(|id| self.transport.address(&id)).collect()
    }

    /// Sends a `request` to which a node responds with its ID. Returns `None` if it refuses or does not respond.
    pub(crate) async fn request_id(
        &self,
        to: T::Address,
        request: RequestOf<T>,
        timeout: Duration,
    ) -> Option<C::NodeId> {
        match self.transport.call(to, request, timeout).await {
            Ok(Response::Id(id)) => Some(id),
            _ => None,
        }
    }
}

/// The client for the RPCs to one member.
pub struct PeerClient<T: Transport> {
    network: Network<T>,
    target: NodeIdOf<T::Config>,
    address: T::Address,
    /// The timeout of the next append, or `None` before the first.
    append_timeout: Mutex<Option<Duration>>,
}

impl<C: SupportedTypeConfig, T: Transport<Config = C>> PeerClient<T> {
    /// Sends one append. openraft leaves its timeout to the network. A long one stalls replication after a lost message,
    /// and a short one never succeeds on a slow link. An append therefore gets twice the time that the previous one took,
    /// within bounds that follow from the `heartbeat` interval.
    async fn append(&self, request: AppendEntriesRequest<C>, heartbeat: Duration) -> RpcResult<C, AppendResult<C>> {
        let timeout = lock(&self.append_timeout).unwrap_or(heartbeat);
        let timeout = timeout.clamp(heartbeat / 3, heartbeat * MAX_APPEND_HEARTBEATS);

        let sent_at = C::now();
        let response = self.send(Rpc::Append(request), timeout).await;
        let elapsed = sent_at.elapsed();

        // A broken connection says nothing about the round trip.
        if response.is_ok() || elapsed >= timeout {
            *lock(&self.append_timeout) = Some(2 * elapsed);
        }

        match response? {
            Response::Append(response) => Ok(response.into()),
            _ => Err(invalid_response()),
        }
    }

    /// Repeats a request until the peer responds (Raft paper, section 5.1). openraft sends it only once, so a lost message
    /// could cost an election timeout.
    async fn request_vote(&self, rpc: Rpc<C, T::Chunk>, option: RPCOption) -> RpcResult<C, VoteResponse<C>> {
        let attempts = self.attempts(rpc, VOTE_ATTEMPTS, option.soft_ttl());

        match select_ok(attempts).await? {
            (Response::Vote(response), _) => Ok(response),
            _ => Err(invalid_response()),
        }
    }

    /// Sends a snapshot, one chunk at a time.
    async fn send_snapshot(
        &self,
        vote: C::Vote,
        snapshot: SnapshotOf<C, T::SnapshotData>,
        option: RPCOption,
    ) -> RpcResult<C, SnapshotResponse<C>> {
        for chunk in self.network.transport.split_snapshot(snapshot.snapshot) {
            let rpc = Rpc::Snapshot(vote.clone(), snapshot.meta.clone(), chunk);
            match self.send_chunk(rpc, &option).await? {
                Response::ChunkReceived => {}
                Response::Snapshot(vote) => return Ok(SnapshotResponse::new(vote)),
                _ => break,
            }
        }
        Err(invalid_response())
    }

    /// Sends a chunk. One that is lost should be replaced soon, but one that is only slow must not be abandoned. The leader
    /// cannot tell which is the case, so it repeats the request and accepts the response to any copy.
    async fn send_chunk(&self, rpc: Rpc<C, T::Chunk>, option: &RPCOption) -> RpcResult<C, Response<C>> {
        let mut attempts = self.attempts(rpc, CHUNK_ATTEMPTS, option.soft_ttl() * CHUNK_ATTEMPTS);

        loop {
            let (result, _, remaining) = select_all(attempts).await;
            match result {
                // The peer may be installing the snapshot. After an error, openraft would start again with a newer one.
                Err(RPCError::Network(_)) if !remaining.is_empty() => attempts = remaining,
                result => return result,
            }
        }
    }

    /// Returns `count` calls that send `rpc` at equal intervals, and that all wait until `timeout` has passed.
    fn attempts(
        &self,
        rpc: Rpc<C, T::Chunk>,
        count: u32,
        timeout: Duration,
    ) -> Vec<BoxFuture<'_, RpcResult<C, Response<C>>>> {
        let attempt = |number| -> BoxFuture<'_, _> {
            let rpc = rpc.clone();
            Box::pin(async move {
                let delay = timeout * number / count;
                if number > 0 {
                    C::sleep(delay).await;
                }
                self.send(rpc, timeout - delay).await
            })
        };
        (0..count).map(attempt).collect()
    }

    async fn send(&self, rpc: Rpc<C, T::Chunk>, timeout: Duration) -> RpcResult<C, Response<C>> {
        let transport = &self.network.transport;

        // While a node replaces its predecessor, both are members.
        let is_predecessor = self.address == transport.local_address();
        let is_replication = matches!(rpc, Rpc::Append(_) | Rpc::Snapshot(..));
        let is_suspended = is_replication && lock(&self.network.suspended_peers).contains(&self.address);
        if is_predecessor || is_suspended {
            return Err(Unreachable::new(&CallError::NotSent).into());
        }

        // openraft backs off before it retries an unreachable peer. A lost message should be retried immediately, so it is
        // another kind of error.
        let recipient = self.target.clone();
        match transport
            .call(self.address, Request::Raft { recipient, rpc }, timeout)
            .await
        {
            Ok(Response::Refused) => Err(Unreachable::from_string("the peer has refused the request").into()),
            Ok(response) => Ok(response),
            Err(error @ CallError::NotSent) => Err(Unreachable::new(&error).into()),
            Err(error @ CallError::NoResponse) => Err(NetworkError::new(&error).into()),
        }
    }
}

fn invalid_response<C: SupportedTypeConfig>() -> RPCError<C> {
    NetworkError::from_string("the response does not match the request").into()
}

impl<C: SupportedTypeConfig, T: Transport<Config = C>> RaftNetworkV2<C> for PeerClient<T> {
    type SnapshotData = T::SnapshotData;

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
        self.request_vote(Rpc::Vote(request), option).await
    }

    /// The default implementation grants every pre-vote without asking the peer, which disables the feature.
    async fn pre_vote(&mut self, request: VoteRequest<C>, option: RPCOption) -> RpcResult<C, VoteResponse<C>> {
        self.request_vote(Rpc::PreVote(request), option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: C::Vote,
        snapshot: SnapshotOf<C, T::SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            response = self.send_snapshot(vote, snapshot, option) => Ok(response?),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> RpcResult<C, TransferLeaderResponse<C>> {
        match self.send(Rpc::Transfer(request), option.soft_ttl()).await? {
            Response::Transfer(response) => Ok(response),
            _ => Err(invalid_response()),
        }
    }
}
