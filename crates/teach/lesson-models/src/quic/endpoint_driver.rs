//! Drives the sans-I/O state machines of `quinn-proto` with a simulated host's datagrams, tasks and clock.
//!
//! Each endpoint has one task, which feeds it incoming datagrams and timer events, sends its outgoing datagrams, and
//! wakes the tasks that are waiting for its events.

use bytes::BytesMut;
use quinn_proto::{
    ClientConfig, ConnectionError, ConnectionHandle, DatagramEvent, Dir, Event, StreamEvent, StreamId, Transmit,
};
use schism_sim::host::Host;
use schism_sim::network::datagram_socket::{Datagram, DatagramSocket};
use schism_sim::network::ip_address::{host_address, host_at_address};
use schism_trace::HostId;
use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, VecDeque};
use std::future::{pending, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;
use tokio::sync::Notify;

/// A QUIC endpoint: one socket and all of its connections. It lives until its process exits.
#[derive(Clone)]
pub struct QuicEndpoint(Rc<SharedEndpoint>);

struct SharedEndpoint {
    socket: DatagramSocket,
    state: RefCell<EndpointState>,
    /// Notified when a task writes to a stream or otherwise produces data to send.
    changed: Notify,
}

struct EndpointState {
    proto: quinn_proto::Endpoint,
    connections: BTreeMap<usize, Rc<RefCell<ConnectionState>>>,
    /// The incoming connections that have not been accepted yet.
    incoming: VecDeque<Rc<RefCell<ConnectionState>>>,
    accepting: Option<Waker>,
}

/// The state of one connection.
struct ConnectionState {
    proto: quinn_proto::Connection,
    is_established: bool,
    lost: Option<ConnectionError>,
    waiting: BTreeMap<Interest, Vec<Waker>>,
}

/// The event that a task is waiting for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Interest {
    /// The handshake has completed.
    Established,
    /// The peer has opened a stream.
    Accept(Dir),
    /// The peer allows another stream to be opened.
    Open(Dir),
    /// The stream is readable.
    Read(StreamId),
    /// The stream is writable.
    Write(StreamId),
}

/// Returns the simulated time. tokio's clock is paused and is advanced only by the simulator.
fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

fn socket_address((host, port): (HostId, u16)) -> SocketAddr {
    SocketAddr::from((host_address(host), port))
}

impl QuicEndpoint {
    /// Binds an endpoint to a port of a host, or to any free port if `port` is `None`.
    ///
    /// # Errors
    /// Returns an error if the socket cannot be bound; see [`Host::bind_datagram_socket`].
    pub(super) fn bind(host: &Host, port: Option<u16>, proto: quinn_proto::Endpoint) -> io::Result<QuicEndpoint> {
        let state = EndpointState {
            proto,
            connections: BTreeMap::new(),
            incoming: VecDeque::new(),
            accepting: None,
        };
        let socket = host.bind_datagram_socket(port)?;
        let shared = Rc::new(SharedEndpoint {
            socket,
            state: RefCell::new(state),
            changed: Notify::new(),
        });

        host.spawn(drive(shared.clone()));
        Ok(QuicEndpoint(shared))
    }

    /// Connects to a server whose certificate is for `name`.
    ///
    /// # Errors
    /// Returns an error if the handshake fails.
    pub(super) async fn connect(
        &self,
        config: ClientConfig,
        to: (HostId, u16),
        name: &str,
    ) -> io::Result<QuicConnection> {
        let connection_state = {
            let mut state = self.0.state.borrow_mut();
            let to = socket_address(to);
            let connected = state.proto.connect(now(), config, to, name).map_err(io::Error::other)?;
            state.add(connected)
        };
        // Wake the driver task, which sends the first packet.
        self.0.changed.notify_one();

        let connection = QuicConnection {
            shared: self.0.clone(),
            state: connection_state,
        };
        connection.established().await?;
        Ok(connection)
    }

    /// Accepts the next incoming connection, whose handshake has not completed yet.
    pub async fn accept(&self) -> QuicConnection {
        let connection_state = poll_fn(|context| {
            let mut state = self.0.state.borrow_mut();
            if let Some(connection_state) = state.incoming.pop_front() {
                return Poll::Ready(connection_state);
            }
            state.accepting = Some(context.waker().clone());
            Poll::Pending
        });
        QuicConnection {
            shared: self.0.clone(),
            state: connection_state.await,
        }
    }
}

