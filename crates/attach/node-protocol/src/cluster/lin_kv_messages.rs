//! The messages of Maelstrom's `lin-kv` workload for a linearizable key-value store.

use super::response_error::{ResponseError, response_field};
use schism_trace::kv::{Op, Response};
use serde_json::{Value, json};

// Maelstrom's error codes.
pub(super) const KEY_DOES_NOT_EXIST: u64 = 20;
const KEY_ALREADY_EXISTS: u64 = 21;
pub(super) const PRECONDITION_FAILED: u64 = 22;

/// Returns the body of the request for `op`.
pub(super) fn encode(op: Op) -> Value {
    let key = op.key().0;
    match op {
        Op::Get { .. } => json!({ "type": "read", "key": key }),
        Op::Put { value, .. } => json!({ "type": "write", "key": key, "value": value }),
        // Maelstrom's workload has no delete, so write `null` instead.
        Op::Delete { .. } => json!({ "type": "write", "key": key, "value": null }),
        Op::Cas { expected, new, .. } => json!({ "type": "cas", "key": key, "from": expected, "to": new }),
    }
}

/// Decodes the successful `response` to `op`.
pub(super) fn decode(op: Op, response: &Value) -> Result<Response, ResponseError> {
    Ok(match op {
        Op::Get { .. } => Response::Value(response_field(response, "value")?),
        Op::Put { .. } | Op::Delete { .. } => Response::Done,
        Op::Cas { .. } => Response::Swapped,
    })
}

/// Returns the result that an error code stands for, or `None` if the error does not complete the operation.
pub(super) fn decode_error(op: Op, code: u64, response: &Value) -> Result<Option<Response>, ResponseError> {
    match (op, code) {
        (Op::Get { .. }, KEY_DOES_NOT_EXIST) => Ok(Some(Response::Value(None))),

        // Maelstrom's stores do not support a cas that expects an absent key. They only report the absence.
        (Op::Cas { expected: None, .. }, KEY_DOES_NOT_EXIST) => Ok(Some(Response::Value(None))),
        (Op::Cas { expected: None, .. }, KEY_ALREADY_EXISTS) => Ok(Some(Response::Unmatched)),

        (Op::Cas { expected: Some(_), .. }, KEY_DOES_NOT_EXIST) => Ok(Some(Response::Mismatch { found: None })),
        (Op::Cas { expected, .. }, PRECONDITION_FAILED) => parse_failed_comparison(expected, response).map(Some),
        _ => Ok(None),
    }
}

/// Returns the result of a cas that did not find the `expected` value.
fn parse_failed_comparison(expected: Option<u64>, response: &Value) -> Result<Response, ResponseError> {
    // The `found` field is an extension to Maelstrom's error message. If a node includes this field, the
    // history can be checked more strictly.
    if response.get("found").is_none() {
        return Ok(Response::Unmatched);
    }

    let found: Option<u64> = response_field(response, "found")?;
    if found == expected {
        Err(ResponseError::ContradictoryMismatch)
    } else {
        Ok(Response::Mismatch { found })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::kv::Key;

    const KEY: Key = Key(3);
    const CAS: Op = Op::Cas {
        key: KEY,
        expected: Some(1),
        new: 2,
    };

    #[test]
    fn operations_map_to_maelstrom_requests() {
        let request = |op| encode(op).to_string();
        assert_eq!(request(Op::Get { key: KEY }), r#"{"key":3,"type":"read"}"#);
        assert_eq!(request(CAS), r#"{"from":1,"key":3,"to":2,"type":"cas"}"#);
        assert_eq!(
            request(Op::Delete { key: KEY }),
            r#"{"key":3,"type":"write","value":null}"#
        );
    }

    #[test]
    fn read_responses_are_parsed() {
        let read = |response| decode(Op::Get { key: KEY }, &response);
        assert_eq!(read(json!({ "value": 4 })), Ok(Response::Value(Some(4))));
        assert_eq!(read(json!({ "value": null })), Ok(Response::Value(None)));
        assert!(read(json!({})).is_err());

        let error = read(json!({ "value": "4" })).unwrap_err();
        assert!(error.to_string().contains("invalid `value`"));
    }

    /// `PRECONDITION_FAILED` means that the cas was executed and its comparison failed.
    #[test]
    fn cas_mismatch_is_a_completed_operation() {
        const TEMPORARILY_UNAVAILABLE: u64 = 11;

        let error = |op, code, response: Value| decode_error(op, code, &response);
        let cas = |code, response| error(CAS, code, response);

        // `CAS` expects the value 1. `Ok(None)` means that the error does not complete the operation.
        assert_eq!(
            cas(KEY_DOES_NOT_EXIST, json!({})),
            Ok(Some(Response::Mismatch { found: None }))
        );
        assert_eq!(cas(KEY_ALREADY_EXISTS, json!({})), Ok(None));
        assert_eq!(cas(PRECONDITION_FAILED, json!({})), Ok(Some(Response::Unmatched)));
        assert_eq!(
            cas(PRECONDITION_FAILED, json!({ "found": 9 })),
            Ok(Some(Response::Mismatch { found: Some(9) }))
        );
        assert!(
            cas(PRECONDITION_FAILED, json!({ "found": 1 })).is_err(),
            "`found` equals the expected value"
        );
        assert_eq!(cas(TEMPORARILY_UNAVAILABLE, json!({})), Ok(None));

        let cas_on_absent_key = Op::Cas {
            key: KEY,
            expected: None,
            new: 2,
        };
        assert_eq!(
            error(cas_on_absent_key, KEY_DOES_NOT_EXIST, json!({})),
            Ok(Some(Response::Value(None))),
            "the node may not support a cas on an absent key"
        );
        assert_eq!(
            error(cas_on_absent_key, KEY_ALREADY_EXISTS, json!({})),
            Ok(Some(Response::Unmatched))
        );

        assert_eq!(
            error(Op::Get { key: KEY }, KEY_DOES_NOT_EXIST, json!({})),
            Ok(Some(Response::Value(None)))
        );
    }
}
