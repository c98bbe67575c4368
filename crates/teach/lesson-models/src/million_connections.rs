//! The `million-connections` lesson: each phone keeps a connection to a gateway, which forwards its messages to a
//! backend.
//!
//! Even idle connections need memory, file descriptors and keep-alives, in proportion to their number. The time to
//! reconnect them all is their number divided by the accept rate. A gateway that opens one backend connection per phone
//! needs two sockets and one ephemeral port per phone. One source address has 28,232 ports per backend (32,768 to
//! 60,999 on Linux), so a million phones need 36 pairs of source address and backend.
//!
//! Only a sample of the phones is simulated, with the ports and the accept rate scaled down to match. The measurements
//! are then extrapolated to all phones.

use crate::components::{self, BalancingPolicy, ServerPicker};
use crate::evidence_tables::{EvidenceTable, percent};
use crate::model_description::LessonVariant;
use crate::model_description::describe_model;
use crate::model_trait::{
    DerivedValue, HasModelDescription, LessonModel, ParameterBound, VariantResults, VariantSetup,
};
use crate::predictions::Tolerance::{self, Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing::{self, CallGuard, CallKey, TraceContext};
use crate::simulation_helpers::{Period, count_in, host_id, random_delay, sleep_until, span_from_secs, time_from_secs};
use crate::traced_request::Route;
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::stream::Stream;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};

const ONE_ADDRESS: &str = "one-address";
const MANY_ADDRESSES: &str = "many-addresses";
const SHARED: &str = "shared-connections";

const CONNECTED: &str = "phones connected";
const RECONNECT_TIME: &str = "time to reconnect all phones";
const ADDRESSES: &str = "addresses in use";
const DESCRIPTORS: &str = "descriptors, extrapolated";
const MEMORY: &str = "memory, extrapolated";
const KEEP_ALIVES: &str = "keep-alives, extrapolated";

/// The number of ephemeral ports: 32,768 to 60,999, Linux's default `net.ipv4.ip_local_port_range`.
const EPHEMERAL_PORTS: f64 = 28_232.0;
/// The port on which the gateway and the backend listen.
const PORT: u16 = 5222;
/// The time at which the gateway restarts and all phones reconnect, in seconds.
const RESTART_S: f64 = 1.0;
/// The maximum of a phone's uniformly random retry delay.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(10);
/// A phone's connection timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of shared backend connections.
const SHARED_CONNECTIONS: usize = 8;
/// The lowest descriptor limit after scaling. The shared connections are not scaled, and must be a small part of it.
const MIN_SIMULATED_DESCRIPTORS: f64 = 100.0;
/// The one-byte message that phones, the gateway and the backend exchange.
const PING: u8 = b'.';
/// The span label of the gateway's call to the backend.
const BACKEND_CALL_LABEL: &str = "request from the gateway to the backend";
/// The tolerance for times and amounts of resources.
const TOLERANCE: Tolerance = Relative(0.15);

/// The lesson's parameters, documented with their symbols in `lessons/million-connections.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MillionConnections {
    phones: u32,
    one_in: u32,
    addresses: u32,
    accepted_per_s: f64,
    keep_alive_s: f64,
    socket_kb: f64,
    session_kb: f64,
    open_files: u32,
    latency_ms: u64,
    tick_ms: u64,
}

/// Returns the number of backend connections that the phones of a variant share.
fn shared_connection_count(variant: &str) -> usize {
    if variant == SHARED { SHARED_CONNECTIONS } else { 0 }
}

impl MillionConnections {
    /// Returns the number of simulated phones.
    fn simulated_phones(&self) -> u32 {
        self.phones / self.one_in
    }

    /// Scales a value from the simulated sample to all phones.
    fn extrapolate(&self, simulated: f64) -> f64 {
        simulated * f64::from(self.one_in)
    }

    /// Returns the number of simulated ports per source address.
    fn ports_per_address(&self) -> u32 {
        (EPHEMERAL_PORTS / f64::from(self.one_in)) as u32
    }

    /// Returns the number of simulated ports for backend connections, or `None` if connections are shared.
    fn simulated_ports(&self, variant: &str) -> Option<u32> {
        match variant {
            ONE_ADDRESS => Some(self.ports_per_address()),
            MANY_ADDRESSES => Some(self.ports_per_address() * self.addresses),
            _ => None,
        }
    }

