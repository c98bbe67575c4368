//! Predefined fault sequences that drive a cluster into states that independent faults rarely reach.
//!
//! Most partition-related failures in real systems require a few events in a specific order (Alquraan, Takruri,
//! Alfatafta and Al-Kiswany, "An Analysis of Network-Partitioning Failures in Cloud Systems", OSDI 2018). Independently
//! generated faults produce such an order once in hundreds of runs. Each sequence therefore fixes the order and
//! randomizes the nodes, fault kinds and durations. The sequences assume nothing about how a system might fail.

use super::schedule_mutation::{ScheduleMutator, maybe_set_disk_operation, set_disk_operation};
use schism::fault::definition::FaultDefinition;
use schism::fault::kinds::{
    Clock, Crash, DiskErrors, FaultKind, Isolate, Membership, OneWay, Pause, PowerLoss, SlowDisk,
};
use schism::fault::nemesis_ranges::NemesisRanges;
use schism::fault::sampler::FaultParameterSampler;
use schism::fault::schedule::{Fault, Target};
use schism::fault::topology::TargetRole;
use schism::fault::trigger::{Trigger, TriggerEvent};
use schism::scenario::swarm_testing::sample_near_threshold;
use schism::scenario::{Scenario, SwarmConfig};

/// The number of sequences attempted per schedule. Sequences that do not fit are skipped.
const MAX_SEQUENCES: u64 = 8;
/// The maximum factor by which the number of keys is increased.
const MAX_KEY_FACTOR: u64 = 8;
/// The maximum factor by which the weight of reads is increased.
const MAX_READ_FACTOR: u64 = 4;
/// Fault kinds that make a node unreachable.
const OUTAGE_KINDS: [&str; 4] =
    [Isolate::DESCRIPTOR.name, Crash::DESCRIPTOR.name, Pause::DESCRIPTOR.name, PowerLoss::DESCRIPTOR.name];
/// Clock, process and disk faults to inject into a node that is already affected by another fault.
const SECONDARY_KINDS: [&[&str]; 3] = [
    &[Clock::DESCRIPTOR.name],
    &[Crash::DESCRIPTOR.name, Pause::DESCRIPTOR.name],
    &[PowerLoss::DESCRIPTOR.name, SlowDisk::DESCRIPTOR.name, DiskErrors::DESCRIPTOR.name],
];
/// Fault kinds that cause a restart.
const RESTART_KINDS: [&str; 2] = [Crash::DESCRIPTOR.name, PowerLoss::DESCRIPTOR.name];

const SEQUENCES: [fn(&mut SequenceBuilder); 8] = [
    lagging_node_becomes_leader,
    isolated_leader_with_second_fault,
    disruptive_candidate,
    rolling_restart,
    short_lived_leaders,
    membership_change,
    interrupted_snapshot,
    delayed_messages_across_failover,
];

/// Returns `scenario` with its workload adjusted to expose lagging nodes.
///
/// In the adjusted workload, most keys are rarely written and often read, and a node needs a snapshot after even a
/// short outage. In addition, each node that considers itself leader receives reads from a co-located client, because
/// ordinary clients abandon an isolated leader.
pub(super) fn with_adjusted_workload(scenario: &Scenario, sampler: &mut FaultParameterSampler) -> Scenario {
    let mut adjusted = scenario.clone();
    let workload = &mut adjusted.workload;
    workload.keys *= sampler.uniform_between(1, MAX_KEY_FACTOR) as u32;
    workload.get *= sampler.uniform_between(1, MAX_READ_FACTOR) as u32;
    workload.reads_at_leaders = true;
    if sampler.one_in(2) {
        adjusted.snapshot_entries = Some(sampler.uniform_in(SwarmConfig::default().snapshot_entries));
    }
    if adjusted.validate().is_ok() { adjusted } else { scenario.clone() }
}

