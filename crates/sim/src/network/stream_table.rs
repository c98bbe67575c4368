//! The shared state of byte streams: one pipe per direction, and the backlog of each listener.

use super::link_model::ConnectionId;
use super::sim_network::MessageMeta;
use schism_trace::HostId;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::task::Waker;

/// A port of a host.
pub(crate) type Port = (HostId, u16);

/// The stream listeners of a run.
#[derive(Default)]
pub(crate) struct StreamTable {
    pub listeners: Mutex<BTreeMap<Port, Arc<Mutex<Backlog>>>>,
}

/// The connections that are waiting to be accepted on a port.
pub(crate) struct Backlog {
    pub waiting: VecDeque<PendingConnection>,
    /// The address that the listener is bound to.
    pub ip: IpAddr,
    /// Whether a full backlog refuses a connection. Otherwise it ignores the attempt, as Linux does by default.
    pub refuses_when_full: bool,
    /// The tasks that are waiting for a connection.
    pub acceptors: Vec<Waker>,
}

/// A connection that is waiting to be accepted.
pub(crate) struct PendingConnection {
    /// The time at which the handshake completes.
    pub ready_ns: u64,
    pub caller: HostId,
    pub is_loopback: bool,
    pub connection_id: ConnectionId,
    /// The pipes from and to the caller.
    pub incoming: Arc<Mutex<Pipe>>,
    pub outgoing: Arc<Mutex<Pipe>>,
}

/// One direction of a connection.
#[derive(Default)]
pub(crate) struct Pipe {
    /// The numbers of segments sent and fully read.
    pub sent: u64,
    pub read: u64,
    /// Unread segments, by sequence number. A segment that arrives early waits for its predecessors.
    pub arrived: BTreeMap<u64, ReceivedSegment>,
    /// The number of bytes written but not yet read.
    pub unread: usize,
    pub reader: Option<Waker>,
    pub writer: Option<Waker>,
    /// Whether the reader has closed the connection.
    pub is_closed: bool,
    /// Whether the writer has learned that the reader is gone.
    pub is_reset: bool,
    /// Whether the reader gets an error before the end of the stream.
    pub ends_with_reset: bool,
}

/// A received segment. An empty segment marks the end of the stream.
pub(crate) struct ReceivedSegment {
    pub bytes: Vec<u8>,
    /// The number of bytes already read.
    pub read: usize,
    pub meta: MessageMeta,
    /// Whether the delivery event has been recorded.
    pub is_delivered: bool,
}
