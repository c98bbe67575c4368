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

use super::check_by_model_name::{
    KeyEvents, NamedModel, are_read_results, has_acknowledged, has_distinct_adds, has_operation,
    has_plain_acknowledgements, named,
};
use super::convergent_models::{additions, check_subset, explain_set, to_set};
use super::fallback_search::{self, IndexedCall};
use super::operation_intervals::{OperationTimeline, ValueInterner};
use super::{ConsistencyModel, ConvergentModel, Update};
use crate::history::formats::{Edn, FormatError, RawOperation};
use schism_checks::history::columnar::CompletionType;
use schism_checks::linearizability::SearchBudget;
use schism_checks::linearizability::sequential_model::{Invocation, Model, ModelVerdict, ViolationEvidence};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::marker::PhantomData;
use tiny_sort::stable::{sort, sort_by_key};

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
        for (op_id, call) in history.iter().enumerate() {
            match (call.op, call.ret) {
                (SetOp::Add(element), None | Some(SetResponse::Added)) => {
                    let element = set.values.intern_u64(*element);
                    set.adds.push(Add { op_id, element });
                }
                (SetOp::Read, Some(SetResponse::Elements(seen))) => {
                    let seen = seen.iter().map(|element| set.values.intern_u64(*element)).collect();
                    set.push_read(op_id, seen);
                }
                (SetOp::Read, None) => {}
                _ => return None,
            }
        }

        Some(set.decide(budget))
    }
}

/// A [`Set`] whose elements are the texts of values in a file. An operation is the element to add, or `None` for a read.
struct TextSet<'a>(PhantomData<&'a str>);

impl<'a> Model for TextSet<'a> {
    type State = BTreeSet<&'a str>;
    type Op = Option<&'a str>;
    type Ret = Vec<&'a str>;

    fn initial(&self) -> Self::State {
        BTreeSet::new()
    }

    fn step(&self, set: &Self::State, op: &Self::Op, seen: Option<&Self::Ret>) -> Option<Self::State> {
        let mut after = set.clone();
        after.extend(op);
        let is_legal = op.is_some() || seen.is_none_or(|seen| to_set(seen).is_ok_and(|seen| seen == *set));
        is_legal.then_some(after)
    }

    fn is_read(&self, op: &Self::Op) -> bool {
        op.is_none()
    }
}

impl ConvergentModel for TextSet<'_> {
    fn state_from_read(&self, seen: &Self::Ret) -> Result<Self::State, Box<dyn Error>> {
        Ok(to_set(seen)?)
    }

    fn explain_state(
        &self,
        updates: &[Update<'_, Self::Op, Self::Ret>],
        set: &Self::State,
    ) -> Result<(), Box<dyn Error>> {
        Ok(explain_set(additions(updates, |op| *op), set)?)
    }

    fn check_retained(&self, earlier: &Self::State, converged: &Self::State) -> Result<(), Box<dyn Error>> {
        Ok(check_subset(earlier, converged)?)
    }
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

    if let Some(are_lists) = are_read_results(operations, |result| matches!(result, Edn::Vector(_) | Edn::Set(_))) {
        return are_lists;
    }

    // Every read has returned nil, which is also correct for a counter whose amounts add up to 0.
    let may_cancel = |add: &RawOperation| matches!(add.update_value(), Edn::Integer(..=0));
    let may_be_counter = has_acknowledged(operations, "read") && named(operations, "add").any(may_cancel);
    has_distinct_adds(operations) && !may_be_counter
}

/// An add that did not fail.
#[derive(Clone, Copy)]
struct Add {
    op_id: usize,
    element: u32,
}

/// An acknowledged read, with the sorted IDs of the elements that it observed.
struct Read {
    op_id: usize,
    seen: Vec<u32>,
}

impl Read {
    fn contains(&self, element: u32) -> bool {
        self.seen.binary_search(&element).is_ok()
    }
}

/// An add of an element, or a read.
enum Operation<'a> {
    Add(u32),
    Read(&'a Read),
}