    /// Returns the descriptor limit of the simulated gateway.
    fn simulated_descriptors(&self) -> u32 {
        self.open_files / self.one_in
    }

    /// Returns the number of file descriptors per phone.
    fn descriptors(&self, variant: &str) -> f64 {
        if variant == SHARED { 1.0 } else { 2.0 }
    }

    /// Returns the number of phones, out of all, that eventually connect.
    fn connected(&self, variant: &str) -> f64 {
        let free_descriptors = f64::from(self.simulated_descriptors()) - shared_connection_count(variant) as f64;
        let files = self.extrapolate((free_descriptors / self.descriptors(variant)).floor());
        let ports = self
            .simulated_ports(variant)
            .map_or(f64::INFINITY, |ports| self.extrapolate(f64::from(ports)));
        f64::from(self.phones).min(ports).min(files)
    }

    /// Returns the time needed to accept every phone once.
    fn reconnect_s(&self) -> f64 {
        f64::from(self.phones) / self.accepted_per_s
    }

    /// Returns the period in which keep-alives are counted, in seconds. Each connected phone sends exactly one in it.
    fn keep_alive_window(&self) -> Period {
        let from_s = RESTART_S + 1.3 * self.reconnect_s() + 2.0 * MAX_RETRY_DELAY.as_secs_f64();
        Period::starting_at(from_s, self.keep_alive_s)
    }

    /// Predicts how many phones connect in a variant, and how long they take.
    fn predict_connections(&self, name: &'static str, claims: &mut Predictions) {
        let connected = self.connected(name);
        let rationale = match name {
            SHARED => "limited by the number of phones or the file descriptors (one per phone)",
            _ => {
                "limited by the number of phones, the 28,232 ports per address, or the file descriptors (two per \
                 phone)"
            }
        };
        let percent = 100.0 * connected / f64::from(self.phones);
        claims.add(CONNECTED, name, (percent, "%"), Absolute(1.0), rationale);

        // Phones that cannot connect retry forever.
        if connected >= f64::from(self.phones) {
            claims.add(
                RECONNECT_TIME,
                name,
                (self.reconnect_s(), "s"),
                TOLERANCE,
                "phones / accept rate",
            );
        }
    }

    /// Predicts the resources that the gateway of a variant needs for its connected phones.
    fn predict_resources(&self, name: &'static str, claims: &mut Predictions) {
        let connected = self.connected(name);

        if name != SHARED {
            let addresses = (connected / self.extrapolate(f64::from(self.ports_per_address()))).ceil();
            let rationale = "connected phones / 28,232, rounded up: \
                each address has that many ports for connecting to the only backend";
            claims.add(ADDRESSES, name, (addresses, ""), Absolute(0.5), rationale);
        }

        let descriptors = self.descriptors(name) * connected;
        let rationale = match name {
            SHARED => "one per phone, plus the shared connections",
            _ => "two per connected phone",
        };
        claims.add(DESCRIPTORS, name, (descriptors, "fds"), TOLERANCE, rationale);

        let memory = (descriptors * self.socket_kb + connected * self.session_kb) / 1e6;
        claims.add(
            MEMORY,
            name,
            (memory, "GB"),
            TOLERANCE,
            "descriptors x memory per socket + phones x memory per session",
        );
        claims.add(
            KEEP_ALIVES,
            name,
            (connected / self.keep_alive_s, "/s"),
            TOLERANCE,
            "connected phones / keep-alive interval",
        );
    }
}

type Sim = components::LessonSim<MillionConnections, RunLog>;

/// The observations recorded during a run.
#[derive(Default)]
struct RunLog {
    /// The time at which each phone connected.
    connected_at: BTreeMap<u32, ScenarioTime>,
    sockets: Rc<Gauge>,
    sessions: Rc<Gauge>,
    /// The ports used for backend connections.
    ports: Rc<Gauge>,
    /// The number of connections that the gateway closed for lack of a port or a file descriptor.
    rejected: u32,
    /// The arrival times of keep-alives.
    keep_alives: Vec<ScenarioTime>,
}

/// The current and peak usage of one of the gateway's resources.
#[derive(Default)]
struct Gauge {
    used: Cell<u32>,
    peak: Cell<u32>,
}

/// One unit of a resource, which is released on drop.
struct GaugeGuard(Rc<Gauge>);

