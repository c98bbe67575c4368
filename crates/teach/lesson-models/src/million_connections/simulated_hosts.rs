//! The phones, the gateway and the backend of the `million-connections` lesson, and what is measured of them.

use super::{CONNECTED, DESCRIPTORS, KEEP_ALIVES, MEMORY, MillionConnections, SCALE, SHARED};
use crate::components;
use crate::evidence_tables::EvidenceTable;
use crate::model_trait::{VariantResults, VariantSetup};
use crate::predictions::Measurement;
use crate::request_tracing::{self, CallGuard, CallKey, ResourceGuard};
use crate::simulation_helpers::{count_in, random_delay, sleep_until};
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_sim::network::stream::Stream;
use schism_trace::time::ScenarioTime;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

const PHONES: &str = "phones";
const GATEWAY: &str = "gateway";
const BACKEND: &str = "backend";
/// The port on which the gateway and the backend listen.
const PORT: u16 = 5222;
/// The one-byte message that phones, the gateway and the backend exchange.
const PING: u8 = b'.';

/// The interval at which the gateway records its metrics.
const METRICS_INTERVAL: Duration = Duration::from_millis(500);
const LATENCY_MS: u64 = 20;
const ONE_WAY: Duration = Duration::from_millis(LATENCY_MS);
const TICK_MS: u64 = 10;

type Sim = components::LessonSim<MillionConnections, RunLog>;

/// Runs one variant.
pub(super) fn run(params: &MillionConnections, setup: &VariantSetup) -> Result<VariantResults, RunError> {
    Sim::deploy(params, setup, TICK_MS, params.keep_alive_window().until_s, LATENCY_MS)
        .host(BACKEND, |_, host| backend(host))
        .host(GATEWAY, Sim::gateway)
        .host(PHONES, Sim::phones)
        .run(Sim::measure, Sim::evidence)
}

/// What the gateway records, in simulated phones and descriptors.
#[derive(Default)]
struct RunLog {
    sessions: usize,
    metrics: Vec<Metrics>,
    /// The arrival times of keep-alives.
    keep_alives: Vec<ScenarioTime>,
}

#[derive(Clone, Copy)]
struct Metrics {
    at: ScenarioTime,
    sessions: usize,
    descriptors: usize,
}

/// Scales a number from the simulated sample to all phones.
fn extrapolate(simulated: usize) -> f64 {
    simulated as f64 * f64::from(SCALE)
}

/// One of the gateway's limited resources.
struct Resource {
    /// Its place in the picture.
    place: &'static str,
    capacity: usize,
    free: Arc<Semaphore>,
}

/// One unit of a [`Resource`], which is released on drop.
struct Allocation {
    _permit: OwnedSemaphorePermit,
    _trace: ResourceGuard,
}

impl Resource {
    /// Creates the simulated share of a resource of which the whole gateway has `limit`.
    fn new(place: &'static str, limit: u32) -> Resource {
        let capacity = (limit / SCALE) as usize;
        Resource {
            place,
            capacity,
            free: Arc::new(Semaphore::new(capacity)),
        }
    }

    fn used(&self) -> usize {
        self.capacity - self.free.available_permits()
    }

    fn allocate(&self, host: &Host) -> io::Result<Allocation> {
        let Ok(permit) = self.free.clone().try_acquire_owned() else {
            request_tracing::annotate(host, SpanKind::Lost, &format!("no free {}", self.place));
            return Err(io::ErrorKind::QuotaExceeded.into());
        };

        Ok(Allocation {
            _permit: permit,
            _trace: request_tracing::hold_slot(host, self.place, "in use"),
        })
    }
}

/// A connection from the gateway to the backend, on which several phones can have a message in flight.
struct BackendConnection {
    writer: Mutex<WriteHalf<Stream>>,
    reader: Mutex<ReadHalf<Stream>>,
}

impl BackendConnection {
    async fn open(host: &Host) -> io::Result<BackendConnection> {
        let (reader, writer) = tokio::io::split(connect(host, BACKEND).await?);
        Ok(BackendConnection {
            writer: Mutex::new(writer),
            reader: Mutex::new(reader),
        })
    }

    /// Tells the backend that a phone is online.
    async fn log_in(&self, host: &Host) -> io::Result<()> {
        let call = CallGuard::round_trip(host, BACKEND, "log in / OK", 2 * ONE_WAY);
        self.writer.lock().await.write_u8(PING).await?;
        // The lock is fair and the backend answers in order, so each caller reads its own response.
        self.reader.lock().await.read_u8().await?;
        call.complete();
        Ok(())
    }
}

struct Gateway {
    host: Host,
    descriptors: Resource,
    ports: Resource,
    /// The backend connection that all phones share, if the variant has one.
    shared: Option<BackendConnection>,
}

/// What the gateway holds for one phone while it is connected.
struct Session {
    _allocations: Vec<Allocation>,
    _backend: Option<BackendConnection>,
}

impl Gateway {
    /// Registers a phone with the backend, over the shared connection or a new one.
    async fn open_session(self: Rc<Self>) -> io::Result<Session> {
        let host = &self.host;
        let mut allocations = vec![self.descriptors.allocate(host)?];

        let backend = if let Some(shared) = &self.shared {
            shared.log_in(host).await?;
            None
        } else {
            allocations.push(self.descriptors.allocate(host)?);
            allocations.push(self.ports.allocate(host)?);
            let dedicated = BackendConnection::open(host).await?;
            dedicated.log_in(host).await?;
            Some(dedicated)
        };

        Ok(Session {
            _allocations: allocations,
            _backend: backend,
        })
    }
}

