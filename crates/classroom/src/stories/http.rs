//! HTTP/1.1 by hyper over simulated byte streams: what servers and clients of the stories speak.

use super::life::{self, Leg, Wire};
use super::world::within;
use http_body_util::{BodyExt, Empty, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::SendRequest;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use schism::host::Host;
use schism::host::link::Flow;
use schism::trace::HostId;
use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::rc::Rc;

/// The port of every server.
const PORT: u16 = 80;

/// Starts hyper's tasks as tasks of a host.
#[derive(Clone)]
pub(crate) struct HostExecutor(pub Host);

impl<F: Future<Output: 'static> + 'static> hyper::rt::Executor<F> for HostExecutor {
    fn execute(&self, future: F) {
        self.0.spawn(future);
    }
}

/// What a server answers: a status and a body.
pub(crate) struct Reply {
    /// The status.
    pub status: StatusCode,
    /// The body.
    pub body: Bytes,
}

impl Reply {
    /// 200 without a body.
    pub(crate) fn ok() -> Reply {
        Reply::with(StatusCode::OK)
    }

    /// A status without a body.
    pub(crate) fn with(status: StatusCode) -> Reply {
        Reply { status, body: Bytes::new() }
    }
}

/// Serves requests for ever; the handler is given the path.
pub(crate) async fn serve(host: Host, handler: impl AsyncFn(&Host, String) -> Reply + 'static) {
    let handler = Rc::new(handler);
    let listener = host.listen(PORT).expect("a process has its port to itself");
    loop {
        let stream = listener.accept().await;
        let (handler, own, wire) = (handler.clone(), host.clone(), Wire::Stream(stream.flow()));
        let service = service_fn(move |request: Request<Incoming>| {
            let (handler, server, path) = (handler.clone(), own.clone(), request.uri().path().to_string());
            let answer = life::answering(&own, &wire, || async move { handler(&server, path).await });
            async move {
                let Reply { status, body } = answer.await;
                let mut response = Response::new(Full::new(body));
                *response.status_mut() = status;
                Ok::<_, Infallible>(response)
            }
        });
        // The date header would tell the real time.
        let connection = hyper::server::conn::http1::Builder::new()
            .auto_date_header(false)
            .serve_connection(TokioIo::new(stream), service);
        host.spawn(async move {
            // A client that went away is no error of the server.
            let _ = connection.await;
        });
    }
}

/// The first `N` numbers in a path or a body, in which they are separated by `/` or a space. Those that are missing are 0.
pub(crate) fn numbers<const N: usize>(text: &str) -> [u64; N] {
    let mut numbers = text.split(['/', ' ']).filter_map(|part| part.parse().ok());
    std::array::from_fn(|_| numbers.next().unwrap_or_default())
}

/// Sends one request on a new connection. Fails if the connection cannot be opened or ends early.
pub(crate) async fn get(host: &Host, server: &str, path: &str) -> io::Result<Reply> {
    Connection::open(host, server).await?.get(path).await
}

/// Like [`get`], but `None` unless the status 200 arrives within `timeout_s`.
pub(crate) async fn get_ok(host: &Host, server: &str, path: &str, timeout_s: f64) -> Option<Reply> {
    within(timeout_s, get(host, server, path)).await?.ok().filter(|reply| reply.status == StatusCode::OK)
}

/// A client's connection, kept alive while this lives.
pub(crate) struct Connection {
    requests: SendRequest<Empty<Bytes>>,
    host: Host,
    server: HostId,
    flow: Flow,
}

impl Connection {
    /// Connects to a server.
    ///
    /// # Errors
    /// As [`Host::connect`].
    pub(crate) async fn open(host: &Host, server: &str) -> io::Result<Connection> {
        let fabric = host.fabric();
        let ways_ns = fabric.host(server).map_or(0, |to| fabric.round_trip(host.id(), to).as_nanos() as u64);
        let leg = Leg::begin(host, None, &format!("connects to {server}"), ways_ns);
        let stream = host.connect(server, PORT).await?;
        leg.answered();
        let (server, flow) = (stream.peer(), stream.flow());
        let (requests, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        host.spawn(async move {
            // An error of the connection shows in its requests.
            let _ = connection.await;
        });
        Ok(Connection { requests, host: host.clone(), server, flow })
    }

    /// Whether another request can be sent.
    pub(crate) fn is_open(&self) -> bool {
        !self.requests.is_closed()
    }

    /// Sends a request and reads the whole answer.
    ///
    /// # Errors
    /// If the connection ends first.
    pub(crate) async fn get(&mut self, path: &str) -> io::Result<Reply> {
        self.requests.ready().await.map_err(io::Error::other)?;
        let request = Request::get(path).header("host", "story").body(Empty::new()).map_err(io::Error::other)?;
        let fabric = self.host.fabric();
        let (there_ns, name) =
            (fabric.one_way(self.host.id(), self.server).as_nanos() as u64, fabric.name(self.server));
        let leg = Leg::begin(&self.host, Some(Wire::Stream(self.flow)), &format!("the request to {name}"), there_ns);
        let response = self.requests.send_request(request).await.map_err(io::Error::other)?;
        let status = response.status();
        let body = response.into_body().collect().await.map_err(io::Error::other)?.to_bytes();
        leg.answered();
        Ok(Reply { status, body })
    }
}
