//! The settings of a test: its location, the arguments of its attribute, and the environment variables that it reads.

use crate::check::linearizability::Budget;
use crate::run::vacuity::tally::Inconclusive;

/// Names a file to run instead of seeds.
pub(super) const REPLAY: &str = "SCHISM_REPLAY";
/// Whether a failing run is shown as a page.
pub(super) const HTML: &str = "SCHISM_HTML";
/// Whether a failing run is kept among the regressions.
pub(super) const SAVE: &str = "SCHISM_SAVE";
/// How many runs are made at once.
pub(super) const JOBS: &str = "SCHISM_JOBS";
/// What shrinking may spend, in simulated seconds; 0 turns it off.
pub(super) const SHRINK: &str = "SCHISM_SHRINK";

/// Where a test stands: what `#[schism::test]` knows about the function.
#[derive(Debug, Clone)]
pub struct Place {
    /// The module of the test function, its crate first: `module_path!()`.
    pub module: &'static str,
    /// The test function.
    pub function: &'static str,
    /// The package: `CARGO_PKG_NAME`.
    pub package: &'static str,
    /// The package's folder: `CARGO_MANIFEST_DIR`.
    pub folder: &'static str,
    /// The source file: `file!()`.
    pub file: &'static str,
}

/// How runs are kept apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Isolation {
    /// A process for each run: for code that calls `tokio::spawn`, or keeps anything in statics.
    #[default]
    Process,
    /// All runs in the test's process, each on a thread: for code that starts its tasks with `Host::spawn` only.
    Thread,
}

/// All that the attribute says.
#[derive(Debug, Clone)]
pub(super) struct Settings {
    pub place: Place,
    /// The name of a scenario that this crate carries, or a file in the package; empty: [`Settings::nodes`] at one site.
    pub scenario: &'static str,
    /// How many nodes there are without a scenario.
    pub nodes: u16,
    /// Whether the test's own code does what happens in a run.
    pub is_code: bool,
    /// How many seeds are tried, unless the environment says otherwise.
    pub seeds: u64,
    pub isolation: Isolation,
    pub inconclusive: Inconclusive,
    /// What judging one key of a run may cost.
    pub budget: Budget,
    /// Fields in place of the scenario's nemesis, as TOML within braces; may be empty.
    pub nemesis: &'static str,
}

impl Settings {
    /// The test's name, as regressions carry it.
    pub(crate) fn name(&self) -> String {
        format!("{}::{}", self.place.module, self.place.function)
    }

    /// The test's name as libtest knows it: without the crate.
    pub(crate) fn name_in_binary(&self) -> String {
        self.name().split_once("::").expect("a path begins with its crate").1.to_owned()
    }
}
