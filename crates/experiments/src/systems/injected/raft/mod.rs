//! The store on openraft with [injected bugs](crate::systems::injected).
//!
//! Each bug wraps or replaces a component of the correct store, which itself contains no injection code.
//!
//! * [`log`]: log storage bugs.
//! * [`state_machine`]: state machine and snapshot bugs.
//! * [`network`]: message and vote bugs.
//! * [`service`]: bugs in client request handling.
//! * [`caches`]: stale log and value caches.
//! * [`ack_guard`]: stops a leader whose follower loses acknowledged entries.

pub(crate) mod ack_guard;
pub(crate) mod caches;
pub(crate) mod log;
pub(crate) mod network;
pub(crate) mod service;
pub(crate) mod state_machine;

use crate::systems::injected::Bug;
use crate::systems::injected::storage::open;
use ack_guard::AckGuard;
use log::BuggyLogStore;
use network::{Either, UncorrelatedNetwork};
use openraft::Vote;
use schism::host::transport::IncomingRequest;
use schism::host::{Host, lock};
use schism::kv::{Key, Value};
use schism::systems::raft::durable::RaftDurableLog;
use schism::systems::raft::fence::FencedNetwork;
use schism::systems::raft::log_store::LogStore;
use schism::systems::raft::node::{PersistentState, RaftClusterConfig, RaftNode, start_raft};
use schism::systems::raft::service::RaftClientService;
use schism::systems::raft::sessions::AppendedCommands;
use schism::systems::raft::state_machine::KvStateMachine;
use schism::systems::raft::types::{TypeConfig, node_id};
use schism::systems::raft::{RaftCluster, RaftVariant};
use schism::systems::storage::durability_probe::durability_probe;
use schism::systems::storage::write_queue::{FlushFailurePolicy, WriteQueue};
use schism::systems::storage::{layout, supervisor};
use schism::systems::{Cluster, Deployment, ProcessFuture, ReconfigureFuture, ReconfigureRequest};
use schism::trace::{HostId, MessageKind};
use service::BuggyService;
use state_machine::BuggyStateMachine;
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
    fn node_process(&self, host: Host) -> ProcessFuture {
        let (setup, remains, bug) = (self.cluster.config.clone(), self.cluster.nodes[&host.id()].clone(), self.bug);
        Box::pin(supervisor::supervise(host, async move |host: &Host| start(&setup, host, &remains, bug).await))
    }

    fn replicates_log(&self) -> bool {
        true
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
    disk: Arc<Mutex<RaftDurableLog>>,
    service: BuggyService,
    bug: Bug,
}

/// Starts a node like the correct store does, with `bug` injected.
async fn start(
    setup: &RaftClusterConfig,
    host: &Host,
    persistent: &PersistentState,
    bug: Bug,
) -> Result<Rc<BuggyNode>, Box<dyn Error>> {
    let database = open::<TypeConfig>(host, bug)?;
    let (mut disk, machine): (RaftDurableLog, _) = layout::load(&database)?;
    if bug == Bug::RaftAmnesia {
        disk.vote = None;
    }
    if bug == Bug::TermFromLog {
        // Bug: the node may since have voted for a leader from which it has no entry.
        disk.vote = disk.last_position().map(|last| Vote::new(last.leader_id.term, last.leader_id.node_id));
    }
    if bug == Bug::WholeLogCommitted {
        // Bug: the log suffix may exist on no other node, and the next leader may overwrite it.
        disk.committed = disk.last_position();
    }
    // Bug: a restarted leader is treated like a newly elected one.
    let led = if bug == Bug::ReadAfterRestart { None } else { disk.prior_leadership(node_id(host.id())) };
    let disk = Arc::new(Mutex::new(disk));
    let failures = if bug == Bug::SyncErrorIgnored { FlushFailurePolicy::Ignore } else { FlushFailurePolicy::Stop };
    let queue = WriteQueue::new(host.clone(), database, layout::write)
        .with_failure_policy(failures)
        .with_probe(durability_probe(host));
    let log = BuggyLogStore::new(
        LogStore::new(disk.clone(), Some(queue.clone())),
        host.clone(),
        disk.clone(),
        queue.clone(),
        bug,
    );
    let machine = state_machine::recover(machine, &lock(&disk), setup, bug);
    let machine = KvStateMachine::new(machine, disk.clone(), Some(queue.clone()));
    let store = machine.shared_state();
    *lock(&persistent.machine) = Some(store.clone());
    let machine = BuggyStateMachine::new(machine, host.clone(), (disk.clone(), queue), setup, bug);
    let values = machine.values();
    let appended = AppendedCommands::default();
    let network = match bug == Bug::ReplyToWrongRequest {
        false => Either::Left(schism::systems::raft::network::HostNetworkFactory::new(host.clone())),
        true => Either::Right(UncorrelatedNetwork::new(host.clone())),
    };
    let network = AckGuard::new(network);
    let network = match bug == Bug::RaftUnfenced {
        false => Either::Left(FencedNetwork::new(network, disk.clone())),
        true => Either::Right(network),
    };
    let raft = start_raft(setup, host, network, log, machine, appended.clone()).await?;
    // Bug: without the set of appended commands, the service treats every `ForwardToLeader` as a definite rejection.
    let known = if bug == Bug::RefusedAfterAppend { AppendedCommands::default() } else { appended.clone() };
    let service = RaftClientService::new(host.clone(), raft.clone(), store.clone(), known, setup.read_mode, led);
    let shared = (disk.clone(), store, values);
    let buggy_service = BuggyService::new(service.clone(), host.clone(), raft.clone(), shared, appended, setup, bug);
    Ok(Rc::new(BuggyNode { node: Rc::new(RaftNode::new(raft, service)), disk, service: buggy_service, bug }))
}

impl supervisor::SupervisedNode for BuggyNode {
    async fn handle(self: Rc<Self>, incoming: IncomingRequest) -> Option<Vec<u8>> {
        match incoming.kind {
            MessageKind::Request => self.service.handle_request(&incoming.payload).await,
            _ => self.node.clone().handle(network::rewrite_rpc(incoming, &self.disk, self.bug)?).await,
        }
    }

    async fn failed(&self) {
        self.node.failed().await;
    }

    async fn shutdown(&self) {
        self.node.shutdown().await;
    }
}
