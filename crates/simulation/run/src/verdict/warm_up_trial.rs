//! Checks the operations of the warm-up, for a system whose requests a user has described. No fault has occurred yet and
//! no operations overlap, so a violation more often lies in the description than in the system.

use super::inconclusive::{InconclusiveReason, UnmetRequirement};
use schism_checks::history::{History, Operation, OperationStatus};
use schism_checks::linearizability::verify::CertificateError;
use schism_checks::workload::{HistoryInput, Workload};
use schism_checks::{Certificate, CheckName, Finding, Violation};
use schism_trace::kv::RequestId;
use schism_trace::time::ScenarioTime;
use std::fmt;
use std::time::Duration;

/// The number of exchanges that an explanation shows.
const MAX_EXCHANGES: usize = 8;

/// Returns a violation if the operations for which there are `exchanges` do not conform to the model.
pub(super) fn check(
    workload: &dyn Workload,
    input: &HistoryInput<'_>,
    exchanges: &[(RequestId, String)],
) -> Result<Option<Violation>, CertificateError> {
    if exchanges.is_empty() {
        return Ok(None);
    }

    let trial = sequential_history(input.history, exchanges);
    let report = workload.check(&HistoryInput {
        history: &trial,
        ..*input
    })?;
    let property = workload.property();
    let Some(violation) = report
        .violations
        .into_iter()
        .find(|violation| violation.check == property)
    else {
        return Ok(None);
    };
    let witness_ids = violation.certificate.operations;

    // Show only the operations of the witness, and their requests and responses.
    let mut cited = trial.operations;
    cited.retain(|operation| witness_ids.contains(&operation.id));
    let is_cited = |id: &RequestId| cited.iter().any(|operation| operation.request_id == *id);
    let cited_exchanges = Exchanges::new(exchanges.iter().filter(|(id, _)| is_cited(id)));

    let finding = WrongWarmUpResult {
        operations: cited,
        exchanges: cited_exchanges,
    };
    let certificate = Certificate {
        finding: finding.into(),
        operations: witness_ids,
        at: Some(ScenarioTime::ZERO),
        ..Certificate::default()
    };
    Ok(Some(Violation {
        check: property,
        certificate,
    }))
}

/// Returns the operations for which there are `exchanges`, with times that put them in that order. The scenario's clock
/// has not started in the warm-up, but it makes one request at a time.
fn sequential_history(history: &History, exchanges: &[(RequestId, String)]) -> History {
    let mut trial = History::default();
    for operation in &history.operations {
        let Some(position) = exchanges.iter().position(|(id, _)| *id == operation.request_id) else {
            continue;
        };

        // Each operation lasts 1 ns, with a gap of 1 ns to the next. One with an unknown outcome never ends.
        let start = ScenarioTime::from_nanos(2 * position as u64);
        let end = if operation.status == OperationStatus::Info {
            ScenarioTime::NEVER
        } else {
            start + Duration::from_nanos(1)
        };
        trial.operations.push(Operation {
            start,
            end,
            ..operation.clone()
        });
    }

    trial.sort();
    trial
}

/// Returns a reason for each check that is left out if one of the `violations` is that of [`check`].
pub(super) fn skipped_checks(violations: &[Violation]) -> Vec<InconclusiveReason> {
    let has_failed = violations
        .iter()
        .any(|violation| violation.certificate.finding.is::<WrongWarmUpResult>());
    if !has_failed {
        return Vec::new();
    }

    let reason = |check: CheckName| {
        let message = format!(
            "{} was not checked, because the warm-up already had a wrong result",
            check.name()
        );
        InconclusiveReason::new(UnmetRequirement::Evidence(check), message)
    };
    vec![reason(CheckName::LostWrite), reason(CheckName::SplitBrain)]
}

/// Operations of the warm-up that do not conform to the model.
#[derive(Debug, thiserror::Error)]
#[error(
    "these operations ran one after another, and their results contradict each other: {}{exchanges}",
    format_results(.operations)
)]
struct WrongWarmUpResult {
    operations: Vec<Operation>,
    exchanges: Exchanges,
}

impl Finding for WrongWarmUpResult {
    fn symptom(&self) -> String {
        "wrong result before any fault".to_owned()
    }
}

fn format_results(operations: &[Operation]) -> String {
    let results = operations.iter().map(|operation| match operation.describe_response() {
        Some(response) => format!("`{}` ({response:.200})", operation.describe_request()),
        None => format!("`{}` (no result)", operation.describe_request()),
    });
    results.collect::<Vec<_>>().join(", ")
}

/// The requests and responses that follow the explanation of a violation in the warm-up, if there are any.
#[derive(Debug)]
pub(super) struct Exchanges(Vec<String>);

impl Exchanges {
    pub(super) fn new<'a>(exchanges: impl IntoIterator<Item = &'a (RequestId, String)>) -> Exchanges {
        Exchanges(exchanges.into_iter().map(|(_, exchange)| exchange.clone()).collect())
    }
}

impl fmt::Display for Exchanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }

        let lines = self.0[self.0.len().saturating_sub(MAX_EXCHANGES)..].join("\n");
        write!(
            f,
            ". No fault had occurred, so the description of the system may be at fault. Check its commands, and what \
             [protocol] makes of these responses:\n{lines}"
        )
    }
}
