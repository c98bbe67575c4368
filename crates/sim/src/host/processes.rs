//! The state of a run's processes for the simulator: which are paused, which have panicked, which lose power.

use super::lock;
use super::task::Gate;
use crate::fault::state::ProcessState;
use rand::Rng;
use schism_trace::HostId;
use schism_trace::rng::{self, Stream};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::runtime::Handle;

/// A panic of a node.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Panic {
    /// The node.
    pub host: HostId,
    /// When, in nanoseconds of the run.
    pub t_ns: u64,
    /// Its place and message.
    pub said: String,
}

/// The state that the faults gave each process before a change and after it, by host.
pub type Change = [Vec<ProcessState>; 2];

/// The state of the processes.
pub struct Processes {
    gates: Vec<Gate>,
    runtimes: Mutex<BTreeMap<HostId, Handle>>,
    /// By host, what decides in which order ready tasks run.
    orders: Vec<Mutex<Stream>>,
    panics: Mutex<Vec<Panic>>,
    /// Power losses whose operation has been reached.
    struck: Mutex<Vec<u32>>,
    /// What the code of a test did to processes.
    changes: Mutex<Vec<Change>>,
    /// Whether something was added to the three lists above since this was last asked.
    have_news: AtomicBool,
}

impl Processes {
    /// Processes of so many hosts, in a run of this seed.
    pub fn new(hosts: usize, seed: u64) -> Processes {
        Processes {
            gates: (0..hosts).map(|_| Gate::default()).collect(),
            runtimes: Mutex::default(),
            orders: (0..hosts).map(|id| Mutex::new(rng::stream(seed, &format!("tasks {id}")))).collect(),
            panics: Mutex::default(),
            struck: Mutex::default(),
            changes: Mutex::default(),
            have_news: AtomicBool::new(false),
        }
    }

    /// The switch that stops a host's tasks.
    pub fn gate(&self, host: HostId) -> &Gate {
        &self.gates[host.index()]
    }

    /// Sets the runtime on which a host's process runs.
    pub(crate) fn runs_on(&self, host: HostId, runtime: Handle) {
        lock(&self.runtimes).insert(host, runtime);
    }

    /// Whether a process panicked, was changed by a test, or lost its power by an operation, since the last call.
    pub(crate) fn have_news(&self) -> bool {
        self.have_news.swap(false, Ordering::Relaxed)
    }

    /// A random number for the order of a host's tasks.
    pub(super) fn draw(&self, host: HostId) -> u64 {
        lock(&self.orders[host.index()]).next_u64()
    }

    /// The runtime on which a host's process runs, or ran last.
    pub fn runtime(&self, host: HostId) -> Option<Handle> {
        lock(&self.runtimes).get(&host).cloned()
    }

    /// A node's process panicked: none of its tasks runs any more, and the simulator will kill it.
    pub(super) fn panicked(&self, panic: Panic) {
        self.gate(panic.host).pause();
        lock(&self.panics).push(panic);
        self.have_news.store(true, Ordering::Relaxed);
    }

    /// The panics of nodes since the last call.
    pub fn take_panics(&self) -> Vec<Panic> {
        std::mem::take(&mut lock(&self.panics))
    }

    /// The code of a test changed the state of processes. The simulator carries it out after this step.
    pub(super) fn changed(&self, change: Change) {
        lock(&self.changes).push(change);
        self.have_news.store(true, Ordering::Relaxed);
    }

    /// What tests changed since the last call, in order.
    pub(crate) fn take_changes(&self) -> Vec<Change> {
        std::mem::take(&mut lock(&self.changes))
    }

    /// A power loss's operation has been reached. The simulator carries out the loss at its next step.
    pub(super) fn strike(&self, fault: u32) {
        lock(&self.struck).push(fault);
        self.have_news.store(true, Ordering::Relaxed);
    }

    /// The power losses whose operation was reached since the last call.
    pub(crate) fn take_struck(&self) -> Vec<u32> {
        std::mem::take(&mut lock(&self.struck))
    }
}
