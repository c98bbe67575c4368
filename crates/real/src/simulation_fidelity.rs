//! Measures how closely simulated runs match runs on real processes with the same scenario, system and seed.

use schism::history::History;
use schism::run::{CompletedRun, Verdict};
use serde::Serialize;

/// A simulated and a real run of the same seed.
pub(crate) struct RunPair {
    /// The run in the simulator.
    pub simulated: CompletedRun,
    /// The run on real processes.
    pub real: CompletedRun,
}

/// The comparison of simulated and real runs for one system and scenario.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct FidelitySummary {
    /// The name of the scenario.
    pub scenario: String,
    /// The name of the system.
    pub system: String,
    /// The number of seeds that ran in both modes.
    pub pairs: usize,
    /// The number of pairs with the same verdict and the same failed safety checks.
    pub same_verdict: usize,
    /// The number of pairs in which both runs had the same available sites. A site is available if more than half of
    /// its operations during faults were served in time.
    pub same_sites: usize,
    /// The median latency of acknowledged operations in milliseconds, as (simulated, real).
    pub latency_ms: (f64, f64),
    /// The Kolmogorov-Smirnov distance between the latency distributions, from 0 (identical) to 1 (disjoint).
    pub latency_distance: f64,
    /// The time from the end of the workload and the faults until every site was served again, as (simulated, real).
    pub recovered: (RecoveryStats, RecoveryStats),
    /// The Kolmogorov-Smirnov distance between the simulated and the real recovery times. A run that never recovered
    /// counts as having the longest recovery time.
    pub recovered_distance: f64,
    /// The median number of lost acknowledged writes per seed, as (simulated, real).
    pub lost: (u64, u64),
}

/// Statistics on the recovery times of the seeds that recovered, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct RecoveryStats {
    /// The shortest recovery time.
    pub min: u64,
    /// The median recovery time.
    pub median: u64,
    /// The longest recovery time.
    pub max: u64,
    /// The number of seeds that never recovered.
    pub never: usize,
}

impl RecoveryStats {
    /// Summarizes sorted recovery times, in which `NEVER_RECOVERED` marks a seed that did not recover.
    fn from_sorted(sorted: &[u64]) -> RecoveryStats {
        let times = &sorted[..sorted.partition_point(|time| *time < NEVER_RECOVERED)];
        RecoveryStats {
            min: times.first().copied().unwrap_or(0),
            median: median(times.to_vec()).unwrap_or(0),
            max: times.last().copied().unwrap_or(0),
            never: sorted.len() - times.len(),
        }
    }
}

/// The recovery time of a run that never recovered.
const NEVER_RECOVERED: u64 = u64::MAX;

impl FidelitySummary {
    /// Summarizes the pairs of one system and scenario. Returns `None` if there are none.
    pub(crate) fn from_pairs(pairs: &[RunPair]) -> Option<FidelitySummary> {
        let first = &pairs.first()?.real.outcome;
        let latencies = |side: fn(&RunPair) -> &CompletedRun| -> Vec<u64> {
            let mut all: Vec<u64> = pairs.iter().flat_map(|pair| latencies(&side(pair).history)).collect();
            all.sort_unstable();
            all
        };
        let (simulated, real) = (latencies(|pair| &pair.simulated), latencies(|pair| &pair.real));
        let sorted_metric = |side: fn(&RunPair) -> &CompletedRun, metric: fn(&CompletedRun) -> u64| -> Vec<u64> {
            let mut all: Vec<u64> = pairs.iter().map(|pair| metric(side(pair))).collect();
            all.sort_unstable();
            all
        };
        let both = |metric: fn(&CompletedRun) -> u64| {
            (sorted_metric(|pair| &pair.simulated, metric), sorted_metric(|pair| &pair.real, metric))
        };
        let (lost_simulated, lost_real) = both(|run| run.outcome.lost_acked_writes);
        let recovered = both(|run| run.outcome.recovered_ms.unwrap_or(NEVER_RECOVERED));
        let ms = |ns: &[u64]| median(ns.to_vec()).unwrap_or(0) as f64 / 1e6;
        Some(FidelitySummary {
            scenario: first.scenario.clone(),
            system: first.system.clone(),
            pairs: pairs.len(),
            same_verdict: pairs
                .iter()
                .filter(|pair| verdict_and_checks(&pair.simulated) == verdict_and_checks(&pair.real))
                .count(),
            same_sites: pairs
                .iter()
                .filter(|pair| available_sites(&pair.simulated) == available_sites(&pair.real))
                .count(),
            latency_ms: (ms(&simulated), ms(&real)),
            latency_distance: ks_distance(&simulated, &real),
            recovered: (RecoveryStats::from_sorted(&recovered.0), RecoveryStats::from_sorted(&recovered.1)),
            recovered_distance: ks_distance(&recovered.0, &recovered.1),
            lost: (median(lost_simulated).unwrap_or(0), median(lost_real).unwrap_or(0)),
        })
    }
}

