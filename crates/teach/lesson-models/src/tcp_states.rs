//! The `tcp-states` lesson: the ways in which a TCP connection fails, shown as state transitions and as the errors that
//! the application sees.
//!
//! A reachable peer reports a failure immediately: a refusal or a reset takes one round trip. An unreachable peer
//! reports nothing, so the kernel retransmits with exponential backoff. After r retries it gives up, which takes
//! 2^(r+1) - 1 times the initial retransmission timeout. An idle connection sends nothing, so it detects a crashed peer
//! only through keep-alive probes.

use crate::components;
use crate::evidence_tables::{EvidenceTable, secs_or_nan};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::{Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing::{self, CallGuard};
use crate::simulation_helpers::{
    arrival_from_secs, blackhole, host_id, sleep_until, span_from_secs, time_from_secs, timed_fault, with_timeout,
    workload_rng,
};
use crate::tcp::events::{TcpError, TcpEvent, TcpLogEntry};
use crate::tcp::{KeepAlive, RTO, State, TcpHandle, TcpSettings, TcpStream};
use crate::tcp_log_tables::{ConnectionEnd, TcpLogs, connection_timeline};
use rand::RngExt;
use schism_faults::kinds::PowerLoss;
use schism_faults::schedule::{Fault, Target};
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::time::{DurationExt, ScenarioTime};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;
use strum::VariantArray;

const KERNEL_ONLY: &str = "kernel-only";
const KEEP_ALIVE: &str = "keep-alive";
const DEADLINE: &str = "deadline";

const REFUSED: &str = "time to `refused`";
const RESET: &str = "time to `reset`";
const LOST_SYN: &str = "time to connect, one SYN lost";
const CONNECT_TIMEOUT: &str = "time to fail, SYNs unanswered";
const SYNS_SENT: &str = "SYNs sent before failing";
const REQUEST_TIMEOUT: &str = "time to fail, request unanswered";
const SHORT_PARTITION: &str = "time to result, short partition";
const IDLE_POWER_LOSS: &str = "time to detect power loss, idle";
const IDLE_PARTITION: &str = "time to detect partition, idle";
const DEAD_IDLE_HELD: &str = "dead idle connections held";
const IDLE_SURVIVES_PARTITION: &str = "idle connections that survive a partition";
const HEALTHY_IDLE_KEPT: &str = "healthy idle connections kept";
const SEGMENTS: &str = "packets per exchange";
const TIME_WAIT: &str = "time in TIME-WAIT";

/// The time at which the idle connections are opened, in seconds.
const OPENED_S: f64 = 0.5;
/// The time of the refused connection, the reset connection and the normal exchange.
const FAULT_FREE_AT_S: f64 = 1.0;
/// The start and length of the first partition, which briefly isolates the branch, in seconds.
const BRIEF_PARTITION_AT_S: f64 = 2.0;
const BRIEF_PARTITION_LENGTH_S: f64 = 0.5;
/// The time of the power loss.
const POWER_LOSS_AT_S: f64 = 3.2;
/// The start of the long partition.
const LONG_PARTITION_AT_S: f64 = 5.0;
/// The maximum delay between the start of a partition and the first attempt to send a segment across it.
const MAX_SEND_DELAY_S: f64 = 0.05;
/// The time between opening a connection and the start of the partition that interrupts it.
const OPEN_AHEAD_S: f64 = 0.8;
/// The gap between the end of the long partition and the start of the short one.
const PARTITION_GAP_S: f64 = 2.0;

const HEALTHY_HOST: &str = "shop";
const PARTITIONED_HOST: &str = "branch";
const POWER_LOSS_HOST: &str = "depot";
const PORT: u16 = 80;

/// The request that makes a server abort the connection.
const ABORT_REQUEST: &[u8] = b"leave";
/// The response to any other request.
const RESPONSE: &[u8] = b"answer";

/// The lesson's parameters, documented with their symbols in `lessons/tcp-states.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TcpStates {
    syn_retries: u32,
    retries: u32,
    probe_interval_s: f64,
    probes: u32,
    timeout_s: f64,
    time_wait_s: f64,
    power_off_s: f64,
    short_partition_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

/// A situation in which the client opens a connection. Its index is the kind of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, VariantArray)]
enum ConnectionCase {
    IdleHealthy,
    IdlePartitioned,
    IdlePowerLoss,
    Refused,
    Exchange,
    Reset,
    LostSyn,
    UnansweredSyn,
    UnansweredRequest,
    ShortPartition,
}

impl ConnectionCase {
    fn server(self) -> &'static str {
        match self {
            Self::IdleHealthy | Self::Refused | Self::Exchange | Self::Reset => HEALTHY_HOST,
            Self::IdlePowerLoss => POWER_LOSS_HOST,
            Self::IdlePartitioned
            | Self::LostSyn
            | Self::UnansweredSyn
            | Self::UnansweredRequest
            | Self::ShortPartition => PARTITIONED_HOST,
        }
    }

    fn port(self) -> u16 {
        if self == Self::Refused { PORT + 1 } else { PORT }
    }

    /// Describes what the application does.
    fn action(self) -> &'static str {
        match self {
            Self::IdleHealthy => "waits for a message from the shop",
            Self::IdlePartitioned => "waits for a message from the branch",
            Self::IdlePowerLoss => "waits for a message from the depot",
            Self::Refused => "connects to a closed port",
            Self::Exchange => "sends a request to the shop and closes",
            Self::Reset => "sends a request to a server that aborts",
            Self::LostSyn => "connects to the branch, first partition",
            Self::UnansweredSyn => "connects to the branch, second partition",
            Self::UnansweredRequest => "sends to the branch, second partition",
            Self::ShortPartition => "sends to the branch, third partition",
        }
    }
}

