//! The way from the failing run of a test to its recording: check that the run is deterministic, minimize it, check that
//! again, and write the files. The test then explains the result in its own terms.

use crate::runner::{Capture, RecordingPolicy, RunSummary, Runner, determinism};
use crate::shrink::{Shrinker, to_trial};
use crate::test_options::{SAVE_VAR, TestOptions};
use schism_report::atomic_file::write_atomic;
use schism_report::recording_file::recording_file_name;
use schism_run::{ErrorClass, RunError};
use schism_scenario::shrink::{FailedCheck, Failure, RunSize, ShrinkLimits, ShrinkResult, recheck_minimized, shrink};
use schism_scenario::{Recording, RunSpec};
use schism_trace::digest::Digest;
use std::io;
use std::path::{Path, PathBuf};

/// The parts of a run that explain its failure, or a difference from its replay.
pub const FAILURE_CAPTURE: Capture = Capture {
    recording: RecordingPolicy::Always,
    trace: true,
    measurement: false,
    report: true,
};

/// A function that simplifies a run for as long as its second argument says that the run still fails.
pub type Simplifier<'a> = dyn Fn(RunSpec, &dyn Fn(&RunSpec) -> bool) -> RunSpec + 'a;

/// The name and the directories under which the failures of a system are recorded.
#[derive(Debug, Clone)]
pub struct FailureFiles {
    /// The name of the system.
    pub system: String,
    /// The directory for recordings.
    pub output_dir: PathBuf,
    /// The directory for those that the user asks to save.
    pub regressions_dir: PathBuf,
    /// The hash of the test executable, if the system is part of it. A replay then notices whether that has changed.
    pub executable: Option<Digest>,
}

/// Minimizes and records the failures of one test.
pub struct FailureRecorder<'a> {
    /// The runner of the test.
    pub runner: &'a dyn Runner,
    /// The place of the recordings.
    pub files: FailureFiles,
    /// The choices of the user.
    pub options: TestOptions,
    /// The number of concurrent runs.
    pub jobs: usize,
    /// Returns the default shrink budget for a run of the given length. Both are in simulated milliseconds.
    pub default_budget_ms: fn(u64) -> u64,
    /// The advice if the run is not deterministic.
    pub determinism_remedy: &'static str,
    /// The file for the minimized run, if later invocations of the test should reuse it.
    pub cache_file: Option<PathBuf>,
    /// Simplifies the parts of a minimized run that only the system understands.
    pub simplify: &'a Simplifier<'a>,
}

/// A failure and its files.
pub struct RecordedFailure {
    /// The failures of the original run, most specific first. There are none if only the test rejects the run.
    pub failed: Vec<FailedCheck>,
    /// The result of the shrinker, unless the run was not minimized.
    pub minimized: Option<MinimizedRun>,
    /// The recorded run, which is the minimized one if there is one.
    pub spec: RunSpec,
    /// Its result, unless it has aborted.
    pub run: Option<RunSummary>,
    /// The path of the recording.
    pub file: Result<PathBuf, SaveError>,
    /// The path of the regression file, if the user has asked for one.
    pub saved: Option<Result<PathBuf, SaveError>>,
}

/// The result of the shrinker.
pub struct MinimizedRun {
    /// The run, and the faults that it needs.
    pub shrunk: ShrinkResult,
    /// Whether the run was minimized by an earlier invocation of the test.
    pub is_cached: bool,
    /// The shrink budget, in simulated seconds.
    pub budget_s: u64,
}

/// The reason why a recording was not written.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    /// No file would repeat the run.
    #[error("the run ended before the faults of its patterns were recorded")]
    IncompleteRecording,
    /// The change of the source tree would be lost.
    #[error("{SAVE_VAR} writes to the source tree, which is disabled when CI is set")]
    DisabledInCi,
    /// The file cannot be written.
    #[error("{} cannot be written: {}", .0.display(), .1)]
    Io(PathBuf, io::Error),
}

