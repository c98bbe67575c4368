//! The event log shared by all hosts of a run.
//!
//! Events are timestamped with simulated time or, if the hosts are real processes, with real time.
//!
//! A run may begin with a *warm-up*, during which the cluster starts. The scenario, the trace and the history use
//! *scenario time*, which is 0 throughout the warm-up and advances with simulated time afterwards.

use super::livelock_detection::LivelockDetector;
use crate::mutex::lock;
use litemap::LiteMap;
use schism_trace::time::{DurationExt, ScenarioTime, TrueTime};
use schism_trace::{EncodedState, Event, EventKind, HostId, HostSet, KeyScope, MessageId, Role, Trace};
use std::cmp::Reverse;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use tokio::runtime::Handle;
use tokio::time::Instant;

/// The number of messages between nodes, per node, from which the leader of a service without roles is inferred.
const RECENT_MESSAGES_PER_NODE: usize = 8;

/// A guard that marks a task as being polled.
pub(crate) struct PollGuard<'a>(&'a EventRecorder);

impl Drop for PollGuard<'_> {
    fn drop(&mut self) {
        self.0.polled.store(HostId::WORLD.0, Ordering::Relaxed);
        self.0.poll_time_ns.store(UNKNOWN_TIME, Ordering::Relaxed);
    }
}

/// The event log of a run, which assigns times and per-host sequence numbers to events.
pub struct EventRecorder {
    log: Mutex<Log>,
    /// The number of messages sent by each host.
    messages: Vec<AtomicU32>,
    /// The start time of the next step. While `is_between_steps` is set, this time is used instead of host clocks.
    /// Processes crash and start between steps, where no host's clock applies even though turmoil reports a current
    /// host.
    step_ns: AtomicU64,
    /// The start of the run on the clock of the runtime that all hosts share, if they share one.
    shared_runtime_start: OnceLock<Instant>,
    is_between_steps: AtomicBool,
    /// The cached time of the current poll, or [`UNKNOWN_TIME`] if no task is being polled or the time has not been read
    /// yet.
    poll_time_ns: AtomicU64,
    /// The host whose task is being polled, or [`HostId::WORLD`] if there is none.
    polled: AtomicU16,
    /// The running host if it has its own runtime, and [`HostId::WORLD`] otherwise.
    running: AtomicU16,
    /// A reference instant. `offsets_ns` holds, for each host, the simulated time at which its runtime's clock reads
    /// this instant.
    epoch: Instant,
    offsets_ns: Vec<AtomicU64>,
    /// If real time replaces simulated time, the start of the run on the machine's clock.
    real_start: Option<std::time::Instant>,
    /// The true time at which the warm-up ended, or [`UNKNOWN_TIME`] until then.
    scenario_start_ns: AtomicU64,
}

/// A sentinel for an unknown time.
const UNKNOWN_TIME: u64 = u64::MAX;

#[derive(Default)]
struct Log {
    trace: Trace,
    livelock: LivelockDetector,
    /// Next sequence number, by host.
    seqs: Vec<u32>,
    /// The latest role of each host, by scope.
    roles: LiteMap<(HostId, KeyScope), (Role, u64)>,
    /// Whether any host has ever reported a role.
    has_roles: bool,
    /// The nodes that cannot be the leader.
    stateless_nodes: HostSet,
    /// The running node that last acknowledged a client's write.
    last_writer: Option<HostId>,
    write_ack_count: u64,
    /// The number of events of the warm-up. They have the same scenario time, so they must not be sorted again.
    warm_up_events: usize,
}

impl Log {
    fn push(&mut self, time: ScenarioTime, host: HostId, kind: EventKind) {
        match kind {
            EventKind::Role { role, scope, term } => {
                self.roles.insert((host, scope), (role, term));
                self.has_roles = true;
            }
            EventKind::Crash => {
                self.roles.retain(|(holder, _), _| *holder != host);
                self.last_writer.take_if(|writer| *writer == host);
            }
            _ => {}
        }

        let seq = self.seqs[host.index()];
        self.seqs[host.index()] += 1;
        self.trace.events.push(Event { time, host, seq, kind });
    }
}

