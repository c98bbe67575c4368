//! Tests of violations, near misses, and soundness against brute force.

use super::*;
use crate::history::{Acknowledger, ColumnarHistory, OperationStatus};
use crate::linearizability::tests::brute_force;
use crate::test_steps::{N1, N2};
use rand::Rng;
use schism_trace::kv::Response;
use schism_trace::rng;
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, KeyScope, Role};
use std::ops::Range;

const KEY: Key = Key(7);

fn ok(outcome: Response) -> OperationStatus {
    OperationStatus::Ok {
        outcome,
        by: Some(Acknowledger {
            node: HostId(1),
            term: 1,
        }),
    }
}

fn put(value: u64) -> (Op, OperationStatus) {
    (Op::Put { key: KEY, value }, ok(Response::Done))
}

fn get(value: Option<u64>) -> (Op, OperationStatus) {
    (Op::Get { key: KEY }, ok(Response::Value(value)))
}

fn cas(expected: Option<u64>, new: u64) -> (Op, OperationStatus) {
    (
        Op::Cas {
            key: KEY,
            expected,
            new,
        },
        ok(Response::Swapped),
    )
}

fn delete() -> (Op, OperationStatus) {
    (Op::Delete { key: KEY }, ok(Response::Done))
}

fn unknown((op, _): (Op, OperationStatus)) -> (Op, OperationStatus) {
    (op, OperationStatus::Info)
}

/// An operation with its times in nanoseconds.
#[derive(Clone, Copy)]
struct Timed {
    start: u64,
    end: u64,
    op: Op,
    status: OperationStatus,
}

fn during(Range { start, end }: Range<u64>, (op, status): (Op, OperationStatus)) -> Timed {
    Timed { start, end, op, status }
}

/// Returns a history in which the ID of each operation is its index.
fn history_of(operations: &[Timed]) -> History {
    let mut history = History::default();
    for (id, &Timed { start, end, op, status }) in (0..).zip(operations) {
        history
            .operations
            .push(Operation::new(id, op, crate::test_interval(start..end), status));
    }
    history.sort();
    history
}

/// The indices of a lost write and of the operation that proves the loss.
#[derive(Debug, PartialEq)]
struct Loss {
    write: u32,
    proof: u32,
}

fn losses(operations: &[Timed]) -> Vec<Loss> {
    let history = history_of(operations);
    let loss = |violation: Violation| Loss {
        write: violation.certificate.operations[0],
        proof: violation.certificate.operations[1],
    };
    check(&history, OperationNames::PutGet).into_iter().map(loss).collect()
}

#[test]
fn put_is_lost_if_an_older_value_is_read_later() {
    assert_eq!(
        losses(&[during(0..1, put(1)), during(2..3, put(2)), during(4..5, get(Some(1)))]),
        [Loss { write: 1, proof: 2 }]
    );

    // The put of 1 is indeterminate, so only the first read shows that 1 was written before 2.
    assert_eq!(
        losses(&[
            during(0..1, unknown(put(1))),
            during(2..3, get(Some(1))),
            during(4..5, put(2)),
            during(6..7, get(Some(1)))
        ]),
        [Loss { write: 2, proof: 3 }]
    );
}

#[test]
fn concurrent_or_overwritten_put_is_not_lost() {
    let concurrent = [during(0..3, put(1)), during(2..3, put(2)), during(4..5, get(Some(1)))];
    assert_eq!(losses(&concurrent), [] as [Loss; 0]);

    let overwritten = [
        during(0..1, put(1)),
        during(2..3, put(2)),
        during(4..5, put(3)),
        during(6..7, get(Some(3))),
    ];
    assert!(losses(&overwritten).is_empty());

    let overwritten_by_delayed_put = [
        during(0..1, unknown(put(1))),
        during(2..3, put(2)),
        during(4..5, get(Some(1))),
    ];
    assert!(losses(&overwritten_by_delayed_put).is_empty());
}

#[test]
fn stale_read_is_not_a_lost_write() {
    let stale = [
        during(0..1, put(1)),
        during(2..3, put(2)),
        during(4..5, get(Some(1))),
        during(6..7, get(Some(2))),
    ];
    assert!(losses(&stale).is_empty());

    let stale_then_descendant = [
        during(0..1, put(1)),
        during(2..3, put(2)),
        during(4..5, get(Some(1))),
        during(6..7, cas(Some(2), 3)),
    ];
    assert!(losses(&stale_then_descendant).is_empty());
}

