//! Process state shared with the simulator: pauses, halts, panics and pending power losses.

use super::pause_gate::PauseGate;
use crate::context::{AbortCause, RunContext};
use crate::executor::panic_capture::BLOCK_IN_PLACE_PANICS;
use crate::host::unsupported_calls::{CallRecord, UnsupportedCall, describe_calls};
use crate::mutex::lock;
use litemap::LiteMap;
use rand::Rng;
use schism_faults::combined_effects::ProcessState;
use schism_faults::effect::ElectionFault;
use schism_trace::rng::{self, RngStream};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// A record of a panic in a node's process.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct NodePanic {
    /// The node.
    pub host: HostId,
    /// The time of the panic.
    #[serde(rename = "t_ns")]
    pub time: ScenarioTime,
    /// The source location and message.
    pub message: String,
    /// The code that failed.
    #[serde(skip)]
    pub origin: PanicOrigin,
}

/// The code in which a panic occurred.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum PanicOrigin {
    /// Rust code in this process, at this `file:line`.
    Source(String),
    /// An external program. The message may end with its output.
    Program,
    /// Like `Program`, but it has crashed without deciding to stop, as on an invalid memory access.
    CrashedProgram,
    /// The origin was not recorded.
    #[default]
    Unknown,
}

/// A record of a process that ended by its own decision, for example because its storage could not be opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeExit {
    /// The node.
    pub host: HostId,
    /// The time of the exit.
    pub time: ScenarioTime,
    /// The reason that the process gave.
    pub reason: ExitReason,
    /// Whether the system has declared that it may exit in this way.
    pub is_intended: bool,
    /// The last problem that the process had with its block device, if any.
    pub storage_failure: Option<StorageFailure>,
}

/// A problem with a block device that can make a process exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StorageFailure {
    /// An operation failed.
    DiskFailed,
    /// There was no space for a write.
    DiskFull,
    /// The process found that its data was corrupt.
    CorruptData,
}

/// The description of why a process ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExitReason {
    /// The error or the exit status.
    pub summary: String,
    /// The last lines that an external program printed, if any.
    pub output: Option<String>,
    /// The exit code of an external program.
    pub exit_code: Option<i32>,
}

impl From<String> for ExitReason {
    fn from(summary: String) -> ExitReason {
        ExitReason {
            summary,
            output: None,
            exit_code: None,
        }
    }
}

impl fmt::Display for ExitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.output {
            Some(output) => write!(f, "{}; its last output:\n{output}", self.summary),
            None => f.write_str(&self.summary),
        }
    }
}

/// The ways in which the simulator has treated the programs of a run differently from Linux.
#[derive(Debug, Clone, Default)]
pub struct SimulatorLimits {
    /// The refused and approximated system calls. A call that a host repeats is listed once per second.
    pub calls: Vec<CallRecord>,
    /// Whether programs could get random numbers from the processor, which the seed does not control.
    pub has_hardware_randomness: bool,
}

impl SimulatorLimits {
    /// Returns the distinct calls of the records that satisfy `is_relevant`.
    pub fn distinct_calls(&self, is_relevant: impl Fn(&CallRecord) -> bool) -> BTreeSet<UnsupportedCall> {
        let mut calls = BTreeSet::new();
        for record in self.calls.iter().filter(|record| is_relevant(record)) {
            calls.insert(record.call.clone());
        }
        calls
    }

    /// Returns the lines with which the error of a program that does not work ends. They name all calls, if there are any.
    pub fn describe_as_cause(&self) -> String {
        if self.calls.is_empty() {
            return String::new();
        }
        let calls = describe_calls(&self.distinct_calls(|_| true));
        format!("\nthe cause may be a limit of the simulator:{calls}")
    }

    /// Records a call, unless the host has made the same call within the last second.
    pub fn add_call(&mut self, record: CallRecord) {
        let mut recent = self
            .calls
            .iter()
            .rev()
            .take_while(|known| known.time + Duration::from_secs(1) > record.time);
        if !recent.any(|known| known.host == record.host && known.call == record.call) {
            self.calls.push(record);
        }
    }
}

/// A change of process states that test code has made.
pub struct ProcessStateChange {
    /// The states of all processes before the change, indexed by host.
    pub before: Vec<ProcessState>,
    /// The states after the change.
    pub after: Vec<ProcessState>,
    /// The hosts on which a power loss tears writes. The fault may have ended by the time the change is applied.
    pub torn: HostSet,
}

type PowerFailureProbe = Box<dyn Fn() -> bool + Send + Sync>;

/// The state of all processes in a run.
pub struct ProcessTable {
    context: Arc<RunContext>,
    gates: Vec<PauseGate>,
    /// For each host, see [`ProcessTable::is_halted`].
    halted: Vec<AtomicBool>,
    /// For each host with a data directory, whether its power has failed in the current step.
    power_failure_probes: Vec<OnceLock<PowerFailureProbe>>,
    /// The channel for election faults to the latest process of each node that supports them.
    pub(crate) election_faults: Mutex<LiteMap<HostId, mpsc::UnboundedSender<ElectionFault>>>,
    /// Whether a `stop` fault has asked each process to shut down.
    pub(crate) stop_requests: Mutex<LiteMap<HostId, watch::Sender<bool>>>,
    /// The random stream of each host that orders its ready tasks.
    task_order_rngs: Vec<Mutex<RngStream>>,
    panics: Mutex<Vec<NodePanic>>,
    exits: Mutex<Vec<NodeExit>>,
    /// Power losses whose disk operation has been reached.
    due_power_losses: Mutex<Vec<u32>>,
    /// Process state changes made by test code.
    changes: Mutex<Vec<ProcessStateChange>>,
    /// Whether the simulator must crash or start a process.
    has_updates: AtomicBool,
}

