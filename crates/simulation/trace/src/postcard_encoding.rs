//! The wire format of all built-in systems: postcard, encoded into preallocated buffers.

use crate::rng;
use postcard::ser_flavors::Flavor;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::Cell;

thread_local! {
    /// A reusable buffer for [`hash`], which is called too often to allocate each time.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A postcard output buffer. Unlike a plain `Vec`, it appends a single byte without a call to `memcpy`.
struct Buffer(Vec<u8>);

impl Flavor for Buffer {
    type Output = Vec<u8>;
    type PushError = !;
    type FinalizeError = !;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), !> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), !> {
        // Most numbers take one byte.
        match bytes {
            [byte] => self.0.push(*byte),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> Result<Vec<u8>, !> {
        Ok(self.0)
    }
}

/// Appends the encoding of `value` to `bytes` and returns the buffer.
///
/// # Panics
/// Panics if postcard cannot encode `value`, such as a sequence of unknown length or a flattened struct.
pub fn append<T: Serialize + ?Sized>(value: &T, bytes: Vec<u8>) -> Vec<u8> {
    postcard::serialize_with_flavor(value, Buffer(bytes)).expect("the value should be encodable with postcard")
}

/// Encodes `value` into a new buffer. The buffer may have spare capacity, so it is best suited to short-lived data.
///
/// # Panics
/// Panics if postcard cannot encode `value`. See [`append`].
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    append(value, Vec::with_capacity(128))
}

/// Like [`encode`], but returns `None` if postcard cannot encode `value`.
pub fn try_encode<T: Serialize + ?Sized>(value: &T) -> Option<Vec<u8>> {
    postcard::serialize_with_flavor(value, Buffer(Vec::new())).ok()
}

/// Decodes a message. Returns `None` if `payload` is not a valid `T`.
pub fn decode<T: DeserializeOwned>(payload: &[u8]) -> Option<T> {
    postcard::from_bytes(payload).ok()
}

/// Returns a 64-bit hash of the encoding of `value`.
///
/// # Panics
/// Panics if postcard cannot encode `value`. See [`append`].
pub fn hash<T: Serialize + ?Sized>(value: &T) -> u64 {
    let mut scratch = SCRATCH.take();
    scratch.clear();
    let encoded = append(value, scratch);
    let hash = rng::hash_bytes(0, &encoded);
    SCRATCH.set(encoded);
    hash
}
