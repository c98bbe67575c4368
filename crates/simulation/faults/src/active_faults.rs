//! The state of every link and process, computed from the set of active faults.
//!
//! The state is recomputed whenever a fault starts or ends. Ending a fault therefore never clears an overlapping one,
//! and the order in which faults end is irrelevant.
//!
//! On a link, a partition takes precedence over a hold, and a hold takes precedence over a delay. If several faults add
//! a delay, the longest delay applies. Probabilities are treated as independent, so two probabilities `p` and `q`
//! combine to `1 - (1 - p)(1 - q)`.

pub use super::combined_effects::{ClockSkew, DiskState, LinkState, LinkStatus, ProcessState};
use super::combined_effects::{MAX_DRIFT_PPM, MIN_DRIFT_PPM};
pub use super::schedule_validation::{ScheduleError, validate_schedule};
pub use super::timeline::{FaultTimeline, FaultTransition, TransitionKind};
pub use super::topology::{ParsedTarget, RoleHolders, SiteHosts, SiteSpec, TargetRole, Topology, UnknownTargetError};
use schism_trace::time::{DurationExt, ScenarioTime};

use super::effect::{FaultEffect, LinkSet, Members, TargetResolver};
use super::executed_schedule;
use super::schedule::{Fault, FaultKind, FaultSchedule, MessageChaos};
use schism_disk::faults::PowerLossPoint;
use schism_trace::{HostId, HostSet, MessageKind};
use std::collections::BTreeMap;

#[derive(Debug, Clone, PartialEq)]
struct ActiveEffect {
    effect: FaultEffect,
    /// Whether this is a flapping fault whose links are currently up.
    dormant: bool,
}

/// The active faults and their combined state.
#[derive(Debug, Clone, PartialEq)]
pub struct ActiveFaults {
    topology: Topology,
    schedule: FaultSchedule,
    baseline: MessageChaos,
    effects: Vec<Option<ActiveEffect>>,
    /// The order in which faults are combined, if it differs from schedule order. Once a trigger has fired, faults are
    /// combined by start time to match the recorded schedule.
    order: Option<Vec<usize>>,
    links: Vec<LinkState>,
    /// The message fault settings for each link and message kind. Empty while no message fault is active, in which case
    /// the baseline settings apply everywhere.
    chaos: Vec<MessageChaos>,
    processes: Vec<ProcessState>,
    named_processes: Vec<BTreeMap<String, ProcessState>>,
    disks: Vec<DiskState>,
    clocks: Vec<ClockSkew>,
    members: Option<Members>,
}

impl ActiveFaults {
    /// Creates the state for a run of `duration_ms` with no active faults. `baseline` applies to messages throughout
    /// the run.
    ///
    /// # Errors
    /// Returns an error if the schedule is invalid for this topology. See [`validate_schedule`].
    pub fn new(
        topology: &Topology,
        schedule: &FaultSchedule,
        baseline: MessageChaos,
        duration_ms: u64,
    ) -> Result<ActiveFaults, ScheduleError> {
        validate_schedule(&schedule.faults, topology, duration_ms)?;

        let hosts = topology.host_count();
        Ok(ActiveFaults {
            topology: topology.clone(),
            schedule: schedule.clone(),
            baseline,
            effects: vec![None; schedule.faults.len()],
            order: None,
            links: vec![LinkState::default(); hosts * hosts],
            chaos: Vec::new(),
            processes: vec![ProcessState::Running; hosts],
            named_processes: vec![BTreeMap::new(); hosts],
            disks: vec![DiskState::default(); hosts],
            clocks: vec![ClockSkew::default(); hosts],
            members: None,
        })
    }

    /// Registers an unscheduled fault without starting it, and returns its index. Call [`ActiveFaults::start`] to start
    /// the fault.
    ///
    /// # Errors
    /// Returns an error if the fault is invalid for the topology.
    pub fn register(&mut self, fault: Fault) -> Result<u32, ScheduleError> {
        validate_schedule(std::slice::from_ref(&fault), &self.topology, u64::MAX)?;

        if let Some(order) = &mut self.order {
            order.push(self.effects.len());
        }
        self.schedule.faults.push(fault);
        self.effects.push(None);
        Ok(self.effects.len() as u32 - 1)
    }

    /// Ends an open-ended fault at `now` and records its duration.
    #[inline]
    pub fn end_at(&mut self, fault: u32, now: ScenarioTime) {
        self.set_end(fault, now);
        self.end(fault);
    }

    /// Records the end time of an open-ended fault, without ending it.
    pub fn set_end(&mut self, fault: u32, end: ScenarioTime) {
        let ended = &mut self.schedule.faults[fault as usize];
        // A fault's duration must be positive.
        ended.for_ms = Some((end - ended.start()).whole_millis().max(1));
    }

