//! A replicated key-value store built on openraft.
//!
//! The store consists of these modules:
//!
//! * [`node`]: node startup and request dispatch.
//! * [`node_id`]: the ID of a member, which changes with its disk.
//! * [`client_requests`]: the client protocol.
//! * `witness`: a voter that serves no clients.
//! * [`messages`]: the encoding of the messages between nodes.
//! * [`state_types`]: openraft's types for the persistent state.
//! * [`log_store`], [`state_machine`]: openraft's storage traits, implemented on that state.
//! * [`type_config`]: openraft's type parameters.
//! * [`runtime`]: time, tasks and randomness from the host.
//!
//! [`schism_openraft_node`] has the rest, which the store shares with any other openraft application: the RPCs, the
//! membership changes, and the wrappers that record the storage calls for the checks.

pub mod client_requests;
pub mod log_store;
pub mod messages;
pub mod node;
pub mod node_id;
pub mod runtime;
pub mod state_machine;
pub mod state_types;
pub mod type_config;
mod witness;

use crate::kv::DEFAULT_MAX_SESSIONS;
use crate::storage::node_supervisor;
use crate::storage::state_types::{LOGS_KEPT_AFTER_SNAPSHOT, LOGS_PER_SNAPSHOT};
use client_requests::ReadMode;
use node::{RaftClusterConfig, SharedNodeState};
use node_id::NodeId;
use openraft::{Config, EmptyNode, SnapshotPolicy};
use schism_openraft_node::settings::{max_round_trip, openraft_config};
use schism_run::systems::row_database::DEFAULT_SLACK_BYTES;
use schism_run::systems::{
    Cluster, Deployment, ExecutorRequirement, Observability, PromisedAvailability, PromisedConsistency,
    ReconfigureFuture, ReconfigureRequest, SystemCapabilities, SystemProperties, SystemUnderTest, client_protocol,
};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::{Host, lock};
use schism_trace::HostId;
use schism_trace::kv::{Key, Value};
use state_machine::StateMachineOptions;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// A Raft cluster.
pub struct RaftCluster {
    /// The configuration shared by all nodes.
    pub config: Rc<RaftClusterConfig>,
    /// The state of each node that survives restarts.
    pub nodes: BTreeMap<HostId, SharedNodeState>,
}

impl RaftCluster {
    /// Creates a cluster in which all nodes of `deployment` are voters.
    ///
    /// # Panics
    /// Panics if the deployment's timeouts are not a valid Raft configuration. Scenario validation rules this out.
    pub fn new(deployment: &Deployment, read_mode: ReadMode) -> RaftCluster {
        let snapshot_entries = deployment.snapshot_entries.unwrap_or(LOGS_PER_SNAPSHOT);
        let max_sessions = deployment.max_sessions.unwrap_or(DEFAULT_MAX_SESSIONS);

        let defaults = Config {
            snapshot_policy: SnapshotPolicy::LogsSinceLast(LOGS_PER_SNAPSHOT),
            max_in_snapshot_log_to_keep: LOGS_KEPT_AFTER_SNAPSHOT,
            ..Config::default()
        };

        let founders = deployment.nodes().map(NodeId::founder);
        let config = RaftClusterConfig {
            config: Arc::new(openraft_config(deployment, defaults)),
            members: founders.map(|id| (id, EmptyNode {})).collect(),
            witnesses: deployment.witnesses(),
            read_mode,
            state_machine: StateMachineOptions::new(snapshot_entries, max_sessions),
            journal_slack_bytes: deployment.journal_slack_bytes.unwrap_or(DEFAULT_SLACK_BYTES),
            storage_delay: deployment.storage_delay,
        };

        RaftCluster {
            config: Rc::new(config),
            nodes: deployment
                .nodes()
                .map(|node| (node, SharedNodeState::new(deployment.bootstrap)))
                .collect(),
        }
    }
}

impl Cluster for RaftCluster {
    fn properties(&self) -> SystemProperties {
        SystemProperties {
            consistency: PromisedConsistency::Linearizable,
            availability: PromisedAvailability::WithMajority,
            needs_warm_up: false,
            exposes_state: true,
            reads_consume: false,
            // The checks of Raft's own invariants include election safety.
            has_unique_terms: false,
            must_fail_over: true,
            deduplicates_requests: true,
            capabilities: SystemCapabilities::ALL,
            observability: Observability::AppliedLog,
            executor: ExecutorRequirement::Any,
            // The scenario sets the timeout.
            election_timeout: None,
            max_round_trip: Some(max_round_trip(&self.config.config)),
        }
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let config = self.config.clone();
        let shared = self.nodes[&host.id()].clone();
        Box::pin(node_supervisor::supervise(host, async move |host: &Host| {
            node::start_node(&config, host, &shared).await
        }))
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        let machine = lock(&self.nodes[&node].applied_state).clone();
        match machine {
            Some(machine) => Some(lock(&machine).store.values().clone()),
            None => Some(BTreeMap::new()),
        }
    }
}

impl SystemUnderTest for RaftCluster {
    /// The safety of Raft does not depend on clocks (Raft paper, section 5.6), but its progress does. Without pre-vote, a
    /// node with a much faster clock starts a new term before the others can elect a leader.
    fn assumptions(&self) -> schism_scenario::FaultAssumptions {
        let mut assumptions = schism_scenario::FaultAssumptions::default();
        let has_pre_vote = self.config.config.enable_pre_vote == Some(true);
        assumptions.max_drift_ppm = if has_pre_vote { 600_000 } else { 200_000 };
        assumptions
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        Some(client_protocol::send_reconfigure(request))
    }
}
