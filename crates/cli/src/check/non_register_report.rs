//! Checks a history against a model other than a register, and builds the report.

use super::check_report::{CheckReport, CheckVerdict, Figure, ModelFields, ModelViolation, max_keys_shown};
use schism_checks::history::columnar::CompletionType;
use schism_checks::linearizability::explain::{TimelineDetail, format_time};
use schism_checks::{ModelVerdict, SearchBudget, ViolationEvidence};
use schism_models::history::formats::{Edn, FormatError, RawHistory, RawOperation};
use schism_models::models::{ConsistencyModel, NamedModel};
use schism_report::TerminalStyle;
use schism_report::text_table::{Column, format_rows};
use schism_trace::time::ScenarioTime;
use std::time::Instant;

/// The maximum number of characters of a value to print.
const MAX_VALUE_WIDTH: usize = 36;

/// The way in which the model of a history was chosen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ModelChoice {
    /// The options determine the model.
    Explicit,
    /// The model was inferred from the operations, and may be the wrong one.
    Inferred,
}

/// A violation, with the key that it concerns if the history has keys.
struct KeyViolation {
    key: Option<String>,
    evidence: ViolationEvidence,
}

impl KeyViolation {
    fn to_report(&self, history: &RawHistory) -> ModelViolation {
        let line = |index: &usize| history.operations[*index].line;
        ModelViolation {
            key: self.key.clone(),
            sentence: self.evidence.message.clone(),
            lines: self.evidence.operations.iter().map(line).collect(),
        }
    }
}

/// The verdicts of the keys that are not valid.
#[derive(Default)]
struct KeyProblems {
    /// The violations, grouped by key.
    violations_by_key: Vec<Vec<KeyViolation>>,
    /// The reason of each key whose check was inconclusive.
    unknown_reasons: Vec<String>,
}

impl KeyProblems {
    fn add(&mut self, key: Option<String>, verdict: ModelVerdict) {
        match verdict {
            ModelVerdict::Valid => {}
            ModelVerdict::Invalid(all_evidence) => {
                let with_key = |evidence| KeyViolation {
                    key: key.clone(),
                    evidence,
                };
                self.violations_by_key
                    .push(all_evidence.into_iter().map(with_key).collect());
            }
            ModelVerdict::Inconclusive(reason) => self.unknown_reasons.push(reason),
        }
    }

    /// Returns a figure for each violation of as many keys as `detail` shows.
    fn figures(&self, history: &RawHistory, detail: TimelineDetail) -> Vec<Figure> {
        self.violations_by_key
            .iter()
            .take(max_keys_shown(detail))
            .flatten()
            .map(|found| violation_figure(history, found.key.as_deref(), &found.evidence, detail))
            .collect()
    }
}

/// Checks `history` against `model` and `consistency`. If the model was inferred, a violation that another model would
/// accept is returned as an error.
pub(crate) fn check(
    model: &NamedModel,
    consistency: ConsistencyModel,
    choice: ModelChoice,
    history: &RawHistory,
    budget: SearchBudget,
    detail: TimelineDetail,
) -> Result<CheckReport, FormatError> {
    let started = Instant::now();
    let findings = model.check(history, consistency, budget)?;
    let mut report = CheckReport {
        check_s: started.elapsed().as_secs_f64(),
        operations: history.operations.len(),
        answered: history
            .operations
            .iter()
            .filter(|operation| operation.completion == CompletionType::Ok)
            .count(),
        keys: findings.len(),
        ..CheckReport::default()
    };

    let mut problems = KeyProblems::default();
    for finding in findings {
        problems.add(finding.key, finding.verdict);
    }
    report.keys_violated = problems.violations_by_key.len();
    report.keys_unknown = problems.unknown_reasons.len();
    report.figures = problems.figures(history, detail);

    let violations: Vec<KeyViolation> = problems.violations_by_key.into_iter().flatten().collect();
    if choice == ModelChoice::Inferred {
        reject_ambiguous_model(model, history, &violations)?;
    }

    let first_unknown_reason = problems.unknown_reasons.into_iter().next();
    set_verdict(&mut report, model, consistency, first_unknown_reason.as_deref());
    report.model_fields = Some(ModelFields {
        model: model.name,
        violations: violations.iter().map(|found| found.to_report(history)).collect(),
        unknown: first_unknown_reason,
    });
    Ok(report)
}

