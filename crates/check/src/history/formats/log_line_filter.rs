//! Filters out log lines that are not events, such as program output and multi-line values.
//!
//! Skipping an operation would mean checking an incomplete history, so a line is skipped only if it cannot be an
//! operation. The filter reports an error if a line contains any of the following:
//!
//! * A map with the fields of an operation, or a list of such maps.
//! * Words that name a process, an outcome and an operation.
//! * Either of the above embedded in a string, as in the output of a JSON logger.

use super::edn_parser::{Edn, EdnReader};
use super::raw_history::EventType;

/// Limits the total number of bytes scanned in values that turn out to be unterminated. A log that exceeds this limit
/// is rejected.
const MAX_WASTED_BYTES: usize = 64 << 20;
/// Words that only label the word that follows.
const LABELS: [&str; 9] = [
    "process", "client", "type", "status", "f", "op", "index", "time", "value",
];

/// Error messages for lines that cannot be skipped.
const MIXED_FORMAT_ERROR: &str = "this line may be an event in a different format, and formats cannot be mixed; remove the line if it is not an event";
const EMBEDDED_IN_JSON_ERROR: &str = "this line may be an event in a different format, embedded in a JSON string; convert Logstash output to a log \
 with `jq -r '.logger_name + \" \" + .message'`";

/// Checks that the non-event lines of a log are safe to skip.
#[derive(Default)]
pub(super) struct LogFilter {
    /// The zero-based index of the first line after the value that was last skipped.
    pub skip_until: usize,
    wasted_bytes: usize,
}

impl LogFilter {
    /// Returns an error message if the line with index `at` may be an event in a different format. `rest` is the input
    /// from the start of that line.
    /// `is_event` recognizes events in the log's own format, and `is_name` recognizes operation names.
    pub(crate) fn check_line(
        &mut self,
        at: usize,
        rest: &[u8],
        is_event: fn(&[u8]) -> bool,
        is_name: &dyn Fn(&str) -> bool,
    ) -> Option<&'static str> {
        let line = first_line(rest);
        let describes_event = |text: &str| is_event(text.as_bytes()) || has_event_words(text.as_bytes(), is_name);
        if has_escaped_event(line) {
            return Some(EMBEDDED_IN_JSON_ERROR);
        }
        let body = log_message(line);
        let mut remaining = &rest[line.len() - body.len()..];
        let mut lines = 1;
        while matches!(remaining.first(), Some(b'{' | b'[' | b'(' | b'#')) {
            if self.wasted_bytes > MAX_WASTED_BYTES {
                return Some("too many brackets in this log are never closed; remove the lines that are not events");
            }
            let mut reader = reader_for(remaining);
            let value = reader.next();
            let length = remaining.len() - reader.rest().len();
            // An unclosed bracket must not swallow the events that follow it.
            let spans_event = remaining[..length].split(|byte| *byte == b'\n').skip(1).any(is_event);
            match value {
                Ok(Some(value)) if is_operation(&value) => return Some(MIXED_FORMAT_ERROR),
                Ok(Some(value)) if contains_event_string(&value, &describes_event) => {
                    return Some(EMBEDDED_IN_JSON_ERROR);
                }
                Ok(Some(_)) if !spans_event => {
                    lines += reader.line - 1;
                    remaining = &remaining[length..];
                    let blank = remaining
                        .iter()
                        .take_while(|byte| matches!(byte, b' ' | b'\t' | b','))
                        .count();
                    remaining = &remaining[blank..];
                }
                _ => {
                    self.wasted_bytes += length;
                    if has_operation_fields(&field_names(remaining)) {
                        return Some(MIXED_FORMAT_ERROR);
                    }
                    break;
                }
            }
        }
        let trailing = first_line(remaining).trim_ascii();
        // A prefix may precede a map: `client 3: {"status": "ok", ...}`.
        if let Some(offset) = trailing
            .iter()
            .position(|byte| *byte == b'{')
            .filter(|offset| *offset > 0)
        {
            match reader_for(&trailing[offset..]).next() {
                Ok(Some(value)) if is_operation(&value) => return Some(MIXED_FORMAT_ERROR),
                Ok(Some(value)) if contains_event_string(&value, &describes_event) => {
                    return Some(EMBEDDED_IN_JSON_ERROR);
                }
                _ => {}
            }
        }
        // If the last line of a multi-line value has trailing text, examine that line again in full.
        self.skip_until = at
            + if lines > 1 && !trailing.is_empty() {
                lines - 1
            } else {
                lines
            };
        // The fields of an unterminated map were already checked above.
        let is_map = trailing
            .iter()
            .find(|byte| !b" [(".contains(byte))
            .is_some_and(|first| b"{#".contains(first));
        (!is_map && has_event_words(trailing, is_name)).then_some(MIXED_FORMAT_ERROR)
    }
}

