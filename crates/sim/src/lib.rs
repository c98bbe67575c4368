//! The simulator of schism: hosts, links, disks and clocks, and the faults that act on them.
//!
//! Depend on the `schism` crate, which re-exports what a test needs. From the top:
//!
//! * [`sim`]: the executors, on turmoil and event-driven.
//! * [`net`]: sockets with tokio's interface.
//! * [`host`]: network, clock, disk and randomness of one node.
//! * [`fault`]: faults as data.

pub mod fault;
pub mod host;
pub mod net;
pub mod sim;
