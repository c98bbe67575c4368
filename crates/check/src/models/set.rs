//! A set that only grows: elements are added, and a read answers all of them.
//!
//! Where each element is added once, the answers fix the order: reads come by the size of what they saw, and an add comes
//! right before the first read that saw it. So an order exists unless two reads each lack what the other saw, or two operations
//! follow each other in time the other way round. That takes time in proportion to what was read (Abdulla et al., "Efficient
//! Linearizability Monitoring", arXiv 2509.17795, has sets with single elements in their answers).
//!
//! Jepsen's `set` looks at the last read only, and `set-full` allows an element to appear late unless told that the set is
//! linearizable. Elements that are added again are left to the search.

use super::events::{NamedModel, Object, only_acknowledged};
use super::order::{self, Call};
use super::timeline::{Timeline, Values};
use crate::history::columns::Ending;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::Budget;
use crate::linearizability::model::{Evidence, Finding, Invocation, Model};
use crate::sort::ColdSort;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A set to which elements are added; a read answers all of them, in any order.
#[derive(Debug, Clone, Copy, Default)]
pub struct Set;

/// What a [`Set`] is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetOp {
    /// Add an element. The check is fastest if each is added once.
    Add(u64),
    /// Tell all elements.
    Read,
}

/// What a [`Set`] answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetAnswer {
    /// The element is in the set.
    Added,
    /// All elements.
    Elements(Vec<u64>),
}

impl Model for Set {
    type State = BTreeSet<u64>;
    type Op = SetOp;
    type Ret = SetAnswer;

    fn initial(&self) -> BTreeSet<u64> {
        BTreeSet::new()
    }

    fn step(&self, set: &BTreeSet<u64>, op: &SetOp, ret: Option<&SetAnswer>) -> Option<BTreeSet<u64>> {
        let mut after = set.clone();
        let fits = match (op, ret) {
            (SetOp::Add(element), None | Some(SetAnswer::Added)) => {
                after.insert(*element);
                true
            }
            (SetOp::Read, None) => true,
            (SetOp::Read, Some(SetAnswer::Elements(seen))) => {
                seen.len() == set.len() && seen.iter().copied().collect::<BTreeSet<u64>>() == *set
            }
            _ => false,
        };
        fits.then_some(after)
    }

    fn is_read(&self, op: &SetOp) -> bool {
        matches!(op, SetOp::Read)
    }

    fn fast_check(&self, history: &[Invocation<&SetOp, &SetAnswer>], budget: Budget) -> Option<Finding> {
        let timeline = Timeline::new(history);
        let mut set = Observed::new(&timeline);
        for (at, call) in history.iter().enumerate() {
            match (call.op, call.ret) {
                (SetOp::Add(element), None | Some(SetAnswer::Added)) => set.adds.push((at, set.values.typed(*element))),
                (SetOp::Read, Some(SetAnswer::Elements(seen))) => {
                    let seen = seen.iter().map(|element| set.values.typed(*element)).collect();
                    set.push_read(at, seen);
                }
                (SetOp::Read, None) => {}
                _ => return None,
            }
        }
        Some(set.decide(budget))
    }
}

