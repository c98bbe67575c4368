//! The FIFO queue model. Its specialized checker is in the `fifo_checker` module.

mod fifo_checker;
pub(crate) mod lost_items;

use super::ConsistencyModel;
use super::check_by_model_name::{KeyEvents, NamedModel, has_plain_acknowledgements};
use super::operation_intervals::OperationTimeline;
use crate::history::formats::{Edn, FormatError, RawOperation};
use fifo_checker::{Dequeue, QueueHistory, QueueOps};
use schism_checks::history::columnar::CompletionType;
use schism_checks::linearizability::SearchBudget;
use schism_checks::linearizability::sequential_model::{Invocation, Model, ModelVerdict};
use serde::{Deserialize, Serialize};
use std::cell::LazyCell;
use std::collections::{BTreeSet, VecDeque};

/// A model of a FIFO queue in which each item is dequeued exactly once. A dequeue whose response was lost may have
/// removed an item.
#[derive(Debug, Clone, Copy, Default)]
pub struct Queue;

/// A request to a [`Queue`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueOp {
    /// Adds an item at the back. Checking is fastest if all items are distinct.
    Enqueue(u64),
    /// Removes the item at the front.
    Dequeue,
}

/// A response from a [`Queue`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueResponse {
    /// The item was enqueued.
    Enqueued,
    /// The item that was dequeued.
    Item(u64),
    /// The queue was empty.
    Empty,
}

impl Model for Queue {
    type State = VecDeque<u64>;
    type Op = QueueOp;
    type Ret = QueueResponse;

    fn initial(&self) -> VecDeque<u64> {
        VecDeque::new()
    }

    fn step(&self, queue: &VecDeque<u64>, op: &QueueOp, ret: Option<&QueueResponse>) -> Option<VecDeque<u64>> {
        let mut after = queue.clone();
        let response = match op {
            QueueOp::Enqueue(item) => {
                after.push_back(*item);
                QueueResponse::Enqueued
            }
            QueueOp::Dequeue => after.pop_front().map_or(QueueResponse::Empty, QueueResponse::Item),
        };
        ret.is_none_or(|ret| *ret == response).then_some(after)
    }

    fn fast_check(
        &self,
        history: &[Invocation<&QueueOp, &QueueResponse>],
        budget: SearchBudget,
    ) -> Option<ModelVerdict> {
        let mut ops = QueueOps::default();
        for (at, call) in history.iter().enumerate() {
            match (call.op, call.ret) {
                (QueueOp::Enqueue(item), None | Some(QueueResponse::Enqueued)) => {
                    let value = ops.values.intern_u64(*item);
                    ops.enqueues.push((at, value));
                }
                (QueueOp::Dequeue, Some(QueueResponse::Item(item))) => {
                    let value = ops.values.intern_u64(*item);
                    ops.dequeues.push((Dequeue::first(at), value));
                }
                (QueueOp::Dequeue, Some(QueueResponse::Empty)) => ops.empty.push(Dequeue::first(at)),
                (QueueOp::Dequeue, None) => ops.indeterminate_dequeues.push(at),
                // The response does not match the request.
                _ => return None,
            }
        }

        let timeline = OperationTimeline::new(history);
        Some(QueueHistory::new(&timeline, &ops).check(budget))
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "queue",
    description: "a first-in, first-out queue",
    consistency_models: ConsistencyModel::LINEARIZABLE,
    operations: &["enqueue", "dequeue", "drain"],
    is_unambiguous: |operations: &[RawOperation]| has_plain_acknowledgements(operations, "enqueue"),
    check_events,
};

fn parse_events(events: &KeyEvents) -> Result<QueueOps, FormatError> {
    let mut ops = QueueOps::default();
    for (at, operation) in events.operations.iter().enumerate() {
        match (&*operation.f, operation.completion, &operation.result) {
            ("enqueue", completion, _) => {
                let value = ops.values.intern_edn(operation.update_value());
                if completion == CompletionType::Fail {
                    ops.failed.insert(value, at);
                } else {
                    ops.enqueues.push((at, value));
                }
            }
            (_, CompletionType::Fail, _) => {}
            ("dequeue", CompletionType::Info, _) => ops.indeterminate_dequeues.push(at),
            ("dequeue", CompletionType::Ok, Edn::Nil) => ops.empty.push(Dequeue::first(at)),
            ("dequeue", CompletionType::Ok, value) => {
                let value = ops.values.intern_edn(value);
                ops.dequeues.push((Dequeue::first(at), value));
            }

            // Every other operation is a drain.
            (_, CompletionType::Info, _) => ops.indeterminate_drains.push(at),
            (_, CompletionType::Ok, Edn::Vector(values)) => push_drain(&mut ops, at, values),
            (_, CompletionType::Ok, Edn::Nil) => push_drain(&mut ops, at, &[]),
            (_, CompletionType::Ok, other) => {
                return events.reject_value(at, "a drain to return a list of values", other);
            }
        }
    }
    Ok(ops)
}

/// Records a drain as one dequeue for each of its `values`, and one more that finds the queue empty.
fn push_drain(ops: &mut QueueOps, at: usize, values: &[Edn]) {
    ops.dequeues.reserve(values.len());
    for (ordinal, value) in (0..).zip(values) {
        let value = ops.values.intern_edn(value);
        ops.dequeues.push((Dequeue { at, ordinal }, value));
    }

    let ordinal = values.len() as u32;
    ops.empty.push(Dequeue { at, ordinal });
    ops.drained.push(at);
}

fn check_events(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    let ops = parse_events(events)?;
    if let Some(at) = find_batched_dequeue(events) {
        let result = events.operations[at].result.to_edn_string();
        let hint = match result.as_str() {
            "[]" => "if the queue was empty, return nil",
            _ => "if this dequeue removed several values, write one dequeue for each",
        };
        let reason = format!("a dequeue returned {result}, which was never enqueued as a single value; {hint}");
        return events.reject(at, reason);
    }

    Ok(QueueHistory::new(events, &ops).check(budget))
}

/// Finds a dequeue that returns a list of values that were enqueued individually.
fn find_batched_dequeue(events: &KeyEvents) -> Option<usize> {
    // In most histories, no dequeue returns a list.
    let enqueued: LazyCell<BTreeSet<&Edn>, _> = LazyCell::new(|| {
        let enqueues = events.operations.iter().filter(|operation| &*operation.f == "enqueue");
        enqueues.map(|enqueue| enqueue.update_value()).collect()
    });

    events.operations.iter().position(|operation| match &operation.result {
        Edn::Vector(values) if &*operation.f == "dequeue" && operation.completion == CompletionType::Ok => {
            !enqueued.contains(&operation.result) && values.iter().all(|value| enqueued.contains(value))
        }
        _ => false,
    })
}

/// Checks the events using only the search.
#[cfg(test)]
pub(super) fn check_by_search(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    let ops = parse_events(events)?;
    Ok(QueueHistory::new(events, &ops).search(budget))
}
