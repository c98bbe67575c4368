//! The kinds of a Raft program's messages, learned from what they do in a run.
//!
//! Some rules of Raft concern only heartbeats or requests for votes, and a program may call those anything. A message is
//! a request for a vote if one like it has won a vote, and a heartbeat if copies of one like it have kept a follower
//! from timing out. Nothing is kept between runs, so that each depends only on its seed.

use crate::cluster::output_parser::Envelope;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of forms among the requests of leaders. Each is measured in two more processes.
pub(crate) const MAX_LEADER_FORMS: usize = 64;

/// What makes messages alike. The fields count too, because a program may give all of its messages one type.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MessageForm {
    message_type: String,
    fields: Vec<String>,
}

impl MessageForm {
    pub(crate) fn of(envelope: &Envelope) -> MessageForm {
        let fields: BTreeMap<String, IgnoredAny> = serde_json::from_str(envelope.body.get()).unwrap_or_default();
        MessageForm {
            message_type: envelope.header.kind.clone(),
            fields: fields.into_keys().collect(),
        }
    }
}

/// What is known about each form.
#[derive(Default)]
pub(crate) struct LearnedKinds {
    pub vote_requests: BTreeSet<MessageForm>,
    /// Whether each measured request of a leader is a heartbeat.
    pub is_heartbeat: BTreeMap<MessageForm, bool>,
    /// The forms that a process has sent to a node from which it had never heard. They are no responses.
    pub unprompted: BTreeSet<MessageForm>,
}

/// Returns whether `term` occurs in a message, under any name. That tells a response to a candidate from a mere receipt.
pub(crate) fn carries_term(envelope: &Envelope, term: u64) -> bool {
    let mut fields: Map<String, Value> = serde_json::from_str(envelope.body.get()).unwrap_or_default();
    fields.remove("msg_id");
    fields.remove("in_reply_to");
    fields.values().any(|value| contains_number(value, term))
}

fn contains_number(value: &Value, number: u64) -> bool {
    match value {
        Value::Array(items) => items.iter().any(|item| contains_number(item, number)),
        Value::Object(fields) => fields.values().any(|field| contains_number(field, number)),
        Value::String(text) => text.parse() == Ok(number),
        _ => value.as_f64() == Some(number as f64),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn term_is_found_under_any_name_but_not_in_an_id() {
        let carries = |body: Value| carries_term(&Envelope::new("n1", "n2", &body), 7);

        assert!(carries(json!({ "type": "no", "epoch": 7 })));
        assert!(carries(json!({ "type": "no", "ballot": { "parts": ["7", "n1"] } })));
        assert!(!carries(json!({ "type": "no", "epoch": 6 })));
        assert!(!carries(json!({ "type": "receipt", "msg_id": 7, "in_reply_to": 7 })));
    }
}
