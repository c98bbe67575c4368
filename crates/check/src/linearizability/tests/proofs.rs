//! The verifier on proofs that are wrong in one place. What the engines give it is right, so other tests do not show whether it looks.

use super::*;
use serde_json::Value as Json;

/// All rows of some of these operations, each at most once.
fn arrangements(ids: &[u32]) -> Vec<Vec<u32>> {
    let mut all = vec![Vec::new()];
    let mut at = 0;
    while let Some(begun) = all.get(at).cloned() {
        all.extend(ids.iter().copied().filter(|id| !begun.contains(id)).map(|id| [&begun[..], &[id]].concat()));
        at += 1;
    }
    all
}

/// Of all arrangements of the operations, some is accepted exactly if the history has an order.
#[test]
fn some_order_is_accepted_where_there_is_one_and_none_elsewhere() {
    let mut verdicts = [0; 2];
    for seed in 0..4000 {
        let own: Vec<Row> = small_of(seed, seed % 4 == 0).rows().collect();
        if own.len() > 4 {
            continue;
        }
        let failed = Row { id: 8, ending: Ending::Fail, call: Call::Put(1), ..own[0] };
        let elsewhere = Row { id: 9, key: 4, call: Call::Put(1), ..own[0] };
        let columns: Columns = own.into_iter().chain([failed, elsewhere]).collect();
        let of_key: Columns = columns.rows().filter(|row| row.key == 3).collect();
        let mut accepted = arrangements(&columns.ids);
        accepted.retain(|order| verify::replays(&columns, 3, order).is_ok());
        let expected = brute_force(&of_key);
        assert_eq!(!accepted.is_empty(), expected, "seed {seed}: {accepted:?}\n{}", listing(&columns));
        assert!(
            !accepted.iter().flatten().any(|id| *id > 7),
            "seed {seed}: what did not happen to this key is in an order"
        );
        verdicts[usize::from(expected)] += 1;
    }
    assert!(verdicts.iter().all(|count| *count > 200), "{verdicts:?}");
}

/// Everything that differs from `value` in one place: a number is another one or none, or a list lacks an item.
fn spoilt(value: &Json, numbers: &[u64]) -> Vec<Json> {
    let mut all = Vec::new();
    match value {
        Json::Number(_) | Json::Null => {
            all.extend(numbers.iter().map(|number| Json::from(*number)).chain([Json::Null]));
        }
        Json::Array(items) => {
            for at in 0..items.len() {
                let mut less = items.clone();
                less.remove(at);
                all.push(less.into());
                let with = |other: Json| Json::from_iter([&items[..at], &[other], &items[at + 1..]].concat());
                all.extend(spoilt(&items[at], numbers).into_iter().map(with));
            }
        }
        Json::Object(fields) => {
            for (name, field) in fields {
                let with = |other: Json| {
                    let mut fields = fields.clone();
                    fields.insert(name.clone(), other);
                    Json::from(fields)
                };
                all.extend(spoilt(field, numbers).into_iter().map(with));
            }
        }
        Json::Bool(_) | Json::String(_) => {}
    }
    all
}

/// The history with one read that saw something else, so that it has an order.
fn healed(columns: &Columns) -> Option<Columns> {
    let rows: Vec<Row> = columns.rows().collect();
    let other = |at: usize, seen: Option<u64>| {
        let mut rows = rows.clone();
        rows[at].call = Call::Get(seen);
        rows.into_iter().collect::<Columns>()
    };
    let reads = (0..rows.len()).filter(|at| matches!(rows[*at].call, Call::Get(_)));
    let others = reads.flat_map(|at| (0..10).map(Some).chain([None]).map(move |seen| (at, seen)));
    others.map(|(at, seen)| other(at, seen)).find(brute_force)
}

/// Some spoilt proofs still hold for the history that they were made for, so the verifier's answer to each is pinned.
#[test]
fn no_spoilt_proof_speaks_against_a_history_that_has_an_order() {
    let (mut accepted, mut rejected, mut hash, mut innocent) = (0, 0, 0, 0);
    for seed in 0..6000 {
        let columns = match seed % 3 {
            0 => small_of(seed, seed % 2 == 0),
            way => contradictory(seed, way == 1),
        };
        let report = check_columns(&columns, Options::default());
        let Some(witness) = report.witnesses().next() else { continue };
        let healed = healed(&columns);
        innocent += u32::from(healed.is_some());
        let times = columns.rows().flat_map(|row| [row.start_ns, row.end_ns]);
        let mut numbers: Vec<u64> = columns.ids.iter().map(|id| u64::from(*id)).chain(times).collect();
        numbers.sort_unstable();
        numbers.dedup();
        let proof = serde_json::to_value((&witness.operations, &witness.reason)).unwrap();
        for spoilt in spoilt(&proof, &numbers).into_iter().chain([proof]) {
            let Ok((operations, reason)) = serde_json::from_value(spoilt) else { continue };
            let witness = Witness { operations, reason, ..witness.clone() };
            let found = verify::refutes(&columns, &witness);
            hash = rng::hash_bytes(hash, format!("{found:?}").as_bytes());
            *(if found.is_ok() { &mut accepted } else { &mut rejected }) += 1;
            if let Some(healed) = &healed {
                let found = verify::refutes(healed, &witness);
                assert!(found.is_err(), "seed {seed}: {witness:?}\n{}", listing(healed));
                hash = rng::hash_bytes(hash, format!("{found:?}").as_bytes());
            }
        }
    }
    let found = format!("{accepted} accepted, {rejected} rejected, {innocent} healed, {hash:016x}");
    assert_eq!(found, "89306 accepted, 75471 rejected, 730 healed, eb416c363067bcd8");
}

/// What begins at the very instant of an answer may come before it.
#[test]
fn a_delete_is_not_said_to_be_missing_where_times_tie() {
    let (put, get, absent) = (Call::Put(1), Call::Get(Some(1)), Call::Get(None));
    let life = |write, last| Life { writes: vec![write], ended_first: Some(write), began_last: Some(last) };
    // The read of absence comes before the value, ...
    let first = [row(0, 0, put, 0, 5), row(1, 1, get, 5, 9), row(2, 2, absent, 5, 6)];
    // ... or after a delete that comes before the value, ...
    let before = [
        row(0, 0, put, 4, 5),
        row(1, 1, get, 10, 12),
        row(2, 2, absent, 3, 5),
        row(3, 3, Call::Delete, 5, 20),
        row(4, 4, Call::Put(2), 0, 1),
    ];
    // ... or after a delete that comes after it.
    let after =
        [row(0, 0, put, 0, 5), row(1, 1, get, 10, 11), row(2, 2, absent, 12, 13), row(3, 3, Call::Delete, 6, 10)];
    for (rows, chain, lives) in [
        (&first[..], life(0, 1), vec![]),
        (&before[..], life(4, 4), vec![life(0, 1)]),
        (&after[..], life(0, 1), vec![life(0, 1)]),
    ] {
        let columns: Columns = rows.iter().copied().collect();
        assert_eq!(check_columns(&columns, Options::default()).linearizable(), Some(true));
        let reason =
            Reason::TooFewDeletes { needs: vec![DeleteNeeded { read: 2, after: chain }], deletes: vec![], lives };
        let operations = columns.ids.clone();
        let witness = Witness { key: Key(7), operations, reason, sentence: String::new(), at_ns: 0 };
        assert!(verify::refutes(&columns, &witness).is_err(), "{witness:?}");
    }
}
