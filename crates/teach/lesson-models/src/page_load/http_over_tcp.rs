//! HTTP/1.1 and HTTP/2 using hyper, with TLS over a simulated byte stream.

use super::{FileServer, HttpVersion, SERVER};
use crate::http::HostExecutor;
use crate::tls;
use http_body_util::{BodyExt, Empty, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use schism_sim::host::Host;
use schism_sim::network::stream::Stream;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use tokio_rustls::{TlsAcceptor, TlsConnector, client};

/// The port of the server.
const PORT: u16 = 443;
/// A flow-control window, in bytes, that is larger than any page.
const WINDOW: u32 = 1 << 24;

const HTTP_1_ALPN_ID: &[u8] = b"http/1.1";
const HTTP_2_ALPN_ID: &[u8] = b"h2";

/// Serves files forever.
pub(super) async fn serve(server: Rc<FileServer>, version: HttpVersion) {
    let mut config = tls::server_config(None);
    config.alpn_protocols = vec![HTTP_2_ALPN_ID.to_vec(), HTTP_1_ALPN_ID.to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = server.host.listen(PORT).expect("the HTTPS port is free");

    loop {
        let stream = listener.accept().await;
        let connection = serve_connection(server.clone(), acceptor.clone(), stream, version);
        server.host.spawn(connection);
    }
}

/// Serves one connection until its client disconnects, which is not a server error.
async fn serve_connection(server: Rc<FileServer>, acceptor: TlsAcceptor, stream: Stream, version: HttpVersion) {
    let Ok(stream) = acceptor.accept(stream).await else {
        return;
    };

    let executor = HostExecutor(server.host.clone());
    let service = service_fn(move |request: Request<Incoming>| {
        let server = server.clone();
        async move {
            let file = server.transmit(request.uri().path()).await;
            Ok::<_, !>(Response::new(Full::new(file)))
        }
    });

    // The `Date` header would expose the real time.
    if version == HttpVersion::Http2 {
        let _ = hyper::server::conn::http2::Builder::new(executor)
            .auto_date_header(false)
            .serve_connection(TokioIo::new(stream), service)
            .await;
    } else {
        let _ = hyper::server::conn::http1::Builder::new()
            .auto_date_header(false)
            .serve_connection(TokioIo::new(stream), service)
            .await;
    }
}

async fn connect(host: &Host, alpn_id: &[u8]) -> io::Result<TokioIo<client::TlsStream<Stream>>> {
    let mut config = tls::client_config();
    config.alpn_protocols = vec![alpn_id.to_vec()];

    let stream = host.connect(SERVER, PORT).await?;
    let connector = TlsConnector::from(Arc::new(config));
    let encrypted = connector.connect(tls::server_name(), stream).await?;
    Ok(TokioIo::new(encrypted))
}

async fn read_body(response: Response<Incoming>) -> io::Result<Bytes> {
    let body = response.into_body().collect().await.map_err(io::Error::other)?;
    Ok(body.to_bytes())
}

/// An HTTP/1.1 client connection.
pub(crate) struct Http1Connection(http1::SendRequest<Empty<Bytes>>);

impl Http1Connection {
    /// Connects to a server.
    ///
    /// # Errors
    /// Returns an error if the server is unreachable.
    pub(crate) async fn open(host: &Host) -> io::Result<Http1Connection> {
        let stream = connect(host, HTTP_1_ALPN_ID).await?;
        let (requests, connection) = http1::handshake(stream).await.map_err(io::Error::other)?;
        host.spawn(async move {
            // Connection errors are reported through the requests.
            let _ = connection.await;
        });
        Ok(Http1Connection(requests))
    }

    /// Fetches a file.
    ///
    /// # Errors
    /// Returns an error if the connection closes first.
    pub(crate) async fn get(&mut self, path: &str) -> io::Result<Bytes> {
        self.0.ready().await.map_err(io::Error::other)?;
        let request = Request::get(path)
            .header("host", tls::SERVER_NAME)
            .body(Empty::new())
            .map_err(io::Error::other)?;
        let response = self.0.send_request(request).await.map_err(io::Error::other)?;
        read_body(response).await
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
    pub(crate) async fn open(host: &Host) -> io::Result<Http2Connection> {
        let stream = connect(host, HTTP_2_ALPN_ID).await?;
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

    /// Fetches a file.
    ///
    /// # Errors
    /// Returns an error if the connection closes first.
    pub(crate) async fn get(&mut self, path: &str) -> io::Result<Bytes> {
        self.0.ready().await.map_err(io::Error::other)?;
        let uri = format!("https://{}{path}", tls::SERVER_NAME);
        let request = Request::get(uri).body(Empty::new()).map_err(io::Error::other)?;
        let response = self.0.send_request(request).await.map_err(io::Error::other)?;
        read_body(response).await
    }
}
