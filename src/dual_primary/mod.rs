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

pub use node::{Node, PersistentState};
pub use shard_layout::{Claim, Config, ShardLayout, Site, SiteRole};
