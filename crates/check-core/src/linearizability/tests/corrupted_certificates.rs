//! Tests of the verifier on certificates with a single error. The algorithms produce only valid certificates, so other
//! tests cannot show that the verifier rejects anything.

use super::*;
use serde_json::Value as Json;

/// Returns all permutations of all subsets of `ids`.
fn arrangements(ids: &[u32]) -> Vec<Vec<u32>> {
    let mut all = vec![Vec::new()];
    let mut at = 0;
    while let Some(prefix) = all.get(at).cloned() {
        all.extend(
            ids.iter()
                .copied()
                .filter(|id| !prefix.contains(id))
                .map(|id| [&prefix[..], &[id]].concat()),
        );
        at += 1;
    }
    all
}

/// Some permutation is accepted if and only if the history is linearizable.
#[test]
fn some_order_is_accepted_iff_linearizable() {
    let mut verdicts = [0; 2];
    for seed in 0..4000 {
        let own: Vec<OperationRow> = small_history_with(seed, seed % 4 == 0).rows().collect();
        if own.len() > 4 {
            continue;
        }
        let failed = OperationRow {
            id: 8,
            completion: CompletionType::Fail,
            call: RegisterCall::Put(1),
            ..own[0]
        };
        let other_key = OperationRow {
            id: 9,
            key: 4,
            call: RegisterCall::Put(1),
            ..own[0]
        };
        let columns: ColumnarHistory = own.into_iter().chain([failed, other_key]).collect();
        let key_history: ColumnarHistory = columns.rows().filter(|row| row.key == 3).collect();
        let mut accepted = arrangements(&columns.ids);
        accepted.retain(|order| verify::verify_linearization(&columns, 3, order).is_ok());
        let expected = brute_force(&key_history);
        assert_eq!(
            !accepted.is_empty(),
            expected,
            "seed {seed}: {accepted:?}\n{}",
            format_history(&columns)
        );
        assert!(
            !accepted.iter().flatten().any(|id| *id > 7),
            "seed {seed}: an accepted order contains a failed operation or one on another key"
        );
        verdicts[usize::from(expected)] += 1;
    }
    assert!(verdicts.iter().all(|count| *count > 200), "{verdicts:?}");
}

/// Returns every single mutation of `value`: a number replaced by another or by null, or an element removed from a
/// list.
fn mutations(value: &Json, numbers: &[u64]) -> Vec<Json> {
    let mut all = Vec::new();
    match value {
        Json::Number(_) | Json::Null => {
            all.extend(numbers.iter().map(|number| Json::from(*number)).chain([Json::Null]));
        }
        Json::Array(items) => {
            for at in 0..items.len() {
                let mut shorter = items.clone();
                shorter.remove(at);
                all.push(shorter.into());
                let with = |other: Json| Json::from_iter([&items[..at], &[other], &items[at + 1..]].concat());
                all.extend(mutations(&items[at], numbers).into_iter().map(with));
            }
        }
        Json::Object(fields) => {
            for (name, field) in fields {
                let with = |other: Json| {
                    let mut fields = fields.clone();
                    fields.insert(name.clone(), other);
                    Json::from(fields)
                };
                all.extend(mutations(field, numbers).into_iter().map(with));
            }
        }
        Json::Bool(_) | Json::String(_) => {}
    }
    all
}

/// Changes the result of one read so that the history becomes linearizable.
fn make_linearizable(columns: &ColumnarHistory) -> Option<ColumnarHistory> {
    let rows: Vec<OperationRow> = columns.rows().collect();
    let other = |at: usize, seen: Option<u64>| {
        let mut rows = rows.clone();
        rows[at].call = RegisterCall::Get(seen);
        rows.into_iter().collect::<ColumnarHistory>()
    };
    let reads = (0..rows.len()).filter(|at| matches!(rows[*at].call, RegisterCall::Get(_)));
    let others = reads.flat_map(|at| (0..10).map(Some).chain([None]).map(move |seen| (at, seen)));
    others.map(|(at, seen)| other(at, seen)).find(brute_force)
}

