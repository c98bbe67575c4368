//! Serves the connections from other nodes.

use super::frame::{Frame, invalid_data};
use super::shake_hands;
use crate::listener::Stream;
use crate::store::Store;
use futures_util::{StreamExt, TryStreamExt};
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// The number of connections from peers that may be open.
pub(crate) const MAX_CONNECTIONS: u32 = 64;
/// The number of requests of one connection that are handled at a time. Further ones are not read.
const MAX_CONCURRENT_REQUESTS: usize = 256;
/// The silence after which a connection is closed. A peer behind a broken link cannot close it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Passes the requests of one connection to `store`. Any error closes this connection, and no other.
pub(crate) async fn serve(mut stream: Stream, store: Rc<Store>) {
    let Ok(remote) = stream.get_ref().peer_addr() else {
        return;
    };
    let node = store.identity().node;
    stream.as_mut().set_read_timeout_pinned(Some(IDLE_TIMEOUT));

    match respond(stream, &store).await {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!("{node} has refused a connection from {}: {error}", remote.ip());
        }
        Err(error) => tracing::debug!("a connection from {remote} to {node} has ended: {error}"),
        Ok(()) => {}
    }
}

async fn respond(stream: Stream, store: &Store) -> io::Result<()> {
    let (connection, peer) = shake_hands(stream, store.identity()).await?;
    let (responses, requests) = connection.split();

    let handle = async |request| {
        let Frame::Message { call, payload } = request else {
            return Err(invalid_data("it has said twice who it is"));
        };
        let response = store.handle(peer.node, &payload).await;
        let payload = response
            .ok_or_else(|| invalid_data("a request could not be handled"))?
            .into();
        Ok(Frame::Message { call, payload })
    };

    requests
        .map_ok(&handle)
        .try_buffer_unordered(MAX_CONCURRENT_REQUESTS)
        .forward(responses)
        .await
}