#[test]
fn unobserved_branch_of_a_cas_fork_is_lost() {
    let fork = [
        during(0..1, put(1)),
        during(2..9, cas(Some(1), 2)),
        during(2..9, cas(Some(1), 3)),
        during(10..11, get(Some(3))),
    ];
    assert_eq!(losses(&fork), [Loss { write: 1, proof: 3 }]);

    let chain = [
        during(0..1, put(1)),
        during(2..9, cas(Some(1), 2)),
        during(2..9, cas(Some(2), 3)),
        during(10..11, get(Some(3))),
    ];
    assert!(losses(&chain).is_empty());
}

#[test]
fn delete_is_lost_if_the_value_reappears() {
    assert_eq!(
        losses(&[during(0..1, put(1)), during(2..3, delete()), during(4..5, get(Some(1)))]),
        [Loss { write: 1, proof: 2 }]
    );
    assert!(
        losses(&[
            during(0..1, put(1)),
            during(2..3, delete()),
            during(4..5, put(2)),
            during(6..7, get(Some(2)))
        ])
        .is_empty()
    );
    assert!(
        losses(&[during(0..4, put(1)), during(2..3, delete()), during(5..6, get(Some(1)))]).is_empty(),
        "the put may follow the delete"
    );
}

#[test]
fn observed_delete_is_not_lost_unless_another_delete_explains_the_read() {
    // The last read observes the delete, so the read of 1 was merely stale.
    let stale = [
        during(0..1, put(1)),
        during(2..3, delete()),
        during(4..5, get(Some(1))),
        during(6..7, get(None)),
    ];
    assert!(losses(&stale).is_empty());

    // A second delete can explain the last read instead.
    let losses_if_read_starts_at = |read_start| {
        losses(&[
            during(0..1, put(1)),
            during(2..3, delete()),
            during(4..5, get(Some(1))),
            during(6..7, delete()),
            during(read_start..9, get(None)),
        ])
    };
    assert_eq!(losses_if_read_starts_at(8), [Loss { write: 1, proof: 2 }]);
    assert_eq!(
        losses_if_read_starts_at(6),
        [Loss { write: 1, proof: 2 }],
        "the read is invoked at the same time as the second delete"
    );
    assert!(
        losses_if_read_starts_at(5).is_empty(),
        "the read is invoked before the second delete"
    );
}

/// All writes are concurrent, so only their values reveal their order.
#[test]
fn lineage_detects_loss_among_concurrent_writes() {
    let fork = [
        during(0..9, put(1)),
        during(0..9, cas(Some(1), 2)),
        during(0..9, cas(Some(1), 3)),
        during(10..11, get(Some(3))),
    ];
    assert_eq!(losses(&fork), [Loss { write: 1, proof: 3 }]);

    let chain_in_reverse = [
        during(0..9, cas(Some(3), 4)),
        during(0..9, cas(Some(2), 3)),
        during(0..9, cas(Some(1), 2)),
        during(0..9, put(1)),
        during(10..11, get(Some(4))),
    ];
    assert!(losses(&chain_in_reverse).is_empty());

    let chain_then_lost_put = [
        &chain_in_reverse[..],
        &[during(12..13, put(5)), during(14..15, get(Some(4)))],
    ]
    .concat();
    assert_eq!(losses(&chain_then_lost_put), [Loss { write: 5, proof: 6 }]);

    let cycle = [
        during(0..1, cas(Some(2), 1)),
        during(0..1, cas(Some(1), 2)),
        during(2..3, get(None)),
    ];
    assert!(losses(&cycle).is_empty(), "nothing can be concluded from a cycle");
}

#[test]
fn absence_proves_loss_only_if_no_delete_explains_it() {
    assert_eq!(
        losses(&[during(0..1, put(1)), during(2..3, get(None))]),
        [Loss { write: 0, proof: 1 }]
    );
    assert!(
        losses(&[during(0..1, put(1)), during(0..2, delete()), during(3..4, get(None))]).is_empty(),
        "concurrent delete"
    );
    assert!(
        losses(&[
            during(2..3, put(1)),
            during(0..1, unknown(delete())),
            during(4..5, get(None))
        ])
        .is_empty(),
        "a late delete"
    );
    assert_eq!(
        losses(&[during(0..1, delete()), during(2..3, put(1)), during(4..5, get(None))]),
        [Loss { write: 1, proof: 2 }],
        "a delete too early"
    );
    assert_eq!(
        losses(&[during(0..1, put(1)), during(4..5, get(None)), during(6..7, delete())]),
        [Loss { write: 0, proof: 1 }],
        "a delete too late"
    );
}

