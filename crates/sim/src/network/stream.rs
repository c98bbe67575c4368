//! TCP-like byte streams between hosts, for systems with their own protocol, such as HTTP or gRPC.
//!
//! A [`Stream`] delivers bytes at most once and in order, so network faults appear as delays. A lost segment is
//! retransmitted after a timeout and blocks all later ones (head-of-line blocking). During a partition the sender
//! retransmits with exponential backoff, and the stream resumes after the partition heals. A crashed process closes its
//! streams, as a kernel would. Connecting to a crashed host or a closed port is refused after a round trip, and
//! connecting across a partition hangs.
//!
//! As on Linux, closing a stream that has unread data resets the connection. After any other close, the peer's first
//! write still succeeds, and later ones fail once the reset has come back.
//!
//! A stream from a host to itself does not use the network. Its segments are not traced, and faults do not affect them.
//!
//! Congestion control, bandwidth, TIME_WAIT, keep-alive and the loss of acknowledgements are not modelled. Duplicate
//! segments are discarded, so a fault that only duplicates messages has no effect on a stream and is reported as
//! ineffective.

use super::ip_address::listens_on_interface;
use super::link_model::{ConnectionId, DeliveryPolicy};
use super::sim_network::{MessageBody, MessageMeta};
use super::stream_table::{Backlog, PendingConnection, Pipe, Port, ReceivedSegment};
use crate::executor::task_reordering::RandomYield;
use crate::host::sim_state::{OutgoingMessage, SimState};
use crate::host::{Host, lock};
use schism_trace::{HostId, MessageKind};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The initial retransmission timeout of a connection attempt (RFC 6298, section 2.1). It doubles with each attempt.
const INITIAL_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of attempts before connecting fails with `TimedOut`. Linux retries six times, for about two minutes.
const MAX_CONNECT_ATTEMPTS: u32 = 7;
/// The number of unread bytes per direction at which writes block.
const WINDOW_BYTES: usize = 65_536;
const MAX_SEGMENT_BYTES: usize = 16_384;
/// The number of pending connections at which a listener refuses or ignores further attempts.
const MAX_BACKLOG: usize = 128;

/// A segment in flight.
struct Segment {
    pipe: Arc<Mutex<Pipe>>,
    number: u64,
    bytes: Vec<u8>,
}

impl MessageBody for Segment {
    fn on_delivery(self: Arc<Self>, _: &Host, meta: &MessageMeta) {
        let (pipe, number) = (self.pipe.clone(), self.number);
        let bytes = Arc::try_unwrap(self).map_or_else(|shared| shared.bytes.clone(), |segment| segment.bytes);
        let reader = {
            let mut pipe = lock(&pipe);
            pipe.arrived.insert(number, ReceivedSegment { bytes, read: 0, meta: *meta, is_delivered: false });
            if number == pipe.read { pipe.reader.take() } else { None }
        };
        reader.into_iter().for_each(Waker::wake);
    }
}

/// A reset in flight, which tells the writer of a pipe that the reader is gone.
struct Reset(Arc<Mutex<Pipe>>);

impl MessageBody for Reset {
    fn on_delivery(self: Arc<Self>, _: &Host, _: &MessageMeta) {
        let writer = {
            let mut pipe = lock(&self.0);
            pipe.is_reset = true;
            pipe.writer.take()
        };
        writer.into_iter().for_each(Waker::wake);
    }
}

/// A simulated connection between two hosts that behaves like a `TcpStream`. Dropping the stream closes both
/// directions.
pub struct Stream {
    sim_state: Arc<SimState>,
    local: HostId,
    peer: HostId,
    connection_id: ConnectionId,
    incoming: Arc<Mutex<Pipe>>,
    outgoing: Arc<Mutex<Pipe>>,
    is_loopback: bool,
    is_shut_down: bool,
    /// Whether closing the stream resets the connection, even if all data has been read.
    pub(crate) resets_on_close: bool,
    /// Randomizes the scheduling order of readers that were not started with [`Host::spawn`].
    yielder: RandomYield,
}

impl std::fmt::Debug for Stream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Stream({} -> {})", self.sim_state.host_name(self.local), self.sim_state.host_name(self.peer))
    }
}

