//! Handwritten histories for each anomaly, and random histories compared with an exhaustive search.

use super::*;
use proptest::prelude::*;
use schism_trace::kv::{Key, Value};
use std::collections::{BTreeMap, BTreeSet};

const X: Key = Key(0);
const Y: Key = Key(1);

fn read(key: Key, list: &[Value]) -> MicroOp {
    MicroOp::Read { key, list: list.to_vec() }
}

fn append(key: Key, value: Value) -> MicroOp {
    MicroOp::Append { key, value }
}

/// Builds a history of concurrent transactions, so that real-time order imposes no constraints.
fn concurrent(transactions: &[(TransactionOutcome, &[MicroOp])]) -> Vec<Transaction> {
    timed(&transactions.iter().map(|(outcome, micro_ops)| (*outcome, (0, 100), *micro_ops)).collect::<Vec<_>>())
}

/// The outcome, start and end times, and micro-operations of a transaction.
type TimedTransaction<'a> = (TransactionOutcome, (u64, u64), &'a [MicroOp]);

fn timed(transactions: &[TimedTransaction]) -> Vec<Transaction> {
    let to_transaction = |(id, timed): (u32, &TimedTransaction)| {
        let (outcome, (start_ns, end_ns), micro_ops) = *timed;
        Transaction { id, client: id % 3, start_ns, end_ns, outcome, micro_ops: micro_ops.to_vec() }
    };
    (0..).zip(transactions).map(to_transaction).collect()
}

fn anomalies(transactions: &[Transaction], consistency: ConsistencyLevel) -> Vec<(Anomaly, bool)> {
    find_anomalies(transactions, consistency)
        .into_iter()
        .map(|finding| (finding.anomaly, finding.is_real_time))
        .collect()
}

const OK: TransactionOutcome = TransactionOutcome::Committed;

/// Returns histories with anomalies that read committed prohibits.
fn bad_reads_and_writes() -> Vec<(Anomaly, Vec<Transaction>)> {
    vec![
        (Anomaly::Duplicate, concurrent(&[(OK, &[append(X, 1)]), (OK, &[read(X, &[1, 1])])])),
        (Anomaly::Unwritten, concurrent(&[(OK, &[append(X, 1)]), (OK, &[read(X, &[2])])])),
        (
            Anomaly::IncompatibleOrder,
            concurrent(&[
                (OK, &[append(X, 1)]),
                (OK, &[append(X, 2)]),
                (OK, &[read(X, &[1, 2])]),
                (OK, &[read(X, &[2])]),
            ]),
        ),
        (Anomaly::IncompatibleOrder, concurrent(&[(OK, &[append(X, 1), append(X, 2)]), (OK, &[read(X, &[2, 1])])])),
        (Anomaly::IncompatibleOrder, concurrent(&[(OK, &[append(X, 1), append(X, 2)]), (OK, &[read(X, &[2])])])),
        (
            Anomaly::G0,
            concurrent(&[
                (OK, &[append(X, 1), append(Y, 2)]),
                (OK, &[append(X, 3), append(Y, 4)]),
                (TransactionOutcome::Unknown, &[]),
                (OK, &[read(X, &[1, 3])]),
                (OK, &[read(Y, &[4, 2])]),
            ]),
        ),
        (Anomaly::G1a, concurrent(&[(TransactionOutcome::Aborted, &[append(X, 1)]), (OK, &[read(X, &[1])])])),
        (
            Anomaly::G1b,
            concurrent(&[(TransactionOutcome::Unknown, &[append(X, 1), append(X, 2)]), (OK, &[read(X, &[1])])]),
        ),
        (Anomaly::G1c, concurrent(&[(OK, &[append(X, 1), read(Y, &[2])]), (OK, &[append(Y, 2), read(X, &[1])])])),
        (Anomaly::G1c, concurrent(&[(OK, &[read(X, &[1]), append(X, 1)])])),
    ]
}

