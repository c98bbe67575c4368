//! The nemesis: a generator of fault schedules.
//!
//! Faults may overlap, but a majority of members always stays up and every fault ends, so the cluster is expected to
//! recover.
//!
//! If the fault kinds are not restricted, every schedule of eight or more faults contains an isolation of the leader, a
//! crash, a one-way partition and a partition. The first fault of such a schedule makes the leader unavailable while no
//! other fault is active, so leadership changes at least once.

use super::definition::{FaultDefinition, FaultDescriptor, FaultFamily, NemesisPolicy, NodeImpact};
use super::kinds::{Crash, Isolate, Latency, PowerLoss};
use super::nemesis_ranges::NemesisRanges;
use super::pattern::FaultPattern;
use super::sampler::FaultParameterSampler;
use super::schedule::{Fault, FaultKind};
use super::topology::Topology;
use super::trigger::{Trigger, TriggerEvent, is_zero};
use crate::kinds::FaultKindId;
use crate::schedule::Origin;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A generator of fault schedules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Nemesis {
    /// The number of faults to generate.
    pub faults: u32,
    /// The earliest start time of a fault, in milliseconds.
    pub start_ms: u64,
    /// The time by which every fault has ended, in milliseconds.
    pub until_ms: u64,
    /// The minimum duration of a fault, in milliseconds.
    pub min_ms: u64,
    /// The maximum duration of a fault, in milliseconds.
    pub max_ms: u64,
    /// The fault kinds to choose from. A kind that is listed twice is chosen twice as often.
    ///
    /// An empty list enables all link and process faults. Disk, power, clock and membership faults must be listed
    /// explicitly, because not every system supports them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kinds: Vec<FaultKindId>,
    /// The fault kinds that neither the nemesis nor its patterns may inject. Patterns crash a node instead of taking its
    /// power if `power_loss` is listed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub excluded_kinds: Vec<FaultKindId>,
    /// The ranges of the fault parameters.
    #[serde(skip_serializing_if = "NemesisRanges::is_default")]
    pub ranges: NemesisRanges,
    /// The percentage of faults that wait for a trigger. Their start times are not known in advance, so they may take
    /// down a majority of nodes.
    #[serde(skip_serializing_if = "is_zero")]
    pub triggered_percent: u64,
    /// The percentage of faults that are correlated with another fault. A correlated fault targets the same node as the
    /// other fault, and starts during or just before it.
    #[serde(skip_serializing_if = "is_zero")]
    pub correlated_percent: u64,
    /// The percentage of power losses that tear the write at the disk's next seek. Other power losses rarely tear
    /// anything, because most writes are short and are synced at once.
    #[serde(skip_serializing_if = "is_zero")]
    pub torn_percent: u64,
    /// How long to isolate the leader at `until_ms`, in milliseconds, or 0 to skip this final isolation. The isolation
    /// forces a failover in every run, which reveals any state that only the leader holds after the other faults.
    #[serde(skip_serializing_if = "is_zero")]
    pub failover_ms: u64,
    /// The patterns to run between `start_ms` and `until_ms`, in addition to the generated faults. A pattern that is
    /// listed twice runs twice as often. Patterns may take down all nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub patterns: Vec<FaultPattern>,
}

impl Default for Nemesis {
    fn default() -> Self {
        Nemesis {
            faults: 8,
            start_ms: 5000,
            until_ms: 25_000,
            min_ms: 500,
            max_ms: 5000,
            kinds: Vec::new(),
            excluded_kinds: Vec::new(),
            ranges: NemesisRanges::default(),
            triggered_percent: 0,
            correlated_percent: 0,
            torn_percent: 0,
            failover_ms: 0,
            patterns: Vec::new(),
        }
    }
}

/// The minimum number of faults for which a schedule is guaranteed to contain the [`REQUIRED_KINDS`].
const MIN_FAULTS_FOR_REQUIRED_KINDS: usize = 8;

/// The fault kinds that a sufficiently long schedule always contains, provided that they are enabled. The schedule
/// starts with one of the first two kinds.
const REQUIRED_KINDS: [FaultKindId; 4] = [
    FaultKindId::Isolate,
    FaultKindId::Crash,
    FaultKindId::OneWay,
    FaultKindId::Partition,
];