impl EventRecorder {
    /// Creates a recorder for the named hosts. Entry 0 is `world`, and the next `nodes` entries are nodes.
    pub fn new(names: Vec<String>, nodes: usize) -> EventRecorder {
        let hosts = names.len();
        let log = Log {
            seqs: vec![0; hosts],
            trace: Trace {
                names,
                nodes,
                ..Trace::default()
            },
            livelock: LivelockDetector::new(hosts, 0),
            ..Log::default()
        };

        EventRecorder {
            log: Mutex::new(log),
            messages: (0..hosts).map(|_| AtomicU32::new(0)).collect(),
            step_ns: AtomicU64::new(0),
            shared_runtime_start: OnceLock::new(),
            is_between_steps: AtomicBool::new(true),
            poll_time_ns: AtomicU64::new(UNKNOWN_TIME),
            polled: AtomicU16::new(HostId::WORLD.0),
            running: AtomicU16::new(HostId::WORLD.0),
            epoch: Instant::now(),
            offsets_ns: (0..hosts).map(|_| AtomicU64::new(0)).collect(),
            real_start: None,
            scenario_start_ns: AtomicU64::new(0),
        }
    }

    /// Declares the nodes that are never taken for the leader.
    pub(crate) fn with_stateless_nodes(self, nodes: HostSet) -> EventRecorder {
        lock(&self.log).stateless_nodes = nodes;
        self
    }

    /// Keeps scenario time at 0 until [`EventRecorder::end_warm_up`] is called.
    pub(crate) fn start_warm_up(&self) {
        self.scenario_start_ns.store(UNKNOWN_TIME, Ordering::Relaxed);
    }

    /// Starts scenario time. In a simulation, call this between two steps.
    pub fn end_warm_up(&self) {
        self.scenario_start_ns.store(self.now().as_nanos(), Ordering::Relaxed);

        let mut log = lock(&self.log);
        log.trace.sort();
        for event in &mut log.trace.events {
            event.time = ScenarioTime::ZERO;
        }
        log.warm_up_events = log.trace.events.len();
    }

    /// Returns the true time at which the scenario started, or `None` during the warm-up.
    pub fn scenario_start(&self) -> Option<TrueTime> {
        match self.scenario_start_ns.load(Ordering::Relaxed) {
            UNKNOWN_TIME => None,
            nanos => Some(TrueTime::from_nanos(nanos)),
        }
    }

    /// Returns the scenario time.
    pub fn scenario_time(&self) -> ScenarioTime {
        self.to_scenario_time(self.now())
    }

    /// Returns the scenario time at `time`, which is not in the future.
    pub(crate) fn to_scenario_time(&self, time: TrueTime) -> ScenarioTime {
        time.to_scenario(self.scenario_start().unwrap_or(TrueTime::NEVER))
    }

    /// Uses the real time since `start` instead of simulated time, and starts the warm-up. Events are discarded until
    /// [`EventRecorder::end_warm_up`].
    pub fn with_real_time(self, start: std::time::Instant) -> EventRecorder {
        self.start_warm_up();
        EventRecorder {
            real_start: Some(start),
            ..self
        }
    }

    /// Sets the expected number of client operations, which raises the livelock threshold.
    pub fn with_expected_operations(self, operations: usize) -> EventRecorder {
        let mut log = lock(&self.log);
        log.livelock = LivelockDetector::new(log.seqs.len(), operations);
        drop(log);
        self
    }

    /// Returns the true time. Between steps, returns the start time of the next step.
    pub fn now(&self) -> TrueTime {
        // A run in real time uses the machine's clock.
        if let Some(start) = self.real_start {
            return TrueTime::ZERO + start.elapsed();
        }
        if self.is_between_steps.load(Ordering::Relaxed) {
            return self.step_start();
        }
        self.time_within_step()
    }

    fn time_within_step(&self) -> TrueTime {
        // Time does not advance while a task is polled, so the first call of each poll caches it.
        let poll_time_ns = self.poll_time_ns.load(Ordering::Relaxed);
        if poll_time_ns != UNKNOWN_TIME {
            return TrueTime::from_nanos(poll_time_ns);
        }

        if let Some(polled) = Self::load_host(&self.polled) {
            let now = self.now_at(polled);
            self.poll_time_ns.store(now.as_nanos(), Ordering::Relaxed);
            return now;
        }

        // The task was not started with `Host::spawn`, so the end of its poll is unknown and the time cannot be
        // cached.
        match Self::load_host(&self.running) {
            Some(running) => self.now_at(running),
            None => self.simulator_time(),
        }
    }

    /// Reads `polled` or `running`, in which `WORLD` means that there is no such host.
    fn load_host(slot: &AtomicU16) -> Option<HostId> {
        let host = HostId(slot.load(Ordering::Relaxed));
        (host != HostId::WORLD).then_some(host)
    }

    fn step_start(&self) -> TrueTime {
        TrueTime::from_nanos(self.step_ns.load(Ordering::Relaxed))
    }

