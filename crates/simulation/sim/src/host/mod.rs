//! A node's interface to the simulation: network, clock, disk, randomness, tasks and event recording.
//!
//! A system under test accesses all of these through a [`Host`], and uses neither turmoil nor `tokio::net` directly.
//!
//! * `network`, `disk`, `data_dir` and `clock`: the methods of `Host` for each of these components.
//! * [`process_signals`] and `election_faults`: what a process learns of the faults that affect it.
//! * [`operator_commands`] and `command_table`: the commands that an operator runs on a node, and their results.
//! * [`sim_state`]: the state shared by all hosts of a run.
//! * [`event_recorder`]: the shared event log.
//! * `run_local`: state that outlives a host's processes, such as the sandbox of its programs.
//! * [`manual_faults`]: faults injected by test code.
//! * [`instrumentation`] and [`fault_points`]: `sometimes!` and `buggify!` in the code of a service.
//! * [`program_inputs`], [`program_output`], [`sdk_assertions`] and [`inspection`]: the inputs, output, assertions and
//!   processes of programs.

mod clock;
mod command_table;
#[cfg(all(feature = "files", target_os = "linux"))]
mod data_dir;
mod disk;
mod election_faults;
pub mod fault_points;
pub mod inspection;
pub mod instrumentation;
pub mod manual_faults;
mod network;
pub mod operator_commands;
pub mod process_signals;
pub mod program_inputs;
pub mod program_output;
pub(crate) mod run_local;
pub mod sdk_assertions;
pub mod sim_state;
pub mod unsupported_calls;

pub use crate::context::event_recorder;
pub use crate::mutex::lock;

use crate::disk::sim_disk::Disk;
use crate::executor::host_task;
use crate::executor::process_table::{ExitReason, NodeExit, ProcessTable};
use crate::executor::task_owner::{CurrentOwnerGuard, NO_CURRENT_HOST, TaskOwner, current_owner};
use crate::network::receive_loop::receive_loop;
use crate::network::rpc_transport::RpcTransport;
use crate::network::sim_network::Network;
use schism_trace::kv::{Key, RequestId};
use schism_trace::rng::{self, RngStream};
use schism_trace::time::{ScenarioTime, TrueTime};
use schism_trace::{EventKind, HostId, KeyScope, Role};
use sim_state::SimState;
use std::any::Any;
use std::fmt::Display;
use std::future::Future;
use std::sync::{Arc, Mutex};
use tokio::task::JoinHandle;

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

impl TaskOwner for HostInner {
    fn id(&self) -> HostId {
        self.id
    }

    fn processes(&self) -> &ProcessTable {
        self.sim_state.processes()
    }
}

/// Returns the host of the running task.
///
/// # Panics
/// Panics if the running task was not started by [`Host::spawn`].
pub fn current_host() -> Host {
    try_current_host().expect(NO_CURRENT_HOST)
}

/// Returns the host of the running task, or `None` outside a simulation.
#[expect(clippy::missing_panics_doc, reason = "only hosts own tasks")]
pub fn try_current_host() -> Option<Host> {
    let owner: Arc<dyn Any + Send + Sync> = current_owner()?;
    Some(Host {
        inner: owner.downcast().expect("only hosts own tasks"),
    })
}

/// Access to the whole simulation from a host. The crate `schism` does not export this trait, so a user's service cannot
/// depend on the simulator's state.
pub trait SimStateAccess {
    /// Returns the state shared by all hosts of the run.
    fn sim_state(&self) -> &Arc<SimState>;
}

impl SimStateAccess for Host {
    #[inline]
    fn sim_state(&self) -> &Arc<SimState> {
        &self.inner.sim_state
    }
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Host({})", self.id())
    }
}

impl Host {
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
            topology
                .node_ids()
                .map(|node| topology.host_name(node).to_owned())
                .collect()
        })
    }

    /// Returns the true simulated time.
    #[inline]
    pub fn now(&self) -> TrueTime {
        self.inner.sim_state.recorder().now()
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

    /// Spawns a task in this host's process. The task does not run while the process is paused, and is dropped when the
    /// process crashes.
    pub fn spawn<F>(&self, future: F) -> JoinHandle<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        host_task::spawn(self.inner.clone(), future)
    }

    /// Ends this node's process at once, as `std::process::exit` would end a real one, without failing the test. The
    /// node restarts after one second, as if by a supervisor.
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

    /// Returns whether this host's process has ended, although some of its code is still running.
    ///
    /// The disk operation during which the power fails returns an error, and destructors run after a crash. Such code
    /// has no effect through the host. Check this method before it changes state that the test shares between nodes.
    #[inline]
    pub fn is_halted(&self) -> bool {
        self.inner.sim_state.processes().is_halted(self.inner.id)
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
        self.record(EventKind::Apply {
            request_id,
            key,
            entry: None,
        });
    }
}

