//! HTTP/3 using h3, over QUIC.

use super::{PageConfig, prepare_resource};
use crate::{quic, tls};
use hyper::body::{Buf, Bytes};
use hyper::{Request, Response};
use schism_sim::host::{Host, SimStateAccess};
use std::future::Future;
use std::io;

/// The ALPN protocol ID.
const ALPN_ID: &[u8] = b"h3";

/// Serves resources forever.
pub(crate) async fn serve<F>(host: Host, page_config: PageConfig, ready: impl Fn(String) -> F + Clone + 'static)
where
    F: Future<Output = ()> + 'static,
{
    let sent = page_config.on_packet_sent.clone();
    let endpoint =
        quic::bind_server(&host, ALPN_ID, page_config.max_packet_bytes, sent).expect("the HTTPS port is free");

    loop {
        let connection = endpoint.accept().await;
        let task_host = host.clone();
        let page_config = page_config.clone();
        let ready = ready.clone();
        host.spawn(async move {
            // A client disconnect is not a server error.
            if connection.established().await.is_ok() {
                serve_connection(task_host, connection, page_config, ready).await;
            }
        });
    }
}

/// Serves one connection until its client disconnects.
async fn serve_connection<F>(
    host: Host,
    connection: quic::QuicConnection,
    page_config: PageConfig,
    ready: impl Fn(String) -> F + Clone + 'static,
) where
    F: Future<Output = ()> + 'static,
{
    // GREASE uses the operating system's entropy, which would make runs nondeterministic.
    let Ok(mut requests) = h3::server::builder()
        .send_grease(false)
        .build::<_, Bytes>(connection)
        .await
    else {
        return;
    };

    while let Ok(Some(request)) = requests.accept().await {
        let task_host = host.clone();
        let ready = ready.clone();
        let chunk = page_config.chunk();
        let packets = page_config.packets_per_resource;
        host.spawn(async move {
            let Ok((request, mut stream)) = request.resolve_request().await else {
                return;
            };
            prepare_resource(&task_host, &request, &ready).await;

            // A client disconnect is not a server error.
            let _ = send_resource(&mut stream, &chunk, packets).await;
        });
    }
}

/// Sends a response whose body is `packets` copies of `chunk`.
async fn send_resource(
    stream: &mut h3::server::RequestStream<impl h3::quic::SendStream<Bytes>, Bytes>,
    chunk: &Bytes,
    packets: u32,
) -> Result<(), h3::error::StreamError> {
    stream.send_response(Response::new(())).await?;
    for _ in 0..packets {
        stream.send_data(chunk.clone()).await?;
    }
    stream.finish().await
}

/// A cloneable handle to an HTTP/3 client connection.
#[derive(Clone)]
pub(crate) struct Http3Connection(h3::client::SendRequest<quic::QuicConnection, Bytes>);

impl Http3Connection {
    /// Connects to a server.
    ///
    /// # Errors
    /// Returns an error if the server is unreachable.
    pub(crate) async fn open(host: &Host, server: &str, page_config: &PageConfig) -> io::Result<Http3Connection> {
        let to = host.sim_state().host_by_name(server).ok_or(io::ErrorKind::NotFound)?;
        let connection = quic::connect(host, to, ALPN_ID, page_config.max_packet_bytes).await?;

        let (mut driver, requests) = h3::client::builder()
            .send_grease(false)
            .build(connection)
            .await
            .map_err(io::Error::other)?;
        host.spawn(async move {
            // Connection errors are reported through the requests.
            let _ = driver.wait_idle().await;
        });
        Ok(Http3Connection(requests))
    }

    /// Fetches a resource and returns its length.
    ///
    /// # Errors
    /// Returns an error if the connection closes first.
    pub(crate) async fn get(&mut self, path: &str) -> io::Result<usize> {
        let uri = format!("https://{}{path}", tls::SERVER_NAME);
        let request = Request::get(uri).body(()).map_err(io::Error::other)?;
        let mut stream = self.0.send_request(request).await.map_err(io::Error::other)?;
        stream.finish().await.map_err(io::Error::other)?;

        stream.recv_response().await.map_err(io::Error::other)?;
        let mut length = 0;
        while let Some(chunk) = stream.recv_data().await.map_err(io::Error::other)? {
            length += chunk.remaining();
        }
        Ok(length)
    }
}
