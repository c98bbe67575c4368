//! All integration tests, one binary: openraft is monomorphised once.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "the services under test are ordinary tokio code"
)]

#[cfg(not(tokio_unstable))]
compile_error!(
    "the tests must be built with `--cfg tokio_unstable`, or no seed replays. The repository's .cargo/config.toml \
     sets it, but a RUSTFLAGS variable or a config of your own replaces that: add `--cfg tokio_unstable` there."
);

mod aimed;
mod database;
mod events;
mod faults;
mod harness;
mod leaks;
mod links;
mod livelock;
mod properties;
mod regressions;
mod sale;
mod scenario_errors;
mod scenario_files;
mod simulators;
mod storage;
mod streams;
mod tidy;
