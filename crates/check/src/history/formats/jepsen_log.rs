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
use super::raw_history::{EventType, HistoryBuilder, RawEvent, RawHistory};

/// The name of the logger that Jepsen uses for events.
const LOGGER: &[u8] = b"jepsen.util";
/// The name of the logger that reports the phases of a test.
const CORE_LOGGER: &[u8] = b"jepsen.core";

/// Parses the events of a log or a `history.txt`.
pub(super) fn read(text: &[u8]) -> Result<RawHistory, FormatError> {
    let mut builder = HistoryBuilder::default();
    // A `history.txt` contains only events and their errors.
    let is_log = find(text, b"jepsen.").is_some();
    let mut filter = LogFilter::default();
    // Free text is an error or a message of another logger. It may quote requests and operations.
    let (mut start, mut is_free_text, mut has_events) = (0, false, false);
    for (at, line) in text.split(|byte| *byte == b'\n').enumerate() {
        let rest = &text[start..];
        start += line.len() + 1;
        let is_unfinished = start > text.len();
        let invalid = |reason: &str| Err(FormatError::new(at + 1, reason));
        if at < filter.skip_until || line.trim_ascii().is_empty() {
            continue;
        }
        if let Some(event_line) = split_event(line) {
            if is_unfinished && may_be_truncated(event_line.rest) {
                return invalid(
                    "the last line is unterminated, so its value may be truncated; if the value is complete, add \
                     a line break",
                );
            }
            (is_free_text, has_events) = (parse_event(at + 1, event_line, &mut builder)?, true);
            continue;
        }
        let (prefix, message) = line.split_at(line.len() - log_message(line).len());
        if is_log && names_logger(prefix) {
            is_free_text = find(prefix, LOGGER).is_none();
        }
        if has_events && find(prefix, CORE_LOGGER).is_some() && message.starts_with(b"Running test") {
            return invalid("a second test starts here; check the log of each test separately");
        }
        if is_free_text && !is_acknowledged_operation(line) {
            continue;
        }
        if !is_log {
            return invalid("expected an event: a process, :invoke, :ok, :fail or :info, the operation and its value");
        } else if let Some(reason) = filter.check_line(at, rest, |line| split_event(line).is_some(), &|f| {
            builder.is_known_op(f)
        }) {
            return invalid(reason);
        }
    }
    builder.finish()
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
    let mut words = rest.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let (kind, _, value) = (words.next(), words.next(), words.next());
    let is_open = |value: &[u8]| value != b"nil" && !value.last().is_some_and(|last| b"])}\"".contains(last));
    kind == Some(b":ok") && value.is_some_and(is_open) && words.next().is_none()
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
    let digits = message
        .strip_prefix(b"[ ")
        .map(|time| time.iter().take_while(|byte| byte.is_ascii_digit()).count());
    Some(
        digits
            .and_then(|digits| message[2 + digits..].strip_prefix(b" ] "))
            .unwrap_or(message),
    )
}

