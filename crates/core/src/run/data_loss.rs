//! Finds the nodes whose data a fault has damaged or erased.
//!
//! Unlike other faults, these have an effect after they have ended: such a node may stay out of the cluster until an
//! administrator has replaced it. That is no failure of liveness, but it never excuses a failure of safety.

use super::process_failures::{start_times, targets};
use crate::fault::kinds::FaultKind;
use crate::sim::{SimOutput, SimulationSpec};
use crate::trace::{Event, EventKind, HostId, HostSet, LogPosition, Trace};

/// Returns the nodes whose files `event` damages.
fn damaged_by(spec: &SimulationSpec, event: &Event) -> HostSet {
    targets(spec, event, |kind| matches!(kind, FaultKind::CorruptFile(_)))
}

/// Returns the nodes that have a damaged file at the end of the run. They may refuse to start or to serve.
pub(super) fn damaged_nodes(spec: &SimulationSpec, trace: &Trace) -> HostSet {
    let mut damaged = HostSet::EMPTY;
    for event in &trace.events {
        damaged = damaged.union(damaged_by(spec, event));
        if event.kind == EventKind::Wipe {
            damaged.remove(event.host);
        }
    }
    damaged
}

/// Returns the [`damaged_nodes`] whose last process has exited. One that runs must recover like any other node.
pub(super) fn stopped_nodes(spec: &SimulationSpec, output: &SimOutput) -> HostSet {
    let has_exited = |node: &HostId| {
        let last_start_ns = start_times(output, *node).next().unwrap_or(0);
        output.exits.iter().any(|exit| exit.host == *node && exit.t_ns >= last_start_ns)
    };
    damaged_nodes(spec, &output.trace).iter().filter(has_exited).collect()
}

/// Returns each time, in nanoseconds, from which a node may be out of the cluster, with that node.
pub(super) fn loss_times(spec: &SimulationSpec, trace: &Trace) -> Vec<(u64, HostId)> {
    // In other systems, a node with a new disk keeps its place.
    let has_configurations = trace.events.iter().any(|event| matches!(event.kind, EventKind::Members { .. }));

    let mut losses = Vec::new();
    for event in &trace.events {
        match event.kind {
            EventKind::Wipe if has_configurations => losses.push((event.t_ns, event.host)),
            EventKind::FaultStart { .. } => {
                losses.extend(damaged_by(spec, event).iter().map(|node| (event.t_ns, node)))
            }
            _ => {}
        }
    }
    losses
}

/// Returns whether the nodes other than `lost` are a majority of every set of voters that may be in effect at the end
/// of the run: those of the last committed configuration, and of any later one.
pub(super) fn has_quorum_without(lost: HostSet, trace: &Trace) -> bool {
    if lost.is_empty() {
        return true;
    }

    let mut voter_sets = Vec::new();
    let mut commits = Vec::new();
    for event in &trace.events {
        match event.kind {
            EventKind::Members { at, voters, joint, .. } => voter_sets.extend([(at, voters), (at, joint)]),
            EventKind::Commit { upto } => commits.push(upto),
            _ => {}
        }
    }

    let all: HostSet = trace.node_ids().collect();
    let intact = all.difference(lost);
    if voter_sets.is_empty() {
        return intact.is_majority_of(all);
    }

    let is_committed = |at: &LogPosition| {
        commits.iter().any(|upto| upto.term == at.term && upto.leader == at.leader && upto.index >= at.index)
    };
    let last_committed = voter_sets.iter().map(|(at, _)| *at).filter(is_committed).max();
    voter_sets.retain(|(at, voters)| Some(*at) >= last_committed && !voters.is_empty());
    voter_sets.iter().all(|(_, voters)| intact.is_majority_of(*voters))
}
