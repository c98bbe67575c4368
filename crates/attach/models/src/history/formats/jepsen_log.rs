//! Parser for line-based events: the console output of Jepsen and Maelstrom, `jepsen.log` and `history.txt`.
//!
//! An event is `process :type :f value error`, separated by tabs, or by spaces if the text was pasted. In a log, the
//! logger name `jepsen.util` precedes the event, followed by a dash (until 2016), a colon (in the log file) or nothing.
//!
//! Other log lines are skipped, as is the rest of an error that spans several lines. However, if a line looks like an
//! event and cannot be parsed, the parser returns an error. It also returns an error if the input ends with a
//! completion that has no final line break, because the value may be truncated: `1` may have been `12`.

use super::FormatError;
use super::edn_parser::{Edn, EdnReader};
use super::log_line_filter::{LogFilter, is_acknowledged_operation, log_message};
use super::process_roles::{NonClients, ProcessRoles, is_nemesis};
use super::raw_history::{EventType, HistoryBuilder, RawEvent, RawHistory};
use std::borrow::Cow;

/// The name of the logger that Jepsen uses for events.
const LOGGER: &[u8] = b"jepsen.util";
/// The name of the logger that reports the phases of a test.
const CORE_LOGGER: &[u8] = b"jepsen.core";

/// Parses the events of a log or a `history.txt`.
pub(super) fn read(text: &[u8]) -> Result<RawHistory, FormatError> {
    let mut parser = LogParser {
        is_log: find(text, b"jepsen.").is_some(),
        non_clients: find_non_clients(text),
        ..LogParser::default()
    };

    let mut next_line_start = 0;
    for (line_index, line) in text.split(|byte| *byte == b'\n').enumerate() {
        let rest = &text[next_line_start..];
        next_line_start += line.len() + 1;
        parser.read_line(line_index, line, rest)?;
    }

    parser.builder.finish()
}

/// Returns the processes that are not clients. Malformed events are skipped here, and reported when they are parsed.
fn find_non_clients(text: &[u8]) -> NonClients {
    let mut roles = ProcessRoles::default();
    for event_line in text.split(|byte| *byte == b'\n').filter_map(split_event) {
        if let Ok(Some(process)) = parse_process(event_line.process)
            && let Ok((kind, f)) = read_type_and_name(&mut EdnReader::new(event_line.rest), 1)
        {
            roles.observe(&process, kind, &f);
        }
    }
    roles.into_non_clients()
}

/// The state of the parser between lines.
#[derive(Default)]
struct LogParser {
    builder: HistoryBuilder,
    filter: LogFilter,
    non_clients: NonClients,
    /// `false` for a `history.txt`, which contains only events and their errors.
    is_log: bool,
    /// Whether the line continues an error or a message of another logger, which may quote requests and operations.
    is_free_text: bool,
    has_events: bool,
}

impl LogParser {
    /// Adds the event on `line`, or checks that the line can be skipped. `input_from_line` starts with `line`.
    fn read_line(&mut self, line_index: usize, line: &[u8], input_from_line: &[u8]) -> Result<(), FormatError> {
        // The filter checks a value that spans several lines when it sees the first of them.
        let is_already_checked = line_index < self.filter.skip_until;
        if is_already_checked || line.trim_ascii().is_empty() {
            return Ok(());
        }
        let Some(event_line) = split_event(line) else {
            return self.skip_line(line_index, line, input_from_line);
        };

        let line_number = line_index + 1;
        let lacks_line_break = line.len() == input_from_line.len();
        if lacks_line_break && may_be_truncated(event_line.rest) {
            let reason = "the last line is unterminated, so its value may be truncated; if the value is complete, add \
                          a line break";
            return Err(FormatError::new(line_number, reason));
        }

        let ends_with_error = parse_event(line_number, event_line, &self.non_clients, &mut self.builder)?;
        // The text of an error may continue on the following lines.
        self.is_free_text = ends_with_error;
        self.has_events = true;
        Ok(())
    }

    /// Checks that `line`, which is not an event, can be skipped. `rest` is the input from its start.
    fn skip_line(&mut self, line_index: usize, line: &[u8], rest: &[u8]) -> Result<(), FormatError> {
        let line_number = line_index + 1;
        let invalid = |reason: &str| Err(FormatError::new(line_number, reason));

        let (prefix, message) = line.split_at(line.len() - log_message(line).len());
        let starts_test = find(prefix, CORE_LOGGER).is_some() && message.starts_with(b"Running test");
        if self.has_events && starts_test {
            return invalid("a second test starts here; check the log of each test separately");
        }

        // A message of any logger but the one for events is free text, up to the next line that names a logger.
        if self.is_log && names_logger(prefix) {
            self.is_free_text = find(prefix, LOGGER).is_none();
        }
        if self.is_free_text && !is_acknowledged_operation(line) {
            return Ok(());
        }

        // A `history.txt` holds only events. A log may hold anything that does not resemble one.
        if !self.is_log {
            return invalid("expected an event: a process, :invoke, :ok, :fail or :info, the operation and its value");
        }
        let is_event = |line: &[u8]| split_event(line).is_some();
        let is_name = |f: &str| self.builder.is_known_op(f);
        self.filter
            .check_line(line_index, rest, is_event, &is_name)
            .map_err(|reason| FormatError::new(line_number, reason))
    }
}

