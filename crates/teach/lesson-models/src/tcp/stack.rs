//! The TCP stack of one host. The stack routes each segment to its connection. It also holds the kernel state that the
//! per-connection state machines do not track: ephemeral ports, the SYN and accept queues, and connections in
//! TIME-WAIT.
//!
//! The stack is sans-I/O: it takes the time and incoming packets, and returns outgoing packets.

use super::events::{SocketId, TcpError, TcpEvent, TcpLogEntry};
use super::segment::{Segment, TcpEndpoint};
use super::settings::TcpSettings;
use super::state_machine::{State, TcpStateMachine};
use schism_trace::rng;
use schism_trace::time::TrueTime;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::Ipv4Addr;

/// The way in which a connection was opened.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    /// By the peer (a passive open).
    Incoming,
    /// By this host (an active open).
    Outgoing,
}

struct Connection {
    machine: TcpStateMachine,
    local_port: u16,
    remote: TcpEndpoint,
    direction: Direction,
    /// Whether the application has released the connection.
    is_orphan: bool,
    state: State,
    failure: Option<TcpError>,
    timer: Option<TrueTime>,
}

impl Connection {
    /// Returns whether the connection occupies a place in its port's SYN queue.
    fn is_half_open(&self) -> bool {
        self.direction == Direction::Incoming && self.state == State::SynReceived
    }
}

#[derive(Default)]
struct ListenQueues {
    half_open: usize,
    accept_queue: VecDeque<SocketId>,
}

impl ListenQueues {
    /// Updates the queues after an incoming connection has left `old_state`. A connection enters the SYN queue, and
    /// moves from there to the accept queue. It becomes an orphan if its handshake fails.
    fn apply_transition(&mut self, id: SocketId, connection: &mut Connection, old_state: State) {
        if connection.state == State::SynReceived {
            self.half_open += 1;
        } else if old_state == State::SynReceived {
            self.half_open -= 1;
            match connection.state {
                State::Established | State::CloseWait => self.accept_queue.push_back(id),
                _ => connection.is_orphan = true,
            }
        }
    }
}

/// Returns the error of a connection that was closed in `state`, if the `received` segment is a reset.
fn reset_error(state: State, received: Option<&Segment>) -> Option<TcpError> {
    let was_reset = received.is_some_and(|segment| segment.rst);
    if !was_reset {
        None
    } else if state == State::SynSent {
        Some(TcpError::Refused)
    } else {
        Some(TcpError::Reset)
    }
}

/// The TCP stack of one host.
pub(crate) struct TcpStack {
    address: Ipv4Addr,
    settings: TcpSettings,
    seed: u64,
    next_id: SocketId,
    next_port: u16,
    connections: BTreeMap<SocketId, Connection>,
    connections_by_endpoints: BTreeMap<(u16, TcpEndpoint), SocketId>,
    /// The number of ephemeral ports in use for each remote endpoint.
    ports_in_use: BTreeMap<TcpEndpoint, usize>,
    listening: BTreeMap<u16, ListenQueues>,
    reset_responder: TcpStateMachine,
    timers: BTreeSet<(TrueTime, SocketId)>,
    outgoing: Vec<(Ipv4Addr, Vec<u8>)>,
    changed: BTreeSet<SocketId>,
    log: Vec<TcpLogEntry>,
}

impl TcpStack {
    /// Creates a stack without connections.
    pub(crate) fn new(address: Ipv4Addr, settings: TcpSettings, seed: u64) -> TcpStack {
        TcpStack {
            address,
            seed,
            next_id: 1,
            next_port: *settings.ports.start(),
            settings,
            connections: BTreeMap::new(),
            connections_by_endpoints: BTreeMap::new(),
            ports_in_use: BTreeMap::new(),
            listening: BTreeMap::new(),
            reset_responder: TcpStateMachine::without_socket(address, seed),
            timers: BTreeSet::new(),
            outgoing: Vec::new(),
            changed: BTreeSet::new(),
            log: Vec::new(),
        }
    }

    /// Returns the event log, which is empty unless the settings enable it.
    pub(crate) fn log(&self) -> &[TcpLogEntry] {
        &self.log
    }

    /// Counts the connections in the given state, as `netstat` would.
    #[cfg(test)]
    pub(crate) fn count_in_state(&self, state: State) -> usize {
        self.connections_by_endpoints
            .values()
            .filter(|id| self.connections[*id].state == state)
            .count()
    }

    /// Returns the length of a listening port's SYN queue.
    pub(crate) fn syn_queue_length(&self, port: u16) -> usize {
        self.listening.get(&port).map_or(0, |queues| queues.half_open)
    }

    /// Returns the length of a listening port's accept queue.
    pub(crate) fn accept_queue_length(&self, port: u16) -> usize {
        self.listening.get(&port).map_or(0, |queues| queues.accept_queue.len())
    }

