//! Finds retried writes that explain a violation if they took effect twice.

use schism_checks::history::{History, Operation, OperationStatus};
use schism_checks::{SearchBudget, linearizability};
use schism_run::{RunError, RunTarget};

/// Returns the ID of a write that makes `history` linearizable if it took effect twice, possibly along with other
/// writes. Returns `None` if duplicates do not explain the violation.
///
/// `candidates` are the writes that were retried after an attempt with an unknown outcome.
pub(crate) fn find_duplicate_write(
    history: &History,
    candidates: &[Operation],
    target: &RunTarget,
    budget: SearchBudget,
) -> Result<Option<u32>, RunError> {
    let explains = |duplicates: &[Operation]| is_linearizable_with(history, duplicates, target, budget);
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

/// Returns whether `history` is linearizable if each of the `duplicates` may have taken effect a second time.
fn is_linearizable_with(
    history: &History,
    duplicates: &[Operation],
    target: &RunTarget,
    budget: SearchBudget,
) -> Result<bool, RunError> {
    let mut history = history.clone();
    for (index, write) in (0..).zip(duplicates) {
        // The checker of a user's model looks up requests by ID. The key-value checker needs unique IDs.
        let id = if target.checker.is_some() {
            write.id
        } else {
            u32::MAX - index
        };
        history.operations.push(Operation {
            id,
            status: OperationStatus::Info,
            ..*write
        });
    }
    history.operations.sort_by_key(|operation| operation.start);

    let linearizable = match &target.checker {
        Some(checker) => {
            let result = checker.check(&history, budget).map_err(RunError::invalid_witness)?;
            result.linearizable
        }
        None => linearizability::check(&history, budget).is_linearizable(),
    };
    Ok(linearizable == Some(true))
}
