//! The state of a run that its processes, network and disks all need.
//!
//! * [`RunContext`]: the seed, the hosts, the active faults and their consequences.
//! * [`event_recorder`]: the event log and the simulated time.
//! * `livelock_detection`: detection of processes that never let time advance.

pub mod event_recorder;
mod livelock_detection;

use crate::mutex::lock;
use event_recorder::EventRecorder;
use schism_faults::active_faults::ActiveFaults;
use schism_faults::schedule::{FaultSubject, IneffectiveFault};
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::collections::BTreeSet;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

/// The inputs of a run's components, and the records to which they report. It refers to none of the components.
pub(crate) struct RunContext {
    seed: u64,
    start_date: Option<Duration>,
    node_count: usize,
    host_names: Vec<String>,
    recorder: EventRecorder,
    active_faults: Mutex<ActiveFaults>,
    /// The faults that could not take effect.
    ineffective: Mutex<BTreeSet<IneffectiveFault>>,
    /// The time and host of each disk failure or corrupt read. The trace does not record these failures, only their
    /// consequences.
    disk_failures: Mutex<Vec<(ScenarioTime, HostId)>>,
    /// The time, host and description of each piece of data that a power loss has discarded.
    pub(crate) lost_data: Mutex<Vec<(ScenarioTime, HostId, String)>>,
    abort_reason: OnceLock<(AbortCause, String)>,
}

impl RunContext {
    pub(crate) fn new(
        seed: u64,
        start_date: Option<Duration>,
        recorder: EventRecorder,
        active_faults: ActiveFaults,
    ) -> RunContext {
        let recorder = recorder.with_stateless_nodes(active_faults.topology().stateless_nodes);
        RunContext {
            seed,
            start_date,
            node_count: active_faults.topology().node_count,
            host_names: active_faults.topology().host_names.clone(),
            recorder,
            active_faults: Mutex::new(active_faults),
            ineffective: Mutex::default(),
            disk_failures: Mutex::default(),
            lost_data: Mutex::default(),
            abort_reason: OnceLock::new(),
        }
    }

    /// Returns the seed of the run.
    pub(crate) fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the date of programs and their files at the start of the run, as the time since the Unix epoch.
    pub(crate) fn start_date(&self) -> Duration {
        self.start_date.unwrap_or_else(schism_interpose::simulated_start_time)
    }

    /// Returns the name of `host`.
    pub(crate) fn host_name(&self, host: HostId) -> &str {
        &self.host_names[host.index()]
    }

    /// Returns the names of all hosts, indexed by ID.
    pub(crate) fn host_names(&self) -> &[String] {
        &self.host_names
    }

    /// Returns whether `host` is a node.
    #[inline]
    pub(crate) fn is_node(&self, host: HostId) -> bool {
        (1..=self.node_count).contains(&host.index())
    }

    /// Returns the event recorder.
    #[inline]
    pub(crate) fn recorder(&self) -> &EventRecorder {
        &self.recorder
    }

    /// Calls `f` with the active faults. A change that `f` makes is not applied to links, clocks or connections.
    pub(crate) fn with_active_faults<T>(&self, f: impl FnOnce(&mut ActiveFaults) -> T) -> T {
        f(&mut lock(&self.active_faults))
    }

    /// Ends the run without a verdict, because the simulator cannot continue. Only the first reason is kept.
    pub(crate) fn abort(&self, cause: AbortCause, reason: String) {
        self.abort_reason.get_or_init(|| (cause, reason));
    }

    /// Returns the reason why the run was aborted, if it was.
    pub(crate) fn abort_reason(&self) -> Option<&(AbortCause, String)> {
        self.abort_reason.get()
    }

    /// Records that a fault could not take effect. The run then does not show whether the system tolerates that fault.
    pub(crate) fn report_ineffective_fault(&self, subject: FaultSubject, reason: String) {
        lock(&self.ineffective).insert(IneffectiveFault { subject, reason });
    }

    /// Returns the faults that could not take effect.
    pub(crate) fn ineffective_faults(&self) -> Vec<IneffectiveFault> {
        lock(&self.ineffective).iter().cloned().collect()
    }

    /// Records that a fault made the disk of `host` fail or return corrupt data.
    pub(crate) fn report_disk_failure(&self, host: HostId) {
        let failure = (self.recorder.scenario_time(), host);
        let mut failures = lock(&self.disk_failures);
        if failures.last() != Some(&failure) {
            failures.push(failure);
        }
    }

    /// Records, for the log only, something that a power loss has discarded on `host`.
    pub(crate) fn report_lost_data(&self, host: HostId, description: String) {
        lock(&self.lost_data).push((self.recorder.scenario_time(), host, description));
    }

    /// Returns the recorded disk failures, as (time, host).
    pub(crate) fn disk_failures(&self) -> Vec<(ScenarioTime, HostId)> {
        lock(&self.disk_failures).clone()
    }
}

/// The kind of problem for which a run is ended without a verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AbortCause {
    /// The system does something that is not simulated.
    SimulatorLimit,
    /// Code in the simulator's process needs other threads, which the seed does not control. The reason has no remedy,
    /// because that depends on the kind of system.
    Threads,
    /// The machine lacks a program, a device or a permission.
    MissingRequirement,
    /// A node needs a data directory, but this process may not mount file systems.
    NoMountNamespace,
    /// The system's programs or its client do not start, or do not work even without faults.
    UnusableSystem,
    /// The user has ended the run.
    Cancelled,
}
