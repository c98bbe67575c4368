//! Evidence tables, which hold what an on-call engineer would see (latencies, error counts, sockets, resolver timings),
//! and the statistics used to fill them.

use serde::Serialize;
use std::fmt::Display;

/// A table of text cells that is shown to students as evidence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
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
pub(super) fn percentile(values: impl IntoIterator<Item = u64>, p: f64) -> Option<u64> {
    let mut values: Vec<u64> = values.into_iter().collect();
    values.sort_unstable();
    let rank = ((p * values.len() as f64).ceil() as usize).max(1);
    values.get(rank - 1).copied()
}

/// Formats a quantile of durations as a table cell, in whole milliseconds.
pub(super) fn percentile_ms(durations_ns: impl IntoIterator<Item = u64>, p: f64) -> String {
    percentile(durations_ns, p).map_or("-".into(), |ns| (ns / 1_000_000).to_string())
}

/// Returns the mean, or NaN if there are no values.
pub(super) fn mean(values: impl IntoIterator<Item = u64>) -> f64 {
    let mut sum = 0;
    let mut count = 0_u64;
    for value in values {
        sum += value;
        count += 1;
    }
    sum as f64 / count as f64
}

/// Converts a duration to seconds, or returns NaN if it was not observed.
pub(super) fn ns_to_secs_or_nan(duration_ns: Option<u64>) -> f64 {
    duration_ns.map_or(f64::NAN, |ns| ns as f64 / 1e9)
}

/// Returns `part / total` as a percentage. Returns NaN if both are 0, so that any claim about the value fails.
pub(super) fn percent(part: usize, total: usize) -> f64 {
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
        assert_eq!(percentile([], 0.5), None);
        assert!(percent(0, 0).is_nan());
    }
}
