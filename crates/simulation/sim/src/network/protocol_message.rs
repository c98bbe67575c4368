//! The content of a message in flight. The links carry it unchanged, and `receive_loop` passes it to its protocol.

use super::datagram_table::{AddressedDatagram, Mailbox};
use super::message::MessageBody;
use super::rpc_frame::RpcFrame;
use super::stream_table::TcpPacket;
use std::sync::Arc;

/// A message of one of the network's protocols. Both copies of a duplicated message share their data.
#[derive(Clone)]
pub(crate) enum ProtocolMessage {
    Rpc(RpcFrame),
    Tcp(Arc<TcpPacket>),
    Datagram(Arc<AddressedDatagram>),
    /// An ICMP message, which reports to the socket with this mailbox that a port is closed.
    PortUnreachable(Arc<Mailbox>),
    Custom(Arc<dyn MessageBody>),
}
