//! Tests of two TCP stacks joined by a lossy link, without the simulator.

use super::events::{SocketId, TcpError, TcpEvent};
use super::segment::{Segment, TcpEndpoint};
use super::stack::TcpStack;
use super::{DUPLICATE_ACKS, KeepAlive, RTO, State, TcpSettings};
use schism_trace::time::TrueTime;
use std::collections::VecDeque;
use std::net::Ipv4Addr;
use std::time::Duration;

const CLIENT: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
const SERVER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);
const PORT: u16 = 80;
const OPEN_ENDPOINT: TcpEndpoint = TcpEndpoint::new(SERVER, PORT);
const CLOSED_ENDPOINT: TcpEndpoint = TcpEndpoint::new(SERVER, 81);
/// The one-way delay.
const LATENCY: Duration = Duration::from_millis(20);

type DropFilter = Box<dyn FnMut(TrueTime, &Segment) -> bool>;

struct Packet {
    arrival: TrueTime,
    to: Ipv4Addr,
    bytes: Vec<u8>,
}

/// A client, a server, and the packets in flight between them.
struct StackPair {
    now: TrueTime,
    client: TcpStack,
    server: TcpStack,
    /// In order of arrival, because the latency is constant.
    in_flight: VecDeque<Packet>,
    /// A predicate that receives the time and a segment, and returns whether to drop the segment.
    should_drop: DropFilter,
}

impl StackPair {
    fn new(change: impl Fn(&mut TcpSettings)) -> StackPair {
        let mut settings = TcpSettings {
            is_logged: true,
            ..TcpSettings::default()
        };
        change(&mut settings);

        let mut server = TcpStack::new(SERVER, settings.clone(), 2);
        server.listen(PORT);
        let client = TcpStack::new(CLIENT, settings, 1);

        StackPair {
            now: TrueTime::from_secs(1),
            client,
            server,
            in_flight: VecDeque::new(),
            should_drop: Box::new(|_, _| false),
        }
    }

    fn with_drops(mut self, should_drop: impl FnMut(TrueTime, &Segment) -> bool + 'static) -> StackPair {
        self.should_drop = Box::new(should_drop);
        self
    }

    fn flush(&mut self) {
        for (to, bytes) in [self.client.take_outgoing(), self.server.take_outgoing()].concat() {
            let segment = Segment::parse(&bytes).unwrap();
            let is_dropped = (self.should_drop)(self.now, &segment);
            if !is_dropped {
                let arrival = self.now + LATENCY;
                self.in_flight.push_back(Packet { arrival, to, bytes });
            }
        }
    }

    /// Returns the time of the next arrival or timer.
    fn next_event(&self) -> Option<TrueTime> {
        let arrival = self.in_flight.front().map(|packet| packet.arrival);
        let events = [arrival, self.client.next_timer(), self.server.next_timer()];
        events.into_iter().flatten().min()
    }

    fn deliver_arrived_packets(&mut self) {
        while let Some(next) = self.in_flight.front()
            && next.arrival <= self.now
        {
            let packet = self.in_flight.pop_front().unwrap();
            if packet.to == CLIENT {
                self.client.receive(self.now, &packet.bytes);
            } else {
                self.server.receive(self.now, &packet.bytes);
            }
            self.flush();
        }
    }

    /// Advances time by `span`.
    fn run(&mut self, span: Duration) {
        let until = self.now + span;
        self.flush();

        while let Some(next) = self.next_event()
            && next <= until
        {
            self.now = next;
            self.deliver_arrived_packets();
            self.client.poll(next);
            self.server.poll(next);
            self.flush();
        }

        self.now = until;
    }

    fn connect(&mut self) -> SocketId {
        self.client.connect(self.now, OPEN_ENDPOINT).unwrap()
    }

    /// Opens a connection and returns its IDs at the client and at the server.
    fn connected(&mut self) -> (SocketId, SocketId) {
        let id = self.connect();
        self.run(3 * LATENCY);
        assert_eq!(self.client.handshake_result(id), Some(Ok(())));
        (id, self.server.accept(PORT).unwrap())
    }
}