/// Returns histories with anomalies that some non-serializable models allow.
fn skews() -> Vec<(Anomaly, Vec<Transaction>)> {
    vec![
        (Anomaly::Nonrepeatable, concurrent(&[(OK, &[append(X, 1)]), (OK, &[read(X, &[]), read(X, &[1])])])),
        (Anomaly::Internal, concurrent(&[(OK, &[append(X, 1), read(X, &[])])])),
        (
            Anomaly::LostUpdate,
            concurrent(&[
                (OK, &[read(X, &[]), append(X, 1)]),
                (OK, &[read(X, &[]), append(X, 2)]),
                (OK, &[read(X, &[1])]),
            ]),
        ),
        // The appends need not have been read.
        (Anomaly::LostUpdate, concurrent(&[(OK, &[read(X, &[]), append(X, 1)]), (OK, &[read(X, &[]), append(X, 2)])])),
        (
            Anomaly::GSingle,
            concurrent(&[
                (OK, &[append(X, 1), append(Y, 2)]),
                (OK, &[read(X, &[1]), read(Y, &[])]),
                (OK, &[read(Y, &[2])]),
            ]),
        ),
        (
            Anomaly::GNonadjacent,
            concurrent(&[
                (OK, &[append(X, 1)]),
                (OK, &[read(X, &[1]), read(Y, &[])]),
                (OK, &[append(Y, 2)]),
                (OK, &[read(X, &[]), read(Y, &[2])]),
            ]),
        ),
        (
            Anomaly::G2,
            concurrent(&[
                (OK, &[read(X, &[]), append(Y, 2)]),
                (OK, &[read(Y, &[]), append(X, 1)]),
                (OK, &[read(X, &[1])]),
            ]),
        ),
    ]
}

/// Each history has exactly one anomaly, which the next weaker consistency model allows.
#[test]
fn each_anomaly_is_detected_and_allowed_by_weaker_model() {
    let weaker = |model: ConsistencyLevel| match model {
        ConsistencyLevel::ReadUncommitted => None,
        ConsistencyLevel::ReadCommitted => Some(ConsistencyLevel::ReadUncommitted),
        ConsistencyLevel::SnapshotIsolation => Some(ConsistencyLevel::ReadCommitted),
        ConsistencyLevel::Serializable => Some(ConsistencyLevel::SnapshotIsolation),
        ConsistencyLevel::StrictSerializable => Some(ConsistencyLevel::Serializable),
    };
    for (anomaly, transactions) in bad_reads_and_writes().iter().chain(&skews()) {
        let model = anomaly.prohibited_by();
        for consistency in [model, ConsistencyLevel::StrictSerializable] {
            assert!(anomalies(transactions, consistency).contains(&(*anomaly, false)), "{anomaly:?}: {transactions:?}");
        }
        if let Some(weaker) = weaker(model) {
            assert_eq!(anomalies(transactions, weaker), [], "{anomaly:?} under {weaker}");
        }
    }
}

#[test]
fn real_time_order_applies_only_to_strict_serializability() {
    let stale =
        timed(&[(OK, (0, 10), &[append(X, 1)]), (OK, (20, 30), &[read(X, &[])]), (OK, (0, 90), &[read(X, &[1])])]);
    assert_eq!(anomalies(&stale, ConsistencyLevel::Serializable), []);
    let violations = check(&stale, ConsistencyLevel::StrictSerializable);
    let Certificate { explanation: message, operations, at_ns, .. } = &violations[0].certificate;
    assert_eq!(
        message,
        "strict-serializable is violated by G-single-realtime, read skew in real-time order: client 1's #1 read \
         k0 without 1, which client 0's #0 appended; client 0's #0 ended at 0.000 s before client 1's #1 started \
         at 0.000 s; these dependencies form a cycle"
    );
    assert_eq!((operations.as_slice(), *at_ns), (&[1, 0][..], Some(30)));
    // An indeterminate transaction may take effect at any time. An acknowledged transaction must have taken effect,
    // even if no read observes its writes.
    let unknown =
        timed(&[(TransactionOutcome::Unknown, (0, u64::MAX), &[append(X, 1)]), (OK, (20, 30), &[read(X, &[])])]);
    assert_eq!(anomalies(&unknown, ConsistencyLevel::StrictSerializable), []);
    let lost = timed(&[(OK, (0, 10), &[append(X, 1)]), (OK, (20, 30), &[read(X, &[])])]);
    assert_eq!(anomalies(&lost, ConsistencyLevel::StrictSerializable), [(Anomaly::GSingle, true)]);
}