/// Returns the number of transmissions within `span_s`, including the first.
fn transmissions(span_s: f64) -> u32 {
    (0..).take_while(|retries| retransmission_s(*retries) <= span_s).count() as u32
}

/// Returns the time of the `n`-th retransmission, in seconds after the first transmission.
fn retransmission_s(n: u32) -> f64 {
    RTO.as_secs_f64() * (2.0_f64.powi(n as i32) - 1.0)
}

/// The last thing that an application sees on its connection.
#[derive(Debug, Clone, PartialEq)]
enum Outcome {
    Connected,
    Received(Vec<u8>),
    EndOfStream,
    Failed(TcpError),
    DeadlineExceeded,
}

impl Outcome {
    fn is_response(&self) -> bool {
        matches!(self, Outcome::Received(bytes) if bytes == RESPONSE)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Connected => f.write_str("connected"),
            Outcome::Received(bytes) => f.write_str(&String::from_utf8_lossy(bytes)),
            Outcome::EndOfStream => f.write_str("end of stream"),
            Outcome::Failed(error) => error.fmt(f),
            Outcome::DeadlineExceeded => f.write_str("deadline exceeded"),
        }
    }
}

/// The outcomes of waiting in vain.
const TIMEOUTS: &[Outcome] = &[Outcome::Failed(TcpError::TimedOut), Outcome::DeadlineExceeded];

/// The predictions for one variant.
struct VariantClaims<'a> {
    claims: &'a mut Predictions,
    variant: &'static str,
}

impl VariantClaims<'_> {
    /// Adds a prediction with a tolerance of 5 %, or of one percentage point if it is 0 %.
    fn add(&mut self, claim: &'static str, value: (f64, &'static str), rationale: &str) {
        let tolerance = if value == (0.0, "%") {
            Absolute(1.0)
        } else {
            Relative(0.05)
        };
        self.claims.add(claim, self.variant, value, tolerance, rationale);
    }
}

impl TcpStates {
    fn round_trip_s(&self) -> f64 {
        2.0 * self.latency_ms as f64 / 1000.0
    }

    fn round_trip(&self) -> Duration {
        2 * Duration::from_millis(self.latency_ms)
    }

