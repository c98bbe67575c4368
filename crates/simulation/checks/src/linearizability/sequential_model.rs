//! Linearizability checking of arbitrary objects against a sequential [`Model`].

use super::SearchBudget;
use super::exhaustive_search::{Interval, SearchMachine, SearchOutcome, search};
use super::model_state_interner::{StateCache, StateSet};
use super::partition_by_key::{NEVER, completion_time, invocation_time};
use crate::history::Operation;
use crate::history::columnar::MAX_TIME;
use crate::{Certificate, CheckName, Violation};
use schism_trace::time::ScenarioTime;
use std::collections::BTreeMap;
use std::hash::Hash;
use std::ops::Range;

/// The sequential specification of an object.
///
/// Operations on different keys must not interact, because each key is checked independently.
pub trait Model {
    /// The state of one key, which may be as large as an entire log. The checker uses the [`Hash`] implementation both
    /// to identify a state and to estimate its size.
    type State: Clone + Hash;
    /// The type of a request.
    type Op;
    /// The type of a response.
    type Ret;

    /// Returns the state of a key before the first operation.
    fn initial(&self) -> Self::State;

    /// Returns the state after `op`, or `None` if `op` cannot return `ret` in `state`.
    ///
    /// `ret` is `None` for an indeterminate operation. In that case, accept any state in which the operation is
    /// possible.
    fn step(&self, state: &Self::State, op: &Self::Op, ret: Option<&Self::Ret>) -> Option<Self::State>;

    /// Returns every possible state after `op` is applied to `state` and returns `ret`.
    ///
    /// Override this for nondeterministic objects, such as an unordered queue, or for time-dependent objects, such as a
    /// lease. The checker calls only this method. The default implementation delegates to [`Model::step`], which is
    /// unused if this method is overridden.
    fn steps(
        &self,
        state: &Self::State,
        op: &Self::Op,
        ret: Option<&Self::Ret>,
        _times: OperationTimes,
    ) -> Vec<Self::State> {
        self.step(state, op, ret).into_iter().collect()
    }

    /// Returns `true` if `op` cannot return `ret` in `state` or in any state reachable from it.
    ///
    /// Override this to prune the search for monotonic objects. For example, a log never loses entries, so a read that
    /// disagrees with the existing entries can never become legal. Without pruning, the search may fail to prove a
    /// violation in a history with many indeterminate operations.
    fn is_permanently_illegal(&self, _state: &Self::State, _op: &Self::Op, _ret: &Self::Ret) -> bool {
        false
    }

    /// Returns the key that `op` accesses.
    fn key(&self, _op: &Self::Op) -> u64 {
        0
    }

    /// Returns `true` if `op` leaves *every* state unchanged. Declaring reads makes the search much faster.
    fn is_read(&self, _op: &Self::Op) -> bool {
        false
    }

    /// Checks the history of one key with a specialized algorithm. The operations are in order of invocation.
    ///
    /// Returns `None` if no such algorithm applies. `schism_models::check` falls back to the search if this method
    /// returns `None` or [`ModelVerdict::Inconclusive`].
    #[doc(hidden)]
    fn fast_check(
        &self,
        _history: &[Invocation<&Self::Op, &Self::Ret>],
        _budget: SearchBudget,
    ) -> Option<ModelVerdict> {
        None
    }
}

/// The invocation and completion times of an operation.
///
/// The operation takes effect at some instant between the two, or at any instant after the invocation if it is
/// indeterminate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OperationTimes {
    /// The invocation time.
    pub called: ScenarioTime,
    /// The completion time, or `None` if the outcome is indeterminate.
    pub returned: Option<ScenarioTime>,
}

/// An operation in a history that is checked against a [`Model`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invocation<Op, Ret> {
    /// The client that invoked the operation. Used only in explanations.
    pub client: u32,
    /// The request.
    pub op: Op,
    /// The response, or `None` if the operation is indeterminate and may take effect at any later time, or never.
    pub ret: Option<Ret>,
    /// The invocation time.
    pub start: ScenarioTime,
    /// The completion time. Ignored if there is no response.
    pub end: ScenarioTime,
}

impl<Op, Ret> Invocation<Op, Ret> {
    /// Creates an operation that was invoked at `interval.start` and returned `ret` at `interval.end`.
    pub fn ok(client: u32, interval: Range<ScenarioTime>, op: Op, ret: Ret) -> Self {
        Invocation {
            client,
            op,
            ret: Some(ret),
            start: interval.start,
            end: interval.end,
        }
    }

