//! The key-value store, implemented on OmniPaxos. OmniPaxos combines Sequence Paxos with ballot leader election, which
//! elects one of the nodes that are connected to a majority.
//!
//! Reads go through the log, like writes. Membership is fixed, because OmniPaxos reconfigures by ending one log and
//! starting another with a new cluster. The engine uses neither randomness nor a clock.
//!
//! The trace records ballots as votes and terms. An entry does not belong to a single leader, because a later ballot
//! may propose the entry again. Appends are therefore not recorded, and the checks that depend on appends do not apply.
//! The decided index and applied entries are recorded as usual.
//!
//! * `driver`: adapts OmniPaxos to the node's event loop.
//! * `storage`: the persistent state.
//! * `ordered_channel`: reliable, ordered delivery over unreliable frames.

mod driver;
mod ordered_channel;
mod storage;

use crate::systems::effective_timeouts;
use crate::systems::engines::cluster_nodes::ClusterNodes;
use driver::OmniPaxosDriver;
use omnipaxos::{ClusterConfig, OmniPaxosConfig, ServerConfig};
use schism_core::host::Host;
use schism_core::kv::{Key, Value};
use schism_core::systems::{
    Cluster, Deployment, ExecutorRequirement, Observability, ProcessFuture, PromisedAvailability, PromisedConsistency,
    SystemCapabilities, SystemProperties, SystemUnderTest,
};
use schism_core::trace::HostId;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use storage::OmniPaxos;

/// The number of OmniPaxos ticks per heartbeat interval of the scenario.
const TICKS_PER_HEARTBEAT: u32 = 10;

/// The configuration shared by all nodes of an OmniPaxos cluster.
pub(crate) struct OmniPaxosNodeConfig {
    nodes: Vec<HostId>,
    tick: Duration,
    /// The length of an election round, in ticks. Each node sends one heartbeat request per round.
    election_ticks: u64,
    /// The delay before a prepare or promise is resent, in ticks.
    resend_ticks: u64,
    call_timeout: Duration,
}

impl OmniPaxosNodeConfig {
    /// Returns the library's configuration for `node`.
    fn library_config(&self, node: HostId) -> OmniPaxosConfig {
        OmniPaxosConfig {
            cluster_config: ClusterConfig {
                configuration_id: 1,
                nodes: self.nodes.iter().map(|node| u64::from(node.0)).collect(),
                ..ClusterConfig::default()
            },
            server_config: ServerConfig {
                pid: u64::from(node.0),
                election_tick_timeout: self.election_ticks,
                resend_message_tick_timeout: self.resend_ticks,
                ..ServerConfig::default()
            },
        }
    }
}

/// A cluster of OmniPaxos nodes.
pub(crate) struct OmniPaxosCluster {
    config: Rc<OmniPaxosNodeConfig>,
    nodes: ClusterNodes<OmniPaxos>,
}

impl OmniPaxosCluster {
    /// Creates a cluster of all nodes in `deployment`.
    pub(crate) fn new(deployment: &Deployment) -> OmniPaxosCluster {
        let tick = deployment.heartbeat / TICKS_PER_HEARTBEAT;
        let ticks = |span: Duration| span.as_nanos().div_ceil(tick.as_nanos()) as u64;
        let (election_min, election_max) = deployment.election_timeout;
        let mean_follower_timeout = effective_timeouts::leader_lease(deployment) + (election_min + election_max) / 2;

        let config = OmniPaxosNodeConfig {
            nodes: deployment.nodes().collect(),
            tick,
            // A node takes over up to three rounds after the leader fails: the current one, one without the leader's
            // reply, and one in which the other nodes report the same (`src/ballot_leader_election.rs:260` in 0.2.4).
            election_ticks: ticks(mean_follower_timeout / 3),
            resend_ticks: 2 * u64::from(TICKS_PER_HEARTBEAT),
            call_timeout: election_min,
        };
        OmniPaxosCluster {
            config: Rc::new(config),
            nodes: ClusterNodes::new(deployment),
        }
    }
}

impl Cluster for OmniPaxosCluster {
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
            capabilities: SystemCapabilities {
                members: false,
                ..SystemCapabilities::ALL
            },
            observability: Observability::AppliedLog,
            executor: ExecutorRequirement::Any,
            election_timeout: None,
            max_round_trip: None,
        }
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let config = self.config.clone();
        self.nodes
            .process(host, config.tick, config.call_timeout, move |host, slot| {
                OmniPaxosDriver::start(&config, host, slot)
            })
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        Some(self.nodes.values(node))
    }
}

impl SystemUnderTest for OmniPaxosCluster {}
