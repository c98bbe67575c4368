//! A counter: numbers are added to it, and a read answers their sum. It begins at 0.
//!
//! A read lies between what had been added for certain before it began and what may have been added by its end; that is all
//! that Jepsen's `counter` asks. Where every add adds one, the rest is a matter of intervals: the `n`-th add takes effect after
//! all reads of less than `n` began and before any read of `n` or more ended. These windows never turn back, so each add fits a
//! run of them, and giving each window to the add whose run ends first finds an order if there is one, in O(n log n) (Glover,
//! "Maximum matching in a convex bipartite graph", Naval Research Logistics 14(3), 1967). Other sums are left to the search,
//! because which numbers make a sum is NP-complete.
//!
//! An add may answer the sum, after it or before it. Somebody read that while the add was under way, so it is a read as well,
//! and a contradiction among such reads is one of the counter. If there is none, the search decides.

use super::events::{NamedModel, Object};
use super::order::{self, Call};
use super::timeline::Timeline;
use crate::history::columns::Ending;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::Budget;
use crate::linearizability::model::{Evidence, Finding, Invocation, Model};
use crate::sort::ColdSort;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

/// A number that begins at 0 and to which is added. An answer is the total after the operation; `None` if the service does not
/// tell it when something is added.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counter;

/// What a [`Counter`] is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CounterOp {
    /// Add this much.
    Add(u64),
    /// Tell the total.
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
        let is_silent = matches!(op, CounterOp::Add(_)) && ret == Some(&None);
        (is_silent || ret.is_none_or(|told| *told == Some(after))).then_some(after)
    }

    fn is_too_late(&self, total: &u64, op: &CounterOp, ret: &Option<u64>) -> bool {
        let added = if let CounterOp::Add(amount) = op { *amount } else { 0 };
        ret.is_some_and(|told| told < total + added)
    }

    fn is_read(&self, op: &CounterOp) -> bool {
        matches!(op, CounterOp::Read)
    }

    fn fast_check(&self, history: &[Invocation<&CounterOp, &Option<u64>>], budget: Budget) -> Option<Finding> {
        let signed = |call: &Invocation<&CounterOp, &Option<u64>>| match (*call.op, call.ret) {
            (CounterOp::Add(amount), None | Some(None)) => {
                Some(call.with(PnCounterOp::Add(amount.try_into().ok()?), call.ret.map(|_| None)))
            }
            (CounterOp::Read, Some(Some(total))) => {
                Some(call.with(PnCounterOp::Read, Some(Some((*total).try_into().ok()?))))
            }
            (CounterOp::Read, None) => Some(call.with(PnCounterOp::Read, None)),
            // An add that returns the total fixes its own place, which makes the search fast.
            _ => None,
        };
        let history: Vec<_> = history.iter().map(signed).collect::<Option<_>>()?;
        let timeline = Timeline::new(&history);
        let counter = Observed::typed(&timeline, &history);
        (!counter.reads.is_empty() && !counter.overflows()).then(|| counter.decide(budget))
    }
}

/// A [`Counter`] that can also be decremented. It is checked by search, or for eventual consistency.
#[derive(Debug, Clone, Copy, Default)]
pub struct PnCounter;

/// A request to a [`PnCounter`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PnCounterOp {
    /// Add this much, which may be negative.
    Add(i64),
    /// Return the total.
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
            (PnCounterOp::Add(delta), Some(told)) => told.filter(|told| total.checked_add(*delta) == Some(*told)),
            (PnCounterOp::Read, _) => ret.is_none_or(|told| *told == Some(*total)).then_some(*total),
        }
    }

    fn is_read(&self, op: &PnCounterOp) -> bool {
        *op == PnCounterOp::Read
    }
}

