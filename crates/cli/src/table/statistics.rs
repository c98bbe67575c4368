//! Order statistics of samples in which some values are right-censored.

/// Returns the lower median and the maximum of `values`, in which `None` ranks above every value. For example, `None`
/// stands for an outage that never ended, and omitting it would make the median too low.
pub(crate) fn median_and_max<T: Copy + PartialOrd>(values: impl Iterator<Item = Option<T>>) -> (Option<T>, Option<T>) {
    let values: Vec<Option<T>> = values.collect();
    let mut known: Vec<T> = values.iter().copied().flatten().collect();
    known.sort_by(|a, b| a.partial_cmp(b).expect("a measurement should never be NaN"));
    let last = values.len().saturating_sub(1);
    (known.get(last / 2).copied(), known.get(last).copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn censored_values_rank_above_all_others() {
        let of = |values: &[Option<u64>]| median_and_max(values.iter().copied());
        assert_eq!(of(&[Some(5), Some(1), Some(9), Some(2)]), (Some(2), Some(9)));
        assert_eq!(of(&[None, Some(7), Some(1)]), (Some(7), None));
        assert_eq!(of(&[None, Some(1), None]), (None, None));
        assert_eq!(of(&[]), (None, None));
    }
}
