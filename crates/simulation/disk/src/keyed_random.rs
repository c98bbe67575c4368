//! Random numbers derived from a seed and a key, so that adding one random choice does not affect any other.

/// Returns the pseudorandom number for `key` under `seed`, using a variant of SplitMix64.
pub fn keyed_random(seed: u64, key: u64) -> u64 {
    let mut mixed = seed ^ key.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32);
    for factor in [0xbf58_476d_1ce4_e5b9_u64, 0x94d0_49bb_1331_11eb] {
        mixed = (mixed ^ (mixed >> 30))
            .wrapping_add(0x9e37_79b9_7f4a_7c15)
            .wrapping_mul(factor);
    }
    mixed ^ (mixed >> 31)
}

/// Maps a uniformly distributed 64-bit number to the range `0..limit`.
pub fn scale_below(random: u64, limit: u64) -> u64 {
    ((u128::from(random) * u128::from(limit)) >> 64) as u64
}
