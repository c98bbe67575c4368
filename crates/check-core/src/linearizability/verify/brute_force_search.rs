//! Brute-force search over all orders. Serves as the oracle for fuzz tests and verifies the witnesses of the main
//! search.
//!
//! Appends give each order a different result. To verify a witness with more than a few of them, the search treats all
//! strings that are not a prefix of an observed value as one *unobservable* state, which only an overwrite can leave.

use super::{Content, ReferenceRegister, VerifyError, is_append, may_write, observed_state, precedes, written_state};
use crate::history::ColumnarHistory;
use crate::history::columnar::{CompletionType, InternTable, NEVER_NS, OperationRow, RegisterCall};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The work limit for verification, in search states examined times operations.
const MAX_WORK: u64 = 20_000_000;

/// The maximum number of operations to verify, since the recursion depth equals the number of operations.
const MAX_OPERATIONS: usize = 5_000;

/// Returns whether `rows`, the operations on one key, are linearizable.
///
/// Returns `None` if the work exceeds `limit`. Work is the number of search states examined multiplied by the number of
/// operations.
pub(crate) fn is_linearizable(rows: &[OperationRow], intern_table: &InternTable, limit: u64) -> Option<bool> {
    let observed = rows
        .iter()
        .filter_map(|row| observed_state(row).flatten())
        .map(|value| intern_table.raw_text(value));
    let observed = (rows.iter().any(is_append) && !rows.iter().any(only_excludes)).then(|| observed.collect());
    let mut search = BruteForce {
        rows,
        observed,
        remaining_work: limit,
        dead_ends: BTreeSet::new(),
    };
    search.search(&mut vec![false; rows.len()], &ReferenceRegister::new(intern_table))
}

/// Returns `true` if an operation reveals only which value the key did not hold.
fn only_excludes(row: &OperationRow) -> bool {
    matches!(
        row.call,
        RegisterCall::CasMismatch { found: None, .. } | RegisterCall::DeleteWithResult { found: true }
    )
}

/// The value of the key, or `None` if the value is unobservable.
type SearchState<'a> = Option<Option<Content<'a>>>;

struct BruteForce<'a> {
    rows: &'a [OperationRow],
    /// The observed values, or `None` if no state is to be treated as unobservable.
    observed: Option<Vec<Cow<'a, str>>>,
    remaining_work: u64,
    /// The `(linearized operations, state)` pairs that are known to be dead ends.
    dead_ends: BTreeSet<(Vec<bool>, SearchState<'a>)>,
}

impl<'a> BruteForce<'a> {
    fn is_observable(&self, register: &ReferenceRegister) -> bool {
        let is_prefix = |values: &Vec<Cow<str>>| values.iter().any(|value| value.starts_with(&*register.text()));
        register.state.is_none() || self.observed.as_ref().is_none_or(is_prefix)
    }

    fn search(&mut self, done: &mut Vec<bool>, register: &ReferenceRegister<'a>) -> Option<bool> {
        let missing = |at: &usize| !done[*at] && self.rows[*at].completion == CompletionType::Ok;
        // An operation cannot go next if it was invoked after a remaining operation completed.
        let first_end_ns = (0..self.rows.len())
            .filter(missing)
            .map(|at| self.rows[at].end_ns)
            .min();
        let Some(first_end_ns) = first_end_ns else {
            return Some(true);
        };
        self.remaining_work = self.remaining_work.checked_sub(self.rows.len() as u64)?;
        let state = self.is_observable(register).then(|| register.state.clone());
        let remaining = || {
            self.rows
                .iter()
                .zip(&*done)
                .filter(|(_, is_done)| !**is_done)
                .map(|(row, _)| row)
        };
        let is_stuck = state.is_none()
            && remaining().all(|row| written_state(row).is_none())
            && remaining().any(|row| row.completion == CompletionType::Ok && observed_state(row).is_some());
        let visit = (done.clone(), state);
        if is_stuck || self.dead_ends.contains(&visit) {
            return Some(false);
        }
        for at in 0..self.rows.len() {
            if done[at] || self.rows[at].start_ns > first_end_ns {
                continue;
            }
            let (mut after, is_optional) = (register.clone(), self.rows[at].completion != CompletionType::Ok);
            // An indeterminate operation with an unobservable result can be left out of any linearization.
            if !after.apply(self.rows[at].call) || is_optional && !self.is_observable(&after) {
                continue;
            }
            done[at] = true;
            let possible = self.search(done, &after)?;
            done[at] = false;
            if possible {
                return Some(true);
            }
        }
        self.dead_ends.insert(visit);
        Some(false)
    }
}

