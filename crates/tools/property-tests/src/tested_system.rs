//! The system of a property test, and its runs.

use crate::scenario_builder::{BASE, Schedule};
use rayon::prelude::*;
use schism_faults::kinds::FaultKindId;
use schism_run::generator::declared_system;
use schism_run::{RunError, RunOptions, RunPlan, System};
use schism_scenario::{DeclaredSystem, Generator, RunSettings, RunSpec};
use schism_search::runner::{Capture, InProcessRunner, RunSummary, Runner};
use schism_trace::HostId;
use schism_trace::time::DurationExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

/// The number of cases that each core gets at a time. With more, cores wait less for each other, but a failure takes
/// longer to be noticed.
const CASES_PER_CORE: usize = 12;

/// A system whose properties can be checked: a built-in [`System`], or the application of a test.
pub trait TestedSystem: Sync {
    /// Returns the name that recordings store.
    fn name(&self) -> String;

    /// Returns the faults that the system tolerates, and its other promises, if it has these `settings`.
    fn declaration(&self, settings: &RunSettings) -> DeclaredSystem;

    /// Returns the kinds of fault that the system does not tolerate.
    fn excluded_faults(&self) -> Vec<FaultKindId> {
        self.declaration(&BASE.settings).assumptions.excluded_faults
    }

    /// Returns the runner that executes its runs.
    fn runner(&self) -> Box<dyn Runner + '_>;

    /// Returns the directory for recordings.
    fn output_dir(&self) -> PathBuf;

    /// Returns the shell command that replays `recording`.
    fn replay_command(&self, recording: &Path) -> String;

    /// Changes the settings that the system chooses for itself.
    fn configure(&self, _settings: &mut RunSettings) {}

    /// Returns the simulated time for minimizing a failure, if the user has chosen it.
    fn shrink_budget_ms(&self) -> Option<u64> {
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
        self.configure(&mut scenario.settings);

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
    fn name(&self) -> String {
        self.to_string()
    }

    fn declaration(&self, settings: &RunSettings) -> DeclaredSystem {
        declared_system(&*self.instantiate(settings).cluster)
    }

    fn runner(&self) -> Box<dyn Runner + '_> {
        Box::new(InProcessRunner {
            system: *self,
            options: RunOptions::default(),
        })
    }

    fn output_dir(&self) -> PathBuf {
        "target/schism".into()
    }

    fn replay_command(&self, recording: &Path) -> String {
        format!("cargo run -- replay {}", recording.display())
    }
}

/// Runs `cases` on all cores, a few ahead of the caller. The results are returned in order, so up to the first error, none
/// depends on the number of cores, which `RAYON_NUM_THREADS` overrides.
pub(crate) fn run_in_parallel<T: Sync>(
    cases: &[T],
    run: impl Fn(&T) -> Result<RunSummary, RunError> + Sync,
) -> impl Iterator<Item = Result<RunSummary, RunError>> {
    let batches = cases.chunks(CASES_PER_CORE * rayon::current_num_threads());
    batches.flat_map(move |batch| run_batch(batch, &run))
}

/// Runs `cases` in parallel. Those after an error repeat it, because each run that hangs would take minutes.
fn run_batch<T: Sync>(
    cases: &[T],
    run: &(impl Fn(&T) -> Result<RunSummary, RunError> + Sync),
) -> Vec<Result<RunSummary, RunError>> {
    let errors: Vec<OnceLock<RunError>> = vec![OnceLock::new(); cases.len()];
    let run_case = |(index, case)| {
        if let Some(earlier) = errors[..index].iter().find_map(OnceLock::get) {
            return Err(earlier.clone());
        }
        run(case).map_err(|error| errors[index].get_or_init(|| error).clone())
    };

    cases.par_iter().with_max_len(1).enumerate().map(run_case).collect()
}
