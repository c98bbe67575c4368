//! Parsers and writers for history formats: schism's JSON Lines, EDN and JSON events, Jepsen logs and porcupine
//! operations.
//!
//! Parsers take bytes, report errors with a line number and never panic. Events of any data type are parsed into a
//! [`RawHistory`], which the `register_conversion` module converts to [`ColumnarHistory`]. Writers return text that
//! other checkers can read. Compression, encodings and file I/O are left to the caller.

mod call_writer;
mod completion_check;
mod edn_parser;
mod event_order_recovery;
mod event_parser;
mod initial_values;
mod jepsen_log;
mod jepsen_writer;
mod json_lines;
mod log_line_filter;
mod outcome_fields;
mod porcupine_json;
mod process_roles;
mod raw_history;
mod register_conversion;

pub use call_writer::{write_edn as write_calls_as_edn, write_json as write_calls_as_json};
pub use edn_parser::Edn;
pub use initial_values::{InitialValue, InitialValueError};
pub use jepsen_writer::write as write_jepsen;
pub use json_lines::write as write_json;
pub use porcupine_json::write as write_porcupine;
pub use raw_history::{RawHistory, RawOperation};

use edn_parser::EdnReader;
use json_lines::JsonSchema;
use schism_checks::history::ColumnarHistory;
use schism_checks::history::columnar::{InternTable, InternedValue, MAX_TIME};
use schism_trace::time::ScenarioTime;
use std::collections::BTreeMap;
use std::fmt;

/// A history file format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryFormat {
    /// JSON: schism's JSON Lines, Jepsen-style events or porcupine operations.
    Json,
    /// EDN, with one map per event. Includes porcupine's key-value format, whose maps have a `:key`.
    Edn,
    /// Log lines such as `INFO jepsen.util - 3 :invoke :write 4`, or Jepsen's `history.txt`.
    Log,
}

impl fmt::Display for HistoryFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            HistoryFormat::Json => "JSON",
            HistoryFormat::Edn => "EDN events",
            HistoryFormat::Log => "a Jepsen log",
        })
    }
}

/// An error in a history file, with its location.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct FormatError {
    /// The line number, starting at 1.
    pub line: usize,
    /// A description of the error.
    pub reason: String,
}

impl FormatError {
    fn new(line: usize, reason: impl fmt::Display) -> FormatError {
        FormatError {
            line,
            reason: reason.to_string(),
        }
    }
}

/// Detects the format of a history. Returns `None` if the format is not recognized.
pub fn detect_format(text: &[u8]) -> Option<HistoryFormat> {
    let mut text = text.trim_ascii_start();
    while text.starts_with(b";") {
        let comment_length = text.iter().take_while(|byte| **byte != b'\n').count();
        text = text[comment_length..].trim_ascii_start();
    }

    // Logs quote both EDN and JSON, so a log line overrides a format that the start only suggests.
    let has_log_line = || text.split(|byte| *byte == b'\n').any(jepsen_log::is_log_line);
    match guess_format_from_start(text) {
        FormatGuess::Certain(format) => Some(format),
        _ if has_log_line() => Some(HistoryFormat::Log),
        FormatGuess::Possible(format) => Some(format),
        FormatGuess::Unknown => None,
    }
}

/// What the start of an input shows about its format.
enum FormatGuess {
    Certain(HistoryFormat),
    Possible(HistoryFormat),
    Unknown,
}

/// Recognizes EDN and JSON by what follows the brackets that may enclose a history.
fn guess_format_from_start(text: &[u8]) -> FormatGuess {
    let is_enclosed = matches!(text.first(), Some(b'[' | b'('));
    let content_start = text
        .iter()
        .take_while(|byte| byte.is_ascii_whitespace() || matches!(byte, b'[' | b'('))
        .count();

    match &text[content_start..] {
        [b'{', map @ ..] if map.trim_ascii_start().starts_with(b"\"") => match JsonSchema::detect(text) {
            Some(_) => FormatGuess::Certain(HistoryFormat::Json),
            None => FormatGuess::Possible(HistoryFormat::Json),
        },
        [b'{' | b'#', ..] if event_parser::starts_with_event(text) => FormatGuess::Certain(HistoryFormat::Edn),
        // A log may start with a map of test options.
        [b'{' | b'#', ..] => FormatGuess::Possible(HistoryFormat::Edn),
        // The history is empty, or starts with a comment.
        [] | [b']' | b')' | b';', ..] if is_enclosed => FormatGuess::Certain(HistoryFormat::Edn),
        _ => FormatGuess::Unknown,
    }
}

/// The parsed contents of a history file.
#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "only one value exists per file")]
pub enum HistoryFileContents {
    /// Register operations, from a format that supports only registers.
    Register(ColumnarHistory),
    /// Uninterpreted events, to be converted with [`RawHistory::into_register`] or a model.
    Events(RawHistory),
}

