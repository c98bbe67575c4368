//! The simulation: hosts with links, disks and clocks, the faults that affect them, and a trace of events. This module
//! is independent of the systems under test and of their clients' requests.
//!
//! * [`simulation_spec`]: the configuration of a simulation, as plain data.
//! * [`workload`]: the processes that run on the hosts.
//! * `sim_output`: the results of a simulation.
//! * `run_controller`: applies due faults and ends the run.
//! * `turmoil_simulator` and `fast_simulator`: the two [`SimulatorKind`]s.
//! * `per_host_runtime`: the executor for users' services.
//! * `owned_runtime`: the tokio runtime of that executor and of `fast_simulator`.
//! * `process_control` and `simulation_error`: the interface and the errors that the three executors share.
//! * `trigger_watcher`: fires event-triggered faults.
//! * `pattern_runner`, `pattern_steps`, `phase_steps`, `step_list` and `pattern_context`: run fault patterns,
//!   enumerated schedules and the steps of property tests.
//! * `transition_queue`: orders the transitions of the fault schedule, and lets a fault on a role wait for a holder.
//! * `fault_injector`: applies each transition of the fault schedule.
//! * `hang_detection`: a step counter for detecting hangs from another thread.

mod fast_simulator;
mod fault_injector;
mod hang_detection;
mod owned_runtime;
mod pattern_context;
mod pattern_runner;
mod pattern_steps;
mod per_host_runtime;
mod phase_steps;
mod process_control;
mod run_controller;
mod sim_output;
mod simulation_error;
pub mod simulation_spec;
mod step_list;
mod transition_queue;
mod trigger_watcher;
mod turmoil_simulator;
pub mod workload;

pub use crate::context::AbortCause;
pub use hang_detection::StepCounter;
pub use sim_output::{SimOutput, SimProgress};
pub use simulation_error::SimulationError;
pub use simulation_spec::{SimulationSpec, SimulatorKind};
pub use transition_queue::TransitionQueue;
pub use workload::SimWorkload;

use crate::context::event_recorder::EventRecorder;
use crate::host::Host;
use crate::host::run_local::RunLocals;
use crate::host::sim_state::{SimState, SimStateConfig};
use run_controller::RunController;
use schism_trace::{HostId, MAX_EVENTS};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Runs a workload in a simulation, and returns the simulation's output and the workload's record.
///
/// # Errors
/// Returns an error if the build is not deterministic, the schedule is invalid, the event limit is exceeded, or a host
/// fails.
///
/// # Panics
/// Panics if client code panics, or if a node's task that was not started with `Host::spawn` panics. Any other panic in
/// a node crashes the node's process, which restarts one second later.
pub fn simulate<W: SimWorkload + 'static>(
    spec: &SimulationSpec,
    workload: &Rc<W>,
) -> Result<(SimOutput, W::Output), SimulationError> {
    simulate_while(spec, workload, &|| true)
}

/// Like [`simulate`], but polls `should_continue` throughout the run and stops when it returns `false`.
///
/// # Errors
/// Returns the same errors as [`simulate`], or [`SimulationError::Stopped`] if the run was cancelled.
///
/// # Panics
/// Panics under the same conditions as [`simulate`].
pub fn simulate_while<W: SimWorkload + 'static>(
    spec: &SimulationSpec,
    workload: &Rc<W>,
    should_continue: &dyn Fn() -> bool,
) -> Result<(SimOutput, W::Output), SimulationError> {
    // Generic code would be compiled again for each workload.
    let mut result = None;
    let mut finish_workload = |recorder: &EventRecorder| result = Some(workload.finish(recorder));
    let output = simulate_workload(spec, workload.clone(), should_continue, &mut finish_workload)?;
    Ok((
        output,
        result.expect("a run that has an output has finished its workload"),
    ))
}

fn simulate_workload(
    spec: &SimulationSpec,
    workload: Rc<dyn SimWorkload>,
    should_continue: &dyn Fn() -> bool,
    finish_workload: &mut dyn FnMut(&EventRecorder),
) -> Result<SimOutput, SimulationError> {
    let _interposition = ensure_tokio_is_seeded(spec.seed)?;

    let simulator = select_simulator(spec, &*workload);
    let sim_state = Arc::new(create_state(spec, &*workload, simulator)?);
    // Dropping this guard drops the values of `Host::run_local`, so that the next run cannot see them.
    let _run_locals = RunLocals;
    let hosts: Vec<Host> = (0..spec.topology.host_count() as u16)
        .map(|id| Host::new(HostId(id), sim_state.clone()))
        .collect();

    let step_counter = StepCounter::current();
    let before_step = || {
        check_not_aborted(&sim_state)?;
        if !should_continue() {
            return Err(SimulationError::Stopped);
        }
        check_event_limit(&sim_state, spec)?;

        step_counter.start_step();
        Ok(())
    };

    let controller = RunController::new(spec, sim_state.clone(), hosts.clone(), workload.clone());
    let result = schism_interpose::with_coarse_clock(|| match simulator {
        _ if workload.needs_runtime_per_host() => {
            per_host_runtime::run(spec, &hosts, &workload, controller, &before_step)
        }
        Some(SimulatorKind::Turmoil) => turmoil_simulator::run(spec, &hosts, &workload, controller, &before_step),
        Some(SimulatorKind::Fast) | None => fast_simulator::run(spec, hosts, &workload, controller, &before_step),
    });

    // The reason for an abort takes precedence over the executor's result.
    let output = check_not_aborted(&sim_state)
        .and(result)
        .map(|controller| finish(controller, finish_workload, simulator));
    step_counter.end();
    output
}

