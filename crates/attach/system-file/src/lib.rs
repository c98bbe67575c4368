//! Tests unmodified servers. A *system file* describes the programs of a node and the protocol of its clients;
//! `docs/reference/system-files.md` in the repository specifies the format.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! [`SystemFile`] is a [`Service`](schism_service::Service), so the file that the `schism` command runs is also a test.
//! The modules are the parts that `schism-wall-clock` reuses to run the same file in real time.

// * `spec`, `http_spec`: the contents of a file. `parse` reads and validates them.
// * `service`: runs the programs as simulated processes.
// * `operator`: runs the set-up and the operator's commands. `members` changes the membership with them.
// * `clients`: the HTTP, etcd, NATS and Redis clients, and adapters for other protocols.
// * `simulated_hosts`: the sockets and adapters of those clients in a simulation.
// * `role_monitor`: polls the roles and the readiness of the nodes.

pub mod clients;
mod http_spec;
mod members;
pub mod operator;
mod parse;
pub mod role_monitor;
mod service;
mod simulated_hosts;
pub mod spec;

pub use service::{SystemFile, register_systems};
