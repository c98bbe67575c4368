//! The `connection-storm` lesson: a client that opens a TCP connection for every request runs out of ports.
//!
//! The side that closes a connection first keeps its port in TIME-WAIT. If each connection holds its port for a time H,
//! then P ports sustain only P / H connections per second. At a higher rate lambda, they run out after P / lambda
//! seconds, and requests fail until the first port is released. A pool reuses its connections, so it needs few ports.

use crate::components;
use crate::evidence_tables::{EvidenceTable, decimal_millis, percentile};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::Absolute;
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing::{self, CallGuard};
use crate::simulation_helpers::{Period, host_id, paced_arrivals, sleep_until, time_from_secs, workload_rng};
use crate::tcp::{State, TcpError, TcpHandle, TcpSettings, TcpStream};
use crate::tcp_service::{self, CLIENT, PORT, SERVER, count_at, periods_in_state};
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

const PER_REQUEST: &str = "per-request";
const POOL: &str = "pool";

const SERVED: &str = "requests served";
const FIRST_FAILURE: &str = "time until requests fail";
const LATENCY: &str = "median request time";

/// The place of the client's ephemeral ports.
const PORTS: &str = "ports";
/// The first ephemeral port (Linux: `ip_local_port_range`).
const FIRST_PORT: u16 = 32_768;

const TICK_MS: u64 = 1;
/// The time from the last request until the ports are counted, in seconds. Every request ends within it.
const DRAIN_S: f64 = 0.5;
/// The number of times that each port can be used during a run. The second use shows that the failures return.
const CYCLES: f64 = 2.0;
/// The most by which the number of requests in a period differs from its mean, which is one at each end.
const ARRIVAL_JITTER: f64 = 2.0;

/// The lesson's parameters, documented with their symbols in `lessons/connection-storm.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConnectionStorm {
    requests_per_s: f64,
    ports: u16,
    time_wait_s: f64,
    latency_ms: u64,
    service_ms: u64,
}

impl ConnectionStorm {
    fn one_way(&self) -> Duration {
        Duration::from_millis(self.latency_ms)
    }

    /// Returns the time of a request on an open connection.
    fn pooled_latency(&self) -> Duration {
        2 * self.one_way() + Duration::from_millis(self.service_ms)
    }

    /// Returns H. A connection needs one round trip to open and one to close, besides its request and TIME-WAIT.
    fn port_held_s(&self) -> f64 {
        let open = self.pooled_latency() + 4 * self.one_way();
        open.as_secs_f64() + self.time_wait_s
    }

    /// Returns the length of the period in which requests arrive.
    fn load_s(&self) -> f64 {
        CYCLES * self.port_held_s()
    }

    /// Returns the time in which the requests take every port once.
    fn ports_last_s(&self) -> f64 {
        f64::from(self.ports) / self.requests_per_s
    }

    fn predict_port_exhaustion(&self, claims: &mut Predictions) {
        let ports = f64::from(self.ports);
        let needed_ports = self.requests_per_s * self.port_held_s();

        if ports > needed_ports + ARRIVAL_JITTER {
            let rationale = "there are more ports than the request rate x the time for which a port is held";
            claims.add(SERVED, PER_REQUEST, (100.0, "%"), Absolute(0.0), rationale);
            return;
        }

        claims.add(
            SERVED,
            PER_REQUEST,
            (100.0 * (ports / needed_ports).min(1.0), "%"),
            Absolute(100.0 * ARRIVAL_JITTER / needed_ports),
            "ports / (request rate x the time for which a port is held)",
        );

        if ports < needed_ports - ARRIVAL_JITTER {
            claims.add(
                FIRST_FAILURE,
                PER_REQUEST,
                (self.ports_last_s(), "s"),
                Absolute(ARRIVAL_JITTER / self.requests_per_s),
                "ports / request rate",
            );
        }
    }
}

describe_model!(ConnectionStorm, "connection-storm");

impl LessonModel for ConnectionStorm {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("held_s", self.port_held_s()),
            ("load_s", self.load_s()),
            ("ports_last_s", self.ports_last_s()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_port_exhaustion(claims);

        let rationale = "a pool needs only one port for each request in flight";
        claims.add(SERVED, POOL, (100.0, "%"), Absolute(0.0), rationale);

        let one_tick = Absolute(TICK_MS as f64);
        let unpooled_ms = decimal_millis(self.pooled_latency() + 2 * self.one_way());
        let rationale = "a round trip to connect, a round trip for the request, and the service time";
        claims.add(LATENCY, PER_REQUEST, (unpooled_ms, "ms"), one_tick, rationale);

        let pooled_ms = decimal_millis(self.pooled_latency());
        let rationale = "a round trip for the request, and the service time";
        claims.add(LATENCY, POOL, (pooled_ms, "ms"), one_tick, rationale);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        paced_arrivals(&mut workload_rng(seed), self.requests_per_s, self.load_s(), 0)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(self, setup, TICK_MS, self.load_s() + 2.0 * DRAIN_S, self.latency_ms)
            .host(SERVER, Sim::server)
            .host(CLIENT, Sim::client)
            .run(Sim::measure, Sim::evidence)
    }
}