impl EndpointState {
    fn add(&mut self, (handle, proto): (ConnectionHandle, quinn_proto::Connection)) -> Rc<RefCell<ConnectionState>> {
        let connection_state = ConnectionState {
            proto,
            is_established: false,
            lost: None,
            waiting: BTreeMap::new(),
        };
        let connection_state = Rc::new(RefCell::new(connection_state));
        self.connections.insert(handle.0, connection_state.clone());
        connection_state
    }
}

async fn drive(shared: Rc<SharedEndpoint>) {
    loop {
        let deadline = shared.poll_connections();
        let timer = async {
            match deadline {
                Some(at) => tokio::time::sleep_until(at.into()).await,
                None => pending().await,
            }
        };

        tokio::select! {
            // Poll in a fixed order to keep runs deterministic.
            biased;
            datagram = shared.socket.receive() => shared.handle_datagram(&datagram),
            () = shared.changed.notified() => {}
            () = timer => {}
        }
    }
}

impl SharedEndpoint {
    /// Passes an incoming datagram to the endpoint.
    fn handle_datagram(&self, datagram: &Datagram) {
        let mut state = self.state.borrow_mut();
        let mut buffer = Vec::new();
        let from = socket_address(datagram.from);
        let bytes = BytesMut::from(&datagram.bytes[..]);

        let local_ip = None;
        let ecn_codepoint = None;
        // quinn writes any immediate response to `buffer`.
        match state
            .proto
            .handle(now(), from, local_ip, ecn_codepoint, bytes, &mut buffer)
        {
            Some(DatagramEvent::ConnectionEvent(handle, event)) => {
                if let Some(connection_state) = state.connections.get(&handle.0) {
                    connection_state.borrow_mut().proto.handle_event(event);
                }
            }
            Some(DatagramEvent::NewConnection(incoming)) => self.accept_or_refuse(&mut state, incoming, &mut buffer),
            Some(DatagramEvent::Response(response)) => self.send(&response, &buffer),
            None => {}
        }
    }

    /// Queues a new connection for the accepting task, or sends the refusal that quinn writes to `buffer`.
    fn accept_or_refuse(&self, state: &mut EndpointState, incoming: quinn_proto::Incoming, buffer: &mut Vec<u8>) {
        match state.proto.accept(incoming, now(), buffer, None) {
            Ok(accepted) => {
                let connection_state = state.add(accepted);
                state.incoming.push_back(connection_state);
                if let Some(waker) = state.accepting.take() {
                    waker.wake();
                }
            }
            Err(refused) => {
                if let Some(response) = &refused.response {
                    self.send(response, buffer);
                }
            }
        }
    }

    fn send(&self, transmit: &Transmit, bytes: &[u8]) {
        let SocketAddr::V4(to) = transmit.destination else {
            unreachable!("quinn was given only IPv4 addresses")
        };
        self.socket
            .send(&bytes[..transmit.size], (host_at_address(*to.ip()), to.port()));
    }

    /// Processes the pending work of every connection, and returns the next timer deadline.
    fn poll_connections(&self) -> Option<Instant> {
        let EndpointState {
            proto: endpoint,
            connections,
            ..
        } = &mut *self.state.borrow_mut();

        let mut next_deadline: Option<Instant> = None;
        for (handle, connection_state) in connections.iter() {
            let connection_state = &mut *connection_state.borrow_mut();
            if connection_state.proto.poll_timeout().is_some_and(|at| at <= now()) {
                connection_state.proto.handle_timeout(now());
            }
            self.flush_connection(ConnectionHandle(*handle), endpoint, connection_state);

            if let Some(deadline) = connection_state.proto.poll_timeout()
                && next_deadline.is_none_or(|earliest| deadline < earliest)
            {
                next_deadline = Some(deadline);
            }
        }

        connections.retain(|_, connection_state| !connection_state.borrow().proto.is_drained());
        next_deadline
    }

