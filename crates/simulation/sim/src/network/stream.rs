//! TCP connections between hosts, for systems with their own protocol, such as HTTP or gRPC.
//!
//! A [`Stream`] delivers bytes at most once and in order, and fails as a connection of Linux does:
//!
//! * A lost segment is retransmitted after a timeout and blocks all later ones (head-of-line blocking).
//! * During a partition of either direction, the sender retransmits with exponential backoff. It gives up after about 15
//!   minutes, or as its [`TcpOptions`] say.
//! * The kernel of a paused process still acknowledges data. That of a crashed process sends what was written and closes
//!   the connections. A host without power sends nothing, and after its reboot responds with a reset.
//! * Closing a stream that has unread data resets the connection. After any other close, the peer's first write still
//!   succeeds, and later ones fail once the reset has come back.
//! * A read may return part of a write that is larger than a packet, or several writes.
//!
//! A stream from a host to itself does not use the network. Its segments are not traced, and faults do not affect them.
//!
//! Congestion control and bandwidth are not modelled, and random loss spares acknowledgements. Duplicate segments are
//! discarded, so a fault that only duplicates messages has no effect on a stream and is reported as ineffective.

use super::link_model::ConnectionId;
use super::sim_network::Network;
use super::stream_table::SharedConnection;
use super::tcp_endpoint::{Endpoint, EndpointState, ReadMode, Side};
pub use super::tcp_options::TcpOptions;
use crate::executor::task_reordering::RandomYield;
use crate::mutex::lock;
use schism_trace::HostId;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A simulated connection between two hosts that behaves like a `TcpStream`. Dropping the stream closes both
/// directions.
pub struct Stream {
    network: Arc<Network>,
    connection: SharedConnection,
    side: Side,
    local: HostId,
    peer: HostId,
    /// Randomizes the scheduling order of readers that were not started with [`Host::spawn`](crate::host::Host::spawn).
    yielder: RandomYield,
}

/// The conditions that poll(2) reports for a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Readiness {
    /// Whether a read would return data.
    pub has_data: bool,
    /// Whether a write would not block.
    pub has_room: bool,
    /// Whether no more data will arrive.
    pub is_read_closed: bool,
    /// Whether no more data can be written.
    pub is_write_closed: bool,
    /// Whether [`Stream::take_error`] would return an error.
    pub has_error: bool,
}

impl std::fmt::Debug for Stream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "Stream({} -> {})",
            self.network.context.host_name(self.local),
            self.network.context.host_name(self.peer)
        )
    }
}

impl Stream {
    /// Returns the name of the remote host.
    pub fn peer_name(&self) -> &str {
        self.network.context.host_name(self.peer)
    }
}

// For the other crates of the workspace.
#[doc(hidden)]
impl Stream {
    pub(crate) fn new(network: &Arc<Network>, connection: SharedConnection, side: Side) -> Stream {
        let local = lock(&connection).end(side).host;
        let peer = lock(&connection).end(side.other()).host;

        Stream {
            network: network.clone(),
            connection,
            side,
            local,
            peer,
            yielder: RandomYield::default(),
        }
    }

    /// Calls `f` with the local end. It must change nothing to which the kernel reacts.
    fn with_end<T>(&self, f: impl FnOnce(&mut Endpoint) -> T) -> T {
        f(lock(&self.connection).end(self.side))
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
        lock(&self.connection).id
    }

    /// Returns whether the connection was made to a loopback address.
    pub(crate) fn is_loopback(&self) -> bool {
        lock(&self.connection).is_loopback
    }

    pub(crate) fn local_port(&self) -> u16 {
        self.with_end(|end| end.port)
    }

    pub(crate) fn peer_port(&self) -> u16 {
        lock(&self.connection).end(self.side.other()).port
    }

    /// Changes the socket options.
    pub fn configure(&self, change: impl FnOnce(&mut TcpOptions)) {
        self.network
            .with_tcp(&self.connection, self.side, |tcp| change(&mut tcp.end().options));
    }

    /// Shuts down the write half of the stream.
    pub fn shutdown_write(&self) {
        self.network.with_tcp(&self.connection, self.side, |tcp| {
            tcp.end().is_write_shut_down = true;
            tcp.end().wake_writer();
        });
    }

    /// Makes reads return the end of the stream instead of waiting.
    pub fn shutdown_read(&self) {
        self.with_end(|end| {
            end.is_read_shut_down = true;
            end.wake_reader();
        });
    }

    /// Acknowledges the next data without a delay (`TCP_QUICKACK`).
    pub fn acknowledge_promptly(&self) {
        self.with_end(|end| {
            end.delays_acknowledgements = false;
            end.last_data_at = None;
        });
    }

