//! What the kernels do for TCP connections. This continues while a process is paused and after it has crashed.
//!
//! Data, the end of a stream and resets are messages on the links, which also retransmit them. Acknowledgements and
//! keep-alive probes are not: they succeed if both directions are open and the peer has power. Otherwise the sender
//! *stalls*, until that holds at the time of a retransmission, or until it gives up.

use super::link_model::{DeliveryPolicy, RETRANSMISSION_TIMEOUT, next_retransmission};
use super::message::{MessageMeta, OutgoingMessage};
use super::protocol_message::ProtocolMessage;
use super::sim_network::Network;
use super::stream_table::{Payload, SharedConnection, TcpPacket, Timer};
use super::tcp_endpoint::{
    Connection, Endpoint, EndpointState, LastSegment, PACKET_BYTES, ReceivedSegment, Side, Stall,
};
use crate::mutex::lock;
use schism_faults::active_faults::ProcessState;
use schism_trace::time::TrueTime;
use schism_trace::{HostId, MessageKind, rng};
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

/// The largest segment. Several packets travel as one message, as with segmentation offload.
const MAX_SEGMENT_BYTES: usize = 16_384;
/// The number of packets that are sent without an acknowledgement (RFC 6928).
const INITIAL_WINDOW_PACKETS: usize = 10;
/// The times after which an open and an orphaned socket stop retransmitting. See `tcp_retries2` and
/// `tcp_orphan_retries` in tcp(7).
const RETRY_LIMIT: Duration = Duration::from_millis(924_600);
const ORPHAN_RETRY_LIMIT: Duration = Duration::from_millis(102_200);
/// The time for which an acknowledgement waits for a response (`TCP_DELACK_MIN` in Linux).
const ACKNOWLEDGEMENT_DELAY: Duration = Duration::from_millis(40);
const CORK_LIMIT: Duration = Duration::from_millis(200);
/// The duration of `TIME_WAIT`, and of `FIN_WAIT2` for an orphaned socket.
const TIME_WAIT: Duration = Duration::from_secs(60);
/// Separates the hash that splits a segment from others with the same seed. The bytes spell `spli`.
const SPLIT_SALT: u64 = 0x7370_6c69;

/// Whether a message appears in the trace and is subject to message faults.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tracing {
    Traced,
    Untraced,
}

/// The content of a packet that reaches the peer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PacketContent {
    Data,
    /// A keep-alive probe or the end of the stream.
    Empty,
}

impl PacketContent {
    fn from_length(bytes: usize) -> PacketContent {
        if bytes > 0 {
            PacketContent::Data
        } else {
            PacketContent::Empty
        }
    }
}

/// The next step of a sender.
enum SendAction {
    /// Send a segment of this length. An empty segment ends the stream.
    Send(usize),
    /// Wait until this time.
    WaitUntil(TrueTime),
    /// Wait for an event, such as a write or an acknowledgement.
    Wait,
}

/// The current condition of the network from an endpoint to its peer and back.
#[derive(Clone, Copy)]
struct Path {
    /// Whether the link to the peer neither drops nor holds packets.
    is_link_open: bool,
    /// Whether a packet is acknowledged.
    is_open: bool,
    loses_packets: bool,
    one_way: Duration,
    round_trip: Duration,
}

/// One end of a locked connection, at the current time.
pub(crate) struct Tcp<'a> {
    network: &'a Network,
    shared: &'a SharedConnection,
    connection: &'a mut Connection,
    side: Side,
    pub now: TrueTime,
}

