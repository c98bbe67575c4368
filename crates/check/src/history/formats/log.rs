//! Events as lines of text: what Jepsen and Maelstrom print while they run, their file `jepsen.log`, and `history.txt`.
//!
//! An event is `process :type :f value error`, with tabs between, or with spaces where somebody has pasted it. In a log
//! the name of the logger stands before it, `jepsen.util`, followed by a dash (until 2016), a colon (in the file) or
//! nothing. A log contains other lines (`other`); one that may be an event and cannot be read is an error all the same. So is
//! an answer at the end of a text that does not end its last line: `1` may have been `12`.

use super::FormatError;
use super::edn::{Edn, Reader};
use super::other::{Others, message};
use super::raw::{Event, Kind, Pairing, RawHistory};

/// The logger of Jepsen's events.
const LOGGER: &[u8] = b"jepsen.util";

/// Reads the events of a log or a `history.txt`.
pub(super) fn read(text: &[u8]) -> Result<RawHistory, FormatError> {
    let mut pairing = Pairing::default();
    // Everything in a history.txt is an event.
    let is_log = find(text, b"jepsen.").is_some();
    let mut others = Others::default();
    let mut begin = 0;
    for (at, line) in text.split(|byte| *byte == b'\n').enumerate() {
        let rest = &text[begin..];
        begin += line.len() + 1;
        let is_unfinished = begin > text.len();
        let wrong = |reason: &str| Err(FormatError::new(at + 1, reason));
        if at < others.until || line.trim_ascii().is_empty() {
            continue;
        }
        if let Some(found) = columns(line) {
            if is_unfinished && may_be_cut(found.rest) {
                return wrong(
                    "the text ends here without the end of the line, so the value may be cut off; if it is whole, add a \
                     line break",
                );
            }
            take(at + 1, found, &mut pairing)?;
        } else if !is_log {
            return wrong("expected an event: a process, :invoke, :ok, :fail or :info, the operation and its value");
        } else if let Some(reason) = others.suspicion(at, rest, |line| columns(line).is_some(), &|f| pairing.knows(f)) {
            return wrong(reason);
        }
    }
    pairing.finish()
}

/// Whether a line is in the form of a log or a `history.txt`.
pub(super) fn is_event(line: &[u8]) -> bool {
    find(line, LOGGER).is_some() || columns(line).is_some()
}

fn find(text: &[u8], part: &[u8]) -> Option<usize> {
    text.windows(part.len()).position(|window| window == part)
}

/// A line that looks like an event, cut in two.
struct Columns<'a> {
    process: &'a [u8],
    /// From the type on.
    rest: &'a [u8],
}

/// Whether more may have followed at the end of an answer's value. Brackets and quotes are closed, and `nil` begins no other value.
fn may_be_cut(rest: &[u8]) -> bool {
    let mut words = rest.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let (kind, _, value) = (words.next(), words.next(), words.next());
    let is_open = |value: &[u8]| value != b"nil" && !value.last().is_some_and(|last| b"])}\"".contains(last));
    kind == Some(b":ok") && value.is_some_and(is_open) && words.next().is_none()
}

/// What follows the logger. The colon of `:nemesis` is not the logger's.
fn logged(line: &[u8]) -> Option<&[u8]> {
    let rest = &line[find(line, LOGGER)? + LOGGER.len()..];
    let dashed =
        rest.trim_ascii_start().strip_prefix(b"-").filter(|rest| rest.first().is_none_or(u8::is_ascii_whitespace));
    Some(dashed.or(rest.strip_prefix(b":")).unwrap_or(rest).trim_ascii())
}

/// Cuts a line that looks like an event: a process, and then a type.
fn columns(line: &[u8]) -> Option<Columns<'_>> {
    let logged = logged(line);
    let message = logged.unwrap_or_else(|| message(line).trim_ascii());
    // An event in another form, or no event. What JSON has as text is not written as a line has it.
    if matches!(message.first(), Some(b'{' | b'[' | b'(' | b'#')) || line.trim_ascii_start().starts_with(b"{") {
        return None;
    }
    let by_jepsen =
        |process: &[u8]| process == b":nemesis" || !process.is_empty() && process.iter().all(u8::is_ascii_digit);
    let typed = types(message).next();
    // Without a logger, other lines may contain a type as well; in front of an event is a line's number at most.
    let typed = typed.filter(|at| {
        let before = &message[..*at];
        let process = before.trim_ascii();
        let numbered = process.iter().position(|byte| *byte == b'\t').is_some_and(|tab| by_jepsen(&process[..tab]));
        logged.is_some() || before.ends_with(b"\t") || numbered || by_jepsen(process)
    });
    // What else has a process of Jepsen's in its first column is an event that cannot be read.
    let spoilt = || {
        let end = message.iter().position(u8::is_ascii_whitespace).filter(|end| by_jepsen(&message[..*end]))?;
        let next = message[end..].trim_ascii_start().split(u8::is_ascii_whitespace).next().unwrap_or_default();
        let is_type = std::str::from_utf8(next).ok().and_then(Kind::parse).is_some();
        (is_type || logged.is_some() && message[end] == b'\t').then_some(end)
    };
    let end = typed.or_else(spoilt)?;
    let before = message[..end].trim_ascii_end();
    let is_spaced = !message[..end].ends_with(b"\t");
    let begin = before.iter().rposition(|byte| *byte == b'\t' || is_spaced && *byte == b' ').map_or(0, |at| at + 1);
    Some(Columns { process: &before[begin..], rest: &message[end..] })
}

/// Where the words `:invoke`, `:ok`, `:fail` and `:info` are, except at the beginning.
fn types(text: &[u8]) -> impl Iterator<Item = usize> {
    let begins = (1..text.len()).filter(|at| text[*at] == b':' && text[*at - 1].is_ascii_whitespace());
    begins.filter(|at| {
        let word = text[at + 1..].split(u8::is_ascii_whitespace).next().unwrap_or_default();
        std::str::from_utf8(word).ok().and_then(Kind::parse).is_some()
    })
}

fn take(line: usize, columns: Columns<'_>, pairing: &mut Pairing) -> Result<(), FormatError> {
    let at_line = |error: FormatError| FormatError { line, ..error };
    let wrong = |reason: &str| FormatError::new(line, reason);
    let name = |text: &[u8]| Edn::Text(String::from_utf8_lossy(text.trim_ascii()).into_owned());
    let mut reader = Reader::new(columns.process);
    let process = match (reader.next().map_err(at_line)?, reader.has_more().map_err(at_line)?) {
        (Some(Edn::Other(_)), _) | (_, true) => name(columns.process),
        (process, false) => process.ok_or_else(|| wrong("the process is missing"))?,
    };
    let mut reader = Reader::new(columns.rest);
    let kind = reader.name().map_err(at_line)?.as_deref().and_then(Kind::parse);
    let kind = kind.ok_or_else(|| wrong("expected :invoke, :ok, :fail or :info after the process"))?;
    let f = if reader.has_more().map_err(at_line)? { reader.name().map_err(at_line)? } else { None };
    let f = f.ok_or_else(|| wrong("expected the operation's name after the type"))?;
    let value = match reader.next() {
        // What a nemesis says need not be understood.
        Err(_) if process.keyword() == Some("nemesis") => None,
        value => value.map_err(at_line)?,
    };
    pairing.event(Event { line, process, kind, f, key: None, value, time_ns: None })
}
