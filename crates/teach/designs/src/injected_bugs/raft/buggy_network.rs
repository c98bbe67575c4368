//! Injected bugs in message and vote handling.

use crate::injected_bugs::Bug;
use crate::injected_bugs::raft::invariant_guards::{LostAckDetector, log_ids};
use futures_util::Stream;
use openraft::base::BoxFuture;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{EmptyNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use schism_kv::raft::messages::{Envelope, PostcardAdapter, VoteCall};
use schism_kv::raft::state_types::RaftPersistentState;
use schism_kv::raft::type_config::{LogId, NodeId, RpcResult, Snapshot, TypeConfig, Vote};
use schism_openraft_node::network::{AppendResults, HostNetwork, PeerClient, pipeline};
use schism_sim::host::{Host, lock};
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::MessageKind;
use schism_trace::postcard_encoding::{decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

/// The number of entries that fit in one read, for [`Bug::TruncatedFrameAccepted`].
const ENTRIES_PER_READ: usize = 8;

/// The bugs for which [`rewrite_rpc`] changes requests.
pub(crate) const REWRITING_BUGS: [Bug; 3] = [Bug::TruncatedFrameAccepted, Bug::CommitPastMatch, Bug::VoteIgnoresLog];

/// Rewrites an incoming RPC so that the correct implementation behaves as if it had `bug`. Returns `None` if the RPC
/// cannot be decoded.
pub(crate) fn rewrite_rpc(incoming: RpcRequest, disk: &Mutex<RaftPersistentState>, bug: Bug) -> Option<RpcRequest> {
    let payload = match (bug, incoming.kind) {
        // Bug: the entries beyond the first read are dropped, but the request is still accepted.
        (Bug::TruncatedFrameAccepted, MessageKind::AppendEntries) => {
            edit_request(&incoming, |append: &mut AppendEntriesRequest<TypeConfig>| {
                append.entries.truncate(ENTRIES_PER_READ);
            })?
        }
        // Bug: a heartbeat's previous entry is replaced with one that the follower merely assumes to match.
        (Bug::CommitPastMatch, MessageKind::AppendEntries) => {
            edit_request(&incoming, |append: &mut AppendEntriesRequest<TypeConfig>| {
                if append.entries.is_empty() {
                    append.prev_log_id = assumed_match(append, &lock(disk));
                }
            })?
        }

        // Bug: the candidate's log always appears up to date (Raft paper, section 5.4.1).
        (Bug::VoteIgnoresLog, MessageKind::Vote) => edit_request(&incoming, |call: &mut VoteCall| {
            call.request.last_log_id = Some(LogId::new(call.request.vote.leader_id, u64::MAX));
        })?,

        _ => return Some(incoming),
    };
    Some(RpcRequest { payload, ..incoming })
}

/// Returns the payload of `incoming` after `edit` has changed its request, or `None` if that cannot be decoded.
fn edit_request<R: Serialize + DeserializeOwned>(incoming: &RpcRequest, edit: impl FnOnce(&mut R)) -> Option<Vec<u8>> {
    let mut envelope: Envelope<R> = decode(&incoming.payload)?;
    edit(&mut envelope.request);
    Some(encode(&envelope))
}

/// Returns the last entry that a follower with [`Bug::CommitPastMatch`] assumes to match the leader's log after a
/// heartbeat.
fn assumed_match(heartbeat: &AppendEntriesRequest<TypeConfig>, disk: &RaftPersistentState) -> Option<LogId> {
    let local_id = |index: u64| disk.log.get(&index).map(|entry| entry.log_id);
    let prev_log_id = heartbeat.prev_log_id;
    let has_conflict = prev_log_id.is_some_and(|prev| local_id(prev.index).or(disk.purged) != Some(prev));
    if has_conflict {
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

/// The network of a node with an injected bug.
pub(crate) struct BuggyNetwork {
    inner: HostNetwork<PostcardAdapter>,
    host: Host,
    acks: LostAckDetector,
    bug: Bug,
}

impl BuggyNetwork {
    /// Wraps the correct network of `host`.
    pub(crate) fn new(inner: HostNetwork<PostcardAdapter>, host: Host, bug: Bug) -> BuggyNetwork {
        BuggyNetwork {
            inner,
            host,
            acks: LostAckDetector::default(),
            bug,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for BuggyNetwork {
    type Network = BuggyClient;

    async fn new_client(&mut self, target: NodeId, _node: &EmptyNode) -> BuggyClient {
        BuggyClient {
            inner: PeerClient::new(self.inner.clone(), target),
            network: self.inner.clone(),
            host: self.host.clone(),
            target,
            acks: self.acks.clone(),
            late: Arc::default(),
            bug: self.bug,
        }
    }
}

/// The client for one peer.
pub(crate) struct BuggyClient {
    inner: PeerClient<PostcardAdapter>,
    network: HostNetwork<PostcardAdapter>,
    host: Host,
    target: NodeId,
    acks: LostAckDetector,
    /// The most recent response that arrived after its request timed out, for [`Bug::ReplyToWrongRequest`].
    late: Arc<Mutex<Option<AppendResult<TypeConfig>>>>,
    bug: Bug,
}

impl BuggyClient {
    /// Takes only success or failure from a response, as in figure 2 of the Raft paper. The position that openraft adds
    /// would mask the bugs that alter a request or mismatch its response.
    async fn append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        heartbeat: Duration,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        // A stale cache causes this, and openraft assumes that it cannot happen.
        assert!(
            log_ids(&request).is_sorted(),
            "the log returned an entry that is older than its predecessor"
        );

        let vote = request.vote;
        let previous = request.prev_log_id;
        let last = request.last_log_id();
        let response = match self.bug {
            Bug::ReplyToWrongRequest => self.append_uncorrelated(request, heartbeat).await?,
            _ => self.inner.append(request, heartbeat).await?,
        };

        let result = match response {
            Ok(_) => {
                self.acks.record_ack(self.target, vote, last);
                Ok(last)
            }
            Err(AppendError::Conflict { .. }) => {
                let log_id = previous.ok_or_else(|| NetworkError::from_string("conflict before the first entry"))?;
                self.acks.check_rejection(self.target, vote, log_id);
                Err(AppendError::Conflict { log_id, hint: None })
            }
            higher_vote => higher_vote,
        };
        Ok(result)
    }

    /// Treats any response as the response to the latest request, like a connection without request IDs.
    async fn append_uncorrelated(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        heartbeat: Duration,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let response_rx = self.spawn_append(request, heartbeat);

        // Bug: the late response to an earlier request is returned for this one, whose own response becomes late in turn.
        if let Some(earlier_response) = lock(&self.late).take() {
            return Ok(earlier_response);
        }
        match self.host.timeout(heartbeat, response_rx).await {
            Some(Ok(result)) => result,
            _ => Err(RPCError::Network(NetworkError::from_string("no response"))),
        }
    }

    /// Sends an append in the background. If the returned receiver has been dropped when the response arrives, keeps the
    /// response for the next request.
    fn spawn_append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        heartbeat: Duration,
    ) -> oneshot::Receiver<RpcResult<AppendResult<TypeConfig>>> {
        let inner = PeerClient::new(self.network.clone(), self.target);
        let late_response = self.late.clone();
        let (response_tx, response_rx) = oneshot::channel();

        self.host.spawn(async move {
            // The call outlasts the caller's timeout, so that its response can arrive late.
            let result = inner.append(request, heartbeat * 20).await;

            let undelivered = response_tx.send(result).err();
            if let Some(Ok(response)) = undelivered {
                *lock(&late_response) = Some(response);
            }
        });

        response_rx
    }
}

impl RaftNetworkV2<TypeConfig> for BuggyClient {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        self.append(request, option.hard_ttl()).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<AppendResults<'s, TypeConfig>>>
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
        self.inner.vote(request, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.inner.pre_vote(request, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let last = snapshot.meta.last_log_id;
        let response = self.inner.full_snapshot(vote, snapshot, cancel, option).await?;
        self.acks.record_ack(self.target, vote, last);
        Ok(response)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        self.inner.transfer_leader(request, option).await
    }
}