impl ScheduleMutator {
    /// Returns `parent` with its schedule replaced by consecutive fault sequences, or `None` if no sequence fits.
    pub(crate) fn generate_sequences(
        &self,
        parent: &Scenario,
        sampler: &mut FaultParameterSampler,
    ) -> Option<Scenario> {
        let (topology, ranges) = (parent.topology(), NemesisRanges::default());
        // Use this schedule's own topology, because swarm testing generates a different topology for each seed.
        let mut sampler = FaultParameterSampler::with_stream_name(
            "sequences",
            &topology,
            &ranges,
            sampler.uniform_between(0, u64::MAX - 1),
        );
        let enabled = self.nemesis.enabled_kinds(&topology);
        let is_enabled = |fault: &Fault| enabled.contains(&fault.kind.name());
        let mut result = parent.clone();
        result.explicit.as_mut()?.schedule.clear();
        let mut start_ms = self.nemesis.start_ms;
        for _ in 0..MAX_SEQUENCES {
            let (scenario, sampler, faults) = (parent, &mut sampler, Vec::new());
            let mut builder =
                SequenceBuilder { mutator: self, scenario, enabled_kinds: &enabled, sampler, start_ms, faults };
            SEQUENCES[builder.sampler.uniform_between(0, SEQUENCES.len() as u64 - 1) as usize](&mut builder);
            let (pause_ms, faults) = (builder.failover_ms(), builder.faults);
            let end_ms = faults.iter().filter_map(Fault::end_ms).max().unwrap_or(start_ms);
            let mut extended = result.clone();
            extended.explicit.as_mut()?.schedule.extend(faults);
            let mut faults = extended.explicit.iter().flat_map(|explicit| &explicit.schedule);
            if faults.all(is_enabled) && self.is_acceptable(&extended, parent) && extended.validate().is_ok() {
                (result, start_ms) = (extended, end_ms + pause_ms);
            }
        }
        let schedule = &mut result.explicit.as_mut()?.schedule;
        schedule.sort_by_key(|fault| fault.at_ms);
        (!schedule.is_empty()).then_some(result)
    }
}

/// A builder for one fault sequence.
struct SequenceBuilder<'s, 'd, 't> {
    mutator: &'s ScheduleMutator,
    scenario: &'s Scenario,
    /// The fault kinds that the nemesis enables.
    enabled_kinds: &'s [&'static str],
    sampler: &'d mut FaultParameterSampler<'t>,
    start_ms: u64,
    faults: Vec<Fault>,
}

