//! The specialized queue checker: enqueued values are dequeued once and in order, and nothing else is dequeued.
//!
//! If each value is enqueued once, a linearization exists unless one of these patterns occurs, and finding them takes
//! O(n log n) time:
//!
//! * A value is dequeued without being enqueued, is dequeued twice, or is dequeued before its enqueue is invoked.
//! * `a` was in the queue before the enqueue of `b` was invoked, and `b` was dequeued before any dequeue of `a` was
//!   invoked.
//! * A dequeue found the queue empty, although at every instant of its interval some value was certainly in the queue.
//!
//! It is sufficient to check pairs of values. The real-time order of enqueues and the real-time order of dequeues are
//! both interval orders, so if their union has a cycle, it also has a cycle of length two.
//!
//! A `drain` dequeues until the queue is empty. An indeterminate dequeue may have removed any one value, so the checker
//! assumes that it removed the value that had to leave the queue soonest. Histories with repeated values are left to
//! the search. Unlike this checker, Jepsen's `total-queue` checker ignores order.
//!
//! Sources: Henzinger, Sezgin and Vafeiadis, "Aspect-Oriented Linearizability Proofs", CONCUR 2013, section 3, for the
//! patterns; Lee and Mathur, "Efficient Decrease-and-Conquer Linearizability Monitoring", arXiv 2410.04581, and Abdulla
//! et al., "Efficient Linearizability Monitoring", arXiv 2509.17795, for the O(n log n) bound.

use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::{Model, ModelVerdict, ViolationEvidence};
use crate::models::fallback_search::{self, IndexedCall};
use crate::models::operation_intervals::{OperationTimeline, ValueInterner};
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of values to list when explaining why the queue was not empty.
const MAX_LISTED_ITEMS: usize = 3;

/// The operations of a queue history, with interned values.
#[derive(Default)]
pub(super) struct QueueOps {
    pub values: ValueInterner,
    /// The enqueues that did not fail, as `(operation, value)`.
    pub enqueues: Vec<(usize, u32)>,
    pub failed: BTreeMap<u32, usize>,
    /// The dequeues, as `(operation, ordinal within a drain, value)`.
    pub dequeues: Vec<(usize, u32, u32)>,
    /// The operations that found the queue empty, each with the number of values that it dequeued first.
    pub empty: Vec<(usize, u32)>,
    /// The acknowledged drains.
    pub drained: Vec<usize>,
    /// The indeterminate dequeues.
    pub indeterminate_dequeues: Vec<usize>,
    /// The indeterminate drains, each of which may have removed everything.
    pub indeterminate_drains: Vec<usize>,
}

/// The reason that values cannot be paired into items.
enum PairingError {
    Violation(ViolationEvidence),
    /// A value was enqueued twice.
    Repeated,
}

/// A value that was, or may have been, in the queue.
#[derive(Debug, Clone, Copy)]
struct QueueItem {
    value: u32,
    enqueue: usize,
    /// The operation that dequeued the value, and the value's ordinal within that operation.
    dequeue: Option<(usize, u32)>,
    /// The interval in which the value entered the queue.
    in_from: u64,
    in_by: u64,
    /// The interval in which the value left the queue.
    out_from: u64,
    out_by: u64,
}

pub(super) struct QueueHistory<'a> {
    pub timeline: &'a OperationTimeline<'a>,
    pub ops: &'a QueueOps,
}

