//! Page loads over HTTP/1.1 and HTTP/2 (hyper) and HTTP/3 (h3 on `quinn-proto`), all with TLS 1.3 (rustls). Provides a
//! server, and a browser that traces each file as a request.
//!
//! Every file fits in one packet, and the server sends one file at a time. A lost packet therefore belongs to one file.

mod http3;
mod http_over_tcp;

use crate::components::FifoQueue;
use crate::request_tracing::{self, CallGuard, CallKey};
use crate::simulation_helpers::{host_id, sleep_until};
use http_over_tcp::{Http1Connection, Http2Connection};
use http3::Http3Connection;
use hyper::body::Bytes;
use schism_report::request_spans::SpanKind;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::time::ScenarioTime;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The name of the host that runs [`serve`].
pub(crate) const SERVER: &str = "server";
/// The time for which a file occupies the server's link.
pub(crate) const TRANSMISSION_TIME: Duration = Duration::from_millis(2);
/// The time after which the simulator's TCP retransmits a lost packet.
pub(crate) const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);

/// The maximum payload of a packet. This is the least that QUIC allows.
const PACKET_BYTES: u16 = 1200;
/// The size of a file, which leaves room in its packet for the headers of any of the protocols.
const FILE_BYTES: usize = 1000;

/// The HTTP version that a browser and a server use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HttpVersion {
    /// HTTP/1.1 over the given number of connections, each with one request at a time.
    Http1(u32),
    /// HTTP/2: all requests are multiplexed over one TCP connection.
    Http2,
    /// HTTP/3: all requests are multiplexed over independent streams of one QUIC connection.
    Http3,
}

/// Serves files forever.
pub(crate) async fn serve(host: Host, version: HttpVersion) {
    let server = Rc::new(FileServer {
        host,
        link: FifoQueue::for_link(),
    });
    match version {
        HttpVersion::Http1(_) | HttpVersion::Http2 => http_over_tcp::serve(server, version).await,
        HttpVersion::Http3 => http3::serve(server).await,
    }
}

/// The part of a server that does not depend on the HTTP version.
struct FileServer {
    host: Host,
    link: FifoQueue,
}

impl FileServer {
    /// Waits for the file's turn on the link, and returns its contents.
    async fn transmit(self: Rc<Self>, path: &str) -> Bytes {
        let key = CallKey::Path(self.host.id(), path.to_owned());
        let server = self.clone();
        let handler = || async move {
            let host = &server.host;
            request_tracing::begin_span(host, SpanKind::Transfer, "sending");
            let sent = server.link.enqueue(host, TRANSMISSION_TIME);
            sleep_until(host, sent).await;
            encode_file(sent)
        };
        request_tracing::handle_in_context(&self.host, &key, handler).await
    }
}

/// Returns a file that contains the time at which it is sent, so that the browser can tell why it is late.
fn encode_file(sent: ScenarioTime) -> Bytes {
    let mut file = sent.as_micros().to_be_bytes().to_vec();
    file.resize(FILE_BYTES, 0);
    file.into()
}

/// Returns the time at which `file` was sent, or `None` if it is incomplete.
fn decode_file(file: &[u8]) -> Option<ScenarioTime> {
    let file: &[u8; FILE_BYTES] = file.try_into().ok()?;
    let micros = u64::from_be_bytes(*file.first_chunk()?);
    Some(ScenarioTime::from_micros(micros))
}

/// A browser with open connections to the server.
pub(crate) struct Browser {
    host: Host,
    connections: Connections,
}

enum Connections {
    Http1(Http1Pool),
    Http2(Http2Connection),
    Http3(Http3Connection),
}

/// HTTP/1.1 connections, each of which is lent to one request at a time.
struct Http1Pool {
    idle: RefCell<Vec<Http1Connection>>,
    /// One permit per idle connection. Permits are granted in the order of the requests.
    permits: Semaphore,
}

impl Browser {
    /// Opens the connections, one after another.
    ///
    /// # Errors
    /// Returns an error if the server is unreachable.
    pub(crate) async fn open(host: &Host, version: HttpVersion) -> io::Result<Rc<Browser>> {
        let connections = match version {
            HttpVersion::Http1(count) => {
                let mut idle = Vec::new();
                for _ in 0..count {
                    idle.push(Http1Connection::open(host).await?);
                }
                Connections::Http1(Http1Pool {
                    permits: Semaphore::new(idle.len()),
                    idle: RefCell::new(idle),
                })
            }
            HttpVersion::Http2 => Connections::Http2(Http2Connection::open(host).await?),
            HttpVersion::Http3 => Connections::Http3(Http3Connection::open(host).await?),
        };
        Ok(Rc::new(Browser {
            host: host.clone(),
            connections,
        }))
    }

    /// Loads a page whose requests have the given `class`. Returns the time until each of its files arrived.
    ///
    /// # Errors
    /// Returns an error if a file is not received in full.
    pub(crate) async fn load(self: &Rc<Self>, files: u32, class: &'static str) -> io::Result<Vec<Duration>> {
        let started = self.host.scenario_time();
        let mut tasks = Vec::new();
        for number in 1..=files {
            let browser = self.clone();
            let request = async move {
                request_tracing::set_class(class);
                browser.fetch(&format!("/{number}")).await?;
                io::Result::Ok(browser.host.scenario_time() - started)
            };
            let traced = request_tracing::trace_request(self.host.clone(), request);
            tasks.push(self.host.spawn(traced));
        }

        let mut arrivals = Vec::new();
        for task in tasks {
            arrivals.push(task.await.map_err(io::Error::other)??);
        }
        Ok(arrivals)
    }

    async fn fetch(&self, path: &str) -> io::Result<()> {
        match &self.connections {
            Connections::Http1(pool) => {
                request_tracing::begin_span(&self.host, SpanKind::Queueing, "waits for a connection");
                let _permit = pool.permits.acquire().await.map_err(io::Error::other)?;
                let mut connection = pool.idle.borrow_mut().pop().expect("each permit has a connection");
                let sent = self.trace_call(path, connection.get(path)).await;
                pool.idle.borrow_mut().push(connection);
                sent?;
            }
            Connections::Http2(connection) => {
                let sent = self.trace_call(path, connection.clone().get(path)).await?;
                self.trace_wait_for_earlier_packet(sent);
            }
            Connections::Http3(connection) => {
                self.trace_call(path, connection.clone().get(path)).await?;
            }
        }
        Ok(())
    }

    /// Traces the request `get`, and returns the time at which the server sent the file.
    async fn trace_call(&self, path: &str, get: impl Future<Output = io::Result<Bytes>>) -> io::Result<ScenarioTime> {
        let key = CallKey::Path(host_id(&self.host, SERVER), path.to_owned());
        let call = CallGuard::request(&self.host, SERVER, key, "request", self.one_way());
        let file = get.await?;
        call.complete();
        decode_file(&file).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    /// Corrects the spans of a file that TCP has just delivered, if it is late but was not lost itself.
    fn trace_wait_for_earlier_packet(&self, sent: ScenarioTime) {
        let due = sent + self.one_way();
        let was_lost = self.host.scenario_time() >= due + RETRANSMISSION_TIMEOUT;
        if !was_lost && let Some(context) = request_tracing::current_context() {
            context.begin_span(due, SpanKind::Queueing, "waits for lost packet");
        }
    }

    fn one_way(&self) -> Duration {
        let server = host_id(&self.host, SERVER);
        self.host.sim_state().network().one_way_latency(self.host.id(), server)
    }
}
