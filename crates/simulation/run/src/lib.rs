//! One run: it starts a system and its clients in the simulator, and decides the verdict.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! A system implements [`systems::Cluster`]. This crate contains none: the Raft store and dual-primary are in `schism-kv`.
//!
//! [`run`] is a pure function of its inputs. The modules follow its stages:
//!
//! 1. [`systems`]: the interface of a system, and the registry that finds one by name.
//! 2. [`generator`]: fits the scenario to the system, and generates the operations and faults of a seed.
//! 3. [`plan`], `execute`, [`clients`]: validates them as a recording, so that whatever can run can be loaded, and
//!    runs them.
//! 4. [`verdict`]: runs the checks, counts the evidence for each property, and finds the requirements that were not met.
//! 5. [`metrics`]: the availability, the latency and the coverage points that the run reached.
//!
//! [`cluster_state`] reads from a trace who led and what each node held. [`progress`] reports a slow run from another thread.

pub mod clients;
pub mod cluster_state;
mod error;
mod execute;
pub mod generator;
pub mod metrics;
pub mod plan;
pub mod progress;
pub mod systems;
pub mod verdict;

pub use error::{ErrorClass, RunError, panic_message};
pub use execute::{
    RunHooks, execute, execute_catching_panics, execute_target, execute_target_with_hooks, execute_with_hooks,
};
pub use generator::generate;
pub use plan::RunPlan;
pub use systems::registry::{System, SystemDescriptor, SystemError, SystemKind};
pub use systems::run_target::{RunOptions, RunTarget};
pub use verdict::inconclusive::{InconclusiveReason, UnmetRequirement};
pub use verdict::key_value_workload::KeyValueWorkload;
pub use verdict::outcome::{
    CompletedRun, LivenessResult, OperationCounts, RunCounters, RunOutcome, ServerMessages, SiteAvailability,
    WriteOutage,
};
pub use verdict::property_table::{PropertyStatus, PropertyTable};
pub use verdict::second_leaders::{ConcurrentLeaders, WriteResponse};

use schism_scenario::Scenario;

/// Runs `scenario` on `system` with `seed`, and checks the result. This is [`generate`] followed by [`execute()`].
///
/// # Errors
/// Returns an error if either stage does.
///
/// # Panics
/// Panics if the system under test panics outside its nodes' processes.
pub fn run(scenario: &Scenario, system: System, seed: u64, options: &RunOptions) -> Result<CompletedRun, RunError> {
    execute(&generate(scenario.clone(), system, seed)?, system, options)
}
