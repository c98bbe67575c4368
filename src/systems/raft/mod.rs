//! A replicated key-value store built on openraft.
//!
//! The store consists of these modules:
//!
//! * [`node`]: node startup and request dispatch.
//! * [`service`]: the client protocol. [`membership`]: membership changes.
//! * [`network`]: RPCs over the host's transport. [`fence`]: keeps a deposed leader from replicating.
//! * [`durable`]: openraft's types for the persistent state. [`log_store`], [`state_machine`]: openraft's storage
//!   traits, implemented on that state.
//! * [`sessions`]: tracks the commands that a process has appended.
//! * [`types`], [`runtime`]: openraft's type parameters, and time, tasks and randomness from the host.
//!
//! To test your own openraft application, change only its type parameters. Use [`runtime`] and these wrappers:
//!
//! * [`observe`]: records Raft's storage calls through an [observer](crate::systems::observer).
//! * [`faulty_network`]: injects network faults into any `RaftNetwork`.
//! * [`faulty_log`]: injects disk faults into any `RaftLogStorage`.

#[doc(hidden)]
pub mod durable;
pub mod faulty_log;
pub mod faulty_network;
#[doc(hidden)]
pub mod fence;
#[doc(hidden)]
pub mod log_store;
#[doc(hidden)]
pub mod membership;
#[doc(hidden)]
pub mod network;
#[doc(hidden)]
pub mod node;
pub mod observe;
pub mod runtime;
#[doc(hidden)]
pub mod service;
#[doc(hidden)]
pub mod sessions;
#[doc(hidden)]
pub mod state_machine;
#[doc(hidden)]
pub mod types;

use super::protocol;
use super::storage::durable::{LOGS_KEPT_AFTER_SNAPSHOT, LOGS_PER_SNAPSHOT, SNAPSHOT_LAG_THRESHOLD};
use super::storage::supervisor;
use super::{Cluster, Deployment, ProcessFuture, ReconfigureFuture, ReconfigureRequest, SystemCapabilities};
use crate::host::{Host, lock};
use crate::kv::{Key, Value};
use crate::trace::HostId;
use node::{PersistentState, RaftClusterConfig, StorageMedium};
use openraft::{Config, EmptyNode, SnapshotPolicy};
use service::ReadMode;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use types::node_id;

/// The options that distinguish the Raft systems from each other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RaftVariant {
    /// The storage medium for node state.
    pub medium: StorageMedium,
    /// The method used to serve reads.
    pub read_mode: ReadMode,
}

/// A Raft cluster.
pub struct RaftCluster {
    /// The configuration shared by all nodes.
    pub config: Rc<RaftClusterConfig>,
    /// The state of each node that survives restarts.
    pub nodes: BTreeMap<HostId, PersistentState>,
}

impl RaftCluster {
    /// Creates a cluster in which all nodes of `deployment` are voters.
    ///
    /// # Panics
    /// Panics if the deployment's timeouts are not a valid Raft configuration. Scenario validation rules this out.
    pub fn new(deployment: &Deployment, variant: RaftVariant) -> RaftCluster {
        let millis = |span: Duration| span.as_millis() as u64;
        let config = Config {
            cluster_name: "schism".to_owned(),
            heartbeat_interval: millis(deployment.heartbeat),
            election_timeout_min: millis(deployment.election.0),
            election_timeout_max: millis(deployment.election.1),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(deployment.snapshot_entries.unwrap_or(LOGS_PER_SNAPSHOT)),
            max_in_snapshot_log_to_keep: deployment.retained_entries.unwrap_or(LOGS_KEPT_AFTER_SNAPSHOT),
            replication_lag_threshold: SNAPSHOT_LAG_THRESHOLD,
            purge_batch_size: 1,
            install_snapshot_timeout: millis(deployment.election.0),
            ..Config::default()
        };
        let config = Arc::new(config.validate().expect("scenario timeouts are validated"));
        let members = deployment.nodes().map(|node| (node_id(node), EmptyNode {})).collect();
        let RaftVariant { medium, read_mode } = variant;
        RaftCluster {
            config: Rc::new(RaftClusterConfig { config, members, medium, read_mode }),
            nodes: deployment.nodes().map(|node| (node, PersistentState::default())).collect(),
        }
    }
}

impl Cluster for RaftCluster {
    fn node_process(&self, host: Host) -> ProcessFuture {
        let (setup, persistent) = (self.config.clone(), self.nodes[&host.id()].clone());
        Box::pin(supervisor::supervise(host, async move |host: &Host| node::start(&setup, host, &persistent).await))
    }

    fn replicates_log(&self) -> bool {
        true
    }

    fn capabilities(&self) -> SystemCapabilities {
        SystemCapabilities { disks: self.config.medium == StorageMedium::Disk, ..SystemCapabilities::ALL }
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        let machine = lock(&self.nodes[&node].machine).clone();
        Some(machine.map_or_else(BTreeMap::new, |machine| lock(&machine).store.values().clone()))
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        Some(protocol::send_reconfigure(request))
    }
}