fn states(stack: &TcpStack, id: SocketId) -> Vec<State> {
    let transitions = stack
        .log()
        .iter()
        .filter(|entry| entry.id == id)
        .filter_map(|entry| match entry.event {
            TcpEvent::StateChanged(state) => Some(state),
            _ => None,
        });
    transitions.collect()
}

/// Returns the segments that a connection sent, each with the time since the first segment.
fn sent(stack: &TcpStack, id: SocketId) -> Vec<(Duration, String)> {
    let sent = stack
        .log()
        .iter()
        .filter(|entry| entry.id == id)
        .filter_map(|entry| match entry.event {
            TcpEvent::Sent(segment) => Some((entry.at, segment.to_string())),
            _ => None,
        });
    let sent: Vec<_> = sent.collect();
    let (first_at, _) = sent[0];
    sent.into_iter()
        .map(|(at, description)| (at - first_at, description))
        .collect()
}

/// Returns a filter that drops only the first segment with a payload of one byte.
fn drop_first_single_byte() -> impl FnMut(TrueTime, &Segment) -> bool {
    let mut has_dropped = false;
    move |_, segment| {
        if has_dropped || segment.bytes != 1 {
            return false;
        }
        has_dropped = true;
        true
    }
}

#[test]
fn graceful_close_leaves_the_first_closer_in_time_wait() {
    let mut pair = StackPair::new(|settings| settings.time_wait = Duration::from_secs(20));
    let (client_id, server_id) = pair.connected();

    assert_eq!(pair.client.write(pair.now, client_id, b"hello"), Some(Ok(5)));
    pair.run(LATENCY);
    assert_eq!(pair.server.read(pair.now, server_id), Some(Ok(b"hello".to_vec())));

    pair.client.close(pair.now, client_id);
    pair.run(LATENCY);
    assert_eq!(
        pair.server.read(pair.now, server_id),
        Some(Ok(Vec::new())),
        "expected end of stream"
    );

    assert_eq!(
        pair.server.write(pair.now, server_id, b"bye"),
        Some(Ok(3)),
        "the other direction is still open"
    );

    pair.server.close(pair.now, server_id);
    pair.run(4 * LATENCY);
    assert_eq!(pair.client.read(pair.now, client_id), Some(Ok(b"bye".to_vec())));
    assert_eq!(pair.client.count_in_state(State::TimeWait), 1);
    assert_eq!(pair.server.count_in_state(State::TimeWait), 0);

    // The configured 20 s apply, not smoltcp's built-in TIME-WAIT of 10 s.
    pair.run(Duration::from_secs(19));
    assert_eq!(pair.client.count_in_state(State::TimeWait), 1);
    pair.run(Duration::from_secs(2));
    assert_eq!(pair.client.count_in_state(State::TimeWait), 0);

    use State::*;
    assert_eq!(
        states(&pair.client, client_id),
        [SynSent, Established, FinWait1, FinWait2, TimeWait, Closed]
    );
    assert_eq!(
        states(&pair.server, server_id),
        [SynReceived, Established, CloseWait, LastAck, Closed]
    );
}

#[test]
fn unanswered_syn_is_retried_and_then_times_out() {
    let mut pair =
        StackPair::new(|settings| settings.syn_retries = 3).with_drops(|_, segment| segment.to.address == SERVER);
    let id = pair.connect();

    // The timeout doubles with each retry, so the attempt lasts 1 + 2 + 4 + 8 = 15 s.
    pair.run(Duration::from_secs(15) - Duration::from_millis(1));
    assert_eq!(
        pair.client.handshake_result(id),
        None,
        "the attempt must last (2^(r+1) - 1) RTO"
    );

    pair.run(Duration::from_millis(2));
    assert_eq!(pair.client.handshake_result(id), Some(Err(TcpError::TimedOut)));
    let syns = sent(&pair.client, id);
    assert_eq!(
        syns,
        [0, 1, 3, 7].map(|n| (RTO * n, "SYN".to_string())),
        "only the four SYNs must be sent"
    );
}

