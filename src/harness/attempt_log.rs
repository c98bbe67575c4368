//! A log of client operations and the result of each attempt, for failure reports.

use crate::check::format_seconds;
use crate::history::{History, Operation};
use crate::host::lock;
use crate::systems::OperationAttempt;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// An operation and its attempts.
#[derive(Debug, Clone, Default)]
pub(super) struct OperationLog {
    /// The key. Operations on different keys are independent.
    pub key: u64,
    /// A description of the request.
    pub request: String,
    /// The attempts, in chronological order.
    pub attempts: Vec<AttemptRecord>,
}

/// One attempt of an operation.
#[derive(Debug, Clone)]
pub(super) struct AttemptRecord {
    /// The node that received the request.
    pub node: String,
    /// The start time, in simulated nanoseconds.
    pub start_ns: u64,
    /// A description of the response and its arrival time, or `None` if the run ended first.
    pub response: Option<(String, u64)>,
}

/// The attempts of a run, keyed by operation ID.
pub(super) type AttemptLog = Arc<Mutex<BTreeMap<u32, OperationLog>>>;

/// Records the start of an attempt. `request` describes the operation.
pub(super) fn record_start(
    attempts: &AttemptLog,
    attempt: &OperationAttempt<'_>,
    key: u64,
    request: impl FnOnce() -> String,
) {
    let node = attempt.client.sim_state().host_name(attempt.node).to_owned();
    let record = AttemptRecord { node, start_ns: attempt.client.now_ns(), response: None };
    let new = || OperationLog { key, request: request(), attempts: Vec::new() };
    lock(attempts).entry(attempt.operation).or_insert_with(new).attempts.push(record);
}

/// Records the result of an attempt.
pub(super) fn record_result(attempts: &AttemptLog, attempt: &OperationAttempt<'_>, description: String) {
    if let Some(record) = lock(attempts).get_mut(&attempt.operation).and_then(|log| log.attempts.last_mut()) {
        record.response = Some((description, attempt.client.now_ns()));
    }
}

/// The maximum number of attempts listed per operation. Further attempts are only counted.
const MAX_LISTED_ATTEMPTS: usize = 6;

/// Formats the attempts of an operation on one line, with the node, times and response of each.
fn format_attempts(operation: &Operation, attempts: &[AttemptRecord]) -> String {
    let parts = attempts.iter().take(MAX_LISTED_ATTEMPTS).map(|attempt| {
        let response = match &attempt.response {
            Some((response, at_ns)) => format!("{} at {}", abbreviate(response), format_seconds(*at_ns)),
            None => "no response before the end of the run".into(),
        };
        format!("sent to {} at {}: {response}", attempt.node, format_seconds(attempt.start_ns))
    });
    let mut parts: Vec<String> = parts.collect();
    if attempts.len() > MAX_LISTED_ATTEMPTS {
        parts.push(format!("and {} more attempts", attempts.len() - MAX_LISTED_ATTEMPTS));
    }
    format!("client {}'s #{} {}", operation.client, operation.id, parts.join("; "))
}

/// Returns one line for each of the `implicated` operations that was retried.
pub(super) fn format_retries(history: &History, attempts: &AttemptLog, implicated: &[u32]) -> Vec<String> {
    let attempts = lock(attempts);
    let implicated = history.operations.iter().filter(|operation| implicated.contains(&operation.id));
    let with_attempts = implicated.filter_map(|operation| Some((operation, &attempts.get(&operation.id)?.attempts)));
    with_attempts.filter(|(_, all)| all.len() > 1).map(|(operation, all)| format_attempts(operation, all)).collect()
}

const MAX_ROWS: usize = 6;
const MAX_CELL_WIDTH: usize = 36;

/// Formats a table of the `implicated` operations, which are marked with `>`. For context, the table also lists the
/// most recent other operations on the same key that had started by `until_ns`.
pub(super) fn format_table(history: &History, attempts: &AttemptLog, implicated: &[u32], until_ns: u64) -> Vec<String> {
    let attempts = lock(attempts);
    let Some(key) = implicated.iter().find_map(|id| attempts.get(id)).map(|log| log.key) else { return Vec::new() };
    let started = history.operations.iter().filter(|operation| operation.start_ns <= until_ns);
    let mut rows: Vec<(&Operation, &OperationLog)> =
        started.filter_map(|operation| Some((operation, attempts.get(&operation.id)?))).collect();
    rows.retain(|(operation, log)| log.key == key || implicated.contains(&operation.id));
    rows.sort_by_key(|(operation, _)| std::cmp::Reverse((implicated.contains(&operation.id), operation.end_ns)));
    rows.truncate(MAX_ROWS);
    rows.sort_by_key(|(operation, _)| (operation.start_ns, operation.id));
    let cells = rows.iter().map(|(operation, log)| {
        let node = log.attempts.last().map_or("", |last| &last.node);
        let response = operation.outcome().and(log.attempts.last()).and_then(|last| last.response.as_ref());
        [
            format!("{} client {}", if implicated.contains(&operation.id) { ">" } else { " " }, operation.client),
            abbreviate(&log.request),
            response.map_or("unknown".to_owned(), |(response, _)| abbreviate(response)),
            format!("{node}  {} to {}", format_seconds(operation.start_ns), format_seconds(operation.end_ns)),
        ]
    });
    let cells: Vec<[String; 4]> = cells.collect();
    let width = |column: usize| cells.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let [first, second, third] = [0, 1, 2].map(width);
    cells
        .iter()
        .map(|[client, request, result, timing]| {
            format!("{client:first$}  {request:second$}  {result:third$}  {timing}")
        })
        .collect()
}

/// Shortens `text` by removing the middle, because the end of a list is usually the most informative.
fn abbreviate(text: &str) -> String {
    let chars: Vec<char> = text.chars().collect();
    if chars.len() <= MAX_CELL_WIDTH {
        return text.to_owned();
    }
    let (head, tail) = (&chars[..MAX_CELL_WIDTH / 2 - 2], &chars[chars.len() - MAX_CELL_WIDTH / 2..]);
    head.iter().chain(&['.', '.']).chain(tail).collect()
}
