//! Writers for the history of a run on a model other than the key-value store, as Jepsen's events.

use super::edn_parser::{Edn, format_name};
use super::jepsen_writer::{Phase, ProcessPool, sorted_events};
use schism_checks::history::{Access, Call, History, Operation, OperationStatus, Progress};
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use serde::Serialize;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::fmt::Write;

/// The invocation or the completion of an operation.
#[derive(Serialize)]
struct Event<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    f: &'a str,
    value: Json,
    process: u64,
    /// The time in nanoseconds.
    time: u64,
    index: usize,
    #[serde(rename = "final?", skip_serializing_if = "std::ops::Not::not")]
    is_final_read: bool,
}

/// Formats the calls of a workload with a JSON form as EDN events. `final_reads` has the IDs of those that are marked with
/// `:final? true`, as in Maelstrom.
///
/// # Panics
/// Panics if an operation has no such call.
pub fn write_edn(history: &History, final_reads: &BTreeMap<u32, HostId>) -> String {
    let mut text = String::new();
    for event in list_events(history, final_reads) {
        let Event {
            kind,
            f,
            process,
            time,
            index,
            ..
        } = event;
        let f = format_name(f);
        let value = to_edn(&event.value);
        let mark = if event.is_final_read { ", :final? true" } else { "" };
        let _ = writeln!(
            text,
            "{{:type :{kind}, :f {f}, :value {value}, :process {process}, :time {time}, :index {index}{mark}}}"
        );
    }
    text
}

/// Like [`write_edn`], with one JSON object on each line.
///
/// # Panics
/// Panics if [`write_edn`] would.
pub fn write_json(history: &History, final_reads: &BTreeMap<u32, HostId>) -> String {
    let mut text = String::new();
    for event in list_events(history, final_reads) {
        text += &serde_json::to_string(&event).expect("an event should serialize to JSON");
        text.push('\n');
    }
    text
}

fn list_events<'a>(history: &'a History, final_reads: &BTreeMap<u32, HostId>) -> Vec<Event<'a>> {
    let operations = &history.operations;
    let end_of = |operation: &Operation| match operation.status {
        OperationStatus::Info => ScenarioTime::NEVER,
        OperationStatus::Ok { .. } | OperationStatus::Fail => operation.end,
    };
    let order = sorted_events(operations.iter().map(|operation| operation.start..end_of(operation)));

    let mut processes = ProcessPool::after(operations.iter().map(|operation| operation.client));
    let mut process_of = vec![0; operations.len()];
    let mut last_time = ScenarioTime::ZERO;
    let mut events = Vec::new();
    for (index, event) in order.into_iter().enumerate() {
        let operation = &operations[event.row];
        let call = operation.call.as_deref().expect("every operation should have a call");
        match event.phase {
            Phase::Invocation => process_of[event.row] = processes.acquire(operation.client),
            // The process of an indeterminate operation is never reused.
            Phase::Completion if operation.status == OperationStatus::Info => {}
            Phase::Completion => processes.release(operation.client, process_of[event.row]),
        }
        // An operation that never ends gets its completion at the time of the last other event.
        if event.time != ScenarioTime::NEVER {
            last_time = event.time;
        }

        let (kind, value) = match event.phase {
            Phase::Invocation => ("invoke", call.argument_json().unwrap_or_default()),
            Phase::Completion => describe_completion(operation, call),
        };
        events.push(Event {
            kind,
            f: &call.kind,
            value,
            process: process_of[event.row],
            time: last_time.as_nanos(),
            index,
            is_final_read: final_reads.contains_key(&operation.id),
        });
    }
    events
}

/// Returns the type and the value of the completion of `operation`.
fn describe_completion(operation: &Operation, call: &Call) -> (&'static str, Json) {
    let argument = call.argument_json().unwrap_or_default();
    let Some(reply) = &call.reply else {
        let has_failed = operation.status == OperationStatus::Fail;
        return (if has_failed { "fail" } else { "info" }, argument);
    };

    let result = reply.text.as_deref().unwrap_or("null");
    let result: Json = serde_json::from_str(result).expect("the workload should have a JSON form");
    if call.access == Access::Update {
        ("ok", argument)
    } else if reply.progress != Progress::Made && result == false {
        // Jepsen records a request that was turned down, such as that for a busy lock, as failed.
        ("fail", argument)
    } else {
        ("ok", result)
    }
}

fn to_edn(value: &Json) -> Edn {
    match value {
        Json::Null => Edn::Nil,
        Json::Bool(flag) => Edn::Bool(*flag),
        Json::Number(number) => number
            .as_i64()
            .map_or_else(|| Edn::Other(number.to_string()), Edn::Integer),
        Json::String(text) => Edn::Text(text.clone()),
        Json::Array(items) => Edn::Vector(items.iter().map(to_edn).collect()),
        Json::Object(fields) => {
            let entries = fields
                .iter()
                .map(|(name, value)| (Edn::Text(name.clone()), to_edn(value)));
            Edn::Map(entries.collect())
        }
    }
}
