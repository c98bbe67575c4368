//! The grow-only set model: elements are added, and a read returns all of them.
//!
//! If each element is added only once, the responses determine the order of operations. Reads are ordered by the number
//! of elements they returned, and each add directly precedes the first read that observed its element. A linearization
//! therefore exists unless this order contradicts real time, or two reads each lack an element that the other returned.
//! The check takes time linear in the amount of data read. For sets whose queries return single elements, see Abdulla
//! et al., "Efficient Linearizability Monitoring", arXiv 2509.17795.
//!
//! By comparison, Jepsen's `set` checker examines only the last read, and `set-full` allows elements to appear late
//! unless configured to require linearizability. Histories with repeated elements are left to the search.

use super::ConsistencyModel;
use super::check_by_model_name::{KeyEvents, NamedModel, has_distinct_adds, has_plain_acknowledgements};
use super::fallback_search::{self, IndexedCall};
use super::operation_intervals::{OperationTimeline, ValueInterner};
use crate::history::columnar::CompletionType;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::{Invocation, Model, ModelVerdict, ViolationEvidence};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A model of a grow-only set. A read returns all elements in any order.
#[derive(Debug, Clone, Copy, Default)]
pub struct Set;

/// A request to a [`Set`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetOp {
    /// Adds an element. Checking is fastest if all elements are distinct.
    Add(u64),
    /// Reads all elements.
    Read,
}

/// A response from a [`Set`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetResponse {
    /// The element was added.
    Added,
    /// All elements, in any order.
    Elements(Vec<u64>),
}

impl Model for Set {
    type State = BTreeSet<u64>;
    type Op = SetOp;
    type Ret = SetResponse;

    fn initial(&self) -> BTreeSet<u64> {
        BTreeSet::new()
    }

    fn step(&self, set: &BTreeSet<u64>, op: &SetOp, ret: Option<&SetResponse>) -> Option<BTreeSet<u64>> {
        let mut after = set.clone();
        let is_legal = match (op, ret) {
            (SetOp::Add(element), None | Some(SetResponse::Added)) => {
                after.insert(*element);
                true
            }
            (SetOp::Read, None) => true,
            (SetOp::Read, Some(SetResponse::Elements(seen))) => {
                seen.len() == set.len() && seen.iter().copied().collect::<BTreeSet<u64>>() == *set
            }
            _ => false,
        };
        is_legal.then_some(after)
    }

    fn is_read(&self, op: &SetOp) -> bool {
        matches!(op, SetOp::Read)
    }

