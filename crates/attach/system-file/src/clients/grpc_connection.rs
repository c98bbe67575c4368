//! gRPC calls with one request and one response, over HTTP/2.
//!
//! tonic's channel would add tasks, reconnection and a dozen crates to the five bytes of framing that these calls need.
//! h2 has no timeouts and sends no keep-alives.

use super::{ByteStream, LocalBoxFuture};
use bytes::Bytes;
use hyper::{HeaderMap, Request};
use prost::Message;
use std::error::Error;
use std::io;
use std::time::Duration;

/// The length of the prefix of a message: a flag for compression, and the message's length.
const PREFIX_BYTES: usize = 5;

pub(super) type Connection = h2::client::SendRequest<Bytes>;

/// Returns a connection over `stream`, and the task that drives it until it closes.
pub(super) async fn start(stream: impl ByteStream + 'static) -> io::Result<(Connection, LocalBoxFuture<'static, ()>)> {
    // By default, h2 forgets a cancelled call after a second of real time, which would make runs differ.
    let handshake = h2::client::Builder::new()
        .reset_stream_duration(Duration::MAX)
        .handshake(stream);
    let (connection, driver) = handshake.await.map_err(io::Error::other)?;
    // The driver's errors can be ignored, because calls report them too.
    Ok((connection, Box::pin(async { drop(driver.await) })))
}

/// Calls the method at `path`, such as `package.Service/Method`. Any status other than `OK` is an error.
pub(super) async fn call<R: Message + Default>(
    connection: &Connection,
    path: &str,
    request: impl Message,
) -> io::Result<R> {
    let body = exchange(connection.clone(), path, &request.encode_to_vec())
        .await
        .map_err(io::Error::other)?;
    Ok(R::decode(
        body.get(PREFIX_BYTES..).ok_or(io::ErrorKind::UnexpectedEof)?,
    )?)
}

/// Adds the prefix to an uncompressed message.
fn frame(message: &[u8]) -> Bytes {
    let length = (message.len() as u32).to_be_bytes();
    [&[0][..], &length, message].concat().into()
}

/// Sends one message, and returns the body of the response if its status is `OK`.
async fn exchange(connection: Connection, path: &str, message: &[u8]) -> Result<Vec<u8>, Box<dyn Error + Send + Sync>> {
    let request = Request::post(format!("http://store/{path}")).header("content-type", "application/grpc");
    let request = request.header("te", "trailers").body(())?;
    let ends_with_headers = false;
    let (response, mut request_body) = connection.ready().await?.send_request(request, ends_with_headers)?;
    let is_last_frame = true;
    request_body.send_data(frame(message), is_last_frame)?;

    let (head, mut response_body) = response.await?.into_parts();
    let mut body = Vec::new();
    while let Some(chunk) = response_body.data().await.transpose()? {
        response_body.flow_control().release_capacity(chunk.len())?;
        body.extend(chunk);
    }

    // A response without a message has its status in the headers.
    let status: HeaderMap = response_body.trailers().await?.unwrap_or(head.headers);
    let field = |name| {
        status
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    match field("grpc-status") {
        "0" => Ok(body),
        code => Err(format!("gRPC status {code}: {}", field("grpc-message")).into()),
    }
}
