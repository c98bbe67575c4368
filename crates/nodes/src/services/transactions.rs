//! `txn-list-append` and `txn-rw-register`: transactions are as isolated as the scenario promises.

use super::{Known, Model, Turn, Violation};
use crate::cluster::workload::{Asking, Workload, field};
use schism::check::transactions::{self, Fate, Transaction};
use schism::history::transaction::{Micro, Step, transaction};
use schism::history::{Operation, Status};
use schism::kv::{Key, Response};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Reads of lists, and appends to them.
pub struct ListAppend;

/// Reads of registers, and writes to them.
pub struct RwRegister;

impl Workload for ListAppend {
    fn request(&self, asking: Asking) -> Value {
        request(asking, "append")
    }

    fn may_repeat(&self, request: &Value) -> bool {
        only_reads(request)
    }

    fn answer(&self, _: Asking, request: &Value, answer: &Value) -> Result<Response, String> {
        steps::<Vec<u64>>(request, answer)
    }
}

impl Workload for RwRegister {
    fn request(&self, asking: Asking) -> Value {
        request(asking, "w")
    }

    fn may_repeat(&self, request: &Value) -> bool {
        only_reads(request)
    }

    fn answer(&self, _: Asking, request: &Value, answer: &Value) -> Result<Response, String> {
        steps::<u64>(request, answer)
    }
}

fn request(asking: Asking, write: &str) -> Value {
    let step = |micro| match micro {
        Micro::Read { key, .. } => json!(["r", key, null]),
        Micro::Append { key, value } => json!([write, key, value]),
    };
    let steps: Vec<Value> = transaction(&asking.op, asking.operation).into_iter().map(step).collect();
    json!({ "type": "txn", "txn": steps })
}

fn only_reads(request: &Value) -> bool {
    request["txn"].as_array().is_some_and(|steps| steps.iter().all(|step| step[0] == "r"))
}

/// The answer has the steps that were asked, with what each read found: null, or a `T`.
fn steps<T: DeserializeOwned>(request: &Value, answer: &Value) -> Result<Response, String> {
    let (asked, answered): (Vec<Value>, Vec<Value>) = (field(request, "txn")?, field(answer, "txn")?);
    let is_answer = |asked: &Value, told: &Value| match (asked[0] == "r", told.as_array().map(Vec::as_slice)) {
        (true, Some([read, key, found])) => {
            *read == asked[0] && *key == asked[1] && Option::<T>::deserialize(found).is_ok()
        }
        (true, _) => false,
        (false, _) => asked == told,
    };
    if asked.len() != answered.len() {
        return Err("has no `txn` with as many steps as were asked".to_owned());
    }
    match asked.iter().zip(&answered).find(|(asked, told)| !is_answer(asked, told)) {
        Some((asked, told)) => Err(format!("has `{told}` where the step {asked} was asked")),
        None => Ok(Response::Done),
    }
}

impl Model for ListAppend {
    fn wrong(&self, turns: &[Turn], known: &Known) -> Vec<Violation> {
        let read = |key, list: Option<Vec<u64>>| Micro::Read { key, list: list.unwrap_or_default() };
        transactions::check(&executed(turns, read, |key, value| Micro::Append { key, value }), known.promised)
    }
}

impl Model for RwRegister {
    fn wrong(&self, turns: &[Turn], known: &Known) -> Vec<Violation> {
        let read = |key, value: Option<u64>| Step::Read { key, value };
        transactions::check_registers(&executed(turns, read, |key, value| Step::Write { key, value }), known.promised)
    }
}

/// What was asked, with what was read in those that were answered.
fn executed<M, T: DeserializeOwned>(
    turns: &[Turn],
    read: impl Fn(Key, Option<T>) -> M,
    write: impl Fn(Key, u64) -> M,
) -> Vec<Transaction<M>> {
    let step = |(kind, key, value): (String, u32, Value)| match kind.as_str() {
        "r" => read(Key(key), serde_json::from_value(value).unwrap_or_default()),
        _ => write(Key(key), value.as_u64().unwrap_or_default()),
    };
    let of = |turn: &Turn| {
        let answer = turn.answer("txn").filter(|_| turn.is_acknowledged());
        let fate = match (&answer, turn.operation.status) {
            (Some(_), _) => Fate::Committed,
            (None, Status::Fail) => Fate::Aborted,
            (None, _) => Fate::Unknown,
        };
        let steps: Vec<(String, u32, Value)> =
            answer.or_else(|| serde_json::from_value(turn.request("txn").clone()).ok()).unwrap_or_default();
        let Operation { id, client, start_ns, end_ns, .. } = *turn.operation;
        Transaction { id, client, start_ns, end_ns, fate, micros: steps.into_iter().map(step).collect() }
    };
    turns.iter().map(of).collect()
}
