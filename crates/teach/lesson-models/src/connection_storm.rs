//! The `connection-storm` lesson: a new TCP connection per request versus a connection pool.
//!
//! Opening lambda new connections per second can exhaust three resources:
//!
//! * The SYN queue. A connection is half-open for one round trip (RTT), so the connections need lambda RTT slots on
//!   average. A queue of B slots drops the fraction Erlang-B(B, lambda RTT) of them.
//! * Ephemeral ports. The side that closes first holds the connection in TIME-WAIT, so P ports run out after P / lambda
//!   seconds.
//! * The accept queue. If the application accepts only mu connections per second, a queue of B slots is full after B /
//!   (lambda - mu) seconds.

use crate::components;
use crate::evidence_tables::{EvidenceTable, decimal_millis, mean, percent, secs_or_nan};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::{self, Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing::{self, CallGuard, CallKey};
use crate::simulation_helpers::{
    Period, host_id, poisson_arrivals, sleep_until, span_from_secs, time_from_secs, with_timeout, workload_rng,
};
use crate::tcp::events::DropCounters;
use crate::tcp::{RTO, State, TcpError, TcpHandle, TcpSettings, TcpStream};
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Semaphore;

const PER_REQUEST: &str = "per-request";
const LONGER_QUEUE: &str = "longer-queue";
const SLOW_ACCEPT: &str = "slow-accept";
const FEW_CONNECTIONS: &str = "few-connections";
const SERVER_CLOSES: &str = "server-closes";
const RESET: &str = "reset";
const POOL: &str = "pool";

const LATENCY: &str = "request latency";
const SYNS_DROPPED: &str = "SYNs dropped";
const HALF_OPEN: &str = "half-open connections";
const QUEUE_FULL_AFTER: &str = "accept queue full after";
const PORTS_EXHAUSTED_AFTER: &str = "ports exhausted after";
const SERVED_AT_END: &str = "served in time, at the end";
const CLIENT_TIME_WAIT: &str = "TIME-WAIT at the client";
const SERVER_TIME_WAIT: &str = "TIME-WAIT at the server";

/// The time within which pooled connections are opened before the storm, in seconds.
const WARM_UP_S: f64 = 0.8;
/// The start of the storm, in seconds.
const STORM_START_S: f64 = 1.0;
/// The length of the measurement window at the end of the storm, in seconds.
const FINAL_WINDOW_S: f64 = 0.5;
/// The interval at which the SYN queue is sampled, in seconds.
const SAMPLE_INTERVAL_S: f64 = 0.01;
/// The period covered by one row of the evidence table, in seconds.
const ROW_S: f64 = 0.4;

/// The tolerance for latencies and numbers of connections.
const TOLERANCE: Tolerance = Relative(0.1);
/// The tolerance for percentages, in percentage points.
const PERCENTAGE_POINTS: f64 = 3.0;
const PERCENT_TOLERANCE: Tolerance = Absolute(PERCENTAGE_POINTS);

const CLIENT: &str = "gateway";
const API: &str = "api";
const PORT: u16 = 80;
/// The first ephemeral port (Linux: `ip_local_port_range`).
const FIRST_PORT: u16 = 32_768;
/// The socket buffer size in bytes. Requests and responses are small.
const BUFFER_BYTES: usize = 256;

/// The lesson's parameters, documented with their symbols in `lessons/connection-storm.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConnectionStorm {
    requests_per_s: f64,
    storm_s: f64,
    latency_ms: u64,
    service_ms: f64,
    timeout_s: f64,
    syn_backlog: u32,
    longer_backlog: u32,
    accept_backlog: u32,
    accepts_per_s: f64,
    ports: u16,
    time_wait_s: f64,
    pool_size: u32,
    small_pool_size: u32,
    tick_ms: u64,
}

/// Returns the blocking probability of a system with `slots` servers and no waiting room (the Erlang B formula).
fn erlang_b(slots: u32, load: f64) -> f64 {
    let mut lost = 1.0;
    for slot in 1..=slots {
        lost = load * lost / (f64::from(slot) + load * lost);
    }
    lost
}

/// Returns four standard deviations of a Poisson-distributed count, as a fraction of its `mean`.
fn relative_count_noise(mean: f64) -> f64 {
    4.0 / mean.sqrt()
}

