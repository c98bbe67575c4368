//! Runs a scenario on a system with a given seed, and compares systems under the same schedule. A run is a pure
//! function of its inputs.

pub use crate::error::{ErrorClass, RunError};
pub use crate::execute::{RunHooks, execute, execute_target, execute_target_with_hooks, execute_with_hooks};
pub use crate::plan::{RunPlan, generate};
pub use crate::systems::registry::{System, SystemDescriptor, SystemError, SystemKind};
pub use crate::systems::target_and_checker::{ModelCheckResult, ModelChecker, RunOptions, RunTarget};
pub use crate::verdict::inconclusive::{InconclusiveReason, UnmetRequirement};
pub use crate::verdict::outcome::{
    CompletedRun, LivenessResult, OperationCounts, RunCounters, RunOutcome, SiteAvailability, WriteOutage,
};
pub use crate::verdict::property_table::{PropertyStatus, PropertyTable};
pub use crate::verdict::second_leaders::{ConcurrentLeaders, WriteResponse};

use schism_scenario::Scenario;

/// Runs `scenario` on `system` with `seed`, and checks the result. This is [`generate`] followed by [`execute`].
///
/// # Errors
/// Returns an error if either stage does.
///
/// # Panics
/// Panics if the system under test panics outside its nodes' processes.
pub fn run(scenario: &Scenario, system: System, seed: u64, options: &RunOptions) -> Result<CompletedRun, RunError> {
    execute(&generate(scenario.clone(), system, seed)?, system, options)
}