impl Stream {
    /// Creates the accepting end of a connection.
    fn accepted(sim_state: &Arc<SimState>, local: HostId, pending: PendingConnection) -> Stream {
        let PendingConnection { caller: peer, connection_id, incoming, outgoing, is_loopback, .. } = pending;
        Stream {
            sim_state: sim_state.clone(),
            local,
            peer,
            connection_id,
            incoming,
            outgoing,
            is_loopback,
            is_shut_down: false,
            resets_on_close: false,
            yielder: RandomYield::default(),
        }
    }

    /// Returns the remote host.
    pub fn peer(&self) -> HostId {
        self.peer
    }

    /// Returns the local host.
    pub fn local(&self) -> HostId {
        self.local
    }

    /// Returns the connection ID, which is the same at both ends.
    pub fn connection_id(&self) -> ConnectionId {
        self.connection_id
    }

    /// Returns the name of the remote host.
    pub fn peer_name(&self) -> &str {
        self.sim_state.host_name(self.peer)
    }

    /// Returns whether the connection was made to a loopback address.
    pub(crate) fn is_loopback(&self) -> bool {
        self.is_loopback
    }

    /// Sends a segment. An empty segment marks the end of the stream.
    fn send(&self, bytes: &[u8]) {
        let number = {
            let mut pipe = lock(&self.outgoing);
            pipe.unread += bytes.len();
            pipe.sent += 1;
            pipe.sent - 1
        };
        let segment = Arc::new(Segment { pipe: self.outgoing.clone(), number, bytes: bytes.to_vec() });
        let (from, to, policy) = (self.local, self.peer, DeliveryPolicy::Segment(self.connection_id));
        if from == to {
            return self.sim_state.network().send_untraced(from, to, policy, segment);
        }
        let class = MessageKind::Segment;
        let message = OutgoingMessage { from, to, class, cause: None, payload: bytes, attempt_number: None };
        self.sim_state.transmit(self.sim_state.record_send(message), policy, segment);
    }

    /// Shuts down the write half of the stream.
    pub fn shutdown_write(&mut self) {
        if !std::mem::replace(&mut self.is_shut_down, true) {
            self.send(&[]);
        }
    }

    /// Sends a reset from the reader of `pipe` to its writer.
    fn send_reset(&self, (reader, writer): (HostId, HostId), pipe: &Arc<Mutex<Pipe>>) {
        let policy = DeliveryPolicy::Segment(self.connection_id);
        self.sim_state.network().send_untraced(reader, writer, policy, Arc::new(Reset(pipe.clone())));
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let writer = {
            let mut guard = lock(&this.incoming);
            let pipe = &mut *guard;
            let Some(segment) = pipe.arrived.get_mut(&pipe.read) else {
                pipe.reader = Some(context.waker().clone());
                return Poll::Pending;
            };
            if !segment.is_delivered {
                if this.yielder.should_yield(|| this.sim_state.sample_task_order(this.local), context) {
                    return Poll::Pending;
                }
                segment.is_delivered = true;
                if this.local != this.peer {
                    this.sim_state.recorder().record(this.local, segment.meta.deliver_event());
                }
            }
            if segment.bytes.is_empty() && std::mem::take(&mut pipe.ends_with_reset) {
                return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
            }
            let piece = &segment.bytes[segment.read..];
            let length = piece.len().min(buffer.remaining());
            buffer.put_slice(&piece[..length]);
            segment.read += length;
            pipe.unread -= length;
            // Keep the end-of-stream marker so that later reads also return EOF.
            if !segment.bytes.is_empty() && segment.read == segment.bytes.len() {
                pipe.arrived.remove(&pipe.read);
                pipe.read += 1;
            }
            pipe.writer.take()
        };
        writer.into_iter().for_each(Waker::wake);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.sim_state.processes().is_halted(self.local) {
            return Poll::Pending;
        }
        let (capacity, is_closed) = {
            let mut pipe = lock(&self.outgoing);
            if self.is_shut_down || pipe.is_reset {
                return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
            }
            if pipe.unread >= WINDOW_BYTES {
                pipe.writer = Some(context.waker().clone());
                return Poll::Pending;
            }
            (WINDOW_BYTES - pipe.unread, pipe.is_closed)
        };
        let length = bytes.len().min(MAX_SEGMENT_BYTES).min(capacity);
        if length > 0 {
            self.send(&bytes[..length]);
            if is_closed {
                self.send_reset((self.peer, self.local), &self.outgoing);
            }
        }
        Poll::Ready(Ok(length))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().shutdown_write();
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let (has_unread, has_unread_arrivals) = {
            let mut pipe = lock(&self.incoming);
            pipe.is_closed = true;
            (pipe.unread > 0, pipe.arrived.values().any(|segment| !segment.bytes.is_empty()))
        };
        // Data that is still in flight also causes a reset, but the peer reads the end of the stream first.
        if (has_unread_arrivals || self.resets_on_close) && !self.is_shut_down {
            lock(&self.outgoing).ends_with_reset = true;
        }
        if has_unread || self.resets_on_close {
            self.send_reset((self.local, self.peer), &self.incoming);
        }
        self.shutdown_write();
    }
}

