//! Differential tests of the algorithms against brute force. Every verdict also goes through the verifier.

use super::*;
use crate::history::OperationStatus;
use crate::history::columnar::{CompletionType, OperationRow, RegisterCall};
use rand::RngExt;
use schism_trace::kv::Op;
use schism_trace::rng;
use schism_trace::time::ScenarioTime;
use std::ops::Range;
use std::time::Duration;

mod appends;
mod corrupted_certificates;
mod output_snapshot;
mod random_histories;
mod zone_rules;

use random_histories::{Contradiction, HistoryKind, contradictory_history, small_history, small_history_with};

/// Formats a history with one operation per line, for failure messages.
fn format_history(columns: &ColumnarHistory) -> String {
    let line = |row: OperationRow| {
        format!(
            "{} {:?} [{}, {}] {:?}",
            row.id,
            row.call,
            row.start.as_nanos(),
            row.end.as_nanos(),
            row.completion
        )
    };
    columns.rows().map(line).collect::<Vec<_>>().join("\n")
}

/// Formats a result of the verifier for a snapshot, which covers the messages of errors but not their fields.
fn format_verification(result: &Result<(), verify::VerifyError>) -> String {
    match result {
        Ok(()) => "Ok(())".to_owned(),
        Err(verify::VerifyError::Invalid(reason)) => format!("Err(Invalid({:?}))", reason.to_string()),
        Err(verify::VerifyError::BudgetExhausted(reason)) => format!("Err(BudgetExhausted({:?}))", reason.to_string()),
    }
}

pub(crate) fn brute_force(columns: &ColumnarHistory) -> bool {
    let rows: Vec<OperationRow> = columns
        .rows()
        .filter(|row| row.completion != CompletionType::Fail)
        .filter(|row| row.completion == CompletionType::Ok || !matches!(row.call, RegisterCall::Get(_)))
        .collect();
    verify::brute_force_search::is_linearizable(&rows, &columns.interned, u64::MAX)
        .expect("an unlimited search should finish")
}

/// Returns the seeds selected by `SCHISM_SEED` or `SCHISM_SEEDS`, or else the first `default` seeds.
fn seeds(default: u64) -> std::ops::Range<u64> {
    rng::seed_range::SeedRange::from_env(default)
        .unwrap_or_else(|error| panic!("{error}"))
        .iter()
}

/// Returns whether the environment selects one seed, which cannot cover every kind of history.
fn is_single_seed() -> bool {
    seeds(2).count() == 1
}

fn check_within(columns: &ColumnarHistory, budget: SearchBudget) -> LinearizabilityReport {
    let options = CheckOptions {
        budget,
        ..CheckOptions::default()
    };
    check_columns(columns, options)
}

/// Asserts that the checker agrees with brute force, that its certificate is valid, and that an abridged timeline shows
/// the essential operations of each witness.
fn assert_matches_brute_force(seed: u64, columns: &ColumnarHistory) -> LinearizabilityReport {
    let report = check_columns(columns, CheckOptions::default());
    let expected = brute_force(columns);
    assert_eq!(
        report.is_linearizable(),
        Some(expected),
        "seed {seed}: \n{}",
        format_history(columns)
    );

    if let Err(error) = verify::verify_report(columns, &report) {
        panic!("seed {seed}: {error}\n{:?}\n{}", report.keys, format_history(columns));
    }

    for witness in report.witnesses() {
        let shown = explain::timeline_operation_ids(columns, witness, explain::TimelineDetail::Core);
        let essential = witness.reason.essential_operations();
        assert!(
            essential.iter().all(|id| shown.contains(id)),
            "seed {seed}: {witness:?} shows {shown:?}"
        );
    }
    report
}

#[test]
fn algorithms_match_brute_force_with_valid_certificates() {
    for seed in seeds(30_000) {
        assert_matches_brute_force(seed, &small_history(seed));
    }
}

/// Covers keys that have both a delete and a cas that expects the key to be absent. The previous test rarely generates
/// such keys.
#[test]
fn presence_algorithm_matches_brute_force() {
    let mut passes = 0;
    let mut violations = 0;
    for seed in seeds(60_000) {
        let report = assert_matches_brute_force(seed, &small_history_with(seed, HistoryKind::Creates));
        for key in report
            .keys
            .iter()
            .filter(|key| key.algorithm == CheckAlgorithm::Presence)
        {
            match key.verdict {
                KeyVerdict::Linearizable { .. } => passes += 1,
                _ => violations += 1,
            }
        }
    }

    if !is_single_seed() {
        assert!(passes > 100, "{passes}");
        assert!(violations > 100, "{violations}");
    }
}

/// Converts a history of puts, gets, deletes and cas operations to the form that simulated clients record. Every other
/// failed cas does not report the value that it found.
fn to_client_history(columns: &ColumnarHistory) -> History {
    History {
        operations: columns.rows().map(to_client_operation).collect(),
    }
}

