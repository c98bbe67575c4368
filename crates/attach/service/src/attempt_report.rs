//! Describes client operations and their attempts, for failure reports.

use schism_checks::format_seconds;
use schism_checks::history::{History, Operation};
use schism_report::TerminalStyle;
use schism_report::text_table::{Column, format_rows};
use schism_run::CompletedRun;
use schism_run::clients::attempt_log::AttemptRecord;
use schism_trace::kv::Key;
use schism_trace::time::ScenarioTime;
use std::collections::BTreeMap;

/// An operation and its attempts.
pub(crate) struct OperationLog {
    /// The key. Operations on different keys are independent.
    key: Key,
    /// A description of the request.
    request: String,
    /// The attempts, in chronological order.
    attempts: Vec<AttemptText>,
}

/// One attempt of an operation.
struct AttemptText {
    /// The node that received the request.
    node: String,
    /// The time at which the request was sent.
    start: ScenarioTime,
    /// The response, or `None` if the run ended first.
    response: Option<ResponseText>,
    /// Whether the attempt definitely had no effect.
    is_refused: bool,
}

/// A description of a response, and its arrival time.
struct ResponseText {
    text: String,
    at: ScenarioTime,
}

impl OperationLog {
    fn new(key: Key, request: String) -> OperationLog {
        OperationLog {
            key,
            request,
            attempts: Vec::new(),
        }
    }
}

impl AttemptText {
    /// Describes an attempt of `operation` at `node`.
    fn new(attempt: &AttemptRecord, node: &str, operation: &Operation) -> AttemptText {
        let response = attempt.reply.map(|(_, at)| {
            let text = attempt.describe_reply(operation).unwrap_or_default();
            ResponseText { text, at }
        });

        AttemptText {
            node: node.to_owned(),
            start: attempt.start,
            response,
            is_refused: attempt.is_refused(),
        }
    }

    fn format(&self) -> String {
        let response = match &self.response {
            Some(ResponseText { text, at }) => format!("{} at {}", abbreviate(text), format_seconds(*at)),
            None => "no response before the end of the run".into(),
        };
        format!("sent to {} at {}: {response}", self.node, format_seconds(self.start))
    }
}

/// The operations of a run, by ID.
pub(crate) type OperationLogs = BTreeMap<u32, OperationLog>;

/// Describes the operations of `run` that were attempted at least once.
pub(crate) fn describe_operations(run: &CompletedRun) -> OperationLogs {
    let operations_by_id: BTreeMap<_, _> = run
        .history
        .operations
        .iter()
        .map(|operation| (operation.id, operation))
        .collect();

    let mut logs = OperationLogs::new();
    for attempt in &run.attempts {
        let operation = operations_by_id[&attempt.operation];
        let node = run.plan.spec.topology.host_name(attempt.node);
        let attempt_text = AttemptText::new(attempt, node, operation);

        let empty_log = OperationLog::new(operation.key(), operation.describe_request());
        logs.entry(operation.id)
            .or_insert(empty_log)
            .attempts
            .push(attempt_text);
    }
    logs
}

/// Formats the attempts of an operation on one line.
///
/// Two attempts are listed, and the others are counted. The last attempt decided the operation. The other is the first
/// that may have taken effect or, if there is none, the first.
fn format_attempts(operation: &Operation, attempts: &[AttemptText]) -> Option<String> {
    let (last, earlier) = attempts.split_last()?;
    let first = earlier.iter().find(|attempt| !attempt.is_refused).or(earlier.first())?;

    let count = if attempts.len() > 2 {
        format!(" ({} attempts)", attempts.len())
    } else {
        String::new()
    };
    Some(format!(
        "client {}'s #{}{count} {}; {}",
        operation.client,
        operation.id,
        first.format(),
        last.format()
    ))
}

/// Returns one line for each of the `implicated` operations that was retried.
pub(crate) fn format_retries(history: &History, logs: &OperationLogs, implicated: &[u32]) -> Vec<String> {
    let describe = |id: u32| {
        let operation = history.operations.iter().find(|operation| operation.id == id)?;
        let log = logs.get(&id)?;
        format_attempts(operation, &log.attempts)
    };
    implicated.iter().copied().filter_map(describe).collect()
}

/// Returns the key of the first `implicated` operation that was attempted.
fn implicated_key(attempts: &OperationLogs, implicated: &[u32]) -> Option<Key> {
    let log = implicated.iter().find_map(|id| attempts.get(id))?;
    Some(log.key)
}

const MAX_ROWS: usize = 6;
const MAX_CELL_WIDTH: usize = 36;

/// Formats a table of the `implicated` operations, which are marked with `>`. For context, the table also lists the
/// most recent other operations on the same key that had started by `until`.
pub(crate) fn format_table(
    history: &History,
    logs: &OperationLogs,
    implicated: &[u32],
    until: ScenarioTime,
) -> Vec<String> {
    let Some(key) = implicated_key(logs, implicated) else {
        return Vec::new();
    };
    let is_implicated = |operation: &Operation| implicated.contains(&operation.id);

    let mut rows = Vec::new();
    for operation in &history.operations {
        let Some(log) = logs.get(&operation.id) else {
            continue;
        };
        let is_relevant = log.key == key || is_implicated(operation);
        if is_relevant && operation.start <= until {
            rows.push(operation);
        }
    }

    // Prefer the implicated operations, and then those that ended last.
    rows.sort_by_key(|operation| std::cmp::Reverse((is_implicated(operation), operation.end)));
    rows.truncate(MAX_ROWS);
    rows.sort_by_key(|operation| (operation.start, operation.id));

    let cells = rows.iter().map(|operation| {
        let marker = if is_implicated(operation) { '>' } else { ' ' };
        format_cells(marker, operation, &logs[&operation.id])
    });
    format_rows(&[Column::Left], cells, TerminalStyle::PLAIN)
}

/// Returns a row of the table: the client, the request, the response, and the node with the times.
fn format_cells(marker: char, operation: &Operation, log: &OperationLog) -> [String; 4] {
    let last_attempt = log.attempts.last();
    let node = last_attempt.map_or("", |last| &last.node);
    let response = match last_attempt.and_then(|last| last.response.as_ref()) {
        Some(response) if operation.outcome().is_some() => abbreviate(&response.text),
        _ => "unknown".to_owned(),
    };
    let start = format_seconds(operation.start);
    let end = format_seconds(operation.end);

    [
        format!("{marker} client {}", operation.client),
        abbreviate(&log.request),
        response,
        format!("{node}  {start} to {end}"),
    ]
}

/// Shortens `text` by removing the middle, because the end of a list is usually the most informative.
fn abbreviate(text: &str) -> String {
    let chars: Vec<char> = text.chars().collect();
    if chars.len() <= MAX_CELL_WIDTH {
        return text.to_owned();
    }

    let head = &chars[..MAX_CELL_WIDTH / 2 - 2];
    let tail = &chars[chars.len() - MAX_CELL_WIDTH / 2..];
    head.iter().chain(&['.', '.']).chain(tail).collect()
}
