//! The replicated store with some of the [bugs](crate::systems::planted); one module for each layer.
//!
//! Every bug is wrapped around a part of the sound store, or takes the place of one. The sound parts know nothing of
//! bugs.
//!
//! * [`log`]: what reaches the disk, and when. [`machine`]: the state machine and its snapshots.
//! * [`network`]: messages and votes. [`service`]: answers to clients. [`caches`]: of the log, and of values.
//! * [`confirmed`]: ends a node whose peers deny what they had confirmed.

pub(crate) mod caches;
pub(crate) mod confirmed;
pub(crate) mod log;
pub(crate) mod machine;
pub(crate) mod network;
pub(crate) mod service;

use crate::systems::planted::Bug;
use crate::systems::planted::storage::open;
use confirmed::Remembering;
use log::BuggedLog;
use machine::BuggedMachine;
use network::{Either, InLine};
use openraft::Vote;
use schism::host::transport::Incoming;
use schism::host::{Host, lock};
use schism::kv::{Key, Value};
use schism::systems::raft::durable::Disk;
use schism::systems::raft::fence::Fenced;
use schism::systems::raft::log_store::LogStore;
use schism::systems::raft::node::{Node, Remains, Setup, join};
use schism::systems::raft::service::Service;
use schism::systems::raft::sessions::AppendedCommands;
use schism::systems::raft::state_machine::StateMachine;
use schism::systems::raft::types::{Types, node_id};
use schism::systems::raft::{Design, RaftCluster};
use schism::systems::storage::survey::survey;
use schism::systems::storage::write_queue::{Failures, WriteQueue};
use schism::systems::storage::{layout, process};
use schism::systems::{Cluster, Deployment, Process, Reconfiguration, Reconfiguring};
use schism::trace::{HostId, MessageKind};
use service::BuggedService;
use std::collections::BTreeMap;
use std::error::Error;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

/// A Raft cluster whose nodes have bugs.
pub(crate) struct BuggedCluster {
    cluster: RaftCluster,
    bugs: Bug,
}

impl BuggedCluster {
    /// A fresh cluster with all nodes of `deployment` as voters, all with these bugs.
    ///
    /// # Panics
    /// As [`RaftCluster::new`].
    pub(crate) fn new(deployment: &Deployment, bugs: Bug) -> BuggedCluster {
        BuggedCluster { cluster: RaftCluster::new(deployment, Design::default()), bugs }
    }
}

impl Cluster for BuggedCluster {
    fn process(&self, host: Host) -> Process {
        let (setup, remains, bugs) = (self.cluster.setup.clone(), self.cluster.nodes[&host.id()].clone(), self.bugs);
        Box::pin(process::supervise(host, async move |host: &Host| start(&setup, host, &remains, bugs).await))
    }

    fn replicates_log(&self) -> bool {
        true
    }

    fn state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        self.cluster.state(node)
    }

    fn reconfigure<'a>(&'a self, request: Reconfiguration<'a>) -> Option<Reconfiguring<'a>> {
        self.cluster.reconfigure(request)
    }
}

/// A node that runs with bugs.
struct BuggedNode {
    node: Rc<Node>,
    disk: Arc<Mutex<Disk>>,
    service: BuggedService,
    bugs: Bug,
}

/// [`node::start`](super::node::start) with bugs.
async fn start(setup: &Setup, host: &Host, remains: &Remains, bugs: Bug) -> Result<Rc<BuggedNode>, Box<dyn Error>> {
    let database = open::<Types>(host, bugs)?;
    let (mut disk, machine): (Disk, _) = layout::load(&database)?;
    if bugs == Bug::RaftAmnesia {
        disk.vote = None;
    }
    if bugs == Bug::TermFromLog {
        // The bug: this node may have voted since, for a leader that has not sent it an entry.
        disk.vote = disk.last().map(|last| Vote::new(last.leader_id.term, last.leader_id.node_id));
    }
    if bugs == Bug::WholeLogCommitted {
        // The bug: the end of the log may be on no other node, and the next leader puts other entries there.
        disk.committed = disk.last();
    }
    // The bug: this is a leader like any other.
    let led = if bugs == Bug::ReadAfterRestart { None } else { disk.led(node_id(host.id())) };
    let disk = Arc::new(Mutex::new(disk));
    let failures = if bugs == Bug::SyncErrorIgnored { Failures::Ignored } else { Failures::Final };
    let queue = WriteQueue::new(host.clone(), database, layout::write).on_failure(failures).surveyed(survey(host));
    let log = BuggedLog::new(
        LogStore::new(disk.clone(), Some(queue.clone())),
        host.clone(),
        disk.clone(),
        queue.clone(),
        bugs,
    );
    let machine = machine::found(machine, &lock(&disk), setup, bugs);
    let machine = StateMachine::new(machine, disk.clone(), Some(queue.clone()));
    let store = machine.machine();
    *lock(&remains.machine) = Some(store.clone());
    let machine = BuggedMachine::new(machine, host.clone(), (disk.clone(), queue), setup, bugs);
    let values = machine.values();
    let appended = AppendedCommands::default();
    let network = match bugs == Bug::ReplyToWrongRequest {
        false => Either::One(schism::systems::raft::network::Network::new(host.clone())),
        true => Either::Other(InLine::new(host.clone())),
    };
    let network = Remembering::new(network);
    let network = match bugs == Bug::RaftUnfenced {
        false => Either::One(Fenced::new(network, disk.clone())),
        true => Either::Other(network),
    };
    let raft = join(setup, host, network, log, machine, appended.clone()).await?;
    // The bug: a service that does not know which commands were appended takes each `ForwardToLeader` for a definite
    // refusal.
    let known = if bugs == Bug::RefusedAfterAppend { AppendedCommands::default() } else { appended.clone() };
    let service = Service::new(host.clone(), raft.clone(), store.clone(), known, setup.reads, led);
    let held = (disk.clone(), store, values);
    let bugged = BuggedService::new(service.clone(), host.clone(), raft.clone(), held, appended, setup, bugs);
    Ok(Rc::new(BuggedNode { node: Rc::new(Node::new(raft, service)), disk, service: bugged, bugs }))
}

impl process::Node for BuggedNode {
    async fn answer(self: Rc<Self>, incoming: Incoming) -> Option<Vec<u8>> {
        match incoming.kind {
            MessageKind::Request => self.service.answer(&incoming.payload).await,
            _ => self.node.clone().answer(network::received(incoming, &self.disk, self.bugs)?).await,
        }
    }

    async fn failed(&self) {
        self.node.failed().await;
    }

    async fn ended(&self) {
        self.node.ended().await;
    }
}
