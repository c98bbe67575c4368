//! The integration tests of the Raft store, dual-primary, the simulators and the scenarios. See also `extended.rs`.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "the services under test are ordinary tokio code"
)]

#[cfg(not(tokio_unstable))]
compile_error!(
    "the tests must be built with `--cfg tokio_unstable`, or seeds do not replay; the repository's \
     .cargo/config.toml sets it, but RUSTFLAGS or your own config overrides that, so add `--cfg tokio_unstable` \
     there"
);

mod database_crash_recovery;
mod disk_storage;
mod dual_primary;
mod event_format;
mod fault_effects;
mod link_faults;
mod livelock;
mod maximal_integers;
mod one_build;
mod raft_store;
mod safety_and_liveness_properties;
mod scenario_errors;
mod scenario_files;
mod simulator_agreement;
mod ticket_sale;
mod tidy;
mod triggered_faults;
