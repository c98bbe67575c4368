//! Reports a failure as a minimal run with its replay command.

use crate::scenario_builder::Schedule;
use crate::tested_system::TestedSystem;
use schism_checks::CheckName;
use schism_report::atomic_file::write_atomic;
use schism_report::recording_file::recording_file_name;
use schism_run::{ErrorClass, RunError, RunOutcome};
use schism_scenario::shrink::{self, ShrinkLimits};
use schism_scenario::{Recording, RunSpec};
use schism_search::runner::{Capture, RecordingPolicy, RunSummary, determinism};
use schism_search::shrink::Shrinker;
use std::fmt;
use std::path::PathBuf;

/// The budget for minimizing a failure, in simulated milliseconds. It takes a few seconds.
const DEFAULT_SHRINK_BUDGET_MS: u64 = 300_000;

const NONDETERMINISM_REMEDY: &str = "look for files outside the simulated disk, and for a source of time, \
    randomness or order that the seed does not control";

/// The reason why a property test has failed. A test that returns it prints the explanation.
pub enum Failure {
    /// The property does not hold.
    Case(Box<FailedCase>),
    /// A run could not be completed or repeated.
    NoVerdict {
        /// The position of the case in its test, counted from 1.
        number: usize,
        /// The cause.
        error: RunError,
    },
    /// Too many cases did not test what they should.
    Inconclusive {
        /// The number of cases that were run.
        tried: usize,
        /// The number of conclusive ones.
        conclusive: u32,
        /// The reasons of the last case.
        reasons: Vec<String>,
    },
    /// Too few cases reached the coverage points with these names.
    RareCoveragePoints(Vec<&'static str>),
    /// A saved case no longer generates the run for which it was saved.
    OutdatedCase {
        /// The file of saved cases.
        file: PathBuf,
        /// The line of the case, counted from 1.
        line: usize,
    },
}

/// A case in which the property does not hold.
pub struct FailedCase {
    /// The position of the case in its test, counted from 1.
    number: usize,
    /// The minimized run.
    pub recording: Recording,
    /// Its outcome.
    pub outcome: RunOutcome,
    report: String,
    replay_command: String,
}

impl Failure {
    /// Records the run of a schedule that has failed, and first minimizes it if `shrinks` is set.
    pub(crate) fn explain(number: usize, system: &dyn TestedSystem, schedule: &Schedule, shrinks: bool) -> Failure {
        match FailedCase::new(number, system, schedule, shrinks) {
            Ok(case) => Failure::Case(Box::new(case)),
            Err(error) => Failure::NoVerdict { number, error },
        }
    }
}

impl FailedCase {
    fn new(
        number: usize,
        system: &dyn TestedSystem,
        schedule: &Schedule,
        shrinks: bool,
    ) -> Result<FailedCase, RunError> {
        let spec = system.generate(schedule)?;
        let mut run = run_and_replay(system, &spec)?;
        if shrinks && let Some(check) = run.outcome.most_specific_failure() {
            run = run_and_replay(system, &minimize(system, &spec, check)?)?;
        }

        let recording = run.recording.expect("a recording was requested");
        let path = system.output_dir().join(recording_file_name(&recording, ""));
        write_atomic(&path, recording.to_toml()).map_err(|error| {
            RunError::new(
                ErrorClass::Internal,
                format!("it fails, but {} cannot be written: {error}", path.display()),
            )
        })?;

        Ok(FailedCase {
            number,
            recording,
            outcome: run.outcome,
            report: run.report.expect("a report was requested"),
            replay_command: system.replay_command(&path),
        })
    }
}

/// Runs `spec`, and checks that its recording is the same run. The result has the recording and the report.
pub(crate) fn run_and_replay(system: &dyn TestedSystem, spec: &RunSpec) -> Result<RunSummary, RunError> {
    let capture = Capture {
        recording: RecordingPolicy::Always,
        trace: true,
        report: true,
        ..Capture::default()
    };
    let runner = system.runner();
    let run = runner.run(spec, capture)?;

    determinism::check(&*runner, spec, &run, NONDETERMINISM_REMEDY)
        .map_err(|difference| RunError::new(ErrorClass::UnusableSystem, difference))?;
    Ok(run)
}

/// Removes the faults, operations and nodes without which `check` still fails.
fn minimize(system: &dyn TestedSystem, spec: &RunSpec, check: CheckName) -> Result<RunSpec, RunError> {
    let budget_ms = system.shrink_budget_ms().unwrap_or(DEFAULT_SHRINK_BUDGET_MS);
    if budget_ms == 0 {
        return Ok(spec.clone());
    }

    let runner = system.runner();
    let limits = ShrinkLimits {
        jobs: rayon::current_num_threads(),
        simulated_ms: budget_ms,
    };

    let shrinker = Shrinker::new(&*runner, &system.name(), spec)?;
    let minimal = shrinker
        .minimize(shrink::Failure::Check(check), &limits)
        .map_err(|error| RunError::new(ErrorClass::UnusableSystem, error))?;

    let still_fails = |candidate: &RunSpec| {
        let result = runner.run(candidate, Capture::default());
        result.is_ok_and(|run| run.outcome.most_specific_failure() == Some(check))
    };
    Ok(system.simplify(minimal.recording.spec, &still_fails))
}

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Case(case) => case.fmt(f),
            Failure::NoVerdict { number, error } => write!(f, "case {number} has no verdict: {error}"),
            Failure::Inconclusive {
                tried,
                conclusive,
                reasons,
            } => {
                write!(
                    f,
                    "no case fails, but only {conclusive} of {tried} are conclusive; in the last, {}",
                    reasons.join("; ")
                )
            }
            Failure::RareCoveragePoints(names) => {
                write!(
                    f,
                    "no case fails, but too few reached {}; run more with PROPTEST_CASES",
                    names.join(", ")
                )
            }
            Failure::OutdatedCase { file, line } => {
                write!(
                    f,
                    "no case fails, but the one saved at {}:{line} is outdated: a strategy has changed, so its seed \
                     gives another run. Delete that line. To keep a failure across versions, copy its recording to sims/regressions",
                    file.display()
                )
            }
        }
    }
}

impl fmt::Debug for FailedCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FailedCase { number, outcome, .. } = self;

        match outcome.most_specific_failure() {
            Some(check) => {
                writeln!(
                    f,
                    "case {number} fails {}, and was minimized to this run:",
                    check.name()
                )?;
                f.write_str(&self.report)?;
            }
            None if outcome.two_writers_s > 0.0 => writeln!(f, "case {number} has two leaders that serve writes")?,
            None if outcome.is_conclusive() => writeln!(f, "case {number} passes every check, but not this test")?,
            None => writeln!(f, "case {number} is inconclusive: {}", outcome.inconclusive.join("; "))?,
        }

        write!(f, "replay: {}", self.replay_command)
    }
}
