//! The store on openraft with [injected bugs](crate::injected_bugs).
//!
//! Each bug wraps or replaces a component of the correct store, which itself contains no injection code.
//!
//! * [`buggy_log_store`]: log storage bugs.
//! * [`buggy_state_machine`]: state machine and snapshot bugs.
//! * [`buggy_network`]: message and vote bugs.
//! * [`buggy_client_service`]: bugs in client request handling.
//! * [`stale_caches`]: stale log and value caches.
//! * [`invariant_guards`]: stops a node before a bug violates what openraft relies on.

pub(crate) mod buggy_client_service;
pub(crate) mod buggy_log_store;
pub(crate) mod buggy_network;
pub(crate) mod buggy_state_machine;
pub(crate) mod invariant_guards;
pub(crate) mod stale_caches;

use crate::injected_bugs::Bug;
use buggy_client_service::{BuggyService, LocalState};
use buggy_log_store::BuggyLogStore;
use buggy_network::BuggyNetwork;
use buggy_state_machine::BuggyStateMachine;
use schism_kv::raft::RaftCluster;
use schism_kv::raft::client_requests::{RaftClientService, ReadMode};
use schism_kv::raft::log_store::LogStore;
use schism_kv::raft::messages::PostcardAdapter;
use schism_kv::raft::node::{RaftClusterConfig, RaftNode, SharedNodeState, start_raft};
use schism_kv::raft::state_machine::KvStateMachine;
use schism_kv::raft::state_types::RaftPersistentState;
use schism_kv::raft::type_config::{Raft, TypeConfig};
use schism_kv::storage::durability_probe::durability_probe;
use schism_kv::storage::state_types::{EngineTypes, Incarnation};
use schism_kv::storage::write_queue::WriteQueue;
use schism_kv::storage::{disk_layout, node_supervisor};
use schism_openraft_node::network::HostNetwork;
use schism_run::systems::row_database::{Database, DatabaseOpenError};
use schism_run::systems::{
    Cluster, Deployment, ReconfigureFuture, ReconfigureRequest, SystemProperties, SystemUnderTest,
};
use schism_sim::disk::block_device::MemoryDevice;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::{Host, lock};
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::kv::{Key, Value};
use schism_trace::{HostId, MessageKind};
use std::collections::BTreeMap;
use std::error::Error;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

/// A Raft cluster in which every node has an injected bug.
pub(crate) struct BuggyRaftCluster {
    cluster: RaftCluster,
    bug: Bug,
}

impl BuggyRaftCluster {
    /// Creates a cluster in which every node of `deployment` is a voter and has `bug`.
    ///
    /// # Panics
    /// Panics under the same conditions as [`RaftCluster::new`].
    pub(crate) fn new(deployment: &Deployment, bug: Bug) -> BuggyRaftCluster {
        BuggyRaftCluster {
            cluster: RaftCluster::new(deployment, ReadMode::ReadIndex),
            bug,
        }
    }
}

impl Cluster for BuggyRaftCluster {
    fn properties(&self) -> SystemProperties {
        self.cluster.properties()
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let config = self.cluster.config.clone();
        let shared = self.cluster.nodes[&host.id()].clone();
        let bug = self.bug;
        Box::pin(node_supervisor::supervise(host, async move |host: &Host| {
            start(&config, host, &shared, bug).await
        }))
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        self.cluster.node_state(node)
    }
}

impl SystemUnderTest for BuggyRaftCluster {
    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        self.cluster.reconfigure(request)
    }
}

struct BuggyNode {
    node: Rc<RaftNode<BuggyStateMachine>>,
    disk: Arc<Mutex<RaftPersistentState>>,
    service: BuggyService,
    raft: Raft<BuggyStateMachine>,
    /// Held while an RPC is handled, if the bug rewrites RPCs. The rewrite and the guard must see the effect of earlier
    /// ones.
    rpc_lock: tokio::sync::Mutex<()>,
    bug: Bug,
}

