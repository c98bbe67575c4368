//! An HTTP/1.1 client and server for the lessons, using hyper over simulated byte streams.

use crate::request_tracing::{self, CallGuard, CallKey};
use crate::simulation_helpers::with_timeout;
use http_body_util::{BodyExt, Empty, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::SendRequest;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::link_model::ConnectionId;
use schism_trace::HostId;
use std::future::Future;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// The port of every server.
const PORT: u16 = 80;

/// A hyper executor that spawns tasks on a simulated host.
#[derive(Clone)]
pub(crate) struct HostExecutor(pub Host);

impl<F: Future<Output: 'static> + 'static> hyper::rt::Executor<F> for HostExecutor {
    fn execute(&self, future: F) {
        self.0.spawn(future);
    }
}

/// An HTTP response.
pub(crate) struct HttpResponse {
    pub status: StatusCode,
    pub body: Bytes,
}

impl HttpResponse {
    /// Creates an empty `200 OK` response.
    pub(crate) fn ok() -> HttpResponse {
        HttpResponse::from_status(StatusCode::OK)
    }

    /// Creates an empty response with the given status.
    pub(crate) fn from_status(status: StatusCode) -> HttpResponse {
        HttpResponse {
            status,
            body: Bytes::new(),
        }
    }

    fn into_hyper(self) -> Response<Full<Bytes>> {
        let mut response = Response::new(Full::new(self.body));
        *response.status_mut() = self.status;
        response
    }
}

/// Serves requests forever, passing each request's path to `handler`.
pub(crate) async fn serve(host: Host, handler: impl AsyncFn(&Host, String) -> HttpResponse + 'static) {
    let handler = Rc::new(handler);
    let listener = host.listen(PORT).expect("the HTTP port is free");

    loop {
        let stream = listener.accept().await;

        let handler = handler.clone();
        let task_host = host.clone();
        let call_key = CallKey::Stream(stream.connection_id());
        let service =
            service_fn(move |request: Request<Incoming>| {
                let handler = handler.clone();
                let server = task_host.clone();
                let path = request.uri().path().to_string();
                let pending_response = request_tracing::handle_in_context(&task_host, &call_key, || async move {
                    handler(&server, path).await
                });
                async move { Ok::<_, !>(pending_response.await.into_hyper()) }
            });

        // The `Date` header would expose the real time.
        let connection = hyper::server::conn::http1::Builder::new()
            .auto_date_header(false)
            .serve_connection(TokioIo::new(stream), service);
        host.spawn(async move {
            // A client disconnect is not a server error.
            let _ = connection.await;
        });
    }
}

/// Parses the first `N` numbers, separated by `/` or a space, from a path or body. Missing numbers are 0.
pub(crate) fn parse_numbers<const N: usize>(text: &str) -> [u64; N] {
    let mut numbers = text.split(['/', ' ']).filter_map(|part| part.parse().ok());
    std::array::from_fn(|_| numbers.next().unwrap_or_default())
}

/// Sends one request on a new connection.
///
/// # Errors
/// Returns an error if the connection cannot be opened, or closes before the response is complete.
pub(crate) async fn get(host: &Host, server: &str, path: &str) -> io::Result<HttpResponse> {
    HttpConnection::open(host, server).await?.get(path).await
}

/// Sends a request like [`get`], but returns `None` unless a `200 OK` arrives within `timeout`.
pub(crate) async fn get_ok(host: &Host, server: &str, path: &str, timeout: Duration) -> Option<HttpResponse> {
    with_timeout(timeout, get(host, server, path))
        .await?
        .ok()
        .filter(|reply| reply.status == StatusCode::OK)
}

/// A persistent client connection, which is closed on drop.
pub(crate) struct HttpConnection {
    requests: SendRequest<Empty<Bytes>>,
    host: Host,
    server: HostId,
    connection_id: ConnectionId,
}

impl HttpConnection {
    /// Connects to a server.
    ///
    /// # Errors
    /// Returns an error if [`Host::connect`] or the HTTP handshake fails.
    pub(crate) async fn open(host: &Host, server: &str) -> io::Result<HttpConnection> {
        let sim_state = host.sim_state();
        let round_trip = match sim_state.host_by_name(server) {
            Some(to) => sim_state.network().round_trip_latency(host.id(), to),
            None => Duration::ZERO,
        };
        let call = CallGuard::round_trip(host, server, &format!("connecting to {server} / connected"), round_trip);
        let stream = host.connect(server, PORT).await?;
        call.complete();

        let server_id = stream.peer();
        let connection_id = stream.connection_id();
        let (requests, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
            .await
            .map_err(io::Error::other)?;
        host.spawn(async move {
            // Connection errors are reported through the requests.
            let _ = connection.await;
        });

        Ok(HttpConnection {
            requests,
            host: host.clone(),
            server: server_id,
            connection_id,
        })
    }

    /// Returns whether another request can be sent.
    pub(crate) fn is_open(&self) -> bool {
        !self.requests.is_closed()
    }

    /// Sends a request and reads the complete response.
    ///
    /// # Errors
    /// Returns an error if the connection closes first.
    pub(crate) async fn get(&mut self, path: &str) -> io::Result<HttpResponse> {
        self.requests.ready().await.map_err(io::Error::other)?;
        let request = Request::get(path)
            .header("host", "story")
            .body(Empty::new())
            .map_err(io::Error::other)?;

        let sim_state = self.host.sim_state();
        let one_way = sim_state.network().one_way_latency(self.host.id(), self.server);
        let server = sim_state.host_name(self.server);
        let label = format!("request to {server}");
        let call_key = CallKey::Stream(self.connection_id);
        let call = CallGuard::request(&self.host, server, call_key, &label, one_way);

        let response = self.requests.send_request(request).await.map_err(io::Error::other)?;
        let status = response.status();
        let body = response
            .into_body()
            .collect()
            .await
            .map_err(io::Error::other)?
            .to_bytes();
        call.complete();
        Ok(HttpResponse { status, body })
    }
}
