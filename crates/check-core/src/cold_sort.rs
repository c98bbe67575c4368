//! Sorting for cold code paths, optimized for compile time.
//!
//! The standard sort is monomorphized for each element type and closure, and each copy has thousands of instructions.
//! These methods share a single copy at the cost of one indirect call per comparison.

use std::cmp::Ordering;

/// Stable sorts that compile quickly.
pub trait ColdSort<T> {
    /// Sorts like [`slice::sort_by_key`].
    fn cold_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K);

    /// Sorts like [`slice::sort`].
    fn cold_sort(&mut self)
    where
        T: Ord;
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        let swaps = sorting_swaps(self.len(), &|left, right| key(&self[left]).cmp(&key(&self[right])));
        swaps.into_iter().enumerate().for_each(|(at, from)| self.swap(at, from));
    }

    fn cold_sort(&mut self)
    where
        T: Ord,
    {
        let swaps = sorting_swaps(self.len(), &|left, right| self[left].cmp(&self[right]));
        swaps.into_iter().enumerate().for_each(|(at, from)| self.swap(at, from));
    }
}

/// Returns the swaps that sort the elements. Entry `i` is the index to swap with index `i`, and the swaps must be
/// applied in order.
#[inline(never)]
fn sorting_swaps(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut from: Vec<usize> = (0..len).collect();
    from.sort_by(|left, right| compare(*left, *right));
    for at in 0..len {
        // Follow an element that an earlier swap has moved.
        while from[at] < at {
            from[at] = from[from[at]];
        }
    }
    from
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn matches_standard_stable_sort(mut cold: Vec<(u8, u8)>) {
            let mut standard = cold.clone();
            cold.cold_sort_by_key(|pair| pair.0 % 8);
            standard.sort_by_key(|pair| pair.0 % 8);
            assert_eq!(cold, standard);
            cold.cold_sort();
            assert!(cold.is_sorted());
        }
    }
}
