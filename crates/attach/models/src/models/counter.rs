//! The counter model: a number that starts at 0, with adds and reads.
//!
//! A read must return a total between two bounds. The lower bound is the sum of the adds acknowledged before the read
//! was invoked. The upper bound is the sum of the adds invoked before the read completed. Jepsen's `counter` checker
//! tests only this.
//!
//! If every add is an increment by one, linearizability reduces to interval matching. The `n`th add must take effect
//! within a time window: after every read that returned less than `n` was invoked, and before any read that returned
//! `n` or more completed. The windows move forward in time as `n` grows, so each add fits a contiguous range of
//! windows. Greedily assigning each window to the add whose range ends first finds a linearization, if one exists, in
//! O(n log n) time (Glover, "Maximum matching in a convex bipartite graph", Naval Research Logistics 14(3), 1967).
//! Histories with other amounts are left to the search, because subset sum is NP-complete.
//!
//! An add may return the previous total or the new total. The counter held that total while the add was in flight, so
//! the add also counts as a read. A contradiction among these reads is a violation. If there is no contradiction, the
//! search decides.

use super::ConsistencyModel;
use super::check_by_model_name::{
    KeyEvents, NamedModel, are_read_results, has_distinct_adds, has_plain_acknowledgements, named,
};
use super::fallback_search::{self, IndexedCall};
use super::operation_intervals::OperationTimeline;
use crate::history::formats::{Edn, FormatError, RawOperation};
use schism_checks::history::columnar::CompletionType;
use schism_checks::linearizability::SearchBudget;
use schism_checks::linearizability::sequential_model::{Invocation, Model, ModelVerdict, ViolationEvidence};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use tiny_sort::stable::{sort, sort_by_key};

/// A model of a counter that starts at 0 and only increases.
///
/// A response is the total after the operation, or `None` for an add whose total the service does not report.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counter;

/// A request to a [`Counter`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CounterOp {
    /// Adds the given amount.
    Add(u64),
    /// Reads the total.
    Read,
}

impl Model for Counter {
    type State = u64;
    type Op = CounterOp;
    type Ret = Option<u64>;

    fn initial(&self) -> u64 {
        0
    }

    fn step(&self, total: &u64, op: &CounterOp, ret: Option<&Option<u64>>) -> Option<u64> {
        let after = match op {
            CounterOp::Add(amount) => total + amount,
            CounterOp::Read => *total,
        };
        let has_no_total = matches!(op, CounterOp::Add(_)) && ret == Some(&None);
        (has_no_total || ret.is_none_or(|result| *result == Some(after))).then_some(after)
    }

    fn is_permanently_illegal(&self, total: &u64, op: &CounterOp, ret: &Option<u64>) -> bool {
        let added = if let CounterOp::Add(amount) = op { *amount } else { 0 };
        ret.is_some_and(|result| result < total + added)
    }

    fn is_read(&self, op: &CounterOp) -> bool {
        matches!(op, CounterOp::Read)
    }

    fn fast_check(
        &self,
        history: &[Invocation<&CounterOp, &Option<u64>>],
        budget: SearchBudget,
    ) -> Option<ModelVerdict> {
        let history: Vec<_> = history.iter().map(to_signed).collect::<Option<_>>()?;
        let timeline = OperationTimeline::new(&history);
        let counter = CounterHistory::from_typed(&timeline, &history);
        if counter.reads.is_empty() || counter.overflows() {
            return None;
        }
        Some(counter.decide(budget))
    }
}

