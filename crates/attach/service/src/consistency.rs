//! The consistency that a service promises, and the rules for eventually consistent models.

use schism_checks::linearizability::sequential_model::Model;
use schism_models::models::{Counter, CounterOp, KeyValue, PerKey, Register, Set, SetOp, SetResponse};
use schism_run::ModelChecker;
use schism_run::systems::PromisedConsistency;
use schism_trace::HostId;
use schism_trace::kv::{Op, Response, Value};
use schism_trace::time::ScenarioTime;
use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// The consistency that a [`Service`](crate::Service) with the model `M` promises.
pub struct Consistency<M: Model> {
    pub(crate) check: HistoryCheck<M>,
}

/// The check of a service's history.
pub(crate) enum HistoryCheck<M: Model> {
    Linearizability,
    /// The time allowed for convergence, and the model's rule.
    Convergence(Duration, ExplainRead<M>),
    Custom(Arc<dyn ModelChecker>),
}

/// The type of [`ConvergentModel::explain_read`].
pub(crate) type ExplainRead<M> = fn(
    &M,
    &[Update<'_, <M as Model>::Op, <M as Model>::Ret>],
    &<M as Model>::Ret,
) -> Result<<M as Model>::State, Box<dyn Error>>;

impl<M: Model> Consistency<M> {
    /// Each operation takes effect at one instant between its invocation and its completion.
    pub fn linearizable() -> Consistency<M> {
        Consistency {
            check: HistoryCheck::Linearizability,
        }
    }

    /// Linearizability, as `checker` decides it instead of the model.
    #[doc(hidden)]
    pub fn with_checker(checker: Arc<dyn ModelChecker>) -> Consistency<M> {
        Consistency {
            check: HistoryCheck::Custom(checker),
        }
    }

    /// Returns the promise for [`SystemProperties`](schism_run::systems::SystemProperties).
    #[doc(hidden)]
    pub fn promise(&self) -> PromisedConsistency {
        match self.check {
            HistoryCheck::Convergence(within, _) => PromisedConsistency::Eventual { within },
            HistoryCheck::Linearizability | HistoryCheck::Custom(_) => PromisedConsistency::Linearizable,
        }
    }

    /// Reads may be stale, but the replicas converge to a state that includes every acknowledged update.
    ///
    /// After the last fault, the network gets the scenario's recovery time (10 s by default) to deliver the requests
    /// that the faults have delayed. The replicas must then converge `within` the given time, after which clients read
    /// every key from every node. A scripted test has no such final reads.
    pub fn eventual(within: Duration) -> Consistency<M>
    where
        M: ConvergentModel,
    {
        Consistency {
            check: HistoryCheck::Convergence(within, M::explain_read),
        }
    }
}

/// A model that can be checked for eventual consistency. Each of its reads must return the whole state of a key, and
/// [`Model::is_read`] must identify them.
pub trait ConvergentModel: Model {
    /// Returns the state of a replica that responds to a read with `response`.
    ///
    /// `updates` holds the key's updates that were invoked before the read completed. The state must include those that
    /// have a [`response`](Update::response), and may include the others.
    ///
    /// # Errors
    /// Returns the reason why `updates` cannot produce this response, such as "7 is missing".
    fn explain_read(
        &self,
        updates: &[Update<'_, Self::Op, Self::Ret>],
        response: &Self::Ret,
    ) -> Result<Self::State, Box<dyn Error>>;
}

/// The reason why a built-in model cannot explain a read.
#[derive(Debug, thiserror::Error)]
enum ReadError {
    #[error("a read must return elements")]
    NoElements,
    #[error("an element occurs twice")]
    RepeatedElement,
    #[error("the acknowledged add of {0} is missing")]
    MissingElement(u64),
    #[error("{0} had not been added")]
    UnknownElement(u64),
    #[error("a read must return the total")]
    NoTotal,
    #[error("the acknowledged adds sum to {min}")]
    TotalTooLow { min: u64 },
    #[error("all adds so far sum to {max}")]
    TotalTooHigh { max: u64 },
    #[error("a get must return a value")]
    NoValue,
    #[error("the acknowledged `{0}` is missing")]
    MissingWrite(Op),
    #[error("no write of this value took effect")]
    UnknownValue,
    #[error("the node that acknowledged `{write}` later acknowledged `{later}`")]
    Overwritten { write: Op, later: Op },
}

/// An update that a read may observe.
#[derive(Debug)]
pub struct Update<'a, Op, Ret> {
    /// The request.
    pub op: &'a Op,
    /// The response, if the update was acknowledged and the replicas have had time to converge.
    pub response: Option<&'a Ret>,
    /// The node that acknowledged the update, unless another node may also have applied it.
    pub(crate) node: Option<HostId>,
    /// The time of invocation.
    pub(crate) start: ScenarioTime,
    /// The time of completion.
    pub(crate) end: ScenarioTime,
}

impl<Op, Ret> Update<'_, Op, Ret> {
    /// Returns `true` if one node acknowledged this update and was then sent `later`, which it also acknowledged. No
    /// other order between updates is certain, because replicas may order them by logical clocks.
    pub fn precedes(&self, later: &Self) -> bool {
        let is_same_node = self.node.is_some() && self.node == later.node;
        is_same_node && later.response.is_some() && self.end < later.start
    }
}

