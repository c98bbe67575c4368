//! The frames of the RPC transport, and their wire format.

use super::link_model::ConnectionId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A frame in flight.
#[derive(Clone)]
pub(crate) enum RpcFrame {
    Request(Arc<Request>),
    Reply(Arc<Reply>),
    /// A notification to the caller that this connection was closed.
    Close(ConnectionId),
}

/// A request frame.
#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub connection: ConnectionId,
    /// The call number, which is unique within the calling process. The reply carries the same number.
    pub call: u64,
    pub attempt_number: Option<u64>,
    #[serde(with = "serde_bytes")]
    pub payload: Vec<u8>,
}

/// A reply frame.
#[derive(Serialize, Deserialize)]
pub(crate) struct Reply {
    pub call: u64,
    #[serde(with = "serde_bytes")]
    pub payload: Vec<u8>,
}

/// The wire format of a frame. The type is generic so that a frame can be encoded by reference.
#[derive(Serialize, Deserialize)]
enum WireFrame<Q, R> {
    Request(Q),
    Reply(R),
}

impl RpcFrame {
    /// Returns the wire encoding of a request or a reply. Other frames never travel on an external network.
    pub(super) fn encode(&self) -> Option<Vec<u8>> {
        let (frame, payload) = match self {
            RpcFrame::Request(request) => (WireFrame::Request(&**request), &request.payload),
            RpcFrame::Reply(reply) => (WireFrame::Reply(&**reply), &reply.payload),
            RpcFrame::Close(_) => return None,
        };
        // Reserve space for the other fields too, so that the vector is allocated only once.
        postcard::to_extend(&frame, Vec::with_capacity(payload.len() + 64)).ok()
    }

    /// Decodes the result of [`RpcFrame::encode`].
    pub(super) fn decode(bytes: &[u8]) -> Option<RpcFrame> {
        Some(match postcard::from_bytes::<WireFrame<Request, Reply>>(bytes).ok()? {
            WireFrame::Request(request) => RpcFrame::Request(Arc::new(request)),
            WireFrame::Reply(reply) => RpcFrame::Reply(Arc::new(reply)),
        })
    }
}
