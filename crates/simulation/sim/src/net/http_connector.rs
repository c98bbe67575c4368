//! A connector for `hyper_util`'s pooled client.
//!
//! This is a separate module because the pooled client depends on OS sockets, which are unavailable in WebAssembly
//! builds.

use crate::host::Host;
use crate::network::stream::Stream;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A connector that opens a simulated stream to the host and port of a URI, such as `http://n2:8080/`. The default port
/// is 80.
#[derive(Debug, Clone)]
pub struct HttpConnector {
    host: Host,
}

impl HttpConnector {
    /// Creates a connector that connects from `host`.
    pub fn new(host: Host) -> HttpConnector {
        HttpConnector { host }
    }
}

impl tower_service::Service<hyper::Uri> for HttpConnector {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<Stream>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: hyper::Uri) -> Self::Future {
        let host = self.host.clone();
        Box::pin(async move {
            let missing_host = || io::Error::new(io::ErrorKind::InvalidInput, format!("URI `{uri}` has no host"));
            let to = uri.host().ok_or_else(missing_host)?;
            host.connect(to, uri.port_u16().unwrap_or(80)).await.map(TokioIo::new)
        })
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}
