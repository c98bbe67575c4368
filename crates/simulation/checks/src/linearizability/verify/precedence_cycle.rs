//! Verifies a witness by deriving precedence constraints until they form a cycle.
//!
//! Suppose that `w` is the only write of a value `v`, and `O` is the set of operations that observe `v`. Then:
//! 1. An operation that completed before another was invoked precedes it, and `w` precedes every operation in `O`.
//! 2. Consider an operation `x` that cannot take effect while `v` is live, because `x` writes or observed another
//!    value. If `x` follows `w`, then `x` follows all of `O`. If `x` precedes any of `O`, then `x` precedes `w`.
//! 3. A cas that replaced `v` follows every other operation in `O`.
//!
//! Each rule holds in every linearization, so a cycle proves that none exists.

use super::{CertificateError, count_writes, is_append, observed_state, precedes, written_state};
use crate::history::columnar::{CompletionType, OperationRow, RegisterCall};

/// A node of the precedence graph, identified by an operation's index. The index after the last operation represents
/// the key's initial, absent state.
type Node = usize;

/// Verifies that `rows`, a subset of `key_history`, are contradictory.
pub(super) fn verify_contradiction(
    rows: &[OperationRow],
    key_history: &[OperationRow],
) -> Result<(), CertificateError> {
    let rows = effective_rows(rows, key_history);
    if rows.iter().any(|row| has_impossible_response(row, key_history)) {
        return Ok(());
    }

    // The graph has a node for each row, and one for the initial state. `before[a][b]` means that `a` must precede `b`.
    let initial: Node = rows.len();
    let values = unique_values(&rows, key_history, initial);
    let mut before = direct_constraints(&rows, &values, initial);
    loop {
        transitive_closure(&mut before);
        let has_cycle = (0..=initial).any(|node| before[node][node]);
        if has_cycle {
            return Ok(());
        }

        let has_changed = propagate(&rows, &values, &mut before);
        if !has_changed {
            return Err(CertificateError::NoContradiction);
        }
    }
}

/// Returns `true` for a cas that failed although it found its expected value, and for an operation that observed a
/// value that none of `key_history` can have written.
fn has_impossible_response(row: &OperationRow, key_history: &[OperationRow]) -> bool {
    if let RegisterCall::CasMismatch { expected, found, .. } = row.call
        && found == Some(expected)
    {
        return true;
    }

    let Some(Some(value)) = observed_state(row) else {
        return false;
    };
    count_writes(key_history, value) == 0 && !key_history.iter().any(is_append)
}

/// Returns a matrix in which `[a][b]` is `true` if `a` must precede `b`. The `initial` state precedes everything, real
/// time is respected, a write precedes its observers, and a cas follows the other observers of the value it replaced.
fn direct_constraints(rows: &[OperationRow], values: &[UniqueValue], initial: Node) -> Vec<Vec<bool>> {
    // The graph has a node for each row, followed by `initial`.
    let node_count = rows.len() + 1;
    let mut before = vec![vec![false; node_count]; node_count];

    for (first, first_row) in rows.iter().enumerate() {
        before[initial][first] = true;
        for (second, second_row) in rows.iter().enumerate() {
            before[first][second] |= precedes(first_row, second_row);
        }
    }

    for value in values {
        for &observer in &value.observers {
            before[value.writer][observer] = true;

            let replaces_value = written_state(&rows[observer]).is_some();
            if replaces_value {
                for &other in value.observers.iter().filter(|other| **other != observer) {
                    before[other][observer] = true;
                }
            }
        }
    }
    before
}

