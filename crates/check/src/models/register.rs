//! Registers, one or many. Their fast checker is that of [`crate::linearizability`].

use crate::history::columns::{Call, Ending, LATEST_NS, Labels, NEVER_NS, Row};
use crate::linearizability::model::{Finding, Invocation, Model};
use crate::linearizability::{Budget, Options, Verdict, check_columns};
use schism_trace::kv::{Op, Response, Value};

/// The key-value store: get, put, delete and cas on keys, which are absent at first.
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
        let (after, answer) = match *op {
            Op::Get { .. } => (*state, Response::Value(*state)),
            Op::Put { value, .. } => (Some(value), Response::Done),
            Op::Delete { .. } => (None, Response::Done),
            Op::Cas { expected, new, .. } if expected == *state => (Some(new), Response::Swapped),
            Op::Cas { .. } => (*state, Response::Mismatch { found: *state }),
        };
        ret.is_none_or(|ret| *ret == answer).then_some(after)
    }

    fn key(&self, op: &Op) -> u64 {
        u64::from(op.key().0)
    }

    fn is_read(&self, op: &Op) -> bool {
        !op.is_write()
    }

    /// Only confirms: a violation is left to the search, which explains it in the same terms as for other objects.
    fn fast_check(&self, history: &[Invocation<&Op, &Response>], budget: Budget) -> Option<Finding> {
        let columns = (0..).zip(history).map(|(id, call)| row(id, call)).collect::<Option<_>>()?;
        let report = check_columns(&columns, Options { budget, orders: false, jobs: 1 });
        (report.verdict == Verdict::Linearizable).then_some(Finding::Holds)
    }
}

/// `None` if the response does not fit the request, or a value is in the range that is reserved for labels.
fn row(id: u32, invocation: &Invocation<&Op, &Response>) -> Option<Row> {
    let Invocation { client, op, ret, start_ns, end_ns } = *invocation;
    let (call, greatest) = match (*op, ret) {
        (Op::Get { .. }, None) => (Call::Get(None), None),
        (Op::Get { .. }, Some(Response::Value(seen))) => (Call::Get(*seen), *seen),
        (Op::Put { value, .. }, None | Some(Response::Done)) => (Call::Put(value), Some(value)),
        (Op::Delete { .. }, None | Some(Response::Done)) => (Call::Delete, None),
        (Op::Cas { expected, new, .. }, None | Some(Response::Swapped)) => {
            (Call::Cas { expected, new }, expected.max(Some(new)))
        }
        // A cas that did not match is a read.
        (Op::Cas { expected, .. }, Some(Response::Mismatch { found })) if *found != expected => {
            (Call::Get(*found), *found)
        }
        _ => return None,
    };
    let start_ns = start_ns.min(LATEST_NS);
    let (ending, end_ns) = ret.map_or((Ending::Info, NEVER_NS), |_| (Ending::Ok, end_ns.clamp(start_ns, LATEST_NS)));
    (greatest < Some(Labels::FIRST)).then_some(Row { id, client, key: 0, call, start_ns, end_ns, ending })
}

/// One value that is read, written, deleted and swapped: a [`KeyValue`] store that ignores the keys of its operations.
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

    fn fast_check(&self, history: &[Invocation<&Op, &Response>], budget: Budget) -> Option<Finding> {
        KeyValue.fast_check(history, budget)
    }
}
