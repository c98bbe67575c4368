//! Binding, listening and connecting.
//!
//! Connecting to a crashed process or a closed port is refused after a round trip. Connecting across a partition, to a
//! host without power or to a full backlog hangs.

use super::ip_address::listens_on_interface;
use super::link_model::ConnectionId;
use super::sim_network::Network;
use super::stream::Stream;
use super::stream_table::{BoundSocket, PendingConnection, Port, Ports, SharedConnection};
use super::tcp_endpoint::{Connection, Endpoint, EndpointState, Side};
use super::tcp_options::TcpOptions;
use crate::mutex::lock;
use schism_faults::message_chaos::DeliveryDecision;
use schism_trace::time::TrueTime;
use schism_trace::{HostId, MessageKind};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

/// The initial retransmission timeout of a connection attempt (RFC 6298, section 2.1). It doubles with each attempt.
const INITIAL_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time after which connecting fails with `TimedOut`, because Linux retries six times.
const CONNECT_LIMIT: Duration = Duration::from_secs(127);
/// The number of connections that can wait at a listener which does not choose it.
pub(crate) const DEFAULT_BACKLOG: usize = 128;
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

/// A socket on one port of a host, which accepts connections once it listens.
pub struct StreamListener {
    network: Arc<Network>,
    port: Port,
    socket: Arc<Mutex<BoundSocket>>,
}

impl StreamListener {
    pub(crate) fn port(&self) -> u16 {
        self.port.1
    }

    pub(crate) fn configure(&self, change: impl FnOnce(&mut TcpOptions)) {
        change(&mut lock(&self.socket).options);
    }

    /// Starts to listen, with room for `capacity` connections.
    pub(crate) fn listen(&self, capacity: usize) -> io::Result<()> {
        let BoundSocket { ip, options, .. } = *lock(&self.socket);
        let ports = lock(&self.network.streams.ports);
        let mut others = ports.bound[&self.port]
            .iter()
            .filter(|other| !Arc::ptr_eq(other, &self.socket));
        if others.any(|other| conflicts(&lock(other), ip, options)) {
            return Err(io::ErrorKind::AddrInUse.into());
        }

        lock(&self.socket).capacity = Some(capacity);
        Ok(())
    }

    /// Waits for the next connection. This method is cancel safe, and several tasks may call it concurrently.
    pub async fn accept(&self) -> Stream {
        loop {
            let ready_at = poll_fn(|context| self.poll_first_pending(context)).await;

            // The connection stays in the backlog during its handshake, so that cancelling the wait does not lose it.
            let wait = ready_at - self.network.context.recorder().now();
            if !wait.is_zero() {
                tokio::time::sleep(wait).await;
            }

            // Another task may have accepted the connection in the meantime.
            let backlog = &mut lock(&self.socket).backlog;
            let is_ready = backlog.front().is_some_and(|first| first.ready_at <= ready_at);
            if is_ready && let Some(pending) = backlog.pop_front() {
                return Stream::new(&self.network, pending.connection, Side::Server);
            }
        }
    }

    /// Polls for the time at which the handshake of the first pending connection completes.
    fn poll_first_pending(&self, context: &Context<'_>) -> Poll<TrueTime> {
        let mut socket = lock(&self.socket);
        if let Some(first) = socket.backlog.front() {
            return Poll::Ready(first.ready_at);
        }

        let is_registered = socket
            .acceptors
            .iter()
            .any(|acceptor| acceptor.will_wake(context.waker()));
        if !is_registered {
            socket.acceptors.push(context.waker().clone());
        }
        Poll::Pending
    }
}

impl Drop for StreamListener {
    fn drop(&mut self) {
        if let Some(sockets) = lock(&self.network.streams.ports).bound.get_mut(&self.port) {
            sockets.retain(|socket| !Arc::ptr_eq(socket, &self.socket));
        }

        // Dropping these streams resets the connections that were never accepted.
        for pending in std::mem::take(&mut lock(&self.socket).backlog) {
            let stream = Stream::new(&self.network, pending.connection, Side::Server);
            stream.configure(|options| options.resets_on_close = true);
        }
    }
}