    /// Starts listening on a port.
    pub(crate) fn listen(&mut self, port: u16) {
        self.listening.entry(port).or_default();
    }

    /// Removes and returns the oldest connection in the port's accept queue.
    pub(crate) fn accept(&mut self, port: u16) -> Option<SocketId> {
        self.listening.get_mut(&port)?.accept_queue.pop_front()
    }

    /// Starts opening a connection.
    ///
    /// # Errors
    /// Returns an error if no ephemeral port is free.
    pub(crate) fn connect(&mut self, now: TrueTime, remote: TcpEndpoint) -> Result<SocketId, TcpError> {
        let port = self.allocate_port(remote).ok_or(TcpError::NoPort)?;
        let local = TcpEndpoint::new(self.address, port);

        let (id, seed) = self.next_id_and_seed();
        let machine = TcpStateMachine::connecting(local, remote, seed, &self.settings);
        self.insert(id, machine, port, remote, Direction::Outgoing);
        *self.ports_in_use.entry(remote).or_default() += 1;

        self.sync_state(now, id, None);
        self.poll_one(now, id);
        Ok(id)
    }

    fn allocate_port(&mut self, remote: TcpEndpoint) -> Option<u16> {
        let in_use = self.ports_in_use.get(&remote).copied().unwrap_or_default();
        if in_use >= self.settings.ports.len() {
            return None;
        }

        let (first, last) = self.settings.ports.clone().into_inner();
        let mut ports = (self.next_port..=last).chain(first..self.next_port);
        let port = ports.find(|port| !self.connections_by_endpoints.contains_key(&(*port, remote)))?;
        self.next_port = if port == last { first } else { port + 1 };
        Some(port)
    }

    fn next_id_and_seed(&mut self) -> (SocketId, u64) {
        let id = self.next_id;
        self.next_id += 1;
        (id, rng::hash(self.seed, &[id]))
    }

    /// Adds a connection in the state that precedes its handshake.
    fn insert(
        &mut self,
        id: SocketId,
        machine: TcpStateMachine,
        local_port: u16,
        remote: TcpEndpoint,
        direction: Direction,
    ) {
        let state = match direction {
            Direction::Incoming => State::Listen,
            Direction::Outgoing => State::Closed,
        };
        let connection = Connection {
            machine,
            local_port,
            remote,
            direction,
            is_orphan: false,
            state,
            failure: None,
            timer: None,
        };

        self.connections.insert(id, connection);
        self.connections_by_endpoints.insert((local_port, remote), id);
    }

    /// Processes an incoming packet.
    pub(crate) fn receive(&mut self, now: TrueTime, packet: &[u8]) {
        let Some(segment) = Segment::parse(packet) else { return };
        let port = segment.to.port;

        if let Some(&id) = self.connections_by_endpoints.get(&(port, segment.from)) {
            // A new SYN replaces a connection in TIME-WAIT, as on Linux with timestamps (RFC 6191).
            let replaces_connection = segment.is_initial_syn() && self.connections[&id].state == State::TimeWait;
            if !replaces_connection {
                self.deliver(now, id, &segment, packet);
                return;
            }
            self.terminate(now, id, None);
        }

        if segment.is_initial_syn() && self.listening.contains_key(&port) {
            self.receive_syn(now, &segment, packet);
        } else {
            // No connection or listener takes this segment.
            for reset in self.reset_responder.receive(now, &segment, packet) {
                self.send_packet(segment.from.address, reset);
            }
        }
    }

    /// Creates a connection for a SYN to a listening port, unless one of the port's queues is full.
    fn receive_syn(&mut self, now: TrueTime, segment: &Segment, packet: &[u8]) {
        let port = segment.to.port;
        let is_syn_queue_full = self.syn_queue_length(port) >= self.settings.syn_backlog;
        if is_syn_queue_full || self.is_accept_queue_full(port) {
            return;
        }

        let (id, seed) = self.next_id_and_seed();
        let machine = TcpStateMachine::listening(self.address, port, seed, &self.settings);
        self.insert(id, machine, port, segment.from, Direction::Incoming);
        self.deliver(now, id, segment, packet);
    }

    fn is_accept_queue_full(&self, port: u16) -> bool {
        self.accept_queue_length(port) >= self.settings.accept_backlog
    }

    /// Delivers a packet to a connection.
    fn deliver(&mut self, now: TrueTime, id: SocketId, segment: &Segment, packet: &[u8]) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if connection.is_half_open() && !segment.rst && self.is_accept_queue_full(segment.to.port) {
            // As on Linux, ignore the final ACK. The SYN-ACK will be retransmitted.
            return;
        }