/// How much later than `start_ms` the fault that deposes the first leader may start, in milliseconds.
const MAX_OPENING_DELAY_MS: u64 = 1000;

/// How much earlier than its partner a correlated fault may start, in milliseconds.
const MAX_LEAD_MS: u64 = 500;

/// A disk under continuous writes usually performs a seek within this many milliseconds.
const SEEK_WITHIN_MS: u64 = 6000;

/// The maximum number of attempts to place a fault without taking down a majority. If all attempts fail, a latency
/// fault is used instead.
const MAX_PLACEMENT_ATTEMPTS: usize = 64;

impl Nemesis {
    /// Returns the fault kinds that can be generated in `topology`, in declaration order.
    pub fn possible_kinds(topology: &Topology) -> Vec<FaultKindId> {
        let is_possible = |kind: &FaultKindId| {
            let FaultDescriptor {
                family,
                nemesis_policy,
                min_nodes,
                ..
            } = *kind.descriptor();

            let nodes = match family {
                FaultFamily::Members => topology.member_nodes().len(),
                _ => topology.node_count,
            };

            // Only patterns run on a single node, and they need not keep a majority up.
            let is_local = !family.affects_links() && family != FaultFamily::Members;
            let has_enough_nodes = nodes >= min_nodes || nodes == 1 && is_local;

            has_enough_nodes && !matches!(nemesis_policy, NemesisPolicy::Never(_))
        };

        FaultKindId::ALL.iter().copied().filter(is_possible).collect()
    }

    /// Returns the fault kinds that this nemesis chooses from in `topology`, in declaration order.
    pub fn enabled_kinds(&self, topology: &Topology) -> Vec<FaultKindId> {
        Nemesis::possible_kinds(topology)
            .into_iter()
            .filter(|kind| !self.excluded_kinds.contains(kind))
            .flat_map(|kind| std::iter::repeat_n(kind, self.weight(kind)))
            .collect()
    }

    /// Returns the relative frequency with which `kind` is chosen.
    fn weight(&self, kind: FaultKindId) -> usize {
        if self.kinds.is_empty() && kind.descriptor().nemesis_policy == NemesisPolicy::ByDefault {
            return 1;
        }

        self.kinds.iter().filter(|listed| **listed == kind).count()
    }

    /// Returns `true` if it depends on the course of a run whether a disk fault starts.
    pub fn may_react_with_disk_faults(&self, topology: &Topology) -> bool {
        let kinds = self.enabled_kinds(topology);
        let has_disk_faults = kinds.iter().any(|kind| kind.descriptor().family == FaultFamily::Disk);
        !self.patterns.is_empty() || (self.triggered_percent > 0 && has_disk_faults)
    }

    /// Makes some power losses tear the write at the next seek, using a separate random stream.
    fn tear_seeks(&self, faults: &mut [Fault], topology: &Topology, seed: u64) {
        let mut sampler = FaultParameterSampler::with_stream_name("tear", topology, &self.ranges, seed);
        for fault in faults {
            if let FaultKind::PowerLoss(loss) = &mut fault.kind
                && sampler.percent_chance(self.torn_percent)
            {
                loss.torn = true;
                loss.at_operation = Some(1);
                loss.from_seek = true;
            }
        }
    }

    /// Starts each power loss that waits for a seek earlier, so that a seek is more likely to occur while the fault is
    /// active. End times are unchanged, and a majority of nodes stays up.
    fn extend_seek_windows(&self, faults: &mut [Fault], topology: &Topology) {
        for index in 1..faults.len() {
            let FaultKind::PowerLoss(PowerLoss { from_seek: true, .. }) = &faults[index].kind else {
                continue;
            };

            let from_ms = faults[index].at_ms.saturating_sub(SEEK_WITHIN_MS).max(self.start_ms);
            let extended = Fault {
                at_ms: from_ms,
                for_ms: faults[index].end_ms().map(|end| end - from_ms),
                ..faults[index].clone()
            };
            if keeps_majority_up(all_except(faults, index), &extended, topology) {
                faults[index] = extended;
            }
        }
    }

