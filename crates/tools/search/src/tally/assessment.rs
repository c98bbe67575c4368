//! What one completed run shows.

use super::InconclusiveCause;
use schism_run::{InconclusiveReason, RunOutcome};

/// What a completed run contributes to a tally.
#[derive(Debug, Clone)]
pub enum Assessment<'a> {
    /// The checks of the run decide, subject to the known failures and limitations of the tally's rule.
    Checked(&'a RunOutcome),
    /// The run is as the search expects.
    Passed,
    /// The run is not as the search expects, for this reason.
    Failed(String),
    /// The run has not failed, but has tested too little, for this reason.
    Inconclusive(InconclusiveCause, String),
}

impl Assessment<'_> {
    /// Assesses a run by an expectation other than that all checks pass. Such a run may still be inconclusive.
    pub fn from_expectation(outcome: &RunOutcome, is_met: bool) -> Assessment<'static> {
        if !is_met {
            return Assessment::Failed("the expectation is not met".into());
        }

        match summarize_reasons(&outcome.inconclusive_reasons()) {
            Some((cause, reason)) => Assessment::Inconclusive(cause, reason),
            None => Assessment::Passed,
        }
    }

    /// Returns `true` if a check or the expectation has failed, even if the tally will tolerate that.
    pub(crate) fn is_failure(&self) -> bool {
        match self {
            Assessment::Checked(outcome) => !outcome.violations.is_empty(),
            Assessment::Failed(_) => true,
            Assessment::Passed | Assessment::Inconclusive(..) => false,
        }
    }
}

/// Returns the cause and the text of `reasons`, unless there are none.
pub(super) fn summarize_reasons(reasons: &[InconclusiveReason]) -> Option<(InconclusiveCause, String)> {
    let causes = reasons.iter().map(|reason| InconclusiveCause::of(reason.requirement));
    let messages: Vec<&str> = reasons.iter().map(|reason| reason.message.as_str()).collect();
    Some((causes.max()?, messages.join("; ")))
}
