//! The fields of openraft's RPCs as JSON objects, under the names of the Raft paper's figure 2.
//!
//! openraft's log starts at index 0, so the index and term before the first entry are `null`.

use super::type_config::{NodeId, TypeConfig, host_id};
use openraft::LogId;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, VoteRequest, VoteResponse};
use serde_json::json;

/// An RPC request or response that reports can show.
pub(super) trait MessageFields {
    /// Returns the fields as a JSON object.
    fn to_json(&self) -> String;
}

/// Formats the fields `{prefix}_index` and `{prefix}_term`.
fn position(prefix: &str, id: Option<LogId<NodeId>>) -> String {
    let (index, term) = (json!(id.map(|id| id.index)), json!(id.map(|id| id.leader_id.term)));
    format!(r#""{prefix}_index":{index},"{prefix}_term":{term}"#)
}

impl MessageFields for VoteRequest<NodeId> {
    fn to_json(&self) -> String {
        let (term, candidate) = (self.vote.leader_id.term, host_id(self.vote.leader_id.node_id));
        format!(r#"{{"term":{term},"candidate_id":"{candidate}",{}}}"#, position("last_log", self.last_log_id))
    }
}

impl MessageFields for VoteResponse<NodeId> {
    fn to_json(&self) -> String {
        format!(r#"{{"term":{},"vote_granted":{}}}"#, self.vote.leader_id.term, self.vote_granted)
    }
}

impl MessageFields for AppendEntriesRequest<TypeConfig> {
    fn to_json(&self) -> String {
        let entries = self.entries.iter().map(|entry| entry.log_id);
        let entries: Vec<_> =
            entries.map(|id| format!(r#"{{"index":{},"term":{}}}"#, id.index, id.leader_id.term)).collect();
        let (term, previous) = (self.vote.leader_id.term, position("prev_log", self.prev_log_id));
        let commit = json!(self.leader_commit.map(|id| id.index));
        format!(r#"{{"term":{term},{previous},"entries":[{}],"leader_commit":{commit}}}"#, entries.join(","))
    }
}

impl MessageFields for AppendEntriesResponse<NodeId> {
    /// The response has a term only if the follower has seen a later leader.
    fn to_json(&self) -> String {
        match self {
            Self::HigherVote(vote) => format!(r#"{{"term":{},"success":false}}"#, vote.leader_id.term),
            Self::Conflict => r#"{"success":false}"#.to_owned(),
            Self::Success | Self::PartialSuccess(_) => r#"{"success":true}"#.to_owned(),
        }
    }
}

impl MessageFields for InstallSnapshotRequest<TypeConfig> {
    fn to_json(&self) -> String {
        let (term, last) = (self.vote.leader_id.term, position("last_included", self.meta.last_log_id));
        format!(r#"{{"term":{term},{last},"offset":{},"done":{}}}"#, self.offset, self.done)
    }
}