    /// Returns whether the connection has failed, or both ends have closed it.
    pub fn has_ended(&self) -> bool {
        self.with_end(|end| end.state == EndpointState::Closed || (end.has_sent_fin && end.has_received_fin))
    }

    /// Takes the error that has ended the connection (`SO_ERROR`).
    pub fn take_error(&self) -> Option<ErrorKind> {
        self.with_end(|end| end.error.take())
    }

    /// Returns the number of bytes that the next read can return (`SIOCINQ`).
    pub fn unread_bytes(&self) -> usize {
        self.with_end(|end| {
            // The next read must not stop at a packet boundary before the reported length.
            for segment in end.readable() {
                segment.split_at = None;
            }

            end.readable().map(|segment| segment.bytes.len() - segment.read).sum()
        })
    }

    /// Returns the number of bytes that are unsent, or whose acknowledgement is overdue (`SIOCOUTQ`).
    pub fn queued_bytes(&self) -> usize {
        self.with_end(|end| end.queued_bytes())
    }

    /// Returns the current conditions, and wakes `waker` instead of any earlier one when they may have changed.
    pub fn poll_readiness(&self, waker: &Waker) -> Readiness {
        self.with_end(|end| {
            end.reader = Some(waker.clone());
            end.writer = Some(waker.clone());
            end.needs_room |= !end.has_room();

            Readiness {
                has_data: end.has_data(),
                has_room: end.has_room() || end.is_write_closed(),
                is_read_closed: end.is_at_end(),
                is_write_closed: end.is_write_closed(),
                has_error: end.error.is_some(),
            }
        })
    }

    /// Passes up to `max_bytes` to `consume`, in pieces, and removes them unless `peeks` is set. No bytes mean the end of
    /// the stream.
    ///
    /// # Errors
    /// Returns `WouldBlock` if nothing has arrived. After the last bytes, returns `ConnectionReset` or `TimedOut` once if
    /// the connection has failed.
    pub fn try_read(&self, max_bytes: usize, peeks: bool, consume: impl FnMut(&[u8])) -> Result<(), ErrorKind> {
        if max_bytes > 0 {
            self.with_end(Endpoint::check_readable)?;
        }

        let mode = if peeks { ReadMode::Peek } else { ReadMode::Consume };
        let recorder = self.network.context.recorder();
        self.network.with_tcp(&self.connection, self.side, |tcp| {
            let now = tcp.now;
            tcp.end().read(max_bytes, mode, now, consume, |meta| {
                recorder.record(self.local, meta.deliver_event())
            });
        });

        Ok(())
    }

    /// Appends as many bytes to the send buffer as fit, and returns their number.
    ///
    /// # Errors
    /// Returns `WouldBlock` if the buffer is full. If the connection has failed, returns the reason once, and then
    /// `BrokenPipe`.
    pub fn try_write(&self, bytes: &[u8]) -> Result<usize, ErrorKind> {
        self.network.with_tcp(&self.connection, self.side, |tcp| {
            let now = tcp.now;
            let end = tcp.end();
            if end.is_write_closed() {
                return Err(end.error.take().unwrap_or(ErrorKind::BrokenPipe));
            }

            let room = end.options.send_buffer_bytes.saturating_sub(end.queued_bytes());
            let length = bytes.len().min(room);
            end.needs_room |= length < bytes.len();

            if end.unsent.is_empty() {
                end.waiting_since = now;
            }
            end.unsent.extend(&bytes[..length]);

            if length == 0 && !bytes.is_empty() {
                Err(ErrorKind::WouldBlock)
            } else {
                Ok(length)
            }
        })
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let is_new = this.with_end(|end| end.readable().next().is_some_and(|segment| segment.read == 0));
        if is_new {
            let sample = || this.network.processes.sample_task_order(this.local);
            let must_yield = this.yielder.should_yield(sample, context);
            if must_yield {
                return Poll::Pending;
            }
        }

        match this.try_read(buffer.remaining(), false, |bytes| buffer.put_slice(bytes)) {
            Err(ErrorKind::WouldBlock) => {
                this.with_end(|end| end.reader = Some(context.waker().clone()));
                Poll::Pending
            }
            result => Poll::Ready(Ok(result?)),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.network.processes.is_halted(self.local) {
            return Poll::Pending;
        }

        match self.try_write(bytes) {
            Err(ErrorKind::WouldBlock) => {
                self.with_end(|end| end.writer = Some(context.waker().clone()));
                Poll::Pending
            }
            result => Poll::Ready(Ok(result?)),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.shutdown_write();
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.network.with_tcp(&self.connection, self.side, |tcp| tcp.close());
    }
}