    /// Shortens about half of the crashes, using a separate random stream. The first fault is exempt because it must
    /// depose the leader.
    fn shorten_crashes(&self, range: [u64; 2], faults: &mut [Fault], topology: &Topology, seed: u64) {
        let mut sampler = FaultParameterSampler::with_stream_name("restart", topology, &self.ranges, seed);

        for fault in faults.iter_mut().skip(1) {
            let crashes_immediately = match &fault.kind {
                FaultKind::Crash(_) => true,
                // The disk operation might not occur in a shorter window.
                FaultKind::PowerLoss(loss) => loss.at_operation.is_none(),
                _ => false,
            };

            if crashes_immediately && sampler.one_in(2) {
                let length = sampler.uniform_in(range);
                fault.for_ms = fault.for_ms.map(|original| original.min(length));
            }
        }
    }

    /// Moves some faults to the same node and about the same time as another fault, using a separate random stream.
    /// Some bugs need two faults on one node, such as a slow clock on an isolated leader.
    ///
    /// The first fault must depose the leader, so a fault that makes its node unavailable is never correlated with the
    /// first fault.
    fn correlate(&self, faults: &mut [Fault], topology: &Topology, seed: u64) {
        let mut sampler = FaultParameterSampler::with_stream_name("join", topology, &self.ranges, seed);

        for index in 1..faults.len() {
            let is_chosen = sampler.percent_chance(self.correlated_percent);
            if !is_chosen || faults[index].kind.target().is_none() {
                continue;
            }

            if let Some(correlated) = self.move_near_random_fault(faults, index, &mut sampler)
                && keeps_majority_up(all_except(faults, index), &correlated, topology)
            {
                faults[index] = correlated;
            }
        }
    }

    /// Returns the fault at `index`, moved near a randomly chosen one. Returns `None` if the choice is that same fault,
    /// if the move fails, or if the result would disable a node near the first fault.
    fn move_near_random_fault(
        &self,
        faults: &[Fault],
        index: usize,
        sampler: &mut FaultParameterSampler,
    ) -> Option<Fault> {
        let fault = &faults[index];

        // Favour the first fault: unlike most others, it is certain to last long enough to depose a leader.
        let follows_first = sampler.one_in(2) && !disables_node(fault);
        let other_index = if follows_first {
            0
        } else {
            sampler.uniform_between(0, faults.len() as u64 - 1) as usize
        };
        if other_index == index {
            return None;
        }

        let moved = self.move_near(fault, &faults[other_index], sampler)?;
        let disturbs_first = other_index == 0 && disables_node(&moved);
        if disturbs_first { None } else { Some(moved) }
    }

    /// Returns a copy of `fault` that has the target of `other`, and starts during or just before it. Returns `None` if
    /// `other` has no single target or `fault` has no duration.
    fn move_near(&self, fault: &Fault, other: &Fault, sampler: &mut FaultParameterSampler) -> Option<Fault> {
        let target = other.kind.target()?;
        let length_ms = fault.for_ms?;

        // A role resolves to the same node only at the same instant.
        let last_ms = if target.0.starts_with('@') {
            other.at_ms
        } else {
            other.end_ms().unwrap_or(other.at_ms)
        };
        let from_ms = other.at_ms.saturating_sub(MAX_LEAD_MS).max(self.start_ms);
        let at_ms = sampler.uniform_between(from_ms, last_ms.max(from_ms));

        Some(Fault {
            at_ms: at_ms.min(self.until_ms - length_ms),
            kind: fault.kind.with_target(target),
            ..fault.clone()
        })
    }

    /// Returns the final isolation of the leader, if enabled.
    fn final_isolation(&self) -> Option<Fault> {
        if self.failover_ms == 0 {
            return None;
        }

        let isolation = Isolate::new(FaultParameterSampler::leader_target());
        Some(Fault::new(self.until_ms, Some(self.failover_ms), isolation).with_origin(Origin::Generated))
    }

