//! Counts the seeds needed to detect an injected bug.
//!
//! A seed detects a bug if a history or protocol check fails, the failure is reproducible, and the system without the
//! bug passes the same seed. A panic or hang alone does not count, because detecting one requires no checker.

use crate::statistics::median_and_max;
use schism::check::CheckName;
use schism::rng::seed_range::SeedRange;
use schism::run::{RunOptions, RunOutcome, Verdict, run};
use schism::scenario::Scenario;
use schism_core::sweep::{SeedResult, SweepConfig, sweep};
use schism_engines::systems::injected_bugs::Bug;
use std::collections::{BTreeMap, BTreeSet};

/// The distance between the starting seeds of consecutive trials.
const START_SEED_STRIDE: u64 = 1_000_000;

/// Limits for measuring the detection of one bug.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DetectionConfig {
    /// The number of trials. Each trial starts at a different seed and runs until it detects the bug.
    pub trials: u64,
    /// The maximum number of seeds in each trial.
    pub max_seeds: u64,
    /// The worker pool configuration.
    pub pool: SweepConfig,
}

/// Detection statistics for one bug.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DetectionStats {
    /// The number of seeds to detection in each trial, or `None` if the trial did not detect the bug.
    pub trials: Vec<Option<u64>>,
    /// The number of seeds run in all trials.
    pub total_seeds: u64,
    /// The first seed that detected the bug.
    pub first_seed: Option<u64>,
    /// The number of detections in which each check failed.
    pub checks: BTreeMap<CheckName, u64>,
    /// The highest-priority check that failed in the first detection.
    pub primary_check: Option<CheckName>,
    /// The number of seeds in which a process panicked and no check failed.
    pub panics: u64,
    /// The number of seeds that hung.
    pub hangs: u64,
    /// The number of seeds in which the system without the bug also fails.
    pub baseline_failures: u64,
}

impl DetectionStats {
    /// Returns `true` if any trial detected the bug.
    pub(crate) fn is_detected(&self) -> bool {
        self.detection_count() > 0
    }

    /// Returns the number of trials that detected the bug.
    pub(crate) fn detection_count(&self) -> u64 {
        self.trials.iter().flatten().count() as u64
    }

    /// Returns the lower median of the number of seeds to detection over all trials, or `None` if fewer than half of
    /// them detected the bug.
    pub(crate) fn median_seeds(&self) -> Option<u64> {
        median_and_max(self.trials.iter().copied()).0
    }
}

/// The result of running one seed with an injected bug.
#[derive(Debug, Clone, PartialEq, Eq)]
enum DetectionResult {
    NotDetected,
    /// The checks that failed, in priority order.
    Detected(Vec<CheckName>),
    Panic,
    BaselineFails,
}

/// Returns the distinct failed checks in priority order, excluding panics.
fn failed_checks(outcome: &RunOutcome) -> Vec<CheckName> {
    let mut seen = BTreeSet::new();
    let checks = outcome.violations.iter().map(|violation| violation.check);
    checks.filter(|check| *check != CheckName::Panic && seen.insert(*check)).collect()
}

/// Runs `seed` with the bug. If a check fails, confirms the failure with two more runs of the seed: one without the bug
/// and one with it.
///
/// # Panics
/// Panics if a run is rejected or if the seed does not replay identically. Injected bugs should never cause either.
fn classify_seed(scenario: &Scenario, bug: Bug, seed: u64, options: &RunOptions) -> DetectionResult {
    let run_system =
        |system| run(scenario, system, seed, options).expect("the embedded scenario should be valid").outcome;
    let outcome = run_system(bug.system());
    let checks = failed_checks(&outcome);
    if checks.is_empty() {
        return if outcome.verdict == Verdict::Violation {
            DetectionResult::Panic
        } else {
            DetectionResult::NotDetected
        };
    }
    if run_system(bug.info().base.system()).verdict == Verdict::Violation {
        return DetectionResult::BaselineFails;
    }
    assert_eq!(run_system(bug.system()).digest, outcome.digest, "seed {seed} of {bug} does not replay identically");
    DetectionResult::Detected(checks)
}

/// Measures the number of seeds needed to detect `bug`. Calls `on_seed` after each counted seed.
pub(crate) fn measure_detection(
    scenario: &Scenario,
    bug: Bug,
    config: &DetectionConfig,
    options: &RunOptions,
    mut on_seed: impl FnMut(),
) -> DetectionStats {
    let mut stats = DetectionStats::default();
    let chunk_size = config.pool.jobs.max(1) as u64 * 2;
    for start in (0..config.trials).map(|start| start * START_SEED_STRIDE) {
        let mut trial_seeds = 0;
        let mut is_detected = false;
        while !is_detected && trial_seeds < config.max_seeds {
            let end = (trial_seeds + chunk_size).min(config.max_seeds);
            let seeds = SeedRange::new(start + trial_seeds, start + end).expect("the seed range should not be empty");
            let (scenario, options) = (scenario.clone(), *options);
            sweep(
                seeds,
                &config.pool,
                move |seed| classify_seed(&scenario, bug, seed, &options),
                |seed, result| {
                    // Ignore the rest of the chunk once the bug has been detected.
                    if is_detected {
                        return;
                    }
                    trial_seeds += 1;
                    on_seed();
                    match result {
                        SeedResult::Completed(DetectionResult::Detected(checks)) => {
                            is_detected = true;
                            stats.first_seed = stats.first_seed.or(Some(seed));
                            stats.primary_check = stats.primary_check.or(checks.first().copied());
                            checks.into_iter().for_each(|check| *stats.checks.entry(check).or_default() += 1);
                        }
                        SeedResult::Completed(DetectionResult::NotDetected) => {}
                        SeedResult::Completed(DetectionResult::BaselineFails) => stats.baseline_failures += 1,
                        SeedResult::Completed(DetectionResult::Panic) | SeedResult::Panicked(_) => stats.panics += 1,
                        SeedResult::Hung => stats.hangs += 1,
                    }
                },
            );
        }
        stats.total_seeds += trial_seeds;
        stats.trials.push(is_detected.then_some(trial_seeds));
    }
    stats
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn obvious_bug_is_detected_and_search_stops_at_budget() {
        let mut scenario = schism::scenario::load(crate::bug_detection::DETECTION_SCENARIO)
            .expect("the scenario should be embedded")
            .prefer_fast();
        scenario.workload.operations = 300;
        let pool = SweepConfig { jobs: 1, seed_timeout: Duration::from_secs(600) };
        let config = DetectionConfig { trials: 2, max_seeds: 3, pool };
        let stats = measure_detection(&scenario, Bug::CasOutsideLog, &config, &RunOptions::default(), || ());
        assert!(stats.is_detected() && stats.first_seed.is_some() && stats.total_seeds <= 6, "{stats:?}");
        assert!(stats.checks.contains_key(&CheckName::Linearizability), "{stats:?}");
        // Without a nemesis, no disk fault can expose this bug.
        scenario.nemesis = None;
        let undetected = measure_detection(
            &scenario,
            Bug::TruncationLost,
            &DetectionConfig { max_seeds: 2, ..config },
            &RunOptions::default(),
            || (),
        );
        assert_eq!(undetected, DetectionStats { trials: vec![None; 2], total_seeds: 4, ..DetectionStats::default() });
    }
}
