//! The frames of the RPC transport. On an external network, they are encoded with postcard.

use super::link_model::ConnectionId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A frame in flight.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum RpcFrame {
    Request(Arc<Request>),
    Reply(Arc<Reply>),
    /// A notification to the caller that this connection was closed.
    Close(ConnectionId),
}

/// A request frame.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    pub connection: ConnectionId,
    /// The call number, which is unique within the calling process. The reply carries the same number.
    pub call: u64,
    pub attempt_number: Option<u64>,
    #[serde(with = "serde_bytes")]
    pub payload: Vec<u8>,
}

/// A reply frame.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Reply {
    pub call: u64,
    #[serde(with = "serde_bytes")]
    pub payload: Vec<u8>,
}