/// Parses a history in the given format, or detects the format if `format` is `None`.
///
/// # Errors
/// Returns an error if the input is empty, its format is not recognized, or a line is malformed.
pub fn parse_history(text: &[u8], format: Option<HistoryFormat>) -> Result<HistoryFileContents, FormatError> {
    let unknown = "unrecognized format: expected JSON, Jepsen EDN, a Jepsen log or porcupine's key-value format";

    match format.or_else(|| detect_format(text)) {
        Some(HistoryFormat::Json) => match JsonSchema::detect(text) {
            Some(JsonSchema::Operations) => json_lines::read(text).map(HistoryFileContents::Register),
            Some(JsonSchema::Porcupine) => porcupine_json::read(text).map(HistoryFileContents::Register),
            Some(JsonSchema::Events) => event_parser::read(EdnReader::json(text)).map(HistoryFileContents::Events),
            None => Err(FormatError::new(
                1,
                "the JSON input contains neither events nor operations",
            )),
        },
        Some(HistoryFormat::Edn) => event_parser::read(EdnReader::new(text)).map(HistoryFileContents::Events),
        Some(HistoryFormat::Log) => jepsen_log::read(text).map(HistoryFileContents::Events),
        None if text.trim_ascii().is_empty() => Err(FormatError::new(1, "the input is empty")),
        None => Err(FormatError::new(1, unknown)),
    }
}

/// Parses a register history in the given format, or detects the format if `format` is `None`.
///
/// # Errors
/// Returns an error if the input cannot be parsed, or if its operations could belong to a model other than a register.
pub fn parse_register_history(text: &[u8], format: Option<HistoryFormat>) -> Result<ColumnarHistory, FormatError> {
    match parse_history(text, format)? {
        HistoryFileContents::Register(columns) => Ok(columns),
        HistoryFileContents::Events(history) => history.into_register(false),
    }
}

/// The lowest ID of an interned key or client. A smaller number is its own ID.
const FIRST_NAME_ID: u32 = 1 << 31;

/// Assigns IDs to values, keys and clients. Small non-negative integers represent themselves, and everything else is
/// interned.
#[derive(Debug, Default)]
struct Interner {
    values: BTreeMap<InternedValue, u64>,
    keys: BTreeMap<InternedValue, u32>,
    clients: BTreeMap<InternedValue, u32>,
}

impl Interner {
    /// Returns the ID of a value. If an [`InternedValue::Other`] holds a small integer, that integer is the ID.
    fn value(&mut self, interned: InternedValue) -> u64 {
        if let Some(number) = literal_number(&interned) {
            return number;
        }
        let next = InternTable::FIRST_ID + self.values.len() as u64;
        *self.values.entry(interned).or_insert(next)
    }

    /// Returns the ID of a key. A number below 2^31 is its own ID. All other keys are assigned IDs that count down from
    /// `u32::MAX`.
    fn key(&mut self, interned: InternedValue) -> u32 {
        if let Some(id) = literal_id(&interned) {
            return id;
        }
        let next = u32::MAX - self.keys.len() as u32;
        *self.keys.entry(interned).or_insert(next)
    }

    /// Returns the ID of a client. A number below 2^31 is its own ID. All other clients are assigned IDs that count up
    /// from 2^31.
    fn client(&mut self, interned: InternedValue) -> u32 {
        if let Some(id) = literal_id(&interned) {
            return id;
        }
        let next = FIRST_NAME_ID + self.clients.len() as u32;
        *self.clients.entry(interned).or_insert(next)
    }

    fn into_table(self) -> InternTable {
        fn by_number<N: Ord>(numbers: BTreeMap<InternedValue, N>) -> BTreeMap<N, InternedValue> {
            numbers
                .into_iter()
                .map(|(interned, number)| (number, interned))
                .collect()
        }

        InternTable {
            values: by_number(self.values),
            keys: by_number(self.keys),
            clients: by_number(self.clients),
        }
    }
}

/// Returns the value as an integer if it is small enough to be its own ID. Returns `None` for strings.
fn literal_number(interned: &InternedValue) -> Option<u64> {
    match interned {
        InternedValue::Text(_) => None,
        InternedValue::Other(spelling) => InternTable::parse_number(spelling),
    }
}

/// Returns a key or client as an integer if it is small enough to be its own ID.
fn literal_id(interned: &InternedValue) -> Option<u32> {
    let id = u32::try_from(literal_number(interned)?).ok()?;
    (id < FIRST_NAME_ID).then_some(id)
}

/// Formats the entry of `table` for `id`, or the number itself if it is not interned.
fn format_id<N: Ord + ToString>(
    table: &BTreeMap<N, InternedValue>,
    id: N,
    format_interned: fn(&InternedValue) -> String,
) -> String {
    table.get(&id).map_or_else(|| id.to_string(), format_interned)
}

/// Rejects timestamps that are too large for safe arithmetic.
fn check_time(line: usize, time: ScenarioTime) -> Result<ScenarioTime, FormatError> {
    if time > MAX_TIME {
        return Err(FormatError::new(
            line,
            format!("timestamp {} ns exceeds the maximum of 146 years", time.as_nanos()),
        ));
    }
    Ok(time)
}

/// Sorts operations by invocation time and then by ID.
fn sort_by_invocation(columns: ColumnarHistory) -> ColumnarHistory {
    let sort_key = |at: usize| (columns.starts[at], columns.ids[at]);
    if (1..columns.len()).all(|at| sort_key(at - 1) <= sort_key(at)) {
        return columns;
    }

    let mut order: Vec<usize> = (0..columns.len()).collect();
    order.sort_by_key(|at| sort_key(*at));

    let mut sorted: ColumnarHistory = order.into_iter().map(|at| columns.row(at)).collect();
    sorted.interned = columns.interned;
    sorted.nemesis_events = columns.nemesis_events;
    sorted
}

#[cfg(test)]
mod tests;
