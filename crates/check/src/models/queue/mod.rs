//! A first-in, first-out queue. Its fast checker is in `patterns`.

mod patterns;

use super::events::{NamedModel, Object, only_acknowledged};
use super::timeline::Timeline;
use crate::history::columns::Ending;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::Budget;
use crate::linearizability::model::{Finding, Invocation, Model};
use patterns::{Observed, Said};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, VecDeque};

/// A queue from which each item comes out once, in the order in which they went in. A dequeue whose answer was lost may have
/// taken one.
#[derive(Debug, Clone, Copy, Default)]
pub struct Queue;

/// What a [`Queue`] is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueOp {
    /// Put an item in. The check is fastest if each is put in once.
    Enqueue(u64),
    /// Take the first item out.
    Dequeue,
}

/// What a [`Queue`] answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueAnswer {
    /// The item is in the queue.
    Enqueued,
    /// This item was taken out.
    Item(u64),
    /// There was nothing to take.
    Empty,
}

impl Model for Queue {
    type State = VecDeque<u64>;
    type Op = QueueOp;
    type Ret = QueueAnswer;

    fn initial(&self) -> VecDeque<u64> {
        VecDeque::new()
    }

    fn step(&self, queue: &VecDeque<u64>, op: &QueueOp, ret: Option<&QueueAnswer>) -> Option<VecDeque<u64>> {
        let mut after = queue.clone();
        let answer = match op {
            QueueOp::Enqueue(item) => {
                after.push_back(*item);
                QueueAnswer::Enqueued
            }
            QueueOp::Dequeue => after.pop_front().map_or(QueueAnswer::Empty, QueueAnswer::Item),
        };
        ret.is_none_or(|ret| *ret == answer).then_some(after)
    }

    fn fast_check(&self, history: &[Invocation<&QueueOp, &QueueAnswer>], budget: Budget) -> Option<Finding> {
        let mut said = Said::default();
        for (at, call) in history.iter().enumerate() {
            match (call.op, call.ret) {
                (QueueOp::Enqueue(item), None | Some(QueueAnswer::Enqueued)) => {
                    said.enqueues.push((at, said.values.typed(*item)))
                }
                (QueueOp::Dequeue, Some(QueueAnswer::Item(item))) => {
                    said.dequeues.push((at, 0, said.values.typed(*item)))
                }
                (QueueOp::Dequeue, Some(QueueAnswer::Empty)) => said.empty.push((at, 0)),
                (QueueOp::Dequeue, None) => said.takers.push(at),
                _ => return None,
            }
        }
        Some(Observed { timeline: &Timeline::new(history), said: &said }.check(budget))
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "queue",
    object: "a first-in, first-out queue",
    promise: "linearizable",
    operations: &["enqueue", "dequeue", "drain"],
    is_sure: |operations: &[RawOperation]| only_acknowledged(operations, "enqueue"),
    judge,
};

fn read(object: &Object) -> Result<Said, FormatError> {
    let mut said = Said::default();
    for (at, operation) in object.operations.iter().enumerate() {
        match (&*operation.f, operation.ending, &operation.told) {
            ("enqueue", ending, _) => {
                let value = said.values.number(operation.given());
                match ending {
                    Ending::Fail => drop(said.refused.insert(value, at)),
                    Ending::Ok | Ending::Info => said.enqueues.push((at, value)),
                }
            }
            (_, Ending::Fail, _) => {}
            ("dequeue", Ending::Info, _) => said.takers.push(at),
            ("dequeue", Ending::Ok, Edn::Nil) => said.empty.push((at, 0)),
            ("dequeue", Ending::Ok, value) => {
                let value = said.values.number(value);
                said.dequeues.push((at, 0, value));
            }
            (_, Ending::Info, _) => said.drains.push(at),
            (_, Ending::Ok, Edn::Vector(drained)) => {
                for (turn, value) in (0..).zip(drained) {
                    let value = said.values.number(value);
                    said.dequeues.push((at, turn, value));
                }
                said.empty.push((at, drained.len() as u32));
                said.drained.push(at);
            }
            (_, Ending::Ok, Edn::Nil) => {
                said.empty.push((at, 0));
                said.drained.push(at);
            }
            (_, Ending::Ok, other) => {
                return object.refuse(at, format!("a drain answers a list of values, not {}", other.spelt()));
            }
        }
    }
    Ok(said)
}

fn judge(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    let said = read(object)?;
    if let Some(at) = several_at_once(object) {
        let told = object.operations[at].told.spelt();
        let cure = match told.as_str() {
            "[]" => "if the queue was empty, answer nil",
            _ => "if this dequeue took several, write a dequeue for each",
        };
        let reason = format!("nobody enqueued {told} as one value: {cure}");
        return object.refuse(at, reason);
    }
    Ok(Observed { timeline: object, said: &said }.check(budget))
}

/// A dequeue that answers a list of what was enqueued one by one.
fn several_at_once(object: &Object) -> Option<usize> {
    let lists = (0..object.operations.len()).filter_map(|at| match &object.operations[at] {
        RawOperation { f, ending: Ending::Ok, told: told @ Edn::Vector(values), .. } if &**f == "dequeue" => {
            Some((at, told, values))
        }
        _ => None,
    });
    let mut lists = lists.peekable();
    lists.peek()?;
    let enqueues = object.operations.iter().filter(|operation| &*operation.f == "enqueue");
    let enqueued: BTreeSet<&Edn> = enqueues.map(|enqueue| enqueue.given()).collect();
    lists
        .find(|(_, told, values)| !enqueued.contains(told) && values.iter().all(|value| enqueued.contains(value)))
        .map(|(at, ..)| at)
}

/// The same by search alone.
#[cfg(test)]
pub(super) fn searched(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    Ok(Observed { timeline: object, said: &read(object)? }.search(budget))
}
