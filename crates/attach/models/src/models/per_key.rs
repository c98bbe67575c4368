//! A combinator that gives each key its own object.

use schism_checks::linearizability::SearchBudget;
use schism_checks::linearizability::sequential_model::{Invocation, Model, ModelVerdict, OperationTimes};

/// A model with an independent instance of `M` for each key. For example, `PerKey(Log)` models a service with many
/// logs.
///
/// An operation is a pair of a key and an operation of `M`.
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

    fn steps(
        &self,
        state: &M::State,
        (_, op): &Self::Op,
        ret: Option<&M::Ret>,
        times: OperationTimes,
    ) -> Vec<M::State> {
        self.0.steps(state, op, ret, times)
    }

    fn is_permanently_illegal(&self, state: &M::State, (_, op): &Self::Op, ret: &M::Ret) -> bool {
        self.0.is_permanently_illegal(state, op, ret)
    }

    fn key(&self, (key, _): &Self::Op) -> u64 {
        *key
    }

    fn is_read(&self, (_, op): &Self::Op) -> bool {
        self.0.is_read(op)
    }

    fn fast_check(&self, history: &[Invocation<&Self::Op, &M::Ret>], budget: SearchBudget) -> Option<ModelVerdict> {
        let mut without_keys = Vec::with_capacity(history.len());
        for call in history {
            let (_, op) = call.op;
            without_keys.push(call.with_call(op, call.ret));
        }
        self.0.fast_check(&without_keys, budget)
    }
}
