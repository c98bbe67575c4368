//! The settings of a test: its location, the arguments of its attribute, and the environment variables that it reads.

use schism_checks::linearizability::SearchBudget;

/// The environment variable that names a file to replay instead of running seeds.
pub(crate) const REPLAY_VAR: &str = "SCHISM_REPLAY";
/// The environment variable that enables the HTML report for a failing run.
pub(crate) const HTML_VAR: &str = "SCHISM_HTML";

/// The directory of regression files, relative to the package root.
pub(crate) const REGRESSIONS_DIR: &str = "sims/regressions";

/// The source location of a test function, as captured by `#[schism::test]`.
#[derive(Debug, Clone)]
pub struct TestLocation {
    /// The module path, including the crate name (`module_path!()`).
    pub module: &'static str,
    /// The name of the test function.
    pub function: &'static str,
    /// The package name (`CARGO_PKG_NAME`).
    pub package: &'static str,
    /// The package root (`CARGO_MANIFEST_DIR`).
    pub manifest_dir: &'static str,
    /// The source file (`file!()`).
    pub file: &'static str,
    /// The enabled features of the package.
    pub features: &'static [&'static str],
}

impl TestLocation {
    /// Returns the test name as used by libtest, without the crate name.
    pub fn libtest_name(&self) -> String {
        match self.module.split_once("::") {
            Some((_crate_name, module)) => format!("{module}::{}", self.function),
            None => self.function.to_owned(),
        }
    }
}

/// The mechanism that isolates the runs of a test from each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Isolation {
    /// Each run has its own process. Required for code that calls `tokio::spawn` or keeps state in statics.
    #[default]
    Process,
    /// Each run has its own thread in the test process. Requires all tasks to be started with `Host::spawn`.
    Thread,
}

/// The way in which a test explains the violation of a replayed recording.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplayReport {
    /// The evidence of the check, and the operations that it involves.
    Operations,
    /// The steps that led to the violation, as in the failure of a property test.
    Steps,
}

/// The settings specified by the test attribute.
#[derive(Debug, Clone)]
pub struct TestSettings {
    /// The location of the test function.
    pub location: TestLocation,
    /// The name of a built-in scenario, or a path relative to the package root. If empty, the test uses a single site.
    pub scenario: &'static str,
    /// The number of nodes if there is no scenario.
    pub nodes: u16,
    /// Whether the test function drives the run itself.
    pub is_scripted: bool,
    /// The number of seeds to run, unless overridden by the environment.
    pub seeds: u64,
    /// How runs are isolated from each other.
    pub isolation: Isolation,
    /// The percentage of the seeds that may be inconclusive for any reason, instead of what the scenario declares.
    pub inconclusive_percent: Option<u64>,
    /// The budget for checking one key in one run.
    pub budget: SearchBudget,
    /// Overrides for the scenario's nemesis, as the contents of an inline TOML table. May be empty.
    pub nemesis: &'static str,
}

impl TestSettings {
    /// Returns the settings of a test that runs 20 seeds of `scenario`.
    pub fn new(location: TestLocation, scenario: &'static str) -> TestSettings {
        TestSettings {
            location,
            scenario,
            nodes: 0,
            is_scripted: false,
            seeds: 20,
            isolation: Isolation::default(),
            inconclusive_percent: None,
            budget: SearchBudget::default(),
            nemesis: "",
        }
    }

    /// Returns the settings of a scripted test that runs 5 seeds.
    pub fn new_scripted(location: TestLocation, scenario: &'static str, nodes: u16) -> TestSettings {
        TestSettings {
            nodes,
            is_scripted: true,
            seeds: 5,
            ..TestSettings::new(location, scenario)
        }
    }

    /// Returns `true` if the test passes even without a conclusive run.
    pub(crate) fn allows_inconclusive(&self) -> bool {
        self.inconclusive_percent.is_some_and(|percent| percent >= 100)
    }

    /// Returns the fully qualified test name, as stored in regression files.
    pub(crate) fn qualified_name(&self) -> String {
        format!("{}::{}", self.location.module, self.location.function)
    }
}
