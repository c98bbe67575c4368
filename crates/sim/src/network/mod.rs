//! The simulated network: links, and the RPCs, streams and datagrams that travel on them.
//!
//! * [`link_model`]: the simulator-independent model of one direction of a link.
//! * [`sim_network`]: all links of a simulated run. `delivery_decisions` applies message faults, and `external_network`
//!   connects to turmoil.
//! * [`rpc_transport`]: multiplexed RPCs with deadlines, reconnection and backoff, built on `rpc_types` and
//!   `connection_lifecycle`.
//! * [`stream`] and [`datagram_socket`]: byte streams and unreliable datagrams, for systems with their own protocol.
//!   [`stream_listener`] opens streams. `tcp_protocol` does the kernels' work for them, on `tcp_endpoint` and `tcp_options`.
//! * `connection_table`, `stream_table` and `datagram_table`: open connections, streams and listeners.
//! * [`ip_address`]: the IP address of each host.

mod connection_lifecycle;
pub(crate) mod connection_table;
pub mod datagram_socket;
pub(crate) mod datagram_table;
pub(crate) mod delivery_decisions;
pub(crate) mod external_network;
pub mod ip_address;
pub mod link_model;
pub mod rpc_transport;
mod rpc_types;
pub mod sim_network;
pub mod stream;
pub mod stream_listener;
pub(crate) mod stream_table;
mod tcp_endpoint;
mod tcp_options;
mod tcp_protocol;
