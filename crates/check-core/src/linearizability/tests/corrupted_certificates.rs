//! Tests of the verifier on certificates with a single error. The algorithms produce only valid certificates, so other
//! tests cannot show that the verifier rejects anything.

use super::*;
use schism_trace::time::ScenarioTime;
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
    let mut passes = 0;
    let mut violations = 0;
    for seed in 0..4000 {
        let own: Vec<OperationRow> = small_history_with(seed, HistoryKind::creates_every(4, seed))
            .rows()
            .collect();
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

        if expected {
            passes += 1;
        } else {
            violations += 1;
        }
    }

    assert!(passes > 200, "{passes}");
    assert!(violations > 200, "{violations}");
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

                for mutation in mutations(&items[at], numbers) {
                    let mut items = items.clone();
                    items[at] = mutation;
                    all.push(items.into());
                }
            }
        }
        Json::Object(fields) => {
            for (name, field) in fields {
                for mutation in mutations(field, numbers) {
                    let mut fields = fields.clone();
                    fields.insert(name.clone(), mutation);
                    all.push(fields.into());
                }
            }
        }
        Json::Bool(_) | Json::String(_) => {}
    }
    all
}

/// Returns every well-formed witness that differs from `witness` by one mutation, followed by `witness` itself.
fn mutated_witnesses(columns: &ColumnarHistory, witness: &Witness) -> Vec<Witness> {
    let times = columns
        .rows()
        .flat_map(|row| [row.start.as_nanos(), row.end.as_nanos()]);
    let mut numbers: Vec<u64> = columns.ids.iter().map(|id| u64::from(*id)).chain(times).collect();
    numbers.sort_unstable();
    numbers.dedup();

    let proof = serde_json::to_value((&witness.operations, &witness.reason)).unwrap();
    let mut witnesses = Vec::new();
    for mutation in mutations(&proof, &numbers).into_iter().chain([proof]) {
        let Ok((operations, reason)) = serde_json::from_value(mutation) else {
            continue;
        };
        witnesses.push(Witness {
            operations,
            reason,
            ..witness.clone()
        });
    }
    witnesses
}

/// Changes the result of one read so that the history becomes linearizable.
fn make_linearizable(columns: &ColumnarHistory) -> Option<ColumnarHistory> {
    let rows: Vec<OperationRow> = columns.rows().collect();
    let reads = (0..rows.len()).filter(|at| matches!(rows[*at].call, RegisterCall::Get(_)));
    for at in reads {
        for seen in (0..10).map(Some).chain([None]) {
            let mut rows = rows.clone();
            rows[at].call = RegisterCall::Get(seen);

            let candidate: ColumnarHistory = rows.into_iter().collect();
            if brute_force(&candidate) {
                return Some(candidate);
            }
        }
    }
    None
}

/// A corrupted witness may still be valid for the original history, so the test cannot require rejection. Instead, it
/// compares a hash of the verifier's results with a known value.
#[test]
fn corrupted_witness_never_refutes_a_linearizable_history() {
    let mut accepted = 0;
    let mut rejected = 0;
    let mut fixable = 0;
    let mut hash = 0;

    for seed in 0..6000 {
        let columns = match seed % 3 {
            0 => small_history_with(seed, HistoryKind::creates_every(2, seed)),
            1 => contradictory_history(seed, Contradiction::RepeatedValues),
            _ => contradictory_history(seed, Contradiction::FewDeletes),
        };
        let report = check_columns(&columns, CheckOptions::default());
        let Some(witness) = report.witnesses().next() else {
            continue;
        };

        let fixed = make_linearizable(&columns);
        if fixed.is_some() {
            fixable += 1;
        }

        for witness in mutated_witnesses(&columns, witness) {
            let result = verify::verify_witness(&columns, &witness);
            hash = rng::hash_bytes(hash, format_verification(&result).as_bytes());
            match result {
                Ok(()) => accepted += 1,
                Err(_) => rejected += 1,
            }

            if let Some(fixed) = &fixed {
                let result = verify::verify_witness(fixed, &witness);
                assert!(result.is_err(), "seed {seed}: {witness:?}\n{}", format_history(fixed));
                hash = rng::hash_bytes(hash, format_verification(&result).as_bytes());
            }
        }
    }

    let result = format!("{accepted} accepted, {rejected} rejected, {fixable} healed, {hash:016x}");
    assert_eq!(result, "89306 accepted, 75471 rejected, 730 healed, 78227ffcd7a07e43");
}

/// An operation invoked at the same time as another's completion may be linearized before it.
#[test]
fn tied_times_do_not_cause_a_missing_delete() {
    let put = RegisterCall::Put(1);
    let get = RegisterCall::Get(Some(1));
    let absent = RegisterCall::Get(None);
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
            at: ScenarioTime::ZERO,
        };
        assert!(verify::verify_witness(&columns, &witness).is_err(), "{witness:?}");
    }
}
