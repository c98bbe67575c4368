//! The schism simulator: hosts, links, disks, clocks and fault injection.
//!
//! Tests should depend on the `schism` crate, which re-exports what they need. The modules, from the top layer down:
//!
//! * [`sim`]: the turmoil-based and event-driven executors.
//! * [`net`]: sockets with tokio's interface.
//! * [`host`]: the handle through which a node uses its [`network`], [`disk`], [`clock`] and [`executor`].
//! * [`fault`]: fault definitions and schedules.

pub mod clock;
pub mod disk;
pub mod executor;
pub mod fault;
pub mod host;
pub mod net;
pub mod network;
pub mod sim;
