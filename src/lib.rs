//! Two replicated key-value stores: one on Raft, which never has a split-brain, and a naive dual-primary design, which does.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! Read the modules in this order:
//!
//! * [`kv`]: the commands of clients, and the state machine that Raft replicates.
//! * [`host`]: the trait through which a node reaches the network, the clock and the disk.
//! * [`raft`]: the store on openraft. [`raft::node`] has its read and write paths.
//! * [`storage`]: how a node keeps its state on a disk.
//! * [`dual_primary`]: failover after a timeout, without consensus.
//!
//! None of these knows the testbed. The module `simulation`, behind the feature of that name, runs them in the deterministic
//! simulator, and `crates/server` runs the same code on real machines.

pub mod dual_primary;
mod encoding;
pub mod host;
pub mod kv;
pub mod raft;
pub mod shared;
#[cfg(feature = "simulation")]
pub mod simulation;
pub mod storage;

#[cfg(feature = "simulation")]
pub use simulation::{DUAL_PRIMARY, RAFT, RAFT_LOCAL_READS, SYSTEMS};