    /// Creates an indeterminate operation, such as one that timed out. Operations that definitely failed should be left
    /// out of the history.
    pub fn unknown(client: u32, start: ScenarioTime, op: Op) -> Self {
        Invocation {
            client,
            op,
            ret: None,
            start,
            end: ScenarioTime::NEVER,
        }
    }

    /// Creates an operation with the client and times of `operation` and the given request and response.
    pub fn from_operation(operation: &Operation, op: Op, ret: Option<Ret>) -> Self {
        let Operation { client, start, end, .. } = *operation;
        Invocation {
            client,
            op,
            ret,
            start,
            end,
        }
    }

    /// Borrows the request and the response.
    pub fn as_ref(&self) -> Invocation<&Op, &Ret> {
        self.with_call(&self.op, self.ret.as_ref())
    }

    /// Returns a copy with a different request and response.
    pub fn with_call<O, R>(&self, op: O, ret: Option<R>) -> Invocation<O, R> {
        Invocation {
            client: self.client,
            op,
            ret,
            start: self.start,
            end: self.end,
        }
    }
}

/// The result of checking a history against a model.
#[derive(Debug, Clone, PartialEq)]
pub enum ModelVerdict {
    /// The history is consistent with the model.
    Valid,
    /// The history violates the model. Contains at least one piece of evidence.
    Invalid(Vec<ViolationEvidence>),
    /// The check was inconclusive for the given reason. This is not a pass.
    Inconclusive(String),
}

/// An explanation of a model violation, sufficient to verify it manually.
#[derive(Debug, Clone, PartialEq)]
pub struct ViolationEvidence {
    /// A one-sentence explanation.
    pub message: String,
    /// The operations involved, as indices into the history.
    pub operations: Vec<usize>,
    /// The name of another model that has the same operations and allows this history, such as a semaphore instead of a
    /// lock. If this field is set, the violation must not be reported against a model that was only inferred from the
    /// history.
    pub explained_by: Option<String>,
}

impl ViolationEvidence {
    /// Creates evidence from a message and the indices of the operations involved.
    pub fn new(message: String, operations: &[usize]) -> ViolationEvidence {
        ViolationEvidence {
            message,
            operations: operations.to_vec(),
            explained_by: None,
        }
    }

    /// Converts the evidence into a [`Violation`]. `checked` holds the run's operations in the order in which they were
    /// checked.
    ///
    /// # Panics
    /// Panics if an operation index is out of bounds for `checked`.
    pub fn into_violation(self, check: CheckName, checked: &[&Operation]) -> Violation {
        let involved = || self.operations.iter().map(|at| checked[*at]);
        let at = involved()
            .filter(|operation| operation.outcome().is_some())
            .map(|operation| operation.end)
            .max();
        let operations = involved().map(|operation| operation.id).collect();

        let certificate = Certificate {
            finding: self.message.into(),
            operations,
            at,
            ..Certificate::default()
        };
        Violation { check, certificate }
    }
}

/// The result of the search for one key of a [`Model`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SearchVerdict {
    /// A linearization, as indices into the history. Indeterminate operations that are not listed did not take effect.
    Linearizable(Vec<usize>),
    /// No linearization exists.
    Violation,
    /// The search budget ran out. This is not a pass.
    Unknown,
}

/// Searches for a linearization of each key's operations, without using [`Model::fast_check`]. Returns the verdicts in
/// ascending key order.
pub fn search_linearizations<M: Model>(
    model: &M,
    history: &[Invocation<M::Op, M::Ret>],
    budget: SearchBudget,
) -> Vec<(u64, SearchVerdict)> {
    let mut keys: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
    for (at, invocation) in history.iter().enumerate() {
        // An indeterminate read constrains nothing.
        if invocation.ret.is_some() || !model.is_read(&invocation.op) {
            keys.entry(model.key(&invocation.op)).or_default().push(at);
        }
    }

    keys.into_iter()
        .map(|(key, operations)| (key, check_key(model, history, &operations, budget)))
        .collect()
}

/// Returns the interval in which `call` may take effect. Without a response, it is optional and never ends.
fn interval_of<Op, Ret>(call: &Invocation<Op, Ret>) -> Interval {
    let start = invocation_time(call.start.min(MAX_TIME));
    let end = if call.ret.is_some() {
        completion_time(call.end.max(call.start).min(MAX_TIME))
    } else {
        NEVER
    };
    Interval::new(start, end, call.ret.is_none())
}

