//! The schism simulator: hosts, links, disks, clocks and fault injection.
//!
//! Tests should depend on the `schism` crate, which re-exports what they need. The modules, from the top layer down:
//!
//! * [`sim`]: the turmoil-based and event-driven executors.
//! * [`net`]: sockets with tokio's interface.
//! * [`host`]: the network, clock, disk and randomness of one node.
//! * [`fault`]: fault definitions and schedules.

pub mod fault;
pub mod host;
pub mod net;
pub mod sim;