    /// Sends a connection's pending datagrams and dispatches its events to the endpoint and to waiting tasks, until
    /// there are none left.
    fn flush_connection(
        &self,
        handle: ConnectionHandle,
        endpoint: &mut quinn_proto::Endpoint,
        connection_state: &mut ConnectionState,
    ) {
        const DATAGRAMS_PER_TRANSMIT: usize = 1;

        let mut packet = Vec::new();
        let mut made_progress = true;
        while made_progress {
            made_progress = false;

            while let Some(transmit) = connection_state
                .proto
                .poll_transmit(now(), DATAGRAMS_PER_TRANSMIT, &mut packet)
            {
                self.send(&transmit, &packet);
                packet.clear();
            }

            while let Some(event) = connection_state.proto.poll_endpoint_events() {
                if let Some(reply) = endpoint.handle_event(handle, event) {
                    // The endpoint's reply may give the connection more to send.
                    connection_state.proto.handle_event(reply);
                    made_progress = true;
                }
            }

            while let Some(event) = connection_state.proto.poll() {
                connection_state.dispatch(event);
            }
        }
    }
}

impl ConnectionState {
    fn dispatch(&mut self, event: Event) {
        match event {
            Event::Connected => {
                self.is_established = true;
                self.wake(Interest::Established);
            }
            Event::ConnectionLost { reason } => self.mark_lost(reason),
            Event::Stream(StreamEvent::Opened { dir }) => self.wake(Interest::Accept(dir)),
            Event::Stream(StreamEvent::Available { dir }) => self.wake(Interest::Open(dir)),
            Event::Stream(StreamEvent::Readable { id }) => self.wake(Interest::Read(id)),
            Event::Stream(StreamEvent::Writable { id } | StreamEvent::Stopped { id, .. }) => {
                self.wake(Interest::Write(id));
            }
            Event::Stream(StreamEvent::Finished { .. })
            | Event::HandshakeDataReady
            | Event::DatagramReceived
            | Event::DatagramsUnblocked => {}
        }
    }

    fn wake(&mut self, interest: Interest) {
        let wakers = self.waiting.remove(&interest).unwrap_or_default();
        for waker in wakers {
            waker.wake();
        }
    }

    /// Marks the connection as lost and wakes all waiting tasks.
    fn mark_lost(&mut self, reason: ConnectionError) {
        self.lost.get_or_insert(reason);
        let waiting = std::mem::take(&mut self.waiting);
        for waker in waiting.into_values().flatten() {
            waker.wake();
        }
    }
}

/// A cloneable handle to one end of a QUIC connection.
#[derive(Clone)]
pub struct QuicConnection {
    shared: Rc<SharedEndpoint>,
    state: Rc<RefCell<ConnectionState>>,
}

impl QuicConnection {
    /// Waits for the handshake to complete.
    ///
    /// # Errors
    /// Returns an error if the handshake fails.
    pub async fn established(&self) -> Result<(), ConnectionError> {
        poll_fn(|context| {
            let is_established = self.state.borrow().is_established;
            self.poll(context, Interest::Established, |_| is_established.then_some(()))
        })
        .await
    }

    /// Calls `get` on the connection. If `get` returns `None`, the task is woken when the event given by `interest`
    /// occurs. Data that arrived before the connection was lost is still returned.
    pub(super) fn poll<T>(
        &self,
        context: &Context<'_>,
        interest: Interest,
        get: impl FnOnce(&mut quinn_proto::Connection) -> Option<T>,
    ) -> Poll<Result<T, ConnectionError>> {
        let connection_state = &mut *self.state.borrow_mut();
        if let Some(value) = get(&mut connection_state.proto) {
            self.shared.changed.notify_one();
            return Poll::Ready(Ok(value));
        }
        if let Some(lost) = &connection_state.lost {
            return Poll::Ready(Err(lost.clone()));
        }

        let waiting = connection_state.waiting.entry(interest).or_default();
        if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
            waiting.push(context.waker().clone());
        }
        Poll::Pending
    }

    /// Borrows the connection's state machine. Any resulting data is sent when the task yields.
    pub(super) fn proto(&self) -> RefMut<'_, quinn_proto::Connection> {
        self.shared.changed.notify_one();
        RefMut::map(self.state.borrow_mut(), |connection_state| &mut connection_state.proto)
    }

    /// Closes the connection.
    pub(super) fn close(&self, code: u64, reason: &[u8]) {
        let code = super::error_code(code);
        self.proto().close(now(), code, reason.to_vec().into());
        self.state.borrow_mut().mark_lost(ConnectionError::LocallyClosed);
    }
}
