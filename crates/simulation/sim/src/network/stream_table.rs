//! The TCP connections, timers and bound ports of a run.

use super::link_model::ConnectionId;
use super::tcp_endpoint::{Connection, Side};
use super::tcp_options::TcpOptions;
use crate::mutex::lock;
use schism_trace::HostId;
use schism_trace::time::TrueTime;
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
    /// The timers, earliest first. Those that are no longer needed expire without an effect.
    pub timers: Mutex<BTreeSet<Timer>>,
}

/// A time at which a kernel must act on its end of a connection.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timer {
    pub due: TrueTime,
    pub connection: ConnectionId,
    pub side: Side,
}

#[derive(Default)]
pub(crate) struct Ports {
    /// The sockets on each port, oldest first.
    pub bound: BTreeMap<Port, Vec<Arc<Mutex<BoundSocket>>>>,
    /// The time until which a port has connections in `TIME_WAIT`.
    pub time_waits: BTreeMap<Port, TrueTime>,
}

impl Ports {
    pub(super) fn sockets(&self, port: Port) -> &[Arc<Mutex<BoundSocket>>] {
        self.bound.get(&port).map_or(&[], Vec::as_slice)
    }
}

/// A connection that waits to be accepted.
pub(crate) struct PendingConnection {
    /// The time at which the handshake completes.
    pub ready_at: TrueTime,
    pub connection: SharedConnection,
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
    pub backlog: VecDeque<PendingConnection>,
    /// The tasks that are waiting for a connection.
    pub acceptors: Vec<Waker>,
}

impl BoundSocket {
    /// Creates a socket that does not listen yet.
    pub(super) fn new(ip: IpAddr, options: TcpOptions) -> BoundSocket {
        BoundSocket {
            ip,
            options,
            capacity: None,
            refuses_when_full: false,
            backlog: VecDeque::new(),
            acceptors: Vec::new(),
        }
    }

    /// Returns whether the backlog is full, and a new attempt is therefore refused.
    pub(super) fn refuses_attempts(&self) -> bool {
        self.refuses_when_full && self.backlog.len() >= self.capacity.unwrap_or(0)
    }

    /// Returns whether the backlog is full of established connections, and a new attempt therefore gets no response.
    pub(super) fn ignores_attempts(&self, now: TrueTime) -> bool {
        let established = self.backlog.iter().filter(|pending| pending.ready_at <= now);
        !self.refuses_when_full && established.count() >= self.capacity.unwrap_or(0)
    }

    /// Adds a connection to the backlog, and wakes the tasks that wait for one.
    pub(super) fn enqueue(&mut self, pending: PendingConnection) {
        self.backlog.push_back(pending);
        for acceptor in self.acceptors.drain(..) {
            acceptor.wake();
        }
    }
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
    pub(crate) fn next_timer(&self) -> Option<TrueTime> {
        lock(&self.timers).first().map(|timer| timer.due)
    }

    /// Removes the earliest timer if it is due.
    pub(crate) fn take_due_timer(&self, now: TrueTime) -> Option<Timer> {
        if self.next_timer()? > now {
            return None;
        }

        lock(&self.timers).pop_first()
    }
}
