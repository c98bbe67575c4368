//! Adapts a register to the exhaustive linearization search.
//!
//! Handles the cases that the zone algorithm cannot: repeated values, failed cas operations that do not report the
//! value found, deletes that report whether the key existed, and ambiguous appends.

use super::exhaustive_search::{Interval, SearchMachine, SearchOutcome, search};
use super::minimize_violation;
use super::partition_by_key::PackedOp;
use super::prefix_graph::{ABSENT, Edge};
use super::violation_witness::Conflict;
use super::{KeySearchResult, SearchBudget};
use crate::history::columnar::InternTable;
use std::collections::BTreeMap;
use tiny_sort::stable::sort;

/// On a key with appends, the value that represents every string that is not a prefix of an observed value.
pub(super) const UNOBSERVABLE: u64 = u64::MAX;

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
    /// Appends the given piece.
    Append(u64),
}

/// The sorted values of a register, which determine the numbers of its states.
struct States {
    values: Vec<u64>,
}

impl States {
    fn new(operations: &[PackedOp], edges: &[Edge]) -> States {
        let nodes = edges.iter().flat_map(|edge| [edge.from as u64, edge.to as u64]);
        let values = operations
            .iter()
            .flat_map(|operation| [operation.observed, operation.written]);
        let mut values: Vec<u64> = values.chain(nodes).chain([UNOBSERVABLE]).collect();
        values.sort_unstable();
        values.dedup();
        States { values }
    }

    /// Returns the number of states, including absence.
    fn len(&self) -> usize {
        self.values.len() + 1
    }

    fn of_value(&self, value: Option<u64>) -> u32 {
        let Some(value) = value else {
            return 0;
        };
        let position = self
            .values
            .binary_search(&value)
            .expect("every value should be in the sorted list");
        position as u32 + 1
    }

    fn of_node(&self, node: usize) -> u32 {
        self.of_value((node != ABSENT).then_some(node as u64))
    }

    fn transition(&self, operation: &PackedOp) -> Transition {
        let precondition = match operation.observed_value() {
            None => Precondition::Any,
            Some(value) if operation.effect.is_negated() => Precondition::Not(self.of_value(value)),
            Some(value) => Precondition::Is(self.of_value(value)),
        };
        let change = match operation.written_value() {
            None => Update::Keep,
            Some(_) if operation.is_append() => Update::Append(operation.written),
            Some(value) => Update::Set(self.of_value(value)),
        };
        Transition { precondition, change }
    }
}

/// An operation in terms of states.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Transition {
    precondition: Precondition,
    change: Update,
}

/// Returns a number for each of `transitions`, which is the same for equal ones.
fn equivalence_classes(transitions: &[Transition]) -> Vec<u32> {
    let mut distinct = transitions.to_vec();
    distinct.sort_unstable();
    distinct.dedup();

    let class = |transition| distinct.partition_point(|other| other < transition) as u32;
    transitions.iter().map(class).collect()
}

/// A register over interned values. State 0 represents absence.
struct Register {
    operations: Vec<Transition>,
    classes: Vec<u32>,
    required: Vec<bool>,
    /// The number of remaining required operations that observe each state, and the number of remaining operations that
    /// write each state.
    readers: Vec<u32>,
    writers: Vec<u32>,
    /// The result of appending a piece to a state, unless it is unobservable.
    appended: BTreeMap<(u32, u64), u32>,
    /// The state of [`UNOBSERVABLE`].
    unobservable: u32,
    /// Whether an operation reveals only which value the key did not hold.
    has_negations: bool,
}

impl Register {
    /// Creates a register on which none of `operations` is linearized yet. `edges` gives the results of appends.
    fn new(operations: &[PackedOp], edges: &[Edge]) -> Register {
        let states = States::new(operations, edges);
        let transitions: Vec<Transition> = operations.iter().map(|op| states.transition(op)).collect();
        let mut register = Register {
            classes: equivalence_classes(&transitions),
            operations: transitions,
            required: operations
                .iter()
                .map(|operation| !operation.effect.is_optional())
                .collect(),
            readers: vec![0; states.len()],
            writers: vec![0; states.len()],
            appended: BTreeMap::new(),
            unobservable: states.of_value(Some(UNOBSERVABLE)),
            has_negations: operations.iter().any(|operation| operation.effect.is_negated()),
        };

        for edge in edges {
            let from = states.of_node(edge.from);
            let to = states.of_node(edge.to);
            register.appended.insert((from, edge.piece as u64), to);
            // An append is not tied to one result, so it counts as a writer throughout the search.
            register.writers[to as usize] = 1;
        }

        // Count the remaining readers and writers of each state.
        for operation in 0..operations.len() as u32 {
            register.update_counts(operation, |count| *count += 1);
        }
        register
    }

    fn apply(&self, state: u32, change: Update) -> u32 {
        match change {
            Update::Keep => state,
            Update::Set(written) => written,
            Update::Append(piece) => self.appended.get(&(state, piece)).copied().unwrap_or(self.unobservable),
        }
    }

    /// Applies `step` to the counts of readers and writers that include `operation`.
    fn update_counts(&mut self, operation: u32, step: impl Fn(&mut u32)) {
        let Transition { precondition, change } = self.operations[operation as usize];
        if let Precondition::Is(seen) = precondition
            && self.required[operation as usize]
        {
            step(&mut self.readers[seen as usize]);
        }
        if let Update::Set(written) = change {
            step(&mut self.writers[written as usize]);
        }
    }
}

impl SearchMachine for Register {
    fn initial(&self) -> u32 {
        0
    }