    /// Replaces a fault that waits for a trigger or a role with one that has another start time. Call
    /// [`ActiveFaults::start`] to start the replacement.
    pub fn reschedule(&mut self, fault: u32, timed: Fault) {
        self.schedule.faults[fault as usize] = timed;
    }

    /// From now on, combines faults in order of start time, as a replay of the recorded schedule does. Returns that
    /// order. Call this after replacing or registering a fault.
    pub fn order_by_start(&mut self) -> Vec<usize> {
        let order = executed_schedule::start_order(&self.schedule);
        self.order = Some(order.clone());
        order
    }

    /// Returns whether the links between `a` and `b` are neither partitioned nor held, in both directions.
    #[inline]
    pub fn are_linked(&self, a: HostId, b: HostId) -> bool {
        let is_open = |from, to| matches!(self.link_state(from, to).status(), LinkStatus::Open { .. });
        is_open(a, b) && is_open(b, a)
    }

    /// Returns the schedule, with actual start times for the triggers that have fired.
    #[inline]
    pub fn schedule(&self) -> &FaultSchedule {
        &self.schedule
    }

    /// Starts a fault. `role_holders` are the nodes that currently have the roles that the fault targets.
    #[inline]
    pub fn start(&mut self, fault: u32, role_holders: impl Into<RoleHolders>) {
        let kind = &self.schedule.faults[fault as usize].kind;
        let effect = kind.effect(&TargetResolver {
            topology: &self.topology,
            role_holders: role_holders.into(),
        });

        self.effects[fault as usize] = Some(ActiveEffect { effect, dormant: false });
        self.recompute();
    }

    /// Ends a fault. Does nothing if the fault is not active.
    #[inline]
    pub fn end(&mut self, fault: u32) {
        self.effects[fault as usize] = None;
        self.recompute();
    }

    /// Takes the links of an active flapping fault down or up.
    #[inline]
    pub fn flap(&mut self, fault: u32, is_down: bool) {
        if let Some(active) = &mut self.effects[fault as usize] {
            active.dormant = !is_down;
            self.recompute();
        }
    }

    /// Applies a timeline transition. `role_holders` is used only when a fault starts.
    #[inline]
    pub fn apply(&mut self, transition: &FaultTransition, role_holders: impl Into<RoleHolders>) {
        match transition.kind {
            TransitionKind::Start => self.start(transition.fault, role_holders),
            TransitionKind::End => self.end(transition.fault),
            TransitionKind::FlapUp => self.flap(transition.fault, false),
            TransitionKind::FlapDown => self.flap(transition.fault, true),
        }
    }

