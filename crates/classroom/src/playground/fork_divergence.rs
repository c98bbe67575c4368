//! Finds the point at which a forked run diverges from the original.

use schism::run::CompletedRun;
use schism::trace::time::ScenarioTime;
use schism_viewer::event_format;
use serde::Serialize;

/// The point at which one system's forked run diverges from the original.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Divergence {
    /// The name of the system.
    pub system: String,
    /// The length of the common prefix of both traces, in events.
    pub shared_events: usize,
    /// The time of the first differing event, or `None` if the traces are identical.
    #[serde(rename = "at_ns")]
    pub at: Option<ScenarioTime>,
}

/// Returns the divergence of each pair of runs.
pub(crate) fn find_divergences(base: &[CompletedRun], fork: &[CompletedRun]) -> Vec<Divergence> {
    base.iter()
        .zip(fork)
        .map(|(base, fork)| find_divergence(base, fork))
        .collect()
}

fn find_divergence(base: &CompletedRun, fork: &CompletedRun) -> Divergence {
    let system = fork.outcome.system.clone();
    match event_format::first_difference(&base.trace, &fork.trace) {
        Some(index) => {
            // The runs diverge at the earlier of the two differing events. One trace may already have ended.
            let times = [base, fork]
                .into_iter()
                .filter_map(|run| run.trace.events.get(index))
                .map(|event| event.time);
            Divergence {
                system,
                shared_events: index,
                at: times.min(),
            }
        }
        None => Divergence {
            system,
            shared_events: fork.trace.events.len(),
            at: None,
        },
    }
}
