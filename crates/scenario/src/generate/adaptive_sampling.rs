//! The generator of adaptive swarm scenarios, such as `service`.
//!
//! Each seed gets a [configuration](super::seed_configuration), and within it samples the cluster, the clients, the
//! timeouts and the faults. Times are multiples of the *failover time* of the system's [`SystemProfile`], so that one
//! scenario suits elections of 100 ms and of minutes, and responses of a millisecond and of seconds.

use super::materialize::materialize;
use super::seed_configuration::{AS_WRITTEN_INTERVAL, SeedConfiguration, Setting};
use super::swarm_testing::sample_shape;
use crate::client_script::COLD_INTERVAL;
use crate::{ClientBehaviour, RunSpec, Scenario, ScenarioError, SwarmConfig, SystemProfile};
use schism_sim::fault::kinds::{
    Clock, CorruptFile, Crash, FaultKind, FaultKindId, Isolate, Latency, Membership, Pause, SlowDisk, Wipe,
};
use schism_sim::fault::nemesis::Nemesis;
use schism_sim::fault::nemesis_ranges::NemesisRanges;
use schism_sim::fault::pattern::FaultPattern;
use schism_sim::fault::sampler::FaultParameterSampler;
use schism_sim::fault::schedule::{Fault, MessageChaos, Origin, Target, Trigger, TriggerEvent};
use schism_sim::host::operator_commands::{ADD_MEMBER, REMOVE_MEMBER};

/// The range of the duration of a run, in failover times.
const DURATION_FAILOVERS: [u64; 2] = [8, 24];
/// The same for a system that is never unavailable for long. Its runs are cheap, and need time for as many patterns.
const QUICK_DURATION_FAILOVERS: [u64; 2] = [20, 40];
/// The duration beyond which a run gets only the minimum number of failover times, in milliseconds.
const LONG_RUN_MS: u64 = 60_000;
/// The shortest failover time, as a multiple of the system's latency. Clients must be able to observe each fault.
const MIN_FAILOVER_LATENCIES: u64 = 16;
/// The number of failover times within which a restart must fit. Patterns and clients wait for [`MAX_FAILOVERS`].
const RESTART_FAILOVERS: u64 = 3;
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
/// The patterns stop early unless one in this many operations is acknowledged. A conclusive run needs one in ten.
const MIN_ACKED_ONE_IN: u64 = 8;

/// The state of sampling one scenario.
struct AdaptiveSampler<'a> {
    scenario: Scenario,
    swarm: &'a SwarmConfig,
    profile: &'a SystemProfile,
    configuration: SeedConfiguration,
    sampler: FaultParameterSampler<'a>,
    failover_ms: u64,
    /// The end of the long outage, or 0 if there is none. All other faults follow it.
    outage_end_ms: u64,
}

/// Returns the run of `seed`.
pub(super) fn generate(
    base: &Scenario,
    swarm: &SwarmConfig,
    profile: &SystemProfile,
    seed: u64,
) -> Result<RunSpec, ScenarioError> {
    let mut spec = materialize(&sample(base, swarm, profile, seed), seed)?;

    spec.reactions.min_acks = Some(spec.script.len() as u64 / MIN_ACKED_ONE_IN);
    spec.requirements.relax_for_search();
    spec.ends_on_failure = true;
    Ok(spec)
}

/// Samples the settings, the workload and the nemesis of `seed`.
fn sample(base: &Scenario, swarm: &SwarmConfig, profile: &SystemProfile, seed: u64) -> Scenario {
    let scenario = Scenario {
        swarm: None,
        ..base.clone()
    };
    if base.is_run_as_written(seed, profile) {
        return scenario;
    }
    let (topology, ranges, configuration) = (
        base.settings.topology(),
        NemesisRanges::default(),
        profile.configuration(seed),
    );
    let sampler = FaultParameterSampler::with_stream_name("adaptive", &topology, &ranges, seed);
    let mut adaptive = AdaptiveSampler {
        scenario,
        swarm,
        profile,
        configuration,
        sampler,
        failover_ms: 0,
        outage_end_ms: 0,
    };
    adaptive.sample_cluster();
    adaptive.sample_timing();
    if profile.has_long_outage(seed) {
        adaptive.sample_long_outage();
    }
    adaptive.sample_workload();
    adaptive.sample_faults();
    adaptive.scenario
}

