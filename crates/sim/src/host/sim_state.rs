//! State shared by all hosts of a run: the active faults and the components that they affect.
//!
//! * [`crate::network::sim_network`]: the links and the messages in flight.
//! * `connection_table`, `stream_table` and `datagram_table`: open connections and listeners.
//! * [`crate::executor::process_table`]: pauses, panics and pending power losses.
//! * `local_clock`: drifting clocks.
//! * [`super::event_recorder`]: the event log.

use super::event_recorder::EventRecorder;
use super::fault_points::FaultPoints;
use super::lock;
use super::program_output::{OutputLine, ProgramOutput};
use super::sdk_assertions::SdkAssertions;
use crate::clock::local_clock::Clocks;
use crate::executor::host_task::PauseGate;
use crate::executor::process_table::{NodePanic, ProcessTable, SimulatorLimits};
use crate::fault::active_faults::{ActiveFaults, LinkStatus};
use crate::fault::kinds::CorruptFile;
use crate::fault::message_chaos::{DeliveryDecision, MessageFault, MessageKey};
use crate::fault::schedule::IneffectiveFault;
use crate::network::connection_table::ConnectionTable;
use crate::network::datagram_table::DatagramTable;
use crate::network::delivery_decisions::DeliveryDecider;
use crate::network::link_model::{ConnectionId, DeliveryPolicy};
use crate::network::sim_network::{MessageBody, MessageMeta, Network, SentMessage};
use crate::network::stream_table::StreamTable;
use schism_disk::crash_model::CrashModel;
use schism_trace::rng;
use schism_trace::{AttemptId, EventKind, HostId, MessageId, MessageKind};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::Notify;

/// The configuration of a [`SimState`].
pub struct SimStateConfig {
    /// The run's seed.
    pub seed: u64,
    /// One-way latencies in nanoseconds, as a `hosts * hosts` matrix with one row per sender.
    pub latency_ns: Vec<u64>,
    /// The initial fault state, with no fault active.
    pub active_faults: ActiveFaults,
    /// Explicit message faults, which replace the hashed decisions on loss, reordering and duplication.
    pub message_faults: Option<Vec<MessageFault>>,
}

/// The traffic between a node and the clients.
#[derive(Debug, Clone, Copy, Default)]
pub struct ClientTraffic {
    /// The number of messages and connection attempts that clients have sent.
    pub contacts: u64,
    /// The number of messages with a payload that the node has sent.
    pub responses: u64,
}

/// The network, clocks, processes, faults and event log that all hosts of a run share.
pub struct SimState {
    seed: u64,
    node_count: usize,
    host_names: Vec<String>,
    latency_ns: Vec<u64>,
    recorder: Arc<EventRecorder>,
    network: Network,
    connections: ConnectionTable,
    streams: StreamTable,
    datagrams: DatagramTable,
    processes: ProcessTable,
    clocks: Clocks,
    fault_points: FaultPoints,
    active_faults: Mutex<ActiveFaults>,
    /// Notified when the active faults request other voters.
    voter_changes: Notify,
    decider: Mutex<DeliveryDecider>,
    /// The faults that could not take effect.
    ineffective: Mutex<BTreeSet<IneffectiveFault>>,
    /// The time and host of each disk failure or corrupt read. The trace does not record these failures, only their
    /// consequences.
    disk_failures: Mutex<Vec<(u64, HostId)>>,
    /// The number of payload bytes sent between nodes.
    bytes_between_nodes: AtomicU64,
    client_traffic: Mutex<Vec<ClientTraffic>>,
    limits: Mutex<SimulatorLimits>,
    output: Mutex<ProgramOutput>,
    assertions: Mutex<SdkAssertions>,
    /// The files to damage before their nodes restart.
    pub(crate) pending_damage: Mutex<Vec<(HostId, CorruptFile)>>,
    /// Whether requests and replies travel on an external network.
    has_external_network: bool,
    describes_messages: bool,
    #[cfg_attr(not(all(feature = "files", target_os = "linux")), allow(dead_code))]
    pub(crate) crash_model: CrashModel,
    expects_disk_faults: AtomicBool,
    /// The files of the external programs that have run.
    programs: Mutex<BTreeSet<PathBuf>>,
    abort_reason: OnceLock<String>,
}

