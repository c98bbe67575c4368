//! Postcard's encoding, into buffers that need not grow byte by byte.

use crate::rng;
use postcard::ser_flavors::Flavor;
use serde::Serialize;
use std::cell::Cell;

thread_local! {
    /// What [`hash`] encodes into: it is called too often to allocate.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Takes what postcard encodes. Its own flavors start without capacity, or add one byte at a time.
struct Buffer(Vec<u8>);

impl Flavor for Buffer {
    type Output = Vec<u8>;

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        // Most numbers take one byte.
        match bytes {
            [byte] => self.0.push(*byte),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> postcard::Result<Vec<u8>> {
        Ok(self.0)
    }
}

/// `bytes` with the encoding of `value` at its end.
///
/// # Panics
/// If postcard cannot encode it: it is a sequence of unknown length, or flattened.
pub fn append<T: Serialize + ?Sized>(value: &T, bytes: Vec<u8>) -> Vec<u8> {
    postcard::serialize_with_flavor(value, Buffer(bytes)).expect("postcard encodes plain data")
}

/// The encoding of a value that is soon gone: it may take more memory than it needs.
///
/// # Panics
/// As [`append`].
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    append(value, Vec::with_capacity(128))
}

/// The hash of a value's encoding: equal for equal values, and different for different ones.
///
/// # Panics
/// As [`append`].
pub fn hash<T: Serialize + ?Sized>(value: &T) -> u64 {
    let mut scratch = SCRATCH.take();
    scratch.clear();
    let encoded = append(value, scratch);
    let hash = rng::hash_bytes(0, &encoded);
    SCRATCH.set(encoded);
    hash
}
