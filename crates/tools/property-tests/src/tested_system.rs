//! The system of a property test, and its runs.

use crate::scenario_builder::{BASE, Schedule};
use schism_faults::kinds::FaultKindId;
use schism_run::generator::declared_system;
use schism_run::{RunError, RunOptions, RunPlan, System};
use schism_scenario::{DeclaredSystem, Generator, RunSettings, RunSpec};
use schism_search::failure::FailureFiles;
use schism_search::runner::{Capture, InProcessRunner, RunSummary, Runner};
use schism_search::test_options::{TestOptions, jobs_from_env};
use schism_trace::HostId;
use schism_trace::time::DurationExt;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A system whose properties can be checked: a built-in [`System`], or the application of a test.
pub trait TestedSystem: Sync {
    /// Returns the faults that the system tolerates, and its other promises, if it has these `settings`.
    fn declaration(&self, settings: &RunSettings) -> DeclaredSystem;

    /// Returns the kinds of fault that the system does not tolerate.
    fn excluded_faults(&self) -> Vec<FaultKindId> {
        self.declaration(&BASE.settings).assumptions.excluded_faults
    }

    /// Returns the runner that executes its runs.
    fn runner(&self) -> Box<dyn Runner + '_>;

    /// Returns the choices of the user.
    fn options(&self) -> TestOptions;

    /// Returns the number of concurrent runs, which does not affect any result.
    fn jobs(&self) -> usize {
        let cores = || std::thread::available_parallelism().ok();
        self.options().jobs.or_else(cores).map_or(1, NonZeroUsize::get)
    }

    /// Returns the place of its recordings.
    fn failure_files(&self) -> FailureFiles;

    /// Returns the shell command that replays `recording`.
    fn replay_command(&self, recording: &Path) -> String;

    /// Changes the settings that the system chooses for itself, for the run of `schedule`.
    fn configure(&self, _settings: &mut RunSettings, _schedule: &Schedule) {}

    /// Writes the HTML report of `recording`, whose run is `spec`, if the user has asked for one.
    fn write_html_report(&self, _spec: &RunSpec, _recording: &Path) -> Option<PathBuf> {
        None
    }

    /// Simplifies the parts of a minimized run that only the system understands, for as long as it `still_fails`.
    fn simplify(&self, spec: RunSpec, _still_fails: &dyn Fn(&RunSpec) -> bool) -> RunSpec {
        spec
    }

    /// Returns the run that `schedule` stands for.
    ///
    /// # Errors
    /// Returns an error if the scenario is invalid, or if the system does not support it.
    fn generate(&self, schedule: &Schedule) -> Result<RunSpec, RunError> {
        let mut scenario = schedule.scenario.clone();
        self.configure(&mut scenario.settings, schedule);

        let declaration = self.declaration(&scenario.settings);
        for (node, rate) in (1..).map(HostId).zip(&schedule.clocks) {
            scenario
                .faults
                .extend(rate.to_fault(node, declaration.assumptions.max_drift_ppm));
        }

        let generator = Generator::without_measurement(scenario.into(), declaration)?;
        let mut spec = generator.generate(schedule.seed)?;
        if !schedule.steps.is_empty() {
            spec.add_steps(schedule.steps.clone());
        }
        if schedule.ends_idle {
            // The clients may need until their timeout to end their last operations.
            let timing = &spec.settings.timing;
            let idle = RunPlan::new(&spec).load.recovery + Duration::from_millis(timing.operation_timeout_ms);
            spec.settings.timing.duration_ms += idle.whole_millis();
        }
        Ok(spec)
    }

    /// Runs `schedule`.
    ///
    /// # Errors
    /// Returns an error if the run has no verdict.
    fn run(&self, schedule: &Schedule) -> Result<RunSummary, RunError> {
        self.runner().run(&self.generate(schedule)?, Capture::default())
    }
}

impl TestedSystem for System {
    fn declaration(&self, settings: &RunSettings) -> DeclaredSystem {
        declared_system(&*self.instantiate(settings).cluster)
    }

    fn runner(&self) -> Box<dyn Runner + '_> {
        Box::new(InProcessRunner {
            system: *self,
            options: RunOptions::default(),
        })
    }

    /// These tests are controlled by proptest's variables, and the commands can minimize and save their recordings.
    fn options(&self) -> TestOptions {
        TestOptions {
            jobs: jobs_from_env().unwrap_or_else(|error| panic!("{error}")),
            ..TestOptions::default()
        }
    }

    fn failure_files(&self) -> FailureFiles {
        FailureFiles {
            system: self.to_string(),
            output_dir: "target/schism".into(),
            regressions_dir: "sims/regressions".into(),
            executable: None,
        }
    }

    fn replay_command(&self, recording: &Path) -> String {
        format!("cargo run -- replay {}", recording.display())
    }
}
