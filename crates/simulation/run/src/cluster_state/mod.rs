//! The account of a trace that reports, metrics and lessons share: who led, and what each node held.
//!
//! It repeats what the nodes have reported, and does not check it. The checks keep their own state, so that a mistake here
//! cannot hide a violation.

mod node_state;
mod role_periods;
#[cfg(test)]
mod tests;

pub use node_state::{Configuration, Incarnation, NodeState, ReportedEntry, ReportedVote, RoleClaim};
pub use role_periods::{RolePeriod, leader_periods, role_periods};

use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, HostSet, Trace};

/// The roles, terms, logs and members of all nodes after some prefix of a sorted trace.
#[derive(Debug, Clone)]
pub struct ClusterState {
    nodes: Vec<NodeState>,
}

impl ClusterState {
    /// Returns the state of the nodes of `trace` before its first event.
    pub fn new(trace: &Trace) -> ClusterState {
        ClusterState {
            nodes: vec![NodeState::default(); trace.nodes],
        }
    }

    /// Returns the state after `events`, which are a prefix of `trace`.
    pub fn after(trace: &Trace, events: &[Event]) -> ClusterState {
        let mut state = ClusterState::new(trace);
        for event in events {
            state.apply(event);
        }
        state
    }

    /// Returns the state after all events up to and including `time`.
    pub fn at(trace: &Trace, time: ScenarioTime) -> ClusterState {
        let count = trace.events.partition_point(|event| event.time <= time);
        ClusterState::after(trace, &trace.events[..count])
    }

    /// Applies the next event. Those of clients and faults change nothing.
    pub fn apply(&mut self, event: &Event) {
        if self.is_node(event.host) {
            self.nodes[event.host.index() - 1].apply(&event.kind);
        }
    }

    /// Returns whether `host` is a node. The world is host 0, and the clients follow the nodes.
    pub fn is_node(&self, host: HostId) -> bool {
        (1..=self.nodes.len()).contains(&host.index())
    }

    /// Returns the state of the node `host`.
    ///
    /// # Panics
    /// Panics if `host` is not a node.
    pub fn node(&self, host: HostId) -> &NodeState {
        assert!(self.is_node(host), "host {} is not a node", host.0);
        &self.nodes[host.index() - 1]
    }

    /// Returns the state of each node, starting with `n1`.
    pub fn nodes(&self) -> &[NodeState] {
        &self.nodes
    }

    /// Returns each node with its state, starting with `n1`.
    pub fn iter(&self) -> impl Iterator<Item = (HostId, &NodeState)> {
        (1..).map(HostId).zip(&self.nodes)
    }

    /// Returns the nodes that consider themselves the leader of any keys.
    pub fn leaders(&self) -> HostSet {
        let leaders = self.iter().filter(|(_, node)| node.is_leader());
        leaders.map(|(id, _)| id).collect()
    }
}

/// Returns whether any node reports a role in `trace`. Otherwise, the state has no leaders.
pub fn reports_roles(trace: &Trace) -> bool {
    let mut events = trace.events.iter();
    events.any(|event| matches!(event.kind, EventKind::Role { .. }))
}

/// Returns whether any node reports a log entry in `trace`. Otherwise, the state has no logs.
pub fn reports_log(trace: &Trace) -> bool {
    let mut events = trace.events.iter();
    events.any(|event| matches!(event.kind, EventKind::Append { .. }))
}