/// Returns `true` if `line` starts with a map that holds an acknowledged operation. Such a line is not skipped
/// even in free text, because it is probably from an appended history. Errors quote invocations, not completions.
pub(super) fn is_acknowledged_operation(line: &[u8]) -> bool {
    let is = |map: &Edn, field: &str, name: &str| map.get(field).and_then(Edn::name) == Some(name);
    let has_outcome = |map: &Edn| map.get("Output").is_some() || is(map, "type", "ok") || is(map, "status", "ok");
    line.starts_with(b"{")
        && reader_for(line)
            .read_value()
            .is_ok_and(|map| is_operation(&map) && has_outcome(&map))
}

/// Returns `true` if `line` contains an event whose tabs are escaped as `\t`, as in a JSON string.
fn has_escaped_event(line: &[u8]) -> bool {
    let mut rest = line;
    while let Some(at) = rest.windows(3).position(|bytes| bytes == b"\\t:") {
        rest = &rest[at + 3..];
        let word = rest.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
        if std::str::from_utf8(&rest[..word])
            .ok()
            .and_then(EventType::parse)
            .is_some()
        {
            return true;
        }
    }
    false
}

/// Returns `true` if a map contains a string that describes an event.
fn contains_event_string(value: &Edn, describes_event: &dyn Fn(&str) -> bool) -> bool {
    let Edn::Map(entries) = value else { return false };
    entries.iter().any(|(_, value)| match value {
        Edn::Text(text) => describes_event(text),
        value => contains_event_string(value, describes_event),
    })
}

/// Returns the message of a log line without its time, level, thread and logger, or the whole line if it has no such
/// prefix.
///
/// Recognizes `INFO [time] thread - logger message`, `time INFO [thread] logger: message` and `INFO  logger - message`.
pub(super) fn log_message(line: &[u8]) -> &[u8] {
    let word_length = |text: &[u8]| text.iter().position(u8::is_ascii_whitespace).unwrap_or(text.len());
    let mut rest = line.trim_ascii_start();
    let is_level = |word_length: &[u8]| {
        matches!(
            word_length,
            b"TRACE" | b"DEBUG" | b"INFO" | b"WARN" | b"ERROR" | b"FATAL"
        )
    };
    for _ in 0..3 {
        let (first, more) = rest.split_at(word_length(rest));
        rest = more.trim_ascii_start();
        if !is_level(first) {
            continue;
        }
        if let (Some(b'['), Some(end)) = (rest.first(), rest.iter().position(|byte| *byte == b']')) {
            rest = rest[end + 1..].trim_ascii_start();
        }
        let (logger, more) = rest.split_at(word_length(rest));
        if logger.ends_with(b":") {
            return more.trim_ascii_start();
        }
        let Some(dash) = rest.windows(3).position(|bytes| bytes == b" - ") else {
            return rest;
        };
        let body = rest[dash + 3..].trim_ascii_start();
        let (logger, more) = body.split_at(word_length(body));
        let is_logger = logger.contains(&b'.')
            && logger
                .iter()
                .all(|byte| byte.is_ascii_alphanumeric() || b".-_$".contains(byte));
        return if is_logger && logger[0].is_ascii_alphabetic() {
            more.trim_ascii_start()
        } else {
            body
        };
    }
    line.trim_ascii_start()
}

fn first_line(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == b'\n').next().unwrap_or_default()
}

/// Creates a JSON reader if `text` looks like JSON, and an EDN reader otherwise.
fn reader_for(text: &[u8]) -> EdnReader<'_> {
    let mut inner = text
        .iter()
        .filter(|byte| !byte.is_ascii_whitespace())
        .skip_while(|byte| b"[(".contains(byte));
    if (inner.next(), inner.next()) == (Some(&b'{'), Some(&b'"')) {
        EdnReader::json(text)
    } else {
        EdnReader::new(text)
    }
}

/// Converts a value to a lower-case name. Also accepts the spellings `'read'` and `read:`, which other languages print.
fn lowercase_name(value: &Edn) -> Option<String> {
    let quoted = match value {
        Edn::Other(symbol) => {
            Some(symbol.trim_end_matches(':').trim_matches('\'')).filter(|name| name.len() < symbol.len())
        }
        value => value.name(),
    };
    quoted.map(str::to_ascii_lowercase)
}

