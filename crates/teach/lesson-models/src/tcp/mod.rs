//! A user-space TCP stack (smoltcp) over simulated datagrams, which shows how sockets behave under packet loss.
//!
//! The streams returned by [`Host::connect`] can also be refused or reset, and they time out, but the simulator keeps
//! their state. This stack instead sends every segment as a datagram, and smoltcp's state machine handles handshakes,
//! refusals, resets, retransmissions, timeouts and TIME-WAIT, so a lesson can show each of them. All connection state
//! is kept in the simulated process. A crash therefore loses the connections as a power loss would, and the restarted
//! process knows nothing about them.
//!
//! The [`settings`] correspond to Linux's. [`stack`] adds what smoltcp lacks: ephemeral ports, the SYN and accept
//! queues, retransmission limits, and the duration of TIME-WAIT. The retransmission timeout follows RFC 6298, with a
//! minimum of one second ([`RTO`]). Congestion control, SYN cookies and the FIN-WAIT-2 timeout are not modelled.
//!
//! * [`segment`]: segment headers.
//! * `state_machine`: one connection.
//! * [`stack`]: all connections of a host.
//! * [`events`]: errors and events.
//! * [`TcpHandle`]: the asynchronous interface to a host's stack.
//! * `async_io`: a connection as a tokio stream.
//! * `capture`: the packets on the links, and the spans of the requests that wait for them.

mod async_io;
mod capture;
pub(crate) mod events;
pub(crate) mod segment;
pub(crate) mod settings;
pub(crate) mod stack;
mod state_machine;

pub(crate) use capture::{Hop, PacketCapture};
pub(crate) use events::TcpError;
pub(crate) use settings::{KeepAlive, TcpSettings};
pub(crate) use state_machine::{MTU, State};

use events::SocketId;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::datagram_socket;
use schism_sim::network::ip_address::{host_address, host_at_address};
use schism_trace::HostId;
use schism_trace::time::TrueTime;
use segment::TcpEndpoint;
use stack::TcpStack;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;

/// The datagram port that carries the packets. The value is TCP's IP protocol number.
pub(crate) const CARRIER_PORT: u16 = 6;

/// The initial and minimum retransmission timeout (RFC 6298, sections 2.1 and 2.4; smoltcp's `RTTE_INITIAL_RTO` and
/// `RTTE_MIN_RTO`). It doubles with each retransmission.
pub(crate) const RTO: Duration = Duration::from_secs(1);

/// The number of duplicate ACKs that triggers a fast retransmit (RFC 5681, section 3.2).
pub(crate) const DUPLICATE_ACKS: u32 = 3;

/// A cheaply cloneable handle to a process's TCP stack.
#[derive(Clone)]
pub(crate) struct TcpHandle {
    shared: Rc<SharedStack>,
}

struct SharedStack {
    host: Host,
    socket: datagram_socket::DatagramSocket,
    gateway: Option<HostId>,
    capture: Option<PacketCapture>,
    stack: RefCell<TcpStack>,
    /// Notified when the next timer moves to an earlier time.
    timer_changed: Notify,
    /// Notified when a connection may be ready to accept.
    incoming: Notify,
    /// The wake-up signal of each connection that the application holds.
    open_streams: RefCell<BTreeMap<SocketId, Rc<Notify>>>,
}

impl TcpHandle {
    /// Starts the stack of a process.
    ///
    /// # Errors
    /// Returns an error if the process already has a stack.
    pub(crate) fn start(host: &Host, settings: TcpSettings) -> io::Result<TcpHandle> {
        let shared = SharedStack {
            host: host.clone(),
            socket: host.bind_datagram_socket(Some(CARRIER_PORT))?,
            gateway: settings.gateway,
            capture: settings.capture.clone(),
            stack: RefCell::new(TcpStack::new(host_address(host.id()), settings, host.random())),
            timer_changed: Notify::new(),
            incoming: Notify::new(),
            open_streams: RefCell::default(),
        };
        let tcp = TcpHandle {
            shared: Rc::new(shared),
        };

        host.spawn(tcp.clone().run());
        Ok(tcp)
    }

    /// Processes packets and timers until the process exits.
    async fn run(self) {
        let SharedStack {
            host,
            socket,
            timer_changed,
            ..
        } = &*self.shared;

        loop {
            let next_timer = self.shared.stack.borrow().next_timer();
            let due = async {
                match next_timer {
                    Some(at) => host.sleep(at - host.now()).await,
                    None => std::future::pending().await,
                }
            };

            tokio::select! {
                biased;
                datagram = socket.receive() => self.receive(&datagram.bytes),
                () = timer_changed.notified() => {}
                () = due => self.with_stack(TcpStack::poll),
            }
        }
    }

    fn receive(&self, packet: &[u8]) {
        if let Some(capture) = &self.shared.capture {
            capture.record_arrival(&self.shared.host, packet);
        }
        self.with_stack(|stack, now| stack.receive(now, packet));
    }

