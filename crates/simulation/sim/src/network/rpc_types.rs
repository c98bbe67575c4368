//! Transport-independent types for RPC callers and handlers.

use schism_trace::{HostId, MessageKind};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

/// An error from an RPC that received no reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RpcError {
    /// The request was never written to a connection, so the peer cannot have received it.
    #[error("the peer could not be reached")]
    NotSent,
    /// The deadline expired. The peer may have handled the request, or may still do so.
    #[error("timed out waiting for a reply")]
    Deadline,
    /// The connection broke after the request was written. The peer may have handled it.
    #[error("the connection was lost")]
    Broken,
}

/// An RPC request, as received by a handler.
#[derive(Debug)]
pub struct RpcRequest {
    /// The caller.
    pub from: HostId,
    /// The message kind.
    pub kind: MessageKind,
    /// The request's payload.
    pub payload: Vec<u8>,
}

/// An RPC handler. If it returns `None`, no reply is sent, as if the request had been lost.
pub type RpcHandler = Rc<dyn Fn(RpcRequest) -> Pin<Box<dyn Future<Output = Option<Vec<u8>>>>>>;
