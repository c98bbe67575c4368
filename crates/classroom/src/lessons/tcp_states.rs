//! The `tcp-states` lesson: the ways in which a TCP connection fails, shown as state transitions and as the errors that
//! the application sees.
//!
//! A reachable peer reports a failure immediately: a refusal or a reset takes one round trip. An unreachable peer
//! reports nothing, so the kernel retransmits with exponential backoff. After r retries it gives up, which takes
//! 2^(r+1) - 1 times the initial retransmission timeout. An idle connection sends nothing, so it detects a crashed peer
//! only through keep-alive probes.

use super::components;
use super::evidence_tables::{EvidenceTable, ns_to_secs_or_nan, percent};
use super::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use super::predictions::Tolerance::{Absolute, Relative};
use super::predictions::{Measurement, Predictions};
use super::request_tracing::{self, CallGuard};
use super::simulation_helpers::{blackhole, host_id, sleep_until, timed_fault, with_timeout, workload_rng};
use super::tcp_log_tables::{TcpLogs, connection_timeline, find_endpoints};
use crate::tcp::events::{TcpError, TcpEvent, TcpLogEntry};
use crate::tcp::{RTO, State, TcpHandle, TcpSettings, TcpStream};
use rand::RngExt;
use schism::fault::kinds::PowerLoss;
use schism::host::Host;
use schism::run::RunError;
use schism_core::fault::schedule::{Fault, Target};
use schism_core::metrics::request_spans::SpanKind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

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

/// The lesson's parameters, documented with their symbols in `lessons/tcp-states.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TcpStates {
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

/// A situation in which the client opens a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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

const CONNECTION_CASES: [(ConnectionCase, &str, &str); 10] = [
    (
        ConnectionCase::IdleHealthy,
        HEALTHY_HOST,
        "waits for a message from the shop",
    ),
    (
        ConnectionCase::IdlePartitioned,
        PARTITIONED_HOST,
        "waits for a message from the branch",
    ),
    (
        ConnectionCase::IdlePowerLoss,
        POWER_LOSS_HOST,
        "waits for a message from the depot",
    ),
    (ConnectionCase::Refused, HEALTHY_HOST, "connects to a closed port"),
    (
        ConnectionCase::Exchange,
        HEALTHY_HOST,
        "sends a request to the shop and closes",
    ),
    (
        ConnectionCase::Reset,
        HEALTHY_HOST,
        "sends a request to a server that aborts",
    ),
    (
        ConnectionCase::LostSyn,
        PARTITIONED_HOST,
        "connects to the branch, first partition",
    ),
    (
        ConnectionCase::UnansweredSyn,
        PARTITIONED_HOST,
        "connects to the branch, second partition",
    ),
    (
        ConnectionCase::UnansweredRequest,
        PARTITIONED_HOST,
        "sends to the branch, second partition",
    ),
    (
        ConnectionCase::ShortPartition,
        PARTITIONED_HOST,
        "sends to the branch, third partition",
    ),
];

/// Returns the number of transmissions within `span_s`, including the first.
fn transmissions(span_s: f64) -> u32 {
    (0..).take_while(|retries| retransmission_s(*retries) <= span_s).count() as u32
}

/// Returns the time of the `n`-th retransmission, in seconds after the first transmission.
fn retransmission_s(n: u32) -> f64 {
    RTO.as_secs_f64() * (2.0_f64.powi(n as i32) - 1.0)
}

/// The result that an application reports when its deadline expires.
const DEADLINE_EXCEEDED: &str = "deadline exceeded";

impl TcpStates {
    fn round_trip_s(&self) -> f64 {
        2.0 * self.latency_ms as f64 / 1000.0
    }

    fn round_trip_ns(&self) -> u64 {
        2 * self.latency_ms * 1_000_000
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
        let retry =
            (1..=self.retries).find(|retry| retransmission_s(*retry) > self.short_partition_s - MAX_SEND_DELAY_S)?;
        (retransmission_s(retry) > self.short_partition_s + MAX_SEND_DELAY_S)
            .then(|| retransmission_s(retry) + self.round_trip_s())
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
        let interval = Duration::from_secs_f64(self.probe_interval_s);
        TcpSettings {
            syn_retries: self.syn_retries,
            retries: self.retries,
            time_wait: Duration::from_secs_f64(self.time_wait_s),
            keep_alive: (variant == KEEP_ALIVE).then_some((interval, self.probes)),
            is_logged: true,
            ..TcpSettings::default()
        }
    }
}

