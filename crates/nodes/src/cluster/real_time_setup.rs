//! The setup of a node written for Maelstrom: `init`, followed by `topology` in the `broadcast` workload.
//!
//! As in Maelstrom, every node completes a step before any node starts the next, and clients and faults wait for the
//! last step. Simulated time therefore stays at zero during the setup, however long the processes take to start. A
//! restarted process repeats the setup on its own, while time advances.

use super::ClusterState;
use super::abbreviation::abbreviate;
use super::node_program::NodeService;
use super::output_parser::RawMessage;
use schism::host::{Host, lock};
use schism::trace::HostId;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Mutex;

/// The sender of setup requests. In Maelstrom it is a client, and nodes may rely on the form of its name. The number is
/// higher than that of any client in a scenario.
pub(super) const SETUP_CLIENT: &str = "c10000";

/// The number of setup steps that each node has completed.
#[derive(Default)]
pub(crate) struct SetupBarrier {
    completed: Mutex<BTreeMap<HostId, usize>>,
}

/// The setup of one process.
pub(super) struct NodeSetup<'a> {
    cluster: &'a ClusterState,
    host: &'a Host,
    /// The bodies of the requests. The `msg_id` of each is its position, starting at 1.
    requests: Vec<Value>,
    sent: usize,
    completed: usize,
}

impl<'a> NodeSetup<'a> {
    pub(super) fn new(cluster: &'a ClusterState, host: &'a Host) -> NodeSetup<'a> {
        let (name, names) = (cluster.router.node_name(host.id()), cluster.router.node_names());
        let mut requests = vec![json!({ "type": "init", "msg_id": 1, "node_id": name, "node_ids": names })];
        if cluster.program.service == NodeService::Broadcast {
            requests.push(json!({ "type": "topology", "msg_id": 2, "topology": grid_topology(&names) }));
        }
        NodeSetup { cluster, host, requests, sent: 0, completed: 0 }
    }

    /// Returns the body of the next request, if it is due.
    pub(super) fn next_request(&mut self) -> Option<&Value> {
        let is_due = self.sent == self.completed && !self.is_cluster_behind(self.completed);
        let request = self.requests.get(self.sent).filter(|_| is_due)?;
        self.sent += 1;
        Some(request)
    }

    /// Returns the type of the request that the process has yet to respond to, if any.
    pub(super) fn pending_request(&self) -> Option<&str> {
        self.requests[self.completed..self.sent].first()?["type"].as_str()
    }

    /// Handles a message to [`SETUP_CLIENT`]. Like any Maelstrom client, it ignores all but the response it waits for.
    ///
    /// # Errors
    /// Returns an error if the response has the wrong type.
    pub(super) fn handle_response(&mut self, response: &RawMessage) -> Result<(), String> {
        let is_awaited = response.header.in_reply_to == Some(self.sent as u64);
        let Some(request) = self.pending_request().filter(|_| is_awaited) else { return Ok(()) };
        if response.header.kind.strip_suffix("_ok") != Some(request) {
            let body = abbreviate(response.body.get());
            return Err(format!("responded to `{request}` with a message that is not `{request}_ok`: `{body}`"));
        }
        self.completed += 1;
        lock(&self.cluster.setup_barrier.completed).insert(self.host.id(), self.completed);
        Ok(())
    }

    /// Returns `true` if this process has completed the setup.
    pub(super) fn is_complete(&self) -> bool {
        self.completed == self.requests.len()
    }

    /// Returns `true` while the first processes of the run are being set up.
    pub(super) fn is_cluster_starting(&self) -> bool {
        self.is_cluster_behind(self.requests.len())
    }

    /// Returns `true` if the run is starting and some running node has completed fewer than `steps` steps.
    fn is_cluster_behind(&self, steps: usize) -> bool {
        let (sim_state, completed) = (self.host.sim_state(), &self.cluster.setup_barrier.completed);
        let is_behind = |node| {
            let is_running = !sim_state.is_down(node) && !sim_state.pause_gate(node).is_paused();
            is_running && lock(completed).get(&node).copied().unwrap_or(0) < steps
        };
        self.host.now_ns() == 0
            && lock(&self.cluster.abort_reason).is_none()
            && self.cluster.deployment.nodes().any(is_behind)
    }
}

/// Returns the neighbours of each node in Maelstrom's default topology, a square grid that is filled row by row.
fn grid_topology<'a>(names: &[&'a str]) -> BTreeMap<&'a str, Vec<&'a str>> {
    let side = (names.len() as f64).sqrt().ceil() as usize;
    let neighbours = |index: usize| {
        let right = Some(index + 1).filter(|right| !right.is_multiple_of(side));
        let left = (!index.is_multiple_of(side)).then(|| index - 1);
        let adjacent = [Some(index + side), index.checked_sub(side), right, left];
        adjacent.into_iter().filter_map(|other| names.get(other?).copied()).collect()
    };
    names.iter().enumerate().map(|(index, name)| (*name, neighbours(index))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topology_is_a_grid() {
        assert_eq!(json!(grid_topology(&["a"])), json!({ "a": [] }));
        assert_eq!(
            json!(grid_topology(&["a", "b", "c", "d", "e"])),
            json!({ "a": ["d", "b"], "b": ["e", "c", "a"], "c": ["b"], "d": ["a", "e"], "e": ["b", "d"] })
        );
    }
}