/// Returns `true` if `line` is in the format of a log or a `history.txt`.
pub(super) fn is_log_line(line: &[u8]) -> bool {
    find(line, LOGGER).is_some() || find_logger(line, CORE_LOGGER).is_some() || split_event(line).is_some()
}

/// Returns `true` if the text before a log message includes the name of a logger, such as `jepsen.db` or `etcd:`.
fn names_logger(prefix: &[u8]) -> bool {
    let is_logger = |word: &[u8]| {
        word.first().is_some_and(u8::is_ascii_alphabetic) && (word.contains(&b'.') || word.ends_with(b":"))
    };
    prefix.split(u8::is_ascii_whitespace).any(is_logger)
}

/// Returns the text after the name `logger`. The same name in a stack trace or in the error of an event does not count.
fn find_logger<'a>(line: &'a [u8], logger: &[u8]) -> Option<&'a [u8]> {
    let (before, rest) = line.split_at(find(line, logger)?);
    let rest = &rest[logger.len()..];
    let is_word = rest
        .first()
        .is_none_or(|byte| *byte == b':' || byte.is_ascii_whitespace());
    (is_word && type_offsets(before).next().is_none()).then_some(rest)
}

fn find(text: &[u8], needle: &[u8]) -> Option<usize> {
    text.windows(needle.len()).position(|window| window == needle)
}

/// A line that looks like an event, split after the process.
struct EventLine<'a> {
    process: &'a [u8],
    /// The remainder of the line, starting at the event type.
    rest: &'a [u8],
}

/// Returns `true` if the value of a completion may be truncated. A value is complete if it is `nil` or ends with a
/// closing bracket or quote.
fn may_be_truncated(rest: &[u8]) -> bool {
    let words: Vec<&[u8]> = rest
        .split(u8::is_ascii_whitespace)
        .filter(|word| !word.is_empty())
        .collect();
    let [b":ok", _f, value] = words[..] else {
        return false;
    };

    let is_closed = value.last().is_some_and(|last| b"])}\"".contains(last));
    value != b"nil" && !is_closed
}

/// Returns the text after the logger name, keeping the colon of `:nemesis`.
fn after_logger(line: &[u8]) -> Option<&[u8]> {
    let rest = find_logger(line, LOGGER)?;
    let dashed = rest
        .trim_ascii_start()
        .strip_prefix(b"-")
        .filter(|rest| rest.first().is_none_or(u8::is_ascii_whitespace));
    let message = dashed.or(rest.strip_prefix(b":")).unwrap_or(rest).trim_ascii();

    // Some forks of Jepsen print the time before the process: `[ 1350999542 ] 2`.
    let Some(time) = message.strip_prefix(b"[ ") else {
        return Some(message);
    };
    let digits = time.iter().take_while(|byte| byte.is_ascii_digit()).count();
    Some(time[digits..].strip_prefix(b" ] ").unwrap_or(message))
}

/// Splits a line that looks like an event, meaning a process followed by a type.
fn split_event(line: &[u8]) -> Option<EventLine<'_>> {
    let logger_message = after_logger(line);
    let has_logger = logger_message.is_some();
    let message = logger_message.unwrap_or_else(|| log_message(line).trim_ascii());

    // A line that starts with a bracket or `#` is either an event in another format or not an event at all. If it is a
    // JSON object that wraps a log line, the wrapped text is escaped and cannot be parsed here.
    if matches!(message.first(), Some(b'{' | b'[' | b'(' | b'#')) || line.trim_ascii_start().starts_with(b"{") {
        return None;
    }

    // A line that starts like an event but has no valid type is split too, so that parsing reports the error.
    let type_offset = match type_offsets(message).next() {
        Some(offset) if has_logger || may_precede_type(&message[..offset]) => offset,
        _ => malformed_event_offset(message, has_logger)?,
    };

    let (before_type, rest) = message.split_at(type_offset);
    let process = last_field(before_type);
    Some(EventLine { process, rest })
}

/// Returns the last field of `text`. If a tab follows that field, only tabs separate fields; otherwise spaces do too.
fn last_field(text: &[u8]) -> &[u8] {
    let separators: &[u8] = if text.ends_with(b"\t") { b"\t" } else { b"\t " };
    let mut fields = text.trim_ascii_end().rsplit(|byte| separators.contains(byte));
    fields.next().unwrap_or_default()
}