/// Converts `row` to what a simulated client records. To cover both responses, a failed cas reports the value that it
/// found only if its ID is even.
fn to_client_operation(row: OperationRow) -> Operation {
    let key = Key(row.key);
    let (op, outcome) = match row.call {
        RegisterCall::Get(value) => (Op::Get { key }, Response::Value(value)),
        RegisterCall::Put(value) => (Op::Put { key, value }, Response::Done),
        RegisterCall::Cas { expected, new } => (Op::Cas { key, expected, new }, Response::Swapped),
        RegisterCall::CasMismatch {
            expected,
            new,
            found: Some(found),
        } if row.id.is_multiple_of(2) => (Op::Cas { key, expected, new }, Response::Mismatch { found }),
        RegisterCall::CasMismatch { expected, new, .. } => (Op::Cas { key, expected, new }, Response::Unmatched),
        _ => (Op::Delete { key }, Response::Done),
    };

    let status = if row.completion == CompletionType::Ok {
        OperationStatus::Ok { outcome, by: None }
    } else {
        OperationStatus::Info
    };
    // A client records when it gave up.
    let end = if row.end == ScenarioTime::NEVER {
        row.start + Duration::from_nanos(1)
    } else {
        row.end
    };

    Operation {
        client: row.client,
        ..Operation::new(row.id, op, row.start..end, status)
    }
}

#[test]
fn violations_in_client_histories_are_verified() {
    for seed in seeds(30_000) {
        let history = to_client_history(&small_history(seed));
        let report = check(&history, SearchBudget::default());
        assert_eq!(verify::verify_violations(&history, &report), Ok(()), "seed {seed}");
    }
}

#[test]
fn violation_is_rejected_for_a_linearizable_history() {
    let history = |read| {
        let rows = [
            row_ns(Id(0), Client(1), RegisterCall::Put(1), 0..1),
            row_ns(Id(1), Client(2), RegisterCall::Get(read), 2..3),
        ];
        to_client_history(&rows.into_iter().collect())
    };

    let report = check(&history(None), SearchBudget::default());
    assert_eq!(verify::verify_violations(&history(None), &report), Ok(()));

    let reason = verify::verify_violations(&history(Some(1)), &report).unwrap_err();
    assert_eq!(
        reason.to_string(),
        "k7: the operations of the witness do not contradict each other"
    );
}

const fn cas(expected: u64, new: u64) -> RegisterCall {
    RegisterCall::Cas {
        expected: Some(expected),
        new,
    }
}

/// A failed cas that does not report the value found. It requires the search, and makes every write relevant.
const UNMATCHED_CAS: RegisterCall = RegisterCall::CasMismatch {
    expected: Some(9),
    new: 9,
    found: None,
};

/// The `end` of an indeterminate [`row`].
const NO_RESPONSE: u64 = ScenarioTime::NEVER.as_nanos();

/// The key of every [`row`].
const KEY: Key = Key(7);

struct Id(u32);

struct Client(u32);

/// Creates an operation from its times in nanoseconds.
fn row(id: u32, client: u32, call: RegisterCall, start: u64, end: u64) -> OperationRow {
    row_ns(Id(id), Client(client), call, start..end)
}

/// Like [`row`], for histories that are written out in full.
fn row_ns(id: Id, client: Client, call: RegisterCall, nanos: Range<u64>) -> OperationRow {
    row_during(id, client, call, crate::test_interval(nanos))
}

fn row_during(Id(id): Id, Client(client): Client, call: RegisterCall, interval: Range<ScenarioTime>) -> OperationRow {
    let Range { start, end } = interval;
    let completion = if end == ScenarioTime::NEVER {
        CompletionType::Info
    } else {
        CompletionType::Ok
    };
    OperationRow {
        id,
        client,
        key: KEY.0,
        call,
        start,
        end,
        completion,
    }
}

/// Checks `rows`, verifies the verdict and returns the witness.
fn witness_of(rows: &[OperationRow]) -> Witness {
    let columns: ColumnarHistory = rows.iter().copied().collect();
    let report = check_columns(&columns, CheckOptions::default());
    verify::verify_report(&columns, &report).unwrap();
    report
        .witnesses()
        .next()
        .expect("the history should not be linearizable")
        .clone()
}

fn ms(millis: u64) -> ScenarioTime {
    ScenarioTime::from_millis(millis)
}

#[test]
fn stale_read_is_explained_as_stale() {
    let witness = witness_of(&[
        row_during(Id(0), Client(1), RegisterCall::Put(17), ms(3_000)..ms(3_100)),
        row_during(Id(1), Client(2), RegisterCall::Put(21), ms(3_900)..ms(3_980)),
        row_during(Id(2), Client(3), RegisterCall::Get(Some(17)), ms(4_210)..ms(4_250)),
    ]);

    let expected = "client 3 read 17 at 4.210 s, but 21 had replaced it at 3.980 s, and both writes were acknowledged.";
    assert_eq!(witness.explanation, expected);
    assert_eq!(witness.operations, [0, 1, 2]);
    assert_eq!(witness.at, ms(4_250));
}

