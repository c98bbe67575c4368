//! The reasons for which a test can fail. The `failure_report` module formats them.

use crate::isolated_runner::RunDetails;
use schism_run::RunError;
use schism_scenario::ScenarioError;
use schism_scenario::shrink::FailedCheck;
use schism_search::failure::{MinimizedRun, SaveError};
use schism_search::tally::SeedReport;
use std::path::PathBuf;

/// The reason why a test failed.
pub(crate) enum TestFailure {
    /// A run failed a check, panicked or hung.
    Violation(Box<FailingRun>),
    /// No run failed, but too many were inconclusive, or all together lack some evidence.
    Inconclusive {
        summary: String,
        example: Option<Box<SeedReport>>,
    },
    /// A test that generates its own runs, or one that misses a bound on availability, has failed with this report.
    Search(String),
    /// The test could not be run, or two runs of the same seed differed.
    Harness(String),
}

impl From<RunError> for TestFailure {
    fn from(error: RunError) -> TestFailure {
        TestFailure::Harness(error.message)
    }
}

impl From<ScenarioError> for TestFailure {
    fn from(error: ScenarioError) -> TestFailure {
        TestFailure::Harness(error.to_plain_text())
    }
}

/// The details of a failing run.
pub(crate) struct FailingRun {
    pub origin: RunOrigin,
    /// The failures, most specific first.
    pub failed: Vec<FailedCheck>,
    /// The details of the minimized run, or of the original one if there is none.
    pub details: RunDetails,
    /// The steps that led to the violation, if the report shows those instead of the operations.
    pub steps: Option<String>,
    /// The minimized run, if shrinking succeeded.
    pub minimized: Option<MinimizedRun>,
    /// The recording of that run, if it could be written.
    pub minimized_file: Option<PathBuf>,
    /// The path of the saved regression file, if saving was requested.
    pub saved: Option<Result<PathBuf, SaveError>>,
}

impl FailingRun {
    /// Describes a run that has been neither minimized nor saved.
    pub(crate) fn new(origin: RunOrigin, failed: Vec<FailedCheck>, details: RunDetails) -> FailingRun {
        FailingRun {
            origin,
            failed,
            details,
            steps: None,
            minimized: None,
            minimized_file: None,
            saved: None,
        }
    }
}

/// The input that produced a run.
pub(crate) enum RunOrigin {
    /// A generated run. `count` is the position of the seed among the test's `seeds` seeds, starting at 1. A
    /// replacement has the position of the seed that it replaces.
    Seed { seed: u64, count: u64, seeds: u64 },
    /// A saved regression file.
    Regression(PathBuf),
    /// A file named by `SCHISM_REPLAY`.
    Replay(PathBuf),
}
