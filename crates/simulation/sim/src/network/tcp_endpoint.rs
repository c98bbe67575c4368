//! The state that a kernel keeps for its end of a TCP connection. `tcp_protocol` changes it.

use super::link_model::ConnectionId;
use super::message::MessageMeta;
use super::tcp_options::TcpOptions;
use schism_trace::HostId;
use schism_trace::time::TrueTime;
use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::task::Waker;
use std::time::Duration;

/// The payload of a packet on Ethernet, with timestamps.
pub(crate) const PACKET_BYTES: usize = 1448;
/// The time from the first packet of a segment until the others have arrived too.
const SEGMENT_SPREAD: Duration = Duration::from_millis(1);

/// Both ends of a connection.
pub(crate) struct Connection {
    pub id: ConnectionId,
    pub is_loopback: bool,
    /// Indexed by [`Side`].
    pub ends: [Endpoint; 2],
}

/// One of the ends of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Client,
    Server,
}

impl Side {
    pub(crate) const BOTH: [Side; 2] = [Side::Client, Side::Server];

    pub(crate) fn other(self) -> Side {
        match self {
            Side::Client => Side::Server,
            Side::Server => Side::Client,
        }
    }
}

impl Connection {
    /// Returns the end at `side`.
    pub(crate) fn end(&mut self, side: Side) -> &mut Endpoint {
        &mut self.ends[side as usize]
    }

