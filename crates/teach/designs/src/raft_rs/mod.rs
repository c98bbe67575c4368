//! The store on raft-rs, TiKV's Raft implementation (the `raft` crate). It uses the same commands, sessions, storage
//! and clients as the store on openraft. The library performs no I/O: a node feeds it messages and ticks, persists its
//! state, and sends its output.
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
//! * `node_event_loop`: the task that drives a node, and its request handlers.
//! * `driver`: starts raft-rs and serves clients.
//! * `pending_requests`: client requests that await a response.
//! * `replica`: the `Ready` loop.
//! * `durable_state`, `storage`: the persistent state, and raft-rs's view of it.
//! * `commit_by_counting`: the bug of the Raft paper's figure 8.
//! * `membership_changes`: membership changes by joint consensus.
//! * `message_codec`: message encoding, and the fields of messages for reports.
//! * `peer_mailbox`: one-way messages over the host's RPC transport.
//! * `datagram_link`: one-way messages as datagrams.
//! * `trace_recorder`: trace events for the checkers.

mod commit_by_counting;
mod datagram_link;
mod driver;
mod durable_state;
mod membership_changes;
mod message_codec;
mod node_event_loop;
mod peer_mailbox;
mod pending_requests;
mod replica;
mod storage;
mod trace_recorder;

use datagram_link::DatagramLink;
use driver::RaftRsDriver;
use durable_state::Machine;
use node_event_loop::RaftRsNode;
use schism_faults::kinds::FaultKindId;
use schism_kv::simulation::bootstrap::BootstrapFlag;
use schism_kv::simulation::node_supervisor;
use schism_kv::simulation::{LOGS_KEPT_AFTER_SNAPSHOT, LOGS_PER_SNAPSHOT, protocol};
use schism_run::systems::{
    Cluster, Deployment, ExecutorRequirement, Observability, PromisedAvailability, PromisedConsistency,
    ReconfigureFuture, ReconfigureRequest, SystemCapabilities, SystemProperties, SystemUnderTest, client_protocol,
};
use schism_scenario::FaultAssumptions;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::{Host, lock};
use schism_trace::HostId;
use schism_trace::kv::{Key, Value};
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::error::Error;
use std::ops::Range;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use storage::Members;

/// The number of raft-rs ticks per heartbeat interval.
const TICKS_PER_HEARTBEAT: u32 = 10;

/// A handle to the state machine of a node's most recent process.
type StateMachineSlot = Rc<RefCell<Option<Arc<Mutex<Machine>>>>>;

/// The protocol that the nodes follow.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RaftRsVariant {
    /// Raft with CheckQuorum, PreVote and a leader lease.
    Production,
    /// The Raft paper, as closely as raft-rs allows.
    Paper,
    /// Like `Paper`, but a leader takes every entry that is on a majority as committed, whatever the entry's term.
    PaperWithFigure8Bug,
}

impl RaftRsVariant {
    fn follows_paper(self) -> bool {
        matches!(self, RaftRsVariant::Paper | RaftRsVariant::PaperWithFigure8Bug)
    }
}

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
    pre_vote: bool,
    variant: RaftRsVariant,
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
            pre_vote: self.pre_vote,
            ..raft::Config::default()
        };

        if self.variant.follows_paper() {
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
                ..common
            }
        }
    }
}

/// A cluster of raft-rs nodes.
pub(crate) struct RaftRsCluster {
    config: Rc<RaftRsNodeConfig>,
    state_machines: BTreeMap<HostId, StateMachineSlot>,
}

impl RaftRsCluster {
    /// Creates a cluster in which every node of `deployment` is a voter.
    pub(crate) fn new(deployment: &Deployment, variant: RaftRsVariant) -> RaftRsCluster {
        let (election_min, election_max) = deployment.election_timeout;

        // An openraft follower refuses to vote for the longest election timeout after its leader's last message, and
        // starts its own timeout only then (`src/engine/engine_config.rs:60` and `src/engine/engine_impl.rs:1154` in
        // 0.10.2). With the same lease, a scenario's timeouts mean the same for both libraries.
        let lease = if variant.follows_paper() {
            Duration::ZERO
        } else {
            election_max
        };

        let tick = deployment.heartbeat / TICKS_PER_HEARTBEAT;
        let ticks = |span: Duration| span.as_nanos().div_ceil(tick.as_nanos()) as usize;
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
            pre_vote: deployment.pre_vote.unwrap_or(!variant.follows_paper()),
            variant,
        };
        RaftRsCluster {
            config: Rc::new(config),
            state_machines: deployment
                .nodes()
                .map(|node| (node, StateMachineSlot::default()))
                .collect(),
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
            has_unique_terms: false,
            must_fail_over: true,
            deduplicates_requests: true,
            capabilities: SystemCapabilities::ALL,
            observability: Observability::AppliedLog,
            executor: if self.config.variant.follows_paper() {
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
        let slot = self.state_machines[&host.id()].clone();

        // The link outlives a restart after a storage failure, because its socket stays bound.
        let link = OnceCell::new();
        let start_node = async move |host: &Host| -> Result<_, Box<dyn Error>> {
            if config.variant.follows_paper() {
                link.get_or_init(|| DatagramLink::start(host));
            }
            let driver = RaftRsDriver::start(&config, host, &slot, link.get().cloned())?;
            Ok(RaftRsNode::new(host, &config, driver))
        };
        Box::pin(node_supervisor::supervise(host, start_node))
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        match &*self.state_machines[&node].borrow() {
            Some(machine) => Some(protocol::to_values(lock(machine).store.values())),
            None => Some(BTreeMap::new()),
        }
    }
}

impl SystemUnderTest for RaftRsCluster {
    /// A node keeps its ID when it gets a new disk, so it must be removed first.
    fn assumptions(&self) -> FaultAssumptions {
        let mut assumptions = FaultAssumptions::default();
        assumptions.excluded_faults = vec![FaultKindId::Wipe];
        assumptions
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        Some(client_protocol::send_reconfigure(request))
    }
}
