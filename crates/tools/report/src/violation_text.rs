//! Descriptions of violations and differences between systems, shared by the text and HTML reports.

use crate::compare::{CompletionStatus, ObservedResult, OperationDifference};
use crate::terminal_style::pluralize;
use schism_checks::{Verdict, format_seconds};
use schism_run::{PropertyStatus, PropertyTable, RunOutcome};
use schism_trace::kv;

/// The number of certificates per check that reports show by default.
pub const MAX_CERTIFICATES_SHOWN: usize = 3;

/// Formats the certificates of up to `max_checks` checks, with up to `max_per_check` certificates for each check. The
/// output states how many were omitted.
pub fn format_certificates(outcome: &RunOutcome, max_per_check: usize, max_checks: usize) -> Vec<String> {
    let mut texts = Vec::new();
    for violations in outcome.violations_by_check().take(max_checks) {
        let check = violations[0].check.name();
        for violation in violations.iter().take(max_per_check) {
            texts.push(format!("{check}: {}", violation.certificate));
        }
        if violations.len() > max_per_check && max_per_check > 1 {
            texts.push(format!("{check}: and {} more", violations.len() - max_per_check));
        }
    }
    texts
}

/// The properties that have the same status for the same evidence or reason.
struct PropertyRow<'a> {
    /// The position of the status, with the worst first.
    rank: u8,
    status: &'a str,
    detail: String,
    checks: Vec<&'static str>,
}

/// Returns the rows of a table of properties, worst first. Each has a status, such as `not checked`, and the properties
/// that have it for the same evidence or reason. The reports list certificates and unmet requirements separately.
pub fn format_properties(table: &PropertyTable) -> Vec<(String, String)> {
    let mut rows: Vec<PropertyRow> = Vec::new();
    for (check, status) in &table.0 {
        // A lack of evidence qualifies a pass, and would only distract from a violation.
        if matches!(status, PropertyStatus::NoEvidence { .. }) && table.verdict() == Verdict::Violation {
            continue;
        }

        let rank = rank_worst_first(status);
        let detail = format_detail(status);
        match rows.iter_mut().find(|row| row.rank == rank && row.detail == detail) {
            Some(row) => row.checks.push(check.name()),
            None => rows.push(PropertyRow {
                rank,
                status: status.name(),
                detail,
                checks: vec![check.name()],
            }),
        }
    }

    rows.sort_by_key(|row| row.rank);
    rows.into_iter()
        .map(|row| (row.status.replace('_', " "), row.checks.join(", ") + &row.detail))
        .collect()
}

fn rank_worst_first(status: &PropertyStatus) -> u8 {
    match status {
        PropertyStatus::Violated { .. } => 0,
        PropertyStatus::NotChecked { .. } => 1,
        PropertyStatus::Held { .. } => 2,
        PropertyStatus::NoEvidence { .. } => 3,
        PropertyStatus::NotObservable { .. } => 4,
        PropertyStatus::NotApplicable { .. } => 5,
    }
}

/// Formats the evidence or reason that follows the names of the properties in a row.
fn format_detail(status: &PropertyStatus) -> String {
    match status {
        PropertyStatus::Violated { .. } | PropertyStatus::NotChecked { .. } => String::new(),
        PropertyStatus::Held { count, unit } => format!(": {}", pluralize(*count, unit)),
        PropertyStatus::NoEvidence { reason }
        | PropertyStatus::NotObservable { reason }
        | PropertyStatus::NotApplicable { reason } => format!(": {reason}"),
    }
}

/// Describes how systems handled an operation differently, for example `#267 of client 3, put k0=12 at 9.480 s: raft
/// failed, dual-primary done at n4`.
///
/// The operation is shown only once if it is the same for all systems.
pub fn describe_system_difference(difference: &OperationDifference) -> String {
    let ops: Vec<String> = difference.results.iter().map(describe_request).collect();
    let same = ops.iter().all(|op| *op == ops[0]);

    let mut results = Vec::new();
    for (observed, op) in difference.results.iter().zip(&ops) {
        let request = if same { String::new() } else { format!(" {op}") };
        results.push(format!("{}{request} {}", observed.system, describe_result(observed)));
    }

    let OperationDifference { operation, client, .. } = difference;
    let request = if same { format!(", {}", ops[0]) } else { String::new() };
    let at = format_seconds(difference.planned);
    format!(
        "#{operation} of client {client}{request} at {at}: {}",
        results.join(", ")
    )
}

fn describe_request(observed: &ObservedResult) -> String {
    observed.request.clone().unwrap_or_else(|| observed.op.to_string())
}

fn describe_result(observed: &ObservedResult) -> String {
    let by = observed.by.as_ref().map_or(String::new(), |by| format!(" at {by}"));
    match (observed.status, observed.outcome) {
        (CompletionStatus::Ok, Some(outcome @ kv::Response::Value(_))) => format!("read {outcome}{by}"),
        (CompletionStatus::Ok, Some(outcome)) => format!("{outcome}{by}"),
        (CompletionStatus::Ok, None) => format!("ok{by}"),
        (CompletionStatus::Fail, _) => "failed".into(),
        (CompletionStatus::Info, _) => "unknown".into(),
    }
}