fn is_jepsen_process(process: &[u8]) -> bool {
    let is_number = !process.is_empty() && process.iter().all(u8::is_ascii_digit);
    is_number || process == b":nemesis"
}

/// Returns `true` if a type such as `:ok` after `before` marks an event, on a line without a logger name. Ordinary
/// output may also contain such a word, so it must follow a tab, a Jepsen process, or a line number and a tab.
fn may_precede_type(before: &[u8]) -> bool {
    let process = before.trim_ascii();
    let numbered = process
        .iter()
        .position(|byte| *byte == b'\t')
        .is_some_and(|tab| is_jepsen_process(&process[..tab]));
    before.ends_with(b"\t") || numbered || is_jepsen_process(process)
}

/// Returns the offset after the process if `message` starts like an event, but has no valid type.
fn malformed_event_offset(message: &[u8], has_logger: bool) -> Option<usize> {
    let end = message.iter().position(u8::is_ascii_whitespace)?;
    if !is_jepsen_process(&message[..end]) {
        return None;
    }

    let next = first_word(message[end..].trim_ascii_start());
    let is_next_field = message[end] == b'\t' && (has_logger || next.starts_with(b":"));
    (EventType::is_name(next) || is_next_field).then_some(end)
}

fn first_word(text: &[u8]) -> &[u8] {
    text.split(u8::is_ascii_whitespace).next().unwrap_or_default()
}

/// Returns the offsets of the words `:invoke`, `:ok`, `:fail` and `:info`, excluding offset 0.
fn type_offsets(text: &[u8]) -> impl Iterator<Item = usize> {
    let keyword_starts = (1..text.len()).filter(|at| text[*at] == b':' && text[*at - 1].is_ascii_whitespace());
    keyword_starts.filter(|at| EventType::is_name(first_word(&text[at + 1..])))
}

fn trimmed_text(text: &[u8]) -> Edn {
    Edn::Text(String::from_utf8_lossy(text.trim_ascii()).into_owned())
}

/// Parses the process of an event, or returns `None` if there is none. A symbol or several words count as a string.
fn parse_process(text: &[u8]) -> Result<Option<Edn>, FormatError> {
    let mut reader = EdnReader::new(text);
    let first_value = reader.next()?;
    let has_more_values = reader.has_more()?;
    if has_more_values || matches!(first_value, Some(Edn::Other(_))) {
        return Ok(Some(trimmed_text(text)));
    }
    Ok(first_value)
}

/// Reads the type of the event on `line`, and the name of its operation.
fn read_type_and_name<'a>(reader: &mut EdnReader<'a>, line: usize) -> Result<(EventType, Cow<'a, str>), FormatError> {
    let at_line = |error: FormatError| FormatError { line, ..error };
    let invalid = |reason: &str| FormatError::new(line, reason);

    let type_name = reader.read_name().map_err(at_line)?;
    let Some(kind) = type_name.as_deref().and_then(EventType::parse) else {
        return Err(invalid("expected :invoke, :ok, :fail or :info after the process"));
    };

    let missing_name = || invalid("expected the operation's name after the type");
    if !reader.has_more().map_err(at_line)? {
        return Err(missing_name());
    }
    let name = reader.read_name().map_err(at_line)?.ok_or_else(missing_name)?;
    Ok((kind, name))
}

/// Adds an event to `builder`. Returns `true` if the line ends with text that may continue on the next line.
fn parse_event(
    line: usize,
    event_line: EventLine<'_>,
    non_clients: &NonClients,
    builder: &mut HistoryBuilder,
) -> Result<bool, FormatError> {
    let at_line = |error: FormatError| FormatError { line, ..error };
    let Some(process) = parse_process(event_line.process).map_err(at_line)? else {
        return Err(FormatError::new(line, "the process is missing"));
    };
    let process = non_clients.rename(process);

    // The rest of the line is `type operation [value [error text]]`.
    let mut reader = EdnReader::new(event_line.rest);
    let (kind, f) = read_type_and_name(&mut reader, line)?;
    let (value, error_text) = match reader.next() {
        Ok(value) => (value, reader.rest().trim_ascii()),
        // Nemesis values do not have to be parseable.
        Err(_) if is_nemesis(&process) => (None, event_line.rest),
        Err(error) => return Err(at_line(error)),
    };
    let has_error = !matches!(error_text, b"" | b"nil");
    let failure = has_error.then(|| ("error".into(), trimmed_text(error_text)));

    builder.push(RawEvent {
        is_final: false,
        line,
        process,
        kind,
        f,
        key: None,
        value,
        time: None,
        failure,
    })?;
    Ok(has_error)
}