/// A message that is about to be sent.
pub struct OutgoingMessage<'a> {
    /// The sender.
    pub from: HostId,
    /// The receiver.
    pub to: HostId,
    /// The message kind.
    pub class: MessageKind,
    /// The message that the sender is handling or replying to, if any.
    pub cause: Option<MessageId>,
    /// The payload, whose hash is recorded in the trace.
    pub payload: &'a [u8],
    /// The number of the operation attempt that the message belongs to. Set only on client links, where message faults
    /// use it to identify the message.
    pub attempt_number: Option<u64>,
}

impl SimState {
    /// Creates the shared state of a run.
    ///
    /// # Panics
    /// Panics if `config.latency_ns` does not have one entry per ordered pair of hosts.
    pub fn new(recorder: EventRecorder, host_names: Vec<String>, config: SimStateConfig) -> SimState {
        let recorder = Arc::new(recorder);
        assert_eq!(
            config.latency_ns.len(),
            host_names.len() * host_names.len(),
            "expected one latency for each ordered pair of hosts"
        );
        SimState {
            seed: config.seed,
            node_count: config.active_faults.topology().node_count,
            network: Network::new(recorder.clone(), &config.latency_ns),
            processes: ProcessTable::new(host_names.len(), config.seed),
            client_traffic: Mutex::new(vec![ClientTraffic::default(); host_names.len()]),
            limits: Mutex::default(),
            output: Mutex::default(),
            assertions: Mutex::default(),
            pending_damage: Mutex::default(),
            host_names,
            latency_ns: config.latency_ns,
            recorder,
            connections: ConnectionTable::default(),
            streams: StreamTable::default(),
            datagrams: DatagramTable::default(),
            clocks: Clocks::default(),
            fault_points: FaultPoints::default(),
            active_faults: Mutex::new(config.active_faults),
            decider: Mutex::new(DeliveryDecider::new(config.seed, config.message_faults)),
            ineffective: Mutex::default(),
            disk_failures: Mutex::default(),
            bytes_between_nodes: AtomicU64::new(0),
            has_external_network: false,
            describes_messages: false,
            crash_model: CrashModel::default(),
            voter_changes: Notify::new(),
            expects_disk_faults: AtomicBool::new(false),
            programs: Mutex::default(),
            abort_reason: OnceLock::new(),
        }
    }

    /// Sets whether requests and replies travel on an external network. If so, the caller must drive
    /// [`crate::network::external_network`].
    pub(crate) fn with_external_network(self, has_external_network: bool) -> SimState {
        SimState { has_external_network, ..self }
    }

    /// Sets the result of [`SimState::describes_messages`].
    pub(crate) fn with_message_descriptions(self, describes_messages: bool) -> SimState {
        SimState { describes_messages, ..self }
    }

    /// Selects what survives a power loss in the data directories.
    pub(crate) fn with_crash_model(self, crash_model: CrashModel) -> SimState {
        SimState { crash_model, ..self }
    }

    /// Returns whether the trace should hold the fields of messages.
    #[inline]
    pub fn describes_messages(&self) -> bool {
        self.describes_messages
    }

    /// Returns the delivery policy for requests and replies on `connection`.
    pub(crate) fn frame_policy(&self, connection: ConnectionId) -> DeliveryPolicy {
        if self.has_external_network { DeliveryPolicy::External(connection) } else { DeliveryPolicy::Frame(connection) }
    }

    /// Returns the seed of the run.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the name of `host`.
    pub fn host_name(&self, host: HostId) -> &str {
        &self.host_names[host.index()]
    }

    /// Returns the host called `name`, if any.
    pub fn host_by_name(&self, name: &str) -> Option<HostId> {
        self.host_names.iter().position(|known| known == name).map(|index| HostId(index as u16))
    }

    /// Returns whether `host` exists.
    pub fn has_host(&self, host: HostId) -> bool {
        host.index() < self.host_names.len()
    }