/// Returns a fault that the run need not exercise.
fn background_fault(at_ms: u64, for_ms: u64, kind: impl Into<FaultKind>) -> Fault {
    Fault::new(at_ms, Some(for_ms), kind).with_origin(Origin::Background)
}

/// Returns the fault of one of [`SystemProfile::outage_kinds`]. `from_clients` applies to an isolation.
pub(super) fn outage(kind: FaultKindId, target: Target, from_clients: bool) -> FaultKind {
    match kind {
        FaultKindId::Isolate => Isolate { target, from_clients }.into(),
        FaultKindId::Pause => Pause { target }.into(),
        _ => Crash { target }.into(),
    }
}

impl Scenario {
    /// Returns whether an adaptive scenario is left unchanged for `seed`.
    ///
    /// Seed 0 is, unless the system is too slow for it. A sampled run has time for only some patterns, so a system that
    /// is as fast as the scenario assumes gets all of them regularly.
    fn is_run_as_written(&self, seed: u64, profile: &SystemProfile) -> bool {
        let (timing, failover_ms) = (&self.settings.timing, profile.failover_ms.or(profile.election_ms));
        let fits = usize::from(profile.usual_nodes()) == self.settings.topology().node_count
            && MIN_TIMEOUT_LATENCIES * profile.latency_ms.unwrap_or(0) <= 2 * timing.attempt_timeout_ms
            && failover_ms.max(profile.restart_ms).unwrap_or(0) <= MAX_FAILOVERS * timing.election_max_ms;
        fits && (seed == 0 || self.suits_elections_of(profile) && seed.is_multiple_of(AS_WRITTEN_INTERVAL))
    }

    fn suits_elections_of(&self, profile: &SystemProfile) -> bool {
        profile
            .failover_ms
            .is_some_and(|ms| ms <= self.settings.timing.election_max_ms)
    }
}