/// Converts an operation of a [`Counter`] to one of a [`PnCounter`], or returns `None` if the search must check it.
fn to_signed(call: &Invocation<&CounterOp, &Option<u64>>) -> Option<Invocation<PnCounterOp, Option<i64>>> {
    let (op, ret) = match (*call.op, call.ret) {
        (CounterOp::Add(amount), None) => (PnCounterOp::Add(amount.try_into().ok()?), None),
        (CounterOp::Add(amount), Some(None)) => (PnCounterOp::Add(amount.try_into().ok()?), Some(None)),
        (CounterOp::Read, None) => (PnCounterOp::Read, None),
        (CounterOp::Read, Some(&Some(total))) => (PnCounterOp::Read, Some(Some(total.try_into().ok()?))),
        // The search is fast if adds return totals, because these determine their order.
        _ => return None,
    };
    Some(call.with_call(op, ret))
}

/// A model of a counter that can also be decremented. It is checked by search, or for eventual consistency.
#[derive(Debug, Clone, Copy, Default)]
pub struct PnCounter {
    /// The least amount that the clients of a run add. It is at most 0, and does not affect the checks.
    pub min_amount: i64,
}

/// A request to a [`PnCounter`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PnCounterOp {
    /// Adds the given amount, which may be negative.
    Add(i64),
    /// Reads the total.
    Read,
}

impl Model for PnCounter {
    type State = i64;
    type Op = PnCounterOp;
    type Ret = Option<i64>;

    fn initial(&self) -> i64 {
        0
    }

    fn step(&self, total: &i64, op: &PnCounterOp, ret: Option<&Option<i64>>) -> Option<i64> {
        match (op, ret) {
            (PnCounterOp::Add(delta), None | Some(None)) => total.checked_add(*delta),
            (PnCounterOp::Add(delta), Some(result)) => {
                result.filter(|result| total.checked_add(*delta) == Some(*result))
            }
            (PnCounterOp::Read, _) => ret.is_none_or(|result| *result == Some(*total)).then_some(*total),
        }
    }

    fn is_read(&self, op: &PnCounterOp) -> bool {
        *op == PnCounterOp::Read
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "counter",
    description: "a counter",
    consistency_models: ConsistencyModel::LINEARIZABLE_OR_EVENTUAL,
    operations: &["add", "read"],
    is_unambiguous,
    check_events,
};

fn is_unambiguous(operations: &[RawOperation]) -> bool {
    let is_number = |add: &RawOperation| {
        let has_plain_result = matches!(add.result, Edn::Nil | Edn::Bool(true) | Edn::Integer(_));
        matches!(add.update_value(), Edn::Integer(_)) && (has_plain_result || add.completion != CompletionType::Ok)
    };
    if !named(operations, "add").any(is_number) {
        return false;
    }

    are_read_results(operations, |result| matches!(result, Edn::Integer(_)))
        .unwrap_or_else(|| has_plain_acknowledgements(operations, "add") && !has_distinct_adds(operations))
}

/// An operation's index, with the amount that it added or the total that it read.
#[derive(Clone, Copy)]
struct IndexedAmount {
    op_id: usize,
    amount: i64,
}

/// Returns the amount of the operation `op_id`, if it is among `amounts`, which are sorted by index.
fn amount_of(amounts: &[IndexedAmount], op_id: usize) -> Option<i64> {
    let position = amounts.binary_search_by_key(&op_id, |entry| entry.op_id).ok()?;
    Some(amounts[position].amount)
}

/// A read, with the least and the greatest total that it may return.
struct BoundedRead {
    op_id: usize,
    sum: i64,
    min: i64,
    max: i64,
}

impl BoundedRead {
    fn is_within_bounds(&self) -> bool {
        (self.min..=self.max).contains(&self.sum)
    }
}

/// The total that an add returns, if it returns one.
#[derive(Clone, Copy)]
enum ReturnedTotal {
    Previous,
    New,
}

#[derive(Clone)]
struct CounterHistory<'a> {
    timeline: &'a OperationTimeline<'a>,
    adds: Vec<IndexedAmount>,
    /// The reads, including adds that returned a total.
    reads: Vec<IndexedAmount>,
    /// The indices of the adds that returned a total, in ascending order.
    adds_with_total: Vec<usize>,
}