/// A grow-only set.
impl ConvergentModel for Set {
    /// A read must contain each element whose addition has a response, and may contain the other added elements.
    fn explain_read(
        &self,
        updates: &[Update<'_, SetOp, SetResponse>],
        response: &SetResponse,
    ) -> Result<BTreeSet<u64>, Box<dyn Error>> {
        let SetResponse::Elements(elements) = response else {
            return Err(ReadError::NoElements.into());
        };
        let set: BTreeSet<u64> = elements.iter().copied().collect();
        if set.len() < elements.len() {
            return Err(ReadError::RepeatedElement.into());
        }

        let mut unexplained = set.clone();
        for update in updates {
            let SetOp::Add(element) = update.op else { continue };
            if update.response.is_some() && !set.contains(element) {
                return Err(ReadError::MissingElement(*element).into());
            }
            unexplained.remove(element);
        }

        match unexplained.first() {
            Some(element) => Err(ReadError::UnknownElement(*element).into()),
            None => Ok(set),
        }
    }
}

/// A grow-only counter. The totals that adds return are ignored.
impl ConvergentModel for Counter {
    /// The total must include each addition that has a response, and may include the others.
    fn explain_read(
        &self,
        updates: &[Update<'_, CounterOp, Option<u64>>],
        total: &Option<u64>,
    ) -> Result<u64, Box<dyn Error>> {
        let mut min: u64 = 0;
        let mut max: u64 = 0;
        for update in updates {
            let CounterOp::Add(amount) = *update.op else { continue };
            max = max.saturating_add(amount);
            if update.response.is_some() {
                min = min.saturating_add(amount);
            }
        }

        match total.ok_or(ReadError::NoTotal)? {
            total if total < min => Err(ReadError::TotalTooLow { min }.into()),
            total if total > max => Err(ReadError::TotalTooHigh { max }.into()),
            total => Ok(total),
        }
    }
}

/// Last-writer-wins registers. Any write may win, unless it [precedes](Update::precedes) another.
impl ConvergentModel for KeyValue {
    /// The value must come from the initial state or from a write, and must not have been overwritten for certain.
    fn explain_read(
        &self,
        updates: &[Update<'_, Op, Response>],
        response: &Response,
    ) -> Result<Option<Value>, Box<dyn Error>> {
        let Response::Value(value) = *response else {
            return Err(ReadError::NoValue.into());
        };
        let is_failed_cas = |response: &Response| matches!(response, Response::Mismatch { .. } | Response::Unmatched);
        let writes = || {
            updates
                .iter()
                .filter(|update| !update.response.is_some_and(is_failed_cas))
        };

        let last_acknowledged = writes().rfind(|write| write.response.is_some());
        let is_initial_state = value.is_none() && last_acknowledged.is_none();
        if is_initial_state {
            return Ok(None);
        }

        let mut last_overwrite = None;
        for write in writes().filter(|write| write.op.written_value() == value) {
            let Some(later) = writes().find(|later| write.precedes(later)) else {
                return Ok(value);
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
    fn explain_read(
        &self,
        updates: &[Update<'_, Op, Response>],
        response: &Response,
    ) -> Result<Option<Value>, Box<dyn Error>> {
        KeyValue.explain_read(updates, response)
    }
}

impl<M: ConvergentModel> ConvergentModel for PerKey<M> {
    fn explain_read(
        &self,
        updates: &[Update<'_, Self::Op, M::Ret>],
        response: &M::Ret,
    ) -> Result<M::State, Box<dyn Error>> {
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

        self.0.explain_read(&without_keys, response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::kv::Key;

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
            Set.explain_read(&updates(&calls), &SetResponse::Elements(read.into()))
                .is_ok()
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
        let allows = |total| PerKey(Counter).explain_read(&updates(&calls), &Some(total)).is_ok();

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
        let allows = |calls: &[Call<Op, Response>], value| {
            KeyValue.explain_read(&updates(calls), &Response::Value(value)).is_ok()
        };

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
