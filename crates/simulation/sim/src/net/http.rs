//! Support for hyper over simulated streams: a connector, an executor and the required stream traits.
//!
//! * For a server, serve `TokioIo::new(listener.accept().await)` with `http1::Builder::new().auto_date_header(false)`.
//!   The `Date` header must be disabled because it would contain the real time.
//! * For a client, use [`send`], [`HttpConnector`] with `hyper_util`'s pooled client, or a
//!   [`Stream`](crate::network::stream::Stream) with `hyper::client::conn`.
//! * For tonic, see `schism::net::grpc` (feature `tonic`).
//!
//! [`HostExecutor`] spawns the tasks of these libraries with [`Host::spawn`], so that a pause stops them.

use crate::host::Host;
use hyper::body::Body;
use hyper::client::conn::http1::handshake;
use hyper::header::HOST;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;

pub use super::http_connector::HttpConnector;

/// Sends an HTTP/1.1 request from `host` on a new connection, and returns the complete response. Invalid UTF-8 in
/// its body is replaced.
///
/// # Errors
/// Returns an error if the connection fails or the response is invalid. Converted to a `CallResult`, the error is a
/// refusal only if the request was never sent.
///
/// # Panics
/// Panics unless the request has an absolute URL, such as `http://n1:8080/path`.
pub async fn send(host: &Host, mut request: Request<String>) -> io::Result<Response<String>> {
    let url = std::mem::take(request.uri_mut());
    let (Some(server), Some(path)) = (url.authority(), url.path_and_query()) else {
        panic!("expected a URL such as http://n1:8080/path, but found `{url}`")
    };

    // HTTP/1.1 has the path in the request line, and the server in a header.
    *request.uri_mut() = path.clone().into();
    let host_header = server.as_str().parse().map_err(io::Error::other)?;
    request.headers_mut().entry(HOST).or_insert(host_header);

    let stream = host.connect(server.host(), server.port_u16().unwrap_or(80)).await?;
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    // The connection closes when the sender and the response are dropped.
    host.spawn(connection);

    let response = sender.send_request(request).await.map_err(io::Error::other)?;
    let (head, mut body) = response.into_parts();
    let mut bytes = Vec::new();
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        let frame = frame.map_err(io::Error::other)?;
        if let Ok(data) = frame.into_data() {
            bytes.extend(data);
        }
    }

    Ok(Response::from_parts(head, String::from_utf8_lossy(&bytes).into_owned()))
}

/// A hyper executor that spawns futures as tasks of a host.
#[derive(Debug, Clone)]
pub struct HostExecutor {
    host: Host,
}

impl HostExecutor {
    /// Creates an executor for `host`.
    pub fn new(host: Host) -> HostExecutor {
        HostExecutor { host }
    }
}

impl<F> hyper::rt::Executor<F> for HostExecutor
where
    F: Future + 'static,
    F::Output: 'static,
{
    fn execute(&self, future: F) {
        self.host.spawn(future);
    }
}
