//! A log of client operations and the result of each attempt, for failure reports.

use crate::check::format_seconds;
use crate::history::{History, Operation};
use crate::host::lock;
use crate::systems::OperationAttempt;
use crate::systems::client_protocol::ClientReply;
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
    /// Whether the attempt definitely had no effect.
    pub is_refused: bool,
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
    let record = AttemptRecord { node, start_ns: attempt.client.now_ns(), response: None, is_refused: false };
    let new = || OperationLog { key, request: request(), attempts: Vec::new() };
    lock(attempts).entry(attempt.operation).or_insert_with(new).attempts.push(record);
}

/// Records the result of an attempt.
pub(super) fn record_result(
    attempts: &AttemptLog,
    attempt: &OperationAttempt<'_>,
    reply: &ClientReply,
    description: String,
) {
    if let Some(record) = lock(attempts).get_mut(&attempt.operation).and_then(|log| log.attempts.last_mut()) {
        record.response = Some((description, attempt.client.now_ns()));
        record.is_refused = matches!(reply, ClientReply::Refused { .. } | ClientReply::Failed);
    }
}

/// Formats the attempts of an operation on one line.
///
/// Two attempts are listed, and the others are counted. The last attempt decided the operation. The other is the first
/// that may have taken effect or, if there is none, the first.
fn format_attempts(operation: &Operation, attempts: &[AttemptRecord]) -> Option<String> {
    let (last, earlier) = attempts.split_last()?;
    let first = earlier.iter().find(|attempt| !attempt.is_refused).or(earlier.first())?;
    let [first, last] = [first, last].map(|attempt| {
        let response = match &attempt.response {
            Some((response, at_ns)) => format!("{} at {}", abbreviate(response), format_seconds(*at_ns)),
            None => "no response before the end of the run".into(),
        };
        format!("sent to {} at {}: {response}", attempt.node, format_seconds(attempt.start_ns))
    });
    let count = if attempts.len() > 2 { format!(" ({} attempts)", attempts.len()) } else { String::new() };
    Some(format!("client {}'s #{}{count} {first}; {last}", operation.client, operation.id))
}

/// Returns one line for each of the `implicated` operations that was retried. If `duplicate` is set, the first line
/// says that this write was applied twice.
pub(super) fn format_retries(
    history: &History,
    attempts: &AttemptLog,
    implicated: &[u32],
    duplicate: Option<u32>,
) -> Vec<String> {
    let attempts = lock(attempts);
    let describe = |id: u32| {
        let (operation, log) = (history.operations.iter().find(|operation| operation.id == id)?, attempts.get(&id)?);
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
    attempts: &AttemptLog,
    implicated: &[u32],
) -> (History, Vec<Operation>) {
    let attempts = lock(attempts);
    let key = implicated.iter().find_map(|id| attempts.get(id)).map(|log| log.key);
    let mut on_key = history.clone();
    on_key.operations.retain(|operation| attempts.get(&operation.id).is_some_and(|log| Some(log.key) == key));
    let unrefused = |id: u32| attempts[&id].attempts.iter().filter(|attempt| !attempt.is_refused).count();
    let retried = on_key.operations.iter().filter(|operation| operation.op.is_write() && unrefused(operation.id) > 1);
    let retried = retried.copied().collect();
    (on_key, retried)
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
