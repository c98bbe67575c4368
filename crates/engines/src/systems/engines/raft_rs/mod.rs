//! The store on raft-rs, TiKV's Raft implementation (the `raft` crate). The library provides only the consensus logic.
//!
//! CheckQuorum and PreVote are enabled, as in TiKV. raft-rs samples election timeouts from an unseeded generator, so
//! `replica` overrides each sample. The library is otherwise deterministic: its hash maps use a fixed hasher and it
//! measures time in ticks.
//!
//! The system `raft-paper` follows the Raft paper instead. It has no CheckQuorum, PreVote or lease, and uses the
//! scenario's timeouts unchanged. Each message is a datagram with at most one entry, and the trace also holds election
//! timers, `nextIndex` and `matchIndex`. `docs/reference/raft-paper.md` lists the differences from the paper that
//! remain.
//!
//! * `driver`: adapts raft-rs to the node's event loop.
//! * `replica`: the `Ready` loop.
//! * `storage`: the persistent state.
//! * `behaviour_overrides`: the node behaviour that injected bugs override.
//! * `commit_by_counting`: the bug of the Raft paper's figure 8.
//! * `injected_bugs`: the hooks for each injected bug.
//! * `membership_changes`: membership changes by joint consensus.
//! * `message_codec`: message encoding, and the fields of messages for reports.
//! * `trace_recorder`: trace events for the checkers.

mod behaviour_overrides;
mod commit_by_counting;
mod driver;
mod injected_bugs;
mod membership_changes;
mod message_codec;
mod replica;
mod storage;
mod trace_recorder;

use crate::systems::effective_timeouts;
use crate::systems::engines::cluster_nodes::{ClusterNodes, StateMachineSlot};
use crate::systems::engines::datagram_link::DatagramLink;
use crate::systems::injected_bugs::Bug;
use behaviour_overrides::RaftRsHooks;
use driver::RaftRsDriver;
use schism_core::host::Host;
use schism_core::kv::{Key, Value};
use schism_core::systems::client_protocol;
use schism_core::systems::{
    Cluster, Deployment, ExecutorRequirement, Observability, ProcessFuture, PromisedAvailability, PromisedConsistency,
    ReconfigureFuture, ReconfigureRequest, SystemCapabilities, SystemProperties, SystemUnderTest,
};
use schism_core::trace::HostId;
use schism_kv::storage::bootstrap::BootstrapFlag;
use schism_kv::storage::state_types::{LOGS_KEPT_AFTER_SNAPSHOT, LOGS_PER_SNAPSHOT};
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use storage::{Members, RaftRs};

/// The number of raft-rs ticks per heartbeat interval.
const TICKS_PER_HEARTBEAT: u32 = 10;

/// The configuration shared by all nodes of a raft-rs cluster.
pub(crate) struct RaftRsNodeConfig {
    initial_members: Members,
    /// The option with which the operator starts each node.
    bootstrap: BTreeMap<HostId, BootstrapFlag>,
    tick: Duration,
    /// The leader lease in ticks, or 0 if there is none. raft-rs also uses it as the period of CheckQuorum.
    lease_ticks: usize,
    /// The range of the election timeout, in ticks, excluding the lease.
    election_ticks: Range<usize>,
    call_timeout: Duration,
    /// The number of applied entries between snapshots.
    snapshot_entries: u64,
    /// The number of entries that are retained in the log although a snapshot covers them.
    retained_entries: u64,
    hooks: RaftRsHooks,
}