    fn long_partition_s(&self) -> f64 {
        let probed_s = f64::from(self.probes + 2) * self.probe_interval_s;
        retransmission_s(self.syn_retries + 1)
            .max(retransmission_s(self.retries + 1))
            .max(probed_s)
            .max(self.timeout_s)
            + 1.0
    }

    fn short_partition_at_s(&self) -> f64 {
        LONG_PARTITION_AT_S + self.long_partition_s() + PARTITION_GAP_S
    }

    fn duration_s(&self) -> f64 {
        let time_wait_end_s = FAULT_FREE_AT_S + self.time_wait_s;
        time_wait_end_s
            .max(self.short_partition_at_s() + retransmission_s(self.retries + 1))
            .max(POWER_LOSS_AT_S + self.power_off_s)
            + 2.0
    }

    /// Returns the response time of a request sent during the short partition. Returns `None` if the response time is
    /// unpredictable because a retransmission nearly coincides with the end of the partition.
    fn short_partition_latency_s(&self) -> Option<f64> {
        let retry_s = (1..=self.retries)
            .map(retransmission_s)
            .find(|at_s| *at_s > self.short_partition_s - MAX_SEND_DELAY_S)?;
        let is_clearly_after_partition = retry_s > self.short_partition_s + MAX_SEND_DELAY_S;
        is_clearly_after_partition.then_some(retry_s + self.round_trip_s())
    }

    /// Returns the minimum time from the last received segment until keep-alive aborts the connection.
    fn keep_alive_timeout_s(&self) -> f64 {
        f64::from(self.probes + 1) * self.probe_interval_s
    }

    /// Returns the time at which keep-alive reports an error on an idle connection whose peer is unreachable from
    /// `lost_s` to `reconnect_s`.
    fn keep_alive_error_s(&self, lost_s: f64, reconnect_s: f64) -> f64 {
        let mut probe_s = OPENED_S + self.round_trip_s() + self.probe_interval_s;
        while probe_s < lost_s {
            probe_s += self.round_trip_s() + self.probe_interval_s;
        }

        for _ in 0..self.probes {
            if probe_s > reconnect_s {
                return probe_s + self.round_trip_s();
            }
            probe_s += self.probe_interval_s;
        }
        probe_s
    }

    fn settings(&self, variant: &str) -> TcpSettings {
        let keep_alive = KeepAlive {
            interval: Duration::from_secs_f64(self.probe_interval_s),
            probes: self.probes,
        };
        TcpSettings {
            syn_retries: self.syn_retries,
            retries: self.retries,
            time_wait: Duration::from_secs_f64(self.time_wait_s),
            keep_alive: (variant == KEEP_ALIVE).then_some(keep_alive),
            is_logged: true,
            ..TcpSettings::default()
        }
    }

    /// Predicts how long a peer that can be reached takes to refuse, reset or accept a connection.
    fn predict_responses(&self, claims: &mut VariantClaims<'_>) {
        let round_trip_ms = 1000.0 * self.round_trip_s();
        let rationale = "one round trip, because the peer replies immediately with a reset";
        claims.add(REFUSED, (round_trip_ms, "ms"), rationale);
        claims.add(RESET, (round_trip_ms, "ms"), rationale);

        let lost_ms = 1000.0 * retransmission_s(1) + round_trip_ms;
        claims.add(
            LOST_SYN,
            (lost_ms, "ms"),
            "one retransmission timeout plus a round trip",
        );
    }