#[test]
fn fork_names_both_cas_operations_and_the_writer() {
    let witness = witness_of(&[
        row_ns(Id(0), Client(1), RegisterCall::Put(1), 0..5),
        row_ns(Id(1), Client(2), cas(1, 2), 10..20),
        row_ns(Id(2), Client(3), cas(1, 3), 12..22),
    ]);

    assert_eq!(
        witness.reason,
        WitnessReason::Fork {
            writer: Some(0),
            cas: [1, 2]
        }
    );
    assert_eq!(witness.reason.essential_operations(), [1, 2, 0]);
    assert_eq!(witness.operations, [0, 1, 2]);
}

#[test]
fn read_of_value_replaced_by_cas_is_explained_as_stale() {
    let witness = witness_of(&[
        row_during(Id(0), Client(1), RegisterCall::Put(1), ms(1_000)..ms(1_005)),
        row_during(
            Id(1),
            Client(2),
            cas(1, 2),
            ms(1_010)..ms(1_020) + Duration::from_nanos(3),
        ),
        row_during(Id(2), Client(3), RegisterCall::Get(Some(1)), ms(1_030)..ms(1_040)),
    ]);

    let expected = "client 3 read 1 at 1.030 s, but 2 had replaced 1 at 1.020 s in a cas acknowledged to client 2.";
    assert_eq!(witness.explanation, expected);
}

#[test]
fn lost_write_names_the_read_that_missed_it() {
    let witness = witness_of(&[
        row_ns(Id(0), Client(1), RegisterCall::Put(1), 0..5),
        row_ns(Id(1), Client(2), RegisterCall::Get(None), 10..20),
    ]);

    assert_eq!(witness.operations, [0, 1]);
    assert_eq!(
        witness.explanation,
        "client 2 found k7 absent at 10 ns, but 1 had been written and acknowledged by 5 ns."
    );
}

#[test]
fn read_of_failed_write_mentions_the_failure() {
    let failed = OperationRow {
        completion: CompletionType::Fail,
        ..row_ns(Id(0), Client(1), RegisterCall::Put(9), 0..5)
    };
    let witness = witness_of(&[failed, row_ns(Id(1), Client(2), RegisterCall::Get(Some(9)), 10..20)]);
    let expected = "client 2 read 9 (from 10 ns to 20 ns), but the only write of 9, by client 1 at 0 ns, had failed.";
    assert_eq!(witness.explanation, expected);
}

/// A client reads 9 from k7. One failed write has another value, and the other has another key.
#[test]
fn unrelated_failed_writes_are_not_mentioned() {
    let failed = |row: OperationRow| OperationRow {
        completion: CompletionType::Fail,
        ..row
    };
    let other_key = OperationRow {
        key: 8,
        ..row_ns(Id(1), Client(1), RegisterCall::Put(9), 6..8)
    };
    let rows = [
        failed(row_ns(Id(0), Client(1), RegisterCall::Put(1), 0..5)),
        failed(other_key),
        row_ns(Id(2), Client(2), RegisterCall::Get(Some(9)), 10..20),
    ];

    assert!(
        witness_of(&rows)
            .explanation
            .ends_with("but no client ever wrote 9 to k7.")
    );
}

/// Returns a failed put of 1, a successful retry, a put of 2 and a stale read of 1, with the IDs 0 to 3.
fn stale_read_of_retried_put() -> [OperationRow; 4] {
    let failed = OperationRow {
        completion: CompletionType::Fail,
        ..row_ns(Id(0), Client(1), RegisterCall::Put(1), 0..5)
    };
    [
        failed,
        row_ns(Id(1), Client(1), RegisterCall::Put(1), 6..8),
        row_ns(Id(2), Client(1), RegisterCall::Put(2), 10..12),
        row_ns(Id(3), Client(2), RegisterCall::Get(Some(1)), 20..25),
    ]
}

/// A failed write does not count as a second write of its value.
#[test]
fn witness_may_use_a_value_whose_first_write_failed() {
    assert_eq!(witness_of(&stale_read_of_retried_put()).operations, [1, 2, 3]);
}

#[test]
fn witness_must_not_include_failed_operation_or_other_key() {
    let rows = stale_read_of_retried_put();
    let witness = witness_of(&rows);

    let [failed, retry, ..] = rows;
    let other_key = OperationRow { id: 4, key: 8, ..retry };
    let columns: ColumnarHistory = rows.into_iter().chain([other_key]).collect();

    for invalid_id in [failed.id, other_key.id] {
        let padded = Witness {
            operations: vec![1, 2, 3, invalid_id],
            ..witness.clone()
        };
        let error = verify::verify_witness(&columns, &padded).unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("operation {invalid_id} is on another key, failed")),
            "{error}"
        );
    }
}

