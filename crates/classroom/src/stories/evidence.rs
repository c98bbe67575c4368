//! The tables that an engineer on call would have: latencies, error counts, sockets, resolver timings.

use serde::Serialize;
use std::fmt::Display;

/// A table of text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Table {
    /// What it shows, and where it would come from.
    pub title: String,
    /// The names of the columns.
    pub header: Vec<String>,
    /// The rows, each as long as the header.
    pub rows: Vec<Vec<String>>,
}

impl Table {
    /// A table without rows.
    pub fn new(title: impl Into<String>, header: &[&str]) -> Table {
        Table { title: title.into(), header: header.iter().map(|name| name.to_string()).collect(), rows: Vec::new() }
    }

    /// Adds a row.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().collect());
    }

    /// Adds a row whose cells have different types.
    pub(crate) fn cells(&mut self, cells: &[&dyn Display]) {
        self.row(cells.iter().map(ToString::to_string));
    }
}

/// The value that a share `p` of the values does not exceed (nearest rank); `None` of none.
pub(super) fn percentile(values: impl IntoIterator<Item = u64>, p: f64) -> Option<u64> {
    let mut values: Vec<u64> = values.into_iter().collect();
    values.sort_unstable();
    let rank = ((p * values.len() as f64).ceil() as usize).max(1);
    values.get(rank - 1).copied()
}

/// A percentile of durations as a table cell, in whole milliseconds.
pub(super) fn percentile_ms(durations_ns: impl IntoIterator<Item = u64>, p: f64) -> String {
    percentile(durations_ns, p).map_or("-".into(), |ns| (ns / 1_000_000).to_string())
}

/// The mean; NaN if there are no values.
pub(super) fn mean(values: impl IntoIterator<Item = u64>) -> f64 {
    let (sum, count) = values.into_iter().fold((0, 0_u64), |(sum, count), value| (sum + value, count + 1));
    sum as f64 / count as f64
}

/// A duration in seconds; NaN if it was not observed.
pub(super) fn seconds(duration_ns: Option<u64>) -> f64 {
    duration_ns.map_or(f64::NAN, |ns| ns as f64 / 1e9)
}

/// A share as a percentage; NaN of none, which no claim accepts.
pub(super) fn percent(part: usize, whole: usize) -> f64 {
    100.0 * part as f64 / whole as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_nearest_ranks() {
        let values = [5, 1, 4, 2, 3];
        assert_eq!([0.0, 0.5, 0.99].map(|p| percentile(values, p)), [Some(1), Some(3), Some(5)]);
        assert_eq!(percentile([], 0.5), None);
        assert!(percent(0, 0).is_nan());
    }
}
