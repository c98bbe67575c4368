//! TCP-like byte streams between hosts, for systems with their own protocol, such as HTTP or gRPC.
//!
//! A [`Stream`] delivers bytes at most once and in order, so network faults appear as delays. A lost segment is
//! retransmitted after a timeout and blocks all later ones (head-of-line blocking). During a partition the sender
//! retransmits with exponential backoff, and the stream resumes after the partition heals. A crashed process closes its
//! streams, as a kernel would. Connecting to a crashed host or a closed port is refused after a round trip, and
//! connecting across a partition hangs.
//!
//! Congestion control, bandwidth, TIME_WAIT, keep-alive and the loss of acknowledgements are not modelled. Duplicate
//! segments are discarded, so a fault that only duplicates messages has no effect on a stream and is reported as
//! ineffective.

use super::link_model::{ConnectionId, DeliveryPolicy};
use super::sim_network::{MessageBody, MessageMeta};
use super::sim_state::{OutgoingMessage, SimState};
use super::stream_table::{Backlog, PendingConnection, Pipe, Port, ReceivedSegment};
use super::task_reordering::RandomYield;
use super::{Host, lock};
use schism_trace::{HostId, MessageKind};
use std::future::poll_fn;
use std::io;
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
/// The number of pending connections at which further ones are refused.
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

