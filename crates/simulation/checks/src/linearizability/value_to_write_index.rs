//! Maps each value of a key to the index of its write.

/// The sentinel for a missing index, such as the writer of a value that was never written.
pub(super) const NO_INDEX: u32 = u32::MAX;

/// A map from values to small indices.
///
/// If the values lie in a narrow range, as counters do, they are used directly as indices into a table. This keeps
/// recent entries in the CPU cache. Otherwise, the map is a hash table with open addressing.
#[derive(Debug)]
pub(super) enum ValueIndex {
    Dense {
        min: u64,
        table: Vec<u32>,
    },
    Hashed {
        shift: u32,
        values: Vec<u64>,
        indices: Vec<u32>,
    },
}

impl ValueIndex {
    /// Creates an empty map for up to `count` values in `min..=max`.
    pub(crate) fn new(count: usize, min: u64, max: u64) -> ValueIndex {
        let spread = max.saturating_sub(min);
        if spread <= 4 * count as u64 + 64 {
            ValueIndex::Dense {
                min,
                table: vec![NO_INDEX; spread as usize + 1],
            }
        } else {
            let slots = (2 * count).next_power_of_two().max(4);
            ValueIndex::Hashed {
                shift: 64 - slots.trailing_zeros(),
                values: vec![0; slots],
                indices: vec![NO_INDEX; slots],
            }
        }
    }

    /// Maps `value` to the index `number`. If `value` is already mapped, keeps and returns its existing index.
    pub(crate) fn insert(&mut self, value: u64, number: u32) -> Option<u32> {
        let entry = match self {
            ValueIndex::Dense { min, table } => &mut table[(value - *min) as usize],
            ValueIndex::Hashed { shift, values, indices } => {
                let slot = probe(*shift, values, indices, value);
                values[slot] = value;
                &mut indices[slot]
            }
        };
        if *entry != NO_INDEX {
            return Some(*entry);
        }
        *entry = number;
        None
    }

    /// Returns the index of `value`, or [`NO_INDEX`].
    pub(crate) fn get(&self, value: u64) -> u32 {
        match self {
            ValueIndex::Dense { min, table } => {
                let offset = value.wrapping_sub(*min);
                if offset < table.len() as u64 {
                    table[offset as usize]
                } else {
                    NO_INDEX
                }
            }
            ValueIndex::Hashed { shift, values, indices } => indices[probe(*shift, values, indices, value)],
        }
    }
}

/// Returns the slot that holds `value`, or the free slot where it belongs. Terminates because the table is at most half
/// full.
fn probe(shift: u32, values: &[u64], numbers: &[u32], value: u64) -> usize {
    // Fibonacci hashing (Knuth, TAOCP 3, 6.4): the high bits of a product with 2^64 / golden ratio.
    let mut slot = (value.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> shift) as usize;
    while numbers[slot] != NO_INDEX && values[slot] != value {
        slot = (slot + 1) & (values.len() - 1);
    }
    slot
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dense_and_sparse_values_are_found() {
        for stride in [1, 1 << 40] {
            let values: Vec<u64> = (3..60).map(|value| value * stride).collect();
            let mut index = ValueIndex::new(values.len(), values[0], *values.last().unwrap());
            assert_eq!(matches!(index, ValueIndex::Dense { .. }), stride == 1);

            for (number, value) in (0..).zip(&values) {
                assert_eq!(index.insert(*value, number), None);
            }
            for (number, value) in (0..).zip(&values) {
                assert_eq!(index.get(*value), number);
            }

            assert_eq!(index.insert(values[5], 99), Some(5));
            assert_eq!(index.get(values[5] + 1000 * stride), NO_INDEX);
        }
    }
}
