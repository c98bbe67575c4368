//! The error type for runs on real processes.

use schism::host::process_table::NodePanic;
use std::io;
use std::net::Ipv4Addr;

/// An error that prevents a run on real processes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RealRunError {
    /// The kernel or the distribution does not allow this user to create namespaces.
    #[error("{0}")]
    NamespacesForbidden(String),
    /// The network could not be set up.
    #[error("cannot set up the network: {0}")]
    Network(io::Error),
    /// A node process could not be started or exited unexpectedly.
    #[error("{0}")]
    Node(String),
    /// A built-in node panicked.
    #[error("{} panicked: {}", .0.host, .0.message)]
    Panicked(NodePanic),
    /// An adapter exited, hung or broke the protocol.
    #[error("the adapter on {host} {problem}; its standard error ends with:\n{stderr}")]
    Adapter { host: Ipv4Addr, problem: String, stderr: String },
    /// An adapter did not start, usually because its client library is missing.
    #[error("the adapter did not start: {problem}\nInstall its dependencies with: {install}")]
    AdapterStart { problem: String, install: String },
    /// The cluster did not become ready.
    #[error("the cluster did not become ready within two minutes: {0}")]
    NotReady(String),
    /// The harness failed.
    #[error("{0}")]
    Harness(String),
}
