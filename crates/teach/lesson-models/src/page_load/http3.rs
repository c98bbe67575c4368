//! HTTP/3 using h3, over QUIC.

use super::{FileServer, PACKET_BYTES, SERVER};
use crate::simulation_helpers::host_id;
use crate::{quic, tls};
use bytes::{BufMut, BytesMut};
use hyper::body::Bytes;
use hyper::{Request, Response};
use schism_sim::host::Host;
use std::io;
use std::rc::Rc;

/// The ALPN protocol ID.
const ALPN_ID: &[u8] = b"h3";

/// Serves files forever.
pub(super) async fn serve(server: Rc<FileServer>) {
    let endpoint = quic::bind_server(&server.host, ALPN_ID, PACKET_BYTES).expect("the HTTPS port is free");
    loop {
        let connection = endpoint.accept().await;
        server.host.spawn(serve_connection(server.clone(), connection));
    }
}

/// Serves one connection until its client disconnects, which is not a server error.
async fn serve_connection(server: Rc<FileServer>, connection: quic::QuicConnection) {
    if connection.established().await.is_err() {
        return;
    }
    // GREASE uses the operating system's entropy, which would make runs nondeterministic.
    let Ok(mut requests) = h3::server::builder().send_grease(false).build(connection).await else {
        return;
    };

    while let Ok(Some(request)) = requests.accept().await {
        server.host.spawn(respond(server.clone(), request));
    }
}

async fn respond(
    server: Rc<FileServer>,
    request: h3::server::RequestResolver<quic::QuicConnection, Bytes>,
) -> Result<(), h3::error::StreamError> {
    let (request, mut stream) = request.resolve_request().await?;
    let file = server.transmit(request.uri().path()).await;
    stream.send_response(Response::new(())).await?;
    stream.send_data(file).await?;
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
    pub(crate) async fn open(host: &Host) -> io::Result<Http3Connection> {
        let connection = quic::connect(host, host_id(host, SERVER), ALPN_ID, PACKET_BYTES).await?;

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

    /// Fetches a file.
    ///
    /// # Errors
    /// Returns an error if the connection closes first.
    pub(crate) async fn get(&mut self, path: &str) -> io::Result<Bytes> {
        let uri = format!("https://{}{path}", tls::SERVER_NAME);
        let request = Request::get(uri).body(()).map_err(io::Error::other)?;
        let mut stream = self.0.send_request(request).await.map_err(io::Error::other)?;
        stream.finish().await.map_err(io::Error::other)?;

        stream.recv_response().await.map_err(io::Error::other)?;
        let mut file = BytesMut::new();
        while let Some(chunk) = stream.recv_data().await.map_err(io::Error::other)? {
            file.put(chunk);
        }
        Ok(file.freeze())
    }
}
