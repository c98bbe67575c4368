//! The `tls-handshake-storm` lesson: all clients lose their connections at once and reconnect together, each with a TLS
//! handshake (a thundering herd).
//!
//! N clients connect to m TLS terminators, each of which has a fraction of a CPU core. Together, the terminators
//! complete C handshakes per second. A client gives up after T seconds and retries.
//!
//! If N / C > T, only C T clients are served before the others time out. The retries queue behind the abandoned
//! handshakes, which take (N - C T) / C seconds to process. If N > 2 C T, this delay exceeds the timeout, and no
//! attempt ever succeeds again.
//!
//! Session resumption avoids the cost of the signature, but a terminator accepts a ticket only if it has the ticket's
//! key. If each terminator has its own key, only one ticket in m is accepted.

use crate::components::{self, BalancingPolicy, FifoQueue, ServerPicker};
use crate::evidence_tables::{EvidenceTable, percent};
use crate::model_description::LessonVariant;
use crate::model_description::describe_model;
use crate::model_trait::{
    DerivedValue, HasModelDescription, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup,
};
use crate::predictions::Tolerance::{Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing::{self, CallGuard};
use crate::simulation_helpers::{
    Period, paced_arrivals, sleep_until, span_from_secs, time_from_secs, with_timeout, workload_rng,
};
use crate::tls::{self, HandshakeTraffic, TappedStream, TicketKey};
use rand::seq::SliceRandom;
use rustls::{ClientConfig, HandshakeKind, ServerConfig};
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_sim::network::stream::Stream;
use schism_trace::rng;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

const FULL: &str = "full";
const OWN_KEYS: &str = "own-keys";
const SHARED_KEY: &str = "shared-key";
const AT_SERVERS: &str = "at-servers";
const SPREAD: &str = "spread";

const RESUMED: &str = "first handshakes resumed";
const IN_TIME: &str = "first attempts completed in time";
const CONNECTED: &str = "clients connected at the end";
const RECONNECT_TIME: &str = "time to reconnect all clients";

/// The HTTPS port.
const PORT: u16 = 443;
/// The time at which the first client connects, in seconds.
const START_S: f64 = 0.5;
/// The time from the last initial connection until all connections drop, in seconds.
const DISCONNECT_DELAY_S: f64 = 1.5;
/// The maximum time that a client takes to detect a dropped connection, in seconds.
const DETECTION_S: f64 = 0.1;
/// The server's first message, which is sent with a session ticket.
const WELCOME: &[u8] = b"welcome";

/// The lesson's parameters, documented with their symbols in `lessons/tls-handshake-storm.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsHandshakeStorm {
    clients: u32,
    balancers: u32,
    servers: u32,
    cores: f64,
    signature_s: f64,
    rest_s: f64,
    timeout_s: f64,
    spread_s: f64,
    connect_s: f64,
    watched_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

impl TlsHandshakeStorm {
    /// Returns the number of machines that terminate TLS.
    fn terminators(&self, variant: &str) -> u32 {
        if variant == AT_SERVERS {
            self.servers
        } else {
            self.balancers
        }
    }

    fn cost_s(&self, kind: HandshakeKind) -> f64 {
        match kind {
            HandshakeKind::Resumed => self.rest_s,
            _ => self.rest_s + self.signature_s,
        }
    }

    /// Returns the fraction of first reconnection attempts that resume a session.
    fn resumed_fraction(&self, variant: &str) -> f64 {
        match variant {
            OWN_KEYS => 1.0 / f64::from(self.balancers),
            SHARED_KEY => 1.0,
            _ => 0.0,
        }
    }

    /// Returns the capacity C for first attempts, in handshakes per second.
    fn capacity_per_s(&self, variant: &str) -> f64 {
        let resumed = self.resumed_fraction(variant);
        let cost_s = resumed * self.cost_s(HandshakeKind::Resumed) + (1.0 - resumed) * self.cost_s(HandshakeKind::Full);
        f64::from(self.terminators(variant)) * self.cores / cost_s
    }

    /// Returns the network time of a handshake: one round trip for TCP and one for TLS.
    fn network_s(&self) -> f64 {
        4.0 * self.latency_ms as f64 / 1000.0
    }

    /// Returns the time at which all connections drop.
    fn lost_at_s(&self) -> f64 {
        START_S + self.connect_s + DISCONNECT_DELAY_S
    }

    fn ends_at_s(&self) -> f64 {
        self.lost_at_s() + self.watched_s
    }

    fn predict_resumption(&self, name: &'static str, claims: &mut Predictions) {
        let resumed = self.resumed_fraction(name);
        let rationale = match name {
            OWN_KEYS => "a ticket is accepted only if the client happens to return to the machine that issued it",
            SHARED_KEY => "every machine has the ticket key",
            _ => "session tickets are disabled",
        };

        // Allow 3.3 standard errors over the completed handshakes.
        let completed = (self.capacity_per_s(name) * self.timeout_s).min(f64::from(self.clients));
        let standard_error = (resumed * (1.0 - resumed) / completed).sqrt();
        let tolerance = (100.0 * 3.3 * standard_error).max(15.0 * resumed).max(1.0);
        claims.add(RESUMED, name, (100.0 * resumed, "%"), Absolute(tolerance), rationale);
    }

    /// Adds the predictions for clients that reconnect after a random delay, if that keeps the load below capacity.
    fn predict_spread(&self, name: &'static str, claims: &mut Predictions) {
        let clients = f64::from(self.clients);
        if clients / self.spread_s < 0.9 * self.capacity_per_s(name) {
            let rationale = "the reconnection rate stays below capacity";
            claims.add(IN_TIME, name, (100.0, "%"), Absolute(2.0), rationale);
            claims.add(CONNECTED, name, (100.0, "%"), Absolute(1.0), rationale);
            claims.add(
                RECONNECT_TIME,
                name,
                (self.spread_s, "s"),
                Relative(0.15),
                "the jitter period",
            );
        }
    }

    /// Adds the predictions for clients that reconnect at once, unless their handshakes take about one timeout.
    fn predict_storm(&self, name: &'static str, claims: &mut Predictions) {
        let clients = f64::from(self.clients);
        let per_s = self.capacity_per_s(name);
        let max_wait_s = self.timeout_s - self.network_s();
        let reconnect_all_s = clients / per_s;

        if reconnect_all_s < 0.9 * max_wait_s {
            let rationale = "all handshakes finish within the timeout";
            claims.add(IN_TIME, name, (100.0, "%"), Absolute(2.0), rationale);
            claims.add(CONNECTED, name, (100.0, "%"), Absolute(1.0), rationale);
            claims.add(
                RECONNECT_TIME,
                name,
                (reconnect_all_s + self.network_s(), "s"),
                Relative(0.15),
                "the CPU time for all handshakes, plus the network time",
            );
        } else if reconnect_all_s > 1.1 * self.timeout_s {
            let served = (100.0 * per_s * max_wait_s / clients, "%");
            claims.add(
                IN_TIME,
                name,
                served,
                Relative(0.15),
                "only the handshakes that finish within one timeout succeed; the rest time out in the queue",
            );

            if reconnect_all_s > 2.2 * self.timeout_s {
                let rationale = "abandoned handshakes keep the queueing delay above the client timeout indefinitely";
                claims.add(CONNECTED, name, served, Relative(0.15), rationale);
            }
        }
    }
}

type Sim = components::LessonSim<TlsHandshakeStorm, RunLog>;

/// One client, with its session cache.
struct Client {
    id: u32,
    config: Arc<ClientConfig>,
    picker: Rc<ServerPicker>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Phase {
    /// Before the connections drop.
    Initial,
    Reconnect,
}

/// A client's connection attempt.
#[derive(Debug, Clone)]
struct Attempt {
    client: u32,
    phase: Phase,
    /// The zero-based attempt number within the phase.
    number: u32,
    started: ScenarioTime,
    /// The time at which the handshake completed.
    done_at: Option<ScenarioTime>,
    traffic: HandshakeTraffic,
}

impl Attempt {
    fn is_resumed(&self) -> bool {
        self.traffic.is_resumed() == Some(true)
    }
}

/// A handshake whose CPU work has finished.
struct ProcessedHandshake {
    at: ScenarioTime,
    kind: HandshakeKind,
}

/// The observations recorded during a run.
#[derive(Default)]
struct RunLog {
    attempts: Vec<Attempt>,
    processed: Vec<ProcessedHandshake>,
}

impl RunLog {
    fn count_attempts(&self, predicate: impl Fn(&Attempt) -> bool) -> usize {
        self.attempts.iter().filter(|attempt| predicate(attempt)).count()
    }
}

describe_model!(TlsHandshakeStorm, "tls-handshake-storm");

impl LessonModel for TlsHandshakeStorm {
    fn bounds(&self) -> Vec<ParameterBound> {
        let clients = f64::from(self.clients);
        vec![
            ("servers", f64::from(self.balancers)..=32.0),
            ("tick_ms", 1.0..=self.latency_ms as f64),
            ("timeout_s", 0.1 + 2.0 * self.network_s()..=10.0),
            // The initial full handshakes must complete without queueing.
            ("connect_s", 1.25 * clients / self.capacity_per_s(FULL)..=60.0),
            ("watched_s", self.spread_s + self.timeout_s..=60.0),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("lost_at_s", self.lost_at_s()),
            ("notices_s", DETECTION_S),
            ("full_s", self.cost_s(HandshakeKind::Full)),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for LessonVariant { name, .. } in self.variants() {
            self.predict_resumption(name, claims);
            if *name == SPREAD {
                self.predict_spread(name, claims);
            } else {
                self.predict_storm(name, claims);
            }
        }
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let mut stream = workload_rng(seed);
        let mut load = paced_arrivals(&mut stream, f64::from(self.clients) / self.connect_s, self.connect_s, 0);
        load.truncate(self.clients as usize);

        let mut clients: Vec<u32> = (0..load.len() as u32).collect();
        clients.shuffle(&mut stream);
        for (arrival, client) in load.iter_mut().zip(clients) {
            *arrival = RequestArrival {
                at: arrival.at + span_from_secs(START_S),
                kind: client,
            };
        }
        load
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let shared = TicketKey::new(0);
        Sim::deploy(self, setup, self.tick_ms, self.ends_at_s(), self.latency_ms)
            .hosts(
                self.terminators(setup.variant) as usize,
                terminator_name,
                move |sim, host, index| sim.terminator(host, index, shared.clone()),
            )
            .host("clients", Sim::clients)
            .run(Sim::measure, Sim::evidence)
    }
}

/// Returns the host name of a TLS terminator, which is a load balancer or a server.
fn terminator_name(number: usize) -> String {
    format!("end-{}", number + 1)
}

impl Sim {
    /// Runs a machine that terminates TLS.
    async fn terminator(self: Rc<Self>, host: Host, index: usize, shared: Arc<TicketKey>) {
        let tickets = match self.variant {
            OWN_KEYS => Some(TicketKey::new(1 + index as u128)),
            SHARED_KEY => Some(shared),
            _ => None,
        };
        let config = Arc::new(tls::server_config(tickets));
        let queue = Rc::new(FifoQueue::default());

        let listener = host.listen(PORT).expect("the HTTPS port is free");
        loop {
            let stream = listener.accept().await;
            host.spawn(
                self.clone()
                    .accept_and_hold(host.clone(), stream, config.clone(), queue.clone()),
            );
        }
    }

    /// Accepts a connection and holds it until all connections drop or the run ends.
    async fn accept_and_hold(
        self: Rc<Self>,
        host: Host,
        mut stream: Stream,
        config: Arc<ServerConfig>,
        queue: Rc<FifoQueue>,
    ) {
        let work = async |kind| {
            let cost = span_from_secs(self.params.cost_s(kind) / self.params.cores);
            queue.work(&host, cost).await;
            let at = host.scenario_time();
            self.log().processed.push(ProcessedHandshake { at, kind });
        };

        // A client disconnect is not a server error.
        let Ok(mut connection) = tls::accept(&mut stream, config, work).await else {
            return;
        };
        if tls::send(&mut stream, &mut connection, WELCOME).await.is_err() {
            return;
        }

        // Returning closes the connection. Only those that were opened before the mass disconnection are closed.
        let lost_at = time_from_secs(self.params.lost_at_s());
        if host.scenario_time() < lost_at {
            sleep_until(&host, lost_at).await;
        } else {
            std::future::pending::<()>().await;
        }
    }

    async fn clients(self: Rc<Self>, host: Host) {
        let picker = Rc::new(ServerPicker::new(
            BalancingPolicy::RoundRobin,
            self.params.terminators(self.variant) as usize,
            0,
        ));
        self.spawn_each(&host, |arrival| {
            self.clone().client(host.clone(), picker.clone(), arrival.kind)
        })
        .await;
    }

    /// Runs a client, which connects, is disconnected, and reconnects. Only the reconnection is traced.
    async fn client(self: Rc<Self>, host: Host, picker: Rc<ServerPicker>, id: u32) {
        let config = match self.variant {
            OWN_KEYS | SHARED_KEY => Arc::new(tls::resuming_client_config()),
            _ => Arc::new(tls::client_config()),
        };
        let client = Client { id, config, picker };
        let mut stream = self.connect(&host, &client, Phase::Initial).await;

        let mut received = Vec::new();
        // An error also means that the connection has ended.
        let _ = stream.read_to_end(&mut received).await;
        drop(stream);

        let reconnect = async {
            request_tracing::begin_span(&host, SpanKind::Idle, "connection lost: waits before reconnecting");
            host.sleep(self.reconnect_delay(id)).await;
            Some(self.connect(&host, &client, Phase::Reconnect).await)
        };
        let _stream = request_tracing::trace_request(host.clone(), reconnect).await;
        std::future::pending().await
    }

    /// Returns the uniformly random time for which a client waits before it reconnects.
    fn reconnect_delay(&self, client: u32) -> Duration {
        let fraction =
            rng::scale_below(rng::hash(self.seed, &[u64::from(client)]), 1 << 32) as f64 / (1u64 << 32) as f64;
        let max_delay_s = if self.variant == SPREAD {
            self.params.spread_s
        } else {
            DETECTION_S
        };
        Duration::from_secs_f64(fraction * max_delay_s)
    }

    /// Performs the TCP and TLS handshakes with the next terminator.
    async fn handshake(&self, host: &Host, client: &Client) -> io::Result<TlsStream<TappedStream<Stream>>> {
        let target = terminator_name(client.picker.next());
        let round_trip = 2 * Duration::from_millis(self.params.latency_ms);
        let handshake = CallGuard::round_trip(host, &target, &format!("TCP handshake with {target}"), round_trip);
        let stream = TappedStream::new(host.connect(&target, PORT).await?);
        handshake.complete();

        // Under load, queueing dominates the round trip.
        let label = format!("TLS handshake with {target}, including the wait for its CPU");
        request_tracing::begin_span(host, SpanKind::Queueing, &label);
        let connector = TlsConnector::from(client.config.clone());
        connector.connect(tls::server_name(), stream).await
    }

    /// Retries until a handshake completes within the timeout.
    async fn connect(&self, host: &Host, client: &Client, phase: Phase) -> TlsStream<TappedStream<Stream>> {
        for number in 0.. {
            let mut attempt = Attempt {
                client: client.id,
                phase,
                number,
                started: host.scenario_time(),
                done_at: None,
                traffic: HandshakeTraffic::default(),
            };

            let timeout = Duration::from_secs_f64(self.params.timeout_s);
            let result = with_timeout(timeout, self.handshake(host, client)).await;
            let Some(Ok(stream)) = result else {
                request_tracing::begin_retry();
                request_tracing::begin_span(host, SpanKind::Idle, "timed out, retrying");
                self.log().attempts.push(attempt);
                continue;
            };

            request_tracing::begin_span(host, SpanKind::Idle, "connected");
            let (tapped, _) = stream.get_ref();
            attempt.done_at = Some(host.scenario_time());
            attempt.traffic = tapped.traffic.clone();
            self.log().attempts.push(attempt);
            return stream;
        }
        unreachable!("the client retries forever")
    }

    fn measure(&self) -> Vec<Measurement> {
        let log = self.log();
        let clients = self.params.clients as usize;
        let reconnects = || log.attempts.iter().filter(|attempt| attempt.phase == Phase::Reconnect);

        let first_attempts: Vec<&Attempt> = reconnects().filter(|attempt| attempt.number == 0).collect();
        let in_time = first_attempts
            .iter()
            .filter(|attempt| attempt.done_at.is_some())
            .count();
        let resumed = first_attempts.iter().filter(|attempt| attempt.is_resumed()).count();
        // If the reconnections are spread out, a first attempt that is still in flight at the end is not counted.
        let attempted = if self.variant == SPREAD {
            first_attempts.len()
        } else {
            clients
        };

        let done_at: Vec<ScenarioTime> = reconnects().filter_map(|attempt| attempt.done_at).collect();
        let all_connected_after_s = match done_at.iter().max() {
            Some(&last) if done_at.len() == clients => last.as_secs_f64() - self.params.lost_at_s(),
            _ => f64::NAN,
        };

        vec![
            Measurement::new(RESUMED, percent(resumed, in_time)),
            Measurement::new(IN_TIME, percent(in_time, attempted)),
            Measurement::new(CONNECTED, percent(done_at.len(), clients)),
            Measurement::new(RECONNECT_TIME, all_connected_after_s),
        ]
    }

    fn evidence(&self) -> Vec<EvidenceTable> {
        vec![self.terminator_table(), self.handshake_size_table()]
    }

    /// Builds a table of the terminators' metrics in the seconds before and after the disconnection.
    fn terminator_table(&self) -> EvidenceTable {
        let params = &self.params;
        let log = self.log();
        let header = ["second", "attempts", "processed", "resumed", "in time", "CPU"];
        let mut table = EvidenceTable::new("all TLS terminators; every connection drops at second 0", &header);
        let total_cores = f64::from(params.terminators(self.variant)) * params.cores;

        for second in -1_i32..1 {
            let period = Period::starting_at(params.lost_at_s() + f64::from(second), 1.0);
            let attempts = log.count_attempts(|attempt| period.contains(attempt.started));
            let done = log.count_attempts(|attempt| attempt.done_at.is_some_and(|at| period.contains(at)));

            let processed: Vec<_> = log
                .processed
                .iter()
                .filter(|handshake| period.contains(handshake.at))
                .collect();
            let resumed = processed
                .iter()
                .filter(|handshake| handshake.kind == HandshakeKind::Resumed)
                .count();

            let mut spent_s = 0.0;
            for handshake in &processed {
                spent_s += params.cost_s(handshake.kind);
            }
            let cpu = format!("{:.0} %", 100.0 * spent_s / total_cores);

            table.push_cells(&[&second, &attempts, &processed.len(), &resumed, &done, &cpu]);
        }
        table
    }

    fn handshake_size_table(&self) -> EvidenceTable {
        let mut sizes = EvidenceTable::new(
            "handshake sizes of three clients, in bytes (an RSA-2048 certificate would add about 1000)",
            &["client", "when", "sent", "received", "kind"],
        );

        for client in 0..3 {
            for attempt in &self.log().attempts {
                if attempt.client != client || attempt.done_at.is_none() {
                    continue;
                }

                let kind = if attempt.is_resumed() { "resumed" } else { "full" };
                let when = match attempt.phase {
                    Phase::Initial => "initial",
                    Phase::Reconnect => "reconnect",
                };
                let traffic = &attempt.traffic;
                sizes.push_cells(&[&client, &when, &traffic.bytes_sent, &traffic.bytes_received, &kind]);
            }
        }
        sizes
    }
}
