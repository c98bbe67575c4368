//! Adapts a register to the exhaustive linearization search.
//!
//! Handles the cases that the zone algorithm cannot: repeated values, failed cas operations that do not report the
//! value found, deletes that report whether the key existed, and appends.

use super::exhaustive_search::{Interval, SearchMachine, SearchOutcome, search};
use super::minimize_violation;
use super::partition_by_key::PackedOp;
use super::string_state_interner::StringStates;
use super::{KeySearchResult, SearchBudget};
use crate::history::ColumnarHistory;

/// An operation's precondition on the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precondition {
    Any,
    Is(u32),
    Not(u32),
}

/// An operation's effect on the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Update {
    Keep,
    Set(u32),
    /// Appends the string with the given interned ID.
    Append(u64),
}

/// A register over interned values. State 0 represents absence.
struct Register<'a> {
    operations: Vec<(Precondition, Update)>,
    classes: Vec<u32>,
    required: Vec<bool>,
    /// The number of remaining required operations that observe each state, and the number of remaining operations that
    /// write each state.
    readers: Vec<u32>,
    writers: Vec<u32>,
    texts: Option<StringStates<'a>>,
}

impl<'a> Register<'a> {
    fn new(columns: &'a ColumnarHistory, operations: &[PackedOp]) -> Register<'a> {
        let appends = operations.iter().any(|operation| operation.effect.is_special());
        let mut texts = appends.then(|| StringStates::new(columns));
        let mut values: Vec<u64> =
            operations.iter().flat_map(|operation| [operation.observed, operation.written]).collect();
        values.sort_unstable();
        values.dedup();
        let mut number = |value: Option<u64>| match (value, &mut texts) {
            (value, Some(texts)) => texts.intern(value),
            (None, None) => 0,
            (Some(value), None) => {
                values.binary_search(&value).expect("every value should be in the sorted list") as u32 + 1
            }
        };
        number(None);
        let mut pairs = Vec::with_capacity(operations.len());
        for operation in operations {
            let effect = operation.effect;
            let precondition = if !effect.observes() {
                Precondition::Any
            } else {
                let seen = number((!effect.observes_absent()).then_some(operation.observed));
                if effect.is_negated() { Precondition::Not(seen) } else { Precondition::Is(seen) }
            };
            let change = if effect.is_special() {
                Update::Append(operation.written)
            } else if effect.writes() {
                Update::Set(number((!effect.writes_absent()).then_some(operation.written)))
            } else {
                Update::Keep
            };
            pairs.push((precondition, change));
        }
        let mut distinct = pairs.clone();
        distinct.sort_unstable();
        distinct.dedup();
        let class = |pair| distinct.binary_search(pair).expect("every pair should be in the sorted list") as u32;
        let classes = pairs.iter().map(class).collect();
        let required: Vec<bool> = operations.iter().map(|operation| !operation.effect.is_optional()).collect();
        let (mut readers, mut writers) = (vec![0; values.len() + 1], vec![0; values.len() + 1]);
        if !appends {
            for ((precondition, change), required) in pairs.iter().zip(&required) {
                if let (Precondition::Is(seen), true) = (precondition, required) {
                    readers[*seen as usize] += 1;
                }
                if let Update::Set(written) = change {
                    writers[*written as usize] += 1;
                }
            }
        }
        Register { operations: pairs, classes, required, readers, writers, texts }
    }

    fn update_counts(&mut self, operation: u32, increment: bool) {
        if self.texts.is_some() {
            return;
        }
        let step = |count: &mut u32| *count = if increment { *count + 1 } else { *count - 1 };
        let (precondition, change) = self.operations[operation as usize];
        if let (Precondition::Is(seen), true) = (precondition, self.required[operation as usize]) {
            step(&mut self.readers[seen as usize]);
        }
        if let Update::Set(written) = change {
            step(&mut self.writers[written as usize]);
        }
    }
}

impl SearchMachine for Register<'_> {
    fn initial(&self) -> u32 {
        0
    }

    fn step(&mut self, state: u32, operation: u32) -> Option<u32> {
        let (precondition, change) = self.operations[operation as usize];
        let fits = match precondition {
            Precondition::Any => true,
            Precondition::Is(seen) => state == seen,
            Precondition::Not(seen) => state != seen,
        };
        fits.then(|| match (change, &mut self.texts) {
            (Update::Set(written), _) => written,
            (Update::Append(text), Some(texts)) => texts.append(state, text),
            _ => state,
        })
    }

