//! Histories as text: our JSON lines, events in EDN and JSON, Jepsen's logs, porcupine's operations.
//!
//! Readers take bytes and report which line is wrong and why; no input makes them panic. Events of any object are read
//! into a [`RawHistory`] (`raw`), and `register` makes [`Columns`] of it. Writers return text that other checkers read.
//! Compression and files are left to the caller.

mod edn;
mod events;
mod initial;
mod jepsen;
mod json;
mod log;
mod order;
mod other;
mod porcupine;
mod raw;
mod register;

use super::Columns;
use super::columns::{LATEST_NS, Label, Labels};
use crate::sort::ColdSort;
use std::collections::BTreeMap;
use std::fmt;

/// The formats of histories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// JSON: our own lines, events, or porcupine's operations.
    Json,
    /// Maps in EDN, one event each; also porcupine's key-value text, whose maps have a `:key`.
    Edn,
    /// Lines such as `INFO jepsen.util - 3 :invoke :write 4`, and Jepsen's `history.txt`.
    Log,
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Format::Json => "JSON",
            Format::Edn => "EDN events",
            Format::Log => "a Jepsen log",
        })
    }
}

/// What is wrong with a text, and where.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct FormatError {
    /// The line, from 1.
    pub line: usize,
    /// What is wrong there.
    pub reason: String,
}

impl FormatError {
    fn new(line: usize, reason: impl Into<String>) -> FormatError {
        FormatError { line, reason: reason.into() }
    }
}

/// Detects the format of a history; `None` if it looks like none of them.
pub fn detect(text: &[u8]) -> Option<Format> {
    let mut begin = 0;
    let mut perhaps = None;
    for line in text.split_inclusive(|byte| *byte == b'\n') {
        let rest = text[begin..].trim_ascii_start();
        begin += line.len();
        let line = line.trim_ascii();
        if line.is_empty() || line.starts_with(b";") {
            continue;
        }
        if log::is_event(line) {
            return Some(Format::Log);
        }
        // Behind the brackets that may open a history.
        let first = rest.iter().position(|byte| !byte.is_ascii_whitespace() && !b"[(".contains(byte));
        match first.map(|at| &rest[at..]) {
            Some([b'{', map @ ..]) if map.trim_ascii_start().starts_with(b"\"") => return Some(Format::Json),
            // A log may begin with the options of the test.
            Some([b'{' | b'#', ..]) if !events::begin(rest) => perhaps = Some(Format::Edn),
            Some([b'{' | b'#', ..]) | None => return Some(Format::Edn),
            Some([b']' | b')' | b';', ..]) if rest.starts_with(b"[") || rest.starts_with(b"(") => {
                return Some(Format::Edn);
            }
            _ => {}
        }
    }
    perhaps
}

/// What a text contains.
#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "there is one for each file")]
pub enum Content {
    /// Operations of registers, in a form that has no others.
    Register(Columns),
    /// Events; of what, [`RawHistory::into_register`] and others have to say.
    Events(RawHistory),
}

/// Reads a history in the given format, or in the detected one.
///
/// # Errors
/// The first line that is not understood, and why.
pub fn read_content(text: &[u8], format: Option<Format>) -> Result<Content, FormatError> {
    let unknown = "this is neither JSON, nor Jepsen's EDN, nor a Jepsen log, nor porcupine's key-value text";
    // Some editors put a byte order mark before a text.
    let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text);
    match format.or_else(|| detect(text)) {
        Some(Format::Json) => match json::Shape::of(text) {
            Some(json::Shape::Operations) => json::read(text).map(Content::Register),
            Some(json::Shape::Porcupine) => porcupine::read(text).map(Content::Register),
            Some(json::Shape::Events) => events::read(text, true).map(Content::Events),
            None => Err(FormatError::new(1, "this JSON has neither events nor operations")),
        },
        Some(Format::Edn) => events::read(text, false).map(Content::Events),
        Some(Format::Log) => log::read(text).map(Content::Events),
        None if text.trim_ascii().is_empty() => Err(FormatError::new(1, "the input is empty")),
        None => Err(FormatError::new(1, unknown)),
    }
}

/// Reads a history of registers in the given format, or in the detected one.
///
/// # Errors
/// The first line that is not understood, and why; also where the operations may be those of another object.
pub fn read(text: &[u8], format: Option<Format>) -> Result<Columns, FormatError> {
    match read_content(text, format)? {
        Content::Register(columns) => Ok(columns),
        Content::Events(history) => history.into_register(false),
    }
}

pub use edn::Edn;
pub use initial::{Initial, InitialError};
pub use jepsen::write as write_jepsen;
pub use json::write as write_json;
pub use porcupine::write as write_porcupine;
pub use raw::{RawHistory, RawOperation};

/// Assigns numbers to values and keys: a small whole number stands for itself, anything else gets a label.
#[derive(Debug, Default)]
struct Names {
    values: BTreeMap<Label, u64>,
    keys: BTreeMap<Label, u32>,
    clients: BTreeMap<Label, u32>,
}

impl Names {
    /// The number of a value; [`Label::Other`] may spell a number that stands for itself.
    fn value(&mut self, label: Label) -> u64 {
        if let Some(number) = number_of(&label) {
            return number;
        }
        let next = Labels::FIRST + self.values.len() as u64;
        *self.values.entry(label).or_insert(next)
    }

    /// Keys that are numbers below 2^31 stand for themselves; labels count down from the greatest number.
    fn key(&mut self, label: Label) -> u32 {
        match number_of(&label) {
            Some(number) if number < 1 << 31 => number as u32,
            _ => {
                let next = u32::MAX - self.keys.len() as u32;
                *self.keys.entry(label).or_insert(next)
            }
        }
    }

    /// Clients that are numbers below 2^31 stand for themselves; names count up from there.
    fn client(&mut self, label: Label) -> u32 {
        match number_of(&label) {
            Some(number) if number < 1 << 31 => number as u32,
            _ => {
                let next = (1 << 31) + self.clients.len() as u32;
                *self.clients.entry(label).or_insert(next)
            }
        }
    }

    fn into_labels(self) -> Labels {
        fn by_number<N: Ord>(numbers: BTreeMap<Label, N>) -> BTreeMap<N, Label> {
            numbers.into_iter().map(|(label, number)| (number, label)).collect()
        }
        Labels { values: by_number(self.values), keys: by_number(self.keys), clients: by_number(self.clients) }
    }
}

/// The number that a label spells, if it stands for itself. A text never does.
fn number_of(label: &Label) -> Option<u64> {
    match label {
        Label::Text(_) => None,
        Label::Other(spelling) => Labels::number(spelling),
    }
}

/// Refuses times that leave no room for arithmetic.
fn check_time(line: usize, time_ns: u64) -> Result<u64, FormatError> {
    if time_ns > LATEST_NS {
        return Err(FormatError::new(line, format!("the time {time_ns} is more than 146 years of nanoseconds")));
    }
    Ok(time_ns)
}

/// Sorts operations by invocation, ties by id.
fn sorted(columns: Columns) -> Columns {
    let place = |at: usize| (columns.starts[at], columns.ids[at]);
    if (1..columns.len()).all(|at| place(at - 1) <= place(at)) {
        return columns;
    }
    let mut order: Vec<usize> = (0..columns.len()).collect();
    order.cold_sort_by_key(|at| place(*at));
    let mut sorted: Columns = order.into_iter().map(|at| columns.row(at)).collect();
    (sorted.labels, sorted.marks) = (columns.labels, columns.marks);
    sorted
}

#[cfg(test)]
mod tests;