impl Set {
    /// Checks eventual consistency, as Maelstrom's `g-set` does: a read has no element twice and none whose add had not begun,
    /// and a final read has every element that was acknowledged. Returns the first violation of each of the two rules.
    ///
    /// `history` is in order of invocation. `final_reads` are the reads made after the replicas had time to
    /// converge: each an index into `history`, with the name of the replica that answered.
    pub fn check_eventual(
        &self,
        history: &[Invocation<SetOp, SetAnswer>],
        final_reads: &[(usize, String)],
    ) -> Vec<Evidence> {
        let timeline = Timeline::new(history);
        let added = |at: usize| if let SetOp::Add(element) = history[at].op { Some((element, at)) } else { None };
        let adds = || (0..history.len()).filter_map(added);
        let seen = |at: usize| if let Some(SetAnswer::Elements(seen)) = &history[at].ret { &seen[..] } else { &[] };
        // In reverse, so that the first add of an element is the one that is kept.
        let first_adds: BTreeMap<u64, usize> = adds().rev().collect();
        let invented = (0..history.len()).find_map(|at| {
            let mut once = BTreeSet::new();
            seen(at).iter().find_map(|element| {
                let is_added = first_adds.get(element).is_some_and(|add| timeline.begin(*add) < timeline.end(at));
                let fault = match (once.insert(*element), is_added) {
                    (false, _) => " twice in one answer",
                    (true, false) => ", which nobody had added",
                    (true, true) => return None,
                };
                Some(Evidence::new(format!("{} read {element}{fault}", timeline.answered(at)), &[at]))
            })
        });
        let lost = final_reads.iter().find_map(|(read, replica)| {
            let elements: BTreeSet<u64> = seen(*read).iter().copied().collect();
            let (element, add) = adds().find(|(element, at)| timeline.is_ok(*at) && !elements.contains(element))?;
            let (writer, reader) = (timeline.answered(add), timeline.answered(*read));
            let sentence = format!(
                "{element} was acknowledged to {writer}, and the last read at {replica}, answered to {reader}, is without it"
            );
            Some(Evidence::new(sentence, &[add, *read]))
        });
        invented.into_iter().chain(lost).collect()
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "set",
    object: "a set that only grows",
    promise: "linearizable",
    operations: &["add", "read"],
    is_sure: |operations: &[RawOperation]| {
        let mut reads = operations.iter().filter(|operation| &*operation.f == "read" && operation.ending == Ending::Ok);
        let is_list = |read: &RawOperation| matches!(read.told, Edn::Vector(_) | Edn::Set(_));
        operations.iter().any(|operation| &*operation.f == "add")
            && only_acknowledged(operations, "add")
            && reads.clone().next().is_some()
            && reads.all(is_list)
    },
    judge,
};

/// A read that was answered, with the numbers of the elements that it saw, ascending.
struct Read {
    at: usize,
    seen: Vec<u32>,
}

struct Observed<'a> {
    timeline: &'a Timeline<'a>,
    values: Values,
    /// Operation and element, without those that failed.
    adds: Vec<(usize, u32)>,
    refused: BTreeMap<u32, usize>,
    reads: Vec<Read>,
}

fn judge(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    Ok(Observed::read(object)?.decide(budget))
}

