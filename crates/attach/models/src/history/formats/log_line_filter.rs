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

/// The reason that a line cannot be skipped.
#[derive(Debug, thiserror::Error)]
pub(super) enum SkipError {
    #[error(
        "this line may be an event in a different format, and formats cannot be mixed; remove the line if it is not \
         an event"
    )]
    MixedFormat,
    #[error(
        "this line may be an event in a different format, embedded in a JSON string; convert Logstash output to a log \
         with `jq -r '.logger_name + \" \" + .message'`"
    )]
    EmbeddedInJson,
    #[error("too many brackets in this log are never closed; remove the lines that are not events")]
    UnclosedBrackets,
}

/// Checks that the non-event lines of a log are safe to skip.
#[derive(Default)]
pub(super) struct LogFilter {
    /// The zero-based index of the first line after the value that was last skipped.
    pub skip_until: usize,
    wasted_bytes: usize,
}

impl LogFilter {
    /// Returns an error if a line may be an event in a different format. `rest` is the input from the start of that
    /// line. Sets `skip_until` to the next line to examine, because a value may span several lines.
    ///
    /// `is_event` recognizes events in the log's own format, and `is_name` recognizes operation names.
    pub(crate) fn check_line(
        &mut self,
        line_index: usize,
        rest: &[u8],
        is_event: fn(&[u8]) -> bool,
        is_name: &dyn Fn(&str) -> bool,
    ) -> Result<(), SkipError> {
        let line = first_line(rest);
        if has_escaped_event(line) {
            return Err(SkipError::EmbeddedInJson);
        }

        // The message consists of any number of bracketed values, and then trailing text.
        let describes_event = |text: &str| is_event(text.as_bytes()) || has_event_words(text.as_bytes(), is_name);
        let message_start = line.len() - log_message(line).len();
        let (remaining, line_breaks) = self.skip_values(&rest[message_start..], is_event, &describes_event)?;
        let trailing = first_line(remaining).trim_ascii();

        check_map_after_prefix(trailing, &describes_event)?;

        // If the last line of a multi-line value has trailing text, examine that line again in full.
        let last_line = line_index + line_breaks;
        let examines_again = line_breaks > 0 && !trailing.is_empty();
        self.skip_until = if examines_again { last_line } else { last_line + 1 };

        // `skip_values` has already checked the fields of an unterminated map.
        if !starts_with_map(trailing) && has_event_words(trailing, is_name) {
            return Err(SkipError::MixedFormat);
        }
        Ok(())
    }

    /// Checks and skips the complete bracketed values at the start of `text`. Returns the text after them, and the
    /// number of line breaks in them.
    fn skip_values<'a>(
        &mut self,
        mut text: &'a [u8],
        is_event: fn(&[u8]) -> bool,
        describes_event: &dyn Fn(&str) -> bool,
    ) -> Result<(&'a [u8], usize), SkipError> {
        let mut line_breaks = 0;
        while matches!(text.first(), Some(b'{' | b'[' | b'(' | b'#')) {
            // Text that turns out not to be a value may be scanned again from each of its lines, so limit that work.
            if self.wasted_bytes > MAX_WASTED_BYTES {
                return Err(SkipError::UnclosedBrackets);
            }

            let mut reader = reader_for(text);
            let value = reader.next().unwrap_or(None);
            let (scanned, after) = text.split_at(text.len() - reader.rest().len());
            if let Some(value) = &value {
                check_value(value, describes_event)?;
            }

            // An unclosed bracket must not swallow the events that follow it.
            let spans_event = scanned.split(|byte| *byte == b'\n').skip(1).any(is_event);
            let is_complete_value = value.is_some() && !spans_event;
            if !is_complete_value {
                self.wasted_bytes += scanned.len();
                if has_operation_fields(&field_names(text)) {
                    return Err(SkipError::MixedFormat);
                }
                break;
            }

            line_breaks += reader.line - 1; // the reader starts at line 1
            text = skip_separators(after);
        }
        Ok((text, line_breaks))
    }
}