    /// Returns the simulator's time. This is slow on turmoil, which looks up the current host by address.
    fn simulator_time(&self) -> TrueTime {
        let elapsed = match self.shared_runtime_start.get() {
            Some(start) => Handle::try_current().is_ok().then(|| start.elapsed()),
            None => turmoil::sim_elapsed(),
        };

        match elapsed {
            Some(elapsed) => TrueTime::ZERO + elapsed,
            None => self.step_start(),
        }
    }

    /// Returns the simulated time of `host`. The time is read from the clock of the host's runtime, which advances at
    /// the same rate as the simulator.
    fn now_at(&self, host: HostId) -> TrueTime {
        let offset_ns = self.offsets_ns[host.index()].load(Ordering::Relaxed);
        TrueTime::from_nanos(self.since_epoch_ns().wrapping_add(offset_ns))
    }

    /// Returns the nanoseconds from `epoch` to the current runtime's time, using wrapping arithmetic. The difference
    /// can be negative, because each runtime has its own clock and `epoch` was read from the runtime that created the
    /// recorder.
    fn since_epoch_ns(&self) -> u64 {
        let now = Instant::now();
        match now.checked_duration_since(self.epoch) {
            Some(elapsed) => elapsed.whole_nanos(),
            None => 0u64.wrapping_sub(self.epoch.duration_since(now).whole_nanos()),
        }
    }

    /// Synchronizes the time of `host` with the current runtime when a process starts.
    pub(crate) fn on_boot(&self, host: HostId) {
        let offset_ns = self.step_ns.load(Ordering::Relaxed).wrapping_sub(self.since_epoch_ns());
        self.offsets_ns[host.index()].store(offset_ns, Ordering::Relaxed);
    }

    /// Records that all hosts share the current runtime, on whose clock the run began at `start`.
    pub(crate) fn set_shared_runtime_start(&self, start: Instant) {
        self.shared_runtime_start.get_or_init(|| start);
    }

    /// Records which host is running. If the host uses the shared runtime instead of its own, pass [`HostId::WORLD`].
    pub fn set_running_host(&self, host: HostId) {
        self.running.store(host.0, Ordering::Relaxed);
    }

    /// Returns whether `host` is running on its own runtime.
    pub(crate) fn is_running_on_own_runtime(&self, host: HostId) -> bool {
        self.running.load(Ordering::Relaxed) == host.0
    }

    /// Returns whether the running task was started with `Host::spawn`.
    pub(crate) fn is_polling_host_task(&self) -> bool {
        Self::load_host(&self.polled).is_some()
    }

