//! Describes the states whose hashes the trace holds, so that a report can name the field in which two of them differ.

use super::protocol::{to_value, to_values};
use crate::kv::{KvStore, Response};
use schism_sim::host::Host;
use schism_trace::{EncodedState, LogPosition, StateFields, rng};
use std::fmt::Debug;

/// Describes the encoded state `bytes`, such as the data of a snapshot, and returns its hash. `decode` is called only if a
/// report needs the fields.
pub fn describe_state(host: &Host, bytes: &[u8], decode: fn(&[u8]) -> Option<StateFields>) -> u64 {
    let hash = rng::hash_bytes(0, bytes);
    let bytes = bytes.to_vec();
    host.describe_state(hash, EncodedState { bytes, decode });
    hash
}

/// Returns the fields of the state that results from applying a log up to `applied`.
pub fn applied_state_fields(store: &KvStore, membership: &impl Debug, applied: Option<LogPosition>) -> StateFields {
    let mut fields = StateFields::new();
    for (key, value) in to_values(store.values()) {
        fields.insert(key.to_string(), value.to_string());
    }

    for (id, session) in store.sessions() {
        let response = match &session.response {
            Response::Written => "written".to_owned(),
            Response::Value(Some(value)) | Response::Mismatch { found: Some(value) } => {
                format!("found {}", to_value(value))
            }
            Response::Value(None) | Response::Mismatch { found: None } => "found absent".to_owned(),
        };
        fields.insert(
            format!("session {id}"),
            format!("at command {} ({response})", session.sequence),
        );
    }

    fields.insert("the membership".into(), format!("{membership:?}"));
    if let Some(applied) = applied {
        fields.insert("the last applied entry".into(), applied.to_string());
    }
    fields
}