// For the other crates of the workspace.
#[doc(hidden)]
impl Host {
    /// Creates the handle for host `id` in the run whose shared state is `sim_state`.
    pub fn new(id: HostId, sim_state: Arc<SimState>) -> Host {
        let rng = Mutex::new(rng::stream(sim_state.seed(), &format!("host {}", id.0)));
        let transport = Mutex::new(sim_state.create_transport(id));
        let disk = Arc::new(sim_state.create_disk(id));

        Host {
            inner: Arc::new(HostInner {
                id,
                observer_state: Mutex::default(),
                sim_state,
                transport,
                rng,
                disk,
            }),
        }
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
        state
            .clone()
            .downcast()
            .expect("a host has only one type of observer state")
    }

    /// Discards the observer state, because the disk that it describes has been wiped.
    pub(crate) fn reset_observer_state(&self) {
        *lock(&self.inner.observer_state) = None;
    }

    pub(crate) fn network(&self) -> &Arc<Network> {
        self.inner.sim_state.network()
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
        let id = self.id();
        let sim_state = self.sim_state();
        sim_state.recorder().on_boot(id);

        let damage = sim_state.take_pending_damage(id);
        self.inner.disk.power_on(damage);

        *lock(&self.inner.transport) = sim_state.create_transport(id);
        self.network().links.on_start(id);
        self.spawn(receive_loop(self.network().clone(), id, self.transport()));
    }

    /// Returns the time of the scenario and of reports. It is 0 until the cluster has warmed up.
    pub fn scenario_time(&self) -> ScenarioTime {
        self.sim_state().recorder().scenario_time()
    }

    /// Calls `f` with this host's random stream, which implements the traits of [`rand`].
    ///
    /// To avoid depending on the same version of `rand`, use [`Host::random`] and the related methods instead.
    pub fn with_rng<T>(&self, f: impl FnOnce(&mut RngStream) -> T) -> T {
        f(&mut lock(&self.inner.rng))
    }

    /// Calls `f` with this host as the [`current_host`].
    pub(crate) fn enter<T>(&self, f: impl FnOnce() -> T) -> T {
        let mut owner: Option<Arc<dyn TaskOwner>> = Some(self.inner.clone());
        let _inside = CurrentOwnerGuard::enter(&mut owner);
        f()
    }

    /// Like [`Host::exit`], but an exit that is not intended fails the run unless a fault explains it.
    ///
    /// # Panics
    /// Panics if this host is not a node.
    pub fn end_process(&self, reason: impl Into<ExitReason>, is_intended: bool) -> ! {
        assert!(
            self.sim_state().is_node(self.id()),
            "only a node can exit, but {} is a client host",
            self.name()
        );

        self.record_process_end(reason, is_intended);

        // A detached disk does not report the activity of the current step.
        self.inner.disk.end_step();
        self.inner.disk.detach();

        self.sim_state().processes().request_restart(self.id());
        std::panic::resume_unwind(Box::new(()))
    }

    /// Records why this node's process ends. Intended for systems that restart themselves; others call [`Host::exit`].
    pub fn record_exit(&self, reason: impl Display) {
        self.record_process_end(reason.to_string(), true);
    }

    /// Like [`Host::record_exit`], but the run fails unless a fault explains the end of the process.
    pub fn record_failure(&self, reason: impl Display) {
        if !self.is_halted() {
            self.record_process_end(reason.to_string(), false);
        }
    }

    fn record_process_end(&self, reason: impl Into<ExitReason>, is_intended: bool) {
        let exit = NodeExit {
            host: self.id(),
            time: self.scenario_time(),
            reason: reason.into(),
            is_intended,
            storage_failure: self.inner.disk.last_failure(),
        };
        self.sim_state().processes().record_exit(exit);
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

    /// Keeps the state for which events hold `hash`, so that a report can name the field in which two states differ.
    pub fn describe_state(&self, hash: u64, state: schism_trace::EncodedState) {
        self.sim_state().recorder().describe_state(hash, state);
    }

    /// Records that this node, acting as leader, acknowledged a command.
    pub fn record_acknowledge(&self, request_id: RequestId, key: Key, term: u64) {
        self.record(EventKind::Acknowledge { request_id, key, term });
    }
}