/// A corrupted witness may still be valid for the original history, so the test cannot require rejection. Instead, it
/// compares a hash of the verifier's results with a known value.
#[test]
fn corrupted_witness_never_refutes_a_linearizable_history() {
    let (mut accepted, mut rejected, mut hash, mut fixable) = (0, 0, 0, 0);
    for seed in 0..6000 {
        let columns = match seed % 3 {
            0 => small_history_with(seed, seed % 2 == 0),
            variant => contradictory_history(seed, variant == 1),
        };
        let report = check_columns(&columns, CheckOptions::default());
        let Some(witness) = report.witnesses().next() else {
            continue;
        };
        let fixed = make_linearizable(&columns);
        fixable += u32::from(fixed.is_some());
        let times = columns.rows().flat_map(|row| [row.start_ns, row.end_ns]);
        let mut numbers: Vec<u64> = columns.ids.iter().map(|id| u64::from(*id)).chain(times).collect();
        numbers.sort_unstable();
        numbers.dedup();
        let proof = serde_json::to_value((&witness.operations, &witness.reason)).unwrap();
        for mutation in mutations(&proof, &numbers).into_iter().chain([proof]) {
            let Ok((operations, reason)) = serde_json::from_value(mutation) else {
                continue;
            };
            let witness = Witness {
                operations,
                reason,
                ..witness.clone()
            };
            let result = verify::verify_witness(&columns, &witness);
            hash = rng::hash_bytes(hash, format!("{result:?}").as_bytes());
            *(if result.is_ok() { &mut accepted } else { &mut rejected }) += 1;
            if let Some(fixed) = &fixed {
                let result = verify::verify_witness(fixed, &witness);
                assert!(result.is_err(), "seed {seed}: {witness:?}\n{}", format_history(fixed));
                hash = rng::hash_bytes(hash, format!("{result:?}").as_bytes());
            }
        }
    }
    let result = format!("{accepted} accepted, {rejected} rejected, {fixable} healed, {hash:016x}");
    assert_eq!(result, "89306 accepted, 75471 rejected, 730 healed, 78227ffcd7a07e43");
}

/// An operation invoked at the same time as another's completion may be linearized before it.
#[test]
fn tied_times_do_not_cause_a_missing_delete() {
    let (put, get, absent) = (
        RegisterCall::Put(1),
        RegisterCall::Get(Some(1)),
        RegisterCall::Get(None),
    );
    let lifetime = |write, last| ChainLifetime {
        writes: vec![write],
        first_completed: Some(write),
        last_invoked: Some(last),
    };
    // The read of absence comes before the value, ...
    let first = [row(0, 0, put, 0, 5), row(1, 1, get, 5, 9), row(2, 2, absent, 5, 6)];
    // ... or after a delete that comes before the value, ...
    let before = [
        row(0, 0, put, 4, 5),
        row(1, 1, get, 10, 12),
        row(2, 2, absent, 3, 5),
        row(3, 3, RegisterCall::Delete, 5, 20),
        row(4, 4, RegisterCall::Put(2), 0, 1),
    ];
    // ... or after a delete that comes after it.
    let after = [
        row(0, 0, put, 0, 5),
        row(1, 1, get, 10, 11),
        row(2, 2, absent, 12, 13),
        row(3, 3, RegisterCall::Delete, 6, 10),
    ];
    for (rows, chain, lifetimes) in [
        (&first[..], lifetime(0, 1), vec![]),
        (&before[..], lifetime(4, 4), vec![lifetime(0, 1)]),
        (&after[..], lifetime(0, 1), vec![lifetime(0, 1)]),
    ] {
        let columns: ColumnarHistory = rows.iter().copied().collect();
        assert_eq!(
            check_columns(&columns, CheckOptions::default()).is_linearizable(),
            Some(true)
        );
        let reason = WitnessReason::TooFewDeletes {
            needs: vec![RequiredDelete { read: 2, after: chain }],
            deletes: vec![],
            lifetimes,
        };
        let operations = columns.ids.clone();
        let witness = Witness {
            key: Key(7),
            operations,
            reason,
            explanation: String::new(),
            at_ns: 0,
        };
        assert!(verify::verify_witness(&columns, &witness).is_err(), "{witness:?}");
    }
}
