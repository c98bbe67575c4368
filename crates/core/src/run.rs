//! Runs a scenario on a system with a given seed, and compares systems under the same schedule. A run is a pure
//! function of its inputs.

pub use crate::check::Verdict;
pub use crate::compare::{OperationDifference, SystemComparison, compare, compare_while};
pub use crate::plan::{RunPlan, build_deployment, build_plan};
pub use crate::runner::other_schedules::OtherSchedules;
pub use crate::sim::SimulatorKind;
pub use crate::systems::registry::{System, SystemDescriptor, SystemError, SystemKind};
pub use crate::systems::target_and_checker::{ModelCheckResult, ModelChecker, RunOptions, RunTarget};
pub use crate::verdict::inconclusive::{InconclusiveReason, UnmetRequirement};
pub use crate::verdict::outcome::{
    CompletedRun, LivenessResult, OperationCounts, RunCounters, RunOutcome, SiteAvailability, WriteOutage,
};
pub use crate::verdict::property_table::{PropertyStatus, PropertyTable};

use crate::clients::{Breakpoint, ClusterSimulation, EndCondition, InteractiveCustomers};
use crate::execute::failure_detection;
use crate::host::lock;
use crate::plan::build_valid_plan;
use crate::plan::measurement::{self, Measurement};
use crate::scenario::{Scenario, ScenarioError};
use crate::sim::{SimulationError, simulate_while};
use crate::systems::ExecutorRequirement;
use crate::verdict::{checks, process_failures};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Mutex;

/// An error that prevented a run from completing. It is caused by the harness or the scenario, never by the system
/// under test.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The scenario, or what the seed has generated from it, is invalid. A recording of the run could not be loaded.
    #[error("{}", .0.to_plain_text())]
    InvalidScenario(#[from] Box<ScenarioError>),
    /// The simulation failed.
    #[error(transparent)]
    Simulation(#[from] SimulationError),
    /// The system's external processes failed for a reason that does not depend on the seed.
    #[error("{0}")]
    ExternalFailure(String),
    /// The checker reported a linearizability violation, but the independent verifier rejected its witness.
    #[error(
        "internal error: the verifier rejected the witness of a linearizability violation ({0}); please \
         report this as a bug in schism, with the command and the seed"
    )]
    InvalidWitness(String),
}

impl RunError {
    /// Returns `true` if the cause is outside the scenario: a limit of the simulator, an external program that does not
    /// work, or a bug in the checker.
    pub fn is_external(&self) -> bool {
        matches!(
            self,
            RunError::ExternalFailure(_)
                | RunError::InvalidWitness(_)
                | RunError::Simulation(SimulationError::Aborted(_))
        )
    }
}

/// Runs `scenario` on `system` with `seed`, and checks the result.
///
/// # Errors
/// Returns an error if the scenario is invalid, or if the build is not deterministic.
///
/// # Panics
/// Panics if the system under test panics.
pub fn run(scenario: &Scenario, system: System, seed: u64, options: &RunOptions) -> Result<CompletedRun, RunError> {
    run_with_hooks(scenario, system, seed, options, RunHooks::default())
}

/// The ways in which a caller can take part in a run.
#[derive(Default)]
pub struct RunHooks<'a> {
    /// Called before each simulator step. The run is cancelled if it returns `false`.
    pub should_continue: Option<&'a dyn Fn() -> bool>,
    /// Ends the run soon after it holds. The safety of the run so far is checked, but such a run never passes.
    pub end_condition: Option<EndCondition>,
    /// The customers of a ticket sale. The result records their purchases and the faults that they injected.
    pub customers: Option<Rc<dyn InteractiveCustomers>>,
    /// The point at which the run stops. If the breakpoint ends the run, the error is [`SimulationError::Aborted`].
    pub breakpoint: Option<Breakpoint>,
}

/// Returns `scenario` with the [profile](measurement) of `system`, if it is adaptive. A process measures each system once.
/// If only one seed will be run, pass it as `only_seed`.
///
/// # Errors
/// Returns an error if the system cannot be run.
pub fn adapt_scenario(scenario: &Scenario, system: System, only_seed: Option<u64>) -> Result<Scenario, RunError> {
    /// The results by system and by the text of a measurement's scenario.
    static MEASURED: Mutex<BTreeMap<(System, String), Result<Measurement, String>>> = Mutex::new(BTreeMap::new());
    if !measurement::needs_profile(scenario) {
        return Ok(scenario.clone());
    }
    let measure = |probe: &Scenario, seed| {
        // Other threads wait for the measurement instead of repeating it.
        let (mut known, key) = (lock(&MEASURED), (system, probe.to_toml()));
        if !known.contains_key(&key) {
            let result = match run(probe, system, seed, &RunOptions::default()) {
                Err(error) if !error.is_external() => return Err(error),
                result => result.map(|run| Measurement::from(&run)).map_err(|error| error.to_string()),
            };
            known.insert(key.clone(), result);
        }
        known[&key].clone().map_err(RunError::ExternalFailure)
    };
    let cluster = create_target(scenario, system, 0).cluster;
    measurement::with_profile(scenario, &*cluster, only_seed, &measure, RunError::ExternalFailure)
}