/// Returns whether `other` prevents a socket with this address and these options from using its port. See socket(7).
fn conflicts(other: &BoundSocket, ip: IpAddr, options: TcpOptions) -> bool {
    let shares_port = other.options.reuses_port && options.reuses_port;
    let shares_address = other.options.reuses_address && options.reuses_address && other.capacity.is_none();
    let overlaps = other.ip.is_unspecified() || ip.is_unspecified() || other.ip == ip;
    overlaps && !shares_port && !shares_address
}

impl Network {
    /// Listens on `port` of all addresses of `host`, and refuses connections while the backlog is full.
    pub(crate) fn listen(self: &Arc<Self>, host: HostId, port: u16) -> io::Result<StreamListener> {
        let options = TcpOptions {
            is_nodelay: true,
            reuses_address: true,
            ..TcpOptions::default()
        };
        let listener = self.bind_port(host, Ipv4Addr::UNSPECIFIED.into(), port, options)?;

        lock(&listener.socket).refuses_when_full = true;
        listener.listen(DEFAULT_BACKLOG)?;
        Ok(listener)
    }

    /// Binds a socket of `host` to `ip`, which may be unspecified, and to `port`. Port 0 selects a free port.
    pub(crate) fn bind_port(
        self: &Arc<Self>,
        host: HostId,
        ip: IpAddr,
        port: u16,
        options: TcpOptions,
    ) -> io::Result<StreamListener> {
        let mut ports = lock(&self.streams.ports);
        let free_address = match port {
            0 => self.find_unused_port(&ports, host),
            _ if self.can_bind(&ports, (host, port), ip, options) => Some((host, port)),
            _ => None,
        };
        let Some(address) = free_address else {
            let name = self.context.host_name(host);
            let message = format!("{name} is already listening on port {port}");
            return Err(io::Error::new(io::ErrorKind::AddrInUse, message));
        };

        let socket = Arc::new(Mutex::new(BoundSocket::new(ip, options)));
        ports.bound.entry(address).or_default().push(socket.clone());

        Ok(StreamListener {
            network: self.clone(),
            port: address,
            socket,
        })
    }

    /// Returns the lowest ephemeral port of `host` that has neither sockets nor connections.
    fn find_unused_port(&self, ports: &Ports, host: HostId) -> Option<Port> {
        (FIRST_EPHEMERAL_PORT..=u16::MAX)
            .map(|number| (host, number))
            .find(|port| ports.sockets(*port).is_empty() && !self.has_connections(ports, *port))
    }

    /// Returns whether a socket with this address and these options may bind to `port`.
    fn can_bind(&self, ports: &Ports, port: Port, ip: IpAddr, options: TcpOptions) -> bool {
        let has_conflict = ports
            .sockets(port)
            .iter()
            .any(|other| conflicts(&lock(other), ip, options));
        let may_reuse = options.reuses_address || options.reuses_port;

        !has_conflict && (may_reuse || !self.has_connections(ports, port))
    }

    /// Returns whether connections that were accepted on `port` are still open or in `TIME_WAIT`.
    fn has_connections(&self, ports: &Ports, port: Port) -> bool {
        if let Some(until) = ports.time_waits.get(&port)
            && self.context.recorder().now() < *until
        {
            return true;
        }

        lock(&self.streams.connections).values().any(|connection| {
            let mut connection = lock(connection);
            let server = connection.end(Side::Server);
            (server.host, server.port) == port && server.state != EndpointState::Closed
        })
    }

    /// Opens a stream from the host `from`, and retries as Linux does while there is no response.
    pub(crate) async fn connect_stream(
        self: &Arc<Self>,
        from: HostId,
        attempt: ConnectionAttempt,
    ) -> io::Result<Stream> {
        let (to, _) = attempt.to;
        self.count_contact(from, to);

        let mut wait = INITIAL_CONNECT_TIMEOUT;
        let mut left = attempt.options.user_timeout.unwrap_or(CONNECT_LIMIT);
        while !left.is_zero() {
            let has_arrived = self.send_syn(from, to).await;
            if has_arrived && self.is_link_open(to, from) && !self.is_ignored(&attempt) {
                return self.complete_handshake(from, &attempt).await;
            }

            tokio::time::sleep(wait.min(left)).await;
            left = left.saturating_sub(wait);
            wait *= 2;
        }

        Err(io::ErrorKind::TimedOut.into())
    }

