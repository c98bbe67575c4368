//! Parser for line-based events: the console output of Jepsen and Maelstrom, `jepsen.log` and `history.txt`.
//!
//! An event is `process :type :f value error`, separated by tabs, or by spaces if the text was pasted. In a log, the
//! logger name `jepsen.util` precedes the event, followed by a dash (until 2016), a colon (in the log file) or nothing.
//!
//! Other log lines are skipped. However, if a line looks like an event and cannot be parsed, the parser returns an
//! error. It also returns an error if the input ends with a completion that has no final line break, because the value
//! may be truncated: `1` may have been `12`.

use super::FormatError;
use super::edn_parser::{Edn, EdnReader};
use super::log_line_filter::{LogFilter, log_message};
use super::raw_history::{EventType, HistoryBuilder, RawEvent, RawHistory};

/// The name of the logger that Jepsen uses for events.
const LOGGER: &[u8] = b"jepsen.util";

/// Parses the events of a log or a `history.txt`.
pub(super) fn read(text: &[u8]) -> Result<RawHistory, FormatError> {
    let mut builder = HistoryBuilder::default();
    // Every line of a `history.txt` is an event.
    let is_log = find(text, b"jepsen.").is_some();
    let mut filter = LogFilter::default();
    let mut start = 0;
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
            parse_event(at + 1, event_line, &mut builder)?;
        } else if !is_log {
            return invalid("expected an event: a process, :invoke, :ok, :fail or :info, the operation and its value");
        } else if let Some(reason) =
            filter.check_line(at, rest, |line| split_event(line).is_some(), &|f| builder.is_known_op(f))
        {
            return invalid(reason);
        }
    }
    builder.finish()
}

/// Returns `true` if `line` is in the format of a log or a `history.txt`.
pub(super) fn is_event(line: &[u8]) -> bool {
    find(line, LOGGER).is_some() || split_event(line).is_some()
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
    let rest = &line[find(line, LOGGER)? + LOGGER.len()..];
    let dashed =
        rest.trim_ascii_start().strip_prefix(b"-").filter(|rest| rest.first().is_none_or(u8::is_ascii_whitespace));
    Some(dashed.or(rest.strip_prefix(b":")).unwrap_or(rest).trim_ascii())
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
        let numbered =
            process.iter().position(|byte| *byte == b'\t').is_some_and(|tab| is_jepsen_process(&process[..tab]));
        logged.is_some() || before.ends_with(b"\t") || numbered || is_jepsen_process(process)
    });
    // Any other line that starts with a Jepsen process is a malformed event.
    let malformed = || {
        let end = message.iter().position(u8::is_ascii_whitespace).filter(|end| is_jepsen_process(&message[..*end]))?;
        let next = message[end..].trim_ascii_start().split(u8::is_ascii_whitespace).next().unwrap_or_default();
        let is_type = std::str::from_utf8(next).ok().and_then(EventType::parse).is_some();
        (is_type || logged.is_some() && message[end] == b'\t').then_some(end)
    };
    let end = type_offset.or_else(malformed)?;
    let before = message[..end].trim_ascii_end();
    let is_spaced = !message[..end].ends_with(b"\t");
    let start = before.iter().rposition(|byte| *byte == b'\t' || is_spaced && *byte == b' ').map_or(0, |at| at + 1);
    Some(EventLine { process: &before[start..], rest: &message[end..] })
}

/// Returns the offsets of the words `:invoke`, `:ok`, `:fail` and `:info`, excluding offset 0.
fn type_offsets(text: &[u8]) -> impl Iterator<Item = usize> {
    let keyword_starts = (1..text.len()).filter(|at| text[*at] == b':' && text[*at - 1].is_ascii_whitespace());
    keyword_starts.filter(|at| {
        let word = text[at + 1..].split(u8::is_ascii_whitespace).next().unwrap_or_default();
        std::str::from_utf8(word).ok().and_then(EventType::parse).is_some()
    })
}

fn parse_event(line: usize, event_line: EventLine<'_>, builder: &mut HistoryBuilder) -> Result<(), FormatError> {
    let at_line = |error: FormatError| FormatError { line, ..error };
    let invalid = |reason: &str| FormatError::new(line, reason);
    let name = |text: &[u8]| Edn::Text(String::from_utf8_lossy(text.trim_ascii()).into_owned());
    let mut reader = EdnReader::new(event_line.process);
    let process = match (reader.next().map_err(at_line)?, reader.has_more().map_err(at_line)?) {
        (Some(Edn::Other(_)), _) | (_, true) => name(event_line.process),
        (process, false) => process.ok_or_else(|| invalid("the process is missing"))?,
    };
    let mut reader = EdnReader::new(event_line.rest);
    let kind = reader.read_name().map_err(at_line)?.as_deref().and_then(EventType::parse);
    let kind = kind.ok_or_else(|| invalid("expected :invoke, :ok, :fail or :info after the process"))?;
    let f = if reader.has_more().map_err(at_line)? { reader.read_name().map_err(at_line)? } else { None };
    let f = f.ok_or_else(|| invalid("expected the operation's name after the type"))?;
    let value = match reader.next() {
        // Nemesis values do not have to be parseable.
        Err(_) if process.keyword() == Some("nemesis") => None,
        value => value.map_err(at_line)?,
    };
    builder.push(RawEvent { line, process, kind, f, key: None, value, time_ns: None })
}
