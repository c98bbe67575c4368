//! Page loads over HTTP/1.1 and HTTP/2 (hyper) and HTTP/3 (h3 on `quinn-proto`), all with TLS 1.3 (rustls). Provides a
//! server, and a browser that records when each resource was requested and received.

mod http3;
mod http_over_tcp;
pub mod packetized_stream;

use crate::request_tracing::{self, CallGuard, CallKey};
use hyper::Request;
use hyper::body::Bytes;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The port of every server.
const PORT: u16 = 443;
/// An upper bound on the bytes per packet that headers and authentication tags take, for all three protocols.
pub(crate) const PACKET_OVERHEAD_BYTES: u16 = 40;

/// The HTTP version that a browser and a server use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HttpVersion {
    /// HTTP/1.1 over the given number of connections, each with one request at a time.
    Http1(u32),
    /// HTTP/2: all requests are multiplexed over one TCP connection.
    Http2,
    /// HTTP/3: all requests are multiplexed over independent streams of one QUIC connection.
    Http3,
}

/// A callback that receives the length of each packet that a server sends.
pub type PacketCallback = Arc<dyn Fn(usize) + Send + Sync>;

/// The settings that a server and a browser share.
#[derive(Clone)]
pub struct PageConfig {
    /// The HTTP version.
    pub protocol: HttpVersion,
    /// The maximum packet size in bytes, excluding IP, TCP and UDP headers.
    pub max_packet_bytes: u16,
    /// The number of packets that a resource fills.
    pub packets_per_resource: u32,
    /// The callback for each packet that the server sends.
    pub on_packet_sent: PacketCallback,
}

impl PageConfig {
    /// Returns one packet's worth of a resource.
    fn chunk(&self) -> Bytes {
        vec![b'.'; usize::from(self.max_packet_bytes - PACKET_OVERHEAD_BYTES)].into()
    }

    /// Returns the size of a resource in bytes.
    fn resource_bytes(&self) -> usize {
        self.chunk().len() * self.packets_per_resource as usize
    }
}

