//! Checks a register history and builds the report.

use super::check_report::{CheckReport, CheckVerdict, Figure, max_keys_shown};
use schism::check::linearizability::explain::{self, LinearizationPoint, TimelineDetail};
use schism::check::linearizability::verify::{self, VerifyError};
use schism::check::linearizability::{self, CheckOptions, KeyVerdict, SearchBudget, WitnessReason, check_columns};
use schism::history::ColumnarHistory;
use schism::history::columnar::{CompletionType, InternedValue, OperationRow, RegisterCall};
use schism::history::formats::{InitialValue, InitialValueError};
use schism_viewer::shell_quote;
use schism_viewer::terminal_style::{LINE_WIDTH, pluralize};
use std::time::Instant;

/// The maximum number of search steps per key when testing whether an initial value would make the history
/// linearizable.
const INITIAL_VALUE_SEARCH_STEPS: u64 = 200_000;

/// A register history and the result of checking it.
pub(crate) struct RegisterCheck {
    /// The history, including the writes of the initial values.
    columns: ColumnarHistory,
    result: linearizability::LinearizabilityReport,
    /// A linearization, if one exists and was requested.
    order: Option<Vec<LinearizationPoint>>,
    detail: TimelineDetail,
    pub report: CheckReport,
}

impl RegisterCheck {
    /// Checks `columns`. The resulting report has the verdict and the counts; the other methods add details to it.
    pub(crate) fn check(
        mut columns: ColumnarHistory,
        initial: &[InitialValue],
        options: CheckOptions,
        detail: TimelineDetail,
    ) -> Result<RegisterCheck, InitialValueError> {
        let (operations, answered) = (
            columns.len(),
            columns
                .rows()
                .filter(|row| row.completion == CompletionType::Ok)
                .count(),
        );
        let is_observed = is_observed(&columns);
        InitialValue::apply(initial, &mut columns)?;
        let started = Instant::now();
        let result = check_columns(&columns, options);
        let check_s = started.elapsed().as_secs_f64();
        let keys_violated = result.witnesses().count();
        let keys_unknown = result
            .keys
            .iter()
            .filter(|key| key.verdict == KeyVerdict::Unknown)
            .count();
        let unknown = |reason: &str| (CheckVerdict::Unknown, format!("unknown: {reason}"));
        let (verdict, headline) = match result.is_linearizable() {
            Some(true) if operations == 0 => unknown("the history contains no client operations"),
            Some(true) if answered == 0 => unknown("no operation succeeded, so there is nothing to check"),
            Some(true) if !is_observed => unknown("no read was acknowledged, so a lost write would go unnoticed"),
            Some(true) => (CheckVerdict::Holds("linearizable"), "linearizable".to_owned()),
            Some(false) => (
                CheckVerdict::Violation,
                format!(
                    "NOT linearizable: violations on {}",
                    pluralize(keys_violated as u64, "key")
                ),
            ),
            None => unknown(&format!(
                "the search budget ran out for {} (raise --check-steps or --check-memory)",
                pluralize(keys_unknown as u64, "key")
            )),
        };
        let mut report = CheckReport {
            verdict,
            headline,
            operations,
            answered,
            check_s,
            keys: result.keys.len(),
            keys_violated,
            keys_unknown,
            keys_searched: Some(result.keys.iter().filter(|key| key.steps > 0).count()),
            steps: Some(result.keys.iter().map(|key| key.steps).sum()),
            ..CheckReport::default()
        };
        if let linearizability::LinearizabilityVerdict::Violation { witness } = &result.verdict {
            report.witness = Some((**witness).clone());
        }
        if initial.is_empty()
            && let Some(value) = infer_initial_value(&columns, &result, options).map(|value| value.to_string())
        {
            let option = shell_quote(&value);
            report.notes.push(format!(
                "the history is linearizable with --initial {option}, which sets the initial value of every key"
            ));
            report.initial = Some(value);
        }
        let order = explain::merged_linearization(&columns, &result).filter(|_| is_observed);
        Ok(RegisterCheck {
            columns,
            result,
            order,
            detail,
            report,
        })
    }

    /// Adds a figure for each violated key, up to [`max_keys_shown`].
    pub(crate) fn add_violation_figures(&mut self, unicode: bool) {
        let (columns, detail) = (&self.columns, self.detail);
        self.report.figures.extend(
            self.result
                .witnesses()
                .take(max_keys_shown(detail))
                .map(|witness| Figure {
                    caption: format!("{}: {}", columns.format_key(witness.key.0), witness.explanation),
                    body: explain::witness_timeline(columns, witness, LINE_WIDTH - 2, unicode, detail),
                    is_abridged: explain::timeline_operation_ids(columns, witness, detail).len()
                        < witness.operations.len(),
                }),
        );
    }

