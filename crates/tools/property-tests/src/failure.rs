//! Reports a failure as a minimal run with its replay command.

use crate::scenario_builder::Schedule;
use crate::tested_system::TestedSystem;
use schism_run::{ErrorClass, RunError, RunOutcome};
use schism_scenario::RecordedVerdict;
use schism_scenario::shrink::FailedCheck;
use schism_search::failure::{FAILURE_CAPTURE, FailureRecorder, SaveError};
use schism_search::runner::determinism;
use schism_search::tally::SeedReport;
use schism_search::test_options::TestOptions;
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
        number: u64,
        /// The cause.
        error: RunError,
    },
    /// Too many cases did not test what they should.
    Inconclusive {
        /// The number of cases that were run.
        tried: u64,
        /// The number of conclusive ones.
        conclusive: u64,
        /// The last inconclusive case, if there is one.
        example: Option<Box<SeedReport>>,
    },
    /// `PROPTEST_CASES` is 0.
    NoCases,
    /// Too few cases reached the coverage points with these names.
    RareCoveragePoints(Vec<&'static str>),
    /// The source of the test that has saved this file of cases no longer exists.
    OrphanedCases(PathBuf),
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
    number: u64,
    /// The outcome of the recorded run, unless that has aborted or hung.
    pub outcome: Option<RunOutcome>,
    /// The most specific failure of the original run, unless only the test rejects that.
    failed: Option<FailedCheck>,
    is_minimized: bool,
    /// The steps that led to the failure, if the run has completed.
    report: Option<String>,
    replay_command: String,
    html_report: Option<PathBuf>,
    saved: Option<Result<PathBuf, SaveError>>,
}

/// A case that has failed or has no verdict, before it is explained.
pub(crate) struct FailingCase {
    /// The position of the case in its test, counted from 1.
    pub number: u64,
    pub schedule: Schedule,
    /// The verdict of its run, or the error if that has not completed.
    pub result: Result<RecordedVerdict, RunError>,
}

impl Failure {
    /// Minimizes and records the run of `case`.
    pub(crate) fn explain(system: &dyn TestedSystem, case: FailingCase, options: TestOptions) -> Failure {
        let number = case.number;
        match FailedCase::new(system, case, options) {
            Ok(case) => Failure::Case(Box::new(case)),
            Err(error) => Failure::NoVerdict { number, error },
        }
    }
}

impl FailedCase {
    fn new(system: &dyn TestedSystem, case: FailingCase, options: TestOptions) -> Result<FailedCase, RunError> {
        let runner = system.runner();
        let spec = system.generate(&case.schedule)?;
        // Repeating a run that hangs would take minutes.
        let result = case.result.and_then(|verdict| {
            let run = runner.run(&spec, FAILURE_CAPTURE)?;
            determinism::check_verdict(&verdict, &run, NONDETERMINISM_REMEDY)
                .map_err(|difference| RunError::new(ErrorClass::UnusableSystem, difference))?;
            Ok(run)
        });

        let recorder = FailureRecorder {
            runner: &*runner,
            files: system.failure_files(),
            options,
            jobs: system.jobs(),
            default_budget_ms: |_| DEFAULT_SHRINK_BUDGET_MS,
            determinism_remedy: NONDETERMINISM_REMEDY,
            cache_file: None,
            simplify: &|spec, still_fails| system.simplify(spec, still_fails),
        };
        let recorded = recorder.record(&spec, result)?;
        let file = recorded
            .file
            .map_err(|error| RunError::new(ErrorClass::Internal, format!("it fails, but {error}")))?;

        let (outcome, report) = recorded.run.map(|run| (run.outcome, run.report)).unzip();
        Ok(FailedCase {
            number: case.number,
            html_report: outcome
                .as_ref()
                .and_then(|_| system.write_html_report(&recorded.spec, &file)),
            outcome,
            failed: recorded.failed.into_iter().next(),
            is_minimized: recorded.minimized.is_some(),
            report: report.flatten(),
            replay_command: system.replay_command(&file),
            saved: recorded.saved,
        })
    }
}

/// Checks that the run of `schedule` and its recording are the same run.
pub(crate) fn check_determinism(system: &dyn TestedSystem, schedule: &Schedule) -> Result<(), RunError> {
    let runner = system.runner();
    let spec = system.generate(schedule)?;
    let run = runner.run(&spec, FAILURE_CAPTURE)?;

    determinism::check(&*runner, &spec, &run, NONDETERMINISM_REMEDY)
        .map_err(|difference| RunError::new(ErrorClass::UnusableSystem, difference))
}

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Case(case) => case.fmt(f),
            Failure::NoVerdict { number, error } => write!(f, "case {number} has no verdict: {error}"),
            Failure::Inconclusive {
                tried,
                conclusive,
                example,
            } => {
                write!(f, "no case fails, but only {conclusive} of {tried} are conclusive")?;
                match example {
                    Some(report) => write!(f, "; case {} is {}", report.seed + 1, report.reason),
                    None => Ok(()),
                }
            }
            Failure::NoCases => f.write_str("nothing was tested, because PROPTEST_CASES is 0"),
            Failure::RareCoveragePoints(names) => {
                write!(
                    f,
                    "no case fails, but too few reached {}; run more with PROPTEST_CASES",
                    names.join(", ")
                )
            }
            Failure::OrphanedCases(file) => {
                let file = file.display();
                write!(
                    f,
                    "no test replays the cases in {file}; give it the name of the test's source file, or delete it"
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
        let number = self.number;
        match (&self.failed, &self.outcome) {
            (Some(failed), _) => {
                let run = if self.is_minimized {
                    ", and was minimized to this run"
                } else {
                    " in this run"
                };
                writeln!(f, "case {number} fails {}{run}:", failed.check.name())?;
                match &self.report {
                    Some(report) => f.write_str(report)?,
                    None => writeln!(f, "{}", failed.explanation)?,
                }
            }
            (None, Some(outcome)) if outcome.two_writers_s > 0.0 => {
                writeln!(f, "case {number} has two leaders that serve writes")?;
            }
            (None, Some(outcome)) if !outcome.is_conclusive() => {
                writeln!(f, "case {number} is inconclusive: {}", outcome.inconclusive.join("; "))?;
            }
            (None, _) => writeln!(f, "case {number} passes every check, but not this test")?,
        }

        write!(f, "replay: {}", self.replay_command)?;
        if let Some(page) = &self.html_report {
            write!(f, "\nreport: {}", page.display())?;
        }
        match &self.saved {
            Some(Ok(file)) => write!(f, "\nsaved: {}", file.display()),
            Some(Err(error)) => write!(f, "\nnot saved: {error}"),
            None => Ok(()),
        }
    }
}