    /// Predicts how long an application waits for an unreachable peer, and how many SYNs are sent meanwhile.
    fn predict_timeouts(&self, claims: &mut VariantClaims<'_>) {
        let syns_rationale = "one initial SYN, and another after each retransmission timeout";

        if claims.variant == DEADLINE {
            let rationale = "the application's deadline";
            claims.add(CONNECT_TIMEOUT, (self.timeout_s, "s"), rationale);
            claims.add(REQUEST_TIMEOUT, (self.timeout_s, "s"), rationale);

            // Predict nothing if the deadline coincides with a retransmission.
            if transmissions(self.timeout_s - 0.05) == transmissions(self.timeout_s + 0.05) {
                let syns = f64::from(transmissions(self.timeout_s));
                claims.add(SYNS_SENT, (syns, "SYNs"), syns_rationale);
            }
        } else {
            let syns = self.syn_retries + 1;
            let rationale = "the sum of the retransmission timeouts, each twice the previous one";
            claims.add(CONNECT_TIMEOUT, (retransmission_s(syns), "s"), rationale);
            claims.add(REQUEST_TIMEOUT, (retransmission_s(self.retries + 1), "s"), rationale);
            claims.add(SYNS_SENT, (f64::from(syns), "SYNs"), syns_rationale);
        }
    }

    /// Predicts how long an application waits for the result of a request that it sends during the short partition.
    fn predict_short_partition(&self, claims: &mut VariantClaims<'_>) {
        // The peer sends probes too, and must not abort before the partition heals.
        let silence_s = self.short_partition_s + OPEN_AHEAD_S + MAX_SEND_DELAY_S;
        if claims.variant == KEEP_ALIVE && self.keep_alive_timeout_s() <= silence_s {
            return;
        }
        let Some(mut wait_s) = self.short_partition_latency_s() else {
            return;
        };

        if claims.variant == DEADLINE {
            wait_s = wait_s.min(self.timeout_s);
        }
        claims.add(
            SHORT_PARTITION,
            (wait_s, "s"),
            "the request waits for the first retransmission after the partition, unless its deadline expires",
        );
    }

    /// Predicts which idle connections are still open at the end.
    fn predict_idle_connections(claims: &mut VariantClaims<'_>) {
        let unreachable_open = if claims.variant == KERNEL_ONLY { 100.0 } else { 0.0 };
        claims.add(
            DEAD_IDLE_HELD,
            (unreachable_open, "%"),
            "only a probe or a deadline detects a crashed peer",
        );
        claims.add(
            IDLE_SURVIVES_PARTITION,
            (unreachable_open, "%"),
            "a connection that sends nothing does not notice a partition",
        );

        let healthy_open = if claims.variant == DEADLINE { 0.0 } else { 100.0 };
        claims.add(
            HEALTHY_IDLE_KEPT,
            (healthy_open, "%"),
            "only a deadline closes healthy connections, because it cannot tell an idle peer from a crashed one",
        );
    }

    fn predict_normal_exchange(&self, claims: &mut VariantClaims<'_>) {
        claims.add(SEGMENTS, (9.0, "packets"), "three to open, two for data, four to close");
        claims.add(
            TIME_WAIT,
            (self.time_wait_s, "s"),
            "the side that closes first enters TIME-WAIT",
        );
    }

    /// Predicts how long keep-alive takes to detect a power loss and a partition.
    fn predict_keep_alive(&self, claims: &mut Predictions) {
        let mut claims = VariantClaims {
            claims,
            variant: KEEP_ALIVE,
        };
        let rationale = "keep-alive fails when enough consecutive probes go unanswered, or when the peer sends a reset";

        let power_loss_detection_s =
            self.keep_alive_error_s(POWER_LOSS_AT_S, POWER_LOSS_AT_S + self.power_off_s) - POWER_LOSS_AT_S;
        claims.add(IDLE_POWER_LOSS, (power_loss_detection_s, "s"), rationale);

        let partition_s = self.keep_alive_error_s(LONG_PARTITION_AT_S, f64::INFINITY) - LONG_PARTITION_AT_S;
        claims.add(IDLE_PARTITION, (partition_s, "s"), rationale);
    }

