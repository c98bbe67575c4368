//! Finds the events of a node that several checks need: its starts, its disk errors, and the faults that target it.

use schism_faults::effect::TargetResolver;
use schism_faults::kinds::FaultKind;
use schism_sim::sim::{SimOutput, SimulationSpec};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, HostSet};
use std::time::Duration;

/// The time after its start within which a process that ends has failed to start.
pub(super) const STARTUP_WINDOW: Duration = Duration::from_secs(1);

/// Returns the times at which the processes of `node` started, latest first.
pub(super) fn start_times(output: &SimOutput, node: HostId) -> impl Iterator<Item = ScenarioTime> {
    let events = output.trace.events.iter().rev();
    events
        .filter(move |event| event.host == node && event.kind == EventKind::Start)
        .map(|event| event.time)
}

/// Returns whether the disk of `node` returned an injected error between `from` and the end of its process at `end`.
pub(super) fn follows_disk_error(output: &SimOutput, node: HostId, from: ScenarioTime, end: ScenarioTime) -> bool {
    // The errors of a data directory are recorded after the step in which they occur, which precedes any restart.
    let restart = start_times(output, node).take_while(|start| *start > end).last();
    let until = restart.unwrap_or(ScenarioTime::NEVER);
    output
        .disk_failures
        .iter()
        .any(|(time, host)| *host == node && (from..until).contains(time))
}

/// Returns the nodes of the fault that `event` starts, if `is_selected` holds for it.
pub(super) fn targets(spec: &SimulationSpec, event: &Event, is_selected: impl Fn(&FaultKind) -> bool) -> HostSet {
    let EventKind::FaultStart { fault, resolved } = event.kind else {
        return HostSet::EMPTY;
    };
    let kind = &spec.schedule.faults[fault as usize].kind;
    if !is_selected(kind) {
        return HostSet::EMPTY;
    }

    let resolver = TargetResolver {
        topology: &spec.topology,
        role_holders: resolved.into(),
    };
    kind.effect(&resolver).nodes()
}
