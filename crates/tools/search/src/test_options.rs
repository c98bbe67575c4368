//! The environment variables with which a user controls the search of a test.

use schism_run::{ErrorClass, RunError};
use schism_trace::rng::seed_range::{SEED_ENV_VAR, SEEDS_ENV_VAR, SeedRange};
use std::num::NonZeroUsize;
use std::str::FromStr;

/// The environment variable that sets the number of concurrent runs.
pub const JOBS_VAR: &str = "SCHISM_JOBS";
/// The environment variable that sets the shrink budget, in simulated seconds. A value of 0 disables shrinking.
pub const SHRINK_VAR: &str = "SCHISM_SHRINK";
/// The environment variable that saves a failing run as a regression test.
pub const SAVE_VAR: &str = "SCHISM_SAVE";

/// The choices of the user. Each kind of test has its own defaults.
#[derive(Debug, Clone, Copy, Default)]
pub struct TestOptions {
    /// The seeds to run.
    pub seeds: Option<SeedRange>,
    /// The number of concurrent runs.
    pub jobs: Option<NonZeroUsize>,
    /// The simulated time for minimizing a failure.
    pub shrink_budget_ms: Option<u64>,
    /// Whether to save a failure as a regression test.
    pub saves_failure: bool,
}

impl TestOptions {
    /// Reads all variables, so that an invalid one is noticed before a run fails.
    ///
    /// # Errors
    /// Returns an error if a value is invalid.
    pub fn from_env() -> Result<TestOptions, RunError> {
        let mut seeds = None;
        if is_single_seed() || std::env::var_os(SEEDS_ENV_VAR).is_some() {
            let range = SeedRange::from_env(1).map_err(|error| RunError::new(ErrorClass::InvalidInput, error))?;
            seeds = Some(range);
        }

        let budget_s: Option<u64> = parse_var(SHRINK_VAR, "a budget in simulated seconds, or 0 to disable shrinking")?;
        Ok(TestOptions {
            seeds,
            jobs: jobs_from_env()?,
            shrink_budget_ms: budget_s.map(|seconds| seconds.saturating_mul(1000)),
            saves_failure: std::env::var(SAVE_VAR).is_ok_and(|value| value != "0"),
        })
    }
}

/// Returns `true` if the user has requested one seed, in order to examine its run.
pub fn is_single_seed() -> bool {
    std::env::var_os(SEED_ENV_VAR).is_some()
}

/// Returns the number of concurrent runs, if the user has set it.
///
/// # Errors
/// Returns an error if the value is invalid.
pub fn jobs_from_env() -> Result<Option<NonZeroUsize>, RunError> {
    parse_var(JOBS_VAR, "a positive integer")
}

fn parse_var<T: FromStr>(name: &str, expected: &str) -> Result<Option<T>, RunError> {
    let Ok(text) = std::env::var(name) else { return Ok(None) };
    match text.parse() {
        Ok(value) => Ok(Some(value)),
        Err(_) => {
            let message = format!("invalid {name} value `{text}`: expected {expected}");
            Err(RunError::new(ErrorClass::InvalidInput, message))
        }
    }
}
