//! The shrinker, which reproduces a violation with fewer faults, operations and hosts.

use crate::runner::{Capture, RecordingPolicy, RunSummary, Runner};
use schism_checks::Verdict;
use schism_run::RunError;
use schism_scenario::shrink::{
    FailedCheck, Failure, NotReproducedError, SLOW_BUDGET_RUNS, ShrinkLimits, ShrinkOracle, ShrinkResult, TrialResult,
    join_check_names, shrink,
};
use schism_scenario::{Recording, RunSpec};

/// The simulated time that costs about as much as starting unmodified programs does, in milliseconds.
const START_COST_MS: u64 = 4000;

/// The parts of a run that the shrinker needs.
pub const TRIAL_CAPTURE: Capture = Capture {
    recording: RecordingPolicy::OnViolation,
    trace: false,
    measurement: false,
    report: false,
};

/// The oracle for minimizing one run, whose candidates a [`Runner`] executes.
pub struct Shrinker<'a> {
    runner: &'a dyn Runner,
    /// The run to minimize.
    pub recording: Recording,
    /// The result of that run.
    pub first_trial: TrialResult,
    /// Whether `recording` has all faults of that run. It lacks those of patterns if the run did not complete.
    pub is_complete: bool,
    /// See [`ShrinkOracle::is_cancelled`].
    pub is_cancelled: &'a (dyn Fn() -> bool + Sync),
    /// See [`ShrinkOracle::save_progress`].
    pub save_progress: &'a (dyn Fn(&Recording) + Sync),
}

impl<'a> Shrinker<'a> {
    /// Executes `spec` on the system with the given name, and prepares to minimize that run.
    ///
    /// # Errors
    /// Returns the error of a run that has neither completed, panicked nor hung.
    pub fn new(runner: &'a dyn Runner, system: &str, spec: &RunSpec) -> Result<Shrinker<'a>, RunError> {
        let first_trial = to_trial(spec, runner.run(spec, TRIAL_CAPTURE))?;
        Ok(Shrinker::from_trial(runner, system, spec, first_trial))
    }

    /// Like [`Shrinker::new`], for a run that has already been executed.
    pub fn from_trial(runner: &'a dyn Runner, system: &str, spec: &RunSpec, first_trial: TrialResult) -> Shrinker<'a> {
        Shrinker {
            runner,
            recording: first_trial
                .recording
                .clone()
                .unwrap_or_else(|| Recording::without_result(spec.clone(), system)),
            is_complete: first_trial.recording.is_some() || spec.reactions.is_empty(),
            first_trial,
            is_cancelled: &|| false,
            save_progress: &|_| (),
        }
    }

    /// Returns the default budget in simulated milliseconds, which is `usual_ms` except for unmodified programs.
    pub fn default_budget_ms(&self, usual_ms: u64) -> u64 {
        if self.is_slow() {
            self.first_trial.simulated_ms.saturating_mul(SLOW_BUDGET_RUNS)
        } else {
            usual_ms
        }
    }

    /// Minimizes the run while preserving `failure`.
    ///
    /// # Errors
    /// Returns an error if the recording does not have that failure.
    pub fn minimize(&self, failure: Failure, limits: &ShrinkLimits) -> Result<ShrinkResult, NotReproducedError> {
        shrink(&self.recording, failure, self, limits)
    }
}

impl ShrinkOracle for Shrinker<'_> {
    fn run(&self, candidate: &RunSpec) -> TrialResult {
        if self.is_complete && *candidate == self.recording.spec {
            return self.first_trial.clone();
        }

        // Like a seed of a sweep, a candidate without a verdict does not end the search.
        to_trial(candidate, self.runner.run(candidate, TRIAL_CAPTURE)).unwrap_or_else(|error| TrialResult {
            verdict: format!("has no verdict: {error}"),
            simulated_ms: self.first_trial.simulated_ms,
            ..TrialResult::default()
        })
    }

    fn is_cancelled(&self) -> bool {
        (self.is_cancelled)()
    }

    fn is_slow(&self) -> bool {
        self.recording.inputs.has_processes()
    }

    fn save_progress(&self, best: &Recording) {
        (self.save_progress)(best);
    }
}

/// Converts the result of running `spec` with [`TRIAL_CAPTURE`].
///
/// # Errors
/// Returns the error of a run that has neither completed, panicked nor hung.
pub fn to_trial(spec: &RunSpec, result: Result<RunSummary, RunError>) -> Result<TrialResult, RunError> {
    match result {
        Ok(run) => Ok(completed_trial(run)),
        Err(error) => {
            let failed = vec![error.into_failure()?];
            let simulated_ms = spec.settings.timing.duration_ms;
            Ok(TrialResult {
                verdict: join_check_names(&failed),
                failed,
                simulated_ms,
                ..TrialResult::default()
            })
        }
    }
}

fn completed_trial(run: RunSummary) -> TrialResult {
    let outcome = run.outcome;
    let failed = FailedCheck::from_violations(&outcome.violations);
    let verdict = match outcome.verdict {
        Verdict::Pass => "passes".to_owned(),
        Verdict::Violation => join_check_names(&failed),
        Verdict::Inconclusive => format!("inconclusive: {}", outcome.inconclusive.join("; ")),
    };

    let first_violation_at = outcome
        .violations
        .iter()
        .filter_map(|violation| violation.certificate.at)
        .min();

    // The shrinker's budget is in simulated time, so the cost of starting programs is charged in that unit.
    let start_cost_ms = if run.inputs.has_processes() { START_COST_MS } else { 0 };
    let simulated_ms = (outcome.simulated_s * 1000.0) as u64 + start_cost_ms;

    TrialResult {
        failed,
        verdict,
        at: first_violation_at,
        simulated_ms,
        recording: run.recording,
        probes: run.probes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_run::ErrorClass;
    use schism_scenario::load;

    /// A runner whose runs panic if they have a fault, and otherwise reach a limit of the simulator.
    struct PanicsOnFault;

    impl Runner for PanicsOnFault {
        fn run(&self, spec: &RunSpec, _: Capture) -> Result<RunSummary, RunError> {
            let class = if spec.faults.is_empty() {
                ErrorClass::SimulatorLimit
            } else {
                ErrorClass::Panicked
            };
            Err(RunError::new(class, "a message"))
        }
    }

    #[test]
    fn panic_is_minimized_and_a_limit_is_not_a_failure() {
        let spec = load("small-cluster").unwrap().generate(1).unwrap();
        let shrinker = Shrinker::new(&PanicsOnFault, "test", &spec).unwrap();
        let limits = ShrinkLimits {
            jobs: 1,
            simulated_ms: 50_000,
        };

        let shrunk = shrinker.minimize(Failure::Aborted, &limits).unwrap();
        assert_eq!(shrunk.after.faults, 1);
        assert_eq!(shrunk.necessity[0].verdict_without, "has no verdict: a message");

        let without_faults = RunSpec {
            faults: Vec::new(),
            ..spec
        };
        assert!(Shrinker::new(&PanicsOnFault, "test", &without_faults).is_err());
    }
}
