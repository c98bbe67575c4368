//! The clients and load balancers of the `tls-handshake-storm` lesson, and what is measured of them.

use super::{CONNECTED, IN_TIME, RECONNECT_TIME, RESUMED, SHARED_KEY, SPREAD, TICK_MS, TlsHandshakeStorm};
use crate::components::{self, FifoQueue, balancer_name};
use crate::evidence_tables::{EvidenceTable, percent, secs_or_nan};
use crate::model_trait::{VariantResults, VariantSetup};
use crate::predictions::Measurement;
use crate::request_tracing::{self, CallGuard, CallKey};
use crate::simulation_helpers::{random_delay, sleep_until, span_from_secs, time_from_secs, with_timeout};
use crate::tls::{self, TappedStream, TicketKey};
use crate::traced_request::Route;
use rustls::{ClientConfig, HandshakeKind, ServerConfig};
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_sim::network::stream::Stream;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio_rustls::TlsConnector;

/// The name of the host on which all clients run.
const CLIENTS: &str = "clients";
/// The HTTPS port.
const PORT: u16 = 443;

type Sim = components::LessonSim<TlsHandshakeStorm, RunLog>;
type TlsStream = tokio_rustls::client::TlsStream<TappedStream<Stream>>;

#[derive(Default)]
struct RunLog {
    /// The clients that have connected again, in the order in which they did.
    reconnections: Vec<Reconnection>,
}

struct Reconnection {
    /// The time since the client learned that its connection was closed.
    after: Duration,
    failed_attempts: u32,
    is_resumed: bool,
}

/// A load balancer, which terminates TLS.
struct Balancer {
    host: Host,
    config: Arc<ServerConfig>,
    cpu: FifoQueue,
}

/// A client, with its session cache.
struct Client {
    host: Host,
    config: Arc<ClientConfig>,
    /// The index of the load balancer to which it connects.
    balancer: u32,
    has_ticket: bool,
}

/// Runs one variant.
pub(super) fn run(params: &TlsHandshakeStorm, setup: &VariantSetup) -> Result<VariantResults, RunError> {
    // The clients learn of the closed connections after one network delay.
    let duration_s = params.lost_at_s() + params.one_way_s() + params.watched_s(setup.variant);
    let ticket_key = (setup.variant == SHARED_KEY).then(|| TicketKey::new(0));

    Sim::deploy(params, setup, TICK_MS, duration_s, params.latency_ms)
        .hosts(params.balancers as usize, balancer_name, move |sim, host, _| {
            sim.balancer(host, ticket_key.clone())
        })
        .host(CLIENTS, Sim::clients)
        .run(Sim::measure, Sim::evidence)
}

impl Sim {
    async fn balancer(self: Rc<Self>, host: Host, ticket_key: Option<Arc<TicketKey>>) {
        let listener = host.listen(PORT).expect("the HTTPS port is free");
        let balancer = Rc::new(Balancer {
            host: host.clone(),
            config: Arc::new(tls::server_config(ticket_key)),
            cpu: FifoQueue::default(),
        });

        loop {
            let stream = listener.accept().await;
            host.spawn(self.clone().accept_and_hold(balancer.clone(), stream));
        }
    }

    /// Completes a handshake, and holds the connection until all connections are closed or the run ends.
    async fn accept_and_hold(self: Rc<Self>, balancer: Rc<Balancer>, mut stream: Stream) -> io::Result<()> {
        let call_key = CallKey::Stream(stream.connection_id());
        let work = |kind| self.process_client_hello(&balancer, &call_key, kind);
        tls::accept(&mut stream, balancer.config.clone(), work).await?;

        let lost_at = time_from_secs(self.params.lost_at_s());
        if balancer.host.scenario_time() > lost_at {
            return std::future::pending().await;
        }
        sleep_until(&balancer.host, lost_at).await;
        Ok(())
    }

    /// Waits until the CPU has done the work of a handshake, which it does even if the client has left.
    async fn process_client_hello(&self, balancer: &Balancer, call_key: &CallKey, kind: HandshakeKind) {
        let host = &balancer.host;
        let work = span_from_secs(self.params.handshake_s(kind));
        let done_at = balancer.cpu.enqueue(host, work);
        let started_at = done_at - work;

        let (work_label, reply_label) = match kind {
            HandshakeKind::Resumed => ("exchanges keys", "ServerHello, Finished"),
            _ => ("exchanges keys and signs", "ServerHello, certificate, Finished"),
        };
        let context = request_tracing::find_call(call_key).expect("a ClientHello arrives before its timeout");
        context.schedule_work(
            host.scenario_time()..started_at,
            SpanKind::Queueing,
            "waits for the CPU",
        );
        context.schedule_work(started_at..done_at, SpanKind::Processing, work_label);

        let reply = Route::OneWay(host.name().into(), CLIENTS.into());
        context.begin_span_on(reply, done_at, SpanKind::Distance, reply_label);
        sleep_until(host, done_at).await;
    }