    fn fast_check(&self, history: &[Invocation<&SetOp, &SetResponse>], budget: SearchBudget) -> Option<ModelVerdict> {
        let timeline = OperationTimeline::new(history);
        let mut set = SetHistory::new(&timeline);
        for (at, call) in history.iter().enumerate() {
            match (call.op, call.ret) {
                (SetOp::Add(element), None | Some(SetResponse::Added)) => {
                    set.adds.push((at, set.values.intern_u64(*element)))
                }
                (SetOp::Read, Some(SetResponse::Elements(seen))) => {
                    let seen = seen.iter().map(|element| set.values.intern_u64(*element)).collect();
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
    /// Checks eventual consistency, like Maelstrom's `g-set` workload.
    ///
    /// A read must not contain an element twice, and must not contain an element whose add had not yet been invoked.
    /// Every final read must contain all acknowledged elements. Returns the first violation of each rule.
    ///
    /// `history` must be in order of invocation. `final_reads` lists the reads that were made after the replicas had
    /// time to converge. Each entry holds the read's index in `history` and the name of the replica that responded.
    ///
    /// # Panics
    /// Panics if an index in `final_reads` is out of bounds.
    pub fn check_eventual(
        &self,
        history: &[Invocation<SetOp, SetResponse>],
        final_reads: &[(usize, String)],
    ) -> Vec<ViolationEvidence> {
        let timeline = OperationTimeline::new(history);
        let added = |at: usize| {
            if let SetOp::Add(element) = history[at].op {
                Some((element, at))
            } else {
                None
            }
        };
        let adds = || (0..history.len()).filter_map(added);
        let seen = |at: usize| {
            if let Some(SetResponse::Elements(seen)) = &history[at].ret {
                &seen[..]
            } else {
                &[]
            }
        };
        // Iterate in reverse so that the first add of each element wins.
        let first_adds: BTreeMap<u64, usize> = adds().rev().collect();
        let unexpected = (0..history.len()).find_map(|at| {
            let mut distinct = BTreeSet::new();
            seen(at).iter().find_map(|element| {
                let is_added = first_adds
                    .get(element)
                    .is_some_and(|add| timeline.start(*add) < timeline.end(at));
                let anomaly = match (distinct.insert(*element), is_added) {
                    (false, _) => " twice in one response",
                    (true, false) => ", which no client had sent",
                    (true, true) => return None,
                };
                Some(ViolationEvidence::new(
                    format!("{} read {element}{anomaly}", timeline.describe_response(at)),
                    &[at],
                ))
            })
        });
        let lost = final_reads.iter().find_map(|(read, replica)| {
            let elements: BTreeSet<u64> = seen(*read).iter().copied().collect();
            let (element, add) = adds().find(|(element, at)| timeline.is_ok(*at) && !elements.contains(element))?;
            let (writer, reader) = (timeline.describe_response(add), timeline.describe_response(*read));
            let message = format!(
                "element {element} was acknowledged to {writer}, but is missing from the final \
                 read at {replica}, which was returned to {reader}"
            );
            Some(ViolationEvidence::new(message, &[add, *read]))
        });
        unexpected.into_iter().chain(lost).collect()
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "set",
    description: "a grow-only set",
    consistency_models: ConsistencyModel::LINEARIZABLE_OR_EVENTUAL,
    operations: &["add", "read"],
    is_unambiguous: |operations: &[RawOperation]| {
        let mut reads = operations
            .iter()
            .filter(|operation| &*operation.f == "read" && operation.completion == CompletionType::Ok);
        let is_list = |read: &RawOperation| matches!(read.result, Edn::Vector(_) | Edn::Set(_));
        operations.iter().any(|operation| &*operation.f == "add")
            && has_plain_acknowledgements(operations, "add")
            && (reads.clone().next().is_some() || has_distinct_adds(operations))
            && reads.all(is_list)
    },
    check_events,
};

/// An acknowledged read, with the sorted IDs of the elements that it observed.
struct Read {
    at: usize,
    seen: Vec<u32>,
}

struct SetHistory<'a> {
    timeline: &'a OperationTimeline<'a>,
    values: ValueInterner,
    /// The adds that did not fail, as `(operation, element)`.
    adds: Vec<(usize, u32)>,
    failed: BTreeMap<u32, usize>,
    reads: Vec<Read>,
}

fn check_events(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    let set = SetHistory::from_events(events)?;
    Ok(match events.consistency {
        ConsistencyModel::Eventual => events.check_final_reads(|final_reads| set.find_divergence(final_reads)),
        _ => set.decide(budget),
    })
}

impl<'a> SetHistory<'a> {
    fn new(timeline: &'a OperationTimeline<'a>) -> SetHistory<'a> {
        SetHistory {
            timeline,
            values: ValueInterner::default(),
            adds: Vec::new(),
            failed: BTreeMap::new(),
            reads: Vec::new(),
        }
    }

    fn from_events(events: &'a KeyEvents<'a>) -> Result<SetHistory<'a>, FormatError> {
        let mut set = SetHistory::new(events);
        for (at, operation) in events.operations.iter().enumerate() {
            match (&*operation.f, operation.completion, &operation.result) {
                ("add", CompletionType::Fail, _) => {
                    set.failed.insert(set.values.intern_edn(operation.update_value()), at);
                }
                ("add", CompletionType::Ok, result @ Edn::Integer(_)) if result != operation.update_value() => {
                    let (element, result) = (operation.argument.abbreviate(), result.abbreviate());
                    return events.reject(at, format!("expected an add of {element} to return it, found {result}"));
                }
                ("add", _, _) => set.adds.push((at, set.values.intern_edn(operation.update_value()))),
                (_, CompletionType::Ok, Edn::Vector(result) | Edn::Set(result)) => {
                    let seen = result.iter().map(|element| set.values.intern_edn(element)).collect();
                    set.push_read(at, seen);
                }
                (_, CompletionType::Ok, Edn::Nil) => set.push_read(at, Vec::new()),
                (_, CompletionType::Ok, other) => {
                    return events.reject(
                        at,
                        format!(
                            "expected a set read to return a list of elements, found {}",
                            other.to_edn_string()
                        ),
                    );
                }
                (_, CompletionType::Fail | CompletionType::Info, _) => {}
            }
        }
        Ok(set)
    }

    fn push_read(&mut self, at: usize, mut seen: Vec<u32>) {
        seen.sort_unstable();
        self.reads.push(Read { at, seen });
    }

    fn decide(&self, budget: SearchBudget) -> ModelVerdict {
        if self.reads.is_empty() {
            return ModelVerdict::Inconclusive("the set was never read".to_owned());
        }
        if let Some(evidence) = self.find_duplicate() {
            return ModelVerdict::Invalid(vec![evidence]);
        }
        let added: BTreeMap<u32, usize> = self.adds.iter().map(|(at, element)| (*element, *at)).collect();
        let repeated = added.len() < self.adds.len();
        match self
            .find_unexpected(&added)
            .or_else(|| if repeated { None } else { self.order_violation(&added) })
        {
            Some(evidence) => ModelVerdict::Invalid(vec![ViolationEvidence {
                explained_by: self.weaker_model(&added),
                ..evidence
            }]),
            None if repeated => self.search(budget),
            None => ModelVerdict::Valid,
        }
    }

    /// Finds a violation of eventual consistency. The rules are those of [`Set::check_eventual`].
    fn find_divergence(&self, final_reads: &[usize]) -> Option<ViolationEvidence> {
        let timeline = self.timeline;
        // Iterate in reverse so that the first add of each element wins.
        let added: BTreeMap<u32, usize> = self.adds.iter().rev().map(|(at, element)| (*element, *at)).collect();
        let find_in = |read: &Read| {
            let mut adds = read.seen.iter().map(|element| (*element, added[element]));
            if let Some((element, add)) = adds.find(|(_, add)| timeline.end(read.at) < timeline.start(*add)) {
                let (reader, name, writer) = (
                    timeline.describe(read.at),
                    self.element_name(element),
                    timeline.describe(add),
                );
                let message = format!("{reader} had read {name} before {writer} started to add it");
                return Some(ViolationEvidence::new(message, &[read.at, add]));
            }
            let is_lost =
                |(at, element): &&(usize, u32)| timeline.is_ok(*at) && read.seen.binary_search(element).is_err();
            let &(add, element) = final_reads
                .contains(&read.at)
                .then(|| self.adds.iter().find(is_lost))??;
            let (reader, name, writer) = (
                timeline.describe(read.at),
                self.element_name(element),
                timeline.describe(add),
            );
            let message =
                format!("{name} was lost: {writer} had added it, but it is missing from the final read by {reader}");
            Some(ViolationEvidence::new(message, &[add, read.at]))
        };
        self.find_duplicate()
            .or_else(|| self.find_unexpected(&added))
            .or_else(|| self.reads.iter().find_map(find_in))
    }

    /// Finds a read that contains an element twice.
    fn find_duplicate(&self) -> Option<ViolationEvidence> {
        self.reads.iter().find_map(|read| {
            let twice = read.seen.windows(2).find(|pair| pair[0] == pair[1])?[0];
            let message = format!(
                "{} read {} twice in one response",
                self.timeline.describe(read.at),
                self.element_name(twice)
            );
            let is_bag = self.adds.iter().filter(|(_, element)| *element == twice).count() > 1;
            let explained_by =
                is_bag.then(|| "a multiset, which contains an element as often as it was added".to_owned());
            Some(ViolationEvidence {
                message,
                operations: vec![read.at],
                explained_by,
            })
        })
    }

    fn element_name(&self, element: u32) -> &str {
        self.values.name(element)
    }

    /// Finds an element that was read but never successfully added.
    fn find_unexpected(&self, added: &BTreeMap<u32, usize>) -> Option<ViolationEvidence> {
        self.reads.iter().find_map(|read| {
            let element = read.seen.iter().find(|element| !added.contains_key(element))?;
            let (client, name) = (self.timeline.describe(read.at), self.element_name(*element));
            let (message, operations) = match self.failed.get(element) {
                Some(at) => {
                    let failed = self.timeline.describe(*at);
                    (
                        format!("{client} read {name}, but its add by {failed} had failed"),
                        vec![*at, read.at],
                    )
                }
                None => (format!("{client} read {name}, which was never added"), vec![read.at]),
            };
            Some(ViolationEvidence::new(message, &operations))
        })
    }

    /// Finds two operations whose implied order contradicts their real-time order.
    fn order_violation(&self, added: &BTreeMap<u32, usize>) -> Option<ViolationEvidence> {
        let mut reads: Vec<&Read> = self.reads.iter().collect();
        reads.sort_by_key(|read| read.seen.len());
        if let Some(pair) = reads
            .windows(2)
            .find(|pair| first_missing(&pair[1].seen, &pair[0].seen).is_some())
        {
            return Some(self.describe_incomparable_reads(pair[0], pair[1]));
        }
        // For each element, the position in `reads` of the first read that observed it. Reads that returned the same
        // elements are all assigned the same position.
        let mut first_seen: Vec<usize> = vec![usize::MAX; self.values.names.len()];
        let mut order: Vec<(usize, bool, usize)> = Vec::new();
        let mut position = 0;
        for (at, read) in reads.iter().enumerate() {
            if at > 0 && reads[at - 1].seen.len() < read.seen.len() {
                position = at;
            }
            order.push((position, true, read.at));
            if position == at {
                let is_new = |element: &&u32| first_seen[**element as usize] == usize::MAX;
                let new: Vec<u32> = read.seen.iter().filter(is_new).copied().collect();
                new.iter().for_each(|element| first_seen[*element as usize] = position);
            }
        }
        for (element, at) in added {
            let position = first_seen[*element as usize];
            // An add that was neither observed nor acknowledged need not have taken effect.
            if position < usize::MAX || self.timeline.end(*at) < u64::MAX {
                order.push((position, false, *at));
            }
        }
        order.sort();
        // The last-invoked operation among all earlier positions.
        let (mut last, mut waiting): (Option<usize>, Option<usize>) = (None, None);
        let later = |current: Option<usize>, at: usize| {
            current
                .filter(|current| self.timeline.start(*current) >= self.timeline.start(at))
                .or(Some(at))
        };
        for (index, &(position, is_read, at)) in order.iter().enumerate() {
            if index > 0 && (order[index - 1].0, order[index - 1].1) != (position, is_read) {
                last = waiting;
            }
            if let Some(before) = last.filter(|before| self.timeline.end(at) < self.timeline.start(*before)) {
                return Some(self.describe_reversed_order(before, at, &reads));
            }
            waiting = later(waiting, at);
        }
        None
    }

    fn describe_incomparable_reads(&self, first: &Read, second: &Read) -> ViolationEvidence {
        let (only_first, only_second) = (
            first_missing(&second.seen, &first.seen),
            first_missing(&first.seen, &second.seen),
        );
        let name =
            |element: Option<u32>| self.element_name(element.expect("neither read should be a subset of the other"));
        let (first_client, second_client) = (self.timeline.describe(first.at), self.timeline.describe(second.at));
        let message = format!(
            "{first_client} read {} but not {}, and {second_client} read {} but not {}, although one of the two must have \
             been added first",
            name(only_first),
            name(only_second),
            name(only_second),
            name(only_first)
        );
        ViolationEvidence::new(message, &[first.at, second.at])
    }

    /// Describes a real-time violation: the responses imply that operation `before` took effect first, but operation
    /// `after` had completed before it was invoked.
    fn describe_reversed_order(&self, before: usize, after: usize, reads: &[&Read]) -> ViolationEvidence {
        let client = |at: usize| self.timeline.describe(at);
        let read = |at: usize| reads.iter().find(|read| read.at == at).copied();
        let lost = |name: &str, element: u32| {
            let is_seen = reads
                .last()
                .is_some_and(|read| read.seen.binary_search(&element).is_ok());
            if is_seen {
                String::new()
            } else {
                format!("{name} was lost: ")
            }
        };
        let element = |at: usize| {
            self.adds
                .iter()
                .find(|add| add.0 == at)
                .map(|add| add.1)
                .expect("the operation should be an add")
        };
        let (message, operations) = match (read(before), read(after)) {
            (Some(stale), Some(fresh)) => {
                let name = self.element_name(
                    first_missing(&stale.seen, &fresh.seen).expect("the stale read should lack an element"),
                );
                let message = format!(
                    "{} did not see {name}, which {} had read earlier",
                    client(before),
                    client(after)
                );
                (message, vec![after, before])
            }
            (Some(_), None) => {
                let name = self.element_name(element(after));
                let lost = lost(name, element(after));
                let message = format!(
                    "{lost}{} did not see {name}, which {} had added earlier",
                    client(before),
                    client(after)
                );
                (message, vec![after, before])
            }
            (None, Some(_)) => {
                let name = self.element_name(element(before));
                (
                    format!(
                        "{} had read {name} before {} started to add it",
                        client(after),
                        client(before)
                    ),
                    vec![after, before],
                )
            }
            (None, None) => {
                let (old, new) = (element(after), element(before));
                let separates_adds =
                    |read: &&&Read| read.seen.binary_search(&new).is_ok() && read.seen.binary_search(&old).is_err();
                let between = reads
                    .iter()
                    .find(separates_adds)
                    .expect("some read should separate the two adds")
                    .at;
                let message = format!(
                    "{} had added {} before {} started to add {}, but {} read a set that contains the later \
                     element and not the earlier one",
                    client(after),
                    self.element_name(old),
                    client(before),
                    self.element_name(new),
                    client(between)
                );
                (message, vec![after, before, between])
            }
        };
        ViolationEvidence::new(message, &operations)
    }

    /// Returns a description of Jepsen's weaker `set` model if the history satisfies that model. The model requires the
    /// last read to contain every acknowledged element, and no element that no client tried to add.
    fn weaker_model(&self, added: &BTreeMap<u32, usize>) -> Option<String> {
        let last = self.reads.iter().max_by_key(|read| self.timeline.end(read.at))?;
        let acknowledged = self.adds.iter().filter(|(at, _)| self.timeline.is_ok(*at));
        let is_complete = acknowledged
            .clone()
            .all(|(_, element)| last.seen.binary_search(element).is_ok());
        let holds = is_complete && last.seen.iter().all(|element| added.contains_key(element));
        holds.then(|| {
            "an eventually consistent set: nothing is missing from the last read (see --consistency eventual)"
                .to_owned()
        })
    }

    fn search(&self, budget: SearchBudget) -> ModelVerdict {
        let add = |&(at, element): &(usize, u32)| IndexedCall {
            at,
            op: SetOp::Add(element.into()),
            ret: self.timeline.is_ok(at).then_some(SetResponse::Added),
        };
        let read = |read: &Read| {
            let seen = read.seen.iter().copied().map(u64::from).collect();
            IndexedCall {
                at: read.at,
                op: SetOp::Read,
                ret: Some(SetResponse::Elements(seen)),
            }
        };
        let calls: Vec<_> = self.adds.iter().map(add).chain(self.reads.iter().map(read)).collect();
        fallback_search::check_calls(&Set, self.timeline, &calls, budget)
    }
}

/// Returns an element of `other` that is not in `seen`. Both slices must be sorted.
fn first_missing(seen: &[u32], other: &[u32]) -> Option<u32> {
    let mut seen = seen.iter().peekable();
    other.iter().copied().find(|element| {
        while seen.next_if(|known| *known < element).is_some() {}
        seen.peek() != Some(&element)
    })
}

/// Checks the events using only the search.
#[cfg(test)]
pub(super) fn check_by_search(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    Ok(SetHistory::from_events(events)?.search(budget))
}
