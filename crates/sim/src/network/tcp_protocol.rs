//! What the kernels do for TCP connections. This continues while a process is paused and after it has crashed.
//!
//! Data, the end of a stream and resets are messages on the links, which also retransmit them. Acknowledgements and
//! keep-alive probes are not: they succeed if both directions are open and the peer has power. Otherwise the sender
//! *stalls*, until that holds at the time of a retransmission, or until it gives up.

use super::link_model::{DeliveryPolicy, RETRANSMISSION_TIMEOUT_NS, next_retransmission_ns};
use super::message::{MessageMeta, OutgoingMessage};
use super::protocol_message::ProtocolMessage;
use super::sim_network::Network;
use super::stream_table::{Payload, SharedConnection, TcpPacket};
use super::tcp_endpoint::{
    Connection, Endpoint, EndpointState, LastSegment, PACKET_BYTES, ReceivedSegment, Side, Stall,
};
use crate::fault::active_faults::ProcessState;
use crate::mutex::lock;
use schism_trace::{HostId, MessageKind, rng};
use std::io::ErrorKind;
use std::sync::Arc;

/// The largest segment. Several packets travel as one message, as with segmentation offload.
const MAX_SEGMENT_BYTES: usize = 16_384;
/// The number of packets that are sent without an acknowledgement (RFC 6928).
const INITIAL_WINDOW_PACKETS: usize = 10;
/// The times after which an open and an orphaned socket stop retransmitting, in nanoseconds. See `tcp_retries2` and
/// `tcp_orphan_retries` in tcp(7).
const RETRY_LIMIT_NS: u64 = 924_600_000_000;
const ORPHAN_RETRY_LIMIT_NS: u64 = 102_200_000_000;
/// The time for which an acknowledgement waits for a response, in nanoseconds (`TCP_DELACK_MIN` in Linux).
const ACKNOWLEDGEMENT_DELAY_NS: u64 = 40_000_000;
const CORK_LIMIT_NS: u64 = 200_000_000;
/// The duration of `TIME_WAIT`, and of `FIN_WAIT2` for an orphaned socket, in nanoseconds.
const TIME_WAIT_NS: u64 = 60_000_000_000;

/// The current condition of the network from an endpoint to its peer and back.
#[derive(Clone, Copy)]
struct Path {
    /// Whether the link to the peer neither drops nor holds packets.
    is_link_open: bool,
    /// Whether a packet is acknowledged.
    is_open: bool,
    loses_packets: bool,
    one_way_ns: u64,
    round_trip_ns: u64,
}

/// One end of a locked connection, at the current time.
pub(crate) struct Tcp<'a> {
    network: &'a Network,
    shared: &'a SharedConnection,
    connection: &'a mut Connection,
    side: Side,
    pub now_ns: u64,
}