impl Tcp<'_> {
    pub(crate) fn end(&mut self) -> &mut Endpoint {
        self.connection.end(self.side)
    }

    fn peer(&mut self) -> Tcp<'_> {
        Tcp {
            network: self.network,
            shared: self.shared,
            connection: self.connection,
            side: self.side.other(),
            now: self.now,
        }
    }

    fn hosts(&mut self) -> (HostId, HostId) {
        let (end, peer) = self.connection.ends(self.side);
        (end.host, peer.host)
    }

    /// Returns the current state of the route to the peer and back.
    fn path(&mut self) -> Path {
        let (from, to) = self.hosts();
        let network = self.network;

        network.context.with_active_faults(|active| {
            let out = active.link_state(from, to);
            let back = active.link_state(to, from);
            let is_off = active.process_state(to) == ProcessState::PoweredOff;

            let loses_packets = out.partitioned || back.partitioned || is_off;
            let one_way = network.one_way_latency(from, to) + out.extra;
            let way_back = network.one_way_latency(to, from) + back.extra;

            Path {
                is_link_open: !out.partitioned && !out.hold,
                is_open: !loses_packets && !out.hold && !back.hold,
                loses_packets,
                one_way,
                round_trip: one_way + way_back,
            }
        })
    }

    /// Selects the packet boundary at which an immediate read of a segment ends. One segment in eight has none.
    fn choose_split(&self, number: u64, length: usize) -> Option<usize> {
        let boundaries = length.saturating_sub(1) / PACKET_BYTES;
        if boundaries == 0 {
            return None;
        }

        let random = rng::hash(
            self.network.context.seed(),
            &[SPLIT_SALT, self.connection.id.0, self.side as u64, number],
        );
        if random.is_multiple_of(8) {
            return None;
        }

        let packets = 1 + (random / 8) as usize % boundaries;
        Some(packets * PACKET_BYTES)
    }

    /// Handles a message from the peer. `meta` is set if the message is in the trace.
    fn deliver(&mut self, payload: Payload, meta: Option<MessageMeta>) {
        if self.end().state == EndpointState::Closed {
            return;
        }

        match payload {
            Payload::Segment(number, bytes) => {
                // A segment from the same host is not traced, and is not divided into packets.
                let split_at = match meta {
                    Some(_) => self.choose_split(number, bytes.len()),
                    None => None,
                };
                let segment = ReceivedSegment {
                    bytes,
                    read: 0,
                    arrived_at: self.now,
                    split_at,
                    meta,
                };
                self.end().receive(number, segment);
            }
            Payload::Reset(after) => {
                if let Some(meta) = meta {
                    self.network.context.recorder().record(meta.to, meta.deliver_event());
                }
                let end = self.end();
                let earliest = end.reset_after.unwrap_or(after).min(after);
                end.reset_after = Some(earliest);
            }
        }

        // A reset takes effect once all segments that precede it have arrived.
        let end = self.end();
        if end.reset_after.is_some_and(|after| after <= end.first_missing) {
            self.accept_reset();
        }
    }

    /// Sends a message to the peer. Returns the delay that message faults add to it.
    fn transmit(&mut self, payload: Payload, tracing: Tracing) -> Duration {
        let (from, to) = self.hosts();
        if from == to {
            self.peer().deliver(payload, None);
            return Duration::ZERO;
        }

        let policy = DeliveryPolicy::Segment(self.connection.id);
        let packet = Arc::new(TcpPacket {
            connection: self.shared.clone(),
            to: self.side.other(),
            payload,
        });
        if tracing == Tracing::Untraced {
            self.network
                .links
                .send_untraced(from, to, policy, ProtocolMessage::Tcp(packet));
            return Duration::ZERO;
        }

        let payload = match &packet.payload {
            Payload::Segment(_, bytes) => bytes.as_slice(),
            Payload::Reset(_) => &[],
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

        let mut delay = sent.decision.delay + sent.jitter;
        if sent.decision.lost {
            delay += RETRANSMISSION_TIMEOUT;
        }

        self.network.transmit(sent, policy, ProtocolMessage::Tcp(packet));
        delay
    }

    /// Forgets the connection without telling the peer. What has not reached the network is never sent.
    pub(crate) fn fail(&mut self, error: Option<ErrorKind>) {
        if self.end().stall.is_some() {
            let (from, to) = self.hosts();
            self.network.links.discard_segments(from, to, self.connection.id);
        }

        let end = self.end();
        end.state = EndpointState::Closed;
        end.error = error;
        end.stall = None;
        end.unsent = VecDeque::new();

        end.wake_reader();
        end.wake_writer();
    }

    /// Forgets the connection and sends a reset, which is not retransmitted.
    fn abort(&mut self, error: Option<ErrorKind>, tracing: Tracing) {
        // The reset follows the segments that were sent, unless some of them may never arrive.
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
            self.transmit(Payload::Reset(after), tracing);
        }
    }

    /// Ends the connection as a reset from the peer does.
    pub(crate) fn accept_reset(&mut self) {
        let error = if self.end().has_received_fin {
            ErrorKind::BrokenPipe
        } else {
            ErrorKind::ConnectionReset
        };
        self.fail(Some(error));
    }

    /// Closes the socket of a process. See close(2), and RFC 2525, section 2.17.
    pub(crate) fn close(&mut self) {
        let now = self.now;
        let end = self.end();
        if end.state == EndpointState::Closed {
            return;
        }
        // Closing with unread data resets the connection.
        if end.has_data() || end.options.resets_on_close {
            return self.abort(None, Tracing::Traced);
        }

        let port = (end.host, end.port);
        let has_data_in_flight_from_peer = end.window_used > 0;
        let closes_first = !end.has_received_fin;

        end.state = EndpointState::Orphaned(now);
        end.is_write_shut_down = true;
        self.advance();

        if has_data_in_flight_from_peer && self.path().is_open {
            // That data will find the socket closed, which also causes a reset.
            self.abort(None, Tracing::Untraced);
        } else if closes_first && self.side == Side::Server {
            // The end that closes first enters TIME_WAIT. This is tracked only for a server's port.
            lock(&self.network.streams.ports)
                .time_waits
                .insert(port, now + TIME_WAIT);
        }
    }

    /// Completes a round trip to the peer, which responds with a reset if it cannot accept the packet.
    fn reach_peer(&mut self, content: PacketContent) {
        let now = self.now;
        let (end, peer) = self.connection.ends(self.side);
        end.hear_peer(now);

        let is_refused = match peer.state {
            EndpointState::Open => false,
            EndpointState::Orphaned(since) => {
                let has_expired = peer.is_finished() && now > since + TIME_WAIT;
                content == PacketContent::Data || has_expired
            }
            EndpointState::Closed => true,
        };
        if is_refused {
            self.peer().abort(None, Tracing::Untraced);
        }
    }

    /// Records that the last segment is unacknowledged.
    fn stall(&mut self, path: Path) {
        let now = self.now;
        let end = self.end();
        let LastSegment { bytes, sent_at, .. } = end.last_segment;

        let stall = end.stall.get_or_insert(Stall {
            since: sent_at,
            last_retry: None,
            next_retry: next_retransmission(sent_at, now + Duration::from_nanos(1)),
            has_losses: false,
            segments: 0,
            bytes: 0,
        });
        stall.has_losses |= path.loses_packets;
        stall.segments += 1;
        stall.bytes += bytes;
    }

    /// Handles a stall, in which sent data is unacknowledged because the path was not open: ends it if the data now
    /// gets through, and fails the connection after its timeout. Returns when to check again, if the stall continues.
    fn retransmit(&mut self, path: Path) -> Option<TrueTime> {
        let now = self.now;
        let end = self.end();
        let stall = end.stall.as_mut()?;

        stall.has_losses |= path.loses_packets;
        if now >= stall.next_retry {
            stall.last_retry = Some(now);
            stall.next_retry = next_retransmission(stall.since, now + Duration::from_nanos(1));
        }

        let gets_through = path.is_open && is_in_transit(stall, now);
        if gets_through {
            let content = PacketContent::from_length(stall.bytes);
            end.stall = None;
            end.waiting_since = now;
            end.last_segment.acknowledged_at = now;
            self.reach_peer(content);
            return None;
        }

        let next_retry = stall.next_retry;
        let limit = stall.since + retransmission_limit(end);
        if now >= limit {
            self.fail(Some(ErrorKind::TimedOut));
            return None;
        }

        Some(next_retry.min(limit))
    }

    /// Probes an idle connection, as `tcp_keepalive_timer` does in Linux. Returns the time of the next probe.
    fn keep_alive(&mut self, path: Path) -> Option<TrueTime> {
        let now = self.now;
        let end = self.end();
        if !end.options.keeps_alive || end.state != EndpointState::Open || end.stall.is_some() {
            return None;
        }
        if now < end.next_probe() {
            return Some(end.next_probe());
        }

        let has_timed_out = match end.options.user_timeout {
            Some(timeout) => end.unanswered_probes > 0 && now >= end.heard_at + timeout,
            None => end.unanswered_probes >= end.options.keep_alive_probes,
        };
        if has_timed_out {
            self.abort(Some(ErrorKind::TimedOut), Tracing::Untraced);
            return None;
        }

        end.unanswered_probes += 1;
        end.last_probe_at = now;
        if path.is_open {
            self.reach_peer(PacketContent::Empty);
        }

        Some(self.end().next_probe())
    }

    /// Decides whether to send a segment now, within the congestion window and the peer's receive window.
    fn next_send_action(&mut self, path: Path) -> SendAction {
        let (sender, receiver) = self.connection.ends(self.side);

        let must_send_fin = sender.is_write_shut_down && !sender.has_sent_fin;
        let has_work = !sender.unsent.is_empty() || must_send_fin;
        if sender.state == EndpointState::Closed || !has_work {
            return SendAction::Wait;
        }

        let congestion_limit = max_segment_length(sender, path, self.now);
        if congestion_limit == 0 {
            return SendAction::Wait;
        }

        let wanted = sender.unsent.len().min(congestion_limit);
        let Some(length) = fit_into_receive_window(receiver, wanted) else {
            return match sender.options.user_timeout {
                Some(timeout) => SendAction::WaitUntil(sender.waiting_since + timeout),
                None => SendAction::Wait,
            };
        };

        let sends_at_once = sender.unsent.len() >= PACKET_BYTES || sender.is_write_shut_down;
        if sends_at_once {
            return SendAction::Send(length);
        }
        small_segment_action(sender, length, self.now)
    }

    /// Sends the first `length` unsent bytes, or a FIN if `length` is 0.
    fn send_segment(&mut self, length: usize, path: Path) {
        let now = self.now;
        let payload = take_segment(self.end(), length, now);
        let delay = self.transmit(payload, Tracing::Traced);
        self.update_acknowledgement_delays();

        let (end, peer) = self.connection.ends(self.side);
        peer.window_used += length;

        // Acknowledgements are not sent as messages, so compute when this segment's would return.
        let arrives_at = now + delay + path.one_way;
        let acknowledged_at = now + delay + path.round_trip + acknowledgement_delay(peer, length);
        end.last_segment = LastSegment {
            bytes: length,
            sent_at: now,
            arrives_at,
            acknowledged_at,
        };

        if !path.is_open || end.stall.is_some() {
            return self.stall(path);
        }

        // The segment carries the acknowledgement of what has arrived from the peer.
        if peer.last_segment.arrives_at <= now {
            peer.last_segment.acknowledged_at = peer.last_segment.acknowledged_at.min(arrives_at);
        }
        self.reach_peer(PacketContent::from_length(length));
    }

    /// Updates which ends delay their acknowledgements, as this end sends a segment. Linux delays them once it has
    /// responded promptly, and until one has waited in vain.
    fn update_acknowledgement_delays(&mut self) {
        let now = self.now;
        let (end, peer) = self.connection.ends(self.side);

        let responds_promptly = end
            .last_data_at
            .is_some_and(|data_at| now < data_at + ACKNOWLEDGEMENT_DELAY);
        if responds_promptly {
            end.delays_acknowledgements = true;
        }

        let previous = end.last_segment;
        let is_acknowledged = now >= previous.acknowledged_at;
        let has_waited_in_vain = previous.acknowledged_at >= previous.arrives_at + ACKNOWLEDGEMENT_DELAY;
        if is_acknowledged && has_waited_in_vain {
            peer.delays_acknowledgements = false;
        }
    }

    /// Sends what may be sent. Returns the time at which to try again.
    fn send_unsent(&mut self, path: Path) -> Option<TrueTime> {
        loop {
            match self.next_send_action(path) {
                SendAction::Send(length) => self.send_segment(length, path),
                // Only the user timeout can be overdue.
                SendAction::WaitUntil(until) if until <= self.now => self.fail(Some(ErrorKind::TimedOut)),
                SendAction::WaitUntil(until) => return Some(until),
                SendAction::Wait => return None,
            }
        }
    }

    /// Does all that is due at this end, and sets its timer.
    fn advance(&mut self) {
        if self.end().state == EndpointState::Closed {
            return;
        }

        let path = self.path();
        let acknowledged_at = self.end().last_segment.acknowledged_at;
        let awaits_acknowledgement = self.now < acknowledged_at;
        if awaits_acknowledgement && !path.is_open && self.end().stall.is_none() {
            self.stall(path);
        }

        // The end of a stall may allow sending, and sending may start a new stall.
        self.retransmit(path);
        let next_send = self.send_unsent(path);
        let next_retry = self.retransmit(path);
        let next_probe = self.keep_alive(path);

        let end = self.end();
        if end.needs_room && end.has_room() {
            end.needs_room = false;
            end.wake_writer();
        }

        let due = [next_send, next_retry, next_probe].into_iter().flatten().min();
        self.update_timer(due);
    }

    /// Forgets an expired timer, and adds one for `due` unless an earlier one is set.
    fn update_timer(&mut self, due: Option<TrueTime>) {
        let now = self.now;
        let end = self.end();
        end.timer.take_if(|timer| *timer <= now);

        let Some(due) = due else { return };
        if end.timer.is_some_and(|timer| timer <= due) {
            return;
        }

        end.timer = Some(due);
        lock(&self.network.streams.timers).insert(Timer {
            due,
            connection: self.connection.id,
            side: self.side,
        });
    }
}