    /// Adds triggers to some faults. A separate random stream keeps the other faults unchanged.
    fn add_triggers(&self, faults: &mut [Fault], topology: &Topology, seed: u64) {
        let mut sampler = FaultParameterSampler::with_stream_name("aim", topology, &self.ranges, seed);

        for fault in faults {
            if !sampler.percent_chance(self.triggered_percent) {
                continue;
            }

            let event = TriggerEvent::sample(&mut sampler);

            // A zero delay catches short-lived states, and longer delays catch slow operations.
            let mut delay_ms = if sampler.one_in(3) {
                0
            } else {
                sampler.uniform_in(self.ranges.trigger_delay_ms)
            };
            // The delay of this trigger is the duration of the silence, which must be positive.
            if event == TriggerEvent::LeaderSilence {
                delay_ms = delay_ms.max(1);
            }

            fault.when = Some(Trigger { event, delay_ms });
            // For a triggered fault, `at_ms` is the earliest start. Move it earlier, so that the event has more time to
            // occur.
            fault.at_ms = sampler.uniform_between(self.start_ms, fault.at_ms);

            if fault.kind.target().is_some() && sampler.one_in(2) {
                fault.kind = fault.kind.with_trigger_node_target();
            }
        }
    }

    /// Generates the schedule for `seed`, sorted by start time.
    ///
    /// # Panics
    /// Panics if the durations are inconsistent, which scenario validation rules out.
    pub fn generate(&self, topology: &Topology, seed: u64) -> Vec<Fault> {
        let kinds = self.enabled_kinds(topology);
        if kinds.is_empty() {
            return self.final_isolation().into_iter().collect();
        }
        assert!(self.min_ms <= self.max_ms);
        assert!(self.start_ms + self.max_ms <= self.until_ms);

        let mut faults = self.sample_faults(&kinds, topology, seed);

        self.tear_seeks(&mut faults, topology, seed);
        self.extend_seek_windows(&mut faults, topology);
        if let Some(range) = self.ranges.restart_ms {
            self.shorten_crashes(range, &mut faults, topology, seed);
        }
        if self.correlated_percent > 0 {
            self.correlate(&mut faults, topology, seed);
        }
        if self.triggered_percent > 0 {
            self.add_triggers(&mut faults, topology, seed);
        }

        if let Some(isolation) = self.final_isolation() {
            faults.push(isolation);
        }
        faults.sort_by_key(|fault| fault.at_ms);
        faults
    }

    /// Samples independent, timed faults from the main random stream.
    fn sample_faults(&self, kinds: &[FaultKindId], topology: &Topology, seed: u64) -> Vec<Fault> {
        let mut sampler = FaultParameterSampler::new(topology, &self.ranges, seed);
        let (mut required, others) = self.choose_kinds(kinds, &mut sampler);
        let mut faults = Vec::new();
        let mut earliest_ms = self.start_ms;

        if let Some(FaultKindId::Isolate | FaultKindId::Crash) = required.first() {
            let kind = required.remove(0);
            let opening = self.sample_opening_fault(kind, &mut sampler);

            // Start the other faults after this one, unless the window is too short.
            let end_ms = active_span_ms(&opening).end;
            if end_ms + self.max_ms <= self.until_ms {
                earliest_ms = end_ms;
            }
            faults.push(opening);
        }

        for kind_id in required {
            let kind = sample_required_kind(kind_id, &mut sampler);
            let fault = self.place(kind, earliest_ms, self.min_required_ms(), &faults, &mut sampler);
            faults.push(fault);
        }

        for kind_id in others {
            let kind = FaultKind::sample(kind_id, &mut sampler);
            let fault = self.place(kind, earliest_ms, self.min_ms, &faults, &mut sampler);
            faults.push(fault);
        }

        faults
    }

    /// Returns the minimum duration of the [`REQUIRED_KINDS`], which must last long enough to depose a leader.
    fn min_required_ms(&self) -> u64 {
        self.min_ms.midpoint(self.max_ms)
    }

