//! Tests of the order in which faults affect each kind of message, and of how a lost frame affects its connection.

use super::*;

const LATENCY: Duration = Duration::from_millis(10);
const START: TrueTime = TrueTime::ZERO;
const NANOSECOND: Duration = Duration::from_nanos(1);
const CONNECTION: ConnectionId = ConnectionId(1);
const POLICIES: [DeliveryPolicy; 4] = [
    DeliveryPolicy::Frame(CONNECTION),
    DeliveryPolicy::Segment(CONNECTION),
    DeliveryPolicy::Datagram,
    DeliveryPolicy::AwaitedDatagram,
];

const OPEN: LinkState = LinkState {
    partitioned: false,
    hold: false,
    extra: Duration::ZERO,
};
const PARTITIONED: LinkState = LinkState {
    partitioned: true,
    ..OPEN
};
const HELD: LinkState = LinkState { hold: true, ..OPEN };
const BOTH: LinkState = LinkState {
    partitioned: true,
    hold: true,
    extra: Duration::ZERO,
};
const SLOW: LinkState = LinkState {
    extra: Duration::from_millis(7),
    ..OPEN
};

const NONE: DeliveryDecision = DeliveryDecision {
    lost: false,
    delay: Duration::ZERO,
    duplicate: None,
};
const LOST: DeliveryDecision = DeliveryDecision { lost: true, ..NONE };
const LATE: DeliveryDecision = DeliveryDecision {
    delay: Duration::from_millis(30),
    ..NONE
};
const DUPLICATED: DeliveryDecision = DeliveryDecision {
    duplicate: Some(Duration::from_millis(5)),
    ..NONE
};

#[derive(Clone, Copy)]
enum Step {
    Send(DeliveryDecision),
    /// Sends a message with 3 ms of jitter.
    SendJittered,
    SetState(LinkState),
    SenderCrashes,
    ReceiverCrashes,
}
use Step::{ReceiverCrashes, Send, SendJittered, SenderCrashes, SetState};

/// Returns a link with an open connection.
fn link() -> DirectedLink<u32> {
    let mut link = DirectedLink::new(LATENCY);
    link.start_opening(CONNECTION);
    assert!(link.open(START, CONNECTION).is_empty());
    link
}

fn describe_effects(at_ms: u64, effects: Vec<LinkEffect<u32>>) -> Vec<String> {
    let describe = |effect| match effect {
        LinkEffect::Lost(_, reason) => format!("{reason:?} {at_ms}").to_lowercase(),
        LinkEffect::Delayed(_, by) => format!("late by {}", by.as_millis()),
        LinkEffect::Duplicated(..) => "duplicated".into(),
        LinkEffect::Held(_) => format!("held {at_ms}"),
    };
    effects.into_iter().map(describe).collect()
}

/// Runs each step at its time in milliseconds, and describes what happens to the messages.
fn run(policy: DeliveryPolicy, steps: &[(u64, Step)]) -> String {
    let mut link = link();
    let mut log = Vec::new();

    for at_ms in 0..1000 {
        let now = TrueTime::from_millis(at_ms);
        for (_, step) in steps.iter().filter(|(step_ms, _)| *step_ms == at_ms) {
            let effects = match step {
                Send(decision) => link.send(now, 0, policy, decision, Duration::ZERO),
                SendJittered => link.send(now, 0, policy, &NONE, Duration::from_millis(3)),
                SetState(state) => link.set_state(now, *state),
                SenderCrashes => link.on_sender_crash(),
                ReceiverCrashes => link.on_receiver_crash(),
            };
            log.extend(describe_effects(at_ms, effects));
        }
        log.extend(describe_effects(at_ms, link.depart(now)));

        for end in [LinkEnd::Receiver, LinkEnd::Sender] {
            while link.take_arrived(now, end).is_some() {
                assert_eq!(
                    end == LinkEnd::Sender,
                    policy == DeliveryPolicy::AwaitedDatagram,
                    "the message arrived at the wrong end"
                );
                log.push(format!("arrives {at_ms}"));
            }
        }
    }

    log.join(", ")
}