/// Returns those of `rows` that certainly took effect. An operation did if it was acknowledged, or if it is the only
/// write in `key_history` of a value observed by an operation that took effect.
pub(super) fn effective_rows(rows: &[OperationRow], key_history: &[OperationRow]) -> Vec<OperationRow> {
    let is_proven = |write: &OperationRow, took_effect: &[bool]| {
        let Some(Some(value)) = written_state(write) else {
            return false;
        };
        let is_only_write = count_writes(key_history, value) == 1 && !key_history.iter().any(is_append);
        let observes_value = |at: usize| took_effect[at] && observed_state(&rows[at]) == Some(Some(value));
        is_only_write && (0..rows.len()).any(observes_value)
    };

    let mut took_effect: Vec<bool> = rows.iter().map(|row| row.completion == CompletionType::Ok).collect();
    while let Some(at) = (0..rows.len()).find(|at| !took_effect[*at] && is_proven(&rows[*at], &took_effect)) {
        took_effect[at] = true;
    }

    (0..rows.len())
        .filter(|at| took_effect[*at])
        .map(|at| rows[at])
        .collect()
}

/// A value with a unique writer, and the operations that observed it.
struct UniqueValue {
    value: Option<u64>,
    writer: Node,
    observers: Vec<Node>,
}

/// Returns the values that exactly one operation writes. If the key has no deletes, absence counts as such a value,
/// written by the node `initial`.
fn unique_values(rows: &[OperationRow], key_history: &[OperationRow], initial: Node) -> Vec<UniqueValue> {
    // Appends can produce a value that another operation also writes.
    if key_history.iter().any(is_append) {
        return Vec::new();
    }

    let observers = |value: Option<u64>| -> Vec<Node> {
        (0..rows.len())
            .filter(|index| observed_state(&rows[*index]) == Some(value))
            .collect()
    };
    let mut values = Vec::new();
    for (writer, row) in rows.iter().enumerate() {
        if let Some(Some(value)) = written_state(row)
            && count_writes(key_history, value) == 1
        {
            values.push(UniqueValue {
                value: Some(value),
                writer,
                observers: observers(Some(value)),
            });
        }
    }

    let has_deletes = key_history.iter().any(|row| written_state(row) == Some(None));
    if !has_deletes {
        values.push(UniqueValue {
            value: None,
            writer: initial,
            observers: observers(None),
        });
    }
    values
}

/// Computes the transitive closure of `before` with Warshall's algorithm.
fn transitive_closure(before: &mut [Vec<bool>]) {
    for middle in 0..before.len() {
        let from_middle = before[middle].clone();
        for from in before.iter_mut().filter(|from| from[middle]) {
            for (reaches, middle_reaches) in from.iter_mut().zip(&from_middle) {
                *reaches |= middle_reaches;
            }
        }
    }
}

/// Adds to `before` that a conflicting operation cannot lie between a value's write and its observers (rule 2).
/// Returns `true` if it added a constraint.
fn propagate(rows: &[OperationRow], values: &[UniqueValue], before: &mut [Vec<bool>]) -> bool {
    let mut changed = false;
    for value in values {
        for (node, row) in rows.iter().enumerate() {
            if value.conflicts_with(node, row) {
                changed |= value.keep_outside(node, before);
            }
        }
    }
    changed
}

impl UniqueValue {
    /// Returns `true` if `row`, the operation at `node`, cannot take effect between the write and an observer.
    fn conflicts_with(&self, node: Node, row: &OperationRow) -> bool {
        if node == self.writer || self.observers.contains(&node) {
            return false;
        }

        let observes_other = observed_state(row).is_some_and(|seen| seen != self.value);
        written_state(row).is_some() || observes_other
    }

    /// Adds to `before` that `node` does not lie between the write and an observer. Returns `true` if it added a
    /// constraint.
    fn keep_outside(&self, node: Node, before: &mut [Vec<bool>]) -> bool {
        let mut changed = false;

        // If it follows the write, it follows every observer.
        if before[self.writer][node] {
            for &observer in &self.observers {
                changed |= !before[observer][node];
                before[observer][node] = true;
            }
        }

        // If it precedes an observer, it precedes the write.
        if self.observers.iter().any(|observer| before[node][*observer]) {
            changed |= !before[node][self.writer];
            before[node][self.writer] = true;
        }
        changed
    }
}
