//! Drop-in replacements for the sockets of `tokio::net`, for testing a service without other changes.
//!
//! ```
//! #[cfg(not(feature = "simulation"))]
//! use tokio::net::{TcpListener, TcpStream};
//! #[cfg(feature = "simulation")]
//! use schism::net::{TcpListener, TcpStream};
//! ```
//!
//! A socket belongs to the node or client host whose code creates it. Each host has an IP address and a name from the
//! scenario, so `n1:80` is a valid address. A node binds to `0.0.0.0`.
//!
//! # Differences from `tokio::net`
//!
//! One conformance suite runs on both these sockets and tokio's on Linux. The following differences are deliberate:
//!
//! * Options other than `set_nodelay` are fields of [`TcpOptions`]. There are no readiness methods (`readable`,
//!   `try_read`), `poll_` methods, `peek` or `reunite`.
//! * A host has one IPv4 address and one loopback address, of which `::1` is an alias.
//! * Buffers do not grow under load, as those of Linux do. A deadlock between two writers therefore appears with smaller
//!   messages.
//!
//! With the `axum` feature, a [`TcpListener`] can be passed to `axum::serve`. The modules `http` (feature `hyper`)
//! and `grpc` (feature `tonic`) run hyper and tonic over simulated streams.

#[cfg(feature = "tonic")]
pub use schism_sim::net::grpc;
#[cfg(feature = "hyper")]
pub use schism_sim::net::http;
pub use schism_sim::net::{TcpListener, TcpOptions, TcpSocket, TcpStream, ToSocketAddrs, UdpSocket, lookup_host};
pub use schism_sim::network::stream::Stream;
pub use schism_sim::network::stream_listener::StreamListener;

/// The halves of a [`TcpStream`].
pub mod tcp {
    pub use schism_sim::net::tcp::{OwnedReadHalf, OwnedWriteHalf, ReadHalf, WriteHalf};
}
