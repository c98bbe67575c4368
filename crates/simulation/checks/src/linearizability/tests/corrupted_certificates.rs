//! Tests of the verifier on certificates with a single error. The algorithms produce only valid certificates, so other
//! tests cannot show that the verifier rejects anything.

use super::random_histories::SMALL_HISTORY_KEY;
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

/// The IDs of the operations that [`with_ineligible_operations`] adds.
const FAILED_ID: u32 = 8;
const OTHER_KEY_ID: u32 = 9;

/// Adds two puts that no linearization may contain: one that failed, and one on another key.
fn with_ineligible_operations(rows: Vec<OperationRow>) -> ColumnarHistory {
    let failed = OperationRow {
        id: FAILED_ID,
        completion: CompletionType::Fail,
        call: RegisterCall::Put(1),
        ..rows[0]
    };
    let other_key = OperationRow {
        id: OTHER_KEY_ID,
        key: SMALL_HISTORY_KEY + 1,
        call: RegisterCall::Put(1),
        ..rows[0]
    };
    rows.into_iter().chain([failed, other_key]).collect()
}

/// Asserts that the verifier accepts some order of `rows` if and only if they are linearizable, and none that includes
/// an ineligible operation. Returns whether they are linearizable.
fn assert_accepted_orders_match_brute_force(seed: u64, rows: Vec<OperationRow>) -> bool {
    let columns = with_ineligible_operations(rows);
    let key_history: ColumnarHistory = columns.rows().filter(|row| row.key == SMALL_HISTORY_KEY).collect();

    let mut accepted = arrangements(&columns.ids);
    accepted.retain(|order| verify::verify_linearization(&columns, SMALL_HISTORY_KEY, order).is_ok());

    let is_linearizable = brute_force(&key_history);
    assert_eq!(
        !accepted.is_empty(),
        is_linearizable,
        "seed {seed}: {accepted:?}\n{}",
        format_history(&columns)
    );
    assert!(
        !accepted
            .iter()
            .flatten()
            .any(|id| [FAILED_ID, OTHER_KEY_ID].contains(id)),
        "seed {seed}: an accepted order contains a failed operation or one on another key"
    );
    is_linearizable
}

