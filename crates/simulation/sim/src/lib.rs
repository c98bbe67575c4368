//! The schism simulator: hosts, links, disks, clocks and fault injection.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! Tests should depend on the `schism` crate, which re-exports what they need. Each module imports only those below it:
//!
//! * [`sim`]: the turmoil-based and event-driven simulators.
//! * [`net`]: sockets with tokio's interface.
//! * [`host`]: the handle through which a node uses the modules below, and the state that connects them.
//! * [`network`] and [`disk`]: the links and protocols, and the storage of each node.
//! * [`executor`] and [`clock`]: processes with their tasks, and local time.
//! * `context`: the seed, the hosts, the event log and the active faults of a run.
//! * [`environment`]: what the real machine lacks.
//! * `mutex`: locking of shared state.

pub mod clock;
mod context;
pub mod disk;
pub mod environment;
pub mod executor;
pub mod host;
mod mutex;
pub mod net;
pub mod network;
pub mod sim;