#[test]
fn read_uncommitted_allows_dirty_reads_to_be_rolled_back() {
    for outcome in [TransactionOutcome::Aborted, TransactionOutcome::Unknown] {
        let history =
            concurrent(&[(outcome, &[append(X, 1)]), (OK, &[read(X, &[1])]), (OK, &[append(X, 2), read(X, &[2])])]);
        assert_eq!(anomalies(&history, ConsistencyLevel::ReadUncommitted), []);
        assert_eq!(anomalies(&history, ConsistencyLevel::ReadCommitted), [(Anomaly::IncompatibleOrder, false)]);
    }
}

#[test]
fn first_shortest_cycle_is_reported() {
    // Cycles of length three, two and two.
    let ring = [(0, 1), (1, 2), (2, 0), (3, 4), (4, 3), (5, 6), (6, 5)];
    let micro_ops = ring.map(|(own, source)| [append(Key(own), own.into()), read(Key(source), &[source.into()])]);
    let cycles = concurrent(&micro_ops.each_ref().map(|micro_ops| (OK, &micro_ops[..])));
    assert_eq!(check(&cycles, ConsistencyLevel::ReadCommitted)[0].certificate.operations, [4, 3]);
    // A path through the long second transaction visits fewer instant nodes but one more transaction, so it must not be
    // chosen as the shortest.
    let elsewhere = [read(Y, &[])];
    let short = |start_ns| (OK, (start_ns, start_ns + 1), &elsewhere[..]);
    let (first, last) = ([append(X, 1)], [read(X, &[])]);
    let long = (OK, (20, 100), &elsewhere[..]);
    let history =
        [(OK, (0, 10), &first[..]), long, short(30), short(40), short(50), short(60), (OK, (200, 210), &last)];
    assert_eq!(check(&timed(&history), ConsistencyLevel::StrictSerializable)[0].certificate.operations, [6, 0]);
}

#[test]
fn lost_update_requires_two_appends_after_identical_reads() {
    let others_read_less = concurrent(&[
        (OK, &[read(X, &[])]),
        (OK, &[read(X, &[1]), append(X, 3)]),
        (OK, &[read(X, &[]), append(X, 2)]),
        (OK, &[append(X, 1)]),
        (OK, &[read(X, &[1, 2, 3])]),
    ]);
    let appended_elsewhere = concurrent(&[
        (OK, &[read(X, &[]), append(Y, 2)]),
        (OK, &[read(X, &[]), append(X, 1), append(Y, 1)]),
        (OK, &[read(X, &[1]), read(Y, &[1, 2])]),
    ]);
    for history in [others_read_less, appended_elsewhere] {
        assert_eq!(anomalies(&history, ConsistencyLevel::Serializable), [(Anomaly::GSingle, false)], "{history:?}");
    }
}

#[test]
fn adjacent_anti_dependencies_are_write_skew_in_any_cycle() {
    let history = concurrent(&[
        (OK, &[read(X, &[]), read(Key(2), &[3])]),
        (OK, &[append(X, 1), read(Y, &[])]),
        (OK, &[append(Y, 2), append(Key(2), 3)]),
        (OK, &[read(X, &[1])]),
        (OK, &[read(Y, &[2])]),
    ]);
    assert_eq!(anomalies(&history, ConsistencyLevel::Serializable), [(Anomaly::G2, false)]);
    assert_eq!(anomalies(&history, ConsistencyLevel::SnapshotIsolation), []);
}