/// A simulated connection between two hosts that behaves like a `TcpStream`. Dropping the stream closes both
/// directions.
pub struct Stream {
    sim_state: Arc<SimState>,
    local: HostId,
    peer: HostId,
    connection_id: ConnectionId,
    incoming: Arc<Mutex<Pipe>>,
    outgoing: Arc<Mutex<Pipe>>,
    is_shut_down: bool,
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
        let PendingConnection { caller: peer, connection_id, incoming, outgoing, .. } = pending;
        Stream {
            sim_state: sim_state.clone(),
            local,
            peer,
            connection_id,
            incoming,
            outgoing,
            is_shut_down: false,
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

    /// Sends a segment. An empty segment marks the end of the stream.
    fn send(&self, bytes: &[u8]) {
        let (from, to, class) = (self.local, self.peer, MessageKind::Segment);
        let sent = self.sim_state.record_send(OutgoingMessage {
            from,
            to,
            class,
            cause: None,
            payload: bytes,
            attempt_number: None,
        });
        let number = {
            let mut pipe = lock(&self.outgoing);
            pipe.unread += bytes.len();
            pipe.sent += 1;
            pipe.sent - 1
        };
        let segment = Segment { pipe: self.outgoing.clone(), number, bytes: bytes.to_vec() };
        self.sim_state.transmit(sent, DeliveryPolicy::Segment(self.connection_id), Arc::new(segment));
    }

    /// Shuts down the write half of the stream.
    pub fn shutdown_write(&mut self) {
        if !std::mem::replace(&mut self.is_shut_down, true) {
            self.send(&[]);
        }
    }

    /// Returns whether writes fail because the stream was shut down or reset.
    fn is_write_closed(&self, pipe: &Pipe) -> bool {
        self.is_shut_down || pipe.reset_ns.is_some_and(|reset_ns| reset_ns <= self.sim_state.recorder().now_ns())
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
                this.sim_state.recorder().record(this.local, segment.meta.deliver_event());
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
        let capacity = {
            let mut pipe = lock(&self.outgoing);
            if self.is_write_closed(&pipe) {
                return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
            }
            if pipe.unread >= WINDOW_BYTES {
                pipe.writer = Some(context.waker().clone());
                return Poll::Pending;
            }
            WINDOW_BYTES - pipe.unread
        };
        let length = bytes.len().min(MAX_SEGMENT_BYTES).min(capacity);
        if length > 0 {
            self.send(&bytes[..length]);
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
        self.shutdown_write();
        // A partition drops the reset, so the peer keeps writing without noticing.
        let resets = !self.sim_state.is_partitioned(self.local, self.peer);
        let latency_ns = self.sim_state.one_way_latency(self.local, self.peer).as_nanos() as u64;
        let mut pipe = lock(&self.incoming);
        pipe.reset_ns = resets.then(|| self.sim_state.recorder().now_ns() + latency_ns);
        let writer = pipe.writer.take();
        drop(pipe);
        writer.into_iter().for_each(Waker::wake);
    }
}

/// A listener that accepts stream connections on one port of a host.
pub struct StreamListener {
    sim_state: Arc<SimState>,
    address: Port,
    backlog: Arc<Mutex<Backlog>>,
}

impl StreamListener {
    /// Waits for the next connection.
    pub async fn accept(&self) -> Stream {
        let pending = poll_fn(|context| {
            let mut backlog = lock(&self.backlog);
            match backlog.waiting.pop_front() {
                Some(waiting) => Poll::Ready(waiting),
                None => {
                    backlog.acceptor = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await;
        let wait_ns = pending.ready_ns.saturating_sub(self.sim_state.recorder().now_ns());
        let stream = Stream::accepted(&self.sim_state, self.address.0, pending);
        tokio::time::sleep(Duration::from_nanos(wait_ns)).await;
        stream
    }
}

impl Drop for StreamListener {
    fn drop(&mut self) {
        lock(&self.sim_state.streams().listeners).remove(&self.address);
        // Release the lock first, because closing a pending connection may access the listeners.
        let waiting = std::mem::take(&mut lock(&self.backlog).waiting);
        for pending in waiting {
            drop(Stream::accepted(&self.sim_state, self.address.0, pending));
        }
    }
}

impl Host {
    /// Listens for stream connections on `port`.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the port is already in use.
    pub fn listen(&self, port: u16) -> io::Result<StreamListener> {
        self.listen_at(port, false)
    }

    /// Like [`Host::listen`], but accepts only connections from this host if `is_local` is set.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the port is already in use.
    pub fn listen_at(&self, port: u16, is_local: bool) -> io::Result<StreamListener> {
        let address = (self.id(), port);
        let mut listeners = lock(&self.sim_state().streams().listeners);
        if listeners.contains_key(&address) {
            return Err(io::Error::new(
                io::ErrorKind::AddrInUse,
                format!("{} is already listening on port {port}", self.name()),
            ));
        }
        let backlog = Arc::new(Mutex::new(Backlog { is_local, ..Backlog::default() }));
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
        let sim_state = self.sim_state();
        let no_host = || io::Error::new(io::ErrorKind::NotFound, format!("unknown host `{to}`"));
        let (from, to) = (self.id(), sim_state.host_by_name(to).ok_or_else(no_host)?);
        let mut wait = INITIAL_CONNECT_TIMEOUT;
        for _ in 0..MAX_CONNECT_ATTEMPTS {
            if sim_state.is_link_open(from, to) {
                let (decision, jitter_ns) = sim_state.decide(from, to, MessageKind::Segment, None);
                let extra_ns = sim_state.with_active_faults(|active| active.link_state(from, to).extra_ns)
                    + jitter_ns
                    + decision.delay_ns;
                tokio::time::sleep(sim_state.one_way_latency(from, to) + Duration::from_nanos(extra_ns)).await;
                if !decision.lost && sim_state.is_link_open(to, from) {
                    return self.complete_handshake(to, port).await;
                }
            }
            tokio::time::sleep(wait).await;
            wait *= 2;
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    /// Completes a connection attempt that has reached `to`.
    async fn complete_handshake(&self, to: HostId, port: u16) -> io::Result<Stream> {
        let (sim_state, from) = (self.sim_state(), self.id());
        let backlog = lock(&sim_state.streams().listeners).get(&(to, port)).cloned();
        tokio::time::sleep(sim_state.one_way_latency(to, from)).await;
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        let backlog = backlog.filter(|backlog| from == to || !lock(backlog).is_local).ok_or_else(refused)?;
        let connection_id = sim_state.connections().next_id();
        let (outbound, inbound) = (Arc::<Mutex<Pipe>>::default(), Arc::<Mutex<Pipe>>::default());
        let ready_ns = sim_state.recorder().now_ns() + sim_state.one_way_latency(from, to).as_nanos() as u64;
        let acceptor = {
            let mut backlog = lock(&backlog);
            if backlog.waiting.len() >= MAX_BACKLOG {
                return Err(refused());
            }
            let (incoming, outgoing) = (outbound.clone(), inbound.clone());
            backlog.waiting.push_back(PendingConnection { ready_ns, caller: from, connection_id, incoming, outgoing });
            backlog.acceptor.take()
        };
        acceptor.into_iter().for_each(Waker::wake);
        let sim_state = sim_state.clone();
        let (incoming, outgoing, yielder) = (inbound, outbound, RandomYield::default());
        Ok(Stream { sim_state, local: from, peer: to, connection_id, incoming, outgoing, is_shut_down: false, yielder })
    }
}
