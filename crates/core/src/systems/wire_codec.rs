//! The wire format (postcard) that all built-in systems use.

pub use crate::trace::postcard_encoding::encode;

use serde::de::DeserializeOwned;

/// Decodes a message. Returns `None` if `payload` is not a valid `T`.
pub fn decode<T: DeserializeOwned>(payload: &[u8]) -> Option<T> {
    postcard::from_bytes(payload).ok()
}