#[test]
fn violation_names_reader_value_and_time() {
    let half = timed(&[
        (TransactionOutcome::Unknown, (0, u64::MAX), &[append(X, 1), append(X, 2)]),
        (OK, (0, 100), &[read(X, &[1])]),
    ]);
    let Certificate { explanation: message, operations, at_ns, .. } =
        check(&half, ConsistencyLevel::ReadCommitted).remove(0).certificate;
    assert_eq!(
        message,
        "read-committed is violated by G1b, an intermediate read: client 1's #1 read k0 as [1] at 0.000 s, which \
         ends with 1, but that is an intermediate state: client 0's #0 appended further values in the same transaction"
    );
    assert_eq!((operations.as_slice(), at_ns), (&[1, 0][..], Some(100)));
    // The conflict is reported against the first reader of the longest list.
    let two_orders = concurrent(&[
        (OK, &[append(X, 1)]),
        (OK, &[append(X, 2)]),
        (OK, &[read(X, &[1, 2])]),
        (OK, &[read(X, &[2])]),
        (OK, &[read(X, &[1, 2])]),
    ]);
    assert_eq!(check(&two_orders, ConsistencyLevel::ReadCommitted)[0].certificate.operations, [3, 2]);
}

#[test]
fn many_unread_appends_do_not_hide_an_anti_dependency() {
    for outcome in [OK, TransactionOutcome::Unknown] {
        let others: Vec<[MicroOp; 1]> = (100..400).map(|value| [append(X, value)]).collect();
        let torn = [append(X, 1), append(Y, 2)];
        let reader = [read(X, &[]), read(Y, &[2])];
        let mut history: Vec<(TransactionOutcome, &[MicroOp])> =
            others.iter().map(|micro_ops| (OK, &micro_ops[..])).collect();
        history.extend([(outcome, &torn[..]), (OK, &reader[..])]);
        assert_eq!(
            anomalies(&concurrent(&history), ConsistencyLevel::Serializable),
            [(Anomaly::GSingle, false)],
            "{outcome:?}"
        );
        history.pop();
        assert_eq!(anomalies(&concurrent(&history), ConsistencyLevel::StrictSerializable), []);
    }
}

/// Returns whether the transactions can commit in some order such that each reads from an earlier snapshot and there
/// are no write-write conflicts.
fn snapshots_explain(remaining: &[&Transaction], states: &[BTreeMap<Key, Vec<Value>>]) -> bool {
    // Indeterminate transactions need not have taken effect.
    if remaining.iter().all(|transaction| transaction.outcome == TransactionOutcome::Unknown) {
        return true;
    }
    (0..remaining.len()).any(|at| {
        let keys: BTreeSet<Key> =
            remaining[at].micro_ops.iter().filter(|micro_op| micro_op.is_append()).map(MicroOp::key).collect();
        let rest = [&remaining[..at], &remaining[at + 1..]].concat();
        let now = states.last().expect("the initial state exists");
        states.iter().any(|snapshot| {
            let (mut after, mut next) = (snapshot.clone(), now.clone());
            let results = execute(&mut after, &remaining[at].micro_ops);
            if keys.iter().any(|key| snapshot.get(key) != now.get(key))
                || remaining[at].outcome == OK && results != remaining[at].micro_ops
            {
                return false;
            }
            next.extend(after.into_iter().filter(|(key, _)| keys.contains(key)));
            snapshots_explain(&rest, &[states, &[next]].concat())
        })
    })
}

/// Executes the micro-operations serially and returns their results.
fn execute(state: &mut BTreeMap<Key, Vec<Value>>, micro_ops: &[MicroOp]) -> Vec<MicroOp> {
    let mut step = |micro_op: &MicroOp| match micro_op {
        MicroOp::Read { key, .. } => read(*key, state.get(key).map_or(&[], Vec::as_slice)),
        MicroOp::Append { key, value } => {
            state.entry(*key).or_default().push(*value);
            micro_op.clone()
        }
    };
    micro_ops.iter().map(&mut step).collect()
}

