//! Converts a conflict found by a checking algorithm into a self-contained witness.

use super::partition_by_key::PackedOp;
use super::violation_witness::{Conflict, Witness, WitnessReason};
use crate::history::ColumnarHistory;
use schism_trace::kv::Key;
use schism_trace::time::ScenarioTime;
use tiny_sort::stable::sort_by_key;

/// Builds a witness by translating the per-key indices in `conflict` to operation IDs.
pub(super) fn build_witness(columns: &ColumnarHistory, key: u32, packed: &[PackedOp], conflict: Conflict) -> Witness {
    let id_of = |index: u32| columns.ids[packed[index as usize].row as usize];
    let reason = conflict.map_operations(&id_of);

    let mut rows: Vec<usize> = reason
        .operations()
        .iter()
        .filter_map(|id| columns.index_of(*id))
        .collect();
    if !matches!(reason, WitnessReason::NoLinearization { .. }) {
        add_observers(packed, &mut rows);
    }
    sort_by_key(&mut rows, |row| (columns.starts[*row], columns.ids[*row]));

    let at = time_of_violation(columns, &rows, &reason);
    let operations = rows.iter().map(|row| columns.ids[*row]).collect();
    let explanation = super::explain::describe_reason(columns, key, &reason);
    Witness {
        key: Key(key),
        operations,
        reason,
        explanation,
        at,
    }
}

/// Returns the end of the searched window if it has one, and otherwise the last completion among `rows`.
fn time_of_violation(columns: &ColumnarHistory, rows: &[usize], reason: &WitnessReason) -> ScenarioTime {
    let last_completion = rows
        .iter()
        .map(|row| columns.ends[*row])
        .filter(|end| *end != ScenarioTime::NEVER)
        .max();
    match reason {
        WitnessReason::NoLinearization { until, .. } if *until != ScenarioTime::NEVER => *until,
        _ => last_completion.unwrap_or(ScenarioTime::ZERO),
    }
}

/// Extends `rows` with evidence that each indeterminate write in `rows` took effect.
///
/// The evidence is an operation that observed the written value. If that operation is an indeterminate cas, it needs
/// evidence too, so its observers are added in turn.
fn add_observers(packed: &[PackedOp], rows: &mut Vec<usize>) {
    let mut next = 0;
    while next < rows.len() {
        let operation = packed
            .iter()
            .find(|operation| operation.row as usize == rows[next])
            .expect("a witness refers only to the operations of one key");
        next += 1;
        let is_indeterminate_write = operation.effect.is_optional() && operation.writes_value();
        if !is_indeterminate_write {
            continue;
        }

        for observer in proving_observers(packed, operation.written) {
            let row = observer.row as usize;
            if !rows.contains(&row) {
                rows.push(row);
            }
        }
    }
}

/// Returns one acknowledged observer of `value`. If there is none, returns all its observers, since any of them may be
/// the one that took effect.
fn proving_observers(packed: &[PackedOp], value: u64) -> Vec<&PackedOp> {
    let observes_value = |operation: &&PackedOp| {
        let effect = operation.effect;
        effect.observes() && !effect.observes_absent() && operation.observed == value
    };
    let observers: Vec<&PackedOp> = packed.iter().filter(observes_value).collect();

    match observers.iter().find(|observer| !observer.effect.is_optional()) {
        Some(&acknowledged) => vec![acknowledged],
        None => observers,
    }
}
