//! Swarm testing: each seed samples its own scenario, and then its faults.
//!
//! Using one nemesis for all seeds has two weaknesses. First, bugs that need a stronger fault than the nemesis
//! generates are never triggered. Second, faults that occur in every run can mask each other: for example, a cluster
//! that always loses messages never fills a queue.
//!
//! Each seed therefore samples the enabled fault kinds, their intensity and the cluster shape (Groce, Zhang, Eide, Chen
//! and Regehr, "Swarm Testing", ISSTA 2012). Durations are sampled below, near and far above each timeout of the system
//! under test.

use crate::{RunSettings, Scenario, SiteConfig};
use schism_faults::definition::NemesisPolicy;
use schism_faults::kinds::FaultKindId;
use schism_faults::nemesis::Nemesis;
use schism_faults::nemesis_ranges::NemesisRanges;
use schism_faults::sampler::FaultParameterSampler;
use schism_faults::schedule::MessageChaos;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// The ranges from which each seed samples its scenario. Ranges are `[min, max]`, inclusive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SwarmConfig {
    /// The total number of nodes.
    pub nodes: [u16; 2],
    /// The number of sites.
    pub sites: [u16; 2],
    /// The total number of clients.
    pub clients: [u16; 2],
    /// The number of keys.
    pub keys: [u32; 2],
    /// The number of log entries between snapshots.
    pub snapshot_entries: [u64; 2],
    /// The percentage of faults that are event-triggered. Applies to half of the seeds; the others have no triggered
    /// faults.
    pub triggered_percent: u64,
    /// The maximum clock drift, in parts per million.
    pub max_drift_ppm: u64,
    /// The maximum clock offset, in milliseconds.
    pub max_offset_ms: u64,
    /// The maximum delay added to a disk operation, a link or a reordered message, in milliseconds.
    pub max_stall_ms: u64,
    /// The maximum duration of a fault, including pauses, in milliseconds.
    pub max_fault_ms: u64,
    /// Whether the system is measured first, and the seeds also sample the workload, the timeouts and the fault
    /// patterns. The measurements and the system's assumptions then replace the four maxima above.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub adaptive: bool,
}

impl Default for SwarmConfig {
    fn default() -> Self {
        SwarmConfig {
            nodes: [3, 7],
            sites: [1, 3],
            clients: [3, 12],
            keys: [2, 24],
            snapshot_entries: [20, 400],
            triggered_percent: 40,
            max_drift_ppm: 100_000,
            max_offset_ms: 2000,
            max_stall_ms: 5000,
            max_fault_ms: 8000,
            adaptive: false,
        }
    }
}

/// A range of a [`SwarmConfig`] that is reversed or exceeds its limits.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid range {min} to {max}")]
pub(crate) struct SwarmRangeError {
    pub(crate) field: &'static str,
    min: u64,
    max: u64,
    allowed: RangeInclusive<u64>,
}

impl SwarmRangeError {
    pub(crate) fn help(&self) -> String {
        format!(
            "allowed: {} to {}, with the minimum first",
            self.allowed.start(),
            self.allowed.end()
        )
    }
}

fn validate_range(
    field: &'static str,
    [min, max]: [u64; 2],
    allowed: RangeInclusive<u64>,
) -> Result<(), SwarmRangeError> {
    if min <= max && allowed.contains(&min) && allowed.contains(&max) {
        return Ok(());
    }
    Err(SwarmRangeError {
        field,
        min,
        max,
        allowed,
    })
}

impl SwarmConfig {
    /// Returns an error for the first invalid range.
    pub(crate) fn validate(&self) -> Result<(), SwarmRangeError> {
        let min_nodes = if self.adaptive { 1 } else { 3 };
        validate_range("nodes", self.nodes.map(u64::from), min_nodes..=15)?;
        validate_range("sites", self.sites.map(u64::from), 1..=15)?;
        validate_range("clients", self.clients.map(u64::from), 1..=100)?;
        validate_range("keys", self.keys.map(u64::from), 1..=1000)?;
        validate_range("snapshot_entries", self.snapshot_entries, 1..=1_000_000)?;
        validate_range("triggered_percent", [0, self.triggered_percent], 0..=100)?;
        validate_range("max_drift_ppm", [0, self.max_drift_ppm], 0..=900_000)?;
        validate_range("max_offset_ms", [1, self.max_offset_ms], 1..=86_400_000)?;
        validate_range("max_stall_ms", [1, self.max_stall_ms], 1..=3_600_000)?;
        validate_range("max_fault_ms", [1, self.max_fault_ms], 1..=3_600_000)
    }