/// No operation writes "ab", but appends produce it.
#[test]
fn appended_value_is_not_reported_as_never_written() {
    // The IDs of the interned strings.
    const A: u64 = 0;
    const B: u64 = 1;
    const AB: u64 = 2;

    let rows = [
        row_ns(Id(0), Client(1), RegisterCall::Put(A), 0..5),
        row_ns(Id(1), Client(1), RegisterCall::Append(B), 6..9),
        row_ns(Id(2), Client(2), RegisterCall::Get(Some(AB)), 10..20),
    ];
    let mut columns: ColumnarHistory = rows.into_iter().collect();
    let text = |text: &str| crate::history::columnar::InternedValue::Text(text.into());
    columns.interned.values = [(A, text("a")), (B, text("b")), (AB, text("ab"))].into();

    assert_eq!(
        check_columns(&columns, CheckOptions::default()).is_linearizable(),
        Some(true)
    );

    // The verifier rejects the claim that the value was never written.
    let read_id = 2;
    let reason = WitnessReason::NeverWritten { operation: read_id };
    let witness = Witness {
        key: KEY,
        operations: vec![read_id],
        reason,
        explanation: String::new(),
        at: ScenarioTime::from_nanos(20),
    };
    assert!(verify::verify_witness(&columns, &witness).is_err());
}

#[test]
fn read_of_absence_without_delete_reports_too_few_deletes() {
    let witness = witness_of(&[
        row_ns(Id(0), Client(1), RegisterCall::Put(1), 0..5),
        row_ns(Id(1), Client(1), RegisterCall::Delete, 6..9),
        row_ns(Id(2), Client(2), RegisterCall::Get(None), 10..20),
        row_ns(Id(3), Client(1), RegisterCall::Put(2), 21..25),
        row_ns(Id(4), Client(2), RegisterCall::Get(None), 30..40),
    ]);

    assert!(matches!(&witness.reason, WitnessReason::TooFewDeletes { needs, .. } if needs.len() == 1));
    assert!(witness.operations.contains(&3));
    assert!(witness.operations.contains(&4));
}

/// The delete is invoked while the key must hold the value 2. This does not affect either read of absence, so the
/// witness omits the operations on that value.
#[test]
fn too_few_deletes_witness_includes_only_necessary_lifetimes() {
    let witness = witness_of(&[
        row_ns(Id(0), Client(0), RegisterCall::Put(1), 0..5),
        row_ns(Id(1), Client(1), RegisterCall::Get(None), 10..100),
        row_ns(Id(2), Client(2), RegisterCall::Put(2), 18..20),
        row_ns(Id(3), Client(3), RegisterCall::Get(Some(2)), 30..32),
        row_ns(Id(4), Client(4), RegisterCall::Delete, 25..200),
        row_ns(Id(5), Client(5), RegisterCall::Put(3), 110..120),
        row_ns(Id(6), Client(6), RegisterCall::Get(None), 130..190),
    ]);
    assert_eq!(witness.operations, [0, 1, 4, 5, 6]);
}

#[test]
fn indeterminate_write_takes_effect_only_if_needed() {
    let columns: ColumnarHistory = [
        row_ns(Id(0), Client(1), RegisterCall::Put(1), 0..5),
        row_ns(Id(1), Client(2), RegisterCall::Put(2), 6..NO_RESPONSE),
        row_ns(Id(2), Client(2), RegisterCall::Put(3), 7..NO_RESPONSE),
        row_ns(Id(3), Client(3), RegisterCall::Get(Some(1)), 100..110),
        row_ns(Id(4), Client(3), RegisterCall::Get(Some(2)), 120..130),
    ]
    .into_iter()
    .collect();

    let report = check_columns(&columns, CheckOptions::default());
    assert_eq!(report.verdict, LinearizabilityVerdict::Linearizable);
    assert_eq!(
        report.keys[0].verdict,
        KeyVerdict::Linearizable {
            order: Some(vec![0, 3, 1, 4])
        }
    );
}

#[test]
fn exhausted_budget_is_inconclusive() {
    // Repeated values require the search, and two steps are not enough.
    let rows = [
        row_ns(Id(0), Client(1), RegisterCall::Put(1), 0..9),
        row_ns(Id(1), Client(2), RegisterCall::Put(1), 0..9),
        row_ns(Id(2), Client(3), RegisterCall::Get(Some(2)), 0..9),
    ];
    let columns: ColumnarHistory = rows.into_iter().collect();
    let budget = SearchBudget {
        steps: 2,
        ..SearchBudget::default()
    };

    let report = check_within(&columns, budget);

    assert_eq!(report.verdict, LinearizabilityVerdict::Unknown);
    assert_eq!(report.keys[0].algorithm, CheckAlgorithm::Search);
}

