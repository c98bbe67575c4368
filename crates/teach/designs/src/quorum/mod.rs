//! A leaderless quorum store: any node can coordinate, and any two majorities intersect.
//!
//! A write queries a majority for the newest version of its key and stores a newer one on a majority. A read queries a
//! majority and returns the newest version, first writing it back to a majority if necessary (Attiya, Bar-Noy and
//! Dolev, "Sharing memory robustly in message-passing systems", 1995; for multiple writers, Lynch and Shvartsman,
//! 1997). Puts, deletes and gets are linearizable under any faults that do not affect disks, and succeed whenever a
//! majority is available.
//!
//! A compare-and-set is a read followed by a write without mutual exclusion, so two of them can see the same value and
//! both succeed. Read repair cannot fix this. A correct compare-and-set needs a total order of the operations on a key,
//! which requires consensus.
//!
//! A command takes effect at most once, because an attempt must first claim the command on a majority. If a later
//! attempt finds the command already claimed, it either completes the earlier attempt's write or reports an unknown
//! outcome.
//!
//! There is no leader, so no roles are recorded, and faults that target the leader have no effect.
//!
//! * `replica`: versions, claims and messages.
//! * `node`: one process.
//! * `coordinator`: serves clients.

mod coordinator;
mod node;
mod replica;

use crate::node_states::NodeStates;
use node::QuorumNode;
use replica::Replica;
use schism_run::systems::{
    Cluster, Deployment, ExecutorRequirement, Observability, PromisedAvailability, PromisedConsistency,
    SystemCapabilities, SystemProperties, SystemUnderTest,
};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_trace::HostId;
use schism_trace::kv::{Key, Value};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The safety-critical behaviour of a node. Tests change it to verify that the checks detect the bug.
#[derive(Clone, Copy)]
pub struct QuorumRules {
    /// Whether a read waits until a majority has the version that it returns.
    pub awaits_repair: bool,
}

/// The configuration shared by all nodes.
struct QuorumConfig {
    rules: QuorumRules,
    nodes: Vec<HostId>,
    /// The coordinator's timeout for a response.
    rpc_timeout: Duration,
    /// The time between anti-entropy exchanges.
    exchange_interval: Duration,
}

/// A cluster of the leaderless quorum store.
pub struct QuorumCluster {
    config: Rc<QuorumConfig>,
    states: NodeStates<Replica>,
}

impl QuorumCluster {
    /// Creates a cluster with empty disks.
    pub(crate) fn new(deployment: &Deployment) -> QuorumCluster {
        QuorumCluster::with_rules(deployment, QuorumRules { awaits_repair: true })
    }

    /// Creates a cluster with empty disks whose nodes follow `rules`.
    pub fn with_rules(deployment: &Deployment, rules: QuorumRules) -> QuorumCluster {
        let nodes: Vec<HostId> = deployment.nodes().collect();
        let states = NodeStates::new(&nodes);
        QuorumCluster {
            config: Rc::new(QuorumConfig {
                rules,
                nodes,
                rpc_timeout: deployment.takeover_after / 3,
                exchange_interval: deployment.heartbeat * 2,
            }),
            states,
        }
    }
}

impl Cluster for QuorumCluster {
    fn properties(&self) -> SystemProperties {
        SystemProperties {
            consistency: PromisedConsistency::Linearizable,
            availability: PromisedAvailability::WithMajority,
            needs_warm_up: false,
            exposes_state: true,
            has_unique_terms: false,
            must_fail_over: true,
            deduplicates_requests: true,
            capabilities: SystemCapabilities {
                disks: true,
                members: false,
                leader: false,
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
            QuorumNode::new(host, config.clone(), storage, replica)
        })
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        Some(self.states.values(node))
    }
}

impl SystemUnderTest for QuorumCluster {}
