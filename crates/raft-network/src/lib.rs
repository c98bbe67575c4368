//! The part of a node that openraft leaves to the application, and that does not depend on its data: the RPCs and the
//! administration of members. It uses nothing of the testbed. The Raft store runs on it, both in the simulator and on real
//! machines, and so do the applications that `schism-openraft` tests.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! * [`transport`]: the messages, and the trait that delivers them.
//! * [`network`]: sends and handles them, with timeouts and retries.
//! * `append_pipeline`: pipelined replication.
//! * `quorum_probe`: silences a leader that has lost its quorum.
//! * [`config`]: the options of openraft on which these rely.
//! * [`founding`]: the first configuration of a cluster.
//! * [`membership`] and [`leadership`]: the requests of an administrator.

mod append_pipeline;
pub mod config;
pub mod founding;
pub mod leadership;
pub mod membership;
pub mod network;
mod quorum_probe;
pub mod transport;
mod type_config;

pub use type_config::SupportedTypeConfig;

use std::sync::{Mutex, MutexGuard};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing should panic while it holds a lock")
}
