//! Why a test fails, as data; `story.rs` puts it into words.

use super::runner::Ran;
use crate::run::vacuity::tally::Shortfall;
use crate::shrink::Shrunk;
use std::path::PathBuf;

/// Why a test fails.
pub(super) enum Failure {
    /// A run broke something.
    Broken(Box<Broken>),
    /// Nothing broke, but too many runs prove nothing.
    Inconclusive(Shortfall),
    /// The test could not be carried out, or two runs of one seed differ.
    Harness(String),
}

/// A run that broke something.
pub(super) struct Broken {
    pub origin: Origin,
    /// The run. Its `table` and `attempts` are those of the shrunk run, if there is one.
    pub ran: Ran,
    /// The same, shrunk.
    pub smaller: Option<Smaller>,
    /// Where it was kept among the regressions, if that was asked for.
    pub saved: Option<Result<PathBuf, String>>,
}

/// What was run.
pub(super) enum Origin {
    /// A seed, the `count`-th of `seeds`.
    Seed { seed: u64, count: u64, seeds: u64 },
    /// A file kept among the regressions.
    Regression(PathBuf),
    /// A file that was asked for.
    Replay(PathBuf),
}

/// A shrunk run and its file.
pub(super) struct Smaller {
    pub file: PathBuf,
    pub shrunk: Shrunk,
    /// Whether an earlier test shrunk it.
    pub is_old: bool,
    /// What shrinking was allowed to spend, in simulated seconds.
    pub budget_s: u64,
}
