//! The node that this process runs, of either store.

use crate::address::Address;
use crate::data_dir::{DataDir, Identity, JOURNAL_FILE};
use crate::error::Error;
use crate::machine::Machine;
use crate::peers::client::Peers;
use crate::peers::frame::MAX_FRAME_BYTES;
use openraft::rt::WatchReceiver;
use openraft::{ServerState, SnapshotPolicy};
use schism_kv::dual_primary::{self, PersistentState, ShardLayout, Site, SiteRole};
use schism_kv::host::NodeNumber;
use schism_kv::kv::{Command, DEFAULT_MAX_SESSIONS, Op, Reply};
use schism_kv::raft::log_store::{LogStore, RaftState};
use schism_kv::raft::node::{self as raft, Node as RaftNode};
use schism_kv::raft::node_id::Bootstrap;
use schism_kv::raft::state_machine::StateMachine;
use schism_kv::storage::Storage;
use schism_raft_network::membership::{MembershipChange, MembershipResult};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The largest part of a snapshot in one message. Heartbeats wait behind it on their connection.
const SNAPSHOT_CHUNK_BYTES: NonZeroUsize = NonZeroUsize::new(256 << 10).unwrap();
/// The obsolete bytes that the journal tolerates for each entry between two snapshots.
const JOURNAL_SLACK_BYTES_PER_ENTRY: u64 = 1 << 10;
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

/// What a node is started with.
pub(crate) struct Settings {
    pub identity: Identity,
    /// The addresses that the operator has given, including this node's.
    pub addresses: BTreeMap<NodeNumber, Address>,
    pub bootstrap: Bootstrap,
    /// openraft's configuration. Dual-primary takes its timeouts from it.
    pub raft: openraft::Config,
}

impl Settings {
    /// Returns openraft's configuration for these options of `serve`.
    pub(crate) fn raft_config(
        heartbeat_ms: u64,
        election_ms: u64,
        snapshot_entries: u64,
    ) -> Result<openraft::Config, Error> {
        let config = openraft::Config {
            heartbeat_interval: heartbeat_ms,
            election_timeout_min: election_ms / 2,
            election_timeout_max: election_ms,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_entries),
            max_in_snapshot_log_to_keep: snapshot_entries,
            ..openraft::Config::default()
        };
        schism_raft_network::config::complete(config)
            .map_err(|error| Error::Usage(format!("--election-ms must be more than twice --heartbeat-ms: {error}")))
    }

    fn journal_slack_bytes(&self) -> u64 {
        self.raft.max_in_snapshot_log_to_keep * JOURNAL_SLACK_BYTES_PER_ENTRY
    }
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