    /// Returns the earliest time at which the connection of a case is opened.
    fn start_s(&self, case: ConnectionCase) -> f64 {
        match case {
            ConnectionCase::IdleHealthy | ConnectionCase::IdlePartitioned | ConnectionCase::IdlePowerLoss => OPENED_S,
            ConnectionCase::Refused | ConnectionCase::Exchange | ConnectionCase::Reset => FAULT_FREE_AT_S,
            ConnectionCase::LostSyn => BRIEF_PARTITION_AT_S,
            ConnectionCase::UnansweredSyn => LONG_PARTITION_AT_S,
            ConnectionCase::UnansweredRequest => LONG_PARTITION_AT_S - OPEN_AHEAD_S,
            ConnectionCase::ShortPartition => self.short_partition_at_s() - OPEN_AHEAD_S,
        }
    }
}

type Sim = components::LessonSim<TcpStates, RunLog>;

/// The result of a connection, as the application sees it.
#[derive(Debug, Clone, PartialEq)]
struct ConnectionResult {
    started: ScenarioTime,
    ended: ScenarioTime,
    outcome: Outcome,
}

impl ConnectionResult {
    fn duration_s(&self) -> f64 {
        (self.ended - self.started).decimal_secs()
    }
}

#[derive(Default)]
struct RunLog {
    results: BTreeMap<ConnectionCase, ConnectionResult>,
    /// The socket ID of each case.
    ids: BTreeMap<ConnectionCase, u64>,
    stacks: TcpLogs,
}

impl RunLog {
    /// Returns the time until a case had one of the `expected` outcomes, or NaN if it had another or none.
    fn time_to_outcome_s(&self, case: ConnectionCase, expected: &[Outcome]) -> f64 {
        match self.results.get(&case) {
            Some(result) if expected.contains(&result.outcome) => result.duration_s(),
            _ => f64::NAN,
        }
    }

    /// Returns the time at which a case ended, or NaN if it did not.
    fn ended_s(&self, case: ConnectionCase) -> f64 {
        self.results
            .get(&case)
            .map_or(f64::NAN, |result| result.ended.as_secs_f64())
    }

    /// Returns 100 if the connection of a case was still open at the end, and otherwise 0.
    fn percent_open(&self, case: ConnectionCase) -> f64 {
        if self.results.contains_key(&case) { 0.0 } else { 100.0 }
    }

    fn client_entries(&self, case: ConnectionCase) -> impl Iterator<Item = &TcpLogEntry> {
        let id = self.ids.get(&case).copied();
        let client_log = self.stacks.get("client").into_iter().flatten();
        client_log.filter(move |entry| Some(entry.id) == id)
    }

    fn syns_sent(&self, case: ConnectionCase) -> usize {
        self.client_entries(case)
            .filter(|entry| matches!(entry.event, TcpEvent::Sent(segment) if segment.syn))
            .count()
    }

    fn segments(&self, case: ConnectionCase) -> usize {
        self.client_entries(case)
            .filter(|entry| matches!(entry.event, TcpEvent::Sent(_) | TcpEvent::Received(_)))
            .count()
    }

    fn time_wait(&self, case: ConnectionCase) -> Option<Duration> {
        let change_to = |state| {
            self.client_entries(case)
                .find(|entry| entry.event == TcpEvent::StateChanged(state))
        };
        let entered = change_to(State::TimeWait)?;
        let left = change_to(State::Closed)?;
        Some(left.at - entered.at)
    }

    fn results_table(&self) -> EvidenceTable {
        let mut results = EvidenceTable::new(
            "results seen by the client's applications",
            &["application", "result", "after s"],
        );
        for case in ConnectionCase::VARIANTS {
            match self.results.get(case) {
                Some(result) => {
                    let after = format!("{:.2}", result.duration_s());
                    results.push_cells(&[&case.action(), &result.outcome, &after]);
                }
                None => results.push_cells(&[&case.action(), &"none", &"-"]),
            }
        }
        results
    }
}

describe_model!(TcpStates, "tcp-states");

