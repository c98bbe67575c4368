//! Polls the status of third-party nodes, to record their roles and to determine whether they are ready.

use crate::clients::{NodeStatus, StoreClient};
use schism_faults::active_faults::ProcessState;
use schism_sim::host::sim_state::SimState;
use schism_trace::{EventKind, HostId, Role};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// The timeout of a node's first status query. It doubles whenever it expires, so that a slow response is accepted in
/// the end, and a request that a starting node has dropped is repeated soon.
const INITIAL_STATUS_TIMEOUT: Duration = Duration::from_millis(300);

/// The last known status of each node of a store.
pub struct RoleMonitor {
    /// The client that queries the nodes.
    pub store: Rc<dyn StoreClient>,
    /// The nodes that run the store. Others have no status.
    nodes: Vec<HostId>,
    /// The last status of each node that has responded since it started.
    statuses: RefCell<BTreeMap<HostId, NodeStatus>>,
    /// The problem of each node whose last query did not find it ready.
    problems: RefCell<BTreeMap<HostId, String>>,
    /// The timeout of each node's next query.
    timeouts: RefCell<BTreeMap<HostId, Duration>>,
}

impl RoleMonitor {
    /// Creates a monitor of nodes that have not responded yet.
    pub fn new(store: Rc<dyn StoreClient>, nodes: Vec<HostId>) -> RoleMonitor {
        let monitor = RoleMonitor {
            store,
            nodes,
            statuses: RefCell::default(),
            problems: RefCell::default(),
            timeouts: RefCell::default(),
        };
        for node in &monitor.nodes {
            monitor.forget(*node);
        }
        monitor
    }

    /// Returns `true` if `node` runs the store.
    pub fn monitors(&self, node: HostId) -> bool {
        self.nodes.contains(&node)
    }

    /// Discards the status of a node whose processes have ended.
    pub fn forget(&self, node: HostId) {
        if !self.monitors(node) {
            return;
        }
        self.statuses.borrow_mut().remove(&node);
        self.timeouts.borrow_mut().insert(node, INITIAL_STATUS_TIMEOUT);
        self.problems
            .borrow_mut()
            .insert(node, "it has not reported its status".to_owned());
    }

    fn status(&self, node: HostId) -> Option<NodeStatus> {
        self.statuses.borrow().get(&node).copied()
    }

    /// Returns `true` if `node` has responded since it last started, or need not.
    pub fn has_responded(&self, node: HostId) -> bool {
        self.status(node).is_some() || !self.monitors(node)
    }

    /// Queries `node` once, and records a change of its role or term. A node that does not respond keeps its status.
    pub async fn poll(&self, sim_state: &SimState, node: HostId) {
        let Some(timeout) = self.timeouts.borrow().get(&node).copied() else {
            return;
        };
        let result = match tokio::time::timeout(timeout, self.store.status(node)).await {
            Ok(result) => result,
            Err(_) => {
                self.timeouts.borrow_mut().insert(node, 2 * timeout);
                Err(io::ErrorKind::TimedOut.into())
            }
        };
        if sim_state.with_active_faults(|active| active.process_state(node)) != ProcessState::Running {
            return;
        }

        self.update_problem(node, &result);
        let Ok(status) = result else { return };

        // A gateway reports the role of whichever member it forwards to.
        if sim_state.with_active_faults(|active| active.topology().stateless_nodes.contains(node)) {
            self.statuses
                .borrow_mut()
                .insert(node, NodeStatus { role: None, ..status });
            return;
        }
        self.update_status(sim_state, node, status);
    }

    fn update_problem(&self, node: HostId, result: &io::Result<NodeStatus>) {
        let mut problems = self.problems.borrow_mut();
        match result {
            Ok(status) if status.is_ready => problems.remove(&node),
            Ok(_) => problems.insert(node, "it reports that it is not ready".to_owned()),
            Err(error) => problems.insert(node, format!("it does not report its status ({error})")),
        };
    }

    /// Stores the status of `node`, and records its role in the trace if its role, term or shard has changed.
    fn update_status(&self, sim_state: &SimState, node: HostId, new: NodeStatus) {
        let previous = self.statuses.borrow_mut().insert(node, new);

        // A node belongs to one shard at a time.
        if let Some(old) = previous
            && old.scope != new.scope
        {
            let step_down = EventKind::Role {
                role: Role::Follower,
                scope: old.scope,
                term: old.term,
            };
            sim_state.recorder().record(node, step_down);
        }

        let has_changed =
            previous.is_none_or(|old| old.role != new.role || old.term != new.term || old.scope != new.scope);
        if has_changed {
            self.record_role(sim_state, node);
        }
    }

    /// Records the role of `node`, if it is known.
    pub fn record_role(&self, sim_state: &SimState, node: HostId) {
        if let Some(NodeStatus {
            role: Some(role),
            term,
            scope,
            ..
        }) = self.status(node)
        {
            sim_state.recorder().record(node, EventKind::Role { role, scope, term });
        }
    }

    /// Explains why the node with this name was not ready when it was last queried, or returns `None` if it was.
    pub fn describe_unready(&self, node: &str) -> Option<String> {
        self.problems
            .borrow()
            .iter()
            .find(|(known, _)| known.to_string() == node)
            .map(|(_, problem)| problem.clone())
    }
}
