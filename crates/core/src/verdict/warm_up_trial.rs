//! Checks the operations of the warm-up, for a system whose requests a user has described. No fault has occurred yet and
//! no operations overlap, so a violation more often lies in the description than in the system.

use super::inconclusive::{InconclusiveReason, UnmetRequirement};
use crate::check::{Certificate, CheckName, SearchBudget, Violation, linearizability};
use crate::history::{History, Operation, OperationStatus};
use crate::kv::RequestId;

/// The number of exchanges that an explanation shows.
const MAX_EXCHANGES: usize = 8;
const SYMPTOM: &str = "wrong result before any fault";

/// Returns a violation if the operations for which there are `exchanges` are not linearizable.
pub(super) fn check(history: &History, exchanges: &[(RequestId, String)], budget: SearchBudget) -> Option<Violation> {
    let position = |operation: &Operation| exchanges.iter().position(|(id, _)| *id == operation.request_id);
    // The scenario's clock has not started, but the warm-up makes one request at a time.
    let in_sequence = |operation: &Operation| {
        let start_ns = 2 * position(operation)? as u64;
        let end_ns = if operation.status == OperationStatus::Info { u64::MAX } else { start_ns + 1 };
        Some(Operation { start_ns, end_ns, ..*operation })
    };
    let mut trial = History { operations: history.operations.iter().filter_map(in_sequence).collect() };
    trial.sort();
    let operations = linearizability::check(&trial, budget).witnesses().next()?.operations.clone();
    let cited = Vec::from_iter(trial.operations.iter().filter(|operation| operations.contains(&operation.id)));
    let describe = |operation: &&Operation| match operation.outcome() {
        Some(outcome) => format!("`{}` ({outcome})", operation.op),
        None => format!("`{}` (no result)", operation.op),
    };
    let shown = Vec::from_iter(exchanges.iter().filter(|(id, _)| cited.iter().any(|cited| cited.request_id == *id)));
    let explanation = format!(
        "these operations ran one after another, and their results contradict each other: {}{}",
        Vec::from_iter(cited.iter().map(describe)).join(", "),
        explain(shown[shown.len().saturating_sub(MAX_EXCHANGES)..].iter().copied())
    );
    let (symptom, at_ns) = (SYMPTOM.to_owned(), Some(0));
    let certificate = Certificate { explanation, symptom, operations, at_ns, ..Certificate::default() };
    Some(Violation { check: CheckName::Linearizability, certificate })
}

/// Returns a reason for each check that is left out if one of the `violations` is that of [`check`].
pub(super) fn skipped_checks(violations: &[Violation]) -> Vec<InconclusiveReason> {
    let has_failed = violations.iter().any(|violation| violation.certificate.symptom == SYMPTOM);
    let reason = |check: CheckName| {
        let message = format!("{} was not checked, because the warm-up already had a wrong result", check.name());
        InconclusiveReason::new(UnmetRequirement::Evidence(check), message)
    };
    [CheckName::LostWrite, CheckName::SplitBrain].into_iter().filter(|_| has_failed).map(reason).collect()
}

/// Returns the lines that follow a violation in the warm-up. They are empty if there are no `exchanges`.
pub(super) fn explain<'a>(exchanges: impl IntoIterator<Item = &'a (RequestId, String)>) -> String {
    let lines: String = exchanges.into_iter().map(|(_, exchange)| format!("\n{exchange}")).collect();
    if lines.is_empty() {
        return lines;
    }
    format!(
        ". No fault had occurred, so the description of the system may be at fault. Check its commands, and what \
         [protocol] makes of these responses:{lines}"
    )
}
