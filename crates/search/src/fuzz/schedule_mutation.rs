//! Schedule mutations: adding, removing, moving, resizing or repeating a fault, changing its trigger, disturbing one
//! kind of message, splicing two schedules, and changing the seed.

use schism::fault::definition::{FaultDescriptor, FaultFamily, NodeImpact};
use schism::fault::kinds::{FaultKind, Messages};
use schism::fault::message_chaos::MessageChaos;
use schism::fault::nemesis::Nemesis;
use schism::fault::nemesis_ranges::NemesisRanges;
use schism::fault::sampler::FaultParameterSampler;
use schism::fault::schedule::Fault;
use schism::fault::trigger::{Trigger, TriggerEvent};
use schism::rng;
use schism::scenario::swarm_testing::sample_near_threshold;
use schism::scenario::{Scenario, SwarmConfig};
use schism::trace::MessageKind;

/// The maximum number of mutations applied to one schedule.
const MAX_MUTATIONS: u64 = 3;
/// The maximum number of faults in a schedule. Longer schedules are hard to read and their faults mask each other.
const MAX_FAULTS: usize = 24;
/// The maximum number of triggered faults added to a fresh schedule.
const MAX_TRIGGERED_FAULTS: u64 = 8;
/// The maximum number of disk operations between a trigger and the resulting power loss or disk error. The limit is
/// small because an event causes its disk operations almost immediately.
const MAX_DISK_OPERATION_DELAY: u64 = 12;
/// One in this many triggered faults has a kind chosen independently of its trigger event.
const ANY_KIND_ONE_IN: u64 = 3;
/// One in this many triggered faults keeps its own target instead of targeting the node on which the event occurs.
const OTHER_NODE_ONE_IN: u64 = 4;
/// The maximum number of attempts to generate a valid schedule.
const MAX_ATTEMPTS: u64 = 4;
/// The request kinds that a message fault can target.
const REQUEST_KINDS: [MessageKind; 6] = [
    MessageKind::AppendEntries,
    MessageKind::Vote,
    MessageKind::InstallSnapshot,
    MessageKind::Replicate,
    MessageKind::Heartbeat,
    MessageKind::Request,
];

/// A generator of mutated schedules.
pub(crate) struct ScheduleMutator {
    /// The fault kinds to choose from and the time window for faults.
    pub nemesis: Nemesis,
    /// The limits on fault intensity.
    pub bounds: SwarmConfig,
}

impl ScheduleMutator {
    /// Returns a mutation of `parent`, or `None` if no attempt produced a valid schedule. `other` is used for splicing.
    pub(crate) fn mutate(
        &self,
        parent: &Scenario,
        other: &Scenario,
        number: u64,
        sampler: &mut FaultParameterSampler,
    ) -> Option<Scenario> {
        for _ in 0..MAX_ATTEMPTS {
            let mut child = parent.clone();
            for _ in 0..sampler.uniform_between(1, MAX_MUTATIONS) {
                self.apply_mutation(&mut child, other, number, sampler);
            }
            let explicit = child.explicit.as_mut()?;
            explicit.schedule.sort_by_key(|fault| fault.at_ms);
            if child != *parent && self.is_acceptable(&child, parent) && child.validate().is_ok() {
                return Some(child);
            }
        }
        None
    }

    /// Returns `parent` with additional triggered faults, or `None` if no attempt produced a valid schedule.
    pub(crate) fn add_triggered_faults(
        &self,
        parent: &Scenario,
        sampler: &mut FaultParameterSampler,
    ) -> Option<Scenario> {
        for _ in 0..MAX_ATTEMPTS {
            let mut child = parent.clone();
            let added: Vec<Fault> = (0..sampler.uniform_between(1, MAX_TRIGGERED_FAULTS))
                .map(|_| self.triggered_fault(parent, sampler))
                .collect();
            let schedule = &mut child.explicit.as_mut()?.schedule;
            schedule.extend(added);
            schedule.sort_by_key(|fault| fault.at_ms);
            if self.is_acceptable(&child, parent) && child.validate().is_ok() {
                return Some(child);
            }
        }
        None
    }

