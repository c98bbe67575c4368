//! Node startup and request dispatch.

use super::behaviour_overrides::Raft010Hooks;
use super::client_service::ClientService;
use super::log_store::LogStore;
use super::network::{self, HostNetworkFactory};
use super::state_machine::{Raft, StateMachine};
use super::type_config::{Entry, Machine, NodeId, TypeConfig, entry_command, node_id};
use openraft_0_10::async_runtime::watch::WatchReceiver;
use openraft_0_10::{Config, EmptyNode};
use schism::host::Host;
use schism::host::rpc_transport::RpcRequest;
use schism::kv::RequestId;
use schism::rng;
use schism::systems::storage::durability_probe::durability_probe;
use schism::systems::storage::write_queue::WriteQueue;
use schism::systems::storage::{disk_layout, node_supervisor};
use schism::trace::MessageKind;
use schism_openraft::{ObservedLog, ObservedStateMachine};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

/// A handle to the state machine of a node's most recent process, for external inspection.
pub(crate) type StateMachineSlot = Rc<RefCell<Option<Arc<Mutex<Machine>>>>>;

/// The configuration shared by all nodes of a cluster.
pub(crate) struct Raft010NodeConfig {
    /// openraft's configuration.
    pub config: Arc<Config>,
    /// The initial members, all of which are voters.
    pub members: BTreeMap<NodeId, EmptyNode>,
    /// The overridable node behaviour.
    pub hooks: Raft010Hooks,
}

/// A running node.
pub(crate) struct Raft010Node {
    raft: Raft,
    service: ClientService,
}

fn request_id_of(entry: &Entry) -> Option<RequestId> {
    entry_command(entry).map(|command| command.request_id)
}

/// Starts a node from the state on its disk. The first node also initializes the cluster.
///
/// # Errors
/// Returns an error if the storage cannot be opened or read, or if Raft fails to start.
pub(crate) async fn start(
    node_config: &Raft010NodeConfig,
    host: &Host,
    slot: &StateMachineSlot,
) -> Result<Rc<Raft010Node>, Box<dyn Error>> {
    let hooks = node_config.hooks.node;
    let database = (hooks.open)(host)?;
    let (disk, machine) = disk_layout::load_node_state::<TypeConfig>(&database)?;
    let disk = (hooks.recover)(disk);
    let (disk, machine) = (Arc::new(Mutex::new(disk)), Arc::new(Mutex::new(machine)));
    *slot.borrow_mut() = Some(machine.clone());
    let queue = WriteQueue::new(host.clone(), database, disk_layout::write_changes)
        .with_failure_policy(hooks.flush_failure_policy)
        .with_probe(durability_probe(host));
    let log = LogStore::new(disk.clone(), queue.clone(), hooks);
    let log =
        ObservedLog::new(log, host.clone(), &node_config.config).without_disk_faults().with_request_ids(request_id_of);
    let state_machine = StateMachine::new(machine.clone(), disk, queue, host.clone(), hooks);
    let snapshot = |data: &Vec<u8>| Some(rng::hash_bytes(0, data));
    let state_machine = ObservedStateMachine::new(state_machine, host.clone())
        .with_request_ids(request_id_of)
        .with_snapshot_hash(snapshot);
    let id = node_id(host.id());
    let raft =
        Raft::new(id, node_config.config.clone(), HostNetworkFactory::new(host.clone()), log, state_machine).await?;
    // The other nodes learn the membership from the replicated log.
    if node_config.members.keys().next() == Some(&id) && !raft.is_initialized().await? {
        raft.initialize(node_config.members.clone()).await?;
    }
    let service = ClientService::new(host.clone(), raft.clone(), machine, node_config.hooks);
    Ok(Rc::new(Raft010Node { raft, service }))
}

impl node_supervisor::SupervisedNode for Raft010Node {
    async fn handle(self: Rc<Self>, incoming: RpcRequest) -> Option<Vec<u8>> {
        match incoming.kind {
            MessageKind::Request => self.service.handle_request(&incoming.payload).await,
            MessageKind::Members => self.service.reconfigure(&incoming.payload).await,
            _ => network::handle_rpc(&self.raft, &incoming).await,
        }
    }

    /// Completes when openraft stops, which it does after a storage error.
    async fn wait_for_storage_failure(&self) {
        let mut metrics = self.raft.metrics();
        while metrics.borrow_and_update().running_state.is_ok() {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    async fn shutdown(&self) {
        // openraft has already stopped. Wait for its tasks to finish.
        let _ = self.raft.shutdown().await;
    }
}
