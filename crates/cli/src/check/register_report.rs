//! Checks a register history and builds the report.

use super::check_report::{CheckReport, CheckVerdict, Figure, max_keys_shown};
use schism_checks::history::ColumnarHistory;
use schism_checks::history::columnar::{CompletionType, InternedValue, OperationRow, RegisterCall};
use schism_checks::linearizability::explain::{self, LinearizationPoint, TimelineDetail};
use schism_checks::linearizability::verify::{self, VerifyError};
use schism_checks::linearizability::{
    self, CheckOptions, KeyVerdict, SearchBudget, Witness, WitnessReason, check_columns,
};
use schism_models::history::formats::{InitialValue, InitialValueError};
use schism_report::shell_quote;
use schism_report::terminal_style::{LINE_WIDTH, pluralize};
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
        // These describe the user's history, before the writes of the initial values are added to it.
        let operations = columns.len();
        let answered = columns
            .rows()
            .filter(|row| row.completion == CompletionType::Ok)
            .count();
        let missing_evidence = describe_missing_evidence(&columns);

        InitialValue::apply(initial, &mut columns)?;
        let started = Instant::now();
        let result = check_columns(&columns, options);
        let check_s = started.elapsed().as_secs_f64();
        let mut report = CheckReport {
            operations,
            answered,
            check_s,
            ..summarize(&result, missing_evidence)
        };

        if initial.is_empty()
            && let Some(value) = infer_initial_value(&columns, &result, options)
        {
            let value = value.to_string();
            let option = shell_quote(&value);
            report.notes.push(format!(
                "the history is linearizable with --initial {option}, which sets the initial value of every key"
            ));
            report.initial = Some(value);
        }

        // A history that passes only for lack of evidence has no linearization to show.
        let order = match missing_evidence {
            None => explain::merged_linearization(&columns, &result),
            Some(_) => None,
        };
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
        let columns = &self.columns;
        for witness in self.result.witnesses().take(max_keys_shown(self.detail)) {
            let shown_operations = explain::timeline_operation_ids(columns, witness, self.detail);
            self.report.figures.push(Figure {
                caption: format!("{}: {}", columns.format_key(witness.key.0), witness.explanation),
                body: explain::witness_timeline(columns, witness, LINE_WIDTH - 2, unicode, self.detail),
                is_abridged: shown_operations.len() < witness.operations.len(),
            });
        }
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
        let report = &mut self.report;
        match verify::verify_report(&self.columns, &self.result) {
            Ok(()) => {
                report.verified = Some(true);
                report.verification = Some("confirmed");
                if report.verdict != CheckVerdict::Unknown {
                    report.notes.push("every verdict was verified".to_owned());
                }
            }
            Err(VerifyError::Invalid(reason)) => {
                report.verified = Some(false);
                report.verification = Some("wrong");
                report.notes.push(format!("VERIFICATION FAILED: {reason}"));
            }
            Err(VerifyError::BudgetExhausted(reason)) => {
                report.verified = None;
                report.verification = Some("budget");
                report
                    .notes
                    .push(format!("not verified (this does not contradict the verdict): {reason}"));
            }
        }
    }

    /// Renders the first violation, or else the linearization, as SVG.
    pub(crate) fn svg(&self) -> Option<String> {
        match (&self.report.witness, &self.order) {
            (Some(witness), _) => Some(explain::witness_svg(&self.columns, witness, self.detail)),
            (None, order) => Some(explain::linearization_svg(&self.columns, order.as_ref()?, self.detail)),
        }
    }
}

