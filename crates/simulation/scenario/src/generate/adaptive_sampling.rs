//! The generator of adaptive swarm scenarios, such as `service`.
//!
//! Each seed gets a [configuration](super::seed_configuration), and within it samples the cluster, the clients, the
//! timeouts and the faults. Times are multiples of the *failover time* of the system's [`SystemProfile`], so that one
//! scenario suits elections of 100 ms and of minutes, and responses of a millisecond and of seconds.

use super::materialize::materialize;
use super::seed_configuration::{AS_WRITTEN_INTERVAL, SeedConfiguration, Setting};
use super::swarm_testing::sample_shape;
use crate::client_script::COLD_INTERVAL;
use crate::{ClientBehaviour, RunSpec, Scenario, ScenarioError, SwarmConfig, SystemProfile, WorkloadConfig};
use schism_faults::kinds::{
    Clock, CorruptFile, Crash, FaultKind, FaultKindId, Isolate, Latency, Membership, Pause, SlowDisk, Wipe,
};
use schism_faults::nemesis::Nemesis;
use schism_faults::nemesis_ranges::NemesisRanges;
use schism_faults::pattern::FaultPattern;
use schism_faults::sampler::FaultParameterSampler;
use schism_faults::schedule::{Fault, MessageChaos, Origin, Target, Trigger, TriggerEvent};
use schism_sim::host::operator_commands::{ADD_MEMBER, REMOVE_MEMBER};
use schism_trace::time::DurationExt;
use std::time::Duration;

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

    let topology = base.settings.topology();
    let ranges = NemesisRanges::default();
    let sampler = FaultParameterSampler::with_stream_name("adaptive", &topology, &ranges, seed);
    let mut adaptive = AdaptiveSampler {
        scenario,
        swarm,
        profile,
        configuration: profile.configuration(seed),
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

/// The hosts from which an isolation separates its target.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IsolationScope {
    Peers,
    PeersAndClients,
}

/// Returns the fault of one of [`SystemProfile::outage_kinds`]. `scope` applies to an isolation.
pub(super) fn outage(kind: FaultKindId, target: Target, scope: IsolationScope) -> FaultKind {
    let from_clients = scope == IsolationScope::PeersAndClients;
    match kind {
        FaultKindId::Isolate => Isolate::new(target).with_client_partition(from_clients).into(),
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
        let timing = &self.settings.timing;
        let failover_ms = profile.failover_ms.or(profile.election_ms).unwrap_or(0);
        let recovery_ms = failover_ms.max(profile.restart_ms.unwrap_or(0));

        let has_usual_size = usize::from(profile.usual_nodes()) == self.settings.topology().node_count;
        let responds_in_time = profile.min_timeout_ms() <= 2 * timing.attempt_timeout_ms;
        let recovers_in_time = recovery_ms <= MAX_FAILOVERS * timing.election_max_ms;
        let has_only_members = profile.stateless_count == 0;
        if !(has_usual_size && has_only_members && responds_in_time && recovers_in_time) {
            return false;
        }

        seed == 0 || (self.suits_elections_of(profile) && seed.is_multiple_of(AS_WRITTEN_INTERVAL))
    }

    fn suits_elections_of(&self, profile: &SystemProfile) -> bool {
        profile
            .failover_ms
            .is_some_and(|ms| ms <= self.settings.timing.election_max_ms)
    }
}