/// A listener that accepts stream connections on one port of a host.
pub struct StreamListener {
    sim_state: Arc<SimState>,
    address: Port,
    backlog: Arc<Mutex<Backlog>>,
}

impl StreamListener {
    /// Waits for the next connection. This method is cancel safe, and several tasks may call it concurrently.
    pub async fn accept(&self) -> Stream {
        loop {
            let ready_ns = poll_fn(|context| self.poll_first_pending(context)).await;
            // The connection stays in the backlog during its handshake, so that cancelling the wait does not lose it.
            let wait_ns = ready_ns.saturating_sub(self.sim_state.recorder().now_ns());
            if wait_ns > 0 {
                tokio::time::sleep(Duration::from_nanos(wait_ns)).await;
            }
            let waiting = &mut lock(&self.backlog).waiting;
            if waiting.front().is_some_and(|pending| pending.ready_ns <= ready_ns)
                && let Some(pending) = waiting.pop_front()
            {
                return Stream::accepted(&self.sim_state, self.address.0, pending);
            }
        }
    }

    /// Polls for the time at which the handshake of the first pending connection completes.
    fn poll_first_pending(&self, context: &Context<'_>) -> Poll<u64> {
        let mut backlog = lock(&self.backlog);
        if let Some(pending) = backlog.waiting.front() {
            return Poll::Ready(pending.ready_ns);
        }
        if !backlog.acceptors.iter().any(|acceptor| acceptor.will_wake(context.waker())) {
            backlog.acceptors.push(context.waker().clone());
        }
        Poll::Pending
    }
}

impl Drop for StreamListener {
    fn drop(&mut self) {
        lock(&self.sim_state.streams().listeners).remove(&self.address);
        // Release the lock first, because closing a pending connection may access the listeners.
        let waiting = std::mem::take(&mut lock(&self.backlog).waiting);
        for pending in waiting {
            lock(&pending.outgoing).ends_with_reset = true;
            drop(Stream::accepted(&self.sim_state, self.address.0, pending));
        }
    }
}

impl Host {
    /// Listens for stream connections on `port`. While 128 connections wait to be accepted, further ones are refused.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the port is already in use.
    pub fn listen(&self, port: u16) -> io::Result<StreamListener> {
        self.listen_at(Ipv4Addr::UNSPECIFIED.into(), port, true)
    }

    /// Like [`Host::listen`], but accepts only connections to `ip`, unless that is the unspecified address.
    pub(crate) fn listen_at(&self, ip: IpAddr, port: u16, refuses_when_full: bool) -> io::Result<StreamListener> {
        let address = (self.id(), port);
        let mut listeners = lock(&self.sim_state().streams().listeners);
        if listeners.contains_key(&address) {
            return Err(io::Error::new(
                io::ErrorKind::AddrInUse,
                format!("{} is already listening on port {port}", self.name()),
            ));
        }
        let backlog =
            Arc::new(Mutex::new(Backlog { waiting: VecDeque::new(), ip, refuses_when_full, acceptors: Vec::new() }));
        listeners.insert(address, backlog.clone());
        Ok(StreamListener { sim_state: self.sim_state().clone(), address, backlog })
    }

