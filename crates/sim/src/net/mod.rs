//! Sockets with the interface of `tokio::net`, for services that are tested as they are: import these in place of tokio's.
//!
//! ```ignore
//! #[cfg(not(feature = "simulation"))]
//! use tokio::net::{TcpListener, TcpStream};
//! #[cfg(feature = "simulation")]
//! use schism::net::{TcpListener, TcpStream};
//! ```
//!
//! They belong to the host whose code makes them, in a node and in a client alike. Hosts have their names from the scenario
//! (`n1:80`), and addresses; a node binds to `0.0.0.0`. What the network does to them is told in [`crate::host::stream`] and
//! [`crate::host::datagram`]. Not there: `readable`, `try_read` and their like, and options that only a kernel knows.
//!
//! * `address`: names and addresses of hosts. `tcp`, `udp`: the sockets.
//! * `axum` (feature `axum`): `axum::serve` over a [`TcpListener`].

mod address;
#[cfg(feature = "axum")]
mod axum;
mod tcp;
mod udp;

pub use address::{ToSocketAddrs, lookup_host};
pub use tcp::{OwnedReadHalf, OwnedWriteHalf, ReadHalf, TcpListener, TcpStream, WriteHalf};
pub use udp::UdpSocket;
