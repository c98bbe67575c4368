//! The parts of the network that depend on a system's types.

use crate::SupportedTypeConfig;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{NodeIdOf, NodeOf, SnapshotOf};
use openraft::{OptionalSend, OptionalSync, RaftTypeConfig};
use schism_trace::{HostId, MessageKind};

/// The addresses of a system's members, and the encoding of their messages. No encoding may be empty.
pub trait NetworkAdapter: Clone + OptionalSend + OptionalSync + 'static {
    /// The system's Raft types.
    type Config: SupportedTypeConfig;
    /// The data of its snapshots.
    type SnapshotData: OptionalSend + 'static;

    /// Returns the host on which the member `id` runs.
    fn host(&self, id: &NodeIdOf<Self::Config>) -> HostId;

    /// Returns what a membership stores about the member `id`.
    fn node(&self, id: &NodeIdOf<Self::Config>) -> NodeOf<Self::Config>;

    /// Encodes a request, and the member for which it is meant.
    fn encode_request(&self, recipient: &NodeIdOf<Self::Config>, request: RequestOf<Self>) -> Vec<u8>;

    /// Decodes a request of this `kind`, and its recipient. This may have to store a snapshot.
    fn decode_request(
        &self,
        kind: MessageKind,
        payload: &[u8],
    ) -> impl Future<Output = Option<(NodeIdOf<Self::Config>, RequestOf<Self>)>>;

    /// Encodes a response.
    fn encode_response(&self, response: Response<Self::Config>) -> Vec<u8>;

    /// Decodes the response to a request of this `kind`.
    fn decode_response(&self, kind: MessageKind, payload: &[u8]) -> Option<Response<Self::Config>>;

    /// Encodes the ID of a member.
    fn encode_id(&self, id: &NodeIdOf<Self::Config>) -> Vec<u8>;

    /// Decodes the ID of a member.
    fn decode_id(&self, payload: &[u8]) -> Option<NodeIdOf<Self::Config>>;
}

/// The requests of the system with the adapter `A`.
pub type RequestOf<A> = Request<<A as NetworkAdapter>::Config, <A as NetworkAdapter>::SnapshotData>;

/// A request from one node to another. `S` is the data of a snapshot.
pub enum Request<C: RaftTypeConfig, S: OptionalSend + 'static> {
    /// Entries or a heartbeat.
    Append(AppendEntriesRequest<C>),
    /// A request for a vote.
    Vote(VoteRequest<C>),
    /// The question whether the sender would get a vote.
    PreVote(VoteRequest<C>),
    /// The leader's vote, and a snapshot in one piece.
    Snapshot(C::Vote, SnapshotOf<C, S>),
    /// The announcement of a leadership transfer.
    Transfer(TransferLeaderRequest<C>),
}

impl<C: RaftTypeConfig, S: OptionalSend + 'static> Request<C, S> {
    pub(super) fn kind(&self) -> MessageKind {
        match self {
            Request::Append(_) => MessageKind::AppendEntries,
            Request::Vote(_) | Request::PreVote(_) => MessageKind::Vote,
            Request::Snapshot(..) => MessageKind::InstallSnapshot,
            // The trace has no kind of its own for a leadership transfer.
            Request::Transfer(_) => MessageKind::Other,
        }
    }
}

/// The response to a [`Request`].
#[derive(Clone)]
pub enum Response<C: RaftTypeConfig> {
    /// The last matching entry, or the reason for a rejection.
    Append(AppendResult<C>),
    /// The decision on a vote or a pre-vote.
    Vote(VoteResponse<C>),
    /// The vote of the node that has received a snapshot.
    Snapshot(C::Vote),
    /// The acknowledgement of a leadership transfer.
    Transfer(TransferLeaderResponse<C>),
}
