//! The store on an alpha release of openraft 0.10, with the same state machine, storage and clients as on 0.9.
//!
//! openraft 0.10 differs from 0.9 in these ways:
//!
//! * Appends do not wait for the disk.
//! * Heartbeats use a separate client.
//! * Pre-vote is available, and a leader that has lost its quorum can suspend its heartbeats. Both are enabled.
//! * Snapshots are sent in one piece.
//! * A leader that is removed from the cluster transfers its leadership.
//! * Errors report whether a rejected command was appended.
//! * A deposed leader does not need to be fenced. Once the node accepts another leader, its replication tasks discard
//!   the entries that they have read (`replication/stream_state.rs:86` in 0.10.0-alpha.37).
//!
//! The modules are:
//!
//! * [`node`]: node startup and request dispatch.
//! * [`client_service`]: client and membership requests.
//! * [`network`]: RPCs over the host's transport.
//! * [`log_store`], [`state_machine`]: openraft's storage traits, traced by `schism_openraft`.
//! * [`behaviour_overrides`]: the node behaviour that injected bugs override.
//! * `injected_bugs`: the hooks for each injected bug.
//! * [`type_config`]: openraft's type parameters.
//! * `async_runtime`: time, tasks and randomness from the host.

mod async_runtime;
pub(crate) mod behaviour_overrides;
pub(crate) mod client_service;
mod injected_bugs;
pub(crate) mod log_store;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod state_machine;
pub(crate) mod type_config;

use crate::systems::effective_timeouts;
use crate::systems::injected_bugs::Bug;
use behaviour_overrides::Raft010Hooks;
use node::{Raft010NodeConfig, StateMachineSlot};
use openraft_0_10::network::RPCOption;
use openraft_0_10::{Config, EmptyNode, SnapshotPolicy};
use schism::host::{Host, lock};
use schism::kv::{Key, Value};
use schism::systems::client_protocol;
use schism::systems::storage::node_supervisor;
use schism::systems::storage::state_types::{LOGS_KEPT_AFTER_SNAPSHOT, LOGS_PER_SNAPSHOT, SNAPSHOT_LAG_THRESHOLD};
use schism::systems::{
    Cluster, Deployment, ExecutorRequirement, Observability, ProcessFuture, PromisedAvailability, PromisedConsistency,
    ReconfigureFuture, ReconfigureRequest, SystemCapabilities, SystemProperties,
};
use schism::trace::HostId;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use type_config::node_id;

/// A cluster of openraft 0.10 nodes.
pub(crate) struct Raft010Cluster {
    node_config: Rc<Raft010NodeConfig>,
    nodes: BTreeMap<HostId, StateMachineSlot>,
}

impl Raft010Cluster {
    /// Creates a cluster in which every node of `deployment` is a voter.
    ///
    /// # Panics
    /// Panics if the deployment's timeouts are not a valid Raft configuration. Scenario validation rules this out.
    pub(crate) fn new(deployment: &Deployment) -> Raft010Cluster {
        Raft010Cluster::with_hooks(deployment, Raft010Hooks::default())
    }

    /// Creates a cluster in which a restarted leader resumes leading in the same term.
    ///
    /// # Panics
    /// Panics under the same conditions as [`Raft010Cluster::new`].
    pub(crate) fn with_leader_restore(deployment: &Deployment) -> Raft010Cluster {
        Raft010Cluster::with_hooks(deployment, Raft010Hooks { restores_leader: true, ..Raft010Hooks::default() })
    }

    /// Creates a cluster in which every node has `bug`.
    ///
    /// # Panics
    /// Panics if `bug` has not been ported to openraft 0.10, or under the same conditions as [`Raft010Cluster::new`].
    pub(crate) fn with_bug(deployment: &Deployment, bug: Bug) -> Raft010Cluster {
        Raft010Cluster::with_hooks(deployment, injected_bugs::hooks_for(bug))
    }

    fn with_hooks(deployment: &Deployment, hooks: Raft010Hooks) -> Raft010Cluster {
        let millis = |span: Duration| span.as_millis() as u64;
        let config = Config {
            cluster_name: "schism".to_owned(),
            heartbeat_interval: millis(effective_timeouts::heartbeat_interval(deployment)),
            election_timeout_min: millis(deployment.election_timeout.0),
            election_timeout_max: millis(deployment.election_timeout.1),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(deployment.snapshot_entries.unwrap_or(LOGS_PER_SNAPSHOT)),
            max_in_snapshot_log_to_keep: deployment.retained_entries.unwrap_or(LOGS_KEPT_AFTER_SNAPSHOT),
            replication_lag_threshold: SNAPSHOT_LAG_THRESHOLD,
            purge_batch_size: 1,
            install_snapshot_timeout: millis(deployment.election_timeout.0),
            enable_leader_restore: Some(hooks.restores_leader),
            // Both are off by default, and stay off in the variant that shows a default's effect. They correspond to
            // PreVote and CheckQuorum in raft-rs. The interval is the shortest that openraft accepts.
            enable_pre_vote: Some(!hooks.restores_leader),
            quorum_loss_probe_interval: (!hooks.restores_leader).then_some(2 * millis(deployment.election_timeout.1)),
            ..Config::default()
        };
        let config = Arc::new(config.validate().expect("the scenario's timeouts should have been validated"));
        let members = deployment.nodes().map(|node| (node_id(node), EmptyNode {})).collect();
        Raft010Cluster {
            node_config: Rc::new(Raft010NodeConfig { config, members, hooks }),
            nodes: deployment.nodes().map(|node| (node, StateMachineSlot::default())).collect(),
        }
    }
}

impl Cluster for Raft010Cluster {
    fn properties(&self) -> SystemProperties {
        SystemProperties {
            consistency: PromisedConsistency::Linearizable,
            availability: PromisedAvailability::WithMajority,
            needs_warm_up: false,
            exposes_state: true,
            reads_consume: false,
            has_unique_terms: false,
            must_fail_over: true,
            deduplicates_requests: true,
            capabilities: SystemCapabilities::ALL,
            observability: Observability::AppliedLog,
            executor: ExecutorRequirement::Any,
            election_timeout: None,
            append_timeout: Some(
                RPCOption::new(Duration::from_millis(self.node_config.config.heartbeat_interval)).soft_ttl(),
            ),
        }
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let (node_config, slot) = (self.node_config.clone(), self.nodes[&host.id()].clone());
        Box::pin(node_supervisor::supervise(host, async move |host: &Host| {
            node::start(&node_config, host, &slot).await
        }))
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        let machine = self.nodes[&node].borrow().clone();
        Some(machine.map_or_else(BTreeMap::new, |machine| lock(&machine).store.values().clone()))
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        Some(client_protocol::send_reconfigure(request))
    }
}