fn check_events(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    let counter = CounterHistory::from_events(events)?;
    if counter.reads.is_empty() {
        return Ok(ModelVerdict::Inconclusive("the counter was never read".to_owned()));
    }
    if events.consistency == ConsistencyModel::Eventual {
        return Ok(counter.check_eventual(events, budget));
    }

    let verdict = counter.decide(budget);
    let ModelVerdict::Invalid(mut evidence) = verdict else {
        return Ok(verdict);
    };
    if let Some(reason) = find_ambiguous_result(events, &counter, budget) {
        return Ok(ModelVerdict::Inconclusive(reason));
    }

    // Tell the user if another initial value would make the history valid.
    if let Some(initial) = counter.infer_initial_value(budget) {
        let weaker_model = format!(
            "a counter that started at {initial} (to declare this, start the history with an add of {initial})"
        );
        for item in &mut evidence {
            item.explained_by = Some(weaker_model.clone());
        }
    }
    Ok(ModelVerdict::Invalid(evidence))
}

/// Returns the reason why a violation may only be due to reading the result of an add in the wrong way.
fn find_ambiguous_result(events: &KeyEvents, counter: &CounterHistory, budget: SearchBudget) -> Option<String> {
    if events.history.returns_totals
        && let Some(alternative) = counter.without_totals(events)
        && alternative.decide(budget) == ModelVerdict::Valid
    {
        return Some(
            "an inc returned 1, but it is unclear whether that is the amount added or the new total".to_owned(),
        );
    }

    let lacks_amount =
        |add: &RawOperation| &*add.f == "add" && add.argument == Edn::Nil && add.completion == CompletionType::Ok;
    let op_id = events.operations.iter().position(|add| lacks_amount(add))?;
    let client = events.describe(op_id);
    Some(format!(
        "{client} invoked an add without an amount, so its result could be either the amount added or the total"
    ))
}

/// Returns `true` if the results of adds are totals. Some services return the amount added instead, so at least one add
/// must return something else.
fn adds_return_totals(events: &KeyEvents) -> bool {
    let returns_other_number = |add: &&RawOperation| {
        let is_number = matches!((&add.argument, &add.result), (Edn::Integer(_), Edn::Integer(_)));
        &*add.f == "add" && add.completion == CompletionType::Ok && is_number && add.result != add.argument
    };
    events.history.returns_totals || events.operations.iter().any(returns_other_number)
}

/// Prefix sums of amounts, ordered by time.
struct PrefixSums {
    /// Each instant with the sum up to it.
    sums: Vec<(u64, i64)>,
}

impl PrefixSums {
    fn new(amounts: impl Iterator<Item = (u64, i64)>) -> PrefixSums {
        let mut sums: Vec<(u64, i64)> = amounts.collect();
        sort(&mut sums);

        let mut sum = 0i64;
        for (_, number) in &mut sums {
            sum = sum.saturating_add(*number);
            *number = sum;
        }
        PrefixSums { sums }
    }

    /// Returns the sum of all amounts before `instant`.
    fn before(&self, instant: u64) -> i64 {
        let count = self.sums.partition_point(|(time, _)| *time < instant);
        self.sums[..count].last().map_or(0, |(_, sum)| *sum)
    }
}

