//! HTTP/1.1 and HTTP/2 using hyper, with TLS over a simulated byte stream.

use super::packetized_stream::PacketizedStream;
use super::{HttpVersion, PORT, PageConfig, prepare_resource};
use crate::http::HostExecutor;
use crate::tls;
use http_body_util::{BodyExt, Empty};
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use hyper::client::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use schism_sim::host::Host;
use schism_sim::network::stream::Stream;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

/// A flow-control window, in bytes, that is larger than any page.
const WINDOW: u32 = 1 << 24;

/// A resource's body as a sequence of chunks, which lets hyper interleave concurrent responses.
struct ChunkedBody {
    chunk: Bytes,
    remaining: u32,
}

impl Body for ChunkedBody {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        if self.remaining == 0 {
            return Poll::Ready(None);
        }
        self.remaining -= 1;
        Poll::Ready(Some(Ok(Frame::data(self.chunk.clone()))))
    }

    fn is_end_stream(&self) -> bool {
        self.remaining == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.chunk.len() as u64 * u64::from(self.remaining))
    }
}

fn alpn_id(protocol: HttpVersion) -> Vec<u8> {
    if protocol == HttpVersion::Http2 {
        b"h2".to_vec()
    } else {
        b"http/1.1".to_vec()
    }
}

/// Serves resources forever.
pub(crate) async fn serve<F>(host: Host, page_config: PageConfig, ready: impl Fn(String) -> F + Clone + 'static)
where
    F: Future<Output = ()> + 'static,
{
    let mut config = tls::server_config(None);
    config.alpn_protocols = vec![alpn_id(page_config.protocol)];
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = host.listen(PORT).expect("the HTTPS port is free");

    loop {
        let stream = listener.accept().await;
        let packets = PacketizedStream::new(stream, page_config.max_packet_bytes, page_config.on_packet_sent.clone());

        let acceptor = acceptor.clone();
        let task_host = host.clone();
        let page_config = page_config.clone();
        let ready = ready.clone();
        host.spawn(async move {
            // A client disconnect is not a server error.
            if let Ok(stream) = acceptor.accept(packets).await {
                serve_connection(task_host, stream, page_config, ready).await;
            }
        });
    }
}

/// Serves one connection until its client disconnects.
async fn serve_connection<F>(
    host: Host,
    stream: server::TlsStream<PacketizedStream>,
    page_config: PageConfig,
    ready: impl Fn(String) -> F + Clone + 'static,
) where
    F: Future<Output = ()> + 'static,
{
    let protocol = page_config.protocol;
    let task_host = host.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let preparation = prepare_resource(&task_host, &request, &ready);
        let chunk = page_config.chunk();
        let remaining = page_config.packets_per_resource;
        async move {
            preparation.await;
            Ok::<_, !>(Response::new(ChunkedBody { chunk, remaining }))
        }
    });

    // The `Date` header would expose the real time.
    if protocol == HttpVersion::Http2 {
        let mut builder = hyper::server::conn::http2::Builder::new(HostExecutor(host));
        let _ = builder
            .auto_date_header(false)
            .serve_connection(TokioIo::new(stream), service)
            .await;
    } else {
        let mut builder = hyper::server::conn::http1::Builder::new();
        let _ = builder
            .auto_date_header(false)
            .serve_connection(TokioIo::new(stream), service)
            .await;
    }
}

async fn connect(
    host: &Host,
    server: &str,
    page_config: &PageConfig,
) -> io::Result<TokioIo<client::TlsStream<PacketizedStream>>> {
    let mut config = tls::client_config();
    config.alpn_protocols = vec![alpn_id(page_config.protocol)];

    let stream: Stream = host.connect(server, PORT).await?;
    let packets = PacketizedStream::new(stream, page_config.max_packet_bytes, Arc::new(|_| ()));
    let connector = TlsConnector::from(Arc::new(config));
    let encrypted = connector.connect(tls::server_name(), packets).await?;
    Ok(TokioIo::new(encrypted))
}

async fn read_body_length(response: Response<Incoming>) -> io::Result<usize> {
    let body = response.into_body().collect().await.map_err(io::Error::other)?;
    Ok(body.to_bytes().len())
}

/// An HTTP/1.1 client connection.
pub(crate) struct Http1Connection(http1::SendRequest<Empty<Bytes>>);

impl Http1Connection {
    /// Connects to a server.
    ///
    /// # Errors
    /// Returns an error if the server is unreachable.
    pub(crate) async fn open(host: &Host, server: &str, page_config: &PageConfig) -> io::Result<Http1Connection> {
        let stream = connect(host, server, page_config).await?;
        let (requests, connection) = http1::handshake(stream).await.map_err(io::Error::other)?;
        host.spawn(async move {
            // Connection errors are reported through the requests.
            let _ = connection.await;
        });
        Ok(Http1Connection(requests))
    }

    /// Fetches a resource and returns its length.
    ///
    /// # Errors
    /// Returns an error if the connection closes first.
    pub(crate) async fn get(&mut self, path: &str) -> io::Result<usize> {
        self.0.ready().await.map_err(io::Error::other)?;
        let request = Request::get(path)
            .header("host", tls::SERVER_NAME)
            .body(Empty::new())
            .map_err(io::Error::other)?;
        let response = self.0.send_request(request).await.map_err(io::Error::other)?;
        read_body_length(response).await
    }
}

/// A cloneable handle to an HTTP/2 client connection.
#[derive(Clone)]
pub(crate) struct Http2Connection(http2::SendRequest<Empty<Bytes>>);

impl Http2Connection {
    /// Connects to a server.
    ///
    /// # Errors
    /// Returns an error if the server is unreachable.
    pub(crate) async fn open(host: &Host, server: &str, page_config: &PageConfig) -> io::Result<Http2Connection> {
        let stream = connect(host, server, page_config).await?;
        let mut builder = http2::Builder::new(HostExecutor(host.clone()));
        builder
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(WINDOW);

        let (requests, connection) = builder.handshake(stream).await.map_err(io::Error::other)?;
        host.spawn(async move {
            // Connection errors are reported through the requests.
            let _ = connection.await;
        });
        Ok(Http2Connection(requests))
    }

    /// Fetches a resource and returns its length.
    ///
    /// # Errors
    /// Returns an error if the connection closes first.
    pub(crate) async fn get(&mut self, path: &str) -> io::Result<usize> {
        self.0.ready().await.map_err(io::Error::other)?;
        let uri = format!("https://{}{path}", tls::SERVER_NAME);
        let request = Request::get(uri).body(Empty::new()).map_err(io::Error::other)?;
        let response = self.0.send_request(request).await.map_err(io::Error::other)?;
        read_body_length(response).await
    }
}
