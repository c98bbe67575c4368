//! The encoding of a history for the viewer.

use crate::columnar_encoding::{ColumnTable, HashInterner};
use schism_checks::history::columnar::MAX_TIME;
use schism_checks::history::{Operation, OperationStatus};
use schism_run::CompletedRun;
use schism_trace::HostId;
use schism_trace::kv::{Key, Op, Response, Value};
use schism_trace::time::ScenarioTime;
use serde::Serialize;

/// Returns a table with one row for each operation of `run`.
pub(super) fn encode_operations(run: &CompletedRun) -> ColumnTable {
    let operations = run.history.operations.iter();
    let rows = operations.map(OperationRow::new);
    ColumnTable::new(rows, &mut HashInterner::default())
}

#[derive(Serialize)]
struct OperationRow<'a> {
    id: u32,
    client: u32,
    session: u64,
    sequence: u64,
    /// The kind of a key-value operation. A request of another model is a `get` if it only reads, and else an `update`.
    op: &'static str,
    key: Key,
    /// The written value.
    value: Option<Value>,
    expected: Option<Value>,
    planned_ns: ScenarioTime,
    start_ns: ScenarioTime,
    /// `None` if the operation was in flight when the run was aborted.
    end_ns: Option<ScenarioTime>,
    status: &'static str,
    result: Option<&'static str>,
    /// The observed value.
    found: Option<Value>,
    by: Option<HostId>,
    term: Option<u64>,
    attempts: u32,
    /// The request and the response in the terms of the system's own model, if it has one.
    request: Option<&'a String>,
    response: Option<String>,
}

impl<'a> OperationRow<'a> {
    fn new(operation: &'a Operation) -> OperationRow<'a> {
        let key_value_op = operation.call.is_none().then_some(operation.op);
        let kind = match key_value_op {
            Some(op) => op.kind(),
            None if operation.is_update() => "update",
            None => "get",
        };
        let expected = match key_value_op {
            Some(Op::Cas { expected, .. }) => expected,
            _ => None,
        };
        let found = match key_value_op.and(operation.outcome()) {
            Some(Response::Value(found) | Response::Mismatch { found }) => found,
            _ => None,
        };
        let acknowledger = operation.acknowledger();

        OperationRow {
            id: operation.id,
            client: operation.client,
            session: operation.request_id.session,
            sequence: operation.request_id.sequence,
            op: kind,
            key: operation.key(),
            value: key_value_op.and_then(|op| op.written_value()),
            expected,
            planned_ns: operation.planned,
            start_ns: operation.start,
            end_ns: (operation.end < MAX_TIME).then_some(operation.end),
            status: status_name(&operation.status),
            result: operation.outcome().map(response_name),
            found,
            by: acknowledger.map(|by| by.node),
            term: acknowledger.map(|by| by.term),
            attempts: operation.attempts,
            request: operation.call.as_ref().map(|call| &call.text),
            response: operation
                .reply()
                .and_then(|reply| Some(format!("{:.200}", reply.text.as_ref()?))),
        }
    }
}

fn status_name(status: &OperationStatus) -> &'static str {
    match status {
        OperationStatus::Ok { .. } => "ok",
        OperationStatus::Fail => "fail",
        OperationStatus::Info => "info",
    }
}

fn response_name(response: Response) -> &'static str {
    match response {
        Response::Value(_) => "value",
        Response::Done => "done",
        Response::Swapped => "swapped",
        Response::Mismatch { .. } => "mismatch",
        Response::Unmatched => "unmatched",
    }
}
