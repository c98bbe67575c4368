//! The simulated world: hosts with links, disks and clocks, the faults in it, and a log of what happened. It knows
//! neither the systems that run in it nor what their clients request.
//!
//! * [`world`]: the parts of a world, as plain data.
//! * [`workload`]: what runs on its hosts.
//! * `course`: what happens beside what hosts do, and the end.
//! * `turmoil` and `fast`: the two [`Simulator`]s. `apart`: the executor for users' services, with a runtime for each host.
//! * `watch`: waits for the moments of aimed faults.
//! * `inject`: applies the changes of each edge of the fault schedule.
//! * `pulse`: whether the hosts go on, for another thread.

mod apart;
mod course;
mod fast;
mod inject;
mod pulse;
mod turmoil;
mod watch;
pub mod workload;
pub mod world;

pub use pulse::Pulse;
pub use workload::Workload;
pub use world::{Simulator, World};

use crate::fault::chaos::MessageFault;
use crate::fault::model::{Ineffective, Schedule};
use crate::host::fabric::{Fabric, FabricConfig};
use crate::host::processes::Panic;
use crate::host::recorder::Recorder;
use crate::host::{Host, machine};
use course::Course;
use schism_trace::{HostId, MOST_EVENTS, Trace, What};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::LocalSet;

/// What faults can do to the processes of hosts.
trait Machines {
    /// A process dies, with all of its tasks.
    fn kill(&mut self, id: HostId);

    /// A dead process starts again.
    fn start(&mut self, id: HostId);

    /// Stops a process; returns whether that is done. If not, its tasks have to stop by themselves.
    fn pause(&mut self, _id: HostId) -> bool {
        false
    }

    /// Lets a stopped process go on. Its clock has gone on meanwhile.
    fn resume(&mut self, _id: HostId) {}

    /// A process has waited this long in system calls: it goes on as late.
    fn hold_up(&mut self, _id: HostId, _took: Duration) {}
}

/// The results of a simulation.
pub struct Evidence {
    /// The simulator that ran it; `None` for a user's service, which has an executor of its own, and for real processes.
    pub simulator: Option<Simulator>,
    /// Every event, in order.
    pub trace: Trace,
    /// The faults as they were carried out: aimed ones where they acted, if they did.
    pub schedule: Schedule,
    /// The message faults of the chaos layer.
    pub message_faults: Vec<MessageFault>,
    /// What faults were to do and could not: the run proves nothing about them.
    pub ineffective: Vec<Ineffective>,
    /// When faults made a disk fail or return something wrong, in nanoseconds, and whose.
    pub disk_failures: Vec<(u64, HostId)>,
    /// The panics of nodes.
    pub panics: Vec<Panic>,
    /// When the simulation ended.
    pub ended_ns: u64,
    /// The bytes that nodes have sent to nodes. Not a part of the digest: what they say is, by the hash of each message.
    pub bytes_between_nodes: u64,
}

/// A simulation that could not be carried out.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SimulationError {
    /// The crate was built without `--cfg tokio_unstable`, and nothing stands in for libc.
    #[error(
        "built without `--cfg tokio_unstable`, and something else in this program stands in for libc's clock: no seed would \
         replay. Put\n[build]\nrustflags = [\"--cfg\", \"tokio_unstable\"]\ninto .cargo/config.toml"
    )]
    NotDeterministic,
    /// The schedule does not fit the topology.
    #[error(transparent)]
    Schedule(#[from] crate::fault::fold::ScheduleError),
    /// More events than a run may have.
    #[error(
        "the run has more events than are kept ({}) after {after_s} of {of_s} simulated seconds: make it shorter or \
         smaller, or its heartbeat longer",
        MOST_EVENTS
    )]
    TooLong {
        /// Simulated seconds until then.
        after_s: u64,
        /// Simulated seconds that were asked for.
        of_s: u64,
    },
    /// The caller does not want the run any more.
    #[error("the run was stopped")]
    Stopped,
    /// A host's software ended with an error.
    #[error("the simulation failed: {0}")]
    Host(String),
}

/// Runs a workload in a world, and returns the results of both.
///
/// # Errors
/// See [`SimulationError`].
///
/// # Panics
/// If the code of clients panics, or a task that a node did not start with `Host::spawn`. Other panics of a node end
/// its process, which starts again a second later.
pub fn simulate<W: Workload + 'static>(
    world: &World,
    workload: &Rc<W>,
) -> Result<(Evidence, W::Record), SimulationError> {
    simulate_while(world, workload, &|| true)
}

