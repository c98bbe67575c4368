//! A node's interface to the simulation: network, clock, disk, randomness, tasks and event recording.
//!
//! A system under test accesses all of these through a [`Host`], and uses neither turmoil nor `tokio::net` directly.
//!
//! * [`fabric`]: the state shared by all hosts of a run.
//! * [`recorder`]: the shared event log.
//! * [`link`]: the simulator-independent model of one direction of a link.
//! * [`network`]: all links of a simulated run. `delivery_decisions` applies message faults, and `external_network`
//!   connects to turmoil.
//! * [`transport`]: multiplexed RPCs with deadlines, reconnection and backoff, built on `rpc` and
//!   `connection_lifecycle`.
//! * [`stream`] and [`datagram`]: byte streams and unreliable datagrams, for systems with their own protocol.
//! * `connection_table`, `stream_table` and `datagram_table`: open connections, streams and listeners.
//! * [`address`]: the IP address of each host.
//! * `http` (feature `hyper`) and `grpc` (feature `tonic`): hyper and tonic over simulated streams.
//! * [`device`] and [`disk`]: the storage device interface and its simulated implementation.
//! * [`data_dir`]: a directory on the simulated disk, for services that use ordinary files. [`namespaces`] lets a
//!   program mount it.
//! * `clock`: a node's local time.
//! * [`task`] and `task_order`: pausable tasks and their seeded scheduling order.
//! * [`processes`]: the paused and panicked processes.
//! * [`manual_faults`]: faults injected by test code.
//! * [`panics`] and `livelock`: detection of panics and of processes that never let time advance.
//! * [`interpose`]: overrides for the operating system's clocks and entropy.
//! * [`external_io`]: the network and disk interfaces for hosts that are real processes.
//! * [`output_tags`]: tags a program's output with host and time.

pub mod address;
mod clock;
mod connection_lifecycle;
mod connection_table;
#[cfg(feature = "hyper")]
mod connector;
pub mod data_dir;
pub mod datagram;
mod datagram_table;
mod delivery_decisions;
pub mod device;
pub mod disk;
pub mod external_io;
pub(crate) mod external_network;
pub mod fabric;
#[cfg(feature = "tonic")]
pub mod grpc;
#[cfg(feature = "hyper")]
pub mod http;
pub mod interpose;
pub mod link;
mod livelock;
pub mod manual_faults;
pub mod namespaces;
pub mod network;
pub mod output_tags;
pub mod panics;
pub mod processes;
pub mod recorder;
mod rpc;
pub mod stream;
mod stream_table;
pub mod task;
mod task_order;
pub mod transport;

use disk::Disk;
use fabric::Fabric;
use schism_trace::kv::{Key, RequestId};
use schism_trace::rng::{self, Stream};
use schism_trace::{EventKind, HostId, KeyScope, Role};
use std::any::Any;
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::task::JoinHandle;
use transport::Transport;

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
    inner: Arc<Inner>,
}

struct Inner {
    id: HostId,
    observer_state: Mutex<Option<Arc<dyn Any + Send + Sync>>>,
    fabric: Arc<Fabric>,
    transport: Mutex<Arc<Transport>>,
    rng: Mutex<Stream>,
    disk: Arc<Disk>,
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Host({})", self.id())
    }
}

impl Host {
    /// Creates the handle for host `id` of the run that `fabric` belongs to.
    pub fn new(id: HostId, fabric: Arc<Fabric>) -> Host {
        let rng = Mutex::new(rng::stream(fabric.seed(), &format!("host {}", id.0)));
        let transport = Mutex::new(Arc::new(Transport::new(id, fabric.clone())));
        let disk = Arc::new(Disk::new(id, fabric.clone()));
        Host { inner: Arc::new(Inner { id, observer_state: Mutex::default(), fabric, transport, rng, disk }) }
    }

    /// Returns the ID of this host.
    pub fn id(&self) -> HostId {
        self.inner.id
    }

    /// Returns the name of this host.
    pub fn name(&self) -> &str {
        self.inner.fabric.name(self.inner.id)
    }

