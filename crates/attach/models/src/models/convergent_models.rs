//! The rules of the built-in models that can be checked for eventual consistency.

use super::{
    ConvergentModel, Counter, CounterOp, KeyValue, PerKey, PnCounter, PnCounterOp, Register, ReplicaCall, Set, SetOp,
    SetResponse, Update,
};
use schism_trace::kv::{Op, Response, Value};
use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::Display;

/// The reason why a built-in model cannot explain a read.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error("a read must return elements")]
    NoElements,
    #[error("{0} occurs twice")]
    RepeatedElement(String),
    #[error("the acknowledged add of {0} is missing")]
    MissingAdd(String),
    #[error("{0} is missing")]
    MissingElement(String),
    #[error("{0} had not been added")]
    UnknownElement(String),
    #[error("a read must return the total")]
    NoTotal,
    #[error("the total is {total}, but must have been at least {min}")]
    TotalTooLow { total: i128, min: i128 },
    #[error("the total is {total}, but must have been at most {max}")]
    TotalTooHigh { total: i128, max: i128 },
    #[error("the total is {total}, but the acknowledged adds sum to {sum}")]
    WrongTotal { total: i128, sum: i128 },
    #[error(
        "the total is {total}, but the acknowledged adds sum to {sum}, and indeterminate adds do not explain the difference"
    )]
    UnexplainedTotal { total: i128, sum: i128 },
    #[error("a get must return a value")]
    NoValue,
    #[error("the acknowledged `{0}` is missing")]
    MissingWrite(Op),
    #[error("no write of this value took effect")]
    UnknownValue,
    #[error("the node that acknowledged `{write}` later acknowledged `{later}`")]
    Overwritten { write: Op, later: Op },
}

/// An element or amount that was added, and whether a state must include it.
pub(super) struct Addition<T> {
    pub value: T,
    pub is_required: bool,
}

/// Returns the additions among `updates`. `added` returns the value that a request adds, if any.
pub(super) fn additions<'a, O, R, T>(
    updates: &'a [Update<'_, O, R>],
    added: fn(&O) -> Option<T>,
) -> impl Iterator<Item = Addition<T>> + use<'a, O, R, T> {
    updates.iter().filter_map(move |update| {
        Some(Addition {
            value: added(update.op)?,
            is_required: update.response.is_some(),
        })
    })
}

/// Returns the set of `elements`, which must be distinct.
pub(super) fn to_set<T: Ord + Copy + Display>(elements: &[T]) -> Result<BTreeSet<T>, ReadError> {
    let mut set = BTreeSet::new();
    for element in elements {
        let is_new = set.insert(*element);
        if !is_new {
            return Err(ReadError::RepeatedElement(element.to_string()));
        }
    }
    Ok(set)
}

/// Checks that `set` has each required element, and none that was not added.
pub(super) fn explain_set<T: Ord + Copy + Display>(
    adds: impl Iterator<Item = Addition<T>>,
    set: &BTreeSet<T>,
) -> Result<(), ReadError> {
    let mut unexplained = set.clone();
    for add in adds {
        if add.is_required && !set.contains(&add.value) {
            return Err(ReadError::MissingAdd(add.value.to_string()));
        }
        unexplained.remove(&add.value);
    }

    match unexplained.first() {
        Some(element) => Err(ReadError::UnknownElement(element.to_string())),
        None => Ok(()),
    }
}

pub(super) fn check_subset<T: Ord + Display>(part: &BTreeSet<T>, whole: &BTreeSet<T>) -> Result<(), ReadError> {
    match part.difference(whole).next() {
        Some(element) => Err(ReadError::MissingElement(element.to_string())),
        None => Ok(()),
    }
}

/// A grow-only set. An element that any read has returned must remain, as in Jepsen's `set-full`.
impl ConvergentModel for Set {
    fn state_from_read(&self, response: &SetResponse) -> Result<BTreeSet<u64>, Box<dyn Error>> {
        match response {
            SetResponse::Elements(elements) => Ok(to_set(elements)?),
            SetResponse::Added => Err(ReadError::NoElements.into()),
        }
    }

    fn explain_state(
        &self,
        updates: &[Update<'_, SetOp, SetResponse>],
        set: &BTreeSet<u64>,
    ) -> Result<(), Box<dyn Error>> {
        let adds = additions(updates, |op| match *op {
            SetOp::Add(element) => Some(element),
            SetOp::Read => None,
        });
        Ok(explain_set(adds, set)?)
    }

    fn check_retained(&self, earlier: &BTreeSet<u64>, converged: &BTreeSet<u64>) -> Result<(), Box<dyn Error>> {
        Ok(check_subset(earlier, converged)?)
    }
}

/// The least and the greatest sum of any choice among some amounts.
#[derive(Clone, Copy, Default)]
struct SumBounds {
    min: i128,
    max: i128,
}

impl SumBounds {
    fn with_amount(self, amount: i128) -> SumBounds {
        SumBounds {
            min: self.min + amount.min(0),
            max: self.max + amount.max(0),
        }
    }

