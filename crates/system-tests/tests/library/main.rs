//! The integration tests of the harness for other services, and of sockets.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "the services under test are ordinary tokio code"
)]

mod harness;
mod nondeterminism_detection;
mod process_failures;
mod session_store;
mod socket_conformance;
mod streams_and_datagrams;