impl RaftRsNodeConfig {
    /// Returns the library's configuration for a node that has applied the entries up to index `applied`.
    fn library_config(&self, node: HostId, applied: u64) -> raft::Config {
        let common = raft::Config {
            id: u64::from(node.0),
            applied,
            min_election_tick: self.lease_ticks + self.election_ticks.start,
            max_election_tick: self.lease_ticks + self.election_ticks.end,
            heartbeat_tick: TICKS_PER_HEARTBEAT as usize,
            ..raft::Config::default()
        };

        if self.hooks.follows_paper {
            raft::Config {
                election_tick: self.election_ticks.start,
                // One entry per message. Otherwise, a leader's no-op would accompany its entries of earlier terms, and the
                // state of figure 8 (c) would not occur.
                max_size_per_msg: 0,
                // Followers learn the commit index from the next message.
                skip_bcast_commit: true,
                ..common
            }
        } else {
            // With `check_quorum`, a follower refuses votes for `election_tick` after hearing from its leader. That
            // period is the lease.
            raft::Config {
                election_tick: self.lease_ticks,
                max_size_per_msg: 1 << 20,
                skip_bcast_commit: false,
                check_quorum: true,
                pre_vote: true,
                ..common
            }
        }
    }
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
        let hooks = RaftRsHooks {
            has_fixed_election_timeout: true,
            ..RaftRsHooks::default()
        };
        RaftRsCluster::with_hooks(deployment, hooks)
    }

    /// Creates a cluster that follows the Raft paper.
    pub(crate) fn following_paper(deployment: &Deployment) -> RaftRsCluster {
        let hooks = RaftRsHooks {
            follows_paper: true,
            ..RaftRsHooks::default()
        };
        RaftRsCluster::with_hooks(deployment, hooks)
    }

    /// Creates a cluster that follows the Raft paper, except that its leaders commit by counting replicas.
    pub(crate) fn with_figure_8_bug(deployment: &Deployment) -> RaftRsCluster {
        let hooks = RaftRsHooks {
            follows_paper: true,
            commits_by_counting: true,
            ..RaftRsHooks::default()
        };
        RaftRsCluster::with_hooks(deployment, hooks)
    }

    /// Creates a cluster in which every node has `bug`.
    ///
    /// # Panics
    /// Panics if `bug` has not been ported to raft-rs.
    pub(crate) fn with_bug(deployment: &Deployment, bug: Bug) -> RaftRsCluster {
        RaftRsCluster::with_hooks(deployment, injected_bugs::hooks_for(bug))
    }

    fn with_hooks(deployment: &Deployment, hooks: RaftRsHooks) -> RaftRsCluster {
        let lease = if hooks.follows_paper {
            Duration::ZERO
        } else {
            effective_timeouts::leader_lease(deployment)
        };

        let tick = deployment.heartbeat / TICKS_PER_HEARTBEAT;
        let ticks = |span: Duration| span.as_nanos().div_ceil(tick.as_nanos()) as usize;
        let (election_min, election_max) = deployment.election_timeout;
        let min_ticks = ticks(election_min);
        // raft-rs rejects an empty range.
        let max_ticks = ticks(election_max).max(min_ticks + 1);

        let initial_members = Members {
            voters: deployment.nodes().map(|node| u64::from(node.0)).collect(),
            ..Members::default()
        };
        let config = RaftRsNodeConfig {
            initial_members,
            bootstrap: deployment
                .nodes()
                .map(|node| (node, BootstrapFlag::new(deployment.bootstrap)))
                .collect(),
            tick,
            lease_ticks: ticks(lease),
            election_ticks: min_ticks..max_ticks,
            call_timeout: election_min,
            snapshot_entries: deployment.snapshot_entries.unwrap_or(LOGS_PER_SNAPSHOT),
            retained_entries: deployment.retained_entries.unwrap_or(LOGS_KEPT_AFTER_SNAPSHOT),
            hooks,
        };
        RaftRsCluster {
            config: Rc::new(config),
            nodes: ClusterNodes::new(deployment),
        }
    }
}

impl Cluster for RaftRsCluster {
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
            executor: if self.config.hooks.follows_paper {
                ExecutorRequirement::Fast
            } else {
                ExecutorRequirement::Any
            },
            election_timeout: None,
            max_round_trip: None,
        }
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let config = self.config.clone();

        // The link outlives a restart after a storage failure, because its socket stays bound.
        let link = OnceCell::new();
        let start = move |host: &Host, slot: &StateMachineSlot<RaftRs>| {
            if config.hooks.follows_paper {
                link.get_or_init(|| DatagramLink::start(host));
            }
            RaftRsDriver::start(&config, host, slot, link.get().cloned())
        };
        self.nodes
            .process(host, self.config.tick, self.config.call_timeout, start)
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        Some(self.nodes.values(node))
    }
}

impl SystemUnderTest for RaftRsCluster {
    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        Some(client_protocol::send_reconfigure(request))
    }
}
