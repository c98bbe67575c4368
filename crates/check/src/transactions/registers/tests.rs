//! Histories by hand, and drawn ones against a search through all orders.

use super::super::tests::snapshots_explain;
use super::*;
use proptest::prelude::*;

const X: Key = Key(0);
const Y: Key = Key(1);
const OK: Fate = Fate::Committed;

fn read(key: Key, value: impl Into<Option<Value>>) -> Step {
    Step::Read { key, value: value.into() }
}

fn write(key: Key, value: Value) -> Step {
    Step::Write { key, value }
}

/// Fate, beginning and end, and steps.
type Timed<'a> = (Fate, (u64, u64), &'a [Step]);

fn timed(transactions: &[Timed]) -> Vec<Transaction<Step>> {
    let of = |(id, timed): (u32, &Timed)| {
        let (fate, (start_ns, end_ns), micros) = *timed;
        Transaction { id, client: id % 3, start_ns, end_ns, fate, micros: micros.to_vec() }
    };
    (0..).zip(transactions).map(of).collect()
}

/// All at once, so that the clock says nothing.
fn at_once(transactions: &[&[Step]]) -> Vec<Transaction<Step>> {
    timed(&transactions.iter().map(|steps| (OK, (0, 100), *steps)).collect::<Vec<_>>())
}

fn found(transactions: &[Transaction<Step>], promised: Consistency) -> Vec<(Anomaly, bool)> {
    findings(transactions, promised).into_iter().map(|finding| (finding.anomaly, finding.is_real_time)).collect()
}

#[test]
fn every_anomaly_is_named_and_is_none_for_who_promised_less() {
    let failed = timed(&[(Fate::Aborted, (0, 100), &[write(X, 1)]), (OK, (0, 100), &[read(X, 1)])]);
    let cases = [
        (Anomaly::Unwritten, at_once(&[&[read(X, 1)]])),
        (Anomaly::G1a, failed),
        (Anomaly::G1b, at_once(&[&[write(X, 1), write(X, 2)], &[read(X, 1)]])),
        (Anomaly::G1c, at_once(&[&[write(X, 1), read(Y, 2)], &[write(Y, 2), read(X, 1)]])),
        (Anomaly::Internal, at_once(&[&[write(X, 1), read(X, None)]])),
        (Anomaly::Nonrepeatable, at_once(&[&[write(X, 1)], &[read(X, None), read(X, 1)]])),
        (Anomaly::G1c, at_once(&[&[read(X, 1), write(X, 1)]])),
        (
            Anomaly::Fractured,
            at_once(&[&[write(X, 1), write(Y, 2)], &[write(X, 3), write(Y, 4)], &[read(X, 1), read(Y, 4)]]),
        ),
        (Anomaly::LostUpdate, at_once(&[&[read(X, None), write(X, 1)], &[read(X, None), write(X, 2)]])),
        (Anomaly::GSingle, at_once(&[&[write(X, 1), write(Y, 2)], &[read(X, 1), read(Y, None)]])),
        // Nor has it overwritten what it did not see.
        (Anomaly::GSingle, at_once(&[&[write(X, 1), write(Y, 2)], &[read(X, 1), read(Y, None), write(Y, 3)]])),
        (Anomaly::G2, at_once(&[&[read(X, None), write(Y, 2)], &[read(Y, None), write(X, 1)]])),
    ];
    for (anomaly, transactions) in cases {
        for promised in [anomaly.against(), Consistency::StrictSerializable] {
            assert!(found(&transactions, promised).contains(&(anomaly, false)), "{anomaly:?}: {transactions:?}");
        }
        let weaker = match anomaly.against() {
            Consistency::SnapshotIsolation => Consistency::ReadCommitted,
            Consistency::Serializable => Consistency::SnapshotIsolation,
            _ => continue,
        };
        assert_eq!(found(&transactions, weaker), [], "{anomaly:?} under {weaker}");
    }
}

#[test]
fn the_clock_counts_if_that_is_promised() {
    let stale = timed(&[
        (OK, (0, 10), &[write(X, 1)]),
        (OK, (20, 30), &[write(X, 2)]),
        (OK, (40, 50), &[read(X, 1)]),
        (Fate::Unknown, (40, u64::MAX), &[write(X, 3)]),
    ]);
    assert_eq!(found(&stale, Consistency::Serializable), []);
    let violations = check_registers(&stale, Consistency::StrictSerializable);
    assert_eq!(
        violations[0].certificate.sentence,
        "strict-serializable is promised, and this is G-single-realtime, read skew by the clock: client 2's #2 read k0 without 2, \
         which client 1's #1 wrote after client 0's #0 wrote what was read; client 1's #1 had ended at 0.000 s when client 2's #2 \
         began at 0.000 s; so each of them would have to come before itself"
    );
}

/// No read shows an order of two writes by itself.
#[test]
fn an_inferred_order_names_the_reads_that_it_follows_from() {
    let skew =
        at_once(&[&[write(Y, 1)], &[write(X, 2), write(Y, 3)], &[write(X, 4), read(Y, 3)], &[read(X, 2), read(Y, 1)]]);
    assert_eq!(found(&skew, Consistency::Serializable), [(Anomaly::G2, false)]);
    assert_eq!(found(&skew, Consistency::SnapshotIsolation), []);
    let mut concerned = check_registers(&skew, Consistency::Serializable).remove(0).certificate.operations;
    concerned.sort_unstable();
    assert_eq!(concerned, [0, 1, 2, 3]);
}