impl AdaptiveSampler<'_> {
    /// Samples the numbers of clients and keys, and distributes the clients and the configuration's nodes over sites.
    fn sample_cluster(&mut self) {
        let nodes = self.profile.nodes_of(&self.configuration);
        let clients = self.sampler.log_uniform_in(self.swarm.clients.map(u64::from)) as u16;

        let [mut min_keys, max_keys] = self.swarm.keys;
        if self.configuration.has(Setting::BurstsOnManyKeys) {
            min_keys = min_keys.max(max_keys / 4);
        }
        let keys = self.sampler.log_uniform_in([min_keys.into(), max_keys.into()]) as u32;

        let shape = SwarmConfig {
            nodes: [nodes; 2],
            clients: [clients; 2],
            keys: [keys; 2],
            ..self.swarm.clone()
        };
        sample_shape(&mut self.scenario, &shape, &mut self.sampler);
    }

    fn node_count(&self) -> usize {
        self.scenario.settings.topology().node_count
    }

    fn member_count(&self) -> usize {
        self.scenario.settings.topology().member_nodes().len()
    }

    fn client_count(&self) -> u64 {
        self.scenario.settings.client_sites().len() as u64
    }

    /// Returns the failover time that the system's elections and restarts need.
    fn measured_failover_ms(&self) -> u64 {
        let election_ms = if self.member_count() > 1 {
            self.profile.failover_ms.or(self.profile.election_ms).unwrap_or(0)
        } else {
            0
        };
        election_ms.max(self.profile.restart_ms.unwrap_or(0) / RESTART_FAILOVERS)
    }

    /// Returns the lower bound of the failover time. A single measurement can be much shorter than usual, and a system
    /// without a leader has no election at all.
    fn min_failover_ms(&self) -> u64 {
        let election_ms = self.scenario.settings.timing.election_max_ms;
        let latency_ms = self.profile.latency_ms.unwrap_or(0);
        (election_ms / 2).max(MIN_FAILOVER_LATENCIES * latency_ms)
    }

    fn sample_timing(&mut self) {
        self.failover_ms = self.sample_failover_ms();
        let duration_ms = self.sample_duration_ms();
        let attempt_timeout_ms = self.sample_attempt_timeout_ms();
        let latency_ms = self.profile.latency_ms;

        let timing = &mut self.scenario.settings.timing;
        timing.failover_ms = Some(self.failover_ms);
        timing.response_ms = latency_ms;
        timing.duration_ms = duration_ms;
        timing.attempt_timeout_ms = attempt_timeout_ms;
        timing.operation_timeout_ms = (MAX_FAILOVERS * self.failover_ms).max(2 * attempt_timeout_ms);
        timing.late_refusal_ms = latency_ms.map(|ms| (LATE_REFUSAL_LATENCIES * ms).max(timing.heartbeat_ms));
    }

    fn sample_failover_ms(&mut self) -> u64 {
        let measured_ms = self.measured_failover_ms();
        let min_ms = self.min_failover_ms();
        if measured_ms >= min_ms {
            return measured_ms;
        }

        // A system that never seems to wait may still have timeouts, which no measurement shows.
        if self.member_count() > 1 && self.configuration.has(Setting::LongTimeouts) {
            return min_ms * self.sampler.uniform_between(2, 4);
        }
        min_ms
    }

    fn sample_duration_ms(&mut self) -> u64 {
        let is_quick = self.measured_failover_ms() <= 2 * self.min_failover_ms();
        let [min_failovers, max_failovers] = if is_quick {
            QUICK_DURATION_FAILOVERS
        } else {
            DURATION_FAILOVERS
        };

        let min_ms = min_failovers * self.failover_ms;
        let max_ms = (max_failovers * self.failover_ms).min(LONG_RUN_MS).max(min_ms);
        self.sampler.log_uniform_in([min_ms, max_ms])
    }

    fn sample_attempt_timeout_ms(&mut self) -> u64 {
        let min_ms = self.profile.min_timeout_ms();
        let usual_ms = self.scenario.settings.timing.attempt_timeout_ms.max(min_ms);

        if self.configuration.has(Setting::LongTimeouts) {
            let max_ms = usual_ms.max(MAX_FAILOVERS * self.failover_ms);
            self.sampler.log_uniform_in([usual_ms, max_ms])
        } else {
            self.sampler.choose(&[usual_ms.div_ceil(2), usual_ms]).max(min_ms)
        }
    }

    /// Starts the run with an outage after which the other nodes must have served again.
    fn sample_long_outage(&mut self) {
        let kind = self.sample_long_outage_kind();
        let settings = &mut self.scenario.settings;
        let start_ms = self.failover_ms.max(2 * settings.timing.election_max_ms);
        let majority_limit = settings.majority_limit(self.profile.election_ms.map(Duration::from_millis));
        let for_ms = majority_limit.whole_millis() + MAX_FAILOVERS * self.failover_ms;
        self.scenario.faults.push(background_fault(start_ms, for_ms, kind));

        self.outage_end_ms = start_ms + for_ms;
        settings.timing.duration_ms = self.outage_end_ms + settings.timing.duration_ms / 2;
    }

    fn sample_long_outage_kind(&mut self) -> FaultKind {
        let kinds = self.profile.outage_kinds();

        // The first seed with an outage must require a failover, so the leader cannot even serve clients.
        if self.node_count() == usize::from(self.profile.usual_nodes()) {
            let leader = FaultParameterSampler::leader_target();
            return outage(kinds[0], leader, IsolationScope::PeersAndClients);
        }

        let kind = self.sampler.choose(&kinds);
        let target = self.sampler.random_node_or_role();
        let scope = if self.sampler.one_in(2) {
            IsolationScope::PeersAndClients
        } else {
            IsolationScope::Peers
        };
        outage(kind, target, scope)
    }

    fn has_long_outage(&self) -> bool {
        self.outage_end_ms > 0
    }

    fn sample_workload(&mut self) {
        self.scenario.workload.operations = self.sample_operation_count() as u32;
        self.sample_operation_weights();
        self.scenario.workload.clients = self.sample_client_behaviour();

        let workload = &mut self.scenario.workload;
        workload.start_ms = workload.start_ms.min(self.scenario.settings.timing.duration_ms / 8);
        workload.reads_at_leaders = self.profile.records_log;

        // The replicas of a system that records its log are compared directly, so clients need not read a wrong value.
        if self.configuration.has(Setting::ColdKeys) && !self.profile.records_log {
            add_cold_keys(workload);
        }
    }

    /// Samples a number around the scenario's, and raises it in proportion if the run is longer than usual.
    fn sample_operation_count(&mut self) -> u64 {
        let written = u64::from(self.scenario.workload.operations);
        let sampled = self.sampler.log_uniform_in([written.div_ceil(3), written * 2]);

        let timing = &self.scenario.settings.timing;
        let usual_ms = DURATION_FAILOVERS[1] * self.failover_ms;
        let operations = sampled * timing.duration_ms.max(usual_ms) / usual_ms;

        match self.profile.latency_ms {
            // A slow server may handle one request at a time.
            Some(latency_ms) if timing.time_scale() > 1 => operations.min(timing.duration_ms / latency_ms),
            _ => operations,
        }
    }

    fn sample_operation_weights(&mut self) {
        if !self.has_long_outage() {
            self.scenario.workload.get *= self.sampler.choose(&[1, 1, 2, 4]);
        }
        if !self.configuration.has(Setting::ColdKeys) {
            self.scenario.workload.delete = 0;
        }
        self.scenario.workload.cas *= self.sampler.choose(&[0, 1, 1, 4]);
    }

    /// Samples the behaviour of the clients within the seed's configuration. The result has no cold keys.
    fn sample_client_behaviour(&mut self) -> ClientBehaviour {
        let clients = self.client_count();
        let duration_ms = self.scenario.settings.timing.duration_ms;
        let has_readers = self.sampler.one_in(3);
        let has_quiet_periods = self.sampler.one_in(4) && !self.has_long_outage();

        let mut behaviour = ClientBehaviour::default();
        if has_readers {
            behaviour.read_only = self.sampler.uniform_in([0, clients / 3]) as u32;
        }
        if self.configuration.has(Setting::PinnedClients) {
            behaviour.pinned = self.sampler.uniform_in([clients.div_ceil(2), clients]) as u32;
        }
        if !self.configuration.has(Setting::SteadyLoad) {
            behaviour.burst = self.sampler.uniform_in([2, clients.clamp(2, 8)]) as u32;
        }
        if has_quiet_periods {
            behaviour.quiet_ms = self.sampler.uniform_in([self.failover_ms, duration_ms / 2]);
        }

        behaviour.spread_bursts = self.configuration.has(Setting::BurstsOnManyKeys);
        behaviour.chained_cas = !self.sampler.one_in(3);
        behaviour
    }

    fn sample_faults(&mut self) {
        let mut nemesis = self.sample_kinds_and_intensities();
        nemesis.faults = self.sample_timed_fault_count();
        nemesis.correlated_percent = self.sampler.choose(&[0, 50]);
        nemesis.torn_percent = self.sampler.choose(&[0, 50]);
        nemesis.patterns = self.sample_patterns(nemesis.patterns);
        self.add_declared_patterns(&mut nemesis.patterns);

        self.sample_message_faults();
        self.sample_slow_disks(nemesis.until_ms);
        self.sample_corruption(nemesis.until_ms);
        self.sample_clocks(nemesis.until_ms);
        self.sample_links(nemesis.until_ms);
        self.sample_replacement(nemesis.until_ms);
        self.scenario.nemesis = Some(nemesis);
    }

    /// Takes the scenario's nemesis, fits it to the system and the run, and samples a variant of it.
    fn sample_kinds_and_intensities(&mut self) -> Nemesis {
        // The faults start after the run's long outage, if it has one, and end shortly before the run does.
        let remaining_ms = self.scenario.settings.timing.duration_ms - self.outage_end_ms;
        let base = self.scenario.nemesis.take().unwrap_or_default();
        let all_kinds = Nemesis {
            kinds: self.weighted_fault_kinds(&base.kinds),
            start_ms: self.outage_end_ms + base.start_ms.min(remaining_ms / 8),
            until_ms: self.scenario.settings.timing.duration_ms - self.failover_ms / 4,
            faults: 1,
            excluded_kinds: self.profile.assumptions.excluded_faults.clone(),
            ..base
        };

        let mut bounds = self.swarm.clone();
        bounds.max_stall_ms = MAX_FAILOVERS * self.failover_ms / 2;
        bounds.max_fault_ms = (MAX_FAILOVERS * self.failover_ms).min(remaining_ms / 4);
        // Triggers wait for the events of a log.
        if !self.profile.records_log {
            bounds.triggered_percent = 0;
        }
        let mut nemesis = bounds.sample_nemesis(&self.scenario, &all_kinds, &mut self.sampler);

        // In half of the runs, pauses last about as long as a lease.
        if let Some(lease_ms) = self.profile.lease_ms
            && self.sampler.one_in(2)
        {
            let around_lease = [lease_ms / 2, lease_ms * 3 / 2].map(|ms| ms.clamp(1, bounds.max_fault_ms));
            nemesis.ranges.pause_ms = Some(around_lease);
        }
        nemesis
    }

    /// Returns the kinds of fault that are worth generating for the system. Those that matter most appear twice.
    /// A kind that the scenario has `named` is always worth it.
    fn weighted_fault_kinds(&self, named: &[FaultKindId]) -> Vec<FaultKindId> {
        let mut kinds = Nemesis::possible_kinds(&self.scenario.settings.topology());
        kinds.retain(|kind| match kind {
            // The configuration sets the clocks. More faults would add up to more than the system assumes.
            FaultKindId::Clock => false,
            _ if named.contains(kind) => true,
            FaultKindId::SlowDisk | FaultKindId::DiskErrors | FaultKindId::FullDisk => self.profile.syncs,
            FaultKindId::Membership => self.profile.records_log,
            // Only a system's own command shows that it supports this, and a pattern runs that.
            FaultKindId::LeadershipTransfer => false,
            _ => true,
        });

        // Most bugs involve a restart or the loss of a leader.
        for kind in [FaultKindId::Crash, FaultKindId::PowerLoss, FaultKindId::Isolate] {
            if kinds.contains(&kind) {
                kinds.push(kind);
            }
        }
        kinds
    }

    /// Samples the number of faults that are independent of the patterns.
    fn sample_timed_fault_count(&mut self) -> u32 {
        if self.node_count() <= 1 {
            0
        } else if self.profile.records_log {
            self.sampler.log_uniform_in([1, 2 * MAX_TIMED_FAULTS]) as u32
        } else if self.sampler.one_in(3) {
            self.sampler.log_uniform_in([1, MAX_TIMED_FAULTS]) as u32
        } else {
            0
        }
    }

    /// Sometimes loses, reorders and duplicates messages throughout the run.
    fn sample_message_faults(&mut self) {
        // Systems that record a log also deduplicate requests, and their messages are not retransmitted by TCP.
        let applies = self.profile.records_log && self.profile.tolerates(FaultKindId::Messages);
        let has_own_faults = self.scenario.settings.messages != MessageChaos::NONE;
        if !applies || has_own_faults || !self.sampler.one_in(3) {
            return;
        }

        let settings = &mut self.scenario.settings;
        settings.messages = MessageChaos {
            loss_ppm: self.sampler.log_uniform_in(BACKGROUND_PPM) as u32,
            reorder_ppm: self.sampler.log_uniform_in(BACKGROUND_PPM) as u32,
            duplicate_ppm: self.sampler.log_uniform_in(BACKGROUND_PPM) as u32,
            reorder_ms: self.sampler.log_uniform_in([1, settings.timing.election_min_ms]),
            jitter_ms: 2,
        };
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

    /// Makes all disks slow if the configuration says so, and extends the clients' timeouts accordingly.
    fn sample_slow_disks(&mut self, until_ms: u64) {
        if !self.configuration.has(Setting::SlowDisks) {
            return;
        }
        let clients = self.client_count();
        let timing = &mut self.scenario.settings.timing;

        // A write takes several disk operations, so the next request arrives during them, but no backlog builds up.
        let interval_ms = timing.duration_ms / u64::from(self.scenario.workload.operations);
        let limit_ms = timing.heartbeat_ms / 5 * timing.time_scale();
        let max_ms = (interval_ms / 2).min(limit_ms).max(2);
        let extra_ms = self.sampler.uniform_between(max_ms / 2, max_ms);

        timing.attempt_timeout_ms += 2 * clients * extra_ms;
        timing.operation_timeout_ms = timing.operation_timeout_ms.max(2 * timing.attempt_timeout_ms);

        for target in self.node_targets() {
            self.add_background(until_ms, SlowDisk { target, extra_ms });
        }
    }

    /// Sometimes damages a file of the leader, if the system tolerates that.
    fn sample_corruption(&mut self, until_ms: u64) {
        let applies = self.profile.assumptions.tolerates_corruption && self.member_count() > 2;
        if !applies || !self.sampler.one_in(2) {
            return;
        }

        let damage = CorruptFile::new("@leader").with_truncation(self.sampler.one_in(2));
        let window_ms = until_ms - self.outage_end_ms;
        let at_ms = self.outage_end_ms + self.sampler.uniform_between(window_ms / 4, window_ms / 2);
        let for_ms = self.sampler.log_uniform_in([1, self.failover_ms]);
        self.scenario.faults.push(background_fault(at_ms, for_ms, damage));
    }

    /// Sometimes replaces a node in a way that the system declares: by removing and adding it, or by erasing its disk.
    fn sample_replacement(&mut self, until_ms: u64) {
        let profile = self.profile;
        let can_change_members =
            profile.commands.iter().any(|name| name == ADD_MEMBER) && profile.tolerates(FaultKindId::Membership);
        let can_wipe = profile.assumptions.tolerates_disk_loss && profile.tolerates(FaultKindId::Wipe);
        let applies = self.member_count() >= 3 && (can_change_members || can_wipe);
        if !applies || self.sampler.one_in(3) {
            return;
        }

        let members = self.scenario.settings.topology().member_nodes();
        let mut others: Vec<Target> = members.iter().map(Target::from).collect();
        let index = self.sampler.uniform_between(0, others.len() as u64 - 1) as usize;
        let target = others.remove(index);

        // The replacement starts in the first half of the time that remains after any long outage.
        let window_ms = until_ms - self.outage_end_ms;
        let at_ms = self.outage_end_ms + self.sampler.uniform_between(window_ms / 8, window_ms / 2);

        let wipes = if can_wipe && can_change_members {
            self.sampler.one_in(2)
        } else {
            can_wipe
        };
        if wipes {
            let for_ms = self.sampler.log_uniform_in([1, self.failover_ms.min(window_ms / 4)]);
            self.scenario
                .faults
                .push(background_fault(at_ms, for_ms, Wipe { target }));
        } else {
            let for_ms = self.sampler.uniform_between(window_ms / 8, window_ms / 3);
            let removal = Membership::from_voters(others);
            self.scenario.faults.push(background_fault(at_ms, for_ms, removal));
            let end_ms = at_ms + for_ms;
            self.sample_outage_during_change(at_ms, end_ms, window_ms / 8);
        }
    }

    /// Sometimes makes a node fail for up to `max_ms`, during the removal or during the addition of a member.
    fn sample_outage_during_change(&mut self, removal_ms: u64, addition_ms: u64, max_ms: u64) {
        let kinds = self.profile.outage_kinds();
        if kinds.is_empty() || !self.sampler.one_in(2) {
            return;
        }

        let latency_ms = self.profile.latency_ms.unwrap_or(1);
        let delay_ms = self.sampler.log_uniform_in([1, 8 * latency_ms]);
        let kind = self.sampler.choose(&kinds);
        let target = self.sampler.random_node_or_role();
        let at_ms = self.sampler.choose(&[removal_ms, addition_ms]);

        let for_ms = self.failover_ms.min(max_ms);
        let mut fault = background_fault(at_ms, for_ms, outage(kind, target, IsolationScope::Peers));
        fault.when = Some(Trigger {
            event: TriggerEvent::CommandStarted,
            delay_ms,
        });
        self.scenario.faults.push(fault);
    }

    /// Gives each clock its own error within the assumptions, if the configuration says so.
    fn sample_clocks(&mut self, until_ms: u64) {
        // The error of a clock is constant within each period.
        let periods = if self.configuration.has(Setting::JumpingClocks) {
            self.sampler.uniform_between(3, 8)
        } else if self.configuration.has(Setting::SkewedClocks) {
            1
        } else {
            return;
        };

        for target in self.node_targets() {
            let boundaries_ms = self.sample_period_boundaries(periods, until_ms);
            for period in boundaries_ms.windows(2) {
                let start_ms = period[0];
                let for_ms = period[1] - start_ms;
                let clock = Clock::new(target.clone())
                    .with_offset_ms(self.sample_clock_error(self.profile.assumptions.max_offset_ms))
                    .with_drift_ppm(self.sample_clock_error(self.profile.assumptions.max_drift_ppm));
                self.scenario.faults.push(background_fault(start_ms, for_ms, clock));
            }
        }
    }

    /// Returns the ascending times that divide the time from the long outage to `until_ms` into at most `periods` parts.
    fn sample_period_boundaries(&mut self, periods: u64, until_ms: u64) -> Vec<u64> {
        let mut times = vec![self.outage_end_ms, until_ms];
        for _ in 1..periods {
            times.push(self.sampler.uniform_between(self.outage_end_ms, until_ms));
        }
        times.sort_unstable();
        times.dedup();
        times
    }

    fn sample_clock_error(&mut self, max: u64) -> i64 {
        let any = self.sampler.uniform_between(max.min(1), max) as i64;
        // Most mistakes show only near the bound.
        let magnitude = self.sampler.choose(&[max as i64, any]);
        let sign = self.sampler.choose(&[-1, 1]);
        sign * magnitude
    }

    /// Slows some links down if the configuration says so. A write then reaches some nodes well before the others.
    fn sample_links(&mut self, until_ms: u64) {
        if !self.configuration.has(Setting::UnevenLatency) {
            return;
        }

        let max_ms = self.scenario.settings.timing.heartbeat_ms.div_ceil(4);
        self.scenario.settings.messages.jitter_ms += max_ms / 8;
        if !self.profile.tolerates(FaultKindId::Latency) {
            return;
        }

        let nodes = self.node_targets();
        for (index, a) in nodes.iter().enumerate() {
            for b in &nodes[index + 1..] {
                let extra_ms = self.sampler.uniform_between(max_ms.div_ceil(2), max_ms);
                if self.sampler.one_in(2) {
                    let latency = Latency {
                        a: vec![a.clone()],
                        b: vec![b.clone()],
                        extra_ms,
                    };
                    self.add_background(until_ms, latency);
                }
            }
        }
    }

    /// Adds the patterns for the system's commands and named processes, so that each makes up none, a part or most of a run.
    fn add_declared_patterns(&mut self, patterns: &mut Vec<FaultPattern>) {
        let profile = self.profile;
        // The more often a pattern is listed, the larger is its share of the run.
        let possible_copies = [0, patterns.len().div_ceil(2), 4 * patterns.len()];

        let has_commands = profile
            .commands
            .iter()
            .any(|name| name != ADD_MEMBER && name != REMOVE_MEMBER);
        let tolerates_commands =
            profile.tolerates(FaultKindId::Command) || profile.tolerates(FaultKindId::LeadershipTransfer);
        if has_commands && tolerates_commands {
            let copies = self.sampler.choose(&possible_copies);
            patterns.extend(vec![FaultPattern::FaultDuringCommand; copies]);
        }

        let tolerates_process_faults =
            profile.tolerates(FaultKindId::CrashProcess) || profile.tolerates(FaultKindId::PauseProcess);
        if profile.has_named_processes && tolerates_process_faults {
            let copies = self.sampler.choose(&possible_copies);
            patterns.extend(vec![FaultPattern::ProcessOutage; copies]);
        }
    }

    /// Samples the patterns of a run. Depending on the configuration, they are a subset of the scenario's `own`
    /// patterns and the general ones, random sequences, or both. A system with fast elections may just keep `own`.
    fn sample_patterns(&mut self, own: Vec<FaultPattern>) -> Vec<FaultPattern> {
        let nodes = self.member_count();

        // The general patterns are slow. A system that elects leaders quickly gets many more elections without them.
        let keeps_own = self.configuration.has(Setting::Patterns) && self.scenario.suits_elections_of(self.profile);
        if keeps_own && nodes > 2 && !own.is_empty() {
            return own;
        }

        let mut patterns = self.sample_pattern_subset(own);
        if self.configuration.has(Setting::Sequences) {
            let sequences = patterns.len().div_ceil(2).max(1);
            return vec![FaultPattern::RandomSequence; sequences];
        }

        let wanted_sequences = if self.configuration.has(Setting::Patterns) {
            0
        } else {
            patterns.len().div_ceil(2)
        };
        let min_sequences = if patterns.is_empty() || nodes == 1 { 1 } else { 0 };
        patterns.extend(vec![FaultPattern::RandomSequence; wanted_sequences.max(min_sequences)]);
        patterns
    }

    /// Returns at least a third of the candidate patterns, in a random order.
    fn sample_pattern_subset(&mut self, own: Vec<FaultPattern>) -> Vec<FaultPattern> {
        let mut patterns = self.candidate_patterns(own);
        self.sampler.shuffle(&mut patterns);

        let candidates = patterns.len() as u64;
        let count = self.sampler.uniform_between(candidates.div_ceil(3), candidates) as usize;
        patterns.truncate(count);
        patterns
    }

    /// Adds the general patterns to `patterns`, and returns those that apply to the system and the cluster.
    fn candidate_patterns(&self, mut patterns: Vec<FaultPattern>) -> Vec<FaultPattern> {
        patterns.extend([FaultPattern::LateMessages, FaultPattern::LongAbsence]);
        // Systems that record a log redirect their clients instead of forwarding requests.
        if !self.profile.records_log {
            patterns.push(FaultPattern::LostPeerResponses);
        }
        if self.profile.syncs {
            patterns.push(FaultPattern::PowerLossAfterDiskFault);
        }

        let nodes = self.member_count();
        let has_elections = self.profile.failover_ms.is_some();
        patterns.retain(|pattern| pattern.min_nodes() <= nodes && (has_elections || !pattern.needs_election()));
        patterns
    }
}

