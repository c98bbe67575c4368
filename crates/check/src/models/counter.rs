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
use super::check_by_model_name::{KeyEvents, NamedModel, has_distinct_adds, has_plain_acknowledgements};
use super::fallback_search::{self, IndexedCall};
use super::operation_intervals::{OperationSpan, OperationTimeline};
use crate::history::columnar::CompletionType;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::{Invocation, Model, ModelVerdict, ViolationEvidence};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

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
        let signed = |call: &Invocation<&CounterOp, &Option<u64>>| match (*call.op, call.ret) {
            (CounterOp::Add(amount), None | Some(None)) => {
                Some(call.with_call(PnCounterOp::Add(amount.try_into().ok()?), call.ret.map(|_| None)))
            }
            (CounterOp::Read, Some(Some(total))) => {
                Some(call.with_call(PnCounterOp::Read, Some(Some((*total).try_into().ok()?))))
            }
            (CounterOp::Read, None) => Some(call.with_call(PnCounterOp::Read, None)),
            // Leave this history to the search, which is fast because a returned total determines the add's position in
            // the order.
            _ => None,
        };
        let history: Vec<_> = history.iter().map(signed).collect::<Option<_>>()?;
        let timeline = OperationTimeline::new(&history);
        let counter = CounterHistory::from_typed(&timeline, &history);
        (!counter.reads.is_empty() && !counter.overflows()).then(|| counter.decide(budget))
    }
}

/// A model of a counter that can also be decremented. It is checked by search, or for eventual consistency.
#[derive(Debug, Clone, Copy, Default)]
pub struct PnCounter;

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

