//! Minimizes the failing run of a test, and saves it.

use crate::isolated_runner::{IsolatedRunner, RunDetails, TestRun, Visibility};
use crate::progress_line::ProgressLine;
use crate::test_failure::{FailingRun, MinimizedRun, RunOrigin, SaveError, TestFailure};
use crate::test_settings::{REGRESSIONS_DIR, SAVE_VAR, SHRINK_VAR, TestSettings};
use schism_report::atomic_file::write_atomic;
use schism_report::recording_file::file_name_with_hash;
use schism_run::RunError;
use schism_scenario::recorded_inputs::hash_executable;
use schism_scenario::shrink::{Failure, RunSize, ShrinkLimits, ShrinkResult, recheck_minimized, shrink};
use schism_scenario::{Recording, RunInput, RunSpec};
use schism_search::runner::{Capture, RunSummary, Runner};
use schism_search::shrink::{Shrinker, to_trial};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The minimum default shrink budget, in simulated milliseconds.
const MIN_SHRINK_BUDGET_MS: u64 = 2_000_000;
/// The minimum default shrink budget, as a multiple of the failing run's duration. The budget scales with the duration
/// because longer runs cost more to shrink.
const MIN_SHRINK_BUDGET_RUNS: u64 = 250;

/// Minimizes the failures of one test. As a [`Runner`], it counts the shrinker's candidates in the progress line.
pub(crate) struct FailureMinimizer<'a> {
    pub runner: &'a Arc<IsolatedRunner>,
    pub input: &'a RunInput,
    pub progress: &'a ProgressLine,
}

impl Runner for FailureMinimizer<'_> {
    fn run(&self, spec: &RunSpec, capture: Capture) -> Result<RunSummary, RunError> {
        let name = self.settings().libtest_name();
        self.progress.record_run(&format!("{name} failed; minimizing"));
        Ok(self.runner.run(spec.into(), capture, Visibility::Hidden)?.summary)
    }
}

impl FailureMinimizer<'_> {
    fn settings(&self) -> &TestSettings {
        &self.runner.settings
    }

    /// Minimizes and saves the failing run of `spec`, and returns the details for the report.
    pub(crate) fn process_failure(
        &self,
        origin: RunOrigin,
        spec: &RunSpec,
        result: Result<TestRun, RunError>,
        jobs: usize,
    ) -> Result<FailingRun, TestFailure> {
        let details = result.as_ref().map(|run| run.details.clone()).unwrap_or_default();
        let trial = to_trial(spec, result.map(|run| run.summary))?;
        let mut failing = FailingRun {
            origin,
            failed: trial.failed.clone(),
            details,
            steps: None,
            minimized: None,
            saved: None,
        };
        if self.settings().is_scripted {
            return Ok(failing);
        }

        // Derive the name from the scenario so that the next invocation finds the file.
        let stem = format!("{}-{}", self.settings().location.function, spec.seed);
        let file = self.output_file(&format!("{stem}-shrunk"), &self.input.to_toml());

        // Ignore write errors: without the partial file, an interrupted search only starts over.
        let save_progress = |best: &Recording| _ = write_atomic(&partial_path(&file), best.to_toml());
        let mut shrinker = Shrinker::from_trial(self, &self.settings().qualified_name(), spec, trial);
        shrinker.save_progress = &save_progress;

        let limits = ShrinkLimits {
            jobs,
            simulated_ms: shrink_budget_ms(&shrinker)?,
        };
        if let Some(minimized) = minimize(&shrinker, &file, &limits) {
            self.save_minimized(&mut failing, minimized);
        } else if shrinker.is_complete {
            self.save_unminimized(&mut failing, &stem, &shrinker.recording);
        } else {
            failing.saved = Some(Err(SaveError::IncompleteRecording));
        }
        Ok(failing)
    }

    /// Returns the path in the output directory whose name consists of `stem` and a hash of `hashed_text`.
    fn output_file(&self, stem: &str, hashed_text: &str) -> PathBuf {
        self.runner.output_dir.join(file_name_with_hash(stem, hashed_text))
    }

    /// Writes the minimized run to its file, and makes `failing` describe it instead of the original run.
    fn save_minimized(&self, failing: &mut FailingRun, minimized: MinimizedRun) {
        // Rerun the minimized run to obtain its operations, which the shrinker does not keep.
        let recording = &minimized.shrunk.recording;
        let request = (&recording.spec).into();
        if let Ok(rerun) = self.runner.run(request, Capture::default(), Visibility::Operations) {
            failing.details = RunDetails {
                html_report: failing.details.html_report.take(),
                ..rerun.details
            };
        }

        let text = format_recording(recording);
        failing.saved = self.save_regression(&minimized.file, &text);
        if write_atomic(&minimized.file, text).is_ok() {
            failing.minimized = Some(minimized);
        }
    }

    fn save_unminimized(&self, failing: &mut FailingRun, stem: &str, recording: &Recording) {
        let file = self.output_file(stem, &recording.to_toml());
        let text = format_recording(recording);
        failing.saved = self.save_regression(&file, &text);

        // If the file cannot be written, the run can still be reproduced from its seed.
        let _ = write_atomic(&file, text);
    }

    /// Saves a run as a regression if `SCHISM_SAVE` is set.
    fn save_regression(&self, written: &Path, text: &str) -> Option<Result<PathBuf, SaveError>> {
        let is_requested = std::env::var(SAVE_VAR).is_ok_and(|value| value != "0");
        if !is_requested {
            return None;
        }
        if std::env::var_os("CI").is_some() {
            return Some(Err(SaveError::DisabledInCi));
        }

        let dir = Path::new(self.settings().location.manifest_dir).join(REGRESSIONS_DIR);
        let path = dir.join(written.file_name().expect("the path should have a file name"));
        match write_atomic(&path, text) {
            Ok(()) => Some(Ok(path)),
            Err(error) => Some(Err(error.into())),
        }
    }
}

