//! Necessity analysis: reruns the minimized run with each remaining fault removed.

use super::candidate_search::ShrinkSearch;
use super::{FaultNecessity, list_reductions};
use crate::RunSpec;
use crate::shrink::Failure;
use schism_faults::format;

/// The maximum number of message faults that the necessity table lists individually. If there are more, they are
/// combined into one row to keep the table readable.
const MAX_MESSAGE_FAULT_ROWS: usize = 24;

/// Returns one row for each fault, each message fault, and the jitter. A fault is needed if `check` does not fail
/// without it.
pub(super) fn necessity_table(search: &mut ShrinkSearch<'_>, check: Failure) -> Vec<FaultNecessity> {
    let (descriptions, candidates): (Vec<String>, Vec<RunSpec>) = single_removals(search.best()).into_iter().unzip();
    let trials = search.run_all(candidates);

    descriptions
        .into_iter()
        .zip(trials)
        .map(|(description, trial)| FaultNecessity {
            description,
            verdict_without: trial.verdict.clone(),
            needed: trial.failure(check).is_none(),
        })
        .collect()
}

/// Returns a description of each element that the table lists, with the run that lacks only that element.
fn single_removals(base: &RunSpec) -> Vec<(String, RunSpec)> {
    let mut removals = Vec::new();
    for (index, fault) in base.faults.iter().enumerate() {
        let without = list_reductions::without_faults(base, index, index + 1);
        removals.push((fault.to_string(), without));
    }

    let message_faults = base.message_faults.as_deref().unwrap_or_default();
    if message_faults.len() <= MAX_MESSAGE_FAULT_ROWS {
        let topology = base.settings.topology();
        for (index, message_fault) in message_faults.iter().enumerate() {
            let without = list_reductions::without_message_fault_range(base, index, index + 1);
            removals.push((format::format_message_fault(message_fault, &topology), without));
        }
    } else {
        let description = format!("all {} message faults", message_faults.len());
        removals.push((description, list_reductions::without_message_faults(base)));
    }

    let jitter_ms = base.settings.messages.jitter_ms;
    if jitter_ms > 0 {
        let description = format!("jitter of up to {jitter_ms} ms on every message");
        removals.push((description, list_reductions::without_jitter(base)));
    }
    removals
}