impl ConnectionStorm {
    fn round_trip_s(&self) -> f64 {
        2.0 * self.latency_ms as f64 / 1000.0
    }

    fn round_trip(&self) -> Duration {
        2 * Duration::from_millis(self.latency_ms)
    }

    /// Returns a, the mean number of half-open connections with an unbounded SYN queue.
    fn half_open(&self) -> f64 {
        self.requests_per_s * self.round_trip_s()
    }

    fn pooled_latency_s(&self) -> f64 {
        self.round_trip_s() + self.service_ms / 1000.0
    }

    fn unpooled_latency_s(&self) -> f64 {
        self.round_trip_s() + self.pooled_latency_s()
    }

    /// Returns the number of connections that a pool needs, which is the mean number of requests in flight.
    fn required_pool_size(&self) -> f64 {
        self.requests_per_s * self.pooled_latency_s()
    }

    fn storm_end_s(&self) -> f64 {
        STORM_START_S + self.storm_s
    }

    fn duration_s(&self) -> f64 {
        self.storm_end_s() + self.timeout_s + 2.0 * self.unpooled_latency_s()
    }

    /// Returns the variant's pool size, or `None` if it has no pool.
    fn pool_size_of(&self, variant: &str) -> Option<u32> {
        match variant {
            POOL => Some(self.pool_size),
            FEW_CONNECTIONS => Some(self.small_pool_size),
            _ => None,
        }
    }

    fn settings(&self, variant: &str) -> TcpSettings {
        let syn_backlog = match variant {
            LONGER_QUEUE | SLOW_ACCEPT | SERVER_CLOSES | RESET => self.longer_backlog,
            _ => self.syn_backlog,
        };
        TcpSettings {
            syn_backlog: syn_backlog as usize,
            accept_backlog: self.accept_backlog as usize,
            ports: FIRST_PORT..=FIRST_PORT + (self.ports - 1),
            time_wait: Duration::from_secs_f64(self.time_wait_s),
            buffer_bytes: BUFFER_BYTES,
            ..TcpSettings::default()
        }
    }

    /// Predicts that the default SYN queue overflows with one connection per request.
    fn add_syn_queue_predictions(&self, claims: &mut Predictions) {
        let drop_probability = erlang_b(self.syn_backlog, self.half_open());
        let ports = f64::from(self.ports);

        // The measurement ends when the ports run out. With few ports, it matters that the queue was empty at first.
        let initially_free_slots = f64::from(self.syn_backlog).min(self.half_open());
        let measurement_error = initially_free_slots / ports + relative_count_noise(ports);
        claims.add(
            SYNS_DROPPED,
            PER_REQUEST,
            (100.0 * drop_probability, "%"),
            Absolute(PERCENTAGE_POINTS.max(100.0 * measurement_error)),
            "Erlang-B(SYN queue length, arrival rate x RTT)",
        );

        let offered = self.requests_per_s * self.storm_s;
        let ports_used = offered * (1.0 - drop_probability);
        // A request whose SYN was dropped holds its port until it times out.
        let ports_waiting = self.requests_per_s * drop_probability * self.timeout_s;

        // If the ports run out as well, the two causes cannot be separated.
        if ports_used + ports_waiting < 0.9 * ports {
            claims.add(
                SERVED_AT_END,
                PER_REQUEST,
                (100.0 * (1.0 - drop_probability), "%"),
                PERCENT_TOLERANCE,
                "a request is served only if its SYN is not dropped",
            );
            claims.add(
                CLIENT_TIME_WAIT,
                PER_REQUEST,
                (ports_used, "ports"),
                TOLERANCE,
                "each closed connection stays in TIME-WAIT until after the storm",
            );
        }
    }

