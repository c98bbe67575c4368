//! The interface for a test that generates its own runs, as `schism-openraft` does.

use crate::failure_minimization::shrink_budget_from_env;
use crate::failure_report::display_path;
use crate::repro_command::repro_command;
use crate::test_driver::TestDriver;
use crate::test_settings::REPLAY_VAR;
use schism_run::RunError;
use schism_scenario::RunSpec;
use schism_search::runner::{Capture, RunSummary, Runner};
use std::path::Path;

/// Executes the runs of a search, each in a process of its own. See [`TestSettings::run_search`](crate::TestSettings::run_search).
#[derive(Clone, Copy)]
pub struct SearchRunner<'a>(pub(crate) &'a TestDriver);

impl SearchRunner<'_> {
    /// Returns the name of the test, as recordings store it.
    pub fn name(&self) -> String {
        self.0.settings().qualified_name()
    }

    /// Returns the directory for output files.
    pub fn output_dir(&self) -> &Path {
        &self.0.runner.output_dir
    }

    /// Returns the simulated time for minimizing a failure, if `SCHISM_SHRINK` sets it.
    pub fn shrink_budget_ms(&self) -> Option<u64> {
        // The test has already rejected an invalid value.
        shrink_budget_from_env().ok()?
    }

    /// Returns the shell command with which this test replays `recording`.
    pub fn replay_command(&self, recording: &Path) -> String {
        let test = self.0.settings();
        repro_command(test, REPLAY_VAR, &display_path(test, recording))
    }
}

impl Runner for SearchRunner<'_> {
    fn run(&self, spec: &RunSpec, capture: Capture) -> Result<RunSummary, RunError> {
        self.0.progress.record_run(self.0.settings().location.function);
        self.0.run(spec, capture)
    }
}
