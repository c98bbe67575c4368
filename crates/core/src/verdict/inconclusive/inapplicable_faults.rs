//! Detects faults that cannot affect a system. Such a fault makes a run inconclusive: for example, a test that
//! partitions links without traffic passes for the wrong reason.
//!
//! If a system does not report roles, a fault on the leader targets the node that last acknowledged a write.
//!
//! Problems that appear only at run time, such as tasks that escape a pause, are reported by the host.

use super::reason::{InconclusiveReason, UnmetRequirement};
use crate::fault::active_faults::affected_links;
use crate::fault::definition::{FaultDefinition, FaultFamily};
use crate::fault::kinds::{Command, FaultKind, LeadershipTransfer, Messages, Reset};
use crate::fault::schedule::{Fault, IneffectiveFault};
use crate::fault::topology::TargetRole;
use crate::scenario::Scenario;
use crate::sim::SimulationSpec;
use crate::systems::SystemCapabilities;
use crate::trace::{EventKind, HostId, MessageKind, Role, Trace};
use std::collections::{BTreeMap, BTreeSet};

/// Help text for a fault that targets a role that no node reports.
const ROLE_HELP: &str = "call Host::record_role(Role::Leader, KeyScope::All, term) when a node becomes leader, and with Role::Follower when \
 it steps down, or target a node by name";
/// The equivalent of [`ROLE_HELP`] for an external program.
const EXTERNAL_ROLE_HELP: &str = "write a `role` line (see docs/reference/node-protocol.md), or target a node by name";
/// The message for a duplication-only fault in a system that uses only byte streams.
const DUPLICATION_ON_STREAMS: &str = "duplication has no effect on byte streams, which discard duplicates; also set `loss_ppm`, `reorder_ppm` or \
 `jitter_ms`";

/// Returns `true` if a system with `capabilities` can be affected by faults in `family`.
pub fn supports_family(capabilities: SystemCapabilities, family: FaultFamily) -> bool {
    match family {
        FaultFamily::Disk => capabilities.disks,
        FaultFamily::Members => capabilities.members,
        _ => true,
    }
}

/// Returns `true` if a system with `capabilities` can be affected by `fault`.
fn can_affect(capabilities: SystemCapabilities, fault: &FaultKind) -> bool {
    let names_role = [TargetRole::Leader, TargetRole::Follower].iter().any(|role| fault.targets_role(*role));
    supports_family(capabilities, fault.descriptor().family) && (capabilities.leader || !names_role)
}

