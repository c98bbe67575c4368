//! The integration tests of the harness for other services, of sockets, and of the additional built-in systems.
//!
//! A plain `cargo test` leaves them out to stay short. Run them with `cargo test --workspace --test extended`.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "the services under test are ordinary tokio code"
)]

mod harness;
mod nondeterminism_detection;
mod primary_backup;
mod process_failures;
mod quorum;
mod socket_conformance;
mod streams_and_datagrams;
