//! Tests of the order in which faults affect each kind of message, and of how a lost frame affects its connection.

use super::*;

const LATENCY: Duration = Duration::from_millis(10);
const START: TrueTime = TrueTime::ZERO;
const NANOSECOND: Duration = Duration::from_nanos(1);
const CONNECTION: ConnectionId = ConnectionId(1);
const OTHER_CONNECTION: ConnectionId = ConnectionId(2);
const FRAME: DeliveryPolicy = DeliveryPolicy::Frame(CONNECTION);
const OTHER_FRAME: DeliveryPolicy = DeliveryPolicy::Frame(OTHER_CONNECTION);
const EXTERNAL_FRAME: DeliveryPolicy = DeliveryPolicy::External(CONNECTION);
const NO_JITTER: Duration = Duration::ZERO;
const JITTER: Duration = Duration::from_millis(3);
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

/// Sends a message without message faults or jitter.
fn send(link: &mut DirectedLink<u32>, now: TrueTime, message: u32, policy: DeliveryPolicy) -> Vec<LinkEffect<u32>> {
    link.send(now, message, policy, &NONE, NO_JITTER)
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
    const MESSAGE: u32 = 0;
    let expected_end = match policy {
        DeliveryPolicy::AwaitedDatagram => LinkEnd::Sender,
        _ => LinkEnd::Receiver,
    };
    let mut link = link();
    let mut log = Vec::new();

    for at_ms in 0..1000 {
        let now = TrueTime::from_millis(at_ms);
        for (_, step) in steps.iter().filter(|(step_ms, _)| *step_ms == at_ms) {
            let effects = match step {
                Send(decision) => link.send(now, MESSAGE, policy, decision, NO_JITTER),
                SendJittered => link.send(now, MESSAGE, policy, &NONE, JITTER),
                SetState(state) => link.set_state(now, *state),
                SenderCrashes => link.on_sender_crash(),
                ReceiverCrashes => link.on_receiver_crash(),
            };
            log.extend(describe_effects(at_ms, effects));
        }
        log.extend(describe_effects(at_ms, link.depart(now)));

        for end in [LinkEnd::Receiver, LinkEnd::Sender] {
            while link.take_arrived(now, end).is_some() {
                assert!(end == expected_end, "the message arrived at the wrong end");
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

const TABLE: [Row; 26] = [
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
    // A message in flight arrives when the hold ends, but no earlier than without it.
    same_for_all(
        &[(0, Send(NONE)), (5, SetState(HELD)), (100, SetState(OPEN))],
        "held 5, arrives 100",
    ),
    same_for_all(
        &[(0, Send(NONE)), (5, SetState(HELD)), (7, SetState(OPEN))],
        "held 5, arrives 10",
    ),
    same_for_all(&[(0, Send(NONE)), (10, SetState(HELD))], "arrives 10"),
    (
        &[
            (0, Send(NONE)),
            (5, SetState(HELD)),
            (50, SetState(BOTH)),
            (100, SetState(OPEN)),
        ],
        ["held 5, partition 50", "held 5, arrives 210", "held 5, partition 50"],
    ),
    (
        &[
            (0, Send(NONE)),
            (5, SetState(HELD)),
            (50, ReceiverCrashes),
            (100, SetState(OPEN)),
        ],
        ["held 5, crash 50", "held 5, arrives 100", "held 5, crash 50"],
    ),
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
    let idle = [(10, SetState(PARTITIONED)), (20, SetState(OPEN)), (30, Send(NONE))];
    assert_eq!(run(FRAME, &idle), "arrives 40");

    let busy = [
        (10, SetState(PARTITIONED)),
        (15, Send(NONE)),
        (20, SetState(OPEN)),
        (30, Send(NONE)),
    ];
    assert_eq!(run(FRAME, &busy), "partition 15, connection 30");
    assert_eq!(run(DeliveryPolicy::Datagram, &busy), "partition 15, arrives 40");
}

#[test]
fn random_loss_does_not_break_connection() {
    assert_eq!(run(FRAME, &[(0, Send(LOST)), (1, Send(NONE))]), "loss 0, arrives 11");
}

#[test]
fn lost_frame_does_not_break_another_connection() {
    let [lost, delivered] = [1, 2];
    let mut link = link();
    link.open(START, OTHER_CONNECTION);

    assert!(link.set_state(START, PARTITIONED).is_empty());
    let effects = send(&mut link, START, lost, FRAME);
    assert_eq!(effects, [LinkEffect::Lost(lost, DropReason::Partition)]);

    let repaired_at = START + NANOSECOND;
    assert!(link.set_state(repaired_at, OPEN).is_empty());
    assert!(send(&mut link, repaired_at, delivered, OTHER_FRAME).is_empty());
    assert_eq!(link.next_arrival(LinkEnd::Receiver), Some(repaired_at + LATENCY));
}

#[test]
fn frames_wait_for_connection_and_are_lost_without_one() {
    let [unconnected, randomly_lost, waiting] = [1, 2, 3];
    let mut link = DirectedLink::new(LATENCY);
    let effects = send(&mut link, START, unconnected, FRAME);
    assert_eq!(effects, [LinkEffect::Lost(unconnected, DropReason::Connection)]);

    // Random loss does not wait for the connection.
    link.start_opening(CONNECTION);
    let effects = link.send(START, randomly_lost, FRAME, &LOST, NO_JITTER);
    assert_eq!(effects, [LinkEffect::Lost(randomly_lost, DropReason::Loss)]);

    let opened_at = TrueTime::from_millis(50);
    assert!(send(&mut link, START, waiting, FRAME).is_empty());
    assert!(link.open(opened_at, CONNECTION).is_empty());
    assert_eq!(link.next_arrival(LinkEnd::Receiver), Some(opened_at + LATENCY));
}

/// Returns a link on which `OTHER_CONNECTION` is opening while a frame of `CONNECTION` is in flight.
fn link_with_opening_connection() -> DirectedLink<u32> {
    let in_flight = 3;
    let mut link = link();
    assert!(send(&mut link, START, in_flight, FRAME).is_empty());
    link.start_opening(OTHER_CONNECTION);
    link
}

#[test]
fn refused_connection_loses_its_queued_frames() {
    let [queued, delayed] = [4, 5];
    let mut link = link_with_opening_connection();
    assert!(send(&mut link, START, queued, OTHER_FRAME).is_empty());
    let effects = link.send(START, delayed, OTHER_FRAME, &LATE, NO_JITTER);
    assert_eq!(effects, [LinkEffect::Delayed(delayed, LATE.delay)]);

    let lost = |frame| LinkEffect::Lost(frame, DropReason::Connection);
    assert_eq!(link.abandon(OTHER_CONNECTION), [lost(queued), lost(delayed)]);
}

#[test]
fn sender_crash_ends_opening_connection() {
    let [before_crash, after_crash] = [6, 7];
    let mut link = link_with_opening_connection();
    assert!(send(&mut link, START, before_crash, OTHER_FRAME).is_empty());

    assert_eq!(
        link.on_sender_crash(),
        [LinkEffect::Lost(before_crash, DropReason::Crash)]
    );

    let effects = send(&mut link, START, after_crash, OTHER_FRAME);
    assert_eq!(effects, [LinkEffect::Lost(after_crash, DropReason::Connection)]);
}

#[test]
fn frames_sent_before_close_arrive() {
    let [before_close, after_close] = [1, 2];
    let mut link = link();
    link.set_state(START, HELD);
    let effects = send(&mut link, START, before_close, FRAME);
    assert_eq!(effects, [LinkEffect::Held(before_close)]);

    link.close(CONNECTION);
    let effects = send(&mut link, START + NANOSECOND, after_close, FRAME);
    assert_eq!(effects, [LinkEffect::Lost(after_close, DropReason::Connection)]);

    let released_at = TrueTime::from_nanos(2);
    assert!(link.set_state(released_at, OPEN).is_empty());
    let arrived = link.take_arrived(released_at + LATENCY, LinkEnd::Receiver);
    assert_eq!(arrived, Some(before_close));
}

#[test]
fn frames_are_lost_once_receiver_has_closed() {
    let [before_close, after_close] = [1, 2];
    let mut link = link();
    assert!(send(&mut link, START, before_close, FRAME).is_empty());

    let effects = link.abandon(CONNECTION);
    assert_eq!(effects, [LinkEffect::Lost(before_close, DropReason::Connection)]);

    let effects = send(&mut link, START + NANOSECOND, after_close, FRAME);
    assert_eq!(effects, [LinkEffect::Lost(after_close, DropReason::Connection)]);
}

#[test]
fn stream_resumes_at_next_retransmission_of_oldest_segment() {
    let ms = TrueTime::from_millis;
    let [oldest, newer, unrelated] = [1, 2, 3];
    let mut link = link();
    link.set_state(START, PARTITIONED);
    for (sent_at, segment, stream) in [
        (ms(50), oldest, CONNECTION),
        (ms(100), newer, CONNECTION),
        (ms(150), unrelated, OTHER_CONNECTION),
    ] {
        let effects = send(&mut link, sent_at, segment, DeliveryPolicy::Segment(stream));
        assert_eq!(effects, [LinkEffect::Held(segment)]);
    }

    assert!(link.set_state(ms(240), OPEN).is_empty());
    assert!(link.depart(ms(1000)).is_empty());

    let mut arrivals = Vec::new();
    while let Some(at) = link.next_arrival(LinkEnd::Receiver) {
        let segment = link.take_arrived(at, LinkEnd::Receiver).unwrap();
        arrivals.push((at, segment));
    }

    // A stream retransmits 200 ms after it sent its oldest segment, and the link takes 10 ms.
    assert_eq!(arrivals, [(ms(260), oldest), (ms(260), newer), (ms(360), unrelated)]);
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
    let [delivered, dropped, after_loss] = [1, 2, 3];
    let mut link = link();
    assert!(link.set_state(START, PARTITIONED).is_empty());
    assert!(send(&mut link, START, delivered, EXTERNAL_FRAME).is_empty());
    assert!(send(&mut link, START, dropped, EXTERNAL_FRAME).is_empty());

    // Despite the partition, the link hands both frames to the external network.
    let (first_handoff, first_frame) = link.hand_off(START, START).unwrap();
    let (_, second_frame) = link.hand_off(START, START).unwrap();
    assert_eq!(first_frame, delivered);
    assert_eq!(second_frame, dropped);
    assert_eq!(link.next_arrival(LinkEnd::Receiver), None);

    // That network delivers the first frame, and the receiver gets the payload as it was delivered.
    let altered_payload = 7;
    let due = START + LATENCY;
    link.record_external_delivery(first_handoff, |frame| *frame = altered_payload);
    assert_eq!(link.take_arrived(due - NANOSECOND, LinkEnd::Receiver), None);
    assert_eq!(link.take_arrived(due, LinkEnd::Receiver), Some(altered_payload));

    // It never delivers the second frame, which counts as lost once it is overdue.
    let overdue = due + NANOSECOND;
    assert!(link.expire(due).is_empty());
    assert!(link.set_state(overdue, OPEN).is_empty());
    assert_eq!(link.expire(overdue), [LinkEffect::Lost(dropped, DropReason::Partition)]);

    // The loss has broken the connection.
    let effects = send(&mut link, TrueTime::from_millis(20), after_loss, EXTERNAL_FRAME);
    assert_eq!(effects, [LinkEffect::Lost(after_loss, DropReason::Connection)]);
}

#[test]
fn external_frame_waits_for_extra_delay_and_never_reaches_restarted_process() {
    let [first, second] = [1, 2];
    let mut link = link();
    link.set_state(START, SLOW);
    link.send(START, first, EXTERNAL_FRAME, &NONE, JITTER);
    link.send(TrueTime::from_millis(1), second, EXTERNAL_FRAME, &NONE, JITTER);

    let first_leaves_at = START + SLOW.extra + JITTER;
    assert_eq!(link.hand_off(START, first_leaves_at - NANOSECOND), None);
    let (first_handoff, _) = link.hand_off(first_leaves_at, first_leaves_at).unwrap();

    // The first frame is now in flight, and the second is still at the sender.
    assert_eq!(link.on_sender_crash(), [LinkEffect::Lost(second, DropReason::Crash)]);
    assert_eq!(link.on_receiver_crash(), [LinkEffect::Lost(first, DropReason::Crash)]);

    link.record_external_delivery(first_handoff, |_| {
        panic!("a frame addressed to the crashed process must not be delivered")
    });
    assert_eq!(link.next_arrival(LinkEnd::Receiver), None);
}
