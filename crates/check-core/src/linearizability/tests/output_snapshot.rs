//! Snapshot test of the checker's full output: verdict, algorithm, step count, linearization or witness, explanation
//! and timelines.
//!
//! Much of the checker's code affects only how long the search takes and which of several valid proofs it returns, so a
//! comparison with brute force cannot detect changes to that code. This test does, and prints the new table so that a
//! reviewer can decide whether the change is an improvement.

use super::*;
use crate::history::columnar::InternedValue;
use crate::linearizability::history_generator::{GeneratorConfig, OperationMix, generate_history};

/// A summary of the results for one family of histories.
#[derive(Default)]
struct ResultSummary {
    counts: [u32; 3],
    steps: u64,
    hash: u64,
}

impl ResultSummary {
    fn add(&mut self, columns: &ColumnarHistory, budget: SearchBudget) {
        let report = check_columns(
            columns,
            CheckOptions {
                budget,
                ..CheckOptions::default()
            },
        );
        self.counts[report.is_linearizable().map_or(2, usize::from)] += 1;
        self.steps += report.keys.iter().map(|key| key.steps).sum::<u64>();
        let mut text = format!("{report:?}{:?}", verify::verify_report(columns, &report));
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
            counts: [invalid, valid, unknown],
            steps,
            hash,
        } = self;
        format!("{name}: {valid} linearizable, {invalid} not, {unknown} undecided, {steps} steps, {hash:016x}\n")
    }
}

/// Rescales the times of a history and gives its key an initial value.
fn rescaled(columns: &ColumnarHistory, seed: u64) -> ColumnarHistory {
    let unit = [1_000, 300_000, 1_000_000, 250_000_007][seed as usize % 4];
    let moved = |ns: u64| if ns == NEVER_NS { ns } else { (ns + 1) * unit };
    let rows = columns.rows().map(|row| OperationRow {
        start_ns: moved(row.start_ns),
        end_ns: moved(row.end_ns),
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

#[test]
fn results_match_snapshot() {
    let (full, tiny) = (
        SearchBudget::default(),
        SearchBudget {
            steps: 12,
            memory_bytes: 2048,
        },
    );
    let mut table = String::new();
    let memory = |memory_bytes| SearchBudget { memory_bytes, ..full };
    for (name, creates, budget) in [
        ("small", false, full),
        ("creates", true, full),
        ("little budget", false, tiny),
    ] {
        let mut summary = ResultSummary::default();
        (0..1500).for_each(|seed| summary.add(&small_history_with(seed, creates), budget));
        table += &summary.line(name);
    }
    let (mut moved, mut appended) = (ResultSummary::default(), ResultSummary::default());
    for seed in 0..1000 {
        moved.add(&rescaled(&small_history_with(seed, seed % 3 == 0), seed), full);
        appended.add(&with_appends(&small_history(seed)), full);
    }
    table += &(moved.line("later") + &appended.line("texts"));
    for (name, repeats, budget) in [
        ("few deletes", false, full),
        ("repeated values", true, full),
        ("little memory", true, memory(420)),
    ] {
        let mut summary = ResultSummary::default();
        for seed in 0..1000 {
            summary.add(&contradictory_history(seed, repeats), budget);
            summary.add(&rescaled(&contradictory_history(seed, repeats), seed), budget);
        }
        table += &summary.line(name);
    }
    let mut summary = ResultSummary::default();
    (0..1000).for_each(|seed| summary.add(&with_appends(&small_history(seed)), memory(400)));
    table += &summary.line("texts, little memory");
    for mix in [
        OperationMix::ReadWrite,
        OperationMix::Cas,
        OperationMix::Deletes,
        OperationMix::Creates,
    ] {
        for values in [None, Some(4)] {
            let mut summary = ResultSummary::default();
            for seed in 0..36 {
                let (clients, keys, stale) = (3 + seed as usize % 9, 1 + seed as usize % 2, seed % 3 > 0);
                let config = GeneratorConfig {
                    operations: 60,
                    clients,
                    keys,
                    unknown_ppm: 60_000,
                    mix,
                    values,
                    stale,
                };
                summary.add(&generate_history(config, seed), SearchBudget { steps: 20_000, ..full });
            }
            table += &summary.line(&format!(
                "{mix:?} of {}",
                values.map_or("unique values".into(), |n| format!("{n} values"))
            ));
        }
    }
    assert_eq!(
        table,
        include_str!("output_snapshot.txt"),
        "the results changed; the new table is:\n{table}"
    );
}
