//! Encodes, decodes, classifies and describes raft-rs messages.

use super::peer_mailbox::MessageClass;
use super::trace_recorder::host_id;
use protobuf::Message as _;
use raft::eraftpb::{Entry, Message, MessageType};
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{HostId, MessageKind};
use std::collections::BTreeMap;

/// The leader of each known term.
pub(crate) type LeadersByTerm = BTreeMap<u64, HostId>;

/// Encodes `message` together with the leaders that created its entries, which raft-rs does not track.
pub(crate) fn encode_message(message: &Message, leaders: &LeadersByTerm) -> Vec<u8> {
    let snapshot_term = message.snapshot.as_ref().map(|snapshot| snapshot.get_metadata().term);
    let terms = message.entries.iter().map(|entry| entry.term).chain(snapshot_term);
    let mut entry_leaders: Vec<(u64, HostId)> = terms
        .filter_map(|term| leaders.get(&term).map(|leader| (term, *leader)))
        .collect();
    entry_leaders.dedup();

    let bytes = message
        .write_to_bytes()
        .expect("a raft-rs message should always be encodable");
    encode(&(entry_leaders, bytes))
}

/// Decodes a message and adds the leaders of its entries to `leaders`.
pub(crate) fn decode_message(bytes: &[u8], leaders: &mut LeadersByTerm) -> Option<Message> {
    let (entry_leaders, bytes): (Vec<(u64, HostId)>, Vec<u8>) = decode(bytes)?;
    leaders.extend(entry_leaders);
    Message::parse_from_bytes(&bytes).ok()
}

/// Returns `true` if `message` is a heartbeat, which carries only the term and commit index.
pub(crate) fn is_heartbeat(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgHeartbeat
}

/// Returns the trace kind of `message` and whether it is a response.
pub(crate) fn classify(message: &Message) -> MessageClass {
    use MessageClass::{Request, Response};

    match message.get_msg_type() {
        MessageType::MsgAppend => Request(MessageKind::AppendEntries),
        MessageType::MsgAppendResponse => Response(MessageKind::AppendEntries),
        MessageType::MsgHeartbeat => Request(MessageKind::Heartbeat),
        MessageType::MsgHeartbeatResponse => Response(MessageKind::Heartbeat),
        MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => Request(MessageKind::Vote),
        MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse => Response(MessageKind::Vote),
        MessageType::MsgSnapshot => Request(MessageKind::InstallSnapshot),
        _ => Request(MessageKind::Other),
    }
}

/// Returns the fields of `message` as a JSON object, under the names of the Raft paper's figure 2 where it has them.
pub(crate) fn fields_to_json(message: &Message) -> String {
    let &Message {
        term,
        from,
        index,
        log_term,
        commit,
        reject,
        reject_hint,
        ..
    } = message;
    let vote = || {
        format!(
            r#","candidate_id":"{}","last_log_index":{index},"last_log_term":{log_term}"#,
            host_id(from)
        )
    };

    let fields = match message.get_msg_type() {
        MessageType::MsgRequestVote => vote(),
        MessageType::MsgRequestPreVote => vote() + r#","pre_vote":true"#,
        MessageType::MsgRequestVoteResponse => format!(r#","vote_granted":{}"#, !reject),
        MessageType::MsgRequestPreVoteResponse => format!(r#","vote_granted":{},"pre_vote":true"#, !reject),
        MessageType::MsgAppend => {
            let to_json = |entry: &Entry| format!(r#"{{"index":{},"term":{}}}"#, entry.index, entry.term);
            let entries = message.entries.iter().map(to_json).collect::<Vec<_>>().join(",");
            format!(
                r#","prev_log_index":{index},"prev_log_term":{log_term},"entries":[{entries}],"leader_commit":{commit}"#
            )
        }
        MessageType::MsgAppendResponse if reject => {
            format!(r#","success":false,"hint_index":{reject_hint},"hint_term":{log_term}"#)
        }
        MessageType::MsgAppendResponse => format!(r#","success":true,"match_index":{index}"#),
        MessageType::MsgHeartbeat => format!(r#","leader_commit":{commit}"#),
        MessageType::MsgSnapshot => {
            let last = message.get_snapshot().get_metadata();
            format!(
                r#","last_included_index":{},"last_included_term":{}"#,
                last.index, last.term
            )
        }
        _ => String::new(),
    };

    format!(r#"{{"term":{term}{fields}}}"#)
}
