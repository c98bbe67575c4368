//! Digests: a stable hash of a stable encoding.
//!
//! Values are encoded in the postcard 1.x wire format and hashed with XXH3-128. Both have stable specifications, so
//! digests are comparable across builds. `Debug` output, pointers and wall-clock times are never hashed.

use super::postcard_encoding;
use serde::{Serialize, de};
use std::fmt;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;
use xxhash_rust::xxh3::Xxh3;

/// A 128-bit digest, displayed as 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(test, derive(ts_rs::TS), ts(type = "string"))]
pub struct Digest(pub u128);

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for Digest {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> de::Deserialize<'de> for Digest {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <std::borrow::Cow<'de, str>>::deserialize(deserializer)?;
        if text.len() != 32 {
            return Err(de::Error::custom("expected a digest of 32 hexadecimal digits"));
        }

        u128::from_str_radix(&text, 16).map(Digest).map_err(de::Error::custom)
    }
}

/// Accumulates values into a [`Digest`].
pub struct DigestHasher {
    hash: Xxh3,
    /// Bytes that have not been hashed yet. Hashing one large chunk is faster than hashing many small ones.
    pending: Vec<u8>,
}

/// The number of pending bytes that triggers a hash update.
const CHUNK_BYTES: usize = 4096;

impl Default for DigestHasher {
    fn default() -> Self {
        DigestHasher {
            hash: Xxh3::new(),
            pending: Vec::with_capacity(2 * CHUNK_BYTES),
        }
    }
}

impl DigestHasher {
    /// Adds the postcard encoding of `value`, prefixed with its length so that different sequences cannot collide.
    ///
    /// # Panics
    /// Panics if postcard cannot encode `value`.
    pub fn add<T: Serialize + ?Sized>(&mut self, value: &T) {
        // The length is known only after encoding, so room is left for it.
        let length_at = self.pending.len();
        let value_at = length_at + size_of::<u64>();
        self.pending.resize(value_at, 0);
        self.pending = postcard_encoding::append(value, std::mem::take(&mut self.pending));

        let length = (self.pending.len() - value_at) as u64;
        self.pending[length_at..value_at].copy_from_slice(&length.to_le_bytes());

        if self.pending.len() >= CHUNK_BYTES {
            self.hash.update(&self.pending);
            self.pending.clear();
        }
    }

    /// Returns the digest of all values added so far.
    pub fn finish(&self) -> Digest {
        let mut hash = self.hash.clone();
        hash.update(&self.pending);
        Digest(hash.digest128())
    }
}

/// Returns the digest of the contents of a file, as `xxh128sum` prints it.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn compute_file(path: &Path) -> io::Result<Digest> {
    // An executable can be larger than the memory of a whole run, so it is not read at once.
    let mut reader = BufReader::with_capacity(1 << 18, File::open(path)?);
    let mut hasher = Xxh3::new();
    io::copy(&mut reader, &mut hasher)?;
    Ok(Digest(hasher.digest128()))
}

/// Returns the digest of a single value.
///
/// # Panics
/// Panics if postcard cannot encode `value`.
pub fn compute<T: Serialize + ?Sized>(value: &T) -> Digest {
    let mut hasher = DigestHasher::default();
    hasher.add(value);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_is_stable_and_length_prefixed() {
        assert_eq!(compute(&(1u32, "a")).to_string(), "3790961cd1b9fbc05fe57858c0cebe95");

        let mut split = DigestHasher::default();
        split.add("ab");
        split.add("c");

        let mut other = DigestHasher::default();
        other.add("a");
        other.add("bc");

        assert_ne!(split.finish(), other.finish());
    }

    #[test]
    fn a_digest_round_trips_through_text() {
        let digest = compute("x");
        let text = serde_json::to_string(&digest).unwrap();
        assert_eq!(serde_json::from_str::<Digest>(&text).unwrap(), digest);
        assert!(serde_json::from_str::<Digest>("\"12\"").is_err());
    }
}