/// Returns whether the data of `stall` would reach the peer if the path were open at `now`. Packets that were only held
/// arrive at once. Lost ones need a retransmission.
fn is_in_transit(stall: &Stall, now: TrueTime) -> bool {
    // Timers run before the faults of the same instant change, so a retransmission can be tried twice.
    let retries_now = stall.last_retry == Some(now);
    retries_now || !stall.has_losses
}

/// Returns how long `sender` retransmits before it gives up.
fn retransmission_limit(sender: &Endpoint) -> Duration {
    match sender.options.user_timeout {
        Some(timeout) => timeout,
        None if sender.state == EndpointState::Open => RETRY_LIMIT,
        None => ORPHAN_RETRY_LIMIT,
    }
}

/// Removes the first `length` unsent bytes, and returns them as the next segment. An empty segment is a FIN.
fn take_segment(sender: &mut Endpoint, length: usize, now: TrueTime) -> Payload {
    let bytes = sender.unsent.drain(..length).collect();
    let segment = Payload::Segment(sender.sent_segments, bytes);

    sender.sent_segments += 1;
    sender.has_sent_fin = length == 0;
    sender.waiting_since = now;
    segment
}

/// Returns how long `receiver` waits before it acknowledges a segment of `length` bytes.
fn acknowledgement_delay(receiver: &Endpoint, length: usize) -> Duration {
    let is_single_packet = (1..=PACKET_BYTES).contains(&length);
    if receiver.delays_acknowledgements && is_single_packet {
        ACKNOWLEDGEMENT_DELAY
    } else {
        Duration::ZERO
    }
}