impl Gauge {
    fn acquire(self: &Rc<Self>) -> GaugeGuard {
        self.used.update(|used| used + 1);
        self.peak.update(|peak| peak.max(self.used.get()));
        GaugeGuard(self.clone())
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.used.update(|used| used - 1);
    }
}

describe_model!(MillionConnections, "million-connections");

impl LessonModel for MillionConnections {
    fn bounds(&self) -> Vec<ParameterBound> {
        let min = (f64::from(self.phones) / 20_000.0).ceil().max(1.0);
        vec![
            // Simulate 500 to 20,000 phones, with at least ten ports per address.
            (
                "one_in",
                min..=(f64::from(self.phones) / 500.0).min(EPHEMERAL_PORTS / 10.0).floor(),
            ),
            (
                "accepted_per_s",
                f64::from(self.phones) / 300.0..=f64::from(self.phones) / 50.0,
            ),
            ("open_files", self.extrapolate(MIN_SIMULATED_DESCRIPTORS)..=20_000_000.0),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("run_phones", self.simulated_phones().into()),
            ("ports", EPHEMERAL_PORTS),
            ("again_s", MAX_RETRY_DELAY.as_secs_f64()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for LessonVariant { name, .. } in self.variants() {
            self.predict_connections(name, claims);
            self.predict_resources(name, claims);
        }
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(
            self,
            setup,
            self.tick_ms,
            self.keep_alive_window().until_s + 1.0,
            self.latency_ms,
        )
        .host("backend", |_, host| backend(host))
        .host("gateway", Sim::gateway)
        .host("phones", Sim::phones)
        .run(Sim::measure, Sim::evidence)
    }
}

/// Sends a ping and waits for the response.
async fn exchange(stream: &mut Stream) -> io::Result<()> {
    stream.write_all(&[PING]).await?;
    stream.read_u8().await.map(drop)
}

/// Runs an echo server with no connection limit.
async fn backend(host: Host) {
    let listener = host.listen(PORT).expect("the backend's port is free");
    loop {
        let mut stream = listener.accept().await;
        host.spawn(async move {
            // The task ends when the peer disconnects.
            while let Ok(byte) = stream.read_u8().await {
                if stream.write_all(&[byte]).await.is_err() {
                    return;
                }
            }
        });
    }
}

/// A queued backend call.
struct BackendCall {
    context: Option<TraceContext>,
    /// The channel that signals completion.
    done: oneshot::Sender<()>,
}

/// The shared backend connections, which are used round-robin.
struct SharedConnections {
    picker: ServerPicker,
    queues: Vec<mpsc::UnboundedSender<BackendCall>>,
}

impl SharedConnections {
    /// Queues a call on the next connection, and waits for its completion.
    async fn call(&self) -> io::Result<()> {
        let (done, completion) = oneshot::channel();
        let context = request_tracing::current_context();
        let queue = &self.queues[self.picker.next()];
        queue.send(BackendCall { context, done }).map_err(io::Error::other)?;

        completion.await.map_err(io::Error::other)
    }
}

/// One phone's own backend connection. Dropping it releases its resources.
struct DedicatedConnection {
    _descriptor: GaugeGuard,
    _port: GaugeGuard,
    _stream: Stream,
}

/// Connects a phone to the gateway and exchanges the first message.
async fn connect_to_gateway(host: &Host) -> io::Result<Stream> {
    let one_way = host
        .sim_state()
        .network()
        .one_way_latency(host.id(), host_id(host, "gateway"));

    let connect_call = CallGuard::round_trip(host, "gateway", "connecting to the gateway", 2 * one_way);
    let connected = host.connect("gateway", PORT).await;
    // A refusal also counts as a response.
    connect_call.complete();
    let mut stream = connected?;

    let hello_call = CallGuard::request(
        host,
        "gateway",
        CallKey::Stream(stream.connection_id()),
        "request to the gateway",
        one_way,
    );
    if let Some(context) = request_tracing::current_context() {
        context.begin_span_on(
            Route::At("gateway".into()),
            host.scenario_time() + one_way,
            SpanKind::Queueing,
            "waits in the gateway's accept queue",
        );
    }
    let response = exchange(&mut stream).await;
    hello_call.complete();

    response.map(|()| stream)
}

impl Sim {
    /// Allocates a file descriptor, or returns `None` at the limit.
    fn open_descriptor(&self) -> Option<GaugeGuard> {
        let sockets = &self.log().sockets;
        if sockets.used.get() >= self.params.simulated_descriptors() {
            return None;
        }
        Some(sockets.acquire())
    }

    /// Opens the shared backend connections, if the variant has any.
    fn start_shared_connections(self: &Rc<Self>, host: &Host) -> SharedConnections {
        let count = shared_connection_count(self.variant);
        let mut queues = Vec::new();
        for _ in 0..count {
            let (queue, calls) = mpsc::unbounded_channel();
            host.spawn(self.clone().forward_calls(host.clone(), calls));
            queues.push(queue);
        }

        let picker = ServerPicker::new(BalancingPolicy::RoundRobin, count, 0);
        SharedConnections { picker, queues }
    }

    /// Runs the gateway, which accepts phones at a limited rate after its restart.
    async fn gateway(self: Rc<Self>, host: Host) {
        let connections = Rc::new(self.start_shared_connections(&host));
        sleep_until(&host, time_from_secs(RESTART_S)).await;
        let listener = host.listen(PORT).expect("the gateway's port is free");

        // Each simulated phone represents `one_in` real phones, so accepting it takes that many times as long.
        let accept_time = span_from_secs(f64::from(self.params.one_in) / self.params.accepted_per_s);
        let mut free_at = ScenarioTime::ZERO;
        loop {
            let accept_started = host.scenario_time();
            let stream = listener.accept().await;

            // Schedule from the exact end of the previous accept, even though its timer was rounded up to a tick.
            let was_idle = host.scenario_time() > accept_started;
            if was_idle {
                free_at = host.scenario_time();
            }
            free_at += accept_time;
            sleep_until(&host, free_at).await;

            // The task ends when the phone disconnects.
            host.spawn(self.clone().serve(host.clone(), stream, connections.clone()));
        }
    }

    /// Forwards queued calls over one connection, one at a time.
    async fn forward_calls(self: Rc<Self>, host: Host, mut calls: mpsc::UnboundedReceiver<BackendCall>) {
        let Some(_descriptor) = self.open_descriptor() else {
            return;
        };
        let Ok(mut stream) = host.connect("backend", PORT).await else {
            return;
        };

        while let Some(BackendCall { context, done }) = calls.recv().await {
            if let Some(context) = context {
                context.begin_span(host.scenario_time(), SpanKind::Distance, BACKEND_CALL_LABEL);
            }
            if exchange(&mut stream).await.is_err() {
                return;
            }

            // The phone may have disconnected.
            let _ = done.send(());
        }
    }

    fn reject(&self) -> io::Error {
        self.log().rejected += 1;
        io::ErrorKind::AddrNotAvailable.into()
    }

    /// Calls the backend on behalf of a phone, over either a shared or a dedicated connection. If the connection is
    /// dedicated, it is returned to the caller.
    async fn call_backend(
        self: Rc<Self>,
        host: Host,
        connections: Rc<SharedConnections>,
    ) -> io::Result<Option<DedicatedConnection>> {
        // Only the variants with dedicated connections have a port limit.
        let Some(port_limit) = self.params.simulated_ports(self.variant) else {
            request_tracing::begin_span(&host, SpanKind::Queueing, "waits for a shared connection");
            connections.call().await?;
            return Ok(None);
        };

        if self.log().ports.used.get() == port_limit {
            return Err(self.reject());
        }
        let Some(descriptor) = self.open_descriptor() else {
            return Err(self.reject());
        };
        let port = self.log().ports.acquire();

        request_tracing::begin_span(&host, SpanKind::Distance, BACKEND_CALL_LABEL);
        let mut backend = host.connect("backend", PORT).await?;
        exchange(&mut backend).await?;
        Ok(Some(DedicatedConnection {
            _descriptor: descriptor,
            _port: port,
            _stream: backend,
        }))
    }

    /// Serves one phone: sets up its path to the backend, then responds to its keep-alives.
    /// The descriptor, the backend connection and the session are held until the phone disconnects.
    async fn serve(
        self: Rc<Self>,
        host: Host,
        mut stream: Stream,
        connections: Rc<SharedConnections>,
    ) -> io::Result<()> {
        let Some(_descriptor) = self.open_descriptor() else {
            return Err(self.reject());
        };
        let _hello = stream.read_u8().await?;

        let call = self.clone().call_backend(host.clone(), connections);
        let _dedicated =
            request_tracing::handle_in_context(&host, &CallKey::Stream(stream.connection_id()), || call).await?;

        let _session = self.log().sessions.acquire();
        loop {
            stream.write_all(&[PING]).await?;
            stream.read_u8().await?;
            self.log().keep_alives.push(host.scenario_time());
        }
    }

    async fn phones(self: Rc<Self>, host: Host) {
        for number in 0..self.params.simulated_phones() {
            host.spawn(self.clone().phone(host.clone(), number));
        }
        std::future::pending().await
    }

    /// Runs a phone, which retries until it is connected and then sends keep-alives.
    async fn phone(self: Rc<Self>, host: Host, number: u32) {
        sleep_until(&host, time_from_secs(RESTART_S)).await;
        loop {
            // Reconnect after any error.
            let _ = self.run_session(&host, number).await;
            let delay = random_delay(&host, MAX_RETRY_DELAY);
            host.sleep(delay).await;
        }
    }

    async fn run_session(&self, host: &Host, number: u32) -> io::Result<()> {
        let attempt = async { tokio::time::timeout(CONNECT_TIMEOUT, connect_to_gateway(host)).await? };
        let mut stream = request_tracing::trace_request(host.clone(), attempt).await?;
        self.log().connected_at.insert(number, host.scenario_time());

        let interval = span_from_secs(self.params.keep_alive_s);
        let mut next = host.scenario_time() + random_delay(host, interval);
        loop {
            sleep_until(host, next).await;
            next += interval;
            exchange(&mut stream).await?;
        }
    }

    fn measure(&self) -> Vec<Measurement> {
        let params = &self.params;
        let log = self.log();

        let connected = percent(log.connected_at.len(), params.simulated_phones() as usize);
        let last_connected = log.connected_at.values().max().copied();
        let reconnect_s = last_connected.map_or(f64::NAN, |at| at.as_secs_f64() - RESTART_S);
        let addresses = log.ports.peak.get().div_ceil(params.ports_per_address());
        let sockets = f64::from(log.sockets.peak.get());
        let memory_kb = sockets * params.socket_kb + f64::from(log.sessions.peak.get()) * params.session_kb;
        let keep_alives_per_s = count_in(&log.keep_alives, params.keep_alive_window()) as f64 / params.keep_alive_s;

        vec![
            Measurement::new(CONNECTED, connected),
            Measurement::new(RECONNECT_TIME, reconnect_s),
            Measurement::new(ADDRESSES, f64::from(addresses)),
            Measurement::new(DESCRIPTORS, params.extrapolate(sockets)),
            Measurement::new(MEMORY, params.extrapolate(memory_kb) / 1e6),
            Measurement::new(KEEP_ALIVES, params.extrapolate(keep_alives_per_s)),
        ]
    }

    fn evidence(&self) -> Vec<EvidenceTable> {
        vec![self.progress_table(), self.totals_table()]
    }

    /// Builds a table of the number of phones that have reconnected over time.
    fn progress_table(&self) -> EvidenceTable {
        let params = &self.params;
        let log = self.log();

        let title = "simulated phones connected after the gateway's restart";
        let mut progress = EvidenceTable::new(title, &["after, s", "phones"]);
        let step_s = (params.reconnect_s() / 5.0).ceil();
        for step in 1..=7 {
            let after_s = f64::from(step) * step_s;
            let until = time_from_secs(RESTART_S + after_s);
            let connected = log.connected_at.values().filter(|at| **at <= until).count();
            progress.push_cells(&[&after_s, &connected]);
        }
        progress
    }

    /// Builds a table of the measured and the extrapolated totals.
    fn totals_table(&self) -> EvidenceTable {
        let params = &self.params;
        let log = self.log();

        let title = format!(
            "measured with 1 of every {} phones, and extrapolated to all phones",
            params.one_in
        );
        let mut scaled = EvidenceTable::new(title, &["", "measured", "extrapolated"]);
        let mut row = |name: &str, simulated: u32| {
            scaled.push_cells(&[&name, &simulated, &(u64::from(simulated) * u64::from(params.one_in))])
        };
        row("phones", params.simulated_phones());
        row("peak connected phones", log.sessions.peak.get());
        row("peak open descriptors", log.sockets.peak.get());
        row("rejected after accept", log.rejected);
        scaled
    }
}
