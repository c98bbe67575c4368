//! Every answer as it was: the verdict, the engine and its steps, the order or the witness, the sentence and the pictures.
//!
//! Much of a checker decides how much it searches and which of several proofs it gives. Neither makes an answer wrong, so brute force does not
//! notice a change. This does, prints the new table, and leaves it to a person whether the new answers are better.

use super::*;
use crate::history::columns::Label;
use crate::linearizability::generate::{Mix, Shape, generate};

/// Answers of one sort of history, in a line.
#[derive(Default)]
struct Answers {
    counts: [u32; 3],
    steps: u64,
    hash: u64,
}

impl Answers {
    fn add(&mut self, columns: &Columns, budget: Budget) {
        let report = check_columns(columns, Options { budget, ..Options::default() });
        self.counts[report.linearizable().map_or(2, usize::from)] += 1;
        self.steps += report.keys.iter().map(|key| key.steps).sum::<u64>();
        let mut text = format!("{report:?}{:?}", verify::confirms(columns, &report));
        for witness in report.witnesses() {
            for extent in [explain::Extent::Core, explain::Extent::All] {
                text += &explain::diagram(columns, witness, 90, true, extent);
                text += &explain::svg(columns, witness, extent);
            }
        }
        self.hash = rng::hash_bytes(self.hash, text.as_bytes());
    }

    fn line(&self, name: &str) -> String {
        let Answers { counts: [wrong, fine, unknown], steps, hash } = self;
        format!("{name}: {fine} linearizable, {wrong} not, {unknown} undecided, {steps} steps, {hash:016x}\n")
    }
}

/// The same history at times of another size, on a key that has a value at first.
fn later(columns: &Columns, seed: u64) -> Columns {
    let unit = [1_000, 300_000, 1_000_000, 250_000_007][seed as usize % 4];
    let moved = |ns: u64| if ns == NEVER_NS { ns } else { (ns + 1) * unit };
    let rows = columns.rows().map(|row| Row { start_ns: moved(row.start_ns), end_ns: moved(row.end_ns), ..row });
    let mut columns: Columns = rows.collect();
    columns.begin_with(&[(columns.keys[0], seed % 5)]);
    columns
}

/// The same history with texts for values, some of which are appended.
fn texts(columns: &Columns) -> Columns {
    let texts = ["a", "b", "ab", "ba", "aa", ""];
    let appended = |row: Row| match row.call {
        Call::Put(value) if value % 3 > 0 => Row { call: Call::Append(value % 2), ..row },
        _ => row,
    };
    let mut columns: Columns = columns.rows().map(appended).collect();
    columns.labels.values = (0..).zip(texts).map(|(at, text)| (at, Label::Text(text.into()))).collect();
    columns
}

#[test]
fn every_answer_is_as_it_was() {
    let (whole, little) = (Budget::default(), Budget { steps: 12, memory_bytes: 2048 });
    let mut found = String::new();
    let memory = |memory_bytes| Budget { memory_bytes, ..whole };
    for (name, creates, budget) in [("small", false, whole), ("creates", true, whole), ("little budget", false, little)]
    {
        let mut answers = Answers::default();
        (0..1500).for_each(|seed| answers.add(&small_of(seed, creates), budget));
        found += &answers.line(name);
    }
    let (mut moved, mut appended) = (Answers::default(), Answers::default());
    for seed in 0..1000 {
        moved.add(&later(&small_of(seed, seed % 3 == 0), seed), whole);
        appended.add(&texts(&small(seed)), whole);
    }
    found += &(moved.line("later") + &appended.line("texts"));
    for (name, repeats, budget) in
        [("few deletes", false, whole), ("repeated values", true, whole), ("little memory", true, memory(420))]
    {
        let mut answers = Answers::default();
        for seed in 0..1000 {
            answers.add(&contradictory(seed, repeats), budget);
            answers.add(&later(&contradictory(seed, repeats), seed), budget);
        }
        found += &answers.line(name);
    }
    let mut answers = Answers::default();
    (0..1000).for_each(|seed| answers.add(&texts(&small(seed)), memory(2600)));
    found += &answers.line("texts, little memory");
    for mix in [Mix::ReadWrite, Mix::Cas, Mix::Deletes, Mix::Creates] {
        for values in [None, Some(4)] {
            let mut answers = Answers::default();
            for seed in 0..36 {
                let (clients, keys, stale) = (3 + seed as usize % 9, 1 + seed as usize % 2, seed % 3 > 0);
                let shape = Shape { operations: 60, clients, keys, unknown_ppm: 60_000, mix, values, stale };
                answers.add(&generate(shape, seed), Budget { steps: 20_000, ..whole });
            }
            found += &answers
                .line(&format!("{mix:?} of {}", values.map_or("unique values".into(), |n| format!("{n} values"))));
        }
    }
    assert_eq!(found, include_str!("answers.txt"), "the new table:\n{found}");
}