impl LessonModel for TcpStates {
    fn bounds(&self) -> Vec<ParameterBound> {
        let max_wait_s = |retries: u32| retransmission_s(retries.min(20));
        let connect_timeout_s = max_wait_s(self.syn_retries.saturating_add(1));
        let request_timeout_s = max_wait_s(self.retries.saturating_add(1));

        vec![
            // The deadline must exceed the time to connect with one lost SYN, and be below the kernel's timeout.
            ("timeout_s", 1.5..=connect_timeout_s.min(request_timeout_s) - 0.5),
            ("short_partition_s", 0.5..=max_wait_s(self.retries) - 0.5),
            ("tick_ms", 1.0..=self.latency_ms.min(5) as f64),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("rto_s", RTO.as_secs_f64()),
            ("brief_for_s", BRIEF_PARTITION_LENGTH_S),
            ("brief_s", BRIEF_PARTITION_AT_S),
            ("long_partition_s", self.long_partition_s()),
            ("partition_s", LONG_PARTITION_AT_S),
            ("short_s", self.short_partition_at_s()),
            ("power_s", POWER_LOSS_AT_S),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in [KERNEL_ONLY, KEEP_ALIVE, DEADLINE] {
            let claims = &mut VariantClaims { claims, variant };
            self.predict_responses(claims);
            self.predict_timeouts(claims);
            self.predict_short_partition(claims);
            Self::predict_idle_connections(claims);
            self.predict_normal_exchange(claims);
        }
        self.predict_keep_alive(claims);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let mut stream = workload_rng(seed);
        let mut load = Vec::new();
        for (kind, &case) in (0..).zip(ConnectionCase::VARIANTS) {
            let at_s = self.start_s(case) + stream.random_range(0.005..MAX_SEND_DELAY_S);
            let at = arrival_from_secs(at_s);
            load.push(RequestArrival { at, kind });
        }

        load.sort_by_key(|arrival| (arrival.at, arrival.kind));
        load
    }

    fn faults(&self) -> Vec<Fault> {
        let partition = |at_s, for_s| timed_fault(at_s, for_s, blackhole(PARTITIONED_HOST));
        let power_loss = PowerLoss::new(Target(POWER_LOSS_HOST.into()));
        vec![
            partition(BRIEF_PARTITION_AT_S, BRIEF_PARTITION_LENGTH_S),
            timed_fault(POWER_LOSS_AT_S, self.power_off_s, power_loss.into()),
            partition(LONG_PARTITION_AT_S, self.long_partition_s()),
            partition(self.short_partition_at_s(), self.short_partition_s),
        ]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(self, setup, self.tick_ms, self.duration_s(), self.latency_ms)
            .host(HEALTHY_HOST, Sim::server)
            .host(PARTITIONED_HOST, Sim::server)
            .host(POWER_LOSS_HOST, Sim::server)
            .host("client", Sim::client)
            .run(Sim::measure, Sim::evidence)
    }
}

/// Answers requests until the connection ends or the client asks for an abort.
async fn serve_connection(stream: TcpStream) {
    while let Ok(request) = stream.read().await {
        if request.is_empty() {
            return;
        }
        if request == ABORT_REQUEST {
            stream.abort();
            return;
        }

        let written = stream.write(RESPONSE).await;
        if written.is_err() {
            return;
        }
    }
}

impl Sim {
    /// Starts a host's TCP stack and saves its log at the end of the run.
    fn start_stack(self: &Rc<Self>, host: &Host) -> TcpHandle {
        let tcp =
            TcpHandle::start(host, self.params.settings(self.variant)).expect("each process starts only one TCP stack");

        let task_host = host.clone();
        let sim = self.clone();
        let task_tcp = tcp.clone();
        let end = time_from_secs(self.params.duration_s() - 0.5);
        host.spawn(async move {
            sleep_until(&task_host, end).await;
            let entries = task_tcp.with_stack(|stack, _| stack.log().to_vec());
            sim.log().stacks.insert(task_host.name().to_string(), entries);
        });

        tcp
    }

    async fn server(self: Rc<Self>, host: Host) {
        let listener = self.start_stack(&host).listen(PORT);
        loop {
            let stream = listener.accept().await;
            host.spawn(serve_connection(stream));
        }
    }

