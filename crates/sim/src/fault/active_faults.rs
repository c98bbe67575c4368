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

use super::effect::{FaultEffect, LinkSet, Members, TargetResolver};
use super::executed_schedule;
use super::schedule::{Fault, FaultKind, FaultSchedule, MessageChaos};
use schism_disk::faults::PowerLossPoint;
use schism_trace::{HostId, MessageKind};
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
        self.schedule.faults.push(fault);
        self.effects.push(None);
        Ok(self.effects.len() as u32 - 1)
    }

    /// Ends an open-ended fault at `now_ms` and records its duration.
    pub(crate) fn end_at(&mut self, fault: u32, now_ms: u64) {
        self.set_end(fault, now_ms);
        self.end(fault);
    }

    /// Records the end time of an open-ended fault, without ending it.
    pub(crate) fn set_end(&mut self, fault: u32, end_ms: u64) {
        let ended = &mut self.schedule.faults[fault as usize];
        // A fault's duration must be positive.
        ended.for_ms = Some((end_ms - ended.at_ms).max(1));
    }

    /// Replaces a fault whose trigger has fired with the result of [`executed_schedule::to_timed_fault`]. Call
    /// [`ActiveFaults::start`] to start the replacement.
    pub fn replace_triggered(&mut self, fault: u32, timed: Fault) {
        self.schedule.faults[fault as usize] = timed;
    }

    /// From now on, combines faults in order of start time, as a replay of the recorded schedule does. Returns that
    /// order. Call this after replacing or registering a fault.
    pub(crate) fn order_by_start(&mut self) -> Vec<usize> {
        self.order
            .insert(executed_schedule::start_order(&self.schedule))
            .clone()
    }

    /// Returns the schedule, with actual start times for the triggers that have fired.
    pub fn schedule(&self) -> &FaultSchedule {
        &self.schedule
    }

    /// Starts a fault. `role_holders` are the nodes that currently have the roles that the fault targets.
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
    pub fn end(&mut self, fault: u32) {
        self.effects[fault as usize] = None;
        self.recompute();
    }

    /// Takes the links of an active flapping fault down or up.
    pub fn flap(&mut self, fault: u32, is_down: bool) {
        if let Some(active) = &mut self.effects[fault as usize] {
            active.dormant = !is_down;
            self.recompute();
        }
    }

    /// Applies a timeline transition. `role_holders` is used only when a fault starts.
    pub fn apply(&mut self, transition: &FaultTransition, role_holders: impl Into<RoleHolders>) {
        match transition.kind {
            TransitionKind::Start => self.start(transition.fault, role_holders),
            TransitionKind::End => self.end(transition.fault),
            TransitionKind::FlapUp => self.flap(transition.fault, false),
            TransitionKind::FlapDown => self.flap(transition.fault, true),
        }
    }

    /// Returns the topology of the run.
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
    pub fn link_state(&self, from: HostId, to: HostId) -> LinkState {
        self.links[self.link_index(from, to)]
    }

    /// Returns the baseline message chaos combined with the active message faults for this link and kind.
    pub fn message_chaos(&self, from: HostId, to: HostId, kind: MessageKind) -> MessageChaos {
        match self
            .chaos
            .get(self.link_index(from, to) * MessageKind::ALL.len() + kind as usize)
        {
            Some(chaos) => *chaos,
            None => self.baseline,
        }
    }

    /// Returns the message chaos that applies when no message fault is active.
    pub fn baseline_chaos(&self) -> MessageChaos {
        self.baseline
    }

    /// Returns the state of the process on `host`.
    pub fn process_state(&self, host: HostId) -> ProcessState {
        self.processes[host.index()]
    }

    /// Returns the state of each named process on `host` that a fault affects by itself.
    pub fn named_process_states(&self, host: HostId) -> BTreeMap<&str, ProcessState> {
        let mut states = BTreeMap::<&str, ProcessState>::new();
        for active in self.effects.iter().flatten() {
            if let FaultEffect::NamedProcess(set, name, state) = &active.effect
                && set.contains(host)
            {
                states
                    .entry(name)
                    .and_modify(|combined| *combined = *state.max(combined))
                    .or_insert(*state);
            }
        }
        states
    }

    /// Returns the state of the disk on `host`.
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
    pub fn clock_state(&self, host: HostId) -> ClockSkew {
        let sum = self.clocks[host.index()];
        ClockSkew {
            drift_ppm: sum.drift_ppm.clamp(MIN_DRIFT_PPM, MAX_DRIFT_PPM),
            ..sum
        }
    }

    /// Returns the requested members. The last active membership fault in the schedule wins. If there is none, all nodes
    /// vote.
    pub fn members(&self) -> Members {
        self.members.unwrap_or(Members::from_voters(self.topology.all_nodes()))
    }

    /// Applies a power loss that was waiting for its disk operation. Does nothing if the fault is not active.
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

    fn link_index(&self, from: HostId, to: HostId) -> usize {
        from.index() * self.topology.host_count() + to.index()
    }

    /// Recomputes the state. The order of faults matters because integer probabilities are rounded.
    fn recompute(&mut self) {
        self.links.fill(LinkState::default());
        self.processes.fill(ProcessState::Running);
        self.disks.fill(DiskState::default());
        self.clocks.fill(ClockSkew::default());
        self.chaos.clear();
        self.members = None;
        let hosts = self.topology.host_count();
        let order = self.order.clone().unwrap_or_else(|| (0..self.effects.len()).collect());
        let active = order
            .iter()
            .filter_map(|index| Some((*index as u32, self.effects[*index].as_ref()?)));
        for (fault, active) in active.filter(|(_, active)| !active.dormant) {
            match &active.effect {
                FaultEffect::Partition(links) => {
                    for_each_link_index(links, hosts, |index| self.links[index].partitioned = true)
                }
                FaultEffect::Hold(links) => for_each_link_index(links, hosts, |index| self.links[index].hold = true),
                FaultEffect::Delay(links, ns) => for_each_link_index(links, hosts, |index| {
                    self.links[index].extra_ns = self.links[index].extra_ns.max(*ns);
                }),
                FaultEffect::Messages { links, kinds, chaos } => {
                    let width = MessageKind::ALL.len();
                    self.chaos.resize(hosts * hosts * width, self.baseline);
                    for_each_link_index(links, hosts, |index| {
                        for kind in kinds {
                            let cell = &mut self.chaos[index * width + *kind as usize];
                            *cell = cell.combine(chaos);
                        }
                    });
                }
                FaultEffect::Process(set, state) => {
                    for host in set.iter() {
                        self.processes[host.index()] = self.processes[host.index()].max(*state);
                    }
                }
                FaultEffect::Disk(set, state) => {
                    for host in set.iter() {
                        self.disks[host.index()] = self.disks[host.index()].combine(state);
                    }
                }
                FaultEffect::DiskError(set, _) => {
                    set.iter()
                        .for_each(|host| self.disks[host.index()].has_single_errors = true);
                }
                FaultEffect::PowerLoss {
                    set,
                    torn,
                    at_operation,
                    from_seek,
                } => {
                    for host in set.iter() {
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
                        self.disks[host.index()] = self.disks[host.index()].combine(&state);
                        if at_operation.is_none() {
                            self.processes[host.index()] = self.processes[host.index()].max(ProcessState::PoweredOff);
                        }
                    }
                }
                FaultEffect::Clock(set, state) => {
                    for host in set.iter() {
                        self.clocks[host.index()] = self.clocks[host.index()].combine(state);
                    }
                }
                FaultEffect::Members(members) => self.members = Some(*members),
                FaultEffect::NamedProcess(..) | FaultEffect::Request(_) | FaultEffect::Reset(_) => {}
            }
        }
    }

    /// Returns `true` if two sets of active faults are indistinguishable to the hosts.
    ///
    /// A crashed node observes nothing, but its clock continues to drift. Links between client hosts are unused.
    pub fn is_equivalent(&self, other: &ActiveFaults) -> bool {
        let topology = self.topology();
        let is_crashed = |host: HostId| self.process_state(host).is_down();
        let node = |active: &ActiveFaults, node: HostId| {
            let ClockSkew { offset_ns, drift_ppm } = active.clock_state(node);
            let observable = (!is_crashed(node)).then(|| (active.disk_state(node), offset_ns));
            (active.process_state(node), drift_ppm, observable)
        };
        let is_same_link = |from: HostId, to: HostId| {
            self.link_state(from, to).status() == other.link_state(from, to).status()
                && MessageKind::ALL
                    .iter()
                    .all(|kind| self.message_chaos(from, to, *kind) == other.message_chaos(from, to, *kind))
        };
        let hosts = || {
            (1..topology.host_count() as u16)
                .map(HostId)
                .filter(|host| !is_crashed(*host))
        };
        let nodes = topology.all_nodes();
        let links = || hosts().flat_map(|from| hosts().map(move |to| (from, to)));
        let mut used = links().filter(|(from, to)| from != to && (nodes.contains(*from) || nodes.contains(*to)));
        self.members() == other.members()
            && nodes.iter().all(|host| node(self, host) == node(other, host))
            && nodes
                .iter()
                .all(|host| is_crashed(host) || self.named_process_states(host) == other.named_process_states(host))
            && used.all(|(from, to)| is_same_link(from, to))
    }
}

fn for_each_link_index(links: &LinkSet, hosts: usize, mut action: impl FnMut(usize)) {
    links
        .iter()
        .for_each(|(from, to)| action(from.index() * hosts + to.index()));
}

/// Returns the directed links that a fault affects. `role_holders` are the nodes that have the roles that it
/// targets. The result is empty for faults that affect nodes rather than links.
pub fn affected_links(
    kind: &FaultKind,
    topology: &Topology,
    role_holders: impl Into<RoleHolders>,
) -> Vec<(HostId, HostId)> {
    kind.effect(&TargetResolver {
        topology,
        role_holders: role_holders.into(),
    })
    .links()
}

#[cfg(test)]
mod tests;
