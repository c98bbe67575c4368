//! The reasons for which a test can fail. The `failure_report` module formats them.

use crate::isolated_runner::RunDetails;
use crate::test_settings::SAVE_VAR;
use schism_run::RunError;
use schism_scenario::ScenarioError;
use schism_scenario::shrink::{FailedCheck, ShrinkResult};
use schism_search::sweep::SeedReport;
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
    /// A test that generates its own runs has failed with this report.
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
    /// The path of the saved regression file, if saving was requested.
    pub saved: Option<Result<PathBuf, SaveError>>,
}

/// The reason why a failing run was not saved as a regression test.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SaveError {
    #[error("the run ended before the faults of its patterns were recorded")]
    IncompleteRecording,
    #[error("{SAVE_VAR} writes to the source tree, which is disabled when CI is set")]
    DisabledInCi,
    #[error(transparent)]
    Io(#[from] std::io::Error),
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

/// A minimized run and the file that stores it.
pub(crate) struct MinimizedRun {
    pub file: PathBuf,
    pub shrunk: ShrinkResult,
    /// Whether the run was minimized by an earlier invocation of the test.
    pub is_cached: bool,
    /// The shrink budget, in simulated seconds.
    pub budget_s: u64,
}
