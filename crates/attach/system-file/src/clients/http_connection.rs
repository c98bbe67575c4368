//! HTTP/1.1 connections of store clients.

use super::ClientHosts;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use schism_trace::HostId;
use std::io;

pub(crate) type Connection = SendRequest<Full<Bytes>>;

/// Opens a connection from one host to another.
pub(crate) async fn connect(hosts: &dyn ClientHosts, from: HostId, to: HostId, port: u16) -> io::Result<Connection> {
    let stream = TokioIo::new(hosts.connect(from, to, port).await?);
    let (connection, driver) = handshake(stream).await.map_err(io::Error::other)?;
    // The driver's errors can be ignored, because requests report them too.
    hosts.spawn(Box::pin(async { drop(driver.await) }));
    Ok(connection)
}

/// Sends a request and returns the complete response. Invalid UTF-8 in its body is replaced.
pub(crate) async fn send(connection: &mut Connection, request: Request<String>) -> io::Result<Response<String>> {
    connection.ready().await.map_err(io::Error::other)?;
    let (head, body) = connection
        .send_request(request.map(Full::from))
        .await
        .map_err(io::Error::other)?
        .into_parts();
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    Ok(Response::from_parts(head, String::from_utf8_lossy(&body).into_owned()))
}
