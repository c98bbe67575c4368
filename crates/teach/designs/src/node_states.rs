//! The states of a cluster's nodes. A node's state is loaded from disk when its process starts and is then kept in
//! memory. It can be inspected from outside the node at any time.

use crate::rows::{EncodedValue, RowStorage, Rows};
use schism_kv::simulation::JOURNAL_SLACK_BYTES;
use schism_kv::simulation::node_supervisor::{SupervisedNode, supervise};
use schism_kv::simulation::sim_host::{SimDisk, SimHost};
use schism_kv::storage::journal::OpenError;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_trace::HostId;
use schism_trace::kv::{Key, Value};
use serde::de::DeserializeOwned;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Node state that is persisted as rows.
pub(crate) trait RowBackedState: Default + 'static {
    /// The type of a row key.
    type Row: DeserializeOwned;

    /// Rebuilds the state from its rows.
    ///
    /// # Errors
    /// Returns an error if a row is corrupt.
    fn load(rows: &[(Self::Row, EncodedValue)]) -> Result<Self, OpenError>;

    /// Returns the state as a key-value map.
    fn values(&self) -> BTreeMap<Key, Value>;
}

/// A process's state, shared with outside observers.
pub(crate) type SharedNodeState<S> = Rc<RefCell<S>>;

/// The state of each node's latest process.
pub(crate) struct NodeStates<S> {
    latest: BTreeMap<HostId, Rc<RefCell<SharedNodeState<S>>>>,
}

impl<S: RowBackedState> NodeStates<S> {
    /// Creates an empty state for each of `nodes`.
    pub(crate) fn new(nodes: &[HostId]) -> NodeStates<S> {
        NodeStates {
            latest: nodes.iter().map(|node| (*node, Rc::default())).collect(),
        }
    }

    /// Returns a process that loads the node's state from its disk, passes the storage and the state to `node`, and runs the
    /// resulting node.
    pub(crate) fn process<N: SupervisedNode>(
        &self,
        host: Host,
        node: impl Fn(&Host, RowStorage, SharedNodeState<S>) -> Rc<N> + 'static,
    ) -> ProcessFuture {
        let latest = self.latest[&host.id()].clone();
        let start_node = async move |host: &Host| -> Result<Rc<N>, OpenError> {
            let sim_host = SimHost::new(host.clone());
            let storage = RowStorage::open(sim_host, SimDisk(host.disk()), JOURNAL_SLACK_BYTES, Rows::default)?;
            let rows = storage.read().decode_keys()?;
            let state = Rc::new(RefCell::new(S::load(&rows)?));
            *latest.borrow_mut() = state.clone();
            Ok(node(host, storage, state))
        };
        Box::pin(supervise(host, start_node))
    }

    /// Returns a node's current key-value map, whether or not its process is running.
    pub(crate) fn values(&self, node: HostId) -> BTreeMap<Key, Value> {
        let state = self.latest[&node].borrow().clone();
        state.borrow().values()
    }
}
