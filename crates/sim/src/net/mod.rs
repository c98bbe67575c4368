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
//! [`crate::host::datagram`] for the effects of network faults. Readiness methods such as `readable` and `try_read`,
//! and kernel socket options, are not supported.
//!
//! With the `axum` feature, a [`TcpListener`] can be passed to `axum::serve`.

mod address;
#[cfg(feature = "axum")]
mod axum;
mod tcp;
mod udp;

pub use address::{ToSocketAddrs, lookup_host};
pub use tcp::{OwnedReadHalf, OwnedWriteHalf, ReadHalf, TcpListener, TcpStream, WriteHalf};
pub use udp::UdpSocket;