    /// Predicts that with a longer SYN queue, the client runs out of ports instead.
    fn add_port_exhaustion_predictions(&self, claims: &mut Predictions) {
        claims.add(
            SYNS_DROPPED,
            LONGER_QUEUE,
            (0.0, "%"),
            PERCENT_TOLERANCE,
            "the SYN queue has far more slots than are needed",
        );

        // The measurement of half-open connections omits the first two round trips.
        let ports = f64::from(self.ports);
        let measured_connections = ports - 2.0 * self.half_open();
        claims.add(
            HALF_OPEN,
            LONGER_QUEUE,
            (self.half_open(), "slots"),
            Relative(relative_count_noise(measured_connections).max(0.1)),
            "arrival rate x RTT (Little's law)",
        );

        claims.add(
            PORTS_EXHAUSTED_AFTER,
            LONGER_QUEUE,
            (ports / self.requests_per_s, "s"),
            Relative(relative_count_noise(ports).max(0.05)),
            "number of ports / arrival rate",
        );
        claims.add(
            SERVED_AT_END,
            LONGER_QUEUE,
            (0.0, "%"),
            PERCENT_TOLERANCE,
            "no port is released until TIME-WAIT ends",
        );
        claims.add(
            CLIENT_TIME_WAIT,
            LONGER_QUEUE,
            (ports, "ports"),
            TOLERANCE,
            "every available port ends up in TIME-WAIT",
        );
    }

    /// Predicts that an undersized connection pool eventually serves nothing in time.
    fn add_small_pool_prediction(&self, claims: &mut Predictions) {
        let timeouts_start_s =
            1.2 * self.timeout_s / (self.required_pool_size() / f64::from(self.small_pool_size) - 1.0);
        if timeouts_start_s + FINAL_WINDOW_S < self.storm_s {
            claims.add(
                SERVED_AT_END,
                FEW_CONNECTIONS,
                (0.0, "%"),
                PERCENT_TOLERANCE,
                "the pool is too small for the load, so the wait for a connection grows until requests time out",
            );
        }
    }

    /// Predicts when the accept queue of a slow server fills up.
    fn add_accept_queue_prediction(&self, claims: &mut Predictions) {
        let ports = f64::from(self.ports);
        let growing_per_s = self.requests_per_s - self.accepts_per_s;
        let queue_full_s = f64::from(self.accept_backlog) / growing_per_s;

        // Arrivals are random, so allow four standard deviations of their count, and at least 10 %.
        let relative_noise = 4.0 * (self.requests_per_s * queue_full_s).sqrt() / f64::from(self.accept_backlog);
        let fills_before_ports_run_out = queue_full_s < 0.9 * ports / self.requests_per_s;
        if relative_noise <= 0.15 && fills_before_ports_run_out {
            claims.add(
                QUEUE_FULL_AFTER,
                SLOW_ACCEPT,
                (queue_full_s, "s"),
                Relative(relative_noise.max(0.1)),
                "accept queue capacity / (arrival rate - accept rate)",
            );
        }
    }

    /// Adds the predictions for the variants in which the client never runs out of ports.
    fn add_port_reuse_predictions(&self, claims: &mut Predictions) {
        for variant in [SERVER_CLOSES, RESET, POOL] {
            claims.add(
                SYNS_DROPPED,
                variant,
                (0.0, "%"),
                PERCENT_TOLERANCE,
                "the SYN queue has far more slots than there are half-open connections",
            );
            claims.add(
                SERVED_AT_END,
                variant,
                (100.0, "%"),
                PERCENT_TOLERANCE,
                "every request gets a port",
            );
            claims.add(
                CLIENT_TIME_WAIT,
                variant,
                (0.0, "ports"),
                Absolute(5.0),
                "the client never sends the first FIN",
            );
        }

        let offered = self.requests_per_s * self.storm_s;
        let ports = f64::from(self.ports);
        let time_wait = (offered.min(ports), "ports");
        claims.add(
            SERVER_TIME_WAIT,
            SERVER_CLOSES,
            time_wait,
            TOLERANCE,
            "the side that closes first enters TIME-WAIT, and each port is counted at most once",
        );
        claims.add(
            SERVER_TIME_WAIT,
            RESET,
            (0.0, "ports"),
            Absolute(5.0),
            "a reset skips TIME-WAIT",
        );

        claims.add(
            LATENCY,
            POOL,
            (1000.0 * self.pooled_latency_s(), "ms"),
            TOLERANCE,
            "one round trip plus the service time",
        );
    }
}

/// The lesson's simulation state.
type Sim = components::LessonSim<ConnectionStorm, RunLog, RequestDetail>;

