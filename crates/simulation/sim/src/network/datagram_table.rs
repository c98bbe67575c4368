//! The bound datagram ports of a run and their receive queues.

use super::ip_address::{interface_address, listens_on_interface};
use super::message::MessageMeta;
use crate::mutex::lock;
use litemap::LiteMap;
use schism_trace::{HostId, MessageId};
use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;

const FIRST_EPHEMERAL_PORT: u16 = 32_768;

/// The datagram sockets of a run, by host and port.
#[derive(Default)]
pub(crate) struct DatagramTable {
    pub bound: BTreeMap<(HostId, u16), Arc<Mailbox>>,
    /// The next ephemeral port to try on each host.
    next_ephemeral: LiteMap<HostId, u16>,
}

impl DatagramTable {
    /// Returns the next free ephemeral port of `host`. Ports are used in a cycle.
    pub(super) fn allocate_ephemeral_port(&mut self, host: HostId) -> Option<u16> {
        let first = self.next_ephemeral.get(&host).copied().unwrap_or(FIRST_EPHEMERAL_PORT);
        let mut candidates = (first..=u16::MAX).chain(FIRST_EPHEMERAL_PORT..first);
        let port = candidates.find(|port| !self.bound.contains_key(&(host, *port)))?;

        let next = port.checked_add(1).unwrap_or(FIRST_EPHEMERAL_PORT);
        self.next_ephemeral.insert(host, next);
        Some(port)
    }
}

/// The receive queue of a port.
pub(crate) struct Mailbox {
    /// The address that the socket is bound to.
    pub ip: IpAddr,
    /// The address that the socket is connected to.
    pub peer: Mutex<Option<SocketAddr>>,
    /// The datagrams in order of arrival.
    pub arrived: Mutex<VecDeque<(MessageMeta, Datagram)>>,
    pub changed: Notify,
    /// The memory for queued datagrams, in bytes, if it is limited.
    pub capacity_bytes: Mutex<Option<usize>>,
    /// Notified when the peer's port turns out to be closed.
    pub refused: Notify,
}

impl Mailbox {
    pub(super) fn new(ip: IpAddr) -> Mailbox {
        Mailbox {
            ip,
            peer: Mutex::default(),
            arrived: Mutex::default(),
            changed: Notify::new(),
            capacity_bytes: Mutex::default(),
            refused: Notify::new(),
        }
    }

    /// Returns whether the socket receives what this host and port send to it. A connected socket receives only from
    /// its peer.
    pub(super) fn accepts(&self, (host, port): (HostId, u16), is_loopback: bool) -> bool {
        let sender = SocketAddr::new(interface_address(host, is_loopback), port);
        listens_on_interface(self.ip, is_loopback) && lock(&self.peer).is_none_or(|peer| peer == sender)
    }
}

/// A datagram in flight and its destination port.
pub(crate) struct AddressedDatagram {
    pub port: u16,
    pub datagram: Datagram,
}

/// A received datagram.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Datagram {
    /// The ID of the message in the trace.
    pub message: MessageId,
    /// The sender's host and port.
    pub from: (HostId, u16),
    /// Whether the datagram was sent to a loopback address.
    pub is_loopback: bool,
    /// The payload.
    pub bytes: Vec<u8>,
}
