//! Finds retried writes that explain a violation if they took effect twice.

use schism_checks::history::{Operation, OperationStatus};
use schism_checks::workload::{HistoryInput, Workload};
use schism_run::RunError;

/// Returns the ID of a write that makes the history linearizable if it took effect twice, possibly along with other
/// writes. Returns `None` if duplicates do not explain the violation.
///
/// `candidates` are the writes that were retried after an attempt with an unknown outcome.
pub(crate) fn find_duplicate_write(
    workload: &dyn Workload,
    input: &HistoryInput<'_>,
    candidates: &[Operation],
) -> Result<Option<u32>, RunError> {
    let explains = |duplicates: &[Operation]| is_linearizable_with(workload, input, duplicates);
    if candidates.is_empty() || !explains(candidates)? {
        return Ok(None);
    }

    // Find the shortest prefix of the candidates that explains the history, by binary search on its length. The last
    // write of that prefix is necessary.
    let mut too_short = 0;
    let mut sufficient = candidates.len();
    while too_short + 1 < sufficient {
        let length = usize::midpoint(too_short, sufficient);
        if explains(&candidates[..length])? {
            sufficient = length;
        } else {
            too_short = length;
        }
    }
    Ok(Some(candidates[sufficient - 1].id))
}

/// Returns whether the history is linearizable if each of the `duplicates` may have taken effect a second time.
fn is_linearizable_with(
    workload: &dyn Workload,
    input: &HistoryInput<'_>,
    duplicates: &[Operation],
) -> Result<bool, RunError> {
    let mut history = input.history.clone();
    for (index, write) in (0..).zip(duplicates) {
        let mut duplicate = write.clone();
        duplicate.id = u32::MAX - index;
        duplicate.complete(write.end, OperationStatus::Info, None);
        history.operations.push(duplicate);
    }
    history.operations.sort_by_key(|operation| operation.start);

    let report = workload.check(&HistoryInput {
        history: &history,
        ..*input
    });
    Ok(report.map_err(RunError::invalid_witness)?.is_valid == Some(true))
}
