//! HTTP/1.1 connections of store clients.

use super::{ByteStream, ClientHosts, LocalBoxFuture};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use schism::trace::HostId;
use std::io;

pub(super) type Connection = SendRequest<Full<Bytes>>;

/// Opens a connection from one host to another.
pub(super) async fn connect(hosts: &dyn ClientHosts, from: HostId, to: HostId, port: u16) -> io::Result<Connection> {
    let (connection, driver) = start(hosts.connect(from, to, port).await?).await?;
    hosts.spawn(driver);
    Ok(connection)
}

/// Returns a connection over `stream`, and the task that drives it until it closes.
pub(super) async fn start(stream: impl ByteStream + 'static) -> io::Result<(Connection, LocalBoxFuture<'static, ()>)> {
    let (connection, driver) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    // The driver's errors can be ignored, because requests report them too.
    Ok((connection, Box::pin(async { drop(driver.await) })))
}

/// Sends a request and returns the complete response. Invalid UTF-8 in its body is replaced.
pub(super) async fn send(connection: &mut Connection, request: Request<String>) -> io::Result<Response<String>> {
    connection.ready().await.map_err(io::Error::other)?;
    let (head, body) = connection.send_request(request.map(Full::from)).await.map_err(io::Error::other)?.into_parts();
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    Ok(Response::from_parts(head, String::from_utf8_lossy(&body).into_owned()))
}