/// The steps and their expected effect on a frame, a segment and a datagram. An awaited datagram behaves like a
/// datagram.
type Row = (&'static [(u64, Step)], [&'static str; 3]);

/// Returns a row with the same expectation for every kind.
const fn same_for_all(steps: &'static [(u64, Step)], expected: &'static str) -> Row {
    (steps, [expected; 3])
}

const TABLE: [Row; 22] = [
    same_for_all(&[(0, Send(NONE))], "arrives 10"),
    same_for_all(&[(0, SendJittered)], "arrives 13"),
    // A message keeps the extra latency that applied when it departed, even if the latency changes while it is in
    // flight.
    same_for_all(
        &[(0, SetState(SLOW)), (0, Send(NONE)), (5, SetState(OPEN))],
        "arrives 17",
    ),
    same_for_all(&[(0, Send(NONE)), (5, SetState(SLOW))], "arrives 10"),
    (&[(0, Send(LOST))], ["loss 0", "late by 200, arrives 210", "loss 0"]),
    same_for_all(&[(0, Send(LATE))], "late by 30, arrives 40"),
    same_for_all(
        &[(0, Send(LATE)), (1, Send(NONE))],
        "late by 30, arrives 11, arrives 40",
    ),
    (
        &[(0, Send(DUPLICATED))],
        [
            "duplicated, arrives 10, arrives 15",
            "arrives 10",
            "duplicated, arrives 10, arrives 15",
        ],
    ),
    // Message faults apply before a partition.
    (
        &[(0, SetState(PARTITIONED)), (0, Send(LOST)), (100, SetState(OPEN))],
        ["loss 0", "late by 200, arrives 210", "loss 0"],
    ),
    (
        &[(20, SetState(PARTITIONED)), (0, Send(LATE)), (100, SetState(OPEN))],
        [
            "late by 30, partition 30",
            "late by 30, held 30, arrives 210",
            "late by 30, partition 30",
        ],
    ),
    same_for_all(
        &[(0, SetState(PARTITIONED)), (0, Send(LATE)), (20, SetState(OPEN))],
        "late by 30, arrives 40",
    ),
    // The partition starts either before the message is sent or while it is in flight. A segment is retransmitted 200
    // ms and 600 ms after it was first sent.
    (
        &[(0, SetState(PARTITIONED)), (0, Send(NONE)), (300, SetState(OPEN))],
        ["partition 0", "held 0, arrives 610", "partition 0"],
    ),
    (
        &[(0, Send(NONE)), (5, SetState(PARTITIONED)), (100, SetState(OPEN))],
        ["partition 5", "held 5, arrives 210", "partition 5"],
    ),
    // A message that arrives as the partition starts is not lost.
    same_for_all(&[(0, Send(NONE)), (10, SetState(PARTITIONED))], "arrives 10"),
    // A delay applies before a hold, and the link latency applies after the hold.
    same_for_all(
        &[(0, SetState(HELD)), (0, Send(NONE)), (100, SetState(OPEN))],
        "held 0, arrives 110",
    ),
    same_for_all(
        &[(0, SetState(HELD)), (0, Send(LATE)), (100, SetState(SLOW))],
        "late by 30, held 30, arrives 117",
    ),
    same_for_all(&[(0, Send(NONE)), (5, SetState(HELD))], "arrives 10"),
    // A copy that departs at the instant of a link change sees the new state.
    same_for_all(
        &[(0, Send(LATE)), (30, SetState(HELD)), (100, SetState(OPEN))],
        "late by 30, held 30, arrives 110",
    ),
    // A partition overrides a hold. If the hold outlasts the partition, it applies to later messages.
    (
        &[
            (0, SetState(HELD)),
            (0, Send(NONE)),
            (50, SetState(BOTH)),
            (80, SetState(HELD)),
            (100, SetState(OPEN)),
        ],
        ["held 0, partition 50", "held 0, arrives 110", "held 0, partition 50"],
    ),
    (
        &[
            (0, SetState(BOTH)),
            (0, Send(NONE)),
            (80, SetState(HELD)),
            (90, SendJittered),
            (100, SetState(OPEN)),
        ],
        [
            "partition 0, connection 90",
            "held 0, held 90, arrives 110, arrives 113",
            "partition 0, held 90, arrives 113",
        ],
    ),
    // Crashes. Awaited datagrams have a separate test.
    (
        &[
            (0, SetState(HELD)),
            (0, Send(NONE)),
            (50, ReceiverCrashes),
            (60, SenderCrashes),
            (100, SetState(OPEN)),
        ],
        ["held 0, crash 60", "held 0, arrives 110", "held 0, arrives 110"],
    ),
    (
        &[(0, Send(NONE)), (5, ReceiverCrashes)],
        ["crash 5", "arrives 10", "crash 5"],
    ),
];

