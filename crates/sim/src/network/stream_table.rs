//! The TCP connections, timers and bound ports of a run.

use super::link_model::ConnectionId;
use super::tcp_endpoint::{Connection, Side};
use super::tcp_options::TcpOptions;
use crate::mutex::lock;
use schism_trace::HostId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::task::Waker;

/// A port of a host.
pub(crate) type Port = (HostId, u16);

pub(crate) type SharedConnection = Arc<Mutex<Connection>>;

#[derive(Default)]
pub(crate) struct StreamTable {
    pub ports: Mutex<Ports>,
    /// The connections for which a kernel may still have to act.
    pub connections: Mutex<BTreeMap<ConnectionId, SharedConnection>>,
    /// The timers, by time in nanoseconds. Those that are no longer needed expire without an effect.
    pub timers: Mutex<BTreeSet<(u64, ConnectionId, Side)>>,
}

#[derive(Default)]
pub(crate) struct Ports {
    /// The sockets on each port, oldest first.
    pub bound: BTreeMap<Port, Vec<Arc<Mutex<BoundSocket>>>>,
    /// The time until which a port has connections in `TIME_WAIT`, in nanoseconds.
    pub time_waits: BTreeMap<Port, u64>,
}

/// A socket that is bound to a port.
pub(crate) struct BoundSocket {
    pub ip: IpAddr,
    /// The options, which accepted connections inherit.
    pub options: TcpOptions,
    /// The number of connections that can wait to be accepted, or `None` if the socket does not listen.
    pub capacity: Option<usize>,
    /// Whether a full backlog refuses a connection. Otherwise it ignores the attempt, as Linux does by default.
    pub refuses_when_full: bool,
    /// The connections that wait to be accepted, each with the time at which its handshake completes.
    pub backlog: VecDeque<(u64, SharedConnection)>,
    /// The tasks that are waiting for a connection.
    pub acceptors: Vec<Waker>,
}

/// A message in flight to one end of a connection.
pub(crate) struct TcpPacket {
    pub connection: SharedConnection,
    pub to: Side,
    pub payload: Payload,
}

/// The content of a [`TcpPacket`].
#[derive(Clone)]
pub(crate) enum Payload {
    /// The segment with this number.
    Segment(u64, Vec<u8>),
    /// A reset that follows this number of segments.
    Reset(u64),
}

impl StreamTable {
    pub(crate) fn next_timer_ns(&self) -> Option<u64> {
        lock(&self.timers).first().map(|(due_ns, ..)| *due_ns)
    }

    /// Removes a timer that is due, and returns its connection unless that has ended.
    pub(crate) fn take_due_timer(&self, now_ns: u64) -> Option<(Option<SharedConnection>, Side)> {
        self.next_timer_ns().filter(|due_ns| *due_ns <= now_ns)?;
        let (_, id, side) = lock(&self.timers).pop_first()?;
        Some((lock(&self.connections).get(&id).cloned(), side))
    }
}