#[derive(Clone, Copy, Default)]
struct RequestDetail {
    /// Whether the request failed because no port was free.
    had_no_port: bool,
}

/// A sample of the server's TCP stack.
#[derive(Debug, Clone, Copy, Default)]
struct StackSample {
    at: ScenarioTime,
    half_open: usize,
    counts: DropCounters,
}

#[derive(Default)]
struct RunLog {
    samples: Vec<StackSample>,
    first_accepted: Option<ScenarioTime>,
    /// The number of the client's connections in TIME-WAIT at the end.
    client_time_wait: usize,
    /// The number of the server's connections in TIME-WAIT at the end.
    server_time_wait: usize,
}

impl RunLog {
    /// Returns the last sample before `time_s`, or that of an unused stack.
    fn sample_before(&self, time_s: f64) -> StackSample {
        let time = time_from_secs(time_s);
        let sample = self.samples.iter().rfind(|sample| sample.at < time);
        sample.copied().unwrap_or_default()
    }

    fn syns_dropped_in(&self, period: Period) -> u64 {
        let at_start = self.sample_before(period.from_s).counts;
        let at_end = self.sample_before(period.until_s).counts;
        at_end.syn_queue_full - at_start.syn_queue_full
    }

    /// Returns the time from the first accepted connection until the accept queue first overflowed.
    fn accept_queue_full_after(&self) -> Option<Duration> {
        let full = self.samples.iter().find(|sample| sample.counts.accept_queue_full > 0)?;
        Some(full.at - self.first_accepted?)
    }
}

describe_model!(ConnectionStorm, "connection-storm");

impl LessonModel for ConnectionStorm {
    fn bounds(&self) -> Vec<ParameterBound> {
        // Five standard deviations above the mean of a Poisson distribution.
        let with_headroom = |mean: f64| mean + 5.0 * mean.sqrt();
        let rate = self.requests_per_s;

        // Even without TIME-WAIT, a connection holds its port for the request, and for a round trip while it closes.
        let open_connections = rate * (self.unpooled_latency_s() + self.round_trip_s());
        let min_ports = with_headroom(open_connections).ceil().max(1000.0);
        let max_ports = (rate * (self.storm_s - FINAL_WINDOW_S - 0.2)).min(28_232.0);

        let handshake_s = self.round_trip_s() + self.tick_ms as f64 / 1000.0;
        let half_open_in_warm_up = f64::from(self.pool_size) / WARM_UP_S * handshake_s;

        vec![
            // Clients must time out before the kernel retransmits a dropped SYN.
            ("timeout_s", 2.0 * self.unpooled_latency_s()..=RTO.as_secs_f64() - 0.1),
            ("longer_backlog", with_headroom(self.half_open()).ceil()..=8192.0),
            ("accepts_per_s", 10.0..=0.8 * rate),
            // The ports must run out before the final window, and only because of TIME-WAIT.
            ("ports", min_ports..=max_ports),
            ("time_wait_s", self.duration_s()..=240.0),
            ("pool_size", with_headroom(self.required_pool_size()).ceil()..=4000.0),
            // The pool must be small enough that waits exceed the timeout before the final window.
            ("small_pool_size", 1.0..=(0.6 * self.required_pool_size()).floor()),
            ("tick_ms", 1.0..=self.latency_ms.min(5) as f64),
            // The pool must be complete before the storm, so none of its SYNs may be dropped.
            ("syn_backlog", half_open_in_warm_up.ceil()..=4096.0),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![("last_s", FINAL_WINDOW_S)]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        let unpooled_latency = (1000.0 * self.unpooled_latency_s(), "ms");
        for variant in [PER_REQUEST, LONGER_QUEUE, SERVER_CLOSES, RESET] {
            claims.add(
                LATENCY,
                variant,
                unpooled_latency,
                TOLERANCE,
                "service time plus two round trips: one to connect and one for the request",
            );
        }

        self.add_syn_queue_predictions(claims);
        self.add_port_exhaustion_predictions(claims);
        self.add_accept_queue_prediction(claims);
        self.add_small_pool_prediction(claims);
        self.add_port_reuse_predictions(claims);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let mut load = poisson_arrivals(&mut workload_rng(seed), self.requests_per_s, self.storm_s, 0);
        for arrival in &mut load {
            arrival.at += span_from_secs(STORM_START_S);
        }
        load
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(self, setup, self.tick_ms, self.duration_s(), self.latency_ms)
            .host(API, Sim::server)
            .host(CLIENT, Sim::client)
            .run(Sim::measure, Sim::evidence)
    }
}

impl Sim {
    /// Starts a host's TCP stack and counts its TIME-WAIT connections at the end of the run.
    fn start_stack(self: &Rc<Self>, host: &Host) -> TcpHandle {
        let tcp =
            TcpHandle::start(host, self.params.settings(self.variant)).expect("each process starts only one TCP stack");

        let task_host = host.clone();
        let task_tcp = tcp.clone();
        let sim = self.clone();
        host.spawn(async move {
            sleep_until(&task_host, time_from_secs(sim.params.duration_s() - 0.01)).await;
            let count = task_tcp.with_stack(|stack, _| stack.count_in_state(State::TimeWait));
            if task_host.name() == CLIENT {
                sim.log().client_time_wait = count;
            } else {
                sim.log().server_time_wait = count;
            }
        });

        tcp
    }