    /// Connects to `port` on the host called `to`, such as `n2`.
    ///
    /// During a partition the call hangs, as a real connection attempt would, so use a timeout.
    ///
    /// # Errors
    /// Returns `NotFound` if the host is unknown, `ConnectionRefused` if nothing listens on the port, and `TimedOut`
    /// after about two minutes without a response.
    pub async fn connect(&self, to: &str, port: u16) -> io::Result<Stream> {
        let no_host = || io::Error::new(io::ErrorKind::NotFound, format!("unknown host `{to}`"));
        self.connect_to((self.sim_state().host_by_name(to).ok_or_else(no_host)?, port), false).await
    }

    /// Like [`Host::connect`], but takes a host ID, and can use the loopback interface.
    pub(crate) async fn connect_to(&self, (to, port): Port, is_loopback: bool) -> io::Result<Stream> {
        let (sim_state, from) = (self.sim_state(), self.id());
        sim_state.count_contact(from, to);
        let mut wait = INITIAL_CONNECT_TIMEOUT;
        for _ in 0..MAX_CONNECT_ATTEMPTS {
            if sim_state.is_link_open(from, to) {
                let (decision, jitter_ns) = if from == to {
                    Default::default()
                } else {
                    sim_state.decide(from, to, MessageKind::Segment, None)
                };
                let extra_ns = sim_state.with_active_faults(|active| active.link_state(from, to).extra_ns)
                    + jitter_ns
                    + decision.delay_ns;
                tokio::time::sleep(sim_state.one_way_latency(from, to) + Duration::from_nanos(extra_ns)).await;
                if !decision.lost && sim_state.is_link_open(to, from) && !self.is_attempt_ignored((to, port)) {
                    return self.complete_handshake((to, port), is_loopback).await;
                }
            }
            tokio::time::sleep(wait).await;
            wait *= 2;
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    /// Returns the backlog of the listener on `port`, if there is one.
    fn backlog(&self, port: Port) -> Option<Arc<Mutex<Backlog>>> {
        lock(&self.sim_state().streams().listeners).get(&port).cloned()
    }

    /// Returns whether the listener on `port` ignores connection attempts, because its backlog is full.
    fn is_attempt_ignored(&self, port: Port) -> bool {
        let (Some(backlog), now_ns) = (self.backlog(port), self.now_ns()) else { return false };
        let Backlog { waiting, refuses_when_full, .. } = &*lock(&backlog);
        !refuses_when_full && waiting.iter().filter(|pending| pending.ready_ns <= now_ns).count() >= MAX_BACKLOG
    }

    /// Completes a connection attempt that has reached `to`.
    async fn complete_handshake(&self, (to, port): Port, is_loopback: bool) -> io::Result<Stream> {
        let (sim_state, from) = (self.sim_state().clone(), self.id());
        let backlog = self.backlog((to, port)).filter(|backlog| listens_on_interface(lock(backlog).ip, is_loopback));
        tokio::time::sleep(sim_state.one_way_latency(to, from)).await;
        // If the listener has closed in the meantime, nothing would ever accept or close the connection.
        let is_open = |backlog: &_| self.backlog((to, port)).is_some_and(|current| Arc::ptr_eq(&current, backlog));
        let backlog = backlog.filter(is_open).ok_or(io::ErrorKind::ConnectionRefused)?;
        let connection_id = sim_state.connections().next_id();
        let (outbound, inbound) = (Arc::<Mutex<Pipe>>::default(), Arc::<Mutex<Pipe>>::default());
        let ready_ns = sim_state.recorder().now_ns() + sim_state.one_way_latency(from, to).as_nanos() as u64;
        let acceptors = {
            let (incoming, outgoing) = (outbound.clone(), inbound.clone());
            let pending = PendingConnection { ready_ns, caller: from, is_loopback, connection_id, incoming, outgoing };
            let mut backlog = lock(&backlog);
            if backlog.refuses_when_full && backlog.waiting.len() >= MAX_BACKLOG {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            backlog.waiting.push_back(pending);
            std::mem::take(&mut backlog.acceptors)
        };
        acceptors.into_iter().for_each(Waker::wake);
        let (local, peer, incoming, outgoing, yielder) = (from, to, inbound, outbound, RandomYield::default());
        Ok(Stream {
            sim_state,
            local,
            peer,
            connection_id,
            incoming,
            outgoing,
            is_loopback,
            is_shut_down: false,
            resets_on_close: false,
            yielder,
        })
    }
}