    /// Waits while the first packet of a handshake is in flight, and returns whether it has arrived.
    async fn send_syn(&self, from: HostId, to: HostId) -> bool {
        if !self.is_link_open(from, to) {
            return false;
        }

        let (decision, jitter) = if from == to {
            (DeliveryDecision::default(), Duration::ZERO)
        } else {
            self.decide(from, to, MessageKind::Segment, None)
        };
        let link = self.context.with_active_faults(|active| active.link_state(from, to));
        let extra = link.extra + jitter + decision.delay;
        tokio::time::sleep(self.one_way_latency(from, to) + extra).await;

        !decision.lost
    }

    /// Returns the listeners that `attempt` can reach. One for a specific address takes precedence.
    fn find_listeners(&self, attempt: &ConnectionAttempt) -> Vec<Arc<Mutex<BoundSocket>>> {
        let mut sockets = lock(&self.streams.ports).sockets(attempt.to).to_vec();
        sockets.retain(|socket| {
            let BoundSocket { ip, capacity, .. } = *lock(socket);
            capacity.is_some() && listens_on_interface(ip, attempt.is_loopback)
        });

        let is_specific = |socket: &Arc<Mutex<BoundSocket>>| !lock(socket).ip.is_unspecified();
        if sockets.iter().any(is_specific) {
            sockets.retain(is_specific);
        }
        sockets
    }

    /// Returns whether `attempt` gets no response, because the host has no power or the backlog is full.
    fn is_ignored(&self, attempt: &ConnectionAttempt) -> bool {
        let (to, _) = attempt.to;
        if !self.has_power(to) {
            return true;
        }

        let now = self.context.recorder().now();
        let listeners = self.find_listeners(attempt);
        !listeners.is_empty() && listeners.iter().all(|listener| lock(listener).ignores_attempts(now))
    }

    /// Completes a connection attempt that has reached its host.
    async fn complete_handshake(self: &Arc<Self>, from: HostId, attempt: &ConnectionAttempt) -> io::Result<Stream> {
        let (to, _) = attempt.to;
        let listeners_at_arrival = self.find_listeners(attempt);
        tokio::time::sleep(self.one_way_latency(to, from)).await;

        // If a listener has closed in the meantime, nothing would ever accept or close the connection.
        let mut listeners = self.find_listeners(attempt);
        listeners.retain(|listener| listeners_at_arrival.iter().any(|known| Arc::ptr_eq(known, listener)));
        if listeners.is_empty() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }

        // Listeners that share a port get its connections by their IDs.
        let id = lock(&self.connections).next_id();
        let mut listener = lock(&listeners[id.0 as usize % listeners.len()]);
        if listener.refuses_attempts() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }

        let connection = self.add_connection(id, from, attempt, listener.options);
        // The server can accept the connection once the client's acknowledgement has reached it.
        let ready_at = self.context.recorder().now() + self.one_way_latency(from, to);
        listener.enqueue(PendingConnection {
            ready_at,
            connection: connection.clone(),
        });

        // This starts the keep-alive timers.
        for side in Side::BOTH {
            self.advance_tcp(&connection, side);
        }

        Ok(Stream::new(self, connection, Side::Client))
    }

    /// Creates both ends of a connection, and adds it to the table of the run.
    fn add_connection(
        &self,
        id: ConnectionId,
        from: HostId,
        attempt: &ConnectionAttempt,
        server_options: TcpOptions,
    ) -> SharedConnection {
        // No port is reused until the run has exhausted the ephemeral range.
        let ephemeral_port = FIRST_EPHEMERAL_PORT + (id.0 % u64::from(u16::MAX - FIRST_EPHEMERAL_PORT)) as u16;
        let (to, server_port) = attempt.to;

        let heard_at = self.context.recorder().now();
        let end = |host: HostId, port, options| Endpoint {
            host,
            port,
            options,
            heard_at,
            ..Endpoint::default()
        };
        let client = end(from, attempt.local_port.unwrap_or(ephemeral_port), attempt.options);
        let server = end(to, server_port, server_options);

        let connection = Arc::new(Mutex::new(Connection {
            id,
            is_loopback: attempt.is_loopback,
            ends: [client, server],
        }));
        lock(&self.streams.connections).insert(id, connection.clone());
        connection
    }
}

/// The parameters of a new connection.
pub(crate) struct ConnectionAttempt {
    pub to: Port,
    pub is_loopback: bool,
    /// The port that the socket is bound to, if any.
    pub local_port: Option<u16>,
    pub options: TcpOptions,
}
