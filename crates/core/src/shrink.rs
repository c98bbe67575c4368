//! The shrinker, which reproduces a violation with fewer faults, operations and hosts.

pub use schism_scenario::shrink::*;

use crate::history::Operation;
use crate::kv::Op;
use crate::run::{CompletedRun, RunError, RunOptions, System, Verdict, run};
use crate::scenario::{Scenario, ScriptedOp};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The simulated time that costs about as much as starting unmodified programs does, in milliseconds.
const START_COST_MS: u64 = 4000;

/// A shrink oracle that runs candidates in the current process. A panic is caught and reported as the failure `panic`.
#[derive(Debug, Clone, Copy)]
pub struct InProcessOracle {
    /// The system to run.
    pub system: System,
    /// The run options, including the checker budget.
    pub options: RunOptions,
}

impl InProcessOracle {
    /// Runs a candidate.
    ///
    /// # Errors
    /// Returns the error of a run that could not be completed.
    pub fn try_run(&self, candidate: &Scenario) -> Result<TrialResult, RunError> {
        let seed = candidate.explicit.as_ref().map_or(0, |explicit| explicit.seed);
        catch_panic(candidate, || run(candidate, self.system, seed, &self.options).map(TrialResult::from))
    }
}

impl ShrinkOracle for InProcessOracle {
    fn run(&self, candidate: &Scenario) -> TrialResult {
        self.try_run(candidate).unwrap_or_else(TrialResult::from)
    }
}

/// Calls `run`, and converts a panic into a failure of `candidate`.
fn catch_panic(
    candidate: &Scenario,
    run: impl FnOnce() -> Result<TrialResult, RunError>,
) -> Result<TrialResult, RunError> {
    // Runs share no state, so a panic cannot affect later runs.
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| {
        Ok(TrialResult {
            failed: vec![FailedCheck::new(PANIC_CHECK, "")],
            verdict: "panics".into(),
            simulated_ms: candidate.timing.duration_ms,
            ..TrialResult::default()
        })
    })
}

impl From<RunError> for TrialResult {
    fn from(error: RunError) -> TrialResult {
        TrialResult { verdict: format!("is rejected: {error}"), ..TrialResult::default() }
    }
}

impl From<CompletedRun> for TrialResult {
    fn from(run: CompletedRun) -> TrialResult {
        let outcome = &run.outcome;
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
            simulated_ms: (outcome.simulated_s * 1000.0) as u64
                + if run.inputs.has_processes() { START_COST_MS } else { 0 },
            // A recording hashes the programs of the run, and only that of a failure is used.
            explicit: (!failed.is_empty()).then(|| run.to_recording()),
            probes: if failed.is_empty() { Vec::new() } else { list_probes(&run) },
            failed,
        }
    }
}

/// Returns scripted operations that repeat the probes of `run`.
fn list_probes(run: &CompletedRun) -> Vec<ScriptedOp> {
    let first_nodes = run.first_attempted_nodes();
    let to_scripted = |probe: &Operation| ScriptedOp {
        id: probe.id,
        client: probe.client,
        at_us: probe.start_ns / 1000,
        op: probe.op,
        fixed_expectation: matches!(probe.op, Op::Cas { .. }),
        node: first_nodes.get(&probe.id).copied(),
    };
    run.history.operations.iter().filter(|operation| run.plan.is_probe(operation)).map(to_scripted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::load;

    #[test]
    fn rejected_run_has_no_failure_and_panic_is_charged_in_full() {
        let chaos = load("chaos").unwrap();
        let rejected = TrialResult::from(RunError::ExternalFailure("no such node".into()));
        assert_eq!(rejected, TrialResult { verdict: "is rejected: no such node".into(), ..TrialResult::default() });
        let panicked = catch_panic(&chaos, || panic!("expected panic")).unwrap();
        assert_eq!((join_check_names(&panicked.failed), &*panicked.verdict), (PANIC_CHECK.to_owned(), "panics"));
        assert_eq!(panicked.simulated_ms, chaos.timing.duration_ms);
    }
}
