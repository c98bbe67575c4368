//! The task of a process that passes each arriving message to its protocol.

use super::links::ArrivalTimer;
use super::protocol_message::ProtocolMessage;
use super::rpc_transport::RpcTransport;
use super::sim_network::Network;
use schism_trace::HostId;
use std::future::poll_fn;
use std::sync::Arc;

/// Delivers incoming messages to `host` until its process ends. `transport` is the RPC transport of that process.
pub(crate) async fn receive_loop(network: Arc<Network>, host: HostId, transport: Arc<RpcTransport>) {
    let mut timer = ArrivalTimer::default();
    loop {
        let (meta, body) = poll_fn(|context| network.links.poll_arrival(host, context, &mut timer)).await;
        match body {
            ProtocolMessage::Rpc(frame) => transport.deliver(frame, &meta),
            ProtocolMessage::Tcp(packet) => network.deliver_tcp(&packet, &meta),
            ProtocolMessage::Datagram(datagram) => network.deliver_datagram(&datagram, &meta),
            ProtocolMessage::PortUnreachable(mailbox) => mailbox.refused.notify_one(),
            ProtocolMessage::Custom(body) => body.on_delivery(&meta),
        }
    }
}
