//! Binding, listening and connecting.
//!
//! Connecting to a crashed process or a closed port is refused after a round trip. Connecting across a partition, to a
//! host without power or to a full backlog hangs.

use super::ip_address::listens_on_interface;
use super::sim_network::Network;
use super::stream::Stream;
use super::stream_table::{BoundSocket, Port};
use super::tcp_endpoint::{Connection, Endpoint, EndpointState, Side};
use super::tcp_options::TcpOptions;
use crate::fault::active_faults::ProcessState;
use crate::mutex::lock;
use schism_trace::{HostId, MessageKind};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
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
            let ready_ns = poll_fn(|context| self.poll_first_pending(context)).await;
            // The connection stays in the backlog during its handshake, so that cancelling the wait does not lose it.
            let wait_ns = ready_ns.saturating_sub(self.network.context.recorder().now_ns());
            if wait_ns > 0 {
                tokio::time::sleep(Duration::from_nanos(wait_ns)).await;
            }
            let backlog = &mut lock(&self.socket).backlog;
            if backlog.front().is_some_and(|(first_ns, _)| *first_ns <= ready_ns)
                && let Some((_, connection)) = backlog.pop_front()
            {
                return Stream::new(&self.network, connection, Side::Server);
            }
        }
    }

    /// Polls for the time at which the handshake of the first pending connection completes.
    fn poll_first_pending(&self, context: &Context<'_>) -> Poll<u64> {
        let mut socket = lock(&self.socket);
        if let Some((ready_ns, _)) = socket.backlog.front() {
            return Poll::Ready(*ready_ns);
        }
        if !socket
            .acceptors
            .iter()
            .any(|acceptor| acceptor.will_wake(context.waker()))
        {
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
        for (_, connection) in std::mem::take(&mut lock(&self.socket).backlog) {
            Stream::new(&self.network, connection, Side::Server).configure(|options| options.resets_on_close = true);
        }
    }
}

