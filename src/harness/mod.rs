//! A harness for testing your own service with `cargo test`.
//!
//! Implement [`Service`], and then define a test with the attribute:
//!
//! ```ignore
//! #[schism::test(scenario = "sims/cut.toml", seeds = 50)]
//! fn no_order_is_lost() -> Shop {
//!     Shop::default()
//! }
//! ```
//!
//! Each seed runs the scenario once, with the service's nodes on simulated hosts, scripted clients, and injected
//! faults. A failing run is minimized, saved to a file, and reported together with the command that reproduces it. See
//! `docs/guides/test-a-service.md` for a tutorial.
//!
//! [`prelude`] exports the types that a test needs, and [`models`] provides models for common kinds of service.

mod attempts;
mod coverage_summary;
mod failure;
mod failure_report;
mod model_checker;
pub mod models;
mod node_output;
pub mod prelude;
mod progress;
mod repro_command;
mod runner;
mod script_state;
mod scripted_cluster;
mod scripted_run;
mod service;
mod service_adapter;
mod settings;
mod simulation_test;
mod system_adapter;
mod test_driver;

#[doc(inline)]
pub use crate::run::vacuity::tally::InconclusivePolicy;
pub use models::KeyValue;
pub use scripted_cluster::{Cluster, FaultHandle, HostNames, TestReturn};
pub use service::{CallRequest, CallResult, ClientError, Service, WorkloadModel};
pub use service_adapter::TestTarget;
#[doc(hidden)]
pub use service_adapter::{TestInstance, service_target};
pub use settings::{Isolation, TestLocation};
pub use simulation_test::SimulationTest;