/// An operation in the order that the responses imply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ordered {
    /// The number of elements that a read returned. An add has that of the smallest read with its element.
    size: usize,
    /// An add precedes the reads of the same size.
    is_read: bool,
    op_id: usize,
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
        ConsistencyModel::Eventual => set.check_eventual(events),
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

    /// Collects the adds and the acknowledged reads. Every operation that is not an add is a read.
    fn from_events(events: &'a KeyEvents<'a>) -> Result<SetHistory<'a>, FormatError> {
        let mut set = SetHistory::new(events);
        for (op_id, operation) in events.operations.iter().enumerate() {
            match (&*operation.f, operation.completion, &operation.result) {
                ("add", CompletionType::Fail, _) => {
                    let element = set.values.intern_edn(operation.update_value());
                    set.failed.insert(element, op_id);
                }
                ("add", CompletionType::Ok, result @ Edn::Integer(_)) if result != operation.update_value() => {
                    let element = operation.argument.abbreviate();
                    let result = result.abbreviate();
                    return events.reject(
                        op_id,
                        format!("expected an add of {element} to return it, found {result}"),
                    );
                }
                ("add", _, _) => {
                    let element = set.values.intern_edn(operation.update_value());
                    set.adds.push(Add { op_id, element });
                }
                (_, CompletionType::Ok, Edn::Vector(result) | Edn::Set(result)) => {
                    let seen = result.iter().map(|element| set.values.intern_edn(element)).collect();
                    set.push_read(op_id, seen);
                }
                (_, CompletionType::Ok, Edn::Nil) => set.push_read(op_id, Vec::new()),
                (_, CompletionType::Ok, other) => {
                    return events.reject_value(op_id, "a set read to return a list of elements", other);
                }
                (_, CompletionType::Fail | CompletionType::Info, _) => {}
            }
        }

        Ok(set)
    }

    fn push_read(&mut self, op_id: usize, mut seen: Vec<u32>) {
        seen.sort_unstable();
        self.reads.push(Read { op_id, seen });
    }

    /// Checks linearizability. The responses determine the order of operations, unless an element is added repeatedly.
    fn decide(&self, budget: SearchBudget) -> ModelVerdict {
        if self.reads.is_empty() {
            return ModelVerdict::Inconclusive("the set was never read".to_owned());
        }
        if let Some(evidence) = self.find_duplicate() {
            return ModelVerdict::Invalid(vec![evidence]);
        }

        let added: BTreeMap<u32, usize> = self.adds.iter().map(|add| (add.element, add.op_id)).collect();
        let invalid = |evidence: ViolationEvidence| {
            ModelVerdict::Invalid(vec![ViolationEvidence {
                explained_by: self.weaker_model(&added),
                ..evidence
            }])
        };
        if let Some(evidence) = self.find_unexpected(&added) {
            return invalid(evidence);
        }

        let has_repeated_adds = added.len() < self.adds.len();
        if has_repeated_adds {
            return self.search(budget);
        }
        match self.order_violation(&added) {
            Some(evidence) => invalid(evidence),
            None => ModelVerdict::Valid,
        }
    }

    fn check_eventual(&self, events: &KeyEvents) -> ModelVerdict {
        // The history may belong to a multiset.
        if let Some(evidence) = self.find_duplicate() {
            return ModelVerdict::Invalid(vec![evidence]);
        }

        let add = |add: &Add| IndexedCall {
            at: add.op_id,
            op: Some(self.element_name(add.element)),
            ret: self.timeline.is_ok(add.op_id).then(Vec::new),
        };
        let read = |read: &Read| IndexedCall {
            at: read.op_id,
            op: None,
            ret: Some(read.seen.iter().map(|element| self.element_name(*element)).collect()),
        };

        let calls = self.adds.iter().map(add).chain(self.reads.iter().map(read)).collect();
        events.check_eventual(&TextSet(PhantomData), calls)
    }

    /// Returns the first acknowledged add whose element `read` lacks.
    fn missing_add(&self, read: &Read) -> Option<&Add> {
        self.adds
            .iter()
            .find(|add| self.timeline.is_ok(add.op_id) && !read.contains(add.element))
    }

    /// Finds a read that contains an element twice.
    fn find_duplicate(&self) -> Option<ViolationEvidence> {
        self.reads.iter().find_map(|read| {
            let twice = read.seen.windows(2).find(|pair| pair[0] == pair[1])?[0];
            let message = format!(
                "{} read {} twice in one response",
                self.timeline.describe(read.op_id),
                self.element_name(twice)
            );

            let is_bag = self.adds.iter().filter(|add| add.element == twice).count() > 1;
            let explained_by =
                is_bag.then(|| "a multiset, which contains an element as often as it was added".to_owned());
            Some(ViolationEvidence {
                message,
                operations: vec![read.op_id],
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
            let client = self.timeline.describe(read.op_id);
            let name = self.element_name(*element);

            let Some(&add) = self.failed.get(element) else {
                let message = format!("{client} read {name}, which was never added");
                return Some(ViolationEvidence::new(message, &[read.op_id]));
            };

            let failed = self.timeline.describe(add);
            let message = format!("{client} read {name}, but its add by {failed} had failed");
            Some(ViolationEvidence::new(message, &[add, read.op_id]))
        })
    }

    /// Finds two reads of which neither contains the other, or else a contradiction of real time.
    fn order_violation(&self, added: &BTreeMap<u32, usize>) -> Option<ViolationEvidence> {
        let mut reads: Vec<&Read> = self.reads.iter().collect();
        sort_by_key(&mut reads, |read| read.seen.len());
        for (smaller, larger) in reads.iter().zip(reads.iter().skip(1)) {
            if first_missing(&larger.seen, &smaller.seen).is_some() {
                return Some(self.describe_incomparable_reads(smaller, larger));
            }
        }
        self.find_reversed_order(&reads, added)
    }

    /// Finds an operation that completed before one of its predecessors in the implied order was invoked.
    fn find_reversed_order(&self, reads: &[&Read], added: &BTreeMap<u32, usize>) -> Option<ViolationEvidence> {
        let timeline = self.timeline;
        let order = self.implied_order(reads, added);
        // Operations that are tied may take effect in any order, so each is compared only with earlier groups.
        let are_tied = |left: &Ordered, right: &Ordered| left.size == right.size && left.is_read == right.is_read;

        let mut last_invoked: Option<usize> = None;
        for group in order.chunk_by(are_tied) {
            for &Ordered { op_id, .. } in group {
                if let Some(predecessor) = last_invoked
                    && timeline.end(op_id) < timeline.start(predecessor)
                {
                    return Some(self.describe_reversed_order(op_id, predecessor, reads));
                }
            }

            for &Ordered { op_id, .. } in group {
                if last_invoked.is_none_or(|last| timeline.start(last) < timeline.start(op_id)) {
                    last_invoked = Some(op_id);
                }
            }
        }
        None
    }

    /// Returns, for each element, the size of the smallest read that contains it. Each of `reads` must be a subset of
    /// the next.
    fn smallest_read_sizes(&self, reads: &[&Read]) -> Vec<Option<usize>> {
        let mut sizes: Vec<Option<usize>> = vec![None; self.values.names.len()];
        for identical_reads in reads.chunk_by(|left, right| left.seen.len() == right.seen.len()) {
            let elements = &identical_reads[0].seen;
            for element in elements {
                sizes[*element as usize].get_or_insert(elements.len());
            }
        }
        sizes
    }

    /// Returns the order that the responses imply: the reads by size, and each add directly before the smallest read
    /// that contains its element. Each of `reads` must be a subset of the next.
    fn implied_order(&self, reads: &[&Read], added: &BTreeMap<u32, usize>) -> Vec<Ordered> {
        let mut order = Vec::new();
        for read in reads {
            order.push(Ordered {
                size: read.seen.len(),
                is_read: true,
                op_id: read.op_id,
            });
        }

        let smallest_read_sizes = self.smallest_read_sizes(reads);
        for (&element, &op_id) in added {
            let size = match smallest_read_sizes[element as usize] {
                Some(size) => size,
                // An acknowledged add that no read observed follows all reads.
                None if self.timeline.is_ok(op_id) => usize::MAX,
                // An add that was neither observed nor acknowledged need not have taken effect.
                None => continue,
            };
            order.push(Ordered {
                size,
                is_read: false,
                op_id,
            });
        }

        sort(&mut order);
        order
    }

    fn describe_incomparable_reads(&self, first: &Read, second: &Read) -> ViolationEvidence {
        let name =
            |element: Option<u32>| self.element_name(element.expect("neither read should be a subset of the other"));
        let only_first = name(first_missing(&second.seen, &first.seen));
        let only_second = name(first_missing(&first.seen, &second.seen));
        let first_client = self.timeline.describe(first.op_id);
        let second_client = self.timeline.describe(second.op_id);

        let message = format!(
            "{first_client} read {only_first} but not {only_second}, and {second_client} read {only_second} but not \
             {only_first}, although one of the two must have been added first"
        );
        ViolationEvidence::new(message, &[first.op_id, second.op_id])
    }

    fn operation<'r>(&self, op_id: usize, reads: &[&'r Read]) -> Operation<'r> {
        match reads.iter().copied().find(|read| read.op_id == op_id) {
            Some(read) => Operation::Read(read),
            None => Operation::Add(self.element_of(op_id)),
        }
    }

    /// Describes a violation in which `earlier` completed before `later` was invoked, although the responses imply the
    /// opposite order. `reads` are sorted by size.
    fn describe_reversed_order(&self, earlier: usize, later: usize, reads: &[&Read]) -> ViolationEvidence {
        let earlier_client = self.timeline.describe(earlier);
        let later_client = self.timeline.describe(later);

        let message = match (self.operation(earlier, reads), self.operation(later, reads)) {
            (Operation::Read(fresh), Operation::Read(stale)) => {
                let element = first_missing(&stale.seen, &fresh.seen).expect("the stale read should lack an element");
                let name = self.element_name(element);
                format!("{later_client} did not see {name}, which {earlier_client} had read earlier")
            }
            (Operation::Add(element), Operation::Read(_)) => {
                let name = self.element_name(element);
                let missed = format!("{later_client} did not see {name}, which {earlier_client} had added earlier");
                let is_ever_seen = reads.last().is_some_and(|largest| largest.contains(element));
                if is_ever_seen {
                    missed
                } else {
                    format!("{name} was lost: {missed}")
                }
            }
            (Operation::Read(_), Operation::Add(element)) => {
                let name = self.element_name(element);
                format!("{earlier_client} had read {name} before {later_client} started to add it")
            }
            (Operation::Add(_), Operation::Add(_)) => return self.describe_reversed_adds(earlier, later, reads),
        };
        ViolationEvidence::new(message, &[earlier, later])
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
            self.timeline.describe(read.op_id)
        );
        ViolationEvidence::new(message, &[earlier, later, read.op_id])
    }

    fn element_of(&self, op_id: usize) -> u32 {
        let add = self.adds.iter().find(|add| add.op_id == op_id);
        add.expect("the operation should be an add").element
    }

    /// Returns a description of Jepsen's weaker `set` model if the history satisfies that model. The model requires the
    /// last read to contain every acknowledged element, and no element that no client tried to add.
    fn weaker_model(&self, added: &BTreeMap<u32, usize>) -> Option<String> {
        let last = self.reads.iter().max_by_key(|read| self.timeline.end(read.op_id))?;
        let is_complete = self.missing_add(last).is_none();
        let holds = is_complete && last.seen.iter().all(|element| added.contains_key(element));
        holds.then(|| {
            "an eventually consistent set: nothing is missing from the last read (see --consistency eventual)"
                .to_owned()
        })
    }

    fn search(&self, budget: SearchBudget) -> ModelVerdict {
        let add = |&Add { op_id, element }: &Add| IndexedCall {
            at: op_id,
            op: SetOp::Add(element.into()),
            ret: self.timeline.is_ok(op_id).then_some(SetResponse::Added),
        };
        let read = |read: &Read| {
            let seen = read.seen.iter().copied().map(u64::from).collect();
            IndexedCall {
                at: read.op_id,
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
