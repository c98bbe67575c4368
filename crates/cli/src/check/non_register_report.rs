//! Checks a history against a model other than a register, and builds the report.

use super::check_report::{CheckReport, CheckVerdict, Figure, ModelFields, ModelViolation, max_keys_shown};
use schism::check::linearizability::explain::{TimelineDetail, format_time_ns};
use schism::check::models::{ConsistencyModel, NamedModel};
use schism::check::{ModelVerdict, SearchBudget, ViolationEvidence};
use schism::history::columnar::{CompletionType, NEVER_NS};
use schism::history::formats::{Edn, FormatError, RawHistory, RawOperation};
use schism_viewer::TerminalStyle;
use schism_viewer::text_table::{Column, format_rows};
use std::time::Instant;

/// The maximum number of characters of a value to print.
const MAX_VALUE_WIDTH: usize = 36;

/// Checks `history` against `model` and `consistency`. `is_inferred` indicates that the options leave the model open.
/// In that case, a violation that another model would accept is returned as an error, because the inferred model may be
/// the wrong one.
pub(crate) fn check(
    model: &NamedModel,
    consistency: ConsistencyModel,
    is_inferred: bool,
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
    let (mut violations_found, mut unknown) = (Vec::new(), None);
    for finding in findings {
        match finding.verdict {
            ModelVerdict::Valid => {}
            ModelVerdict::Invalid(evidence) => {
                if report.keys_violated < max_keys_shown(detail) {
                    report.figures.extend(
                        evidence
                            .iter()
                            .map(|item| violation_figure(history, finding.key.as_deref(), item, detail)),
                    );
                }
                report.keys_violated += 1;
                violations_found.extend(evidence.into_iter().map(|item| (finding.key.clone(), item)));
            }
            ModelVerdict::Inconclusive(unknown_reason) => {
                report.keys_unknown += 1;
                unknown.get_or_insert(unknown_reason);
            }
        }
    }
    let (NamedModel { name, description, .. }, consistency) = (model, consistency.adjective());
    let line = |index: &usize| history.operations[*index].line;
    if let Some((
        _,
        first @ ViolationEvidence {
            explained_by: Some(other),
            ..
        },
    )) = violations_found.first()
        && is_inferred
        && violations_found
            .iter()
            .all(|(_, evidence)| evidence.explained_by.is_some())
    {
        let reason = format!(
            "this history is invalid as {description} ({}), but valid as {other}; pass --model {name} to check it as \
             {description}",
            first.message
        );
        return Err(history.locate_error(FormatError {
            line: first.operations.first().map_or(1, line),
            reason,
        }));
    }
    let unknown_reason = unknown
        .as_deref()
        .or((report.keys == 0).then_some("the history contains no client operations"));
    (report.verdict, report.headline) = match unknown_reason {
        _ if report.keys_violated > 0 => (
            CheckVerdict::Violation,
            format!("NOT {consistency} (checked as {description})"),
        ),
        Some(unknown_reason) => (
            CheckVerdict::Unknown,
            format!("unknown (checked as {description}): {unknown_reason}"),
        ),
        None => (
            CheckVerdict::Holds(consistency),
            format!("{consistency} (checked as {description})"),
        ),
    };
    let violations = violations_found.into_iter().map(
        |(
            key,
            ViolationEvidence {
                message, operations, ..
            },
        )| {
            ModelViolation {
                key,
                sentence: message,
                lines: operations.iter().map(line).collect(),
            }
        },
    );
    report.model_fields = Some(ModelFields {
        model: name,
        violations: violations.collect(),
        unknown,
    });
    Ok(report)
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
    let RawOperation {
        line,
        process,
        f,
        argument,
        result,
        completion,
        start_ns,
        end_ns,
        ..
    } = operation;
    let client = history
        .processes
        .get(process)
        .map_or(process.to_string(), ToString::to_string);
    let response = if *completion == CompletionType::Ok && result != argument {
        result
    } else {
        &Edn::Nil
    };
    let mut call = f.to_string();
    for (separator, value) in [(" ", argument), (" -> ", response)] {
        if *value != Edn::Nil {
            call += &format!("{separator}{}", truncated(&value.to_edn_string()));
        }
    }
    let times = match (completion, *end_ns) {
        (CompletionType::Fail, _) => format!("{}, failed", format_time_ns(*start_ns)),
        (_, NEVER_NS) => format!("{}, unknown", format_time_ns(*start_ns)),
        (_, end_ns) => format!("{} to {}", format_time_ns(*start_ns), format_time_ns(end_ns)),
    };
    [
        format!("{} {line}", history.location_unit()),
        format!("client {client}"),
        call,
        times,
    ]
}

fn truncated(value: &str) -> String {
    match value.char_indices().nth(MAX_VALUE_WIDTH) {
        Some((end, _)) => format!("{}...", &value[..end]),
        None => value.to_owned(),
    }
}