/// Returns a reason for each fault that could not have had an effect, sorted by message. `is_external` is
/// `true` for [`Observability::NodeProtocol`](crate::systems::Observability::NodeProtocol).
pub fn check(spec: &SimulationSpec, trace: &Trace, is_external: bool) -> Vec<InconclusiveReason> {
    let topology = &spec.topology;
    let is_node = |host: HostId| (1..=topology.node_count).contains(&host.index());
    // The types of link that carried messages. `true` stands for node-to-node links and `false` for client-to-node
    // links.
    let mut used_link_classes = BTreeSet::new();
    let (role_help, disk_help) =
        if is_external { (EXTERNAL_ROLE_HELP, "`save`") } else { (ROLE_HELP, "its data directory, or Host::disk") };
    let (mut has_leader, mut has_disk, mut has_streams_only) = (false, false, true);
    let faults = &spec.schedule.faults;
    for event in &trace.events {
        match event.kind {
            EventKind::Send { to, class, .. } => {
                used_link_classes.insert(is_node(event.host) && is_node(to));
                has_streams_only &= class == MessageKind::Segment;
            }
            EventKind::Role { role: Role::Leader, .. } => has_leader = true,
            EventKind::FaultStart { fault, resolved: Some(_) } => {
                has_leader |= faults[fault as usize].kind.targets_role(TargetRole::Leader);
            }
            EventKind::Sync { .. } => has_disk = true,
            // The node writes to its disk but never syncs.
            EventKind::PowerOff { lost } => has_disk |= lost > 0,
            _ => {}
        }
    }
    let mut reasons: BTreeMap<IneffectiveFault, UnmetRequirement> = BTreeMap::new();
    let bursts = faults.iter().filter_map(|fault| match &fault.kind {
        FaultKind::Messages(Messages { chaos, .. }) => Some(*chaos),
        _ => None,
    });
    if has_streams_only && bursts.chain([spec.baseline]).any(|chaos| chaos.only_duplicates()) {
        reasons.insert(IneffectiveFault::new::<Messages>(DUPLICATION_ON_STREAMS), UnmetRequirement::FaultEffective);
    }
    for fault in faults {
        let name = fault.kind.name();
        let ineffective = |message| IneffectiveFault { reason: message, kind: name.to_owned() };
        if let Some(role) = fault.kind.role().filter(|_| !has_leader) {
            let message = format!("{name} cannot target {role}: no node reported itself as leader; {role_help}");
            reasons.insert(ineffective(message), UnmetRequirement::RoleReported);
            continue;
        }
        if fault.kind.is_disk_fault() && !has_disk {
            let message = format!("{name} has no effect: no node stores data on its host's disk ({disk_help})");
            reasons.insert(ineffective(message), UnmetRequirement::FaultEffective);
        }
        let affected: BTreeSet<bool> = affected_links(&fault.kind, topology, None)
            .into_iter()
            .map(|(from, to)| is_node(from) && is_node(to))
            .collect();
        if !is_external && !affected.is_empty() && affected.is_disjoint(&used_link_classes) {
            let between = if affected.contains(&true) { "between nodes" } else { "between clients and nodes" };
            let message = format!(
                "{name} has no effect: nothing was sent {between} through the host (Host::connect, Host::transport)"
            );
            reasons.insert(ineffective(message), UnmetRequirement::FaultEffective);
        }
    }
    reasons.into_iter().map(|(ineffective, kind)| InconclusiveReason::from_fault(kind, ineffective)).collect()
}

/// Returns `true` if an ineffective fault is tolerated, so that the run remains conclusive.
///
/// The nemesis generates faults without regard to a system's capabilities. A generated fault is therefore tolerated if
/// another fault in `faults` could have an effect. A fault that the scenario specifies explicitly is never tolerated.
pub(super) fn is_excused(
    reason: &InconclusiveReason,
    scenario: &Scenario,
    faults: &[Fault],
    capabilities: SystemCapabilities,
) -> bool {
    let is_same_kind = |name: &str| reason.fault_kind.as_deref() == Some(name);
    let family = FaultKind::DESCRIPTORS.iter().find(|kind| is_same_kind(kind.name)).map(|kind| kind.family);
    // Whether the fault found no traffic, no connection or no leader to act on, or its command never succeeded.
    let is_idle = reason.requirement == UnmetRequirement::FaultEffective
        && (family
            .is_some_and(|family| family.affects_links() || family == FaultFamily::Members && capabilities.members)
            || [Reset::DESCRIPTOR, LeadershipTransfer::DESCRIPTOR, Command::DESCRIPTOR]
                .iter()
                .any(|kind| is_same_kind(kind.name)));
    let is_unsupported = match reason.requirement {
        UnmetRequirement::RoleReported => !capabilities.leader,
        // A system that declares disks may use them too rarely for one run to show it.
        _ if scenario.is_sampled && family == Some(FaultFamily::Disk) => true,
        _ => is_idle || family.is_some_and(|family| !supports_family(capabilities, family)),
    };
    let can_act =
        |fault: &Fault| can_affect(capabilities, &fault.kind) && !(is_idle && is_same_kind(fault.kind.name()));
    let is_named =
        !scenario.is_sampled && scenario.faults.iter().any(|fault| is_same_kind(fault.kind.name()) && !can_act(fault));
    is_unsupported && scenario.nemesis.is_some() && !is_named && faults.iter().any(can_act)
}