/// Opens the database on the host's disk.
fn open_database(config: &RaftClusterConfig, host: &Host, bug: Bug) -> Result<Database, DatabaseOpenError> {
    if bug != Bug::BlankStart {
        return Database::open_with_slack(host.disk(), TypeConfig::FORMAT, config.journal_slack_bytes);
    }

    // Bug: the node falls back to an empty database. This models a volume that is not mounted, so that its mount point
    // appears as an empty directory.
    disk_layout::open_database::<TypeConfig>(host.disk())
        .or_else(|_| disk_layout::open_database::<TypeConfig>(MemoryDevice::default()))
}

/// Starts a node in the same way as the correct store, but with `bug` injected.
async fn start(
    config: &RaftClusterConfig,
    host: &Host,
    shared: &SharedNodeState,
    bug: Bug,
) -> Result<Rc<BuggyNode>, Box<dyn Error>> {
    let database = open_database(config, host, bug)?;
    let (mut disk, stored_state): (RaftPersistentState, _) = disk_layout::load_node_state(&database)?;
    let incarnation = match bug {
        // Bug: the node keeps its ID although its data is missing.
        Bug::BlankStart => Incarnation::Founder,
        _ => shared
            .bootstrap
            .load_or_create_incarnation(host, &database, &mut disk)?,
    };
    if bug == Bug::RaftAmnesia {
        disk.vote = None;
    }

    // Each buggy component wraps the correct one.
    let disk = Arc::new(Mutex::new(disk));
    let queue = WriteQueue::new(host.clone(), database, disk_layout::write_changes).with_probe(durability_probe(host));
    let correct_log = LogStore::new(disk.clone(), queue.clone());
    let log = BuggyLogStore::new(correct_log, host.clone(), disk.clone(), queue.clone(), bug);

    let correct_machine =
        KvStateMachine::new(host.clone(), stored_state, disk.clone(), queue).with_options(config.state_machine);
    let applied_state = correct_machine.shared_state();
    *lock(&shared.applied_state) = Some(applied_state.clone());
    let buggy_machine = BuggyStateMachine::new(correct_machine, host.clone(), config, bug);
    let local_state = LocalState {
        disk: disk.clone(),
        values: buggy_machine.value_cache(),
    };

    let correct_network = HostNetwork::new(host.clone(), PostcardAdapter);
    let network = BuggyNetwork::new(correct_network.clone(), host.clone(), bug);
    let raft = start_raft(config, host, incarnation, network, log.clone(), buggy_machine).await?;
    host.spawn(correct_network.probe_quorum(raft.clone()));
    log.finish_recovery();

    let new_correct_service =
        || RaftClientService::new(host.clone(), raft.clone(), applied_state.clone(), config.read_mode);
    let buggy_service = BuggyService::new(
        new_correct_service(),
        host.clone(),
        raft.clone(),
        local_state,
        config,
        bug,
    );
    let node = Rc::new(RaftNode::new(config, host.clone(), raft.clone(), new_correct_service()));
    Ok(Rc::new(BuggyNode {
        node,
        disk,
        service: buggy_service,
        raft,
        rpc_lock: Default::default(),
        bug,
    }))
}

impl node_supervisor::SupervisedNode for BuggyNode {
    async fn handle(self: Rc<Self>, incoming: RpcRequest) -> Option<Vec<u8>> {
        if incoming.kind == MessageKind::Request {
            return self.service.handle_request(&incoming.payload).await;
        }

        let is_serialized = buggy_network::REWRITING_BUGS.contains(&self.bug) && incoming.kind != MessageKind::Members;
        let _turn = if is_serialized {
            Some(self.rpc_lock.lock().await)
        } else {
            None
        };

        let incoming = buggy_network::rewrite_rpc(incoming, &self.disk, self.bug)?;
        invariant_guards::check_commits_kept(&incoming, &self.raft).await?;
        self.node.clone().handle(incoming).await
    }

    async fn wait_for_storage_failure(&self) {
        self.node.wait_for_storage_failure().await;
    }

    async fn shutdown(&self) {
        self.node.shutdown().await;
    }
}
