//! The key-value store: its operations, and the state machine that every built-in system replicates.

pub mod store;

pub use schism_trace::kv::*;
pub use store::{ApplyResult, KvStore};