#[test]
fn refusal_and_reset_are_distinct_errors() {
    let mut pair = StackPair::new(|_| {});
    let id = pair.client.connect(pair.now, CLOSED_ENDPOINT).unwrap();
    pair.run(2 * LATENCY);
    assert_eq!(pair.client.handshake_result(id), Some(Err(TcpError::Refused)));

    let (client_id, server_id) = pair.connected();
    pair.server.abort(pair.now, server_id);
    pair.run(LATENCY);
    assert_eq!(pair.client.read(pair.now, client_id), Some(Err(TcpError::Reset)));
    assert_eq!(pair.client.count_in_state(State::TimeWait), 0);
    assert_eq!(pair.server.count_in_state(State::TimeWait), 0);
}

#[test]
fn restarted_peer_resets_only_when_data_is_sent() {
    let mut pair = StackPair::new(|_| {});
    let (client_id, _) = pair.connected();

    // The server restarts, and forgets the connection.
    let seed = 3;
    pair.server = TcpStack::new(SERVER, TcpSettings::default(), seed);
    pair.server.listen(PORT);

    pair.run(Duration::from_secs(3600));
    assert_eq!(
        pair.client.state(client_id),
        State::Established,
        "the connection must be half-open"
    );
    assert_eq!(pair.client.read(pair.now, client_id), None);

    pair.client
        .write(pair.now, client_id, b"are you there?")
        .unwrap()
        .unwrap();
    pair.run(2 * LATENCY);
    assert_eq!(pair.client.read(pair.now, client_id), Some(Err(TcpError::Reset)));
    assert_eq!(pair.client.write(pair.now, client_id, b"?"), Some(Err(TcpError::Reset)));
}

#[test]
fn keep_alive_times_out_after_unanswered_probes() {
    let keep_alive = KeepAlive {
        interval: Duration::from_secs(5),
        probes: 3,
    };
    let mut pair = StackPair::new(|settings| settings.keep_alive = Some(keep_alive))
        .with_drops(|at, _| at > TrueTime::from_secs(60));
    let (client_id, _) = pair.connected();
    pair.run(Duration::from_secs(50));
    assert_eq!(pair.client.state(client_id), State::Established);

    // Three probes go unanswered, and the connection times out when the fourth is due.
    pair.run(Duration::from_secs(35));
    assert_eq!(pair.client.read(pair.now, client_id), Some(Err(TcpError::TimedOut)));
}

#[test]
fn lost_segment_is_retransmitted_after_rto() {
    let mut pair = StackPair::new(|_| {}).with_drops(drop_first_single_byte());
    let (client_id, server_id) = pair.connected();

    pair.client.write(pair.now, client_id, b"x").unwrap().unwrap();
    pair.run(RTO + LATENCY - Duration::from_millis(1));
    assert_eq!(pair.server.read(pair.now, server_id), None);

    pair.run(Duration::from_millis(2));
    assert_eq!(pair.server.read(pair.now, server_id), Some(Ok(b"x".to_vec())));
}

#[test]
fn lost_segment_is_retransmitted_after_three_duplicate_acks() {
    let mut pair = StackPair::new(|settings| settings.no_delay = true).with_drops(drop_first_single_byte());
    let (client_id, server_id) = pair.connected();

    for bytes in 1..=1 + DUPLICATE_ACKS as usize {
        assert_eq!(
            pair.server.read(pair.now, server_id),
            None,
            "the lost first byte must block the others"
        );
        pair.client
            .write(pair.now, client_id, &[b'y'; 4][..bytes])
            .unwrap()
            .unwrap();
        pair.run(Duration::from_millis(1));
    }

    pair.run(3 * LATENCY);
    assert_eq!(pair.server.read(pair.now, server_id), Some(Ok(vec![b'y'; 10])));
}

#[test]
fn connection_times_out_when_retries_are_exhausted() {
    let mut pair = StackPair::new(|settings| settings.retries = 2).with_drops(|at, _| at > TrueTime::from_secs(10));
    let (client_id, _) = pair.connected();
    pair.run(Duration::from_secs(10));

    pair.client.write(pair.now, client_id, b"x").unwrap().unwrap();
    pair.run(Duration::from_secs(7) - Duration::from_millis(1));
    assert_eq!(pair.client.state(client_id), State::Established);

    pair.run(Duration::from_millis(2));
    assert_eq!(
        pair.client.write(pair.now, client_id, b"x"),
        Some(Err(TcpError::TimedOut))
    );
}

