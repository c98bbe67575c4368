//! Configures either store, and starts it from its data directory.

use super::Node;
use crate::address::Address;
use crate::data_dir::{DataDir, Identity, JOURNAL_FILE};
use crate::error::Error;
use crate::machine::Machine;
use openraft::SnapshotPolicy;
use schism_kv::dual_primary::{self, PersistentState, ShardLayout, Site, SiteRole};
use schism_kv::host::NodeNumber;
use schism_kv::kv::DEFAULT_MAX_SESSIONS;
use schism_kv::raft::log_store::{LogStore, RaftState};
use schism_kv::raft::node::{self as raft, Node as RaftNode};
use schism_kv::raft::node_id::Bootstrap;
use schism_kv::raft::state_machine::StateMachine;
use schism_kv::storage::{DurableState, Storage};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

/// The largest part of a snapshot in one message. Heartbeats wait behind it on their connection.
const SNAPSHOT_CHUNK_BYTES: NonZeroUsize = NonZeroUsize::new(256 << 10).unwrap();
/// The obsolete bytes that the journal tolerates for each entry between two snapshots.
const JOURNAL_SLACK_BYTES_PER_ENTRY: u64 = 1 << 10;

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

    fn open_storage<S: DurableState>(
        &self,
        machine: &Machine,
        dir: &DataDir,
        initial: impl FnOnce() -> S,
    ) -> Result<Storage<Machine, S>, Error> {
        let slack_bytes = self.raft.max_in_snapshot_log_to_keep * JOURNAL_SLACK_BYTES_PER_ENTRY;
        dir.open_storage(machine.clone(), &self.identity, slack_bytes, initial)
    }
}

pub(super) async fn start_raft(machine: Machine, settings: &Settings, dir: &DataDir) -> Result<Node, Error> {
    let initial = || RaftState::new(settings.bootstrap.choose_id(&machine));
    let storage = settings.open_storage(&machine, dir, initial)?;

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
pub(super) fn start_dual_primary(machine: Machine, settings: &Settings, dir: &DataDir) -> Result<Node, Error> {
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
    let storage = settings.open_storage(&machine, dir, initial)?;
    let node = dual_primary::Node::start(machine, Arc::new(layout), storage.clone());
    Ok(Node::DualPrimary(node, storage))
}
