//! The simulation: hosts with links, disks and clocks, the faults that affect them, and a trace of events. This module
//! is independent of the systems under test and of their clients' requests.
//!
//! * [`simulation_spec`]: the configuration of a simulation, as plain data.
//! * [`workload`]: the processes that run on the hosts.
//! * `run_controller`: applies due faults and ends the run.
//! * `turmoil_simulator` and `fast_simulator`: the two [`SimulatorKind`]s.
//! * `per_host_runtime`: the executor for users' services.
//! * `owned_runtime`: the tokio runtime of that executor and of `fast_simulator`.
//! * `process_control` and `simulation_error`: the interface and the errors that the three executors share.
//! * `trigger_watcher`: fires event-triggered faults.
//! * `pattern_runner`, `pattern_steps`, `phase_steps` and `pattern_context`: run fault patterns and enumerated schedules.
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
mod simulation_error;
pub mod simulation_spec;
mod trigger_watcher;
mod turmoil_simulator;
pub mod workload;

pub use crate::context::AbortCause;
pub use hang_detection::StepCounter;
pub use simulation_error::SimulationError;
pub use simulation_spec::{SimulationSpec, SimulatorKind};
pub use workload::SimWorkload;

use crate::clock::interpose;
use crate::context::event_recorder::EventRecorder;
use crate::executor::process_table::{NodeExit, NodePanic, SimulatorLimits};
use crate::fault::message_chaos::MessageFault;
use crate::fault::schedule::{Fault, FaultSchedule, IneffectiveFault};
use crate::host::Host;
use crate::host::program_inputs::ProgramInputs;
use crate::host::program_output::ProgramOutput;
use crate::host::run_local::RunLocals;
use crate::host::sdk_assertions::SdkAssertions;
use crate::host::sim_state::{SimState, SimStateConfig};
use run_controller::RunController;
use schism_trace::{HostId, MAX_EVENTS, Trace};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The results of a simulation.
#[derive(Default)]
pub struct SimOutput {
    /// The simulator that was used. `None` if the run used real processes, or tested a user's service on the per-host
    /// executor.
    pub simulator: Option<SimulatorKind>,
    /// Every event, in order.
    pub trace: Trace,
    /// The faults as executed. A triggered fault is listed at the time it fired, and is omitted if it never fired.
    pub schedule: FaultSchedule,
    /// The faults whose triggers never fired.
    pub untriggered: Vec<Fault>,
    /// The individual message faults that were applied.
    pub message_faults: Vec<MessageFault>,
    /// The faults that could not take effect. The run does not show whether the system tolerates them.
    pub ineffective: Vec<IneffectiveFault>,
    /// The time in nanoseconds and the host of each injected disk error or corrupt read.
    pub disk_failures: Vec<(u64, HostId)>,
    /// The number of times that each of the system's operator commands succeeded.
    pub commands: BTreeMap<String, u64>,
    /// Whether any node has a process that faults can target by name.
    pub has_named_processes: bool,
    /// The panics of nodes.
    pub panics: Vec<NodePanic>,
    /// The processes that ended by their own decision.
    pub exits: Vec<NodeExit>,
    /// The limits of the simulator that programs met.
    pub limits: SimulatorLimits,
    /// The scenario time at which the simulation ended, in nanoseconds.
    pub ended_ns: u64,
    /// The number of bytes sent between nodes. The digest excludes this count, but includes the hash of each message.
    pub bytes_between_nodes: u64,
    /// The inputs of external programs. A replay needs the same ones.
    pub inputs: ProgramInputs,
    /// The lines that those programs printed.
    pub program_output: ProgramOutput,
    /// The assertions that they made.
    pub assertions: SdkAssertions,
}

/// A simulation that is still running.
pub struct SimProgress<'a> {
    /// The state of the simulation.
    pub sim_state: &'a SimState,
    /// The scenario time, in nanoseconds.
    pub now_ns: u64,
    panics: &'a [NodePanic],
}

