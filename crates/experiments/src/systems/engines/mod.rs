//! The key-value store, implemented on third-party consensus engines. It uses the same commands, sessions, storage and
//! clients as the openraft systems.
//!
//! These engines perform no I/O. A node feeds them messages and ticks, persists their state, and sends their output.
//!
//! * [`raft_rs`]: TiKV's Raft implementation.
//! * [`omnipaxos`]: Sequence Paxos.
//! * `cluster_nodes`: the nodes of a cluster.
//! * `node_event_loop`: the engine-independent node.
//! * `peer_mailbox`: one-way messages over the host's RPC transport.
//! * `pending_requests`: client requests that await a response.

mod cluster_nodes;
mod node_event_loop;
pub(crate) mod omnipaxos;
mod peer_mailbox;
mod pending_requests;
pub(crate) mod raft_rs;

#[cfg(test)]
mod tests;
