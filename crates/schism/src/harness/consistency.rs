//! The consistency that a service promises, and the rules for eventually consistent models.

use crate::check::linearizability::sequential_model::Model;
use crate::check::models::{Counter, CounterOp, KeyValue, PerKey, Register, Set, SetOp, SetResponse};
use crate::kv::{Op, Response, Value};
use crate::run::ModelChecker;
use crate::systems::PromisedConsistency;
use crate::trace::HostId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The consistency that a [`Service`](super::Service) with the model `M` promises.
pub struct Consistency<M: Model> {
    pub(super) check: HistoryCheck<M>,
}

/// The check of a service's history.
pub(super) enum HistoryCheck<M: Model> {
    Linearizability,
    /// The time allowed for convergence, and the model's rule.
    Convergence(Duration, ExplainRead<M>),
    Custom(Arc<dyn ModelChecker>),
}

/// The type of [`ConvergentModel::explain_read`].
pub(super) type ExplainRead<M> = fn(
    &M,
    &[Update<'_, <M as Model>::Op, <M as Model>::Ret>],
    &<M as Model>::Ret,
) -> Result<<M as Model>::State, String>;

impl<M: Model> Consistency<M> {
    /// Each operation takes effect at one instant between its invocation and its completion.
    pub fn linearizable() -> Consistency<M> {
        Consistency {
            check: HistoryCheck::Linearizability,
        }
    }

    /// Linearizability, as `checker` decides it instead of the model.
    pub fn with_checker(checker: Arc<dyn ModelChecker>) -> Consistency<M> {
        Consistency {
            check: HistoryCheck::Custom(checker),
        }
    }

    /// Returns the promise for [`SystemProperties`](crate::systems::SystemProperties).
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
    ) -> Result<Self::State, String>;
}

/// An update that a read may observe.
#[derive(Debug)]
pub struct Update<'a, Op, Ret> {
    /// The request.
    pub op: &'a Op,
    /// The response, if the update was acknowledged and the replicas have had time to converge.
    pub response: Option<&'a Ret>,
    /// The node that acknowledged the update, unless another node may also have applied it.
    pub(super) node: Option<HostId>,
    /// The times of invocation and completion.
    pub(super) times_ns: (u64, u64),
}

impl<Op, Ret> Update<'_, Op, Ret> {
    /// Returns `true` if one node acknowledged this update and was then sent `later`, which it also acknowledged. No
    /// other order between updates is certain, because replicas may order them by logical clocks.
    pub fn precedes(&self, later: &Self) -> bool {
        later.response.is_some() && self.node.is_some() && self.node == later.node && self.times_ns.1 < later.times_ns.0
    }
}

