//! Runs for the unit tests, made once.

use schism::run::{Comparison, Options, Outcome, Run, System, compare};
use std::sync::LazyLock;

/// `split-brain` under `raft` and `dual-primary`, seed 7.
pub(crate) static SPLIT_BRAIN: LazyLock<Comparison> = LazyLock::new(|| {
    let scenario = schism::scenario::load("split-brain").unwrap().prefer_fast();
    compare(&scenario, &[System::RAFT, System::DUAL_PRIMARY], 7, &Options::default()).unwrap()
});

/// A run of `raft` that passes.
pub(crate) fn passing() -> Run {
    SPLIT_BRAIN.runs[0].clone()
}

/// A run of `dual-primary` with a split-brain.
pub(crate) fn failing() -> Run {
    SPLIT_BRAIN.runs[1].clone()
}

/// The outcome of [`passing`], labelled with another seed.
pub(crate) fn outcome(seed: u64) -> Outcome {
    Outcome { seed, ..SPLIT_BRAIN.runs[0].outcome.clone() }
}