    /// Generates a fault that is triggered by a random event.
    fn triggered_fault(&self, child: &Scenario, sampler: &mut FaultParameterSampler) -> Fault {
        let (thresholds_ms, event) = (child.timing_thresholds_ms(), TriggerEvent::sample(sampler));
        let kinds = if sampler.one_in(ANY_KIND_ONE_IN) {
            self.nemesis.kinds.clone()
        } else {
            self.relevant_kinds(child, event)
        };
        let mut fault = self.random_fault_of_kinds(child, kinds, sampler);
        let (start_ms, until_ms) = (self.nemesis.start_ms, self.nemesis.until_ms);
        fault.for_ms =
            Some(sample_near_threshold(&thresholds_ms, self.bounds.max_fault_ms.min(until_ms - start_ms), sampler));
        fault.at_ms = sampler.uniform_between(start_ms, until_ms);
        clamp_to_window(&mut fault, start_ms, until_ms);
        set_trigger(&mut fault, event, &thresholds_ms, sampler);
        maybe_set_disk_operation(&mut fault.kind, sampler);
        fault
    }

    /// Returns the enabled fault kinds that are relevant to `event`: disk and process faults for storage events, and
    /// network, process and clock faults for communication events. Falls back to all enabled kinds.
    pub(super) fn relevant_kinds(&self, child: &Scenario, event: TriggerEvent) -> Vec<String> {
        let families: &[FaultFamily] = match event {
            TriggerEvent::VoteSaved
            | TriggerEvent::EntryAppended
            | TriggerEvent::WriteUnsynced
            | TriggerEvent::LogTruncated
            | TriggerEvent::SnapshotBuilt
            | TriggerEvent::SnapshotSent
            | TriggerEvent::SnapshotArriving
            | TriggerEvent::SnapshotInstalled
            | TriggerEvent::Restarted
            | TriggerEvent::RequestArriving => &[FaultFamily::Disk, FaultFamily::Process],
            TriggerEvent::LeaderElected
            | TriggerEvent::Candidacy
            | TriggerEvent::MembersJoint
            | TriggerEvent::CommandAcknowledged
            | TriggerEvent::ReplySent
            | TriggerEvent::LeaderSilence => &[
                FaultFamily::Partition,
                FaultFamily::Delay,
                FaultFamily::Messages,
                FaultFamily::Process,
                FaultFamily::Clock,
            ],
        };
        let enabled = self.nemesis.enabled_kinds(&child.topology());
        let is_relevant =
            |descriptor: &&FaultDescriptor| enabled.contains(&descriptor.name) && families.contains(&descriptor.family);
        let kinds: Vec<String> =
            FaultKind::DESCRIPTORS.iter().filter(is_relevant).map(|descriptor| descriptor.name.to_owned()).collect();
        if kinds.is_empty() { self.nemesis.kinds.clone() } else { kinds }
    }

    /// Returns `true` if the schedule has an acceptable length, every fault ends in time, and a majority of nodes
    /// always stays available.
    ///
    /// The child may disable as many nodes at a time as its parent does, even if that exceeds a minority. Triggered
    /// faults are ignored because their start times are unknown.
    pub(super) fn is_acceptable(&self, child: &Scenario, parent: &Scenario) -> bool {
        let (schedule, parent_schedule) = (schedule(child), schedule(parent));
        let ends_in_time = |fault: &Fault| fault.end_ms().is_some_and(|end| end <= self.nemesis.until_ms);
        let max_disabled = ((child.topology().node_count - 1) / 2).max(max_disabled_nodes(parent_schedule));
        !schedule.is_empty()
            && schedule.len() <= MAX_FAULTS
            && schedule.iter().all(ends_in_time)
            && max_disabled_nodes(schedule) <= max_disabled
    }