impl ProcessTable {
    /// Creates the table for the hosts of a run.
    pub(crate) fn new(context: Arc<RunContext>) -> ProcessTable {
        let hosts = context.host_names().len();
        let seed = context.seed();

        ProcessTable {
            context,
            gates: (0..hosts).map(|_| PauseGate::default()).collect(),
            halted: (0..hosts).map(|_| AtomicBool::new(false)).collect(),
            power_failure_probes: (0..hosts).map(|_| OnceLock::new()).collect(),
            election_faults: Mutex::default(),
            stop_requests: Mutex::default(),
            task_order_rngs: (0..hosts)
                .map(|id| Mutex::new(rng::stream(seed, &format!("tasks {id}"))))
                .collect(),
            panics: Mutex::default(),
            exits: Mutex::default(),
            due_power_losses: Mutex::default(),
            changes: Mutex::default(),
            has_updates: AtomicBool::new(false),
        }
    }

    pub(super) fn context(&self) -> &RunContext {
        &self.context
    }

    /// Returns the gate that pauses the tasks of `host`.
    pub fn pause_gate(&self, host: HostId) -> &PauseGate {
        &self.gates[host.index()]
    }

    /// Returns whether the process of `host` has ended, through a crash, a power loss or an exit.
    ///
    /// Its code may still be running, because a system call must return and destructors must run. That code has no
    /// effect: it cannot send, write or record anything, and its panics are ignored.
    pub fn is_halted(&self, host: HostId) -> bool {
        let probe = self.power_failure_probes[host.index()].get();
        self.halted[host.index()].load(Ordering::Relaxed) || probe.is_some_and(|has_failed| has_failed())
    }

    /// Makes `host` count as halted while `probe` returns `true`. The power can fail during a system call, whose server
    /// may be in another process and so cannot call [`ProcessTable::set_halted`].
    #[cfg(all(feature = "files", target_os = "linux"))]
    pub(crate) fn watch_power(&self, host: HostId, probe: PowerFailureProbe) {
        let is_first = self.power_failure_probes[host.index()].set(probe).is_ok();
        assert!(is_first, "a host has one data directory");
    }

    /// Marks the process of `host` as ended, or as running when the next one starts.
    pub(crate) fn set_halted(&self, host: HostId, is_halted: bool) {
        self.halted[host.index()].store(is_halted, Ordering::Relaxed);
    }

    /// Halts a process that no fault has crashed. The simulator crashes it after the current step, and restarts it.
    pub(crate) fn request_restart(&self, host: HostId) {
        self.set_halted(host, true);
        self.has_updates.store(true, Ordering::Relaxed);
    }

    /// Records why a process ended, unless it had already lost power.
    pub(crate) fn record_exit(&self, exit: NodeExit) {
        if !self.is_halted(exit.host) {
            lock(&self.exits).push(exit);
        }
    }

    /// Returns the recorded exits, in order.
    pub(crate) fn exits(&self) -> Vec<NodeExit> {
        lock(&self.exits).clone()
    }

    /// Returns whether a panic, an exit, a manual change or a deferred power loss has occurred since the last call.
    pub(crate) fn take_has_updates(&self) -> bool {
        self.has_updates.swap(false, Ordering::Relaxed)
    }

    /// Returns a random number for reordering the tasks of `host`, or `None` if that host keeps tokio's task order.
    pub(crate) fn sample_task_order(&self, host: HostId) -> Option<u64> {
        if !self.context.recorder().is_running_on_own_runtime(host) {
            return None;
        }

        Some(lock(&self.task_order_rngs[host.index()]).next_u64())
    }

    /// Records a panic and stops the node's tasks until the simulator crashes the process.
    pub(crate) fn report_panic(&self, host: HostId, message: String, origin: PanicOrigin) {
        // The message of a panic in a halted process is not captured.
        if message.is_empty() && self.is_halted(host) {
            return;
        }

        if let PanicOrigin::Source(location) = &origin
            && BLOCK_IN_PLACE_PANICS.iter().any(|part| message.contains(part))
        {
            let name = self.context.host_name(host);
            let reason = format!("{name} called `block_in_place` at {location}, which needs worker threads");
            self.context.abort(AbortCause::Threads, reason);
        }

        self.context.recorder().record(host, EventKind::Panic);
        let panic = NodePanic {
            host,
            time: self.context.recorder().scenario_time(),
            message,
            origin,
        };

        self.pause_gate(host).pause();
        lock(&self.panics).push(panic);
        self.has_updates.store(true, Ordering::Relaxed);
    }

    /// Takes the panics recorded since the last call.
    pub fn take_panics(&self) -> Vec<NodePanic> {
        std::mem::take(&mut lock(&self.panics))
    }

    /// Queues a state change made by test code, which the simulator applies after the current step.
    pub(crate) fn push_change(&self, change: ProcessStateChange) {
        lock(&self.changes).push(change);
        self.has_updates.store(true, Ordering::Relaxed);
    }

    /// Takes the queued state changes, in order.
    pub(crate) fn take_changes(&self) -> Vec<ProcessStateChange> {
        std::mem::take(&mut lock(&self.changes))
    }

    /// Queues a deferred power loss once the disk operation that triggers it has been reached. The simulator applies
    /// the power loss in its next step.
    pub(crate) fn push_power_loss(&self, fault: u32) {
        lock(&self.due_power_losses).push(fault);
        self.has_updates.store(true, Ordering::Relaxed);
    }

    /// Takes the queued power losses.
    pub(crate) fn take_power_losses(&self) -> Vec<u32> {
        std::mem::take(&mut lock(&self.due_power_losses))
    }
}