    /// Marks a task of `host` as being polled until the guard is dropped. Simulated time cannot advance during a poll,
    /// so the time is read only once per poll.
    pub(crate) fn enter_poll(&self, host: HostId) -> PollGuard<'_> {
        self.polled.store(host.0, Ordering::Relaxed);
        PollGuard(self)
    }

    /// Ends the current step and sets the start time of the next.
    pub(crate) fn set_step(&self, now: TrueTime) {
        self.step_ns.store(now.as_nanos(), Ordering::Relaxed);
        self.is_between_steps.store(true, Ordering::Relaxed);
    }

    /// Starts a step, during which each host uses its own runtime's clock.
    pub(crate) fn start_step(&self) {
        self.is_between_steps.store(false, Ordering::Relaxed);
    }

    /// Records an event on `host` at the current time.
    ///
    /// # Panics
    /// Panics if the host records so many events at one instant that it must be in a livelock.
    pub fn record(&self, host: HostId, kind: EventKind) {
        // Only a simulation records its warm-up.
        let is_warm_up_on_wall_clock = self.real_start.is_some() && self.scenario_start().is_none();
        if is_warm_up_on_wall_clock {
            return;
        }

        let now = self.now();
        // The events of the warm-up keep their true time, by which they are sorted when it ends.
        let origin = match self.scenario_start() {
            Some(start) if start <= now => start,
            _ => TrueTime::ZERO,
        };

        let mut log = lock(&self.log);
        log.push(now.to_scenario(origin), host, kind);

        // Events recorded between steps, such as drops caused by a partition, come from the simulator. Their number is
        // finite, so they cannot indicate a livelock.
        if self.is_between_steps.load(Ordering::Relaxed) {
            return;
        }

        if let Some(events) = log.livelock.count_event(host, now, &kind) {
            let name = log.trace.names.get(host.index()).cloned().unwrap_or_default();
            drop(log);
            panic!(
                "livelock: {name} recorded {events} events at one instant; it appears to be looping without letting \
             simulated time advance"
            );
        }
    }

    /// Attaches an application-defined label, such as a message or role name, to the last event of `host`.
    pub fn label_last_event(&self, host: HostId, label: &str) {
        let mut log = lock(&self.log);
        let last = log.seqs[host.index()].wrapping_sub(1);
        log.trace.labels.add((host, last), label);
    }

    /// Attaches fields to all messages that carry `payload`. `to_json` returns them as a JSON object, and is called once
    /// per distinct payload.
    pub fn describe_message(&self, payload: &[u8], to_json: impl FnOnce() -> String) {
        // A long run keeps many of these texts, and up to half of a formatted one is spare capacity.
        let to_json = || {
            let mut json = to_json();
            json.shrink_to_fit();
            json
        };
        lock(&self.log)
            .trace
            .message_fields
            .entry(schism_trace::rng::hash_bytes(0, payload))
            .or_insert_with(to_json);
    }

    /// Keeps the state for which events hold `hash`, so that a report can name the field in which two states differ.
    pub fn describe_state(&self, hash: u64, state: EncodedState) {
        lock(&self.log).trace.states.add(hash, state);
    }

    /// Calls `f` with the events from index `first` onwards, in recording order. Hosts take turns to run each step, so
    /// the events are not sorted by time.
    pub fn with_events_since<T>(&self, first: usize, f: impl FnOnce(&[Event]) -> T) -> T {
        let log = lock(&self.log);
        f(log.trace.events.get(first..).unwrap_or_default())
    }

    /// Returns the number of recorded events.
    pub fn event_count(&self) -> usize {
        lock(&self.log).trace.events.len()
    }

    /// Allocates an ID for a message sent by `host`.
    pub(crate) fn next_message_id(&self, host: HostId) -> MessageId {
        MessageId {
            host,
            number: self.messages[host.index()].fetch_add(1, Ordering::Relaxed) + 1,
        }
    }

    /// Returns whether `host` is leader of any key scope.
    pub fn is_leader(&self, host: HostId) -> bool {
        let log = lock(&self.log);
        log.roles
            .iter()
            .any(|((holder, _), (role, _))| *holder == host && *role == Role::Leader)
    }

    /// Records that `node` acknowledged a client's write. If the system never reports roles, this node is treated as
    /// the leader.
    pub fn record_write_ack(&self, node: HostId) {
        let mut log = lock(&self.log);
        log.last_writer = Some(node);
        log.write_ack_count += 1;
    }

    /// Returns the number of acknowledged writes, and the node that acknowledged the last one unless it has crashed.
    pub(crate) fn write_acks(&self) -> (u64, Option<HostId>) {
        let log = lock(&self.log);
        (log.write_ack_count, log.last_writer)
    }

    /// Returns the current leader. If several nodes claim to lead, returns the one with the highest term, breaking ties
    /// by lowest ID. In a sharded system, returns the leader of the first shard that has one.
    ///
    /// If no host has ever reported a role, returns the node that last acknowledged a write, or the one to which that
    /// node forwards requests.
    pub fn leader(&self) -> Option<HostId> {
        let log = lock(&self.log);
        if !log.has_roles {
            let writer = log.last_writer?;
            let nodes: HostSet = log.trace.node_ids().collect();
            let members = nodes.difference(log.stateless_nodes);
            if log.stateless_nodes.contains(writer) {
                return busiest_member(&log.trace, members);
            }
            return Some(forwarding_target(&log.trace, members, writer).unwrap_or(writer));
        }

        log.roles
            .iter()
            .filter(|(_, (role, _))| *role == Role::Leader)
            .max_by_key(|((host, scope), (_, term))| (Reverse(*scope), *term, Reverse(*host)))
            .map(|((host, _), _)| *host)
    }

    /// Takes the trace, sorted into canonical order.
    pub fn take_trace(&self) -> Trace {
        let mut log = lock(&self.log);
        let mut trace = std::mem::take(&mut log.trace);

        let warm_up: Vec<Event> = trace.events.drain(..log.warm_up_events).collect();

        trace.sort();
        trace.events.splice(0..0, warm_up);
        trace
    }
}

/// Returns the member that has recently taken part in the most messages between members, as a leader does.
fn busiest_member(trace: &Trace, members: HostSet) -> Option<HostId> {
    let messages: Vec<_> = recent_messages(trace, members).collect();
    let count = |member| {
        messages
            .iter()
            .filter(|(from, to)| *from == member || *to == member)
            .count()
    };
    members.iter().min_by_key(|member| Reverse(count(*member)))
}

