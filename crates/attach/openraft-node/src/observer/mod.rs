//! Wrappers that record the storage calls of a node, so that Raft's invariants and the storage contract can be checked.
//!
//! The wrappers sit outside the store, so they see every call even if the store is buggy. openraft's metrics alone would
//! not do, because they coalesce updates and would miss short leaderships.
//!
//! They pass every call on unchanged. Their own calls only read the log: at the start, and after a truncation or purge.

mod call_delays;
mod expected_log;
mod expected_state;
mod expected_votes;
mod flush_callback;
mod flush_delay;
mod log_observer;
mod node_observer;
mod observed_log;
mod observed_state_machine;
mod storage_contract;
mod storage_mismatch;
mod trace_ids;

pub use node_observer::Observer;
pub use observed_log::ObservedLog;
pub use observed_state_machine::{ObservedBuilder, ObservedStateMachine};
