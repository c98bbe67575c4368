//! The network and disk interfaces for hosts that are real operating system processes.

use super::rpc_types::{RpcError, RpcHandler};
use schism_trace::{HostId, MessageKind};
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// An outgoing RPC.
#[derive(Debug)]
pub struct RpcCall {
    /// The caller.
    pub from: HostId,
    /// The callee.
    pub to: HostId,
    /// The message kind.
    pub kind: MessageKind,
    /// The request's payload.
    pub payload: Vec<u8>,
    /// The time for which the caller waits for a reply.
    pub deadline: Duration,
}

/// An RPC transport over real connections.
pub trait RealTransport: Send + Sync {
    /// Sends a request and waits for the reply.
    fn call(&self, call: RpcCall) -> Pin<Box<dyn Future<Output = Result<Vec<u8>, RpcError>> + Send + '_>>;

    /// Serves requests to `host` until its process ends.
    fn serve(&self, host: HostId, handler: RpcHandler) -> Pin<Box<dyn Future<Output = io::Result<()>> + '_>>;
}

/// The real network and disk that replace the simulated ones in this process.
pub struct RealIo {
    /// The RPC transport.
    pub transport: Arc<dyn RealTransport>,
    /// The data file of this process's node, or `None` in a client process.
    pub disk: Option<PathBuf>,
}
