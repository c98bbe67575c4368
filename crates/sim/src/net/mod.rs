//! Drop-in replacements for the sockets of `tokio::net`, for testing a service without other changes.
//!
//! ```ignore
//! #[cfg(not(feature = "simulation"))]
//! use tokio::net::{TcpListener, TcpStream};
//! #[cfg(feature = "simulation")]
//! use schism::net::{TcpListener, TcpStream};
//! ```
//!
//! A socket belongs to the host whose code creates it, whether a node or a client. Hosts have IP addresses and take
//! their names from the scenario (`n1:80`); a node binds to `0.0.0.0`. See [`crate::host::stream`] and
//! [`crate::host::datagram_socket`] for the effects of network faults. Readiness methods such as `readable` and `try_read`,
//! and kernel socket options, are not supported.
//!
//! With the `axum_listener` feature, a [`TcpListener`] can be passed to `axum_listener::serve`.

#[cfg(feature = "axum")]
mod axum_listener;
mod name_resolution;
mod tcp;
mod udp;

pub use name_resolution::{ToSocketAddrs, lookup_host};
pub use tcp::{OwnedReadHalf, OwnedWriteHalf, ReadHalf, TcpListener, TcpStream, WriteHalf};
pub use udp::UdpSocket;