impl Tcp<'_> {
    pub(crate) fn end(&mut self) -> &mut Endpoint {
        self.connection.ends(self.side).0
    }

    fn peer(&mut self) -> Tcp<'_> {
        let Tcp {
            network,
            shared,
            now_ns,
            ..
        } = *self;
        Tcp {
            network,
            shared,
            connection: self.connection,
            side: self.side.other(),
            now_ns,
        }
    }

    fn hosts(&mut self) -> (HostId, HostId) {
        let (end, peer) = self.connection.ends(self.side);
        (end.host, peer.host)
    }

    fn path(&mut self) -> Path {
        let ((from, to), network) = (self.hosts(), self.network);
        let (out, back, is_off) = network.context.with_active_faults(|active| {
            let is_off = active.process_state(to) == ProcessState::PoweredOff;
            (active.link_state(from, to), active.link_state(to, from), is_off)
        });
        let loses_packets = out.partitioned || back.partitioned || is_off;
        let one_way_ns = network.one_way_latency(from, to).as_nanos() as u64 + out.extra_ns;
        Path {
            is_link_open: !out.partitioned && !out.hold,
            is_open: !loses_packets && !out.hold && !back.hold,
            loses_packets,
            one_way_ns,
            round_trip_ns: one_way_ns + network.one_way_latency(to, from).as_nanos() as u64 + back.extra_ns,
        }
    }

    /// Selects the packet boundary at which an immediate read of a segment ends. One segment in eight has none.
    fn choose_split(&self, number: u64, length: usize) -> Option<usize> {
        let boundaries = length.saturating_sub(1) / PACKET_BYTES;
        let random = rng::hash(
            self.network.context.seed(),
            &[0x7370_6c69, self.connection.id.0, self.side as u64, number],
        );
        (boundaries > 0 && !random.is_multiple_of(8)).then(|| (1 + (random >> 3) as usize % boundaries) * PACKET_BYTES)
    }

    /// Handles a message from the peer. `meta` is set if the message is in the trace.
    fn deliver(&mut self, payload: Payload, meta: Option<MessageMeta>) {
        match payload {
            _ if self.end().state == EndpointState::Closed => return,
            Payload::Segment(number, bytes) => {
                let (arrived_ns, split_at) = (self.now_ns, meta.and_then(|_| self.choose_split(number, bytes.len())));
                self.end().receive(
                    number,
                    ReceivedSegment {
                        bytes,
                        read: 0,
                        arrived_ns,
                        split_at,
                        meta,
                    },
                );
            }
            Payload::Reset(after) => {
                meta.into_iter()
                    .for_each(|meta| self.network.context.recorder().record(meta.to, meta.deliver_event()));
                let reset_after = &mut self.end().reset_after;
                *reset_after = Some(reset_after.map_or(after, |known| known.min(after)));
            }
        }
        let end = self.end();
        if end.reset_after.is_some_and(|after| after <= end.first_missing) {
            self.accept_reset();
        }
    }

    /// Sends a message to the peer. Returns the delay that message faults add to it, in nanoseconds.
    fn transmit(&mut self, payload: Payload, is_traced: bool) -> u64 {
        let ((from, to), policy) = (self.hosts(), DeliveryPolicy::Segment(self.connection.id));
        if from == to {
            self.peer().deliver(payload, None);
            return 0;
        }
        let packet = Arc::new(TcpPacket {
            connection: self.shared.clone(),
            to: self.side.other(),
            payload,
        });
        if !is_traced {
            self.network
                .links
                .send_untraced(from, to, policy, ProtocolMessage::Tcp(packet));
            return 0;
        }
        let payload = if let Payload::Segment(_, bytes) = &packet.payload {
            &bytes[..]
        } else {
            &[]
        };
        let message = OutgoingMessage {
            from,
            to,
            class: MessageKind::Segment,
            cause: None,
            payload,
            attempt_number: None,
        };
        let sent = self.network.record_send(message);
        let delay_ns =
            sent.decision.delay_ns + sent.jitter_ns + u64::from(sent.decision.lost) * RETRANSMISSION_TIMEOUT_NS;
        self.network.transmit(sent, policy, ProtocolMessage::Tcp(packet));
        delay_ns
    }

    /// Forgets the connection without telling the peer. What has not reached the network is never sent.
    pub(crate) fn fail(&mut self, error: Option<ErrorKind>) {
        let ((from, to), id) = (self.hosts(), self.connection.id);
        if self.end().stall.take().is_some() {
            self.network.links.discard_segments(from, to, id);
        }
        let end = self.end();
        (end.state, end.error, end.unsent) = (EndpointState::Closed, error, Default::default());
        end.wake_reader();
        end.wake_writer();
    }

    /// Forgets the connection and sends a reset, which is not retransmitted.
    fn abort(&mut self, error: Option<ErrorKind>, is_traced: bool) {
        let end = self.end();
        let after = if end.stall.is_none() && end.state != EndpointState::Closed {
            end.sent_segments
        } else {
            0
        };
        if end.state != EndpointState::Closed {
            self.fail(error);
        }
        let (from, to) = self.hosts();
        if !self.network.is_partitioned(from, to) {
            self.transmit(Payload::Reset(after), is_traced);
        }
    }

    /// Ends the connection as a reset from the peer does.
    pub(crate) fn accept_reset(&mut self) {
        let error = if self.end().has_received_end {
            ErrorKind::BrokenPipe
        } else {
            ErrorKind::ConnectionReset
        };
        self.fail(Some(error));
    }

    /// Closes the socket of a process. See close(2), and RFC 2525, section 2.17.
    pub(crate) fn close(&mut self) {
        let now_ns = self.now_ns;
        let end = self.end();
        if end.state == EndpointState::Closed {
            return;
        }
        if end.has_data() || end.options.resets_on_close {
            return self.abort(None, true);
        }
        (end.state, end.is_write_shut_down) = (EndpointState::Orphaned(now_ns), true);
        let (port, has_data_in_flight, is_first) = ((end.host, end.port), end.window_used > 0, !end.has_received_end);
        self.advance();
        if has_data_in_flight && self.path().is_open {
            self.abort(None, false);
        } else if is_first && self.side == Side::Server {
            lock(&self.network.streams.ports)
                .time_waits
                .insert(port, now_ns + TIME_WAIT_NS);
        }
    }

    /// Completes a round trip to the peer, which responds with a reset if it cannot accept the packet.
    fn reach_peer(&mut self, has_data: bool) {
        let now_ns = self.now_ns;
        let (end, peer) = self.connection.ends(self.side);
        end.hear_peer(now_ns);
        let is_refused = match peer.state {
            EndpointState::Open => false,
            EndpointState::Orphaned(since_ns) => has_data || peer.is_finished() && now_ns > since_ns + TIME_WAIT_NS,
            EndpointState::Closed => true,
        };
        if is_refused {
            self.peer().abort(None, false);
        }
    }

    /// Records that the last segment is unacknowledged.
    fn stall(&mut self, path: Path) {
        let (now_ns, end) = (self.now_ns, self.end());
        let LastSegment {
            bytes,
            sent_ns: since_ns,
            ..
        } = end.last_segment;
        let retries_ns = [u64::MAX, next_retransmission_ns(since_ns, now_ns + 1)];
        let stall = end.stall.get_or_insert(Stall {
            since_ns,
            retries_ns,
            has_losses: false,
            segments: 0,
            bytes: 0,
        });
        stall.has_losses |= path.loses_packets;
        (stall.segments, stall.bytes) = (stall.segments + 1, stall.bytes + bytes);
    }

    /// Ends a stall, or gives up. Returns the time at which to try again.
    fn retransmit(&mut self, path: Path) -> Option<u64> {
        let (now_ns, end) = (self.now_ns, self.end());
        let default_limit_ns = if end.state == EndpointState::Open {
            RETRY_LIMIT_NS
        } else {
            ORPHAN_RETRY_LIMIT_NS
        };
        let stall = end.stall.as_mut()?;
        let limit_ns = stall.since_ns
            + end
                .options
                .user_timeout
                .map_or(default_limit_ns, |time| time.as_nanos() as u64);
        stall.has_losses |= path.loses_packets;
        if now_ns >= stall.retries_ns[1] {
            stall.retries_ns = [now_ns, next_retransmission_ns(stall.since_ns, now_ns + 1)];
        }
        // Timers run before the faults of the same instant change, so a retransmission can be tried twice.
        if path.is_open && (stall.retries_ns[0] == now_ns || !stall.has_losses) {
            let has_data = stall.bytes > 0;
            end.stall = None;
            (end.waiting_since_ns, end.last_segment.acknowledged_ns) = (now_ns, now_ns);
            self.reach_peer(has_data);
            return None;
        }
        if now_ns >= limit_ns {
            self.fail(Some(ErrorKind::TimedOut));
            return None;
        }
        Some(stall.retries_ns[1].min(limit_ns))
    }

    /// Probes an idle connection, as `tcp_keepalive_timer` does in Linux. Returns the time of the next probe.
    fn keep_alive(&mut self, path: Path) -> Option<u64> {
        let (now_ns, end) = (self.now_ns, self.end());
        let options = end.options;
        if !options.keeps_alive || end.state != EndpointState::Open || end.stall.is_some() {
            return None;
        }
        let due_ns = |end: &Endpoint| match end.probes {
            (0, _) => end.heard_ns + options.keep_alive_idle.as_nanos() as u64,
            (_, last_ns) => last_ns + options.keep_alive_interval.as_nanos() as u64,
        };
        if now_ns >= due_ns(end) {
            let has_timed_out = match options.user_timeout {
                Some(timeout) => end.probes.0 > 0 && now_ns >= end.heard_ns + timeout.as_nanos() as u64,
                None => end.probes.0 >= options.keep_alive_probes,
            };
            if has_timed_out {
                self.abort(Some(ErrorKind::TimedOut), false);
                return None;
            }
            end.probes = (end.probes.0 + 1, now_ns);
            if path.is_open {
                self.reach_peer(false);
            }
        }
        Some(due_ns(self.end()))
    }

    /// Returns the length of the next segment, or else the time until which it must wait, if that is known.
    fn next_segment_bytes(&mut self, path: Path) -> Result<usize, Option<u64>> {
        let now_ns = self.now_ns;
        let (end, peer) = self.connection.ends(self.side);
        if end.state == EndpointState::Closed || end.unsent.is_empty() && end.is_write_shut_down == end.has_sent_end {
            return Err(None);
        }
        let mut length = end.unsent.len().min(MAX_SEGMENT_BYTES);
        // A link that is not open keeps the segments until their retransmission.
        if let Some(stall) = end.stall.as_ref().filter(|_| path.is_link_open) {
            let room = (INITIAL_WINDOW_PACKETS * PACKET_BYTES).saturating_sub(stall.bytes);
            if room == 0
                || stall.segments >= INITIAL_WINDOW_PACKETS
                || now_ns >= stall.since_ns + RETRANSMISSION_TIMEOUT_NS
            {
                return Err(None);
            }
            length = length.min(room);
        }
        // A peer that will never read responds to anything with a reset.
        if peer.state == EndpointState::Open && length > 0 {
            let window = peer.options.receive_buffer_bytes.saturating_sub(peer.window_used);
            if window < length.min(PACKET_BYTES) && peer.window_used > 0 {
                return Err(end
                    .options
                    .user_timeout
                    .map(|timeout| end.waiting_since_ns + timeout.as_nanos() as u64));
            }
            length = length.min(window);
        }
        if end.unsent.len() >= PACKET_BYTES || end.is_write_shut_down {
            return Ok(length);
        }
        if end.options.is_corked && now_ns < end.waiting_since_ns + CORK_LIMIT_NS {
            return Err(Some(end.waiting_since_ns + CORK_LIMIT_NS));
        }
        // Nagle's algorithm (RFC 896) allows one small unacknowledged segment.
        let LastSegment {
            bytes, acknowledged_ns, ..
        } = end.last_segment;
        match end.stall {
            _ if end.options.is_nodelay || bytes.is_multiple_of(PACKET_BYTES) => Ok(length),
            Some(_) => Err(None),
            None if now_ns < acknowledged_ns => Err(Some(acknowledged_ns)),
            None => Ok(length),
        }
    }

    fn send_segment(&mut self, length: usize, path: Path) {
        let (now_ns, end) = (self.now_ns, self.end());
        let payload = Payload::Segment(end.sent_segments, end.unsent.drain(..length).collect());
        (end.sent_segments, end.has_sent_end, end.waiting_since_ns) = (end.sent_segments + 1, length == 0, now_ns);
        let delay_ns = self.transmit(payload, true);
        let (end, peer) = self.connection.ends(self.side);
        peer.window_used += length;
        // Linux delays acknowledgements once it has responded promptly, and until one has waited in vain.
        end.delays_acknowledgements |= end
            .last_data_ns
            .is_some_and(|ns| now_ns < ns + ACKNOWLEDGEMENT_DELAY_NS);
        let LastSegment {
            arrives_ns: earlier_ns,
            acknowledged_ns,
            ..
        } = end.last_segment;
        peer.delays_acknowledgements &=
            now_ns < acknowledged_ns || acknowledged_ns < earlier_ns + ACKNOWLEDGEMENT_DELAY_NS;
        let is_delayed = peer.delays_acknowledgements && (1..=PACKET_BYTES).contains(&length);
        let arrives_ns = now_ns + delay_ns + path.one_way_ns;
        let acknowledged_ns = now_ns + delay_ns + path.round_trip_ns + u64::from(is_delayed) * ACKNOWLEDGEMENT_DELAY_NS;
        end.last_segment = LastSegment {
            bytes: length,
            sent_ns: now_ns,
            arrives_ns,
            acknowledged_ns,
        };
        if !path.is_open || end.stall.is_some() {
            return self.stall(path);
        }
        if peer.last_segment.arrives_ns <= now_ns {
            peer.last_segment.acknowledged_ns = peer.last_segment.acknowledged_ns.min(arrives_ns);
        }
        self.reach_peer(length > 0);
    }

    /// Sends what may be sent. Returns the time at which to try again.
    fn send_unsent(&mut self, path: Path) -> Option<u64> {
        loop {
            match self.next_segment_bytes(path) {
                Ok(length) => self.send_segment(length, path),
                // Only the user timeout can be overdue.
                Err(Some(until_ns)) if until_ns <= self.now_ns => self.fail(Some(ErrorKind::TimedOut)),
                Err(until_ns) => return until_ns,
            }
        }
    }

    /// Does all that is due at this end, and sets its timer.
    fn advance(&mut self) {
        if self.end().state == EndpointState::Closed {
            return;
        }
        let (path, now_ns) = (self.path(), self.now_ns);
        if !path.is_open && self.end().stall.is_none() && now_ns < self.end().last_segment.acknowledged_ns {
            self.stall(path);
        }
        self.retransmit(path);
        let timers = [self.send_unsent(path), self.retransmit(path), self.keep_alive(path)];
        let (id, side, streams, end) = (self.connection.id, self.side, &self.network.streams, self.end());
        if end.needs_room && end.has_room() {
            end.needs_room = false;
            end.wake_writer();
        }
        end.timer_ns.take_if(|timer_ns| *timer_ns <= now_ns);
        if let Some(due_ns) = timers
            .into_iter()
            .flatten()
            .min()
            .filter(|ns| end.timer_ns.is_none_or(|set| *ns < set))
        {
            end.timer_ns = Some(due_ns);
            lock(&streams.timers).insert((due_ns, id, side));
        }
    }
}