#[test]
fn simulator_histories_are_checked_directly() {
    let operation = |Id(id): Id, op, outcome, nanos| {
        Operation::new(
            id,
            op,
            crate::test_interval(nanos),
            OperationStatus::Ok { outcome, by: None },
        )
    };
    let key = Key(7);
    let operations = [
        operation(Id(10), Op::Put { key, value: 1 }, Response::Done, 0..5),
        operation(Id(11), Op::Put { key, value: 2 }, Response::Done, 6..8),
        operation(Id(12), Op::Get { key }, Response::Value(Some(1)), 9..10),
        operation(Id(13), Op::Put { key, value: 1 }, Response::Done, 11..12),
    ];
    let first = |count: usize| History {
        operations: operations[..count].to_vec(),
    };

    assert_eq!(check(&first(2), SearchBudget::default()).is_linearizable(), Some(true));

    // The third operation reads a value that has been overwritten.
    let report = check(&first(3), SearchBudget::default());
    assert_eq!(report.is_linearizable(), Some(false));
    let LinearizabilityVerdict::Violation { witness } = &report.verdict else {
        panic!("{report:?}")
    };
    assert_eq!(witness.operations, [10, 11, 12]);

    // The last put repeats a value, which requires the search.
    let no_steps = SearchBudget {
        steps: 0,
        ..SearchBudget::default()
    };
    assert_eq!(check(&first(4), no_steps).is_linearizable(), None);
}

fn ascii_timeline(
    columns: &ColumnarHistory,
    witness: &Witness,
    width: usize,
    detail: explain::TimelineDetail,
) -> String {
    let unicode = false;
    explain::witness_timeline(columns, witness, width, unicode, detail)
}

#[test]
fn timeline_shows_operation_intervals() {
    let rows = [
        row_during(Id(0), Client(1), RegisterCall::Put(17), ms(3_000)..ms(3_100)),
        row_during(Id(1), Client(2), RegisterCall::Put(21), ms(3_900)..ms(3_980)),
        row_during(Id(2), Client(3), RegisterCall::Get(Some(17)), ms(4_210)..ms(4_250)),
    ];
    let witness = witness_of(&rows);
    let columns: ColumnarHistory = rows.into_iter().collect();

    let expected = "\
client 1  put k7=17     |--|           3.000 s to 3.100 s
client 2  put k7=21           |--|     3.900 s to 3.980 s
client 3  get k7 -> 17              |--| 4.210 s to 4.250 s
";
    let diagram = ascii_timeline(&columns, &witness, 60, explain::TimelineDetail::Core);
    assert_eq!(diagram.replace(' ', ""), expected.replace(' ', ""), "{diagram}");

    let svg = explain::witness_svg(&columns, &witness, explain::TimelineDetail::Core);
    assert!(svg.starts_with("<svg"));
    assert!(svg.ends_with("</svg>\n"));
    assert!(svg.contains("get k7 -&gt; 17"));
}

/// Creates sequential operations, 10 ns apart, from three clients in turn.
fn sequential(calls: &[RegisterCall]) -> Vec<OperationRow> {
    let to_row = |(id, call): (u32, &RegisterCall)| {
        let start = 10 * u64::from(id);
        row(id, id % 3, *call, start, start + 5)
    };
    (0..).zip(calls).map(to_row).collect()
}

/// Returns the sum of the numbers in a timeline's notes of the form `... 3 more operations`.
fn count_omitted(text: &str) -> usize {
    text.split("... ")
        .skip(1)
        .map(|gap| gap.split(' ').next().unwrap().parse::<usize>().unwrap())
        .sum()
}

/// Returns a history whose last read breaks linearizability, and its witness. The witness needs all of the writes, so
/// it is too long to show in full.
fn long_witness() -> (ColumnarHistory, Witness) {
    let mut calls: Vec<RegisterCall> = (0..60).map(|at| RegisterCall::Put(at / 20)).collect();
    calls.insert(30, UNMATCHED_CAS);
    calls.push(RegisterCall::Get(Some(0)));
    let rows = sequential(&calls);

    let witness = witness_of(&rows);
    (rows.into_iter().collect(), witness)
}

#[test]
fn long_witness_names_the_breaking_operation() {
    let (columns, witness) = long_witness();
    let culprit = columns.len() as u32 - 1;

    let WitnessReason::NoLinearization { breaking_operation, .. } = &witness.reason else {
        panic!("{witness:?}")
    };
    assert_eq!(*breaking_operation, Some(culprit));
    assert!(
        witness.operations.len() > explain::TimelineDetail::MAX_OPERATIONS,
        "{witness:?}"
    );
    assert!(
        witness
            .explanation
            .starts_with(&format!("client {} read 0", culprit % 3)),
        "{}",
        witness.explanation
    );
}

/// The witness is too long to show in full. Its last operation, `get k7 -> 0`, breaks linearizability.
#[test]
fn truncated_timeline_keeps_the_breaking_operation() {
    let (columns, witness) = long_witness();
    let last_id = columns.len() as u32 - 1;
    let omitted = witness.operations.len() - explain::TimelineDetail::MAX_OPERATIONS;

    let first_id = 0;
    let cases = [
        (Some(last_id), "get k7 -> 0"),
        // If the breaking operation is unknown, the timeline shows the last response.
        (None, "get k7 -> 0"),
        // If it comes first, the timeline omits the last operations.
        (Some(first_id), "... "),
    ];
    for (breaking, last_line) in cases {
        let mut witness = witness.clone();
        if let WitnessReason::NoLinearization { breaking_operation, .. } = &mut witness.reason {
            *breaking_operation = breaking;
        }

        let diagram = ascii_timeline(&columns, &witness, 200, explain::TimelineDetail::Core);
        let bars = diagram.lines().filter(|line| line.starts_with("client")).count();
        assert_eq!(bars, explain::TimelineDetail::MAX_OPERATIONS, "{diagram}");
        assert_eq!(count_omitted(&diagram), omitted, "{diagram}");
        assert!(diagram.lines().last().unwrap().contains(last_line), "{diagram}");
    }
}

