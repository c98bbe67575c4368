//! An independent verifier that checks a verdict from its certificate alone, and shares no code with the checking
//! algorithms.
//!
//! * `verify_linearization` replays a linearization, one operation at a time.
//! * [`verify_witness`] confirms a witness in one of three ways: by deriving precedence constraints from unique values
//!   until it finds a cycle, by counting deletes, or by repeating the exhaustive search on the witness's operations.
//! * [`verify_model_violation`] repeats the search for any other model.
//!
//! The verifier deliberately favours simplicity over speed.

pub(super) mod brute_force_search;
mod error;
mod model_search;
mod precedence_cycle;
mod too_few_deletes;

pub use error::{CertificateError, TooManyOrders, VerifyError};
pub use model_search::verify_model_violation;

use super::{KeyVerdict, LinearizabilityReport, Witness, WitnessReason};
use crate::history::columnar::{CompletionType, InternTable, InternedValue, OperationRow, RegisterCall};
use crate::history::{ColumnarHistory, History, Operation};
use schism_trace::kv::Response;
use schism_trace::time::ScenarioTime;
use std::borrow::Cow;

/// Verifies the certificate of every key in `report`. Inconclusive keys are skipped.
///
/// # Errors
/// Returns an error for the first invalid certificate or, if there is none, for the first that exceeded the verifier's
/// budget.
pub fn verify_report(columns: &ColumnarHistory, report: &LinearizabilityReport) -> Result<(), VerifyError> {
    let mut budget_error = None;
    for key_report in &report.keys {
        let key = key_report.key.0;
        let confirmed = match &key_report.verdict {
            KeyVerdict::Linearizable { order: Some(order) } => {
                verify_linearization(columns, key, order).map_err(VerifyError::from)
            }
            KeyVerdict::Linearizable { order: None } => Err(CertificateError::MissingLinearization.into()),
            KeyVerdict::Violation { witness } => verify_witness(columns, witness),
            KeyVerdict::Unknown => Ok(()),
        };

        let key_name = || columns.format_key(key);
        match confirmed {
            Ok(()) => {}
            Err(VerifyError::Invalid(reason)) => return Err(reason.with_key(key_name()).into()),
            Err(VerifyError::BudgetExhausted(mut reason)) => {
                reason.key = Some(key_name());
                budget_error.get_or_insert(VerifyError::BudgetExhausted(reason));
            }
        }
    }

    budget_error.map_or(Ok(()), Err)
}

/// Verifies the witnesses in `report`, which [`check`](super::check) has returned for `history`. A witness that exceeds
/// the verifier's budget is accepted.
///
/// # Errors
/// Returns the reason why the first invalid witness does not prove a violation.
pub fn verify_violations(history: &History, report: &LinearizabilityReport) -> Result<(), CertificateError> {
    for witness in report.witnesses() {
        // The checker may have ignored each cas that failed without reporting a value. Such a cas writes nothing, so a
        // history that is not linearizable without it is not linearizable with it.
        let is_relevant = |operation: &&Operation| {
            operation.key() == witness.key
                && (operation.outcome() != Some(Response::Unmatched) || witness.operations.contains(&operation.id))
        };
        let operations = history.operations.iter().filter(is_relevant).cloned().collect();
        let columns = ColumnarHistory::from(&History { operations });

        if let Err(VerifyError::Invalid(reason)) = verify_witness(&columns, witness) {
            return Err(reason.with_key(witness.key.to_string()));
        }
    }
    Ok(())
}

/// Verifies that `order`, a list of operation IDs, is a linearization of the operations on `key`.
///
/// # Errors
/// Returns an error for the first operation that is invalid or missing.
pub(crate) fn verify_linearization(columns: &ColumnarHistory, key: u32, order: &[u32]) -> Result<(), CertificateError> {
    let mut register = ReferenceRegister::new(&columns.interned);
    let mut listed = vec![false; columns.len()];
    let mut latest_start = ScenarioTime::ZERO;

    for &id in order {
        let index = columns.index_of(id).ok_or(CertificateError::UnknownOperation(id))?;
        let row = columns.row(index);
        if row.key != key || row.completion == CompletionType::Fail || listed[index] {
            return Err(CertificateError::IneligibleOperation(id));
        }
        listed[index] = true;

        // An operation cannot follow one that was invoked after it completed.
        if row.end < latest_start {
            return Err(CertificateError::OutOfOrder(id));
        }
        latest_start = latest_start.max(row.start);

        let is_legal = register.apply(row.call);
        if !is_legal {
            return Err(CertificateError::IllegalResponse(id));
        }
    }

    for (row, is_listed) in columns.rows().zip(listed) {
        if row.key == key && row.completion == CompletionType::Ok && !is_listed {
            return Err(CertificateError::UnlistedOperation(row.id));
        }
    }
    Ok(())
}

/// Verifies that `witness` proves the history non-linearizable.
///
/// Examines only the witness's operations, plus the key's other writes to check for uniqueness and omissions.
///
/// # Errors
/// Returns an error if the witness is invalid or exceeds the verifier's budget.
pub fn verify_witness(columns: &ColumnarHistory, witness: &Witness) -> Result<(), VerifyError> {
    let rows = rows_of_witness(columns, witness)?;
    let all_on_key = constraining_rows(columns, witness.key.0);

    match &witness.reason {
        WitnessReason::TooFewDeletes {
            needs,
            deletes,
            lifetimes,
        } => too_few_deletes::verify_too_few_deletes(&rows, &all_on_key, needs, deletes, lifetimes)
            .map_err(VerifyError::from),
        WitnessReason::NoLinearization { since, until, .. } => {
            brute_force_search::verify_no_linearization(columns, &rows, &all_on_key, *since, *until)
        }
        _ => precedence_cycle::verify_contradiction(&rows, &all_on_key).map_err(VerifyError::from),
    }
}