impl<'a> CounterHistory<'a> {
    fn new(timeline: &'a OperationTimeline<'a>) -> CounterHistory<'a> {
        CounterHistory {
            timeline,
            adds: Vec::new(),
            reads: Vec::new(),
            adds_with_total: Vec::new(),
        }
    }

    /// Collects the adds and acknowledged reads of a typed history. Totals returned by adds are ignored.
    fn from_typed(
        timeline: &'a OperationTimeline<'a>,
        history: &[Invocation<PnCounterOp, Option<i64>>],
    ) -> CounterHistory<'a> {
        let mut counter = CounterHistory::new(timeline);
        for (op_id, call) in history.iter().enumerate() {
            match (call.op, call.ret.flatten()) {
                (PnCounterOp::Add(0), _) | (PnCounterOp::Read, None) => {}
                (PnCounterOp::Add(amount), _) => counter.adds.push(IndexedAmount { op_id, amount }),
                (PnCounterOp::Read, Some(amount)) => counter.reads.push(IndexedAmount { op_id, amount }),
            }
        }
        counter
    }

    /// Collects the adds that may have changed the total, and the acknowledged reads.
    fn from_events(events: &'a KeyEvents<'a>) -> Result<CounterHistory<'a>, FormatError> {
        let returns_totals = adds_return_totals(events);
        let mut counter = CounterHistory::new(events);
        for op_id in events.not_failed() {
            let operation = events.operations[op_id];
            if &*operation.f == "add" {
                counter.push_add(events, op_id)?;
                if returns_totals && events.is_ok(op_id) {
                    counter.push_returned_total(op_id, &operation.result);
                }
            } else if events.is_ok(op_id) {
                counter.push_read(events, op_id)?;
            }
        }

        match counter.adds.first() {
            Some(add) if counter.overflows() => {
                events.reject(add.op_id, "the amounts added to this counter exceed 2^63")
            }
            _ => Ok(counter),
        }
    }

    fn push_add(&mut self, events: &KeyEvents, op_id: usize) -> Result<(), FormatError> {
        match events.operations[op_id].update_value() {
            Edn::Integer(0) => {}
            &Edn::Integer(amount) => self.adds.push(IndexedAmount { op_id, amount }),
            other => return events.reject_value(op_id, "an integer amount to add", other),
        }
        Ok(())
    }

    /// Records the add `op_id` as a read too, if its `result` is a total.
    fn push_returned_total(&mut self, op_id: usize, result: &Edn) {
        if let Edn::Integer(amount) = *result {
            self.reads.push(IndexedAmount { op_id, amount });
            self.adds_with_total.push(op_id);
        }
    }

    fn push_read(&mut self, events: &KeyEvents, op_id: usize) -> Result<(), FormatError> {
        let amount = match &events.operations[op_id].result {
            Edn::Integer(sum) => *sum,
            // The counter may be absent before the first add.
            Edn::Nil => 0,
            other => return events.reject_value(op_id, "a counter read to return an integer", other),
        };
        self.reads.push(IndexedAmount { op_id, amount });
        Ok(())
    }

    fn overflows(&self) -> bool {
        self.adds
            .iter()
            .try_fold(0i64, |sum, add| sum.checked_add(add.amount.checked_abs()?))
            .is_none()
    }

    fn returned_total(&self, op_id: usize) -> bool {
        self.adds_with_total.binary_search(&op_id).is_ok()
    }

    /// Returns a copy of the history in which adds return their amounts instead of totals. Returns `None` if any add's
    /// result differs from its amount.
    fn without_totals(&self, events: &KeyEvents) -> Option<CounterHistory<'a>> {
        let (results, reads): (Vec<IndexedAmount>, Vec<IndexedAmount>) =
            self.reads.iter().partition(|read| self.returned_total(read.op_id));
        let are_repeated = results
            .iter()
            .all(|result| events.operations[result.op_id].argument == Edn::Integer(result.amount));
        are_repeated.then(|| CounterHistory {
            reads,
            adds_with_total: Vec::new(),
            ..self.clone()
        })
    }

    /// Returns a non-default initial value that would make the history linearizable, if there is one.
    fn infer_initial_value(&self, budget: SearchBudget) -> Option<i64> {
        let first = self.reads.iter().min_by_key(|read| self.timeline.end(read.op_id))?;
        // Only a read that precedes all adds observes the initial value.
        let first_end = self.timeline.end(first.op_id);
        if self.adds.iter().any(|add| self.timeline.start(add.op_id) < first_end) {
            return None;
        }

        let mut shifted = self.clone();
        for read in &mut shifted.reads {
            read.amount = read.amount.checked_sub(first.amount)?;
        }
        (shifted.decide(budget) == ModelVerdict::Valid).then_some(first.amount)
    }

    /// Returns whether the distinct sums of indeterminate adds could exceed the memory budget.
    fn has_too_many_sums(&self, budget: SearchBudget) -> bool {
        const BYTES_PER_SUM: u64 = 32;

        // Both the range of the sums and the number of subsets limit how many there are.
        let unknown = self.adds.iter().filter(|add| !self.timeline.is_ok(add.op_id));
        let range: u64 = unknown.clone().map(|add| add.amount.unsigned_abs()).sum();
        let subsets = 2u64.saturating_pow(unknown.count() as u32);
        range.min(subsets) > budget.memory_bytes as u64 / BYTES_PER_SUM
    }

    /// Checks the events for eventual consistency, unless the distinct sums could exceed the memory budget.
    fn check_eventual(&self, events: &KeyEvents, budget: SearchBudget) -> ModelVerdict {
        if self.has_too_many_sums(budget) {
            return ModelVerdict::Inconclusive(fallback_search::BUDGET_EXHAUSTED.to_owned());
        }

        // The totals that adds return are ignored.
        let mut counter = self.clone();
        counter.reads.retain(|read| !self.returned_total(read.op_id));
        events.check_eventual(&PnCounter::default(), counter.calls(ReturnedTotal::New))
    }

    /// Checks linearizability: first the bounds of each read, and then the order of the operations.
    fn decide(&self, budget: SearchBudget) -> ModelVerdict {
        if let Some(evidence) = self.out_of_bounds() {
            return ModelVerdict::Invalid(vec![ViolationEvidence {
                explained_by: self.weaker_model(),
                ..evidence
            }]);
        }

        // Every read is within its bounds, so a violation of the order still satisfies Jepsen's weaker model.
        let mut verdict = self.check_order(budget);
        if let ModelVerdict::Invalid(evidence) = &mut verdict {
            let weaker_model = "a counter whose reads only have to lie between the acknowledged and the attempted adds \
                                (Jepsen's counter)";
            for item in evidence {
                item.explained_by = Some(weaker_model.to_owned());
            }
        }
        verdict
    }

    /// Checks a history whose reads are within their bounds. Increments by one need no search, unless they return
    /// totals.
    fn check_order(&self, budget: SearchBudget) -> ModelVerdict {
        if self.adds.iter().all(|add| add.amount == 1) {
            if let Some(evidence) = self.order_violation() {
                return ModelVerdict::Invalid(vec![evidence]);
            }
            if self.adds_with_total.is_empty() {
                return ModelVerdict::Valid;
            }
        }
        self.search(budget)
    }

    /// Returns each read with the least and the greatest total that `consistency` allows it to return.
    fn bounds(&self, consistency: ConsistencyModel) -> impl Iterator<Item = BoundedRead> {
        let timeline = self.timeline;
        let possible_from = |add: &IndexedAmount| (timeline.start(add.op_id), add.amount);
        let required_from = |add: &IndexedAmount| match consistency {
            ConsistencyModel::Linearizable => (timeline.end(add.op_id), add.amount),
            // No read is ever required to include the add.
            ConsistencyModel::Eventual => (u64::MAX, add.amount),
        };

        let increments = || self.adds.iter().filter(|add| add.amount > 0);
        let decrements = || self.adds.iter().filter(|add| add.amount < 0);
        let possible_increments = PrefixSums::new(increments().map(possible_from));
        let required_increments = PrefixSums::new(increments().map(required_from));
        let possible_decrements = PrefixSums::new(decrements().map(possible_from));
        let required_decrements = PrefixSums::new(decrements().map(required_from));

        // A read includes the adds that must be visible at its start, and may include those invoked before its end.
        self.reads.iter().map(move |read| {
            let start = timeline.start(read.op_id);
            let end = timeline.end(read.op_id);
            BoundedRead {
                op_id: read.op_id,
                sum: read.amount,
                min: required_increments
                    .before(start)
                    .saturating_add(possible_decrements.before(end)),
                max: possible_increments
                    .before(end)
                    .saturating_add(required_decrements.before(start)),
            }
        })
    }

    /// Finds the first read that is outside its bounds.
    fn out_of_bounds(&self) -> Option<ViolationEvidence> {
        let BoundedRead { op_id, sum, min, max } = self
            .bounds(ConsistencyModel::Linearizable)
            .find(|read| !read.is_within_bounds())?;

        let read = self.describe_read(op_id);
        let message = if sum < min {
            format!("{read} {sum}, but the adds acknowledged before its invocation sum to at least {min}")
        } else {
            format!("{read} {sum}, but the adds invoked before its completion sum to at most {max}")
        };
        Some(ViolationEvidence::new(message, &[op_id]))
    }

    /// Returns a description of the eventually consistent counter model if the history satisfies that model. The model
    /// requires that no read exceeds the sum of the attempted adds, and that the last read is correct.
    fn weaker_model(&self) -> Option<String> {
        let last = self
            .bounds(ConsistencyModel::Linearizable)
            .max_by_key(|read| self.timeline.end(read.op_id))?;
        let mut reads = self.bounds(ConsistencyModel::Eventual);
        let holds = last.is_within_bounds() && reads.all(|read| read.is_within_bounds());
        holds.then(|| {
            "an eventually consistent counter: the last read is correct (see --consistency eventual)".to_owned()
        })
    }

    /// Describes a read, for example `client 3 (line 12) read`.
    fn describe_read(&self, op_id: usize) -> String {
        let verb = if self.returned_total(op_id) { "received" } else { "read" };
        format!("{} {verb}", self.timeline.describe(op_id))
    }

    /// Finds two reads whose difference is inconsistent with the adds between them. Requires that every add is an
    /// increment by one.
    fn order_violation(&self) -> Option<ViolationEvidence> {
        let windows = Windows::new(self.timeline, &self.reads);
        if let Some(position) = (1..=windows.max).find(|position| windows.start(*position) > windows.end(*position)) {
            let higher = windows.first_completed[position]?;
            let lower = windows.last_invoked[position - 1]?;
            return Some(self.non_monotonic_reads(higher, lower));
        }

        let Positions { first, last } = windows.assign(&self.adds).err()?;
        let earlier = windows.first_completed[first - 1].expect("a read should have returned the greatest total");
        let later = windows.last_invoked[last].expect("only a read should limit the positions of an add");
        Some(self.too_many_between(earlier, later))
    }

    fn sum(&self, read: usize) -> i64 {
        amount_of(&self.reads, read).unwrap_or(0)
    }

    fn non_monotonic_reads(&self, first: usize, second: usize) -> ViolationEvidence {
        let earlier = self.describe_read(first);
        let later = self.describe_read(second);
        let message = format!(
            "{earlier} {}, and afterwards {later} {}",
            self.sum(first),
            self.sum(second)
        );
        ViolationEvidence::new(message, &[first, second])
    }

    /// Describes two reads that differ by less than the number of increments between them.
    fn too_many_between(&self, first: usize, second: usize) -> ViolationEvidence {
        let start = self.timeline.end(first);
        let end = self.timeline.start(second);
        let between: Vec<usize> = self
            .adds
            .iter()
            .map(|add| add.op_id)
            .filter(|op_id| self.timeline.start(*op_id) > start && self.timeline.end(*op_id) < end)
            .collect();

        let describe = |read: usize| format!("{} {}", self.describe_read(read), self.sum(read));
        let message = format!(
            "{}, and later {}, although {} increments started and completed in between",
            describe(first),
            describe(second),
            between.len()
        );
        let operations = [vec![first], between, vec![second]].concat();
        ViolationEvidence::new(message, &operations)
    }

    /// Checks the history by search. If adds return totals, they may all be the new totals or all the previous ones.
    fn search(&self, budget: SearchBudget) -> ModelVerdict {
        let check =
            |total| fallback_search::check_calls(&PnCounter::default(), self.timeline, &self.calls(total), budget);

        let verdict = check(ReturnedTotal::New);
        if self.adds_with_total.is_empty() || !matches!(verdict, ModelVerdict::Invalid(_)) {
            return verdict;
        }

        match check(ReturnedTotal::Previous) {
            ModelVerdict::Invalid(_) => verdict,
            alternative => alternative,
        }
    }

    /// Returns the operations for the search, in which an add returns the new total or none.
    fn calls(&self, returned: ReturnedTotal) -> Vec<IndexedCall<PnCounterOp, Option<i64>>> {
        let mut calls = Vec::new();
        for &IndexedAmount { op_id, amount } in &self.adds {
            // An add that returned a total is also listed among the reads.
            let new_total = amount_of(&self.reads, op_id).map(|total| match returned {
                ReturnedTotal::Previous => total.saturating_add(amount),
                ReturnedTotal::New => total,
            });
            calls.push(IndexedCall {
                at: op_id,
                op: PnCounterOp::Add(amount),
                ret: self.timeline.is_ok(op_id).then_some(new_total),
            });
        }

        for &IndexedAmount { op_id, amount } in &self.reads {
            let is_add = amount_of(&self.adds, op_id).is_some();
            if !is_add {
                calls.push(IndexedCall {
                    at: op_id,
                    op: PnCounterOp::Read,
                    ret: Some(Some(amount)),
                });
            }
        }
        calls
    }
}