    /// Returns a variant of `nemesis` with randomly chosen fault kinds and intensities.
    pub(super) fn sample_nemesis(
        &self,
        scenario: &Scenario,
        nemesis: &Nemesis,
        sampler: &mut FaultParameterSampler,
    ) -> Nemesis {
        let kinds = sample_kinds(nemesis.enabled_kinds(&scenario.settings.topology()), sampler);

        let window_ms = nemesis.until_ms - nemesis.start_ms;
        let thresholds = scenario.settings.timing_thresholds_ms();
        let [min_ms, max_ms] = sample_duration_range(&thresholds, self.max_fault_ms.min(window_ms), sampler);
        let mut ranges = self.sample_ranges(&thresholds, window_ms, sampler);
        self.keep_written_ranges(&mut ranges, &nemesis.ranges);

        let max_faults = u64::from(nemesis.faults);
        Nemesis {
            faults: sampler.uniform_between(max_faults.div_ceil(4), max_faults) as u32,
            min_ms,
            max_ms,
            kinds,
            ranges,
            triggered_percent: if sampler.one_in(2) { self.triggered_percent } else { 0 },
            ..nemesis.clone()
        }
    }

    /// Replaces each of the sampled `ranges` for which the scenario has a range of its own.
    fn keep_written_ranges(&self, ranges: &mut NemesisRanges, written: &NemesisRanges) {
        let defaults = NemesisRanges::default();
        macro_rules! keep {
            ($($field:ident),*) => {
                $(if written.$field != defaults.$field {
                    ranges.$field = written.$field;
                })*
            };
        }

        keep!(
            drift_ppm,
            offset_ms,
            latency_ms,
            flap_ms,
            slow_disk_ms,
            trigger_delay_ms
        );
        keep!(loss_ppm, reorder_ppm, reorder_ms, duplicate_ppm, jitter_ms);
        // These are the durations of faults, which must fit into a run that is scaled to the system.
        if !self.adaptive {
            keep!(pause_ms, restart_ms);
        }
    }

    /// Samples the intensity of each kind of fault. Durations relate to the system's `thresholds`, which are in ascending
    /// order, and do not exceed `window_ms`.
    fn sample_ranges(&self, thresholds: &[u64], window_ms: u64, sampler: &mut FaultParameterSampler) -> NemesisRanges {
        let max_stall_ms = self.max_stall_ms.min(window_ms);
        let max_fault_ms = self.max_fault_ms.min(window_ms);
        let smallest_threshold_ms = thresholds[0];

        NemesisRanges {
            drift_ppm: if self.max_drift_ppm == 0 {
                0
            } else {
                sampler.log_uniform_in([1, self.max_drift_ppm])
            },
            offset_ms: sampler.log_uniform_in([1, self.max_offset_ms]),
            latency_ms: sample_duration_range(thresholds, max_stall_ms, sampler),
            flap_ms: sample_duration_range(thresholds, max_stall_ms, sampler),
            pause_ms: Some(sample_duration_range(thresholds, max_fault_ms, sampler)),
            restart_ms: None,
            slow_disk_ms: sample_duration_range(thresholds, max_stall_ms, sampler),
            loss_ppm: sample_ppm_range(sampler),
            reorder_ppm: sample_ppm_range(sampler),
            reorder_ms: sample_duration_range(thresholds, max_stall_ms, sampler),
            duplicate_ppm: sample_ppm_range(sampler),
            jitter_ms: [0, sampler.uniform_between(0, smallest_threshold_ms)],
            trigger_delay_ms: [0, sample_near_threshold(thresholds, max_stall_ms, sampler)],
        }
    }
}