/// Returns `true` if `write` may have contributed to `value`, on a key with appends.
fn may_be_part_of(interned: &InternTable, write: &OperationRow, value: u64) -> bool {
    let value = interned.raw_text(value);
    match write.call {
        RegisterCall::Append(piece) => value.contains(&*interned.raw_text(piece)),
        // Appends can build any value after a delete.
        _ => written_state(write)
            .flatten()
            .is_none_or(|start| value.starts_with(&*interned.raw_text(start))),
    }
}

/// Verifies that `rows` are not linearizable and that they include every relevant operation of `all`. Operations still
/// in flight at `until_ns` are treated as indeterminate.
///
/// If `since` is given, the proof starts at that read, which reveals the key's value at its linearization point.
/// Operations that completed before the read are irrelevant, and operations concurrent with the read may have preceded
/// it.
pub(super) fn verify_no_linearization(
    columns: &ColumnarHistory,
    rows: &[OperationRow],
    all: &[OperationRow],
    since: Option<u32>,
    until_ns: u64,
) -> Result<(), VerifyError> {
    let since = match since.map(|id| rows.iter().find(|row| row.id == id)) {
        None => None,
        Some(Some(row)) if row.completion == CompletionType::Ok && row.end_ns <= until_ns && !may_write(row) => {
            Some(*row)
        }
        Some(_) => {
            return Err("the witness starts at an operation that is not one of its reads"
                .to_owned()
                .into());
        }
    };
    let start_state = match since.map(|row| observed_state(&row)) {
        Some(None) => {
            return Err("the read at which the witness starts does not report a value"
                .to_owned()
                .into());
        }
        Some(Some(start_state)) => start_state,
        None => None,
    };
    let is_before_start = |row: &OperationRow| since.is_some_and(|since| precedes(row, &since));
    let is_concurrent = |row: &OperationRow| since.is_some_and(|since| !precedes(&since, row));
    let rows: Vec<OperationRow> = rows.iter().filter(|row| !is_before_start(row)).copied().collect();
    // An operation that observed a value depends on every write of that value. An operation that only reveals which
    // value the key did not hold depends on all writes.
    let (all_matter, has_appends) = (all.iter().any(only_excludes), all.iter().any(is_append));
    let sees = |witness_row: &OperationRow, row: &OperationRow| match observed_state(witness_row) {
        _ if since.is_some_and(|since| since.id == witness_row.id) => false,
        Some(Some(value)) if has_appends => may_be_part_of(&columns.interned, row, value),
        observed => observed.is_some() && observed == written_state(row),
    };
    let matters =
        |row: &OperationRow| may_write(row) && (all_matter || rows.iter().any(|witness_row| sees(witness_row, row)));
    // An operation invoked at `until_ns` may precede a response at the same time.
    let relevant = all
        .iter()
        .filter(|row| row.start_ns <= until_ns && !is_before_start(row) && matters(row));
    if let Some(row) = relevant
        .into_iter()
        .find(|row| !rows.iter().any(|witness_row| witness_row.id == row.id))
    {
        return Err(format!(
            "operation {} writes an observed value but is missing from the witness",
            row.id
        )
        .into());
    }
    // Operations that were in flight at `until_ns`, or concurrent with the starting read, become indeterminate.
    // Indeterminate reads constrain nothing.
    let prefix: Vec<OperationRow> = rows
        .iter()
        .map(|row| match row.end_ns <= until_ns && row.end_ns != NEVER_NS {
            // The starting read becomes a write of the value that it returned.
            true if since.is_some_and(|since| since.id == row.id) => OperationRow {
                call: start_state.map_or(RegisterCall::Delete, RegisterCall::Put),
                ..*row
            },
            true if !is_concurrent(row) => *row,
            _ => OperationRow {
                completion: CompletionType::Info,
                ..*row
            },
        })
        .collect();
    let result = if prefix.len() > MAX_OPERATIONS {
        None
    } else {
        is_linearizable(&prefix, &columns.interned, MAX_WORK)
    };
    match result {
        Some(false) => Ok(()),
        Some(true) => Err("the operations of the witness are linearizable".to_owned().into()),
        None => Err(VerifyError::BudgetExhausted(format!(
            "{} operations have too many orders to verify exhaustively",
            prefix.len()
        ))),
    }
}
