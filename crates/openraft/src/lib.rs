//! Storage wrappers for testing applications built on openraft 0.10. They enable the Raft invariant checks and apply
//! disk faults to an in-memory log.
//!
//! Wrap the log in [`ObservedLog`] and the state machine in [`ObservedStateMachine`]. Then run [`observe_node`]. With
//! schism's `interpose` feature, openraft's tokio runtime uses the seed and simulated time, and a network built on
//! `schism::net` sockets is subject to network faults. See `examples/openraft` for a complete test.
//!
//! The wrappers sit outside the store, so they see every call even if the store is buggy. openraft's metrics
//! alone would not do, because they coalesce updates and would miss short leaderships.
//!
//! The application's node IDs must name hosts (see [`HostedNodeId`]), and its types be a [`SupportedTypeConfig`].

mod flush_callback;
mod flush_delay;
mod log_observer;
mod node_observer;
mod observed_log;
mod observed_state_machine;
mod storage_contract;
mod trace_ids;

pub use node_observer::observe_node;
pub use observed_log::ObservedLog;
pub use observed_state_machine::ObservedStateMachine;
pub use trace_ids::{HostedNodeId, SupportedTypeConfig, host_id, log_position, node_id};