/// Returns an error if `value` contains an operation, or a string that describes an event.
fn check_value(value: &Edn, describes_event: &dyn Fn(&str) -> bool) -> Result<(), SkipError> {
    if is_operation(value) {
        return Err(SkipError::MixedFormat);
    }
    if contains_event_string(value, describes_event) {
        return Err(SkipError::EmbeddedInJson);
    }
    Ok(())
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
        if EventType::is_name(&rest[..word]) {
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
    // Up to two words, a date and a time, may precede the level.
    let mut rest = line.trim_ascii_start();
    for _ in 0..3 {
        let (word, after) = split_word(rest);
        if matches!(word, b"TRACE" | b"DEBUG" | b"INFO" | b"WARN" | b"ERROR" | b"FATAL") {
            return message_after_level(after);
        }
        rest = after;
    }
    line.trim_ascii_start()
}

/// Returns whether `text` starts with a map or a tagged value, possibly inside vectors or lists.
fn starts_with_map(text: &[u8]) -> bool {
    let first = text.iter().find(|byte| !b" [(".contains(byte));
    matches!(first, Some(b'{' | b'#'))
}

/// Checks the map in text such as `client 3: {"status": "ok", ...}`, if there is one after a non-empty prefix.
fn check_map_after_prefix(text: &[u8], describes_event: &dyn Fn(&str) -> bool) -> Result<(), SkipError> {
    if let Some(prefix_length) = text.iter().position(|byte| *byte == b'{')
        && prefix_length > 0
        && let Ok(Some(map)) = reader_for(&text[prefix_length..]).next()
    {
        check_value(&map, describes_event)?;
    }
    Ok(())
}

fn skip_separators(text: &[u8]) -> &[u8] {
    let separators = text
        .iter()
        .take_while(|byte| matches!(byte, b' ' | b'\t' | b','))
        .count();
    &text[separators..]
}

/// Removes the bracketed field, thread and logger from the part of a log line that follows its level.
fn message_after_level(mut rest: &[u8]) -> &[u8] {
    if rest.starts_with(b"[")
        && let Some(end) = rest.iter().position(|byte| *byte == b']')
    {
        rest = rest[end + 1..].trim_ascii_start();
    }

    // `logger: message`
    let (word, message) = split_word(rest);
    if word.ends_with(b":") {
        return message;
    }

    // `thread - logger message` or `logger - message`
    let separator = b" - ";
    let Some(separator_start) = rest.windows(separator.len()).position(|bytes| bytes == separator) else {
        return rest;
    };
    let body = rest[separator_start + separator.len()..].trim_ascii_start();
    strip_logger_name(body)
}

/// Removes the first word of `body` if it is the dotted name of a logger, such as `jepsen.core`.
fn strip_logger_name(body: &[u8]) -> &[u8] {
    let (word, message) = split_word(body);
    let is_name_part = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_$".contains(byte);
    let is_logger = word.contains(&b'.') && word[0].is_ascii_alphabetic() && word.iter().all(is_name_part);
    if is_logger { message } else { body }
}

/// Splits `text` at its first run of whitespace.
fn split_word(text: &[u8]) -> (&[u8], &[u8]) {
    let length = text.iter().position(u8::is_ascii_whitespace).unwrap_or(text.len());
    (&text[..length], text[length..].trim_ascii_start())
}

fn first_line(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == b'\n').next().unwrap_or_default()
}

/// Creates a JSON reader if `text` looks like JSON, and an EDN reader otherwise.
fn reader_for(text: &[u8]) -> EdnReader<'_> {
    let inner = text
        .iter()
        .filter(|byte| !byte.is_ascii_whitespace())
        .skip_while(|byte| b"[(".contains(byte));
    if inner.take(2).eq(b"{\"") {
        EdnReader::json(text)
    } else {
        EdnReader::new(text)
    }
}

/// Converts a value to a lower-case name. Also accepts the spellings `'read'` and `read:`, which other languages print.
fn lowercase_name(value: &Edn) -> Option<String> {
    let quoted = match value {
        Edn::Other(symbol) => {
            let name = symbol.trim_end_matches(':').trim_matches('\'');
            (name.len() < symbol.len()).then_some(name)
        }
        value => value.name(),
    };
    quoted.map(str::to_ascii_lowercase)
}

