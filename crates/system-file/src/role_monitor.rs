//! Polls the status of third-party nodes, to record their roles and to determine when they have formed a cluster.

use crate::clients::{NodeStatus, StoreClient};
use schism::fault::active_faults::ProcessState;
use schism::host::sim_state::SimState;
use schism::trace::{EventKind, HostId, KeyScope, Role};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const STATUS_TIMEOUT: Duration = Duration::from_millis(300);

/// The last known status of each node of a store.
pub struct RoleMonitor {
    /// The client that queries the nodes.
    pub store: Rc<dyn StoreClient>,
    /// The last status of each node or, if it has not responded since it started, the last error.
    statuses: RefCell<BTreeMap<HostId, Result<NodeStatus, String>>>,
}

impl RoleMonitor {
    /// Creates a monitor of nodes that have not responded yet.
    pub fn new(store: Rc<dyn StoreClient>, nodes: impl Iterator<Item = HostId>) -> RoleMonitor {
        let monitor = RoleMonitor { store, statuses: RefCell::default() };
        nodes.for_each(|node| monitor.forget(node));
        monitor
    }

    /// Discards the status of a node whose processes have ended.
    pub fn forget(&self, node: HostId) {
        self.statuses.borrow_mut().insert(node, Err("no response".to_owned()));
    }

    fn status(&self, node: HostId) -> Option<NodeStatus> {
        self.statuses.borrow()[&node].as_ref().ok().copied()
    }

    /// Returns `true` if `node` has responded since it last started.
    pub fn has_responded(&self, node: HostId) -> bool {
        self.status(node).is_some()
    }

    /// Queries `node` once, and records a change of its role or term. A node that does not respond keeps its status.
    pub async fn poll(&self, sim_state: &SimState, node: HostId) {
        let Ok(result) = tokio::time::timeout(STATUS_TIMEOUT, self.store.status(node)).await else { return };
        let previous = self.status(node);
        let is_running = sim_state.with_active_faults(|active| active.process_state(node)) == ProcessState::Running;
        if !is_running || result.is_err() && previous.is_some() {
            return;
        }
        self.statuses.borrow_mut().insert(node, result.map_err(|error| error.to_string()));
        let role_and_term = |status: NodeStatus| (status.role, status.term);
        if previous.map(role_and_term) != self.status(node).map(role_and_term) {
            self.record_role(sim_state, node);
        }
    }

    /// Records the role of `node`, if it is known.
    pub fn record_role(&self, sim_state: &SimState, node: HostId) {
        if let Some(NodeStatus { role: Some(role), term, .. }) = self.status(node) {
            sim_state.recorder().record(node, EventKind::Role { role, scope: KeyScope::All, term });
        }
    }

    /// Returns the first node that is not ready.
    pub fn unready_node(&self) -> Option<HostId> {
        let statuses = self.statuses.borrow();
        statuses.keys().copied().find(|node| !self.status(*node).is_some_and(|status| status.is_ready))
    }

    /// Explains why the nodes are not a cluster yet. Returns `None` if all are ready and, if they report roles,
    /// exactly one is the leader.
    pub fn describe_unready(&self) -> Option<String> {
        let statuses = self.statuses.borrow();
        let leaders = statuses.values().flatten().filter(|status| status.role == Some(Role::Leader)).count();
        let has_roles = statuses.values().flatten().any(|status| status.role.is_some());
        match self.unready_node().map(|node| (node, &statuses[&node])) {
            Some((node, Ok(_))) => Some(format!("{node} reports that it is not ready")),
            Some((node, Err(error))) => Some(format!("{node} has not reported its status ({error})")),
            None => (has_roles && leaders != 1).then(|| format!("{leaders} nodes report being the leader")),
        }
    }
}
