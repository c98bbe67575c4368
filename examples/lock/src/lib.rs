//! Locks with fencing tokens, replicated over three nodes. Any node serves requests, and a majority must agree.
//!
//! Each lock is a separate register, as in CASPaxos (Rystsov, <https://arxiv.org/abs/1802.07000>). A node reads the
//! lock's state from a majority, changes it, and has a majority accept the result under a unique ballot. There is no
//! leader and no log. A read takes the same two round trips as a write.
//!
//! * [`messages`]: the wire format.
//! * [`acceptor`]: a node's durable state.
//! * [`proposer`]: the protocol that changes a lock.
//! * [`service`]: the gRPC services.
//!
//! Locks never expire. An abandoned lock must be released on behalf of its holder.

pub mod acceptor;
pub mod messages;
pub mod proposer;
pub mod service;

/// The code that tonic generates from `build.rs`.
pub mod wire {
    #![allow(clippy::all)]
    /// The client API.
    pub mod locks {
        include!(concat!(env!("OUT_DIR"), "/lock.Locks.rs"));
    }
    /// The RPCs between nodes.
    pub mod acceptors {
        include!(concat!(env!("OUT_DIR"), "/lock.Acceptors.rs"));
    }
}

/// A bug that can be injected into the service. Each of these has occurred in real services.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedBug {
    /// A node grants a lock as soon as its own acceptor has accepted the grant, without waiting for a majority.
    GrantsWithoutQuorum,
    /// The acceptor state is kept only in memory and is lost on restart.
    VolatileAcceptor,
    /// A release frees a lock even if another client now holds it.
    ReleaseIgnoresHolder,
}