/// Returns a report with the verdict, the counts of keys and the witness. `missing_evidence` prevents a pass.
fn summarize(result: &linearizability::LinearizabilityReport, missing_evidence: Option<&str>) -> CheckReport {
    let keys_violated = result.witnesses().count();
    let keys_unknown = result
        .keys
        .iter()
        .filter(|key| key.verdict == KeyVerdict::Unknown)
        .count();

    let unknown = |reason: &str| (CheckVerdict::Unknown, format!("unknown: {reason}"));
    let (verdict, headline) = match (result.is_linearizable(), missing_evidence) {
        (Some(true), None) => (CheckVerdict::Holds("linearizable"), "linearizable".to_owned()),
        (Some(true), Some(reason)) => unknown(reason),
        (Some(false), _) => {
            let keys = pluralize(keys_violated as u64, "key");
            (
                CheckVerdict::Violation,
                format!("NOT linearizable: violations on {keys}"),
            )
        }
        (None, _) => unknown(&format!(
            "the search budget ran out for {} (raise --check-steps or --check-memory)",
            pluralize(keys_unknown as u64, "key")
        )),
    };

    let mut report = CheckReport {
        verdict,
        headline,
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
    report
}

/// Returns the reason why it would mean nothing that the history is linearizable, if there is one.
fn describe_missing_evidence(columns: &ColumnarHistory) -> Option<&'static str> {
    if columns.is_empty() {
        Some("the history contains no client operations")
    } else if columns.rows().all(|row| row.completion != CompletionType::Ok) {
        Some("no operation succeeded, so there is nothing to check")
    } else if !is_observed(columns) {
        Some("no read was acknowledged, so a lost write would go unnoticed")
    } else {
        None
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

    let initial = guess_initial_value(columns, witness)?;
    // Suggest only values that can be passed to `--initial`, which excludes collections.
    InitialValue::parse(&initial.to_string()).ok()?;

    let mut initialized = columns.clone();
    InitialValue::apply(std::slice::from_ref(&initial), &mut initialized).ok()?;
    let budget = SearchBudget {
        steps: INITIAL_VALUE_SEARCH_STEPS,
        ..options.budget
    };
    let options = CheckOptions {
        record_linearizations: false,
        budget,
        ..options
    };
    let is_linearizable = check_columns(&initialized, options).is_linearizable()?;
    is_linearizable.then_some(initial)
}

/// Returns the initial value that is most likely to explain `witness`.
fn guess_initial_value(columns: &ColumnarHistory, witness: &Witness) -> Option<InitialValue> {
    let read = read_of_initial_value(columns, witness)?;
    let value = observed_value(&read)?;

    // Reading the value of a failed write is a real violation. An initial value must not be suggested to explain it.
    let is_failed_write = |row: OperationRow| {
        let wrote = matches!(row.call, RegisterCall::Put(new) | RegisterCall::Cas { new, .. } if new == value);
        wrote && row.completion == CompletionType::Fail && row.key == read.key && row.start < read.end
    };
    if columns.rows().any(is_failed_write) {
        return None;
    }

    let interned = columns.interned.values.get(&value).cloned();
    Some(InitialValue {
        key: None,
        value: interned.unwrap_or_else(|| InternedValue::Other(value.to_string())),
    })
}

/// Returns the operation that most likely observed the initial value of the witness's key: the read of a value that was
/// never written, or else the first to observe any value.
fn read_of_initial_value(columns: &ColumnarHistory, witness: &Witness) -> Option<OperationRow> {
    if let WitnessReason::NeverWritten { operation } = witness.reason
        && let Some(index) = columns.index_of(operation)
    {
        return Some(columns.row(index));
    }

    columns
        .rows()
        .filter(|row| row.key == witness.key.0 && observed_value(row).is_some())
        .min_by_key(|row| row.end)
}

/// Returns the value that a successful operation found in the register.
fn observed_value(row: &OperationRow) -> Option<u64> {
    if row.completion != CompletionType::Ok {
        return None;
    }

    match row.call {
        RegisterCall::Get(observed)
        | RegisterCall::Cas { expected: observed, .. }
        | RegisterCall::CasMismatch {
            found: Some(observed), ..
        } => observed,
        _ => None,
    }
}
