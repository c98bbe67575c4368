//! Runs a user's [`Service`] from `cargo test`. The crate `schism` exports the part that users need.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! Each seed runs the scenario once, with the service's nodes on simulated hosts, scripted clients, and injected
//! faults. A failing run is minimized, saved to a file, and reported together with the command that reproduces it.

// rustdoc does not receive `RUSTFLAGS`.
#[cfg(not(any(
    tokio_unstable,
    all(feature = "interpose", target_os = "linux", target_env = "gnu"),
    doc,
    doctest
)))]
compile_error!(
    "runs would not be deterministic. On Linux, enable schism's default feature `interpose`. On other platforms, \
     add to .cargo/config.toml: [build] rustflags = [\"--cfg\", \"tokio_unstable\"] (the RUSTFLAGS environment \
     variable overrides this setting)"
);

mod attempt_report;
mod build_directory;
mod cluster_layout;
mod consistency;
mod coverage_summary;
mod failure_report;
mod isolated_runner;
mod missing_tests;
mod node_logs;
#[cfg(feature = "process")]
mod placeholder_definitions;
#[cfg(feature = "process")]
mod program;
mod progress_line;
mod repro_command;
mod scripted_cluster;
mod scripted_run;
mod scripted_test_state;
mod search_runner;
mod service_adapter;
mod service_traits;
mod site_coverage;
mod test_driver;
mod test_entry;
mod test_failure;
mod test_settings;

pub use cluster_layout::{ClusterLayout, InitialLeader, NodeGroup, NodeSelection};
pub use consistency::Consistency;
#[cfg(feature = "process")]
pub use placeholder_definitions::{ListDefinition, PlaceholderDefinitions};
#[cfg(feature = "process")]
pub use program::{ExpandedProgram, Program, ProgramError, StopSignal};
pub use scripted_cluster::{Cluster, FaultHandle, HostNames, TestReturn};
pub use search_runner::SearchRunner;
pub use service_adapter::{TestInstance, TestTarget, run_target_for_service};
pub use service_traits::{CallRequest, CallResult, ClientError, Service, default_properties};
pub use test_settings::{Isolation, TestLocation, TestSettings};