impl FailureRecorder<'_> {
    /// Minimizes and records the failing run of `spec`. If that has completed, its `result` must have the recording.
    ///
    /// # Errors
    /// Returns an error if the run has no verdict, or is not deterministic.
    pub fn record(&self, spec: &RunSpec, result: Result<RunSummary, RunError>) -> Result<RecordedFailure, RunError> {
        let mut run = result.as_ref().ok().cloned();
        if let Some(run) = &run {
            self.check_determinism(spec, run)?;
        }
        let trial = to_trial(spec, result)?;
        let failed = trial.failed.clone();

        let partial_file = self.partial_file();
        let save_progress = |best: &Recording| {
            if let Some(file) = &partial_file {
                // Without the file, an interrupted search only starts over.
                let _ = write_atomic(file, best.to_toml());
            }
        };
        let mut shrinker = Shrinker::from_trial(self.runner, &self.files.system, spec, trial);
        shrinker.save_progress = &save_progress;
        let minimized = self.minimize(&shrinker);

        let mut recording = shrinker.recording.clone();
        if let Some(MinimizedRun { shrunk, .. }) = &minimized {
            recording.clone_from(&shrunk.recording);
            run = self.run_simplified(&recording.spec, failed[0].check)?;
        }
        if let Some(completed) = run.as_ref().and_then(|run| run.recording.as_ref()) {
            recording.clone_from(completed);
        }
        recording.inputs.test_executable = self.files.executable;

        let path = match &self.cache_file {
            Some(file) if minimized.is_some() => file.clone(),
            _ => self.files.output_dir.join(recording_file_name(&recording, "")),
        };
        let is_complete = minimized.is_some() || shrinker.is_complete;
        let write = |path: PathBuf| {
            if !is_complete {
                return Err(SaveError::IncompleteRecording);
            }
            match write_atomic(&path, recording.to_toml()) {
                Ok(()) => Ok(path),
                Err(error) => Err(SaveError::Io(path, error)),
            }
        };

        let saves_failure = self.options.saves_failure;
        Ok(RecordedFailure {
            saved: saves_failure.then(|| self.regression_path(&path).and_then(write)),
            file: write(path),
            spec: recording.spec,
            failed,
            minimized,
            run,
        })
    }

    /// A system may meet a source of nondeterminism only in some runs, so that of the first run is not enough.
    fn check_determinism(&self, spec: &RunSpec, run: &RunSummary) -> Result<(), RunError> {
        let check = |run: &RunSummary| determinism::check(self.runner, spec, run, self.determinism_remedy);
        let Err(mut difference) = check(run) else {
            return Ok(());
        };

        // Only traces show the first event that differs.
        if run.trace.is_none()
            && let Ok(traced) = self.runner.run(spec, FAILURE_CAPTURE)
            && let Err(traced_difference) = check(&traced)
        {
            difference = traced_difference;
        }
        let message = format!("seed {} is {difference}", spec.seed);
        Err(RunError::new(ErrorClass::UnusableSystem, message))
    }

    /// Returns `None` if there is no budget or no failed check, or if the recording does not fail.
    fn minimize(&self, shrinker: &Shrinker<'_>) -> Option<MinimizedRun> {
        let usual_budget_ms = (self.default_budget_ms)(shrinker.first_trial.simulated_ms);
        let default_budget_ms = shrinker.default_budget_ms(usual_budget_ms);
        let limits = ShrinkLimits {
            jobs: self.jobs,
            simulated_ms: self.options.shrink_budget_ms.unwrap_or(default_budget_ms),
        };

        // Detecting a hang takes minutes, and shrinking needs hundreds of runs.
        let failure = shrinker.first_trial.failed.first()?.check;
        if limits.simulated_ms == 0 || failure == Failure::Hung {
            return None;
        }

        let before = RunSize::from_spec(&shrinker.recording.spec);
        let budget_s = limits.simulated_ms / 1000;
        if let Some(cached) = self.read_earlier_result(self.cache_file.as_deref())
            && let Ok(shrunk) = recheck_minimized(&cached, before, failure, shrinker, &limits)
        {
            return Some(MinimizedRun {
                shrunk,
                is_cached: true,
                budget_s,
            });
        }

        // A search that was interrupted continues from its best run, if that still fails.
        let partial_file = self.partial_file();
        let partial = self.read_earlier_result(partial_file.as_deref());
        let resumed = partial.and_then(|partial| shrink(&partial, failure, shrinker, &limits).ok());
        let shrunk = resumed.or_else(|| shrinker.minimize(failure, &limits).ok());
        if let Some(file) = partial_file {
            // The file does not exist if no candidate failed.
            let _ = std::fs::remove_file(file);
        }

        Some(MinimizedRun {
            shrunk: ShrinkResult { before, ..shrunk? },
            is_cached: false,
            budget_s,
        })
    }

    /// Lets the system simplify a minimized run, and returns the result of that unless it aborts.
    fn run_simplified(&self, minimized: &RunSpec, failure: Failure) -> Result<Option<RunSummary>, RunError> {
        if failure == Failure::Aborted {
            return Ok(None);
        }

        let still_fails = |candidate: &RunSpec| {
            let result = self.runner.run(candidate, Capture::default());
            result.is_ok_and(|run| run.outcome.most_specific_failure().map(Failure::Check) == Some(failure))
        };
        let spec = (self.simplify)(minimized.clone(), &still_fails);

        let run = self.runner.run(&spec, FAILURE_CAPTURE)?;
        self.check_determinism(&spec, &run)?;
        Ok(Some(run))
    }

    /// Returns the file that holds the best run so far, while the shrinker works.
    fn partial_file(&self) -> Option<PathBuf> {
        Some(self.cache_file.as_ref()?.with_extension("partial"))
    }

    fn read_earlier_result(&self, file: Option<&Path>) -> Option<Recording> {
        // With an explicit budget, the result must not depend on an earlier or a concurrent search.
        if self.options.shrink_budget_ms.is_some() {
            return None;
        }

        let text = std::fs::read_to_string(file?).ok()?;
        Recording::parse("the minimized run", &text).ok()
    }

    fn regression_path(&self, recording: &Path) -> Result<PathBuf, SaveError> {
        if std::env::var_os("CI").is_some() {
            return Err(SaveError::DisabledInCi);
        }

        let name = recording.file_name().expect("the path of a recording has a file name");
        Ok(self.files.regressions_dir.join(name))
    }
}