/// Returns whether some serial order of the transactions explains every read.
fn some_order_explains(transactions: &[Transaction], is_real_time: bool) -> bool {
    fn search(left: &[&Transaction], state: &BTreeMap<Key, Vec<Value>>, is_real_time: bool) -> bool {
        // Indeterminate transactions need not have taken effect.
        if left.iter().all(|transaction| transaction.outcome == TransactionOutcome::Unknown) {
            return true;
        }
        (0..left.len()).any(|at| {
            let next = left[at];
            let is_late =
                |other: &&Transaction| other.outcome == TransactionOutcome::Committed && other.end_ns < next.start_ns;
            if is_real_time && left.iter().any(is_late) {
                return false;
            }
            let mut after = state.clone();
            let results = execute(&mut after, &next.micro_ops);
            let rest: Vec<&Transaction> =
                left.iter().enumerate().filter(|(other, _)| *other != at).map(|(_, other)| *other).collect();
            (next.outcome == TransactionOutcome::Unknown || results == next.micro_ops)
                && search(&rest, &after, is_real_time)
        })
    }
    let left: Vec<&Transaction> =
        transactions.iter().filter(|candidate| candidate.outcome != TransactionOutcome::Aborted).collect();
    search(&left, &BTreeMap::new(), is_real_time)
}

/// Generates micro-operations with empty read results and unique appended values.
fn any_micro_ops(count: usize) -> impl Strategy<Value = Vec<Vec<MicroOp>>> {
    let micro_op = (any::<bool>(), 0u32..2);
    let transactions = prop::collection::vec(prop::collection::vec(micro_op, 1..4), 1..=count);
    transactions.prop_map(|transactions| {
        let mut values = 1..;
        let mut to_micro_op = |(is_append, key): (bool, u32)| match is_append {
            true => append(Key(key), values.next().expect("the range is unbounded")),
            false => read(Key(key), &[]),
        };
        transactions.into_iter().map(|micro_ops| micro_ops.into_iter().map(&mut to_micro_op).collect()).collect()
    })
}

prop_compose! {
    /// Generates a serial history in which each transaction takes effect within its interval. Some transactions are
    /// indeterminate, and some of those never take effect.
    fn any_serial_history()(
        requested in any_micro_ops(40),
        slack in prop::collection::vec((0u64..60, 0u64..60, 0u8..8), 40),
    ) -> Vec<Transaction> {
        let mut state = BTreeMap::new();
        let mut history = Vec::new();
        for (at, (micro_ops, (before, after, outcome))) in (0..).zip(requested.iter().zip(&slack)) {
            let now = 100 + 10 * u64::from(at);
            let (outcome, micro_ops) = match outcome {
                0 => (TransactionOutcome::Unknown, micro_ops.clone()),
                1 => {
                    execute(&mut state, micro_ops);
                    (TransactionOutcome::Unknown, micro_ops.clone())
                }
                2 => (TransactionOutcome::Aborted, micro_ops.clone()),
                _ => (TransactionOutcome::Committed, execute(&mut state, micro_ops)),
            };
            let end_ns = if outcome == TransactionOutcome::Unknown { u64::MAX } else { now + after };
            history.push(Transaction { id: at, client: 0, start_ns: now - before, end_ns, outcome, micro_ops });
        }
        history
    }
}