impl AdaptiveSampler<'_> {
    fn sample_cluster(&mut self) {
        let (nodes, swarm, sampler) = (
            self.profile.nodes_of(&self.configuration),
            self.swarm,
            &mut self.sampler,
        );
        let clients = sampler.log_uniform_in(swarm.clients.map(u64::from)) as u16;
        let fewest_keys = if self.configuration.has(Setting::BurstsOnManyKeys) {
            swarm.keys[1] / 4
        } else {
            0
        };
        let keys = sampler.log_uniform_in([swarm.keys[0].max(fewest_keys), swarm.keys[1]].map(u64::from)) as u32;
        let shape = SwarmConfig {
            nodes: [nodes; 2],
            clients: [clients; 2],
            keys: [keys; 2],
            ..swarm.clone()
        };
        sample_shape(&mut self.scenario, &shape, sampler);
    }

    fn sample_timing(&mut self) {
        let has_peers = self.scenario.settings.topology().node_count > 1;
        let (timing, profile) = (&mut self.scenario.settings.timing, self.profile);
        let (latency_ms, has_long_timeouts) = (
            profile.latency_ms.unwrap_or(0),
            self.configuration.has(Setting::LongTimeouts),
        );
        let election_ms = profile
            .failover_ms
            .or(profile.election_ms)
            .filter(|_| has_peers)
            .unwrap_or(0);
        let outage_ms = election_ms.max(profile.restart_ms.unwrap_or(0) / RESTART_FAILOVERS);
        // A single measurement can be much shorter than usual, and a system without a leader has no election at all.
        let shortest_ms = (timing.election_max_ms / 2).max(MIN_FAILOVER_LATENCIES * latency_ms);
        let (is_instant, is_quick) = (outage_ms < shortest_ms, outage_ms <= 2 * shortest_ms);
        // A system that never seems to wait may still have timeouts, which no measurement shows.
        let stretch = if is_instant && has_peers && has_long_timeouts {
            self.sampler.uniform_between(2, 4)
        } else {
            1
        };
        self.failover_ms = outage_ms.max(shortest_ms) * stretch;
        (timing.failover_ms, timing.response_ms) = (Some(self.failover_ms), profile.latency_ms);
        let failovers = if is_quick {
            QUICK_DURATION_FAILOVERS
        } else {
            DURATION_FAILOVERS
        };
        let [min_ms, max_ms] = failovers.map(|count| count * self.failover_ms);
        timing.duration_ms = self
            .sampler
            .log_uniform_in([min_ms, max_ms.min(LONG_RUN_MS).max(min_ms)]);
        let usual_ms = timing.attempt_timeout_ms.max(MIN_TIMEOUT_LATENCIES * latency_ms);
        timing.attempt_timeout_ms = match has_long_timeouts {
            true => self
                .sampler
                .log_uniform_in([usual_ms, usual_ms.max(MAX_FAILOVERS * self.failover_ms)]),
            false => self
                .sampler
                .choose(&[usual_ms.div_ceil(2), usual_ms])
                .max(MIN_TIMEOUT_LATENCIES * latency_ms),
        };
        timing.operation_timeout_ms = (MAX_FAILOVERS * self.failover_ms).max(2 * timing.attempt_timeout_ms);
        timing.late_refusal_ms = profile
            .latency_ms
            .map(|ms| (LATE_REFUSAL_LATENCIES * ms).max(timing.heartbeat_ms));
    }

    /// Starts the run with an outage after which the other nodes must have served again.
    fn sample_long_outage(&mut self) {
        let kinds = self.profile.outage_kinds();
        // The first seed with an outage must require a failover, so the leader cannot even serve clients.
        let (sampler, nodes) = (&mut self.sampler, self.scenario.settings.topology().node_count);
        let kind = match nodes == usize::from(self.profile.usual_nodes()) {
            true => outage(kinds[0], FaultParameterSampler::leader_target(), true),
            false => outage(sampler.choose(&kinds), sampler.random_node_or_role(), sampler.one_in(2)),
        };
        let start_ms = self.failover_ms.max(2 * self.scenario.settings.timing.election_max_ms);
        let for_ms =
            self.scenario.settings.majority_limit_ms(self.profile.election_ms) + MAX_FAILOVERS * self.failover_ms;
        self.scenario.faults.push(background_fault(start_ms, for_ms, kind));
        self.outage_end_ms = start_ms + for_ms;
        self.scenario.settings.timing.duration_ms = self.outage_end_ms + self.scenario.settings.timing.duration_ms / 2;
    }

    fn sample_workload(&mut self) {
        let (clients, timing) = (
            self.scenario.settings.client_sites().len() as u64,
            &self.scenario.settings.timing,
        );
        let (workload, sampler, configuration) = (&mut self.scenario.workload, &mut self.sampler, &self.configuration);
        let (operations, duration_ms) = (u64::from(workload.operations), timing.duration_ms);
        let usual_ms = DURATION_FAILOVERS[1] * self.failover_ms;
        let operations =
            sampler.log_uniform_in([operations.div_ceil(3), operations * 2]) * duration_ms.max(usual_ms) / usual_ms;
        // A slow server may handle one request at a time.
        let capacity = self
            .profile
            .latency_ms
            .filter(|_| timing.time_scale() > 1)
            .map(|ms| duration_ms / ms);
        workload.operations = operations.min(capacity.unwrap_or(u64::MAX)) as u32;
        workload.start_ms = workload.start_ms.min(duration_ms / 8);
        let (has_outage, has_cold_keys) = (self.outage_end_ms > 0, configuration.has(Setting::ColdKeys));
        workload.get *= if has_outage { 1 } else { sampler.choose(&[1, 1, 2, 4]) };
        workload.delete *= u32::from(has_cold_keys);
        workload.cas *= sampler.choose(&[0, 1, 1, 4]);
        workload.reads_at_leaders = self.profile.records_log;
        let (has_readers, has_pauses) = (sampler.one_in(3), sampler.one_in(4) && !has_outage);
        let mut sample_if = |is_enabled: bool, range: [u64; 2]| if is_enabled { sampler.uniform_in(range) } else { 0 };
        workload.clients = ClientBehaviour {
            read_only: sample_if(has_readers, [0, clients / 3]) as u32,
            pinned: sample_if(
                configuration.has(Setting::PinnedClients),
                [clients.div_ceil(2), clients],
            ) as u32,
            burst: sample_if(!configuration.has(Setting::SteadyLoad), [2, clients.clamp(2, 8)]) as u32,
            spread_bursts: configuration.has(Setting::BurstsOnManyKeys),
            quiet_ms: sample_if(has_pauses, [self.failover_ms, duration_ms / 2]),
            chained_cas: !sampler.one_in(3),
            cold_keys: 0,
        };
        // The replicas of a system that records its log are compared directly, so clients need not read a wrong value.
        if has_cold_keys && !self.profile.records_log {
            workload.operations += workload.operations / (COLD_INTERVAL - 1);
            workload.clients.cold_keys =
                (workload.operations / COLD_INTERVAL / OPERATIONS_PER_COLD_KEY).min(MAX_COLD_KEYS);
            workload.keys += workload.clients.cold_keys;
        }
    }

    fn sample_faults(&mut self) {
        let (topology, duration_ms) = (
            self.scenario.settings.topology(),
            self.scenario.settings.timing.duration_ms - self.outage_end_ms,
        );
        let base = self.scenario.nemesis.take().unwrap_or_default();
        let is_useful = |kind: &FaultKindId| match *kind {
            // The configuration sets the clocks. More faults would add up to more than the system assumes.
            FaultKindId::Clock => false,
            FaultKindId::SlowDisk | FaultKindId::DiskErrors | FaultKindId::FullDisk => self.profile.syncs,
            FaultKindId::Membership => self.profile.records_log,
            // Only a system's own command shows that it supports this, and a pattern runs that.
            FaultKindId::LeadershipTransfer => false,
            _ => true,
        };
        let mut kinds = Nemesis::possible_kinds(&topology);
        kinds.retain(is_useful);
        // Most bugs involve a restart or the loss of a leader.
        kinds.extend(
            [FaultKindId::Crash, FaultKindId::PowerLoss, FaultKindId::Isolate]
                .into_iter()
                .filter(|kind| kinds.contains(kind))
                .collect::<Vec<_>>(),
        );
        let all_kinds = Nemesis {
            kinds,
            start_ms: self.outage_end_ms + base.start_ms.min(duration_ms / 8),
            until_ms: self.scenario.settings.timing.duration_ms - self.failover_ms / 4,
            faults: 1,
            excluded_kinds: self.profile.assumptions.excluded_faults.clone(),
            ..base
        };
        let bounds = SwarmConfig {
            max_stall_ms: MAX_FAILOVERS * self.failover_ms / 2,
            max_fault_ms: (MAX_FAILOVERS * self.failover_ms).min(duration_ms / 4),
            triggered_percent: if self.profile.records_log {
                self.swarm.triggered_percent
            } else {
                0
            },
            ..self.swarm.clone()
        };
        let mut nemesis = bounds.sample_nemesis(&self.scenario, &all_kinds, &mut self.sampler);
        if let Some(lease_ms) = self.profile.lease_ms.filter(|_| self.sampler.one_in(2)) {
            let around_lease = [lease_ms / 2, lease_ms * 3 / 2].map(|ms| ms.clamp(1, bounds.max_fault_ms));
            nemesis.ranges.pause_ms = Some(around_lease);
        }
        let has_background_faults = topology.node_count > 1 && (self.profile.records_log || self.sampler.one_in(3));
        let max_faults = MAX_TIMED_FAULTS << u32::from(self.profile.records_log);
        nemesis.faults = if has_background_faults {
            self.sampler.log_uniform_in([1, max_faults]) as u32
        } else {
            0
        };
        (nemesis.correlated_percent, nemesis.torn_percent) =
            (self.sampler.choose(&[0, 50]), self.sampler.choose(&[0, 50]));
        nemesis.patterns = self.sample_patterns(nemesis.patterns, topology.node_count);
        self.add_declared_patterns(&mut nemesis.patterns);
        // Systems that record a log also deduplicate requests, and their messages are not retransmitted by TCP.
        if self.profile.records_log && self.profile.tolerates(FaultKindId::Messages) && self.sampler.one_in(3) {
            let [loss_ppm, reorder_ppm, duplicate_ppm] =
                [(); 3].map(|()| self.sampler.log_uniform_in(BACKGROUND_PPM) as u32);
            let reorder_ms = self
                .sampler
                .log_uniform_in([1, self.scenario.settings.timing.election_min_ms]);
            self.scenario.settings.messages = MessageChaos {
                loss_ppm,
                reorder_ppm,
                reorder_ms,
                duplicate_ppm,
                jitter_ms: 2,
            };
        }
        self.sample_disks(nemesis.until_ms);
        self.sample_clocks(nemesis.until_ms);
        self.sample_links(nemesis.until_ms);
        self.sample_replacement(nemesis.until_ms);
        self.scenario.nemesis = Some(nemesis);
    }

    /// Adds a fault that lasts from the end of the long outage to `until_ms`.
    fn add_background(&mut self, until_ms: u64, kind: impl Into<FaultKind>) {
        self.scenario.faults.push(background_fault(
            self.outage_end_ms,
            until_ms - self.outage_end_ms,
            kind,
        ));
    }

    fn node_targets(&self) -> Vec<Target> {
        let topology = self.scenario.settings.topology();
        topology
            .node_ids()
            .map(|node| topology.host_name(node).into())
            .collect()
    }

    /// Makes all disks slow if the configuration says so, and sometimes damages a file on one node.
    fn sample_disks(&mut self, until_ms: u64) {
        let (nodes, clients) = (self.node_targets(), self.scenario.settings.client_sites().len() as u64);
        if self.configuration.has(Setting::SlowDisks) {
            // A write takes several disk operations, so the next request arrives during them, but no backlog builds up.
            let timing = &mut self.scenario.settings.timing;
            let interval_ms = timing.duration_ms / u64::from(self.scenario.workload.operations);
            let max_ms = (interval_ms / 2).clamp(2, (timing.heartbeat_ms / 5 * timing.time_scale()).max(2));
            let extra_ms = self.sampler.uniform_between(max_ms / 2, max_ms);
            timing.attempt_timeout_ms += 2 * clients * extra_ms;
            timing.operation_timeout_ms = timing.operation_timeout_ms.max(2 * timing.attempt_timeout_ms);
            nodes.iter().for_each(|node| {
                self.add_background(
                    until_ms,
                    SlowDisk {
                        target: node.clone(),
                        extra_ms,
                    },
                )
            });
        }
        if self.profile.assumptions.tolerates_corruption && nodes.len() > 2 && self.sampler.one_in(2) {
            let (sampler, window_ms) = (&mut self.sampler, until_ms - self.outage_end_ms);
            let damage = CorruptFile {
                target: "@leader".into(),
                file: String::new(),
                truncate: sampler.one_in(2),
            };
            let at_ms = self.outage_end_ms + sampler.uniform_between(window_ms / 4, window_ms / 2);
            self.scenario.faults.push(background_fault(
                at_ms,
                sampler.log_uniform_in([1, self.failover_ms]),
                damage,
            ));
        }
    }

    /// Sometimes replaces a node in a way that the system declares: by removing and adding it, or by erasing its disk.
    fn sample_replacement(&mut self, until_ms: u64) {
        let (mut nodes, profile, failover_ms) = (self.node_targets(), self.profile, self.failover_ms);
        let changes_members =
            profile.commands.iter().any(|name| name == ADD_MEMBER) && profile.tolerates(FaultKindId::Membership);
        let loses_disk = profile.assumptions.tolerates_disk_loss && profile.tolerates(FaultKindId::Wipe);
        if nodes.len() < 3 || !changes_members && !loses_disk || self.sampler.one_in(3) {
            return;
        }
        let (sampler, window_ms) = (&mut self.sampler, until_ms - self.outage_end_ms);
        let node = nodes.remove(sampler.uniform_between(0, nodes.len() as u64 - 1) as usize);
        let at_ms = self.outage_end_ms + sampler.uniform_between(window_ms / 8, window_ms / 2);
        if loses_disk && (!changes_members || sampler.one_in(2)) {
            let for_ms = sampler.log_uniform_in([1, failover_ms.min(window_ms / 4)]);
            return self
                .scenario
                .faults
                .push(background_fault(at_ms, for_ms, Wipe { target: node }));
        }
        let for_ms = sampler.uniform_between(window_ms / 8, window_ms / 3);
        self.scenario
            .faults
            .push(background_fault(at_ms, for_ms, Membership::from_voters(nodes)));
        // A node fails during the removal or during the addition.
        let kinds = profile.outage_kinds();
        if !kinds.is_empty() && sampler.one_in(2) {
            let delay_ms = sampler.log_uniform_in([1, 8 * profile.latency_ms.unwrap_or(1)]);
            let when = Some(Trigger {
                event: TriggerEvent::CommandStarted,
                delay_ms,
            });
            let kind = outage(sampler.choose(&kinds), sampler.random_node_or_role(), false);
            let fault = background_fault(
                at_ms + sampler.choose(&[0, for_ms]),
                failover_ms.min(window_ms / 8),
                kind,
            );
            self.scenario.faults.push(Fault { when, ..fault });
        }
    }

    /// Gives each clock its own error within the assumptions, if the configuration says so.
    fn sample_clocks(&mut self, until_ms: u64) {
        let periods = match self.configuration.has(Setting::JumpingClocks) {
            true => self.sampler.uniform_between(3, 8),
            false => u64::from(self.configuration.has(Setting::SkewedClocks)),
        };
        for target in self.node_targets() {
            let mut times =
                Vec::from_iter((1..periods).map(|_| self.sampler.uniform_between(self.outage_end_ms, until_ms)));
            times.extend([self.outage_end_ms, until_ms].into_iter().filter(|_| periods > 0));
            times.sort_unstable();
            times.dedup();
            for period in times.windows(2) {
                // Most mistakes show only near the bound.
                let mut error = |max: u64| {
                    let any = self.sampler.uniform_between(max.min(1), max) as i64;
                    self.sampler.choose(&[max as i64, any]) * self.sampler.choose(&[-1, 1])
                };
                let assumptions = &self.profile.assumptions;
                let (offset_ms, drift_ppm) = (error(assumptions.max_offset_ms), error(assumptions.max_drift_ppm));
                let clock = Clock {
                    target: target.clone(),
                    offset_ms,
                    drift_ppm,
                };
                self.scenario
                    .faults
                    .push(background_fault(period[0], period[1] - period[0], clock));
            }
        }
    }

    /// Slows some links down if the configuration says so. A write then reaches some nodes well before the others.
    fn sample_links(&mut self, until_ms: u64) {
        if !self.configuration.has(Setting::UnevenLatency) {
            return;
        }
        let (nodes, max_ms) = (
            self.node_targets(),
            self.scenario.settings.timing.heartbeat_ms.div_ceil(4),
        );
        self.scenario.settings.messages.jitter_ms += max_ms / 8;
        for (index, a) in nodes
            .iter()
            .enumerate()
            .filter(|_| self.profile.tolerates(FaultKindId::Latency))
        {
            for b in &nodes[index + 1..] {
                let extra_ms = self.sampler.uniform_between(max_ms.div_ceil(2), max_ms);
                if self.sampler.one_in(2) {
                    self.add_background(
                        until_ms,
                        Latency {
                            a: vec![a.clone()],
                            b: vec![b.clone()],
                            extra_ms,
                        },
                    );
                }
            }
        }
    }

    /// Adds the patterns for the system's commands and named processes, so that each makes up none, a part or most of a run.
    fn add_declared_patterns(&mut self, patterns: &mut Vec<FaultPattern>) {
        let (profile, count) = (self.profile, patterns.len());
        let has_commands = profile
            .commands
            .iter()
            .any(|name| name != ADD_MEMBER && name != REMOVE_MEMBER)
            && (profile.tolerates(FaultKindId::Command) || profile.tolerates(FaultKindId::LeadershipTransfer));
        let has_processes = profile.has_named_processes
            && (profile.tolerates(FaultKindId::CrashProcess) || profile.tolerates(FaultKindId::PauseProcess));
        for (applies, pattern) in [
            (has_commands, FaultPattern::FaultDuringCommand),
            (has_processes, FaultPattern::ProcessOutage),
        ] {
            if applies {
                patterns.extend(vec![pattern; self.sampler.choose(&[0, count.div_ceil(2), 4 * count])]);
            }
        }
    }

    /// Samples some of the scenario's `patterns` and the general ones.
    fn sample_patterns(&mut self, mut patterns: Vec<FaultPattern>, nodes: usize) -> Vec<FaultPattern> {
        // The general patterns are slow. A system that elects leaders quickly gets many more elections without them.
        let keeps_own = self.configuration.has(Setting::Patterns) && self.scenario.suits_elections_of(self.profile);
        if keeps_own && nodes > 2 && !patterns.is_empty() {
            return patterns;
        }
        patterns.extend([FaultPattern::LateMessages, FaultPattern::LongAbsence]);
        // Systems that record a log redirect their clients instead of forwarding requests.
        patterns.extend((!self.profile.records_log).then_some(FaultPattern::LostPeerResponses));
        patterns.extend(self.profile.syncs.then_some(FaultPattern::PowerLossAfterDiskFault));
        let has_elections = self.profile.failover_ms.is_some();
        patterns.retain(|pattern| pattern.min_nodes() <= nodes && (has_elections || !pattern.needs_election()));
        self.sampler.shuffle(&mut patterns);
        let count = self
            .sampler
            .uniform_between(patterns.len().div_ceil(3) as u64, patterns.len() as u64) as usize;
        let sequences = if self.configuration.has(Setting::Patterns) {
            0
        } else {
            count.div_ceil(2)
        };
        patterns.truncate(if self.configuration.has(Setting::Sequences) {
            0
        } else {
            count
        });
        patterns.extend(vec![
            FaultPattern::RandomSequence;
            sequences.max(usize::from(patterns.is_empty() || nodes == 1))
        ]);
        patterns
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FaultAssumptions;
    use std::collections::BTreeSet;

    /// Samples `service` for the first `seeds` seeds, each of which must give a valid run.
    fn sample_service(profile: &SystemProfile, seeds: u64) -> Vec<Scenario> {
        let service = Scenario::parse("service", include_str!("../../../../sims/service.toml")).unwrap();
        let swarm = service.swarm.as_ref().unwrap();

        let samples: Vec<Scenario> = (0..seeds).map(|seed| sample(&service, swarm, profile, seed)).collect();
        for (seed, sample) in (0..).zip(&samples) {
            materialize(sample, seed).unwrap().validate().unwrap();
        }
        samples
    }

    fn samples(assumptions: FaultAssumptions, failover_ms: u64) -> Vec<Scenario> {
        let profile = SystemProfile {
            assumptions,
            failover_ms: Some(failover_ms),
            syncs: true,
            promises_failover: true,
            ..Default::default()
        };
        sample_service(&profile, 200)
    }

    #[test]
    fn samples_are_valid_varied_and_scaled_to_the_system() {
        for failover_ms in [20, 1500, 30_000] {
            let samples = samples(
                FaultAssumptions {
                    nodes: vec![3, 1, 4, 5],
                    ..FaultAssumptions::default()
                },
                failover_ms,
            );
            let sizes: BTreeSet<usize> = samples
                .iter()
                .map(|sample| sample.settings.topology().node_count)
                .collect();
            assert_eq!(sizes, [1, 3, 4, 5].into());
            let clusters = || {
                samples[1..]
                    .iter()
                    .filter(|sample| sample.settings.topology().node_count > 1)
            };
            assert!(clusters().all(|sample| sample.settings.timing.duration_ms >= 8 * failover_ms));
            assert!(samples[1].faults[0].for_ms > Some(samples[1].settings.majority_limit_ms(None)));
            assert!(clusters().any(|sample| sample.settings.timing.attempt_timeout_ms > failover_ms));
            assert!(clusters().any(|sample| sample.workload.clients.cold_keys > 0));
            let kinds: BTreeSet<&FaultKindId> = samples
                .iter()
                .flat_map(|sample| &sample.nemesis.as_ref().unwrap().kinds)
                .collect();
            assert_eq!(kinds.len(), 17, "{kinds:?}");
        }
    }

    #[test]
    fn only_declared_replacements_and_patterns_are_sampled() {
        let declared = |profile: SystemProfile| {
            let assumptions = FaultAssumptions {
                nodes: vec![3],
                ..profile.assumptions
            };
            let samples = sample_service(&SystemProfile { assumptions, ..profile }, 40);
            let has_fault = |name| {
                samples
                    .iter()
                    .flat_map(|sample| &sample.faults)
                    .any(|fault| fault.kind.id() == name)
            };
            let has_pattern = |pattern| {
                samples
                    .iter()
                    .flat_map(|sample| &sample.nemesis)
                    .any(|nemesis| nemesis.patterns.contains(&pattern))
            };
            let [command, outage] = [FaultPattern::FaultDuringCommand, FaultPattern::ProcessOutage].map(has_pattern);
            [
                has_fault(FaultKindId::Membership),
                has_fault(FaultKindId::Wipe),
                command,
                outage,
            ]
        };
        let with_command = |name: &str| SystemProfile {
            commands: vec![name.to_owned()],
            ..SystemProfile::default()
        };
        let assumptions = FaultAssumptions {
            tolerates_disk_loss: true,
            ..FaultAssumptions::default()
        };
        assert_eq!(declared(SystemProfile::default()), [false; 4]);
        assert_eq!(declared(with_command(ADD_MEMBER)), [true, false, false, false]);
        assert_eq!(
            declared(SystemProfile {
                assumptions,
                ..with_command("compact")
            }),
            [false, true, true, false]
        );
        assert_eq!(
            declared(SystemProfile {
                has_named_processes: true,
                ..SystemProfile::default()
            }),
            [false, false, false, true]
        );
    }

    #[test]
    fn samples_respect_the_assumptions() {
        let excluded_faults = vec![FaultKindId::PowerLoss, FaultKindId::SlowDisk];
        let assumptions = FaultAssumptions {
            nodes: vec![5],
            excluded_faults,
            max_drift_ppm: 70,
            max_offset_ms: 0,
            ..FaultAssumptions::default()
        };
        for (seed, sample) in (0..).zip(samples(assumptions.clone(), 1000)) {
            let (nemesis, faults) = (
                sample.nemesis.as_ref().unwrap(),
                materialize(&sample, seed).unwrap().faults,
            );
            assert_eq!(
                (sample.settings.topology().node_count, &nemesis.excluded_kinds),
                (5, &assumptions.excluded_faults)
            );
            let is_excessive = |clock: &Clock| clock.drift_ppm.abs() > 70 || clock.offset_ms != 0;
            assert!(
                !faults
                    .iter()
                    .any(|fault| matches!(&fault.kind, FaultKind::Clock(clock) if is_excessive(clock)))
            );
            assert!(faults.iter().all(|fault| {
                ![FaultKindId::PowerLoss, FaultKindId::SlowDisk, FaultKindId::CorruptFile].contains(&fault.kind.id())
            }));
        }
    }
}
