//! Executes a run in a simulator, and passes its output to the checks.

mod certificate_hint;
mod failure_detection;

use crate::clients::{Breakpoint, ClusterSimulation, EndCondition, InteractiveCustomers};
use crate::panic_message;
use crate::systems::{ExecutorRequirement, SystemProperties};
use crate::verdict::{checks, unsupported_calls};
use crate::{CompletedRun, ErrorClass, RunError, RunOptions, RunPlan, RunTarget, System};
use schism_scenario::{HostSettings, RunSpec};
use schism_sim::sim::{AbortCause, SimulationError, SimulatorKind, simulate_while};
use std::borrow::Cow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

/// The ways in which a caller can take part in a run.
#[derive(Default)]
pub struct RunHooks<'a> {
    /// Called before each simulator step. The run is cancelled if it returns `false`.
    pub should_continue: Option<&'a dyn Fn() -> bool>,
    /// Ends the run soon after it holds. The safety of the run so far is checked, but such a run never passes.
    pub end_condition: Option<EndCondition>,
    /// The customers of a ticket sale. The result records their purchases and the faults that they injected.
    pub customers: Option<Rc<dyn InteractiveCustomers>>,
    /// The point at which the run stops. If the breakpoint ends the run, the error is [`ErrorClass::Cancelled`].
    pub breakpoint: Option<Breakpoint>,
}

/// Executes `spec` on a new instance of `system`, and checks the result.
///
/// # Errors
/// Returns an error if `spec` is invalid, so that its recording could not be loaded, or if the run has no verdict.
///
/// # Panics
/// Panics if the system under test panics outside its nodes' processes.
pub fn execute(spec: &RunSpec, system: System, options: &RunOptions) -> Result<CompletedRun, RunError> {
    execute_with_hooks(spec, system, options, RunHooks::default())
}

/// Like [`execute`], but does not panic.
///
/// # Errors
/// Returns an error if [`execute`] returns one or panics.
pub fn execute_catching_panics(spec: &RunSpec, system: System, options: &RunOptions) -> Result<CompletedRun, RunError> {
    // Runs share no state, so a panic cannot affect later runs.
    catch_unwind(AssertUnwindSafe(|| execute(spec, system, options)))
        .unwrap_or_else(|payload| Err(RunError::new(ErrorClass::Panicked, panic_message(payload.as_ref()))))
}

/// Like [`execute`], but lets the caller take part through `hooks`.
///
/// # Errors
/// Returns an error if [`execute`] would, or if a hook cancels the run.
pub fn execute_with_hooks(
    spec: &RunSpec,
    system: System,
    options: &RunOptions,
    hooks: RunHooks<'_>,
) -> Result<CompletedRun, RunError> {
    spec.validate()?;
    let mut run = simulate_and_check(spec, &system.instantiate(&spec.settings), options, hooks)?;

    // The files of a simulated process are known exactly.
    if !run.inputs.has_processes()
        && let Some(program) = system.program()
    {
        run.inputs.programs.extend(program.inputs.clone());
    }
    Ok(run)
}

/// Like [`execute`], but with a target that the caller has created from `spec.settings`.
///
/// # Errors
/// Returns an error if [`execute`] would.
pub fn execute_target(spec: &RunSpec, target: &RunTarget, options: &RunOptions) -> Result<CompletedRun, RunError> {
    execute_target_with_hooks(spec, target, options, RunHooks::default())
}

/// Like [`execute_target`], but lets the caller take part through `hooks`.
///
/// # Errors
/// Returns an error if [`execute_with_hooks`] would.
pub fn execute_target_with_hooks(
    spec: &RunSpec,
    target: &RunTarget,
    options: &RunOptions,
    hooks: RunHooks<'_>,
) -> Result<CompletedRun, RunError> {
    spec.validate()?;
    simulate_and_check(spec, target, options, hooks)
}

/// Simulates the run and checks it. A failure outside the simulation, during either step, is an error, not a verdict.
fn simulate_and_check(
    spec: &RunSpec,
    target: &RunTarget,
    options: &RunOptions,
    hooks: RunHooks<'_>,
) -> Result<CompletedRun, RunError> {
    let cluster = &target.cluster;
    let spec = &*with_hosts(spec, cluster.hosts())?;
    let mut plan = plan_for_system(spec, &cluster.properties());

    let is_interactive = hooks.customers.is_some();
    let mut clients = ClusterSimulation::new(&plan.spec, &plan.load, cluster.clone(), hooks.customers);
    clients.describes_messages = options.describes_messages;
    clients.breakpoint = hooks.breakpoint.into();
    clients.end_condition = match hooks.end_condition {
        None if spec.ends_on_failure => Some(failure_detection::has_failed(&plan, target)),
        given => given,
    };
    let clients = Rc::new(clients);

    let is_cancelled = || hooks.should_continue.is_some_and(|should_continue| !should_continue());
    let keep_running = || !is_cancelled() && cluster.external_failure().is_none();
    let mut simulated = simulate_while(&plan.spec, &clients, &keep_running);
    if let Err(SimulationError::Aborted(AbortCause::Threads, reason)) = &mut simulated {
        *reason = format!("{reason}; {}", cluster.thread_remedy());
    }

    if is_interactive {
        plan.load.script = clients.take_sale_script();
    }
    let report = clients.take_report();
    drop(clients);

    // Report an abort as such, although a program that the simulator has given up on also looks as if it had failed.
    if !matches!(simulated, Err(SimulationError::Aborted(..))) {
        check_external_failure(target)?;
    }
    let (mut output, history) = simulated.map_err(|error| certificate_hint::add_to(error, spec.settings.hosts.date))?;
    // The checks need the schedule as it was executed.
    plan.spec.schedule = std::mem::take(&mut output.schedule);

    // The system is not blamed if system calls that the simulator refused may have caused all its violations.
    let refused_calls = unsupported_calls::suspect_calls(&output, &history);
    let run = checks::check_run(spec, target, plan, output, history, report, options)?;

    check_external_failure(target)?;
    unsupported_calls::check_blame(&run.outcome.violations, &refused_calls)?;
    Ok(run)
}

/// Returns `spec` with the hosts that the system has `declared`. It may have been generated or recorded for another.
fn with_hosts(spec: &RunSpec, declared: HostSettings) -> Result<Cow<'_, RunSpec>, RunError> {
    if spec.settings.hosts == declared {
        return Ok(Cow::Borrowed(spec));
    }

    let mut spec = spec.clone();
    spec.settings.hosts.adopt(declared);
    spec.validate()?;
    Ok(Cow::Owned(spec))
}

/// Returns the plan of `spec`, with the simulator and the time to recover that the system needs.
fn plan_for_system(spec: &RunSpec, properties: &SystemProperties) -> RunPlan {
    let mut plan = RunPlan::new(spec);
    if properties.executor == ExecutorRequirement::Fast {
        plan.spec.simulator = SimulatorKind::Fast;
    }
    plan.extend_recovery(properties.election_timeout);
    plan
}

fn check_external_failure(target: &RunTarget) -> Result<(), RunError> {
    match target.cluster.external_failure() {
        Some(reason) => Err(RunError::new(ErrorClass::UnusableSystem, reason)),
        None => Ok(()),
    }
}