    async fn client(self: Rc<Self>, host: Host) {
        let tcp = self.start_stack(&host);
        self.offer(host, async move |sim, host, number| {
            sim.run_connection_case(host, &tcp, number).await
        })
        .await;
    }

    /// Runs the case of the request with index `number` and logs its outcome. Returns whether it succeeded.
    async fn run_connection_case(&self, host: &Host, tcp: &TcpHandle, number: usize) -> bool {
        let case = ConnectionCase::VARIANTS[self.load[number].kind as usize];
        let stream = tcp
            .start_connect(host_id(host, case.server()), case.port())
            .expect("an ephemeral port is free");
        self.log().ids.insert(case, stream.id());

        let mut started = host.scenario_time();
        let mut outcome = self.handshake(host, &stream, case.server()).await;

        // The case of the lost SYN measures only the handshake.
        if outcome == Outcome::Connected && case != ConnectionCase::LostSyn {
            // These cases connect before their partition, and send once it has begun.
            if matches!(case, ConnectionCase::UnansweredRequest | ConnectionCase::ShortPartition) {
                request_tracing::begin_span(host, SpanKind::Idle, "established: the application is idle");
                sleep_until(host, started + span_from_secs(OPEN_AHEAD_S)).await;
            }

            // If there is a request, measure from the time that it is sent.
            started = host.scenario_time();
            outcome = self.use_connection(host, &stream, case).await;
        }

        request_tracing::annotate(host, SpanKind::Processing, &format!("the application sees: {outcome}"));
        let served = outcome == Outcome::Connected || outcome.is_response();
        let result = ConnectionResult {
            started,
            ended: host.scenario_time(),
            outcome,
        };
        self.log().results.insert(case, result);
        served
    }

    async fn handshake(&self, host: &Host, stream: &TcpStream, server: &str) -> Outcome {
        let label = format!("SYN sent: connecting to {server}");
        let call = CallGuard::round_trip(host, server, &label, self.params.round_trip());
        let outcome = match self.wait(stream.established()).await {
            Ok(()) => Outcome::Connected,
            Err(failure) => failure,
        };

        // A reset also counts as a response.
        if matches!(outcome, Outcome::Connected | Outcome::Failed(TcpError::Refused)) {
            call.complete();
        }
        outcome
    }

    async fn use_connection(&self, host: &Host, stream: &TcpStream, case: ConnectionCase) -> Outcome {
        match case {
            ConnectionCase::IdleHealthy | ConnectionCase::IdlePartitioned | ConnectionCase::IdlePowerLoss => {
                request_tracing::begin_span(host, SpanKind::Idle, "established: the application waits for data");
                self.read(stream).await
            }
            ConnectionCase::Reset => self.send_request(host, stream, ABORT_REQUEST).await,
            _ => self.send_request(host, stream, b"question").await,
        }
    }

    /// Awaits `operation`, subject to the variant's deadline.
    async fn wait<T>(&self, operation: impl Future<Output = Result<T, TcpError>>) -> Result<T, Outcome> {
        let limit = if self.variant == DEADLINE {
            Duration::from_secs_f64(self.params.timeout_s)
        } else {
            // Longer than any run.
            Duration::from_secs(u32::MAX.into())
        };
        match with_timeout(limit, operation).await {
            Some(result) => result.map_err(Outcome::Failed),
            None => Err(Outcome::DeadlineExceeded),
        }
    }

    async fn read(&self, stream: &TcpStream) -> Outcome {
        match self.wait(stream.read()).await {
            Ok(bytes) if bytes.is_empty() => Outcome::EndOfStream,
            Ok(bytes) => Outcome::Received(bytes),
            Err(failure) => failure,
        }
    }

