//! Brute-force search over all orders. Serves as the oracle for fuzz tests and verifies the witnesses of the main
//! search.
//!
//! Appends give each order a different result. To verify a witness with more than a few of them, the search treats all
//! strings that are not a prefix of an observed value as one *unobservable* state, which only an overwrite can leave.

use super::{
    CertificateError, Content, ReferenceRegister, TooManyOrders, VerifyError, is_append, may_write, observed_state,
    precedes, written_state,
};
use crate::history::ColumnarHistory;
use crate::history::columnar::{CompletionType, InternTable, OperationRow, RegisterCall};
use schism_trace::time::ScenarioTime;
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
    let has_unobservable_states = rows.iter().any(is_append) && !rows.iter().any(only_excludes);

    let mut search = BruteForce {
        rows,
        observed: has_unobservable_states.then(|| observed.collect()),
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

    /// Returns `true` if one of the operations that are not `done` must observe a state, but none can overwrite the
    /// current one.
    fn must_observe_without_overwrite(&self, done: &[bool]) -> bool {
        let remaining = || {
            (0..self.rows.len())
                .filter(|index| !done[*index])
                .map(|index| &self.rows[index])
        };
        remaining().all(|row| written_state(row).is_none())
            && remaining().any(|row| row.completion == CompletionType::Ok && observed_state(row).is_some())
    }

    /// Returns the earliest completion of an acknowledged operation that is not `done`.
    fn next_deadline(&self, done: &[bool]) -> Option<ScenarioTime> {
        let is_required = |index: &usize| !done[*index] && self.rows[*index].completion == CompletionType::Ok;
        (0..self.rows.len())
            .filter(is_required)
            .map(|index| self.rows[index].end)
            .min()
    }

    /// Returns the register after `row`, or `None` if `row` is illegal or not worth trying.
    fn try_apply(&self, row: &OperationRow, register: &ReferenceRegister<'a>) -> Option<ReferenceRegister<'a>> {
        let mut after = register.clone();
        let is_legal = after.apply(row.call);
        if !is_legal {
            return None;
        }

        // An indeterminate operation with an unobservable result can be left out of any linearization.
        let is_needed = row.completion == CompletionType::Ok || self.is_observable(&after);
        is_needed.then_some(after)
    }

    /// Returns whether the operations that are not `done` can be linearized from the state of `register`, or `None` if
    /// the work limit is exceeded.
    fn search(&mut self, done: &mut Vec<bool>, register: &ReferenceRegister<'a>) -> Option<bool> {
        let Some(next_deadline) = self.next_deadline(done) else {
            // Every acknowledged operation has been linearized.
            return Some(true);
        };
        self.remaining_work = self.remaining_work.checked_sub(self.rows.len() as u64)?;

        let is_observable = self.is_observable(register);
        if !is_observable && self.must_observe_without_overwrite(done) {
            return Some(false);
        }

        // All values that no operation can observe count as one state, `None`.
        let state = is_observable.then(|| register.state.clone());
        let visit = (done.clone(), state);
        if self.dead_ends.contains(&visit) {
            return Some(false);
        }

        for index in 0..self.rows.len() {
            // An operation cannot go next if it was invoked after a remaining operation completed.
            if done[index] || self.rows[index].start > next_deadline {
                continue;
            }
            let Some(after) = self.try_apply(&self.rows[index], register) else {
                continue;
            };

            done[index] = true;
            let possible = self.search(done, &after)?;
            done[index] = false;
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

/// Verifies that `witness_rows` are not linearizable and include every relevant operation on the key. Operations still
/// in flight at `until` are treated as indeterminate.
///
/// If `since` is given, the proof starts at that read, which reveals the key's value at its linearization point.
/// Operations that completed before the read are irrelevant, and operations concurrent with the read may have preceded
/// it.
pub(super) fn verify_no_linearization(
    columns: &ColumnarHistory,
    witness_rows: &[OperationRow],
    key_history: &[OperationRow],
    since: Option<u32>,
    until: ScenarioTime,
) -> Result<(), VerifyError> {
    let start = match since {
        Some(id) => Some(starting_write(witness_rows, id, until)?),
        None => None,
    };
    let is_before_start = |row: &OperationRow| start.is_some_and(|start| precedes(row, &start));
    let bounded_rows: Vec<OperationRow> = witness_rows
        .iter()
        .filter(|row| !is_before_start(row))
        .map(|row| within_bounds(row, start, until))
        .collect();

    // An operation invoked at `until` may precede a response at the same time.
    let writes_in_window = key_history
        .iter()
        .filter(|row| may_write(row) && row.start <= until && !is_before_start(row));
    verify_no_write_is_missing(&columns.interned, &bounded_rows, key_history, writes_in_window)?;

    verify_no_order(&bounded_rows, &columns.interned)
}

/// Verifies that `witness_rows` include each of `writes` on which one of them may depend.
fn verify_no_write_is_missing<'a>(
    interned: &InternTable,
    witness_rows: &[OperationRow],
    key_history: &[OperationRow],
    writes: impl Iterator<Item = &'a OperationRow>,
) -> Result<(), CertificateError> {
    // An operation that observed a value depends on every write of that value. An operation that only reveals which
    // value the key did not hold depends on all writes.
    let all_writes_matter = key_history.iter().any(only_excludes);
    let has_appends = key_history.iter().any(is_append);
    let may_observe = |reader: &OperationRow, write: &OperationRow| {
        let Some(observed) = observed_state(reader) else {
            return false;
        };
        match observed {
            Some(value) if has_appends => may_be_part_of(interned, write, value),
            _ => written_state(write) == Some(observed),
        }
    };

    for write in writes {
        let matters = all_writes_matter || witness_rows.iter().any(|reader| may_observe(reader, write));
        if matters && !witness_rows.iter().any(|row| row.id == write.id) {
            return Err(CertificateError::MissingWrite(write.id));
        }
    }
    Ok(())
}

/// Returns the read `id` at which a witness starts, as a write of the state that it observed.
fn starting_write(rows: &[OperationRow], id: u32, until: ScenarioTime) -> Result<OperationRow, CertificateError> {
    let read = rows
        .iter()
        .find(|row| row.id == id)
        .filter(|row| row.completion == CompletionType::Ok && row.end <= until && !may_write(row))
        .ok_or(CertificateError::StartIsNotARead)?;

    let call = match observed_state(read) {
        None => return Err(CertificateError::StartHasNoValue),
        Some(None) => RegisterCall::Delete,
        Some(Some(value)) => RegisterCall::Put(value),
    };
    Ok(OperationRow { call, ..*read })
}

/// Returns `row` as it appears in a proof from the [`starting_write`] `start` to `until`. An operation that is in
/// flight at either bound becomes indeterminate.
fn within_bounds(row: &OperationRow, start: Option<OperationRow>, until: ScenarioTime) -> OperationRow {
    if let Some(start) = start
        && start.id == row.id
    {
        return start;
    }

    let follows_start = start.is_none_or(|start| precedes(&start, row));
    let has_completed = row.end <= until && row.end != ScenarioTime::NEVER;
    if follows_start && has_completed {
        *row
    } else {
        OperationRow {
            completion: CompletionType::Info,
            ..*row
        }
    }
}

/// Verifies that no order of `rows` is a linearization.
fn verify_no_order(rows: &[OperationRow], interned: &InternTable) -> Result<(), VerifyError> {
    let too_many_orders = VerifyError::BudgetExhausted(TooManyOrders {
        key: None,
        operations: rows.len(),
    });
    if rows.len() > MAX_OPERATIONS {
        return Err(too_many_orders);
    }

    match is_linearizable(rows, interned, MAX_WORK) {
        Some(false) => Ok(()),
        Some(true) => Err(CertificateError::WitnessIsLinearizable.into()),
        None => Err(too_many_orders),
    }
}
