//! The nodes of a cluster that runs one engine. Starts their processes and exposes their state.

use super::node_event_loop::{self, EngineNode};
use schism_core::host::{Host, lock};
use schism_core::kv::{Key, Value};
use schism_core::systems::{Deployment, ProcessFuture};
use schism_core::trace::HostId;
use schism_kv::storage::node_supervisor;
use schism_kv::storage::state_types::{AppliedState, EngineTypes};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A handle to the state machine of a node's most recent process.
pub(crate) type StateMachineSlot<E> = Rc<RefCell<Option<Arc<Mutex<AppliedState<E>>>>>>;

/// The nodes of a cluster, each with the state machine of its most recent process.
pub(crate) struct ClusterNodes<E: EngineTypes> {
    state_machines: BTreeMap<HostId, StateMachineSlot<E>>,
}

impl<E: EngineTypes + 'static> ClusterNodes<E> {
    /// Creates the nodes of `deployment`. No process is started.
    pub(crate) fn new(deployment: &Deployment) -> ClusterNodes<E> {
        ClusterNodes {
            state_machines: deployment
                .nodes()
                .map(|node| (node, StateMachineSlot::default()))
                .collect(),
        }
    }

    /// Returns a process that drives the engine created by `start`. `tick` is the tick interval and `call_timeout` is
    /// the RPC timeout.
    pub(crate) fn process<D: node_event_loop::EngineDriver>(
        &self,
        host: Host,
        tick: Duration,
        call_timeout: Duration,
        start: impl Fn(&Host, &StateMachineSlot<E>) -> Result<D, Box<dyn Error>> + 'static,
    ) -> ProcessFuture {
        let latest = self.state_machines[&host.id()].clone();
        let start_node = async move |host: &Host| -> Result<_, Box<dyn Error>> {
            let engine = start(host, &latest)?;
            Ok(EngineNode::new(host, tick, call_timeout, engine))
        };
        Box::pin(node_supervisor::supervise(host, start_node))
    }

    /// Returns the current key-value map of `node`, even if its process is not running.
    pub(crate) fn values(&self, node: HostId) -> BTreeMap<Key, Value> {
        let machine = self.state_machines[&node].borrow().clone();
        machine.map_or_else(BTreeMap::new, |machine| lock(&machine).store.values().clone())
    }
}
