//! A node's interface to the simulation: network, clock, disk, randomness, tasks and event recording.
//!
//! A system under test accesses all of these through a [`Host`], and uses neither turmoil nor `tokio::net` directly.
//!
//! The methods of `Host` for each concern are defined in [`network`](crate::network), [`disk`](crate::disk),
//! [`clock`](crate::clock) and [`executor`](crate::executor).
//!
//! * [`sim_state`]: the state shared by all hosts of a run.
//! * [`event_recorder`]: the shared event log.
//! * `run_local`: state that outlives a host's processes, such as the sandbox of its programs.
//! * [`manual_faults`]: faults injected by test code.
//! * [`instrumentation`] and [`fault_points`]: `sometimes!` and `buggify!` in the code of a service.
//! * [`program_output`], [`sdk_assertions`] and [`inspection`]: the output, assertions and processes of programs.

pub mod event_recorder;
pub mod fault_points;
pub mod inspection;
pub mod instrumentation;
pub mod manual_faults;
pub mod program_output;
pub(crate) mod run_local;
pub mod sdk_assertions;
pub mod sim_state;

use crate::disk::sim_disk::Disk;
use crate::executor::host_task;
use crate::executor::process_table::NodeExit;
use crate::network::rpc_transport::RpcTransport;
use crate::network::sim_network;
use schism_trace::kv::{Key, RequestId};
use schism_trace::rng::{self, RngStream};
use schism_trace::{EventKind, HostId, KeyScope, Role};
use sim_state::SimState;
use std::any::Any;
use std::cell::RefCell;
use std::fmt::Display;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::task::JoinHandle;

thread_local! {
    /// The host whose task is being polled or dropped.
    pub(crate) static HOST: RefCell<Option<Host>> = const { RefCell::new(None) };
}

/// Locks a mutex, ignoring poisoning.
///
/// A run is single-threaded and a panic ends it, so inconsistent state is never observed.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

/// A handle through which a system under test accesses the simulation.
///
/// The handle is cheap to clone. It outlives the host's process, so counters and random streams continue across
/// restarts.
#[derive(Clone)]
pub struct Host {
    inner: Arc<HostInner>,
}

struct HostInner {
    id: HostId,
    observer_state: Mutex<Option<Arc<dyn Any + Send + Sync>>>,
    sim_state: Arc<SimState>,
    transport: Mutex<Arc<RpcTransport>>,
    rng: Mutex<RngStream>,
    disk: Arc<Disk>,
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Host({})", self.id())
    }
}

impl Host {
    /// Creates the handle for host `id` in the run whose shared state is `sim_state`.
    pub fn new(id: HostId, sim_state: Arc<SimState>) -> Host {
        let rng = Mutex::new(rng::stream(sim_state.seed(), &format!("host {}", id.0)));
        let transport = Mutex::new(Arc::new(RpcTransport::new(id, sim_state.clone())));
        let disk = Arc::new(Disk::new(id, sim_state.clone()));
        Host { inner: Arc::new(HostInner { id, observer_state: Mutex::default(), sim_state, transport, rng, disk }) }
    }

    /// Returns the ID of this host.
    #[inline]
    pub fn id(&self) -> HostId {
        self.inner.id
    }

    /// Returns the name of this host.
    pub fn name(&self) -> &str {
        self.inner.sim_state.host_name(self.inner.id)
    }

    /// Returns the names of all nodes, starting with `n1`.
    pub fn nodes(&self) -> Vec<String> {
        self.inner.sim_state.with_active_faults(|active| {
            let topology = active.topology();
            topology.node_ids().map(|node| topology.host_name(node).to_owned()).collect()
        })
    }

