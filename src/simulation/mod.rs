//! Attaches the stores to the simulator. No other module of this crate depends on the testbed.
//!
//! [`schism_run`] runs the nodes on turmoil, injects the faults of a scenario from `sims/`, and checks the responses.
//! A run is a pure function of a scenario, a system and a seed:
//!
//! ```
//! use schism_checks::Verdict;
//! use schism_run::{RunOptions, run};
//!
//! let scenario = schism_scenario::load("split-brain")?;
//! let verdict = |system| run(&scenario, system, 7, &RunOptions::default()).map(|run| run.outcome.verdict);
//! assert_eq!(verdict(schism_kv::RAFT)?, Verdict::Pass);
//! assert_eq!(verdict(schism_kv::DUAL_PRIMARY)?, Verdict::Violation);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! `tests/split_brain.rs` tests the same claim under generated faults.
//!
//! * [`sim_host`], `runtime`: the simulated machine of a node.
//! * `raft_cluster`, `dual_primary_cluster`: start the nodes, and pass them the requests of the testbed.
//! * [`protocol`]: translates the testbed's numeric keys and values.
//! * [`bootstrap`], [`node_supervisor`]: the operator, who founds a cluster and restarts a node whose disk has failed.
//! * [`durability_probe`]: records the state that would survive a power loss.
//! * `message_fields`, [`state_fields`]: describe messages and states for reports.
//!
//! The other designs in `crates/teach/designs` use the public ones too.

pub mod bootstrap;
mod dual_primary_cluster;
pub mod durability_probe;
mod message_fields;
pub mod node_supervisor;
pub mod protocol;
mod raft_cluster;
mod runtime;
pub mod sim_host;
pub mod state_fields;

use dual_primary_cluster::DualPrimaryCluster;
use raft_cluster::{RaftCluster, ReadMode};
use schism_run::systems::Deployment;
use schism_run::systems::registry::SystemInstance;
use schism_run::{System, SystemDescriptor, SystemKind};

// These defaults are small, so that a run of a few seconds builds several snapshots and compacts its journals.

/// The number of log entries between snapshots.
pub const LOGS_PER_SNAPSHOT: u64 = 150;
/// The number of log entries retained below a snapshot, so that a slightly lagging follower receives entries instead of
/// a snapshot.
pub const LOGS_KEPT_AFTER_SNAPSHOT: u64 = 30;
/// The number of obsolete bytes that a journal always tolerates without compaction.
pub const JOURNAL_SLACK_BYTES: u64 = 32 << 10;

/// The systems of this crate, in the order of the columns of a comparison.
pub const SYSTEMS: [System; 3] = [RAFT, RAFT_LOCAL_READS, DUAL_PRIMARY];

/// The key-value store replicated with openraft.
pub const RAFT: System = System::new(&SystemDescriptor {
    name: "raft",
    title: "A key-value store replicated with openraft",
    kind: SystemKind::Store,
    factory: &|_, deployment| new_raft(deployment, ReadMode::ReadIndex),
    expectations_from: None,
    program: None,
});

/// Two primaries. Each takes over the other's keys when they lose contact.
pub const DUAL_PRIMARY: System = System::new(&SystemDescriptor {
    name: "dual-primary",
    title: "Two primaries that take over from each other",
    kind: SystemKind::Store,
    factory: &|_, deployment| new_dual_primary(deployment),
    expectations_from: None,
    program: None,
});

/// Like [`RAFT`], but every node serves reads from its local state, which may be stale.
pub const RAFT_LOCAL_READS: System = System::new(&SystemDescriptor {
    name: "raft-local-reads",
    title: "Raft with reads from any node's local state",
    kind: SystemKind::Design,
    factory: &|_, deployment| new_raft(deployment, ReadMode::Local),
    expectations_from: None,
    program: None,
});

// The closures of a constant are compiled in each crate that uses it, and these functions only once.
fn new_raft(deployment: &Deployment, reads: ReadMode) -> SystemInstance {
    RaftCluster::new(deployment, reads).into()
}

fn new_dual_primary(deployment: &Deployment) -> SystemInstance {
    DualPrimaryCluster::new(deployment).into()
}
