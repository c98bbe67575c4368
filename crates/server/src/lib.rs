//! Runs the stores of [`schism_kv`] on real machines. `docs/reference/server.md` describes the commands and the HTTP interface.
//!
//! This library is internal to the executable `schism-server`, and any release may change it.
//!
//! * [`serve`]: the options of `serve`, and the start and stop of one node.
//! * `local_cluster`: starts several nodes as processes on this machine.
//! * `store`: either of the two stores, with its status and its members.
//! * `machine`: the stores' `Host` trait, on tokio.
//! * `data_dir`: the lock, the identity and the journal of a node.
//! * [`peers`]: requests between nodes, over TCP.
//! * `http`: requests from clients.
//! * [`kv`]: the client behind the subcommand `kv`. `http_client` sends its requests.
//!
//! As in the simulator, all tasks of a node run on one thread. Only the disk has another.

mod address;
mod data_dir;
pub mod error;
mod http;
mod http_client;
pub mod kv;
mod listener;
mod local_cluster;
mod machine;
pub mod peers;
pub mod serve;
mod store;
