//! Verifies a witness by deriving precedence constraints until they form a cycle.
//!
//! Suppose that `w` is the only write of a value `v`, and `O` is the set of operations that observe `v`. Then:
//! 1. An operation that completed before another was invoked precedes it, and `w` precedes every operation in `O`.
//! 2. Consider an operation `x` that cannot take effect while `v` is live, because `x` writes or observed another
//!    value. If `x` follows `w`, then `x` follows all of `O`. If `x` precedes any of `O`, then `x` precedes `w`.
//! 3. A cas that replaced `v` follows every other operation in `O`.
//!
//! Each rule holds in every linearization, so a cycle proves that none exists.

use super::{is_append, observed_state, precedes, written_state};
use crate::history::columnar::{CompletionType, OperationRow, RegisterCall};

/// A node of the precedence graph, identified by an operation's index. The index after the last operation represents
/// the key's initial, absent state.
type Node = usize;

/// Verifies that `rows`, a subset of the key's operations `all`, are contradictory.
pub(super) fn verify_contradiction(rows: &[OperationRow], all: &[OperationRow]) -> Result<(), String> {
    let happened = took_effect(rows, all);
    let rows: Vec<OperationRow> = rows
        .iter()
        .zip(&happened)
        .filter(|(_, happened)| **happened)
        .map(|(row, _)| *row)
        .collect();
    let impossible = |row: &OperationRow| matches!(row.call, RegisterCall::CasMismatch { expected, found, .. } if found == Some(expected));
    let is_never_written = |row: &OperationRow| match observed_state(row) {
        Some(Some(value)) => !all
            .iter()
            .any(|second| written_state(second) == Some(Some(value)) || is_append(second)),
        _ => false,
    };
    if rows.iter().any(|row| impossible(row) || is_never_written(row)) {
        return Ok(());
    }

    let initial: Node = rows.len();
    let mut before = vec![vec![false; rows.len() + 1]; rows.len() + 1];
    for (first, first_row) in rows.iter().enumerate() {
        before[initial][first] = true;
        for (second, second_row) in rows.iter().enumerate() {
            before[first][second] |= precedes(first_row, second_row);
        }
    }
    let values = unique_values(&rows, all, initial);
    for value in &values {
        for observer in &value.observers {
            before[value.writer][*observer] = true;
            if written_state(&rows[*observer]).is_some() {
                value
                    .observers
                    .iter()
                    .filter(|second| *second != observer)
                    .for_each(|second| before[*second][*observer] = true);
            }
        }
    }
    loop {
        transitive_closure(&mut before);
        if (0..=initial).any(|node| before[node][node]) {
            return Ok(());
        }
        if !propagate(&rows, &values, &mut before) {
            return Err("the operations of the witness do not contradict each other".to_owned());
        }
    }
}

/// Returns, for each operation, whether it certainly took effect. An operation did if it was acknowledged, or if it is
/// the only write of a value observed by an operation that took effect.
pub(super) fn took_effect(rows: &[OperationRow], all: &[OperationRow]) -> Vec<bool> {
    let mut happened: Vec<bool> = rows.iter().map(|row| row.completion == CompletionType::Ok).collect();
    loop {
        let proven = |at: usize| {
            let written = written_state(&rows[at]).flatten();
            let unique = all
                .iter()
                .filter(|other| written_state(other).flatten() == written || is_append(other))
                .count()
                == 1;
            let mut others = rows.iter().zip(&happened);
            written.is_some()
                && unique
                && others.any(|(row, happened)| *happened && observed_state(row) == Some(written))
        };
        match (0..rows.len()).find(|at| !happened[*at] && proven(*at)) {
            Some(at) => happened[at] = true,
            None => return happened,
        }
    }
}

/// A value with a unique writer, and the operations that observed it.
struct UniqueValue {
    value: Option<u64>,
    writer: Node,
    observers: Vec<Node>,
}

/// Returns the values that exactly one operation writes. If the key has no deletes, absence counts as such a value,
/// written by the node `initial`.
fn unique_values(rows: &[OperationRow], all: &[OperationRow], initial: Node) -> Vec<UniqueValue> {
    let observers = |value: Option<u64>| -> Vec<Node> {
        (0..rows.len())
            .filter(|at| observed_state(&rows[*at]) == Some(value))
            .collect()
    };
    let mut values = Vec::new();
    if all.iter().any(is_append) {
        return values;
    }
    for (writer, row) in rows.iter().enumerate() {
        if let Some(Some(value)) = written_state(row)
            && all
                .iter()
                .filter(|other| written_state(other) == Some(Some(value)))
                .count()
                == 1
        {
            values.push(UniqueValue {
                value: Some(value),
                writer,
                observers: observers(Some(value)),
            });
        }
    }
    if !all.iter().any(|row| written_state(row) == Some(None)) {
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
            from.iter_mut().zip(&from_middle).for_each(|(to, more)| *to |= more);
        }
    }
}

/// Applies rule 2 to every value. Returns `true` if it added a constraint.
fn propagate(rows: &[OperationRow], values: &[UniqueValue], before: &mut [Vec<bool>]) -> bool {
    let mut changed = false;
    for UniqueValue {
        value,
        writer,
        observers,
    } in values
    {
        for (candidate, row) in rows.iter().enumerate() {
            let observes_other = observed_state(row).is_some_and(|seen| seen != *value);
            if candidate == *writer
                || observers.contains(&candidate)
                || !(written_state(row).is_some() || observes_other)
            {
                continue;
            }
            if before[*writer][candidate] {
                observers
                    .iter()
                    .for_each(|observer| changed |= !std::mem::replace(&mut before[*observer][candidate], true));
            }
            if observers.iter().any(|observer| before[candidate][*observer]) {
                changed |= !std::mem::replace(&mut before[candidate][*writer], true);
            }
        }
    }
    changed
}