/// As [`simulate`], for as long as `is_wanted` returns true; it is asked again and again.
///
/// # Errors
/// As [`simulate`]; and [`SimulationError::Stopped`] if the run is not wanted any more.
///
/// # Panics
/// As [`simulate`].
pub fn simulate_while<W: Workload + 'static>(
    world: &World,
    workload: &Rc<W>,
    is_wanted: &dyn Fn() -> bool,
) -> Result<(Evidence, W::Record), SimulationError> {
    // The harness has begun one before it made the service.
    let needs_machine = cfg!(not(tokio_unstable)) && !machine::is_simulated();
    let _machine = needs_machine.then(|| machine::simulate(world.seed)).flatten();
    if cfg!(not(tokio_unstable)) && !machine::is_simulated() {
        return Err(SimulationError::NotDeterministic);
    }
    let names = world.topology.names.clone();
    let recorder = Recorder::new(names.clone(), world.topology.nodes).expecting(workload.operations());
    let config = FabricConfig {
        seed: world.seed,
        latency_ns: world.latency_ns.clone(),
        active: world.active()?,
        message_faults: world.message_faults.clone(),
    };
    let simulator = (!workload.is_apart()).then_some(world.simulator);
    let fabric = Fabric::new(recorder, names, config).with_external_network(simulator == Some(Simulator::Turmoil));
    let fabric = Arc::new(fabric);
    let hosts: Vec<Host> = (0..world.topology.hosts() as u16).map(|id| Host::new(HostId(id), fabric.clone())).collect();
    let pulse = Pulse::here();
    let goes_on = || {
        if !is_wanted() {
            return Err(SimulationError::Stopped);
        }
        if fabric.recorder().events() > MOST_EVENTS {
            let after_s = fabric.recorder().now_ns() / 1_000_000_000;
            return Err(SimulationError::TooLong { after_s, of_s: world.duration_ms / 1000 });
        }
        pulse.begin_step();
        Ok(())
    };
    let course = Course::new(world, fabric.clone(), hosts.clone(), workload.clone());
    let ran = match simulator {
        Some(Simulator::Turmoil) => turmoil::run(world, &hosts, workload, course, &goes_on),
        Some(Simulator::Fast) => fast::run(world, hosts, workload, course, &goes_on),
        None => apart::run(world, &hosts, workload, course, &goes_on),
    };
    let ended = ran.map(|course| finish(course, workload, simulator));
    pulse.end();
    ended
}

/// Starts the process of a host, in the current runtime and set of tasks.
fn begin<W: Workload>(host: &Host, workload: &W) {
    host.boot();
    if !host.fabric().is_node(host.id()) {
        host.spawn(workload.client_host(host.clone()));
        return;
    }
    let (inside, process) = (host.clone(), workload.node(host.clone()));
    host.spawn(async move {
        inside.record(What::Start);
        process.await;
    });
}

/// A set of tasks. The panic of a client's task is one of the run; nodes catch their own.
fn tasks() -> LocalSet {
    #[cfg_attr(not(tokio_unstable), expect(unused_mut))]
    let mut tasks = LocalSet::new();
    #[cfg(tokio_unstable)]
    tasks.unhandled_panic(tokio::runtime::UnhandledPanic::ShutdownRuntime);
    tasks
}

/// A message that was sent longer ago than this, and has not arrived at the end, counts as lost.
const GRACE: Duration = Duration::from_secs(5);

fn finish<W: Workload>(course: Course<W>, workload: &Rc<W>, simulator: Option<Simulator>) -> (Evidence, W::Record) {
    let Course { fabric, injector, ended, .. } = course;
    fabric.settle(GRACE);
    let record = workload.finish(fabric.recorder());
    let (mut trace, message_faults) = (fabric.recorder().take_trace(), fabric.take_message_faults());
    let schedule = injector.acted(&mut trace);
    let evidence = Evidence {
        simulator,
        trace,
        schedule,
        message_faults,
        ineffective: fabric.ineffective(),
        disk_failures: fabric.take_disk_failures(),
        panics: injector.into_panics(),
        ended_ns: ended.as_nanos() as u64,
        bytes_between_nodes: fabric.bytes_between_nodes(),
    };
    (evidence, record)
}