    /// Samples the crash or isolation of the leader with which a schedule starts.
    fn sample_opening_fault(&self, kind: FaultKindId, sampler: &mut FaultParameterSampler) -> Fault {
        let kind = match kind {
            FaultKindId::Crash => FaultKind::Crash(Crash {
                target: FaultParameterSampler::leader_target(),
            }),
            _ => FaultKind::Isolate(Isolate::sample_for_leader(sampler)),
        };

        let length_ms = sampler.uniform_between(self.min_required_ms(), self.max_ms);
        let spare_ms = self.until_ms - self.start_ms - length_ms;
        let delay_ms = sampler.uniform_between(0, spare_ms.min(MAX_OPENING_DELAY_MS));

        Fault::new(self.start_ms + delay_ms, Some(length_ms), kind).with_origin(Origin::Generated)
    }

    /// Samples a start time and a duration with which a fault of `kind` and the `placed` faults leave a majority up.
    /// Returns a latency fault instead if no attempt succeeds.
    fn place(
        &self,
        kind: FaultKind,
        earliest_ms: u64,
        shortest_ms: u64,
        placed: &[Fault],
        sampler: &mut FaultParameterSampler,
    ) -> Fault {
        let length_range = kind
            .duration_range_ms(&self.ranges)
            .unwrap_or([shortest_ms, self.max_ms]);
        // Each attempt overwrites the start and the duration.
        let mut fault = Fault::new(0, None, kind).with_origin(Origin::Generated);

        for _ in 0..MAX_PLACEMENT_ATTEMPTS {
            let length_ms = sampler.uniform_in(length_range);
            let latest_ms = self.until_ms - length_ms;
            // A long pause may not fit after the first fault.
            fault.at_ms = sampler.uniform_between(earliest_ms.min(latest_ms), latest_ms);
            fault.for_ms = Some(length_ms);

            if keeps_majority_up(placed.iter(), &fault, sampler.topology) {
                return fault;
            }
        }

        fault.kind = Latency::sample(sampler).into();
        fault.for_ms = Some(self.min_ms);
        // The start time may have been chosen for a shorter fault.
        fault.at_ms = fault.at_ms.min(self.until_ms - self.min_ms);
        fault
    }

    /// Returns two lists of fault kinds: the required kinds, and the kinds for the rest of the schedule. The second
    /// list is built from repeated shuffles of `kinds`, so that all kinds occur about equally often.
    fn choose_kinds(
        &self,
        kinds: &[FaultKindId],
        sampler: &mut FaultParameterSampler,
    ) -> (Vec<FaultKindId>, Vec<FaultKindId>) {
        let count = self.faults as usize;

        let mut required: Vec<FaultKindId> = Vec::new();
        if count >= MIN_FAULTS_FOR_REQUIRED_KINDS {
            required.extend(REQUIRED_KINDS.into_iter().filter(|kind| kinds.contains(kind)));

            // The schedule opens with an isolation or a crash equally often.
            let has_both_openings = required.starts_with(&REQUIRED_KINDS[..2]);
            if has_both_openings && sampler.one_in(2) {
                required.swap(0, 1);
            }
        }

        let mut others: Vec<FaultKindId> = Vec::new();
        while others.len() + required.len() < count {
            let mut round = kinds.to_vec();
            sampler.shuffle(&mut round);
            others.extend(round);
        }
        others.truncate(count - required.len());

        (required, others)
    }
}

/// Samples one of the [`REQUIRED_KINDS`] for a fault that is not the first of its schedule.
fn sample_required_kind(kind: FaultKindId, sampler: &mut FaultParameterSampler) -> FaultKind {
    match kind {
        FaultKindId::Isolate => Isolate::sample_for_leader(sampler).into(),
        // After the first fault, there may be no leader to crash.
        FaultKindId::Crash => FaultKind::Crash(Crash {
            target: sampler.random_node(),
        }),
        kind => FaultKind::sample(kind, sampler),
    }
}

fn all_except(faults: &[Fault], index: usize) -> impl Iterator<Item = &Fault> {
    faults[..index].iter().chain(&faults[index + 1..])
}

