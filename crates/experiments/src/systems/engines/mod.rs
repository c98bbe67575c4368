//! The store on third-party engines, with the same commands, sessions, storage and clients as the openraft systems.
//!
//! These engines perform no I/O. A node feeds them messages and ticks, persists their state, and sends their output.
//!
//! * [`raft_rs`]: TiKV's Raft implementation.
//! * [`omnipaxos`]: Sequence Paxos.
//! * `cluster`: the nodes of a cluster.
//! * `node`: the engine-independent node.
//! * `mailbox`: one-way messages over the host's RPC transport.
//! * `pending`: client requests that await a response.

mod cluster;
mod mailbox;
mod node;
pub(crate) mod omnipaxos;
mod pending;
pub(crate) mod raft_rs;

#[cfg(test)]
mod tests;
