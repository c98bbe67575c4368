//! Describes the states whose hashes the trace holds, so that a report can name the field in which two of them differ.

use super::state_types::{AppliedState, EngineTypes};
use crate::kv::KvStore;
use schism_sim::host::Host;
use schism_trace::postcard_encoding::decode;
use schism_trace::{EncodedState, StateFields, rng};

/// Describes an encoded [`AppliedState`], such as the data of a snapshot, and returns its hash.
pub fn describe_applied_state<E: EngineTypes>(host: &Host, bytes: Vec<u8>) -> u64 {
    let decode = |bytes: &[u8]| {
        let state: AppliedState<E> = decode(bytes)?;
        let mut fields = store_fields(&state.store);
        fields.insert("the membership".into(), format!("{:?}", state.membership));
        if let Some(applied) = &state.applied {
            fields.insert("the last applied entry".into(), E::trace_position(applied).to_string());
        }
        Some(fields)
    };
    describe(host, EncodedState { bytes, decode })
}

/// Describes an encoded [`KvStore`], and returns its hash.
pub(super) fn describe_store(host: &Host, bytes: Vec<u8>) -> u64 {
    let decode = |bytes: &[u8]| Some(store_fields(&decode(bytes)?));
    describe(host, EncodedState { bytes, decode })
}

fn describe(host: &Host, state: EncodedState) -> u64 {
    let hash = rng::hash_bytes(0, &state.bytes);
    host.describe_state(hash, state);
    hash
}

fn store_fields(store: &KvStore) -> StateFields {
    let mut fields = StateFields::new();
    for (key, value) in store.values() {
        fields.insert(key.to_string(), value.to_string());
    }
    for (id, session) in store.sessions() {
        let last_command = format!("at command {} ({})", session.last, session.outcome);
        fields.insert(format!("session {id}"), last_command);
    }
    fields
}
