//! Encodes, decodes and classifies raft-rs messages.

use protobuf::Message as _;
use raft::eraftpb::{Message, MessageType};
use schism::systems::wire_codec::{decode, encode};
use schism::trace::{HostId, MessageKind};
use std::collections::BTreeMap;

/// The leader of each known term.
pub(crate) type LeadersByTerm = BTreeMap<u64, HostId>;

/// Encodes `message` together with the leaders that created its entries, which raft-rs does not track.
pub(crate) fn encode_message(message: &Message, leaders: &LeadersByTerm) -> Vec<u8> {
    let snapshot = message.snapshot.as_ref().map(|snapshot| snapshot.get_metadata().term);
    let terms = message.entries.iter().map(|entry| entry.term).chain(snapshot);
    let mut entry_leaders: Vec<(u64, HostId)> =
        terms.filter_map(|term| leaders.get(&term).map(|leader| (term, *leader))).collect();
    entry_leaders.dedup();
    let bytes = message.write_to_bytes().expect("a raft-rs message should always be encodable");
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
pub(crate) fn classify(message: &Message) -> (MessageKind, bool) {
    match message.get_msg_type() {
        MessageType::MsgAppend => (MessageKind::AppendEntries, false),
        MessageType::MsgAppendResponse => (MessageKind::AppendEntries, true),
        MessageType::MsgHeartbeat => (MessageKind::Heartbeat, false),
        MessageType::MsgHeartbeatResponse => (MessageKind::Heartbeat, true),
        MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => (MessageKind::Vote, false),
        MessageType::MsgRequestVoteResponse | MessageType::MsgRequestPreVoteResponse => (MessageKind::Vote, true),
        MessageType::MsgSnapshot => (MessageKind::InstallSnapshot, false),
        _ => (MessageKind::Other, false),
    }
}