/// Searches for a linearization of one key's `operations`, which are indices into `history`.
fn check_key<M: Model>(
    model: &M,
    history: &[Invocation<M::Op, M::Ret>],
    operations: &[usize],
    budget: SearchBudget,
) -> SearchVerdict {
    let intervals: Vec<Interval> = operations.iter().map(|index| interval_of(&history[*index])).collect();

    let states = StateCache::new(vec![model.initial()], budget.memory_bytes / 2);
    let mut machine = ModelMachine {
        model,
        history,
        operations,
        states,
        copied_bytes: 0,
    };
    let (outcome, _) = search(&mut machine, &intervals, budget);

    match outcome {
        SearchOutcome::Linearizable(order) => SearchVerdict::Linearizable(
            order
                .into_iter()
                .map(|position| operations[position as usize])
                .collect(),
        ),
        SearchOutcome::NotLinearizable => SearchVerdict::Violation,
        SearchOutcome::BudgetExhausted => SearchVerdict::Unknown,
    }
}

/// Adapts a [`Model`] to the search by numbering its states on demand.
///
/// For a nondeterministic model, a search state is the set of all states that the object may be in. One order of
/// operations then covers every choice that is consistent with the responses.
struct ModelMachine<'a, M: Model> {
    model: &'a M,
    history: &'a [Invocation<M::Op, M::Ret>],
    operations: &'a [usize],
    states: StateCache<M::State>,
    /// The number of state bytes copied since the search last collected this cost.
    copied_bytes: usize,
}

/// The number of bytes that can be copied in roughly the time of one search step.
const BYTES_PER_STEP: usize = 4096;

impl<'a, M: Model> ModelMachine<'a, M> {
    fn call(&self, operation: u32) -> &'a Invocation<M::Op, M::Ret> {
        &self.history[self.operations[operation as usize]]
    }

    /// Returns all states that `operation` can reach from `current`.
    fn successors(&self, current: &[M::State], operation: u32) -> Vec<M::State> {
        let Invocation {
            op, ret, start, end, ..
        } = self.call(operation);
        let times = OperationTimes {
            called: *start,
            returned: ret.as_ref().map(|_| *end),
        };
        current
            .iter()
            .flat_map(|state| self.model.steps(state, op, ret.as_ref(), times))
            .collect()
    }

    fn states(&mut self, number: u32) -> StateSet<M::State> {
        let (evicted, mut current) = self.states.lookup(number);
        for (number, operation) in evicted.into_iter().rev() {
            current = self.states.store(number, self.successors(&current, operation));
        }
        current
    }
}

impl<M: Model> SearchMachine for ModelMachine<'_, M> {
    fn initial(&self) -> u32 {
        0
    }

    fn step(&mut self, state: u32, operation: u32) -> Option<u32> {
        let current = self.states(state);
        self.copied_bytes += self.states.bytes_of(state);
        let next = self.successors(&current, operation);
        if next.is_empty() {
            return None;
        }

        // A read can only rule out some of several states.
        if current.len() == 1 && self.is_read(operation) {
            return Some(state);
        }
        Some(self.states.intern(next, state, operation))
    }

    fn is_permanently_illegal(&mut self, state: u32, operation: u32) -> bool {
        let Invocation { op, ret, .. } = self.call(operation);
        let current = self.states(state);
        ret.as_ref().is_some_and(|ret| {
            current
                .iter()
                .all(|state| self.model.is_permanently_illegal(state, op, ret))
        })
    }

    fn can_narrow(&self, state: u32) -> bool {
        self.states.is_ambiguous(state)
    }

    fn bytes(&self) -> usize {
        self.states.bytes()
    }

    fn take_extra_steps(&mut self) -> u64 {
        let steps = self.copied_bytes / BYTES_PER_STEP;
        self.copied_bytes %= BYTES_PER_STEP;
        steps as u64
    }

    fn is_costly(&self) -> bool {
        true
    }

    fn is_read(&self, operation: u32) -> bool {
        self.model.is_read(&self.call(operation).op)
    }

    fn class(&self, operation: u32) -> u32 {
        // No two operations are known to be interchangeable.
        operation
    }
}

#[cfg(test)]
mod tests;
