//! What clients ask of a key-value store: Maelstrom's workload `lin-kv`.

use super::workload::{Asking, Workload, field};
use schism::kv::{Op, Response};
use serde_json::{Value, json};

const KEY_DOES_NOT_EXIST: u64 = 20;
const KEY_ALREADY_EXISTS: u64 = 21;
const PRECONDITION_FAILED: u64 = 22;

/// The workload `lin-kv`. The history says all that is to be judged.
pub(crate) struct Store;

impl Workload for Store {
    fn request(&self, asking: Asking) -> Value {
        let key = asking.op.key().0;
        match asking.op {
            Op::Get { .. } => json!({ "type": "read", "key": key }),
            Op::Put { value, .. } => json!({ "type": "write", "key": key, "value": value }),
            // Maelstrom's workload removes nothing: to write `null` is to remove.
            Op::Delete { .. } => json!({ "type": "write", "key": key, "value": null }),
            Op::Cas { expected, new, .. } => json!({ "type": "cas", "key": key, "from": expected, "to": new }),
        }
    }

    fn may_repeat(&self, request: &Value) -> bool {
        request["type"] == "read"
    }

    fn answer(&self, asking: Asking, _: &Value, answer: &Value) -> Result<Response, String> {
        Ok(match asking.op {
            Op::Get { .. } => Response::Value(field(answer, "value")?),
            Op::Put { .. } | Op::Delete { .. } => Response::Done,
            Op::Cas { .. } => Response::Swapped,
        })
    }

    fn error(&self, asking: Asking, code: u64, answer: &Value) -> Result<Option<Response>, String> {
        match (asking.op, code) {
            (Op::Get { .. }, KEY_DOES_NOT_EXIST) => Ok(Some(Response::Value(None))),
            (Op::Cas { expected: Some(_), .. }, KEY_DOES_NOT_EXIST) => Ok(Some(Response::Mismatch { found: None })),
            // What it found is no part of Maelstrom's error; a node that says so lets more be checked.
            (Op::Cas { expected, .. }, PRECONDITION_FAILED) if answer.get("found").is_some() => {
                let found = field(answer, "found")?;
                let is_wrong = found == expected;
                if is_wrong {
                    Err("refuses a cas that it says to match".into())
                } else {
                    Ok(Some(Response::Mismatch { found }))
                }
            }
            // Nodes that are written for Maelstrom know no cas from an absent key.
            (Op::Cas { .. }, KEY_DOES_NOT_EXIST | KEY_ALREADY_EXISTS | PRECONDITION_FAILED) => {
                Ok(Some(Response::Unmatched))
            }
            (_, PRECONDITION_FAILED) => Err("says that a precondition failed, and there was none".into()),
            _ => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism::kv::Key;

    const KEY: Key = Key(3);
    const CAS: Op = Op::Cas { key: KEY, expected: Some(1), new: 2 };

    fn asking(op: Op) -> Asking {
        Asking { client: 0, operation: 7, op }
    }

    #[test]
    fn the_store_is_asked_in_maelstroms_words() {
        let asked = |op| Store.request(asking(op)).to_string();
        assert_eq!(asked(Op::Get { key: KEY }), r#"{"key":3,"type":"read"}"#);
        assert_eq!(asked(CAS), r#"{"from":1,"key":3,"to":2,"type":"cas"}"#);
        assert_eq!(asked(Op::Delete { key: KEY }), r#"{"key":3,"type":"write","value":null}"#);
    }

    #[test]
    fn answers_mean_what_maelstrom_says() {
        let read = |answer| Store.answer(asking(Op::Get { key: KEY }), &Value::Null, &answer);
        assert_eq!(read(json!({ "value": 4 })), Ok(Response::Value(Some(4))));
        assert_eq!(read(json!({ "value": null })), Ok(Response::Value(None)));
        assert!(read(json!({})).is_err());
        assert!(read(json!({ "value": "4" })).unwrap_err().contains("`value` of another form"));
    }

    /// Code 22 answers a cas; it is no refusal to serve it.
    #[test]
    fn a_cas_that_does_not_match_is_answered() {
        let error = |op, code, answer: Value| Store.error(asking(op), code, &answer);
        let cas = |code, answer| error(CAS, code, answer);
        assert_eq!(cas(20, json!({})), Ok(Some(Response::Mismatch { found: None })));
        assert_eq!(cas(21, json!({})), Ok(Some(Response::Unmatched)));
        assert_eq!(cas(22, json!({})), Ok(Some(Response::Unmatched)));
        assert_eq!(cas(22, json!({ "found": 9 })), Ok(Some(Response::Mismatch { found: Some(9) })));
        assert!(cas(22, json!({ "found": 1 })).is_err(), "it matched");
        assert_eq!(cas(11, json!({})), Ok(None));
        let from_absence = Op::Cas { key: KEY, expected: None, new: 2 };
        assert_eq!(error(from_absence, 20, json!({})), Ok(Some(Response::Unmatched)), "it may be unknown there");
        assert_eq!(error(Op::Get { key: KEY }, 20, json!({})), Ok(Some(Response::Value(None))));
        assert!(error(Op::Put { key: KEY, value: 1 }, 22, json!({})).is_err(), "a put has no precondition");
    }
}
