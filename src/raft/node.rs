//! Startup and request dispatch of a Raft node.

use super::client_requests::{RaftClientService, ReadMode};
use super::log_store::LogStore;
use super::messages::PostcardAdapter;
use super::state_machine::{KvStateMachine, StateMachineOptions};
use super::state_types::RaftAppliedState;
use super::type_config::{Entry, NodeId, Raft, StateMachine, TypeConfig, entry_command};
use super::witness;
use crate::storage::bootstrap::BootstrapFlag;
use crate::storage::durability_probe::durability_probe;
use crate::storage::state_types::{EngineTypes, Incarnation};
use crate::storage::write_queue::WriteQueue;
use crate::storage::{disk_layout, node_supervisor};
use openraft::errors::Fatal;
use openraft::network::{NetSnapshot, RaftNetworkFactory};
use openraft::rt::WatchReceiver;
use openraft::storage::RaftLogStorage;
use openraft::{Config, EmptyNode};
use schism_faults::effect::ElectionFault;
use schism_openraft_node::founding;
use schism_openraft_node::leadership::transfer_leadership;
use schism_openraft_node::membership_changes::handle_reconfigure_request;
use schism_openraft_node::network::HostNetwork;
use schism_openraft_node::observer::Observer;
use schism_run::systems::row_database::Database;
use schism_scenario::BootstrapPolicy;
use schism_sim::host::{Host, lock};
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::postcard_encoding::encode;
use schism_trace::{HostSet, MessageKind, postcard_encoding, rng};
use std::collections::BTreeMap;
use std::error::Error;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The configuration shared by all nodes of a cluster.
pub struct RaftClusterConfig {
    /// openraft's configuration.
    pub config: Arc<Config>,
    /// The founding members, all of which are voters.
    pub members: BTreeMap<NodeId, EmptyNode>,
    /// The nodes that vote but serve no clients.
    pub witnesses: HostSet,
    /// The method used to serve reads.
    pub read_mode: ReadMode,
    /// The options of each node's state machine.
    pub state_machine: StateMachineOptions,
    /// The number of obsolete bytes that a node's journal always tolerates without compaction.
    pub journal_slack_bytes: u32,
    /// The longest random delay of a storage call.
    pub storage_delay: Duration,
}

/// The state that a node shares with the cluster, which outlives the node's processes.
#[derive(Clone)]
pub struct SharedNodeState {
    /// The option with which the operator starts the node.
    pub bootstrap: BootstrapFlag,
    /// The state machine of the most recent process, for inspecting the node from outside.
    pub applied_state: Arc<Mutex<Option<Arc<Mutex<RaftAppliedState>>>>>,
}

impl SharedNodeState {
    /// Creates the state of a node that has never started.
    pub fn new(policy: BootstrapPolicy) -> SharedNodeState {
        SharedNodeState {
            bootstrap: BootstrapFlag::new(policy),
            applied_state: Arc::default(),
        }
    }
}

/// A running Raft node.
pub struct RaftNode<M: StateMachine> {
    host: Host,
    network: HostNetwork<PostcardAdapter>,
    raft: Raft<M>,
    service: RaftClientService<M>,
    witnesses: HostSet,
}

/// Starts a node from the state on its disk.
///
/// # Errors
/// Returns an error if the storage cannot be opened or read, or if Raft fails to start.
// If this were public, the build of the unit tests would compile openraft a second time.
pub(crate) async fn start_node(
    config: &RaftClusterConfig,
    host: &Host,
    shared: &SharedNodeState,
) -> Result<Rc<RaftNode<KvStateMachine>>, Box<dyn Error>> {
    let database = Database::open_with_slack(host.disk(), TypeConfig::FORMAT, config.journal_slack_bytes)?;
    let (mut persistent, applied) = disk_layout::load_node_state(&database)?;
    let incarnation = shared
        .bootstrap
        .load_or_create_incarnation(host, &database, &mut persistent)?;

    let persistent = Arc::new(Mutex::new(persistent));
    let queue = WriteQueue::new(host.clone(), database, disk_layout::write_changes).with_probe(durability_probe(host));
    let log = LogStore::new(persistent.clone(), queue.clone());
    let machine = KvStateMachine::new(host.clone(), applied, persistent, queue).with_options(config.state_machine);
    let store = machine.shared_state();
    *lock(&shared.applied_state) = Some(store.clone());

    let network = HostNetwork::new(host.clone(), PostcardAdapter);
    let raft = start_raft(config, host, incarnation, network.clone(), log, machine).await?;
    host.spawn(network.probe_quorum(raft.clone()));

    let service = RaftClientService::new(host.clone(), raft.clone(), store, config.read_mode);
    Ok(Rc::new(RaftNode::new(config, host.clone(), raft, service)))
}