    /// Adds the linearization, if there is one.
    pub(crate) fn add_linearization(&mut self, unicode: bool) {
        let Some(order) = &self.order else { return };
        let point = if unicode { '●' } else { 'o' };
        self.report.order = Some(order.iter().map(|placed| placed.id).collect());
        self.report.figures.push(Figure {
            caption: format!("a linearization, from top to bottom; {point} marks when each operation took effect:"),
            body: explain::linearization_timeline(&self.columns, order, LINE_WIDTH - 2, unicode, self.detail),
            is_abridged: self.detail == TimelineDetail::Core && order.len() > TimelineDetail::MAX_OPERATIONS,
        });
    }

    /// Independently verifies each key's verdict and adds the result.
    pub(crate) fn verify(&mut self) {
        let (verified, verification, note) = match verify::verify_report(&self.columns, &self.result) {
            Ok(()) => (Some(true), "confirmed", "every verdict was verified".to_owned()),
            Err(VerifyError::Invalid(reason)) => (Some(false), "wrong", format!("VERIFICATION FAILED: {reason}")),
            Err(VerifyError::BudgetExhausted(reason)) => (
                None,
                "budget",
                format!("not verified (this does not contradict the verdict): {reason}"),
            ),
        };
        (self.report.verified, self.report.verification) = (verified, Some(verification));
        self.report
            .notes
            .extend((self.report.verdict != CheckVerdict::Unknown || verified != Some(true)).then_some(note));
    }

    /// Renders the first violation, or else the linearization, as SVG.
    pub(crate) fn svg(&self) -> Option<String> {
        match (&self.report.witness, &self.order) {
            (Some(witness), _) => Some(explain::witness_svg(&self.columns, witness, self.detail)),
            (None, order) => Some(explain::linearization_svg(&self.columns, order.as_ref()?, self.detail)),
        }
    }
}

/// Returns `true` if a read was acknowledged. In a history without reads, any response that depends on the state of a
/// register counts instead.
fn is_observed(columns: &ColumnarHistory) -> bool {
    let has_reads = columns.rows().any(|row| matches!(row.call, RegisterCall::Get(_)));
    columns
        .rows()
        .filter(|row| row.completion == CompletionType::Ok)
        .any(|row| match row.call {
            RegisterCall::Get(_) | RegisterCall::CasMismatch { found: Some(_), .. } => true,
            RegisterCall::Cas { .. } | RegisterCall::CasMismatch { .. } | RegisterCall::DeleteWithResult { .. } => {
                !has_reads
            }
            RegisterCall::Put(_) | RegisterCall::Delete | RegisterCall::Append(_) => false,
        })
}

/// Searches for an initial value, shared by all keys, that would make a non-linearizable history linearizable.
fn infer_initial_value(
    columns: &ColumnarHistory,
    report: &linearizability::LinearizabilityReport,
    options: CheckOptions,
) -> Option<InitialValue> {
    let witness = report.witnesses().next()?;
    // A proof that starts at a read holds for every initial value.
    if report
        .witnesses()
        .any(|witness| matches!(witness.reason, WitnessReason::NoLinearization { since: Some(_), .. }))
    {
        return None;
    }
    let observed = |row: &OperationRow| match row.call {
        _ if row.completion != CompletionType::Ok => None,
        RegisterCall::Get(observed)
        | RegisterCall::Cas { expected: observed, .. }
        | RegisterCall::CasMismatch {
            found: Some(observed), ..
        } => observed,
        _ => None,
    };
    // If a read returned a value that was never written, try that value. Otherwise, try the first value read from the
    // key.
    let unwritten_read = match witness.reason {
        WitnessReason::NeverWritten { operation } => columns.index_of(operation).map(|index| columns.row(index)),
        _ => None,
    };
    let reads = || {
        columns
            .rows()
            .filter(|row| row.key == witness.key.0 && observed(row).is_some())
    };
    let first = unwritten_read.or_else(|| reads().min_by_key(|row| row.end_ns))?;
    let value = observed(&first)?;
    // Reading the value of a failed write is a real violation. An initial value must not be suggested to explain it.
    let is_failed_write = |row: OperationRow| {
        let wrote = matches!(row.call, RegisterCall::Put(new) | RegisterCall::Cas { new, .. } if new == value);
        wrote && row.completion == CompletionType::Fail && row.key == first.key && row.start_ns < first.end_ns
    };
    if columns.rows().any(is_failed_write) {
        return None;
    }
    let interned = columns.interned.values.get(&value).cloned();
    let initial = InitialValue {
        key: None,
        value: interned.unwrap_or_else(|| InternedValue::Other(value.to_string())),
    };
    // Suggest only values that can be passed to `--initial`, which excludes collections.
    InitialValue::parse(&initial.to_string()).ok()?;
    let mut initialized = columns.clone();
    InitialValue::apply(std::slice::from_ref(&initial), &mut initialized).ok()?;
    let budget = SearchBudget {
        steps: INITIAL_VALUE_SEARCH_STEPS,
        ..options.budget
    };
    let explains = check_columns(
        &initialized,
        CheckOptions {
            record_linearizations: false,
            budget,
            ..options
        },
    )
    .is_linearizable()
        == Some(true);
    explains.then_some(initial)
}