/// Returns whether `fault` can be added to `others` without making a majority of the members unavailable.
fn keeps_majority_up<'a>(others: impl Iterator<Item = &'a Fault>, fault: &Fault, topology: &Topology) -> bool {
    if !disables_node(fault) {
        return true;
    }

    // A fault on a stateless node counts too, because a trigger may move it to a member.
    let max_down = (topology.member_nodes().len() - 1) / 2;
    max_concurrent(others.filter(|other| disables_node(other)), fault) <= max_down
}

fn active_span_ms(fault: &Fault) -> Range<u64> {
    fault.at_ms..fault.end_ms().unwrap_or(u64::MAX)
}

/// Returns whether `fault` makes a node unavailable.
fn disables_node(fault: &Fault) -> bool {
    fault.kind.descriptor().impact != NodeImpact::Available
}

/// Returns the maximum number of concurrently active faults during `fault`, including `fault` itself.
fn max_concurrent<'a>(others: impl Iterator<Item = &'a Fault>, fault: &Fault) -> usize {
    let span = active_span_ms(fault);
    let overlapping: Vec<Range<u64>> = others
        .map(active_span_ms)
        .filter(|other| other.start < span.end && span.start < other.end)
        .collect();

    // The count increases only when a fault starts.
    let instants = overlapping.iter().map(|other| other.start.max(span.start));
    let count_at = |instant: u64| overlapping.iter().filter(|other| other.contains(&instant)).count();
    1 + instants.map(count_at).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::{Clock, Flapping, Messages, SlowDisk};
    use crate::schedule_validation::validate_schedule;
    use crate::topology::tests::{site, two_sites};
    use std::collections::BTreeMap;

    fn chaos() -> Nemesis {
        Nemesis {
            faults: 10,
            start_ms: 4000,
            until_ms: 50_000,
            min_ms: 1000,
            max_ms: 6000,
            ..Nemesis::default()
        }
    }

    #[test]
    fn every_schedule_is_valid_ordered_and_within_its_window() {
        for nodes in [2, 3, 4, 7] {
            let topology = Topology::from_sites([site("east", nodes - 1), site("west", 1)]);
            for seed in 0..300 {
                let faults = chaos().generate(&topology, seed);

                assert_eq!(faults.len(), 10);
                validate_schedule(&faults, &topology, 50_000).unwrap();
                assert!(faults.windows(2).all(|pair| pair[0].at_ms <= pair[1].at_ms));

                for fault in faults {
                    let length = fault.for_ms.expect("every fault ends");
                    assert!(fault.at_ms >= 4000, "{fault}");
                    assert!((1000..=6000).contains(&length), "{fault}");
                    assert!(fault.at_ms + length <= 50_000, "{fault}");
                }
            }
        }
    }

    #[test]
    fn majority_is_never_down() {
        let kinds = vec![FaultKindId::Crash, FaultKindId::Pause];
        let dense = Nemesis {
            faults: 30,
            kinds,
            ..chaos()
        };

        let mut most_down = 0;
        for seed in 0..100 {
            let faults = dense.generate(&two_sites(), seed);
            for instant in (0..dense.until_ms).step_by(50) {
                let down = faults.iter().filter(|fault| {
                    matches!(fault.kind, FaultKind::Crash { .. } | FaultKind::Pause { .. })
                        && (fault.at_ms..fault.end_ms().unwrap()).contains(&instant)
                });
                most_down = most_down.max(down.count());
            }
        }

        assert_eq!(most_down, 2, "two of five nodes may be down, and sometimes are");
    }

    fn crashes_and_twice_as_many_power_losses() -> Nemesis {
        let kinds = [FaultKindId::Crash, FaultKindId::PowerLoss, FaultKindId::PowerLoss].to_vec();
        Nemesis { kinds, ..chaos() }
    }

    #[test]
    fn kind_that_is_listed_twice_is_enabled_twice() {
        let nemesis = crashes_and_twice_as_many_power_losses();
        assert_eq!(
            nemesis.enabled_kinds(&two_sites()),
            [FaultKindId::Crash, FaultKindId::PowerLoss, FaultKindId::PowerLoss],
        );
    }

    #[test]
    fn power_losses_leave_a_majority_up() {
        let nemesis = crashes_and_twice_as_many_power_losses();
        for seed in 0..100 {
            let faults = nemesis.generate(&two_sites(), seed);
            for fault in &faults {
                let others = faults.iter().filter(|other| *other != fault);
                assert!(
                    max_concurrent(others, fault) <= 2,
                    "at most two of five nodes may be down"
                );
            }
        }
    }

    #[test]
    fn power_losses_that_wait_for_a_seek_are_torn_and_often_extended() {
        let nemesis = crashes_and_twice_as_many_power_losses();

        let mut durations_ms = Vec::new();
        for fault in (0..100).flat_map(|seed| nemesis.generate(&two_sites(), seed)) {
            if let FaultKind::PowerLoss(loss) = &fault.kind
                && loss.from_seek
            {
                assert!(loss.torn);
                durations_ms.push(fault.for_ms.unwrap());
            }
        }

        let waiting = durations_ms.len();
        let extended = durations_ms.iter().filter(|&&ms| ms > nemesis.max_ms).count();
        assert!(waiting > 50, "{waiting}");
        assert!(extended * 3 > waiting, "{extended} of {waiting}");
    }

    #[test]
    fn eight_faults_include_required_kinds_for_every_seed() {
        let nemesis = Nemesis { faults: 8, ..chaos() };
        let leader = FaultParameterSampler::leader_target();

        for seed in 0..1000 {
            let faults = nemesis.generate(&two_sites(), seed);

            let count = |wanted: &dyn Fn(&FaultKind) -> bool| faults.iter().filter(|fault| wanted(&fault.kind)).count();
            assert!(count(&FaultKind::is_partition) >= 3);
            assert!(count(&FaultKind::is_one_way_partition) >= 1);
            assert!(count(&|kind| matches!(kind, FaultKind::Crash { .. })) >= 1);
            assert!(count(&|kind| matches!(kind, FaultKind::Isolate(isolate) if isolate.target == leader)) >= 1);
        }
    }

    #[test]
    fn first_fault_targets_the_leader_and_is_long_early_and_alone() {
        let nemesis = Nemesis { faults: 8, ..chaos() };
        let leader = FaultParameterSampler::leader_target();

        for seed in 0..1000 {
            let faults = nemesis.generate(&two_sites(), seed);

            assert!(faults[0].kind.role_targets().contains(&&leader));
            assert!(faults[0].for_ms >= Some(u64::midpoint(nemesis.min_ms, nemesis.max_ms)));
            assert!(faults[0].at_ms <= nemesis.start_ms + 1000);
            assert!(faults[1].at_ms >= faults[0].end_ms().unwrap());
        }
    }

    #[test]
    fn no_default_kind_is_rare() {
        let nemesis = Nemesis { faults: 8, ..chaos() };

        let mut seen: BTreeMap<FaultKindId, usize> = BTreeMap::new();
        for seed in 0..1000 {
            for fault in nemesis.generate(&two_sites(), seed) {
                *seen.entry(fault.kind.id()).or_default() += 1;
            }
        }

        assert_eq!(seen.len(), 11, "every kind occurs: {seen:?}");
        assert!(seen.values().all(|count| *count >= 300), "no kind is rare: {seen:?}");
    }

    #[test]
    fn first_fault_is_crash_or_isolation_equally_often() {
        let first_kind = |seed| chaos().generate(&two_sites(), seed)[0].kind.id();
        let crashes = (0..1000).filter(|seed| first_kind(*seed) == FaultKindId::Crash).count();
        assert!((400..600).contains(&crashes), "{crashes} of 1000");
    }

    #[test]
    fn short_window_yields_valid_schedule() {
        let short = Nemesis {
            start_ms: 4000,
            until_ms: 11_000,
            ..chaos()
        };

        for seed in 0..200 {
            let faults = short.generate(&two_sites(), seed);
            validate_schedule(&faults, &two_sites(), 11_000).unwrap();
            assert_eq!(faults.len(), 10);
        }
    }

    #[test]
    fn schedule_depends_only_on_seed_and_respects_kinds() {
        assert_eq!(chaos().generate(&two_sites(), 5), chaos().generate(&two_sites(), 5));
        assert_ne!(chaos().generate(&two_sites(), 5), chaos().generate(&two_sites(), 6));

        let only = Nemesis {
            kinds: vec![FaultKindId::Hold, FaultKindId::Flapping],
            ..chaos()
        };
        let faults = only.generate(&two_sites(), 1);
        assert!(
            faults
                .iter()
                .all(|fault| [FaultKindId::Hold, FaultKindId::Flapping].contains(&fault.kind.id()))
        );
    }

    #[test]
    fn parameters_stay_within_ranges() {
        let kinds = [
            FaultKindId::Messages,
            FaultKindId::Clock,
            FaultKindId::Pause,
            FaultKindId::Latency,
            FaultKindId::Flapping,
            FaultKindId::SlowDisk,
        ]
        .to_vec();
        let ranges = NemesisRanges {
            drift_ppm: 100,
            offset_ms: 0,
            latency_ms: [3, 4],
            flap_ms: [7, 7],
            pause_ms: Some([8000, 9000]),
            slow_disk_ms: [2, 2],
            loss_ppm: [0, 10],
            reorder_ppm: [0, 0],
            duplicate_ppm: [1, 1],
            ..NemesisRanges::default()
        };
        let mild = Nemesis {
            faults: 30,
            kinds,
            ranges,
            ..chaos()
        };

        for seed in 0..50 {
            let faults = mild.generate(&two_sites(), seed);
            validate_schedule(&faults, &two_sites(), mild.until_ms).unwrap();

            for fault in faults {
                let length = fault.for_ms.unwrap();
                let is_in_range = match fault.kind {
                    FaultKind::Messages(Messages { chaos, .. }) => chaos.loss_ppm <= 10 && chaos.reorder_ppm == 0,
                    FaultKind::Clock(Clock {
                        offset_ms, drift_ppm, ..
                    }) => offset_ms == 0 && drift_ppm != 0 && drift_ppm.abs() <= 100,
                    FaultKind::Pause { .. } => (8000..=9000).contains(&length),
                    FaultKind::Latency(Latency { extra_ms, .. }) => (3..=4).contains(&extra_ms),
                    FaultKind::Flapping(Flapping { down_ms, up_ms, .. }) => down_ms == 7 && up_ms == 7,
                    FaultKind::SlowDisk(SlowDisk { extra_ms, .. }) => extra_ms == 2,
                    _ => false,
                };
                assert!(is_in_range, "{fault:?}");
            }
        }
    }

    #[test]
    fn restart_range_shortens_half_of_crashes_and_nothing_else() {
        let original = Nemesis {
            kinds: vec![FaultKindId::Crash, FaultKindId::PowerLoss],
            ..chaos()
        };
        let ranges = NemesisRanges {
            restart_ms: Some([20, 600]),
            ..NemesisRanges::default()
        };
        let nemesis = Nemesis {
            ranges,
            ..original.clone()
        };

        let mut shortened = 0;
        let mut unchanged = 0;
        for seed in 0..50 {
            let original_faults = original.generate(&two_sites(), seed);
            let faults = nemesis.generate(&two_sites(), seed);

            for (index, (before, after)) in original_faults.into_iter().zip(faults).enumerate() {
                let with_original_duration = Fault {
                    for_ms: before.for_ms,
                    ..after.clone()
                };
                assert_eq!(with_original_duration, before);

                // The opening fault and power losses that wait for a disk operation are never shortened.
                let is_opening = index == 0;
                let waits_for_disk = matches!(&after.kind, FaultKind::PowerLoss(loss) if loss.at_operation.is_some());
                if is_opening || waits_for_disk {
                    assert_eq!(after.for_ms, before.for_ms, "{after}");
                } else if after.for_ms == before.for_ms {
                    unchanged += 1;
                } else {
                    assert!((20..=600).contains(&after.for_ms.unwrap()), "{after}");
                    shortened += 1;
                }
            }
        }

        // The two counts are within a factor of three.
        assert!(
            shortened * 3 > unchanged,
            "{shortened} shortened, {unchanged} unchanged"
        );
        assert!(
            unchanged * 3 > shortened,
            "{shortened} shortened, {unchanged} unchanged"
        );
    }
}