impl QueueHistory<'_> {
    pub(crate) fn check(&self, budget: SearchBudget) -> ModelVerdict {
        if self.ops.dequeues.is_empty() && self.ops.empty.is_empty() {
            return ModelVerdict::Inconclusive(
                "no dequeue was acknowledged, so the behaviour of the queue was not observed".to_owned(),
            );
        }
        let mut verdict = match self.items().map(|items| self.decide(items)) {
            Ok(Some(Ok(()))) => ModelVerdict::Valid,
            Ok(Some(Err(evidence))) | Err(PairingError::Violation(evidence)) => ModelVerdict::Invalid(vec![evidence]),
            Ok(None) | Err(PairingError::Repeated) => self.search(budget),
        };
        if let ModelVerdict::Invalid(evidence) = &mut verdict {
            evidence
                .iter_mut()
                .for_each(|item| item.explained_by = self.weaker_model());
        }
        verdict
    }

    fn items(&self) -> Result<Vec<QueueItem>, PairingError> {
        let (timeline, ops) = (self.timeline, self.ops);
        let mut enqueues: Vec<Vec<usize>> = vec![Vec::new(); ops.values.names.len()];
        ops.enqueues
            .iter()
            .for_each(|(at, value)| enqueues[*value as usize].push(*at));
        let mut dequeues: Vec<Vec<(usize, u32)>> = vec![Vec::new(); ops.values.names.len()];
        ops.dequeues
            .iter()
            .for_each(|(at, ordinal, value)| dequeues[*value as usize].push((*at, *ordinal)));
        for (value, (enqueues, dequeues)) in (0..).zip(enqueues.iter().zip(&dequeues)) {
            if dequeues.len() > enqueues.len() {
                return Err(PairingError::Violation(
                    self.describe_excess_dequeue(value, enqueues, dequeues),
                ));
            }
        }
        if enqueues.iter().any(|enqueues| enqueues.len() > 1) {
            return Err(PairingError::Repeated);
        }
        let mut items = Vec::new();
        for (value, (enqueues, dequeues)) in (0..).zip(enqueues.iter().zip(&dequeues)) {
            let Some(&enqueue) = enqueues.first() else { continue };
            let dequeue = dequeues.first().copied();
            // An enqueue that was neither observed nor acknowledged need not have taken effect.
            if dequeue.is_none() && timeline.end(enqueue) == u64::MAX {
                continue;
            }
            let (out_from, out_by) =
                dequeue.map_or((u64::MAX, u64::MAX), |(at, _)| (timeline.start(at), timeline.end(at)));
            let in_from = timeline.start(enqueue);
            if out_by < in_from {
                return Err(PairingError::Violation(self.describe_early_dequeue(
                    value,
                    enqueue,
                    dequeue.expect("a bounded interval implies a dequeue").0,
                )));
            }
            let in_by = timeline.end(enqueue).min(out_by);
            items.push(QueueItem {
                value,
                enqueue,
                dequeue,
                in_from,
                in_by,
                out_from: out_from.max(in_from),
                out_by,
            });
        }
        Ok(items)
    }

    /// Checks the items for violations. Returns `None` if the search must decide.
    fn decide(&self, mut items: Vec<QueueItem>) -> Option<Result<(), ViolationEvidence>> {
        let (timeline, ops) = (self.timeline, self.ops);
        let Some(evidence) = self.find_contradiction(&items) else {
            return Some(Ok(()));
        };
        let dequeuers: Vec<u64> = ops
            .indeterminate_dequeues
            .iter()
            .map(|at| timeline.start(*at))
            .collect();
        let drained_from = ops.indeterminate_drains.iter().map(|at| timeline.start(*at)).min();
        let Some(earliest) = dequeuers.iter().copied().chain(drained_from).min() else {
            return Some(Err(evidence));
        };
        // Assume the best case: indeterminate dequeues remove every remaining item as early as possible.
        let best_case: Vec<QueueItem> = items.iter().map(|item| item.taken_from(earliest)).collect();
        if let Some(evidence) = self.find_contradiction(&best_case) {
            return Some(Err(evidence));
        }
        let deadlines = self.deadlines(&items);
        let mut due: Vec<usize> = (0..items.len())
            .filter(|item| items[*item].dequeue.is_none() && deadlines[*item] < u64::MAX)
            .filter(|item| drained_from.is_none_or(|from| from > deadlines[*item]))
            .collect();
        due.sort_by_key(|item| deadlines[*item]);
        for (position, item) in due.iter().enumerate() {
            match dequeuers.get(position).filter(|from| **from <= deadlines[*item]) {
                Some(from) => items[*item] = items[*item].taken_from(*from),
                None => return Some(Err(self.describe_too_few_dequeues(evidence, position + 1, position))),
            }
        }
        if let Some(from) = drained_from {
            let rest = |item: &QueueItem| {
                if item.out_from == u64::MAX {
                    item.taken_from(from)
                } else {
                    *item
                }
            };
            items = items.iter().map(rest).collect();
        }
        // If a contradiction remains, a different assignment of dequeues might avoid it.
        self.find_contradiction(&items).is_none().then_some(Ok(()))
    }

    /// Returns the deadline by which each item must be dequeued. Only constraints between pairs of operations are
    /// considered.
    fn deadlines(&self, items: &[QueueItem]) -> Vec<u64> {
        // Each item, and each dequeue that found the queue empty, imposes a limit `(start, deadline)`: every item
        // enqueued before `start` must be dequeued by `deadline`.
        let emptied = self
            .ops
            .empty
            .iter()
            .map(|(at, _)| (self.timeline.start(*at), self.timeline.end(*at)));
        let mut limits: Vec<(u64, u64)> = items
            .iter()
            .map(|item| (item.in_from, item.out_by))
            .chain(emptied)
            .collect();
        limits.sort();
        for at in (1..limits.len()).rev() {
            limits[at - 1].1 = limits[at - 1].1.min(limits[at].1);
        }
        let after = |instant: u64| limits.partition_point(|(from, _)| *from <= instant);
        items
            .iter()
            .map(|item| limits.get(after(item.in_by)).map_or(u64::MAX, |limit| limit.1))
            .collect()
    }

    /// Returns the first contradiction, assuming that nothing else was enqueued or dequeued.
    fn find_contradiction(&self, items: &[QueueItem]) -> Option<ViolationEvidence> {
        self.find_overtaken(items)
            .or_else(|| self.find_overtaken_in_drain(items))
            .or_else(|| self.find_false_empty(items))
    }

    /// Finds an item that was enqueued before another, but was still in the queue after the other was dequeued.
    fn find_overtaken(&self, items: &[QueueItem]) -> Option<ViolationEvidence> {
        let (mut by_end, mut by_start): (Vec<&QueueItem>, Vec<&QueueItem>) =
            (items.iter().collect(), items.iter().collect());
        by_end.sort_by_key(|item| item.in_by);
        by_start.sort_by_key(|item| item.in_from);
        let mut before = by_end.into_iter().peekable();
        let mut last_out: Option<&QueueItem> = None;
        for later in by_start {
            while let Some(item) = before.next_if(|item| item.in_by < later.in_from) {
                last_out = last_out.filter(|known| known.out_from >= item.out_from).or(Some(item));
            }
            if let Some(first) = last_out.filter(|first| first.out_from > later.out_by) {
                return Some(self.describe_overtaking(first, later));
            }
        }
        None
    }

    /// Finds an overtaken item within a single drain.
    fn find_overtaken_in_drain(&self, items: &[QueueItem]) -> Option<ViolationEvidence> {
        let mut drained: Vec<(usize, u32, &QueueItem)> = items
            .iter()
            .filter_map(|item| item.dequeue.map(|(at, ordinal)| (at, ordinal, item)))
            .collect();
        drained.sort_by_key(|(at, ordinal, _)| (*at, *ordinal));
        drained.chunk_by(|left, right| left.0 == right.0).find_map(|chunk| {
            let mut earliest: Option<&QueueItem> = None;
            chunk.iter().rev().find_map(|(_, _, item)| {
                if let Some(first) = earliest.filter(|first| first.in_by < item.in_from) {
                    return Some(self.describe_overtaking(first, item));
                }
                earliest = earliest.filter(|known| known.in_by <= item.in_by).or(Some(item));
                None
            })
        })
    }

    /// Finds an operation that found the queue empty although the queue held a value throughout that operation.
    fn find_false_empty(&self, items: &[QueueItem]) -> Option<ViolationEvidence> {
        let mut present: Vec<&QueueItem> = items.iter().filter(|item| item.in_by < item.out_from).collect();
        present.sort_by_key(|item| item.in_by);
        // The maximal non-empty spans, as `(index of first item, start, end)`.
        let mut spans: Vec<(usize, u64, u64)> = Vec::new();
        for (position, item) in present.iter().enumerate() {
            match spans.last_mut().filter(|span| item.in_by < span.2) {
                Some(span) => span.2 = span.2.max(item.out_from),
                None => spans.push((position, item.in_by, item.out_from)),
            }
        }
        self.ops.empty.iter().find_map(|&(at, _)| {
            let (start, end) = (self.timeline.start(at), self.timeline.end(at));
            let span = spans.partition_point(|span| span.1 < start).checked_sub(1)?;
            let (first, _, until) = spans[span];
            (end < until).then(|| self.describe_false_empty(at, &present[first..]))
        })
    }

    /// Returns a description of Jepsen's weaker `total-queue` model if the history satisfies that model. The model
    /// requires that every dequeued value was enqueued, and that every acknowledged value is dequeued before the queue
    /// is found empty.
    fn weaker_model(&self) -> Option<String> {
        let (ops, timeline) = (self.ops, self.timeline);
        let (mut enqueued, mut dequeued) = (vec![0; ops.values.names.len()], vec![0; ops.values.names.len()]);
        ops.enqueues
            .iter()
            .for_each(|(_, value)| enqueued[*value as usize] += 1);
        ops.dequeues
            .iter()
            .for_each(|(_, _, value)| dequeued[*value as usize] += 1);
        let delivered = || {
            enqueued
                .iter()
                .zip(&dequeued)
                .filter(|(_, dequeued_count)| **dequeued_count > 0)
        };
        let emptied = ops.empty.iter().map(|(at, _)| timeline.start(*at)).max().unwrap_or(0);
        let is_missing = |(at, value): &&(usize, u32)| dequeued[*value as usize] == 0 && timeline.end(*at) < emptied;
        let is_lost = ops.indeterminate_drains.is_empty()
            && ops.enqueues.iter().filter(is_missing).count() > ops.indeterminate_dequeues.len();
        if is_lost || delivered().any(|(enqueued_count, _)| *enqueued_count == 0) {
            return None;
        }
        let guarantee = match delivered().any(|(enqueued_count, dequeued_count)| dequeued_count > enqueued_count) {
            true => "may deliver a value more than once: nothing is lost",
            false => "promises no order: nothing is lost or duplicated",
        };
        Some(format!("a queue that {guarantee} (Jepsen's total-queue)"))
    }

    pub(crate) fn search(&self, budget: SearchBudget) -> ModelVerdict {
        if !self.ops.indeterminate_drains.is_empty() {
            return ModelVerdict::Inconclusive(
                "a drain has an unknown outcome, so it is not known which values remained in the queue".to_owned(),
            );
        }
        let calls = self.calls();
        fallback_search::check_calls(&Fifo, self.timeline, &calls, budget)
    }

    fn calls(&self) -> Vec<IndexedCall<Op, Option<u32>>> {
        let ops = self.ops;
        let acknowledged = |at: usize| self.timeline.is_ok(at).then_some(None);
        let enqueues = ops.enqueues.iter().map(|&(at, value)| IndexedCall {
            at,
            op: Op::Enqueue(value),
            ret: acknowledged(at),
        });
        let dequeues = ops
            .dequeues
            .iter()
            .map(|&(at, ordinal, value)| (at, ordinal, Some(Some(value))));
        let empty = ops.empty.iter().map(|&(at, ordinal)| (at, ordinal, Some(None)));
        let dequeuers = ops.indeterminate_dequeues.iter().map(|&at| (at, 0, None));
        let dequeues = dequeues.chain(empty).chain(dequeuers);
        let is_drain = |at: usize| self.ops.drained.binary_search(&at).is_ok();
        let op = |at, ordinal| Op::Dequeue(is_drain(at).then_some((at, ordinal)));
        enqueues
            .chain(dequeues.map(|(at, ordinal, ret)| IndexedCall {
                at,
                op: op(at, ordinal),
                ret,
            }))
            .collect()
    }
}