impl SequenceBuilder<'_, '_, '_> {
    /// Adds a fault that starts `after_ms` after the start of the sequence.
    fn add(&mut self, after_ms: u64, for_ms: u64, kind: impl Into<FaultKind>) {
        let fault = Fault { at_ms: self.start_ms + after_ms, for_ms: Some(for_ms), kind: kind.into(), when: None };
        self.faults.push(fault);
    }

    /// Adds a fault that is triggered by `event`. The trigger is armed `after_ms` milliseconds into the sequence.
    fn add_triggered(
        &mut self,
        event: TriggerEvent,
        delay_ms: u64,
        after_ms: u64,
        for_ms: u64,
        kind: impl Into<FaultKind>,
    ) {
        self.add(after_ms, for_ms, kind);
        self.faults.last_mut().expect("a fault should have just been added").when = Some(Trigger { event, delay_ms });
    }

    /// Returns a random duration between `min` and `max` per cent of the worst-case failover time.
    fn failover_percent_ms(&mut self, min: u64, max: u64) -> u64 {
        let longest_ms = self.scenario.timing.election_max_ms.max(self.scenario.takeover_timeout_ms());
        longest_ms * self.sampler.uniform_between(min, max) / 100
    }

    /// Returns a random duration that is long enough for a failover.
    fn failover_ms(&mut self) -> u64 {
        self.failover_percent_ms(110, 250)
    }

    /// Returns a short random duration, typically one heartbeat and at most the minimum election timeout.
    fn short_delay_ms(&mut self) -> u64 {
        sample_near_threshold(&[self.scenario.timing.heartbeat_ms], self.scenario.timing.election_min_ms, self.sampler)
    }

    /// Generates a fault of one of `kinds` for `target`. Falls back to isolation if none of them is enabled.
    fn sample_fault_kind(&mut self, kinds: &[&str], target: &Target) -> FaultKind {
        let kinds: Vec<String> =
            kinds.iter().filter(|kind| self.enabled_kinds.contains(kind)).map(|kind| (*kind).into()).collect();
        let kinds = if kinds.is_empty() { vec![Isolate::DESCRIPTOR.name.to_owned()] } else { kinds };
        let mut kind = self.mutator.random_fault_of_kinds(self.scenario, kinds, self.sampler).kind.with_target(target);
        maybe_set_disk_operation(&mut kind, self.sampler);
        kind
    }

    /// Generates a clock, process or disk fault for `target`, with equal probability.
    fn secondary_fault(&mut self, target: &Target) -> FaultKind {
        let families: Vec<&[&str]> = SECONDARY_KINDS
            .into_iter()
            .filter(|kinds| kinds.iter().any(|kind| self.enabled_kinds.contains(kind)))
            .collect();
        let last = families.len().saturating_sub(1) as u64;
        let kinds = families.get(self.sampler.uniform_between(0, last) as usize).copied().unwrap_or_default();
        let mut kind = self.sample_fault_kind(kinds, target);
        let bounds = &self.mutator.bounds;
        if let FaultKind::Clock(clock) = &mut kind
            && bounds.max_offset_ms > 0
        {
            // Choose an offset near one of the system's timing thresholds.
            let offset_ms =
                sample_near_threshold(&self.scenario.timing_thresholds_ms(), bounds.max_offset_ms, self.sampler) as i64;
            let drifts = self.sampler.one_in(2) && bounds.max_drift_ppm > 0;
            let sign = if self.sampler.one_in(2) { 1 } else { -1 };
            (clock.offset_ms, clock.drift_ppm) =
                if drifts { (0, sign * bounds.max_drift_ppm as i64) } else { (sign * offset_ms, 0) };
        }
        kind
    }

    /// Makes the leader unavailable at `after_ms` for long enough to cause a failover. Returns the end of the outage.
    fn add_failover(&mut self, after_ms: u64) -> u64 {
        let (for_ms, kind) =
            (self.failover_ms(), self.sample_fault_kind(&OUTAGE_KINDS, &FaultParameterSampler::leader_target()));
        self.add(after_ms, for_ms, kind);
        after_ms + for_ms
    }

    /// Makes a node unavailable for long enough to fall far behind. Returns the end of the outage.
    fn add_long_outage(&mut self) -> u64 {
        let (node, for_ms) = (self.sampler.random_node(), self.failover_percent_ms(200, 800));
        let kind = self.sample_fault_kind(&OUTAGE_KINDS, &node);
        self.add(0, for_ms, kind);
        for_ms
    }
}

fn trigger_node() -> Target {
    Target(TargetRole::There.name().to_owned())
}

/// A node catches up after a long outage. Repeated failovers then give it a chance to become leader.
fn lagging_node_becomes_leader(builder: &mut SequenceBuilder) {
    let mut after_ms = builder.add_long_outage();
    for _ in 0..builder.sampler.uniform_between(1, 3) {
        after_ms += builder.failover_ms();
        after_ms = builder.add_failover(after_ms);
    }
}

/// The leader is partitioned from its peers but not from its clients, and then suffers a second fault.
fn isolated_leader_with_second_fault(builder: &mut SequenceBuilder) {
    let length_ms = builder.failover_percent_ms(200, 600);
    builder.add(0, length_ms, Isolate { target: FaultParameterSampler::leader_target(), from_clients: false });
    for _ in 0..builder.sampler.uniform_between(1, 2) {
        let for_ms = builder.failover_percent_ms(50, 400);
        if builder.sampler.one_in(2) {
            // Inject the fault before a new leader has been elected.
            let (after_ms, kind) =
                (builder.short_delay_ms(), builder.secondary_fault(&FaultParameterSampler::leader_target()));
            builder.add(after_ms, for_ms, kind);
        } else {
            let (delay_ms, kind) = (builder.failover_percent_ms(10, 200), builder.secondary_fault(&trigger_node()));
            builder.add_triggered(TriggerEvent::LeaderSilence, delay_ms.max(1), 0, for_ms, kind);
        }
    }
}

/// A node stops receiving from the leader and repeatedly starts elections. The leader then becomes unavailable.
fn disruptive_candidate(builder: &mut SequenceBuilder) {
    let (node, length_ms) = (builder.sampler.random_node(), builder.failover_percent_ms(300, 800));
    builder.add(0, length_ms, OneWay { from: vec![FaultParameterSampler::leader_target()], to: vec![node.clone()] });
    if !builder.sampler.one_in(3) {
        builder.add(0, length_ms, OneWay { from: vec![node], to: vec![FaultParameterSampler::leader_target()] });
    }
    let after_ms = builder.failover_percent_ms(50, 250);
    builder.add_failover(after_ms);
}

