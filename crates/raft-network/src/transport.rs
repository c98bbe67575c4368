//! The messages between nodes, and the trait that delivers them.

use crate::SupportedTypeConfig;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{LogIdOf, NodeIdOf, SnapshotMetaOf, VoteOf};
use openraft::{OptionalSend, OptionalSync, RaftTypeConfig};
#[cfg(feature = "serde")]
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Delivers the requests of one node. It may lose, delay, reorder and duplicate them.
pub trait Transport: Clone + OptionalSend + OptionalSync + 'static {
    /// The application's Raft types.
    type Config: SupportedTypeConfig;
    /// The place at which a member runs. A node with a new disk is a new member at the address of its predecessor.
    type Address: Copy + Ord + OptionalSend + OptionalSync + 'static;
    /// The data of a snapshot.
    type SnapshotData: OptionalSend + 'static;
    /// A part of that data which fits into one message.
    type Chunk: Clone + OptionalSend + OptionalSync + 'static;

    /// Returns the address of this node.
    fn local_address(&self) -> Self::Address;

    /// Returns the address of the member `id`.
    fn address(&self, id: &NodeIdOf<Self::Config>) -> Self::Address;

    /// Sends `request` to another node, which passes it to [`Network::handle`](crate::network::Network::handle), and waits
    /// up to `timeout` for the response.
    fn call(
        &self,
        to: Self::Address,
        request: RequestOf<Self>,
        timeout: Duration,
    ) -> impl Future<Output = Result<Response<Self::Config>, CallError>> + OptionalSend;

    /// Splits a snapshot into at least one chunk. Each is sent once the peer has acknowledged the previous one.
    fn split_snapshot(&self, data: Self::SnapshotData) -> Vec<Self::Chunk>;

    /// Adds a chunk that has arrived to the snapshot that `meta` describes.
    fn assemble_snapshot(
        &self,
        meta: &SnapshotMetaOf<Self::Config>,
        chunk: Self::Chunk,
    ) -> impl Future<Output = Assembly<Self::SnapshotData>>;
}

/// The reason why a request has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request was not sent, for example because there is no connection.
    #[error("the peer could not be reached")]
    NotSent,
    /// The request was sent, but the time ran out, the connection broke or the response was invalid.
    #[error("the peer did not respond")]
    NoResponse,
}

/// The state of a snapshot after a chunk has arrived.
#[derive(Debug, PartialEq, Eq)]
pub enum Assembly<S> {
    /// The chunk was not the last one.
    Incomplete,
    /// The chunk was the last one, and this is the data.
    Complete(S),
    /// The chunk cannot be used, for example because a restart has lost the earlier ones.
    Failed,
}

/// The requests of the transport `T`.
pub type RequestOf<T> = Request<<T as Transport>::Config, <T as Transport>::Chunk>;

/// A request from one node to another.
#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(Serialize, Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(bound(serialize = "Chunk: Serialize", deserialize = "Chunk: Deserialize<'de>"))
)]
pub enum Request<C: SupportedTypeConfig, Chunk> {
    /// One of Raft's RPCs, which only the member `recipient` may handle.
    Raft {
        /// The member for which the RPC is meant.
        recipient: C::NodeId,
        /// The RPC.
        rpc: Rpc<C, Chunk>,
    },
    /// Asks for the ID of the node.
    Identify,
    /// Asks for the ID of the node, provided that it has had the time to replace the sender as its leader.
    Probe,
}

/// One of Raft's RPCs.
#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(Serialize, Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(bound(serialize = "Chunk: Serialize", deserialize = "Chunk: Deserialize<'de>"))
)]
pub enum Rpc<C: SupportedTypeConfig, Chunk> {
    /// Entries or a heartbeat (Raft paper, figure 2).
    Append(AppendEntriesRequest<C>),
    /// A request for a vote.
    Vote(VoteRequest<C>),
    /// The question whether the sender would get a vote (Raft dissertation, section 9.6).
    PreVote(VoteRequest<C>),
    /// The leader's vote, and a part of its snapshot (Raft paper, figure 13).
    Snapshot(VoteOf<C>, SnapshotMetaOf<C>, Chunk),
    /// The announcement of a leadership transfer (Raft dissertation, section 3.10).
    Transfer(TransferLeaderRequest<C>),
}

/// The response to a [`Request`].
#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(Serialize, Deserialize), serde(bound = ""))]
pub enum Response<C: RaftTypeConfig> {
    /// The result of an append.
    Append(AppendResponse<C>),
    /// The decision on a vote or a pre-vote.
    Vote(VoteResponse<C>),
    /// The node is waiting for the next chunk of the snapshot.
    ChunkReceived,
    /// The vote of a node that has received a whole snapshot.
    Snapshot(VoteOf<C>),
    /// The acknowledgement of a leadership transfer.
    Transfer(TransferLeaderResponse<C>),
    /// The ID of the node.
    Id(C::NodeId),
    /// The request is meant for another member, or cannot be handled at present.
    Refused,
}

/// An [`AppendResult`] in a form that can be serialized, which openraft leaves to the application.
#[derive(Clone)]
#[cfg_attr(feature = "serde", derive(Serialize, Deserialize), serde(bound = ""))]
pub enum AppendResponse<C: RaftTypeConfig> {
    /// The follower's log matches the leader's up to this entry.
    Matched(Option<LogIdOf<C>>),
    /// The follower does not have the entry before the new ones.
    Conflict {
        /// That entry.
        log_id: LogIdOf<C>,
        /// Entries of the follower, from which the leader can find the last common one.
        hint: Option<Vec<LogIdOf<C>>>,
    },
    /// The follower has seen a later leader or candidate.
    HigherVote(VoteOf<C>),
}

impl<C: RaftTypeConfig> From<AppendResult<C>> for AppendResponse<C> {
    fn from(result: AppendResult<C>) -> AppendResponse<C> {
        match result {
            Ok(last) => Self::Matched(last),
            Err(AppendError::Conflict { log_id, hint }) => Self::Conflict {
                log_id,
                hint: hint.map(|hint| hint.log_ids),
            },
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl<C: RaftTypeConfig> From<AppendResponse<C>> for AppendResult<C> {
    fn from(response: AppendResponse<C>) -> AppendResult<C> {
        match response {
            AppendResponse::Matched(last) => Ok(last),
            AppendResponse::Conflict { log_id, hint } => Err(AppendError::Conflict {
                log_id,
                hint: hint.map(ConflictHint::new),
            }),
            AppendResponse::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        }
    }
}
