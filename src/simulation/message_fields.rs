//! Describes Raft's messages for reports, as JSON objects with the names of the Raft paper's figure 2.
//!
//! openraft's log starts at index 0, so the index and term before the first entry are `null`.

use super::sim_host::SimHost;
use crate::encoding::decode;
use crate::raft::transport::Chunk;
use crate::raft::type_config::{LogId, TypeConfig};
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use schism_raft_network::transport::{AppendResponse, Request, Response, Rpc};
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::MessageKind;
use serde_json::json;

type Config = TypeConfig<SimHost>;

/// Records the fields of a request, if it is one of Raft's and the run is for a report.
pub(super) fn describe_request(host: &Host, kind: MessageKind, payload: &[u8]) {
    use MessageKind::{AppendEntries, InstallSnapshot, Other, Vote};

    if host.sim_state().describes_messages()
        && matches!(kind, AppendEntries | Vote | InstallSnapshot | Other)
        && let Some(Request::<Config, Chunk>::Raft { rpc, .. }) = decode(payload)
    {
        host.describe_message(payload, || request_fields(rpc));
    }
}

/// Records the fields of a Raft node's response, if the run is for a report.
pub(super) fn describe_response(host: &Host, payload: &[u8]) {
    if host.sim_state().describes_messages()
        && let Some(fields) = decode(payload).and_then(response_fields)
    {
        host.describe_message(payload, || fields);
    }
}

fn request_fields(rpc: Rpc<Config, Chunk>) -> String {
    match rpc {
        Rpc::Append(request) => format!("{{{}}}", append_fields(&request)),
        Rpc::Vote(request) => format!("{{{}}}", vote_fields(&request)),
        Rpc::PreVote(request) => format!(r#"{{{},"pre_vote":true}}"#, vote_fields(&request)),
        Rpc::Snapshot(vote, meta, _) => {
            let last = position("last_included", meta.last_log_id);
            format!(r#"{{"term":{},{last}}}"#, vote.leader_id.term)
        }
        Rpc::Transfer(request) => {
            let term = request.from_leader().leader_id.term;
            format!(r#"{{"term":{term},"transfer_to":"{}"}}"#, request.to_node_id().number)
        }
    }
}

fn append_fields(request: &AppendEntriesRequest<Config>) -> String {
    let entries = request.entries.iter().map(|entry| entry.log_id);
    let entries: Vec<_> = entries
        .map(|id| format!(r#"{{"index":{},"term":{}}}"#, id.index, id.leader_id.term))
        .collect();

    let term = request.vote.leader_id.term;
    let previous = position("prev_log", request.prev_log_id);
    let commit = json!(request.leader_commit.map(|id| id.index));
    format!(
        r#""term":{term},{previous},"entries":[{}],"leader_commit":{commit}"#,
        entries.join(",")
    )
}

fn vote_fields(request: &VoteRequest<Config>) -> String {
    let term = request.vote.leader_id.term;
    let candidate = request.vote.leader_id.node_id.number;
    let last = position("last_log", request.last_log_id);
    format!(r#""term":{term},"candidate_id":"{candidate}",{last}"#)
}

/// Formats the fields `{prefix}_index` and `{prefix}_term`.
fn position(prefix: &str, id: Option<LogId>) -> String {
    let index = json!(id.map(|id| id.index));
    let term = json!(id.map(|id| id.leader_id.term));
    format!(r#""{prefix}_index":{index},"{prefix}_term":{term}"#)
}

fn response_fields(response: Response<Config>) -> Option<String> {
    let fields = match response {
        Response::Vote(response) => {
            let term = response.vote.leader_id.term;
            format!(r#"{{"term":{term},"vote_granted":{}}}"#, response.vote_granted)
        }
        // The response to an append has a term only if the follower has seen a later leader.
        Response::Append(AppendResponse::HigherVote(vote)) => {
            format!(r#"{{"term":{},"success":false}}"#, vote.leader_id.term)
        }
        Response::Append(AppendResponse::Conflict { .. }) => r#"{"success":false}"#.to_owned(),
        Response::Append(AppendResponse::Matched(_)) => r#"{"success":true}"#.to_owned(),
        _ => return None,
    };
    Some(fields)
}
