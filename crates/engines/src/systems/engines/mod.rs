//! The key-value store, implemented on third-party consensus engines. It uses the same commands, sessions, storage and
//! clients as the openraft systems.
//!
//! These engines perform no I/O. A node feeds them messages and ticks, persists their state, and sends their output.
//!
//! * [`raft_rs`]: TiKV's Raft implementation.
//! * `omnipaxos` (feature `engines`): Sequence Paxos.
//! * `cluster_nodes`: the nodes of a cluster.
//! * `node_event_loop`: the engine-independent node.
//! * `peer_mailbox`: one-way messages over the host's RPC transport.
//! * `datagram_link`: one-way messages as datagrams.
//! * `pending_requests`: client requests that await a response.

mod cluster_nodes;
mod datagram_link;
mod node_event_loop;
#[cfg(feature = "engines")]
pub(crate) mod omnipaxos;
mod peer_mailbox;
mod pending_requests;
pub(crate) mod raft_rs;
