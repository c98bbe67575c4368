//! The generator of adaptive swarm scenarios, such as `service`.
//!
//! Each seed samples the cluster, the clients, the timeouts and the faults. Times are multiples of the *failover time*
//! of the system's [`SystemProfile`], so that one scenario suits elections of 100 ms and of 10 s.

use super::client_script::COLD_INTERVAL;
use super::swarm_testing::sample_shape;
use super::{ClientBehaviour, Scenario, SwarmConfig, SystemProfile};
use schism_sim::fault::kinds::{CorruptFile, SlowDisk};
use schism_sim::fault::nemesis::Nemesis;
use schism_sim::fault::nemesis_ranges::NemesisRanges;
use schism_sim::fault::pattern::FaultPattern;
use schism_sim::fault::sampler::FaultParameterSampler;
use schism_sim::fault::schedule::{Fault, MessageChaos};

/// The range of the duration of a run, in failover times.
const DURATION_FAILOVERS: [u64; 2] = [8, 24];
/// The duration beyond which a run gets only the minimum number of failover times, in milliseconds.
const LONG_RUN_MS: u64 = 60_000;
/// The longest attempt and the longest fault, in failover times.
const MAX_FAILOVERS: u64 = 4;
/// The shortest attempt, as a multiple of the system's latency.
pub(super) const MIN_TIMEOUT_LATENCIES: u64 = 8;
/// The time after which a refusal is late, as a multiple of the system's latency.
const LATE_REFUSAL_LATENCIES: u64 = 2;
/// The smallest number of operations on each cold key.
const OPERATIONS_PER_COLD_KEY: u32 = 8;
/// The largest number of cold keys. The final reads cover each of them through every node.
const MAX_COLD_KEYS: u32 = 32;
/// The largest number of faults that are independent of the patterns. A system that records its log has twice as many.
const MAX_TIMED_FAULTS: u64 = 6;
/// The range of the probability of each fault that affects single messages throughout a run.
const BACKGROUND_PPM: [u64; 2] = [4000, 40_000];
/// The interval between the seeds that run the scenario as it is written, if the system fails over fast enough for it.
const UNCHANGED_INTERVAL: u64 = 3;

/// The state of sampling one scenario.
struct AdaptiveSampler<'a> {
    scenario: Scenario,
    swarm: &'a SwarmConfig,
    profile: &'a SystemProfile,
    sampler: FaultParameterSampler<'a>,
    failover_ms: u64,
}

/// Samples the scenario of `seed`. Seed 0 runs `base` as it is written, if the system supports its size.
pub(super) fn sample(base: &Scenario, swarm: &SwarmConfig, seed: u64) -> Scenario {
    let mut scenario = Scenario { swarm: None, ..base.clone() };
    let Some(profile) = &swarm.profile else { return scenario };
    if let Some(nemesis) = &mut scenario.nemesis {
        nemesis.excluded_kinds.extend(profile.assumptions.excluded_faults.iter().cloned());
    }
    // A sampled run has time for only a few patterns, so a system that the scenario suits gets all of them regularly.
    let is_suited = profile.failover_ms.is_some_and(|ms| ms <= base.timing.election_max_ms);
    if base.is_run_as_written(if is_suited { seed % UNCHANGED_INTERVAL } else { seed }, profile.assumptions.nodes) {
        return scenario;
    }
    let (topology, ranges) = (base.topology(), NemesisRanges::default());
    let sampler = FaultParameterSampler::with_stream_name("adaptive", &topology, &ranges, seed);
    let mut adaptive = AdaptiveSampler { scenario, swarm, profile, sampler, failover_ms: 0 };
    adaptive.sample_cluster();
    adaptive.sample_timing();
    adaptive.sample_workload();
    adaptive.sample_faults();
    adaptive.scenario
}

impl Scenario {
    /// Returns the measurements of the system, if the scenario is adaptive and has them.
    pub fn profile(&self) -> Option<&SystemProfile> {
        self.swarm.as_ref()?.profile.as_ref()
    }

    /// Sets the measurements of the system. Has no effect on a scenario without a swarm configuration.
    #[must_use]
    pub fn with_profile(self, profile: Option<SystemProfile>) -> Scenario {
        Scenario { swarm: self.swarm.map(|swarm| SwarmConfig { profile, ..swarm }), ..self }
    }