impl<'a> Observed<'a> {
    fn new(timeline: &'a Timeline<'a>) -> Observed<'a> {
        Observed { timeline, values: Values::default(), adds: Vec::new(), refused: BTreeMap::new(), reads: Vec::new() }
    }

    fn read(object: &'a Object<'a>) -> Result<Observed<'a>, FormatError> {
        let mut set = Observed::new(object);
        for (at, operation) in object.operations.iter().enumerate() {
            match (&*operation.f, operation.ending, &operation.told) {
                ("add", Ending::Fail, _) => drop(set.refused.insert(set.values.number(operation.given()), at)),
                ("add", _, _) => set.adds.push((at, set.values.number(operation.given()))),
                (_, Ending::Ok, Edn::Vector(told) | Edn::Set(told)) => {
                    let seen = told.iter().map(|element| set.values.number(element)).collect();
                    set.push_read(at, seen);
                }
                (_, Ending::Ok, Edn::Nil) => set.push_read(at, Vec::new()),
                (_, Ending::Ok, other) => {
                    return object
                        .refuse(at, format!("a read of a set answers a list of elements, not {}", other.spelt()));
                }
                (_, Ending::Fail | Ending::Info, _) => {}
            }
        }
        Ok(set)
    }

    fn push_read(&mut self, at: usize, mut seen: Vec<u32>) {
        seen.sort_unstable();
        self.reads.push(Read { at, seen });
    }

    fn decide(&self, budget: Budget) -> Finding {
        if self.reads.is_empty() {
            return Finding::Undecided("the set was never read".to_owned());
        }
        if let Some(evidence) = self.duplicate() {
            return Finding::Broken(vec![evidence]);
        }
        let added: BTreeMap<u32, usize> = self.adds.iter().map(|(at, element)| (*element, *at)).collect();
        let repeated = added.len() < self.adds.len();
        match self.stranger(&added).or_else(|| if repeated { None } else { self.disorder(&added) }) {
            Some(evidence) => Finding::Broken(vec![Evidence { explained_by: self.at_last(&added), ..evidence }]),
            None if repeated => self.search(budget),
            None => Finding::Holds,
        }
    }

    /// A read that has an element twice.
    fn duplicate(&self) -> Option<Evidence> {
        self.reads.iter().find_map(|read| {
            let twice = read.seen.windows(2).find(|pair| pair[0] == pair[1])?[0];
            let sentence = format!("{} read {} twice in one answer", self.timeline.who(read.at), self.name(twice));
            let is_bag = self.adds.iter().filter(|(_, element)| *element == twice).count() > 1;
            let explained_by = is_bag.then(|| "a bag, which has an element as often as it was added".to_owned());
            Some(Evidence { sentence, operations: vec![read.at], explained_by })
        })
    }

    fn name(&self, element: u32) -> &str {
        self.values.name(element)
    }

    /// An element that was read and that nobody can have added.
    fn stranger(&self, added: &BTreeMap<u32, usize>) -> Option<Evidence> {
        self.reads.iter().find_map(|read| {
            let element = read.seen.iter().find(|element| !added.contains_key(element))?;
            let (who, name) = (self.timeline.who(read.at), self.name(*element));
            let (sentence, operations) = match self.refused.get(element) {
                Some(at) => {
                    let refused = self.timeline.who(*at);
                    (
                        format!("{who} read {name}, but {refused}, who was to add it, was told that this failed"),
                        vec![*at, read.at],
                    )
                }
                None => (format!("{who} read {name}, which nobody ever added"), vec![read.at]),
            };
            Some(Evidence::new(sentence, &operations))
        })
    }

    /// Two operations that the answers put in one order, and time in the other.
    fn disorder(&self, added: &BTreeMap<u32, usize>) -> Option<Evidence> {
        let mut reads: Vec<&Read> = self.reads.iter().collect();
        reads.cold_sort_by_key(|read| read.seen.len());
        if let Some(pair) = reads.windows(2).find(|pair| kinds(&pair[1].seen, &pair[0].seen).is_some()) {
            return Some(self.forked(pair[0], pair[1]));
        }
        // Which read saw each element first. Reads that saw the same have one place, the first one's.
        let mut first_seen: Vec<usize> = vec![usize::MAX; self.values.names.len()];
        let mut order: Vec<(usize, bool, usize)> = Vec::new();
        let mut place = 0;
        for (at, read) in reads.iter().enumerate() {
            if at > 0 && reads[at - 1].seen.len() < read.seen.len() {
                place = at;
            }
            order.push((place, true, read.at));
            if place == at {
                let is_new = |element: &&u32| first_seen[**element as usize] == usize::MAX;
                let new: Vec<u32> = read.seen.iter().filter(is_new).copied().collect();
                new.iter().for_each(|element| first_seen[*element as usize] = place);
            }
        }
        for (element, at) in added {
            let place = first_seen[*element as usize];
            // What nobody saw and nobody acknowledged need not have happened.
            if place < usize::MAX || self.timeline.end(*at) < u64::MAX {
                order.push((place, false, *at));
            }
        }
        order.cold_sort();
        // Of all operations in earlier places, the one that began last.
        let (mut last, mut waiting): (Option<usize>, Option<usize>) = (None, None);
        let later = |one: Option<usize>, at: usize| {
            one.filter(|one| self.timeline.begin(*one) >= self.timeline.begin(at)).or(Some(at))
        };
        for (index, &(place, is_read, at)) in order.iter().enumerate() {
            if index > 0 && (order[index - 1].0, order[index - 1].1) != (place, is_read) {
                last = waiting;
            }
            if let Some(before) = last.filter(|before| self.timeline.end(at) < self.timeline.begin(*before)) {
                return Some(self.reversed(before, at, &reads));
            }
            waiting = later(waiting, at);
        }
        None
    }

    fn forked(&self, one: &Read, other: &Read) -> Evidence {
        let (theirs, ours) = (kinds(&other.seen, &one.seen), kinds(&one.seen, &other.seen));
        let name = |element: Option<u32>| self.name(element.expect("neither has all that the other has"));
        let (one_who, other_who) = (self.timeline.who(one.at), self.timeline.who(other.at));
        let sentence = format!(
            "{one_who} read {} but not {}, and {other_who} read {} but not {}: one of the two was there first",
            name(theirs),
            name(ours),
            name(ours),
            name(theirs)
        );
        Evidence::new(sentence, &[one.at, other.at])
    }

    /// The answers put `before` first, but it began only after `after` had ended.
    fn reversed(&self, before: usize, after: usize, reads: &[&Read]) -> Evidence {
        let who = |at: usize| self.timeline.who(at);
        let read = |at: usize| reads.iter().find(|read| read.at == at).copied();
        let lost = |name: &str, element: u32| {
            let is_seen = reads.last().is_some_and(|read| read.seen.binary_search(&element).is_ok());
            if is_seen { String::new() } else { format!("{name} is lost: ") }
        };
        let element = |at: usize| self.adds.iter().find(|add| add.0 == at).map(|add| add.1).expect("it is an add");
        let (sentence, operations) = match (read(before), read(after)) {
            (Some(stale), Some(fresh)) => {
                let name = self.name(kinds(&stale.seen, &fresh.seen).expect("it saw less"));
                let sentence = format!("{} read without {name}, which {} had read before", who(before), who(after));
                (sentence, vec![after, before])
            }
            (Some(_), None) => {
                let name = self.name(element(after));
                let lost = lost(name, element(after));
                let sentence =
                    format!("{lost}{} read without {name}, which {} had added before", who(before), who(after));
                (sentence, vec![after, before])
            }
            (None, Some(_)) => {
                let name = self.name(element(before));
                (format!("{} had read {name} before {} began to add it", who(after), who(before)), vec![after, before])
            }
            (None, None) => {
                let (old, new) = (element(after), element(before));
                let has =
                    |read: &&&Read| read.seen.binary_search(&new).is_ok() && read.seen.binary_search(&old).is_err();
                let between = reads.iter().find(has).expect("a read tells them apart").at;
                let sentence = format!(
                    "{} had added {} when {} began to add {}, but {} read the second without the first",
                    who(after),
                    self.name(old),
                    who(before),
                    self.name(new),
                    who(between)
                );
                (sentence, vec![after, before, between])
            }
        };
        Evidence::new(sentence, &operations)
    }

    /// What Jepsen's `set` asks for: the last read has all that was acknowledged, and nothing that nobody tried to add.
    fn at_last(&self, added: &BTreeMap<u32, usize>) -> Option<String> {
        let last = self.reads.iter().max_by_key(|read| self.timeline.end(read.at))?;
        let acknowledged = self.adds.iter().filter(|(at, _)| self.timeline.is_ok(*at));
        let is_whole = acknowledged.clone().all(|(_, element)| last.seen.binary_search(element).is_ok());
        let holds = is_whole && last.seen.iter().all(|element| added.contains_key(element));
        holds
            .then(|| "a set that may show elements late: nothing is missing in the last read (Jepsen's set)".to_owned())
    }

    fn search(&self, budget: Budget) -> Finding {
        let add = |&(at, element): &(usize, u32)| Call {
            at,
            op: SetOp::Add(element.into()),
            ret: self.timeline.is_ok(at).then_some(SetAnswer::Added),
        };
        let read = |read: &Read| {
            let seen = read.seen.iter().copied().map(u64::from).collect();
            Call { at: read.at, op: SetOp::Read, ret: Some(SetAnswer::Elements(seen)) }
        };
        let calls: Vec<_> = self.adds.iter().map(add).chain(self.reads.iter().map(read)).collect();
        order::judge(&Set, self.timeline, &calls, budget)
    }
}

/// An element of `other` that `seen` has not. Both are ascending.
fn kinds(seen: &[u32], other: &[u32]) -> Option<u32> {
    let mut seen = seen.iter().peekable();
    other.iter().copied().find(|element| {
        while seen.next_if(|known| *known < element).is_some() {}
        seen.peek() != Some(&element)
    })
}

/// The same by search alone.
#[cfg(test)]
pub(super) fn searched(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    Ok(Observed::read(object)?.search(budget))
}
