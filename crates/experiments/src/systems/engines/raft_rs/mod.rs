//! The store on raft-rs, TiKV's Raft implementation (the `raft` crate). The library provides only the consensus logic.
//!
//! CheckQuorum and PreVote are enabled, as in TiKV. raft-rs samples election timeouts from an unseeded generator, so
//! `replica` overrides each sample. The library is otherwise deterministic: its hash maps use a fixed hasher and it
//! measures time in ticks.
//!
//! * `driver`: adapts raft-rs to the node's event loop.
//! * `replica`: the `Ready` loop.
//! * `storage`: the persistent state.
//! * `behaviour_overrides`: the node behaviour that injected bugs override.
//! * `injected_bugs`: the hooks for each injected bug.
//! * `membership_changes`: membership changes by joint consensus.
//! * `message_codec`: message encoding.
//! * `trace_recorder`: trace events for the checkers.

mod behaviour_overrides;
mod driver;
mod injected_bugs;
mod membership_changes;
mod message_codec;
mod replica;
mod storage;
mod trace_recorder;

use crate::systems::effective_timeouts;
use crate::systems::engines::cluster_nodes::ClusterNodes;
use crate::systems::injected_bugs::Bug;
use behaviour_overrides::RaftRsHooks;
use driver::RaftRsDriver;
use schism::host::Host;
use schism::kv::{Key, Value};
use schism::systems::client_protocol;
use schism::systems::storage::state_types::{LOGS_KEPT_AFTER_SNAPSHOT, LOGS_PER_SNAPSHOT};
use schism::systems::{Cluster, Deployment, ProcessFuture, ReconfigureFuture, ReconfigureRequest};
use schism::trace::HostId;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use storage::{Members, RaftRs};

/// The number of raft-rs ticks per heartbeat interval.
const TICKS_PER_HEARTBEAT: u32 = 10;

/// The configuration shared by all nodes of a raft-rs cluster.
pub(crate) struct RaftRsNodeConfig {
    initial_members: Members,
    tick: Duration,
    /// The leader lease, in ticks. raft-rs also uses it as the period of CheckQuorum.
    lease_ticks: usize,
    /// The minimum and maximum election timeout, in ticks, excluding the lease.
    election_ticks: (usize, usize),
    call_timeout: Duration,
    /// The number of applied entries between snapshots.
    snapshot_entries: u64,
    /// The number of entries that are retained in the log although a snapshot covers them.
    retained_entries: u64,
    hooks: RaftRsHooks,
}

/// A cluster of raft-rs nodes.
pub(crate) struct RaftRsCluster {
    config: Rc<RaftRsNodeConfig>,
    nodes: ClusterNodes<RaftRs>,
}

impl RaftRsCluster {
    /// Creates a cluster in which every node of `deployment` is a voter.
    pub(crate) fn new(deployment: &Deployment) -> RaftRsCluster {
        RaftRsCluster::with_hooks(deployment, RaftRsHooks::default())
    }

    /// Creates a cluster in which each process chooses its election timeout only once.
    pub(crate) fn with_fixed_election_timeout(deployment: &Deployment) -> RaftRsCluster {
        RaftRsCluster::with_hooks(
            deployment,
            RaftRsHooks { has_fixed_election_timeout: true, ..RaftRsHooks::default() },
        )
    }

    /// Creates a cluster in which every node has `bug`.
    ///
    /// # Panics
    /// Panics if `bug` has not been ported to raft-rs.
    pub(crate) fn with_bug(deployment: &Deployment, bug: Bug) -> RaftRsCluster {
        RaftRsCluster::with_hooks(deployment, injected_bugs::hooks_for(bug))
    }

    fn with_hooks(deployment: &Deployment, hooks: RaftRsHooks) -> RaftRsCluster {
        let tick = effective_timeouts::heartbeat_interval(deployment) / TICKS_PER_HEARTBEAT;
        let ticks = |span: Duration| span.as_nanos().div_ceil(tick.as_nanos()) as usize;
        let min_ticks = ticks(deployment.election_timeout.0);
        let initial_members =
            Members { voters: deployment.nodes().map(|node| u64::from(node.0)).collect(), ..Members::default() };
        let config = RaftRsNodeConfig {
            initial_members,
            tick,
            lease_ticks: ticks(effective_timeouts::leader_lease(deployment)),
            election_ticks: (min_ticks, ticks(deployment.election_timeout.1).max(min_ticks + 1)),
            call_timeout: deployment.election_timeout.0,
            snapshot_entries: deployment.snapshot_entries.unwrap_or(LOGS_PER_SNAPSHOT),
            retained_entries: deployment.retained_entries.unwrap_or(LOGS_KEPT_AFTER_SNAPSHOT),
            hooks,
        };
        RaftRsCluster { config: Rc::new(config), nodes: ClusterNodes::new(deployment) }
    }
}

impl Cluster for RaftRsCluster {
    fn node_process(&self, host: Host) -> ProcessFuture {
        let config = self.config.clone();
        let timing = (config.tick, config.call_timeout);
        self.nodes.process(host, timing, move |host, slot| RaftRsDriver::start(&config, host, slot))
    }

    fn replicates_log(&self) -> bool {
        true
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        Some(self.nodes.values(node))
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        Some(client_protocol::send_reconfigure(request))
    }
}
