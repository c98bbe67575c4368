//! Deterministic gRPC servers and clients, using tonic over simulated streams.
//!
//! ```ignore
//! let routes = Routes::new(LockServer::new(service));
//! grpc::serve(&host, host.listen(50051)?, routes).await;                      // a node
//! let channel = grpc::connect(&client, Endpoint::from_static("http://n2:50051")).await?;   // a client
//! ```
//!
//! `tonic::transport::Server` also works with [`IncomingConnections`], but is unsuitable for simulation in two ways.
//! First, hyper writes the real time into the `Date` header, which tonic's builder cannot disable, so two runs of one
//! seed may differ. Second, the server starts connections with `tokio::spawn`, so a pause does not stop them. [`serve`]
//! avoids both problems, but does not enforce limits or the client's `grpc-timeout`. Add layers through
//! `Routes::into_axum_router`.
//!
//! On the client side, [`connect`] and [`channel`] make the handling of reset streams independent of real time.
//!
//! A channel with several endpoints (`Channel::balance_list`) chooses among them with an unseeded random generator, so
//! connect to one node at a time.

use super::http::{HostExecutor, HttpConnector};
use crate::host::Host;
use crate::network::stream::Stream;
use crate::network::stream_listener::StreamListener;
use hyper::body::Incoming as Body;
use hyper::server::conn::http2;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use std::error::Error;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tonic::service::Routes;
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint};

/// How long h2 remembers a stream that has been reset. The duration is longer than any run.
const RESET_STREAM_DURATION: Duration = Duration::from_secs(24 * 60 * 60);

/// The remote host of a connection, available in the extensions of every request.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerInfo {
    /// The host's name, as in scenario files.
    pub name: String,
}

impl Connected for Stream {
    type ConnectInfo = PeerInfo;

    fn connect_info(&self) -> PeerInfo {
        PeerInfo {
            name: self.peer_name().to_owned(),
        }
    }
}

/// Serves gRPC on `listener` until the process ends. Each connection runs as a task of `host`.
pub async fn serve(host: &Host, listener: StreamListener, routes: Routes) {
    let mut builder = http2::Builder::new(HostExecutor::new(host.clone()));
    builder.timer(TokioTimer::new()).auto_date_header(false);
    let routes = TowerToHyperService::new(routes.prepare());

    loop {
        let stream = listener.accept().await;
        let peer = stream.connect_info();
        let routes = routes.clone();
        let service = service_fn(move |mut request: hyper::Request<Body>| {
            request.extensions_mut().insert(peer.clone());
            routes.call(request)
        });

        let connection = builder.serve_connection(TokioIo::new(stream), service);
        host.spawn(async move {
            // A failed connection affects only its own client.
            let _ = connection.await;
        });
    }
}

/// Connects from `host` to `endpoint`, such as `http://n2:50051`.
///
/// Connecting eagerly lets a client distinguish a request that was never sent (`ConnectionRefused`) from one whose
/// response was lost. During a partition the call hangs, as a real connection attempt would, so use a timeout or
/// `Endpoint::connect_timeout`.
///
/// # Errors
/// Returns the errors of [`Host::connect`], or an error of another kind if the HTTP/2 handshake fails.
pub async fn connect(host: &Host, endpoint: Endpoint) -> io::Result<Channel> {
    make_deterministic(host, endpoint)
        .connect_with_connector(HttpConnector::new(host.clone()))
        .await
        .map_err(to_io_error)
}

/// Converts an error of tonic, and keeps the kind of the connector's error if it wraps one.
fn to_io_error(error: tonic::transport::Error) -> io::Error {
    let mut cause: Option<&dyn Error> = Some(&error);
    while let Some(inner) = cause {
        if let Some(io_error) = inner.downcast_ref::<io::Error>() {
            return io::Error::new(io_error.kind(), error);
        }
        cause = inner.source();
    }

    io::Error::other(error)
}

/// Creates a channel that connects on its first request and reconnects after a failure. Use this for calls between
/// nodes, and [`connect`] for clients.
pub fn channel(host: &Host, endpoint: Endpoint) -> Channel {
    make_deterministic(host, endpoint).connect_with_connector_lazy(HttpConnector::new(host.clone()))
}

/// Configures `endpoint` to run its tasks on `host` and not to depend on real time.
///
/// Dropping a request, for example after a timeout, resets its stream. h2 ignores late frames for a reset stream only
/// while it remembers the stream, and treats them as errors afterwards. By default, h2 remembers a stream for one
/// second of real time, so this function extends that period beyond the end of the run.
fn make_deterministic(host: &Host, endpoint: Endpoint) -> Endpoint {
    endpoint
        .executor(HostExecutor::new(host.clone()))
        .http2_reset_stream_duration(RESET_STREAM_DURATION)
}

/// A stream of incoming connections for `tonic::transport::Server::serve_with_incoming`. Prefer [`serve`], as explained
/// in the module documentation.
pub struct IncomingConnections {
    listener: Arc<StreamListener>,
    next: Option<AcceptFuture>,
}

type AcceptFuture = Pin<Box<dyn Future<Output = Stream> + Send>>;

impl From<StreamListener> for IncomingConnections {
    fn from(listener: StreamListener) -> IncomingConnections {
        IncomingConnections {
            listener: Arc::new(listener),
            next: None,
        }
    }
}

impl futures_core::Stream for IncomingConnections {
    type Item = io::Result<Stream>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Stream>>> {
        let IncomingConnections { listener, next } = &mut *self;
        let accepting = next.get_or_insert_with(|| {
            let listener = listener.clone();
            Box::pin(async move { listener.accept().await })
        });

        let stream = ready!(accepting.as_mut().poll(context));
        *next = None;
        Poll::Ready(Some(Ok(stream)))
    }
}