#[test]
fn cas_from_absence_proves_earlier_write_lost() {
    let cas_after_put = [
        during(0..1, put(1)),
        during(2..3, cas(None, 2)),
        during(4..5, get(Some(2))),
    ];
    assert_eq!(losses(&cas_after_put), [Loss { write: 0, proof: 1 }]);

    // The cas may precede the put, so only the read proves the loss.
    let concurrent_cas = [
        during(0..1, put(1)),
        during(0..3, cas(None, 2)),
        during(4..5, get(Some(2))),
    ];
    assert_eq!(losses(&concurrent_cas), [Loss { write: 0, proof: 2 }]);

    let absence_explained_by_delete = [
        during(0..1, put(1)),
        during(0..3, delete()),
        during(2..3, cas(None, 2)),
        during(4..5, get(Some(2))),
    ];
    assert!(losses(&absence_explained_by_delete).is_empty());
}

/// Returns whether it is proved that the put of 21 is lost. The operations run in turn, each at a node, and the one with
/// index `i` lasts from `10 * i + 1` to `10 * i + 5` ns.
fn is_proved(operations: &[(HostId, (Op, OperationStatus))], events: &[(u64, u16, EventKind)]) -> bool {
    let mut history = History::default();
    for (id, &(node, (op, mut status))) in (0..).zip(operations) {
        if let OperationStatus::Ok { by: Some(by), .. } = &mut status {
            by.node = node;
        }
        let start = 10 * u64::from(id) + 1;
        history
            .operations
            .push(Operation::new(id, op, crate::test_interval(start..start + 4), status));
    }

    let index = operations
        .iter()
        .position(|(_, (op, _))| op.written_value() == Some(21));
    let candidates = check(&history, OperationNames::PutGet);
    let candidate = candidates
        .iter()
        .find(|candidate| Some(candidate.certificate.operations[0] as usize) == index);
    let evidence = LossEvidence::new(&history, &crate::test_trace(2, events.iter().copied()));
    evidence.proves_loss(candidate.unwrap(), false)
}

fn put_to_other_key() -> (Op, OperationStatus) {
    (Op::Put { key: Key(8), value: 1 }, ok(Response::Done))
}

fn leader(term: u64) -> EventKind {
    EventKind::Role {
        role: Role::Leader,
        scope: KeyScope::All,
        term,
    }
}

#[test]
fn read_at_a_replica_that_may_lag_proves_no_loss() {
    let stale = [(N1, put(17)), (N1, put(21)), (N2, get(Some(17)))];
    let then = |later: &[_]| is_proved(&[&stale[..], later].concat(), &[]);

    assert!(!then(&[]));
    assert!(
        !then(&[(N2, put_to_other_key()), (N2, get(Some(17)))]),
        "each node accepts writes"
    );
    assert!(then(&[(N2, cas(Some(17), 30))]), "a write builds on the old value");
}

#[test]
fn read_that_a_cache_may_have_served_proves_a_loss_only_after_a_restart() {
    let missing = [(N1, put(17)), (N1, put(21)), (N1, get(Some(17)))];
    assert!(!is_proved(&missing, &[]));
    assert!(!is_proved(&missing, &[(0, 1, leader(1)), (100, 1, EventKind::Crash)]));
    assert!(is_proved(&missing, &[(18, 1, EventKind::Start)]));
}

#[test]
fn new_leader_may_have_cached_the_old_value_as_a_follower() {
    let roles = [(0, 1, leader(1)), (28, 2, leader(2)), (100, 1, EventKind::Crash)];
    let after_read_at = |node| {
        let before = [(N1, put(17)), (node, get(Some(17))), (N1, put(21))];
        let after = [(N2, put_to_other_key()), (N2, get(Some(17)))];
        is_proved(&[&before[..], &after].concat(), &roles)
    };

    assert!(after_read_at(N1));
    assert!(!after_read_at(N2));
}

#[test]
fn new_leader_proves_a_loss_once_it_has_acknowledged_a_write() {
    let roles = [(0, 1, leader(1)), (18, 2, leader(2)), (100, 1, EventKind::Crash)];
    let earlier = [(N1, put(17)), (N1, put(21))];
    let then = |later: &[_]| is_proved(&[&earlier[..], later].concat(), &roles);

    assert!(then(&[(N2, put_to_other_key()), (N2, get(Some(17)))]));
    assert!(
        !then(&[(N2, get(Some(17))), (N2, put(30))]),
        "n2 may still have been applying its log"
    );
}

