//! Excludes faults that cannot affect the system under test, such as disk faults on diskless nodes or leader faults in
//! a leaderless system.
//!
//! The filter is initialized from the system's declared capabilities, and then updated with the behaviour observed in
//! runs.

use schism::fault::definition::FaultFamily;
use schism::fault::kinds::FaultKind;
use schism::fault::nemesis::Nemesis;
use schism::fault::schedule::Fault;
use schism::fault::topology::{TargetRole, Topology};
use schism::run::inconclusive::{InconclusiveReason, UnmetRequirement, inapplicable_faults};
use schism::scenario::Scenario;
use schism::systems::SystemCapabilities;
use schism::trace::{EventKind, HostId, Role, Trace};

/// The known limitations of a system, used to exclude ineffective faults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct FaultFilter {
    is_diskless: bool,
    has_fixed_members: bool,
    /// Whether a fault that targets a role found no node in that role.
    is_leaderless: bool,
    has_had_leader: bool,
}

impl From<SystemCapabilities> for FaultFilter {
    fn from(SystemCapabilities { disks, members, leader }: SystemCapabilities) -> FaultFilter {
        FaultFilter { is_diskless: !disks, has_fixed_members: !members, is_leaderless: !leader, has_had_leader: false }
    }
}

impl FaultFilter {
    /// Infers the system's limitations from one run.
    pub(crate) fn from_run(reasons: &[InconclusiveReason], trace: &Trace) -> FaultFilter {
        let is_ineffective = |family| {
            let kinds = reasons
                .iter()
                .filter(|reason| reason.requirement == UnmetRequirement::FaultEffective)
                .filter_map(|reason| reason.fault_kind.as_deref());
            let is_in_family = |kind: &str| {
                FaultKind::DESCRIPTORS.iter().any(|descriptor| descriptor.name == kind && descriptor.family == family)
            };
            kinds.into_iter().any(is_in_family)
        };
        FaultFilter {
            is_diskless: is_ineffective(FaultFamily::Disk),
            has_fixed_members: is_ineffective(FaultFamily::Members),
            is_leaderless: reasons.iter().any(|reason| reason.requirement == UnmetRequirement::RoleReported),
            has_had_leader: trace
                .events
                .iter()
                .any(|event| matches!(event.kind, EventKind::Role { role: Role::Leader, .. })),
        }
    }

    /// Returns the capabilities of the system, as far as they are known.
    pub(crate) fn capabilities(self) -> SystemCapabilities {
        SystemCapabilities {
            disks: !self.is_diskless,
            members: !self.has_fixed_members,
            leader: !self.is_leaderless || self.has_had_leader,
        }
    }

    /// Merges the observations of another run. Returns `true` if the set of excluded fault kinds changed.
    pub(crate) fn merge(&mut self, observed: FaultFilter) -> bool {
        let before = *self;
        self.is_diskless |= observed.is_diskless;
        self.has_fixed_members |= observed.has_fixed_members;
        self.is_leaderless |= observed.is_leaderless;
        self.has_had_leader |= observed.has_had_leader;
        (before.is_diskless, before.has_fixed_members) != (self.is_diskless, self.has_fixed_members)
    }

    /// Removes ineffective fault kinds from `nemesis`, unless none would remain.
    ///
    /// If every kind is effective, `nemesis` is left unchanged. In swarm testing, the enabled kinds depend on the
    /// generated cluster, so they should not be fixed unnecessarily.
    pub(crate) fn restrict(self, nemesis: &mut Nemesis, topology: &Topology) {
        let enabled = nemesis.enabled_kinds(topology);
        let remaining = FaultKind::DESCRIPTORS.iter().filter(|descriptor| {
            enabled.contains(&descriptor.name)
                && inapplicable_faults::supports_family(self.capabilities(), descriptor.family)
        });
        let remaining: Vec<String> = remaining.map(|descriptor| descriptor.name.to_owned()).collect();
        if !remaining.is_empty() && remaining.len() < enabled.len() {
            nemesis.kinds = remaining;
        }
    }

    /// Removes ineffective faults from an explicit schedule. In a leaderless system, replaces role targets with nodes.
    pub(crate) fn filter_schedule(self, scenario: &mut Scenario) {
        let topology = scenario.topology();
        if let Some(explicit) = &mut scenario.explicit {
            explicit.schedule.retain(|fault| {
                inapplicable_faults::supports_family(self.capabilities(), fault.kind.descriptor().family)
            });
            let is_leaderless = !self.capabilities().leader;
            explicit.schedule.iter_mut().filter(|_| is_leaderless).for_each(|fault| retarget_to_node(fault, &topology));
        }
    }
}

/// Replaces each target of `fault` that names a role, such as the leader, with a specific node. The node is derived
/// from the fault's start time.
fn retarget_to_node(fault: &mut Fault, topology: &Topology) {
    let nodes = topology.node_count as u64;
    let at_ms = fault.at_ms;
    let name = |next| topology.host_name(HostId(1 + ((at_ms + next) % nodes) as u16));
    for role in [TargetRole::Leader, TargetRole::Follower] {
        // Prefer a node that the fault does not already name: partitioning a node from itself has no effect.
        let is_named = |name: &&str| fault.kind.role_targets().iter().any(|target| target.0 == **name);
        let node = (0..nodes).map(name).find(|name| !is_named(name)).unwrap_or_else(|| name(0));
        fault.kind = fault.kind.with_role(role, node);
    }
}
