//! Faults that could have no effect on a system. A run with such a fault proves nothing about it, and must
//! say so: a test that cuts links without traffic passes for the wrong reason.
//!
//! A system that never says who leads is struck where the last write was acknowledged.
//!
//! The host reports what shows only during the run (a pause that some tasks escape).

use super::reason::{Reason, ReasonKind};
use crate::fault::fold::links_of;
use crate::fault::kind::Family;
use crate::fault::kinds::{FaultKind, Messages};
use crate::fault::model::{Fault, Ineffective};
use crate::fault::topology::TargetRole;
use crate::scenario::Scenario;
use crate::sim::World;
use crate::systems::Capabilities;
use crate::trace::{HostId, MessageKind, Role, Trace, What};
use std::collections::{BTreeMap, BTreeSet};

/// What to do about a fault on a role that no node claims.
const ROLE_CURE: &str = "call Host::record_role(Role::Primary, Scope::All, term) where a node begins to lead, and \
                         with Role::Backup where it stops (a program of docs/NODES.md: a `role` line); \
                         or name a node instead";
/// Why a fault that only duplicates is none for a system whose hosts speak in byte streams.
const NO_DUPLICATES: &str = "duplication cannot act on byte streams, whose receiver discards duplicates: give `loss_ppm`, \
                             `reorder_ppm` or `jitter_ms`, too";

/// Whether a system has what faults of this family strike, as far as it says so itself.
pub fn allows(capabilities: Capabilities, family: Family) -> bool {
    match family {
        Family::Disk => capabilities.disks,
        Family::Members => capabilities.members,
        _ => true,
    }
}

/// Whether a system has what this fault strikes, as far as it says so itself.
fn can_strike(capabilities: Capabilities, fault: &FaultKind) -> bool {
    let names_role = [TargetRole::Leader, TargetRole::Follower].iter().any(|role| fault.names(*role));
    allows(capabilities, fault.description().family) && (capabilities.leader || !names_role)
}

/// The faults of a world that could have no effect, in the order of the sentences that say why.
pub fn check(world: &World, trace: &Trace) -> Vec<Reason> {
    let topology = &world.topology;
    let is_node = |host: HostId| (1..=topology.nodes).contains(&host.index());
    // Which of the two (nodes to nodes, clients with nodes) ever sent a message that faults can reach.
    let mut reached = BTreeSet::new();
    let (mut has_primary, mut has_disk, mut has_streams_only) = (false, false, true);
    let faults = &world.schedule.faults;
    for event in &trace.events {
        match event.what {
            What::Send { to, class, .. } => {
                reached.insert(is_node(event.host) && is_node(to));
                has_streams_only &= class == MessageKind::Segment;
            }
            What::Role { role: Role::Primary, .. } => has_primary = true,
            What::FaultBegin { fault, resolved: Some(_) } => {
                has_primary |= faults[fault as usize].kind.names(TargetRole::Leader);
            }
            What::Sync { .. } => has_disk = true,
            // It writes, and never syncs.
            What::PowerOff { lost } => has_disk |= lost > 0,
            _ => {}
        }
    }
    let mut reasons: BTreeMap<Ineffective, ReasonKind> = BTreeMap::new();
    let bursts = faults.iter().filter_map(|fault| match &fault.kind {
        FaultKind::Messages(Messages { chaos, .. }) => Some(*chaos),
        _ => None,
    });
    if has_streams_only && bursts.chain([world.baseline]).any(|chaos| chaos.only_duplicates()) {
        reasons.insert(Ineffective::of::<Messages>(NO_DUPLICATES), ReasonKind::Power);
    }
    for fault in faults {
        let name = fault.kind.name();
        let ineffective = |why| Ineffective { why, kind: name.to_owned() };
        if let Some(role) = fault.kind.role().filter(|_| !has_primary) {
            let why = format!("{name} cannot act on {role}: no node ever said that it leads; {ROLE_CURE}");
            reasons.insert(ineffective(why), ReasonKind::Role);
            continue;
        }
        if fault.kind.is_disk() && !has_disk {
            let why =
                format!("{name} cannot act: no node keeps its data on its host's disk (Host::folder, Host::disk)");
            reasons.insert(ineffective(why), ReasonKind::Power);
        }
        let concerned: BTreeSet<bool> =
            links_of(&fault.kind, topology, None).into_iter().map(|(from, to)| is_node(from) && is_node(to)).collect();
        if !concerned.is_empty() && concerned.is_disjoint(&reached) {
            let between = if concerned.contains(&true) { "between nodes" } else { "between clients and nodes" };
            let why = format!(
                "{name} cannot act: nothing was sent {between} through the host (Host::connect, Host::transport)"
            );
            reasons.insert(ineffective(why), ReasonKind::Power);
        }
    }
    reasons.into_iter().map(|(ineffective, what)| Reason::from_fault(what, ineffective)).collect()
}

/// Whether an ineffective fault leaves the run conclusive. The nemesis knows nothing about systems, so a fault that it drew is
/// excused if other `faults` of the run could act. A fault that the scenario names is never excused.
pub(super) fn is_excused(reason: &Reason, scenario: &Scenario, faults: &[Fault], capabilities: Capabilities) -> bool {
    let is_same_kind = |name: &str| reason.kind.as_deref() == Some(name);
    let family = FaultKind::DESCRIPTIONS.iter().find(|kind| is_same_kind(kind.name)).map(|kind| kind.family);
    // Nothing is ever sent on the links that it affects.
    let is_idle_link = reason.what == ReasonKind::Power && family.is_some_and(Family::affects_links);
    let is_lacking = match reason.what {
        ReasonKind::Role => !capabilities.leader,
        _ => is_idle_link || family.is_some_and(|family| !allows(capabilities, family)),
    };
    let can_act =
        |fault: &Fault| can_strike(capabilities, &fault.kind) && !(is_idle_link && is_same_kind(fault.kind.name()));
    let is_named = scenario.faults.iter().any(|fault| is_same_kind(fault.kind.name()) && !can_act(fault));
    is_lacking && scenario.nemesis.is_some() && !is_named && faults.iter().any(can_act)
}
