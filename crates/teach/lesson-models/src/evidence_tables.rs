//! Evidence tables, which hold what an on-call engineer would see (latencies, error counts, sockets, resolver timings),
//! and the statistics used to fill them.

use schism_trace::time::DurationExt;
use serde::Serialize;
use std::fmt::Display;
use std::time::Duration;

/// A table of text cells that is shown to students as evidence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct EvidenceTable {
    /// The title, which names the data and its source.
    pub title: String,
    /// The names of the columns.
    pub header: Vec<String>,
    /// The rows, each as long as the header.
    pub rows: Vec<Vec<String>>,
}

impl EvidenceTable {
    /// Creates an empty table.
    pub fn new(title: impl Into<String>, header: &[&str]) -> EvidenceTable {
        EvidenceTable {
            title: title.into(),
            header: header.iter().map(|name| name.to_string()).collect(),
            rows: Vec::new(),
        }
    }

    /// Adds a row.
    pub fn push_row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().collect());
    }

    /// Adds a row whose cells have different types.
    pub(crate) fn push_cells(&mut self, cells: &[&dyn Display]) {
        self.push_row(cells.iter().map(ToString::to_string));
    }
}

/// Returns the nearest-rank quantile `p` (0 to 1), or `None` if there are no values.
pub(crate) fn percentile<T: Ord + Copy>(values: impl IntoIterator<Item = T>, p: f64) -> Option<T> {
    let mut values: Vec<T> = values.into_iter().collect();
    values.sort_unstable();
    let rank = ((p * values.len() as f64).ceil() as usize).max(1);
    values.get(rank - 1).copied()
}

/// Formats a quantile of durations as a table cell, in whole milliseconds.
pub(crate) fn percentile_ms(durations: impl IntoIterator<Item = Duration>, p: f64) -> String {
    percentile(durations, p).map_or("-".into(), |duration| duration.as_millis().to_string())
}

/// Returns the mean, or NaN if there are no values.
pub(crate) fn mean(values: impl IntoIterator<Item = u64>) -> f64 {
    let mut sum = 0;
    let mut count = 0_u64;
    for value in values {
        sum += value;
        count += 1;
    }
    sum as f64 / count as f64
}

/// Returns the mean of durations in milliseconds, or NaN if there are none.
pub(crate) fn mean_ms(durations: impl IntoIterator<Item = Duration>) -> f64 {
    mean(durations.into_iter().map(Duration::whole_nanos)) / 1e6
}

/// Converts a duration to milliseconds, with their fraction.
pub fn decimal_millis(duration: Duration) -> f64 {
    duration.div_duration_f64(Duration::from_millis(1))
}

/// Converts a duration to seconds, or returns NaN if it was not observed.
pub(crate) fn secs_or_nan(duration: Option<Duration>) -> f64 {
    duration.map_or(f64::NAN, Duration::decimal_secs)
}

/// Returns `part / total` as a percentage. Returns NaN if both are 0, so that any claim about the value fails.
pub(crate) fn percent(part: usize, total: usize) -> f64 {
    100.0 * part as f64 / total as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_nearest_rank() {
        let values = [5, 1, 4, 2, 3];
        assert_eq!(percentile(values, 0.0), Some(1));
        assert_eq!(percentile(values, 0.5), Some(3));
        assert_eq!(percentile(values, 0.99), Some(5));
        assert_eq!(percentile::<u64>([], 0.5), None);
        assert!(percent(0, 0).is_nan());
    }
}
