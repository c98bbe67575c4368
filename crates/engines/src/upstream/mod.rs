//! Reproductions of real bugs in published consensus engines.
//!
//! Each reproduction is a file in `crates/engines/upstream/`. It contains a shrunk recording and an `[upstream]`
//! table that names the affected release, the fix and the upstream reports, and maps each step of the run to lines in
//! the published source.
//!
//! `examples/upstream/run` builds the affected release and the fix, and shows that the recording fails with the former
//! and passes with the latter. The engine versions in this build do not have the bugs, so every recording passes here.

mod bug_metadata;

pub use bug_metadata::{ReproductionStep, UpstreamBug, UpstreamFix, UpstreamIssueLink};

use schism::scenario::{ExplicitRun, Scenario, ScenarioError, TomlDocument};
use toml::de::DeTable;

macro_rules! reproductions {
    ($($name:literal),* $(,)?) => {
        /// The name and contents of each file in `crates/engines/upstream/`, in presentation order.
        const REPRODUCTIONS: &[(&str, &str)] =
            &[$(($name, include_str!(concat!("../../upstream/", $name, ".toml")))),*];
    };
}

reproductions![
    "commit-without-quorum",
    "vote-seen-is-vote-granted",
    "orphaned-replication",
    "read-after-restart",
    "follower-behind-purged-log",
    "decided-index-goes-back",
    "restored-leader",
];

/// A bug in a published release, with a recorded run that reproduces it.
#[derive(Debug, Clone, PartialEq)]
pub struct BugReproduction {
    /// The recorded run. Its description explains the bug.
    pub scenario: Scenario,
    /// The affected release, the fix, the upstream reports and the source locations.
    pub bug: UpstreamBug,
}

impl BugReproduction {
    /// Parses and validates a reproduction. `file` is used in error messages.
    ///
    /// # Errors
    /// Returns an error if the text is not a valid recorded run, or if its `[upstream]` table is missing or invalid.
    ///
    /// # Panics
    /// Panics if text that parses as a scenario is not valid TOML, which cannot happen.
    pub fn parse(file: &str, text: &str) -> Result<BugReproduction, ScenarioError> {
        let scenario = Scenario::parse(file, text)?;
        let document = TomlDocument { file, text };
        let root = DeTable::parse(text).expect("text that parses as a scenario should be valid TOML").into_inner();
        let Some(table) = root.get("upstream") else {
            return Err(document.error(
                0..0,
                "missing table `upstream`",
                "add an `[upstream]` table like those of the other reproductions",
            ));
        };
        let bug: UpstreamBug = document.deserialize(table)?;
        let Some(explicit) = &scenario.explicit else {
            let help = "record a run with `run --save` or `shrink`";
            return Err(document.error(0..0, "a reproduction must contain a recorded run", help));
        };
        bug.validate(explicit).map_err(|(problem, help)| document.error(table.span(), problem, help))?;
        Ok(BugReproduction { scenario, bug })
    }

    /// Returns the name used on the command line.
    pub fn name(&self) -> &str {
        &self.scenario.name
    }

    /// Returns the recording: the seed, system, schedule and failed checks.
    ///
    /// # Panics
    /// Panics if the scenario has no recording. [`parse`](Self::parse) rejects such files.
    pub fn recording(&self) -> &ExplicitRun {
        self.scenario.explicit.as_ref().expect("a reproduction should contain a recorded run")
    }
}

/// Returns all reproductions, in presentation order.
///
/// # Panics
/// Panics if an embedded file is invalid. The test suite parses every file.
pub fn reproductions() -> Vec<BugReproduction> {
    REPRODUCTIONS.iter().map(parse_embedded).collect()
}

/// Returns the reproduction called `name`, if there is one.
///
/// # Panics
/// Panics if the embedded file is invalid.
pub fn find_reproduction(name: &str) -> Option<BugReproduction> {
    REPRODUCTIONS.iter().find(|(known, _)| *known == name).map(parse_embedded)
}

/// Returns the names of all reproductions.
pub fn reproduction_names() -> Vec<&'static str> {
    REPRODUCTIONS.iter().map(|(name, _)| *name).collect()
}

/// Returns the path of a reproduction's file, relative to the repository root.
pub fn reproduction_path(name: &str) -> String {
    format!("crates/engines/upstream/{name}.toml")
}

fn parse_embedded((name, text): &(&str, &str)) -> BugReproduction {
    let reproduction =
        BugReproduction::parse(&reproduction_path(name), text).expect("embedded reproductions should be valid");
    assert_eq!(reproduction.name(), *name, "a reproduction must be named after its file");
    reproduction
}
