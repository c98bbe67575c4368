//! Faults that test code starts and ends directly, instead of through a schedule.
//!
//! Link faults take effect immediately, so they also affect messages that are sent later in the same instant. Process
//! faults take effect at the end of the simulator's current step. Every
//! [`ProcessStateChange`] is queued, so a process that is crashed and
//! restarted in the same instant goes through both transitions.

use super::sim_state::SimState;
use crate::executor::process_table::ProcessStateChange;
use crate::mutex::lock;
use schism_faults::active_faults::ActiveFaults;
use schism_faults::combined_effects::ProcessState;
use schism_faults::effect::TargetResolver;
use schism_faults::kinds::{Command, CrashProcess, PauseProcess};
use schism_faults::schedule::{Fault, FaultKind, FaultSubject};
use schism_faults::schedule_validation::ScheduleError;
use schism_faults::timeline::{FaultTransition, TransitionKind};
use schism_faults::topology::{RoleHolders, TargetRole};
use schism_trace::{EventKind, HostId, HostSet};

impl SimState {
    /// Starts a fault that lasts until [`SimState::end_fault`] is called, and returns its index in the schedule.
    ///
    /// # Errors
    /// Returns an error if the fault is invalid for this topology.
    pub fn inject_fault(&self, kind: FaultKind) -> Result<u32, ScheduleError> {
        let fault = Fault::new(self.recorder().scenario_time().as_millis(), None, kind);
        let fault = self.with_active_faults(|active| active.register(fault))?;
        let role_holders = self.record_fault_start(fault);
        self.update_faults(|active| active.start(fault, role_holders));
        Ok(fault)
    }

    /// Records the start of a fault, and returns the nodes that hold its roles. If one role has no holder, none of the
    /// fault's roles matches a host. Faults that change no lasting state act here.
    fn record_fault_start(&self, fault: u32) -> RoleHolders {
        let kind = self.with_active_faults(|active| active.schedule().faults[fault as usize].kind.clone());
        let role_holders = self.resolve_and_record_roles(fault, &kind);

        let nodes = self.with_resolver(role_holders, |resolver| kind.effect(resolver).nodes());
        for node in nodes.iter() {
            self.apply_once(FaultSubject::Scheduled(fault), &kind, node, role_holders);
        }

        role_holders
    }

    /// Records the start of a fault with the nodes that hold its roles, and returns those nodes.
    fn resolve_and_record_roles(&self, fault: u32, kind: &FaultKind) -> RoleHolders {
        let holders: Option<Vec<HostId>> = kind.roles().map(|role| self.role_holder(role)).collect();
        let holders = holders.unwrap_or_default();

        let resolved = holders.first().copied();
        self.recorder()
            .record(HostId::WORLD, EventKind::FaultStart { fault, resolved });

        // A fault with only one role has its holder in the event above.
        let [leader, follower, ..] = holders[..] else {
            return RoleHolders::from(resolved);
        };
        self.recorder()
            .record(HostId::WORLD, EventKind::FollowerResolved { fault, follower });
        RoleHolders {
            leader: Some(leader),
            follower: Some(follower),
        }
    }

    fn with_resolver<T>(&self, role_holders: RoleHolders, f: impl FnOnce(&TargetResolver) -> T) -> T {
        self.with_active_faults(|active| {
            let topology = active.topology();
            f(&TargetResolver { topology, role_holders })
        })
    }

    /// Applies the part of a fault that acts once.
    fn apply_once(&self, fault: FaultSubject, kind: &FaultKind, node: HostId, role_holders: RoleHolders) {
        match kind {
            FaultKind::ElectionTimeout(_) => self.expire_election_timer(fault, node),
            FaultKind::LeadershipTransfer(_) => self.transfer_leadership(fault, node),
            FaultKind::Reset(_) => {
                let reset_count = self.network().reset_connections(node);
                if reset_count == 0 {
                    let reason = format!("reset has no effect: {} has no TCP connections", self.host_name(node));
                    self.report_ineffective_fault(fault, reason);
                }
            }
            FaultKind::Command(Command { name, peer, .. }) => {
                let peers = self.with_resolver(role_holders, |resolver| resolver.resolve_all(peer.as_slice()));
                let peer = peers.iter().next().unwrap_or(node);
                drop(self.start_command(fault, node, name, peer));
            }
            FaultKind::CrashProcess(CrashProcess { process, .. })
            | FaultKind::PauseProcess(PauseProcess { process, .. }) => {
                self.check_process_name(fault, kind.id(), node, process)
            }
            FaultKind::CorruptFile(damage) => {
                let mut pending = lock(&self.pending_damage);
                pending.entry(node).or_default().push((fault, damage.clone()));
            }
            _ => {}
        }
    }

    /// Records a transition of the schedule, and returns the role holders with which to apply it.
    pub fn record_transition(&self, transition: &FaultTransition) -> RoleHolders {
        match transition.kind {
            TransitionKind::Start => return self.record_fault_start(transition.fault),
            TransitionKind::End => self.recorder().record(
                HostId::WORLD,
                EventKind::FaultEnd {
                    fault: transition.fault,
                },
            ),
            TransitionKind::FlapUp | TransitionKind::FlapDown => {}
        }
        RoleHolders::default()
    }

    /// Ends a fault. Does nothing if the fault is not active.
    pub fn end_fault(&self, fault: u32) {
        let is_active = self.with_active_faults(|active| active.active_indices().any(|index| index == fault));
        if is_active {
            self.recorder().record(HostId::WORLD, EventKind::FaultEnd { fault });
            let now = self.recorder().scenario_time();
            self.update_faults(|active| active.end_at(fault, now));
        }
    }

    /// Takes the links of a flapping fault down or up.
    pub fn flap(&self, fault: u32, is_down: bool) {
        self.update_faults(|active| active.flap(fault, is_down));
    }

    /// Returns the host that currently holds `role`. If there are several running followers, the follower role refers
    /// to the one with the lowest ID.
    pub fn role_holder(&self, role: TargetRole) -> Option<HostId> {
        let leader = self.recorder().leader();
        match role {
            TargetRole::Leader => leader,
            // `@there` is replaced by a node name before a triggered fault starts.
            TargetRole::There => None,
            TargetRole::Follower => {
                let members = self.with_active_faults(|active| active.topology().member_nodes());
                members
                    .iter()
                    .find(|node| Some(*node) != leader && !self.is_down(*node))
            }
        }
    }

    /// Returns the nodes on which a power loss now tears writes.
    pub(crate) fn torn_disks(&self) -> HostSet {
        self.with_active_faults(|active| {
            active
                .topology()
                .node_ids()
                .filter(|node| active.disk_state(*node).torn)
                .collect()
        })
    }

    /// Returns the state that the active faults require of each process, indexed by host.
    pub(crate) fn process_states(&self) -> Vec<ProcessState> {
        self.with_active_faults(|active| {
            (0..active.topology().host_count() as u16)
                .map(|host| active.process_state(HostId(host)))
                .collect()
        })
    }

    fn update_faults(&self, change: impl FnOnce(&mut ActiveFaults)) {
        let before = self.process_states();
        self.change_active_faults(change);
        let after = self.process_states();

        if before != after {
            self.processes().push_change(ProcessStateChange {
                before,
                after,
                torn: self.torn_disks(),
            });
        }
    }
}