/// Returns `true` if `value` is an operation, an event, or a collection that contains one.
fn is_operation(value: &Edn) -> bool {
    match value {
        Edn::Map(entries) => {
            let names: Vec<String> = entries.iter().filter_map(|(key, _)| lowercase_name(key)).collect();
            has_operation_fields(&names)
        }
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
    if has_client {
        has_outcome(names) || has_request(names)
    } else {
        has_outcome(names) && has_request(names)
    }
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
    while matches!(reader.rest().first(), Some(b'[' | b'(')) {
        // This cannot fail at a bracket.
        let _ = reader.enter_vector();
    }
    let Ok(true) = reader.enter_map() else {
        return Vec::new();
    };

    let mut names = Vec::new();
    while let Ok(Some(name)) = reader.read_key() {
        names.push(name.to_ascii_lowercase());
        if reader.read_value().is_err() {
            break;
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
        let (word, after) = split_word(rest);
        let separators = word.iter().filter(|byte| b"-/:".contains(byte)).count();
        let is_time = |byte: &u8| byte.is_ascii_digit() || b"-/:.,+TZ[]".contains(byte);
        if separators < 2 || !word.iter().all(is_time) || !word.iter().any(u8::is_ascii_digit) {
            return rest;
        }
        rest = after;
    }
}

/// Returns `true` if a message reads like an event. Such a message either starts with a process, an outcome and an
/// operation (with any separators), or contains fields such as `op=read status=ok`.
fn has_event_words(message: &[u8], is_name: &dyn Fn(&str) -> bool) -> bool {
    let message = strip_timestamps(message);
    let text = String::from_utf8_lossy(message).to_ascii_lowercase();
    has_event_assignments(&text) || starts_with_event_words(&text, is_name)
}

/// Returns whether the `name=value` words of `text` name both a request and an outcome.
fn has_event_assignments(text: &str) -> bool {
    let fields: Vec<String> = text
        .split_whitespace()
        .filter_map(|word| word.split_once('='))
        .map(|(name, _)| name.to_owned())
        .collect();
    has_outcome(&fields) && has_request(&fields)
}

/// Returns whether `text` starts with the three words of an event, apart from labels.
fn starts_with_event_words(text: &str, is_name: &dyn Fn(&str) -> bool) -> bool {
    // A colon starts a new word, which may be a keyword.
    let text = text.replace(':', " :");
    let is_part = |character: char| character.is_alphanumeric() || ":_-?!.".contains(character);
    let words = text.split(|character| !is_part(character)).filter(|word| {
        let word = word.trim_start_matches(':');
        !word.is_empty() && !LABELS.contains(&word)
    });

    // Allow for a leading line number.
    let words: Vec<&str> = words.take(4).collect();
    words
        .windows(3)
        .any(|words| starts_like_event(words[0], words[1], words[2], is_name))
}

/// Returns `true` if `second` and `third` could be the outcome and the operation of an event, in either order.
fn starts_like_event(process: &str, second: &str, third: &str, is_name: &dyn Fn(&str) -> bool) -> bool {
    let is_keyword = |word: &str| word.starts_with(':');
    let is_known = |word: &str| is_name(word.trim_start_matches(':'));
    let is_kind = |word: &str| EventType::parse(word).is_some();
    let is_number = process.bytes().all(|byte| byte.is_ascii_digit());

    // `1 ok read` or `alice :okay :read`
    let ends_with_known_operation = (is_kind(second) || is_keyword(second)) && is_known(third);
    // `1 ok :scan`
    let ends_with_other_operation = is_kind(second) && is_keyword(third) && !is_kind(third);
    // `1 read ok`
    let ends_with_outcome =
        is_known(second) && is_kind(third) && (is_number || is_keyword(second) || is_keyword(third));

    ends_with_known_operation || ends_with_other_operation || ends_with_outcome
}
