//! A key-value store for openraft, on two storage engines.
//!
//! * [`LogStore`] stores the vote and the log.
//! * [`StateMachine`] applies each [`Command`] and stores snapshots.
//! * [`Engine`] is what both need from a database. It is a trait object, so that openraft is compiled only once.
//! * [`Fjall`] is an engine, and so is `Rocks` with the feature `rocksdb`.
//!
//! There is no network and no server.

mod engine;
mod fjall;
mod log;
#[cfg(feature = "rocksdb")]
mod rocks;
mod state_machine;

pub use crate::engine::{Batch, Durability, Engine, Rows, Table};
pub use crate::fjall::Fjall;
pub use crate::log::LogStore;
#[cfg(feature = "rocksdb")]
pub use crate::rocks::Rocks;
pub use crate::state_machine::{Command, SnapshotBuilder, StateMachine, Values};

openraft::declare_raft_types!(
    /// The store's types for openraft. The response to a command is the previous value of its key.
    pub TypeConfig: D = Command, R = Option<String>
);