#[test]
fn effects_apply_in_order_for_every_message_kind() {
    for (row, (steps, expected)) in TABLE.iter().enumerate() {
        let [frame, segment, datagram] = *expected;
        assert_eq!(run(DeliveryPolicy::Frame(CONNECTION), steps), frame, "row {row}");
        assert_eq!(run(DeliveryPolicy::Segment(CONNECTION), steps), segment, "row {row}");
        assert_eq!(run(DeliveryPolicy::Datagram, steps), datagram, "row {row}");

        let sender_crashes = steps.iter().any(|(_, step)| matches!(step, SenderCrashes));
        if !sender_crashes {
            assert_eq!(run(DeliveryPolicy::AwaitedDatagram, steps), datagram, "row {row}");
        }
    }
}

#[test]
fn sender_crash_drops_only_awaited_datagrams_in_flight() {
    let steps = [(0, Send(NONE)), (5, SenderCrashes)];
    assert_eq!(
        POLICIES.map(|policy| run(policy, &steps)),
        ["arrives 10", "arrives 10", "arrives 10", "crash 5"]
    );
}

#[test]
fn frame_lost_to_partition_breaks_connection_but_idle_one_survives() {
    let partition = [(10, SetState(PARTITIONED)), (20, SetState(OPEN)), (30, Send(NONE))];
    assert_eq!(run(DeliveryPolicy::Frame(CONNECTION), &partition), "arrives 40");

    let lost = [(15, Send(NONE)), partition[0], partition[1], partition[2]];
    assert_eq!(
        run(DeliveryPolicy::Frame(CONNECTION), &lost),
        "partition 15, connection 30"
    );
    assert_eq!(run(DeliveryPolicy::Datagram, &lost), "partition 15, arrives 40");

    // Random loss drops single frames without breaking the connection.
    assert_eq!(
        run(DeliveryPolicy::Frame(CONNECTION), &[(0, Send(LOST)), (1, Send(NONE))]),
        "loss 0, arrives 11"
    );

    // Another connection on the same link is not affected.
    let mut link = link();
    link.open(START, ConnectionId(2));
    assert!(link.set_state(START, PARTITIONED).is_empty());
    assert_eq!(
        link.send(START, 1, DeliveryPolicy::Frame(CONNECTION), &NONE, Duration::ZERO),
        [LinkEffect::Lost(1, DropReason::Partition)]
    );

    assert!(link.set_state(TrueTime::from_nanos(1), OPEN).is_empty());
    assert!(
        link.send(
            TrueTime::from_nanos(1),
            2,
            DeliveryPolicy::Frame(ConnectionId(2)),
            &NONE,
            Duration::ZERO
        )
        .is_empty()
    );
    assert_eq!(
        link.next_arrival(LinkEnd::Receiver),
        Some(TrueTime::from_nanos(1) + LATENCY)
    );
}

