//! The operations of a run's clients, and how each attempt ended.

use crate::check::seconds;
use crate::history::{History, Operation};
use crate::host::lock;
use crate::systems::Attempt;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// An operation and its attempts.
#[derive(Debug, Clone, Default)]
pub(super) struct Noted {
    /// The key that it touches; operations on different keys do not interact.
    pub key: u64,
    /// What was asked, in words.
    pub asked: String,
    /// In order.
    pub attempts: Vec<Attempted>,
}

/// One attempt of an operation.
#[derive(Debug, Clone)]
pub(super) struct Attempted {
    /// The node that was asked.
    pub node: String,
    /// When, in simulated nanoseconds.
    pub start_ns: u64,
    /// The answer as text, and when it came; none if the run ended first.
    pub answer: Option<(String, u64)>,
}

/// The attempts of a run, by operation.
pub(super) type Attempts = Arc<Mutex<BTreeMap<u32, Noted>>>;

/// Notes that an attempt is made of what was `asked` about a key.
pub(super) fn begins(attempts: &Attempts, attempt: &Attempt<'_>, key: u64, asked: impl FnOnce() -> String) {
    let node = attempt.client.fabric().name(attempt.node).to_owned();
    let begun = Attempted { node, start_ns: attempt.client.now_ns(), answer: None };
    let new = || Noted { key, asked: asked(), attempts: Vec::new() };
    lock(attempts).entry(attempt.operation).or_insert_with(new).attempts.push(begun);
}

/// Notes how it ended, in words.
pub(super) fn ends(attempts: &Attempts, attempt: &Attempt<'_>, in_words: String) {
    if let Some(begun) = lock(attempts).get_mut(&attempt.operation).and_then(|noted| noted.attempts.last_mut()) {
        begun.answer = Some((in_words, attempt.client.now_ns()));
    }
}

/// More attempts of one operation than this are counted, not listed.
const TOLD: usize = 6;

/// The attempts of an operation as a line: `client 0's #12 asked n2 at 0.414 s: unknown at 0.564 s; asked n1 at 0.600 s:
/// Total(12) at 0.607 s`.
fn line(operation: &Operation, attempts: &[Attempted]) -> String {
    let told = attempts.iter().take(TOLD).map(|attempt| {
        let answer = match &attempt.answer {
            Some((answer, at_ns)) => format!("{} at {}", short(answer), seconds(*at_ns)),
            None => "the run ended first".into(),
        };
        format!("asked {} at {}: {answer}", attempt.node, seconds(attempt.start_ns))
    });
    let mut told: Vec<String> = told.collect();
    if attempts.len() > TOLD {
        told.push(format!("and {} times more", attempts.len() - TOLD));
    }
    format!("client {}'s #{} {}", operation.client, operation.id, told.join("; "))
}

/// The attempts of those of the `named` operations that took several.
pub(super) fn lines(history: &History, attempts: &Attempts, named: &[u32]) -> Vec<String> {
    let attempts = lock(attempts);
    let named = history.operations.iter().filter(|operation| named.contains(&operation.id));
    let several = named.filter_map(|operation| Some((operation, &attempts.get(&operation.id)?.attempts)));
    several.filter(|(_, all)| all.len() > 1).map(|(operation, all)| line(operation, all)).collect()
}

/// The most rows of a table.
const ROWS: usize = 6;
/// Columns of a cell.
const CELL: usize = 36;

/// The `named` operations, and those on the same key that were answered last before `until_ns`, with their answers: a row for each,
/// with a mark at those that are named.
pub(super) fn table(history: &History, attempts: &Attempts, named: &[u32], until_ns: u64) -> Vec<String> {
    let attempts = lock(attempts);
    let Some(key) = named.iter().find_map(|id| attempts.get(id)).map(|noted| noted.key) else { return Vec::new() };
    let of_key = history.operations.iter().filter(|operation| operation.start_ns <= until_ns);
    let mut rows: Vec<(&Operation, &Noted)> =
        of_key.filter_map(|operation| Some((operation, attempts.get(&operation.id)?))).collect();
    rows.retain(|(operation, noted)| noted.key == key || named.contains(&operation.id));
    rows.sort_by_key(|(operation, _)| std::cmp::Reverse((named.contains(&operation.id), operation.end_ns)));
    rows.truncate(ROWS);
    rows.sort_by_key(|(operation, _)| (operation.start_ns, operation.id));
    let cells = rows.iter().map(|(operation, noted)| {
        let node = noted.attempts.last().map_or("", |last| &last.node);
        let answer = operation.outcome().and(noted.attempts.last()).and_then(|last| last.answer.as_ref());
        [
            format!("{} client {}", if named.contains(&operation.id) { ">" } else { " " }, operation.client),
            short(&noted.asked),
            answer.map_or("unknown".to_owned(), |(answer, _)| short(answer)),
            format!("{node}  {} to {}", seconds(operation.start_ns), seconds(operation.end_ns)),
        ]
    });
    let cells: Vec<[String; 4]> = cells.collect();
    let width = |column: usize| cells.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let [first, second, third] = [0, 1, 2].map(width);
    cells
        .iter()
        .map(|[who, asked, told, when]| format!("{who:first$}  {asked:second$}  {told:third$}  {when}"))
        .collect()
}

/// A long text without its middle: of a list, the end tells most.
fn short(text: &str) -> String {
    let letters: Vec<char> = text.chars().collect();
    if letters.len() <= CELL {
        return text.to_owned();
    }
    let (head, tail) = (&letters[..CELL / 2 - 2], &letters[letters.len() - CELL / 2..]);
    head.iter().chain(&['.', '.']).chain(tail).collect()
}
