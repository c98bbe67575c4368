//! The node that this process runs, of either store.

mod members;
mod startup;
mod status;

pub(crate) use members::{MemberChange, RemovalError};
pub(crate) use startup::Settings;
pub(crate) use status::{Role, Status};

use crate::address::Address;
use crate::data_dir::{DataDir, Identity};
use crate::error::Error;
use crate::machine::Machine;
use crate::peers::client::Peers;
use crate::peers::frame::MAX_FRAME_BYTES;
use openraft::rt::WatchReceiver;
use schism_kv::dual_primary::{self, PersistentState};
use schism_kv::host::NodeNumber;
use schism_kv::kv::{Command, Op, Reply};
use schism_kv::raft::log_store::RaftState;
use schism_kv::raft::node::Node as RaftNode;
use schism_kv::storage::Storage;
use serde::{Deserialize, Serialize};
use startup::{start_dual_primary, start_raft};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The size at which dual-primary accepts no further value. Its state must fit into one frame, even after the merge of several
/// primaries.
const MAX_DUAL_PRIMARY_BYTES: usize = MAX_FRAME_BYTES / 8;

/// A design of the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, strum::Display, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum System {
    /// Every operation needs a majority, so there is no split-brain.
    Raft,
    /// The next node takes over when the primary is silent, so a partition causes a split-brain.
    DualPrimary,
}

/// A running node.
pub(crate) struct Store {
    node: Node,
    peers: Arc<Peers>,
    /// The addresses of `--peers`, which take precedence over those in Raft's configuration.
    given_addresses: BTreeMap<NodeNumber, Address>,
}

enum Node {
    Raft(RaftNode<Machine>, Storage<Machine, RaftState>),
    DualPrimary(Rc<dual_primary::Node<Machine>>, Storage<Machine, PersistentState>),
}

impl Store {
    /// Starts the node whose data is in `dir`.
    pub(crate) async fn start(settings: Settings, dir: &DataDir) -> Result<Rc<Store>, Error> {
        let stall_interval = Duration::from_millis(settings.raft.election_timeout_max);
        let peers = Arc::new(Peers::new(settings.identity.clone(), stall_interval));
        for (node, address) in &settings.addresses {
            peers.set_address(*node, address.clone());
        }

        let machine = Machine::new(peers.clone());
        let node = match settings.identity.system {
            System::Raft => start_raft(machine, &settings, dir).await?,
            System::DualPrimary => start_dual_primary(machine, &settings, dir)?,
        };

        let store = Rc::new(Store {
            node,
            peers,
            given_addresses: settings.addresses,
        });
        tokio::task::spawn_local(store.clone().watch_raft());
        Ok(store)
    }

    /// Logs each change of role, and learns the addresses of the members that were added later.
    async fn watch_raft(self: Rc<Self>) {
        let Node::Raft(node, _) = &self.node else { return };
        let mut metrics = node.raft().server_metrics();
        let mut logged = None;

        loop {
            let membership = metrics.borrow_watched().membership_config.clone();
            for (id, member) in membership.nodes() {
                if !self.given_addresses.contains_key(&id.number)
                    && let Ok(address) = member.addr.parse()
                {
                    self.peers.set_address(id.number, address);
                }
            }

            let Status { role, term, .. } = self.status();
            if logged.replace((role, term)) != Some((role, term)) {
                tracing::info!("{} is a {role} in term {term}", self.identity().node);
            }

            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    pub(crate) fn identity(&self) -> &Identity {
        self.peers.identity()
    }

    pub(crate) fn address(&self, node: NodeNumber) -> Option<Address> {
        self.peers.address(node)
    }

    pub(crate) async fn execute(&self, command: Command) -> Reply {
        match &self.node {
            Node::Raft(node, _) => node.execute(command).await,
            Node::DualPrimary(node, _) => node.execute(command).await,
        }
    }

    /// Returns whether the store has room for the effect of `op`.
    pub(crate) fn has_room_for(&self, op: &Op) -> bool {
        let Node::DualPrimary(_, storage) = &self.node else {
            return true;
        };
        match op {
            Op::Get => true,
            Op::Put(..) => storage.read().size() < MAX_DUAL_PRIMARY_BYTES,
            // A delete usually makes room, but it leaves a tombstone even if the key was absent.
            Op::Delete(_) => storage.read().size() < 2 * MAX_DUAL_PRIMARY_BYTES,
        }
    }

    /// Returns whether this node leads, and knows that `session` has not been opened. Another client could be given that ID
    /// later, and its writes would be taken for retries.
    pub(crate) fn is_unopened(&self, session: u64) -> bool {
        let Node::Raft(node, _) = &self.node else { return false };
        node.serves_clients() && node.raft().metrics().borrow_watched().last_log_index < Some(session)
    }

    /// Returns the ID of a new session, or else the leader to ask, if that is known.
    pub(crate) async fn open_session(&self) -> Result<u64, Option<NodeNumber>> {
        match &self.node {
            Node::Raft(node, _) => node.open_session().await.ok_or_else(|| node.leader()),
            // Its sessions never expire, so their IDs need only differ.
            Node::DualPrimary(..) => Ok(rand::random()),
        }
    }

    /// Handles a request from the node `from`. Returns `None` if it is malformed, or if the storage has failed.
    pub(crate) async fn handle(&self, from: NodeNumber, request: &[u8]) -> Option<Vec<u8>> {
        match &self.node {
            Node::Raft(node, _) => node.handle(from, request).await,
            Node::DualPrimary(node, _) => node.handle(from, request).await,
        }
    }

    fn address_text(&self, node: NodeNumber) -> String {
        self.address(node)
            .map(|address| address.to_string())
            .unwrap_or_default()
    }

    /// Waits until the node cannot go on, and returns the reason.
    pub(crate) async fn wait_for_failure(&self) -> Error {
        let context = format!("{} has stopped", self.identity().node);
        match &self.node {
            Node::Raft(node, _) => Error::failure(context, node.wait_for_failure().await),
            Node::DualPrimary(_, storage) => Error::failure(context, storage.wait_for_failure().await),
        }
    }

    /// Stops the node, and makes all that it has done durable.
    pub(crate) async fn stop(&self) -> Result<(), Error> {
        let flushed = match &self.node {
            Node::Raft(node, storage) => {
                let stopped = node.raft().shutdown().await;
                stopped.map_err(|error| Error::failure("cannot stop Raft", error))?;
                storage.flushed().await
            }
            Node::DualPrimary(_, storage) => storage.flushed().await,
        };
        flushed.map_err(|error| Error::failure("cannot sync the journal", error))
    }
}
