//! The test as `#[schism::test]` makes it: its settings, and the check of what it tests under them.

use super::cluster::{Fresh, Tested};
use super::failure::Failure;
use super::play;
use super::progress::Progress;
use super::runner::Runner;
use super::runs::{Runs, target_folder};
use super::script::{Cluster, Ending};
use super::service::Service;
use super::settings::{Isolation, Place, REPLAY, Settings};
use super::story;
use crate::check::linearizability::Budget;
use crate::rng::seeds::SEED;
use crate::run::RunError;
use crate::run::vacuity::tally::Inconclusive;
use crate::scenario::{self, Nemesis, Scenario};
use std::future::Future;
use std::path::Path;
use std::sync::Arc;

/// A test, as `#[schism::test]` describes it. Each argument of the attribute is a method here.
#[derive(Debug, Clone)]
pub struct Test {
    settings: Settings,
}

impl Test {
    /// A test of 20 seeds of a scenario, which is the name of one that this crate carries, or a file in the package.
    pub fn new(place: Place, scenario: &'static str) -> Test {
        let (isolation, inconclusive, budget) = Default::default();
        let (seeds, nemesis, nodes, is_code) = (20, "", 0, false);
        Test { settings: Settings { place, scenario, nodes, is_code, seeds, isolation, inconclusive, budget, nemesis } }
    }

    /// A test that is code: five seeds of so many nodes at one site, unless a scenario has others.
    pub fn code(place: Place, scenario: &'static str, nodes: u16) -> Test {
        let Test { settings } = Test::new(place, scenario);
        Test { settings: Settings { nodes, is_code: true, seeds: 5, ..settings } }
    }

    /// How many seeds are tried unless `SCHISM_SEEDS` says otherwise.
    #[must_use]
    pub fn seeds(self, seeds: u64) -> Test {
        Test { settings: Settings { seeds, ..self.settings } }
    }

    /// How runs are kept apart.
    #[must_use]
    pub fn isolation(self, isolation: Isolation) -> Test {
        Test { settings: Settings { isolation, ..self.settings } }
    }

    /// What happens to the test if seeds prove nothing.
    #[must_use]
    pub fn inconclusive(self, inconclusive: Inconclusive) -> Test {
        Test { settings: Settings { inconclusive, ..self.settings } }
    }

    /// What checking one key of a run may cost.
    #[must_use]
    pub fn budget(self, budget: Budget) -> Test {
        Test { settings: Settings { budget, ..self.settings } }
    }

    /// Fields of [`Nemesis`] in place of the scenario's own, as TOML within braces: `faults = 4, ranges = { drift_ppm = 200 }`.
    /// Of `ranges` only what is named is replaced.
    #[must_use]
    pub fn nemesis(self, fields: &'static str) -> Test {
        Test { settings: Settings { nemesis: fields, ..self.settings } }
    }

    /// Runs the test.
    ///
    /// # Panics
    /// When the test fails; the report is on stderr.
    pub fn check<T: Tested>(&self, make: fn() -> T) {
        let name = self.settings.name();
        self.check_runs(move |scenario, seed| make().fresh(&name, scenario, seed));
    }

    /// Runs a test that is code.
    ///
    /// # Panics
    /// As [`Test::check`].
    pub fn play<S, F>(&self, make: fn() -> S, code: fn(Cluster<S>) -> F)
    where
        S: Service,
        F: Future<Output: Ending> + 'static,
    {
        let name = self.settings.name();
        self.check_runs(move |_, _| Ok(play::fresh(&name, make(), code)));
    }

    fn check_runs(&self, make: impl Fn(&Scenario, u64) -> Result<Fresh, RunError> + Send + Sync + 'static) {
        let is_shown = [SEED, REPLAY].iter().any(|variable| std::env::var_os(variable).is_some());
        // What one run prints is told apart by its process.
        let isolation = if is_shown { Isolation::Process } else { self.settings.isolation };
        let scenario = match self.load() {
            Ok(scenario) => scenario,
            Err(error) => return story::fail(&self.settings, &Failure::Harness(error)),
        };
        let (settings, make) = (Settings { isolation, ..self.settings.clone() }, Box::new(make));
        let runner = Arc::new(Runner { settings, scenario, make, folder: target_folder(), mounts: false.into() });
        if runner.run_as_child() {
            return;
        }
        if let Err(failure) = (Runs { runner, progress: Progress::default() }).carry_out() {
            story::fail(&self.settings, &failure);
        }
    }

    /// The scenario: one that this crate carries, or a file of the package; with the nemesis of the test.
    fn load(&self) -> Result<Scenario, String> {
        let Settings { place, scenario: named, nemesis, nodes, is_code, .. } = &self.settings;
        if named.is_empty() {
            return play::site_of(*nodes, place.function);
        }
        let is_carried = scenario::embedded().iter().any(|(name, _)| name == named);
        let path = Path::new(place.folder).join(named).display().to_string();
        let mut scenario = scenario::load(if is_carried { named } else { &path }).map_err(|error| error.plain())?;
        if *is_code {
            return Ok(play::quiet(scenario));
        }
        if !nemesis.is_empty() {
            scenario.nemesis = Some(self.nemesis_over(scenario.nemesis.unwrap_or_default())?);
            scenario.check().map_err(|error| error.plain())?;
        }
        Ok(scenario)
    }

    /// A nemesis with the test's own fields.
    fn nemesis_over(&self, nemesis: Nemesis) -> Result<Nemesis, String> {
        let fields = self.settings.nemesis;
        let wrong = |error: &dyn std::fmt::Display| format!("nemesis = \"{fields}\": {error}");
        let given: toml::Table =
            toml::from_str(&format!("nemesis = {{ {fields} }}")).map_err(|error| wrong(&error.message()))?;
        let mut fields = toml::Table::try_from(nemesis).map_err(|error| wrong(&error))?;
        let toml::Value::Table(given) = &given["nemesis"] else { unreachable!("braces make a table") };
        for (name, value) in given {
            match (fields.get_mut(name), value) {
                (Some(toml::Value::Table(ranges)), toml::Value::Table(given)) => ranges.extend(given.clone()),
                _ => drop(fields.insert(name.clone(), value.clone())),
            }
        }
        fields.try_into().map_err(|error: toml::de::Error| wrong(&error.message()))
    }
}