    fn step(&mut self, state: u32, operation: u32) -> Option<u32> {
        let Transition { precondition, change } = self.operations[operation as usize];
        let fits = match precondition {
            Precondition::Any => true,
            Precondition::Is(seen) => state == seen,
            Precondition::Not(seen) => state != seen,
        };
        fits.then(|| self.apply(state, change))
    }

    fn is_read(&self, operation: u32) -> bool {
        self.operations[operation as usize].change == Update::Keep
    }

    fn class(&self, operation: u32) -> u32 {
        self.classes[operation as usize]
    }

    fn may_leave(&self, state: u32, operation: u32) -> bool {
        let Transition { precondition, change } = self.operations[operation as usize];
        let is_reader = precondition == Precondition::Is(state) && self.required[operation as usize];
        let readers = self.readers[state as usize];
        let other_readers = if is_reader { readers - 1 } else { readers };

        change == Update::Set(state) || other_readers == 0 || self.writers[state as usize] > 0
    }

    fn is_useful(&mut self, state: u32, operation: u32, enabled: &[u32]) -> bool {
        let result = self.apply(state, self.operations[operation as usize].change);
        let uses_result = |other: Transition| match (other.precondition, other.change) {
            (Precondition::Is(seen), _) => seen == result,
            (Precondition::Not(seen), _) => seen != result,
            (Precondition::Any, Update::Append(piece)) => {
                self.has_negations || self.appended.contains_key(&(result, piece))
            }
            (Precondition::Any, _) => false,
        };
        enabled
            .iter()
            .filter(|other| **other != operation)
            .any(|other| uses_result(self.operations[*other as usize]))
    }

    fn on_linearize(&mut self, operation: u32) {
        self.update_counts(operation, |count| *count -= 1);
    }

    fn on_backtrack(&mut self, operation: u32) {
        self.update_counts(operation, |count| *count += 1);
    }
}

/// A function that checks some operations within a budget. Returns the outcome and the number of search steps.
type Check<'a> = &'a dyn Fn(&[PackedOp], SearchBudget) -> (SearchOutcome, u64);

/// Runs the search on a key without appends. The resulting linearization or conflict refers to indices into
/// `operations`.
pub(super) fn decide(interned: &InternTable, operations: &[PackedOp], budget: SearchBudget) -> KeySearchResult {
    decide_with(interned, operations, budget, &|subset, budget| {
        run_search(subset, &[], budget)
    })
}

/// Checks one key with `check`, and uses it again to minimize a violation. The resulting linearization or conflict
/// refers to indices into `operations`.
pub(super) fn decide_with(
    interned: &InternTable,
    operations: &[PackedOp],
    budget: SearchBudget,
    check: Check,
) -> KeySearchResult {
    let original_indices = relevant_indices(operations);
    let relevant: Vec<PackedOp> = original_indices
        .iter()
        .map(|index| operations[*index as usize])
        .collect();
    let to_original = |index: u32| original_indices[index as usize];

    let (outcome, mut steps) = check(&relevant, budget);
    let verdict = match outcome {
        SearchOutcome::BudgetExhausted => Ok(None),
        SearchOutcome::Linearizable(order) => Ok(Some(order.into_iter().map(to_original).collect())),
        SearchOutcome::NotLinearizable => {
            // Limit the explanation to several times the cost of the verdict.
            let explanation_budget = SearchBudget {
                steps: 10 * steps.max(20_000),
                ..budget
            };
            let (conflict, explanation_steps) = minimize_within(interned, &relevant, explanation_budget, check);
            steps += explanation_steps;
            Err(conflict.map_operations(&to_original))
        }
    };
    KeySearchResult { verdict, steps }
}

/// Minimizes a violation, with one `budget` for all calls of `check`. Returns the conflict and the steps spent.
fn minimize_within(
    interned: &InternTable,
    operations: &[PackedOp],
    budget: SearchBudget,
    check: Check,
) -> (Conflict, u64) {
    let mut remaining = budget;
    let conflict = minimize_violation::minimize(interned, operations, |subset| {
        let (outcome, cost) = check(subset, remaining);
        remaining.steps = remaining.steps.saturating_sub(cost);
        match outcome {
            SearchOutcome::NotLinearizable => Some(true),
            SearchOutcome::Linearizable(_) => Some(false),
            SearchOutcome::BudgetExhausted => None,
        }
    });
    (conflict, budget.steps - remaining.steps)
}

/// Searches for a linearization. If there are appends, the values must be the nodes of `edges`, and an append's value
/// must be its piece.
pub(super) fn run_search(operations: &[PackedOp], edges: &[Edge], budget: SearchBudget) -> (SearchOutcome, u64) {
    let interval = |operation: &PackedOp| Interval::new(operation.start, operation.end, operation.effect.is_optional());
    let intervals: Vec<Interval> = operations.iter().map(interval).collect();
    search(&mut Register::new(operations, edges), &intervals, budget)
}

/// Returns the indices of all operations except indeterminate writes that nothing could have observed.
fn relevant_indices(operations: &[PackedOp]) -> Vec<u32> {
    let keep_all = operations
        .iter()
        .any(|operation| operation.effect.is_negated() || operation.effect.is_special());
    let mut seen: Vec<Option<u64>> = operations.iter().filter_map(PackedOp::observed_value).collect();
    sort(&mut seen);
    seen.dedup();

    let useful = |operation: &PackedOp| {
        let written = operation.written_value().flatten();
        keep_all || !operation.effect.is_optional() || seen.binary_search(&written).is_ok()
    };
    (0..operations.len() as u32)
        .filter(|at| useful(&operations[*at as usize]))
        .collect()
}
