//! Merges per-key linearizations into one linearization of the whole history.
//!
//! Each operation is assigned the earliest linearization point that its key's order allows: the time by which the
//! operation and all its predecessors have been invoked. Sorting by these points merges the orders (Herlihy and Wing,
//! 1990, section 3.3: linearizability is local).

use crate::history::ColumnarHistory;
use crate::linearizability::{KeyVerdict, LinearizabilityReport};
use schism_trace::time::ScenarioTime;

/// An operation and its linearization point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinearizationPoint {
    /// The operation ID.
    pub id: u32,
    /// The time at which the operation took effect.
    pub at: ScenarioTime,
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
    let mut rows_by_id: Vec<(u32, usize)> = columns.ids.iter().copied().zip(0..).collect();
    rows_by_id.sort();
    let start_of = |id: u32| {
        let position = rows_by_id
            .binary_search_by_key(&id, |(id, _)| *id)
            .expect("a linearization should refer only to operations of its history");
        let (_, row) = rows_by_id[position];
        columns.starts[row]
    };

    let mut points = Vec::with_capacity(columns.len());
    for key in &report.keys {
        let KeyVerdict::Linearizable { order: Some(order) } = &key.verdict else {
            return None;
        };

        // An operation takes effect as soon as it and all its predecessors have been invoked.
        let mut at = ScenarioTime::ZERO;
        for id in order {
            at = start_of(*id).max(at);
            points.push(LinearizationPoint { id: *id, at });
        }
    }

    // A stable sort preserves the order within each key.
    points.sort_by_key(|point| point.at);
    Some(points)
}