impl Network {
    /// Calls `change` with one end of a connection, and then lets the kernels react.
    pub(crate) fn with_tcp<T>(&self, shared: &SharedConnection, side: Side, change: impl FnOnce(&mut Tcp) -> T) -> T {
        let (mut connection, now_ns) = (lock(shared), self.context.recorder().now_ns());
        let mut tcp = Tcp {
            network: self,
            shared,
            connection: &mut connection,
            side,
            now_ns,
        };
        let result = change(&mut tcp);
        tcp.advance();
        // A read may have opened the peer's window.
        if !tcp.peer().end().unsent.is_empty() {
            tcp.peer().advance();
        }
        if connection.ends.iter().all(Endpoint::is_finished) {
            lock(&self.streams.connections).remove(&connection.id);
        }
        result
    }

    /// Passes a packet that has arrived to its end of the connection.
    pub(super) fn deliver_tcp(&self, packet: &TcpPacket, meta: &MessageMeta) {
        let traced = Some(*meta).filter(|meta| meta.class == MessageKind::Segment);
        self.with_tcp(&packet.connection, packet.to, |tcp| {
            tcp.deliver(packet.payload.clone(), traced)
        });
    }

    /// Calls `change` with each end of each connection.
    pub(crate) fn with_each_tcp(&self, mut change: impl FnMut(&mut Tcp)) {
        let connections: Vec<SharedConnection> = lock(&self.streams.connections).values().cloned().collect();
        for connection in connections {
            Side::BOTH
                .into_iter()
                .for_each(|side| self.with_tcp(&connection, side, &mut change));
        }
    }

    /// Runs the timers that are due at `now_ns`.
    pub(crate) fn run_tcp_timers(&self, now_ns: u64) {
        while let Some((connection, side)) = self.streams.take_due_timer(now_ns) {
            connection
                .into_iter()
                .for_each(|connection| self.with_tcp(&connection, side, |_| ()));
        }
    }

    /// Makes the kernel of `host` forget its connections, because it has lost power.
    pub(crate) fn forget_connections(&self, host: HostId) {
        lock(&self.streams.ports)
            .time_waits
            .retain(|(other, _), _| *other != host);
        self.with_each_tcp(|tcp| {
            if tcp.end().host == host {
                tcp.fail(None);
            }
        });
    }

    /// Resets the connections between `host` and other hosts at both ends, as a firewall would. Returns their number.
    pub(crate) fn reset_connections(&self, host: HostId) -> usize {
        let mut count = 0;
        self.with_each_tcp(|tcp| {
            let (own, peer) = tcp.hosts();
            if own != peer && (own == host || peer == host) && tcp.end().state != EndpointState::Closed {
                count += usize::from(own == host);
                tcp.accept_reset();
            }
        });
        count
    }
}
