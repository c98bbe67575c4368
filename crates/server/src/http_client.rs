//! Sends one HTTP request to a node, and tells whether a failed one may have arrived.

use crate::address::Address;
use crate::http::COMMAND_TIMEOUT;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::header::HOST;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use std::error::Error;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The time for connecting. A response may take this long in addition to the node's own timeout.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    /// The node cannot have received the request.
    #[error("cannot connect: {0}")]
    NotSent(String),
    /// The node may have received the request.
    #[error("no response: {0}")]
    NoResponse(String),
}

/// Sends `request` to `address` on a new connection.
pub(crate) async fn send(address: &Address, request: Request<Bytes>) -> Result<Response<Bytes>, SendError> {
    let connecting = TcpStream::connect((address.host(), address.client_port()));
    let stream = within(NETWORK_TIMEOUT, connecting).await.map_err(SendError::NotSent)?;

    let exchanging = exchange(stream, address, request);
    within(COMMAND_TIMEOUT + NETWORK_TIMEOUT, exchanging)
        .await
        .map_err(SendError::NoResponse)
}

async fn within<T>(limit: Duration, future: impl Future<Output = Result<T, impl ToString>>) -> Result<T, String> {
    match timeout(limit, future).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err("timed out".to_owned()),
    }
}

async fn exchange(
    stream: TcpStream,
    address: &Address,
    mut request: Request<Bytes>,
) -> Result<Response<Bytes>, Box<dyn Error>> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::task::spawn_local(connection);

    request.headers_mut().insert(HOST, address.to_string().try_into()?);
    let (head, body) = sender.send_request(request.map(Full::new)).await?.into_parts();
    Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
}