/// Splits a line that looks like an event, meaning a process followed by a type.
fn split_event(line: &[u8]) -> Option<EventLine<'_>> {
    let logged = after_logger(line);
    let message = logged.unwrap_or_else(|| log_message(line).trim_ascii());
    // A line that starts with a bracket or `#` is either an event in another format or not an event at all. If it is a
    // JSON object that wraps a log line, the wrapped text is escaped and cannot be parsed here.
    if matches!(message.first(), Some(b'{' | b'[' | b'(' | b'#')) || line.trim_ascii_start().starts_with(b"{") {
        return None;
    }
    let is_jepsen_process =
        |process: &[u8]| process == b":nemesis" || !process.is_empty() && process.iter().all(u8::is_ascii_digit);
    let type_offset = type_offsets(message).next();
    // Ordinary output may also contain a type such as `:ok`. On a line without a logger name, accept the type only if
    // it follows a tab, a Jepsen process, or a line number and a tab.
    let type_offset = type_offset.filter(|at| {
        let before = &message[..*at];
        let process = before.trim_ascii();
        let numbered = process
            .iter()
            .position(|byte| *byte == b'\t')
            .is_some_and(|tab| is_jepsen_process(&process[..tab]));
        logged.is_some() || before.ends_with(b"\t") || numbered || is_jepsen_process(process)
    });
    // Any other line that starts with a Jepsen process is a malformed event.
    let malformed = || {
        let end = message
            .iter()
            .position(u8::is_ascii_whitespace)
            .filter(|end| is_jepsen_process(&message[..*end]))?;
        let next = message[end..]
            .trim_ascii_start()
            .split(u8::is_ascii_whitespace)
            .next()
            .unwrap_or_default();
        let is_type = std::str::from_utf8(next).ok().and_then(EventType::parse).is_some();
        (is_type || message[end] == b'\t' && (logged.is_some() || next.starts_with(b":"))).then_some(end)
    };
    let end = type_offset.or_else(malformed)?;
    let before = message[..end].trim_ascii_end();
    let is_spaced = !message[..end].ends_with(b"\t");
    let start = before
        .iter()
        .rposition(|byte| *byte == b'\t' || is_spaced && *byte == b' ')
        .map_or(0, |at| at + 1);
    Some(EventLine {
        process: &before[start..],
        rest: &message[end..],
    })
}

/// Returns the offsets of the words `:invoke`, `:ok`, `:fail` and `:info`, excluding offset 0.
fn type_offsets(text: &[u8]) -> impl Iterator<Item = usize> {
    let keyword_starts = (1..text.len()).filter(|at| text[*at] == b':' && text[*at - 1].is_ascii_whitespace());
    keyword_starts.filter(|at| {
        let word = text[at + 1..].split(u8::is_ascii_whitespace).next().unwrap_or_default();
        std::str::from_utf8(word).ok().and_then(EventType::parse).is_some()
    })
}

/// Adds an event to `builder`. Returns `true` if the line ends with text that may continue on the next line.
fn parse_event(line: usize, event_line: EventLine<'_>, builder: &mut HistoryBuilder) -> Result<bool, FormatError> {
    let at_line = |error: FormatError| FormatError { line, ..error };
    let invalid = |reason: &str| FormatError::new(line, reason);
    let name = |text: &[u8]| Edn::Text(String::from_utf8_lossy(text.trim_ascii()).into_owned());
    let mut reader = EdnReader::new(event_line.process);
    let process = match (reader.next().map_err(at_line)?, reader.has_more().map_err(at_line)?) {
        (Some(Edn::Other(_)), _) | (_, true) => name(event_line.process),
        (process, false) => process.ok_or_else(|| invalid("the process is missing"))?,
    };
    let mut reader = EdnReader::new(event_line.rest);
    let kind = reader
        .read_name()
        .map_err(at_line)?
        .as_deref()
        .and_then(EventType::parse);
    let kind = kind.ok_or_else(|| invalid("expected :invoke, :ok, :fail or :info after the process"))?;
    let f = if reader.has_more().map_err(at_line)? {
        reader.read_name().map_err(at_line)?
    } else {
        None
    };
    let f = f.ok_or_else(|| invalid("expected the operation's name after the type"))?;
    let (value, error) = match reader.next() {
        // Nemesis values do not have to be parseable.
        Err(_) if process.keyword() == Some("nemesis") => (None, event_line.rest),
        value => (value.map_err(at_line)?, reader.rest().trim_ascii()),
    };
    let has_error = !matches!(error, b"" | b"nil");
    let failure = has_error.then(|| ("error".into(), name(error)));
    builder.push(RawEvent {
        line,
        process,
        kind,
        f,
        key: None,
        value,
        time_ns: None,
        failure,
    })?;
    Ok(has_error)
}
