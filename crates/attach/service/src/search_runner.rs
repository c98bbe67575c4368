//! The interface for a test that generates its own runs, as `schism-openraft` does.

use crate::failure_report::replay_command;
use crate::isolated_runner::{Visibility, is_html_requested};
use crate::test_driver::TestDriver;
use schism_run::RunError;
use schism_scenario::RunSpec;
use schism_search::failure::FailureFiles;
use schism_search::runner::{Capture, RunSummary, Runner};
use schism_search::test_options::TestOptions;
use std::path::{Path, PathBuf};

/// Executes the runs of a search, each in a process of its own. See [`TestSettings::run_search`](crate::TestSettings::run_search).
#[derive(Clone, Copy)]
pub struct SearchRunner<'a>(pub(crate) &'a TestDriver);

impl SearchRunner<'_> {
    /// Returns the choices of the user.
    pub fn options(&self) -> TestOptions {
        self.0.options
    }

    /// Returns the place of the test's recordings.
    pub fn failure_files(&self) -> FailureFiles {
        self.0.failure_files()
    }

    /// Returns the shell command with which this test replays `recording`.
    pub fn replay_command(&self, recording: &Path) -> String {
        replay_command(self.0.settings(), recording)
    }

    /// Writes the HTML report of the violation in `recording`, whose run is `spec`, if the user has asked for one.
    pub fn write_html_report(&self, spec: &RunSpec, recording: &Path) -> Option<PathBuf> {
        if !is_html_requested() {
            return None;
        }

        let runner = &self.0.runner;
        let run = runner.run_from(Some(recording), spec.into(), Capture::default(), Visibility::Page);
        run.ok()?.details.html_report
    }
}

impl Runner for SearchRunner<'_> {
    fn run(&self, spec: &RunSpec, capture: Capture) -> Result<RunSummary, RunError> {
        self.0.progress.record_run(self.0.settings().location.function);
        self.0.run(spec, capture)
    }
}