/// Nodes restart one at a time while the leader is isolated.
fn rolling_restart(builder: &mut SequenceBuilder) {
    let length_ms = builder.failover_percent_ms(200, 500);
    builder.add(0, length_ms, Isolate { target: FaultParameterSampler::leader_target(), from_clients: false });
    let mut after_ms = builder.short_delay_ms();
    for node in builder.sampler.shuffled_nodes() {
        let (for_ms, kind) = (builder.short_delay_ms(), builder.sample_fault_kind(&RESTART_KINDS, &node));
        builder.add(after_ms, for_ms, kind);
        after_ms += for_ms + builder.short_delay_ms();
    }
}

/// Each new leader becomes unavailable shortly after its election, leaving uncommitted entries (Raft paper, Figure 8).
fn short_lived_leaders(builder: &mut SequenceBuilder) {
    builder.add_failover(0);
    let longest_ms = builder.failover_percent_ms(100, 100);
    for round in 0..builder.sampler.uniform_between(2, 4) {
        let (delay_ms, for_ms, kind) = (
            builder.short_delay_ms(),
            builder.failover_ms(),
            builder.sample_fault_kind(&OUTAGE_KINDS, &trigger_node()),
        );
        builder.add_triggered(TriggerEvent::LeaderElected, delay_ms, 1 + round * longest_ms, for_ms, kind);
    }
}

/// The membership changes, and then the leader or another node becomes unavailable.
fn membership_change(builder: &mut SequenceBuilder) {
    let kinds = [Membership::DESCRIPTOR.name];
    if !builder.enabled_kinds.contains(&kinds[0]) {
        return lagging_node_becomes_leader(builder);
    }
    let (length_ms, change) =
        (builder.failover_percent_ms(200, 600), builder.sample_fault_kind(&kinds, &trigger_node()));
    builder.add(0, length_ms, change);
    let (delay_ms, for_ms, kind) =
        (builder.short_delay_ms(), builder.failover_ms(), builder.sample_fault_kind(&OUTAGE_KINDS, &trigger_node()));
    builder.add_triggered(TriggerEvent::MembersJoint, delay_ms, 0, for_ms, kind);
    let after_ms = builder.failover_percent_ms(50, 300);
    builder.add_failover(after_ms);
}

/// Injects a disk error or power loss while a lagging node installs a snapshot, or injects a fault into that node or
/// the leader shortly after the snapshot arrives.
fn interrupted_snapshot(builder: &mut SequenceBuilder) {
    let outage_end_ms = builder.add_long_outage();
    let for_ms = builder.failover_ms();
    if builder.sampler.one_in(2) {
        let mut kind =
            builder.sample_fault_kind(&[PowerLoss::DESCRIPTOR.name, DiskErrors::DESCRIPTOR.name], &trigger_node());
        set_disk_operation(&mut kind, builder.sampler);
        builder.add_triggered(TriggerEvent::SnapshotSent, 0, outage_end_ms, for_ms, kind);
    } else {
        let target = if builder.sampler.one_in(3) { FaultParameterSampler::leader_target() } else { trigger_node() };
        let (delay_ms, kind) = (builder.short_delay_ms(), builder.secondary_fault(&target));
        builder.add_triggered(TriggerEvent::SnapshotArriving, delay_ms, outage_end_ms, for_ms, kind);
    }
    let after_ms = outage_end_ms + builder.failover_ms();
    builder.add_failover(after_ms);
}

/// Messages sent before a failover arrive after it.
fn delayed_messages_across_failover(builder: &mut SequenceBuilder) {
    let thresholds_ms = builder.scenario.timing_thresholds_ms();
    let mut message_fault = builder.mutator.random_message_fault(builder.scenario, &thresholds_ms, builder.sampler);
    (message_fault.at_ms, message_fault.when) = (builder.start_ms, None);
    let after_ms = builder.short_delay_ms();
    message_fault.for_ms = Some(after_ms + builder.short_delay_ms());
    builder.faults.push(message_fault);
    builder.add_failover(after_ms);
}