impl PnCounter {
    /// Checks eventual consistency, as Maelstrom's `pn-counter` does: a read lies within what the adds that had begun can sum
    /// to, and a final read is the sum of all acknowledged adds and some of unknown outcome. Returns the first violation of each
    /// of the two rules. Time and memory grow with the number of different sums that the adds of unknown outcome can make.
    ///
    /// `final_reads` is as in [`Set::check_eventual`](super::Set::check_eventual).
    pub fn check_eventual(
        &self,
        history: &[Invocation<PnCounterOp, Option<i64>>],
        final_reads: &[(usize, String)],
    ) -> Vec<Evidence> {
        let timeline = Timeline::new(history);
        let counter = Observed::typed(&timeline, history);
        let invented = counter.bounds(true).find(|((_, sum), least, most)| sum < least || sum > most);
        let invented = invented.map(|((at, sum), least, most)| {
            let bound = if sum > most { format!("at most {most}") } else { format!("at least {least}") };
            Evidence::new(format!("{} read {sum}, and {bound} had been added", timeline.answered(at)), &[at])
        });
        let (acknowledged, unknown): (Vec<Number>, Vec<Number>) =
            counter.adds.iter().partition(|(at, _)| timeline.is_ok(*at));
        let known = acknowledged.iter().fold(0i64, |sum, (_, delta)| sum.saturating_add(*delta));
        let mut sums = BTreeSet::from([known]);
        for (_, delta) in unknown {
            sums.extend(sums.iter().map(|sum| sum.saturating_add(delta)).collect::<Vec<_>>());
        }
        let lost = final_reads.iter().find_map(|(at, replica)| {
            let sum = history[*at].ret.flatten().filter(|sum| !sums.contains(sum))?;
            let sentence = format!(
                "{} read {sum} at {replica} in the end, and {known} had been acknowledged as added{}",
                timeline.answered(*at),
                if sums.len() > 1 { ", which what is of unknown outcome does not explain" } else { "" }
            );
            Some(Evidence::new(sentence, &[*at]))
        });
        invented.into_iter().chain(lost).collect()
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "counter",
    object: "a counter",
    promise: "linearizable",
    operations: &["add", "read"],
    is_sure: |operations: &[RawOperation]| {
        let mut reads = operations.iter().filter(|operation| &*operation.f == "read" && operation.ending == Ending::Ok);
        let is_number = |add: &RawOperation| {
            let is_told = matches!(add.told, Edn::Nil | Edn::Flag(true) | Edn::Integer(_));
            matches!(add.given(), Edn::Integer(_)) && (is_told || add.ending != Ending::Ok)
        };
        let mut adds = operations.iter().filter(|operation| &*operation.f == "add").peekable();
        adds.peek().is_some()
            && adds.any(is_number)
            && reads.clone().next().is_some()
            && reads.all(|read| matches!(read.told, Edn::Integer(_)))
    },
    judge,
};

/// An operation's place with what it added, or with the sum that it read.
type Number = (usize, i64);

#[derive(Clone)]
struct Observed<'a> {
    timeline: &'a Timeline<'a>,
    adds: Vec<Number>,
    /// Also adds that answered a sum.
    reads: Vec<Number>,
    /// The places of those adds, ascending.
    telling: Vec<usize>,
}

fn judge(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    let counter = Observed::read(object)?;
    if counter.reads.is_empty() {
        return Ok(Finding::Undecided("the counter was never read".to_owned()));
    }
    let mut finding = counter.decide(budget);
    if let Finding::Broken(evidence) = &mut finding
        && let Some(first) = counter.began_at(budget)
    {
        let holds = format!("a counter that began at {first} (to say so, begin the history with an add of {first})");
        evidence.iter_mut().for_each(|shown| shown.explained_by = Some(holds.clone()));
    }
    if matches!(finding, Finding::Broken(_))
        && object.history.tells_sums
        && counter.without_sums(object).is_some_and(|counter| counter.decide(budget) == Finding::Holds)
    {
        return Ok(Finding::Undecided("an inc was answered 1, which may be what it added, or the sum".to_owned()));
    }
    let is_chosen = |add: &RawOperation| &*add.f == "add" && add.asked == Edn::Nil && add.ending == Ending::Ok;
    Ok(match (finding, object.operations.iter().position(|add| is_chosen(add))) {
        (Finding::Broken(_), Some(at)) => {
            let who = object.who(at);
            Finding::Undecided(format!(
                "{who} was not given a number, and may have been answered what it added, or the sum"
            ))
        }
        (finding, _) => finding,
    })
}