    /// Returns the end at `side`, and its peer.
    pub(crate) fn ends(&mut self, side: Side) -> (&mut Endpoint, &mut Endpoint) {
        let [client, server] = &mut self.ends;
        match side {
            Side::Client => (client, server),
            Side::Server => (server, client),
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum EndpointState {
    #[default]
    Open,
    /// The process has closed the socket at this time. The kernel still sends what was written.
    Orphaned(TrueTime),
    /// The kernel no longer knows the connection, after a reset, a timeout or a power loss.
    Closed,
}

/// A period in which acknowledgements do not arrive.
pub(crate) struct Stall {
    /// The time at which the oldest unacknowledged segment was sent.
    pub since: TrueTime,
    /// The time of the last retransmission, if there has been one.
    pub last_retry: Option<TrueTime>,
    pub next_retry: TrueTime,
    /// Whether packets were lost, as opposed to held.
    pub has_losses: bool,
    pub segments: usize,
    pub bytes: usize,
}

/// The segment that was sent last.
#[derive(Clone, Copy, Default)]
pub(crate) struct LastSegment {
    pub bytes: usize,
    pub sent_at: TrueTime,
    pub arrives_at: TrueTime,
    /// The time at which its acknowledgement arrives, unless a fault prevents that.
    pub acknowledged_at: TrueTime,
}

/// A received segment. An empty segment marks the end of the stream.
pub(crate) struct ReceivedSegment {
    pub bytes: Vec<u8>,
    /// The number of bytes already read.
    pub read: usize,
    pub arrived_at: TrueTime,
    /// The end of the packets that arrive first, until a read has reached it.
    pub split_at: Option<usize>,
    /// The metadata, until the delivery has been recorded.
    pub meta: Option<MessageMeta>,
}

impl ReceivedSegment {
    /// Returns the range of the unread bytes that are available at `now`. Just after a segment arrives, only its
    /// packets up to `split_at` are there. Later, the split is removed.
    fn available_range(&mut self, now: TrueTime) -> std::ops::Range<usize> {
        if now > self.arrived_at + SEGMENT_SPREAD {
            self.split_at = None;
        }
        self.read..self.split_at.unwrap_or(self.bytes.len())
    }

    /// Returns `false` for the end of the stream, which stays so that later reads find it too.
    fn is_consumed(&self) -> bool {
        !self.bytes.is_empty() && self.read == self.bytes.len()
    }
}

/// Whether a read removes the bytes that it returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadMode {
    Consume,
    Peek,
}

/// One end of a connection.
#[derive(Default)]
pub(crate) struct Endpoint {
    pub host: HostId,
    pub port: u16,
    pub options: TcpOptions,
    pub state: EndpointState,
    /// The error that the next call returns.
    pub error: Option<ErrorKind>,
    /// The time of the earliest timer in the run's table.
    pub timer: Option<TrueTime>,

    pub unsent: VecDeque<u8>,
    /// The time since which nothing of `unsent` could be sent.
    pub waiting_since: TrueTime,
    pub is_write_shut_down: bool,
    pub has_sent_fin: bool,
    pub sent_segments: u64,
    pub last_segment: LastSegment,
    pub stall: Option<Stall>,
    /// Whether a write has found the send buffer full.
    pub needs_room: bool,
    pub writer: Option<Waker>,

    /// The unread segments, by number. A segment that arrives early waits for its predecessors.
    pub received: BTreeMap<u64, ReceivedSegment>,
    /// The number of the first segment that has not arrived.
    pub first_missing: u64,
    /// The number of bytes that the peer has sent and that have not been read.
    pub window_used: usize,
    pub has_received_fin: bool,
    pub is_read_shut_down: bool,
    /// The number of segments that precede a reset which has arrived.
    pub reset_after: Option<u64>,
    pub reader: Option<Waker>,

    /// The time at which data last arrived.
    pub last_data_at: Option<TrueTime>,
    /// Whether acknowledgements wait for a response to carry them.
    pub delays_acknowledgements: bool,
    /// The time at which anything last arrived from the peer.
    pub heard_at: TrueTime,
    /// The number of unanswered keep-alive probes.
    pub unanswered_probes: u32,
    pub last_probe_at: TrueTime,
}

impl Endpoint {
    /// Returns the number of bytes that have been written and not acknowledged.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.unsent.len() + self.stall.as_ref().map_or(0, |stall| stall.bytes)
    }

    /// Returns whether a third of the send buffer is free, as `sk_stream_is_writeable` does in Linux.
    pub(crate) fn has_room(&self) -> bool {
        3 * self.queued_bytes() <= 2 * self.options.send_buffer_bytes
    }

    /// Returns the segments that can be read, in order.
    pub(crate) fn readable(&mut self) -> impl Iterator<Item = &mut ReceivedSegment> {
        self.received
            .range_mut(..self.first_missing)
            .map(|(_, segment)| segment)
    }

    pub(crate) fn has_data(&mut self) -> bool {
        self.readable().next().is_some_and(|segment| !segment.bytes.is_empty())
    }

    /// Returns whether no more data will arrive.
    pub(crate) fn is_at_end(&self) -> bool {
        self.has_received_fin || self.is_read_shut_down || self.state == EndpointState::Closed
    }

    /// Returns whether no more data can be written.
    pub(crate) fn is_write_closed(&self) -> bool {
        self.is_write_shut_down || self.state == EndpointState::Closed
    }

    /// Checks that a read would return data or the end of the stream. An error of the connection is returned only once.
    pub(crate) fn check_readable(&mut self) -> Result<(), ErrorKind> {
        if self.has_data() || self.has_received_fin {
            return Ok(());
        }

        match self.error.take() {
            Some(error) => Err(error),
            None if self.is_at_end() => Ok(()),
            None => Err(ErrorKind::WouldBlock),
        }
    }

    /// Returns the time at which the next keep-alive probe is due.
    pub(crate) fn next_probe(&self) -> TrueTime {
        if self.unanswered_probes == 0 {
            self.heard_at + self.options.keep_alive_idle
        } else {
            self.last_probe_at + self.options.keep_alive_interval
        }
    }

    /// Returns whether the kernel has nothing more to do for this end.
    pub(crate) fn is_finished(&self) -> bool {
        match self.state {
            EndpointState::Open => false,
            EndpointState::Orphaned(_) => self.has_sent_fin && self.stall.is_none(),
            EndpointState::Closed => true,
        }
    }

    pub(crate) fn hear_peer(&mut self, now: TrueTime) {
        self.heard_at = now;
        self.unanswered_probes = 0;
    }

    /// Stores a segment that has arrived.
    pub(crate) fn receive(&mut self, number: u64, segment: ReceivedSegment) {
        self.hear_peer(segment.arrived_at);
        self.last_data_at = Some(segment.arrived_at);
        self.received.insert(number, segment);

        while let Some(segment) = self.received.get(&self.first_missing) {
            self.has_received_fin |= segment.bytes.is_empty();
            self.first_missing += 1;
        }

        if number < self.first_missing {
            self.wake_reader();
        }
    }

    /// Passes up to `max_bytes` to `consume`. Calls `on_delivery` for each segment that is seen for the first time.
    pub(crate) fn read(
        &mut self,
        max_bytes: usize,
        mode: ReadMode,
        now: TrueTime,
        mut consume: impl FnMut(&[u8]),
        on_delivery: impl Fn(MessageMeta),
    ) {
        let mut total = 0;
        let mut stopped_at_split = false;

        for segment in self.readable() {
            // An empty segment is a FIN, which takes a read of its own.
            let is_fin_after_data = total > 0 && segment.bytes.is_empty();
            if total == max_bytes || is_fin_after_data {
                break;
            }
            if let Some(meta) = segment.meta.take() {
                on_delivery(meta);
            }

            let unread = segment.available_range(now);
            let length = unread.len().min(max_bytes - total);
            let end = unread.start + length;
            consume(&segment.bytes[unread.start..end]);
            total += length;
            if mode == ReadMode::Consume {
                segment.read = end;
            }

            // A split cuts only one read short.
            if segment.split_at == Some(end) {
                segment.split_at = None;
                stopped_at_split = true;
                break;
            }
        }

        if mode == ReadMode::Consume {
            self.window_used -= total;
        }
        self.remove_consumed_segments();

        // An edge-triggered reader takes a short read to mean that nothing is left.
        if stopped_at_split {
            self.wake_reader();
        }
    }

    fn remove_consumed_segments(&mut self) {
        while let Some(first) = self.received.first_entry()
            && first.get().is_consumed()
        {
            first.remove();
        }
    }

    pub(crate) fn wake_reader(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }

    pub(crate) fn wake_writer(&mut self) {
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
    }
}