/// The witness is too long to show in full. It has many writes of 0, and ends with a stale read of 0.
#[test]
fn truncated_timeline_shows_nearest_writes_and_counts_the_rest() {
    let (columns, witness) = long_witness();
    let omitted = witness.operations.len() - explain::TimelineDetail::MAX_OPERATIONS;

    let diagram = ascii_timeline(&columns, &witness, 200, explain::TimelineDetail::Core);
    assert_eq!(
        diagram.matches("put k7=0").count(),
        3,
        "the last writes of the value that was read should be shown: {diagram}"
    );

    let svg = explain::witness_svg(&columns, &witness, explain::TimelineDetail::Core);
    assert!(svg.contains("get k7 -&gt; 0"), "{svg}");
    assert_eq!(count_omitted(&svg), omitted, "{svg}");

    let all = ascii_timeline(&columns, &witness, 200, explain::TimelineDetail::All);
    assert_eq!(all.lines().count(), witness.operations.len(), "{all}");
}

/// With repeated values, a witness can start at a read that reveals the state.
#[test]
fn witness_starts_at_the_last_read_that_fixes_the_state() {
    let mut calls: Vec<RegisterCall> = (0..40)
        .flat_map(|round| [RegisterCall::Put(round % 3), RegisterCall::Get(Some(round % 3))])
        .collect();
    // The history ends with: get 2, put 0, get 0, put 1, and a stale get 2.
    calls.extend([RegisterCall::Put(1), RegisterCall::Get(Some(2))]);
    let rows = sequential(&calls);

    let witness = witness_of(&rows);
    let stale_read = rows.len() as u32 - 1;
    let previous_read_of_2 = stale_read - 4;
    let WitnessReason::NoLinearization {
        since,
        breaking_operation,
        ..
    } = &witness.reason
    else {
        panic!("{witness:?}")
    };
    assert_eq!(*since, Some(previous_read_of_2));
    assert_eq!(*breaking_operation, Some(stale_read));
    assert!(witness.operations.len() <= 3, "{witness:?}");

    // If the witness starts at the wrong read, the earlier operations matter and verification fails.
    let columns: ColumnarHistory = rows.into_iter().collect();
    let mut corrupted = witness.clone();
    if let WitnessReason::NoLinearization { since, .. } = &mut corrupted.reason {
        *since = Some(stale_read);
    }
    verify::verify_witness(&columns, &corrupted).unwrap_err();
}

#[test]
fn explanation_ignores_repeated_values_outside_the_witness() {
    let witness = witness_of(&sequential(&[
        RegisterCall::Put(1),
        RegisterCall::Put(1),
        RegisterCall::Get(Some(8)),
    ]));
    assert_eq!(witness.operations, [2], "the witness should hold only the read");
    assert_eq!(
        witness.explanation,
        "client 2 read 8 (from 20 ns to 25 ns), but no client ever wrote 8 to k7."
    );

    // Values repeat, but not among the operations of the witness.
    let witness = witness_of(&sequential(&[
        RegisterCall::Put(1),
        RegisterCall::Put(1),
        RegisterCall::Put(2),
        RegisterCall::Put(3),
        RegisterCall::Get(Some(2)),
    ]));
    assert!(
        witness.explanation.contains("but 3 had replaced it"),
        "{}",
        witness.explanation
    );
}

/// The search quickly finds that the last read cannot be linearized. Checking the history without that read exceeds any
/// budget, so the witness cannot be shortened.
#[test]
fn whole_history_witness_is_dated_at_the_last_response() {
    let mut rows: Vec<OperationRow> = (0..40)
        .map(|at| row(at, at, RegisterCall::Put(at.into()), 0, 100 + u64::from(at)))
        .collect();
    rows.extend([
        row_ns(Id(40), Client(40), RegisterCall::Put(7), 0..NO_RESPONSE),
        row_ns(Id(41), Client(41), RegisterCall::Get(Some(99)), 0..10),
        row_ns(Id(42), Client(42), RegisterCall::Get(Some(7)), 0..200),
        row_ns(Id(43), Client(43), RegisterCall::Get(None), 300..310),
    ]);
    let columns: ColumnarHistory = rows.into_iter().collect();

    let report = check_columns(&columns, CheckOptions::default());
    let witness = report.witnesses().next().unwrap();
    assert_eq!(witness.at, ScenarioTime::from_nanos(310));
    assert!(
        explain::timeline_operation_ids(&columns, witness, explain::TimelineDetail::Core).contains(&43),
        "the last response should be shown"
    );
}

