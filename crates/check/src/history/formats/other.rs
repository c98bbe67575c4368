//! The lines of a log that are no events in its form: what programs say, and values that are printed over many lines.
//!
//! To skip an operation is to judge half a history. So a line is passed over only if it cannot be one: it may be neither a map
//! with an operation's fields, nor a list of such, nor words that name a process, an outcome and an operation, nor may it have
//! such a line as a text, as loggers that write JSON do.

use super::edn::{Edn, Reader};
use super::raw::Kind;

/// So many bytes are read in vain, in values that do not end, before only single lines are looked at.
const IN_VAIN: usize = 64 << 20;
/// Words that only say what the next one is.
const LABELS: [&str; 9] = ["process", "client", "type", "status", "f", "op", "index", "time", "value"];

/// Why a line is not passed over.
const OTHER_FORM: &str = "this may be an event in another form than a log has, and a history has one form; if it is none, leave the \
                          line out";
const IN_JSON: &str = "this may be an event in another form than a log has: the text of a field in JSON. For logstash's fields, `jq -r \
                       '.logger_name + \" \" + .message'` makes a log of such lines";

/// Goes through the lines of a log that are no events.
#[derive(Default)]
pub(super) struct Others {
    /// The lines up to here, from 0, belong to a value that was passed over.
    pub until: usize,
    in_vain: usize,
}

impl Others {
    /// Why the line at the beginning of `rest`, the one at `at`, may be an event in a form of its own, if it may. `is_event` knows
    /// the events in the log's form, `is_name` the names of operations.
    pub(crate) fn suspicion(
        &mut self,
        at: usize,
        rest: &[u8],
        is_event: fn(&[u8]) -> bool,
        is_name: &dyn Fn(&str) -> bool,
    ) -> Option<&'static str> {
        let line = first_line(rest);
        let says_event = |text: &str| is_event(text.as_bytes()) || has_words(text.as_bytes(), is_name);
        if has_escaped_event(line) {
            return Some(IN_JSON);
        }
        let said = message(line);
        let mut left = &rest[line.len() - said.len()..];
        let mut lines = 1;
        while matches!(left.first(), Some(b'{' | b'[' | b'(' | b'#')) {
            let text = if self.in_vain > IN_VAIN { first_line(left) } else { left };
            let mut reader = reader(text);
            let value = reader.next();
            let length = text.len() - reader.rest().len();
            // A bracket that somebody forgot to close does not take events with it.
            let is_torn = text[..length].split(|byte| *byte == b'\n').skip(1).any(is_event);
            match value {
                Ok(Some(value)) if is_operation(&value) => return Some(OTHER_FORM),
                Ok(Some(value)) if has_text(&value, &says_event) => return Some(IN_JSON),
                Ok(Some(_)) if !is_torn => {
                    lines += reader.line - 1;
                    left = &left[length..];
                    let blank = left.iter().take_while(|byte| matches!(byte, b' ' | b'\t' | b',')).count();
                    left = &left[blank..];
                }
                _ => {
                    self.in_vain += length;
                    if is_of_operation(&fields(text)) {
                        return Some(OTHER_FORM);
                    }
                    break;
                }
            }
        }
        let more = first_line(left).trim_ascii();
        // Something may stand before a map: `client 3: {"status": "ok", ...}`.
        if let Some(within) = more.iter().position(|byte| *byte == b'{').filter(|within| *within > 0) {
            match reader(&more[within..]).next() {
                Ok(Some(value)) if is_operation(&value) => return Some(OTHER_FORM),
                Ok(Some(value)) if has_text(&value, &says_event) => return Some(IN_JSON),
                _ => {}
            }
        }
        // A later line on which more is said is looked at as a whole.
        self.until = at + if lines > 1 && !more.is_empty() { lines - 1 } else { lines };
        // Of a map that does not end the fields are known.
        let is_map = more.iter().find(|byte| !b" [(".contains(byte)).is_some_and(|first| b"{#".contains(first));
        (!is_map && has_words(more, is_name)).then_some(OTHER_FORM)
    }
}