    fn check(self, total: i128) -> Result<(), ReadError> {
        let SumBounds { min, max } = self;
        if total < min {
            Err(ReadError::TotalTooLow { total, min })
        } else if total > max {
            Err(ReadError::TotalTooHigh { total, max })
        } else {
            Ok(())
        }
    }
}

/// Checks that `total` is the sum of the required adds and some of the others, as Maelstrom's `pn-counter` does. Time and
/// memory grow with the number of distinct sums of those others, so only bounds are checked if no add is required.
fn explain_total(adds: impl Iterator<Item = Addition<i128>>, total: i128) -> Result<(), ReadError> {
    let (required, optional): (Vec<_>, Vec<_>) = adds.partition(|add| add.is_required);
    if required.is_empty() {
        let amounts = optional.iter().map(|add| add.value);
        return amounts.fold(SumBounds::default(), SumBounds::with_amount).check(total);
    }

    let sum = required.iter().map(|add| add.value).sum();
    let mut totals = BTreeSet::from([sum]);
    for add in &optional {
        let with_add: Vec<i128> = totals.iter().map(|total| total + add.value).collect();
        totals.extend(with_add);
    }

    if totals.contains(&total) {
        Ok(())
    } else if optional.is_empty() {
        Err(ReadError::WrongTotal { total, sum })
    } else {
        Err(ReadError::UnexplainedTotal { total, sum })
    }
}

/// A grow-only counter. The totals that adds return are ignored.
impl ConvergentModel for Counter {
    fn state_from_read(&self, total: &Option<u64>) -> Result<u64, Box<dyn Error>> {
        Ok(total.ok_or(ReadError::NoTotal)?)
    }

    fn explain_state(&self, updates: &[Update<'_, CounterOp, Option<u64>>], total: &u64) -> Result<(), Box<dyn Error>> {
        let adds = additions(updates, |op| match *op {
            CounterOp::Add(amount) => Some(amount.into()),
            CounterOp::Read => None,
        });
        Ok(explain_total(adds, (*total).into())?)
    }
}

fn signed_amount(op: &PnCounterOp) -> Option<i128> {
    match *op {
        PnCounterOp::Add(amount) => Some(amount.into()),
        PnCounterOp::Read => None,
    }
}

/// The totals that adds return are ignored.
impl ConvergentModel for PnCounter {
    fn state_from_read(&self, total: &Option<i64>) -> Result<i64, Box<dyn Error>> {
        Ok(total.ok_or(ReadError::NoTotal)?)
    }