    /// Returns whether an adaptive scenario is left unchanged for `seed` and a system of these sizes.
    pub fn is_run_as_written(&self, seed: u64, [min_nodes, max_nodes]: [u16; 2]) -> bool {
        seed == 0 && self.enumerate.is_none() && (min_nodes..=max_nodes).contains(&(self.topology().node_count as u16))
    }
}

impl AdaptiveSampler<'_> {
    fn sample_cluster(&mut self) {
        let (swarm, sampler, [min, max]) = (self.swarm, &mut self.sampler, self.profile.assumptions.nodes);
        let usual = (self.scenario.topology().node_count as u16).clamp(min, max);
        let larger = sampler.uniform_between(max.min(usual + 1).into(), max.into()) as u16;
        let nodes = sampler.choose(&[usual, usual, usual, min, larger]);
        let clients = sampler.log_uniform_in(swarm.clients.map(u64::from)) as u16;
        let keys = sampler.log_uniform_in(swarm.keys.map(u64::from)) as u32;
        let shape = SwarmConfig { nodes: [nodes; 2], clients: [clients; 2], keys: [keys; 2], ..swarm.clone() };
        sample_shape(&mut self.scenario, &shape, sampler);
    }

    fn sample_timing(&mut self) {
        let has_peers = self.scenario.topology().node_count > 1;
        let (timing, profile) = (&mut self.scenario.timing, self.profile);
        let election_ms = if has_peers { profile.failover_ms.unwrap_or(timing.election_max_ms) } else { 0 };
        // A single measurement can be much shorter than usual, and a system without a leader has no election at all.
        self.failover_ms = election_ms.max(profile.restart_ms.unwrap_or(0)).max(timing.election_max_ms / 2);
        timing.failover_ms = Some(self.failover_ms);
        let [shortest_ms, longest_ms] = DURATION_FAILOVERS.map(|count| count * self.failover_ms);
        timing.duration_ms = self.sampler.log_uniform_in([shortest_ms, longest_ms.min(LONG_RUN_MS).max(shortest_ms)]);
        let min_timeout_ms = MIN_TIMEOUT_LATENCIES * profile.latency_ms.unwrap_or(0);
        if self.sampler.one_in(2) {
            let range = [timing.attempt_timeout_ms / 2, MAX_FAILOVERS * self.failover_ms];
            timing.attempt_timeout_ms = self.sampler.log_uniform_in(range);
        }
        timing.attempt_timeout_ms = timing.attempt_timeout_ms.max(min_timeout_ms).max(1);
        timing.operation_timeout_ms = (MAX_FAILOVERS * self.failover_ms).max(2 * timing.attempt_timeout_ms);
        timing.late_refusal_ms = profile.latency_ms.map(|ms| (LATE_REFUSAL_LATENCIES * ms).max(timing.heartbeat_ms));
    }

    fn sample_workload(&mut self) {
        let (clients, duration_ms) = (self.scenario.client_sites().len() as u64, self.scenario.timing.duration_ms);
        let (workload, sampler) = (&mut self.scenario.workload, &mut self.sampler);
        let operations = u64::from(workload.operations);
        workload.operations = sampler.log_uniform_in([operations.div_ceil(3), operations * 2]) as u32;
        workload.start_ms = workload.start_ms.min(duration_ms / 8);
        workload.get *= sampler.choose(&[1, 1, 2, 4]);
        workload.delete *= sampler.choose(&[0, 1]);
        workload.cas *= sampler.choose(&[0, 1, 1, 4]);
        workload.reads_at_leaders = self.profile.records_log;
        let mut one_in = |n: u64, range: [u64; 2]| if sampler.one_in(n) { sampler.uniform_in(range) } else { 0 };
        workload.clients = ClientBehaviour {
            read_only: one_in(3, [0, clients / 3]) as u32,
            pinned: one_in(2, [clients.div_ceil(2), clients]) as u32,
            burst: one_in(2, [2, clients.clamp(2, 8)]) as u32,
            quiet_ms: one_in(4, [self.failover_ms, duration_ms / 2]),
            chained_cas: !sampler.one_in(3),
            cold_keys: 0,
        };
        // The replicas of a system that records its log are compared directly, so clients need not read a wrong value.
        if workload.delete > 0 && !self.profile.records_log {
            workload.operations += workload.operations / (COLD_INTERVAL - 1);
            workload.clients.cold_keys =
                (workload.operations / COLD_INTERVAL / OPERATIONS_PER_COLD_KEY).min(MAX_COLD_KEYS);
            workload.keys += workload.clients.cold_keys;
        }
    }

    fn sample_faults(&mut self) {
        let (topology, duration_ms) = (self.scenario.topology(), self.scenario.timing.duration_ms);
        let (base, assumptions) = (self.scenario.nemesis.take().unwrap_or_default(), &self.profile.assumptions);
        let is_useful = |kind: &&str| match *kind {
            "clock" => assumptions.max_drift_ppm + assumptions.max_offset_ms > 0,
            "slow_disk" | "disk_errors" | "full_disk" => self.profile.syncs,
            "membership" => self.profile.records_log,
            // The measurement does not show whether a system supports it.
            "leadership_transfer" => false,
            _ => true,
        };
        let mut kinds = Nemesis::possible_kinds(&topology);
        kinds.retain(is_useful);
        // Most bugs involve a restart or the loss of a leader.
        kinds.extend(
            ["crash", "power_loss", "isolate"].into_iter().filter(|kind| kinds.contains(kind)).collect::<Vec<_>>(),
        );
        let all_kinds = Nemesis {
            kinds: kinds.into_iter().map(str::to_owned).collect(),
            start_ms: base.start_ms.min(duration_ms / 8),
            until_ms: duration_ms - self.failover_ms / 4,
            faults: 1,
            ..base
        };
        let bounds = SwarmConfig {
            max_drift_ppm: assumptions.max_drift_ppm,
            max_offset_ms: assumptions.max_offset_ms.max(u64::from(assumptions.max_drift_ppm == 0)),
            max_stall_ms: MAX_FAILOVERS * self.failover_ms / 2,
            max_fault_ms: (MAX_FAILOVERS * self.failover_ms).min(duration_ms / 4),
            triggered_percent: if self.profile.records_log { self.swarm.triggered_percent } else { 0 },
            ..self.swarm.clone()
        };
        let mut nemesis = bounds.sample_nemesis(&self.scenario, &all_kinds, &mut self.sampler);
        if let Some(lease_ms) = self.profile.lease_ms.filter(|_| self.sampler.one_in(2)) {
            let around_lease = [lease_ms / 2, lease_ms * 3 / 2].map(|ms| ms.clamp(1, bounds.max_fault_ms));
            nemesis.ranges.pause_ms = Some(around_lease);
        }
        if self.sampler.one_in(2) {
            (nemesis.ranges.drift_ppm, nemesis.ranges.offset_ms) = (bounds.max_drift_ppm, bounds.max_offset_ms);
        }
        let has_timed_faults = topology.node_count > 1 && (self.profile.records_log || self.sampler.one_in(3));
        let max_faults = MAX_TIMED_FAULTS << u32::from(self.profile.records_log);
        nemesis.faults = if has_timed_faults { self.sampler.log_uniform_in([1, max_faults]) as u32 } else { 0 };
        (nemesis.correlated_percent, nemesis.torn_percent) =
            (self.sampler.choose(&[0, 50]), self.sampler.choose(&[0, 50]));
        nemesis.patterns = self.sample_patterns(nemesis.patterns, topology.node_count);
        self.sample_disks(&all_kinds);
        // Systems that record a log also deduplicate requests, and their messages are not retransmitted by TCP.
        if self.profile.records_log && self.sampler.one_in(3) {
            let [loss_ppm, reorder_ppm, duplicate_ppm] =
                [(); 3].map(|()| self.sampler.log_uniform_in(BACKGROUND_PPM) as u32);
            let reorder_ms = self.sampler.log_uniform_in([1, self.scenario.timing.election_min_ms]);
            self.scenario.messages = MessageChaos { loss_ppm, reorder_ppm, reorder_ms, duplicate_ppm, jitter_ms: 2 };
        }
        self.scenario.nemesis = Some(nemesis);
    }

    /// Sometimes makes all disks slow, or damages a file on one node.
    fn sample_disks(&mut self, nemesis: &Nemesis) {
        let (topology, sampler) = (self.scenario.topology(), &mut self.sampler);
        let mut add =
            |at_ms, for_ms, kind| self.scenario.faults.push(Fault { at_ms, for_ms: Some(for_ms), when: None, kind });
        // Slow disks widen the time between an acknowledgement and its sync for all other faults.
        if nemesis.enabled_kinds(&topology).contains(&"slow_disk") && sampler.one_in(4) {
            let extra_ms = sampler.uniform_between(1, 1 + self.scenario.timing.heartbeat_ms / 5);
            for node in topology.node_ids() {
                add(0, nemesis.until_ms, SlowDisk { target: topology.host_name(node).into(), extra_ms }.into());
            }
        }
        if self.profile.assumptions.tolerates_corruption && topology.node_count > 2 && sampler.one_in(2) {
            let damage = CorruptFile { target: "@leader".into(), file: String::new(), truncate: sampler.one_in(2) };
            let at_ms = sampler.uniform_between(nemesis.until_ms / 4, nemesis.until_ms / 2);
            add(at_ms, sampler.log_uniform_in([1, self.failover_ms]), damage.into());
        }
    }

    /// Samples some of the scenario's `patterns` and the general ones.
    fn sample_patterns(&mut self, mut patterns: Vec<FaultPattern>, nodes: usize) -> Vec<FaultPattern> {
        patterns.extend([FaultPattern::LateMessages, FaultPattern::LongAbsence]);
        // Systems that record a log redirect their clients instead of forwarding requests.
        patterns.extend((!self.profile.records_log).then_some(FaultPattern::LostPeerResponses));
        patterns.extend(self.profile.syncs.then_some(FaultPattern::PowerLossAfterDiskFault));
        patterns.retain(|pattern| pattern.min_nodes() <= nodes);
        self.sampler.shuffle(&mut patterns);
        let count = self.sampler.uniform_between(patterns.len().div_ceil(3) as u64, patterns.len() as u64) as usize;
        let (fixed, sequences) = self.sampler.choose(&[(count, 0), (count, count.div_ceil(2)), (0, 1)]);
        patterns.truncate(fixed);
        patterns
            .extend(vec![FaultPattern::RandomSequence; sequences.max(usize::from(patterns.is_empty() || nodes == 1))]);
        patterns
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FaultAssumptions, materialize};
    use std::collections::BTreeSet;

    fn samples(assumptions: FaultAssumptions, failover_ms: u64) -> Vec<Scenario> {
        let mut service = Scenario::parse("service", include_str!("../../../sims/service.toml")).unwrap();
        let profile = SystemProfile { assumptions, failover_ms: Some(failover_ms), syncs: true, ..Default::default() };
        service.swarm.as_mut().unwrap().profile = Some(profile);
        (0..300).map(|seed| service.sample_for_seed(seed)).collect()
    }

    #[test]
    fn samples_are_valid_varied_and_scaled_to_the_system() {
        for failover_ms in [20, 1500, 30_000] {
            let samples = samples(FaultAssumptions { nodes: [1, 5], ..FaultAssumptions::default() }, failover_ms);
            (0..).zip(&samples).for_each(|(seed, sample)| sample.to_explicit("raft", seed).validate().unwrap());
            let sizes: BTreeSet<usize> = samples.iter().map(|sample| sample.topology().node_count).collect();
            assert_eq!(sizes, [1, 3, 4, 5].into());
            let clusters = || samples[1..].iter().filter(|sample| sample.topology().node_count > 1);
            assert!(clusters().all(|sample| sample.timing.duration_ms >= 8 * failover_ms));
            assert!(clusters().any(|sample| sample.timing.attempt_timeout_ms > failover_ms));
            assert!(clusters().any(|sample| sample.workload.clients.cold_keys > 0));
            let kinds: BTreeSet<&String> =
                samples.iter().flat_map(|sample| &sample.nemesis.as_ref().unwrap().kinds).collect();
            assert_eq!(kinds.len(), 18, "{kinds:?}");
        }
    }

    #[test]
    fn samples_respect_the_assumptions() {
        let excluded_faults = vec!["power_loss".to_owned(), "slow_disk".to_owned()];
        let assumptions = FaultAssumptions {
            nodes: [5, 5],
            excluded_faults,
            max_drift_ppm: 70,
            max_offset_ms: 0,
            tolerates_corruption: false,
        };
        for (seed, sample) in (0..).zip(samples(assumptions.clone(), 1000)) {
            let (nemesis, faults) = (sample.nemesis.as_ref().unwrap(), materialize(&sample, seed).schedule.faults);
            assert_eq!((sample.topology().node_count, &nemesis.excluded_kinds), (5, &assumptions.excluded_faults));
            assert!(nemesis.ranges.drift_ppm <= 70 && nemesis.ranges.offset_ms == 0);
            assert!(
                faults.iter().all(|fault| !["power_loss", "slow_disk", "corrupt_file"].contains(&fault.kind.name()))
            );
        }
    }
}