/// Returns the verdict and the failed checks.
fn verdict_and_checks(run: &CompletedRun) -> (Verdict, Vec<String>) {
    (run.outcome.verdict, run.outcome.failed_checks())
}

/// Returns the sites that had most of their operations served in time during faults.
fn available_sites(run: &CompletedRun) -> Vec<&str> {
    let metrics = run.outcome.availability.iter().filter(|metric| metric.during == "faults");
    metrics
        .filter(|metric| metric.served.served_in_time * 2 > metric.served.offered)
        .map(|metric| metric.site.as_str())
        .collect()
}

/// Returns the latency of each acknowledged operation, in nanoseconds.
fn latencies(history: &History) -> impl Iterator<Item = u64> + '_ {
    let acknowledged = history.operations.iter().filter(|operation| operation.outcome().is_some());
    acknowledged.map(|operation| operation.end_ns.saturating_sub(operation.start_ns))
}

fn median(mut values: Vec<u64>) -> Option<u64> {
    values.sort_unstable();
    values.get(values.len() / 2).copied()
}

/// Returns the Kolmogorov-Smirnov distance between two sorted samples: the largest difference between their
/// distribution functions.
fn ks_distance(a: &[u64], b: &[u64]) -> f64 {
    if a.is_empty() || b.is_empty() {
        return f64::from(u8::from(a.len() != b.len()));
    }
    let cdf = |sample: &[u64], up_to: u64| sample.partition_point(|value| *value <= up_to) as f64 / sample.len() as f64;
    a.iter().chain(b).map(|value| (cdf(a, *value) - cdf(b, *value)).abs()).fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism::run::{RunOptions, System, run};
    use schism::scenario;

    #[test]
    fn ks_distance_ranges_from_identical_to_disjoint() {
        assert_eq!(ks_distance(&[1, 2, 3], &[1, 2, 3]), 0.0);
        assert_eq!(ks_distance(&[1, 2], &[3, 4]), 1.0);
        assert_eq!(ks_distance(&[1, 2, 3, 4], &[3, 4, 5, 6]), 0.5);
        assert_eq!((ks_distance(&[], &[]), ks_distance(&[], &[1])), (0.0, 1.0));
    }

    #[test]
    fn run_matches_itself_but_not_another_system() {
        let scenario = scenario::find_built_in("split-brain").expect("the scenario is embedded");
        let [raft, dual] = [System::RAFT, System::DUAL_PRIMARY]
            .map(|system| run(&scenario, system, 7, &RunOptions::default()).expect("the run failed"));
        let pair = |real: &CompletedRun| RunPair { simulated: raft.clone(), real: real.clone() };
        let same = FidelitySummary::from_pairs(&[pair(&raft), pair(&raft)]).expect("there are pairs");
        assert_eq!((same.pairs, same.same_verdict, same.same_sites, same.latency_distance), (2, 2, 2, 0.0));
        let other = FidelitySummary::from_pairs(&[pair(&raft), pair(&dual)]).expect("there are pairs");
        assert_eq!((other.pairs, other.same_verdict), (2, 1), "a violation differs from a pass");
        assert!(FidelitySummary::from_pairs(&[]).is_none());
        assert_eq!(same.recovered_distance, 0.0);
        let never = {
            let mut run = raft.clone();
            run.outcome.recovered_ms = None;
            run
        };
        let one_unrecovered = FidelitySummary::from_pairs(&[pair(&raft), pair(&never)]).expect("there are pairs");
        assert_eq!(
            (one_unrecovered.recovered.0.never, one_unrecovered.recovered.1.never, one_unrecovered.recovered_distance),
            (0, 1, 0.5)
        );
        assert_eq!(
            one_unrecovered.recovered.0.median, one_unrecovered.recovered.1.max,
            "seeds that never recovered are excluded from the times"
        );
    }
}