/// What a node believes about itself and its cluster. It asks no other node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Status {
    #[serde(flatten)]
    pub identity: Identity,
    pub role: Role,
    pub term: u64,
    /// The leader or primary.
    pub leader: Option<NodeNumber>,
    /// The index of the last entry that Raft has applied.
    pub applied: Option<u64>,
    pub members: Vec<Member>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Role {
    Leader,
    Candidate,
    Follower,
    Learner,
    Primary,
    Backup,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Member {
    pub node: NodeNumber,
    pub address: String,
    pub votes: bool,
}

/// A change to one member of a Raft cluster.
#[derive(Clone, Copy)]
pub(crate) enum MemberChange {
    /// Makes the node a voter, with whichever disk it now has.
    Add(NodeNumber),
    Remove(NodeNumber),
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

    pub(crate) fn status(&self) -> Status {
        match &self.node {
            Node::Raft(node, _) => self.raft_status(node),
            Node::DualPrimary(_, storage) => {
                // The cluster has one site, and so one shard.
                let claim = storage.read().claims()[0];
                let is_primary = claim.holder == self.identity().node;
                Status {
                    identity: self.identity().clone(),
                    role: if is_primary { Role::Primary } else { Role::Backup },
                    term: claim.term,
                    leader: Some(claim.holder),
                    applied: None,
                    members: self
                        .given_addresses
                        .keys()
                        .map(|node| self.member(*node, false))
                        .collect(),
                }
            }
        }
    }

    fn raft_status(&self, node: &RaftNode<Machine>) -> Status {
        let metrics = node.raft().metrics().borrow_watched().clone();
        let role = match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower | ServerState::Shutdown => Role::Follower,
            ServerState::Learner => Role::Learner,
        };

        let voters: BTreeSet<_> = metrics.membership_config.voter_ids().collect();
        let members = metrics.membership_config.nodes();
        Status {
            identity: self.identity().clone(),
            role,
            term: metrics.current_term,
            leader: if role == Role::Leader {
                Some(self.identity().node)
            } else {
                node.leader()
            },
            applied: metrics.last_applied.map(|log_id| log_id.index),
            members: members
                .map(|(id, _)| self.member(id.number, voters.contains(id)))
                .collect(),
        }
    }

    fn member(&self, node: NodeNumber, votes: bool) -> Member {
        Member {
            node,
            address: self.address_text(node),
            votes,
        }
    }

    fn address_text(&self, node: NodeNumber) -> String {
        self.address(node)
            .map(|address| address.to_string())
            .unwrap_or_default()
    }

    /// Notes that `node` runs at `address`. Returns its present address instead if that differs, and if the node is a member or
    /// in `--peers`.
    pub(crate) fn introduce(&self, node: NodeNumber, address: Address) -> Result<(), Address> {
        let is_member = self.status().members.iter().any(|member| member.node == node);
        let is_fixed = is_member || self.given_addresses.contains_key(&node);

        match self.address(node) {
            Some(present) if is_fixed && present != address => Err(present),
            _ => {
                self.peers.set_address(node, address);
                Ok(())
            }
        }
    }

    /// Makes one attempt at `change`, on the basis of the committed configuration. Returns `None` for dual-primary, whose
    /// members are fixed.
    pub(crate) async fn change_member(&self, change: MemberChange) -> Option<MembershipResult<NodeNumber>> {
        let Node::Raft(node, _) = &self.node else { return None };
        let current = node
            .raft()
            .metrics()
            .borrow_watched()
            .committed_membership_config
            .clone();

        // In a joint configuration, the last set has the voters that are to remain.
        let voter_ids = current.membership().get_joint_config().last().into_iter().flatten();
        let mut voters: BTreeSet<_> = voter_ids.map(|id| id.number).collect();
        let mut learners: BTreeSet<_> = current.membership().non_write_voter_ids().map(|id| id.number).collect();
        let mut replaced = BTreeSet::new();
        match change {
            MemberChange::Add(number) => {
                voters.insert(number);
                replaced.insert(number);
            }
            MemberChange::Remove(number) => {
                voters.remove(&number);
                learners.remove(&number);
            }
        }

        let change = MembershipChange {
            learners: &learners - &voters,
            voters,
            replaced,
            based_on: current.log_id().map_or(0, |log_id| log_id.index),
        };
        Some(node.change_members(change, |number| self.address_text(number)).await)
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

async fn start_raft(machine: Machine, settings: &Settings, dir: &DataDir) -> Result<Node, Error> {
    let initial = || RaftState::new(settings.bootstrap.choose_id(&machine));
    let storage = dir.open_storage(
        machine.clone(),
        &settings.identity,
        settings.journal_slack_bytes(),
        initial,
    )?;

    let id = storage.read().id;
    let log = LogStore::new(storage.clone());
    let state_machine = StateMachine::new(machine.clone(), storage.clone(), DEFAULT_MAX_SESSIONS)
        .map_err(|error| dir.error(JOURNAL_FILE, error))?;
    let state = state_machine.state();

    let founders = settings
        .addresses
        .iter()
        .map(|(node, address)| (*node, address.to_string()));
    let config = raft::Config {
        raft: Arc::new(settings.raft.clone()),
        founders: founders.collect(),
        witnesses: BTreeSet::new(),
        snapshot_chunk_bytes: SNAPSHOT_CHUNK_BYTES,
    };

    let node = RaftNode::start(machine, &config, id, log, state_machine, state).await;
    let node = node.map_err(|error| dir.error(JOURNAL_FILE, error))?;

    // By the time that openraft answers, it has also published its metrics, on which the status is based.
    if node.raft().is_initialized().await == Ok(false) {
        let address = &settings.addresses[&id.number];
        tracing::warn!(
            "{} is not a member yet; add it with `curl -L -X PUT -d {address} http://MEMBER/members/{}`, \
             or found a cluster with --new-cluster and an empty directory",
            id.number,
            id.number.0
        );
    }
    Ok(Node::Raft(node, storage))
}

/// All nodes form one site: n1 is the primary, and the others take over in the order of their numbers.
fn start_dual_primary(machine: Machine, settings: &Settings, dir: &DataDir) -> Result<Node, Error> {
    let site = Site {
        nodes: settings.addresses.keys().copied().collect(),
        role: SiteRole::Home,
    };
    let layout = ShardLayout::new(&dual_primary::Config {
        sites: vec![site],
        heartbeat: Duration::from_millis(settings.raft.heartbeat_interval),
        takeover_after: Duration::from_millis(settings.raft.election_timeout_max),
    });

    let initial = || PersistentState::new(&layout);
    let storage = dir.open_storage(
        machine.clone(),
        &settings.identity,
        settings.journal_slack_bytes(),
        initial,
    )?;
    let node = dual_primary::Node::start(machine, Arc::new(layout), storage.clone());
    Ok(Node::DualPrimary(node, storage))
}
