//! Snapshot test of the checker's full output: verdict, algorithm, step count, linearization or witness, explanation
//! and timelines.
//!
//! Much of the checker's code affects only how long the search takes and which of several valid proofs it returns, so a
//! comparison with brute force cannot detect changes to that code. This test does, and prints the new table so that a
//! reviewer can decide whether the change is an improvement.

use super::*;
use crate::history::columnar::InternedValue;
use crate::linearizability::history_generator::{GeneratorConfig, OperationMix, generate_history};
use schism_trace::time::ScenarioTime;

/// A summary of the results for one family of histories.
#[derive(Default)]
struct ResultSummary {
    valid: u32,
    invalid: u32,
    unknown: u32,
    steps: u64,
    hash: u64,
}

impl ResultSummary {
    fn add(&mut self, columns: &ColumnarHistory, budget: SearchBudget) {
        let report = check_within(columns, budget);
        match report.is_linearizable() {
            Some(true) => self.valid += 1,
            Some(false) => self.invalid += 1,
            None => self.unknown += 1,
        }
        self.steps += report.keys.iter().map(|key| key.steps).sum::<u64>();

        let verification = format_verification(&verify::verify_report(columns, &report));
        let mut text = format!("{report:?}{verification}");
        for witness in report.witnesses() {
            for detail in [explain::TimelineDetail::Core, explain::TimelineDetail::All] {
                text += &explain::witness_timeline(columns, witness, 90, true, detail);
                text += &explain::witness_svg(columns, witness, detail);
            }
        }
        self.hash = rng::hash_bytes(self.hash, text.as_bytes());
    }

    fn line(&self, name: &str) -> String {
        let ResultSummary {
            valid,
            invalid,
            unknown,
            steps,
            hash,
        } = self;
        format!("{name}: {valid} linearizable, {invalid} not, {unknown} undecided, {steps} steps, {hash:016x}\n")
    }
}

/// Rescales the times of a history and gives its key an initial value.
fn rescaled(columns: &ColumnarHistory, seed: u64) -> ColumnarHistory {
    let unit = [1_000, 300_000, 1_000_000, 250_000_007][seed as usize % 4];
    let moved = |time: ScenarioTime| match time {
        ScenarioTime::NEVER => time,
        _ => ScenarioTime::from_nanos((time.as_nanos() + 1) * unit),
    };
    let rows = columns.rows().map(|row| OperationRow {
        start: moved(row.start),
        end: moved(row.end),
        ..row
    });
    let mut columns: ColumnarHistory = rows.collect();
    columns.add_initial_values(&[(columns.keys[0], seed % 5)]);
    columns
}

/// Replaces the values of a history with strings, and some puts with appends.
fn with_appends(columns: &ColumnarHistory) -> ColumnarHistory {
    let texts = ["a", "b", "ab", "ba", "aa", ""];
    let appended = |row: OperationRow| match row.call {
        RegisterCall::Put(value) if value % 3 > 0 => OperationRow {
            call: RegisterCall::Append(value % 2),
            ..row
        },
        _ => row,
    };
    let mut columns: ColumnarHistory = columns.rows().map(appended).collect();
    columns.interned.values = (0..)
        .zip(texts)
        .map(|(at, text)| (at, InternedValue::Text(text.into())))
        .collect();
    columns
}

/// Checks `histories`, and returns their line of the table.
fn summarize(name: &str, budget: SearchBudget, histories: impl Iterator<Item = ColumnarHistory>) -> String {
    let mut summary = ResultSummary::default();
    for history in histories {
        summary.add(&history, budget);
    }
    summary.line(name)
}

/// Returns the lines of the table for the histories that are small enough for brute force.
fn summarize_small_histories() -> String {
    let full_budget = SearchBudget::default();
    let tiny_budget = SearchBudget {
        steps: 12,
        memory_bytes: 2048,
    };
    let memory_budget = |memory_bytes| SearchBudget {
        memory_bytes,
        ..full_budget
    };

    let small = |kind| (0..1500).map(move |seed| small_history_with(seed, kind));
    let rescaled_histories =
        (0..1000).map(|seed| rescaled(&small_history_with(seed, HistoryKind::creates_every(3, seed)), seed));
    let texts = || (0..1000).map(|seed| with_appends(&small_history(seed)));
    let contradictory = |contradiction| {
        (0..1000).flat_map(move |seed| {
            let original = contradictory_history(seed, contradiction);
            let rescaled_copy = rescaled(&original, seed);
            [original, rescaled_copy]
        })
    };

    let lines = [
        summarize("small", full_budget, small(HistoryKind::Any)),
        summarize("creates", full_budget, small(HistoryKind::Creates)),
        summarize("little budget", tiny_budget, small(HistoryKind::Any)),
        summarize("later", full_budget, rescaled_histories),
        summarize("texts", full_budget, texts()),
        summarize("few deletes", full_budget, contradictory(Contradiction::FewDeletes)),
        summarize(
            "repeated values",
            full_budget,
            contradictory(Contradiction::RepeatedValues),
        ),
        summarize(
            "little memory",
            memory_budget(420),
            contradictory(Contradiction::RepeatedValues),
        ),
        summarize("texts, little memory", memory_budget(400), texts()),
    ];
    lines.concat()
}

/// Returns the line of the table for generated histories with the given mix and number of distinct values.
fn summarize_generated_histories(mix: OperationMix, values: Option<u64>) -> String {
    let name = match values {
        Some(count) => format!("{mix:?} of {count} values"),
        None => format!("{mix:?} of unique values"),
    };
    let budget = SearchBudget {
        steps: 20_000,
        ..SearchBudget::default()
    };

    let histories = (0..36u64).map(|seed| {
        let config = GeneratorConfig {
            operations: 60,
            clients: 3 + seed as usize % 9,
            keys: 1 + seed as usize % 2,
            unknown_ppm: 60_000,
            mix,
            values,
            stale: seed % 3 > 0,
        };
        generate_history(config, seed)
    });
    summarize(&name, budget, histories)
}

#[test]
fn results_match_snapshot() {
    let mut table = summarize_small_histories();
    for mix in [
        OperationMix::ReadWrite,
        OperationMix::Cas,
        OperationMix::Deletes,
        OperationMix::Creates,
    ] {
        for values in [None, Some(4)] {
            table += &summarize_generated_histories(mix, values);
        }
    }

    assert_eq!(
        table,
        include_str!("output_snapshot.txt"),
        "the results changed; the new table is:\n{table}"
    );
}