/// Minimizes a failing run, or returns `None` if there is no budget or its recording does not fail.
///
/// If `file` holds an earlier minimized run that still fails, and `SCHISM_SHRINK` is unset, that run is reused instead.
/// A search that was interrupted continues from its best run.
fn minimize(shrinker: &Shrinker<'_>, file: &Path, limits: &ShrinkLimits) -> Option<MinimizedRun> {
    // Detecting a hang takes minutes, and shrinking needs hundreds of runs.
    let failure = shrinker.first_trial.failed[0].check;
    if limits.simulated_ms == 0 || failure == Failure::Hung {
        return None;
    }

    let before = RunSize::from_spec(&shrinker.recording.spec);
    let budget_s = limits.simulated_ms / 1000;
    if let Some(cached) = read_earlier_result(file)
        && let Ok(shrunk) = recheck_minimized(&cached, before, failure, shrinker, limits)
    {
        return Some(MinimizedRun {
            file: file.to_owned(),
            shrunk,
            is_cached: true,
            budget_s,
        });
    }

    let shrunk = resume_or_start_search(shrinker, failure, &partial_path(file), limits)?;
    Some(MinimizedRun {
        file: file.to_owned(),
        shrunk: ShrinkResult { before, ..shrunk },
        is_cached: false,
        budget_s,
    })
}

/// Shrinks the run in `partial_file` if there is one that still fails, or else the original run. Removes that file.
fn resume_or_start_search(
    shrinker: &Shrinker<'_>,
    failure: Failure,
    partial_file: &Path,
    limits: &ShrinkLimits,
) -> Option<ShrinkResult> {
    let resumed = match read_earlier_result(partial_file) {
        Some(partial) => shrink(&partial, failure, shrinker, limits).ok(),
        None => None,
    };
    let shrunk = resumed.or_else(|| shrinker.minimize(failure, limits).ok());

    // The file does not exist if no candidate failed.
    let _ = std::fs::remove_file(partial_file);
    shrunk
}

/// Returns the file that holds the best run so far, while the one for `file` is being minimized.
fn partial_path(file: &Path) -> PathBuf {
    file.with_extension("partial")
}

fn read_earlier_result(file: &Path) -> Option<Recording> {
    // With an explicit budget, the result must not depend on an earlier or a concurrent search.
    if std::env::var_os(SHRINK_VAR).is_some() {
        return None;
    }

    let text = std::fs::read_to_string(file).ok()?;
    Recording::parse("the minimized run", &text).ok()
}

/// Returns the contents of the file for `recording`, which identifies this executable.
fn format_recording(recording: &Recording) -> String {
    let mut recording = recording.clone();
    recording.inputs.test_executable = hash_executable();
    recording.to_toml()
}

/// Returns the budget in simulated milliseconds. A budget of 0 disables shrinking.
fn shrink_budget_ms(shrinker: &Shrinker<'_>) -> Result<u64, TestFailure> {
    if let Some(budget_ms) = shrink_budget_from_env()? {
        return Ok(budget_ms);
    }

    let scaled_ms = shrinker.first_trial.simulated_ms.saturating_mul(MIN_SHRINK_BUDGET_RUNS);
    Ok(shrinker.default_budget_ms(scaled_ms.max(MIN_SHRINK_BUDGET_MS)))
}

/// Returns the budget that the user has set, in simulated milliseconds.
pub(crate) fn shrink_budget_from_env() -> Result<Option<u64>, TestFailure> {
    let Ok(text) = std::env::var(SHRINK_VAR) else {
        return Ok(None);
    };
    let Ok(seconds) = text.parse::<u64>() else {
        return Err(TestFailure::Harness(format!(
            "invalid {SHRINK_VAR} value `{text}`: expected a budget in simulated seconds (default {}), or 0 to \
             disable shrinking",
            MIN_SHRINK_BUDGET_MS / 1000
        )));
    };
    Ok(Some(seconds.saturating_mul(1000)))
}
