//! A service registry, replicated with openraft, that maps service names to addresses.
//!
//! * [`type_config`]: the replicated command and the openraft types.
//! * [`log_store`], [`state_machine`]: in-memory storage.
//! * [`in_process_network`]: an in-process network.
//! * [`node`]: a running node and the client protocol.

pub mod in_process_network;
pub mod log_store;
pub mod node;
pub mod state_machine;
pub mod type_config;