/// Returns `true` if `value` is an operation, an event, or a collection that contains one.
fn is_operation(value: &Edn) -> bool {
    match value {
        Edn::Map(entries) => has_operation_fields(
            &entries
                .iter()
                .filter_map(|(key, _)| lowercase_name(key))
                .collect::<Vec<_>>(),
        ),
        // `[1 :ok :read 7]`, but not `[:ok :fail :info]`.
        Edn::Vector(values) => {
            let kind = |value: &Edn| lowercase_name(value).and_then(|name| EventType::parse(&name));
            let is_row = |pair: &[Edn]| {
                kind(&pair[0]).is_some() && lowercase_name(&pair[1]).is_some() && kind(&pair[1]).is_none()
            };
            values.windows(2).any(is_row) || values.iter().any(is_operation)
        }
        Edn::Set(values) => values.iter().any(is_operation),
        _ => false,
    }
}

/// Returns `true` if a map with these fields is an operation in any format.
fn has_operation_fields(names: &[String]) -> bool {
    let has_client = has_any(names, &["process", "client", "clientid"]);
    has_client && (has_outcome(names) || has_request(names)) || has_outcome(names) && has_request(names)
}

fn has_outcome(names: &[String]) -> bool {
    has_any(names, &["type", "status", "output"])
}

fn has_request(names: &[String]) -> bool {
    has_any(names, &["f", "op", "input"])
}

fn has_any(names: &[String], wanted: &[&str]) -> bool {
    names.iter().any(|name| wanted.contains(&name.as_str()))
}

/// Returns the field names of the first map in `text`, as far as it can be parsed.
fn field_names(text: &[u8]) -> Vec<String> {
    let mut reader = reader_for(text);
    while matches!(reader.rest().first(), Some(b'[' | b'(')) && reader.enter_vector().is_ok_and(|enters| enters) {}
    let mut names = Vec::new();
    if reader.enter_map().is_ok_and(|enters| enters) {
        while let Ok(Some(name)) = reader.read_key() {
            names.push(name.to_ascii_lowercase());
            if reader.read_value().is_err() {
                break;
            }
        }
    }
    names
}

/// Strips leading timestamps such as `2024/01/05 10:11:12`, and any syslog prefix up to `name[12]: `.
fn strip_timestamps(message: &[u8]) -> &[u8] {
    let tagged = message
        .windows(3)
        .take(80)
        .position(|bytes| bytes == b"]: ")
        .map(|at| &message[at + 3..]);
    let mut rest = tagged.unwrap_or(message).trim_ascii_start();
    loop {
        let length = rest.iter().take_while(|byte| !byte.is_ascii_whitespace()).count();
        let word = &rest[..length];
        let separators = word.iter().filter(|byte| b"-/:".contains(byte)).count();
        let is_time = |byte: &u8| byte.is_ascii_digit() || b"-/:.,+TZ[]".contains(byte);
        if separators < 2 || !word.iter().all(is_time) || !word.iter().any(u8::is_ascii_digit) {
            return rest;
        }
        rest = rest[length..].trim_ascii_start();
    }
}

/// Returns `true` if a message reads like an event. Such a message either starts with a process, an outcome and an
/// operation (with any separators), or contains fields such as `op=read status=ok`.
fn has_event_words(message: &[u8], is_name: &dyn Fn(&str) -> bool) -> bool {
    let message = strip_timestamps(message);
    let text = String::from_utf8_lossy(message).to_ascii_lowercase();
    let fields: Vec<String> = text
        .split_whitespace()
        .filter_map(|word| Some(word.split_once('=')?.0.to_owned()))
        .collect();
    if has_outcome(&fields) && has_request(&fields) {
        return true;
    }
    let text = text.replace(':', " :");
    let is_part = |character: char| character.is_alphanumeric() || ":_-?!.".contains(character);
    let words = text.split(|character| !is_part(character)).filter(|word| {
        let word = word.trim_start_matches(':');
        !word.is_empty() && !LABELS.contains(&word)
    });
    // Allow for a leading line number.
    let words: Vec<&str> = words.take(4).collect();
    words.windows(3).any(|words| {
        let [process, second, third] = [words[0], words[1], words[2]];
        let is_keyword = |word: &str| word.starts_with(':');
        let is_known = |word: &str| is_name(word.trim_start_matches(':'));
        let is_kind = |word: &str| EventType::parse(word).is_some();
        let is_number = process.bytes().all(|byte| byte.is_ascii_digit());
        is_kind(second) && (is_known(third) || is_keyword(third) && !is_kind(third))
            || is_keyword(second) && is_known(third)
            || is_known(second) && is_kind(third) && (is_number || is_keyword(second) || is_keyword(third))
    })
}
