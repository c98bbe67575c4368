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
//!     async fn state(&self, store: &Store) -> std::io::Result<HashMap<u32, u64>> {
//!         Ok(store.values().await)
//!     }
//! }
//!
//! #[schism_openraft::test(cases = 10)]
//! fn store_is_safe() -> KeyValue {
//!     KeyValue
//! }
//! ```
//!
//! Storage that uses threads or C code, as RocksDB, fjall, `spawn_blocking` and `tokio::fs` do, needs the feature `threads`
//! and the attribute `#[schism_openraft::test(threads = true)]`.
//!
//! To test the application's own network and server too, write a `schism::Service`, and wrap its storage with an
//! [`Observer`]. In the repository, `docs/guides/openraft.md` is the tutorial, and `docs/reference/stability.md` lists
//! what later versions keep.

mod application;
mod checker;
mod cluster;
mod commands;
mod committed_log;
mod config;
mod disk;
mod durability;
mod entry_serialization;
mod members;
mod message_table;
mod node;
mod node_process;
mod observations;
mod portable_snapshots;
mod recorded_state_machine;
mod reference;
mod responders;
mod run_state;
mod snapshot_diagnosis;
mod state_check;
mod state_machine;
mod storage;
mod summary;
mod test_entry;
#[cfg(feature = "threads")]
mod threads;

pub use application::{Application, Command, SnapshotData};
pub use disk::Disk;
pub use node::{Node, StateReader};
pub use portable_snapshots::PortableSnapshots;
pub use schism_disk::crash_model::CrashModel;
pub use schism_faults::kinds::FaultKindId;
pub use schism_macros::openraft_test as test;
pub use schism_openraft_node::observer::{ObservedLog, ObservedStateMachine, Observer};
pub use schism_raft_network::SupportedTypeConfig;

/// The items to which the test attribute expands.
#[doc(hidden)]
pub mod __private {
    pub use crate::__run_test_in_process as run_test_in_process;
    pub use crate::__run_test_with_threads as run_test_with_threads;
    pub use crate::entry_serialization::{SerdeProbe, WithoutSerde};
    pub use crate::test_entry::run_test;
    #[cfg(feature = "threads")]
    pub use crate::threads::entry as threads;
    pub use schism_service::TestLocation;
}

#[doc(hidden)]
#[macro_export]
macro_rules! __run_test_in_process {
    ($location:expr, $cases:expr, $factory:expr) => {{
        #[allow(unused_imports)]
        use $crate::__private::WithoutSerde as _;

        let check_entry = $crate::__private::SerdeProbe::new($factory).entry_check();
        $crate::__private::run_test($location, $cases, $factory, check_entry)
    }};
}

#[cfg(feature = "threads")]
#[doc(hidden)]
#[macro_export]
macro_rules! __run_test_with_threads {
    ($location:expr, $cases:expr, $factory:expr) => {{
        #[allow(unused_imports)]
        use $crate::__private::threads::WithoutClone as _;

        let clone = $crate::__private::threads::CloneProbe::new($factory).clone_function();
        $crate::__private::threads::run_test($location, $cases, $factory, clone)
    }};
}

#[cfg(not(feature = "threads"))]
#[doc(hidden)]
#[macro_export]
macro_rules! __run_test_with_threads {
    ($($arguments:tt)*) => {
        ::core::compile_error!("`threads = true` needs `features = [\"threads\"]` on the dependency `schism-openraft`")
    };
}