    fn explain_state(
        &self,
        updates: &[Update<'_, PnCounterOp, Option<i64>>],
        total: &i64,
    ) -> Result<(), Box<dyn Error>> {
        Ok(explain_total(additions(updates, signed_amount), (*total).into())?)
    }

    /// Sums the adds once instead of for each read, because a history file may have millions of both.
    fn find_impossible_read(
        &self,
        history: &[ReplicaCall<'_, PnCounterOp, Option<i64>>],
    ) -> Option<(usize, Box<dyn Error>)> {
        // The bounds that result from the operations before each index.
        let mut bounds = vec![SumBounds::default()];
        for (index, call) in history.iter().enumerate() {
            let amount = signed_amount(call.invocation.op).unwrap_or(0);
            bounds.push(bounds[index].with_amount(amount));
        }

        history.iter().enumerate().find_map(|(index, call)| {
            let read = &call.invocation;
            let (PnCounterOp::Read, Some(response)) = (read.op, read.ret) else {
                return None;
            };
            let invoked = history.partition_point(|other| other.invocation.start <= read.end);

            let total = response.ok_or(ReadError::NoTotal);
            let error = total.and_then(|total| bounds[invoked].check(total.into())).err()?;
            Some((index, error.into()))
        })
    }
}

/// Last-writer-wins registers. Any write may win, unless it [precedes](Update::precedes) another.
impl ConvergentModel for KeyValue {
    fn state_from_read(&self, response: &Response) -> Result<Option<Value>, Box<dyn Error>> {
        match *response {
            Response::Value(value) => Ok(value),
            _ => Err(ReadError::NoValue.into()),
        }
    }

    /// The value must come from the initial state or from a write, and must not have been overwritten for certain.
    fn explain_state(
        &self,
        updates: &[Update<'_, Op, Response>],
        &value: &Option<Value>,
    ) -> Result<(), Box<dyn Error>> {
        let is_failed_cas = |response: &Response| matches!(response, Response::Mismatch { .. } | Response::Unmatched);
        let writes = || {
            updates
                .iter()
                .filter(|update| !update.response.is_some_and(is_failed_cas))
        };

        let last_acknowledged = writes().rfind(|write| write.response.is_some());
        let is_initial_state = value.is_none() && last_acknowledged.is_none();
        if is_initial_state {
            return Ok(());
        }

        let mut last_overwrite = None;
        for write in writes().filter(|write| write.op.written_value() == value) {
            let Some(later) = writes().find(|later| write.precedes(later)) else {
                return Ok(());
            };
            last_overwrite = Some(ReadError::Overwritten {
                write: *write.op,
                later: *later.op,
            });
        }

        if let Some(error) = last_overwrite {
            return Err(error.into());
        }
        match last_acknowledged {
            Some(write) if value.is_none() => Err(ReadError::MissingWrite(*write.op).into()),
            _ => Err(ReadError::UnknownValue.into()),
        }
    }
}

/// A last-writer-wins register, like one key of [`KeyValue`].
impl ConvergentModel for Register {
    fn state_from_read(&self, response: &Response) -> Result<Option<Value>, Box<dyn Error>> {
        KeyValue.state_from_read(response)
    }

    fn explain_state(&self, updates: &[Update<'_, Op, Response>], value: &Option<Value>) -> Result<(), Box<dyn Error>> {
        KeyValue.explain_state(updates, value)
    }
}

impl<M: ConvergentModel> ConvergentModel for PerKey<M> {
    fn state_from_read(&self, response: &M::Ret) -> Result<M::State, Box<dyn Error>> {
        self.0.state_from_read(response)
    }

    fn explain_state(&self, updates: &[Update<'_, Self::Op, M::Ret>], state: &M::State) -> Result<(), Box<dyn Error>> {
        let mut without_keys = Vec::with_capacity(updates.len());
        for update in updates {
            let (_key, op) = update.op;
            without_keys.push(Update {
                op,
                response: update.response,
                node: update.node,
                start: update.start,
                end: update.end,
            });
        }

        self.0.explain_state(&without_keys, state)
    }

    fn check_retained(&self, earlier: &M::State, converged: &M::State) -> Result<(), Box<dyn Error>> {
        self.0.check_retained(earlier, converged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::HostId;
    use schism_trace::kv::Key;
    use schism_trace::time::ScenarioTime;

    struct Call<O, R> {
        op: O,
        response: Option<R>,
        node: Option<HostId>,
    }

    fn acknowledged_by<O, R>(node: u16, op: O, response: R) -> Call<O, R> {
        Call {
            op,
            response: Some(response),
            node: Some(HostId(node)),
        }
    }

    fn unacknowledged<O, R>(op: O) -> Call<O, R> {
        Call {
            op,
            response: None,
            node: None,
        }
    }

    /// Creates consecutive updates.
    fn updates<O, R>(calls: &[Call<O, R>]) -> Vec<Update<'_, O, R>> {
        let updates = (0..).zip(calls).map(|(index, call)| Update {
            op: &call.op,
            response: call.response.as_ref(),
            node: call.node,
            start: ScenarioTime::from_nanos(2 * index),
            end: ScenarioTime::from_nanos(2 * index + 1),
        });
        updates.collect()
    }

    #[test]
    fn set_holds_acknowledged_adds_and_may_hold_unknown_ones() {
        let calls = [
            acknowledged_by(1, SetOp::Add(1), SetResponse::Added),
            unacknowledged(SetOp::Add(2)),
        ];
        let allows = |read: &[u64]| {
            let set = Set.state_from_read(&SetResponse::Elements(read.into()));
            set.is_ok_and(|set| Set.explain_state(&updates(&calls), &set).is_ok())
        };

        assert!(allows(&[1]));
        assert!(allows(&[2, 1]));

        assert!(!allows(&[2]));
        assert!(!allows(&[1, 3]));
        assert!(!allows(&[1, 1]));
    }

    #[test]
    fn counter_lies_between_acknowledged_and_all_adds() {
        let key = 7;
        let calls = [
            acknowledged_by(1, (key, CounterOp::Add(1)), None),
            unacknowledged((key, CounterOp::Add(1))),
        ];
        let allows = |total| PerKey(Counter).explain_state(&updates(&calls), &total).is_ok();

        assert!(!allows(0));
        assert!(allows(1));
        assert!(allows(2));
        assert!(!allows(3));
    }

    #[test]
    fn register_holds_the_last_write_of_some_node() {
        let [n1, n2, n3] = [1, 2, 3];
        let key = Key(0);
        let cas = Op::Cas {
            key,
            expected: None,
            new: 5,
        };
        let calls = [
            acknowledged_by(n1, Op::Put { key, value: 1 }, Response::Done),
            acknowledged_by(n2, Op::Put { key, value: 2 }, Response::Done),
            acknowledged_by(n1, Op::Put { key, value: 3 }, Response::Done),
            unacknowledged(Op::Put { key, value: 4 }),
            acknowledged_by(n1, cas, Response::Unmatched),
            acknowledged_by(n3, Op::Delete { key }, Response::Done),
        ];
        let allows = |calls: &[Call<Op, Response>], value| KeyValue.explain_state(&updates(calls), &value).is_ok();

        assert!(!allows(&calls, Some(1)), "the same node has overwritten it");
        assert!(allows(&calls, Some(2)), "it is the last write of n2");
        assert!(allows(&calls, Some(3)), "it is the last write of n1");
        assert!(allows(&calls, Some(4)), "it may have taken effect");
        assert!(!allows(&calls, Some(5)), "the CAS failed");
        assert!(!allows(&calls, Some(6)), "it was never written");

        let before_delete = &calls[..calls.len() - 1];
        assert!(allows(&[], None));
        assert!(!allows(before_delete, None));
        assert!(allows(&calls, None));
    }
}
