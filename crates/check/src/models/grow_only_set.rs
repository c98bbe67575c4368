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
use super::check_by_model_name::{
    KeyEvents, NamedModel, acknowledged, has_acknowledged, has_distinct_adds, has_operation, has_plain_acknowledgements,
};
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
                    let element = set.values.intern_u64(*element);
                    set.adds.push(Add { at, element });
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
        let unexpected = find_unexpected_element(history, &timeline);

        let lost = final_reads.iter().find_map(|(read, replica)| {
            let elements: BTreeSet<u64> = elements_read(&history[*read]).iter().copied().collect();
            let (element, add) =
                adds(history).find(|(element, at)| timeline.is_ok(*at) && !elements.contains(element))?;

            let writer = timeline.describe_response(add);
            let reader = timeline.describe_response(*read);
            let message = format!(
                "element {element} was acknowledged to {writer}, but is missing from the final \
                 read at {replica}, which was returned to {reader}"
            );
            Some(ViolationEvidence::new(message, &[add, *read]))
        });

        unexpected.into_iter().chain(lost).collect()
    }
}

/// Returns the element and the index of each add.
fn adds(history: &[Invocation<SetOp, SetResponse>]) -> impl DoubleEndedIterator<Item = (u64, usize)> {
    history.iter().enumerate().filter_map(|(at, call)| match call.op {
        SetOp::Add(element) => Some((element, at)),
        SetOp::Read => None,
    })
}

fn elements_read(call: &Invocation<SetOp, SetResponse>) -> &[u64] {
    match &call.ret {
        Some(SetResponse::Elements(elements)) => elements,
        _ => &[],
    }
}

/// Finds a read that returned an element twice, or before any add of it was invoked.
fn find_unexpected_element(
    history: &[Invocation<SetOp, SetResponse>],
    timeline: &OperationTimeline,
) -> Option<ViolationEvidence> {
    // Iterate in reverse so that the first add of each element wins.
    let first_adds: BTreeMap<u64, usize> = adds(history).rev().collect();

    for (at, call) in history.iter().enumerate() {
        let mut distinct = BTreeSet::new();
        for element in elements_read(call) {
            let is_new = distinct.insert(*element);
            let is_added = first_adds
                .get(element)
                .is_some_and(|add| timeline.start(*add) < timeline.end(at));
            let anomaly = if !is_new {
                " twice in one response"
            } else if !is_added {
                ", which no client had sent"
            } else {
                continue;
            };

            let message = format!("{} read {element}{anomaly}", timeline.describe_response(at));
            return Some(ViolationEvidence::new(message, &[at]));
        }
    }
    None
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "set",
    description: "a grow-only set",
    consistency_models: ConsistencyModel::LINEARIZABLE_OR_EVENTUAL,
    operations: &["add", "read"],
    is_unambiguous,
    check_events,
};

fn is_unambiguous(operations: &[RawOperation]) -> bool {
    if !has_operation(operations, "add") || !has_plain_acknowledgements(operations, "add") {
        return false;
    }

    if has_acknowledged(operations, "read") {
        acknowledged(operations, "read").all(|read| matches!(read.result, Edn::Vector(_) | Edn::Set(_)))
    } else {
        has_distinct_adds(operations)
    }
}

/// An add that did not fail.
#[derive(Clone, Copy)]
struct Add {
    at: usize,
    element: u32,
}

/// An acknowledged read, with the sorted IDs of the elements that it observed.
struct Read {
    at: usize,
    seen: Vec<u32>,
}

impl Read {
    fn contains(&self, element: u32) -> bool {
        self.seen.binary_search(&element).is_ok()
    }
}

/// An operation in the order that the responses imply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ordered {
    /// The number of elements that a read returned. An add has that of the smallest read with its element.
    size: usize,
    /// An add precedes the reads of the same size.
    is_read: bool,
    at: usize,
}

