//! Runs shared by several tests. Each is computed only once.

use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_report::compare::{SystemComparison, compare};
use schism_run::{CompletedRun, RunOptions, System, execute};
use schism_scenario::{Recording, Scenario, load};
use std::sync::LazyLock;

/// The comparison of `raft` and `dual-primary` in [`scenario`] with seed 7.
pub(crate) static SPLIT_BRAIN: LazyLock<SystemComparison> =
    LazyLock::new(|| compare(scenario(), &[RAFT, DUAL_PRIMARY], 7, &RunOptions::default()).unwrap());

/// Returns the `split-brain` scenario, whose two sites are partitioned from 6 s to 18 s.
pub(crate) fn scenario() -> Scenario {
    load("split-brain").unwrap().prefer_fast()
}

/// Returns a passing run of `raft`.
pub(crate) fn passing_run() -> CompletedRun {
    SPLIT_BRAIN.runs[0].clone()
}

/// Returns a run of `dual-primary` with a split-brain.
pub(crate) fn failing_run() -> CompletedRun {
    SPLIT_BRAIN.runs[1].clone()
}

/// Converts the recording of `run` to text, and executes that text on `system`.
pub(crate) fn replay(run: &CompletedRun, system: System) -> CompletedRun {
    let recording = Recording::parse("recording", &run.to_recording().to_toml()).unwrap();
    execute(&recording.spec, system, &RunOptions::default()).unwrap()
}
