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

use crate::models::fallback_search::{self, IndexedCall};
use crate::models::operation_intervals::{OperationTimeline, ValueInterner};
use schism_checks::linearizability::SearchBudget;
use schism_checks::linearizability::sequential_model::{Model, ModelVerdict, ViolationEvidence};
use std::collections::{BTreeMap, VecDeque};
use tiny_sort::stable::{sort, sort_by_key};

/// The maximum number of values to list when explaining why the queue was not empty.
const MAX_LISTED_ITEMS: usize = 3;

/// One attempt to remove a value. A drain consists of several.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Dequeue {
    /// The index of the operation.
    pub at: usize,
    /// The number of values that the operation had removed before.
    pub ordinal: u32,
}

impl Dequeue {
    pub(super) fn first(at: usize) -> Dequeue {
        Dequeue { at, ordinal: 0 }
    }
}

/// The operations of a queue history, with interned values.
#[derive(Default)]
pub(super) struct QueueOps {
    pub values: ValueInterner,
    /// The enqueues that did not fail, as `(operation, value)`.
    pub enqueues: Vec<(usize, u32)>,
    pub failed: BTreeMap<u32, usize>,
    /// The dequeues that returned a value, each with that value.
    pub dequeues: Vec<(Dequeue, u32)>,
    /// The dequeues that found the queue empty.
    pub empty: Vec<Dequeue>,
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
    dequeue: Option<Dequeue>,
    /// The interval in which the value entered the queue.
    earliest_entry: u64,
    latest_entry: u64,
    /// The interval in which the value left the queue.
    earliest_exit: u64,
    latest_exit: u64,
}

/// The operations on one value.
#[derive(Clone, Default)]
struct ValueOps {
    enqueues: Vec<usize>,
    dequeues: Vec<Dequeue>,
}

/// The constraint that every item enqueued before `start` must be dequeued by `deadline`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Limit {
    start: u64,
    deadline: u64,
}

/// A maximal interval in which the queue certainly held a value.
struct NonEmptySpan {
    /// The position of the item with which the span starts.
    first_item: usize,
    start: u64,
    end: u64,
}

/// Merges the overlapping intervals in which the items are certainly in the queue. `present` must be sorted by
/// `latest_entry`.
fn non_empty_spans(present: &[&QueueItem]) -> Vec<NonEmptySpan> {
    let mut spans: Vec<NonEmptySpan> = Vec::new();
    for (position, item) in present.iter().enumerate() {
        match spans.last_mut() {
            Some(span) if item.latest_entry < span.end => span.end = span.end.max(item.earliest_exit),
            _ => spans.push(NonEmptySpan {
                first_item: position,
                start: item.latest_entry,
                end: item.earliest_exit,
            }),
        }
    }
    spans
}

/// Removes the items that would otherwise never leave the queue, with a drain that is invoked at `start`.
fn drain_remaining(items: &mut [QueueItem], start: u64) {
    for item in items {
        let never_leaves = item.earliest_exit == u64::MAX;
        if never_leaves {
            *item = item.taken_from(start);
        }
    }
}

pub(super) struct QueueHistory<'a> {
    timeline: &'a OperationTimeline<'a>,
    ops: &'a QueueOps,
}