async fn connect(host: &Host, peer: &str) -> io::Result<Stream> {
    let handshake = CallGuard::round_trip(host, peer, "SYN / SYN-ACK", 2 * ONE_WAY);
    let stream = host.connect(peer, PORT).await?;
    handshake.complete();
    Ok(stream)
}

/// Sends a ping and waits for the response.
async fn exchange(stream: &mut Stream) -> io::Result<()> {
    stream.write_u8(PING).await?;
    stream.read_u8().await.map(drop)
}

/// Runs a server that answers every ping, and has no connection limit.
async fn backend(host: Host) {
    let listener = host.listen(PORT).expect("the backend's port is free");
    loop {
        host.spawn(answer_pings(listener.accept().await));
    }
}

async fn answer_pings(mut stream: Stream) -> io::Result<()> {
    loop {
        stream.read_u8().await?;
        stream.write_u8(PING).await?;
    }
}

/// Sends keep-alives until the connection fails.
async fn keep_alive(host: Host, mut stream: Stream, interval: Duration) -> io::Result<()> {
    let mut next = host.scenario_time() + random_delay(&host, interval);
    loop {
        sleep_until(&host, next).await;
        next += interval;
        exchange(&mut stream).await?;
    }
}

impl Sim {
    async fn gateway(self: Rc<Self>, host: Host) {
        // The shared connection is not charged to the limits, in which one unit stands for a thousand.
        let mut shared = None;
        if self.variant == SHARED {
            shared = Some(BackendConnection::open(&host).await.expect("the backend is listening"));
        }

        let gateway = Rc::new(Gateway {
            host: host.clone(),
            descriptors: Resource::new("descriptor", self.params.open_files),
            ports: Resource::new("port", self.params.ports()),
            shared,
        });
        host.spawn(self.clone().record_metrics(gateway.clone()));

        let listener = host.listen(PORT).expect("the gateway's port is free");
        loop {
            let stream = listener.accept().await;
            host.spawn(self.clone().serve(gateway.clone(), stream));
        }
    }

    async fn record_metrics(self: Rc<Self>, gateway: Rc<Gateway>) {
        for number in 1..u32::MAX {
            let at = ScenarioTime::ZERO + METRICS_INTERVAL * number;
            sleep_until(&gateway.host, at).await;

            let sessions = self.log().sessions;
            self.log().metrics.push(Metrics {
                at,
                sessions,
                descriptors: gateway.descriptors.used(),
            });
        }
    }

    /// Opens a session for one phone, and then answers its keep-alives. Returning closes the connection.
    async fn serve(self: Rc<Self>, gateway: Rc<Gateway>, mut stream: Stream) -> io::Result<()> {
        let host = gateway.host.clone();
        stream.read_u8().await?;

        let call_key = CallKey::Stream(stream.connection_id());
        let _session = request_tracing::handle_in_context(&host, &call_key, || gateway.open_session()).await?;
        self.log().sessions += 1;

        loop {
            stream.write_u8(PING).await?;
            stream.read_u8().await?;
            self.log().keep_alives.push(host.scenario_time());
        }
    }

    async fn phones(self: Rc<Self>, host: Host) {
        self.offer(host, async |sim, host, _| sim.log_in(host).await.is_ok())
            .await;
    }

    /// Connects a phone, which then stays connected.
    async fn log_in(&self, host: &Host) -> io::Result<()> {
        let mut stream = connect(host, GATEWAY).await?;

        let call_key = CallKey::Stream(stream.connection_id());
        let call = CallGuard::request(host, GATEWAY, call_key, "log in", ONE_WAY);
        let response = exchange(&mut stream).await;
        // Closing the connection is the gateway's response to a phone that it rejects.
        call.complete();
        response?;

        let interval = Duration::from_secs(self.params.keep_alive_s.into());
        host.spawn(keep_alive(host.clone(), stream, interval));
        Ok(())
    }

    fn memory_gb(&self, metrics: Metrics) -> f64 {
        let descriptors = extrapolate(metrics.descriptors);
        self.params.memory_gb(descriptors, extrapolate(metrics.sessions))
    }

    fn measure(&self) -> Vec<Measurement> {
        let log = self.log();
        let last = *log.metrics.last().expect("the run is longer than the interval");
        let window = self.params.keep_alive_window();
        let keep_alives = extrapolate(count_in(&log.keep_alives, window));

        vec![
            Measurement::new(CONNECTED, self.requests().percent_served()),
            Measurement::new(DESCRIPTORS, extrapolate(last.descriptors)),
            Measurement::new(MEMORY, self.memory_gb(last)),
            Measurement::new(KEEP_ALIVES, keep_alives / window.duration_s()),
        ]
    }

    /// Builds a table that ends before any limit is reached, because the questions ask which one is.
    fn evidence(&self) -> Vec<EvidenceTable> {
        const ROWS: usize = 4;

        let header = ["after, s", "connected phones", "open descriptors", "memory, GB"];
        let mut table = EvidenceTable::new("the gateway's first seconds, extrapolated", &header);
        for &metrics in self.log().metrics.iter().take(ROWS) {
            table.push_cells(&[
                &format!("{:.1}", metrics.at.as_secs_f64()),
                &extrapolate(metrics.sessions),
                &extrapolate(metrics.descriptors),
                &format!("{:.2}", self.memory_gb(metrics)),
            ]);
        }
        vec![table]
    }
}
