//! The messages between nodes, and their fields for reports, under the names of the Raft paper's figure 2.
//!
//! openraft's log starts at index 0, so the index and term before the first entry are `null`.

use super::type_config::{LogId, NodeId, Snapshot, SnapshotMeta, TypeConfig, Vote, host_id};
use openraft::EmptyNode;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use schism_openraft_node::network::{NetworkAdapter, Request, RequestOf, Response};
use schism_sim::host::current_host;
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{HostId, MessageKind};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// Encodes the store's messages with postcard.
#[derive(Clone, Copy)]
pub struct PostcardAdapter;

impl NetworkAdapter for PostcardAdapter {
    type Config = TypeConfig;
    type SnapshotData = Vec<u8>;

    fn host(&self, id: &NodeId) -> HostId {
        id.host
    }

    fn node(&self, _id: &NodeId) -> EmptyNode {
        EmptyNode {}
    }

    fn encode_request(&self, recipient: &NodeId, request: RequestOf<Self>) -> Vec<u8> {
        let is_pre_vote = matches!(request, Request::PreVote(_));
        match request {
            Request::Append(request) => encode_envelope(*recipient, request),
            Request::Vote(request) | Request::PreVote(request) => {
                encode_envelope(*recipient, VoteCall { request, is_pre_vote })
            }
            Request::Snapshot(vote, Snapshot { meta, snapshot: data }) => {
                encode_envelope(*recipient, SnapshotRequest { vote, meta, data })
            }
            Request::Transfer(request) => encode_envelope(*recipient, request),
        }
    }

    async fn decode_request(&self, kind: MessageKind, payload: &[u8]) -> Option<(NodeId, RequestOf<Self>)> {
        // The type of the request depends on its kind, so only the recipient is decoded here.
        let (Envelope { recipient, request: () }, payload) = postcard::take_from_bytes(payload).ok()?;

        let request = match kind {
            MessageKind::AppendEntries => Request::Append(decode(payload)?),
            MessageKind::Vote => {
                let VoteCall { request, is_pre_vote } = decode(payload)?;
                if is_pre_vote {
                    Request::PreVote(request)
                } else {
                    Request::Vote(request)
                }
            }
            MessageKind::InstallSnapshot => {
                let SnapshotRequest { vote, meta, data } = decode(payload)?;
                Request::Snapshot(vote, Snapshot { meta, snapshot: data })
            }
            MessageKind::Other => Request::Transfer(decode(payload)?),
            _ => return None,
        };
        Some((recipient, request))
    }

    fn encode_response(&self, response: Response<TypeConfig>) -> Vec<u8> {
        match response {
            Response::Append(result) => encode_described(&AppendResponse::from(result)),
            Response::Vote(response) => encode_described(&response),
            Response::Snapshot(vote) => encode(&vote),
            Response::Transfer(response) => encode(&response),
        }
    }

    fn decode_response(&self, kind: MessageKind, payload: &[u8]) -> Option<Response<TypeConfig>> {
        match kind {
            MessageKind::AppendEntries => Some(Response::Append(decode::<AppendResponse>(payload)?.into())),
            MessageKind::Vote => decode(payload).map(Response::Vote),
            MessageKind::InstallSnapshot => decode(payload).map(Response::Snapshot),
            MessageKind::Other => decode(payload).map(Response::Transfer),
            _ => None,
        }
    }

    fn encode_id(&self, id: &NodeId) -> Vec<u8> {
        encode(id)
    }

    fn decode_id(&self, payload: &[u8]) -> Option<NodeId> {
        decode(payload)
    }
}

fn encode_envelope(recipient: NodeId, request: impl MessageFields) -> Vec<u8> {
    encode_described(&Envelope { recipient, request })
}

/// Encodes a message, and records its fields if the run is for a report.
fn encode_described(message: &impl MessageFields) -> Vec<u8> {
    let payload = encode(message);
    current_host().describe_message(&payload, || message.to_json());
    payload
}

/// A request from one node to another.
#[derive(Serialize, Deserialize)]
pub struct Envelope<T> {
    /// The member for which the request is meant.
    pub recipient: NodeId,
    /// The request.
    pub request: T,
}