#[test]
fn frames_wait_for_connection_and_are_lost_without_one() {
    let mut link: DirectedLink<u32> = DirectedLink::new(LATENCY);
    let frame = DeliveryPolicy::Frame(CONNECTION);
    assert_eq!(
        link.send(START, 1, frame, &NONE, Duration::ZERO),
        [LinkEffect::Lost(1, DropReason::Connection)],
        "there is no connection"
    );

    link.start_opening(CONNECTION);
    assert_eq!(
        link.send(START, 2, frame, &LOST, Duration::ZERO),
        [LinkEffect::Lost(2, DropReason::Loss)],
        "random loss applies immediately"
    );

    assert!(link.send(START, 3, frame, &NONE, Duration::ZERO).is_empty());
    assert!(link.open(TrueTime::from_millis(50), CONNECTION).is_empty());
    assert_eq!(
        link.next_arrival(LinkEnd::Receiver),
        Some(TrueTime::from_millis(50) + LATENCY)
    );

    link.start_opening(ConnectionId(2));
    assert!(
        link.send(START, 4, DeliveryPolicy::Frame(ConnectionId(2)), &NONE, Duration::ZERO)
            .is_empty()
    );
    assert_eq!(
        link.send(START, 5, DeliveryPolicy::Frame(ConnectionId(2)), &LATE, Duration::ZERO),
        [LinkEffect::Delayed(5, Duration::from_millis(30))]
    );
    let both = [
        LinkEffect::Lost(4, DropReason::Connection),
        LinkEffect::Lost(5, DropReason::Connection),
    ];
    assert_eq!(
        link.abandon(ConnectionId(2)),
        both,
        "a refused connection loses its queued frames"
    );

    link.start_opening(ConnectionId(3));
    assert!(
        link.send(START, 6, DeliveryPolicy::Frame(ConnectionId(3)), &NONE, Duration::ZERO)
            .is_empty()
    );
    assert_eq!(link.on_sender_crash(), [LinkEffect::Lost(6, DropReason::Crash)]);
    assert_eq!(
        link.send(START, 7, DeliveryPolicy::Frame(ConnectionId(3)), &NONE, Duration::ZERO),
        [LinkEffect::Lost(7, DropReason::Connection)]
    );
}

#[test]
fn frames_sent_before_close_arrive_unless_receiver_closed() {
    let frame = DeliveryPolicy::Frame(CONNECTION);
    let mut closed = link();
    closed.set_state(START, HELD);
    assert_eq!(
        closed.send(START, 1, frame, &NONE, Duration::ZERO),
        [LinkEffect::Held(1)]
    );

    closed.close(CONNECTION);
    assert_eq!(
        closed.send(TrueTime::from_nanos(1), 2, frame, &NONE, Duration::ZERO),
        [LinkEffect::Lost(2, DropReason::Connection)]
    );

    assert!(closed.set_state(TrueTime::from_nanos(2), OPEN).is_empty());
    assert_eq!(
        closed.take_arrived(TrueTime::from_nanos(2) + LATENCY, LinkEnd::Receiver),
        Some(1)
    );

    let mut abandoned = link();
    assert!(abandoned.send(START, 1, frame, &NONE, Duration::ZERO).is_empty());
    assert_eq!(
        abandoned.abandon(CONNECTION),
        [LinkEffect::Lost(1, DropReason::Connection)]
    );
    assert_eq!(
        abandoned.send(TrueTime::from_nanos(1), 2, frame, &NONE, Duration::ZERO),
        [LinkEffect::Lost(2, DropReason::Connection)]
    );
}

#[test]
fn stream_resumes_at_next_retransmission_of_oldest_segment() {
    let mut link = link();
    link.set_state(START, PARTITIONED);
    for (number, stream) in [(1, 1), (2, 1), (3, 2)] {
        let at = TrueTime::from_millis(u64::from(number) * 50);
        assert_eq!(
            link.send(
                at,
                number,
                DeliveryPolicy::Segment(ConnectionId(stream)),
                &NONE,
                Duration::ZERO
            ),
            [LinkEffect::Held(number)]
        );
    }

    assert!(link.set_state(TrueTime::from_millis(240), OPEN).is_empty());
    assert!(link.depart(TrueTime::from_millis(1000)).is_empty());

    let mut arrivals = Vec::new();
    while let Some(at) = link.next_arrival(LinkEnd::Receiver) {
        arrivals.push((at.as_millis(), link.take_arrived(at, LinkEnd::Receiver).unwrap()));
    }

    // The oldest segment of the first stream was sent at 50 ms, and the oldest of the second stream at 150 ms.
    assert_eq!(arrivals, [(260, 1), (260, 2), (360, 3)]);
}