impl QueueItem {
    /// Returns a copy of the item that is assumed to be dequeued at or after `instant`. An item with a known dequeue is
    /// returned unchanged.
    fn taken_from(&self, instant: u64) -> QueueItem {
        let is_left = self.dequeue.is_none();
        QueueItem {
            out_from: if is_left {
                instant.max(self.in_from)
            } else {
                self.out_from
            },
            ..*self
        }
    }
}

/// Explanations of violations.
impl QueueHistory<'_> {
    fn name(&self, value: u32) -> &str {
        self.ops.values.name(value)
    }

    fn describe_excess_dequeue(&self, value: u32, enqueues: &[usize], dequeues: &[(usize, u32)]) -> ViolationEvidence {
        let name = self.name(value);
        let client = |at: usize| self.timeline.describe(at);
        let (last, _) = dequeues[dequeues.len() - 1];
        let mut operations = enqueues.to_vec();
        operations.extend(dequeues.iter().map(|(at, _)| *at));
        let message = match (enqueues.len(), self.ops.failed.get(&value)) {
            (0, Some(failed)) => {
                operations.push(*failed);
                format!(
                    "{} dequeued {name}, but its enqueue by {} had failed",
                    client(last),
                    client(*failed)
                )
            }
            (0, None) => format!("{} dequeued {name}, which was never enqueued", client(last)),
            (1, _) => format!(
                "{name} was dequeued twice: {} enqueued it once, and both {} and {} dequeued it",
                client(enqueues[0]),
                client(dequeues[0].0),
                client(last)
            ),
            (times, _) => format!(
                "{name} was enqueued {times} times but dequeued {} times",
                dequeues.len()
            ),
        };
        ViolationEvidence::new(message, &operations)
    }

    fn describe_early_dequeue(&self, value: u32, enqueue: usize, dequeue: usize) -> ViolationEvidence {
        let (name, timeline) = (self.name(value), self.timeline);
        let message = format!(
            "{} had dequeued {name} before {} started to enqueue it",
            timeline.describe(dequeue),
            timeline.describe(enqueue)
        );
        ViolationEvidence::new(message, &[dequeue, enqueue])
    }

    fn describe_overtaking(&self, first: &QueueItem, later: &QueueItem) -> ViolationEvidence {
        let client = |at: usize| self.timeline.describe(at);
        let (first_name, later_name) = (self.name(first.value), self.name(later.value));
        let (dequeuer, _) = later.dequeue.expect("the overtaking item should have been dequeued");
        let mut operations = vec![first.enqueue, later.enqueue, dequeuer];
        let outcome = match first.dequeue {
            Some((at, _)) if at == dequeuer => format!("{} received {later_name} before {first_name}", client(at)),
            Some((at, _)) => {
                operations.push(at);
                format!(
                    "{} had dequeued {later_name} before {} started to dequeue {first_name}",
                    client(dequeuer),
                    client(at)
                )
            }
            None if self.ops.indeterminate_dequeues.is_empty() => {
                format!(
                    "{} dequeued {later_name}, and {first_name} was never dequeued",
                    client(dequeuer)
                )
            }
            None => format!(
                "{} dequeued {later_name}, but {first_name} was never dequeued, and no indeterminate dequeue \
                 could have removed it earlier",
                client(dequeuer)
            ),
        };
        let message = format!(
            "{first_name} was overtaken by {later_name}: {} had enqueued {first_name} before {} started to enqueue {later_name}, but {outcome}",
            client(first.enqueue),
            client(later.enqueue)
        );
        ViolationEvidence::new(message, &operations)
    }

    /// Explains why the queue cannot have been empty during operation `at`. The first item in `present` must be the one
    /// that began the period in which the queue was non-empty.
    fn describe_false_empty(&self, at: usize, present: &[&QueueItem]) -> ViolationEvidence {
        let (start, end) = (self.timeline.start(at), self.timeline.end(at));
        let client = |at: usize| self.timeline.describe(at);
        // List as few items as possible to cover the operation's interval. At each step, choose the item that left the
        // queue last.
        let (mut instant, mut chain) = (start, Vec::new());
        while instant <= end && chain.len() < MAX_LISTED_ITEMS {
            let enqueued = present.iter().take_while(|item| item.in_by < instant);
            let longest = enqueued
                .max_by_key(|item| item.out_from)
                .expect("the span should have no gap");
            chain.push(*longest);
            instant = longest.out_from;
        }
        let found = if self.ops.drained.binary_search(&at).is_ok() {
            "drained the queue until it was empty"
        } else {
            "found the queue empty"
        };
        let mut operations = vec![at];
        let clauses: Vec<String> = chain
            .iter()
            .map(|item| {
                operations.push(item.enqueue);
                let name = self.name(item.value);
                let outcome = match item.dequeue {
                    Some((dequeuer, _)) => {
                        operations.push(dequeuer);
                        format!("until {} started to dequeue it", client(dequeuer))
                    }
                    None if item.out_from == u64::MAX => "and was never dequeued".to_owned(),
                    None => "and can only have been removed later, by an indeterminate dequeue".to_owned(),
                };
                format!(
                    "{name}, which {} had enqueued, was in the queue {outcome}",
                    client(item.enqueue)
                )
            })
            .collect();
        let more = if instant <= end {
            "; and so on, so the queue was never empty"
        } else {
            ""
        };
        let message = format!("{} {found}, but {}{more}", client(at), clauses.join("; and "));
        ViolationEvidence::new(message, &operations)
    }

    /// Explains that more values are missing than indeterminate dequeues can have removed.
    fn describe_too_few_dequeues(
        &self,
        evidence: ViolationEvidence,
        missing: usize,
        dequeuers: usize,
    ) -> ViolationEvidence {
        let dequeues = if dequeuers == 1 { "dequeue" } else { "dequeues" };
        let message = format!(
            "{}; {missing} such values are missing, but only {dequeuers} indeterminate {dequeues} can have removed \
             them in time",
            evidence.message
        );
        ViolationEvidence { message, ..evidence }
    }
}