/// Starts Raft on the given network and storage, and records the storage calls. A founding member of a new
/// cluster first writes its configuration.
///
/// # Errors
/// Returns an error if Raft fails to start or the cluster cannot be initialized.
pub async fn start_raft<M: StateMachine>(
    config: &RaftClusterConfig,
    host: &Host,
    incarnation: Incarnation,
    network: impl RaftNetworkFactory<TypeConfig, Network: NetSnapshot<TypeConfig, SnapshotData = Vec<u8>>>,
    log: impl RaftLogStorage<TypeConfig>,
    machine: M,
) -> Result<Raft<M>, Box<dyn Error>> {
    let id = NodeId {
        host: host.id(),
        incarnation,
    };

    let observer = observer(host).with_storage_delay(config.storage_delay);
    let mut log = observer.wrap_log(log).without_disk_faults();
    let machine = observer
        .wrap_state_machine(machine)
        .with_snapshot_hash(|data: &Vec<u8>| Some(rng::hash_bytes(0, data)));

    let campaigns = founding::write_first_entry(&mut log, &id, config.members.clone()).await?;
    let raft = Raft::new(id, config.config.clone(), network, log, machine).await?;
    if campaigns {
        raft.trigger().elect(false).await?;
    }
    Ok(raft)
}

fn observer(host: &Host) -> Observer<TypeConfig> {
    Observer::new(host.clone(), |id: &NodeId| id.host)
        .with_entry_hash(postcard_encoding::hash)
        .with_request_ids(|entry: &Entry| entry_command(entry).map(|command| command.request_id))
}

impl<M: StateMachine> RaftNode<M> {
    /// Creates a node from a Raft instance and its client service.
    pub fn new(config: &RaftClusterConfig, host: Host, raft: Raft<M>, service: RaftClientService<M>) -> Self {
        let network = HostNetwork::new(host.clone(), PostcardAdapter);
        RaftNode {
            host,
            network,
            raft,
            service,
            witnesses: config.witnesses,
        }
    }

    fn is_witness(&self) -> bool {
        self.witnesses.contains(self.host.id())
    }
}

impl<M: StateMachine> node_supervisor::SupervisedNode for RaftNode<M> {
    const HAS_ELECTION_FAULTS: bool = true;

    async fn apply_election_fault(&self, fault: ElectionFault) {
        match fault {
            // Skip the pre-vote, which openraft does not start if it has recently heard from a leader. This fails only if
            // openraft has stopped.
            ElectionFault::Timeout => drop(self.raft.trigger().elect(false).await),
            ElectionFault::Transfer(successor) => transfer_leadership(&PostcardAdapter, &self.raft, successor).await,
        }
    }

    fn spawn_tasks(self: &Rc<Self>) {
        if self.is_witness() {
            let task = witness::hand_over_leadership(self.host.clone(), self.raft.clone(), self.witnesses);
            self.host.spawn(task);
        }
    }

    async fn handle(self: Rc<Self>, incoming: RpcRequest) -> Option<Vec<u8>> {
        // openraft's futures are kilobytes in size. Box them so that moving the enclosing future is cheap.
        match incoming.kind {
            MessageKind::Request if self.is_witness() => Some(encode(&self.service.redirect())),
            MessageKind::Request => self.service.handle_request(&incoming.payload).await,
            MessageKind::Members => {
                let response = handle_reconfigure_request(&self.network, &self.raft, &incoming.payload);
                Box::pin(response).await
            }
            _ => self.network.handle_rpc(&self.raft, &incoming).await,
        }
    }

    /// Records the node's role and configuration until openraft has stopped, which it does when its storage fails.
    async fn wait_for_storage_failure(&self) {
        observer(&self.host).watch(&self.raft).await;

        if let Err(Fatal::StorageError(error)) = &self.raft.metrics().borrow_watched().running_state {
            self.host.record_failure(error);
        }
    }

    async fn shutdown(&self) {
        // openraft has already stopped; wait for its tasks to exit.
        let _ = self.raft.shutdown().await;
    }
}