/// How many operations that follow each other in time had begun or ended, and what they add up to.
struct Sums(Vec<(u64, i64)>);

impl Sums {
    fn of(mut numbers: Vec<(u64, i64)>) -> Sums {
        numbers.cold_sort();
        let mut sum = 0i64;
        numbers.iter_mut().for_each(|(_, number)| {
            sum = sum.saturating_add(*number);
            *number = sum;
        });
        Sums(numbers)
    }

    /// The sum of all before an instant.
    fn before(&self, instant: u64) -> i64 {
        self.0.partition_point(|(at, _)| *at < instant).checked_sub(1).map_or(0, |last| self.0[last].1)
    }
}

impl<'a> Observed<'a> {
    fn new(timeline: &'a Timeline<'a>) -> Observed<'a> {
        Observed { timeline, adds: Vec::new(), reads: Vec::new(), telling: Vec::new() }
    }

    /// The adds and the acknowledged reads of a typed history. Sums that adds return are ignored.
    fn typed(timeline: &'a Timeline<'a>, history: &[Invocation<PnCounterOp, Option<i64>>]) -> Observed<'a> {
        let mut counter = Observed::new(timeline);
        for (at, call) in history.iter().enumerate() {
            match call.op {
                PnCounterOp::Add(0) => {}
                PnCounterOp::Add(delta) => counter.adds.push((at, delta)),
                PnCounterOp::Read => counter.reads.extend(call.ret.flatten().map(|sum| (at, sum))),
            }
        }
        counter
    }

    fn read(object: &'a Object<'a>) -> Result<Observed<'a>, FormatError> {
        // Some repeat what was added, and then all do.
        let is_sum = |add: &&&RawOperation| {
            let is_number = matches!((&add.asked, &add.told), (Edn::Integer(_), Edn::Integer(_)));
            &*add.f == "add" && add.ending == Ending::Ok && is_number && add.told != add.asked
        };
        let tells = object.history.tells_sums || object.operations.iter().any(|add| is_sum(&add));
        let mut counter = Observed::new(object);
        for (at, operation) in object.operations.iter().enumerate() {
            if let ("add", Ending::Ok, Edn::Integer(sum)) = (&*operation.f, operation.ending, &operation.told)
                && tells
            {
                counter.reads.push((at, *sum));
                counter.telling.push(at);
            }
            match (&*operation.f, operation.ending, operation.given(), &operation.told) {
                ("add", Ending::Fail, ..) | ("read", Ending::Fail | Ending::Info, ..) => {}
                ("add", _, Edn::Integer(0), _) => {}
                ("add", _, Edn::Integer(delta), _) => counter.adds.push((at, *delta)),
                ("add", _, other, _) => {
                    return object
                        .refuse(at, format!("what is added to a counter is a whole number, not {}", other.spelt()));
                }
                (_, _, _, Edn::Integer(sum)) => counter.reads.push((at, *sum)),
                // It is not there before the first add.
                (_, _, _, Edn::Nil) => counter.reads.push((at, 0)),
                (_, _, _, other) => {
                    return object
                        .refuse(at, format!("a read of a counter answers a whole number, not {}", other.spelt()));
                }
            }
        }
        match counter.adds.first() {
            Some((at, _)) if counter.overflows() => {
                object.refuse(*at, "what is added to this counter makes more than 2^63")
            }
            _ => Ok(counter),
        }
    }

    fn overflows(&self) -> bool {
        self.adds.iter().try_fold(0i64, |sum, (_, delta)| sum.checked_add(delta.checked_abs()?)).is_none()
    }

    fn is_telling(&self, at: usize) -> bool {
        self.telling.binary_search(&at).is_ok()
    }

    /// The same, if the answers to all adds may only repeat what they added.
    fn without_sums(&self, object: &Object) -> Option<Observed<'a>> {
        let (told, reads): (Vec<Number>, Vec<Number>) = self.reads.iter().partition(|(at, _)| self.is_telling(*at));
        let are_repeated = told.iter().all(|(at, sum)| object.operations[*at].asked == Edn::Integer(*sum));
        are_repeated.then(|| Observed { reads, telling: Vec::new(), ..self.clone() })
    }

    /// What the counter had before anybody added to it, if that would explain everything.
    fn began_at(&self, budget: Budget) -> Option<i64> {
        let (at, first) = *self.reads.iter().min_by_key(|(at, _)| self.timeline.end(*at))?;
        // Only who read before all adds has seen it.
        if self.adds.iter().any(|add| self.timeline.begin(add.0) < self.timeline.end(at)) {
            return None;
        }
        let since = |(at, sum): &Number| Some((*at, sum.checked_sub(first)?));
        let reads = self.reads.iter().map(since).collect::<Option<_>>()?;
        let counter = Observed { reads, ..self.clone() };
        (counter.decide(budget) == Finding::Holds).then_some(first)
    }

    fn decide(&self, budget: Budget) -> Finding {
        if let Some(evidence) = self.out_of_bounds() {
            return Finding::Broken(vec![Evidence { explained_by: self.at_last(), ..evidence }]);
        }
        let are_ones = self.adds.iter().all(|add| add.1 == 1);
        let disorder = if are_ones { self.disorder() } else { None };
        let mut finding = match disorder {
            Some(evidence) => Finding::Broken(vec![evidence]),
            None if are_ones && self.telling.is_empty() => Finding::Holds,
            None => self.search(budget),
        };
        if let Finding::Broken(evidence) = &mut finding {
            let holds = "a counter of which each read alone is between what was added and what may have been (Jepsen's counter)";
            evidence.iter_mut().for_each(|shown| shown.explained_by = Some(holds.to_owned()));
        }
        finding
    }

    /// By each read the least and the most that it may have shown: what was there for certain, and what may have been. `are_late`
    /// allows for adds that are shown late, or never.
    fn bounds(&self, are_late: bool) -> impl Iterator<Item = (Number, i64, i64)> {
        let timeline = self.timeline;
        let numbers = |is_wanted: fn(i64) -> bool, instant: &dyn Fn(usize) -> u64| {
            Sums::of(
                self.adds.iter().filter(|add| is_wanted(add.1)).map(|(at, delta)| (instant(*at), *delta)).collect(),
            )
        };
        let begin = |at| timeline.begin(at);
        let end = |at| if are_late { u64::MAX } else { timeline.end(at) };
        let (up_begun, up_ended) = (numbers(|delta| delta > 0, &begin), numbers(|delta| delta > 0, &end));
        let (down_begun, down_ended) = (numbers(|delta| delta < 0, &begin), numbers(|delta| delta < 0, &end));
        self.reads.iter().map(move |&(at, sum)| {
            let least = up_ended.before(timeline.begin(at)).saturating_add(down_begun.before(timeline.end(at)));
            let most = up_begun.before(timeline.end(at)).saturating_add(down_ended.before(timeline.begin(at)));
            ((at, sum), least, most)
        })
    }

    /// The first read that is less than what was there for certain, or more than what may have been.
    fn out_of_bounds(&self) -> Option<Evidence> {
        self.bounds(false).find_map(|((at, sum), least, most)| {
            let read = self.read_by(at);
            let sentence = match (sum < least, sum > most) {
                (true, _) => {
                    format!("{read} {sum}, but adds that had been acknowledged when it began make at least {least}")
                }
                (_, true) => {
                    format!("{read} {sum}, but all that anybody had tried to add by its end makes at most {most}")
                }
                _ => return None,
            };
            Some(Evidence::new(sentence, &[at]))
        })
    }

    /// What an eventually consistent counter keeps: no read shows what nobody tried to add, and the last one is right.
    fn at_last(&self) -> Option<String> {
        let is_within = |((_, sum), least, most): (Number, i64, i64)| least <= sum && sum <= most;
        let last = self.bounds(false).max_by_key(|((at, _), ..)| self.timeline.end(*at))?;
        (is_within(last) && self.bounds(true).all(is_within))
            .then(|| "a counter that may show adds late: its last read is right (Maelstrom's pn-counter)".to_owned())
    }

    /// `client 3 (line 12) read`
    fn read_by(&self, at: usize) -> String {
        let verb = if self.is_telling(at) { "was told" } else { "read" };
        format!("{} {verb}", self.timeline.who(at))
    }

    /// Two reads between which more or fewer adds must have taken effect than they show; all adds add one.
    fn disorder(&self) -> Option<Evidence> {
        let timeline = self.timeline;
        let mut reads = self.reads.clone();
        reads.cold_sort_by_key(|(at, sum)| (*sum, timeline.begin(*at)));
        let most = reads.last().map_or(0, |read| read.1) as usize;
        // By number of adds: the read of at most so many that began last, and the read of at least so many that ended first.
        let mut began: Vec<Option<usize>> = vec![None; most + 1];
        let mut ended: Vec<Option<usize>> = vec![None; most + 2];
        for &(at, sum) in &reads {
            let sum = sum as usize;
            began[sum] = began[sum].filter(|known| timeline.begin(*known) >= timeline.begin(at)).or(Some(at));
            ended[sum] = ended[sum].filter(|known| timeline.end(*known) <= timeline.end(at)).or(Some(at));
        }
        for sum in 1..=most {
            let (known, own) = (began[sum - 1], began[sum]);
            began[sum] = [known, own].into_iter().flatten().max_by_key(|at| timeline.begin(*at));
        }
        for sum in (0..=most).rev() {
            ended[sum] = [ended[sum], ended[sum + 1]].into_iter().flatten().min_by_key(|at| timeline.end(*at));
        }
        let from = |add: usize| add.checked_sub(1).and_then(|less| began[less]).map_or(0, |at| timeline.begin(at));
        let by = |add: usize| ended[add].map_or(u64::MAX, |at| timeline.end(at));
        if let Some(add) = (1..=most).find(|add| from(*add) > by(*add)) {
            return Some(self.turned_back(ended[add]?, began[add - 1]?));
        }
        self.assign(most, &from, &by).err().map(|(first, last)| {
            // Both ends are reads, or there is no bound there and the read alone was out of bounds.
            self.too_many_between(ended[first - 1], began[last])
        })
    }

    /// Gives each of the first `most` adds a place in the order. The error is a run of places, maybe an empty one, that more adds
    /// need than it has.
    fn assign(
        &self,
        most: usize,
        from: &dyn Fn(usize) -> u64,
        by: &dyn Fn(usize) -> u64,
    ) -> Result<(), (usize, usize)> {
        // The first and the last place that each add fits; `most + 1` stands for all places after the last read.
        let place = |&(at, _): &Number| {
            let (begin, end) = (self.timeline.begin(at), self.timeline.end(at));
            (partition(most + 1, |add| by(add) < begin), partition(most + 2, |add| from(add) <= end) - 1)
        };
        let mut adds: Vec<(usize, usize)> = self.adds.iter().map(place).collect();
        if let Some(nowhere) = adds.iter().find(|(first, last)| first > last) {
            return Err(*nowhere);
        }
        adds.cold_sort();
        let (mut next, mut waiting) = (0, BinaryHeap::new());
        // The run of places, up to now, that was only given to adds that had to be there.
        let mut run: Vec<(usize, usize)> = Vec::new();
        for add in 1..=most {
            while let Some((_, last)) = adds.get(next).filter(|(first, _)| *first <= add) {
                waiting.push(Reverse(*last));
                next += 1;
            }
            let Reverse(last) = waiting.pop().expect("so many had begun, or the read alone would be out of bounds");
            if last < add {
                let first =
                    run.iter().rev().take_while(|(_, other)| *other <= last).last().map_or(add, |(place, _)| *place);
                return Err((first, last));
            }
            run.push((add, last));
        }
        match waiting.pop().filter(|Reverse(last)| *last <= most) {
            Some(Reverse(last)) => {
                let first =
                    run.iter().rev().take_while(|(_, other)| *other <= last).last().map_or(most, |(place, _)| *place);
                Err((first, last))
            }
            None => Ok(()),
        }
    }

    fn sum(&self, read: usize) -> i64 {
        self.reads.iter().find(|(at, _)| *at == read).map_or(0, |read| read.1)
    }

    fn turned_back(&self, first: usize, second: usize) -> Evidence {
        let (one, other) = (self.read_by(first), self.read_by(second));
        let sentence = format!("{one} {}, and after that {other} {}", self.sum(first), self.sum(second));
        Evidence::new(sentence, &[first, second])
    }

    fn too_many_between(&self, first: Option<usize>, second: Option<usize>) -> Evidence {
        let begin = first.map_or(0, |at| self.timeline.end(at));
        let end = second.map_or(u64::MAX, |at| self.timeline.begin(at));
        let between: Vec<usize> = self.adds.iter().map(|add| add.0).collect();
        let between: Vec<usize> =
            between.into_iter().filter(|at| self.timeline.begin(*at) > begin && self.timeline.end(*at) < end).collect();
        let told = |read: Option<usize>| {
            read.map_or("the counter began at 0".to_owned(), |at| format!("{} {}", self.read_by(at), self.sum(at)))
        };
        let sentence = format!(
            "{}, and then {}; between the two {} adds of 1 began and were acknowledged",
            told(first),
            told(second),
            between.len()
        );
        let operations: Vec<usize> = first.into_iter().chain(between).chain(second).collect();
        Evidence::new(sentence, &operations)
    }

    fn search(&self, budget: Budget) -> Finding {
        let after = order::judge(&PnCounter, self.timeline, &self.calls(false), budget);
        match (self.telling.is_empty(), &after) {
            (false, Finding::Broken(_)) => match order::judge(&PnCounter, self.timeline, &self.calls(true), budget) {
                Finding::Broken(_) => after,
                before => before,
            },
            _ => after,
        }
    }

    /// What the search orders. Adds that answer a sum tell the one before them, or the one after.
    fn calls(&self, tells_before: bool) -> Vec<Call<PnCounterOp, Option<i64>>> {
        let is_add = |at: usize| self.adds.binary_search_by_key(&at, |add| add.0).is_ok();
        let add = |&(at, delta): &Number| {
            let told = self.reads.binary_search_by_key(&at, |read| read.0).ok().map(|place| self.reads[place].1);
            let after = told.map(|sum| if tells_before { sum.saturating_add(delta) } else { sum });
            Call { at, op: PnCounterOp::Add(delta), ret: self.timeline.is_ok(at).then_some(after) }
        };
        let read = |&(at, sum): &Number| Call { at, op: PnCounterOp::Read, ret: Some(Some(sum)) };
        self.adds.iter().map(add).chain(self.reads.iter().filter(|(at, _)| !is_add(*at)).map(read)).collect()
    }
}

/// The first number below `end` for which `is_before` does not hold, which it does for all smaller ones but 0.
fn partition(end: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (1, end);
    while low < high {
        let middle = low + (high - low) / 2;
        if is_before(middle) { low = middle + 1 } else { high = middle }
    }
    low
}

/// The same by search alone.
#[cfg(test)]
pub(super) fn searched(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    let counter = Observed::read(object)?;
    Ok(counter.search(budget))
}