    /// Returns the topology of the run.
    #[inline]
    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    /// Returns the indices of the active faults in ascending order.
    pub fn active_indices(&self) -> impl Iterator<Item = u32> + '_ {
        (0u32..)
            .zip(&self.effects)
            .filter(|(_, active)| active.is_some())
            .map(|(fault, _)| fault)
    }

    /// Returns the state of the directed link from `from` to `to`.
    #[inline]
    pub fn link_state(&self, from: HostId, to: HostId) -> LinkState {
        self.links[self.link_index(from, to)]
    }

    /// Returns the baseline message chaos combined with the active message faults for this link and kind.
    #[inline]
    pub fn message_chaos(&self, from: HostId, to: HostId, kind: MessageKind) -> MessageChaos {
        let index = chaos_index(self.link_index(from, to), kind);
        self.chaos.get(index).copied().unwrap_or(self.baseline)
    }

    /// Returns the message chaos that applies when no message fault is active.
    #[inline]
    pub fn baseline_chaos(&self) -> MessageChaos {
        self.baseline
    }

    /// Returns the state of the process on `host`.
    #[inline]
    pub fn process_state(&self, host: HostId) -> ProcessState {
        self.processes[host.index()]
    }

    /// Returns the state of each named process on `host` that a fault affects by itself.
    pub fn named_process_states(&self, host: HostId) -> BTreeMap<&str, ProcessState> {
        let states = self.named_processes[host.index()].iter();
        states.map(|(name, state)| (name.as_str(), *state)).collect()
    }

    /// Returns the state of the disk on `host`.
    #[inline]
    pub fn disk_state(&self, host: HostId) -> DiskState {
        self.disks[host.index()]
    }

    /// Returns the active faults that make a single disk operation fail on `host`. Each item is the fault's index and
    /// the number of the operation that fails, counted from the start of the fault.
    pub fn single_operation_disk_errors(&self, host: HostId) -> impl Iterator<Item = (u32, u64)> + '_ {
        (0u32..)
            .zip(&self.effects)
            .filter_map(move |(fault, active)| match active.as_ref()?.effect {
                FaultEffect::DiskError(set, n) if set.contains(host) => Some((fault, n)),
                _ => None,
            })
    }

    /// Returns the clock skew of `host`. The combined drift is clamped to the range of a single fault, so a clock never
    /// runs backwards.
    #[inline]
    pub fn clock_state(&self, host: HostId) -> ClockSkew {
        let sum = self.clocks[host.index()];
        ClockSkew {
            drift_ppm: sum.drift_ppm.clamp(MIN_DRIFT_PPM, MAX_DRIFT_PPM),
            ..sum
        }
    }

    /// Returns the requested members. The last active membership fault in the schedule wins. If there is none, all nodes
    /// vote.
    #[inline]
    pub fn members(&self) -> Members {
        self.members
            .unwrap_or(Members::from_voters(self.topology.member_nodes()))
    }

    /// Applies a power loss that was waiting for its disk operation. Does nothing if the fault is not active.
    #[inline]
    pub fn apply_deferred_power_loss(&mut self, fault: u32) {
        if let Some(ActiveEffect {
            effect: FaultEffect::PowerLoss { at_operation, .. },
            ..
        }) = &mut self.effects[fault as usize]
        {
            *at_operation = None;
            self.recompute();
        }
    }

    #[inline]
    fn link_index(&self, from: HostId, to: HostId) -> usize {
        from.index() * self.topology.host_count() + to.index()
    }

    /// Recomputes the state. The order of faults matters because integer probabilities are rounded.
    #[inline]
    fn recompute(&mut self) {
        self.links.fill(LinkState::default());
        self.processes.fill(ProcessState::Running);
        self.named_processes.fill(BTreeMap::new());
        self.disks.fill(DiskState::default());
        self.clocks.fill(ClockSkew::default());
        self.chaos.clear();
        self.members = None;

        // The effects are moved out so that `add_effect` can borrow the rest of the state mutably.
        let effects = std::mem::take(&mut self.effects);
        let order = self.order.clone().unwrap_or_else(|| (0..effects.len()).collect());
        for index in order {
            if let Some(active) = &effects[index]
                && !active.dormant
            {
                self.add_effect(index as u32, &active.effect);
            }
        }
        self.effects = effects;
    }

    /// Combines the effect of one fault with the current state.
    #[inline]
    fn add_effect(&mut self, fault: u32, effect: &FaultEffect) {
        let host_count = self.topology.host_count();

        match effect {
            FaultEffect::Partition(links) => {
                for index in link_indices(links, host_count) {
                    self.links[index].partitioned = true;
                }
            }
            FaultEffect::Hold(links) => {
                for index in link_indices(links, host_count) {
                    self.links[index].hold = true;
                }
            }
            FaultEffect::Delay(links, extra) => {
                for index in link_indices(links, host_count) {
                    self.links[index].extra = self.links[index].extra.max(*extra);
                }
            }
            FaultEffect::Messages { links, kinds, chaos } => self.add_message_chaos(links, kinds, chaos),
            FaultEffect::Process(set, state) => self.add_process_state(*set, *state),
            FaultEffect::NamedProcess(set, name, state) => self.add_named_process_state(*set, name, *state),
            FaultEffect::Disk(set, state) => self.add_disk_state(*set, state),
            FaultEffect::DiskError(set, _) => {
                for host in set.iter() {
                    self.disks[host.index()].has_single_errors = true;
                }
            }
            FaultEffect::PowerLoss {
                set,
                torn,
                at_operation,
                from_seek,
            } => {
                let power_loss_at = at_operation.map(|nth| PowerLossPoint {
                    fault_id: fault,
                    nth,
                    from_seek: *from_seek,
                });
                let state = DiskState {
                    torn: *torn,
                    power_loss_at,
                    ..DiskState::default()
                };
                self.add_disk_state(*set, &state);

                // A power loss that waits for a disk operation leaves the process running until then.
                if at_operation.is_none() {
                    self.add_process_state(*set, ProcessState::PoweredOff);
                }
            }
            FaultEffect::Clock(set, state) => {
                for host in set.iter() {
                    self.clocks[host.index()] = self.clocks[host.index()].combine(state);
                }
            }
            FaultEffect::Members(members) => self.members = Some(*members),
            FaultEffect::Request(_) | FaultEffect::Reset(_) => {}
        }
    }

    #[inline]
    fn add_message_chaos(&mut self, links: &LinkSet, kinds: &[MessageKind], chaos: &MessageChaos) {
        self.chaos
            .resize(self.links.len() * MessageKind::ALL.len(), self.baseline);

        for link in link_indices(links, self.topology.host_count()) {
            for kind in kinds {
                let combined = &mut self.chaos[chaos_index(link, *kind)];
                *combined = combined.combine(chaos);
            }
        }
    }

    #[inline]
    fn add_process_state(&mut self, hosts: HostSet, state: ProcessState) {
        for host in hosts.iter() {
            self.processes[host.index()] = self.processes[host.index()].max(state);
        }
    }

    fn add_named_process_state(&mut self, hosts: HostSet, name: &str, state: ProcessState) {
        for host in hosts.iter() {
            let combined = self.named_processes[host.index()].entry(name.to_owned()).or_default();
            *combined = (*combined).max(state);
        }
    }

    #[inline]
    fn add_disk_state(&mut self, hosts: HostSet, state: &DiskState) {
        for host in hosts.iter() {
            self.disks[host.index()] = self.disks[host.index()].combine(state);
        }
    }

    /// Returns the candidates that add to the effects of the active faults before them in the schedule.
    pub fn effective_faults(&self, is_candidate: impl Fn(u32) -> bool) -> Vec<u32> {
        if !self.active_indices().any(&is_candidate) {
            return Vec::new();
        }

        // Both states grow by one fault at a time, because recomputing them for each fault would take quadratic time.
        let mut without = self.clone();
        without.effects.fill(None);
        without.recompute();
        let mut with = without.clone();

        let mut effective = Vec::new();
        for (fault, active) in (0u32..).zip(&self.effects) {
            let Some(ActiveEffect { effect, dormant: false }) = active else {
                continue;
            };

            with.add_effect(fault, effect);
            if is_candidate(fault) && !with.is_equivalent(&without) {
                effective.push(fault);
            }
            without.add_effect(fault, effect);
        }
        effective
    }

    /// Returns `true` if two sets of active faults are indistinguishable to the hosts.
    ///
    /// A crashed node observes nothing, but its clock continues to drift. Links between client hosts are unused.
    #[inline]
    fn is_equivalent(&self, other: &ActiveFaults) -> bool {
        self.members() == other.members()
            && self
                .topology
                .node_ids()
                .all(|node| self.is_node_equivalent(other, node))
            && self
                .used_links()
                .all(|(from, to)| self.is_link_equivalent(other, from, to))
    }

    #[inline]
    fn is_node_equivalent(&self, other: &ActiveFaults, node: HostId) -> bool {
        let process = self.process_state(node);
        if process != other.process_state(node) {
            return false;
        }
        if process.is_down() {
            return self.clock_state(node).drift_ppm == other.clock_state(node).drift_ppm;
        }

        self.clock_state(node) == other.clock_state(node)
            && self.disk_state(node) == other.disk_state(node)
            && self.named_processes[node.index()] == other.named_processes[node.index()]
    }

    #[inline]
    fn is_link_equivalent(&self, other: &ActiveFaults, from: HostId, to: HostId) -> bool {
        self.link_state(from, to).status() == other.link_state(from, to).status()
            && MessageKind::ALL
                .iter()
                .all(|kind| self.message_chaos(from, to, *kind) == other.message_chaos(from, to, *kind))
    }

    /// Returns the directed links between hosts that are up, except those between two client hosts.
    #[inline]
    fn used_links(&self) -> impl Iterator<Item = (HostId, HostId)> {
        let nodes = self.topology.all_nodes();
        let hosts = self.topology.all_hosts();
        let up: HostSet = hosts
            .iter()
            .filter(|host| !self.process_state(*host).is_down())
            .collect();

        up.iter()
            .flat_map(move |from| up.iter().map(move |to| (from, to)))
            .filter(move |(from, to)| from != to && (nodes.contains(*from) || nodes.contains(*to)))
    }
}

#[inline]
fn link_indices(links: &LinkSet, host_count: usize) -> impl Iterator<Item = usize> {
    links
        .iter()
        .map(move |(from, to)| from.index() * host_count + to.index())
}

#[inline]
fn chaos_index(link_index: usize, kind: MessageKind) -> usize {
    link_index * MessageKind::ALL.len() + kind as usize
}

/// Returns the directed links that a fault affects. `role_holders` are the nodes that have the roles that it
/// targets. The result is empty for faults that affect nodes rather than links.
pub fn affected_links(
    kind: &FaultKind,
    topology: &Topology,
    role_holders: impl Into<RoleHolders>,
) -> Vec<(HostId, HostId)> {
    let resolver = TargetResolver {
        topology,
        role_holders: role_holders.into(),
    };
    kind.effect(&resolver).links()
}

#[cfg(test)]
mod tests;