type Sim = components::LessonSim<ConnectionStorm, PortUsage>;

/// The periods in which one of the client's ports was in use.
#[derive(Default)]
struct PortUsage {
    open: Vec<Range<ScenarioTime>>,
    time_wait: Vec<Range<ScenarioTime>>,
}

/// The client's TCP stack and connections.
struct Client {
    tcp: TcpHandle,
    /// The open connections that no request is using. Without a pool, there are none.
    idle: RefCell<Vec<TcpStream>>,
}

impl Sim {
    async fn server(self: Rc<Self>, host: Host) {
        let tcp = tcp_service::start_stack(&host, TcpSettings::default());
        tcp_service::serve(host, tcp, Duration::from_millis(self.params.service_ms)).await;
    }

    async fn client(self: Rc<Self>, host: Host) {
        let settings = TcpSettings {
            ports: FIRST_PORT..=FIRST_PORT + (self.params.ports - 1),
            time_wait: Duration::from_secs_f64(self.params.time_wait_s),
            ..TcpSettings::default()
        };
        let client = Client {
            tcp: tcp_service::start_stack(&host, settings),
            idle: RefCell::default(),
        };
        host.spawn(self.clone().record_port_usage(host.clone(), client.tcp.clone()));

        self.offer(host, async move |sim, host, _| sim.request(host, &client).await.is_ok())
            .await;
    }

    /// Sends a request on an idle connection, or on a new one if there is none.
    async fn request(&self, host: &Host, client: &Client) -> Result<(), TcpError> {
        let idle = client.idle.borrow_mut().pop();
        let stream = match idle {
            Some(stream) => stream,
            None => self.connect(host, &client.tcp).await?,
        };

        tcp_service::send_request(host, &stream, self.params.one_way()).await?;

        if self.variant == POOL {
            request_tracing::annotate(host, SpanKind::Idle, "keeps the connection");
            client.idle.borrow_mut().push(stream);
        } else {
            request_tracing::annotate(host, SpanKind::Idle, "closes the connection");
            drop(stream);
        }
        Ok(())
    }

    async fn connect(&self, host: &Host, tcp: &TcpHandle) -> Result<TcpStream, TcpError> {
        let stream = tcp
            .start_connect(host_id(host, SERVER), PORT)
            .inspect_err(|_| request_tracing::annotate(host, SpanKind::Lost, "no free port"))?;

        let handshake = CallGuard::round_trip(host, SERVER, "SYN / SYN-ACK", 2 * self.params.one_way());
        stream.established().await?;
        handshake.complete();
        Ok(stream)
    }

    /// Waits until every request has ended, and then reads the use of the ports from the stack's log.
    async fn record_port_usage(self: Rc<Self>, host: Host, tcp: TcpHandle) {
        sleep_until(&host, time_from_secs(self.params.load_s() + DRAIN_S)).await;

        let usage = PortUsage {
            open: periods_in_state(&tcp, |state| !matches!(state, State::TimeWait | State::Closed)),
            time_wait: periods_in_state(&tcp, |state| state == State::TimeWait),
        };
        request_tracing::record_slots(PORTS, SpanKind::Processing, "open", &usage.open);
        request_tracing::record_slots(PORTS, SpanKind::Idle, "TIME-WAIT", &usage.time_wait);
        *self.log() = usage;
    }

    fn measure(&self) -> Vec<Measurement> {
        let requests = self.requests();
        let first_failure = requests.unserved().iter().map(|request| request.at).min();
        let median_latency = percentile(requests.latencies(), 0.5);

        vec![
            Measurement::new(SERVED, requests.percent_served()),
            Measurement::new(FIRST_FAILURE, first_failure.map_or(f64::NAN, |at| at.as_secs_f64())),
            Measurement::new(LATENCY, median_latency.map_or(f64::NAN, decimal_millis)),
        ]
    }

    /// Builds a table that ends before the ports can run out, because the questions ask when they do.
    fn evidence(&self) -> Vec<EvidenceTable> {
        const ROWS: u32 = 4;

        let usage = self.log();
        let requests = self.requests();
        let shown_s = self.params.ports_last_s().min(self.params.port_held_s()) / 2.0;

        let header = ["after, s", "requests so far", "failed", "open ports", "in TIME-WAIT"];
        let mut table = EvidenceTable::new("the client's first seconds", &header);
        for row in 1..=ROWS {
            let until_s = shown_s * f64::from(row) / f64::from(ROWS);
            let offered = requests.offered_in(Period::new(0.0, until_s));
            table.push_cells(&[
                &format!("{until_s:.1}"),
                &offered.count(),
                &offered.unserved().count(),
                &count_at(&usage.open, time_from_secs(until_s)),
                &count_at(&usage.time_wait, time_from_secs(until_s)),
            ]);
        }
        vec![table]
    }
}
