//! Primary-backup replication: one primary executes commands, and the backups copy the resulting changes. There are
//! three policies:
//!
//! * [`ReplicationPolicy::Asynchronous`]: the primary acknowledges a write once it is on its own disk, and replicates
//!   it afterwards. If the primary stops responding, the next node takes over with its current state. Acknowledged
//!   writes that were not yet replicated are lost, and a partitioned primary continues to acknowledge writes.
//! * [`ReplicationPolicy::Synchronous`]: the primary acknowledges a write once it is on every node's disk, and there is
//!   no failover. No writes are lost, but one unavailable node blocks the system.
//! * [`ReplicationPolicy::Lease`]: the primary acknowledges a write once it is on a majority of disks, and only while
//!   it holds a lease from a majority. Each grantor rejects other primaries until the lease expires *on the grantor's
//!   clock*. The primary measures the lease *on its own clock*, starting before it sent the request. Before taking
//!   over, a node collects the newest state from a majority. No writes are lost and no reads are stale as long as all
//!   clocks run at the same rate (Gray and Cheriton, "Leases", 1989; recovery follows "Viewstamped Replication
//!   Revisited", section 4.2). Epochs fence writes regardless of clocks, but a deposed primary with a slow clock serves
//!   stale reads.
//!
//! A node acknowledges only data that is on its disk. After a restart, it must start a new epoch before serving
//! requests. A restarted node does not remember the leases that it granted, so it grants none for one lease duration.
//!
//! * [`replica`]: values, sessions and progress.
//! * `messages`: the messages between nodes.
//! * `node`: the state of a process.
//! * `primary_state`: the state of a primary.
//! * `replication`: keeps backups up to date.
//! * `backup_role`: handles requests from the primary.
//! * `takeover`: makes a node the primary.
//! * `client_requests`: handles client requests.
//! * [`safety_rules`]: the decisions that injected bugs override.

mod backup_role;
mod client_requests;
mod messages;
mod node;
mod primary_state;
pub mod replica;
mod replication;
pub mod safety_rules;
mod takeover;

use crate::node_states::NodeStates;
use node::PrimaryBackupNode;
use replica::Replica;
use safety_rules::{CorrectRules, PrimaryBackupRules};
use schism_run::systems::{
    Cluster, Deployment, ExecutorRequirement, Observability, PromisedAvailability, PromisedConsistency, RoleNames,
    SystemCapabilities, SystemProperties, SystemUnderTest,
};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_trace::HostId;
use schism_trace::kv::{Key, Value};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The acknowledgement and failover policy of a primary-backup cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicationPolicy {
    /// Acknowledge immediately. The next node takes over from an unresponsive primary.
    Asynchronous,
    /// Acknowledge once every backup has the write. There is no failover.
    Synchronous,
    /// Acknowledge once a majority has the write. A node takes over by obtaining a lease from a majority.
    Lease,
}

/// The settings that all nodes share.
struct ClusterConfig {
    nodes: Vec<HostId>,
    policy: ReplicationPolicy,
    rules: Box<dyn PrimaryBackupRules>,
    heartbeat: Duration,
    /// The time without contact after which a primary is presumed to have failed. Also the lease duration.
    takeover_timeout: Duration,
}

/// A cluster of a primary and its backups.
pub struct PrimaryBackupCluster {
    config: Rc<ClusterConfig>,
    states: NodeStates<Replica>,
}

impl PrimaryBackupCluster {
    /// Creates a cluster whose first node is the initial primary.
    pub fn new(deployment: &Deployment, policy: ReplicationPolicy) -> PrimaryBackupCluster {
        PrimaryBackupCluster::with_rules(deployment, policy, CorrectRules)
    }

    /// Creates a cluster with custom `rules`, for example to inject a bug.
    pub fn with_rules(
        deployment: &Deployment,
        policy: ReplicationPolicy,
        rules: impl PrimaryBackupRules + 'static,
    ) -> PrimaryBackupCluster {
        let nodes: Vec<HostId> = deployment.nodes().collect();
        let states = NodeStates::new(&nodes);
        let config = ClusterConfig {
            nodes,
            policy,
            rules: Box::new(rules),
            heartbeat: deployment.heartbeat,
            takeover_timeout: deployment.takeover_after,
        };
        PrimaryBackupCluster {
            config: Rc::new(config),
            states,
        }
    }
}

impl Cluster for PrimaryBackupCluster {
    fn properties(&self) -> SystemProperties {
        SystemProperties {
            consistency: PromisedConsistency::Linearizable,
            availability: match self.config.policy {
                ReplicationPolicy::Lease => PromisedAvailability::WithMajority,
                ReplicationPolicy::Asynchronous | ReplicationPolicy::Synchronous => PromisedAvailability::AfterFaults,
            },
            needs_warm_up: false,
            exposes_state: true,
            has_unique_terms: false,
            must_fail_over: true,
            deduplicates_requests: true,
            capabilities: SystemCapabilities {
                members: false,
                ..SystemCapabilities::ALL
            },
            observability: Observability::Events,
            executor: ExecutorRequirement::Any,
            election_timeout: None,
            max_round_trip: None,
        }
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let config = self.config.clone();
        self.states.process(host, move |host, storage, replica| {
            PrimaryBackupNode::new(host, config.clone(), storage, replica)
        })
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        Some(self.states.values(node))
    }
}

impl SystemUnderTest for PrimaryBackupCluster {
    fn role_names(&self) -> RoleNames {
        match self.config.policy {
            ReplicationPolicy::Lease => RoleNames::LeaderAndFollower,
            ReplicationPolicy::Asynchronous | ReplicationPolicy::Synchronous => RoleNames::PrimaryAndBackup,
        }
    }

    /// A lease has no margin for drift.
    fn assumptions(&self) -> schism_scenario::FaultAssumptions {
        let mut assumptions = schism_scenario::FaultAssumptions::default();
        assumptions.max_drift_ppm = 0;
        assumptions
    }
}