/// Whether a line has an event with `\t` in place of its tabs, as texts in JSON do.
fn has_escaped_event(line: &[u8]) -> bool {
    let mut rest = line;
    while let Some(at) = rest.windows(3).position(|letters| letters == b"\\t:") {
        rest = &rest[at + 3..];
        let word = rest.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
        if std::str::from_utf8(&rest[..word]).ok().and_then(Kind::parse).is_some() {
            return true;
        }
    }
    false
}

/// Whether a map has a text that says an event.
fn has_text(value: &Edn, says_event: &dyn Fn(&str) -> bool) -> bool {
    let Edn::Map(entries) = value else { return false };
    entries.iter().any(|(_, value)| match value {
        Edn::Text(text) => says_event(text),
        value => has_text(value, says_event),
    })
}

/// What a line of a log says, behind its time, level, thread and logger: `INFO [time] thread - logger message`,
/// `time INFO [thread] logger: message`, or `INFO  logger - message`. The whole line if it is none.
pub(super) fn message(line: &[u8]) -> &[u8] {
    let word = |text: &[u8]| text.iter().position(u8::is_ascii_whitespace).unwrap_or(text.len());
    let mut rest = line.trim_ascii_start();
    let is_level = |word: &[u8]| matches!(word, b"TRACE" | b"DEBUG" | b"INFO" | b"WARN" | b"ERROR" | b"FATAL");
    for _ in 0..3 {
        let (first, more) = rest.split_at(word(rest));
        rest = more.trim_ascii_start();
        if !is_level(first) {
            continue;
        }
        if let (Some(b'['), Some(end)) = (rest.first(), rest.iter().position(|byte| *byte == b']')) {
            rest = rest[end + 1..].trim_ascii_start();
        }
        let (logger, more) = rest.split_at(word(rest));
        if logger.ends_with(b":") {
            return more.trim_ascii_start();
        }
        let Some(dash) = rest.windows(3).position(|letters| letters == b" - ") else { return rest };
        let said = rest[dash + 3..].trim_ascii_start();
        let (logger, more) = said.split_at(word(said));
        let is_logger =
            logger.contains(&b'.') && logger.iter().all(|byte| byte.is_ascii_alphanumeric() || b".-_$".contains(byte));
        return if is_logger && logger[0].is_ascii_alphabetic() { more.trim_ascii_start() } else { said };
    }
    line.trim_ascii_start()
}

fn first_line(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == b'\n').next().unwrap_or_default()
}

/// Reads a value in EDN, or in JSON if that is what it looks like.
fn reader(text: &[u8]) -> Reader<'_> {
    let mut inner = text.iter().filter(|byte| !byte.is_ascii_whitespace()).skip_while(|byte| b"[(".contains(byte));
    if (inner.next(), inner.next()) == (Some(&b'{'), Some(&b'"')) { Reader::json(text) } else { Reader::new(text) }
}

/// The name that a value is, also where a language writes `'read'`, or `read:` before a field's value.
fn name(value: &Edn) -> Option<String> {
    let quoted = match value {
        Edn::Other(symbol) => {
            Some(symbol.trim_end_matches(':').trim_matches('\'')).filter(|name| name.len() < symbol.len())
        }
        value => value.name(),
    };
    quoted.map(str::to_ascii_lowercase)
}

/// Whether a value is an operation or an event, or a list with one.
fn is_operation(value: &Edn) -> bool {
    match value {
        Edn::Map(entries) => is_of_operation(&entries.iter().filter_map(|(key, _)| name(key)).collect::<Vec<_>>()),
        // `[1 :ok :read 7]`, but not `[:ok :fail :info]`.
        Edn::Vector(values) => {
            let kind = |value: &Edn| name(value).and_then(|name| Kind::parse(&name));
            let is_row =
                |pair: &[Edn]| kind(&pair[0]).is_some() && name(&pair[1]).is_some() && kind(&pair[1]).is_none();
            values.windows(2).any(is_row) || values.iter().any(is_operation)
        }
        Edn::Set(values) => values.iter().any(is_operation),
        _ => false,
    }
}

