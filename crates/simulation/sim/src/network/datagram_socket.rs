//! UDP-like datagrams between hosts.
//!
//! A datagram may be delivered once, twice, late or never (see [`super::link_model`]), and the sender is not notified
//! of the outcome. A datagram sent to an unbound port is dropped. Fragmentation is not modelled.

pub use super::datagram_table::Datagram;
use super::datagram_table::{AddressedDatagram, Mailbox};
use super::link_model::DeliveryPolicy;
use super::message::{MessageMeta, OutgoingMessage};
use super::protocol_message::ProtocolMessage;
use super::sim_network::Network;
use crate::mutex::lock;
use schism_trace::{DropReason, HostId, MessageId, MessageKind};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The default message kind of datagrams in traces and fault filters.
const MESSAGE_KIND: MessageKind = MessageKind::Other;

/// Returns whether another datagram fits.
fn has_room(mailbox: &Mailbox) -> bool {
    let Some(capacity_bytes) = *lock(&mailbox.capacity_bytes) else {
        return true;
    };

    let used_bytes: usize = lock(&mailbox.arrived)
        .iter()
        .map(|(_, datagram)| allocated_bytes(datagram))
        .sum();
    used_bytes < capacity_bytes
}

/// Estimates the buffer that Linux allocates for a datagram. That, and not the payload, counts against the capacity.
fn allocated_bytes(datagram: &Datagram) -> usize {
    (datagram.bytes.len() + 400).next_power_of_two() + 256
}

/// A datagram socket bound to a port of a host.
pub struct DatagramSocket {
    network: Arc<Network>,
    host: HostId,
    port: u16,
    mailbox: Arc<Mailbox>,
}

impl Network {
    /// Queues a datagram that has arrived, or drops it if no socket can receive it.
    pub(super) fn deliver_datagram(&self, addressed: &AddressedDatagram, meta: &MessageMeta) {
        let AddressedDatagram { port, datagram } = addressed;
        match lock(&self.datagrams).bound.get(&(meta.to, *port)) {
            Some(mailbox) if mailbox.accepts(datagram.from, datagram.is_loopback) && has_room(mailbox) => {
                lock(&mailbox.arrived).push_back((*meta, datagram.clone()));
                mailbox.changed.notify_one();
            }
            _ => self
                .context
                .recorder()
                .record(meta.from, meta.drop_event(DropReason::Connection)),
        }
    }

    /// Binds a socket of `host` to `port`, or to a free ephemeral port. The socket receives only datagrams to `ip`,
    /// unless that is the unspecified address.
    pub(crate) fn bind_datagram_socket(
        self: &Arc<Self>,
        host: HostId,
        ip: IpAddr,
        port: Option<u16>,
    ) -> io::Result<DatagramSocket> {
        let mut table = lock(&self.datagrams);
        let port = match port {
            Some(port) => port,
            None => table.allocate_ephemeral_port(host).ok_or(io::ErrorKind::AddrInUse)?,
        };
        if table.bound.contains_key(&(host, port)) {
            return Err(io::ErrorKind::AddrInUse.into());
        }

        let mailbox = Arc::new(Mailbox::new(ip));
        table.bound.insert((host, port), mailbox.clone());

        Ok(DatagramSocket {
            network: self.clone(),
            host,
            port,
            mailbox,
        })
    }
}

impl DatagramSocket {
    /// Returns the local port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Sends a datagram to the given host and port.
    pub fn send(&self, bytes: &[u8], to: (HostId, u16)) {
        self.send_to(bytes, to, false);
    }

    /// Like [`DatagramSocket::send`], but can use the loopback interface.
    pub(crate) fn send_to(&self, bytes: &[u8], to: (HostId, u16), is_loopback: bool) {
        self.transmit(bytes, to, is_loopback, MESSAGE_KIND, None);
    }

    /// Like [`DatagramSocket::send`], but gives the datagram a kind for traces and fault filters. `cause` is the message
    /// that it responds to, if any.
    pub fn send_as(&self, kind: MessageKind, cause: Option<MessageId>, bytes: &[u8], to: (HostId, u16)) {
        self.transmit(bytes, to, false, kind, cause);
    }

    fn transmit(
        &self,
        bytes: &[u8],
        (to, port): (HostId, u16),
        is_loopback: bool,
        class: MessageKind,
        cause: Option<MessageId>,
    ) {
        if self.network.processes.is_halted(self.host) {
            return;
        }

        let network = &self.network;
        let from = self.host;
        let sent = network.record_send(OutgoingMessage {
            from,
            to,
            class,
            cause,
            payload: bytes,
            attempt_number: None,
        });

        let datagram = Datagram {
            message: sent.meta.message,
            from: (from, self.port),
            is_loopback,
            bytes: bytes.to_vec(),
        };
        let body = ProtocolMessage::Datagram(Arc::new(AddressedDatagram { port, datagram }));
        network.transmit(sent, DeliveryPolicy::Datagram, body);
    }

    /// Returns the only address from which the socket receives, if it has one.
    pub(crate) fn peer(&self) -> Option<SocketAddr> {
        *lock(&self.mailbox.peer)
    }

    /// Drops the datagrams that arrive from now on, unless they come from `peer`. With `None`, all are received.
    pub(crate) fn set_peer(&self, peer: Option<SocketAddr>) {
        *lock(&self.mailbox.peer) = peer;
    }

    /// Limits the memory for queued datagrams. Those that arrive while it is used up are dropped.
    pub(crate) fn set_capacity(&self, bytes: usize) {
        *lock(&self.mailbox.capacity_bytes) = Some(bytes);
    }

    /// Has the host of a datagram's destination report if the port is closed. See [`DatagramSocket::refusal`].
    pub(crate) fn expect_refusal(&self, (to, port): (HostId, u16), is_loopback: bool) {
        let network = &self.network;
        let mailbox = lock(&network.datagrams).bound.get(&(to, port)).cloned();
        let is_port_open = mailbox.is_some_and(|mailbox| mailbox.accepts((self.host, self.port), is_loopback));
        let is_reachable = network.has_power(to) && network.is_link_open(self.host, to);

        if is_reachable && !is_port_open {
            let report = ProtocolMessage::PortUnreachable(self.mailbox.clone());
            network
                .links
                .send_untraced(to, self.host, DeliveryPolicy::Datagram, report);
        }
    }

    /// Waits for the report of a closed port.
    pub(crate) async fn refusal(&self) {
        self.mailbox.refused.notified().await;
    }

    /// Waits for the next datagram.
    pub async fn receive(&self) -> Datagram {
        loop {
            let first = lock(&self.mailbox.arrived).pop_front();
            match first {
                Some((meta, datagram)) => {
                    if !self.network.processes.is_halted(self.host) {
                        self.network.context.recorder().record(self.host, meta.deliver_event());
                    }
                    return datagram;
                }
                None => self.mailbox.changed.notified().await,
            }
        }
    }
}

impl Drop for DatagramSocket {
    fn drop(&mut self) {
        lock(&self.network.datagrams).bound.remove(&(self.host, self.port));
    }
}