    /// Accepts connections and serves each in its own task. [`SLOW_ACCEPT`] limits the rate of accepts.
    async fn server(self: Rc<Self>, host: Host) {
        let tcp = self.start_stack(&host);
        host.spawn(self.clone().sample_queues(host.clone(), tcp.clone()));

        let listener = tcp.listen(PORT);
        let mut free_at = ScenarioTime::ZERO;
        loop {
            let accept_started = host.scenario_time();
            let stream = listener.accept().await;
            let now = host.scenario_time();
            self.log().first_accepted.get_or_insert(now);
            host.spawn(self.clone().serve(host.clone(), stream));

            if self.variant == SLOW_ACCEPT {
                // Track exactly when each accept finishes, so that rounding to timer ticks does not change the accept
                // rate.
                let was_idle = now > accept_started;
                if was_idle {
                    free_at = now.max(free_at);
                }
                free_at += span_from_secs(1.0 / self.params.accepts_per_s);
                sleep_until(&host, free_at).await;
            }
        }
    }

    async fn serve(self: Rc<Self>, host: Host, stream: TcpStream) {
        while let Ok(request) = stream.read().await {
            if request.is_empty() {
                return;
            }

            let call_key = CallKey::Port(host_id(&host, CLIENT), stream.client_port());
            let task_host = host.clone();
            let work = Duration::from_secs_f64(self.params.service_ms / 1000.0);
            request_tracing::handle_in_context(&host, &call_key, || async move { task_host.sleep(work).await }).await;

            let written = stream.write(b"answer").await;
            if written.is_err() || self.variant == SERVER_CLOSES {
                return;
            }
        }
    }

    /// Samples the server's queues periodically.
    async fn sample_queues(self: Rc<Self>, host: Host, tcp: TcpHandle) {
        for number in 0..u32::MAX {
            sleep_until(
                &host,
                time_from_secs(STORM_START_S + f64::from(number) * SAMPLE_INTERVAL_S),
            )
            .await;
            let sample = tcp.with_stack(|stack, _| StackSample {
                at: host.scenario_time(),
                half_open: stack.syn_queue_length(PORT),
                counts: stack.counters(),
            });
            self.log().samples.push(sample);
        }
    }

    /// Opens the variant's connection pool, if it has one, and sends the requests.
    async fn client(self: Rc<Self>, host: Host) {
        let tcp = self.start_stack(&host);

        // Open the pool's connections at even intervals during the warm-up.
        let pool_size = self.params.pool_size_of(self.variant).unwrap_or_default();
        let pool = Rc::new(ConnectionPool {
            permits: Semaphore::new(0),
            idle: RefCell::default(),
        });
        for number in 0..pool_size {
            let pool = pool.clone();
            let tcp = tcp.clone();
            let task_host = host.clone();
            host.spawn(async move {
                let open_at_s = WARM_UP_S * f64::from(number) / f64::from(pool_size);
                sleep_until(&task_host, time_from_secs(open_at_s)).await;
                let stream = tcp
                    .connect(host_id(&task_host, API), PORT)
                    .await
                    .expect("connections succeed during warm-up");
                pool.put(stream);
            });
        }

        self.offer(host, async move |sim, host, number| {
            sim.request(host, &tcp, &pool, number).await
        })
        .await;
    }