/// Like [`run`], but lets the caller take part through `hooks`.
///
/// # Errors
/// Returns an error if [`run`] would, or if a hook cancels the run.
///
/// # Panics
/// Panics if the system under test panics.
pub fn run_with_hooks(
    scenario: &Scenario,
    system: System,
    seed: u64,
    options: &RunOptions,
    hooks: RunHooks<'_>,
) -> Result<CompletedRun, RunError> {
    let scenario = &adapt_scenario(scenario, system, Some(seed))?.sample_for_seed(seed);
    let plan = build_valid_plan(scenario, seed)?;
    let target = system.instantiate(scenario, &build_deployment(scenario, &plan));
    let mut run = run_plan(scenario, plan, &target, options, hooks)?;
    // The files of a simulated process are known exactly.
    if !run.inputs.has_processes() {
        run.inputs.programs.extend(system.program().iter().flat_map(|program| program.inputs.clone()));
    }
    Ok(run)
}

/// Instantiates `system` as [`run`] would for `scenario` and `seed`. Use the result for one call to [`run_target`].
pub fn create_target(scenario: &Scenario, system: System, seed: u64) -> RunTarget {
    let scenario = &scenario.sample_for_seed(seed);
    system.instantiate(scenario, &build_deployment(scenario, &build_plan(scenario, seed)))
}

/// Like [`run`], but with a target that the caller supplies.
///
/// # Errors
/// Returns an error if [`run`] would.
///
/// # Panics
/// Panics if the system under test panics.
pub fn run_target(
    scenario: &Scenario,
    target: &RunTarget,
    seed: u64,
    options: &RunOptions,
) -> Result<CompletedRun, RunError> {
    let scenario = &scenario.sample_for_seed(seed);
    run_plan(scenario, build_valid_plan(scenario, seed)?, target, options, RunHooks::default())
}

fn run_plan(
    scenario: &Scenario,
    mut plan: RunPlan,
    target: &RunTarget,
    options: &RunOptions,
    RunHooks { should_continue, end_condition, customers, breakpoint }: RunHooks<'_>,
) -> Result<CompletedRun, RunError> {
    let properties = target.cluster.properties();
    if properties.executor == ExecutorRequirement::Fast {
        plan.spec.simulator = SimulatorKind::Fast;
    }
    plan.extend_recovery(properties.election_timeout);
    let is_interactive = customers.is_some();
    let mut clients = ClusterSimulation::new(&plan.spec, &plan.load, target.cluster.clone(), customers);
    clients.describes_messages = options.describes_messages;
    clients.breakpoint = breakpoint.into();
    clients.end_condition =
        end_condition.or_else(|| scenario.is_sampled.then(|| failure_detection::has_failed(&plan, target)));
    let clients = Rc::new(clients);
    let cluster = &target.cluster;
    let keep_running = || should_continue.is_none_or(|hook| hook()) && cluster.external_failure().is_none();
    let simulated = simulate_while(&plan.spec, &clients, &keep_running);
    let (purchases, attempts, report) = (clients.take_sale_script(), clients.take_attempts(), clients.take_report());
    drop(clients);
    if is_interactive {
        plan.load.script = purchases;
    }
    let check_external_failure =
        || cluster.external_failure().map_or(Ok(()), |reason| Err(RunError::ExternalFailure(reason)));
    // A program that the simulator has given up on also looks like one that has failed.
    if !matches!(simulated, Err(SimulationError::Aborted(_))) {
        check_external_failure()?;
    }
    let (mut output, history) = simulated?;
    plan.spec.schedule = std::mem::take(&mut output.schedule);
    let refused_calls = process_failures::suspect_calls(&output, &history);
    let run = checks::check_run(scenario, target, plan, (output, history, report), options)?;
    check_external_failure()?;
    process_failures::check_blame(&run.outcome.violations, &refused_calls).map_err(RunError::ExternalFailure)?;
    Ok(CompletedRun { attempts, ..run })
}
