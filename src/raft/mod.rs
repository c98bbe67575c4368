//! A replicated key-value store built on openraft.
//!
//! A put passes through these modules, in this order:
//!
//! * [`node`]: starts a node, and serves its clients and peers.
//! * [`log_store`]: the log, the vote and the snapshot, on the node's [`storage`](crate::storage).
//! * [`transport`]: the messages between nodes, as bytes. [`schism_raft_network`] decides when they are sent again.
//! * [`state_machine`]: applies committed entries to the [`KvStore`](crate::kv::KvStore), and builds snapshots.
//!
//! The others are:
//!
//! * [`node_id`]: the ID of a member, which changes with its disk.
//! * [`type_config`]: openraft's type parameters.
//! * `witness`: a voter that serves no clients.

pub mod log_store;
pub mod node;
pub mod node_id;
pub mod state_machine;
pub mod transport;
pub mod type_config;
mod witness;