/// Returns the simulator that carries the messages, or `None` if the executor with a runtime per host does so itself.
fn select_simulator(spec: &SimulationSpec, workload: &dyn SimWorkload) -> Option<SimulatorKind> {
    if workload.needs_turmoil() {
        Some(SimulatorKind::Turmoil)
    } else if workload.needs_runtime_per_host() {
        None
    } else {
        Some(spec.simulator)
    }
}

/// Starts interposition if nothing else seeds tokio. The returned guard must be kept until the run ends.
fn ensure_tokio_is_seeded(seed: u64) -> Result<Option<schism_interpose::InterposeGuard>, SimulationError> {
    // Without `tokio_unstable`, only interposition can seed tokio. The harness enables it earlier, before it creates
    // the service.
    let is_seeded = cfg!(tokio_unstable) || schism_interpose::is_simulated();
    if is_seeded {
        return Ok(None);
    }

    let guard = schism_interpose::start_interposition(seed);
    if !schism_interpose::is_simulated() {
        return Err(SimulationError::NotDeterministic);
    }
    Ok(guard)
}

fn create_state(
    spec: &SimulationSpec,
    workload: &dyn SimWorkload,
    simulator: Option<SimulatorKind>,
) -> Result<SimState, SimulationError> {
    let recorder = EventRecorder::new(spec.topology.host_names.clone(), spec.topology.node_count)
        .with_expected_operations(workload.expected_operations());
    if !workload.is_warmed_up() {
        recorder.start_warm_up();
    }

    let config = SimStateConfig {
        seed: spec.seed,
        start_date: spec.start_date,
        latency: spec.latency.clone(),
        active_faults: spec.initial_fault_state()?,
        message_faults: spec.message_faults.clone(),
        has_external_network: simulator == Some(SimulatorKind::Turmoil),
        crash_model: spec.crash_model,
        describes_messages: workload.describes_messages(),
    };
    let sim_state = SimState::new(recorder, config);

    sim_state.fault_points().allow_until(spec.quiet_period_start());
    if spec.may_have_disk_faults() {
        sim_state.expect_disk_faults();
    }

    Ok(sim_state)
}

fn check_not_aborted(sim_state: &SimState) -> Result<(), SimulationError> {
    match sim_state.context().abort_reason() {
        Some((cause, reason)) => Err(SimulationError::Aborted(*cause, reason.clone())),
        None => Ok(()),
    }
}

fn check_event_limit(sim_state: &SimState, spec: &SimulationSpec) -> Result<(), SimulationError> {
    if sim_state.recorder().event_count() > MAX_EVENTS {
        let after_s = sim_state.recorder().scenario_time().since_start().as_secs();
        return Err(SimulationError::TooManyEvents {
            after_s,
            duration_s: spec.duration.as_secs(),
        });
    }

    Ok(())
}

/// The minimum age at which an undelivered message counts as lost when the run ends.
const DELIVERY_GRACE_PERIOD: Duration = Duration::from_secs(5);

fn finish(
    controller: RunController,
    finish_workload: &mut dyn FnMut(&EventRecorder),
    simulator: Option<SimulatorKind>,
) -> SimOutput {
    let RunController {
        sim_state,
        mut injector,
        ended_at,
        ..
    } = controller;

    let started_patterns = injector.stop_patterns(ended_at);
    sim_state.network().links.drop_undelivered(DELIVERY_GRACE_PERIOD);
    finish_workload(sim_state.recorder());

    let mut trace = sim_state.recorder().take_trace();
    let message_faults = sim_state.network().take_message_faults();
    let mut ineffective = sim_state.ineffective_faults();
    let schedule = injector.executed_schedule(&mut trace, &mut ineffective);
    let is_service = simulator.is_none();

    SimOutput {
        simulator,
        trace,
        schedule,
        message_faults,
        untriggered: injector.untriggered_faults(),
        started_patterns,
        ineffective,
        disk_failures: sim_state.context().disk_failures(),
        ignores_clocks: is_service && !sim_state.uses_clock.load(Ordering::Relaxed),
        ignores_disk_latency: is_service && !sim_state.uses_disk_latency.load(Ordering::Relaxed),
        commands: sim_state.command_successes(),
        has_named_processes: !sim_state.process_names().is_empty(),
        panics: injector.into_panics(),
        exits: sim_state.processes().exits(),
        limits: sim_state.with_limits(std::mem::take),
        ended: ended_at,
        bytes_between_nodes: sim_state.network().bytes_between_nodes(),
        inputs: sim_state.with_inputs(std::mem::take),
        program_output: sim_state.take_output(),
        assertions: sim_state.assertions(),
    }
}