/// The time window in which the increment at each position must take effect. The first increment has position 1.
struct Windows<'a> {
    timeline: &'a OperationTimeline<'a>,
    /// The greatest total that was read.
    max: usize,
    /// For each count `n`, the last-invoked read that returned at most `n`.
    last_invoked: Vec<Option<usize>>,
    /// For each count `n`, the first-completed read that returned at least `n`.
    first_completed: Vec<Option<usize>>,
}

/// An inclusive range of positions, which may be empty.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Positions {
    first: usize,
    last: usize,
}

impl Positions {
    fn is_empty(self) -> bool {
        self.first > self.last
    }
}

impl<'a> Windows<'a> {
    /// Finds, for each count, the last-invoked read of at most that count and the first-completed read of at least that
    /// count. `reads` must be within their bounds.
    fn new(timeline: &'a OperationTimeline<'a>, reads: &[IndexedAmount]) -> Windows<'a> {
        let mut reads = reads.to_vec();
        sort_by_key(&mut reads, |read| (read.amount, timeline.start(read.op_id)));
        let max = reads.last().map_or(0, |read| read.amount) as usize;

        Windows {
            timeline,
            max,
            last_invoked: Self::last_invoked_reads(timeline, &reads, max),
            first_completed: Self::first_completed_reads(timeline, &reads, max),
        }
    }

    /// Returns, for each count up to `max`, the last-invoked read that returned at most that count.
    fn last_invoked_reads(timeline: &OperationTimeline, reads: &[IndexedAmount], max: usize) -> Vec<Option<usize>> {
        // First consider only the reads that returned exactly each count.
        let mut last_invoked: Vec<Option<usize>> = vec![None; max + 1];
        for &IndexedAmount { op_id, amount } in reads {
            let sum = amount as usize;
            if last_invoked[sum].is_none_or(|known| timeline.start(known) < timeline.start(op_id)) {
                last_invoked[sum] = Some(op_id);
            }
        }

        // Then include the lower counts.
        for sum in 1..=max {
            let candidates = [last_invoked[sum - 1], last_invoked[sum]];
            last_invoked[sum] = candidates
                .into_iter()
                .flatten()
                .max_by_key(|op_id| timeline.start(*op_id));
        }
        last_invoked
    }

    /// Returns, for each count up to `max + 1`, the first-completed read that returned at least that count.
    fn first_completed_reads(timeline: &OperationTimeline, reads: &[IndexedAmount], max: usize) -> Vec<Option<usize>> {
        // First consider only the reads that returned exactly each count.
        let mut first_completed: Vec<Option<usize>> = vec![None; max + 2];
        for &IndexedAmount { op_id, amount } in reads {
            let sum = amount as usize;
            if first_completed[sum].is_none_or(|known| timeline.end(op_id) < timeline.end(known)) {
                first_completed[sum] = Some(op_id);
            }
        }

        // Then include the higher counts.
        for sum in (0..=max).rev() {
            let candidates = [first_completed[sum], first_completed[sum + 1]];
            first_completed[sum] = candidates
                .into_iter()
                .flatten()
                .min_by_key(|op_id| timeline.end(*op_id));
        }
        first_completed
    }

    fn start(&self, position: usize) -> u64 {
        self.last_invoked[position - 1].map_or(0, |op_id| self.timeline.start(op_id))
    }

    fn end(&self, position: usize) -> u64 {
        self.first_completed[position].map_or(u64::MAX, |op_id| self.timeline.end(op_id))
    }

    /// Returns the positions whose windows overlap the add `op_id`. `max + 1` represents all positions after the last
    /// read.
    fn positions_of(&self, op_id: usize) -> Positions {
        Positions {
            first: partition_point(self.max + 1, |position| self.end(position) < self.timeline.start(op_id)),
            last: partition_point(self.max + 2, |position| {
                self.start(position) <= self.timeline.end(op_id)
            }) - 1,
        }
    }

    /// Assigns an add to each position `1..=max` in the order of increments. Each add fits a range of positions, and
    /// the one whose range ends first is chosen. On failure, returns a range that is too small for the adds that must
    /// fall within it.
    fn assign(&self, adds: &[IndexedAmount]) -> Result<(), Positions> {
        let mut ranges: Vec<Positions> = adds.iter().map(|add| self.positions_of(add.op_id)).collect();
        if let Some(empty) = ranges.iter().find(|range| range.is_empty()) {
            return Err(*empty);
        }
        sort(&mut ranges);

        // The deadline of an add is the last position that it fits.
        let mut upcoming = ranges.into_iter().peekable();
        let mut waiting_deadlines = BinaryHeap::new();
        let mut assigned_deadlines = Vec::new();
        for position in 1..=self.max {
            while let Some(range) = upcoming.next_if(|range| range.first <= position) {
                waiting_deadlines.push(Reverse(range.last));
            }

            let Reverse(deadline) = waiting_deadlines
                .pop()
                .expect("the bounds check should guarantee enough invoked adds");
            if deadline < position {
                return Err(overfull_range(&assigned_deadlines, position, deadline));
            }
            assigned_deadlines.push(deadline);
        }

        // The remaining adds must be able to take effect after position `max`.
        match waiting_deadlines.pop() {
            Some(Reverse(deadline)) if deadline <= self.max => {
                Err(overfull_range(&assigned_deadlines, self.max, deadline))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the range that has no room for an add that is due by `last` and is still waiting at `position`. It extends
/// back over the `assigned` adds that were also due by then.
fn overfull_range(assigned: &[usize], position: usize, last: usize) -> Positions {
    let also_due = assigned.iter().rev().take_while(|other| **other <= last).count();
    let first = position.min(assigned.len() + 1 - also_due);
    Positions { first, last }
}

/// Returns the first number in `1..end` for which `is_before` is false, or `end` if there is none.
fn partition_point(end: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let mut low = 1;
    let mut high = end;
    while low < high {
        let middle = low + (high - low) / 2;
        if is_before(middle) {
            low = middle + 1
        } else {
            high = middle
        }
    }
    low
}

/// Checks the events using only the search.
#[cfg(test)]
pub(super) fn check_by_search(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    let counter = CounterHistory::from_events(events)?;
    Ok(counter.search(budget))
}
