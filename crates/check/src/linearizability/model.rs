//! The search for objects that are not key-value registers: a sequential [`Model`] is given, a verdict is returned.

use super::Budget;
use super::keys::{Instant, NEVER};
use super::search::{Found, Interval, Machine, search};
use super::states::{Set, States};
use crate::history::Operation;
use crate::history::columns::LATEST_NS;
use crate::{Certificate, CheckName, Violation};
use std::collections::BTreeMap;
use std::hash::Hash;
use std::ops::Range;

/// A sequential object. Operations on different keys do not interact, so each key is checked alone.
pub trait Model {
    /// The state of one key. It may be as large as a whole log: what is hashed tells states apart, and how much they take.
    type State: Clone + Hash;
    /// The operation that is requested.
    type Op;
    /// Its answer.
    type Ret;

    /// The state of a key before the first operation.
    fn initial(&self) -> Self::State;

    /// The state after `op`, if it can answer `ret` in `state`. An unknown answer (`None`) fits any state in which
    /// the operation is possible.
    fn step(&self, state: &Self::State, op: &Self::Op, ret: Option<&Self::Ret>) -> Option<Self::State>;

    /// Every state to which `op` may lead when it answers `ret`. Override it for an object that may choose (a queue
    /// that delivers in any order), or whose answers depend on when they were requested (a lease). This is what the
    /// checker calls; by default it gives the one state of [`Model::step`]. A model that overrides it need not care
    /// about `step`, which nothing else calls.
    fn steps(&self, state: &Self::State, op: &Self::Op, ret: Option<&Self::Ret>, _times: Times) -> Vec<Self::State> {
        self.step(state, op, ret).into_iter().collect()
    }

    /// Whether `op` can answer `ret` neither in `state` nor in any that may follow. Override it for an object that never goes
    /// back: what a log holds, it holds for ever, so a read that began otherwise is too late. Beside many operations of unknown
    /// outcome, a wrong answer may not be proved without it.
    fn is_too_late(&self, _state: &Self::State, _op: &Self::Op, _ret: &Self::Ret) -> bool {
        false
    }

    /// The key that `op` touches.
    fn key(&self, _op: &Self::Op) -> u64 {
        0
    }

    /// Whether `op` leaves *every* state as it is. Declaring reads this way makes the search much faster.
    fn is_read(&self, _op: &Self::Op) -> bool {
        false
    }

    /// Decides the history of one key, given in order of invocation, by an algorithm that is faster than the search. Returns
    /// `None` if there is no such algorithm for this history; [`check`](crate::check) then searches, as it does after
    /// [`Finding::Undecided`].
    fn fast_check(&self, _history: &[Invocation<&Self::Op, &Self::Ret>], _budget: Budget) -> Option<Finding> {
        None
    }
}

/// When an operation was called and when it returned, in nanoseconds since the start of the run. It takes effect at
/// some instant between the two; without an answer, at any instant after the call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Times {
    /// When it was called.
    pub called_ns: u64,
    /// When it returned; `None` if its outcome is unknown.
    pub returned_ns: Option<u64>,
}

/// One operation on a modelled object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invocation<Op, Ret> {
    /// The client that invoked it. It appears in explanations only.
    pub client: u32,
    /// The operation that was requested.
    pub op: Op,
    /// The answer; `None` if the outcome is unknown: it may take effect at any later time, or never.
    pub ret: Option<Ret>,
    /// When it was invoked, in nanoseconds.
    pub start_ns: u64,
    /// When it was answered, in nanoseconds; ignored without an answer.
    pub end_ns: u64,
}

impl<Op, Ret> Invocation<Op, Ret> {
    /// An operation that was invoked at `time_ns.start` and returned `ret` at `time_ns.end`.
    pub fn ok(client: u32, time_ns: Range<u64>, op: Op, ret: Ret) -> Self {
        Invocation { client, op, ret: Some(ret), start_ns: time_ns.start, end_ns: time_ns.end }
    }

    /// An operation whose outcome is unknown, such as one that timed out. Leave out operations that definitely failed.
    pub fn unknown(client: u32, start_ns: u64, op: Op) -> Self {
        Invocation { client, op, ret: None, start_ns, end_ns: u64::MAX }
    }

    /// An operation of a run's history, with the request and response that it stands for.
    pub fn from_operation(operation: &Operation, op: Op, ret: Option<Ret>) -> Self {
        let Operation { client, start_ns, end_ns, .. } = *operation;
        Invocation { client, op, ret, start_ns, end_ns }
    }

    /// Borrows the request and the response.
    pub fn as_ref(&self) -> Invocation<&Op, &Ret> {
        self.with(&self.op, self.ret.as_ref())
    }

    /// The same client and times with another request and response.
    pub(crate) fn with<O, R>(&self, op: O, ret: Option<R>) -> Invocation<O, R> {
        Invocation { client: self.client, op, ret, start_ns: self.start_ns, end_ns: self.end_ns }
    }
}

/// The result of checking a history against a model.
#[derive(Debug, Clone, PartialEq)]
pub enum Finding {
    /// The history is consistent with the model.
    Holds,
    /// The history violates the model. There is at least one piece of evidence.
    Broken(Vec<Evidence>),
    /// The history could not be decided, for this reason. Never a pass.
    Undecided(String),
}

/// The explanation of a violation: enough for a person to verify it by hand.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Evidence {
    /// The argument, in one sentence.
    pub sentence: String,
    /// The operations that it names, as indices into the history.
    pub operations: Vec<usize>,
    /// Another object with the same operations that allows this history, such as a semaphore for a lock. If the model was
    /// only guessed, the violation must not be reported.
    pub explained_by: Option<String>,
}

