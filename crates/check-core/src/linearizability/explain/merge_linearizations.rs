//! Merges per-key linearizations into one linearization of the whole history.
//!
//! Each operation is assigned the earliest linearization point that its key's order allows: the time by which the
//! operation and all its predecessors have been invoked. Sorting by these points merges the orders (Herlihy and Wing,
//! 1990, section 3.3: linearizability is local).

use crate::history::ColumnarHistory;
use crate::linearizability::{KeyVerdict, LinearizabilityReport};

/// An operation and its linearization point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinearizationPoint {
    /// The operation ID.
    pub id: u32,
    /// The time at which the operation took effect, in nanoseconds.
    pub at_ns: u64,
}

/// Returns a linearization of the whole history, or `None` unless the history passed and linearizations were recorded.
///
/// Indeterminate operations that are not listed did not take effect.
///
/// # Panics
/// Panics if `report` was not produced from `columns`.
pub fn merged_linearization(
    columns: &ColumnarHistory,
    report: &LinearizabilityReport,
) -> Option<Vec<LinearizationPoint>> {
    let mut rows: Vec<(u32, usize)> = columns.ids.iter().copied().zip(0..).collect();
    rows.sort();
    let start_ns = |id: u32| {
        let at = rows
            .binary_search_by_key(&id, |(id, _)| *id)
            .expect("a linearization should refer only to operations of its history");
        let (_, row) = rows[at];
        columns.starts[row]
    };

    let mut points = Vec::with_capacity(columns.len());
    for key in &report.keys {
        let KeyVerdict::Linearizable { order: Some(order) } = &key.verdict else {
            return None;
        };

        let mut at_ns = 0;
        for id in order {
            at_ns = start_ns(*id).max(at_ns);
            points.push(LinearizationPoint { id: *id, at_ns });
        }
    }

    // A stable sort preserves the order within each key.
    points.sort_by_key(|point| point.at_ns);
    Some(points)
}
