//! `txn-list-append`: transactions are as isolated as the scenario promises.

use super::{Known, Model, Turn, Violation};
use crate::cluster::workload::{Asking, Workload, field};
use schism::check::transactions::{self, Fate, Transaction};
use schism::history::transaction::{Micro, transaction};
use schism::history::{Operation, Status};
use schism::kv::{Key, Response};
use serde::Deserialize;
use serde_json::{Value, json};

/// Reads of lists, and appends to them.
pub(crate) struct ListAppend;

impl Workload for ListAppend {
    fn request(&self, asking: Asking) -> Value {
        let step = |micro| match micro {
            Micro::Read { key, .. } => json!(["r", key, null]),
            Micro::Append { key, value } => json!(["append", key, value]),
        };
        let steps: Vec<Value> = transaction(&asking.op, asking.operation).into_iter().map(step).collect();
        json!({ "type": "txn", "txn": steps })
    }

    fn may_repeat(&self, request: &Value) -> bool {
        request["txn"].as_array().is_some_and(|steps| steps.iter().all(|step| step[0] == "r"))
    }

    /// The answer has the steps that were asked, with what each read found: null, or a list.
    fn answer(&self, _: Asking, request: &Value, answer: &Value) -> Result<Response, String> {
        let (asked, answered): (Vec<Value>, Vec<Value>) = (field(request, "txn")?, field(answer, "txn")?);
        let is_answer = |asked: &Value, told: &Value| match (asked[0] == "r", told.as_array().map(Vec::as_slice)) {
            (true, Some([read, key, found])) => {
                *read == asked[0] && *key == asked[1] && Option::<Vec<u64>>::deserialize(found).is_ok()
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
}

impl Model for ListAppend {
    fn wrong(&self, turns: &[Turn], known: &Known) -> Vec<Violation> {
        transactions::check(&turns.iter().map(executed).collect::<Vec<_>>(), known.promised)
    }
}

/// The requested transaction, with the results of its reads if it was acknowledged.
fn executed(turn: &Turn) -> Transaction {
    let step = |(kind, key, value): (String, u32, Value)| match kind.as_str() {
        "r" => Micro::Read { key: Key(key), list: serde_json::from_value(value).unwrap_or_default() },
        _ => Micro::Append { key: Key(key), value: value.as_u64().unwrap_or_default() },
    };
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
}
