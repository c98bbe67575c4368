//! Dual-primary replication: timeout-based failover between sites, without consensus.
//!
//! Each site is the home of one shard of the keys (the key modulo the number of home sites). There are two exceptions: a
//! *standby* site only takes over the shards of others, and a *witness* site never has a shard. One node, the shard's
//! primary or *holder*, serves the shard, and other nodes proxy requests to it.
//!
//! Replication is synchronous within a site, so a single crash loses nothing, and asynchronous across sites. A holder
//! that has been silent for `takeover_after` is presumed to have crashed. The next node in the succession order then
//! takes over its shard, and hands it back when a preferred node returns. Divergent state is merged by last-writer-wins.
//!
//! Without faults, the system is linearizable. During a partition longer than `takeover_after`, each side takes over
//! the other's keys, because it cannot distinguish a partition from a crash. This split-brain demonstrates the need for
//! a quorum.
//!
//! * `lww_store`: the versioned store and last-writer-wins merging.
//! * `shard_layout`: the shards and their succession order.
//! * `peer_table`: failure detection and replication progress for each peer.
//! * `messages`: the messages between nodes.
//! * `node`: the state and main loop of a process.
//! * `failover`: takeover and handback.
//! * `client_requests`: client request handling.
//! * `replication`: replication to each peer.

mod client_requests;
mod failover;
mod lww_store;
mod messages;
mod node;
mod peer_table;
mod replication;
mod shard_layout;

use node::{Node, PersistentState};
use schism_run::systems::{
    Cluster, Deployment, ExecutorRequirement, Observability, PromisedAvailability, PromisedConsistency,
    SystemCapabilities, SystemProperties, SystemUnderTest,
};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::{Host, lock};
use schism_trace::kv::{Key, Value};
use schism_trace::{HostId, KeyScope};
use shard_layout::ShardLayout;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// A dual-primary cluster. It owns the nodes' disks.
pub(crate) struct DualPrimaryCluster {
    layout: Arc<ShardLayout>,
    disks: BTreeMap<HostId, Arc<Mutex<PersistentState>>>,
}

impl DualPrimaryCluster {
    /// Creates a cluster with empty disks.
    ///
    /// # Panics
    /// Panics if no site can be the home of a key.
    pub(crate) fn new(deployment: &Deployment) -> DualPrimaryCluster {
        let layout = Arc::new(ShardLayout::new(deployment));
        let disk = |node| (node, Arc::new(Mutex::new(PersistentState::new(&layout))));
        DualPrimaryCluster {
            disks: deployment.nodes().map(disk).collect(),
            layout,
        }
    }
}

impl Cluster for DualPrimaryCluster {
    fn properties(&self) -> SystemProperties {
        SystemProperties {
            consistency: PromisedConsistency::Linearizable,
            availability: PromisedAvailability::AfterFaults,
            needs_warm_up: false,
            exposes_state: true,
            reads_consume: false,
            has_unique_terms: false,
            must_fail_over: true,
            deduplicates_requests: true,
            capabilities: SystemCapabilities {
                disks: false,
                members: false,
                leader: true,
            },
            observability: Observability::Events,
            executor: ExecutorRequirement::Any,
            election_timeout: None,
            max_round_trip: None,
        }
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let disk = self.disks[&host.id()].clone();
        Box::pin(Node::run(host, self.layout.clone(), disk))
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        Some(lock(&self.disks[&node]).replica.values())
    }

    fn is_in_scope(&self, key: Key, scope: KeyScope) -> bool {
        scope == KeyScope::Shard(self.layout.shard_for_key(key))
    }
}

impl SystemUnderTest for DualPrimaryCluster {}