        self.log_event(now, id, TcpEvent::Received(*segment));
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let sent = connection.machine.receive(now, segment, packet);
        self.sync_state(now, id, Some(segment));
        self.send_all(now, id, sent);
    }

    /// Processes the expired timers.
    pub(crate) fn poll(&mut self, now: TrueTime) {
        while let Some(&(at, id)) = self.timers.first()
            && at <= now
        {
            self.timers.pop_first();
            let Some(connection) = self.connections.get_mut(&id) else {
                continue;
            };

            connection.timer = None;
            if connection.state == State::TimeWait {
                self.terminate(now, id, None);
            } else {
                self.poll_one(now, id);
            }
        }
    }

    fn poll_one(&mut self, now: TrueTime, id: SocketId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        // smoltcp does not know that the stack has terminated the connection, and would resume it.
        if connection.failure.is_some() {
            return;
        }

        let sent = connection.machine.poll(now);
        self.sync_state(now, id, None);
        self.send_all(now, id, sent);
    }

    /// Returns the time at which [`TcpStack::poll`] must next be called.
    pub(crate) fn next_timer(&self) -> Option<TrueTime> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Takes the packets that are waiting to be sent.
    pub(crate) fn take_outgoing(&mut self) -> Vec<(Ipv4Addr, Vec<u8>)> {
        std::mem::take(&mut self.outgoing)
    }

    /// Takes the IDs of the connections that have changed.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<SocketId> {
        std::mem::take(&mut self.changed)
    }

    fn send_packet(&mut self, to: Ipv4Addr, packet: Vec<u8>) {
        self.outgoing.push((to, packet));
    }

    /// Sends a connection's packets. If a packet has been retransmitted too often, the connection times out. No reset
    /// is sent, because the peer is not responding.
    fn send_all(&mut self, now: TrueTime, id: SocketId, packets: Vec<Vec<u8>>) {
        for packet in packets {
            let Some(segment) = Segment::parse(&packet) else {
                continue;
            };

            if let Some(connection) = self.connections.get_mut(&id)
                && segment.must_be_acknowledged()
            {
                connection.machine.count_transmission(&segment);
                if connection.machine.exceeds_retry_limit(connection.state, &self.settings) {
                    self.terminate(now, id, Some(TcpError::TimedOut));
                    return;
                }
            }

            self.log_event(now, id, TcpEvent::Sent(segment));
            self.send_packet(segment.to.address, packet);
        }

        self.set_timer(now, id);
    }

    fn set_timer(&mut self, now: TrueTime, id: SocketId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if connection.state == State::TimeWait || connection.failure.is_some() {
            return;
        }

        let next = connection.machine.next_timer(now);
        if connection.timer == next {
            return;
        }

        if let Some(old) = std::mem::replace(&mut connection.timer, next) {
            self.timers.remove(&(old, id));
        }
        if let Some(next) = next {
            self.timers.insert((next, id));
        }
    }

    /// Updates the queues, timers and log after a possible state transition.
    fn sync_state(&mut self, now: TrueTime, id: SocketId, received: Option<&Segment>) {
        self.changed.insert(id);
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };

        let old_state = connection.state;
        let new_state = connection.machine.state();
        if old_state == new_state {
            return;
        }
        connection.state = new_state;

        if connection.direction == Direction::Incoming {
            let queues = self.listening.entry(connection.local_port).or_default();
            queues.apply_transition(id, connection, old_state);
        }

        match new_state {
            State::TimeWait => {
                let until = now + self.settings.time_wait;
                if let Some(old) = connection.timer.replace(until) {
                    self.timers.remove(&(old, id));
                }
                self.timers.insert((until, id));
                self.log_event(now, id, TcpEvent::StateChanged(new_state));
            }
            // smoltcp returns a half-open connection to LISTEN when it is reset.
            State::Closed | State::Listen => self.terminate(now, id, reset_error(old_state, received)),
            _ => self.log_event(now, id, TcpEvent::StateChanged(new_state)),
        }
    }

    /// Terminates a connection. If the application still holds it, buffered data remains readable.
    fn terminate(&mut self, now: TrueTime, id: SocketId, failure: Option<TcpError>) {
        self.changed.insert(id);
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let was_half_open = connection.is_half_open();
        let is_held_by_application = !connection.is_orphan && !was_half_open;

        connection.state = State::Closed;
        if failure.is_some() {
            connection.failure = failure;
        } else if connection.failure.is_none() {
            connection.failure = Some(TcpError::Closed);
        }
        if let Some(old) = connection.timer.take() {
            self.timers.remove(&(old, id));
        }

        // A connection may be terminated repeatedly. Only the first time releases its resources and is logged.
        let endpoints = (connection.local_port, connection.remote);
        let is_first_termination = self.connections_by_endpoints.remove(&endpoints).is_some();
        if is_first_termination {
            if connection.direction == Direction::Outgoing
                && let Some(used) = self.ports_in_use.get_mut(&connection.remote)
            {
                *used -= 1;
            }
            if was_half_open && let Some(queues) = self.listening.get_mut(&connection.local_port) {
                queues.half_open -= 1;
            }

            if let Some(failure) = failure {
                self.log_event(now, id, TcpEvent::Failed(failure));
            }
            self.log_event(now, id, TcpEvent::StateChanged(State::Closed));
        }

        if !is_held_by_application {
            self.connections.remove(&id);
        }
    }

    fn log_event(&mut self, at: TrueTime, id: SocketId, event: TcpEvent) {
        if self.settings.is_logged {
            self.log.push(TcpLogEntry { at, id, event });
        }
    }

    /// Returns the state of a connection.
    #[cfg(test)]
    pub(crate) fn state(&self, id: SocketId) -> State {
        self.connections
            .get(&id)
            .map_or(State::Closed, |connection| connection.state)
    }

    /// Returns the port at the client end of a connection, or 0 if the connection no longer exists.
    pub(crate) fn client_port(&self, id: SocketId) -> u16 {
        let Some(connection) = self.connections.get(&id) else {
            return 0;
        };
        match connection.direction {
            Direction::Incoming => connection.remote.port,
            Direction::Outgoing => connection.local_port,
        }
    }

    /// Returns the result of a connection's handshake, or `None` while it is in progress.
    pub(crate) fn handshake_result(&self, id: SocketId) -> Option<Result<(), TcpError>> {
        let connection = self.connections.get(&id)?;
        match (connection.state, connection.failure) {
            (State::SynSent | State::SynReceived, _) => None,
            (State::Closed, Some(failure)) => Some(Err(failure)),
            _ => Some(Ok(())),
        }
    }

    /// Reads the available data. Returns an empty buffer at the end of the stream, and `None` if no data has arrived
    /// yet.
    pub(crate) fn read(&mut self, now: TrueTime, id: SocketId) -> Option<Result<Vec<u8>, TcpError>> {
        let Some(connection) = self.connections.get_mut(&id) else {
            return Some(Err(TcpError::Closed));
        };

        let socket = connection.machine.socket();
        if socket.recv_queue() > 0 {
            let mut bytes = vec![0; socket.recv_queue()];
            let count = socket.recv_slice(&mut bytes).unwrap_or_default();
            bytes.truncate(count);
            // The receive window has grown, so a window update may be due.
            self.poll_one(now, id);
            return Some(Ok(bytes));
        }

        if let Some(failure @ (TcpError::Reset | TcpError::TimedOut | TcpError::Refused)) = connection.failure {
            return Some(Err(failure));
        }

        match connection.state {
            // In these states, the peer sends no more data.
            State::CloseWait | State::LastAck | State::Closing | State::TimeWait | State::Closed => {
                Some(Ok(Vec::new()))
            }
            _ => None,
        }
    }

    /// Writes as many bytes as fit into the send buffer, or returns `None` if it is full.
    pub(crate) fn write(&mut self, now: TrueTime, id: SocketId, bytes: &[u8]) -> Option<Result<usize, TcpError>> {
        let Some(connection) = self.connections.get_mut(&id) else {
            return Some(Err(TcpError::Closed));
        };
        if let Some(failure) = connection.failure {
            return Some(Err(failure));
        }

        match connection.machine.socket().send_slice(bytes) {
            Ok(0) if !bytes.is_empty() => None,
            Ok(count) => {
                self.poll_one(now, id);
                Some(Ok(count))
            }
            Err(_) => Some(Err(TcpError::Closed)),
        }
    }

    /// Closes the sending direction of a connection.
    pub(crate) fn close(&mut self, now: TrueTime, id: SocketId) {
        if let Some(connection) = self.connections.get_mut(&id)
            && connection.failure.is_none()
        {
            connection.machine.socket().close();
            self.poll_one(now, id);
        }
    }

    /// Aborts a connection with a reset, skipping TIME-WAIT.
    pub(crate) fn abort(&mut self, now: TrueTime, id: SocketId) {
        if let Some(connection) = self.connections.get_mut(&id)
            && connection.failure.is_none()
        {
            connection.machine.socket().abort();
            self.poll_one(now, id);
        }
    }

    /// Releases the application's handle. The connection is closed gracefully in the background.
    pub(crate) fn release(&mut self, now: TrueTime, id: SocketId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };

        connection.is_orphan = true;
        match connection.state {
            State::Closed => {
                self.connections.remove(&id);
            }
            // smoltcp would send a reset here, but Linux sends nothing.
            State::SynSent => self.terminate(now, id, None),
            _ => self.close(now, id),
        }
    }
}
