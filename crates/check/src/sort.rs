//! Sorting for code that is not hot.
//!
//! The standard library compiles its sort again for each element type and closure, and each copy is thousands of instructions.
//! These methods share one copy, and pay for it with an indirect call per comparison.

use std::cmp::Ordering;

/// Stable sorts that are quick to compile.
pub(crate) trait ColdSort<T> {
    /// As [`slice::sort_by_key`].
    fn cold_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K);

    /// As [`slice::sort`].
    fn cold_sort(&mut self)
    where
        T: Ord;
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        let swaps = swaps(self.len(), &|one, other| key(&self[one]).cmp(&key(&self[other])));
        swaps.into_iter().enumerate().for_each(|(at, from)| self.swap(at, from));
    }

    fn cold_sort(&mut self)
    where
        T: Ord,
    {
        let swaps = swaps(self.len(), &|one, other| self[one].cmp(&self[other]));
        swaps.into_iter().enumerate().for_each(|(at, from)| self.swap(at, from));
    }
}

/// For each index in turn, the index to swap it with so that the elements end up sorted.
#[inline(never)]
fn swaps(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut from: Vec<usize> = (0..len).collect();
    from.sort_by(|one, other| compare(*one, *other));
    for at in 0..len {
        // An earlier swap has moved the element away: follow it.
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
        fn the_order_is_that_of_the_standard_stable_sort(mut cold: Vec<(u8, u8)>) {
            let mut standard = cold.clone();
            cold.cold_sort_by_key(|pair| pair.0 % 8);
            standard.sort_by_key(|pair| pair.0 % 8);
            assert_eq!(cold, standard);
            cold.cold_sort();
            assert!(cold.is_sorted());
        }
    }
}