/// Returns the longest segment that `sender` may send. The congestion window limits it only during a stall. A link that
/// is not open needs no limit, because it keeps the segments until their retransmission.
fn max_segment_length(sender: &Endpoint, path: Path, now: TrueTime) -> usize {
    match &sender.stall {
        Some(stall) if path.is_link_open => congestion_window_room(stall, now).min(MAX_SEGMENT_BYTES),
        _ => MAX_SEGMENT_BYTES,
    }
}

/// Returns how many of the `wanted` bytes may be sent to `receiver`, or `None` if the sender must wait for it to read.
fn fit_into_receive_window(receiver: &Endpoint, wanted: usize) -> Option<usize> {
    // Such a receiver will never read, and responds to any data with a reset.
    if receiver.state != EndpointState::Open {
        return Some(wanted);
    }

    let capacity = receiver.options.receive_buffer_bytes.max(1);
    let window = capacity.saturating_sub(receiver.window_used);
    let fits_first_packet = window >= wanted.min(PACKET_BYTES);
    let can_grow = receiver.window_used > 0;
    if !fits_first_packet && can_grow {
        return None;
    }
    Some(wanted.min(window))
}

/// Returns the number of bytes that a stalled sender may still send.
fn congestion_window_room(stall: &Stall, now: TrueTime) -> usize {
    let has_timed_out = now >= stall.since + RETRANSMISSION_TIMEOUT;
    if has_timed_out || stall.segments >= INITIAL_WINDOW_PACKETS {
        return 0;
    }

    (INITIAL_WINDOW_PACKETS * PACKET_BYTES).saturating_sub(stall.bytes)
}

