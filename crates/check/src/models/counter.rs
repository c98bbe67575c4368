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

use super::order::{self, Call};
use super::{Evidence, Finding, Model, Object};
use crate::history::columns::Ending;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::Budget;
use crate::linearizability::model::Model as Sequential;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

pub(super) const MODEL: Model = Model {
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

struct Counter<'a> {
    object: &'a Object<'a>,
    adds: Vec<Number>,
    /// Also adds that answered a sum.
    reads: Vec<Number>,
    /// Whether there are such adds.
    tells: bool,
}

fn judge(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    let counter = Counter::read(object)?;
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
        && counter.without_sums().is_some_and(|counter| counter.decide(budget) == Finding::Holds)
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
        numbers.sort_unstable();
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

impl<'a> Counter<'a> {
    fn read(object: &'a Object<'a>) -> Result<Counter<'a>, FormatError> {
        // Some repeat what was added, and then all do.
        let is_sum = |add: &&&RawOperation| {
            let is_number = matches!((&add.asked, &add.told), (Edn::Integer(_), Edn::Integer(_)));
            &*add.f == "add" && add.ending == Ending::Ok && is_number && add.told != add.asked
        };
        let tells = object.history.tells_sums || object.operations.iter().any(|add| is_sum(&add));
        let mut counter = Counter { object, adds: Vec::new(), reads: Vec::new(), tells };
        for (at, operation) in object.operations.iter().enumerate() {
            if let ("add", Ending::Ok, Edn::Integer(sum)) = (&*operation.f, operation.ending, &operation.told)
                && tells
            {
                counter.reads.push((at, *sum));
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
        let most = counter.adds.iter().try_fold(0i64, |sum, (_, delta)| sum.checked_add(delta.checked_abs()?));
        match (most, counter.adds.first()) {
            (None, Some((at, _))) => object.refuse(*at, "what is added to this counter makes more than 2^63"),
            _ => Ok(counter),
        }
    }

    /// The same, if the answers to all adds may only repeat what they added.
    fn without_sums(&self) -> Option<Counter<'a>> {
        let is_read = |at: usize| &*self.object.operations[at].f == "read";
        let (reads, told): (Vec<Number>, Vec<Number>) = self.reads.iter().partition(|(at, _)| is_read(*at));
        let are_repeated = told.iter().all(|(at, sum)| self.object.operations[*at].asked == Edn::Integer(*sum));
        are_repeated.then(|| Counter { object: self.object, adds: self.adds.clone(), reads, tells: false })
    }

    /// What the counter had before anybody added to it, if that would explain everything.
    fn began_at(&self, budget: Budget) -> Option<i64> {
        let (at, first) = *self.reads.iter().min_by_key(|(at, _)| self.object.end(*at))?;
        // Only who read before all adds has seen it.
        if self.adds.iter().any(|add| self.object.begin(add.0) < self.object.end(at)) {
            return None;
        }
        let since = |(at, sum): &Number| Some((*at, sum.checked_sub(first)?));
        let reads = self.reads.iter().map(since).collect::<Option<_>>()?;
        let counter = Counter { object: self.object, adds: self.adds.clone(), reads, tells: self.tells };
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
            None if are_ones && !self.tells => Finding::Holds,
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
        let object = self.object;
        let numbers = |is_wanted: fn(i64) -> bool, instant: &dyn Fn(usize) -> u64| {
            Sums::of(
                self.adds.iter().filter(|add| is_wanted(add.1)).map(|(at, delta)| (instant(*at), *delta)).collect(),
            )
        };
        let begin = |at| object.begin(at);
        let end = |at| if are_late { u64::MAX } else { object.end(at) };
        let (up_begun, up_ended) = (numbers(|delta| delta > 0, &begin), numbers(|delta| delta > 0, &end));
        let (down_begun, down_ended) = (numbers(|delta| delta < 0, &begin), numbers(|delta| delta < 0, &end));
        self.reads.iter().map(move |&(at, sum)| {
            let least = up_ended.before(object.begin(at)).saturating_add(down_begun.before(object.end(at)));
            let most = up_begun.before(object.end(at)).saturating_add(down_ended.before(object.begin(at)));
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
        let last = self.bounds(false).max_by_key(|((at, _), ..)| self.object.end(*at))?;
        (is_within(last) && self.bounds(true).all(is_within))
            .then(|| "a counter that may show adds late: its last read is right (Maelstrom's pn-counter)".to_owned())
    }

    /// `client 3 (line 12) read`
    fn read_by(&self, at: usize) -> String {
        let verb = if &*self.object.operations[at].f == "read" { "read" } else { "was told" };
        format!("{} {verb}", self.object.who(at))
    }

    /// Two reads between which more or fewer adds must have taken effect than they show; all adds add one.
    fn disorder(&self) -> Option<Evidence> {
        let object = self.object;
        let mut reads = self.reads.clone();
        reads.sort_by_key(|(at, sum)| (*sum, object.begin(*at)));
        let most = reads.last().map_or(0, |read| read.1) as usize;
        // By number of adds: the read of at most so many that began last, and the read of at least so many that ended first.
        let mut began: Vec<Option<usize>> = vec![None; most + 1];
        let mut ended: Vec<Option<usize>> = vec![None; most + 2];
        for &(at, sum) in &reads {
            let sum = sum as usize;
            began[sum] = began[sum].filter(|known| object.begin(*known) >= object.begin(at)).or(Some(at));
            ended[sum] = ended[sum].filter(|known| object.end(*known) <= object.end(at)).or(Some(at));
        }
        for sum in 1..=most {
            let (known, own) = (began[sum - 1], began[sum]);
            began[sum] = [known, own].into_iter().flatten().max_by_key(|at| object.begin(*at));
        }
        for sum in (0..=most).rev() {
            ended[sum] = [ended[sum], ended[sum + 1]].into_iter().flatten().min_by_key(|at| object.end(*at));
        }
        let from = |add: usize| add.checked_sub(1).and_then(|less| began[less]).map_or(0, |at| object.begin(at));
        let by = |add: usize| ended[add].map_or(u64::MAX, |at| object.end(at));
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
            let (begin, end) = (self.object.begin(at), self.object.end(at));
            (partition(most + 1, |add| by(add) < begin), partition(most + 2, |add| from(add) <= end) - 1)
        };
        let mut adds: Vec<(usize, usize)> = self.adds.iter().map(place).collect();
        if let Some(nowhere) = adds.iter().find(|(first, last)| first > last) {
            return Err(*nowhere);
        }
        adds.sort_unstable();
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
        let begin = first.map_or(0, |at| self.object.end(at));
        let end = second.map_or(u64::MAX, |at| self.object.begin(at));
        let between: Vec<usize> = self.adds.iter().map(|add| add.0).collect();
        let between: Vec<usize> =
            between.into_iter().filter(|at| self.object.begin(*at) > begin && self.object.end(*at) < end).collect();
        let told = |read: Option<usize>| {
            read.map_or("the counter began at 0".to_owned(), |at| format!("{} {}", self.read_by(at), self.sum(at)))
        };
        let sentence = format!(
            "{}, and then {}; between the two {} adds of 1 began and were acknowledged",
            told(first),
            told(second),
            between.len()
        );
        let operations = first.into_iter().chain(between).chain(second).collect();
        Evidence::new(sentence, &operations)
    }

    fn search(&self, budget: Budget) -> Finding {
        let after = order::judge(&Sum, self.object, &self.calls(false), budget);
        match (self.tells, &after) {
            (true, Finding::Broken(_)) => match order::judge(&Sum, self.object, &self.calls(true), budget) {
                Finding::Broken(_) => after,
                before => before,
            },
            _ => after,
        }
    }

    /// What the search orders. Adds that answer a sum tell the one before them, or the one after.
    fn calls(&self, tells_before: bool) -> Vec<Call<Op, ()>> {
        let acknowledged = |at: usize| (self.object.operations[at].ending == Ending::Ok).then_some(());
        let is_add = |at: usize| self.adds.binary_search_by_key(&at, |add| add.0).is_ok();
        let add = |&(at, delta): &Number| {
            let told = self.reads.binary_search_by_key(&at, |read| read.0).ok().map(|place| self.reads[place].1);
            let found = told.map(|sum| if tells_before { sum } else { sum.saturating_sub(delta) });
            Call { at, op: Op::Add(delta, found), ret: acknowledged(at) }
        };
        let reads = self.reads.iter().filter(|(at, _)| !is_add(*at));
        self.adds.iter().map(add).chain(reads.map(|&(at, sum)| Call { at, op: Op::Read(sum), ret: Some(()) })).collect()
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

/// What the search orders.
#[derive(Debug, Clone, Copy)]
enum Op {
    /// How much, and the sum that it found, if it told.
    Add(i64, Option<i64>),
    Read(i64),
}

struct Sum;

impl Sequential for Sum {
    type State = i64;
    type Op = Op;
    type Ret = ();

    fn initial(&self) -> i64 {
        0
    }

    fn step(&self, state: &i64, op: &Op, _: Option<&()>) -> Option<i64> {
        match *op {
            Op::Add(delta, found) => found.is_none_or(|found| found == *state).then(|| state.checked_add(delta))?,
            Op::Read(sum) => (*state == sum).then_some(sum),
        }
    }

    fn is_read(&self, op: &Op) -> bool {
        matches!(op, Op::Read(_))
    }
}

/// The same by search alone.
#[cfg(test)]
pub(super) fn searched(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    let counter = Counter::read(object)?;
    Ok(counter.search(budget))
}