/// Who read the second transaction's write must see what that one overwrote no more.
#[test]
fn a_snapshot_has_all_that_came_before_it() {
    let z = Key(2);
    let behind =
        at_once(&[&[write(X, 1), write(z, 2)], &[read(z, 2), write(X, 3), write(Y, 4)], &[read(X, 1), read(Y, 4)]]);
    assert_eq!(found(&behind, Consistency::SnapshotIsolation), [(Anomaly::AnyOrder, false)]);
    assert_eq!(found(&behind, Consistency::ReadCommitted), []);
}

/// Two writes at once: the first two reads say which was first, and the third says otherwise.
#[test]
fn the_order_of_writes_is_inferred_from_what_others_read() {
    let history = timed(&[
        (OK, (0, 100), &[write(X, 1)]),
        (OK, (0, 100), &[write(X, 2)]),
        (OK, (10, 20), &[read(X, 2)]),
        (OK, (30, 40), &[read(X, 1)]),
        (OK, (50, 60), &[read(X, 2)]),
    ]);
    assert_eq!(found(&history[..4], Consistency::StrictSerializable), []);
    assert_eq!(found(&history, Consistency::StrictSerializable).len(), 1);
    assert_eq!(found(&history, Consistency::Serializable), []);
}

/// What a store without concurrency answers.
fn serve(state: &mut BTreeMap<Key, Value>, steps: &[Step]) -> Vec<Step> {
    let mut step = |step: &Step| match *step {
        Step::Read { key, .. } => read(key, state.get(&key).copied()),
        Step::Write { key, value } => {
            state.insert(key, value);
            *step
        }
    };
    steps.iter().map(&mut step).collect()
}

/// Whether some order of the transactions, one after the other, explains every read.
fn some_order_explains(left: &[&Transaction<Step>], state: &BTreeMap<Key, Value>, by_clock: bool) -> bool {
    // Who has no answer need not have happened.
    if left.iter().all(|transaction| transaction.fate == Fate::Unknown) {
        return true;
    }
    (0..left.len()).any(|at| {
        let next = left[at];
        let is_late = |other: &&Transaction<Step>| other.fate == OK && other.end_ns < next.start_ns;
        if by_clock && left.iter().any(is_late) {
            return false;
        }
        let mut after = state.clone();
        let answered = serve(&mut after, &next.micros);
        let rest = [&left[..at], &left[at + 1..]].concat();
        (next.fate == Fate::Unknown || answered == next.micros) && some_order_explains(&rest, &after, by_clock)
    })
}

prop_compose! {
    /// Transactions that are served one after the other, in the order of a second draw, and some reads of which are then
    /// changed. What the clock says of them is drawn too.
    fn any_history(most: usize, wrong: u8)(
        asked in prop::collection::vec(prop::collection::vec((any::<bool>(), 0u32..2), 1..4), 1..=most),
        times in prop::collection::vec((0u64..60, 0u64..60, 0u8..8), most),
        changes in prop::collection::vec((0u8..100, prop::option::of(1u64..12)), 4 * most),
    ) -> Vec<Transaction<Step>> {
        let (mut state, mut values, mut changes) = (BTreeMap::new(), 1.., changes.into_iter());
        let mut written = BTreeMap::<Key, Vec<Value>>::new();
        let mut history = Vec::new();
        for (id, (steps, (before, after, fate))) in (0..).zip(asked.iter().zip(&times)) {
            let mut step = |(writes, key): &(bool, u32)| match writes {
                true => {
                    let value = values.next().expect("there is no end of them");
                    written.entry(Key(*key)).or_default().push(value);
                    write(Key(*key), value)
                }
                false => read(Key(*key), None),
            };
            let steps: Vec<Step> = steps.iter().map(&mut step).collect();
            let now = 100 + 10 * u64::from(id);
            let (fate, micros) = match fate {
                0 => (Fate::Unknown, steps),
                1 => (Fate::Unknown, { serve(&mut state, &steps); steps }),
                2 => (Fate::Aborted, steps),
                _ => (OK, serve(&mut state, &steps)),
            };
            let end_ns = if fate == Fate::Unknown { u64::MAX } else { now + after };
            history.push(Transaction { id, client: id, start_ns: now - before, end_ns, fate, micros });
        }
        for step in history.iter_mut().flat_map(|transaction| &mut transaction.micros) {
            let Step::Read { key, value } = step else { continue };
            let Some((draw, other)) = changes.next() else { break };
            if draw < wrong {
                *value = other.filter(|other| written.get(key).is_some_and(|values| values.contains(other)));
            }
        }
        history
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn what_happens_one_after_the_other_passes(transactions in any_history(40, 0)) {
        prop_assert_eq!(findings(&transactions, Consistency::StrictSerializable), []);
    }

    #[test]
    fn the_verdict_is_that_of_a_search_through_all_orders(transactions in any_history(6, 40)) {
        let tried: Vec<&Transaction<Step>> = transactions.iter().filter(|tried| tried.fate != Fate::Aborted).collect();
        for (promised, by_clock) in [(Consistency::Serializable, false), (Consistency::StrictSerializable, true)] {
            let found = findings(&transactions, promised);
            let is_explained = some_order_explains(&tried, &BTreeMap::new(), by_clock);
            prop_assert_eq!(found.is_empty(), is_explained, "{} {:?}", promised, found);
            prop_assert!(by_clock || is_explained || !are_registers_kept(&transactions, promised));
        }
        let written = |step: &Step| if let Step::Write { key, .. } = step { Some(*key) } else { None };
        let is_explained = snapshots_explain(&tried, &[BTreeMap::new()], &serve, &written);
        let found = findings(&transactions, Consistency::SnapshotIsolation);
        prop_assert!(found.is_empty() || !is_explained, "{:?}", found);
        prop_assert!(is_explained || !are_registers_kept(&transactions, Consistency::SnapshotIsolation));
    }
}