    /// Returns whether `host` is a node.
    #[inline]
    pub fn is_node(&self, host: HostId) -> bool {
        (1..=self.node_count).contains(&host.index())
    }

    /// Returns the one-way latency of a link, without faults or jitter.
    pub fn one_way_latency(&self, from: HostId, to: HostId) -> Duration {
        Duration::from_nanos(self.latency_ns[from.index() * self.host_names.len() + to.index()])
    }

    /// Returns the round-trip latency between two hosts, without faults or jitter.
    pub fn round_trip_latency(&self, a: HostId, b: HostId) -> Duration {
        self.one_way_latency(a, b) + self.one_way_latency(b, a)
    }

    /// Returns the event recorder.
    #[inline]
    pub fn recorder(&self) -> &EventRecorder {
        &self.recorder
    }

    pub(crate) fn network(&self) -> &Network {
        &self.network
    }

    pub(crate) fn connections(&self) -> &ConnectionTable {
        &self.connections
    }

    pub(crate) fn streams(&self) -> &StreamTable {
        &self.streams
    }

    pub(crate) fn datagrams(&self) -> &DatagramTable {
        &self.datagrams
    }

    pub(crate) fn clocks(&self) -> &Clocks {
        &self.clocks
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

    /// Returns a random number for reordering the tasks of `host`, or `None` if that host keeps tokio's task order.
    pub(crate) fn sample_task_order(&self, host: HostId) -> Option<u64> {
        self.recorder.is_running_on_own_runtime(host).then(|| self.processes.sample_task_order(host))
    }

    /// Returns the gate that pauses the tasks of `host`.
    #[inline]
    pub fn pause_gate(&self, host: HostId) -> &PauseGate {
        self.processes.pause_gate(host)
    }

    /// Records that a node's process panicked, or that an external process failed in a similar way. The simulator
    /// crashes the process after the current step.
    pub fn report_panic(&self, host: HostId, message: String) {
        // The message of a panic in a halted process is not captured.
        if message.is_empty() && self.processes.is_halted(host) {
            return;
        }
        self.recorder.record(host, EventKind::Panic);
        self.processes.report_panic(NodePanic { host, t_ns: self.recorder.scenario_ns(), message });
    }

    /// Ends the run without a verdict, because the simulator cannot continue. Only the first reason is kept.
    pub fn abort(&self, reason: String) {
        self.abort_reason.get_or_init(|| reason);
    }

    /// Returns the reason why the run was aborted, if it was.
    pub(crate) fn abort_reason(&self) -> Option<&String> {
        self.abort_reason.get()
    }

    /// Declares that faults may affect the disks in this run. Call this before the first external program starts.
    pub fn expect_disk_faults(&self) {
        self.expects_disk_faults.store(true, Ordering::Relaxed);
    }

    /// Returns whether faults may affect the disks in this run.
    pub fn expects_disk_faults(&self) -> bool {
        self.expects_disk_faults.load(Ordering::Relaxed)
    }

    /// Records that the run depends on this executable or script.
    pub fn record_program(&self, path: &Path) {
        lock(&self.programs).insert(path.to_owned());
    }

    /// Takes the recorded executables and scripts.
    pub(crate) fn take_programs(&self) -> BTreeSet<PathBuf> {
        std::mem::take(&mut lock(&self.programs))
    }

    /// Records that a fault could not take effect. The run then does not show whether the system tolerates that fault.
    pub fn report_ineffective_fault(&self, ineffective: IneffectiveFault) {
        lock(&self.ineffective).insert(ineffective);
    }

    /// Returns the faults that could not take effect.
    pub fn ineffective_faults(&self) -> Vec<IneffectiveFault> {
        lock(&self.ineffective).iter().cloned().collect()
    }

    /// Records that a fault made the disk of `host` fail or return corrupt data.
    pub fn report_disk_failure(&self, host: HostId) {
        let failure = (self.recorder.scenario_ns(), host);
        let mut failures = lock(&self.disk_failures);
        if failures.last() != Some(&failure) {
            failures.push(failure);
        }
    }

    /// Takes the recorded disk failures, as (time in nanoseconds, host).
    pub fn take_disk_failures(&self) -> Vec<(u64, HostId)> {
        std::mem::take(&mut lock(&self.disk_failures))
    }

    /// Calls `f` with the active faults. A change that `f` makes is not applied to links, clocks or connections.
    pub fn with_active_faults<T>(&self, f: impl FnOnce(&mut ActiveFaults) -> T) -> T {
        f(&mut lock(&self.active_faults))
    }

    /// Waits until the active faults request other voters. Only one task may wait.
    pub async fn voters_changed(&self) {
        self.voter_changes.notified().await;
    }

    /// Returns whether the link from `from` to `to` is partitioned.
    pub fn is_partitioned(&self, from: HostId, to: HostId) -> bool {
        self.with_active_faults(|active| active.link_state(from, to).partitioned)
    }

    /// Returns whether the link from `from` to `to` is neither partitioned nor held.
    pub fn is_link_open(&self, from: HostId, to: HostId) -> bool {
        self.with_active_faults(|active| matches!(active.link_state(from, to).status(), LinkStatus::Open { .. }))
    }

    /// Returns whether the process of `host` is down.
    pub fn is_down(&self, host: HostId) -> bool {
        self.with_active_faults(|active| active.process_state(host).is_down())
    }

    /// Takes the message faults applied so far, in the order in which they were decided.
    pub fn take_message_faults(&self) -> Vec<MessageFault> {
        lock(&self.decider).take_message_faults()
    }

    /// Returns whether the network duplicated the request of a client's attempt.
    pub fn is_request_duplicated(&self, from: HostId, to: HostId, attempt: AttemptId) -> bool {
        let key = MessageKey { from, to, kind: MessageKind::Request, n: attempt.to_message_number() };
        lock(&self.decider).is_duplicated(&key)
    }

    /// Returns the delivery decision and the jitter, in nanoseconds, for the next message of `kind` on a link. On
    /// client links, `key` identifies the message.
    pub(crate) fn decide(
        &self,
        from: HostId,
        to: HostId,
        kind: MessageKind,
        key: Option<u64>,
    ) -> (DeliveryDecision, u64) {
        let chaos = self.with_active_faults(|active| active.message_chaos(from, to, kind));
        let mut decider = lock(&self.decider);
        let (may_recur, key) = (key.is_some(), decider.next_key(from, to, kind, key));
        decider.decide(key, may_recur, &chaos)
    }

    /// Records a message as sent and decides its delivery. This is step 1 in [`crate::network::link_model`]. [`SimState::transmit`]
    /// performs the remaining steps.
    pub fn record_send(&self, outgoing: OutgoingMessage<'_>) -> SentMessage {
        let OutgoingMessage { from, to, class, cause, payload, attempt_number } = outgoing;
        if self.is_node(from) && self.is_node(to) {
            self.bytes_between_nodes.fetch_add(payload.len() as u64, Ordering::Relaxed);
        } else if self.is_node(to) {
            self.count_contact(from, to);
        } else if to != HostId::WORLD && !payload.is_empty() {
            lock(&self.client_traffic)[from.index()].responses += 1;
        }
        let message = self.recorder.next_message_id(from);
        self.recorder.record(from, EventKind::Send { to, message, class, cause, payload: rng::hash_bytes(0, payload) });
        let (decision, jitter_ns) = self.decide(from, to, class, attempt_number);
        SentMessage { meta: MessageMeta { from, to, message, class }, decision, jitter_ns }
    }

    /// Counts a message or a connection attempt, if it comes from a client.
    pub(crate) fn count_contact(&self, from: HostId, to: HostId) {
        lock(&self.client_traffic)[to.index()].contacts += u64::from(!self.is_node(from));
    }

    /// Returns what `node` has exchanged with clients so far.
    pub fn client_traffic(&self, node: HostId) -> ClientTraffic {
        lock(&self.client_traffic)[node.index()]
    }

    /// Calls `f` with the limits of the simulator that the run has met.
    pub fn with_limits<T>(&self, f: impl FnOnce(&mut SimulatorLimits) -> T) -> T {
        f(&mut lock(&self.limits))
    }

    /// Records a line that a program on `host` has printed, or the error of the current attempt of `client`.
    pub fn record_output(&self, host: HostId, client: Option<u32>, text: String) {
        let shape = self.is_node(host).then(|| lock(&self.output).add_shape(&text)).flatten();
        lock(&self.output).push(OutputLine { t_ns: self.recorder.scenario_ns(), host, client, text });
        shape.into_iter().for_each(|shape| self.recorder.record(host, EventKind::NewOutput { shape }));
    }

    /// Takes the output so far.
    pub fn take_output(&self) -> ProgramOutput {
        std::mem::take(&mut lock(&self.output))
    }

    /// Records a line of an Antithesis SDK on `host`. One that cannot be read ends the run without a verdict.
    pub fn record_sdk_line(&self, host: HostId, line: &str) {
        let result = lock(&self.assertions).read_line(host, self.recorder.scenario_ns(), line);
        result.unwrap_or_else(|reason| self.abort(reason));
    }

    pub(crate) fn take_assertions(&self) -> SdkAssertions {
        std::mem::take(&mut lock(&self.assertions))
    }

    /// Returns the number of payload bytes sent between nodes.
    pub fn bytes_between_nodes(&self) -> u64 {
        self.bytes_between_nodes.load(Ordering::Relaxed)
    }

    /// Puts a message returned by [`SimState::record_send`] on its link.
    ///
    /// # Panics
    /// Panics on turmoil if the message is not a request or a reply, because it would bypass turmoil's network.
    pub fn transmit(&self, sent: SentMessage, policy: DeliveryPolicy, body: Arc<dyn MessageBody>) {
        assert!(
            !self.has_external_network || matches!(policy, DeliveryPolicy::External(_)),
            "turmoil carries only RPCs sent through `Host::transport`; use `--sim fast`, or return false from \
             `SystemProperties::executor`"
        );
        self.network.transmit(sent, policy, body);
    }

    /// Advances the time to `now_ns`, sends the delayed messages that are due, and runs the kernels' timers.
    pub fn advance_to(&self, now_ns: u64) {
        self.recorder.set_step(now_ns);
        self.network.step();
        self.run_tcp_timers(now_ns);
    }

    /// Returns the time at which the next delayed message or timer of a kernel is due.
    pub(crate) fn next_departure(&self) -> Option<Duration> {
        self.network.next_departure_ns().into_iter().chain(self.streams.next_timer_ns()).min().map(Duration::from_nanos)
    }

    /// Changes the active faults, and applies the result to all links, clocks and TCP connections. The caller must call
    /// [`SimState::on_crash`] for each process that crashed.
    pub(crate) fn change_active_faults(&self, change: impl FnOnce(&mut ActiveFaults)) {
        self.with_active_faults(|active| {
            let voters = active.voters();
            change(active);
            if active.voters() != voters {
                self.voter_changes.notify_one();
            }
        });
        let hosts = || (0..self.host_names.len() as u16).map(HostId);
        for (from, to) in hosts().flat_map(|from| hosts().map(move |to| (from, to))) {
            self.network.set_link_state(from, to, self.with_active_faults(|active| active.link_state(from, to)));
        }
        let now_ns = self.recorder.now_ns();
        for host in hosts() {
            let skew = self.with_active_faults(|active| active.clock_state(host));
            self.clocks.set_rate(host, now_ns, skew.drift_ppm);
            self.clocks.set_offset(host, skew.offset_ns);
        }
        self.with_each_tcp(|_| ());
    }

    /// Handles a crash of `host`: drops its unsent messages and the messages in flight to it, and closes its
    /// connections.
    pub fn on_crash(&self, host: HostId) {
        self.network.on_crash(host);
        self.close_connections(host);
    }

    /// At the end of a run, records undelivered messages older than `grace` as lost.
    pub fn drop_undelivered(&self, grace: Duration) {
        self.network.drop_undelivered(grace);
    }
}