/// Returns a random subset of `kinds`, in order.
fn sample_kinds(mut kinds: Vec<FaultKindId>, sampler: &mut FaultParameterSampler) -> Vec<FaultKindId> {
    sampler.shuffle(&mut kinds);
    let count = sampler.uniform_between(1, kinds.len().max(1) as u64) as usize;

    // Some services have no disk or membership changes, so enable at least one kind that affects every service.
    let is_universal = |kind: &FaultKindId| kind.descriptor().nemesis_policy == NemesisPolicy::ByDefault;
    let first_universal = kinds.iter().copied().find(is_universal);
    kinds.truncate(count);
    if let Some(kind) = first_universal
        && !kinds.contains(&kind)
    {
        kinds.push(kind);
    }

    kinds.sort_unstable();
    kinds
}

/// Samples a range whose bounds come from [`sample_near_threshold`].
fn sample_duration_range(thresholds: &[u64], max: u64, sampler: &mut FaultParameterSampler) -> [u64; 2] {
    let first = sample_near_threshold(thresholds, max, sampler);

    // Make half of the ranges a single value. Otherwise, the upper bound would be the larger of two samples and
    // would rarely be small.
    if sampler.one_in(2) {
        return [first, first];
    }

    let second = sample_near_threshold(thresholds, max, sampler);
    [first.min(second), first.max(second)]
}

fn sample_ppm_range(sampler: &mut FaultParameterSampler) -> [u64; 2] {
    let max = sampler.log_uniform_in([1000, 600_000]);
    [max / 4 + 1, max]
}

impl Scenario {
    /// Samples the scenario of `seed` from a swarm configuration that is not adaptive.
    pub(super) fn sample_swarm(&self, swarm: &SwarmConfig, seed: u64) -> Scenario {
        let topology = self.settings.topology();
        let ranges = NemesisRanges::default();
        let mut sampler = FaultParameterSampler::with_stream_name("swarm", &topology, &ranges, seed);

        let mut sampled = Scenario {
            swarm: None,
            ..self.clone()
        };
        sample_shape(&mut sampled, swarm, &mut sampler);

        // Disable background message faults in half of the seeds, because some bugs appear only on a reliable network.
        if sampler.one_in(2) {
            sampled.settings.messages = MessageChaos::NONE;
        }
        if let Some(nemesis) = &self.nemesis {
            sampled.nemesis = Some(swarm.sample_nemesis(&sampled, nemesis, &mut sampler));
        }
        sampled
    }
}

/// Samples the sites, nodes, clients, keys and snapshot policy.
pub(super) fn sample_shape(sampled: &mut Scenario, swarm: &SwarmConfig, sampler: &mut FaultParameterSampler) {
    let nodes = sample_count(swarm.nodes, sampler);
    let sites = sample_count(swarm.sites, sampler).min(nodes);
    let clients = sample_count(swarm.clients, sampler).max(1);
    sampled.settings.sites = even_sites(&sampled.settings.sites, sites, nodes, clients);

    let [min_keys, max_keys] = swarm.keys;
    let hot_keys = sampler.uniform_between(min_keys.into(), max_keys.into()) as u32;
    sampled.workload.keys = hot_keys + sampled.workload.clients.cold_keys;
    let snapshot_entries = sampler.log_uniform_in(swarm.snapshot_entries);
    sampled.settings.snapshot_entries.get_or_insert(snapshot_entries);

    // The file may refer to clients, keys and sites that this seed does not have.
    sampled.settings.names.clients.truncate(clients.into());
    sampled.settings.names.keys.truncate(sampled.workload.keys as usize);
    remove_references_to_missing_sites(&mut sampled.settings);
}

fn sample_count([min, max]: [u16; 2], sampler: &mut FaultParameterSampler) -> u16 {
    sampler.uniform_between(min.into(), max.into()) as u16
}

