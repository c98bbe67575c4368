//! Selects lessons and runs them in this process.
//!
//! Running every lesson takes more than a minute on two cores, so most tests use only the short ones.

use schism_lesson_models::predictions::CheckedClaim;
use schism_lessons::lessons::{LessonFile, VariantComparison, builtin_lessons, compare_variants, find_lesson};
use schism_trace::rng::seed_range::SEEDS_ENV_VAR;

pub(crate) const RAFT_LESSONS: [&str; 5] = [
    "raft-intro",
    "raft-election",
    "raft-replication",
    "raft-log-repair",
    "raft-figure-8",
];

/// Returns the lessons that run in a second or two.
fn short_lessons() -> impl Iterator<Item = LessonFile> {
    [
        "split-brain",
        "one-request",
        "latency-not-bandwidth",
        "tcp-states",
        "syn-backlog",
        "connection-storm",
        "tls-handshake-storm",
        "million-connections",
        "head-of-line",
        "retry-storm",
        "consistent-hashing",
    ]
    .into_iter()
    .chain(RAFT_LESSONS)
    .map(|name| find_lesson(name).unwrap())
}

/// Returns the short lessons, or all of them if `SCHISM_SEEDS` is set.
pub(crate) fn selected_lessons() -> Vec<LessonFile> {
    if std::env::var_os(SEEDS_ENV_VAR).is_some() {
        builtin_lessons()
    } else {
        short_lessons().collect()
    }
}

/// Runs all variants of a lesson with one seed.
pub(crate) fn run_lesson(file: &LessonFile, seed: u64) -> VariantComparison {
    compare_variants(&*file.model, file.model.variants(), seed).unwrap()
}

pub(crate) fn failed_claims(claims: &[CheckedClaim]) -> Vec<String> {
    let describe = |claim: &CheckedClaim| {
        format!(
            "{}: {}: predicted {:.3}, measured {:.3?}, tolerance {:.3} {}",
            claim.variant, claim.name, claim.predicted, claim.measured, claim.tolerance, claim.unit
        )
    };
    claims.iter().filter(|claim| !claim.holds).map(describe).collect()
}