/// An operation for the search.
#[derive(Debug, Clone, Copy)]
enum Op {
    Enqueue(u32),
    /// A dequeue. If the dequeue is part of a drain, the payload is the index of the drain and the position of this
    /// dequeue within the drain.
    Dequeue(Option<(usize, u32)>),
}

/// The search model of a queue with drains, which [`Queue`](super::Queue) does not support.
struct Fifo;

impl Model for Fifo {
    /// The queue, and the number of dequeues that each drain has performed.
    type State = (VecDeque<u32>, BTreeMap<usize, u32>);
    type Op = Op;
    /// The dequeued value, or `None` for an empty queue or an enqueue.
    type Ret = Option<u32>;

    fn initial(&self) -> Self::State {
        Self::State::default()
    }

    fn step(&self, (queue, progress): &Self::State, op: &Op, ret: Option<&Option<u32>>) -> Option<Self::State> {
        let (mut queue, mut progress) = (queue.clone(), progress.clone());
        match *op {
            Op::Enqueue(value) => queue.push_back(value),
            Op::Dequeue(ordinal) => {
                if ordinal.is_some_and(|(drain, ordinal)| progress.get(&drain).copied().unwrap_or(0) != ordinal) {
                    return None;
                }
                let out = queue.pop_front();
                // An indeterminate dequeue matters only if it removes a value.
                if ret.map_or(out.is_none(), |ret| *ret != out) {
                    return None;
                }
                match (ordinal, out) {
                    (Some((drain, ordinal)), Some(_)) => drop(progress.insert(drain, ordinal + 1)),
                    (Some((drain, _)), None) => drop(progress.remove(&drain)),
                    (None, _) => {}
                }
            }
        }
        Some((queue, progress))
    }
}