/// Spreads `nodes` and `clients` evenly over `sites` sites, which reuse the names of the `written` ones.
fn even_sites(written: &[SiteConfig], sites: u16, nodes: u16, clients: u16) -> Vec<SiteConfig> {
    // Generated names follow, in case the written ones are too few.
    let mut names: Vec<String> = written.iter().map(|site| site.name.clone()).collect();
    for name in (1..=sites).map(|number| format!("site-{number}")) {
        if !names.contains(&name) {
            names.push(name);
        }
    }

    // The first sites get the remainder.
    let share = |total: u16, index: u16| {
        if index < total % sites {
            total / sites + 1
        } else {
            total / sites
        }
    };
    (0..sites)
        .zip(names)
        .map(|(index, name)| SiteConfig {
            name,
            nodes: share(nodes, index),
            clients: share(clients, index),
            witness: false,
            standby: false,
        })
        .collect()
}

fn remove_references_to_missing_sites(settings: &mut RunSettings) {
    let sites = &settings.sites;

    let exists = |name: &str| sites.iter().any(|site| site.name == name);
    settings
        .latency
        .between
        .retain(|pair| exists(&pair.a) && exists(&pair.b));

    let has_clients = |name: &str| sites.iter().any(|site| site.name == name && site.clients > 0);
    for expectation in settings.expect.values_mut() {
        expectation.availability.retain(|bound| has_clients(&bound.site));
    }
}

