//! Runs a program under the seeds of a trial.

use schism::check::CheckName;
use schism::run::{CompletedRun, RunError, RunOptions, System, UnmetRequirement, Verdict, run_while};
use schism::scenario::Scenario;
use schism::sim::SimulationError;
use serde::{Deserialize, Serialize};

/// The reason why a run did not pass. The two timeouts depend on the machine. Every other reason depends only on the
/// program and the seed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FailureReason {
    /// A check failed.
    Check(CheckName),
    /// No check failed, but the run was inconclusive: either too few operations were acknowledged, or all
    /// acknowledgements came from the same leader.
    Inconclusive,
    /// A node responded differently when its events were replayed.
    Nondeterministic,
    /// A process did not respond to an event within the timeout.
    NoResponse,
    /// The run exceeded its time limit.
    TooSlow,
}

impl FailureReason {
    /// The names of the reasons that are not checks.
    pub(crate) const NON_CHECK_NAMES: &'static [&'static str] =
        &["inconclusive", "nondeterministic", "no_response", "too_slow"];

    /// Returns the name used in files: the name of a check or one of [`Self::NON_CHECK_NAMES`].
    pub(crate) fn name(&self) -> &'static str {
        match self {
            FailureReason::Check(check) => check.name(),
            FailureReason::Inconclusive => "inconclusive",
            FailureReason::Nondeterministic => "nondeterministic",
            FailureReason::NoResponse => "no_response",
            FailureReason::TooSlow => "too_slow",
        }
    }

    /// Returns `true` if the failure is a timeout. Further seeds would probably time out too, so they are skipped.
    pub(crate) fn is_timeout(&self) -> bool {
        matches!(self, FailureReason::NoResponse | FailureReason::TooSlow)
    }
}

/// A run that did not pass.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FailedRun {
    /// The seed of the run.
    pub seed: u64,
    /// The reason for the failure.
    pub reason: FailureReason,
    /// A description of the failure, with nodes, operations and times.
    pub message: String,
}

/// The result of one seed set of a trial. Seeds run in order until the first failure.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct SeedSetResult {
    /// The number of seeds that were run.
    pub run: usize,
    /// The last run, if it did not pass.
    pub failed: Option<FailedRun>,
}

/// Runs a program under one seed and returns the failure, if any. `should_continue` is polled to enforce the time
/// limit.
///
/// # Errors
/// Returns an error if the scenario cannot be run.
pub(crate) fn run_seed(
    scenario: &Scenario,
    system: System,
    seed: u64,
    should_continue: &dyn Fn() -> bool,
) -> Result<Option<FailedRun>, RunError> {
    let failed = |reason, message| Some(FailedRun { seed, reason, message });
    match run_while(scenario, system, seed, &RunOptions::default(), should_continue) {
        Ok(run) => Ok(classify_failure(&run).and_then(|(reason, message)| failed(reason, message))),
        Err(RunError::ExternalFailure(message)) => Ok(failed(FailureReason::NoResponse, message)),
        Err(RunError::Simulation(SimulationError::Stopped)) => {
            Ok(failed(FailureReason::TooSlow, "the run exceeded its time limit".to_owned()))
        }
        Err(error) => Err(error),
    }
}

/// Returns the failure reason and message if the run did not pass. The message describes the first failed check, or
/// explains why the run is inconclusive.
fn classify_failure(run: &CompletedRun) -> Option<(FailureReason, String)> {
    match run.outcome.verdict {
        Verdict::Pass => None,
        Verdict::Violation => {
            // Prefer a panic, because it causes other checks to fail too.
            let panic = run.outcome.violations.iter().find(|violation| violation.check == CheckName::Panic);
            let first = panic.or(run.outcome.violations.first())?;
            Some((FailureReason::Check(first.check), first.certificate.explanation.clone()))
        }
        Verdict::Inconclusive => {
            let divergence = run.reasons.iter().find(|reason| reason.requirement == UnmetRequirement::Determinism);
            let reason =
                if divergence.is_some() { FailureReason::Nondeterministic } else { FailureReason::Inconclusive };
            Some((reason, divergence.or(run.reasons.first())?.message.clone()))
        }
    }
}