impl Evidence {
    /// A sentence and the indices of the operations that it names.
    pub fn new(sentence: String, operations: &[usize]) -> Evidence {
        Evidence { sentence, operations: operations.to_vec(), explained_by: None }
    }

    /// The violation of a run. `checked` are the run's operations, in the order of the history that was checked.
    pub fn into_violation(self, check: CheckName, checked: &[&Operation]) -> Violation {
        let named = || self.operations.iter().map(|at| checked[*at]);
        let at_ns = named().filter(|operation| operation.outcome().is_some()).map(|operation| operation.end_ns).max();
        let operations = named().map(|operation| operation.id).collect();
        let certificate = Certificate { sentence: self.sentence, operations, at_ns, ..Certificate::default() };
        Violation { check, certificate }
    }
}

/// What is known about one key of a modelled object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ModelAnswer {
    /// An order exists: indices into the history. Operations of unknown outcome that are not listed did not happen.
    Linearizable(Vec<usize>),
    /// No order exists.
    Violation,
    /// The budget ended first. Never a pass.
    Unknown,
}

/// Searches for an order of each key's operations, without [`Model::fast_check`]. Returns an answer for each key, ascending.
pub fn check_model<M: Model>(
    model: &M,
    history: &[Invocation<M::Op, M::Ret>],
    budget: Budget,
) -> Vec<(u64, ModelAnswer)> {
    let mut keys: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
    for (at, invocation) in history.iter().enumerate() {
        // A read of unknown outcome says nothing.
        if invocation.ret.is_some() || !model.is_read(&invocation.op) {
            keys.entry(model.key(&invocation.op)).or_default().push(at);
        }
    }
    keys.into_iter().map(|(key, operations)| (key, check_key(model, history, &operations, budget))).collect()
}

fn check_key<M: Model>(
    model: &M,
    history: &[Invocation<M::Op, M::Ret>],
    operations: &[usize],
    budget: Budget,
) -> ModelAnswer {
    let interval = |at: &usize| {
        let Invocation { start_ns, end_ns, ret, .. } = &history[*at];
        let start: Instant = 2 * (*start_ns).min(LATEST_NS) + 2;
        let end = if ret.is_some() { 2 * (*end_ns).clamp(*start_ns, LATEST_NS) + 3 } else { NEVER };
        Interval::new(start, end, ret.is_none())
    };
    let intervals: Vec<Interval> = operations.iter().map(interval).collect();
    let states = States::new(vec![model.initial()], budget.memory_bytes / 2);
    let mut machine = Modelled { model, history, operations, states, copied: 0 };
    match search(&mut machine, &intervals, budget).0 {
        Found::Order(order) => ModelAnswer::Linearizable(order.into_iter().map(|at| operations[at as usize]).collect()),
        Found::Nothing => ModelAnswer::Violation,
        Found::Spent => ModelAnswer::Unknown,
    }
}

/// A model whose states are numbered as they come up. If the model branches, a state of the search is the set of all
/// states in which the object may be: one order of the operations then stands for every choice that fits the answers.
struct Modelled<'a, M: Model> {
    model: &'a M,
    history: &'a [Invocation<M::Op, M::Ret>],
    operations: &'a [usize],
    states: States<M::State>,
    /// Bytes of states that were copied since the search last asked.
    copied: usize,
}

/// So many bytes take about as long to copy as a step of the search takes.
const STEP_BYTES: usize = 4096;

impl<'a, M: Model> Modelled<'a, M> {
    fn call(&self, operation: u32) -> &'a Invocation<M::Op, M::Ret> {
        &self.history[self.operations[operation as usize]]
    }

    /// All states to which an operation may lead from these.
    fn next(&self, now: &[M::State], operation: u32) -> Vec<M::State> {
        let Invocation { op, ret, start_ns, end_ns, .. } = self.call(operation);
        let times = Times { called_ns: *start_ns, returned_ns: ret.as_ref().map(|_| *end_ns) };
        now.iter().flat_map(|state| self.model.steps(state, op, ret.as_ref(), times)).collect()
    }

    fn states(&mut self, number: u32) -> Set<M::State> {
        let (missed, mut now) = self.states.kept(number);
        for (number, operation) in missed.into_iter().rev() {
            now = self.states.keep(number, self.next(&now, operation));
        }
        now
    }
}

impl<M: Model> Machine for Modelled<'_, M> {
    fn initial(&self) -> u32 {
        0
    }

    fn step(&mut self, state: u32, operation: u32) -> Option<u32> {
        let now = self.states(state);
        self.copied += self.states.bytes_of(state);
        let next = self.next(&now, operation);
        match (next.is_empty(), now.len() == 1 && self.is_read(operation)) {
            (true, _) => None,
            (false, true) => Some(state),
            (false, false) => Some(self.states.number(next, state, operation)),
        }
    }

    fn is_too_late(&mut self, state: u32, operation: u32) -> bool {
        let Invocation { op, ret, .. } = self.call(operation);
        let now = self.states(state);
        ret.as_ref().is_some_and(|ret| now.iter().all(|state| self.model.is_too_late(state, op, ret)))
    }

    fn narrows(&self, state: u32) -> bool {
        self.states.is_open(state)
    }

    fn bytes(&self) -> usize {
        self.states.bytes()
    }

    fn toll(&mut self) -> u64 {
        let steps = self.copied / STEP_BYTES;
        self.copied %= STEP_BYTES;
        steps as u64
    }

    fn is_costly(&self) -> bool {
        true
    }

    fn is_read(&self, operation: u32) -> bool {
        self.model.is_read(&self.call(operation).op)
    }

    fn class(&self, operation: u32) -> u32 {
        // Nothing is known about which operations are interchangeable.
        operation
    }
}

#[cfg(test)]
mod tests;
