//! The simulated network: links, and the RPCs, streams and datagrams that travel on them.
//!
//! From the top layer down:
//!
//! * `receive_loop` passes arriving messages to their protocols, and `external_network` connects to turmoil.
//! * [`rpc_transport`]: multiplexed RPCs with deadlines, reconnection and backoff, built on `rpc_types` and
//!   `connection_lifecycle`.
//! * [`stream`] and [`datagram_socket`]: byte streams and unreliable datagrams, for systems with their own protocol.
//!   [`stream_listener`] opens streams. `tcp_protocol` does the kernels' work for them, on `tcp_endpoint` and `tcp_options`.
//! * [`sim_network`]: the state of the network, and sending. `delivery_decisions` applies message faults.
//! * `links`: all links of a simulated run. They carry a `protocol_message`, such as an `rpc_frame`.
//! * `connection_table`, `stream_table` and `datagram_table`: open connections, streams and listeners.
//! * `message`: the metadata of a message.
//! * [`link_model`]: the simulator-independent model of one direction of a link.
//! * [`ip_address`]: the IP address of each host.

mod connection_lifecycle;
mod connection_table;
pub mod datagram_socket;
mod datagram_table;
mod delivery_decisions;
mod external_network;
pub mod ip_address;
pub mod link_model;
mod links;
mod message;
pub(crate) mod protocol_message;
pub(crate) mod receive_loop;
mod rpc_frame;
pub mod rpc_transport;
mod rpc_types;
pub mod sim_network;
pub mod stream;
pub mod stream_listener;
mod stream_table;
mod tcp_endpoint;
mod tcp_options;
mod tcp_protocol;
