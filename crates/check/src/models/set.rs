//! A set that only grows: elements are added, and a read answers all of them.
//!
//! Where each element is added once, the answers fix the order: reads come by the size of what they saw, and an add comes
//! right before the first read that saw it. So an order exists unless two reads each lack what the other saw, or two operations
//! follow each other in time the other way round. That takes time in proportion to what was read (Abdulla et al., "Efficient
//! Linearizability Monitoring", arXiv 2509.17795, has sets with single elements in their answers).
//!
//! Jepsen's `set` looks at the last read only, and `set-full` allows an element to appear late unless told that the set is
//! linearizable. Elements that are added again are left to the search.

use super::order::{self, Call};
use super::{Evidence, Finding, Model, Object, Values, only_acknowledged};
use crate::history::columns::Ending;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::Budget;
use crate::linearizability::model::Model as Sequential;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const MODEL: Model = Model {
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

struct Set<'a> {
    object: &'a Object<'a>,
    values: Values,
    /// Operation and element, without those that failed.
    adds: Vec<(usize, u32)>,
    refused: BTreeMap<u32, usize>,
    reads: Vec<Read>,
}

fn judge(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    let set = match Set::read(object)? {
        Ok(set) => set,
        Err(evidence) => return Ok(Finding::Broken(vec![evidence])),
    };
    if set.reads.is_empty() {
        return Ok(Finding::Undecided("the set was never read".to_owned()));
    }
    let added: BTreeMap<u32, usize> = set.adds.iter().map(|(at, element)| (*element, *at)).collect();
    let repeated = added.len() < set.adds.len();
    let evidence = set.stranger(&added).or_else(|| if repeated { None } else { set.disorder(&added) });
    Ok(match evidence {
        Some(evidence) => Finding::Broken(vec![Evidence { explained_by: set.at_last(), ..evidence }]),
        None if repeated => set.search(budget),
        None => Finding::Holds,
    })
}