    /// Returns this host's observer state, creating it on first use.
    ///
    /// The state survives restarts, so the system under test must not depend on it. A disk wipe resets it.
    ///
    /// # Panics
    /// Panics if an earlier call on this host used a different type.
    pub fn observer_state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut slot = lock(&self.inner.observer_state);
        let state = slot.get_or_insert_with(|| Arc::new(T::default()));
        state.clone().downcast().expect("a host has only one type of observer state")
    }

    /// Discards the observer state, because the disk that it describes has been wiped.
    pub(crate) fn reset_observer_state(&self) {
        *lock(&self.inner.observer_state) = None;
    }

    pub(crate) fn disk_device(&self) -> &Arc<Disk> {
        &self.inner.disk
    }

    /// Returns the state shared by all hosts of the run.
    #[inline]
    pub fn sim_state(&self) -> &Arc<SimState> {
        &self.inner.sim_state
    }

    /// Returns the RPC transport of the current process. [`Host::boot`] creates a new one for each process.
    pub fn transport(&self) -> Arc<RpcTransport> {
        lock(&self.inner.transport).clone()
    }

    /// Prepares the host for a new process: powers on the disk, resets the transport and starts receiving messages.
    ///
    /// # Panics
    /// Panics if called outside the process's tokio runtime.
    pub fn boot(&self) {
        self.inner.sim_state.recorder().on_boot(self.inner.id);
        self.inner.sim_state.processes().set_runtime(self.inner.id, tokio::runtime::Handle::current());
        self.inner.disk.power_on();
        *lock(&self.inner.transport) = Arc::new(RpcTransport::new(self.inner.id, self.inner.sim_state.clone()));
        self.inner.sim_state.network().on_start(self.inner.id);
        self.spawn(sim_network::receive_loop(self.clone()));
    }

    /// Returns the true simulated time, in nanoseconds since the start of the run.
    #[inline]
    pub fn now_ns(&self) -> u64 {
        self.inner.sim_state.recorder().now_ns()
    }

    /// Returns the time of the scenario and of reports, in nanoseconds. It is 0 until the cluster has warmed up.
    pub fn scenario_ns(&self) -> u64 {
        self.sim_state().recorder().scenario_ns()
    }

    /// Returns the next number from this host's seeded random stream.
    pub fn random(&self) -> u64 {
        self.with_rng(rand::Rng::next_u64)
    }

    /// Returns a uniformly random number below `bound`, or 0 if `bound` is 0.
    pub fn random_below(&self, bound: u64) -> u64 {
        rng::scale_below(self.random(), bound)
    }

    /// Fills `bytes` from this host's random stream, for example to seed a generator or create an identifier.
    pub fn random_bytes(&self, bytes: &mut [u8]) {
        self.with_rng(|rng| rand::Rng::fill_bytes(rng, bytes));
    }

    /// Calls `f` with this host's random stream, which implements the traits of [`rand`].
    ///
    /// To avoid depending on the same version of `rand`, use [`Host::random`] and the related methods instead.
    pub fn with_rng<T>(&self, f: impl FnOnce(&mut RngStream) -> T) -> T {
        f(&mut lock(&self.inner.rng))
    }

    /// Simulates one disk operation that makes `writes` writes durable, subject to the active disk faults.
    ///
    /// # Errors
    /// Returns an error if the disk is failing or full. Nothing is written in that case.
    pub async fn disk_operation(&self, writes: u32) -> std::io::Result<()> {
        let disk = self.inner.sim_state.with_active_faults(|active| active.disk_state(self.id()));
        if disk.extra_ns > 0 {
            self.sleep(Duration::from_nanos(disk.extra_ns)).await;
        }
        if disk.fails || disk.full {
            self.inner.sim_state.report_disk_failure(self.id());
            return Err(match disk.fails {
                true => std::io::Error::other("simulated disk failure"),
                false => std::io::ErrorKind::StorageFull.into(),
            });
        }
        self.record(EventKind::Sync { writes });
        Ok(())
    }

    /// Spawns a task in this host's process. The task does not run while the process is paused, and is dropped when the
    /// process crashes.
    pub fn spawn<F>(&self, future: F) -> JoinHandle<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        host_task::spawn(self.clone(), future)
    }

    /// Ends this node's process at once, as `std::process::exit` would end a real one, without failing the test. The
    /// node restarts after [`RESTART_DELAY`](host_task::RESTART_DELAY), as if by a supervisor.
    ///
    /// Use this method for errors that a process cannot recover from:
    /// `file.sync_all().unwrap_or_else(|error| host.exit(error))`. If the node still exits at every start after all
    /// faults have ended, the test fails with `reason`.
    ///
    /// # Panics
    /// Panics if this host is not a node.
    pub fn exit(&self, reason: impl Display) -> ! {
        self.end_process(reason.to_string(), true)
    }

    /// Like [`Host::exit`], but an exit that is not intended fails the run unless a fault explains it.
    #[doc(hidden)]
    pub fn end_process(&self, reason: String, is_intended: bool) -> ! {
        assert!(self.sim_state().is_node(self.id()), "only a node can exit, but {} is a client host", self.name());
        let exit = NodeExit { host: self.id(), t_ns: self.scenario_ns(), reason, is_intended };
        self.sim_state().processes().record_exit(exit);
        // A detached disk does not report the activity of the current step.
        self.end_step();
        self.detach_disk();
        self.sim_state().processes().request_restart(self.id());
        std::panic::resume_unwind(Box::new(()))
    }

    /// Records why this node's process ends. Intended for systems that restart themselves; others call [`Host::exit`].
    pub fn record_exit(&self, reason: impl Display) {
        let exit =
            NodeExit { host: self.id(), t_ns: self.scenario_ns(), reason: reason.to_string(), is_intended: true };
        self.sim_state().processes().record_exit(exit);
    }

    /// Returns whether this host's process has ended, although some of its code is still running.
    ///
    /// The disk operation during which the power fails returns an error, and destructors run after a crash. Such code
    /// has no effect through the host. Check this method before it changes state that the test shares between nodes.
    #[inline]
    pub fn is_halted(&self) -> bool {
        self.inner.sim_state.processes().is_halted(self.inner.id)
    }

    /// Records an event on this host at the current time, unless its process has ended.
    pub fn record(&self, kind: EventKind) {
        if !self.is_halted() {
            self.inner.sim_state.recorder().record(self.inner.id, kind);
        }
    }

    /// Attaches fields to the messages that carry `payload`, if the run is for an HTML report. `to_json` returns them
    /// as a JSON object.
    pub fn describe_message(&self, payload: &[u8], to_json: impl FnOnce() -> String) {
        if self.sim_state().describes_messages() {
            self.sim_state().recorder().describe_message(payload, to_json);
        }
    }

    /// Records that this node changed its role.
    ///
    /// A service test fails if two nodes report that they lead the same `scope` in the same `term`. Pass 0 if the
    /// service has no terms.
    pub fn record_role(&self, role: Role, scope: KeyScope, term: u64) {
        self.record(EventKind::Role { role, scope, term });
    }

    /// Records that a command took effect in this node's store. Intended for systems that have no log.
    pub fn record_apply(&self, request_id: RequestId, key: Key) {
        self.record(EventKind::Apply { request_id, key, entry: None });
    }

    /// Records that this node, acting as leader, acknowledged a command.
    pub fn record_acknowledge(&self, request_id: RequestId, key: Key, term: u64) {
        self.record(EventKind::Acknowledge { request_id, key, term });
    }
}
