//! The simulation: hosts with links, disks and clocks, the faults that affect them, and a trace of events. It is
//! independent of the systems under test and of their clients' requests.
//!
//! * [`spec`]: the configuration of a simulation, as plain data.
//! * [`workload`]: the processes that run on the hosts.
//! * `controller`: applies due faults and ends the run.
//! * `turmoil` and `fast`: the two [`Simulator`]s. `per_host_runtime`: the executor for users' services.
//! * `triggers`: fires event-triggered faults.
//! * `inject`: applies each edge of the fault schedule.
//! * `progress`: a step counter for detecting hangs from another thread.

mod controller;
mod fast;
mod inject;
mod per_host_runtime;
mod progress;
pub mod spec;
mod triggers;
mod turmoil;
pub mod workload;

pub use progress::StepCounter;
pub use spec::{SimulationSpec, Simulator};
pub use workload::Workload;

use crate::fault::message_chaos::MessageFault;
use crate::fault::model::{IneffectiveFault, Schedule};
use crate::host::fabric::{Fabric, FabricConfig};
use crate::host::processes::NodePanic;
use crate::host::recorder::Recorder;
use crate::host::{Host, interpose};
use controller::Controller;
use schism_trace::{EventKind, HostId, MAX_EVENTS, Trace};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::LocalSet;

/// The operations that faults perform on the processes of hosts.
trait ProcessControl {
    /// Crashes a process and drops all of its tasks.
    fn crash(&mut self, id: HostId);

    /// Starts or restarts a process.
    fn start(&mut self, id: HostId);

    /// Pauses a process. Returns `false` if the executor cannot do so, in which case the tasks must pause themselves.
    fn pause(&mut self, _id: HostId) -> bool {
        false
    }

    /// Resumes a paused process. Its clock has kept running.
    fn resume(&mut self, _id: HostId) {}

    /// Stalls a process for the time that it spent in slow system calls.
    fn stall(&mut self, _id: HostId, _duration: Duration) {}
}

/// The results of a simulation.
pub struct SimOutput {
    /// The simulator that was used, or `None` for a user's service, which has its own executor, and for real processes.
    pub simulator: Option<Simulator>,
    /// Every event, in order.
    pub trace: Trace,
    /// The faults as executed. Triggered faults appear at the time they fired, or not at all.
    pub schedule: Schedule,
    /// The individual message faults that were applied.
    pub message_faults: Vec<MessageFault>,
    /// The faults that could not take effect. The run is inconclusive with respect to them.
    pub ineffective: Vec<IneffectiveFault>,
    /// The time in nanoseconds and the host of each injected disk error or corrupt read.
    pub disk_failures: Vec<(u64, HostId)>,
    /// The panics of nodes.
    pub panics: Vec<NodePanic>,
    /// The time at which the simulation ended.
    pub ended_ns: u64,
    /// The number of bytes sent between nodes. Not part of the digest, which covers the hash of each message instead.
    pub bytes_between_nodes: u64,
}

/// An error that prevents a simulation from completing.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SimulationError {
    /// The crate was built without `--cfg tokio_unstable`, and libc interposition is unavailable.
    #[error(
        "seeds cannot be replayed: built without `--cfg tokio_unstable`, and another part of this program \
         overrides libc's clock; add\n[build]\nrustflags = [\"--cfg\", \"tokio_unstable\"]\nto .cargo/config.toml"
    )]
    NotDeterministic,
    /// The schedule does not fit the topology.
    #[error(transparent)]
    Schedule(#[from] crate::fault::active_faults::ScheduleError),
    /// The run exceeded the event limit.
    #[error(
        "the run exceeded the limit of {} events after {after_s} of {of_s} simulated seconds; use a shorter run, \
         a smaller cluster or a longer heartbeat interval",
        MAX_EVENTS
    )]
    TooManyEvents {
        /// The simulated seconds that had elapsed.
        after_s: u64,
        /// The requested duration, in simulated seconds.
        of_s: u64,
    },
    /// The caller cancelled the run.
    #[error("the run was stopped")]
    Stopped,
    /// A host returned an error.
    #[error("the simulation failed: {0}")]
    Host(String),
}

/// Runs a workload in a simulation and returns the results of both.
///
/// # Errors
/// Returns an error if the build is not deterministic, the schedule is invalid, the event limit is exceeded, or a host
/// fails.
///
/// # Panics
/// Panics if client code panics, or a node's task that was not started with `Host::spawn`. Any other panic in a node
/// crashes its process, which restarts one second later.
pub fn simulate<W: Workload + 'static>(
    world: &SimulationSpec,
    workload: &Rc<W>,
) -> Result<(SimOutput, W::Record), SimulationError> {
    simulate_while(world, workload, &|| true)
}