/// The search treats equal writes as interchangeable, but the verifier tries every order. The verifier must report an
/// error when it runs out of budget.
#[test]
fn verifier_distinguishes_exhausted_budget_from_invalid_witness() {
    let mut rows = vec![row_ns(Id(0), Client(0), RegisterCall::Put(3), 0..1)];
    rows.extend((1..60).map(|at| row(at, at, RegisterCall::Put(u64::from(at % 2)), 10, 100)));
    rows.push(row_ns(Id(60), Client(60), UNMATCHED_CAS, 2..3));
    rows.push(row_ns(Id(61), Client(61), RegisterCall::Get(Some(3)), 200..210));
    let columns: ColumnarHistory = rows.into_iter().collect();

    let report = check_columns(&columns, CheckOptions::default());
    assert_eq!(report.is_linearizable(), Some(false));

    let Err(verify::VerifyError::BudgetExhausted(error)) = verify::verify_report(&columns, &report) else {
        panic!("the verifier should not be able to try every order of 60 writes");
    };
    assert!(error.to_string().contains("too many orders"), "{error}");
}

/// Histories too large for brute force. The generator knows the expected verdict, and the verifier confirms the
/// certificate.
mod generated {
    use super::*;
    use crate::linearizability::history_generator::{GeneratorConfig, OperationMix, generate_history};

    const BASE: GeneratorConfig = GeneratorConfig {
        operations: 2_000,
        clients: 10,
        keys: 3,
        unknown_ppm: 50_000,
        mix: OperationMix::Cas,
        values: None,
        stale: false,
    };

    #[test]
    fn valid_histories_pass_and_stale_histories_fail_with_certificates() {
        let mixes = [
            OperationMix::ReadWrite,
            OperationMix::Cas,
            OperationMix::Deletes,
            OperationMix::Creates,
        ];
        for (seed, mix) in (0..12).zip(mixes.into_iter().cycle()) {
            for stale in [false, true] {
                let config = GeneratorConfig {
                    mix,
                    stale,
                    clients: 5 + 9 * seed as usize,
                    ..BASE
                };
                let columns = generate_history(config, seed);

                let report = check_columns(&columns, CheckOptions::default());
                assert_eq!(report.is_linearizable(), Some(!stale), "{mix:?}, seed {seed}");
                verify::verify_report(&columns, &report)
                    .unwrap_or_else(|error| panic!("{mix:?}, seed {seed}: {error}"));
            }
        }
    }

    /// A key with deletes and cas operations that expect it to be absent is checked without a search, even with many
    /// clients.
    #[test]
    fn cas_expecting_absence_needs_no_budget() {
        for stale in [false, true] {
            let config = GeneratorConfig {
                operations: 20_000,
                clients: 50,
                keys: 1,
                mix: OperationMix::Creates,
                stale,
                ..BASE
            };
            let columns = generate_history(config, 1);
            let budget = SearchBudget {
                steps: 0,
                memory_bytes: 0,
            };

            let report = check_within(&columns, budget);

            assert_eq!(report.is_linearizable(), Some(!stale));
            assert_eq!(report.keys[0].steps, 0);
            verify::verify_report(&columns, &report).unwrap();
        }
    }

    #[test]
    fn few_distinct_values_are_searched_in_few_steps() {
        for seed in 0..20 {
            let config = GeneratorConfig {
                operations: 170,
                clients: 5,
                keys: 1,
                unknown_ppm: 150_000,
                values: Some(5),
                ..BASE
            };
            let columns = generate_history(config, seed);

            let report = check_columns(&columns, CheckOptions::default());
            assert_eq!(report.is_linearizable(), Some(true), "seed {seed}");

            // Seed 8 needs more steps.
            let max_steps = if seed == 8 { 7_000 } else { 5_000 };
            assert!(
                report.keys[0].steps < max_steps,
                "seed {seed} took {} steps",
                report.keys[0].steps
            );
            verify::verify_report(&columns, &report).unwrap();
        }
    }

    /// Returns the history up to `until`, in which the operation `id` has no response.
    fn prefix_without_response(columns: &ColumnarHistory, id: u32, until: ScenarioTime) -> ColumnarHistory {
        let mut prefix = ColumnarHistory::default();
        for mut row in columns.rows().filter(|row| row.start <= until) {
            if row.id == id || row.end > until {
                row.completion = CompletionType::Info;
                row.end = ScenarioTime::NEVER;
            }
            prefix.push(row);
        }
        prefix
    }

    /// A violation that the exhaustive search found in a generated history.
    struct SearchedViolation {
        seed: u64,
        columns: ColumnarHistory,
        witness: Witness,
        breaking_operation: Option<u32>,
        until: ScenarioTime,
    }

