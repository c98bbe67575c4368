//! Requests between nodes, over TCP.
//!
//! A node opens one connection to each peer to which it sends requests. Many can be in flight on it, and the responses may come
//! in any order.
//!
//! * [`frame`]: what a connection carries.
//! * `client`: the addresses of the peers, and the connections to them.
//! * `server`: the connections from them.

pub(crate) mod client;
pub mod frame;
pub(crate) mod server;

use crate::data_dir::Identity;
use crate::listener::Stream;
use frame::{Frame, FrameCodec, PROTOCOL_VERSION, invalid_data};
use futures_util::{SinkExt, TryStreamExt};
use std::io;
use std::time::Duration;
use tokio_util::codec::Framed;

/// The time in which a connection must be established, and in which the other side must say who it is.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);

type Connection = Framed<Stream, FrameCodec>;

/// Exchanges identities over a new connection. Returns an error unless the other side belongs to the same cluster. Every cluster
/// has a node n1, so the numbers alone would let two groups in one room accept each other's messages.
async fn shake_hands(stream: Stream, own: &Identity) -> io::Result<(Connection, Identity)> {
    let mut connection = Framed::new(stream, FrameCodec::default());
    let hello = Frame::Hello {
        version: PROTOCOL_VERSION,
        identity: own.clone(),
    };
    connection.send(hello).await?;

    let other = match tokio::time::timeout(HANDSHAKE_TIMEOUT, connection.try_next()).await?? {
        Some(Frame::Hello { version, .. }) if version != PROTOCOL_VERSION => {
            return Err(invalid_data(format!(
                "it speaks version {version} of the protocol, and not {PROTOCOL_VERSION}"
            )));
        }
        Some(Frame::Hello { identity, .. }) => identity,
        Some(Frame::Message { .. }) => return Err(invalid_data("it has not said who it is")),
        None => return Err(io::ErrorKind::UnexpectedEof.into()),
    };

    if other.cluster != own.cluster || other.system != own.system {
        return Err(invalid_data(format!("it is {other}, and this is {own}")));
    }
    if other.node == own.node {
        return Err(invalid_data(format!("it is {} too", own.node)));
    }
    Ok((connection, other))
}