    async fn clients(self: Rc<Self>, host: Host) {
        self.spawn_each(&host, |arrival| self.clone().client(host.clone(), arrival.kind))
            .await;
    }

    /// Runs a client, which connects, is disconnected, and reconnects.
    async fn client(self: Rc<Self>, host: Host, number: u32) {
        let mut client = Client {
            host: host.clone(),
            config: Arc::new(tls::resuming_client_config()),
            balancer: number % self.params.balancers,
            has_ticket: false,
        };
        let mut stream = request_tracing::trace_request(host.clone(), self.handshake(&client))
            .await
            .expect("the first connections succeed");

        // Reading stores the ticket, if there is one. It ends with an error, because the close is abrupt.
        let _ = stream.read_to_end(&mut Vec::new()).await;
        drop(stream);
        client.has_ticket = self.variant == SHARED_KEY;

        // The client reaches another load balancer, which can resume its session only with a shared key.
        client.balancer = (client.balancer + 1) % self.params.balancers;
        let _stream = request_tracing::trace_request(host, self.reconnect(client)).await;
        std::future::pending().await
    }

    /// Retries until a handshake completes within the timeout.
    async fn reconnect(&self, mut client: Client) -> io::Result<TlsStream> {
        let host = client.host.clone();
        let closed_at = host.scenario_time();

        if self.variant == SPREAD {
            request_tracing::begin_span(&host, SpanKind::Idle, "waits a random time");
            let delay = random_delay(&host, span_from_secs(self.params.spread_s));
            host.sleep(delay).await;
        }

        let timeout = span_from_secs(self.params.timeout_s);
        let mut failed_attempts = 0;
        let stream = loop {
            if let Some(result) = with_timeout(timeout, self.handshake(&client)).await {
                break result?;
            }
            request_tracing::annotate(&host, SpanKind::Lost, "times out");
            request_tracing::begin_retry();
            failed_attempts += 1;
            client.has_ticket = false;
        };

        let (tapped, _) = stream.get_ref();
        self.log().reconnections.push(Reconnection {
            after: host.scenario_time() - closed_at,
            failed_attempts,
            is_resumed: tapped.traffic.is_resumed() == Some(true),
        });
        Ok(stream)
    }

    /// Performs the handshakes of TCP and TLS.
    async fn handshake(&self, client: &Client) -> io::Result<TlsStream> {
        let host = &client.host;
        let balancer = balancer_name(client.balancer as usize);
        let one_way = Duration::from_millis(self.params.latency_ms);

        let tcp_handshake = CallGuard::round_trip(host, &balancer, "SYN / SYN-ACK", 2 * one_way);
        let stream = host.connect(&balancer, PORT).await?;
        tcp_handshake.complete();

        let label = if client.has_ticket {
            "ClientHello, ticket"
        } else {
            "ClientHello"
        };
        let call_key = CallKey::Stream(stream.connection_id());
        let tls_handshake = CallGuard::request(host, &balancer, call_key, label, one_way);
        let connector = TlsConnector::from(client.config.clone());
        let stream = connector.connect(tls::server_name(), TappedStream::new(stream)).await?;
        tls_handshake.complete();

        request_tracing::annotate(host, SpanKind::Idle, "sends Finished");
        Ok(stream)
    }

    fn measure(&self) -> Vec<Measurement> {
        let reconnections = &self.log().reconnections;
        let clients = self.params.clients as usize;

        let in_time: Vec<_> = reconnections.iter().filter(|done| done.failed_attempts == 0).collect();
        let resumed = in_time.iter().filter(|done| done.is_resumed).count();
        let last_client = reconnections.get(clients - 1);

        vec![
            Measurement::new(RESUMED, percent(resumed, in_time.len())),
            Measurement::new(IN_TIME, percent(in_time.len(), clients)),
            Measurement::new(CONNECTED, percent(reconnections.len(), clients)),
            Measurement::new(RECONNECT_TIME, secs_or_nan(last_client.map(|done| done.after))),
        ]
    }

    /// Builds a table of the first half of the first timeout, because the questions ask what follows.
    fn evidence(&self) -> Vec<EvidenceTable> {
        const ROWS: u32 = 4;

        let reconnections = &self.log().reconnections;
        let header = ["after, s", "connected", "still waiting"];
        let mut table = EvidenceTable::new("the clients after their connections were closed", &header);

        for row in 1..=ROWS {
            let after = span_from_secs(self.params.timeout_s / 2.0) * row / ROWS;
            let connected = reconnections.iter().filter(|done| done.after <= after).count();
            let waiting = self.params.clients as usize - connected;
            table.push_cells(&[&format!("{:.2}", after.as_secs_f64()), &connected, &waiting]);
        }
        vec![table]
    }
}
