//! The store on openraft with [injected bugs](crate::systems::injected_bugs).
//!
//! Each bug wraps or replaces a component of the correct store, which itself contains no injection code.
//!
//! * [`buggy_log_store`]: log storage bugs.
//! * [`buggy_state_machine`]: state machine and snapshot bugs.
//! * [`buggy_network`]: message and vote bugs.
//! * [`buggy_client_service`]: bugs in client request handling.
//! * [`stale_caches`]: stale log and value caches.
//! * [`lost_ack_detector`]: stops a leader whose follower loses acknowledged entries.

pub(crate) mod buggy_client_service;
pub(crate) mod buggy_log_store;
pub(crate) mod buggy_network;
pub(crate) mod buggy_state_machine;
pub(crate) mod lost_ack_detector;
pub(crate) mod stale_caches;

use crate::systems::injected_bugs::Bug;
use crate::systems::injected_bugs::engine_independent::open;
use buggy_client_service::BuggyService;
use buggy_log_store::BuggyLogStore;
use buggy_network::{EitherNetwork, UncorrelatedNetwork};
use buggy_state_machine::BuggyStateMachine;
use lost_ack_detector::LostAckDetector;
use openraft::Vote;
use schism::host::{Host, lock};
use schism::kv::{Key, Value};
use schism::network::rpc_transport::RpcRequest;
use schism::systems::raft::appended_commands::AppendedCommands;
use schism::systems::raft::client_requests::RaftClientService;
use schism::systems::raft::leader_fence::FencedNetwork;
use schism::systems::raft::log_store::LogStore;
use schism::systems::raft::node::{PersistentState, RaftClusterConfig, RaftNode, start_raft};
use schism::systems::raft::state_machine::KvStateMachine;
use schism::systems::raft::state_types::RaftPersistentState;
use schism::systems::raft::type_config::{TypeConfig, node_id};
use schism::systems::raft::{RaftCluster, RaftVariant};
use schism::systems::storage::durability_probe::durability_probe;
use schism::systems::storage::write_queue::{FlushFailurePolicy, WriteQueue};
use schism::systems::storage::{disk_layout, node_supervisor};
use schism::systems::{Cluster, Deployment, ProcessFuture, ReconfigureFuture, ReconfigureRequest, SystemProperties};
use schism::trace::{HostId, MessageKind};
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
        BuggyRaftCluster { cluster: RaftCluster::new(deployment, RaftVariant::default()), bug }
    }
}

impl Cluster for BuggyRaftCluster {
    fn properties(&self) -> SystemProperties {
        self.cluster.properties()
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let (config, persistent, bug) = (self.cluster.config.clone(), self.cluster.nodes[&host.id()].clone(), self.bug);
        Box::pin(node_supervisor::supervise(host, async move |host: &Host| {
            start(&config, host, &persistent, bug).await
        }))
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        self.cluster.node_state(node)
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        self.cluster.reconfigure(request)
    }
}

struct BuggyNode {
    node: Rc<RaftNode>,
    disk: Arc<Mutex<RaftPersistentState>>,
    service: BuggyService,
    bug: Bug,
}

/// Starts a node in the same way as the correct store, but with `bug` injected.
async fn start(
    config: &RaftClusterConfig,
    host: &Host,
    persistent: &PersistentState,
    bug: Bug,
) -> Result<Rc<BuggyNode>, Box<dyn Error>> {
    let database = open::<TypeConfig>(host, bug)?;
    let (mut disk, machine): (RaftPersistentState, _) = disk_layout::load_node_state(&database)?;
    if bug == Bug::RaftAmnesia {
        disk.vote = None;
    }
    if bug == Bug::TermFromLog {
        // Bug: the vote is derived from the last log entry. This loses any later vote for a candidate from which the
        // node has received no entries.
        disk.vote = disk.last_position().map(|last| Vote::new(last.leader_id.term, last.leader_id.node_id));
    }
    if bug == Bug::WholeLogCommitted {
        // Bug: the whole log is treated as committed. Its last entries may exist on no other node, so the next leader
        // may overwrite them.
        disk.committed = disk.last_position();
    }
    // Bug: a restarted leader is treated like a newly elected one.
    let prior_leadership = if bug == Bug::ReadAfterRestart { None } else { disk.prior_leadership(node_id(host.id())) };
    let disk = Arc::new(Mutex::new(disk));
    let failure_policy =
        if bug == Bug::SyncErrorIgnored { FlushFailurePolicy::Ignore } else { FlushFailurePolicy::Stop };
    let queue = WriteQueue::new(host.clone(), database, disk_layout::write_changes)
        .with_failure_policy(failure_policy)
        .with_probe(durability_probe(host));
    let log = BuggyLogStore::new(
        LogStore::new(disk.clone(), Some(queue.clone())),
        host.clone(),
        disk.clone(),
        queue.clone(),
        bug,
    );
    let machine = buggy_state_machine::recover(machine, &lock(&disk), config, bug);
    let machine = KvStateMachine::new(machine, disk.clone(), Some(queue.clone()));
    let store = machine.shared_state();
    *lock(&persistent.applied_state) = Some(store.clone());
    let machine = BuggyStateMachine::new(machine, host.clone(), (disk.clone(), queue), config, bug);
    let values = machine.value_cache();
    let appended = AppendedCommands::default();
    let network = match bug == Bug::ReplyToWrongRequest {
        false => EitherNetwork::Left(schism::systems::raft::rpc_network::HostNetworkFactory::new(host.clone())),
        true => EitherNetwork::Right(UncorrelatedNetwork::new(host.clone())),
    };
    let network = LostAckDetector::new(network);
    let network = match bug == Bug::RaftUnfenced {
        false => EitherNetwork::Left(FencedNetwork::new(network, disk.clone())),
        true => EitherNetwork::Right(network),
    };
    let raft = start_raft(config, host, network, log, machine, appended.clone()).await?;
    // Bug: without the set of appended commands, the service treats every `ForwardToLeader` as a definite rejection.
    let service_appended = if bug == Bug::RefusedAfterAppend { AppendedCommands::default() } else { appended.clone() };
    let service = RaftClientService::new(
        host.clone(),
        raft.clone(),
        store.clone(),
        service_appended,
        config.read_mode,
        prior_leadership,
    );
    let shared = (disk.clone(), store, values);
    let buggy_service = BuggyService::new(service.clone(), host.clone(), raft.clone(), shared, appended, config, bug);
    Ok(Rc::new(BuggyNode { node: Rc::new(RaftNode::new(raft, service)), disk, service: buggy_service, bug }))
}

impl node_supervisor::SupervisedNode for BuggyNode {
    async fn handle(self: Rc<Self>, incoming: RpcRequest) -> Option<Vec<u8>> {
        match incoming.kind {
            MessageKind::Request => self.service.handle_request(&incoming.payload).await,
            _ => self.node.clone().handle(buggy_network::rewrite_rpc(incoming, &self.disk, self.bug)?).await,
        }
    }

    async fn wait_for_storage_failure(&self) {
        self.node.wait_for_storage_failure().await;
    }

    async fn shutdown(&self) {
        self.node.shutdown().await;
    }
}