impl<'a> QueueHistory<'a> {
    pub(super) fn new(timeline: &'a OperationTimeline<'a>, ops: &'a QueueOps) -> QueueHistory<'a> {
        QueueHistory { timeline, ops }
    }

    pub(crate) fn check(&self, budget: SearchBudget) -> ModelVerdict {
        if self.ops.dequeues.is_empty() && self.ops.empty.is_empty() {
            return ModelVerdict::Inconclusive(
                "no dequeue was acknowledged, so the behaviour of the queue was not observed".to_owned(),
            );
        }

        let mut verdict = match self.items() {
            Ok(items) => self.decide(items).unwrap_or_else(|| self.search(budget)),
            Err(PairingError::Violation(evidence)) => ModelVerdict::Invalid(vec![evidence]),
            Err(PairingError::Repeated) => self.search(budget),
        };

        if let ModelVerdict::Invalid(evidence) = &mut verdict {
            for item in evidence {
                item.explained_by = self.weaker_model();
            }
        }
        verdict
    }

    /// Returns the operations on each value, indexed by its ID.
    fn by_value(&self) -> Vec<ValueOps> {
        let mut by_value = vec![ValueOps::default(); self.ops.values.names.len()];
        for &(at, value) in &self.ops.enqueues {
            by_value[value as usize].enqueues.push(at);
        }
        for &(dequeue, value) in &self.ops.dequeues {
            by_value[value as usize].dequeues.push(dequeue);
        }
        by_value
    }

    /// Pairs the enqueue of each value with its dequeue.
    fn items(&self) -> Result<Vec<QueueItem>, PairingError> {
        let by_value = self.by_value();
        for (value, ValueOps { enqueues, dequeues }) in (0..).zip(&by_value) {
            if dequeues.len() > enqueues.len() {
                let evidence = self.describe_excess_dequeue(value, enqueues, dequeues);
                return Err(PairingError::Violation(evidence));
            }
        }
        if by_value.iter().any(|ops| ops.enqueues.len() > 1) {
            return Err(PairingError::Repeated);
        }

        let mut items = Vec::new();
        for (value, ValueOps { enqueues, dequeues }) in (0..).zip(&by_value) {
            let Some(&enqueue) = enqueues.first() else { continue };
            let dequeue = dequeues.first().copied();
            match dequeue {
                // An enqueue that was neither observed nor acknowledged need not have taken effect.
                None if !self.timeline.is_ok(enqueue) => {}
                Some(dequeue) if self.timeline.end(dequeue.at) < self.timeline.start(enqueue) => {
                    let evidence = self.describe_early_dequeue(value, enqueue, dequeue.at);
                    return Err(PairingError::Violation(evidence));
                }
                _ => items.push(QueueItem::new(self.timeline, value, enqueue, dequeue)),
            }
        }
        Ok(items)
    }

    /// Checks the items for violations. Returns `None` if the search must decide.
    fn decide(&self, items: Vec<QueueItem>) -> Option<ModelVerdict> {
        let invalid = |evidence| Some(ModelVerdict::Invalid(vec![evidence]));
        let Some(contradiction) = self.find_contradiction(&items) else {
            return Some(ModelVerdict::Valid);
        };

        // Only indeterminate dequeues and drains can resolve the contradiction.
        let start = |operation: &usize| self.timeline.start(*operation);
        let dequeue_starts: Vec<u64> = self.ops.indeterminate_dequeues.iter().map(start).collect();
        let first_drain_start = self.ops.indeterminate_drains.iter().map(start).min();
        let Some(earliest) = dequeue_starts.iter().copied().chain(first_drain_start).min() else {
            return invalid(contradiction);
        };

        // Assume the best case: indeterminate dequeues remove every remaining item as early as possible.
        let best_case: Vec<QueueItem> = items.iter().map(|item| item.taken_from(earliest)).collect();
        if let Some(unavoidable) = self.find_contradiction(&best_case) {
            return invalid(unavoidable);
        }

        self.assign_removals(items, &dequeue_starts, first_drain_start, contradiction)
    }

    /// Tries to resolve `contradiction` by assigning items to the indeterminate dequeues and the first indeterminate
    /// drain, which are given by their start times. Returns `None` if the search must decide.
    fn assign_removals(
        &self,
        mut items: Vec<QueueItem>,
        dequeue_starts: &[u64],
        first_drain_start: Option<u64>,
        contradiction: ViolationEvidence,
    ) -> Option<ModelVerdict> {
        // Each dequeue removes only one item, so give the earliest dequeue to the item that is due first.
        let due_items = self.due_items(&items, first_drain_start);
        for (dequeues_used, (deadline, index)) in due_items.into_iter().enumerate() {
            match dequeue_starts.get(dequeues_used) {
                Some(&start) if start <= deadline => items[index] = items[index].taken_from(start),
                _ => {
                    let dequeues_needed = dequeues_used + 1;
                    let evidence = self.describe_too_few_dequeues(contradiction, dequeues_needed, dequeues_used);
                    return Some(ModelVerdict::Invalid(vec![evidence]));
                }
            }
        }

        if let Some(start) = first_drain_start {
            drain_remaining(&mut items, start);
        }

        if self.find_contradiction(&items).is_some() {
            // A different assignment of dequeues might avoid it.
            return None;
        }
        Some(ModelVerdict::Valid)
    }

    /// Returns the items that have no known dequeue, but must leave the queue before a drain can start at
    /// `drained_from`. Each is given as `(deadline, index)`, in ascending order.
    fn due_items(&self, items: &[QueueItem], drained_from: Option<u64>) -> Vec<(u64, usize)> {
        let mut due: Vec<(u64, usize)> = self.deadlines(items).into_iter().zip(0..).collect();
        due.retain(|&(deadline, item)| items[item].dequeue.is_none() && deadline < drained_from.unwrap_or(u64::MAX));
        sort(&mut due);
        due
    }

    /// Returns the deadline by which each item must be dequeued. Only constraints between pairs of operations are
    /// considered.
    fn deadlines(&self, items: &[QueueItem]) -> Vec<u64> {
        let limits = self.limits(items);
        let deadline = |item: &QueueItem| {
            let first_later = limits.partition_point(|limit| limit.start <= item.latest_entry);
            limits.get(first_later).map_or(u64::MAX, |limit| limit.deadline)
        };
        items.iter().map(deadline).collect()
    }

    /// Returns the limits in order of their start, each with the earliest deadline among itself and the later ones.
    fn limits(&self, items: &[QueueItem]) -> Vec<Limit> {
        // Earlier items must leave before a later item does, and before the queue is found empty.
        let of_items = items.iter().map(|item| Limit {
            start: item.earliest_entry,
            deadline: item.latest_exit,
        });
        let of_empty = self.ops.empty.iter().map(|dequeue| Limit {
            start: self.timeline.start(dequeue.at),
            deadline: self.timeline.end(dequeue.at),
        });
        let mut limits: Vec<Limit> = of_items.chain(of_empty).collect();

        // An item that is subject to one limit is also subject to those that start later.
        sort(&mut limits);
        let mut earliest_deadline = u64::MAX;
        for limit in limits.iter_mut().rev() {
            earliest_deadline = earliest_deadline.min(limit.deadline);
            limit.deadline = earliest_deadline;
        }
        limits
    }

    /// Returns the first contradiction, assuming that nothing else was enqueued or dequeued.
    fn find_contradiction(&self, items: &[QueueItem]) -> Option<ViolationEvidence> {
        self.find_overtaken(items)
            .or_else(|| self.find_overtaken_in_drain(items))
            .or_else(|| self.find_false_empty(items))
    }

    /// Finds an item that was enqueued before another, but was still in the queue after the other was dequeued.
    fn find_overtaken(&self, items: &[QueueItem]) -> Option<ViolationEvidence> {
        let mut by_end: Vec<&QueueItem> = items.iter().collect();
        sort_by_key(&mut by_end, |item| item.latest_entry);
        let mut by_start: Vec<&QueueItem> = items.iter().collect();
        sort_by_key(&mut by_start, |item| item.earliest_entry);

        let mut enqueued = by_end.into_iter().peekable();
        // Among the items that certainly entered the queue before `later`, the one that stayed until the latest time.
        let mut last_out: Option<&QueueItem> = None;
        for later in by_start {
            while let Some(item) = enqueued.next_if(|item| item.latest_entry < later.earliest_entry) {
                if last_out.is_none_or(|known| known.earliest_exit < item.earliest_exit) {
                    last_out = Some(item);
                }
            }

            if let Some(first) = last_out
                && first.earliest_exit > later.latest_exit
            {
                return Some(self.describe_overtaking(first, later));
            }
        }
        None
    }

    /// Finds two items that a single drain returned in the opposite order to that of their enqueues.
    fn find_overtaken_in_drain(&self, items: &[QueueItem]) -> Option<ViolationEvidence> {
        let mut dequeued: Vec<(Dequeue, &QueueItem)> =
            items.iter().filter_map(|item| Some((item.dequeue?, item))).collect();
        sort_by_key(&mut dequeued, |(dequeue, _)| *dequeue);

        // Each chunk holds the items that one operation returned, in the order in which it returned them.
        for drain in dequeued.chunk_by(|(left, _), (right, _)| left.at == right.at) {
            // Among the items that the drain returned later, the one that was enqueued first.
            let mut earliest: Option<&QueueItem> = None;
            for &(_, item) in drain.iter().rev() {
                if let Some(first) = earliest
                    && first.latest_entry < item.earliest_entry
                {
                    return Some(self.describe_overtaking(first, item));
                }
                if earliest.is_none_or(|known| item.latest_entry < known.latest_entry) {
                    earliest = Some(item);
                }
            }
        }
        None
    }

    /// Finds an operation that found the queue empty although the queue held a value throughout that operation.
    fn find_false_empty(&self, items: &[QueueItem]) -> Option<ViolationEvidence> {
        // An item is certainly in the queue from its latest possible entry until its earliest possible exit.
        let mut present: Vec<&QueueItem> = items
            .iter()
            .filter(|item| item.latest_entry < item.earliest_exit)
            .collect();
        sort_by_key(&mut present, |item| item.latest_entry);

        let spans = non_empty_spans(&present);

        // Look for an operation that lies entirely within one span.
        for &Dequeue { at: operation, .. } in &self.ops.empty {
            let started_spans = spans.partition_point(|span| span.start < self.timeline.start(operation));
            if let Some(span) = spans[..started_spans].last()
                && self.timeline.end(operation) < span.end
            {
                return Some(self.describe_false_empty(operation, &present[span.first_item..]));
            }
        }
        None
    }

    /// Returns `true` if more values were missing when the queue was last found empty than indeterminate operations can
    /// have removed.
    fn has_lost_value(&self, by_value: &[ValueOps]) -> bool {
        let QueueHistory { timeline, ops } = self;
        let last_empty = ops
            .empty
            .iter()
            .map(|dequeue| timeline.start(dequeue.at))
            .max()
            .unwrap_or(0);
        let missing = by_value
            .iter()
            .filter(|value| value.dequeues.is_empty())
            .flat_map(|value| &value.enqueues)
            .filter(|enqueue| timeline.end(**enqueue) < last_empty)
            .count();

        // An indeterminate dequeue may have removed one of the missing values, and an indeterminate drain all of them.
        ops.indeterminate_drains.is_empty() && missing > ops.indeterminate_dequeues.len()
    }

    /// Returns a description of Jepsen's weaker `total-queue` model if the history satisfies that model. The model
    /// requires that every dequeued value was enqueued, and that every acknowledged value is dequeued before the queue
    /// is found empty.
    fn weaker_model(&self) -> Option<String> {
        let by_value = self.by_value();
        let is_invented = |value: &ValueOps| value.enqueues.is_empty() && !value.dequeues.is_empty();
        if by_value.iter().any(is_invented) || self.has_lost_value(&by_value) {
            return None;
        }

        let has_duplicates = by_value.iter().any(|value| value.dequeues.len() > value.enqueues.len());
        let guarantee = if has_duplicates {
            "may deliver a value more than once: nothing is lost"
        } else {
            "promises no order: nothing is lost or duplicated"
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

    fn is_drain(&self, at: usize) -> bool {
        self.ops.drained.binary_search(&at).is_ok()
    }

    /// Returns the operations for the search. A response is the value that the operation removed, if any.
    fn calls(&self) -> Vec<IndexedCall<Op, Option<u32>>> {
        const NO_VALUE: Option<u32> = None;

        let mut calls = Vec::new();
        for &(operation, value) in &self.ops.enqueues {
            let has_response = self.timeline.is_ok(operation);
            calls.push(IndexedCall {
                at: operation,
                op: Op::Enqueue(value),
                ret: has_response.then_some(NO_VALUE),
            });
        }

        for &(dequeue, value) in &self.ops.dequeues {
            let response = Some(value);
            calls.push(self.dequeue_call(dequeue, Some(response)));
        }
        for &dequeue in &self.ops.empty {
            calls.push(self.dequeue_call(dequeue, Some(NO_VALUE)));
        }
        for &operation in &self.ops.indeterminate_dequeues {
            calls.push(self.dequeue_call(Dequeue::first(operation), None));
        }
        calls
    }

    /// Converts a dequeue for the search. `ret` is `None` if it is indeterminate.
    fn dequeue_call(&self, dequeue: Dequeue, ret: Option<Option<u32>>) -> IndexedCall<Op, Option<u32>> {
        let part_of_drain = self.is_drain(dequeue.at).then_some(dequeue);
        IndexedCall {
            at: dequeue.at,
            op: Op::Dequeue(part_of_drain),
            ret,
        }
    }
}

impl QueueItem {
    fn new(timeline: &OperationTimeline, value: u32, enqueue: usize, dequeue: Option<Dequeue>) -> QueueItem {
        let earliest_entry = timeline.start(enqueue);
        let earliest_exit = dequeue.map_or(u64::MAX, |dequeue| timeline.start(dequeue.at));
        let latest_exit = dequeue.map_or(u64::MAX, |dequeue| timeline.end(dequeue.at));

        // A value enters the queue before it leaves, so each interval also bounds the other.
        QueueItem {
            value,
            enqueue,
            dequeue,
            earliest_entry,
            latest_entry: timeline.end(enqueue).min(latest_exit),
            earliest_exit: earliest_exit.max(earliest_entry),
            latest_exit,
        }
    }

    /// Returns a copy of the item that is assumed to be dequeued at or after `instant`. An item with a known dequeue is
    /// returned unchanged.
    fn taken_from(&self, instant: u64) -> QueueItem {
        if self.dequeue.is_some() {
            return *self;
        }
        QueueItem {
            earliest_exit: instant.max(self.earliest_entry),
            ..*self
        }
    }
}

/// Explanations of violations.
impl QueueHistory<'_> {
    fn name(&self, value: u32) -> &str {
        self.ops.values.name(value)
    }

    /// Explains that `value` was dequeued more often than it was enqueued.
    fn describe_excess_dequeue(&self, value: u32, enqueues: &[usize], dequeues: &[Dequeue]) -> ViolationEvidence {
        let name = self.name(value);
        let client = |at: usize| self.timeline.describe(at);
        let last = dequeues[dequeues.len() - 1].at;
        let mut operations = enqueues.to_vec();
        // A drain is cited once, however often it returned the value.
        let by_operation = dequeues.chunk_by(|left, right| left.at == right.at);
        operations.extend(by_operation.map(|same_operation| same_operation[0].at));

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
                client(dequeues[0].at),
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
        let message = format!(
            "{} had dequeued {} before {} started to enqueue it",
            self.timeline.describe(dequeue),
            self.name(value),
            self.timeline.describe(enqueue)
        );
        ViolationEvidence::new(message, &[dequeue, enqueue])
    }

    /// Explains that `later` left the queue before `first`, although it was enqueued after it.
    fn describe_overtaking(&self, first: &QueueItem, later: &QueueItem) -> ViolationEvidence {
        let client = |at: usize| self.timeline.describe(at);
        let first_name = self.name(first.value);
        let later_name = self.name(later.value);
        let dequeuer = later.dequeue.expect("the overtaking item should have been dequeued").at;

        let mut operations = vec![first.enqueue, later.enqueue, dequeuer];
        let outcome = match first.dequeue.map(|dequeue| dequeue.at) {
            Some(at) if at == dequeuer => format!("{} received {later_name} before {first_name}", client(at)),
            Some(at) => {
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
            "{first_name} was overtaken by {later_name}: {} had enqueued {first_name} before {} started to enqueue \
             {later_name}, but {outcome}",
            client(first.enqueue),
            client(later.enqueue)
        );
        ViolationEvidence::new(message, &operations)
    }

    /// Explains why the queue cannot have been empty during `operation`. The first item in `present` must be the one
    /// that began the period in which the queue was non-empty.
    fn describe_false_empty(&self, operation: usize, present: &[&QueueItem]) -> ViolationEvidence {
        let end = self.timeline.end(operation);

        // List as few items as possible to cover the operation's interval. At each step, choose the item that left the
        // queue last.
        let mut covered_until = self.timeline.start(operation);
        let mut operations = vec![operation];
        let mut clauses = Vec::new();
        while covered_until <= end && clauses.len() < MAX_LISTED_ITEMS {
            let enqueued = present.iter().take_while(|item| item.latest_entry < covered_until);
            let item = enqueued
                .max_by_key(|item| item.earliest_exit)
                .expect("the span should have no gap");
            covered_until = item.earliest_exit;

            clauses.push(self.describe_presence(item));
            operations.push(item.enqueue);
            if let Some(dequeue) = item.dequeue {
                operations.push(dequeue.at);
            }
        }

        let found = if self.is_drain(operation) {
            "drained the queue until it was empty"
        } else {
            "found the queue empty"
        };
        let more = if covered_until <= end {
            "; and so on, so the queue was never empty"
        } else {
            ""
        };
        let client = self.timeline.describe(operation);
        let message = format!("{client} {found}, but {}{more}", clauses.join("; and "));
        ViolationEvidence::new(message, &operations)
    }

    /// Describes from when until when `item` was in the queue.
    fn describe_presence(&self, item: &QueueItem) -> String {
        let outcome = match item.dequeue {
            Some(dequeue) => format!("until {} started to dequeue it", self.timeline.describe(dequeue.at)),
            None if item.earliest_exit == u64::MAX => "and was never dequeued".to_owned(),
            None => "and can only have been removed later, by an indeterminate dequeue".to_owned(),
        };

        let name = self.name(item.value);
        let enqueuer = self.timeline.describe(item.enqueue);
        format!("{name}, which {enqueuer} had enqueued, was in the queue {outcome}")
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
    /// A dequeue, which is identified if it is part of a drain.
    Dequeue(Option<Dequeue>),
}

/// The search model of a queue with drains, which [`Queue`](super::Queue) does not support.
struct Fifo;

#[derive(Clone, Default, Hash)]
struct FifoState {
    queue: VecDeque<u32>,
    /// The number of dequeues that each unfinished drain has performed.
    drain_progress: BTreeMap<usize, u32>,
}

impl FifoState {
    /// Returns the state after a dequeue, or `None` if it cannot take effect with the response `ret`.
    fn after_dequeue(&self, part_of_drain: Option<Dequeue>, ret: Option<&Option<u32>>) -> Option<FifoState> {
        let mut after = self.clone();
        let out = after.queue.pop_front();
        let is_legal = match ret {
            Some(ret) => *ret == out,
            // An indeterminate dequeue matters only if it removes a value.
            None => out.is_some(),
        };
        if !is_legal {
            return None;
        }

        // The dequeues of a drain take effect in order, until one finds the queue empty.
        if let Some(Dequeue { at: drain, ordinal }) = part_of_drain {
            let next_ordinal = after.drain_progress.remove(&drain).unwrap_or(0);
            if ordinal != next_ordinal {
                return None;
            }
            if out.is_some() {
                after.drain_progress.insert(drain, ordinal + 1);
            }
        }
        Some(after)
    }
}

impl Model for Fifo {
    type State = FifoState;
    type Op = Op;
    /// The dequeued value, or `None` for an empty queue or an enqueue.
    type Ret = Option<u32>;

    fn initial(&self) -> Self::State {
        Self::State::default()
    }

    fn step(&self, state: &FifoState, op: &Op, ret: Option<&Option<u32>>) -> Option<FifoState> {
        match *op {
            Op::Enqueue(value) => {
                let mut after = state.clone();
                after.queue.push_back(value);
                Some(after)
            }
            Op::Dequeue(part_of_drain) => state.after_dequeue(part_of_drain, ret),
        }
    }
}
