//! A replicated key-value store built on openraft.
//!
//! The store consists of these modules:
//!
//! * [`node`]: node startup and request dispatch.
//! * [`node_id`]: the ID of a member, which changes with its disk.
//! * [`client_requests`]: the client protocol.
//! * [`membership_changes`]: membership changes.
//! * [`rpc_network`]: RPCs over the host's transport.
//! * [`append_pipeline`]: pipelined replication.
//! * [`messages`]: the messages between nodes.
//! * [`state_types`]: openraft's types for the persistent state.
//! * [`log_store`], [`state_machine`]: openraft's storage traits, implemented on that state.
//! * [`type_config`]: openraft's type parameters.
//! * [`runtime`]: time, tasks and randomness from the host.
//!
//! [`schism_openraft`] records the storage calls for the checks, as it does for any other openraft application.

pub mod append_pipeline;
pub mod client_requests;
pub mod log_store;
pub mod membership_changes;
pub mod messages;
pub mod node;
pub mod node_id;
pub mod rpc_network;
pub mod runtime;
pub mod state_machine;
pub mod state_types;
pub mod type_config;

use crate::kv::DEFAULT_MAX_SESSIONS;
use crate::storage::node_supervisor;
use crate::storage::state_types::{LOGS_KEPT_AFTER_SNAPSHOT, LOGS_PER_SNAPSHOT};
use client_requests::ReadMode;
use node::{RaftClusterConfig, SharedNodeState, StorageMedium};
use node_id::NodeId;
use openraft::network::RPCOption;
use openraft::{Config, EmptyNode, SnapshotPolicy};
use schism_core::host::{Host, lock};
use schism_core::kv::{Key, Value};
use schism_core::systems::client_protocol;
use schism_core::systems::row_database::JournalOptions;
use schism_core::systems::{
    Cluster, Deployment, ExecutorRequirement, Observability, ProcessFuture, PromisedAvailability, PromisedConsistency,
    ReconfigureFuture, ReconfigureRequest, SystemCapabilities, SystemProperties, SystemUnderTest,
};
use schism_core::trace::HostId;
use schism_core::trace::time::DurationExt;
use state_machine::StateMachineOptions;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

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
    pub nodes: BTreeMap<HostId, SharedNodeState>,
}

impl RaftCluster {
    /// Creates a cluster in which all nodes of `deployment` are voters.
    ///
    /// # Panics
    /// Panics if the deployment's timeouts are not a valid Raft configuration. Scenario validation rules this out.
    pub fn new(deployment: &Deployment, variant: RaftVariant) -> RaftCluster {
        let snapshot_entries = deployment.snapshot_entries.unwrap_or(LOGS_PER_SNAPSHOT);
        let max_sessions = deployment.max_sessions.unwrap_or(DEFAULT_MAX_SESSIONS);
        let mut journal = JournalOptions::default();
        journal.slack_bytes = deployment.journal_slack_bytes.unwrap_or(journal.slack_bytes);

        let founders = deployment.nodes().map(NodeId::founder);
        let config = RaftClusterConfig {
            config: Arc::new(openraft_config(deployment, snapshot_entries)),
            members: founders.map(|id| (id, EmptyNode {})).collect(),
            medium: variant.medium,
            read_mode: variant.read_mode,
            state_machine: StateMachineOptions::new(snapshot_entries, max_sessions),
            journal,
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

fn openraft_config(deployment: &Deployment, snapshot_entries: u64) -> Config {
    let heartbeat = deployment.heartbeat;
    let (election_min, election_max) = deployment.election_timeout;
    // A recent append replaces a heartbeat, as long as the two stay within an election timeout.
    let heartbeat_min_interval = heartbeat.min(election_min - heartbeat) / 2;

    let defaults = Config::default();
    let config = Config {
        cluster_name: "schism".to_owned(),
        heartbeat_interval: heartbeat.whole_millis(),
        heartbeat_min_interval: Some(heartbeat_min_interval.whole_millis()),
        election_timeout_min: election_min.whole_millis(),
        election_timeout_max: election_max.whole_millis(),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_entries),
        max_in_snapshot_log_to_keep: deployment.retained_entries.unwrap_or(LOGS_KEPT_AFTER_SNAPSHOT),
        max_payload_entries: deployment.entries_per_message.unwrap_or(defaults.max_payload_entries),
        // A snapshot is sent again at this interval, but may take much longer to arrive.
        install_snapshot_timeout: election_min.whole_millis(),
        // A node that cannot win an election does not depose the leader (Raft dissertation, section 9.6).
        enable_pre_vote: deployment.pre_vote.or(Some(true)),
        // By default, a restarted leader skips the pre-vote, and so can depose its successor.
        enable_leader_restore: Some(false),
        // A leader without a quorum suspends its heartbeats, so that its remaining followers can vote for another
        // node. This is the shortest interval that openraft accepts.
        quorum_loss_probe_interval: Some(2 * election_max.whole_millis()),
        // Retry an unreachable node at a constant rate. The transport already backs off between connections.
        backoff: Some(format!("{0}us ...{0}us", (heartbeat / 2).as_micros())),
        ..defaults
    };

    config.validate().expect("scenario timeouts are validated")
}

impl Cluster for RaftCluster {
    fn properties(&self) -> SystemProperties {
        let Config {
            heartbeat_interval,
            election_timeout_min,
            ..
        } = *self.config.config;
        let vote_timeout = RPCOption::new(Duration::from_millis(election_timeout_min)).soft_ttl();
        let append_timeout = Duration::from_millis(heartbeat_interval) * rpc_network::MAX_APPEND_HEARTBEATS;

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
            capabilities: SystemCapabilities {
                disks: self.config.medium == StorageMedium::Disk,
                ..SystemCapabilities::ALL
            },
            observability: Observability::AppliedLog,
            executor: ExecutorRequirement::Any,
            // The scenario sets the timeout.
            election_timeout: None,
            max_round_trip: Some(vote_timeout.min(append_timeout)),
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
    /// The safety of Raft does not depend on clocks (Raft paper, section 5.6), so generated faults may change the rate
    /// of a clock by as much as 60 %.
    fn assumptions(&self) -> schism_core::systems::FaultAssumptions {
        schism_core::systems::FaultAssumptions {
            max_drift_ppm: 600_000,
            ..Default::default()
        }
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        Some(client_protocol::send_reconfigure(request))
    }
}