/// Like [`simulate`], but polls `should_continue` throughout the run and stops when it returns `false`.
///
/// # Errors
/// Returns the same errors as [`simulate`], or [`SimulationError::Stopped`] if the run was cancelled.
///
/// # Panics
/// Panics under the same conditions as [`simulate`].
pub fn simulate_while<W: Workload + 'static>(
    world: &SimulationSpec,
    workload: &Rc<W>,
    should_continue: &dyn Fn() -> bool,
) -> Result<(SimOutput, W::Record), SimulationError> {
    // The harness enables interposition earlier, before it creates the service.
    let needs_interposition = cfg!(not(tokio_unstable)) && !interpose::is_simulated();
    let _interposition = needs_interposition.then(|| interpose::simulate(world.seed)).flatten();
    if cfg!(not(tokio_unstable)) && !interpose::is_simulated() {
        return Err(SimulationError::NotDeterministic);
    }
    let names = world.topology.names.clone();
    let recorder =
        Recorder::new(names.clone(), world.topology.nodes).with_expected_operations(workload.expected_operations());
    let config = FabricConfig {
        seed: world.seed,
        latency_ns: world.latency_ns.clone(),
        active: world.initial_fault_state()?,
        message_faults: world.message_faults.clone(),
    };
    let simulator = (!workload.needs_runtime_per_host()).then_some(world.simulator);
    let fabric = Fabric::new(recorder, names, config).with_external_network(simulator == Some(Simulator::Turmoil));
    let fabric = Arc::new(fabric);
    let hosts: Vec<Host> =
        (0..world.topology.host_count() as u16).map(|id| Host::new(HostId(id), fabric.clone())).collect();
    let progress = StepCounter::current();
    let check_continue = || {
        if !should_continue() {
            return Err(SimulationError::Stopped);
        }
        if fabric.recorder().event_count() > MAX_EVENTS {
            let after_s = fabric.recorder().now_ns() / 1_000_000_000;
            return Err(SimulationError::TooManyEvents { after_s, of_s: world.duration_ms / 1000 });
        }
        progress.begin_step();
        Ok(())
    };
    let controller = Controller::new(world, fabric.clone(), hosts.clone(), workload.clone());
    let result = match simulator {
        Some(Simulator::Turmoil) => turmoil::run(world, &hosts, workload, controller, &check_continue),
        Some(Simulator::Fast) => fast::run(world, hosts, workload, controller, &check_continue),
        None => per_host_runtime::run(world, &hosts, workload, controller, &check_continue),
    };
    let output = result.map(|controller| finish(controller, workload, simulator));
    progress.end();
    output
}

/// Starts a host's process in the current runtime and `LocalSet`.
fn start_process<W: Workload>(host: &Host, workload: &W) {
    host.boot();
    if !host.fabric().is_node(host.id()) {
        host.spawn(workload.client_host(host.clone()));
        return;
    }
    let (task_host, process) = (host.clone(), workload.node(host.clone()));
    host.spawn(async move {
        task_host.record(EventKind::Start);
        process.await;
    });
}

/// Creates a `LocalSet` in which an unhandled panic ends the run. Nodes catch their own panics, so this applies to
/// clients.
fn new_local_set() -> LocalSet {
    #[cfg_attr(not(tokio_unstable), expect(unused_mut))]
    let mut tasks = LocalSet::new();
    #[cfg(tokio_unstable)]
    tasks.unhandled_panic(tokio::runtime::UnhandledPanic::ShutdownRuntime);
    tasks
}

/// A message that is still undelivered at the end of the run counts as lost if it is older than this.
const DELIVERY_GRACE_PERIOD: Duration = Duration::from_secs(5);

fn finish<W: Workload>(
    controller: Controller<W>,
    workload: &Rc<W>,
    simulator: Option<Simulator>,
) -> (SimOutput, W::Record) {
    let Controller { fabric, injector, ended, .. } = controller;
    fabric.drop_undelivered(DELIVERY_GRACE_PERIOD);
    let record = workload.finish(fabric.recorder());
    let (mut trace, message_faults) = (fabric.recorder().take_trace(), fabric.take_message_faults());
    let schedule = injector.executed_schedule(&mut trace);
    let output = SimOutput {
        simulator,
        trace,
        schedule,
        message_faults,
        ineffective: fabric.ineffective_faults(),
        disk_failures: fabric.take_disk_failures(),
        panics: injector.into_panics(),
        ended_ns: ended.as_nanos() as u64,
        bytes_between_nodes: fabric.bytes_between_nodes(),
    };
    (output, record)
}
