//! The functions that `#[schism::test]` calls to run a test.

use crate::build_directory::output_dir;
use crate::isolated_runner::IsolatedRunner;
use crate::progress_line::ProgressLine;
use crate::scripted_cluster::{Cluster, TestReturn};
use crate::search_runner::SearchRunner;
use crate::service_adapter::{TestInstance, TestTarget};
use crate::service_traits::Service;
use crate::test_driver::TestDriver;
use crate::test_failure::TestFailure;
use crate::test_settings::{Isolation, REPLAY_VAR, ReplayReport, TestSettings};
use crate::{failure_report, scripted_run};
use schism_run::systems::registry::SystemInstance;
use schism_run::{RunError, RunTarget};
use schism_scenario::{RunInput, RunSettings, override_nemesis};
use schism_search::test_options::{TestOptions, is_single_seed};
use schism_trace::rng::seed_range::{SEED_ENV_VAR, SEEDS_ENV_VAR};
use std::future::Future;
use std::path::Path;
use std::sync::Arc;

impl TestSettings {
    /// Runs the test, calling `factory` to create the system under test for each run.
    ///
    /// # Panics
    /// Panics if the test fails, after printing a report to stderr.
    pub fn run<T: TestTarget>(&self, factory: fn() -> T) {
        let name = self.qualified_name();
        self.run_with_factory(
            move |settings| factory().instantiate(&name, settings),
            ReplayReport::Operations,
            TestDriver::search_seeds,
        );
    }

    /// Runs the scripted test `test_fn`, calling `factory` to create the service for each run.
    ///
    /// # Panics
    /// Panics if the test fails, after printing a report to stderr.
    pub fn run_scripted<S, F>(&self, factory: fn() -> S, test_fn: fn(Cluster<S>) -> F)
    where
        S: Service,
        F: Future<Output: TestReturn> + 'static,
    {
        let name = self.qualified_name();
        self.run_with_factory(
            move |settings| Ok(scripted_run::instantiate(&name, factory(), settings, test_fn)),
            ReplayReport::Operations,
            TestDriver::search_seeds,
        );
    }

    /// Runs a test in which `search` chooses the runs, and returns the report of any failure. Recordings and regressions are
    /// replayed as for any other test.
    ///
    /// # Panics
    /// Panics if the test fails, after printing a report to stderr.
    pub fn run_search(
        &self,
        factory: impl Fn(&RunSettings) -> SystemInstance + Send + Sync + 'static,
        search: impl FnOnce(SearchRunner<'_>) -> Result<(), String>,
    ) {
        let name = self.qualified_name();
        let instantiate = move |settings: &RunSettings| {
            let SystemInstance { cluster } = factory(settings);
            let target = RunTarget {
                name: name.clone(),
                cluster,
            };
            Ok(TestInstance {
                target,
                driver: None,
                tolerate: None,
            })
        };

        self.run_with_factory(instantiate, ReplayReport::Steps, |driver| {
            if is_single_seed() {
                return Err(TestFailure::Harness(format!(
                    "{SEED_ENV_VAR} does not apply, because a seed does not identify a case of this test; repeat a run \
                     with {REPLAY_VAR}, or generate other cases with {SEEDS_ENV_VAR}"
                )));
            }
            search(SearchRunner(driver)).map_err(TestFailure::Search)
        });
    }

    fn run_with_factory(
        &self,
        factory: impl Fn(&RunSettings) -> Result<TestInstance, RunError> + Send + Sync + 'static,
        replay_report: ReplayReport,
        search: impl FnOnce(&TestDriver) -> Result<(), TestFailure>,
    ) {
        let shows_output = is_single_seed() || std::env::var_os(REPLAY_VAR).is_some();
        // Capturing the output of a single run requires a separate process.
        let isolation = if shows_output {
            Isolation::Process
        } else {
            self.isolation
        };

        let runner = Arc::new(IsolatedRunner {
            settings: TestSettings {
                isolation,
                ..self.clone()
            },
            factory: Box::new(factory),
            output_dir: output_dir(),
            needs_mounts: false.into(),
        });
        if runner.run_as_child() {
            return;
        }

        let result = self.load_input().and_then(|input| {
            let driver = TestDriver {
                runner,
                input,
                replay_report,
                options: TestOptions::from_env()?,
                progress: ProgressLine::start(),
            };
            driver.run_test(search)
        });
        if let Err(failure) = result {
            failure_report::fail(self, &failure);
        }
    }

    /// Loads the scenario and applies the test's nemesis overrides.
    fn load_input(&self) -> Result<RunInput, TestFailure> {
        let is_built_in = schism_scenario::built_in_sources()
            .iter()
            .any(|(name, _)| *name == self.scenario);
        let input = if self.scenario.is_empty() {
            scripted_run::single_site_scenario(self.nodes, self.location.function)?.into()
        } else if is_built_in {
            schism_scenario::load_input(self.scenario, None)?
        } else {
            let path = Path::new(self.location.manifest_dir).join(self.scenario);
            schism_scenario::load_input(&path.display().to_string(), None)?
        };

        if self.is_scripted {
            let scenario = input.into_scenario(self.scenario)?;
            let unused_keys = scenario.dropped_fields(schism_scenario::ScenarioDriver::ScriptedTest);
            // A built-in scenario only lends its sites, because the user cannot edit it.
            if !is_built_in && !unused_keys.is_empty() {
                return Err(TestFailure::Harness(format!(
                    "a scripted test makes its own requests and faults, so remove `{}` from {}",
                    unused_keys.join("`, `"),
                    self.scenario
                )));
            }
            return Ok(scripted_run::without_faults(&scenario.settings).into());
        }
        if self.nemesis.is_empty() {
            return Ok(input);
        }

        let mut scenario = input.into_scenario(self.scenario)?;
        override_nemesis(&mut scenario, self.nemesis).map_err(|error| TestFailure::Harness(error.to_string()))?;
        scenario.validate()?;
        Ok(scenario.into())
    }
}
