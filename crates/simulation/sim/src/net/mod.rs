//! Sockets with the interface of `tokio::net`. The module `schism::net` exports them, and lists the differences.
//!
//! See [`crate::network::stream`] and [`crate::network::datagram_socket`] for the effects of network faults.

#[cfg(feature = "axum")]
mod axum_listener;
#[cfg(feature = "tonic")]
pub mod grpc;
#[cfg(feature = "hyper")]
pub mod http;
#[cfg(feature = "hyper")]
mod http_connector;
mod name_resolution;
pub mod tcp;
mod udp;

pub use crate::network::stream::TcpOptions;
pub use name_resolution::{ToSocketAddrs, lookup_host};
pub use tcp::{OwnedReadHalf, OwnedWriteHalf, ReadHalf, TcpListener, TcpSocket, TcpStream, WriteHalf};
pub use udp::UdpSocket;