/// Returns whether `other` prevents a socket with this address and these options from using its port. See socket(7).
fn conflicts(other: &BoundSocket, ip: IpAddr, options: TcpOptions) -> bool {
    let shares_port = other.options.reuses_port && options.reuses_port;
    let shares_address = other.options.reuses_address && options.reuses_address && other.capacity.is_none();
    (other.ip.is_unspecified() || ip.is_unspecified() || other.ip == ip) && !shares_port && !shares_address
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
        listener.listen(DEFAULT_BACKLOG).map(|()| listener)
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
        let has_connections = |port: u16| {
            let uses_port = |connection: &Arc<Mutex<Connection>>| {
                let Endpoint {
                    host: own_host,
                    port: own_port,
                    state,
                    ..
                } = *lock(connection).ends(Side::Server).0;
                (own_host, own_port) == (host, port) && state != EndpointState::Closed
            };
            ports
                .time_waits
                .get(&(host, port))
                .is_some_and(|until_ns| self.context.recorder().now_ns() < *until_ns)
                || lock(&self.streams.connections).values().any(uses_port)
        };
        let may_reuse = port != 0 && (options.reuses_address || options.reuses_port);
        let is_free = |candidate: &u16| {
            let mut others = ports.bound.get(&(host, *candidate)).into_iter().flatten();
            !others.any(|other| port == 0 || conflicts(&lock(other), ip, options))
                && (may_reuse || !has_connections(*candidate))
        };
        let mut candidates = if port == 0 {
            FIRST_EPHEMERAL_PORT..=u16::MAX
        } else {
            port..=port
        };
        let name = self.context.host_name(host);
        let in_use = || {
            io::Error::new(
                io::ErrorKind::AddrInUse,
                format!("{name} is already listening on port {port}"),
            )
        };
        let port = (host, candidates.find(is_free).ok_or_else(in_use)?);
        let (backlog, acceptors) = Default::default();
        let socket = BoundSocket {
            ip,
            options,
            capacity: None,
            refuses_when_full: false,
            backlog,
            acceptors,
        };
        let socket = Arc::new(Mutex::new(socket));
        ports.bound.entry(port).or_default().push(socket.clone());
        drop(ports);
        Ok(StreamListener {
            network: self.clone(),
            port,
            socket,
        })
    }

    /// Opens a stream from the host `from`, and retries as Linux does while there is no response.
    pub(crate) async fn connect_stream(
        self: &Arc<Self>,
        from: HostId,
        attempt: ConnectionAttempt,
    ) -> io::Result<Stream> {
        let to = attempt.to.0;
        self.count_contact(from, to);
        let (mut wait, mut left) = (
            INITIAL_CONNECT_TIMEOUT,
            attempt.options.user_timeout.unwrap_or(CONNECT_LIMIT),
        );
        while !left.is_zero() {
            if self.is_link_open(from, to) {
                let (decision, jitter_ns) = if from == to {
                    Default::default()
                } else {
                    self.decide(from, to, MessageKind::Segment, None)
                };
                let extra_ns = self
                    .context
                    .with_active_faults(|active| active.link_state(from, to).extra_ns)
                    + jitter_ns
                    + decision.delay_ns;
                tokio::time::sleep(self.one_way_latency(from, to) + Duration::from_nanos(extra_ns)).await;
                if !decision.lost && self.is_link_open(to, from) && !self.is_ignored(&attempt) {
                    return self.complete_handshake(from, &attempt).await;
                }
            }
            tokio::time::sleep(wait.min(left)).await;
            (wait, left) = (wait * 2, left.saturating_sub(wait));
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    /// Returns the listeners that `attempt` can reach. One for a specific address takes precedence.
    fn find_listeners(&self, attempt: &ConnectionAttempt) -> Vec<Arc<Mutex<BoundSocket>>> {
        let mut sockets = lock(&self.streams.ports)
            .bound
            .get(&attempt.to)
            .cloned()
            .unwrap_or_default();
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
        let is_full = |socket: &Arc<Mutex<BoundSocket>>| {
            let BoundSocket {
                backlog,
                capacity,
                refuses_when_full,
                ..
            } = &*lock(socket);
            let established = backlog
                .iter()
                .filter(|(ready_ns, _)| *ready_ns <= self.context.recorder().now_ns());
            !refuses_when_full && Some(established.count()) >= *capacity
        };
        let listeners = self.find_listeners(attempt);
        self.context
            .with_active_faults(|active| active.process_state(attempt.to.0))
            == ProcessState::PoweredOff
            || !listeners.is_empty() && listeners.iter().all(is_full)
    }

    /// Completes a connection attempt that has reached its host.
    async fn complete_handshake(self: &Arc<Self>, from: HostId, attempt: &ConnectionAttempt) -> io::Result<Stream> {
        let ConnectionAttempt {
            to: (to, port),
            is_loopback,
            local_port,
            options,
        } = *attempt;
        let earlier = self.find_listeners(attempt);
        tokio::time::sleep(self.one_way_latency(to, from)).await;
        // If a listener has closed in the meantime, nothing would ever accept or close the connection.
        let mut listeners = self.find_listeners(attempt);
        listeners.retain(|listener| earlier.iter().any(|known| Arc::ptr_eq(known, listener)));
        if listeners.is_empty() {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let (id, heard_ns) = (lock(&self.connections).next_id(), self.context.recorder().now_ns());
        let mut listener = lock(&listeners[id.0 as usize % listeners.len()]);
        if listener.refuses_when_full && Some(listener.backlog.len()) >= listener.capacity {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        // No port is reused until the run has exhausted the ephemeral range.
        let ephemeral_port = FIRST_EPHEMERAL_PORT + (id.0 % u64::from(u16::MAX - FIRST_EPHEMERAL_PORT)) as u16;
        let end = |host: HostId, port, options| Endpoint {
            host,
            port,
            options,
            heard_ns,
            ..Endpoint::default()
        };
        let ends = [
            end(from, local_port.unwrap_or(ephemeral_port), options),
            end(to, port, listener.options),
        ];
        let connection = Arc::new(Mutex::new(Connection { id, is_loopback, ends }));
        lock(&self.streams.connections).insert(id, connection.clone());
        let ready_ns = heard_ns + self.one_way_latency(from, to).as_nanos() as u64;
        listener.backlog.push_back((ready_ns, connection.clone()));
        listener.acceptors.drain(..).for_each(Waker::wake);
        // This starts the keep-alive timers.
        Side::BOTH
            .into_iter()
            .for_each(|side| self.with_tcp(&connection, side, |_| ()));
        Ok(Stream::new(self, connection, Side::Client))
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
