//! One object for each key.

use crate::linearizability::Budget;
use crate::linearizability::model::{Finding, Invocation, Model, Times};

/// One object of a kind for every key: `PerKey(Log)` is a service with many logs. An operation is the key
/// and what to do there.
#[derive(Debug, Clone, Copy, Default)]
pub struct PerKey<M>(pub M);

impl<M: Model> Model for PerKey<M> {
    type State = M::State;
    type Op = (u64, M::Op);
    type Ret = M::Ret;

    fn initial(&self) -> M::State {
        self.0.initial()
    }

    fn step(&self, state: &M::State, (_, op): &Self::Op, ret: Option<&M::Ret>) -> Option<M::State> {
        self.0.step(state, op, ret)
    }

    fn steps(&self, state: &M::State, (_, op): &Self::Op, ret: Option<&M::Ret>, times: Times) -> Vec<M::State> {
        self.0.steps(state, op, ret, times)
    }

    fn is_too_late(&self, state: &M::State, (_, op): &Self::Op, ret: &M::Ret) -> bool {
        self.0.is_too_late(state, op, ret)
    }

    fn key(&self, (key, _): &Self::Op) -> u64 {
        *key
    }

    fn is_read(&self, (_, op): &Self::Op) -> bool {
        self.0.is_read(op)
    }

    fn fast_check(&self, history: &[Invocation<&Self::Op, &M::Ret>], budget: Budget) -> Option<Finding> {
        self.0.fast_check(&history.iter().map(|call| call.with(&call.op.1, call.ret)).collect::<Vec<_>>(), budget)
    }
}
