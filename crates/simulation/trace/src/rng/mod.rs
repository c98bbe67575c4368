//! Deterministic randomness: named, seeded streams and stateless hashes.
//!
//! Use a [`stream`] for a consumer that samples in a fixed order, such as a generator or an election timer. Use a
//! [`hash`] for decisions that must be independent of each other: whether a message is lost on one link must not depend
//! on the traffic on another. Both algorithms (ChaCha8 and XXH3-64) are fixed and give the same results on every
//! platform.

pub mod seed_range;

/// The `rand` crate, whose traits [`RngStream`] implements.
pub use rand;

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use xxhash_rust::xxh3;

/// A seeded stream of random numbers: ChaCha with 8 rounds, value-stable across platforms.
pub type RngStream = ChaCha8Rng;

/// Returns the random stream for `seed` and `name`. Streams with different names are independent.
pub fn stream(seed: u64, name: &str) -> RngStream {
    ChaCha8Rng::seed_from_u64(xxh3::xxh3_64_with_seed(name.as_bytes(), seed))
}

/// Hashes `parts` with `seed`. The result is uniform over `u64`.
///
/// # Panics
/// Panics if `parts` has more than eight elements.
pub fn hash(seed: u64, parts: &[u64]) -> u64 {
    // Fixed-size buffer: no caller hashes more than eight words, and the hot path must not allocate.
    let mut bytes = [[0u8; 8]; 8];
    assert!(parts.len() <= 8, "rng::hash takes at most 8 words");
    for (chunk, part) in bytes.iter_mut().zip(parts) {
        *chunk = part.to_le_bytes();
    }
    xxh3::xxh3_64_with_seed(bytes[..parts.len()].as_flattened(), seed)
}

/// Hashes raw bytes with `seed`.
pub fn hash_bytes(seed: u64, bytes: &[u8]) -> u64 {
    xxh3::xxh3_64_with_seed(bytes, seed)
}

/// Performs a Bernoulli trial: returns `true` with probability `ppm` parts per million, given a uniform 64-bit
/// `sample`.
pub fn bernoulli(sample: u64, ppm: u32) -> bool {
    // Scale the high 32 bits to one million. Integer arithmetic gives the same result on every target.
    (((sample >> 32) * 1_000_000) >> 32) < u64::from(ppm)
}

/// Scales a uniform 64-bit `sample` to `0..bound`. Returns 0 if `bound` is 0.
pub fn scale_below(sample: u64, bound: u64) -> u64 {
    ((u128::from(sample) * u128::from(bound)) >> 64) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::Rng;

    #[test]
    fn streams_and_hashes_are_pinned() {
        // Changing these values invalidates every recorded seed and requires a new format version.
        assert_eq!(stream(7, "nemesis").next_u64(), 16_923_693_788_528_769_446);
        assert_eq!(hash(7, &[1, 2, 3]), 2_849_320_961_553_870_457);
    }

    #[test]
    fn bernoulli_matches_its_probability() {
        let hits = (0..100_000u64).filter(|n| bernoulli(hash(1, &[*n]), 10_000)).count();
        assert!(
            (800..1200).contains(&hits),
            "expected about 1% of 100,000 samples, got {hits}"
        );
        assert!((0..1000u64).all(|n| !bernoulli(hash(1, &[n]), 0)));
        assert!((0..1000u64).all(|n| bernoulli(hash(1, &[n]), 1_000_000)));
    }

    #[test]
    fn scale_below_stays_in_range() {
        assert_eq!(scale_below(u64::MAX, 10), 9);
        assert_eq!(scale_below(123, 0), 0);
    }
}