type Sim = components::LessonSim<TcpStates, RunLog>;

/// The result of a connection, as the application sees it.
#[derive(Debug, Clone, PartialEq)]
struct ConnectionResult {
    started_ns: u64,
    ended_ns: u64,
    message: String,
}

#[derive(Default)]
struct RunLog {
    results: BTreeMap<ConnectionCase, ConnectionResult>,
    /// The socket ID of each case.
    ids: BTreeMap<ConnectionCase, u64>,
    stacks: TcpLogs,
}

impl LessonModel for TcpStates {
    fn bounds(&self) -> Vec<ParameterBound> {
        let max_wait_s = |retries: u32| retransmission_s(retries.min(20));
        vec![
            // The deadline must exceed the time to connect with one lost SYN, and be below the kernel's timeout.
            (
                "timeout_s",
                1.5..=max_wait_s(self.syn_retries.saturating_add(1)).min(max_wait_s(self.retries.saturating_add(1)))
                    - 0.5,
            ),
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
        let mut predict = |claim, variant, value, rationale: &str| {
            let tolerance = if value == (0.0, "%") {
                Absolute(1.0)
            } else {
                Relative(0.05)
            };
            claims.add(claim, variant, value, tolerance, rationale);
        };
        let round_trip_ms = 1000.0 * self.round_trip_s();
        for variant in [KERNEL_ONLY, KEEP_ALIVE, DEADLINE] {
            let has_deadline = variant == DEADLINE;
            let rationale = "one round trip, because the peer replies immediately with a reset";
            predict(REFUSED, variant, (round_trip_ms, "ms"), rationale);
            predict(RESET, variant, (round_trip_ms, "ms"), rationale);
            let lost_ms = 1000.0 * retransmission_s(1) + round_trip_ms;
            predict(
                LOST_SYN,
                variant,
                (lost_ms, "ms"),
                "one retransmission timeout plus a round trip",
            );
            let (syn_s, request_s) = match has_deadline {
                false => (
                    retransmission_s(self.syn_retries + 1),
                    retransmission_s(self.retries + 1),
                ),
                true => (self.timeout_s, self.timeout_s),
            };
            let rationale = match has_deadline {
                true => "the application's deadline",
                false => "the sum of the retransmission timeouts, each twice the previous one",
            };
            predict(CONNECT_TIMEOUT, variant, (syn_s, "s"), rationale);
            predict(REQUEST_TIMEOUT, variant, (request_s, "s"), rationale);
            let syns = if has_deadline {
                transmissions(self.timeout_s)
            } else {
                self.syn_retries + 1
            };
            // Predict nothing if the deadline coincides with a retransmission.
            if !has_deadline || transmissions(self.timeout_s - 0.05) == transmissions(self.timeout_s + 0.05) {
                predict(
                    SYNS_SENT,
                    variant,
                    (f64::from(syns), "SYNs"),
                    "one initial SYN, and another after each retransmission timeout",
                );
            }
            // The peer sends probes too, and must not abort before the partition heals.
            let survives = variant != KEEP_ALIVE
                || self.keep_alive_timeout_s() > self.short_partition_s + OPEN_AHEAD_S + MAX_SEND_DELAY_S;
            if let Some(response_s) = self.short_partition_latency_s().filter(|_| survives) {
                let short_s = if has_deadline {
                    response_s.min(self.timeout_s)
                } else {
                    response_s
                };
                predict(
                    SHORT_PARTITION,
                    variant,
                    (short_s, "s"),
                    "the request waits for the first retransmission after the partition, unless its deadline expires",
                );
            }
            let (dead_held, survive_partition, healthy_open) = match variant {
                KERNEL_ONLY => (100.0, 100.0, 100.0),
                KEEP_ALIVE => (0.0, 0.0, 100.0),
                _ => (0.0, 0.0, 0.0),
            };
            predict(
                DEAD_IDLE_HELD,
                variant,
                (dead_held, "%"),
                "only a probe or a deadline detects a crashed peer",
            );
            predict(
                IDLE_SURVIVES_PARTITION,
                variant,
                (survive_partition, "%"),
                "a connection that sends nothing does not notice a partition",
            );
            predict(
                HEALTHY_IDLE_KEPT,
                variant,
                (healthy_open, "%"),
                "only a deadline closes healthy connections, because it cannot tell an idle peer from a crashed one",
            );
            predict(
                SEGMENTS,
                variant,
                (9.0, "packets"),
                "three to open, two for data, four to close",
            );
            predict(
                TIME_WAIT,
                variant,
                (self.time_wait_s, "s"),
                "the side that closes first enters TIME-WAIT",
            );
        }
        let rationale = "keep-alive fails when enough consecutive probes go unanswered, or when the peer sends a reset";
        let power_loss_detection_s =
            self.keep_alive_error_s(POWER_LOSS_AT_S, POWER_LOSS_AT_S + self.power_off_s) - POWER_LOSS_AT_S;
        predict(IDLE_POWER_LOSS, KEEP_ALIVE, (power_loss_detection_s, "s"), rationale);
        let partition_s = self.keep_alive_error_s(LONG_PARTITION_AT_S, f64::INFINITY) - LONG_PARTITION_AT_S;
        predict(IDLE_PARTITION, KEEP_ALIVE, (partition_s, "s"), rationale);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let mut stream = workload_rng(seed);
        let start_s = |case| match case {
            ConnectionCase::IdleHealthy | ConnectionCase::IdlePartitioned | ConnectionCase::IdlePowerLoss => OPENED_S,
            ConnectionCase::Refused | ConnectionCase::Exchange | ConnectionCase::Reset => FAULT_FREE_AT_S,
            ConnectionCase::LostSyn => BRIEF_PARTITION_AT_S,
            ConnectionCase::UnansweredSyn => LONG_PARTITION_AT_S,
            ConnectionCase::UnansweredRequest => LONG_PARTITION_AT_S - OPEN_AHEAD_S,
            ConnectionCase::ShortPartition => self.short_partition_at_s() - OPEN_AHEAD_S,
        };
        let mut load: Vec<RequestArrival> = (0..)
            .zip(CONNECTION_CASES)
            .map(|(kind, (case, ..))| {
                let at_s = start_s(case) + stream.random_range(0.005..MAX_SEND_DELAY_S);
                RequestArrival {
                    at_us: (at_s * 1e6) as u64,
                    kind,
                }
            })
            .collect();
        load.sort_by_key(|arrival| (arrival.at_us, arrival.kind));
        load
    }

    fn faults(&self) -> Vec<Fault> {
        let partition = |at_s, for_s| timed_fault(at_s, for_s, blackhole(PARTITIONED_HOST));
        let power_loss = PowerLoss {
            target: Target(POWER_LOSS_HOST.into()),
            torn: false,
            at_operation: None,
            from_seek: false,
        };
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

impl Sim {
    /// Starts a host's TCP stack and saves its log at the end of the run.
    fn start_stack(self: &Rc<Self>, host: &Host) -> TcpHandle {
        let tcp =
            TcpHandle::start(host, self.params.settings(self.variant)).expect("each process starts only one TCP stack");
        let (task_host, sim, task_tcp) = (host.clone(), self.clone(), tcp.clone());
        let end_ns = ((self.params.duration_s() - 0.5) * 1e9) as u64;
        host.spawn(async move {
            sleep_until(&task_host, end_ns).await;
            let entries = task_tcp.with_stack(|stack, _| stack.log().to_vec());
            sim.log().stacks.insert(task_host.name().to_string(), entries);
        });
        tcp
    }

    async fn server(self: Rc<Self>, host: Host) {
        let listener = self.start_stack(&host).listen(PORT);
        loop {
            let stream = listener.accept().await;
            host.spawn(async move {
                loop {
                    match stream.read().await {
                        Ok(bytes) if bytes == b"leave" => return stream.abort(),
                        Ok(bytes) if !bytes.is_empty() => {
                            if stream.write(b"answer").await.is_err() {
                                return;
                            }
                        }
                        _ => return,
                    }
                }
            });
        }
    }

    async fn client(self: Rc<Self>, host: Host) {
        let tcp = self.start_stack(&host);
        self.offer(host, async move |sim, host, number| {
            sim.run_connection_case(host, &tcp, number).await
        })
        .await;
    }

    async fn run_connection_case(&self, host: &Host, tcp: &TcpHandle, number: usize) -> bool {
        let (case, target, _) = CONNECTION_CASES[self.load[number].kind as usize];
        let port = if case == ConnectionCase::Refused {
            PORT + 1
        } else {
            PORT
        };
        let stream = tcp
            .start_connect(host_id(host, target), port)
            .expect("an ephemeral port is free");
        self.log().ids.insert(case, stream.id());
        let mut started_ns = host.now_ns();
        let handshake = CallGuard::begin(
            host,
            None,
            &format!("SYN sent: connecting to {target}"),
            self.params.round_trip_ns(),
        );
        let mut message = self
            .wait(stream.established())
            .await
            .map_or_else(|result| result, |()| "connected".to_string());
        // A reset also counts as a response.
        if message == "connected" || message == TcpError::Refused.to_string() {
            handshake.complete();
        } else {
            drop(handshake);
        }
        if message == "connected" && case != ConnectionCase::LostSyn {
            if matches!(case, ConnectionCase::UnansweredRequest | ConnectionCase::ShortPartition) {
                request_tracing::begin_span(host, SpanKind::Idle, "established: the application is idle");
                sleep_until(host, started_ns + (OPEN_AHEAD_S * 1e9) as u64).await;
            }
            // If there is a request, measure from the time that it is sent.
            started_ns = host.now_ns();
            message = match case {
                ConnectionCase::IdleHealthy | ConnectionCase::IdlePartitioned | ConnectionCase::IdlePowerLoss => {
                    request_tracing::begin_span(host, SpanKind::Idle, "established: the application waits for data");
                    self.read(&stream).await
                }
                ConnectionCase::Reset => self.send_request(host, &stream, b"leave").await,
                _ => self.send_request(host, &stream, b"question").await,
            };
        }
        request_tracing::annotate(host, SpanKind::Processing, &format!("the application sees: {message}"));
        let served = message == "connected" || message == "answer";
        let result = ConnectionResult {
            started_ns,
            ended_ns: host.now_ns(),
            message,
        };
        self.log().results.insert(case, result);
        served
    }

    /// Awaits `operation`, subject to the variant's deadline. The error is the message that the application sees.
    async fn wait<T, E: std::fmt::Display>(&self, operation: impl Future<Output = Result<T, E>>) -> Result<T, String> {
        let limit = if self.variant == DEADLINE {
            self.params.timeout_s
        } else {
            f64::from(u32::MAX)
        };
        with_timeout(limit, operation)
            .await
            .ok_or(DEADLINE_EXCEEDED)?
            .map_err(|failure| failure.to_string())
    }

    async fn read(&self, stream: &TcpStream) -> String {
        match self.wait(stream.read()).await {
            Ok(bytes) if bytes.is_empty() => "end of stream".into(),
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(message) => message,
        }
    }

    async fn send_request(&self, host: &Host, stream: &TcpStream, request: &[u8]) -> String {
        let call = CallGuard::begin(
            host,
            None,
            "established: request and response",
            self.params.round_trip_ns(),
        );
        if let Err(failure) = stream.write(request).await {
            return failure.to_string();
        }
        let result = self.read(stream).await;
        // Any result other than a timeout came from the peer.
        if result != TcpError::TimedOut.to_string() && result != DEADLINE_EXCEEDED {
            call.complete();
        }
        result
    }

    fn measure(&self) -> Vec<Measurement> {
        let log = self.log();
        // NaN if the application saw a different result, or none.
        let after_s = |case, expected: &[&str]| {
            let result = log
                .results
                .get(&case)
                .filter(|result| expected.contains(&result.message.as_str()));
            result.map_or(f64::NAN, |result| (result.ended_ns - result.started_ns) as f64 / 1e9)
        };
        let at_s = |case| {
            log.results
                .get(&case)
                .map_or(f64::NAN, |result| result.ended_ns as f64 / 1e9)
        };
        let held = |case| percent(usize::from(!log.results.contains_key(&case)), 1);
        let timed_out: &[&str] = &["connection timed out", DEADLINE_EXCEEDED];
        let client_log = log.stacks.get("client").into_iter().flatten();
        let entries_of = |case| {
            let id = log.ids.get(&case).copied();
            client_log.clone().filter(move |entry| Some(entry.id) == id)
        };
        let syns = entries_of(ConnectionCase::UnansweredSyn)
            .filter(|entry| matches!(entry.event, TcpEvent::Sent(segment) if segment.syn))
            .count();
        let is_segment = |entry: &&TcpLogEntry| matches!(entry.event, TcpEvent::Sent(_) | TcpEvent::Received(_));
        let became =
            |state| entries_of(ConnectionCase::Exchange).find(|entry| entry.event == TcpEvent::StateChanged(state));
        let time_wait_ns = became(State::TimeWait)
            .zip(became(State::Closed))
            .map(|(from, to)| to.at_ns - from.at_ns);
        vec![
            Measurement::new(
                REFUSED,
                1000.0 * after_s(ConnectionCase::Refused, &["connection refused"]),
            ),
            Measurement::new(
                RESET,
                1000.0 * after_s(ConnectionCase::Reset, &["connection reset by peer"]),
            ),
            Measurement::new(LOST_SYN, 1000.0 * after_s(ConnectionCase::LostSyn, &["connected"])),
            Measurement::new(CONNECT_TIMEOUT, after_s(ConnectionCase::UnansweredSyn, timed_out)),
            Measurement::new(SYNS_SENT, syns as f64),
            Measurement::new(REQUEST_TIMEOUT, after_s(ConnectionCase::UnansweredRequest, timed_out)),
            Measurement::new(
                SHORT_PARTITION,
                after_s(ConnectionCase::ShortPartition, &["answer", DEADLINE_EXCEEDED]),
            ),
            Measurement::new(IDLE_POWER_LOSS, at_s(ConnectionCase::IdlePowerLoss) - POWER_LOSS_AT_S),
            Measurement::new(
                IDLE_PARTITION,
                at_s(ConnectionCase::IdlePartitioned) - LONG_PARTITION_AT_S,
            ),
            Measurement::new(DEAD_IDLE_HELD, held(ConnectionCase::IdlePowerLoss)),
            Measurement::new(IDLE_SURVIVES_PARTITION, held(ConnectionCase::IdlePartitioned)),
            Measurement::new(HEALTHY_IDLE_KEPT, held(ConnectionCase::IdleHealthy)),
            Measurement::new(
                SEGMENTS,
                entries_of(ConnectionCase::Exchange).filter(is_segment).count() as f64,
            ),
            Measurement::new(TIME_WAIT, ns_to_secs_or_nan(time_wait_ns)),
        ]
    }

    /// Builds tables of the results that the applications see and of the segments that were sent. The tables omit
    /// values that would reveal the answers to the lesson's questions.
    fn evidence(&self) -> Vec<EvidenceTable> {
        let log = self.log();
        let mut results = EvidenceTable::new(
            "results seen by the client's applications",
            &["application", "result", "after s"],
        );
        for (case, _, action) in CONNECTION_CASES {
            let (message, after) = match log.results.get(&case) {
                Some(results) => (
                    results.message.clone(),
                    format!("{:.2}", (results.ended_ns - results.started_ns) as f64 / 1e9),
                ),
                None => ("none".into(), "-".into()),
            };
            results.push_row([action.to_string(), message, after]);
        }
        let timeline_of = |case, title: &str| {
            log.ids
                .get(&case)
                .map(|id| connection_timeline(title, &log.stacks, &find_endpoints(&log.stacks, "client", *id)))
        };
        let mut tables = vec![results];
        tables.extend(timeline_of(
            ConnectionCase::Exchange,
            "a normal connection, at both ends",
        ));
        tables.extend(timeline_of(ConnectionCase::Reset, "an aborted connection"));
        tables.extend(timeline_of(ConnectionCase::LostSyn, "a lost SYN"));
        if self.variant != DEADLINE {
            tables.extend(timeline_of(ConnectionCase::UnansweredSyn, "SYNs sent into a partition"));
            tables.extend(timeline_of(
                ConnectionCase::UnansweredRequest,
                "a request sent into a partition",
            ));
            tables.extend(timeline_of(
                ConnectionCase::IdlePowerLoss,
                "an idle connection whose peer loses power",
            ));
        }
        tables
    }
}