prop_compose! {
    /// Generates a small history in which reads are arbitrary prefixes of one version order per key.
    fn any_small_history()(
        requested in any_micro_ops(5),
        order in prop::collection::vec(any::<u32>(), 16),
        prefix_lengths in prop::collection::vec(0usize..6, 16),
        times in prop::collection::vec((0u64..40, 0u64..40), 5),
        outcomes in prop::collection::vec(0u8..7, 5),
    ) -> Vec<Transaction> {
        let mut orders: BTreeMap<Key, Vec<Value>> = BTreeMap::new();
        for micro_op in requested.iter().flatten() {
            if let MicroOp::Append { key, value } = micro_op {
                orders.entry(*key).or_default().push(*value);
            }
        }
        for values in orders.values_mut() {
            values.sort_by_key(|value| order[*value as usize % order.len()]);
        }
        let mut prefix_lengths = prefix_lengths.into_iter().cycle();
        let mut with_result = |micro_op: &MicroOp| match micro_op {
            MicroOp::Read { key, .. } => {
                let all = orders.get(key).map_or(&[][..], Vec::as_slice);
                read(*key, &all[..prefix_lengths.next().expect("the iterator is infinite").min(all.len())])
            }
            append => append.clone(),
        };
        let mut to_transaction = |(at, micro_ops): (usize, &Vec<MicroOp>)| {
            let (start_ns, length) = times[at];
            let (outcome, end_ns) = match outcomes[at] {
                0 => (TransactionOutcome::Unknown, u64::MAX),
                1 => (TransactionOutcome::Aborted, start_ns + length),
                _ => (TransactionOutcome::Committed, start_ns + length),
            };
            let micro_ops = micro_ops.iter().map(&mut with_result).collect();
            Transaction { id: at as u32, client: at as u32, start_ns, end_ns, outcome, micro_ops }
        };
        requested.iter().enumerate().map(&mut to_transaction).collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn serial_histories_pass(transactions in any_serial_history()) {
        prop_assert_eq!(find_anomalies(&transactions, ConsistencyLevel::StrictSerializable), []);
    }

    #[test]
    fn verdict_matches_exhaustive_search(transactions in any_small_history()) {
        let levels = [
            ConsistencyLevel::ReadUncommitted,
            ConsistencyLevel::ReadCommitted,
            ConsistencyLevel::SnapshotIsolation,
            ConsistencyLevel::Serializable,
            ConsistencyLevel::StrictSerializable,
        ];
        let is_broken = levels.map(|consistency| !find_anomalies(&transactions, consistency).is_empty());
        prop_assert!(is_broken.is_sorted(), "a violation of one model must also violate all stronger models: {:?}", is_broken);
        for (consistency, is_real_time) in [(ConsistencyLevel::Serializable, false), (ConsistencyLevel::StrictSerializable, true)] {
            let found = find_anomalies(&transactions, consistency);
            prop_assert_eq!(found.is_empty(), some_order_explains(&transactions, is_real_time), "{} {:?}", consistency, found);
        }
        let candidate: Vec<&Transaction> = transactions.iter().filter(|candidate| candidate.outcome != TransactionOutcome::Aborted).collect();
        let is_explained = snapshots_explain(&candidate, &[BTreeMap::new()]);
        let found = find_anomalies(&transactions, ConsistencyLevel::SnapshotIsolation);
        prop_assert_eq!(found.is_empty(), is_explained, "{:?}", found);
    }
}

/// The property tests are useful only if the generator produces every kind of history.
#[test]
fn generator_produces_valid_histories_and_every_anomaly() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;
    let (mut runner, mut kinds) = (TestRunner::deterministic(), BTreeSet::new());
    for _ in 0..4000 {
        let transactions = any_small_history().new_tree(&mut runner).expect("the strategy generates a value").current();
        let found = find_anomalies(&transactions, ConsistencyLevel::StrictSerializable);
        kinds.extend(found.iter().map(|finding| Some((finding.anomaly, finding.is_real_time))));
        kinds.extend(found.is_empty().then_some(None));
    }
    for anomaly in
        [Anomaly::G0, Anomaly::G1a, Anomaly::G1b, Anomaly::G1c, Anomaly::Internal, Anomaly::GSingle, Anomaly::G2]
    {
        assert!(kinds.contains(&Some((anomaly, false))), "no {anomaly:?} in {kinds:?}");
    }
    assert!(kinds.contains(&None) && kinds.contains(&Some((Anomaly::GSingle, true))), "{kinds:?}");
}
