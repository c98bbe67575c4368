//! Minimizes a program's failing run, keeping its cause.

use super::diagnosis::Diagnosis;
use super::trial_runner::{DiagnosedRun, FailedRun, TrialRunner};
use schism_checks::CheckName;
use schism_run::{CompletedRun, RunError};
use schism_scenario::RunSpec;
use schism_scenario::shrink::{self, Failure, ShrinkLimits, ShrinkOracle, TrialResult};
use schism_search::runner::RunSummary;
use schism_search::shrink::{TRIAL_CAPTURE, to_trial};
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicBool, Ordering};

/// The amount that each candidate is charged for starting its processes, in simulated milliseconds. Without it, the
/// budget would allow thousands of short runs.
const STARTUP_COST_MS: u64 = 2000;

/// The size of a run.
#[derive(Serialize, Deserialize)]
pub(crate) struct RunSize {
    /// The number of faults in the schedule.
    pub faults: usize,
    /// The number of faults applied to individual messages.
    pub message_faults: usize,
    /// The number of client operations.
    pub operations: usize,
    /// The duration of the workload and faults, in simulated milliseconds.
    pub duration_ms: u64,
}

impl From<shrink::RunSize> for RunSize {
    fn from(size: shrink::RunSize) -> RunSize {
        RunSize {
            faults: size.faults,
            message_faults: size.message_faults,
            operations: size.operations,
            duration_ms: size.duration_ms,
        }
    }
}

/// The effect of minimizing a run.
#[derive(Serialize, Deserialize)]
pub(crate) struct Reduction {
    /// The size of the original run.
    pub before: RunSize,
    /// The size of the minimized run.
    pub after: RunSize,
    /// A description of each remaining fault.
    pub faults: Vec<String>,
    /// Whether no further reduction is possible. `false` if the budget ran out first.
    pub finished: bool,
}

/// A failure, with the reduction if the run is a minimized one.
#[derive(Serialize, Deserialize)]
pub(crate) struct MinimizedFailure {
    pub failed: FailedRun,
    pub reduction: Option<Reduction>,
}

/// Runs `seed` and returns its failure, if any. A violation is minimized within `budget_ms` simulated milliseconds,
/// unless that is 0 or the program does not repeat the violation.
///
/// # Errors
/// Returns an error if the scenario cannot be run.
pub(crate) fn minimize(runner: &TrialRunner, seed: u64, budget_ms: u64) -> Result<Option<MinimizedFailure>, RunError> {
    let Some(mut diagnosed) = runner.diagnose(seed, &|| true)? else {
        return Ok(None);
    };

    let mut reduction = None;
    if budget_ms > 0 {
        reduction = reduce(runner, &mut diagnosed, budget_ms);
    }

    let failed = FailedRun {
        seed,
        diagnosis: diagnosed.diagnosis,
        html: diagnosed.run.and_then(|run| runner.render_report(&run)),
    };
    Ok(Some(MinimizedFailure { failed, reduction }))
}

/// Replaces `diagnosed` with a minimized run that fails for the same cause. Leaves it unchanged and returns `None` if
/// it is not a violation, or if the program does not repeat it.
fn reduce(runner: &TrialRunner, diagnosed: &mut DiagnosedRun, budget_ms: u64) -> Option<Reduction> {
    let original_run = diagnosed.run.as_ref()?;
    let original = &diagnosed.diagnosis;
    let check = original.reason.failed_check()?;

    let recording = original_run.to_recording();
    let oracle = SameCauseOracle {
        runner,
        original,
        check,
        nodes: original_run.outcome.nodes,
        max_events: count_events_until(original_run, check),
        has_timed_out: AtomicBool::new(false),
    };
    let limits = ShrinkLimits {
        jobs: runner.jobs,
        simulated_ms: budget_ms,
    };
    let shrunk = shrink::shrink(&recording, Failure::Check(check), &oracle, &limits).ok()?;

    // Run the minimized recording again, to diagnose it.
    let is_needed = || true;
    let (run, diagnosis) = runner.execute(&shrunk.recording.spec, &is_needed).ok()?;
    let diagnosis = diagnosis.filter(|diagnosis| diagnosis.has_same_cause(original))?;

    let reduction = Reduction {
        before: shrunk.before.into(),
        after: shrunk.after.into(),
        faults: run.plan.faults().iter().map(ToString::to_string).collect(),
        finished: shrunk.finished,
    };
    *diagnosed = DiagnosedRun {
        diagnosis,
        run: Some(run),
    };
    Some(reduction)
}

/// Returns the number of events up to the first violation of `check`, or in the whole run if that has no time.
fn count_events_until(run: &CompletedRun, check: CheckName) -> usize {
    let violations = run
        .outcome
        .violations
        .iter()
        .filter(|violation| violation.check == check);
    let at = violations
        .filter_map(|violation| violation.certificate.at)
        .min()
        .unwrap_or(ScenarioTime::NEVER);
    run.trace.events.partition_point(|event| event.time <= at)
}

/// An oracle under which a candidate fails only if its diagnosis has the original cause.
struct SameCauseOracle<'a> {
    runner: &'a TrialRunner<'a>,
    original: &'a Diagnosis,
    check: CheckName,
    /// The size of the cluster, which is kept: a program may fail for another reason in a cluster that no trial has.
    nodes: usize,
    /// The number of events up to the original violation. A run with fewer faults can need more, and is then harder to
    /// read.
    max_events: usize,
    /// Whether a candidate timed out. That ends the search, because each further timeout would take minutes.
    has_timed_out: AtomicBool,
}

impl ShrinkOracle for SameCauseOracle<'_> {
    /// Runs `candidate`. It counts as failing only if it has as many nodes as the original, and fails for the same
    /// cause after no more events. The default result has no failure, so it rejects the candidate.
    fn run(&self, candidate: &RunSpec) -> TrialResult {
        if candidate.settings.topology().node_count != self.nodes {
            return TrialResult::default();
        }

        let is_needed = || true;
        let (run, diagnosis) = match self.runner.execute(candidate, &is_needed) {
            Ok(diagnosed) => diagnosed,
            Err(error) => {
                if Diagnosis::from_timeout(&error).is_some() {
                    self.has_timed_out.store(true, Ordering::Relaxed);
                }
                return TrialResult::default();
            }
        };

        let is_same = diagnosis.is_some_and(|diagnosis| diagnosis.has_same_cause(self.original));
        let is_accepted = is_same && count_events_until(&run, self.check) <= self.max_events;

        let mut result = to_trial(candidate, Ok(RunSummary::new(run, TRIAL_CAPTURE))).unwrap_or_default();
        result.simulated_ms += STARTUP_COST_MS;
        if !is_accepted {
            result.failed.clear();
        }
        result
    }

    fn is_slow(&self) -> bool {
        true
    }

    fn is_cancelled(&self) -> bool {
        self.has_timed_out.load(Ordering::Relaxed)
    }
}
