//! The state shared by all hosts of a run: its context, and the processes, network and clocks that faults affect.
//!
//! [`SimState`] connects these components, and is the interface to them for simulators and clients. No component refers
//! back to it.

use super::command_table::CommandTable;
use super::fault_points::FaultPoints;
use super::program_inputs::ProgramInputs;
use super::program_output::{OutputLine, ProgramOutput};
use super::sdk_assertions::SdkAssertions;
use crate::clock::local_clock::Clocks;
use crate::context::AbortCause;
use crate::context::RunContext;
use crate::context::event_recorder::EventRecorder;
use crate::disk::sim_disk::Disk;
use crate::executor::process_table::{PanicOrigin, ProcessTable, SimulatorLimits};
use crate::mutex::lock;
use crate::network::rpc_transport::RpcTransport;
use crate::network::sim_network::Network;
use litemap::LiteMap;
use schism_disk::crash_model::CrashModel;
use schism_faults::active_faults::{ActiveFaults, ProcessState};
use schism_faults::kinds::CorruptFile;
use schism_faults::message_chaos::MessageFault;
use schism_faults::schedule::{FaultSubject, IneffectiveFault};
use schism_trace::time::TrueTime;
use schism_trace::{EventKind, HostId, HostSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// The configuration of a [`SimState`].
pub struct SimStateConfig {
    /// The run's seed.
    pub seed: u64,
    /// The date of programs at the start of the run, as the time since the Unix epoch. `None` derives it from the seed.
    pub start_date: Option<Duration>,
    /// One-way latencies, as a `hosts * hosts` matrix with one row per sender.
    pub latency: Vec<Duration>,
    /// The initial fault state, with no fault active.
    pub active_faults: ActiveFaults,
    /// Explicit message faults, which replace the hashed decisions on loss, reordering and duplication.
    pub message_faults: Option<Vec<MessageFault>>,
    /// Whether requests and replies travel on turmoil's network, which the simulator must then drive.
    pub has_external_network: bool,
    /// The rules for what survives a power loss in a data directory.
    pub crash_model: CrashModel,
    /// Whether the trace should hold the fields of messages.
    pub describes_messages: bool,
}

/// The network, clocks, processes, faults and event log that all hosts of a run share.
pub struct SimState {
    context: Arc<RunContext>,
    network: Arc<Network>,
    processes: Arc<ProcessTable>,
    clocks: Arc<Clocks>,
    fault_points: FaultPoints,
    /// Notified when the active faults request other members, or a fault has wiped a disk.
    reconfigurations: Notify,
    /// The nodes whose disks a fault has wiped since [`SimState::take_wiped_nodes`] was last called.
    wiped_nodes: Mutex<HostSet>,
    limits: Mutex<SimulatorLimits>,
    output: Mutex<ProgramOutput>,
    assertions: Mutex<SdkAssertions>,
    /// The files to damage before their nodes restart.
    pub(super) pending_damage: Mutex<LiteMap<HostId, Vec<(FaultSubject, CorruptFile)>>>,
    pub(super) commands: Mutex<CommandTable>,
    /// The state that the active faults require of each process that has a name.
    pub(super) named_processes: Mutex<LiteMap<(HostId, String), watch::Sender<ProcessState>>>,
    describes_messages: bool,
    crash_model: CrashModel,
    expects_disk_faults: AtomicBool,
    /// Whether a node has used a clock or a timer that follows `clock` faults.
    pub(crate) uses_clock: AtomicBool,
    /// Whether a node has asked how long its disk takes.
    pub(crate) uses_disk_latency: AtomicBool,
    inputs: Mutex<ProgramInputs>,
}

impl SimState {
    /// Creates the shared state of a run.
    ///
    /// # Panics
    /// Panics if `config.latency` does not have one entry per ordered pair of hosts.
    pub fn new(recorder: EventRecorder, config: SimStateConfig) -> SimState {
        let context = Arc::new(RunContext::new(
            config.seed,
            config.start_date,
            recorder,
            config.active_faults,
        ));
        let processes = Arc::new(ProcessTable::new(context.clone()));
        let network = Network::new(
            context.clone(),
            processes.clone(),
            config.latency,
            config.message_faults,
            config.has_external_network,
        );

        SimState {
            clocks: Arc::new(Clocks::new(context.clone())),
            context,
            network: Arc::new(network),
            processes,
            fault_points: FaultPoints::default(),
            reconfigurations: Notify::new(),
            wiped_nodes: Mutex::default(),
            limits: Mutex::default(),
            output: Mutex::default(),
            assertions: Mutex::default(),
            pending_damage: Mutex::default(),
            commands: Mutex::default(),
            named_processes: Mutex::default(),
            describes_messages: config.describes_messages,
            crash_model: config.crash_model,
            expects_disk_faults: AtomicBool::new(false),
            uses_clock: AtomicBool::new(false),
            uses_disk_latency: AtomicBool::new(false),
            inputs: Mutex::default(),
        }
    }

    /// Returns whether the trace should hold the fields of messages.
    #[inline]
    pub fn describes_messages(&self) -> bool {
        self.describes_messages
    }

    /// Returns the seed of the run.
    pub fn seed(&self) -> u64 {
        self.context.seed()
    }

    /// Returns the date of programs at the start of the run, as the time since the Unix epoch.
    pub fn start_date(&self) -> Duration {
        self.context.start_date()
    }

    /// Returns the name of `host`.
    pub fn host_name(&self, host: HostId) -> &str {
        self.context.host_name(host)
    }

    /// Returns the host called `name`, if any.
    pub fn host_by_name(&self, name: &str) -> Option<HostId> {
        self.context
            .host_names()
            .iter()
            .position(|known| known == name)
            .map(|index| HostId(index as u16))
    }

    /// Returns whether `host` exists.
    pub fn has_host(&self, host: HostId) -> bool {
        host.index() < self.context.host_names().len()
    }

    /// Returns whether `host` is a node.
    #[inline]
    pub fn is_node(&self, host: HostId) -> bool {
        self.context.is_node(host)
    }

    /// Returns the event recorder.
    #[inline]
    pub fn recorder(&self) -> &EventRecorder {
        self.context.recorder()
    }

    pub(crate) fn context(&self) -> &RunContext {
        &self.context
    }

    /// Returns the network.
    pub fn network(&self) -> &Arc<Network> {
        &self.network
    }

    pub(crate) fn clocks(&self) -> &Clocks {
        &self.clocks
    }

    /// Creates the RPC transport for a process of `host`.
    pub(super) fn create_transport(&self, host: HostId) -> Arc<RpcTransport> {
        Arc::new(RpcTransport::new(host, self.network.clone(), self.clocks.clone()))
    }

    /// Creates the disk of `host`.
    pub(super) fn create_disk(&self, host: HostId) -> Disk {
        let network = self.network.clone();
        let on_power_loss = Box::new(move || network.forget_connections(host));
        Disk::new(
            host,
            self.context.clone(),
            self.processes.clone(),
            self.crash_model,
            on_power_loss,
        )
    }

    /// Takes the `corrupt_file` faults that wait for `host` to restart.
    pub(super) fn take_pending_damage(&self, host: HostId) -> Vec<(FaultSubject, CorruptFile)> {
        lock(&self.pending_damage).remove(&host).unwrap_or_default()
    }

    /// Returns the state of the service's fault points.
    pub fn fault_points(&self) -> &FaultPoints {
        &self.fault_points
    }

    /// Returns the state of all processes.
    #[inline]
    pub fn processes(&self) -> &ProcessTable {
        &self.processes
    }

    /// Records that a node's external program failed in a way that counts as a panic. The simulator
    /// crashes the process after the current step.
    pub fn report_program_panic(&self, host: HostId, message: String) {
        self.processes.report_panic(host, message, PanicOrigin::Program);
    }

    /// Like [`SimState::report_program_panic`], for a crash that cannot be a program's way to stop.
    pub fn report_program_crash(&self, host: HostId, message: String) {
        self.processes.report_panic(host, message, PanicOrigin::CrashedProgram);
    }

    /// Ends the run without a verdict, because the simulator cannot continue. Only the first reason is kept.
    pub fn abort(&self, cause: AbortCause, reason: String) {
        self.context.abort(cause, reason);
    }

    /// Like [`SimState::abort`], for programs that do not work. Adds the system calls that the simulator has refused or
    /// approximated.
    pub fn abort_for_program(&self, reason: String) {
        let limits = self.with_limits(|limits| limits.describe_as_cause());
        self.abort(AbortCause::UnusableSystem, reason + &limits);
    }

    /// Declares that faults may affect the disks in this run. Call this before the first external program starts.
    pub fn expect_disk_faults(&self) {
        self.expects_disk_faults.store(true, Ordering::Relaxed);
    }

    /// Returns whether faults may affect the disks in this run.
    pub fn expects_disk_faults(&self) -> bool {
        self.expects_disk_faults.load(Ordering::Relaxed)
    }

    /// Calls `f` with the inputs that the run's programs have had so far.
    pub fn with_inputs<T>(&self, f: impl FnOnce(&mut ProgramInputs) -> T) -> T {
        f(&mut lock(&self.inputs))
    }

    /// Records that a fault could not take effect. The run then does not show whether the system tolerates that fault.
    pub fn report_ineffective_fault(&self, subject: FaultSubject, reason: impl Into<String>) {
        self.context.report_ineffective_fault(subject, reason.into());
    }

    /// Returns the faults that could not take effect.
    pub fn ineffective_faults(&self) -> Vec<IneffectiveFault> {
        [self.context.ineffective_faults(), lock(&self.commands).untested()].concat()
    }

    /// Calls `f` with the active faults. A change that `f` makes is not applied to links, clocks or connections.
    pub fn with_active_faults<T>(&self, f: impl FnOnce(&mut ActiveFaults) -> T) -> T {
        self.context.with_active_faults(f)
    }

    /// Waits until the active faults request other members, or a fault wipes a disk. Only one task may wait.
    pub async fn reconfiguration_needed(&self) {
        self.reconfigurations.notified().await;
    }

    /// Tells the cluster's administrator that `node` has a new disk.
    pub(crate) fn report_wipe(&self, node: HostId) {
        lock(&self.wiped_nodes).insert(node);
        self.reconfigurations.notify_one();
    }

    /// Returns the nodes whose disks a fault has wiped since the last call.
    pub fn take_wiped_nodes(&self) -> HostSet {
        std::mem::take(&mut lock(&self.wiped_nodes))
    }

    /// Returns whether the process of `host` is down.
    pub fn is_down(&self, host: HostId) -> bool {
        self.with_active_faults(|active| active.process_state(host).is_down())
    }

    /// Calls `f` with the limits of the simulator that the run has met.
    pub fn with_limits<T>(&self, f: impl FnOnce(&mut SimulatorLimits) -> T) -> T {
        f(&mut lock(&self.limits))
    }

    /// Records a line that a program on `host` has printed, or the error of the current attempt of `client`.
    pub fn record_output(&self, host: HostId, client: Option<u32>, text: String) {
        let new_shape = if self.is_node(host) {
            lock(&self.output).add_shape(&text)
        } else {
            None
        };

        lock(&self.output).push(OutputLine {
            time: self.recorder().scenario_time(),
            host,
            client,
            text,
        });

        if let Some(shape) = new_shape {
            self.recorder().record(host, EventKind::NewOutput { shape });
        }
    }

    /// Takes the output so far.
    pub fn take_output(&self) -> ProgramOutput {
        let mut output = std::mem::take(&mut *lock(&self.output));
        output.lost_data = std::mem::take(&mut lock(&self.context.lost_data));
        output
    }

    /// Records a line of an Antithesis SDK on `host`. One that cannot be read ends the run without a verdict.
    pub fn record_sdk_line(&self, host: HostId, line: &str) {
        let result = lock(&self.assertions).read_line(host, self.recorder().scenario_time(), line);
        if let Err(error) = result {
            self.abort(AbortCause::UnusableSystem, error.to_string());
        }
    }

    pub(crate) fn assertions(&self) -> SdkAssertions {
        lock(&self.assertions).clone()
    }

    /// Advances the time to `now`, sends the delayed messages that are due, and runs the kernels' timers.
    pub fn advance_to(&self, now: TrueTime) {
        self.recorder().set_step(now);
        self.network.links.step();
        self.network.run_tcp_timers(now);
    }

    /// Changes the active faults, and applies the result to all links, clocks and TCP connections. The caller must call
    /// [`SimState::on_crash`] for each process that crashed.
    pub(crate) fn change_active_faults(&self, change: impl FnOnce(&mut ActiveFaults)) {
        self.with_active_faults(|active| {
            let members = active.members();
            change(active);
            if active.members() != members {
                self.reconfigurations.notify_one();
            }
        });

        self.update_named_processes();
        self.update_links();
        self.update_clocks();
        self.network.advance_all_tcp();
    }

    fn host_ids(&self) -> impl Iterator<Item = HostId> {
        (0..self.context.host_names().len() as u16).map(HostId)
    }

    fn update_links(&self) {
        for from in self.host_ids() {
            for to in self.host_ids() {
                let state = self.with_active_faults(|active| active.link_state(from, to));
                self.network.links.set_link_state(from, to, state);
            }
        }
    }

    fn update_clocks(&self) {
        let now = self.recorder().now();
        for host in self.host_ids() {
            let skew = self.with_active_faults(|active| active.clock_state(host));
            self.clocks.set_rate(host, now, skew.drift_ppm);
            self.clocks.set_offset(host, skew.offset_ns);
        }
    }

    /// Handles a crash of `host`: drops its unsent messages and the messages in flight to it, and closes its
    /// connections.
    pub fn on_crash(&self, host: HostId) {
        self.network.links.on_crash(host);
        self.network.close_connections(host);
    }
}
