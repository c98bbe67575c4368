//! Runs shared by the unit tests. Each is computed only once.

use schism_core::run::{CompletedRun, RunOptions, RunOutcome, SystemComparison, compare};
use schism_kv::{DUAL_PRIMARY, RAFT};
use std::sync::LazyLock;

/// The comparison of `raft` and `dual-primary` in the `split-brain` scenario with seed 7.
pub(crate) static SPLIT_BRAIN: LazyLock<SystemComparison> = LazyLock::new(|| {
    let scenario = schism_core::scenario::load("split-brain").unwrap().prefer_fast();
    compare(scenario, &[RAFT, DUAL_PRIMARY], 7, &RunOptions::default()).unwrap()
});

/// Returns a passing run of `raft`.
pub(crate) fn passing_run() -> CompletedRun {
    SPLIT_BRAIN.runs[0].clone()
}

/// Returns a run of `dual-primary` with a split-brain.
pub(crate) fn failing_run() -> CompletedRun {
    SPLIT_BRAIN.runs[1].clone()
}

/// Returns the outcome of [`passing_run`] with its seed set to `seed`.
pub(crate) fn passing_outcome(seed: u64) -> RunOutcome {
    RunOutcome {
        seed,
        ..SPLIT_BRAIN.runs[0].outcome.clone()
    }
}
