//! The key-value store with other replication designs, on raft-rs, and with injected bugs.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.

pub mod systems;
