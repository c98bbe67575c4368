//! The shrinker, which reproduces a violation with fewer faults, operations and hosts.

pub use schism_scenario::shrink::*;

use crate::run::{CompletedRun, RunOptions, System, Verdict, run};
use crate::scenario::Scenario;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A shrink oracle that runs candidates in the current process. A panic is caught and reported as the failure `panic`.
#[derive(Debug, Clone, Copy)]
pub struct InProcessOracle {
    /// The system to run.
    pub system: System,
    /// The run options, including the checker budget.
    pub options: RunOptions,
}

impl ShrinkOracle for InProcessOracle {
    fn run(&self, candidate: &Scenario) -> TrialResult {
        let seed = candidate.explicit.as_ref().map_or(0, |explicit| explicit.seed);
        run_trial(candidate, || run(candidate, self.system, seed, &self.options), TrialResult::from)
    }
}

/// Runs a candidate, handling panics and errors. `convert` maps a completed run to its trial result.
fn run_trial<R, E: Display>(
    candidate: &Scenario,
    run: impl FnOnce() -> Result<R, E>,
    convert: impl FnOnce(R) -> TrialResult,
) -> TrialResult {
    // Runs share no state, so a panic cannot affect later runs.
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(Ok(run)) => convert(run),
        Ok(Err(error)) => TrialResult { verdict: format!("is rejected: {error}"), ..TrialResult::default() },
        Err(_) => TrialResult {
            failed: vec![FailedCheck::new(PANIC_CHECK, "")],
            verdict: "panics".into(),
            simulated_ms: candidate.timing.duration_ms,
            ..TrialResult::default()
        },
    }
}

impl From<CompletedRun> for TrialResult {
    fn from(run: CompletedRun) -> TrialResult {
        let (recording, outcome) = (run.to_recording(), run.outcome);
        let failed = FailedCheck::from_violations(&outcome.violations);
        let verdict = match outcome.verdict {
            Verdict::Pass => "passes".to_owned(),
            Verdict::Violation => join_check_names(&failed),
            Verdict::Inconclusive => format!("inconclusive: {}", outcome.inconclusive.join("; ")),
        };
        let certificates = || outcome.violations.iter().map(|violation| &violation.certificate);
        TrialResult {
            verdict,
            at_ns: certificates().filter_map(|certificate| certificate.at_ns).min(),
            simulated_ms: (outcome.simulated_s * 1000.0) as u64,
            explicit: Some(recording),
            failed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::load;

    #[test]
    fn rejected_run_has_no_failure_and_panic_is_charged_in_full() {
        let chaos = load("chaos").unwrap();
        let rejected = run_trial(&chaos, || Err("no such node"), |trial| trial);
        assert_eq!(rejected, TrialResult { verdict: "is rejected: no such node".into(), ..TrialResult::default() });
        let panicked = run_trial::<_, String>(&chaos, || panic!("expected panic"), |trial| trial);
        assert_eq!((join_check_names(&panicked.failed), &*panicked.verdict), (PANIC_CHECK.to_owned(), "panics"));
        assert_eq!(panicked.simulated_ms, chaos.timing.duration_ms);
    }
}
