//! Support for hyper over simulated streams: a connector, an executor and the required stream traits.
//!
//! * For a server, serve `TokioIo::new(listener.accept().await)` with `http1::Builder::new().auto_date_header(false)`.
//!   The `Date` header must be disabled because it would contain the real time.
//! * For a client, use [`HttpConnector`] with `hyper_util`'s pooled client, or a [`Stream`](super::stream::Stream) with
//!   `hyper::client::conn`.
//! * For tonic, see `schism::host::grpc` (feature `tonic`).
//!
//! [`HostExecutor`] spawns the tasks of these libraries with [`Host::spawn`], so that a pause stops them.

use super::Host;
use std::future::Future;

#[cfg(feature = "hyper")]
pub use super::http_connector::HttpConnector;

/// A hyper executor that spawns futures as tasks of a host.
#[derive(Debug, Clone)]
pub struct HostExecutor {
    host: Host,
}

impl HostExecutor {
    /// Creates an executor for `host`.
    pub fn new(host: Host) -> HostExecutor {
        HostExecutor { host }
    }
}

impl<F> hyper::rt::Executor<F> for HostExecutor
where
    F: Future + 'static,
    F::Output: 'static,
{
    fn execute(&self, future: F) {
        self.host.spawn(future);
    }
}