/// Serves resources forever. For each request, the server calls `ready` with the path, awaits the returned future, and
/// then sends the resource.
pub async fn serve<F>(host: Host, config: PageConfig, ready: impl Fn(String) -> F + Clone + 'static)
where
    F: Future<Output = ()> + 'static,
{
    match config.protocol {
        HttpVersion::Http1(_) | HttpVersion::Http2 => http_over_tcp::serve(host, config, ready).await,
        HttpVersion::Http3 => http3::serve(host, config, ready).await,
    }
}

/// Prepares the requested resource in the caller's trace context.
fn prepare_resource<B, F>(
    host: &Host,
    request: &Request<B>,
    ready: &impl Fn(String) -> F,
) -> Pin<Box<dyn Future<Output = ()>>>
where
    F: Future<Output = ()> + 'static,
{
    let path = request.uri().path().to_string();
    request_tracing::handle_in_context(host, &CallKey::Path(host.id(), path.clone()), || ready(path))
}

/// The timing of one resource, as seen by the browser.
#[derive(Debug, Clone, Copy, Default)]
pub struct ResourceTiming {
    /// The time at which the resource was requested.
    pub requested: ScenarioTime,
    /// The time at which its last byte arrived.
    pub received: ScenarioTime,
}

impl ResourceTiming {
    pub(crate) fn latency(&self) -> Duration {
        self.received - self.requested
    }
}

/// The state that the connections share while they load one page.
struct PageLoad {
    host: Host,
    server: HostId,
    resource_bytes: usize,
    paths: Rc<[String]>,
    /// The index of the next resource to request.
    next: Cell<usize>,
    timings: RefCell<Vec<ResourceTiming>>,
}

impl PageLoad {
    /// Fetches one resource after another until none is left, and then returns the connection.
    async fn fetch_remaining(self: Rc<Self>, mut connection: PageConnection) -> io::Result<PageConnection> {
        while self.next.get() < self.paths.len() {
            let number = self.next.get();
            self.next.set(number + 1);

            let requested = self.host.scenario_time();
            let request = self.fetch(&mut connection, &self.paths[number]);
            let length = request_tracing::trace_request(self.host.clone(), request).await?;
            if length != self.resource_bytes {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
            }

            self.timings.borrow_mut()[number] = ResourceTiming {
                requested,
                received: self.host.scenario_time(),
            };
        }
        Ok(connection)
    }

    /// Fetches a resource in a traced call, and returns its length.
    async fn fetch(&self, connection: &mut PageConnection, path: &str) -> io::Result<usize> {
        let host = &self.host;
        let one_way = host.sim_state().network().one_way_latency(host.id(), self.server);
        let key = CallKey::Path(self.server, path.to_owned());

        let call = CallGuard::request(
            host,
            host.sim_state().host_name(self.server),
            key,
            "request to the server",
            one_way,
        );
        let length = connection.get(path).await?;
        call.complete();
        Ok(length)
    }
}

/// A browser with its connections to one server.
pub struct Browser {
    host: Host,
    server: HostId,
    config: PageConfig,
    connections: Vec<PageConnection>,
}

impl Browser {
    /// Opens all connections to a server concurrently.
    ///
    /// # Errors
    /// Returns an error if the server is unreachable.
    pub async fn open(host: &Host, server: &str, config: PageConfig) -> io::Result<Browser> {
        let server_id = host.sim_state().host_by_name(server).ok_or(io::ErrorKind::NotFound)?;
        let count = if let HttpVersion::Http1(connections) = config.protocol {
            connections
        } else {
            1
        };

        let mut opening = Vec::new();
        for _ in 0..count {
            let task_host = host.clone();
            let server = server.to_string();
            let config = config.clone();
            opening.push(host.spawn(async move { PageConnection::open(&task_host, &server, &config).await }));
        }

        let mut opened = Vec::new();
        for connection in opening {
            opened.push(connection.await.map_err(io::Error::other)??);
        }

        Ok(Browser {
            host: host.clone(),
            server: server_id,
            config,
            connections: opened,
        })
    }

    /// Loads resources, starting them in order as connections become available.
    ///
    /// # Errors
    /// Returns an error if a resource is not received in full.
    pub async fn load(&mut self, paths: Rc<[String]>) -> io::Result<Vec<ResourceTiming>> {
        let worker_connections = self.lend_connections(paths.len());
        let page = Rc::new(PageLoad {
            host: self.host.clone(),
            server: self.server,
            resource_bytes: self.config.resource_bytes(),
            timings: RefCell::new(vec![ResourceTiming::default(); paths.len()]),
            paths,
            next: Cell::new(0),
        });
        let mut tasks = Vec::new();
        for connection in worker_connections {
            tasks.push(self.host.spawn(page.clone().fetch_remaining(connection)));
        }

        // Take back the HTTP/1.1 connections that were lent.
        for task in tasks {
            let connection = task.await.map_err(io::Error::other)??;
            if matches!(connection, PageConnection::Http1(_)) {
                self.connections.push(connection);
            }
        }
        Ok(page.timings.take())
    }

    /// Returns a connection for each worker. HTTP/1.1 connections are moved out of the browser, and each has one
    /// worker. A multiplexed connection is cloned, so that each resource has its own worker.
    fn lend_connections(&mut self, resources: usize) -> Vec<PageConnection> {
        if matches!(self.connections.first(), Some(PageConnection::Http1(_))) {
            return std::mem::take(&mut self.connections);
        }
        (0..resources).filter_map(|_| self.connections[0].try_clone()).collect()
    }
}

/// A handle for sending requests: an HTTP/1.1 connection, or a clone of a multiplexed one.
enum PageConnection {
    Http1(http_over_tcp::Http1Connection),
    Http2(http_over_tcp::Http2Connection),
    Http3(http3::Http3Connection),
}

impl PageConnection {
    async fn open(host: &Host, server: &str, config: &PageConfig) -> io::Result<PageConnection> {
        match config.protocol {
            HttpVersion::Http1(_) => Ok(PageConnection::Http1(
                http_over_tcp::Http1Connection::open(host, server, config).await?,
            )),
            HttpVersion::Http2 => Ok(PageConnection::Http2(
                http_over_tcp::Http2Connection::open(host, server, config).await?,
            )),
            HttpVersion::Http3 => Ok(PageConnection::Http3(
                http3::Http3Connection::open(host, server, config).await?,
            )),
        }
    }

    /// Returns another handle to the same connection, if the protocol supports multiplexing.
    fn try_clone(&self) -> Option<PageConnection> {
        match self {
            PageConnection::Http1(_) => None,
            PageConnection::Http2(http2) => Some(PageConnection::Http2(http2.clone())),
            PageConnection::Http3(http3) => Some(PageConnection::Http3(http3.clone())),
        }
    }

    /// Fetches a resource and returns its length.
    async fn get(&mut self, path: &str) -> io::Result<usize> {
        match self {
            PageConnection::Http1(http1) => http1.get(path).await,
            PageConnection::Http2(http2) => http2.get(path).await,
            PageConnection::Http3(http3) => http3.get(path).await,
        }
    }
}
