//! Describes client operations and their attempts, for failure reports.

use crate::check::format_seconds;
use crate::history::{History, Operation};
use crate::run::{CompletedRun, RunTarget};
use crate::systems::OperationText;
use crate::systems::client_protocol::ClientReply;
use schism_core::clients::attempt_log::AttemptRecord;
use schism_viewer::TerminalStyle;
use schism_viewer::text_table::{Column, format_rows};
use std::collections::BTreeMap;

/// An operation and its attempts.
pub(super) struct OperationLog {
    /// The key. Operations on different keys are independent.
    key: u64,
    /// A description of the request.
    request: String,
    /// The attempts, in chronological order.
    attempts: Vec<AttemptText>,
}

/// One attempt of an operation.
struct AttemptText {
    /// The node that received the request.
    node: String,
    /// The start time, in simulated nanoseconds.
    start_ns: u64,
    /// A description of the response and its arrival time, or `None` if the run ended first.
    response: Option<(String, u64)>,
    /// Whether the attempt definitely had no effect.
    is_refused: bool,
}

/// The operations of a run, by ID.
pub(super) type OperationLogs = BTreeMap<u32, OperationLog>;

/// Describes the operations of `run` that were attempted at least once.
pub(super) fn describe_operations(run: &CompletedRun, target: &RunTarget) -> OperationLogs {
    let ops: BTreeMap<_, _> = run
        .history
        .operations
        .iter()
        .map(|operation| (operation.id, operation))
        .collect();
    let name = |node| run.plan.spec.topology.host_name(node);
    let mut logs = OperationLogs::new();
    for attempt @ &AttemptRecord {
        operation,
        node,
        start_ns,
        reply,
        ..
    } in &run.attempts
    {
        let (op, outcome) = (ops[&operation].op, ops[&operation].outcome());
        let text = target
            .checker
            .as_ref()
            .and_then(|_| target.cluster.describe_operation(operation, op, outcome));
        let response = reply.map(|(reply, end_ns)| match (reply, &text) {
            (ClientReply::Ok { .. }, Some(text)) => (text.response.clone().unwrap_or_else(|| "ok".into()), end_ns),
            _ => (attempt.describe_reply().unwrap_or_default(), end_ns),
        });
        let is_refused = matches!(reply, Some((ClientReply::Refused { .. } | ClientReply::Failed, _)));
        let (key, request) = match text {
            Some(OperationText { key, request, .. }) => (key, request),
            None => (op.key().0.into(), op.to_string()),
        };
        let log = logs.entry(operation).or_insert(OperationLog {
            key,
            request,
            attempts: Vec::new(),
        });
        log.attempts.push(AttemptText {
            node: name(node).to_owned(),
            start_ns,
            response,
            is_refused,
        });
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
    let [first, last] = [first, last].map(|attempt| {
        let response = match &attempt.response {
            Some((response, at_ns)) => format!("{} at {}", abbreviate(response), format_seconds(*at_ns)),
            None => "no response before the end of the run".into(),
        };
        format!(
            "sent to {} at {}: {response}",
            attempt.node,
            format_seconds(attempt.start_ns)
        )
    });
    let count = if attempts.len() > 2 {
        format!(" ({} attempts)", attempts.len())
    } else {
        String::new()
    };
    Some(format!(
        "client {}'s #{}{count} {first}; {last}",
        operation.client, operation.id
    ))
}

/// Returns one line for each of the `implicated` operations that was retried. If `duplicate` is set, the first line
/// says that this write was applied twice.
pub(super) fn format_retries(
    history: &History,
    attempts: &OperationLogs,
    implicated: &[u32],
    duplicate: Option<u32>,
) -> Vec<String> {
    let describe = |id: u32| {
        let (operation, log) = (
            history.operations.iter().find(|operation| operation.id == id)?,
            attempts.get(&id)?,
        );
        let line = format_attempts(operation, &log.attempts)?;
        Some(match duplicate == Some(id) {
            true => format!(
                "the history is explained if this retried write was applied twice: {}, {line}",
                abbreviate(&log.request)
            ),
            false => line,
        })
    };
    let others = implicated.iter().copied().filter(|id| duplicate != Some(*id));
    duplicate.into_iter().chain(others).filter_map(describe).collect()
}

/// Returns the operations on the key of the `implicated` ones, and those of its writes that more than one attempt may
/// have applied.
pub(super) fn retried_writes(
    history: &History,
    attempts: &OperationLogs,
    implicated: &[u32],
) -> (History, Vec<Operation>) {
    let key = implicated.iter().find_map(|id| attempts.get(id)).map(|log| log.key);
    let mut on_key = history.clone();
    on_key
        .operations
        .retain(|operation| attempts.get(&operation.id).is_some_and(|log| Some(log.key) == key));
    let unrefused = |id: u32| {
        attempts[&id]
            .attempts
            .iter()
            .filter(|attempt| !attempt.is_refused)
            .count()
    };
    let retried = on_key
        .operations
        .iter()
        .filter(|operation| operation.op.is_write() && unrefused(operation.id) > 1);
    let retried = retried.copied().collect();
    (on_key, retried)
}

const MAX_ROWS: usize = 6;
const MAX_CELL_WIDTH: usize = 36;

/// Formats a table of the `implicated` operations, which are marked with `>`. For context, the table also lists the
/// most recent other operations on the same key that had started by `until_ns`.
pub(super) fn format_table(
    history: &History,
    attempts: &OperationLogs,
    implicated: &[u32],
    until_ns: u64,
) -> Vec<String> {
    let Some(key) = implicated.iter().find_map(|id| attempts.get(id)).map(|log| log.key) else {
        return Vec::new();
    };
    let started = history
        .operations
        .iter()
        .filter(|operation| operation.start_ns <= until_ns);
    let mut rows: Vec<(&Operation, &OperationLog)> = started
        .filter_map(|operation| Some((operation, attempts.get(&operation.id)?)))
        .collect();
    rows.retain(|(operation, log)| log.key == key || implicated.contains(&operation.id));
    rows.sort_by_key(|(operation, _)| std::cmp::Reverse((implicated.contains(&operation.id), operation.end_ns)));
    rows.truncate(MAX_ROWS);
    rows.sort_by_key(|(operation, _)| (operation.start_ns, operation.id));
    let cells = rows.iter().map(|(operation, log)| {
        let node = log.attempts.last().map_or("", |last| &last.node);
        let response = operation
            .outcome()
            .and(log.attempts.last())
            .and_then(|last| last.response.as_ref());
        [
            format!(
                "{} client {}",
                if implicated.contains(&operation.id) { ">" } else { " " },
                operation.client
            ),
            abbreviate(&log.request),
            response.map_or("unknown".to_owned(), |(response, _)| abbreviate(response)),
            format!(
                "{node}  {} to {}",
                format_seconds(operation.start_ns),
                format_seconds(operation.end_ns)
            ),
        ]
    });
    format_rows(&[Column::Left], cells, TerminalStyle::PLAIN)
}

/// Shortens `text` by removing the middle, because the end of a list is usually the most informative.
fn abbreviate(text: &str) -> String {
    let chars: Vec<char> = text.chars().collect();
    if chars.len() <= MAX_CELL_WIDTH {
        return text.to_owned();
    }
    let (head, tail) = (
        &chars[..MAX_CELL_WIDTH / 2 - 2],
        &chars[chars.len() - MAX_CELL_WIDTH / 2..],
    );
    head.iter().chain(&['.', '.']).chain(tail).collect()
}
