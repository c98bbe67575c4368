//! Translates between the testbed's clients, whose keys and values are numbers, and the stores' byte strings.
//!
//! A number is stored in big-endian order, without leading zeros.

use crate::kv::{Command, Condition, Op, Reply, RequestId, Response};
use bytes::Bytes;
use schism_run::systems::client_protocol::{ClientReply, ClientRequest};
use schism_trace::kv as testbed;
use schism_trace::postcard_encoding::{decode, encode};
use std::collections::BTreeMap;

fn to_bytes(number: u64) -> Bytes {
    let leading_zeros = number.leading_zeros() as usize / 8;
    Bytes::copy_from_slice(&number.to_be_bytes()[leading_zeros..])
}

fn to_number(bytes: &[u8]) -> u64 {
    assert!(bytes.len() <= 8, "the testbed should write only numbers");
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Returns the store's form of `key`.
pub fn from_key(key: testbed::Key) -> Bytes {
    to_bytes(key.0.into())
}

pub(super) fn to_key(bytes: &[u8]) -> testbed::Key {
    testbed::Key(to_number(bytes) as u32)
}

/// Returns the testbed's form of a value.
pub fn to_value(bytes: &Bytes) -> testbed::Value {
    to_number(bytes)
}

/// Returns the testbed's form of key-value pairs.
pub fn to_values<'a>(
    pairs: impl IntoIterator<Item = (&'a Bytes, &'a Bytes)>,
) -> BTreeMap<testbed::Key, testbed::Value> {
    pairs
        .into_iter()
        .map(|(key, value)| (to_key(key), to_value(value)))
        .collect()
}

pub(super) fn to_request_id(request_id: Option<RequestId>) -> testbed::RequestId {
    let RequestId { session, sequence } = request_id.expect("every command of the testbed should have an ID");
    testbed::RequestId { session, sequence }
}

/// Returns the store's form of `command`.
pub fn from_command(command: &testbed::Command) -> Command {
    let op = match command.op {
        testbed::Op::Get { .. } => Op::Get,
        testbed::Op::Put { value, .. } => Op::Put(to_bytes(value), Condition::Always),
        testbed::Op::Delete { .. } => Op::Delete(Condition::Always),
        // A value that is this short is its own fingerprint.
        testbed::Op::Cas { expected, new, .. } => {
            let condition = expected.map_or(Condition::Absent, |value| Condition::Matches(to_bytes(value)));
            Op::Put(to_bytes(new), condition)
        }
    };

    let testbed::RequestId { session, sequence } = command.request_id;
    Command {
        request_id: Some(RequestId { session, sequence }),
        key: from_key(command.op.key()),
        op,
    }
}

/// Returns the testbed's form of the `response` to `op`.
pub fn to_response(op: testbed::Op, response: &Response) -> testbed::Response {
    match response {
        Response::Value(value) => testbed::Response::Value(value.as_ref().map(to_value)),
        Response::Written if matches!(op, testbed::Op::Cas { .. }) => testbed::Response::Swapped,
        Response::Written => testbed::Response::Done,
        Response::Mismatch { found } => testbed::Response::Mismatch {
            found: found.as_ref().map(to_value),
        },
    }
}

/// Passes the request of a simulated client to `execute`, and returns the encoded reply. Returns `None` if `payload` is not a
/// request.
pub(super) async fn serve_client(payload: &[u8], execute: impl AsyncFnOnce(Command) -> Reply) -> Option<Vec<u8>> {
    let ClientRequest { command } = decode(payload)?;

    let reply = match execute(from_command(&command)).await {
        Reply::Done { response, node, term } => ClientReply::Ok {
            outcome: to_response(command.op, &response),
            acknowledged_by: node.into(),
            term,
        },
        Reply::Refused { leader } => ClientReply::Refused {
            hint: leader.map(Into::into),
        },
        Reply::Unknown => ClientReply::Unknown,
        Reply::SessionExpired { newest_session } => ClientReply::SessionExpired { newest_session },
    };
    Some(encode(&reply))
}
