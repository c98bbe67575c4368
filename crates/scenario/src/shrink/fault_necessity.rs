//! Necessity analysis: reruns the minimized run with each remaining fault removed.

use super::candidate_search::ShrinkSearch;
use super::{FaultNecessity, list_reductions};
use crate::shrink::Failure;
use schism_sim::fault::format;

/// The maximum number of message faults that the necessity table lists individually. If there are more, they are
/// combined into one row to keep the table readable.
const MAX_MESSAGE_FAULT_ROWS: usize = 24;

/// Returns one row for each fault, each message fault, and the jitter. A fault is needed if `check` does not fail
/// without it.
pub(super) fn necessity_table(search: &mut ShrinkSearch<'_>, check: Failure) -> Vec<FaultNecessity> {
    let base = search.best().clone();
    let mut rows = Vec::new();
    for (index, fault) in base.faults.iter().enumerate() {
        rows.push((
            fault.to_string(),
            list_reductions::without_faults(&base, index, index + 1),
        ));
    }
    let topology = base.settings.topology();
    match base.message_faults.as_deref().unwrap_or_default() {
        message_faults if message_faults.len() <= MAX_MESSAGE_FAULT_ROWS => {
            for (index, message_fault) in message_faults.iter().enumerate() {
                rows.push((
                    format::format_message_fault(message_fault, &topology),
                    list_reductions::without_message_fault_range(&base, index, index + 1),
                ));
            }
        }
        message_faults => rows.push((
            format!("all {} message faults", message_faults.len()),
            list_reductions::without_message_faults(&base),
        )),
    }
    if base.settings.messages.jitter_ms > 0 {
        let description = format!(
            "jitter of up to {} ms on every message",
            base.settings.messages.jitter_ms
        );
        rows.push((description, list_reductions::without_jitter(&base)));
    }

    let (descriptions, candidates): (Vec<String>, Vec<_>) = rows.into_iter().unzip();
    let trials = descriptions.into_iter().zip(search.run_all(candidates));
    trials
        .map(|(description, trial)| FaultNecessity {
            description,
            verdict_without: trial.verdict.clone(),
            needed: trial.failure(check).is_none(),
        })
        .collect()
}