/// Returns an error if there are violations, and each of them would be valid under another model.
fn reject_ambiguous_model(
    model: &NamedModel,
    history: &RawHistory,
    violations: &[KeyViolation],
) -> Result<(), FormatError> {
    let are_all_explained = violations.iter().all(|found| found.evidence.explained_by.is_some());
    if !are_all_explained {
        return Ok(());
    }

    // The error describes only the first violation.
    let Some(KeyViolation { evidence: first, .. }) = violations.first() else {
        return Ok(());
    };
    let Some(other) = &first.explained_by else {
        return Ok(());
    };

    let NamedModel { name, description, .. } = model;
    let reason = format!(
        "this history is invalid as {description} ({}), but valid as {other}; pass --model {name} to check it as \
         {description}",
        first.message
    );
    let line = first
        .operations
        .first()
        .map_or(1, |index| history.operations[*index].line);
    Err(history.locate_error(FormatError { line, reason }))
}

/// Sets the verdict and the headline from the counts of keys. `unknown` is the reason why a key could not be decided.
fn set_verdict(report: &mut CheckReport, model: &NamedModel, consistency: ConsistencyModel, unknown: Option<&str>) {
    let description = model.description;
    let consistency = consistency.adjective();

    if report.keys_violated > 0 {
        report.verdict = CheckVerdict::Violation;
        report.headline = format!("NOT {consistency} (checked as {description})");
    } else if unknown.is_some() || report.keys == 0 {
        let reason = unknown.unwrap_or("the history contains no client operations");
        report.verdict = CheckVerdict::Unknown;
        report.headline = format!("unknown (checked as {description}): {reason}");
    } else {
        report.verdict = CheckVerdict::Holds(consistency);
        report.headline = format!("{consistency} (checked as {description})");
    }
}

/// Returns the description of a violation with a table of the operations involved.
fn violation_figure(
    history: &RawHistory,
    key: Option<&str>,
    evidence: &ViolationEvidence,
    detail: TimelineDetail,
) -> Figure {
    let limit = if detail == TimelineDetail::All {
        usize::MAX
    } else {
        TimelineDetail::MAX_OPERATIONS
    };
    let mut shown: Vec<usize> = evidence.operations.iter().copied().take(limit).collect();
    shown.sort_unstable();

    let rows = shown
        .iter()
        .map(|index| operation_row(history, &history.operations[*index]));
    let lines = format_rows(&[Column::Left], rows, TerminalStyle::PLAIN)
        .into_iter()
        .map(|line| line + "\n");

    let key = key.map_or(String::new(), |key| format!("{key}: "));
    Figure {
        caption: format!("{key}{}.", evidence.message),
        body: lines.collect(),
        is_abridged: evidence.operations.len() > limit,
    }
}

/// Returns the table cells for an operation: the line number, the client, the request and its response, and the start
/// and end times.
fn operation_row(history: &RawHistory, operation: &RawOperation) -> [String; 4] {
    let location = format!("{} {}", history.location_unit(), operation.line);
    let client = match history.processes.get(&operation.process) {
        Some(name) => format!("client {name}"),
        None => format!("client {}", operation.process),
    };

    let RawOperation { argument, result, .. } = operation;
    let mut call = operation.f.to_string();
    if *argument != Edn::Nil {
        call += &format!(" {}", truncated(&argument.to_edn_string()));
    }
    // A result that only repeats the argument is not shown.
    let has_response = operation.completion == CompletionType::Ok && result != argument && *result != Edn::Nil;
    if has_response {
        call += &format!(" -> {}", truncated(&result.to_edn_string()));
    }

    let start = format_time(operation.start);
    let times = match (operation.completion, operation.end) {
        (CompletionType::Fail, _) => format!("{start}, failed"),
        (_, ScenarioTime::NEVER) => format!("{start}, unknown"),
        (_, end) => format!("{start} to {}", format_time(end)),
    };

    [location, client, call, times]
}

fn truncated(value: &str) -> String {
    match value.char_indices().nth(MAX_VALUE_WIDTH) {
        Some((end, _)) => format!("{}...", &value[..end]),
        None => value.to_owned(),
    }
}