/// Returns the only peer to which `node` has sent messages recently, if that peer has sent messages to all other members.
/// A follower that forwards requests to its leader has this pattern of traffic.
fn forwarding_target(trace: &Trace, members: HostSet, node: HostId) -> Option<HostId> {
    // With two nodes, the traffic of a leader and of a follower looks the same.
    if members.len() <= 2 {
        return None;
    }

    let receivers = |sender| -> HostSet {
        let sent = recent_messages(trace, members).filter(|(from, _)| *from == sender);
        sent.map(|(_, to)| to).collect()
    };
    let peers = receivers(node);
    if peers.len() != 1 {
        return None;
    }

    let peer = peers.iter().next()?;
    let reaches_all_nodes = receivers(peer).len() == members.len() - 1;
    reaches_all_nodes.then_some(peer)
}

/// Returns the senders and receivers of the latest messages between members since the last fault started.
fn recent_messages(trace: &Trace, members: HostSet) -> impl Iterator<Item = (HostId, HostId)> {
    let is_member = move |host| members.contains(host);

    // Earlier messages may be those of a leader that the fault has deposed.
    let recent = trace
        .events
        .iter()
        .rev()
        .take_while(|event| !matches!(event.kind, EventKind::FaultStart { .. }));
    let links = recent.filter_map(move |event| match event.kind {
        EventKind::Send { to, .. } if is_member(event.host) && is_member(to) && to != event.host => {
            Some((event.host, to))
        }
        _ => None,
    });

    links.take(RECENT_MESSAGES_PER_NODE * members.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::runtime::{Builder, Runtime};

    #[test]
    fn time_advances_regardless_of_the_creating_runtime_clock() {
        let paused = || -> Runtime {
            Builder::new_current_thread()
                .enable_time()
                .start_paused(true)
                .build()
                .unwrap()
        };

        // Create the recorder in a runtime whose clock is an hour ahead of the runtime that then uses it.
        let recorder = paused().block_on(async {
            tokio::time::advance(Duration::from_secs(3600)).await;
            EventRecorder::new(vec!["world".into(), "n1".into()], 1)
        });
        let now = || {
            let _polling = recorder.enter_poll(HostId(1));
            recorder.now()
        };

        paused().block_on(async {
            recorder.on_boot(HostId(1));
            recorder.start_step();
            assert_eq!(now(), TrueTime::ZERO);
            tokio::time::advance(Duration::from_millis(5)).await;
            assert_eq!(now(), TrueTime::from_millis(5));
        });
    }

    #[test]
    fn leader_is_the_node_to_which_the_last_writer_forwards() {
        const N1: HostId = HostId(1);
        const N2: HostId = HostId(2);
        const N3: HostId = HostId(3);

        let recorder = EventRecorder::new(["world", "n1", "n2", "n3"].map(String::from).into(), 3);
        let send = |host: HostId, to: HostId| {
            let event = EventKind::Send {
                to,
                message: MessageId { host, number: 1 },
                class: schism_trace::MessageKind::Request,
                cause: None,
                payload: 0,
            };
            recorder.record(host, event);
        };

        // The writer counts as forwarding if it sends to only one node, and that node sends to all others.
        recorder.record_write_ack(N1);
        send(N1, N2);
        send(N2, N1);
        assert_eq!(recorder.leader(), Some(N1), "n2 does not reach all nodes");

        send(N2, N3);
        assert_eq!(recorder.leader(), Some(N2), "n1 forwards to n2");

        send(N1, N3);
        assert_eq!(recorder.leader(), Some(N1), "n1 has two peers");
    }

    #[test]
    fn only_true_time_advances_during_a_warm_up_in_real_time() {
        let recorder =
            EventRecorder::new(vec!["world".into(), "n1".into()], 1).with_real_time(Instant::now().into_std());

        std::thread::sleep(Duration::from_millis(1));

        assert_ne!(recorder.now(), TrueTime::ZERO);
        assert_eq!(recorder.scenario_time(), ScenarioTime::ZERO);
    }

    #[test]
    fn events_of_a_warm_up_in_real_time_are_discarded() {
        let recorder =
            EventRecorder::new(vec!["world".into(), "n1".into()], 1).with_real_time(Instant::now().into_std());

        recorder.record(HostId(1), EventKind::Pause);
        recorder.end_warm_up();
        recorder.record(HostId(1), EventKind::Resume);

        let kinds: Vec<EventKind> = recorder.take_trace().events.iter().map(|event| event.kind).collect();
        assert_eq!(kinds, [EventKind::Resume]);
    }

    #[test]
    fn events_between_steps_are_never_a_livelock() {
        let recorder = EventRecorder::new(vec!["world".into(), "n1".into()], 1);
        for _ in 0..300_000 {
            recorder.record(HostId(1), EventKind::Pause);
        }

        assert_eq!(recorder.take_trace().events.len(), 300_000);
    }
}
