//! Finds the nodes whose data a fault has damaged or erased.
//!
//! Unlike other faults, these have an effect after they have ended: such a node may stay out of the cluster until an
//! administrator has replaced it. That is no failure of liveness, but it never excuses a failure of safety.

use super::membership_history::MembershipPeriod;
use super::node_events::{start_times, targets};
use schism_faults::kinds::FaultKind;
use schism_sim::sim::{SimOutput, SimulationSpec};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, HostId, HostSet};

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
    pub(super) fn new(output: &SimOutput, last_period: &MembershipPeriod, replaced: HostSet) -> DataLoss {
        let damaged = last_period.damaged;
        let stopped: HostSet = damaged.iter().filter(|node| has_exited(output, *node)).collect();

        let lost = stopped.union(replaced);
        let keeps_majority = |voters: &HostSet| voters.difference(lost).is_majority_of(*voters);
        DataLoss {
            damaged,
            stopped,
            has_intact_quorum: last_period.voter_sets.iter().all(keeps_majority),
        }
    }
}

/// Returns the nodes whose files `event` damages.
pub(super) fn damaged_by(spec: &SimulationSpec, event: &Event) -> HostSet {
    targets(spec, event, |kind| matches!(kind, FaultKind::CorruptFile(_)))
}

/// Returns whether the last process of `node` has exited.
fn has_exited(output: &SimOutput, node: HostId) -> bool {
    let last_start = start_times(output, node).next().unwrap_or(ScenarioTime::ZERO);
    output
        .exits
        .iter()
        .any(|exit| exit.host == node && exit.time >= last_start)
}
