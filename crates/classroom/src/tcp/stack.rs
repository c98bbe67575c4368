//! The TCP stack of one host. The stack routes each segment to its connection. It also holds the kernel state that the
//! per-connection state machines do not track: ephemeral ports, the SYN and accept queues, and connections in
//! TIME-WAIT.
//!
//! The stack is sans-I/O: it takes the time and incoming packets, and returns outgoing packets.

use super::events::{DropCounters, SocketId, TcpError, TcpEvent, TcpLogEntry};
use super::segment::{Segment, TcpEndpoint};
use super::settings::TcpSettings;
use super::state_machine::{State, TcpStateMachine};
use schism::rng;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::Ipv4Addr;

struct Connection {
    machine: TcpStateMachine,
    local_port: u16,
    remote: TcpEndpoint,
    /// Whether the connection was opened passively.
    is_incoming: bool,
    /// Whether the application has released the connection.
    is_orphan: bool,
    state: State,
    failure: Option<TcpError>,
    timer_ns: Option<u64>,
}

#[derive(Default)]
struct ListenQueues {
    half_open: usize,
    accept_queue: VecDeque<SocketId>,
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
    timers: BTreeSet<(u64, SocketId)>,
    outgoing: Vec<(Ipv4Addr, Vec<u8>)>,
    changed: BTreeSet<SocketId>,
    counters: DropCounters,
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
            counters: DropCounters::default(),
            log: Vec::new(),
        }
    }

    /// Returns the drop counters.
    pub(crate) fn counters(&self) -> DropCounters {
        self.counters
    }

    /// Returns the event log, which is empty unless the settings enable it.
    pub(crate) fn log(&self) -> &[TcpLogEntry] {
        &self.log
    }

    /// Counts the connections in the given state, as `netstat` would.
    pub(crate) fn count_in_state(&self, state: State) -> usize {
        self.connections_by_endpoints
            .values()
            .filter(|id| self.connections[*id].state == state)
            .count()
    }

    /// Returns the lengths of a listening port's SYN queue and accept queue.
    pub(crate) fn queue_lengths(&self, port: u16) -> (usize, usize) {
        self.listening
            .get(&port)
            .map_or((0, 0), |port| (port.half_open, port.accept_queue.len()))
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
    pub(crate) fn connect(&mut self, now_ns: u64, remote: TcpEndpoint) -> Result<SocketId, TcpError> {
        let Some(port) = self.allocate_port(remote) else {
            return Err(TcpError::NoPort);
        };
        let (id, seed) = self.next_id_and_seed();
        let machine = TcpStateMachine::connecting((self.address, port), remote, seed, &self.settings);
        self.insert(id, machine, port, remote, false);
        *self.ports_in_use.entry(remote).or_default() += 1;
        self.sync_state(now_ns, id, None);
        self.poll_one(now_ns, id);
        Ok(id)
    }

    fn allocate_port(&mut self, remote: TcpEndpoint) -> Option<u16> {
        let (first, last) = self.settings.ports.clone().into_inner();
        if self.ports_in_use.get(&remote).copied().unwrap_or_default() >= self.settings.ports.len() {
            return None;
        }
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

    fn insert(
        &mut self,
        id: SocketId,
        machine: TcpStateMachine,
        local_port: u16,
        remote: TcpEndpoint,
        is_incoming: bool,
    ) {
        let state = if is_incoming { State::Listen } else { State::Closed };
        let connection = Connection {
            machine,
            local_port,
            remote,
            is_incoming,
            is_orphan: false,
            state,
            failure: None,
            timer_ns: None,
        };
        self.connections.insert(id, connection);
        self.connections_by_endpoints.insert((local_port, remote), id);
    }

    /// Processes an incoming packet.
    pub(crate) fn receive(&mut self, now_ns: u64, packet: &[u8]) {
        let Some(segment) = Segment::parse(packet) else { return };
        let pair = (segment.to.1, segment.from);
        if let Some(id) = self.connections_by_endpoints.get(&pair).copied() {
            // A new SYN replaces a connection in TIME-WAIT, as on Linux with timestamps (RFC 6191).
            if !(segment.is_initial_syn() && self.connections[&id].state == State::TimeWait) {
                return self.deliver(now_ns, id, &segment, packet);
            }
            self.terminate(now_ns, id, None);
        }
        let Some(port) = self.listening.get(&segment.to.1).filter(|_| segment.is_initial_syn()) else {
            let sent = self.reset_responder.receive(now_ns, &segment, packet);
            return sent
                .into_iter()
                .for_each(|packet| self.send_packet(segment.from.0, packet));
        };
        if port.accept_queue.len() >= self.settings.accept_backlog {
            self.counters.accept_queue_full += 1;
        } else if port.half_open >= self.settings.syn_backlog {
            self.counters.syn_queue_full += 1;
        } else {
            let (id, seed) = self.next_id_and_seed();
            let machine = TcpStateMachine::listening(self.address, segment.to.1, seed, &self.settings);
            self.insert(id, machine, segment.to.1, segment.from, true);
            self.deliver(now_ns, id, &segment, packet);
        }
    }

    /// Delivers a packet to a connection.
    fn deliver(&mut self, now_ns: u64, id: SocketId, segment: &Segment, packet: &[u8]) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let is_half_open = connection.state == State::SynReceived && connection.is_incoming;
        if is_half_open && !segment.rst && self.queue_lengths(segment.to.1).1 >= self.settings.accept_backlog {
            // As on Linux, ignore the final ACK. The SYN-ACK will be retransmitted.
            self.counters.accept_queue_full += 1;
            return;
        }
        self.log_event(now_ns, id, TcpEvent::Received(*segment));
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let sent = connection.machine.receive(now_ns, segment, packet);
        self.sync_state(now_ns, id, Some(segment));
        self.send_all(now_ns, id, sent);
    }

    /// Processes the expired timers.
    pub(crate) fn poll(&mut self, now_ns: u64) {
        while let Some((_, id)) = self.timers.first().filter(|(at_ns, _)| *at_ns <= now_ns).copied() {
            self.timers.pop_first();
            let Some(connection) = self.connections.get_mut(&id) else {
                continue;
            };
            connection.timer_ns = None;
            if connection.state == State::TimeWait {
                self.terminate(now_ns, id, None);
            } else {
                self.poll_one(now_ns, id);
            }
        }
    }

    fn poll_one(&mut self, now_ns: u64, id: SocketId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let sent = connection.machine.poll(now_ns);
        self.sync_state(now_ns, id, None);
        self.send_all(now_ns, id, sent);
    }

    /// Returns the time at which [`TcpStack::poll`] must next be called.
    pub(crate) fn next_timer_ns(&self) -> Option<u64> {
        self.timers.first().map(|(at_ns, _)| *at_ns)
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
    fn send_all(&mut self, now_ns: u64, id: SocketId, packets: Vec<Vec<u8>>) {
        for packet in packets {
            let Some(segment) = Segment::parse(&packet) else {
                continue;
            };
            if let Some(connection) = self.connections.get_mut(&id)
                && connection
                    .machine
                    .exceeds_retry_limit(&segment, connection.state, &self.settings)
            {
                return self.terminate(now_ns, id, Some(TcpError::TimedOut));
            }
            self.log_event(now_ns, id, TcpEvent::Sent(segment));
            self.send_packet(segment.to.0, packet);
        }
        self.set_timer(now_ns, id);
    }

    fn set_timer(&mut self, now_ns: u64, id: SocketId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if connection.state == State::TimeWait || connection.failure.is_some() {
            return;
        }
        let next_ns = connection.machine.next_timer_ns(now_ns);
        if connection.timer_ns == next_ns {
            return;
        }
        if let Some(old_ns) = std::mem::replace(&mut connection.timer_ns, next_ns) {
            self.timers.remove(&(old_ns, id));
        }
        self.timers.extend(next_ns.map(|next_ns| (next_ns, id)));
    }

    /// Updates the queues, timers and log after a possible state transition.
    fn sync_state(&mut self, now_ns: u64, id: SocketId, received: Option<&Segment>) {
        self.changed.insert(id);
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let (old_state, new_state) = (connection.state, connection.machine.state());
        if old_state == new_state {
            return;
        }
        connection.state = new_state;
        if connection.is_incoming {
            let port = self.listening.entry(connection.local_port).or_default();
            port.half_open += usize::from(new_state == State::SynReceived);
            port.half_open -= usize::from(old_state == State::SynReceived);
            if old_state == State::SynReceived {
                match new_state {
                    State::Established | State::CloseWait => port.accept_queue.push_back(id),
                    // The application never accepted the connection.
                    _ => connection.is_orphan = true,
                }
            }
        }
        match new_state {
            State::TimeWait => {
                let until_ns = now_ns + self.settings.time_wait.as_nanos() as u64;
                if let Some(old_ns) = connection.timer_ns.replace(until_ns) {
                    self.timers.remove(&(old_ns, id));
                }
                self.timers.insert((until_ns, id));
                self.log_event(now_ns, id, TcpEvent::StateChanged(new_state));
            }
            // smoltcp returns a half-open connection to LISTEN when it is reset.
            State::Closed | State::Listen => {
                let failure = match (old_state, received.is_some_and(|segment| segment.rst)) {
                    (State::SynSent, true) => Some(TcpError::Refused),
                    (_, true) => Some(TcpError::Reset),
                    _ => None,
                };
                self.terminate(now_ns, id, failure);
            }
            _ => self.log_event(now_ns, id, TcpEvent::StateChanged(new_state)),
        }
    }

    /// Terminates a connection. If the application still holds it, buffered data remains readable.
    fn terminate(&mut self, now_ns: u64, id: SocketId, failure: Option<TcpError>) {
        self.changed.insert(id);
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let was_half_open = connection.is_incoming && connection.state == State::SynReceived;
        connection.state = State::Closed;
        connection.failure = failure.or(connection.failure).or(Some(TcpError::Closed));
        if let Some(old_ns) = connection.timer_ns.take() {
            self.timers.remove(&(old_ns, id));
        }
        let (port, remote) = (connection.local_port, connection.remote);
        let (is_incoming, is_orphan) = (connection.is_incoming, connection.is_orphan);
        if self.connections_by_endpoints.remove(&(port, remote)).is_some() {
            if !is_incoming && let Some(used) = self.ports_in_use.get_mut(&remote) {
                *used -= 1;
            }
            if let Some(port) = self.listening.get_mut(&port).filter(|_| was_half_open) {
                port.half_open -= 1;
            }
            failure
                .into_iter()
                .for_each(|failure| self.log_event(now_ns, id, TcpEvent::Failed(failure)));
            self.log_event(now_ns, id, TcpEvent::StateChanged(State::Closed));
        }
        if is_orphan || was_half_open {
            self.connections.remove(&id);
        }
    }

    fn log_event(&mut self, at_ns: u64, id: SocketId, event: TcpEvent) {
        if self.settings.is_logged {
            self.log.push(TcpLogEntry { at_ns, id, event });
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
        let port = |connection: &Connection| match connection.is_incoming {
            true => connection.remote.1,
            false => connection.local_port,
        };
        self.connections.get(&id).map_or(0, port)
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
    pub(crate) fn read(&mut self, now_ns: u64, id: SocketId) -> Option<Result<Vec<u8>, TcpError>> {
        let Some(connection) = self.connections.get_mut(&id) else {
            return Some(Err(TcpError::Closed));
        };
        let socket = connection.machine.socket();
        if socket.recv_queue() > 0 {
            let mut bytes = vec![0; socket.recv_queue()];
            let count = socket.recv_slice(&mut bytes).unwrap_or_default();
            bytes.truncate(count);
            // The receive window has grown, so a window update may be due.
            self.poll_one(now_ns, id);
            return Some(Ok(bytes));
        }
        match (connection.state, connection.failure) {
            (_, Some(failure @ (TcpError::Reset | TcpError::TimedOut | TcpError::Refused))) => Some(Err(failure)),
            (State::CloseWait | State::LastAck | State::Closing | State::TimeWait | State::Closed, _) => {
                Some(Ok(Vec::new()))
            }
            _ => None,
        }
    }

    /// Writes as many bytes as fit into the send buffer, or returns `None` if it is full.
    pub(crate) fn write(&mut self, now_ns: u64, id: SocketId, bytes: &[u8]) -> Option<Result<usize, TcpError>> {
        let Some(connection) = self.connections.get_mut(&id) else {
            return Some(Err(TcpError::Closed));
        };
        if let Some(failure) = connection.failure {
            return Some(Err(failure));
        }
        match connection.machine.socket().send_slice(bytes) {
            Ok(0) if !bytes.is_empty() => None,
            Ok(count) => {
                self.poll_one(now_ns, id);
                Some(Ok(count))
            }
            Err(_) => Some(Err(TcpError::Closed)),
        }
    }

    /// Closes the sending direction of a connection.
    pub(crate) fn close(&mut self, now_ns: u64, id: SocketId) {
        if let Some(connection) = self
            .connections
            .get_mut(&id)
            .filter(|connection| connection.failure.is_none())
        {
            connection.machine.socket().close();
            self.poll_one(now_ns, id);
        }
    }

    /// Aborts a connection with a reset, skipping TIME-WAIT.
    pub(crate) fn abort(&mut self, now_ns: u64, id: SocketId) {
        if let Some(connection) = self
            .connections
            .get_mut(&id)
            .filter(|connection| connection.failure.is_none())
        {
            connection.machine.socket().abort();
            self.poll_one(now_ns, id);
        }
    }

    /// Releases the application's handle. The connection is closed gracefully in the background.
    pub(crate) fn release(&mut self, now_ns: u64, id: SocketId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        connection.is_orphan = true;
        match connection.state {
            State::Closed => {
                self.connections.remove(&id);
            }
            // smoltcp would send a reset here, but Linux sends nothing.
            State::SynSent => self.terminate(now_ns, id, None),
            _ => self.close(now_ns, id),
        }
    }
}