impl PnCounter {
    /// Checks eventual consistency, like Maelstrom's `pn-counter` workload.
    ///
    /// Every read must lie between the smallest and largest totals that the adds invoked so far can produce. Every
    /// final read must equal the sum of all acknowledged adds and some subset of the indeterminate ones. Returns the
    /// first violation of each rule. Time and memory grow with the number of distinct sums of indeterminate adds.
    ///
    /// See [`Set::check_eventual`](super::Set::check_eventual) for `final_reads`.
    ///
    /// # Panics
    /// Panics if an index in `final_reads` is out of bounds.
    pub fn check_eventual(
        &self,
        history: &[Invocation<PnCounterOp, Option<i64>>],
        final_reads: &[(usize, String)],
    ) -> Vec<ViolationEvidence> {
        let timeline = OperationTimeline::new(history);
        let counter = CounterHistory::from_typed(&timeline, history);
        let out_of_range = counter.bounds(true).find(|((_, sum), min, max)| sum < min || sum > max);
        let out_of_range = out_of_range.map(|((at, sum), min, max)| {
            let bound = if sum > max {
                format!("at most {max}")
            } else {
                format!("at least {min}")
            };
            ViolationEvidence::new(
                format!(
                    "{} read {sum}, but the counter must have been {bound}",
                    timeline.describe_response(at)
                ),
                &[at],
            )
        });
        let (acknowledged, unknown): (Vec<IndexedAmount>, Vec<IndexedAmount>) =
            counter.adds.iter().partition(|(at, _)| timeline.is_ok(*at));
        let known = acknowledged
            .iter()
            .fold(0i64, |sum, (_, delta)| sum.saturating_add(*delta));
        let mut sums = BTreeSet::from_iter([known]);
        for (_, delta) in unknown {
            sums.extend(sums.iter().map(|sum| sum.saturating_add(delta)).collect::<Vec<_>>());
        }
        let lost = final_reads.iter().find_map(|(at, replica)| {
            let sum = history[*at].ret.flatten().filter(|sum| !sums.contains(sum))?;
            let message = format!(
                "{} read {sum} in the final read at {replica}, but the acknowledged adds sum to {known}{}",
                timeline.describe_response(*at),
                if sums.len() > 1 {
                    ", and indeterminate adds do not explain the difference"
                } else {
                    ""
                }
            );
            Some(ViolationEvidence::new(message, &[*at]))
        });
        out_of_range.into_iter().chain(lost).collect()
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "counter",
    description: "a counter",
    consistency_models: ConsistencyModel::LINEARIZABLE_OR_EVENTUAL,
    operations: &["add", "read"],
    is_unambiguous: |operations: &[RawOperation]| {
        let mut reads = operations
            .iter()
            .filter(|operation| &*operation.f == "read" && operation.completion == CompletionType::Ok);
        let is_number = |add: &RawOperation| {
            let has_plain_result = matches!(add.result, Edn::Nil | Edn::Bool(true) | Edn::Integer(_));
            matches!(add.update_value(), Edn::Integer(_)) && (has_plain_result || add.completion != CompletionType::Ok)
        };
        let mut adds = operations.iter().filter(|operation| &*operation.f == "add").peekable();
        adds.peek().is_some()
            && adds.any(is_number)
            && (reads.clone().next().is_some()
                || has_plain_acknowledgements(operations, "add") && !has_distinct_adds(operations))
            && reads.all(|read| matches!(read.result, Edn::Integer(_)))
    },
    check_events,
};

/// An operation's index, with the amount that it added or the total that it read.
type IndexedAmount = (usize, i64);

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
    let mut verdict = counter.decide(budget);
    if let ModelVerdict::Invalid(evidence) = &mut verdict
        && let Some(first) = counter.infer_initial_value(budget)
    {
        let weaker_model =
            format!("a counter that started at {first} (to declare this, start the history with an add of {first})");
        evidence
            .iter_mut()
            .for_each(|item| item.explained_by = Some(weaker_model.clone()));
    }
    if matches!(verdict, ModelVerdict::Invalid(_))
        && events.history.returns_totals
        && counter
            .without_totals(events)
            .is_some_and(|counter| counter.decide(budget) == ModelVerdict::Valid)
    {
        return Ok(ModelVerdict::Inconclusive(
            "an inc returned 1, but it is unclear whether that is the amount added or the new total".to_owned(),
        ));
    }
    let lacks_amount =
        |add: &RawOperation| &*add.f == "add" && add.argument == Edn::Nil && add.completion == CompletionType::Ok;
    Ok(
        match (verdict, events.operations.iter().position(|add| lacks_amount(add))) {
            (ModelVerdict::Invalid(_), Some(at)) => {
                let client = events.describe(at);
                ModelVerdict::Inconclusive(format!(
                    "{client} invoked an add without an amount, so its result could be either the amount added or the total"
                ))
            }
            (verdict, _) => verdict,
        },
    )
}

/// Prefix sums of amounts, ordered by time.
struct PrefixSums(Vec<(u64, i64)>);

impl PrefixSums {
    fn new(mut numbers: Vec<(u64, i64)>) -> PrefixSums {
        numbers.sort();
        let mut sum = 0i64;
        numbers.iter_mut().for_each(|(_, number)| {
            sum = sum.saturating_add(*number);
            *number = sum;
        });
        PrefixSums(numbers)
    }

    /// Returns the sum of all amounts before `instant`.
    fn before(&self, instant: u64) -> i64 {
        self.0
            .partition_point(|(at, _)| *at < instant)
            .checked_sub(1)
            .map_or(0, |last| self.0[last].1)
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
        for (at, call) in history.iter().enumerate() {
            match call.op {
                PnCounterOp::Add(0) => {}
                PnCounterOp::Add(delta) => counter.adds.push((at, delta)),
                PnCounterOp::Read => counter.reads.extend(call.ret.flatten().map(|sum| (at, sum))),
            }
        }
        counter
    }

