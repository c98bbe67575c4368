//! The error type for runs on real processes.

use schism_run::{ErrorClass, RunError};
use schism_system_file::clients::ClientFailure;
use std::io;

/// An error that prevents a run on real processes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RealRunError {
    /// The network could not be set up.
    #[error("cannot set up the network: {0}")]
    Network(io::Error),
    /// The machine's files could not be protected.
    #[error("cannot make the machine's files read-only, which needs mount_setattr(2) of Linux 5.12: {0}")]
    Protection(io::Error),
    /// A node process could not be started or exited unexpectedly.
    #[error("{0}")]
    Node(String),
    /// A client failed.
    #[error(transparent)]
    Client(#[from] ClientFailure),
    /// The cluster did not become ready.
    #[error("the cluster did not become ready: {0}")]
    NotReady(String),
    /// The task of a client panicked.
    #[error("a client panicked")]
    ClientPanicked,
    /// The trace has grown too long.
    #[error("the run exceeded the event limit; shorten the scenario")]
    TooManyEvents,
    /// The harness failed.
    #[error("{0}")]
    Harness(String),
}

impl From<RealRunError> for RunError {
    fn from(error: RealRunError) -> RunError {
        let class = match error {
            RealRunError::Network(_)
            | RealRunError::Protection(_)
            | RealRunError::ClientPanicked
            | RealRunError::TooManyEvents
            | RealRunError::Harness(_) => ErrorClass::Internal,
            RealRunError::Node(_) | RealRunError::Client(_) | RealRunError::NotReady(_) => ErrorClass::UnusableSystem,
        };
        RunError::new(class, error)
    }
}
