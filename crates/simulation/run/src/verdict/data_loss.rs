//! Finds the nodes whose data a fault has damaged or erased.
//!
//! Unlike other faults, these have an effect after they have ended: such a node may stay out of the cluster until an
//! administrator has replaced it. That is no failure of liveness, but it never excuses a failure of safety.

use super::node_events::{start_times, targets};
use schism_faults::kinds::FaultKind;
use schism_sim::sim::{SimOutput, SimulationSpec};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, HostSet, LogPosition, Trace};

/// The loss of data that remains at the end of a run.
pub(super) struct DataLoss {
    /// The nodes that have a damaged file. They may refuse to start or to serve.
    pub damaged: HostSet,
    /// The damaged nodes whose last process has exited. One that runs must converge like any other node.
    pub stopped: HostSet,
    /// Whether a quorum still has its data. No system can recover otherwise.
    pub has_intact_quorum: bool,
}

impl DataLoss {
    /// Examines a run. `replaced` holds the nodes that have a new disk and were not added to the cluster again.
    pub(super) fn new(spec: &SimulationSpec, output: &SimOutput, replaced: HostSet) -> DataLoss {
        let damaged = damaged_nodes(spec, &output.trace);
        let stopped: HostSet = damaged.iter().filter(|node| has_exited(output, *node)).collect();
        let has_intact_quorum =
            has_quorum_without(stopped.union(replaced), spec.topology.member_nodes(), &output.trace);
        DataLoss {
            damaged,
            stopped,
            has_intact_quorum,
        }
    }
}

/// Returns the nodes whose files `event` damages.
fn damaged_by(spec: &SimulationSpec, event: &Event) -> HostSet {
    targets(spec, event, |kind| matches!(kind, FaultKind::CorruptFile(_)))
}

/// Returns the nodes that have a damaged file at the end of the run.
fn damaged_nodes(spec: &SimulationSpec, trace: &Trace) -> HostSet {
    let mut damaged = HostSet::EMPTY;
    for event in &trace.events {
        damaged = damaged.union(damaged_by(spec, event));
        if event.kind == EventKind::Wipe {
            damaged.remove(event.host);
        }
    }
    damaged
}

/// Returns whether the last process of `node` has exited.
fn has_exited(output: &SimOutput, node: HostId) -> bool {
    let last_start = start_times(output, node).next().unwrap_or(ScenarioTime::ZERO);
    output
        .exits
        .iter()
        .any(|exit| exit.host == node && exit.time >= last_start)
}

/// Returns each time from which a node may be out of the cluster, with that node.
pub(super) fn loss_times(spec: &SimulationSpec, trace: &Trace) -> Vec<(ScenarioTime, HostId)> {
    // In other systems, a node with a new disk keeps its place.
    let has_configurations = trace
        .events
        .iter()
        .any(|event| matches!(event.kind, EventKind::Members { .. }));

    let mut losses = Vec::new();
    for event in &trace.events {
        match event.kind {
            EventKind::Wipe if has_configurations => losses.push((event.time, event.host)),
            EventKind::FaultStart { .. } => {
                losses.extend(damaged_by(spec, event).iter().map(|node| (event.time, node)))
            }
            _ => {}
        }
    }

    let founder = sole_founder(trace);
    if let Some(&(time, _)) = losses.iter().find(|(_, node)| Some(*node) == founder) {
        losses.extend(trace.node_ids().map(|node| (time, node)));
    }
    losses
}

/// Returns the node that has founded the cluster with its first entry, if no other node has ever stored anything of its
/// log. The others then do not know that they are members, and only an operator could found the cluster again.
fn sole_founder(trace: &Trace) -> Option<HostId> {
    let is_founding = |event: &&Event| matches!(event.kind, EventKind::Members { at, .. } if at.index == 0);
    let founder = trace.events.iter().find(is_founding)?.host;

    let mut of_others = trace.events.iter().filter(|event| event.host != founder);
    let is_replicated = of_others.any(|event| {
        matches!(
            event.kind,
            EventKind::Append { .. } | EventKind::SnapshotInstalled { .. }
        )
    });
    (!is_replicated).then_some(founder)
}

/// Returns whether the `members` other than `lost` are a majority of every set of voters that may be in effect at the end
/// of the run.
fn has_quorum_without(lost: HostSet, members: HostSet, trace: &Trace) -> bool {
    if lost.is_empty() {
        return true;
    }
    if sole_founder(trace).is_some_and(|founder| lost.contains(founder)) {
        return false;
    }

    let intact = members.difference(lost);
    let configurations = final_configurations(trace);
    if configurations.is_empty() {
        return intact.is_majority_of(members);
    }
    configurations
        .iter()
        .all(|configuration| configuration.is_quorum(intact))
}

/// Returns the last committed configuration and any later ones, or all configurations if none is committed.
fn final_configurations(trace: &Trace) -> Vec<Configuration> {
    let mut configurations = Vec::new();
    let mut commits = Vec::new();
    for event in &trace.events {
        match event.kind {
            EventKind::Members { at, voters, joint, .. } => configurations.push(Configuration {
                position: at,
                voters,
                joint,
            }),
            EventKind::Commit { upto } => commits.push(upto),
            _ => {}
        }
    }

    let positions = configurations.iter().map(|configuration| configuration.position);
    if let Some(last_committed) = positions.filter(|position| is_committed(*position, &commits)).max() {
        configurations.retain(|configuration| configuration.position >= last_committed);
    }
    configurations
}

/// A configuration in a node's log.
struct Configuration {
    position: LogPosition,
    voters: HostSet,
    /// The second set of voters, which is empty unless the configuration is joint.
    joint: HostSet,
}

impl Configuration {
    fn is_quorum(&self, nodes: HostSet) -> bool {
        let is_satisfied = |voters: HostSet| voters.is_empty() || nodes.is_majority_of(voters);
        is_satisfied(self.voters) && is_satisfied(self.joint)
    }
}

/// Returns whether one of `commits` is of the same leader and term as `entry`, and not before it.
fn is_committed(entry: LogPosition, commits: &[LogPosition]) -> bool {
    commits
        .iter()
        .any(|upto| upto.term == entry.term && upto.leader == entry.leader && upto.index >= entry.index)
}
