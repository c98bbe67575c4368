//! The core of the schism testbed: it runs a system, decides the verdict, and reports it.
//!
//! A system implements [`systems::Cluster`]. This crate contains none: the Raft store and dual-primary are in `schism-kv`.
//! To test a service, use the `schism` crate, which adds a smaller interface and `#[schism::test]`.

#[doc(hidden)]
pub mod clients;
#[doc(hidden)]
pub mod report;
pub mod run;
pub mod scenario;
#[doc(hidden)]
pub mod shrink;
#[doc(hidden)]
pub mod sweep;
pub mod systems;

#[doc(no_inline)]
pub use schism_check_core::{self as check, history};
#[doc(hidden)]
pub use schism_sim::{buggify, clock, disk, executor, net, network, sim, sometimes};
#[doc(no_inline)]
pub use schism_trace::{self as trace, kv, rng};

/// Fault definitions. See `docs/reference/faults.md` in the repository for a description of each kind.
pub mod fault {
    #[doc(inline)]
    pub use schism_sim::fault::kinds;
    #[doc(inline)]
    pub use schism_sim::fault::schedule::{Fault, Target};
    #[doc(hidden)]
    pub use schism_sim::fault::*;
}

/// The interface between a node and the simulation: network, clock, disk, randomness and tasks.
pub mod host {
    #[doc(hidden)]
    pub use schism_sim::host::*;
    #[doc(inline)]
    pub use schism_sim::{
        disk::block_device, host::Host, network::datagram_socket, network::stream, network::stream_listener,
    };
}