/// Adds cold keys, and so many operations that the other keys keep theirs.
fn add_cold_keys(workload: &mut WorkloadConfig) {
    workload.operations += workload.operations / (COLD_INTERVAL - 1);

    let cold_operations = workload.operations / COLD_INTERVAL;
    workload.clients.cold_keys = (cold_operations / OPERATIONS_PER_COLD_KEY).min(MAX_COLD_KEYS);
    workload.keys += workload.clients.cold_keys;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FaultAssumptions;
    use std::collections::BTreeSet;

    /// Samples `service` for the first `seeds` seeds, each of which must give a valid run.
    fn sample_service(profile: &SystemProfile, seeds: u64) -> Vec<Scenario> {
        let service = Scenario::parse("service", include_str!("../../../../../sims/service.toml")).unwrap();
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
    fn message_faults_are_sampled_only_if_the_scenario_has_none() {
        let mut scenario = crate::find_built_in("service").unwrap();
        let swarm = scenario.swarm.clone().unwrap();
        let mut profile = SystemProfile {
            records_log: true,
            ..SystemProfile::default()
        };
        profile.assumptions.nodes = vec![3];
        let keeps_loss = |scenario: &Scenario| {
            let mut samples = (0..20).map(|seed| sample(scenario, &swarm, &profile, seed));
            samples.all(|sampled| sampled.settings.messages.loss_ppm == scenario.settings.messages.loss_ppm)
        };

        assert!(!keeps_loss(&scenario));
        scenario.settings.messages.loss_ppm = 7;
        assert!(keeps_loss(&scenario));
    }

    #[test]
    fn samples_are_valid_varied_and_scaled_to_the_system() {
        for failover_ms in [20, 1500, 30_000] {
            let assumptions = FaultAssumptions {
                nodes: vec![3, 1, 4, 5],
                ..FaultAssumptions::default()
            };
            let samples = samples(assumptions, failover_ms);

            let sizes: BTreeSet<usize> = samples
                .iter()
                .map(|sample| sample.settings.topology().node_count)
                .collect();
            assert_eq!(sizes, [1, 3, 4, 5].into());

            // The samples are indexed by seed. Seed 0 may run as written, so it need not be scaled.
            let clusters = || {
                samples[1..]
                    .iter()
                    .filter(|sample| sample.settings.topology().node_count > 1)
            };
            assert!(clusters().all(|sample| sample.settings.timing.duration_ms >= 8 * failover_ms));
            assert!(clusters().any(|sample| sample.settings.timing.attempt_timeout_ms > failover_ms));
            assert!(clusters().any(|sample| sample.workload.clients.cold_keys > 0));

            // Seed 1 starts with a long outage.
            let with_outage = &samples[1];
            assert!(with_outage.faults[0].duration() > Some(with_outage.settings.majority_limit(None)));

            let kinds: BTreeSet<&FaultKindId> = samples
                .iter()
                .flat_map(|sample| &sample.nemesis.as_ref().unwrap().kinds)
                .collect();
            assert_eq!(kinds.len(), 17, "{kinds:?}");
        }
    }

    /// Returns which of the faults and patterns that a system must declare are sampled for three nodes of `profile`.
    fn sampled_features(mut profile: SystemProfile) -> Vec<&'static str> {
        profile.assumptions.nodes = vec![3];
        let samples = sample_service(&profile, 40);

        let faults = samples.iter().flat_map(|sample| &sample.faults);
        let kinds: Vec<FaultKindId> = faults.map(|fault| fault.kind.id()).collect();
        let nemeses = samples.iter().flat_map(|sample| &sample.nemesis);
        let patterns: Vec<FaultPattern> = nemeses.flat_map(|nemesis| nemesis.patterns.clone()).collect();

        let features = [
            ("membership", kinds.contains(&FaultKindId::Membership)),
            ("wipe", kinds.contains(&FaultKindId::Wipe)),
            ("command", patterns.contains(&FaultPattern::FaultDuringCommand)),
            ("process outage", patterns.contains(&FaultPattern::ProcessOutage)),
        ];
        features
            .into_iter()
            .filter_map(|(name, is_sampled)| is_sampled.then_some(name))
            .collect()
    }

    #[test]
    fn only_declared_replacements_and_patterns_are_sampled() {
        let with_command = |name: &str| SystemProfile {
            commands: vec![name.to_owned()],
            ..SystemProfile::default()
        };

        assert!(sampled_features(SystemProfile::default()).is_empty());
        assert_eq!(sampled_features(with_command(ADD_MEMBER)), ["membership"]);

        let mut with_disk_loss = with_command("compact");
        with_disk_loss.assumptions.tolerates_disk_loss = true;
        assert_eq!(sampled_features(with_disk_loss), ["wipe", "command"]);

        let with_processes = SystemProfile {
            has_named_processes: true,
            ..SystemProfile::default()
        };
        assert_eq!(sampled_features(with_processes), ["process outage"]);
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
        // The default assumptions already rule out corrupt files.
        let forbidden = [FaultKindId::PowerLoss, FaultKindId::SlowDisk, FaultKindId::CorruptFile];
        let failover_ms = 1000;

        for (seed, sample) in (0..).zip(samples(assumptions.clone(), failover_ms)) {
            let nemesis = sample.nemesis.as_ref().unwrap();
            assert_eq!(nemesis.excluded_kinds, assumptions.excluded_faults);
            assert_eq!(sample.settings.topology().node_count, 5);

            for fault in materialize(&sample, seed).unwrap().faults {
                assert!(!forbidden.contains(&fault.kind.id()));
                if let FaultKind::Clock(clock) = fault.kind {
                    assert!(clock.drift_ppm.abs() <= 70);
                    assert_eq!(clock.offset_ms, 0);
                }
            }
        }
    }
}
