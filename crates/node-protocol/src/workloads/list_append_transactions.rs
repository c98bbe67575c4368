//! The `txn-list-append` workload: transactions must satisfy the scenario's consistency model.

use super::{CheckContext, CheckedWorkload, RecordedCall, Violation};
use crate::cluster::workload_trait::{ClientInvocation, NodeWorkload, response_field};
use schism::check::CheckName;
use schism::check::transactions::{self, Transaction, TransactionOutcome};
use schism::history::list_append::{MicroOp, derive_transaction};
use schism::history::{Operation, OperationStatus};
use schism::kv::{Key, Response};
use serde::Deserialize;
use serde_json::{Value, json};

/// A workload of transactions that read and append to lists.
pub(crate) struct ListAppendWorkload;

impl NodeWorkload for ListAppendWorkload {
    fn request(&self, invocation: ClientInvocation) -> Value {
        let step = |micro_op| match micro_op {
            MicroOp::Read { key, .. } => json!(["r", key, null]),
            MicroOp::Append { key, value } => json!(["append", key, value]),
        };
        let steps: Vec<Value> =
            derive_transaction(&invocation.op, invocation.operation).into_iter().map(step).collect();
        json!({ "type": "txn", "txn": steps })
    }

    fn is_idempotent(&self, request: &Value) -> bool {
        request["txn"].as_array().is_some_and(|steps| steps.iter().all(|step| step[0] == "r"))
    }

    /// Checks that the response repeats the requested steps, and that the result of each read is null or a list.
    fn parse_response(&self, _: ClientInvocation, request: &Value, response: &Value) -> Result<Response, String> {
        let (requested, returned): (Vec<Value>, Vec<Value>) =
            (response_field(request, "txn")?, response_field(response, "txn")?);
        let is_match =
            |requested: &Value, actual: &Value| match (requested[0] == "r", actual.as_array().map(Vec::as_slice)) {
                (true, Some([read, key, found])) => {
                    *read == requested[0] && *key == requested[1] && Option::<Vec<u64>>::deserialize(found).is_ok()
                }
                (true, _) => false,
                (false, _) => requested == actual,
            };
        if requested.len() != returned.len() {
            return Err("has a `txn` with a different number of steps than the request".to_owned());
        }
        match requested.iter().zip(&returned).find(|(requested, actual)| !is_match(requested, actual)) {
            Some((requested, actual)) => {
                Err(format!("returns `{actual}`, which does not match the requested step {requested}"))
            }
            None => Ok(Response::Done),
        }
    }
}

impl CheckedWorkload for ListAppendWorkload {
    fn property(&self) -> CheckName {
        CheckName::Transactions
    }

    fn check(&self, calls: &[RecordedCall], context: &CheckContext) -> Vec<Violation> {
        transactions::check(&calls.iter().map(to_transaction).collect::<Vec<_>>(), context.consistency)
    }
}

/// Returns the requested transaction, with the results of its reads if it was acknowledged.
fn to_transaction(call: &RecordedCall) -> Transaction {
    let step = |(kind, key, value): (String, u32, Value)| match kind.as_str() {
        "r" => MicroOp::Read { key: Key(key), list: serde_json::from_value(value).unwrap_or_default() },
        _ => MicroOp::Append { key: Key(key), value: value.as_u64().unwrap_or_default() },
    };
    let response = call.response("txn").filter(|_| call.is_acknowledged());
    let outcome = match (&response, call.operation.status) {
        (Some(_), _) => TransactionOutcome::Committed,
        (None, OperationStatus::Fail) => TransactionOutcome::Aborted,
        (None, _) => TransactionOutcome::Unknown,
    };
    let steps: Vec<(String, u32, Value)> =
        response.or_else(|| serde_json::from_value(call.request_field("txn").clone()).ok()).unwrap_or_default();
    let Operation { id, client, start_ns, end_ns, .. } = *call.operation;
    Transaction { id, client, start_ns, end_ns, outcome, micro_ops: steps.into_iter().map(step).collect() }
}