    fn apply_mutation(&self, child: &mut Scenario, other: &Scenario, number: u64, sampler: &mut FaultParameterSampler) {
        let thresholds_ms = child.timing_thresholds_ms();
        let fresh = self.random_fault(child, sampler);
        let triggered = self.triggered_fault(child, sampler);
        let message_fault = self.random_message_fault(child, &thresholds_ms, sampler);
        let same_sites = child.sites == other.sites;
        let Some(explicit) = child.explicit.as_mut() else { return };
        let schedule = &mut explicit.schedule;
        if schedule.is_empty() {
            schedule.push(fresh);
            return;
        }
        let index = sampler.uniform_between(0, schedule.len() as u64 - 1) as usize;
        let (start_ms, until_ms) = (self.nemesis.start_ms, self.nemesis.until_ms);
        match sampler.uniform_between(0, 11) {
            0 => {
                schedule.remove(index);
            }
            1 => schedule.push(fresh),
            2 => schedule.push(triggered),
            3 => schedule.push(message_fault),
            // Move a fault slightly, or close to the end of another fault.
            4 | 5 => {
                let to = sampler.uniform_between(0, schedule.len() as u64 - 1) as usize;
                let anchor_ms = if sampler.one_in(2) {
                    schedule[index].at_ms
                } else {
                    schedule[to].end_ms().unwrap_or(schedule[to].at_ms)
                };
                let offset_ms = sample_near_threshold(&thresholds_ms, until_ms - start_ms, sampler);
                let moved = if sampler.one_in(2) { anchor_ms + offset_ms } else { anchor_ms.saturating_sub(offset_ms) };
                schedule[index].at_ms = moved;
                clamp_to_window(&mut schedule[index], start_ms, until_ms);
            }
            6 => {
                schedule[index].for_ms = Some(sample_near_threshold(
                    &thresholds_ms,
                    self.bounds.max_fault_ms.min(until_ms - start_ms),
                    sampler,
                ));
                clamp_to_window(&mut schedule[index], start_ms, until_ms);
            }
            // Change the trigger. A triggered fault starts waiting at its original start time.
            7 | 8 => mutate_trigger(&mut schedule[index], &thresholds_ms, sampler),
            9 => {
                // Repeat a fault, so that it may hit during recovery.
                let mut repeated = schedule[index].clone();
                repeated.at_ms += sample_near_threshold(&thresholds_ms, until_ms - start_ms, sampler);
                clamp_to_window(&mut repeated, start_ms, until_ms);
                schedule.push(repeated);
            }
            10 if same_sites => {
                // Splice: use this schedule up to a point in time and the other one after it.
                let splice_ms = sampler.uniform_between(start_ms, until_ms);
                let later =
                    other.explicit.iter().flat_map(|other| &other.schedule).filter(|fault| fault.at_ms >= splice_ms);
                schedule.retain(|fault| fault.at_ms < splice_ms);
                schedule.extend(later.cloned());
            }
            _ => explicit.seed = rng::hash(explicit.seed, &[number]) >> 1,
        }
    }

    /// Generates a fault of any enabled kind, with an intensity near a timing threshold.
    fn random_fault(&self, child: &Scenario, sampler: &mut FaultParameterSampler) -> Fault {
        self.random_fault_of_kinds(child, self.nemesis.kinds.clone(), sampler)
    }

    /// Generates a fault of one of `kinds`, with an intensity near a timing threshold.
    pub(super) fn random_fault_of_kinds(
        &self,
        child: &Scenario,
        kinds: Vec<String>,
        sampler: &mut FaultParameterSampler,
    ) -> Fault {
        let nemesis = Nemesis { kinds, ..self.nemesis.clone() };
        let single = Nemesis { faults: 1, ..self.bounds.sample_nemesis(child, &nemesis, sampler) };
        let seed = sampler.uniform_between(0, u64::MAX - 1);
        single.generate(&child.topology(), seed).swap_remove(0)
    }

    /// Generates a fault that drops, delays or duplicates one kind of message between two nodes.
    pub(super) fn random_message_fault(
        &self,
        child: &Scenario,
        thresholds_ms: &[u64],
        sampler: &mut FaultParameterSampler,
    ) -> Fault {
        let (topology, ranges) = (child.topology(), NemesisRanges::default());
        let mut endpoint_sampler = FaultParameterSampler::with_stream_name(
            "exchange",
            &topology,
            &ranges,
            sampler.uniform_between(0, u64::MAX - 1),
        );
        let (start_ms, until_ms) = (self.nemesis.start_ms, self.nemesis.until_ms);
        let request = REQUEST_KINDS[sampler.uniform_between(0, REQUEST_KINDS.len() as u64 - 1) as usize];
        let kinds = if sampler.one_in(2) { vec![request] } else { vec![request.reply()] };
        let delay_ms = sample_near_threshold(thresholds_ms, 5000, sampler);
        let chaos = match sampler.uniform_between(0, 2) {
            0 => MessageChaos { loss_ppm: 1_000_000, ..MessageChaos::NONE },
            1 => MessageChaos { reorder_ppm: 1_000_000, reorder_ms: delay_ms, ..MessageChaos::NONE },
            _ => MessageChaos { duplicate_ppm: 1_000_000, reorder_ms: delay_ms, ..MessageChaos::NONE },
        };
        let (from, to) = endpoint_sampler.random_link_endpoints();
        let kind: FaultKind = Messages { from, to, kinds, chaos }.into();
        let for_ms = Some(sample_near_threshold(thresholds_ms, until_ms - start_ms, sampler));
        let mut fault = Fault { at_ms: sampler.uniform_between(start_ms, until_ms), for_ms, kind, when: None };
        clamp_to_window(&mut fault, start_ms, until_ms);
        if sampler.one_in(2) {
            set_trigger(&mut fault, TriggerEvent::sample(sampler), thresholds_ms, sampler);
        }
        fault
    }
}

