//! Two replicated key-value stores that run in a deterministic network simulator: one on Raft, which never has a
//! split-brain, and a naive dual-primary design, which does.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! Read the modules in this order:
//!
//! * [`kv`]: the state machine that Raft replicates. Dual-primary shares its sessions, and adds a version to each value.
//! * [`dual_primary`]: failover after a timeout, without consensus.
//! * [`raft`]: the store on openraft. [`raft::client_requests`] has its read and write paths.
//! * [`storage`]: how a node keeps its log and its state on a simulated disk.
//!
//! Many items are public only so that `crates/teach/designs` can replace one part of a store with an injected bug.
//!
//! A node reaches the network, the clock and the disk only through its [`Host`](schism_sim::host::Host).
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

pub mod dual_primary;
pub mod kv;
pub mod raft;
pub mod storage;

use dual_primary::DualPrimaryCluster;
use raft::RaftCluster;
use raft::client_requests::ReadMode;
use schism_run::systems::Deployment;
use schism_run::systems::registry::SystemInstance;
use schism_run::{System, SystemDescriptor, SystemKind};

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
