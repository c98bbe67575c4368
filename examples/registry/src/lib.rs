//! A service registry, replicated with openraft, that maps service names to addresses.
//!
//! * [`types`]: the replicated command and the openraft types.
//! * [`log`], [`state_machine`]: in-memory storage.
//! * [`router`]: an in-process network.
//! * [`node`]: a running node and the client protocol.

pub mod log;
pub mod node;
pub mod router;
pub mod state_machine;
pub mod types;
