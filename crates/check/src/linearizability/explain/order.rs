//! One order of all operations of a history that passed.
//!
//! The engines give each key an order of its own. Every operation of it takes effect at the earliest instant that the order
//! allows: when it and all before it have been invoked. Put together by these instants, the orders are one (Herlihy & Wing
//! 1990, section 3.3: linearizability is local).

use crate::history::Columns;
use crate::linearizability::{Decision, Report};
use crate::sort::ColdSort;

/// An operation's place in an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placed {
    /// The operation's id.
    pub id: u32,
    /// When it took effect, in nanoseconds.
    pub at_ns: u64,
}

/// An order that explains every answer; `None` unless the history passed and orders were asked for. Operations of unknown
/// outcome that are not in it did not happen.
pub fn order(columns: &Columns, report: &Report) -> Option<Vec<Placed>> {
    let mut rows: Vec<(u32, usize)> = columns.ids.iter().copied().zip(0..).collect();
    rows.sort_unstable();
    let start_ns = |id: u32| {
        let at = rows.binary_search_by_key(&id, |(id, _)| *id).expect("an order names operations of its history");
        columns.starts[rows[at].1]
    };
    let mut placed = Vec::with_capacity(columns.len());
    for key in &report.keys {
        let Decision::Linearizable { order: Some(order) } = &key.answer else { return None };
        let mut at_ns = 0;
        for id in order {
            at_ns = start_ns(*id).max(at_ns);
            placed.push(Placed { id: *id, at_ns });
        }
    }
    // Stable: operations of one key stay in their order.
    placed.cold_sort_by_key(|placed| placed.at_ns);
    Some(placed)
}
