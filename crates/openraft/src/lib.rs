//! Tests the log store and the state machine of an application on openraft 0.10, under generated faults.
//!
//! Implement [`Application`], and return it from a function with the [`macro@test`] attribute. schism then runs clusters
//! of it on turmoil's network, and checks Raft's invariants, the storage contract, the states and the responses.
//!
//! Here, `Store` is both the log store and the state machine of a key-value store:
//!
//! ```test_harness
//! # #![cfg(all(target_os = "linux", target_env = "gnu"))]
//! # #[path = "../tests/applications/store.rs"]
//! # mod store;
//! # use store::{Put, Store, TypeConfig};
//! # fn open_store(disk: &Disk) -> std::io::Result<Store> {
//! #     Ok(Store::open(disk.keep("store", Default::default), None))
//! # }
//! use proptest::{collection::hash_map, strategy::Strategy};
//! use schism_openraft::{Application, Disk};
//! use std::collections::HashMap;
//!
//! struct KeyValue;
//!
//! impl Application for KeyValue {
//!     type Config = TypeConfig;
//!     type Log = Store;
//!     type StateMachine = Store;
//!     type State = HashMap<u32, u64>;
//!
//!     fn node(&self, number: u64) -> (String, ()) {
//!         (format!("node-{number}"), ())
//!     }
//!
//!     async fn open(&self, disk: &Disk) -> std::io::Result<(Store, Store)> {
//!         let store = open_store(disk)?;
//!         Ok((store.clone(), store))
//!     }
//!
//!     fn commands(&self) -> impl Strategy<Value = Put> {
//!         hash_map(0..5u32, 0..100u64, 1..3).prop_map(Put)
//!     }
//!
//!     async fn state(&self, store: &Store) -> HashMap<u32, u64> {
//!         store.values().await
//!     }
//! }
//!
//! #[schism_openraft::test(cases = 10)]
//! fn store_is_safe() -> KeyValue {
//!     KeyValue
//! }
//! ```
//!
//! To test the application's own network and server too, write a `schism::Service`, and wrap its storage with an
//! [`Observer`]. In the repository, `docs/guides/openraft.md` is the tutorial, and `docs/reference/stability.md` lists
//! what later versions keep.

mod application;
mod checker;
mod cluster;
mod commands;
mod committed_log;
mod disk;
mod members;
mod message_table;
mod node_process;
mod observations;
mod recorded_state_machine;
mod reference;
mod responders;
mod run_state;
mod test_entry;

pub use application::{Application, Command, Node, SnapshotData};
pub use disk::Disk;
pub use schism_disk::crash_model::CrashModel;
pub use schism_faults::kinds::FaultKindId;
pub use schism_macros::openraft_test as test;
pub use schism_openraft_node::observer::{ObservedLog, ObservedStateMachine, Observer};
pub use schism_raft_network::SupportedTypeConfig;

/// The items to which the test attribute expands.
#[doc(hidden)]
pub mod __private {
    pub use crate::test_entry::run_test;
    pub use schism_service::TestLocation;
}