/// Decides whether less than a packet of data is sent now, or waits for more.
fn small_segment_action(end: &Endpoint, length: usize, now: TrueTime) -> SendAction {
    let uncork_at = end.waiting_since + CORK_LIMIT;
    if end.options.is_corked && now < uncork_at {
        return SendAction::WaitUntil(uncork_at);
    }

    // Nagle's algorithm (RFC 896) allows one small unacknowledged segment.
    let previous = end.last_segment;
    if end.options.is_nodelay || previous.bytes.is_multiple_of(PACKET_BYTES) {
        return SendAction::Send(length);
    }

    match end.stall {
        Some(_) => SendAction::Wait,
        None if now < previous.acknowledged_at => SendAction::WaitUntil(previous.acknowledged_at),
        None => SendAction::Send(length),
    }
}

impl Network {
    /// Calls `change` with one end of a connection, and then lets the kernels react.
    pub(crate) fn with_tcp<T>(&self, shared: &SharedConnection, side: Side, change: impl FnOnce(&mut Tcp) -> T) -> T {
        let mut connection = lock(shared);
        let mut tcp = Tcp {
            network: self,
            shared,
            connection: &mut connection,
            side,
            now: self.context.recorder().now(),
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

    /// Lets the kernel do what is due at one end of a connection.
    pub(super) fn advance_tcp(&self, connection: &SharedConnection, side: Side) {
        self.with_tcp(connection, side, |_| ());
    }

    /// Lets all kernels react to a change of the network.
    pub(crate) fn advance_all_tcp(&self) {
        self.with_each_tcp(|_| ());
    }

    /// Passes a packet that has arrived to its end of the connection.
    pub(super) fn deliver_tcp(&self, packet: &TcpPacket, meta: &MessageMeta) {
        let traced = (meta.class == MessageKind::Segment).then_some(*meta);
        self.with_tcp(&packet.connection, packet.to, |tcp| {
            tcp.deliver(packet.payload.clone(), traced)
        });
    }

    /// Calls `change` with each end of each connection.
    fn with_each_tcp(&self, mut change: impl FnMut(&mut Tcp)) {
        let connections: Vec<SharedConnection> = lock(&self.streams.connections).values().cloned().collect();
        for connection in connections {
            for side in Side::BOTH {
                self.with_tcp(&connection, side, &mut change);
            }
        }
    }

    /// Runs the timers that are due at `now`.
    pub(crate) fn run_tcp_timers(&self, now: TrueTime) {
        while let Some(timer) = self.streams.take_due_timer(now) {
            let connection = lock(&self.streams.connections).get(&timer.connection).cloned();
            if let Some(connection) = connection {
                self.advance_tcp(&connection, timer.side);
            }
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
            let is_affected = own != peer && (own == host || peer == host);
            if !is_affected || tcp.end().state == EndpointState::Closed {
                return;
            }

            tcp.accept_reset();
            if own == host {
                count += 1;
            }
        });

        count
    }
}