/// Moves `fault` into the time window, shortening it if necessary.
fn clamp_to_window(fault: &mut Fault, start_ms: u64, until_ms: u64) {
    let length = fault.for_ms.unwrap_or(1).clamp(1, until_ms - start_ms);
    fault.for_ms = Some(length);
    fault.at_ms = fault.at_ms.clamp(start_ms, until_ms - length);
}

/// Calls [`set_disk_operation`] if `kind` is a power loss that already has `at_operation` set, or with probability 1/2
/// if `kind` is a disk error.
pub(super) fn maybe_set_disk_operation(kind: &mut FaultKind, sampler: &mut FaultParameterSampler) {
    let waits = match kind {
        FaultKind::PowerLoss(power) => power.at_operation.is_some(),
        FaultKind::DiskErrors(_) => sampler.one_in(2),
        _ => false,
    };
    if waits {
        set_disk_operation(kind, sampler);
    }
}

/// Makes a power loss or disk error take effect at one of the next disk operations, with a bias towards the earliest.
pub(super) fn set_disk_operation(kind: &mut FaultKind, sampler: &mut FaultParameterSampler) {
    let at_operation = match kind {
        FaultKind::PowerLoss(power) => &mut power.at_operation,
        FaultKind::DiskErrors(errors) => &mut errors.at_operation,
        _ => return,
    };
    let max = sampler.uniform_between(1, MAX_DISK_OPERATION_DELAY);
    *at_operation = Some(sampler.uniform_between(1, max));
}

/// Returns the explicit schedule of `scenario`, or an empty slice.
fn schedule(scenario: &Scenario) -> &[Fault] {
    scenario.explicit.as_ref().map_or(&[], |explicit| &explicit.schedule)
}

/// Returns the maximum number of simultaneously active faults that make a node unavailable.
fn max_disabled_nodes(schedule: &[Fault]) -> usize {
    let disabling = |fault: &&Fault| fault.when.is_none() && fault.kind.descriptor().impact != NodeImpact::Available;
    let disabling: Vec<&Fault> = schedule.iter().filter(disabling).collect();
    let is_active = |fault: &Fault, at_ms| fault.at_ms <= at_ms && fault.end_ms().is_none_or(|end| at_ms < end);
    disabling
        .iter()
        .map(|fault| disabling.iter().filter(|other| is_active(other, fault.at_ms)).count())
        .max()
        .unwrap_or(0)
}

/// Makes `fault` wait for `event` and, usually, target the node on which the event occurs.
fn set_trigger(fault: &mut Fault, event: TriggerEvent, thresholds_ms: &[u64], sampler: &mut FaultParameterSampler) {
    let delay_ms = if sampler.one_in(2) { 0 } else { sample_near_threshold(thresholds_ms, 2000, sampler) };
    fault.when = Some(Trigger { event, delay_ms: delay_ms.max(u64::from(event == TriggerEvent::LeaderSilence)) });
    if !sampler.one_in(OTHER_NODE_ONE_IN) {
        fault.kind = fault.kind.with_trigger_node_target();
    }
}

/// Gives `fault` a new trigger, or removes its trigger.
fn mutate_trigger(fault: &mut Fault, thresholds_ms: &[u64], sampler: &mut FaultParameterSampler) {
    if fault.when.is_some() && sampler.one_in(3) && !fault.kind.targets_trigger_node() {
        fault.when = None;
    } else {
        set_trigger(fault, TriggerEvent::sample(sampler), thresholds_ms, sampler);
    }
}