impl SimProgress<'_> {
    /// Returns the panics, exits, assertions and disk failures so far, and the faults as the trace numbers them.
    pub fn process_output(&self) -> SimOutput {
        SimOutput {
            schedule: self.sim_state.with_active_faults(|active| active.schedule().clone()),
            disk_failures: self.sim_state.context().disk_failures(),
            panics: self.panics.to_vec(),
            exits: self.sim_state.processes().exits(),
            assertions: self.sim_state.assertions(),
            ..SimOutput::default()
        }
    }

    /// Returns a copy of the trace so far.
    pub fn trace(&self) -> Trace {
        let nodes = self.sim_state.with_active_faults(|active| active.topology().node_count);
        let events = self.sim_state.recorder().with_events_since(0, <[_]>::to_vec);
        let mut trace = Trace {
            nodes,
            events,
            ..Trace::default()
        };
        trace.sort();
        trace
    }
}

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
    // The harness enables interposition earlier, before it creates the service.
    let needs_interposition = cfg!(not(tokio_unstable)) && !interpose::is_simulated();
    let _interposition = needs_interposition
        .then(|| interpose::start_interposition(spec.seed))
        .flatten();
    if cfg!(not(tokio_unstable)) && !interpose::is_simulated() {
        return Err(SimulationError::NotDeterministic);
    }
    let recorder = EventRecorder::new(spec.topology.host_names.clone(), spec.topology.node_count)
        .with_expected_operations(workload.expected_operations());
    if !workload.is_warmed_up() {
        recorder.start_warm_up();
    }
    let simulator = (!workload.needs_runtime_per_host()).then_some(spec.simulator);
    let config = SimStateConfig {
        seed: spec.seed,
        latency_ns: spec.latency_ns.clone(),
        active_faults: spec.initial_fault_state()?,
        message_faults: spec.message_faults.clone(),
        has_external_network: simulator == Some(SimulatorKind::Turmoil),
        crash_model: spec.crash_model,
        describes_messages: workload.describes_messages(),
    };
    let sim_state = SimState::new(recorder, config);
    sim_state.fault_points().allow_until(spec.quiet_period_start_ns());
    if spec.may_have_disk_faults() {
        sim_state.expect_disk_faults();
    }
    let (sim_state, _run_locals) = (Arc::new(sim_state), RunLocals);
    let hosts: Vec<Host> = (0..spec.topology.host_count() as u16)
        .map(|id| Host::new(HostId(id), sim_state.clone()))
        .collect();
    let progress = StepCounter::current();
    let check_aborted = || match sim_state.context().abort_reason() {
        Some((cause, reason)) => Err(SimulationError::Aborted(*cause, reason.clone())),
        None => Ok(()),
    };
    let check_continue = || {
        check_aborted()?;
        if !should_continue() {
            return Err(SimulationError::Stopped);
        }
        if sim_state.recorder().event_count() > MAX_EVENTS {
            let after_s = sim_state.recorder().scenario_ns() / 1_000_000_000;
            return Err(SimulationError::TooManyEvents {
                after_s,
                duration_s: spec.duration_ms / 1000,
            });
        }
        progress.start_step();
        Ok(())
    };
    let controller = RunController::new(spec, sim_state.clone(), hosts.clone(), workload.clone());
    let result = interpose::with_coarse_clock(|| match simulator {
        Some(SimulatorKind::Turmoil) => turmoil_simulator::run(spec, &hosts, workload, controller, &check_continue),
        Some(SimulatorKind::Fast) => fast_simulator::run(spec, hosts, workload, controller, &check_continue),
        None => per_host_runtime::run(spec, &hosts, workload, controller, &check_continue),
    });
    let output = check_aborted()
        .and(result)
        .map(|controller| finish(controller, workload, simulator));
    progress.end();
    output
}

/// The minimum age at which an undelivered message counts as lost when the run ends.
const DELIVERY_GRACE_PERIOD: Duration = Duration::from_secs(5);

fn finish<W: SimWorkload>(
    controller: RunController<W>,
    workload: &Rc<W>,
    simulator: Option<SimulatorKind>,
) -> (SimOutput, W::Output) {
    let RunController {
        sim_state,
        mut injector,
        ended_at,
        ..
    } = controller;
    injector.stop_patterns(ended_at);
    sim_state.network().links.drop_undelivered(DELIVERY_GRACE_PERIOD);
    let record = workload.finish(sim_state.recorder());
    let (mut trace, message_faults) = (
        sim_state.recorder().take_trace(),
        sim_state.network().take_message_faults(),
    );
    let mut ineffective = sim_state.ineffective_faults();
    let schedule = injector.executed_schedule(&mut trace, &mut ineffective);

    let output = SimOutput {
        simulator,
        trace,
        schedule,
        message_faults,
        untriggered: injector.untriggered_faults(),
        ineffective,
        disk_failures: sim_state.context().disk_failures(),
        commands: sim_state.command_successes(),
        has_named_processes: !sim_state.process_names().is_empty(),
        panics: injector.into_panics(),
        exits: sim_state.processes().exits(),
        limits: sim_state.with_limits(std::mem::take),
        ended_ns: ended_at.as_nanos() as u64,
        bytes_between_nodes: sim_state.network().bytes_between_nodes(),
        inputs: sim_state.with_inputs(std::mem::take),
        program_output: sim_state.take_output(),
        assertions: sim_state.assertions(),
    };
    (output, record)
}