/// Samples a duration below, near or far above one of `thresholds`, clamped to `1..=max`.
///
/// # Panics
/// Panics if `thresholds` is empty or `max` is 0.
fn sample_near_threshold(thresholds: &[u64], max: u64, sampler: &mut FaultParameterSampler) -> u64 {
    let threshold = thresholds[sampler.uniform_between(0, thresholds.len() as u64 - 1) as usize];
    let percent = match sampler.uniform_between(0, 2) {
        0 => sampler.uniform_between(10, 90),
        1 => sampler.uniform_between(90, 125),
        _ => sampler.uniform_between(125, 500),
    };
    (threshold * percent / 100).clamp(1, max)
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_faults::schedule_validation::validate_schedule;
    use std::collections::BTreeSet;

    fn swarm_scenario() -> Scenario {
        Scenario::parse("swarm", include_str!("../../../../../sims/swarm.toml")).unwrap()
    }

    fn sample(scenario: &Scenario, seed: u64) -> Scenario {
        scenario.sample_swarm(scenario.swarm.as_ref().unwrap(), seed)
    }

    #[test]
    fn every_seed_samples_a_valid_scenario() {
        let swarm = swarm_scenario();

        for seed in 0..300 {
            let sampled = sample(&swarm, seed);
            sampled.validate().unwrap();
            assert_eq!(sampled, sample(&swarm, seed));

            let faults = swarm.generate(seed).unwrap().faults;
            assert!(!faults.is_empty());
            assert!(faults.iter().all(|fault| fault.for_ms.is_some()));
            validate_schedule(
                &faults,
                &sampled.settings.topology(),
                sampled.settings.timing.duration_ms,
            )
            .unwrap();
        }
    }

    #[test]
    fn every_seed_has_a_fault_kind_that_affects_every_service() {
        let swarm = swarm_scenario();
        let optional_kinds = [
            FaultKindId::SlowDisk,
            FaultKindId::DiskErrors,
            FaultKindId::FullDisk,
            FaultKindId::PowerLoss,
            FaultKindId::Clock,
            FaultKindId::Membership,
        ];

        for seed in 0..300 {
            let sampled = sample(&swarm, seed);
            let kinds = sampled.nemesis.unwrap().kinds;
            assert!(
                kinds.iter().any(|kind| !optional_kinds.contains(kind)),
                "none of {kinds:?} affects every service"
            );
        }
    }

    #[test]
    fn every_shape_within_the_default_bounds_is_sampled() {
        let swarm = swarm_scenario();
        let mut shapes = BTreeSet::new();
        for seed in 0..300 {
            let sampled = sample(&swarm, seed);
            shapes.insert((sampled.settings.topology().node_count, sampled.settings.sites.len()));
        }

        for nodes in 3..=7 {
            for sites in 1..=3 {
                assert!(shapes.contains(&(nodes, sites)), "{shapes:?}");
            }
        }
    }

    /// Stalls must sometimes outlast an election timeout. With fixed ranges they never did, which was the main cause of
    /// missed bugs.
    #[test]
    fn durations_are_sampled_below_near_and_above_every_threshold() {
        let swarm = swarm_scenario();

        // Each function returns the upper end of a sampled range of durations.
        type Magnitude = fn(&Nemesis) -> u64;
        let magnitudes: [(&str, Magnitude); 6] = [
            ("slow disk", |nemesis| nemesis.ranges.slow_disk_ms[1]),
            ("latency", |nemesis| nemesis.ranges.latency_ms[1]),
            ("pause", |nemesis| nemesis.ranges.pause_ms.unwrap()[1]),
            ("late message", |nemesis| nemesis.ranges.reorder_ms[1]),
            ("fault", |nemesis| nemesis.max_ms),
            ("flap", |nemesis| nemesis.ranges.flap_ms[1]),
        ];
        let sampled: Vec<Nemesis> = (0..400).map(|seed| sample(&swarm, seed).nemesis.unwrap()).collect();

        for (name, magnitude) in magnitudes {
            let durations_ms: Vec<u64> = sampled.iter().map(magnitude).collect();
            for threshold in swarm.settings.timing_thresholds_ms() {
                // "Near" is from 90% to 125% of the threshold.
                let near_ms = (threshold * 9).div_ceil(10)..=threshold * 5 / 4;

                let below = durations_ms.iter().filter(|&ms| ms < near_ms.start());
                assert!(below.count() > 3, "{name} is never below {threshold} ms");

                let near = durations_ms.iter().filter(|&ms| near_ms.contains(ms));
                assert!(near.count() > 3, "{name} is never near {threshold} ms");

                let far_above = durations_ms.iter().filter(|&&ms| ms > threshold * 3 / 2);
                assert!(far_above.count() > 3, "{name} is never far above {threshold} ms");
            }
        }
    }

    #[test]
    fn swarm_limits_are_respected() {
        let mut swarm = swarm_scenario();
        let bounds = SwarmConfig {
            max_drift_ppm: 900,
            max_stall_ms: 40,
            max_fault_ms: 700,
            ..SwarmConfig::default()
        };
        swarm.swarm = Some(bounds);

        for seed in 0..200 {
            let Nemesis { ranges, max_ms, .. } = sample(&swarm, seed).nemesis.unwrap();
            assert!(ranges.drift_ppm <= 900);
            assert!(ranges.slow_disk_ms[1] <= 40);
            assert!(ranges.reorder_ms[1] <= 40);
            assert!(max_ms <= 700);
            assert!(ranges.pause_ms.unwrap()[1] <= 700);
        }
    }

    #[test]
    fn written_ranges_and_snapshot_interval_are_kept() {
        let mut swarm = swarm_scenario();
        swarm.settings.snapshot_entries = Some(7);
        let written = &mut swarm.nemesis.as_mut().unwrap().ranges;
        written.drift_ppm = 50;
        written.restart_ms = Some([20, 30]);

        for seed in 0..20 {
            let sampled = sample(&swarm, seed);
            assert_eq!(sampled.settings.snapshot_entries, Some(7));
            let ranges = sampled.nemesis.unwrap().ranges;
            assert_eq!(ranges.drift_ppm, 50);
            assert_eq!(ranges.restart_ms, Some([20, 30]));
        }
    }

    #[test]
    fn swarm_limits_are_validated() {
        let invalid_field = |change: fn(&mut SwarmConfig)| {
            let mut swarm = SwarmConfig::default();
            change(&mut swarm);
            swarm.validate().unwrap_err().field
        };
        assert_eq!(invalid_field(|swarm| swarm.nodes = [5, 3]), "nodes");
        assert_eq!(invalid_field(|swarm| swarm.max_drift_ppm = 900_001), "max_drift_ppm");
        assert_eq!(
            invalid_field(|swarm| swarm.triggered_percent = 101),
            "triggered_percent"
        );
        assert_eq!(SwarmConfig::default().validate(), Ok(()));
    }
}