    async fn send_request(&self, host: &Host, stream: &TcpStream, request: &[u8]) -> Outcome {
        let call = CallGuard::round_trip(
            host,
            HEALTHY_HOST,
            "established: request and response",
            self.params.round_trip(),
        );
        if let Err(failure) = stream.write(request).await {
            return Outcome::Failed(failure);
        }

        let result = self.read(stream).await;
        // Any result other than a timeout came from the peer.
        if !TIMEOUTS.contains(&result) {
            call.complete();
        }
        result
    }

    fn measure(&self) -> Vec<Measurement> {
        let log = self.log();

        let refused_s = log.time_to_outcome_s(ConnectionCase::Refused, &[Outcome::Failed(TcpError::Refused)]);
        let reset_s = log.time_to_outcome_s(ConnectionCase::Reset, &[Outcome::Failed(TcpError::Reset)]);
        let lost_syn_s = log.time_to_outcome_s(ConnectionCase::LostSyn, &[Outcome::Connected]);
        let connect_timeout_s = log.time_to_outcome_s(ConnectionCase::UnansweredSyn, TIMEOUTS);
        let request_timeout_s = log.time_to_outcome_s(ConnectionCase::UnansweredRequest, TIMEOUTS);

        let response_or_deadline = [Outcome::Received(RESPONSE.to_vec()), Outcome::DeadlineExceeded];
        let short_partition_s = log.time_to_outcome_s(ConnectionCase::ShortPartition, &response_or_deadline);

        let power_loss_detection_s = log.ended_s(ConnectionCase::IdlePowerLoss) - POWER_LOSS_AT_S;
        let partition_detection_s = log.ended_s(ConnectionCase::IdlePartitioned) - LONG_PARTITION_AT_S;

        vec![
            Measurement::new(REFUSED, 1000.0 * refused_s),
            Measurement::new(RESET, 1000.0 * reset_s),
            Measurement::new(LOST_SYN, 1000.0 * lost_syn_s),
            Measurement::new(CONNECT_TIMEOUT, connect_timeout_s),
            Measurement::new(SYNS_SENT, log.syns_sent(ConnectionCase::UnansweredSyn) as f64),
            Measurement::new(REQUEST_TIMEOUT, request_timeout_s),
            Measurement::new(SHORT_PARTITION, short_partition_s),
            Measurement::new(IDLE_POWER_LOSS, power_loss_detection_s),
            Measurement::new(IDLE_PARTITION, partition_detection_s),
            Measurement::new(DEAD_IDLE_HELD, log.percent_open(ConnectionCase::IdlePowerLoss)),
            Measurement::new(
                IDLE_SURVIVES_PARTITION,
                log.percent_open(ConnectionCase::IdlePartitioned),
            ),
            Measurement::new(HEALTHY_IDLE_KEPT, log.percent_open(ConnectionCase::IdleHealthy)),
            Measurement::new(SEGMENTS, log.segments(ConnectionCase::Exchange) as f64),
            Measurement::new(TIME_WAIT, secs_or_nan(log.time_wait(ConnectionCase::Exchange))),
        ]
    }

    /// Builds tables of the results that the applications see and of the segments that were sent. The tables omit
    /// values that would reveal the answers to the lesson's questions.
    fn evidence(&self) -> Vec<EvidenceTable> {
        let mut timelines = vec![
            (ConnectionCase::Exchange, "a normal connection, at both ends"),
            (ConnectionCase::Reset, "an aborted connection"),
            (ConnectionCase::LostSyn, "a lost SYN"),
        ];
        if self.variant != DEADLINE {
            timelines.extend([
                (ConnectionCase::UnansweredSyn, "SYNs sent into a partition"),
                (ConnectionCase::UnansweredRequest, "a request sent into a partition"),
                (
                    ConnectionCase::IdlePowerLoss,
                    "an idle connection whose peer loses power",
                ),
            ]);
        }

        let log = self.log();
        let mut tables = vec![log.results_table()];
        for (case, title) in timelines {
            if let Some(&id) = log.ids.get(&case) {
                let opener = ConnectionEnd { host: "client", id };
                tables.push(connection_timeline(title, &log.stacks, opener));
            }
        }
        tables
    }
}