/// A grow-only set.
impl ConvergentModel for Set {
    fn explain_read(
        &self,
        updates: &[Update<'_, SetOp, SetResponse>],
        response: &SetResponse,
    ) -> Result<BTreeSet<u64>, String> {
        let SetResponse::Elements(elements) = response else {
            return Err("a read must return elements".into());
        };
        let set = BTreeSet::from_iter(elements.iter().copied());
        if set.len() < elements.len() {
            return Err("an element occurs twice".into());
        }
        let mut unexplained = set.clone();
        for update in updates {
            let SetOp::Add(element) = update.op else { continue };
            if update.response.is_some() && !set.contains(element) {
                return Err(format!("the acknowledged add of {element} is missing"));
            }
            unexplained.remove(element);
        }
        unexplained
            .first()
            .map_or(Ok(set), |element| Err(format!("{element} had not been added")))
    }
}

/// A grow-only counter. The totals that adds return are ignored.
impl ConvergentModel for Counter {
    fn explain_read(&self, updates: &[Update<'_, CounterOp, Option<u64>>], total: &Option<u64>) -> Result<u64, String> {
        let amount = |update: &Update<'_, _, _>| {
            if let CounterOp::Add(amount) = *update.op {
                amount
            } else {
                0
            }
        };
        let min = updates
            .iter()
            .filter(|update| update.response.is_some())
            .map(amount)
            .fold(0, u64::saturating_add);
        let max = updates.iter().map(amount).fold(0, u64::saturating_add);
        match total.ok_or("a read must return the total")? {
            total if total < min => Err(format!("the acknowledged adds sum to {min}")),
            total if total > max => Err(format!("all adds so far sum to {max}")),
            total => Ok(total),
        }
    }
}

/// Last-writer-wins registers. Any write may win, unless it [precedes](Update::precedes) another.
impl ConvergentModel for KeyValue {
    fn explain_read(&self, updates: &[Update<'_, Op, Response>], response: &Response) -> Result<Option<Value>, String> {
        let Response::Value(value) = *response else {
            return Err("a get must return a value".into());
        };
        let failed_cas = |response: &Response| matches!(response, Response::Mismatch { .. } | Response::Unmatched);
        let writes = || updates.iter().filter(|update| !update.response.is_some_and(failed_cas));
        let mut reason = match writes().rfind(|write| write.response.is_some()) {
            None if value.is_none() => return Ok(None),
            Some(write) if value.is_none() => format!("the acknowledged `{}` is missing", write.op),
            _ => "no write of this value took effect".to_owned(),
        };
        for write in writes().filter(|write| write.op.written_value() == value) {
            let Some(later) = writes().find(|later| write.precedes(later)) else {
                return Ok(value);
            };
            reason = format!(
                "the node that acknowledged `{}` later acknowledged `{}`",
                write.op, later.op
            );
        }
        Err(reason)
    }
}

/// A last-writer-wins register, like one key of [`KeyValue`].
impl ConvergentModel for Register {
    fn explain_read(&self, updates: &[Update<'_, Op, Response>], response: &Response) -> Result<Option<Value>, String> {
        KeyValue.explain_read(updates, response)
    }
}

impl<M: ConvergentModel> ConvergentModel for PerKey<M> {
    fn explain_read(&self, updates: &[Update<'_, Self::Op, M::Ret>], response: &M::Ret) -> Result<M::State, String> {
        let without_keys = updates.iter().map(
            |&Update {
                 op: (_, op),
                 response,
                 node,
                 times_ns,
             }| Update {
                op,
                response,
                node,
                times_ns,
            },
        );
        self.0.explain_read(&without_keys.collect::<Vec<_>>(), response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::Key;

    /// Creates consecutive updates, each from its request, its response and the node that acknowledged it.
    fn updates<O, R>(calls: &[(O, Option<R>, u16)]) -> Vec<Update<'_, O, R>> {
        let updates = (0..).zip(calls).map(|(index, (op, response, node))| Update {
            op,
            response: response.as_ref(),
            node: response.as_ref().map(|_| HostId(*node)),
            times_ns: (2 * index, 2 * index + 1),
        });
        updates.collect()
    }

    #[test]
    fn set_holds_acknowledged_adds_and_may_hold_unknown_ones() {
        let calls = [(SetOp::Add(1), Some(SetResponse::Added), 1), (SetOp::Add(2), None, 1)];
        let allows = |read: &[u64]| {
            Set.explain_read(&updates(&calls), &SetResponse::Elements(read.into()))
                .is_ok()
        };
        assert!(allows(&[1]) && allows(&[2, 1]));
        assert!(!allows(&[2]) && !allows(&[1, 3]) && !allows(&[1, 1]));
    }

    #[test]
    fn counter_lies_between_acknowledged_and_all_adds() {
        let calls = [
            ((7, CounterOp::Add(1)), Some(None), 1),
            ((7, CounterOp::Add(1)), None, 1),
        ];
        let allows = |total| PerKey(Counter).explain_read(&updates(&calls), &Some(total)).is_ok();
        assert_eq!([0, 1, 2, 3].map(allows), [false, true, true, false]);
    }

    #[test]
    fn register_holds_the_last_write_of_some_node() {
        let (key, done) = (Key(0), Some(Response::Done));
        let calls = [
            (Op::Put { key, value: 1 }, done, 1),
            (Op::Put { key, value: 2 }, done, 2),
            (Op::Put { key, value: 3 }, done, 1),
            (Op::Put { key, value: 4 }, None, 1),
            (
                Op::Cas {
                    key,
                    expected: None,
                    new: 5,
                },
                Some(Response::Unmatched),
                1,
            ),
            (Op::Delete { key }, done, 3),
        ];
        let allows = |count, value| {
            KeyValue
                .explain_read(&updates(&calls[..count]), &Response::Value(value))
                .is_ok()
        };
        assert_eq!(
            [1, 2, 3, 4, 5, 6].map(|value| allows(6, Some(value))),
            [false, true, true, true, false, false]
        );
        assert_eq!([0, 5, 6].map(|count| allows(count, None)), [true, false, true]);
    }
}
