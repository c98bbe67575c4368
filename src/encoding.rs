//! The encoding of messages, snapshots and records: [postcard](https://postcard.jamesmunns.com/wire-format).

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The initial capacity of a buffer, in bytes, which is enough for most messages.
const CAPACITY: usize = 256;

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    encode_after(&[], value)
}

/// Returns `prefix`, followed by the encoding of `value`.
pub(crate) fn encode_after(prefix: &[u8], value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(CAPACITY);
    bytes.extend_from_slice(prefix);
    postcard::serialize_with_flavor(value, bytes).expect("postcard should support every type of the stores")
}

/// Returns `None` if `bytes` is not exactly one `T`.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes_exact(bytes).ok()
}