    /// Sends the request with index `number`, and returns whether it was served in time.
    async fn request(&self, host: &Host, tcp: &TcpHandle, pool: &ConnectionPool, number: usize) -> bool {
        let started = host.scenario_time();
        let result = if self.params.pool_size_of(self.variant).is_some() {
            self.request_from_pool(host, pool).await
        } else {
            let attempt = self.request_on_new_connection(host, tcp);
            let timeout = Duration::from_secs_f64(self.params.timeout_s);
            with_timeout(timeout, attempt).await.unwrap_or(Err(TcpError::TimedOut))
        };

        self.detail(number).had_no_port = result == Err(TcpError::NoPort);
        result.is_ok() && host.scenario_time() - started <= span_from_secs(self.params.timeout_s)
    }

    /// Sends a request on a pooled connection. Only the wait for the connection can time out: a request that has been
    /// sent is never abandoned, so that its connection can be reused.
    async fn request_from_pool(&self, host: &Host, pool: &ConnectionPool) -> Result<(), TcpError> {
        request_tracing::begin_span(host, SpanKind::Queueing, "waits for a pooled connection");
        let timeout = Duration::from_secs_f64(self.params.timeout_s);
        let Some(stream) = with_timeout(timeout, pool.take()).await else {
            return Err(TcpError::TimedOut);
        };

        self.send_request(host, &stream).await?;
        pool.put(stream);
        Ok(())
    }

    /// Connects, sends a request, and closes the connection in the variant's way.
    async fn request_on_new_connection(&self, host: &Host, tcp: &TcpHandle) -> Result<(), TcpError> {
        let handshake = CallGuard::round_trip(host, API, "SYN sent: connecting to the api", self.params.round_trip());
        let stream = tcp.connect(host_id(host, API), PORT).await?;
        handshake.complete();

        self.send_request(host, &stream).await?;

        match self.variant {
            RESET => stream.abort(),
            // The FIN arrives with the response or immediately after it.
            SERVER_CLOSES => {
                request_tracing::begin_span(host, SpanKind::Idle, "waits for the server to close");
                drop(stream.read().await?);
            }
            _ => {}
        }
        Ok(())
    }

    async fn send_request(&self, host: &Host, stream: &TcpStream) -> Result<(), TcpError> {
        let call_key = CallKey::Port(host.id(), stream.client_port());
        let call = CallGuard::request(
            host,
            API,
            call_key,
            "established: request to the api",
            self.params.round_trip() / 2,
        );

        stream.write(b"question").await?;
        let response = stream.read().await?;
        call.complete();

        if response.is_empty() {
            Err(TcpError::Closed)
        } else {
            Ok(())
        }
    }

    /// Returns the mean number of half-open connections in the steady state, which lasts from the second round trip
    /// until the ports run out or the storm ends.
    fn mean_half_open(&self, ports_exhausted_at: Option<ScenarioTime>) -> f64 {
        let params = &self.params;
        let steady_from = time_from_secs(STORM_START_S + 2.0 * params.round_trip_s());
        let steady = steady_from..ports_exhausted_at.unwrap_or(time_from_secs(params.storm_end_s()));

        let log = self.log();
        let samples = log.samples.iter().filter(|sample| steady.contains(&sample.at));
        mean(samples.map(|sample| sample.half_open as u64))
    }

    /// Returns the percentage of SYNs that were dropped before the ports ran out. Afterwards, SYNs arrive at a lower
    /// rate than requests.
    fn percent_syns_dropped(&self, ports_exhausted_at: Option<ScenarioTime>) -> f64 {
        let until_s = ports_exhausted_at.map_or(self.params.duration_s(), |at| at.as_secs_f64());
        let sample = self.log().sample_before(until_s);

        let last_sent_s = sample.at.as_secs_f64() - self.params.round_trip_s() / 2.0;
        let arrived = self.requests().offered_in(Period::new(STORM_START_S, last_sent_s));
        percent(sample.counts.syn_queue_full as usize, arrived.count())
    }