/// Some permutation is accepted if and only if the history is linearizable.
#[test]
fn some_order_is_accepted_iff_linearizable() {
    let mut passes = 0;
    let mut violations = 0;
    for seed in 0..4000 {
        let rows: Vec<OperationRow> = small_history_with(seed, HistoryKind::creates_every(4, seed))
            .rows()
            .collect();
        // The number of orders grows factorially.
        if rows.len() > 4 {
            continue;
        }

        let is_linearizable = assert_accepted_orders_match_brute_force(seed, rows);
        if is_linearizable {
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
fn mutations(value: &Json, replacements: &[u64]) -> Vec<Json> {
    let mut all = Vec::new();
    match value {
        Json::Number(_) | Json::Null => {
            all.extend(
                replacements
                    .iter()
                    .map(|number| Json::from(*number))
                    .chain([Json::Null]),
            );
        }
        Json::Array(items) => {
            for index in 0..items.len() {
                let mut shorter = items.clone();
                shorter.remove(index);
                all.push(shorter.into());

                for mutation in mutations(&items[index], replacements) {
                    let mut items = items.clone();
                    items[index] = mutation;
                    all.push(items.into());
                }
            }
        }
        Json::Object(fields) => {
            for (name, field) in fields {
                for mutation in mutations(field, replacements) {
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
    // A number in the witness may be replaced by any ID or time of the history.
    let times = columns
        .rows()
        .flat_map(|row| [row.start.as_nanos(), row.end.as_nanos()]);
    let mut replacements: Vec<u64> = columns.ids.iter().map(|id| u64::from(*id)).chain(times).collect();
    replacements.sort_unstable();
    replacements.dedup();

    let proof = serde_json::to_value((&witness.operations, &witness.reason)).unwrap();
    let mut witnesses = Vec::new();
    for mutation in mutations(&proof, &replacements).into_iter().chain([proof]) {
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

/// Generates one of three kinds of small history, depending on `seed`.
fn varied_history(seed: u64) -> ColumnarHistory {
    match seed % 3 {
        0 => small_history_with(seed, HistoryKind::creates_every(2, seed)),
        1 => contradictory_history(seed, Contradiction::RepeatedValues),
        _ => contradictory_history(seed, Contradiction::FewDeletes),
    }
}

/// A summary of the verifier's results for corrupted witnesses.
#[derive(Default)]
struct VerifierResults {
    accepted: usize,
    rejected: usize,
    hash: u64,
}

impl VerifierResults {
    /// Verifies `witness`, which may or may not be valid, and counts and hashes the result.
    fn record(&mut self, columns: &ColumnarHistory, witness: &Witness) {
        let result = verify::verify_witness(columns, witness);
        self.hash = rng::hash_bytes(self.hash, format_verification(&result).as_bytes());
        match result {
            Ok(()) => self.accepted += 1,
            Err(_) => self.rejected += 1,
        }
    }

    /// Asserts that the verifier rejects `witness`, and hashes the error.
    fn assert_rejected(&mut self, seed: u64, columns: &ColumnarHistory, witness: &Witness) {
        let result = verify::verify_witness(columns, witness);
        assert!(result.is_err(), "seed {seed}: {witness:?}\n{}", format_history(columns));
        self.hash = rng::hash_bytes(self.hash, format_verification(&result).as_bytes());
    }
}

/// A corrupted witness may still be valid for the original history, so the test cannot require rejection. Instead, it
/// compares a hash of the verifier's results with a known value.
#[test]
fn corrupted_witness_never_refutes_a_linearizable_history() {
    let mut results = VerifierResults::default();
    let mut fixable = 0;

    for seed in 0..6000 {
        let columns = varied_history(seed);
        let report = check_columns(&columns, CheckOptions::default());
        let Some(witness) = report.witnesses().next() else {
            continue;
        };

        // The same history with one read corrected, if that suffices. No witness may refute it.
        let fixed = make_linearizable(&columns);
        if fixed.is_some() {
            fixable += 1;
        }

        for corrupted in mutated_witnesses(&columns, witness) {
            results.record(&columns, &corrupted);
            if let Some(fixed) = &fixed {
                results.assert_rejected(seed, fixed, &corrupted);
            }
        }
    }

    let VerifierResults {
        accepted,
        rejected,
        hash,
    } = results;
    let summary = format!("{accepted} accepted, {rejected} rejected, {fixable} healed, {hash:016x}");
    assert_eq!(summary, "89306 accepted, 75471 rejected, 730 healed, 78227ffcd7a07e43");
}

/// Returns the lifetime of a value from its write to the last operation on it.
fn lifetime(Id(write): Id, Id(last): Id) -> ChainLifetime {
    ChainLifetime {
        writes: vec![write],
        first_completed: Some(write),
        last_invoked: Some(last),
    }
}

/// Asserts that `rows` are linearizable, and that the verifier rejects the claim that their read of absence lacks a
/// delete after `chain`.
fn assert_no_delete_is_missing(rows: &[OperationRow], chain: ChainLifetime, lifetimes: Vec<ChainLifetime>) {
    let columns: ColumnarHistory = rows.iter().copied().collect();
    assert_eq!(
        check_columns(&columns, CheckOptions::default()).is_linearizable(),
        Some(true)
    );

    let read = rows.iter().find(|row| row.call == RegisterCall::Get(None)).unwrap();
    let reason = WitnessReason::TooFewDeletes {
        needs: vec![RequiredDelete {
            read: read.id,
            after: chain,
        }],
        deletes: vec![],
        lifetimes,
    };
    let operations = columns.ids.clone();
    let witness = Witness {
        key: KEY,
        operations,
        reason,
        explanation: String::new(),
        at: ScenarioTime::ZERO,
    };
    assert!(verify::verify_witness(&columns, &witness).is_err(), "{witness:?}");
}

/// An operation invoked at the same time as another's completion may be linearized before it.
#[test]
fn tied_read_of_absence_may_precede_the_value() {
    let rows = [
        row_ns(Id(0), Client(0), RegisterCall::Put(1), 0..5),
        row_ns(Id(1), Client(1), RegisterCall::Get(Some(1)), 5..9),
        row_ns(Id(2), Client(2), RegisterCall::Get(None), 5..6),
    ];
    assert_no_delete_is_missing(&rows, lifetime(Id(0), Id(1)), vec![]);
}

#[test]
fn tied_delete_may_precede_the_value() {
    let rows = [
        row_ns(Id(0), Client(0), RegisterCall::Put(1), 4..5),
        row_ns(Id(1), Client(1), RegisterCall::Get(Some(1)), 10..12),
        row_ns(Id(2), Client(2), RegisterCall::Get(None), 3..5),
        row_ns(Id(3), Client(3), RegisterCall::Delete, 5..20),
        row_ns(Id(4), Client(4), RegisterCall::Put(2), 0..1),
    ];
    assert_no_delete_is_missing(&rows, lifetime(Id(4), Id(4)), vec![lifetime(Id(0), Id(1))]);
}

#[test]
fn tied_delete_may_follow_the_value() {
    let rows = [
        row_ns(Id(0), Client(0), RegisterCall::Put(1), 0..5),
        row_ns(Id(1), Client(1), RegisterCall::Get(Some(1)), 10..11),
        row_ns(Id(2), Client(2), RegisterCall::Get(None), 12..13),
        row_ns(Id(3), Client(3), RegisterCall::Delete, 6..10),
    ];
    assert_no_delete_is_missing(&rows, lifetime(Id(0), Id(1)), vec![lifetime(Id(0), Id(1))]);
}