#[test]
fn reading_buffered_data_does_not_resume_a_connection_that_timed_out() {
    let mut pair = StackPair::new(|settings| settings.retries = 2).with_drops(|at, _| at > TrueTime::from_secs(10));
    let (client_id, server_id) = pair.connected();
    pair.server.write(pair.now, server_id, b"unread").unwrap().unwrap();
    pair.run(Duration::from_secs(10));

    pair.client.write(pair.now, client_id, b"x").unwrap().unwrap();
    pair.run(Duration::from_secs(8));
    assert_eq!(pair.client.state(client_id), State::Closed);

    assert_eq!(pair.client.read(pair.now, client_id), Some(Ok(b"unread".to_vec())));
    assert_eq!(pair.client.state(client_id), State::Closed);
    assert_eq!(pair.client.read(pair.now, client_id), Some(Err(TcpError::TimedOut)));
}

#[test]
fn syn_queue_is_bounded() {
    let mut pair = StackPair::new(|settings| settings.syn_backlog = 2);
    let ids = [pair.connect(), pair.connect(), pair.connect()];

    pair.run(LATENCY);
    assert_eq!(pair.server.syn_queue_length(PORT), 2);
    assert_eq!(pair.server.accept_queue_length(PORT), 0);

    pair.run(2 * LATENCY);
    assert_eq!(pair.server.syn_queue_length(PORT), 0);
    assert_eq!(pair.server.accept_queue_length(PORT), 2);

    pair.run(Duration::from_secs(1));
    assert!(
        ids.iter().all(|id| pair.client.handshake_result(*id) == Some(Ok(()))),
        "the third must connect by retransmitting its SYN"
    );
}

#[test]
fn accept_queue_is_bounded() {
    let mut pair = StackPair::new(|settings| settings.accept_backlog = 1);
    let ids = [pair.connect(), pair.connect()];

    // One connection fills the accept queue, so the other stays in the SYN queue.
    pair.run(4 * LATENCY);
    assert_eq!(pair.server.syn_queue_length(PORT), 1);
    assert_eq!(pair.server.accept_queue_length(PORT), 1);
    assert!(
        ids.iter().all(|id| pair.client.handshake_result(*id) == Some(Ok(()))),
        "the client must not notice the full accept queue"
    );

    // Accepting the first makes room for the second.
    pair.server.accept(PORT).unwrap();
    pair.run(Duration::from_secs(2));
    assert_eq!(pair.server.syn_queue_length(PORT), 0);
    assert_eq!(
        pair.server.accept_queue_length(PORT),
        1,
        "the retransmitted SYN-ACK must complete the handshake"
    );

    // A third connection finds the queue full again.
    pair.connect();
    pair.run(LATENCY);
    assert_eq!(
        pair.server.syn_queue_length(PORT),
        0,
        "a SYN must be dropped while the accept queue is full"
    );
}

#[test]
fn ephemeral_ports_are_released_after_time_wait() {
    let mut pair = StackPair::new(|settings| settings.ports = 50_000..=50_002);
    for _ in 0..3 {
        let (client_id, server_id) = pair.connected();
        pair.client.release(pair.now, client_id);
        pair.run(LATENCY);
        pair.server.release(pair.now, server_id);
        pair.run(4 * LATENCY);
    }

    assert_eq!(pair.client.count_in_state(State::TimeWait), 3);
    assert_eq!(pair.client.connect(pair.now, OPEN_ENDPOINT), Err(TcpError::NoPort));
    assert!(
        pair.client.connect(pair.now, CLOSED_ENDPOINT).is_ok(),
        "a port can be reused for a different destination"
    );

    pair.run(Duration::from_secs(60));
    assert!(pair.client.connect(pair.now, OPEN_ENDPOINT).is_ok());
}

#[test]
fn new_syn_replaces_a_time_wait_connection() {
    let mut pair = StackPair::new(|settings| settings.ports = 50_000..=50_000);
    for _ in 0..2 {
        let (client_id, server_id) = pair.connected();
        pair.server.release(pair.now, server_id);
        pair.run(LATENCY);
        pair.client.release(pair.now, client_id);
        pair.run(4 * LATENCY);

        assert_eq!(pair.client.count_in_state(State::TimeWait), 0);
        assert_eq!(pair.server.count_in_state(State::TimeWait), 1);
    }
}