    fn measure(&self) -> Vec<Measurement> {
        let params = &self.params;
        let requests = self.requests();

        let total_latency_ms: f64 = requests.latencies().map(decimal_millis).sum();
        let mean_latency_ms = total_latency_ms / requests.served().count() as f64;

        let no_port = requests.filter(|request| request.detail.had_no_port);
        let ports_exhausted_at = no_port.iter().map(|request| request.at).min();
        let ports_exhausted_after_s = ports_exhausted_at.map_or(f64::NAN, |at| at.as_secs_f64() - STORM_START_S);
        let mean_half_open = self.mean_half_open(ports_exhausted_at);
        let syns_dropped = self.percent_syns_dropped(ports_exhausted_at);

        let log = self.log();
        let final_window = Period::new(params.storm_end_s() - FINAL_WINDOW_S, params.duration_s());
        vec![
            Measurement::new(LATENCY, mean_latency_ms),
            Measurement::new(SYNS_DROPPED, syns_dropped),
            Measurement::new(HALF_OPEN, mean_half_open),
            Measurement::new(QUEUE_FULL_AFTER, secs_or_nan(log.accept_queue_full_after())),
            Measurement::new(PORTS_EXHAUSTED_AFTER, ports_exhausted_after_s),
            Measurement::new(SERVED_AT_END, requests.offered_in(final_window).percent_served()),
            Measurement::new(CLIENT_TIME_WAIT, log.client_time_wait as f64),
            Measurement::new(SERVER_TIME_WAIT, log.server_time_wait as f64),
        ]
    }

    /// Builds a table of the counters of both hosts.
    fn evidence(&self) -> Vec<EvidenceTable> {
        let log = self.log();
        let requests = self.requests();
        let header = [
            "s",
            "requests",
            "served in time",
            "median ms",
            "half open",
            "SYNs dropped",
            "no port",
        ];
        let mut table = EvidenceTable::new("gateway requests and server counters", &header);

        for row in 0..(self.params.storm_s / ROW_S).floor() as u32 {
            let period = Period::new(
                STORM_START_S + f64::from(row) * ROW_S,
                STORM_START_S + f64::from(row + 1) * ROW_S,
            );

            let dropped = log.syns_dropped_in(period);
            let half_open = log.sample_before(period.until_s).half_open;

            let at = format!("{:.1}", f64::from(row) * ROW_S);
            let offered = requests.offered_in(period);
            let served = offered.served().count();
            let no_port = offered.filter(|request| request.detail.had_no_port).count();
            table.push_cells(&[
                &at,
                &offered.count(),
                &served,
                &offered.latency_ms(0.5),
                &half_open,
                &dropped,
                &no_port,
            ]);
        }
        vec![table]
    }
}

/// A connection pool that serves waiters in FIFO order.
struct ConnectionPool {
    permits: Semaphore,
    idle: RefCell<Vec<TcpStream>>,
}

impl ConnectionPool {
    async fn take(&self) -> TcpStream {
        self.permits
            .acquire()
            .await
            .expect("the semaphore is never closed")
            .forget();
        self.idle
            .borrow_mut()
            .pop()
            .expect("each permit has an idle connection")
    }

    fn put(&self, stream: TcpStream) {
        self.idle.borrow_mut().push(stream);
        self.permits.add_permits(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn erlang_b_matches_published_tables() {
        for (slots, load, lost) in [(1, 1.0, 0.5), (2, 1.0, 0.2), (128, 500.0, 0.745), (512, 500.0, 0.0213)] {
            let computed = erlang_b(slots, load);
            assert!((computed - lost).abs() < 5e-4, "{slots}, {load}: {computed}");
        }
    }

    #[test]
    fn consecutive_periods_count_every_dropped_syn() {
        let mut log = RunLog::default();
        for (at_ms, syn_queue_full) in [(0, 0), (500, 10), (1000, 30), (1500, 70)] {
            log.samples.push(StackSample {
                at: ScenarioTime::from_millis(at_ms),
                half_open: 0,
                counts: DropCounters {
                    syn_queue_full,
                    accept_queue_full: 0,
                },
            });
        }

        let first = log.syns_dropped_in(Period::new(0.0, 1.0));
        let second = log.syns_dropped_in(Period::new(1.0, 2.0));

        assert_eq!(first + second, 70);
    }
}
