//! Shared runs for the unit tests, computed once.

use schism::run::{CompletedRun, RunOptions, RunOutcome, System, SystemComparison, compare};
use std::sync::LazyLock;

/// `split-brain` under `raft` and `dual-primary`, seed 7.
pub(crate) static SPLIT_BRAIN: LazyLock<SystemComparison> = LazyLock::new(|| {
    let scenario = schism::scenario::load("split-brain").unwrap().prefer_fast();
    compare(&scenario, &[System::RAFT, System::DUAL_PRIMARY], 7, &RunOptions::default()).unwrap()
});

/// Returns a passing run of `raft`.
pub(crate) fn passing() -> CompletedRun {
    SPLIT_BRAIN.runs[0].clone()
}

/// Returns a run of `dual-primary` with a split-brain.
pub(crate) fn failing() -> CompletedRun {
    SPLIT_BRAIN.runs[1].clone()
}

/// Returns the outcome of [`passing`] with its seed replaced.
pub(crate) fn outcome(seed: u64) -> RunOutcome {
    RunOutcome { seed, ..SPLIT_BRAIN.runs[0].outcome.clone() }
}