    fn is_read(&self, operation: u32) -> bool {
        self.operations[operation as usize].1 == Update::Keep
    }

    fn class(&self, operation: u32) -> u32 {
        self.classes[operation as usize]
    }

    fn may_leave(&self, state: u32, operation: u32) -> bool {
        if self.texts.is_some() {
            return true;
        }
        let (precondition, change) = self.operations[operation as usize];
        let own = u32::from(precondition == Precondition::Is(state) && self.required[operation as usize]);
        change == Update::Set(state) || self.readers[state as usize] == own || self.writers[state as usize] > 0
    }

    fn is_useful(&mut self, operation: u32, enabled: &[u32]) -> bool {
        // If the key has appends, a write can be useful without being observed, because a later append may extend its
        // value.
        let (None, Update::Set(written)) = (&self.texts, self.operations[operation as usize].1) else { return true };
        enabled.iter().any(|other| match self.operations[*other as usize].0 {
            Precondition::Is(seen) => seen == written && *other != operation,
            Precondition::Not(seen) => seen != written && *other != operation,
            Precondition::Any => false,
        })
    }

    fn bytes(&self) -> usize {
        self.texts.as_ref().map_or(0, StringStates::bytes)
    }

    fn on_linearize(&mut self, operation: u32) {
        self.update_counts(operation, false);
    }

    fn on_backtrack(&mut self, operation: u32) {
        self.update_counts(operation, true);
    }
}

/// Runs the search on one key. The resulting linearization or conflict refers to indices into `operations`.
pub(super) fn decide(columns: &ColumnarHistory, operations: &[PackedOp], budget: SearchBudget) -> KeySearchResult {
    let retained = relevant_indices(operations);
    let chosen: Vec<PackedOp> = retained.iter().map(|at| operations[*at as usize]).collect();
    let to_original = |order: Vec<u32>| -> Vec<u32> { order.into_iter().map(|at| retained[at as usize]).collect() };
    let (outcome, mut steps) = run_search(columns, &chosen, budget);
    let verdict = match outcome {
        SearchOutcome::BudgetExhausted => Ok(None),
        SearchOutcome::Linearizable(order) => Ok(Some(to_original(order))),
        SearchOutcome::NotLinearizable => {
            // Limit the explanation to several times the cost of the verdict.
            let mut remaining = SearchBudget { steps: 10 * steps.max(20_000), ..budget };
            let granted = remaining.steps;
            let conflict = minimize_violation::minimize(&chosen, |subset| {
                let (outcome, cost) = run_search(columns, subset, remaining);
                remaining.steps = remaining.steps.saturating_sub(cost);
                match outcome {
                    SearchOutcome::NotLinearizable => Some(true),
                    SearchOutcome::Linearizable(_) => Some(false),
                    SearchOutcome::BudgetExhausted => None,
                }
            });
            steps += granted - remaining.steps;
            Err(conflict.map_operations(&|at| retained[at as usize]))
        }
    };
    KeySearchResult { verdict, steps }
}

fn run_search(columns: &ColumnarHistory, operations: &[PackedOp], budget: SearchBudget) -> (SearchOutcome, u64) {
    let interval = |operation: &PackedOp| Interval::new(operation.start, operation.end, operation.effect.is_optional());
    let intervals: Vec<Interval> = operations.iter().map(interval).collect();
    search(&mut Register::new(columns, operations), &intervals, budget)
}

/// Returns the indices of all operations except indeterminate writes that nothing could have observed.
fn relevant_indices(operations: &[PackedOp]) -> Vec<u32> {
    let keep_all = operations.iter().any(|operation| operation.effect.is_negated() || operation.effect.is_special());
    let value = |absent: bool, value: u64| (!absent).then_some(value);
    let mut seen: Vec<Option<u64>> = operations
        .iter()
        .filter(|operation| operation.effect.observes())
        .map(|operation| value(operation.effect.observes_absent(), operation.observed))
        .collect();
    seen.sort_unstable();
    seen.dedup();
    let useful = |operation: &PackedOp| {
        let written = value(operation.effect.writes_absent(), operation.written);
        keep_all || !operation.effect.is_optional() || seen.binary_search(&written).is_ok()
    };
    (0..operations.len() as u32).filter(|at| useful(&operations[*at as usize])).collect()
}