    /// Returns the names of all nodes, starting with `n1`.
    pub fn nodes(&self) -> Vec<String> {
        self.inner.fabric.with_active(|active| {
            let topology = active.topology();
            topology.node_ids().map(|node| topology.name(node).to_owned()).collect()
        })
    }

    /// Returns this host's observer state, creating it on first use.
    ///
    /// The state survives restarts, so the system under test must not depend on it.
    ///
    /// # Panics
    /// Panics if an earlier call on this host used a different type.
    pub fn observer_state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut slot = lock(&self.inner.observer_state);
        let state = slot.get_or_insert_with(|| Arc::new(T::default()));
        state.clone().downcast().expect("a host has only one type of observer state")
    }

    fn disk_device(&self) -> &Arc<Disk> {
        &self.inner.disk
    }

    /// Returns the state shared by all hosts of the run.
    pub fn fabric(&self) -> &Arc<Fabric> {
        &self.inner.fabric
    }

    /// Returns the RPC transport of the current process. [`Host::boot`] creates a new one for each process.
    pub fn transport(&self) -> Arc<Transport> {
        lock(&self.inner.transport).clone()
    }

    /// Prepares the host for a new process: powers on the disk, resets the transport and starts receiving messages.
    ///
    /// # Panics
    /// Panics if called outside the process's tokio runtime.
    pub fn boot(&self) {
        self.inner.fabric.recorder().on_boot(self.inner.id);
        self.inner.fabric.processes().set_runtime(self.inner.id, tokio::runtime::Handle::current());
        self.inner.disk.power_on();
        *lock(&self.inner.transport) = Arc::new(Transport::new(self.inner.id, self.inner.fabric.clone()));
        self.inner.fabric.network().on_start(self.inner.id);
        self.spawn(network::receive(self.clone()));
    }

    /// Returns the true simulated time, in nanoseconds since the start of the run.
    pub fn now_ns(&self) -> u64 {
        self.inner.fabric.recorder().now_ns()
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
    /// Use [`Host::random`] and the related methods to avoid depending on the same version of that crate.
    pub fn with_rng<T>(&self, f: impl FnOnce(&mut Stream) -> T) -> T {
        f(&mut lock(&self.inner.rng))
    }

    /// Simulates one disk operation that makes `writes` writes durable, subject to the active disk faults.
    ///
    /// # Errors
    /// Returns an error if the disk is failing or full. Nothing is written in that case.
    pub async fn disk_operation(&self, writes: u32) -> std::io::Result<()> {
        let disk = self.inner.fabric.with_active(|active| active.disk(self.id()));
        if disk.extra_ns > 0 {
            self.sleep(Duration::from_nanos(disk.extra_ns)).await;
        }
        if disk.fails || disk.full {
            self.inner.fabric.report_disk_failure(self.id());
            return Err(match disk.fails {
                true => std::io::Error::other("simulated disk failure"),
                false => std::io::ErrorKind::StorageFull.into(),
            });
        }
        self.record(EventKind::Sync { writes });
        Ok(())
    }

    /// Spawns a task in this host's process. The task does not run while the process is paused, and is dropped when it
    /// crashes.
    pub fn spawn<F>(&self, future: F) -> JoinHandle<F::Output>
    where
        F: Future + 'static,
        F::Output: 'static,
    {
        task::spawn(self.clone(), future)
    }

    /// Records an event on this host at the current time.
    pub fn record(&self, kind: EventKind) {
        self.inner.fabric.recorder().record(self.inner.id, kind);
    }

    /// Records that this node changed its role.
    pub fn record_role(&self, role: Role, scope: KeyScope, term: u64) {
        self.record(EventKind::Role { role, scope, term });
    }

    /// Records that a command took effect in this node's store, in a system without a log.
    pub fn record_apply(&self, request_id: RequestId, key: Key) {
        self.record(EventKind::Apply { request_id, key, entry: None });
    }

    /// Records that this node, acting as leader, acknowledged a command.
    pub fn record_acknowledge(&self, request_id: RequestId, key: Key, term: u64) {
        self.record(EventKind::Acknowledge { request_id, key, term });
    }
}
