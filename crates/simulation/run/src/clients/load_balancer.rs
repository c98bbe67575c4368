//! Keeps every node in use that clients can reach.
//!
//! A client stays with the node that serves it. By itself, it would never find a second leader while the first one responds.
//! The load balancer therefore directs a write to any node that has had none for a while. Like a real one, it skips the nodes
//! that would fail a health check. It asks the simulator for that, so that health checks add no messages to a run.

use litemap::LiteMap;
use schism_faults::active_faults::ProcessState;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, HostSet};
use std::cell::RefCell;
use std::time::Duration;

/// The load balancer that all clients of a run share.
pub(crate) struct LoadBalancer {
    /// The time without a write after which a node gets the next one.
    interval: Duration,
    /// For each node that serves clients, the end of its latest write, or the deadline of one that is in progress.
    last_writes: RefCell<LiteMap<HostId, ScenarioTime>>,
}

impl LoadBalancer {
    pub(crate) fn new(nodes: HostSet, interval: Duration) -> LoadBalancer {
        let mut last_writes = LiteMap::new_vec();
        for node in nodes.iter() {
            last_writes.insert(node, ScenarioTime::ZERO);
        }
        LoadBalancer {
            interval,
            last_writes: RefCell::new(last_writes),
        }
    }

    /// Returns the node that has been without a write for longest, among those that are due for one and that `client` can
    /// reach.
    pub(crate) fn find_idle_node(&self, client: &Host) -> Option<HostId> {
        let now = client.scenario_time();
        let last_writes = self.last_writes.borrow();
        let idle = last_writes
            .iter()
            .filter(|(node, last_write)| **last_write + self.interval <= now && is_healthy(client, **node));
        idle.min_by_key(|(_, last_write)| **last_write).map(|(node, _)| *node)
    }

    /// Records that a write of `client` occupies `node` until `end`, unless it cannot arrive there.
    pub(crate) fn record_write(&self, client: &Host, node: HostId, end: ScenarioTime) {
        if let Some(last_write) = self.last_writes.borrow_mut().get_mut(&node)
            && is_healthy(client, node)
        {
            *last_write = end;
        }
    }
}

/// Returns whether `node` is running, and `client` can reach it.
fn is_healthy(client: &Host, node: HostId) -> bool {
    client.sim_state().with_active_faults(|active| {
        active.process_state(node) == ProcessState::Running && active.are_linked(client.id(), node)
    })
}