struct SetHistory<'a> {
    timeline: &'a OperationTimeline<'a>,
    values: ValueInterner,
    adds: Vec<Add>,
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
                    let element = set.values.intern_edn(operation.update_value());
                    set.failed.insert(element, at);
                }
                ("add", CompletionType::Ok, result @ Edn::Integer(_)) if result != operation.update_value() => {
                    let element = operation.argument.abbreviate();
                    let result = result.abbreviate();
                    return events.reject(at, format!("expected an add of {element} to return it, found {result}"));
                }
                ("add", _, _) => {
                    let element = set.values.intern_edn(operation.update_value());
                    set.adds.push(Add { at, element });
                }
                (_, CompletionType::Ok, Edn::Vector(result) | Edn::Set(result)) => {
                    let seen = result.iter().map(|element| set.values.intern_edn(element)).collect();
                    set.push_read(at, seen);
                }
                (_, CompletionType::Ok, Edn::Nil) => set.push_read(at, Vec::new()),
                (_, CompletionType::Ok, other) => {
                    return events.reject_value(at, "a set read to return a list of elements", other);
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

        let added: BTreeMap<u32, usize> = self.adds.iter().map(|add| (add.element, add.at)).collect();
        let repeated = added.len() < self.adds.len();
        let mut violation = self.find_unexpected(&added);
        if violation.is_none() && !repeated {
            violation = self.order_violation(&added);
        }

        match violation {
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
        // Iterate in reverse so that the first add of each element wins.
        let added: BTreeMap<u32, usize> = self.adds.iter().rev().map(|add| (add.element, add.at)).collect();
        if let Some(evidence) = self.find_duplicate().or_else(|| self.find_unexpected(&added)) {
            return Some(evidence);
        }

        for read in &self.reads {
            if let Some(evidence) = self.find_premature(read, &added) {
                return Some(evidence);
            }
            if final_reads.contains(&read.at)
                && let Some(evidence) = self.find_lost(read)
            {
                return Some(evidence);
            }
        }
        None
    }

    /// Finds an element of `read` whose add was invoked only after the read had completed.
    fn find_premature(&self, read: &Read, added: &BTreeMap<u32, usize>) -> Option<ViolationEvidence> {
        let timeline = self.timeline;
        let mut adds = read.seen.iter().map(|element| (*element, added[element]));
        let (element, add) = adds.find(|(_, add)| timeline.end(read.at) < timeline.start(*add))?;

        let reader = timeline.describe(read.at);
        let name = self.element_name(element);
        let writer = timeline.describe(add);
        let message = format!("{reader} had read {name} before {writer} started to add it");
        Some(ViolationEvidence::new(message, &[read.at, add]))
    }

    /// Returns the first acknowledged add whose element `read` lacks.
    fn missing_add(&self, read: &Read) -> Option<&Add> {
        self.adds
            .iter()
            .find(|add| self.timeline.is_ok(add.at) && !read.contains(add.element))
    }

    /// Finds an acknowledged element that is missing from a final read.
    fn find_lost(&self, read: &Read) -> Option<ViolationEvidence> {
        let add = self.missing_add(read)?;

        let reader = self.timeline.describe(read.at);
        let name = self.element_name(add.element);
        let writer = self.timeline.describe(add.at);
        let message =
            format!("{name} was lost: {writer} had added it, but it is missing from the final read by {reader}");
        Some(ViolationEvidence::new(message, &[add.at, read.at]))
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

            let is_bag = self.adds.iter().filter(|add| add.element == twice).count() > 1;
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
            let client = self.timeline.describe(read.at);
            let name = self.element_name(*element);

            let Some(&add) = self.failed.get(element) else {
                let message = format!("{client} read {name}, which was never added");
                return Some(ViolationEvidence::new(message, &[read.at]));
            };

            let failed = self.timeline.describe(add);
            let message = format!("{client} read {name}, but its add by {failed} had failed");
            Some(ViolationEvidence::new(message, &[add, read.at]))
        })
    }

    /// Finds two operations whose implied order contradicts their real-time order.
    fn order_violation(&self, added: &BTreeMap<u32, usize>) -> Option<ViolationEvidence> {
        let mut reads: Vec<&Read> = self.reads.iter().collect();
        reads.sort_by_key(|read| read.seen.len());
        for pair in reads.windows(2) {
            if first_missing(&pair[1].seen, &pair[0].seen).is_some() {
                return Some(self.describe_incomparable_reads(pair[0], pair[1]));
            }
        }

        let timeline = self.timeline;
        let order = self.implied_order(&reads, added);
        // The last-invoked operation among all earlier positions.
        let mut last: Option<usize> = None;
        for group in order.chunk_by(|left, right| left.size == right.size && left.is_read == right.is_read) {
            for &Ordered { at, .. } in group {
                if let Some(before) = last
                    && timeline.end(at) < timeline.start(before)
                {
                    return Some(self.describe_reversed_order(before, at, &reads));
                }
            }

            for &Ordered { at, .. } in group {
                if last.is_none_or(|last| timeline.start(last) < timeline.start(at)) {
                    last = Some(at);
                }
            }
        }
        None
    }

    /// Sorts the adds and `reads`, each of which must be a subset of the next.
    fn implied_order(&self, reads: &[&Read], added: &BTreeMap<u32, usize>) -> Vec<Ordered> {
        // For each element, the size of the first read that observed it. Reads of equal size have the same elements.
        let mut first_seen: Vec<Option<usize>> = vec![None; self.values.names.len()];
        for equal in reads.chunk_by(|left, right| left.seen.len() == right.seen.len()) {
            let elements = &equal[0].seen;
            for element in elements {
                first_seen[*element as usize].get_or_insert(elements.len());
            }
        }

        let mut order = Vec::new();
        for read in reads {
            order.push(Ordered {
                size: read.seen.len(),
                is_read: true,
                at: read.at,
            });
        }
        for (&element, &at) in added {
            let size = match first_seen[element as usize] {
                Some(size) => size,
                None if self.timeline.is_ok(at) => usize::MAX,
                // An add that was neither observed nor acknowledged need not have taken effect.
                None => continue,
            };
            order.push(Ordered {
                size,
                is_read: false,
                at,
            });
        }

        order.sort();
        order
    }

    fn describe_incomparable_reads(&self, first: &Read, second: &Read) -> ViolationEvidence {
        let name =
            |element: Option<u32>| self.element_name(element.expect("neither read should be a subset of the other"));
        let only_first = name(first_missing(&second.seen, &first.seen));
        let only_second = name(first_missing(&first.seen, &second.seen));
        let first_client = self.timeline.describe(first.at);
        let second_client = self.timeline.describe(second.at);

        let message = format!(
            "{first_client} read {only_first} but not {only_second}, and {second_client} read {only_second} but not \
             {only_first}, although one of the two must have been added first"
        );
        ViolationEvidence::new(message, &[first.at, second.at])
    }

    /// Describes a real-time violation: the responses imply that operation `before` took effect first, but operation
    /// `after` had completed before it was invoked.
    fn describe_reversed_order(&self, before: usize, after: usize, reads: &[&Read]) -> ViolationEvidence {
        let before_client = self.timeline.describe(before);
        let after_client = self.timeline.describe(after);
        let read = |at: usize| reads.iter().find(|read| read.at == at).copied();

        let message = match (read(before), read(after)) {
            (Some(stale), Some(fresh)) => {
                let element = first_missing(&stale.seen, &fresh.seen).expect("the stale read should lack an element");
                let name = self.element_name(element);
                format!("{before_client} did not see {name}, which {after_client} had read earlier")
            }
            (Some(_), None) => {
                let element = self.element_of(after);
                let name = self.element_name(element);
                let missed = format!("{before_client} did not see {name}, which {after_client} had added earlier");
                let is_ever_seen = reads.last().is_some_and(|largest| largest.contains(element));
                if is_ever_seen {
                    missed
                } else {
                    format!("{name} was lost: {missed}")
                }
            }
            (None, Some(_)) => {
                let name = self.element_name(self.element_of(before));
                format!("{after_client} had read {name} before {before_client} started to add it")
            }
            (None, None) => return self.describe_reversed_adds(after, before, reads),
        };
        ViolationEvidence::new(message, &[after, before])
    }

    /// Describes two successive adds, of which a read contains only the `later` one.
    fn describe_reversed_adds(&self, earlier: usize, later: usize, reads: &[&Read]) -> ViolationEvidence {
        let old = self.element_of(earlier);
        let new = self.element_of(later);
        let read = reads
            .iter()
            .find(|read| read.contains(new) && !read.contains(old))
            .expect("some read should separate the two adds");

        let message = format!(
            "{} had added {} before {} started to add {}, but {} read a set that contains the later element and not \
             the earlier one",
            self.timeline.describe(earlier),
            self.element_name(old),
            self.timeline.describe(later),
            self.element_name(new),
            self.timeline.describe(read.at)
        );
        ViolationEvidence::new(message, &[earlier, later, read.at])
    }

    fn element_of(&self, at: usize) -> u32 {
        let add = self.adds.iter().find(|add| add.at == at);
        add.expect("the operation should be an add").element
    }

    /// Returns a description of Jepsen's weaker `set` model if the history satisfies that model. The model requires the
    /// last read to contain every acknowledged element, and no element that no client tried to add.
    fn weaker_model(&self, added: &BTreeMap<u32, usize>) -> Option<String> {
        let last = self.reads.iter().max_by_key(|read| self.timeline.end(read.at))?;
        let is_complete = self.missing_add(last).is_none();
        let holds = is_complete && last.seen.iter().all(|element| added.contains_key(element));
        holds.then(|| {
            "an eventually consistent set: nothing is missing from the last read (see --consistency eventual)"
                .to_owned()
        })
    }

    fn search(&self, budget: SearchBudget) -> ModelVerdict {
        let add = |&Add { at, element }: &Add| IndexedCall {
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
    let mut position = 0;
    for &element in other {
        while seen.get(position).is_some_and(|known| *known < element) {
            position += 1;
        }
        if seen.get(position) != Some(&element) {
            return Some(element);
        }
    }
    None
}

/// Checks the events using only the search.
#[cfg(test)]
pub(super) fn check_by_search(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    Ok(SetHistory::from_events(events)?.search(budget))
}