    /// Runs `f` on the stack, then sends the resulting packets and wakes the affected tasks.
    pub(crate) fn with_stack<T>(&self, f: impl FnOnce(&mut TcpStack, TrueTime) -> T) -> T {
        let shared = &*self.shared;

        let mut stack = shared.stack.borrow_mut();
        let old_timer = stack.next_timer();
        let result = f(&mut stack, shared.host.now());
        let new_timer = stack.next_timer();
        let outgoing = stack.take_outgoing();
        let changed = stack.take_changed();
        drop(stack);

        for (to, packet) in outgoing {
            let next_hop = shared.gateway.unwrap_or(host_at_address(to));
            if let Some(capture) = &shared.capture {
                capture.record_departure(&shared.host, next_hop, &packet);
            }
            shared.socket.send(&packet, (next_hop, CARRIER_PORT));
        }

        // `run` sleeps until the old timer, so it must be woken if the new one is earlier.
        if let Some(new) = new_timer
            && old_timer.is_none_or(|old| new < old)
        {
            shared.timer_changed.notify_one();
        }

        for id in changed {
            match shared.open_streams.borrow().get(&id) {
                Some(stream_changed) => stream_changed.notify_waiters(),
                // A connection without a stream has not been accepted yet.
                None => shared.incoming.notify_waiters(),
            }
        }

        result
    }

    fn create_stream(&self, id: SocketId) -> TcpStream {
        let changed = Rc::<Notify>::default();
        self.shared.open_streams.borrow_mut().insert(id, changed.clone());
        TcpStream {
            tcp: self.clone(),
            id,
            changed,
        }
    }

    /// Opens a connection to a port of a host.
    ///
    /// # Errors
    /// Returns an error if the connection is refused or times out, or if no ephemeral port is free.
    pub(crate) async fn connect(&self, to: HostId, port: u16) -> Result<TcpStream, TcpError> {
        let stream = self.start_connect(to, port)?;
        stream.established().await?;
        Ok(stream)
    }

    /// Starts opening a connection without waiting for the handshake.
    ///
    /// # Errors
    /// Returns an error if no ephemeral port is free.
    pub(crate) fn start_connect(&self, to: HostId, port: u16) -> Result<TcpStream, TcpError> {
        let remote = TcpEndpoint::new(host_address(to), port);
        let id = self.with_stack(|stack, now| stack.connect(now, remote))?;
        Ok(self.create_stream(id))
    }

    /// Listens on a port.
    pub(crate) fn listen(&self, port: u16) -> TcpListener {
        self.with_stack(|stack, _| stack.listen(port));
        TcpListener {
            tcp: self.clone(),
            port,
        }
    }
}

/// A listening socket.
pub(crate) struct TcpListener {
    tcp: TcpHandle,
    port: u16,
}

impl TcpListener {
    /// Accepts the next connection.
    pub(crate) async fn accept(&self) -> TcpStream {
        loop {
            let incoming = self.tcp.shared.incoming.notified();
            if let Some(id) = self.tcp.with_stack(|stack, _| stack.accept(self.port)) {
                return self.tcp.create_stream(id);
            }
            incoming.await;
        }
    }
}

/// The application's end of a connection. Dropping it closes the connection gracefully.
pub(crate) struct TcpStream {
    tcp: TcpHandle,
    id: SocketId,
    changed: Rc<Notify>,
}

impl TcpStream {
    /// Returns the ID under which the stack logs this connection.
    pub(crate) fn id(&self) -> SocketId {
        self.id
    }

    /// Returns the client's port, which identifies the connection at both ends.
    pub(crate) fn client_port(&self) -> u16 {
        self.tcp.shared.stack.borrow().client_port(self.id)
    }

    async fn wait_until<T>(&self, mut poll: impl FnMut(&mut TcpStack, TrueTime) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(result) = self.tcp.with_stack(&mut poll) {
                return result;
            }
            changed.await;
        }
    }

    /// Waits for the handshake to complete.
    ///
    /// # Errors
    /// Returns an error if the connection is refused or times out.
    pub(crate) async fn established(&self) -> Result<(), TcpError> {
        self.wait_until(|stack, _| stack.handshake_result(self.id)).await
    }

    /// Reads the available data. An empty result means end of stream.
    ///
    /// # Errors
    /// Returns an error if the connection was reset or timed out.
    pub(crate) async fn read(&self) -> Result<Vec<u8>, TcpError> {
        self.wait_until(|stack, now| stack.read(now, self.id)).await
    }

    /// Writes all bytes to the send buffer. Success does not mean that they were delivered.
    ///
    /// # Errors
    /// Returns an error if the connection has failed or was closed locally.
    pub(crate) async fn write(&self, bytes: &[u8]) -> Result<(), TcpError> {
        let mut rest = bytes;
        while !rest.is_empty() {
            let count = self.wait_until(|stack, now| stack.write(now, self.id, rest)).await?;
            rest = &rest[count..];
        }
        Ok(())
    }

    /// Aborts the connection and sends a reset to the peer.
    pub(crate) fn abort(&self) {
        self.tcp.with_stack(|stack, now| stack.abort(now, self.id));
    }
}

impl Drop for TcpStream {
    fn drop(&mut self) {
        let host = &self.tcp.shared.host;
        // A crashed host does not close its connections.
        if host.sim_state().is_down(host.id()) {
            return;
        }

        self.tcp.shared.open_streams.borrow_mut().remove(&self.id);
        self.tcp.with_stack(|stack, now| stack.release(now, self.id));
    }
}

#[cfg(test)]
mod tests;