#[test]
fn undeliverable_messages_are_reported_as_lost() {
    let mut link = link();
    for (number, policy) in (0..).zip(POLICIES) {
        assert!(link.send(START, number, policy, &NONE, Duration::ZERO).is_empty());
    }

    let lost = |number| LinkEffect::Lost(number, DropReason::Connection);
    assert_eq!(link.on_receiver_start(START + LATENCY), [lost(0), lost(2)]);
    assert!(link.drop_undelivered(START).is_empty());
    assert_eq!(
        link.drop_undelivered(TrueTime::from_nanos(1)),
        [lost(3)],
        "segments never expire"
    );
}

#[test]
fn external_frame_in_partition_is_dropped_only_by_external_network() {
    let mut link = link();
    assert!(link.set_state(START, PARTITIONED).is_empty());
    for frame in [1, 2] {
        assert!(
            link.send(
                START,
                frame,
                DeliveryPolicy::External(CONNECTION),
                &NONE,
                Duration::ZERO
            )
            .is_empty()
        );
    }

    let (first_number, first_frame) = link.hand_off(START, START).unwrap();
    let (_, second_frame) = link.hand_off(START, START).unwrap();
    assert_eq!(first_frame, 1);
    assert_eq!(second_frame, 2);
    assert_eq!(link.next_arrival(LinkEnd::Receiver), None);

    // The external network delivers the first frame despite the partition. The receiver gets the payload that the
    // network delivered.
    link.record_external_delivery(first_number, |frame| *frame = 7);
    assert_eq!(link.take_arrived(START + LATENCY - NANOSECOND, LinkEnd::Receiver), None);
    assert_eq!(link.take_arrived(START + LATENCY, LinkEnd::Receiver), Some(7));

    assert!(
        link.expire(START + LATENCY).is_empty(),
        "the second frame may still arrive"
    );

    assert!(link.set_state(START + LATENCY + NANOSECOND, OPEN).is_empty());
    assert_eq!(
        link.expire(START + LATENCY + NANOSECOND),
        [LinkEffect::Lost(2, DropReason::Partition)]
    );

    let after = link.send(
        TrueTime::from_millis(20),
        3,
        DeliveryPolicy::External(CONNECTION),
        &NONE,
        Duration::ZERO,
    );
    assert_eq!(
        after,
        [LinkEffect::Lost(3, DropReason::Connection)],
        "the loss should break the connection"
    );
}

#[test]
fn external_frame_waits_for_extra_delay_and_never_reaches_restarted_process() {
    let mut link = link();
    link.set_state(START, SLOW);
    link.send(
        START,
        1,
        DeliveryPolicy::External(CONNECTION),
        &NONE,
        Duration::from_millis(3),
    );
    link.send(
        TrueTime::from_millis(1),
        2,
        DeliveryPolicy::External(CONNECTION),
        &NONE,
        Duration::from_millis(3),
    );

    assert_eq!(link.hand_off(START, TrueTime::from_millis(10) - NANOSECOND), None);
    let (number, _) = link
        .hand_off(TrueTime::from_millis(10), TrueTime::from_millis(10))
        .unwrap();

    assert_eq!(
        link.on_sender_crash(),
        [LinkEffect::Lost(2, DropReason::Crash)],
        "the first frame is already in flight and survives"
    );
    assert_eq!(link.on_receiver_crash(), [LinkEffect::Lost(1, DropReason::Crash)]);

    link.record_external_delivery(number, |_| {
        panic!("a frame addressed to the crashed process must not be delivered")
    });
    assert_eq!(link.next_arrival(LinkEnd::Receiver), None);
}
