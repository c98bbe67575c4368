//! Drop-in replacements for the sockets of `tokio::net`, for testing a service without other changes.
//!
//! ```ignore
//! #[cfg(not(feature = "simulation"))]
//! use tokio::net::{TcpListener, TcpStream};
//! #[cfg(feature = "simulation")]
//! use schism::net::{TcpListener, TcpStream};
//! ```
//!
//! A socket belongs to the node or client host whose code creates it. Each host has an IP address and a name from the
//! scenario, so `n1:80` is a valid address. A node binds to `0.0.0.0`. See [`crate::host::stream`] and
//! [`crate::host::datagram_socket`] for the effects of network faults.
//!
//! Kernel socket options are not supported, and neither are readiness methods such as `readable` and `try_read`.
//!
//! With the `axum` feature, a [`TcpListener`] can be passed to `axum::serve`.

#[cfg(feature = "axum")]
mod axum_listener;
mod name_resolution;
mod tcp;
mod udp;

pub use name_resolution::{ToSocketAddrs, lookup_host};
pub use tcp::{OwnedReadHalf, OwnedWriteHalf, ReadHalf, TcpListener, TcpStream, WriteHalf};
pub use udp::UdpSocket;