/// A request for a vote or a pre-vote.
#[derive(Serialize, Deserialize)]
pub struct VoteCall {
    /// The candidate's vote and last log entry.
    pub request: VoteRequest<TypeConfig>,
    /// Whether the candidate only asks if it would get the vote.
    pub is_pre_vote: bool,
}

/// A request to install a snapshot, which is sent in one piece.
#[derive(Serialize, Deserialize)]
pub struct SnapshotRequest {
    /// The leader's vote.
    pub vote: Vote,
    /// The last entry and the membership that the snapshot covers.
    pub meta: SnapshotMeta,
    /// The encoded state.
    #[serde(with = "serde_bytes")]
    pub data: Vec<u8>,
}

/// The wire format of an [`AppendResult`], which openraft leaves to the application.
#[derive(Serialize, Deserialize)]
enum AppendResponse {
    Matched(Option<LogId>),
    Conflict { log_id: LogId, hint: Option<Vec<LogId>> },
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: AppendResult<TypeConfig>) -> AppendResponse {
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

impl From<AppendResponse> for AppendResult<TypeConfig> {
    fn from(response: AppendResponse) -> AppendResult<TypeConfig> {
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

/// An RPC request or response that reports can show.
trait MessageFields: Serialize {
    /// Returns the fields as a JSON object.
    fn to_json(&self) -> String;
}

/// Formats the fields `{prefix}_index` and `{prefix}_term`.
fn position(prefix: &str, id: Option<LogId>) -> String {
    let index = json!(id.map(|id| id.index));
    let term = json!(id.map(|id| id.leader_id.term));
    format!(r#""{prefix}_index":{index},"{prefix}_term":{term}"#)
}

impl<T: MessageFields> MessageFields for Envelope<T> {
    fn to_json(&self) -> String {
        self.request.to_json()
    }
}

impl MessageFields for VoteCall {
    fn to_json(&self) -> String {
        let VoteRequest { vote, last_log_id, .. } = self.request;
        let term = vote.leader_id.term;
        let candidate = host_id(vote.leader_id.node_id);
        let pre_vote = if self.is_pre_vote { r#","pre_vote":true"# } else { "" };
        format!(
            r#"{{"term":{term},"candidate_id":"{candidate}",{}{pre_vote}}}"#,
            position("last_log", last_log_id)
        )
    }
}

impl MessageFields for VoteResponse<TypeConfig> {
    fn to_json(&self) -> String {
        format!(
            r#"{{"term":{},"vote_granted":{}}}"#,
            self.vote.leader_id.term, self.vote_granted
        )
    }
}

impl MessageFields for AppendEntriesRequest<TypeConfig> {
    fn to_json(&self) -> String {
        let entries = self.entries.iter().map(|entry| entry.log_id);
        let entries: Vec<_> = entries
            .map(|id| format!(r#"{{"index":{},"term":{}}}"#, id.index, id.leader_id.term))
            .collect();

        let term = self.vote.leader_id.term;
        let previous = position("prev_log", self.prev_log_id);
        let commit = json!(self.leader_commit.map(|id| id.index));
        format!(
            r#"{{"term":{term},{previous},"entries":[{}],"leader_commit":{commit}}}"#,
            entries.join(",")
        )
    }
}

impl MessageFields for AppendResponse {
    /// The response has a term only if the follower has seen a later leader.
    fn to_json(&self) -> String {
        match self {
            Self::HigherVote(vote) => format!(r#"{{"term":{},"success":false}}"#, vote.leader_id.term),
            Self::Conflict { .. } => r#"{"success":false}"#.to_owned(),
            Self::Matched(_) => r#"{"success":true}"#.to_owned(),
        }
    }
}

impl MessageFields for SnapshotRequest {
    fn to_json(&self) -> String {
        let term = self.vote.leader_id.term;
        let last = position("last_included", self.meta.last_log_id);
        format!(r#"{{"term":{term},{last}}}"#)
    }
}

impl MessageFields for TransferLeaderRequest<TypeConfig> {
    fn to_json(&self) -> String {
        let term = self.from_leader().leader_id.term;
        let successor = host_id(*self.to_node_id());
        format!(r#"{{"term":{term},"transfer_to":"{successor}"}}"#)
    }
}