    fn from_events(events: &'a KeyEvents<'a>) -> Result<CounterHistory<'a>, FormatError> {
        // Some services return the amount added instead of the total. If any add returns something other than its
        // amount, treat all results as totals.
        let is_sum = |add: &&&RawOperation| {
            let is_number = matches!((&add.argument, &add.result), (Edn::Integer(_), Edn::Integer(_)));
            &*add.f == "add" && add.completion == CompletionType::Ok && is_number && add.result != add.argument
        };
        let returns_totals = events.history.returns_totals || events.operations.iter().any(|add| is_sum(&add));
        let mut counter = CounterHistory::new(events);
        for (at, operation) in events.operations.iter().enumerate() {
            if let ("add", CompletionType::Ok, Edn::Integer(sum)) =
                (&*operation.f, operation.completion, &operation.result)
                && returns_totals
            {
                counter.reads.push((at, *sum));
                counter.adds_with_total.push(at);
            }
            match (
                &*operation.f,
                operation.completion,
                operation.update_value(),
                &operation.result,
            ) {
                ("add", CompletionType::Fail, ..) | ("read", CompletionType::Fail | CompletionType::Info, ..) => {}
                ("add", _, Edn::Integer(0), _) => {}
                ("add", _, Edn::Integer(delta), _) => counter.adds.push((at, *delta)),
                ("add", _, other, _) => {
                    return events.reject(
                        at,
                        format!("expected an integer amount to add, found {}", other.to_edn_string()),
                    );
                }
                (_, _, _, Edn::Integer(sum)) => counter.reads.push((at, *sum)),
                // The counter may be absent before the first add.
                (_, _, _, Edn::Nil) => counter.reads.push((at, 0)),
                (_, _, _, other) => {
                    return events.reject(
                        at,
                        format!(
                            "expected a counter read to return an integer, found {}",
                            other.to_edn_string()
                        ),
                    );
                }
            }
        }
        match counter.adds.first() {
            Some((at, _)) if counter.overflows() => events.reject(*at, "the amounts added to this counter exceed 2^63"),
            _ => Ok(counter),
        }
    }

    fn overflows(&self) -> bool {
        self.adds
            .iter()
            .try_fold(0i64, |sum, (_, delta)| sum.checked_add(delta.checked_abs()?))
            .is_none()
    }

    fn returned_total(&self, at: usize) -> bool {
        self.adds_with_total.binary_search(&at).is_ok()
    }

    /// Returns a copy of the history in which adds return their amounts instead of totals. Returns `None` if any add's
    /// result differs from its amount.
    fn without_totals(&self, events: &KeyEvents) -> Option<CounterHistory<'a>> {
        let (result, reads): (Vec<IndexedAmount>, Vec<IndexedAmount>) =
            self.reads.iter().partition(|(at, _)| self.returned_total(*at));
        let are_repeated = result
            .iter()
            .all(|(at, sum)| events.operations[*at].argument == Edn::Integer(*sum));
        are_repeated.then(|| CounterHistory {
            reads,
            adds_with_total: Vec::new(),
            ..self.clone()
        })
    }

    /// Returns a non-default initial value that would make the history linearizable, if there is one.
    fn infer_initial_value(&self, budget: SearchBudget) -> Option<i64> {
        let (at, first) = *self.reads.iter().min_by_key(|(at, _)| self.timeline.end(*at))?;
        // Only a read that precedes all adds observes the initial value.
        if self
            .adds
            .iter()
            .any(|add| self.timeline.start(add.0) < self.timeline.end(at))
        {
            return None;
        }
        let since = |(at, sum): &IndexedAmount| Some((*at, sum.checked_sub(first)?));
        let reads = self.reads.iter().map(since).collect::<Option<_>>()?;
        let counter = CounterHistory { reads, ..self.clone() };
        (counter.decide(budget) == ModelVerdict::Valid).then_some(first)
    }

    /// Checks the events with [`PnCounter::check_eventual`], unless its set of sums could exceed the memory budget.
    fn check_eventual(&self, events: &KeyEvents, budget: SearchBudget) -> ModelVerdict {
        const BYTES_PER_SUM: u64 = 32;
        let unknown = self.adds.iter().filter(|(at, _)| !events.is_ok(*at));
        let range: u64 = unknown.clone().map(|(_, delta)| delta.unsigned_abs()).sum();
        if range.min(2u64.saturating_pow(unknown.count() as u32)) > budget.memory_bytes as u64 / BYTES_PER_SUM {
            return ModelVerdict::Inconclusive(fallback_search::BUDGET_EXHAUSTED.to_owned());
        }
        let amount = |amounts: &[IndexedAmount], at: usize| {
            amounts
                .binary_search_by_key(&at, |(at, _)| *at)
                .ok()
                .map(|position| amounts[position].1)
        };
        let to_invocation = |(at, span): (usize, &OperationSpan)| Invocation {
            client: span.client,
            op: amount(&self.adds, at).map_or(PnCounterOp::Read, PnCounterOp::Add),
            ret: span.is_ok.then(|| amount(&self.reads, at)),
            start_ns: span.start_ns,
            end_ns: span.end_ns,
        };
        let history: Vec<_> = events.spans.iter().enumerate().map(to_invocation).collect();
        events.check_final_reads(|final_reads| {
            let final_reads: Vec<_> = final_reads.iter().map(|at| (*at, events.location(*at))).collect();
            PnCounter.check_eventual(&history, &final_reads).into_iter().next()
        })
    }

    fn decide(&self, budget: SearchBudget) -> ModelVerdict {
        if let Some(evidence) = self.out_of_bounds() {
            return ModelVerdict::Invalid(vec![ViolationEvidence {
                explained_by: self.weaker_model(),
                ..evidence
            }]);
        }
        let are_ones = self.adds.iter().all(|add| add.1 == 1);
        let violation = if are_ones { self.order_violation() } else { None };
        let mut verdict = match violation {
            Some(evidence) => ModelVerdict::Invalid(vec![evidence]),
            None if are_ones && self.adds_with_total.is_empty() => ModelVerdict::Valid,
            None => self.search(budget),
        };
        if let ModelVerdict::Invalid(evidence) = &mut verdict {
            let weaker_model = "a counter whose reads only have to lie between the acknowledged and the attempted adds (Jepsen's \
             counter)";
            evidence
                .iter_mut()
                .for_each(|item| item.explained_by = Some(weaker_model.to_owned()));
        }
        verdict
    }

    /// Returns each read with the minimum and maximum total that it may return. If `allow_late` is set, adds may become
    /// visible late or never.
    fn bounds(&self, allow_late: bool) -> impl Iterator<Item = (IndexedAmount, i64, i64)> {
        let timeline = self.timeline;
        let numbers = |is_wanted: fn(i64) -> bool, instant: &dyn Fn(usize) -> u64| {
            PrefixSums::new(
                self.adds
                    .iter()
                    .filter(|add| is_wanted(add.1))
                    .map(|(at, delta)| (instant(*at), *delta))
                    .collect(),
            )
        };
        let start = |at| timeline.start(at);
        let end = |at| if allow_late { u64::MAX } else { timeline.end(at) };
        let (up_invoked, up_completed) = (numbers(|delta| delta > 0, &start), numbers(|delta| delta > 0, &end));
        let (down_invoked, down_completed) = (numbers(|delta| delta < 0, &start), numbers(|delta| delta < 0, &end));
        self.reads.iter().map(move |&(at, sum)| {
            let min = up_completed
                .before(timeline.start(at))
                .saturating_add(down_invoked.before(timeline.end(at)));
            let max = up_invoked
                .before(timeline.end(at))
                .saturating_add(down_completed.before(timeline.start(at)));
            ((at, sum), min, max)
        })
    }

    /// Finds the first read that is outside its bounds.
    fn out_of_bounds(&self) -> Option<ViolationEvidence> {
        self.bounds(false).find_map(|((at, sum), min, max)| {
            let read = self.describe_read(at);
            let message = match (sum < min, sum > max) {
                (true, _) => {
                    format!("{read} {sum}, but the adds acknowledged before its invocation sum to at least {min}")
                }
                (_, true) => {
                    format!("{read} {sum}, but the adds invoked before its completion sum to at most {max}")
                }
                _ => return None,
            };
            Some(ViolationEvidence::new(message, &[at]))
        })
    }

    /// Returns a description of the eventually consistent counter model if the history satisfies that model. The model
    /// requires that no read exceeds the sum of the attempted adds, and that the last read is correct.
    fn weaker_model(&self) -> Option<String> {
        let is_within = |((_, sum), min, max): (IndexedAmount, i64, i64)| min <= sum && sum <= max;
        let last = self.bounds(false).max_by_key(|((at, _), ..)| self.timeline.end(*at))?;
        (is_within(last) && self.bounds(true).all(is_within)).then(|| {
            "an eventually consistent counter: the last read is correct (see --consistency eventual)".to_owned()
        })
    }

    /// Describes a read, for example `client 3 (line 12) read`.
    fn describe_read(&self, at: usize) -> String {
        let verb = if self.returned_total(at) { "received" } else { "read" };
        format!("{} {verb}", self.timeline.describe(at))
    }

    /// Finds two reads whose difference is inconsistent with the adds between them. Requires that every add is an
    /// increment by one.
    fn order_violation(&self) -> Option<ViolationEvidence> {
        let timeline = self.timeline;
        let mut reads = self.reads.clone();
        reads.sort_by_key(|(at, sum)| (*sum, timeline.start(*at)));
        let max = reads.last().map_or(0, |read| read.1) as usize;
        // For each count `n`, find the last-invoked read that returned at most `n`, and the first-completed read that
        // returned at least `n`.
        let mut last_invoked: Vec<Option<usize>> = vec![None; max + 1];
        let mut first_completed: Vec<Option<usize>> = vec![None; max + 2];
        for &(at, sum) in &reads {
            let sum = sum as usize;
            last_invoked[sum] = last_invoked[sum]
                .filter(|known| timeline.start(*known) >= timeline.start(at))
                .or(Some(at));
            first_completed[sum] = first_completed[sum]
                .filter(|known| timeline.end(*known) <= timeline.end(at))
                .or(Some(at));
        }
        for sum in 1..=max {
            let (known, own) = (last_invoked[sum - 1], last_invoked[sum]);
            last_invoked[sum] = [known, own].into_iter().flatten().max_by_key(|at| timeline.start(*at));
        }
        for sum in (0..=max).rev() {
            first_completed[sum] = [first_completed[sum], first_completed[sum + 1]]
                .into_iter()
                .flatten()
                .min_by_key(|at| timeline.end(*at));
        }
        let from = |add: usize| {
            add.checked_sub(1)
                .and_then(|less| last_invoked[less])
                .map_or(0, |at| timeline.start(at))
        };
        let by = |add: usize| first_completed[add].map_or(u64::MAX, |at| timeline.end(at));
        if let Some(add) = (1..=max).find(|add| from(*add) > by(*add)) {
            return Some(self.non_monotonic_reads(first_completed[add]?, last_invoked[add - 1]?));
        }
        self.assign(max, &from, &by).err().map(|(first, last)| {
            // If one of the two reads does not exist, the other read is out of bounds on its own.
            self.too_many_between(first_completed[first - 1], last_invoked[last])
        })
    }

    /// Assigns an add to each of the first `max` positions. On failure, returns a range of positions, possibly empty,
    /// that is too small for the adds that must fall within it.
    fn assign(&self, max: usize, from: &dyn Fn(usize) -> u64, by: &dyn Fn(usize) -> u64) -> Result<(), (usize, usize)> {
        // The first and last position that each add fits. `max + 1` represents all positions after the last read.
        let position = |&(at, _): &IndexedAmount| {
            let (start, end) = (self.timeline.start(at), self.timeline.end(at));
            (
                partition_point(max + 1, |add| by(add) < start),
                partition_point(max + 2, |add| from(add) <= end) - 1,
            )
        };
        let mut adds: Vec<(usize, usize)> = self.adds.iter().map(position).collect();
        if let Some(unplaceable) = adds.iter().find(|(first, last)| first > last) {
            return Err(*unplaceable);
        }
        adds.sort();
        let (mut next, mut waiting) = (0, BinaryHeap::new());
        // Each entry holds an assigned position and the last position that the add assigned to it could have taken.
        let mut run: Vec<(usize, usize)> = Vec::new();
        for add in 1..=max {
            while let Some((_, last)) = adds.get(next).filter(|(first, _)| *first <= add) {
                waiting.push(Reverse(*last));
                next += 1;
            }
            let Reverse(last) = waiting
                .pop()
                .expect("the bounds check should guarantee enough invoked adds");
            if last < add {
                let first = run
                    .iter()
                    .rev()
                    .take_while(|(_, other)| *other <= last)
                    .last()
                    .map_or(add, |(position, _)| *position);
                return Err((first, last));
            }
            run.push((add, last));
        }
        match waiting.pop().filter(|Reverse(last)| *last <= max) {
            Some(Reverse(last)) => {
                let first = run
                    .iter()
                    .rev()
                    .take_while(|(_, other)| *other <= last)
                    .last()
                    .map_or(max, |(position, _)| *position);
                Err((first, last))
            }
            None => Ok(()),
        }
    }

    fn sum(&self, read: usize) -> i64 {
        self.reads.iter().find(|(at, _)| *at == read).map_or(0, |read| read.1)
    }

    fn non_monotonic_reads(&self, first: usize, second: usize) -> ViolationEvidence {
        let (earlier, later) = (self.describe_read(first), self.describe_read(second));
        let message = format!(
            "{earlier} {}, and afterwards {later} {}",
            self.sum(first),
            self.sum(second)
        );
        ViolationEvidence::new(message, &[first, second])
    }

    fn too_many_between(&self, first: Option<usize>, second: Option<usize>) -> ViolationEvidence {
        let start = first.map_or(0, |at| self.timeline.end(at));
        let end = second.map_or(u64::MAX, |at| self.timeline.start(at));
        let between: Vec<usize> = self.adds.iter().map(|add| add.0).collect();
        let between: Vec<usize> = between
            .into_iter()
            .filter(|at| self.timeline.start(*at) > start && self.timeline.end(*at) < end)
            .collect();
        let describe = |read: Option<usize>| {
            read.map_or("the counter started at 0".to_owned(), |at| {
                format!("{} {}", self.describe_read(at), self.sum(at))
            })
        };
        let message = format!(
            "{}, and later {}, although {} increments started and completed in between",
            describe(first),
            describe(second),
            between.len()
        );
        let operations: Vec<usize> = first.into_iter().chain(between).chain(second).collect();
        ViolationEvidence::new(message, &operations)
    }

    fn search(&self, budget: SearchBudget) -> ModelVerdict {
        let after = fallback_search::check_calls(&PnCounter, self.timeline, &self.calls(false), budget);
        match (self.adds_with_total.is_empty(), &after) {
            (false, ModelVerdict::Invalid(_)) => {
                match fallback_search::check_calls(&PnCounter, self.timeline, &self.calls(true), budget) {
                    ModelVerdict::Invalid(_) => after,
                    before => before,
                }
            }
            _ => after,
        }
    }

    /// Returns the operations for the search. `returns_previous` selects whether an add returns the total before it or
    /// after it.
    fn calls(&self, returns_previous: bool) -> Vec<IndexedCall<PnCounterOp, Option<i64>>> {
        let is_add = |at: usize| self.adds.binary_search_by_key(&at, |add| add.0).is_ok();
        let add = |&(at, delta): &IndexedAmount| {
            let result = self
                .reads
                .binary_search_by_key(&at, |read| read.0)
                .ok()
                .map(|position| self.reads[position].1);
            let after = result.map(|sum| {
                if returns_previous {
                    sum.saturating_add(delta)
                } else {
                    sum
                }
            });
            IndexedCall {
                at,
                op: PnCounterOp::Add(delta),
                ret: self.timeline.is_ok(at).then_some(after),
            }
        };
        let read = |&(at, sum): &IndexedAmount| IndexedCall {
            at,
            op: PnCounterOp::Read,
            ret: Some(Some(sum)),
        };
        self.adds
            .iter()
            .map(add)
            .chain(self.reads.iter().filter(|(at, _)| !is_add(*at)).map(read))
            .collect()
    }
}

/// Returns the first number in `1..end` for which `is_before` is false, or `end` if there is none.
fn partition_point(end: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (1, end);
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