/// Looks up the operations of `witness`, which must be distinct, on its key, and not failed.
fn rows_of_witness(columns: &ColumnarHistory, witness: &Witness) -> Result<Vec<OperationRow>, CertificateError> {
    let key = witness.key.0;
    let mut rows: Vec<OperationRow> = Vec::new();
    for &id in &witness.operations {
        let index = columns.index_of(id).ok_or(CertificateError::UnknownOperation(id))?;
        let row = columns.row(index);
        let is_repeated = rows.iter().any(|earlier| earlier.id == id);
        if row.key != key || row.completion == CompletionType::Fail || is_repeated {
            return Err(CertificateError::IneligibleOperation(id));
        }
        rows.push(row);
    }
    Ok(rows)
}

/// Returns the operations on `key`, except for failed operations and indeterminate reads, which constrain nothing.
fn constraining_rows(columns: &ColumnarHistory, key: u32) -> Vec<OperationRow> {
    let constrains = |row: &OperationRow| match row.completion {
        CompletionType::Ok => true,
        CompletionType::Info => may_write(row),
        CompletionType::Fail => false,
    };
    columns.rows().filter(|row| row.key == key && constrains(row)).collect()
}

/// The value of a key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Content<'a> {
    /// A string. Appends may produce strings that have no ID.
    Text(Cow<'a, str>),
    /// The ID of any other value.
    Other(u64),
}

/// The sequential specification of one key, used as a reference by the verifier.
#[derive(Debug, Clone)]
pub(super) struct ReferenceRegister<'a> {
    /// The current value, or `None` if the key is absent.
    state: Option<Content<'a>>,
    interned: &'a InternTable,
}

impl<'a> ReferenceRegister<'a> {
    /// Creates an absent register. `interned` holds the strings that appends operate on.
    pub(super) fn new(interned: &'a InternTable) -> Self {
        ReferenceRegister { state: None, interned }
    }

    /// Applies `call` if its response is legal in the current state, and returns whether it was.
    pub(super) fn apply(&mut self, call: RegisterCall) -> bool {
        let holds = |value: Option<u64>| self.state == value.map(|value| self.content(value));
        self.state = match call {
            RegisterCall::Get(out) => return holds(out),
            RegisterCall::CasMismatch { expected, found, .. } => return !holds(expected) && found.is_none_or(holds),
            RegisterCall::DeleteWithResult { found } if found == holds(None) => return false,
            RegisterCall::Cas { expected, .. } if !holds(expected) => return false,
            RegisterCall::Delete | RegisterCall::DeleteWithResult { .. } => None,
            RegisterCall::Put(value) | RegisterCall::Cas { new: value, .. } => Some(self.content(value)),
            RegisterCall::Append(piece) => Some(Content::Text(
                [self.text(), self.interned.raw_text(piece)].concat().into(),
            )),
        };
        true
    }

    fn content(&self, value: u64) -> Content<'a> {
        match self.interned.values.get(&value) {
            Some(InternedValue::Text(text)) => Content::Text(text.into()),
            _ => Content::Other(value),
        }
    }

    /// Returns the string that an append would extend.
    fn text(&self) -> Cow<'_, str> {
        match &self.state {
            None => "".into(),
            Some(Content::Text(text)) => Cow::Borrowed(text),
            Some(Content::Other(value)) => self.interned.raw_text(*value),
        }
    }
}

/// Returns the state that an operation observed. `Some(None)` means that the key was absent. Returns `None` if the
/// operation reports no state, as a failed cas sometimes does.
fn observed_state(row: &OperationRow) -> Option<Option<u64>> {
    match row.call {
        RegisterCall::Get(out) => Some(out),
        RegisterCall::Cas { expected, .. } => Some(expected),
        RegisterCall::CasMismatch { found, .. } => found,
        RegisterCall::DeleteWithResult { found: false } => Some(None),
        RegisterCall::DeleteWithResult { found: true }
        | RegisterCall::Put(_)
        | RegisterCall::Delete
        | RegisterCall::Append(_) => None,
    }
}

/// Returns the state that an operation wrote, where `Some(None)` is absence.
fn written_state(row: &OperationRow) -> Option<Option<u64>> {
    match row.call {
        RegisterCall::Put(value) | RegisterCall::Cas { new: value, .. } => Some(Some(value)),
        RegisterCall::Delete | RegisterCall::DeleteWithResult { found: true } => Some(None),
        RegisterCall::Get(_)
        | RegisterCall::CasMismatch { .. }
        | RegisterCall::DeleteWithResult { found: false }
        | RegisterCall::Append(_) => None,
    }
}

/// Returns the number of `rows` that write `value`.
fn count_writes(rows: &[OperationRow], value: u64) -> usize {
    rows.iter()
        .filter(|row| written_state(row) == Some(Some(value)))
        .count()
}

/// Returns `true` if the operation can change the key's value.
fn may_write(row: &OperationRow) -> bool {
    written_state(row).is_some() || is_append(row)
}

fn is_append(row: &OperationRow) -> bool {
    matches!(row.call, RegisterCall::Append(_))
}

/// Returns `true` if `first` completed before `second` was invoked.
fn precedes(first: &OperationRow, second: &OperationRow) -> bool {
    first.end != ScenarioTime::NEVER && first.end < second.start
}
