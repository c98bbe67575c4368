//! Order statistics of samples in which some values are right-censored.

use serde::{Serialize, Serializer};

/// The lower median and the maximum of a sample. Each is `None` if it is censored. In JSON, they form a pair.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct MedianAndMax<T> {
    pub median: Option<T>,
    pub max: Option<T>,
}

impl<T: Serialize> Serialize for MedianAndMax<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.median, &self.max).serialize(serializer)
    }
}

/// Returns the lower median and the maximum of `values`, in which `None` ranks above every value. For example, `None`
/// stands for an outage that never ended, and omitting it would make the median too low.
pub(crate) fn median_and_max<T: Copy + PartialOrd>(values: impl Iterator<Item = Option<T>>) -> MedianAndMax<T> {
    let values: Vec<Option<T>> = values.collect();
    let mut known: Vec<T> = values.iter().copied().flatten().collect();
    known.sort_by(|a, b| a.partial_cmp(b).expect("a measurement should never be NaN"));

    let last = values.len().saturating_sub(1);
    MedianAndMax {
        median: known.get(last / 2).copied(),
        max: known.get(last).copied(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn censored_values_rank_above_all_others() {
        let json = |values: &[Option<u64>]| serde_json::to_string(&median_and_max(values.iter().copied())).unwrap();

        assert_eq!(json(&[Some(5), Some(1), Some(9), Some(2)]), "[2,9]");
        assert_eq!(json(&[None, Some(7), Some(1)]), "[7,null]");
        assert_eq!(json(&[None, Some(1), None]), "[null,null]");
        assert_eq!(json(&[]), "[null,null]");
    }
}