/// n1 acknowledges every operation, and the ID of an operation is also its client.
#[test]
fn certificate_names_clients_times_and_nodes() {
    let operation = |id, interval, (op, status)| Operation::new(id, op, interval, status);
    let ms = ScenarioTime::from_millis;
    let history = History {
        operations: vec![
            operation(0, ms(0)..ms(1000), put(17)),
            operation(1, ms(4000)..ms(4210), put(21)),
            operation(2, ms(9800)..ms(9900), get(Some(17))),
        ],
    };

    let certificate = &check(&history, OperationNames::PutGet)[0].certificate;
    assert_eq!(certificate.nodes, [HostId(1), HostId(1)]);
    assert_eq!(certificate.terms.len(), 2);
    assert_eq!(certificate.at, Some(ScenarioTime::from_millis(9900)));
    assert_eq!(
        certificate.to_string(),
        "client 1's put k7=21, acknowledged by n1 at 4.210 s, was lost: client 2 read 17 at n1 at 9.900 s although \
         nothing overwrote it"
    );
}

#[test]
fn last_write_before_a_rollback_is_reported_first() {
    let operations = [
        during(0..1, put(1)),
        during(2..3, put(2)),
        during(4..5, put(3)),
        during(6..7, get(None)),
    ];
    let writes: Vec<u32> = losses(&operations).iter().map(|loss| loss.write).collect();
    assert_eq!(writes, [2, 1, 0]);
}

#[test]
fn certificate_says_that_nothing_overwrote_a_write_only_if_nothing_can_have() {
    let is_claimed = |other| {
        let history = history_of(&[during(4..6, put(1)), other, during(10..12, get(None))]);
        let violations = check(&history, OperationNames::PutGet);
        let of_first_put = violations.iter().find(|lost| lost.certificate.operations[0] == 0);
        of_first_put
            .unwrap()
            .certificate
            .to_string()
            .contains("nothing overwrote it")
    };
    let with_status = |status| (put(2).0, status);

    assert!(is_claimed(during(0..1, put(2))), "an earlier write");
    assert!(is_claimed(during(13..14, put(2))), "a write after the read");
    assert!(
        is_claimed(during(7..8, with_status(OperationStatus::Fail))),
        "a refused write"
    );
    assert!(!is_claimed(during(7..8, put(2))), "a write in between");
    assert!(
        !is_claimed(during(3..5, put(2))),
        "a concurrent write that responds first"
    );
    assert!(
        !is_claimed(during(7..11, put(2))),
        "a write that responds during the read"
    );
    assert!(
        !is_claimed(during(7..8, with_status(OperationStatus::Info))),
        "a write that timed out"
    );
}

/// Generates a small history with arbitrary responses, so that both verdicts are common.
fn random_history(seed: u64) -> History {
    let mut random = rng::stream(seed, "lost-write");
    let mut random_below = |bound: u64| random.next_u64() % bound;
    let count = 3 + random_below(4);

    let mut operations = Vec::new();
    for id in 0..count {
        let start = random_below(12);
        let end = start + random_below(5);

        // Operation `id` writes `id + 1`, so a draw of 0 is free to stand for absence.
        let value_or_absent = |value: u64| (value > 0).then_some(value);
        let (op, status) = match random_below(9) {
            0 | 1 => put(id + 1),
            2 | 3 => cas(value_or_absent(random_below(count + 1)), id + 1),
            4 => delete(),
            5 => {
                // A cas that fails, because no operation writes 99.
                let (op, _) = cas(Some(99), 98);
                let found = value_or_absent(random_below(count + 1));
                (op, ok(Response::Mismatch { found }))
            }
            _ => get(value_or_absent(random_below(count + 1))),
        };

        let is_unknown = random_below(8) == 0;
        let status = if is_unknown { OperationStatus::Info } else { status };
        operations.push(Operation::new(id as u32, op, crate::test_interval(start..end), status));
    }

    let mut history = History { operations };
    history.sort();
    history
}

/// Soundness: a history with a reported lost write is never linearizable.
#[test]
fn linearizable_history_has_no_lost_writes() {
    let mut linearizable_histories = 0;
    let mut with_lost_write = 0;
    for seed in 0..200_000 {
        let history = random_history(seed);
        let lost = check(&history, OperationNames::PutGet);

        if brute_force(&ColumnarHistory::from(&history)) {
            assert!(lost.is_empty(), "seed {seed}: {lost:?}\n{:#?}", history.operations);
            linearizable_histories += 1;
        } else if !lost.is_empty() {
            with_lost_write += 1;
        }
    }

    assert!(
        linearizable_histories > 10_000,
        "only {linearizable_histories} histories were linearizable"
    );
    assert!(
        with_lost_write > 10_000,
        "only {with_lost_write} histories had a lost write"
    );
}