    /// Checks a long history with repeated values and a stale read. Returns `None` if the checker finds no violation,
    /// or explains it without a search.
    fn searched_violation(seed: u64) -> Option<SearchedViolation> {
        let config = GeneratorConfig {
            operations: 400,
            clients: 8,
            keys: 1,
            mix: OperationMix::Creates,
            values: Some(5),
            stale: true,
            ..BASE
        };
        let columns = generate_history(config, seed);
        let report = check_columns(&columns, CheckOptions::default());

        let witness = report.witnesses().next()?.clone();
        let WitnessReason::NoLinearization {
            breaking_operation,
            until,
            ..
        } = witness.reason
        else {
            return None;
        };
        Some(SearchedViolation {
            seed,
            columns,
            witness,
            breaking_operation,
            until,
        })
    }

    /// Asserts that the abridged timeline shows the breaking operation, and that the violation depends on its response.
    fn assert_breaking_operation_is_correct(violation: &SearchedViolation) {
        let SearchedViolation {
            seed, columns, witness, ..
        } = violation;
        let breaking_operation = violation.breaking_operation.unwrap();

        let shown = explain::timeline_operation_ids(columns, witness, explain::TimelineDetail::Core);
        assert!(shown.contains(&breaking_operation), "seed {seed}");

        let prefix = prefix_without_response(columns, breaking_operation, violation.until);
        let report = check_columns(&prefix, CheckOptions::default());
        assert_eq!(
            report.is_linearizable(),
            Some(true),
            "seed {seed}: the history should be linearizable without {breaking_operation}"
        );
    }

    /// With repeated values, minimization may exceed its budget. The breaking response is still identified correctly
    /// and shown in the timeline, except for three known seeds.
    #[test]
    fn breaking_response_of_long_history_is_identified() {
        let (identified, unidentified): (Vec<_>, Vec<_>) = (0..40)
            .filter_map(searched_violation)
            .partition(|violation| violation.breaking_operation.is_some());

        for violation in &identified {
            assert_breaking_operation_is_correct(violation);
        }

        let has_long_witness = identified
            .iter()
            .any(|violation| violation.witness.operations.len() > explain::TimelineDetail::MAX_OPERATIONS);
        assert!(has_long_witness, "at least one witness should be long");

        let unidentified_seeds: Vec<u64> = unidentified.iter().map(|violation| violation.seed).collect();
        assert_eq!(unidentified_seeds, [11, 14, 21]);
    }

    #[test]
    fn result_is_independent_of_thread_count() {
        let config = GeneratorConfig {
            stale: true,
            keys: 20,
            ..BASE
        };
        let seed = 3;
        let columns = generate_history(config, seed);
        let check_with_threads = |jobs| {
            let options = CheckOptions {
                jobs,
                ..CheckOptions::default()
            };
            check_columns(&columns, options)
        };

        assert_eq!(check_with_threads(1), check_with_threads(4));
    }

    #[test]
    fn corrupted_linearizations_are_rejected() {
        let columns = generate_history(BASE, 1);
        let report = check_columns(&columns, CheckOptions::default());
        let KeyVerdict::Linearizable { order: Some(order) } = &report.keys[0].verdict else {
            panic!("{report:?}")
        };
        let key = report.keys[0].key.0;
        verify::verify_linearization(&columns, key, order).unwrap();

        // Two operations that are far apart in time change places.
        let mut swapped = order.clone();
        swapped.swap(10, 400);
        verify::verify_linearization(&columns, key, &swapped).unwrap_err();

        let mut missing_acknowledged = order.clone();
        let is_acknowledged = |id: &u32| columns.row(*id as usize).completion == CompletionType::Ok;
        missing_acknowledged.remove(order.iter().position(is_acknowledged).unwrap());
        verify::verify_linearization(&columns, key, &missing_acknowledged).unwrap_err();

        let mut duplicated = order.clone();
        duplicated.push(order[0]);
        verify::verify_linearization(&columns, key, &duplicated).unwrap_err();
    }

    #[test]
    fn corrupted_witnesses_are_rejected() {
        // With the same seed, the two histories differ only in the stale read.
        let seed = 1;
        let valid = generate_history(BASE, seed);
        let columns = generate_history(GeneratorConfig { stale: true, ..BASE }, seed);
        let stale_index = (0..columns.len())
            .find(|index| columns.row(*index) != valid.row(*index))
            .expect("one read should be stale");

        let report = check_columns(&columns, CheckOptions::default());
        let LinearizabilityVerdict::Violation { witness } = report.verdict else {
            panic!("{report:?}")
        };
        verify::verify_witness(&columns, &witness).unwrap();

        let mut incomplete = (*witness).clone();
        incomplete.operations.retain(|id| *id != columns.ids[stale_index]);
        verify::verify_witness(&columns, &incomplete).unwrap_err();

        // The same operations, with the stale read restored to its correct value.
        let mut fixed: Vec<OperationRow> = columns.rows().collect();
        fixed[stale_index].call = valid.row(stale_index).call;
        verify::verify_witness(&fixed.into_iter().collect(), &witness).unwrap_err();
    }
}
