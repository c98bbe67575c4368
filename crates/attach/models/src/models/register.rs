//! Register and key-value models. They use [`schism_checks::linearizability`] as their specialized checker.

use schism_checks::history::columnar::{CompletionType, InternTable, MAX_TIME, OperationRow, RegisterCall};
use schism_checks::linearizability::sequential_model::{Invocation, Model, ModelVerdict};
use schism_checks::linearizability::{CheckOptions, LinearizabilityVerdict, SearchBudget, check_columns};
use schism_trace::kv::{Op, Response, Value};
use schism_trace::time::ScenarioTime;

/// A model of a key-value store with get, put, delete and cas. Keys are initially absent.
#[derive(Debug, Clone, Copy, Default)]
pub struct KeyValue;

impl Model for KeyValue {
    type State = Option<Value>;
    type Op = Op;
    type Ret = Response;

    fn initial(&self) -> Option<Value> {
        None
    }

    fn step(&self, state: &Option<Value>, op: &Op, ret: Option<&Response>) -> Option<Option<Value>> {
        let (after, response) = match *op {
            Op::Get { .. } => (*state, Response::Value(*state)),
            Op::Put { value, .. } => (Some(value), Response::Done),
            Op::Delete { .. } => (None, Response::Done),
            Op::Cas { expected, new, .. } if expected == *state => (Some(new), Response::Swapped),
            Op::Cas { .. } => (*state, Response::Mismatch { found: *state }),
        };
        ret.is_none_or(|ret| *ret == response).then_some(after)
    }

    fn key(&self, op: &Op) -> u64 {
        u64::from(op.key().0)
    }

    fn is_read(&self, op: &Op) -> bool {
        !op.is_write()
    }

    /// Returns a verdict only if the history is valid. Violations are left to the search, so that they are explained in
    /// the same way as for other models.
    fn fast_check(&self, history: &[Invocation<&Op, &Response>], budget: SearchBudget) -> Option<ModelVerdict> {
        let columns = (0..)
            .zip(history)
            .map(|(id, call)| row(id, call))
            .collect::<Option<_>>()?;
        let options = CheckOptions {
            budget,
            record_linearizations: false,
            jobs: 1,
        };

        let report = check_columns(&columns, options);
        (report.verdict == LinearizabilityVerdict::Linearizable).then_some(ModelVerdict::Valid)
    }
}

/// Returns the call that `op` and its response describe, or `None` if the response does not match the request.
fn to_call(op: Op, response: Option<&Response>) -> Option<RegisterCall> {
    match (op, response) {
        (Op::Get { .. }, None) => Some(RegisterCall::Get(None)),
        (Op::Get { .. }, Some(Response::Value(seen))) => Some(RegisterCall::Get(*seen)),
        (Op::Put { value, .. }, None | Some(Response::Done)) => Some(RegisterCall::Put(value)),
        (Op::Delete { .. }, None | Some(Response::Done)) => Some(RegisterCall::Delete),
        (Op::Cas { expected, new, .. }, None | Some(Response::Swapped)) => Some(RegisterCall::Cas { expected, new }),
        // A cas that did not match is a read.
        (Op::Cas { expected, .. }, Some(Response::Mismatch { found })) if *found != expected => {
            Some(RegisterCall::Get(*found))
        }
        _ => None,
    }
}

/// Returns `true` if a get, put or cas has a value in the range reserved for interned IDs.
fn has_reserved_value(call: RegisterCall) -> bool {
    let is_reserved = |value: u64| value >= InternTable::FIRST_ID;
    match call {
        RegisterCall::Get(Some(value)) | RegisterCall::Put(value) => is_reserved(value),
        RegisterCall::Cas { expected, new } => expected.is_some_and(is_reserved) || is_reserved(new),
        _ => false,
    }
}

/// Converts an invocation to a row. Returns `None` if the response does not match the request, or if a value is in the
/// range reserved for interned IDs.
fn row(id: u32, invocation: &Invocation<&Op, &Response>) -> Option<OperationRow> {
    let call = to_call(*invocation.op, invocation.ret)?;
    if has_reserved_value(call) {
        return None;
    }

    let start = invocation.start.min(MAX_TIME);
    let (completion, end) = match invocation.ret {
        Some(_) => (CompletionType::Ok, invocation.end.clamp(start, MAX_TIME)),
        None => (CompletionType::Info, ScenarioTime::NEVER),
    };
    Some(OperationRow {
        id,
        client: invocation.client,
        key: 0,
        call,
        start,
        end,
        completion,
    })
}

/// A model of a single register with get, put, delete and cas. Equivalent to a [`KeyValue`] that ignores keys.
#[derive(Debug, Clone, Copy, Default)]
pub struct Register;

impl Model for Register {
    type State = Option<Value>;
    type Op = Op;
    type Ret = Response;

    fn initial(&self) -> Option<Value> {
        KeyValue.initial()
    }

    fn step(&self, state: &Option<Value>, op: &Op, ret: Option<&Response>) -> Option<Option<Value>> {
        KeyValue.step(state, op, ret)
    }

    fn is_read(&self, op: &Op) -> bool {
        KeyValue.is_read(op)
    }

    fn fast_check(&self, history: &[Invocation<&Op, &Response>], budget: SearchBudget) -> Option<ModelVerdict> {
        KeyValue.fast_check(history, budget)
    }
}
