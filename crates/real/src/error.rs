//! Why a run on real processes cannot be made.

use schism::host::processes::Panic;
use std::io;
use std::net::Ipv4Addr;

/// Why there is no run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RealError {
    /// The kernel or the distribution does not let this user make namespaces.
    #[error("{0}")]
    Forbidden(String),
    /// A network cannot be made.
    #[error("the network cannot be made: {0}")]
    Network(io::Error),
    /// A node's process cannot be started, or has ended by itself.
    #[error("{0}")]
    Node(String),
    /// A node of our own systems has panicked.
    #[error("{} panicked: {}", .0.host, .0.said)]
    Panicked(Panic),
    /// An adapter exited, hung or broke the protocol.
    #[error("the adapter on {host} {problem}; its standard error ends with:\n{stderr}")]
    Adapter { host: Ipv4Addr, problem: String, stderr: String },
    /// An adapter did not start, usually because its client library is missing.
    #[error("the adapter did not start: {problem}\nInstall what it needs with: {install}")]
    AdapterStart { problem: String, install: String },
    /// The cluster did not come up.
    #[error(
        "the cluster did not get ready within two minutes: {ready} of {nodes} nodes know all the others, and {leaders} say \
         that they lead; the last error was: {last_error}"
    )]
    NotReady {
        /// Nodes that know all the others.
        ready: usize,
        /// All nodes.
        nodes: usize,
        /// Nodes that say that they lead.
        leaders: usize,
        /// Why the last failed status request failed.
        last_error: String,
    },
    /// The harness failed.
    #[error("{0}")]
    Harness(String),
}