impl<'a> Set<'a> {
    /// What operations have said; or an answer that has an element twice.
    fn read(object: &'a Object<'a>) -> Result<Result<Set<'a>, Evidence>, FormatError> {
        let (adds, refused, reads) = (Vec::new(), BTreeMap::new(), Vec::new());
        let mut set = Set { object, values: Values::default(), adds, refused, reads };
        for (at, operation) in object.operations.iter().enumerate() {
            match (&*operation.f, operation.ending, &operation.told) {
                ("add", Ending::Fail, _) => drop(set.refused.insert(set.values.number(operation.given()), at)),
                ("add", _, _) => set.adds.push((at, set.values.number(operation.given()))),
                (_, Ending::Ok, Edn::Vector(told) | Edn::Set(told)) => {
                    let mut seen: Vec<u32> = told.iter().map(|element| set.values.number(element)).collect();
                    seen.sort_unstable();
                    if let Some(twice) = seen.windows(2).find(|pair| pair[0] == pair[1]) {
                        let sentence = format!("{} read {} twice in one answer", object.who(at), set.name(twice[0]));
                        let is_it =
                            |add: &&&RawOperation| &*add.f == "add" && set.values.number(add.given()) == twice[0];
                        let is_bag = object.operations.iter().filter(is_it).count() > 1;
                        let explained_by =
                            is_bag.then(|| "a bag, which has an element as often as it was added".to_owned());
                        return Ok(Err(Evidence { sentence, operations: vec![at], explained_by }));
                    }
                    set.reads.push(Read { at, seen });
                }
                (_, Ending::Ok, Edn::Nil) => set.reads.push(Read { at, seen: Vec::new() }),
                (_, Ending::Ok, other) => {
                    return object
                        .refuse(at, format!("a read of a set answers a list of elements, not {}", other.spelt()));
                }
                (_, Ending::Fail | Ending::Info, _) => {}
            }
        }
        Ok(Ok(set))
    }

    fn name(&self, element: u32) -> &str {
        self.values.name(element)
    }

    /// An element that was read and that nobody can have added.
    fn stranger(&self, added: &BTreeMap<u32, usize>) -> Option<Evidence> {
        self.reads.iter().find_map(|read| {
            let element = read.seen.iter().find(|element| !added.contains_key(element))?;
            let (who, name) = (self.object.who(read.at), self.name(*element));
            let (sentence, operations) = match self.refused.get(element) {
                Some(at) => {
                    let refused = self.object.who(*at);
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
        reads.sort_by_key(|read| read.seen.len());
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
            if place < usize::MAX || self.object.end(*at) < u64::MAX {
                order.push((place, false, *at));
            }
        }
        order.sort_unstable();
        // Of all operations in earlier places, the one that began last.
        let (mut last, mut waiting): (Option<usize>, Option<usize>) = (None, None);
        let later = |one: Option<usize>, at: usize| {
            one.filter(|one| self.object.begin(*one) >= self.object.begin(at)).or(Some(at))
        };
        for (index, &(place, is_read, at)) in order.iter().enumerate() {
            if index > 0 && (order[index - 1].0, order[index - 1].1) != (place, is_read) {
                last = waiting;
            }
            if let Some(before) = last.filter(|before| self.object.end(at) < self.object.begin(*before)) {
                return Some(self.reversed(before, at, &reads));
            }
            waiting = later(waiting, at);
        }
        None
    }

    fn forked(&self, one: &Read, other: &Read) -> Evidence {
        let (theirs, ours) = (kinds(&other.seen, &one.seen), kinds(&one.seen, &other.seen));
        let name = |element: Option<u32>| self.name(element.expect("neither has all that the other has"));
        let (one_who, other_who) = (self.object.who(one.at), self.object.who(other.at));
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
        let who = |at: usize| self.object.who(at);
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
    fn at_last(&self) -> Option<String> {
        let last = self.reads.iter().max_by_key(|read| self.object.end(read.at))?;
        let acknowledged = self.adds.iter().filter(|(at, _)| self.object.operations[*at].ending == Ending::Ok);
        let tried: BTreeSet<u32> = self.adds.iter().map(|add| add.1).collect();
        let is_whole = acknowledged.clone().all(|(_, element)| last.seen.binary_search(element).is_ok());
        let holds = is_whole && last.seen.iter().all(|element| tried.contains(element));
        holds
            .then(|| "a set that may show elements late: nothing is missing in the last read (Jepsen's set)".to_owned())
    }

    fn search(&self, budget: Budget) -> Finding {
        order::judge(&Growing, self.object, &self.calls(), budget)
    }

    fn calls(&self) -> Vec<Call<Op, ()>> {
        let acknowledged = |at: usize| (self.object.operations[at].ending == Ending::Ok).then_some(());
        let adds = self.adds.iter().map(|&(at, element)| Call { at, op: Op::Add(element), ret: acknowledged(at) });
        let reads = self.reads.iter().map(|read| Call { at: read.at, op: Op::Read(read.seen.clone()), ret: Some(()) });
        adds.chain(reads).collect()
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

/// What the search orders.
#[derive(Debug, Clone)]
enum Op {
    Add(u32),
    /// What was seen, ascending.
    Read(Vec<u32>),
}

struct Growing;

impl Sequential for Growing {
    type State = BTreeSet<u32>;
    type Op = Op;
    type Ret = ();

    fn initial(&self) -> BTreeSet<u32> {
        BTreeSet::new()
    }

    fn step(&self, state: &BTreeSet<u32>, op: &Op, _: Option<&()>) -> Option<BTreeSet<u32>> {
        match op {
            Op::Add(element) => Some(state.iter().copied().chain([*element]).collect()),
            Op::Read(seen) => (state.len() == seen.len() && state.iter().eq(seen)).then(|| state.clone()),
        }
    }

    fn is_read(&self, op: &Op) -> bool {
        matches!(op, Op::Read(_))
    }
}

/// The same by search alone.
#[cfg(test)]
pub(super) fn searched(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    let set = Set::read(object)?;
    Ok(set.map_or_else(|evidence| Finding::Broken(vec![evidence]), |set| set.search(budget)))
}