/// Whether a map with these fields is an operation, of whatever form.
fn is_of_operation(names: &[String]) -> bool {
    let has_client = has(names, &["process", "client", "clientid"]);
    has_client && (has_outcome(names) || has_request(names)) || has_outcome(names) && has_request(names)
}

fn has_outcome(names: &[String]) -> bool {
    has(names, &["type", "status", "output"])
}

fn has_request(names: &[String]) -> bool {
    has(names, &["f", "op", "input"])
}

fn has(names: &[String], wanted: &[&str]) -> bool {
    names.iter().any(|name| wanted.contains(&name.as_str()))
}

/// The fields of the first map in a text, as far as they can be read.
fn fields(text: &[u8]) -> Vec<String> {
    let mut reader = reader(text);
    while matches!(reader.rest().first(), Some(b'[' | b'(')) && reader.enter().is_ok_and(|enters| enters) {}
    let mut names = Vec::new();
    if reader.enter_map().is_ok_and(|enters| enters) {
        while let Ok(Some(name)) = reader.key() {
            names.push(name.to_ascii_lowercase());
            if reader.need().is_err() {
                break;
            }
        }
    }
    names
}

/// A message without the dates and times before it, `2024/01/05 10:11:12`, or what syslog writes there up to `name[12]: `.
fn without_times(message: &[u8]) -> &[u8] {
    let tagged = message.windows(3).take(80).position(|letters| letters == b"]: ").map(|at| &message[at + 3..]);
    let mut rest = tagged.unwrap_or(message).trim_ascii_start();
    loop {
        let length = rest.iter().take_while(|byte| !byte.is_ascii_whitespace()).count();
        let word = &rest[..length];
        let signs = word.iter().filter(|byte| b"-/:".contains(byte)).count();
        let is_time = |byte: &u8| byte.is_ascii_digit() || b"-/:.,+TZ[]".contains(byte);
        if signs < 2 || !word.iter().all(is_time) || !word.iter().any(u8::is_ascii_digit) {
            return rest;
        }
        rest = rest[length..].trim_ascii_start();
    }
}

/// Whether a message begins with the words of an event, whatever is between them: who, how it went and what it was. Or it has
/// fields that say so, `op=read status=ok`, wherever they are.
fn has_words(message: &[u8], is_name: &dyn Fn(&str) -> bool) -> bool {
    let message = without_times(message);
    let text = String::from_utf8_lossy(&message[..message.len().min(200)]).to_ascii_lowercase();
    let fields: Vec<String> =
        text.split_whitespace().filter_map(|word| Some(word.split_once('=')?.0.to_owned())).collect();
    if has_outcome(&fields) && has_request(&fields) {
        return true;
    }
    let text = text.replace(':', " :");
    let is_part = |letter: char| letter.is_alphanumeric() || ":_-?!.".contains(letter);
    let words = text.split(|letter| !is_part(letter)).filter(|word| {
        let word = word.trim_start_matches(':');
        !word.is_empty() && !LABELS.contains(&word)
    });
    // A number of the line may stand before.
    let words: Vec<&str> = words.take(4).collect();
    words.windows(3).any(|words| {
        let [who, one, other] = [words[0], words[1], words[2]];
        let is_keyword = |word: &str| word.starts_with(':');
        let is_known = |word: &str| is_name(word.trim_start_matches(':'));
        let is_kind = |word: &str| Kind::parse(word).is_some();
        let is_number = who.bytes().all(|byte| byte.is_ascii_digit());
        is_kind(one) && (is_known(other) || is_keyword(other) && !is_kind(other))
            || is_keyword(one) && is_known(other)
            || is_known(one) && is_kind(other) && (is_number || is_keyword(one) || is_keyword(other))
    })
}
