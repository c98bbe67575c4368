//! The part of EDN (github.com/edn-format/edn) that histories use, and JSON, whose values are all values of EDN. The rest
//! is skipped correctly.

use super::FormatError;
use crate::history::columns::Label;
use crate::sort::ColdSort;
use std::borrow::Cow;

/// A value of EDN or JSON. Lists count as vectors, to which they are equal.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edn {
    /// `nil`, `null`.
    #[default]
    Nil,
    /// `true`, `false`.
    Flag(bool),
    /// A whole number.
    Integer(i64),
    /// Anything else, as written: symbols, characters, tagged values, numbers that are too big. Fractions have no zeros at the
    /// end.
    Other(String),
    /// `"text"`.
    Text(String),
    /// `:name`, without the colon.
    Keyword(String),
    /// `[1 2]` and `(1 2)`.
    Vector(Vec<Edn>),
    /// `#{1 2}`, sorted: the order in which it is written means nothing.
    Set(Vec<Edn>),
    /// `{:a 1}`, sorted as well.
    Map(Vec<(Edn, Edn)>),
}

impl Edn {
    /// The value of a key in a map, which may be a keyword or, as in JSON, a text.
    pub fn get(&self, name: &str) -> Option<&Edn> {
        let Edn::Map(entries) = self else { return None };
        entries.iter().find(|(key, _)| key.name() == Some(name)).map(|(_, value)| value)
    }

    /// The name of a keyword, or a text: JSON writes `"append"` for EDN's `:append`.
    pub fn name(&self) -> Option<&str> {
        match self {
            Edn::Keyword(name) | Edn::Text(name) => Some(name),
            _ => None,
        }
    }

    /// Whether it contains other values.
    pub(crate) fn is_collection(&self) -> bool {
        matches!(self, Edn::Vector(_) | Edn::Set(_) | Edn::Map(_))
    }

    /// A value's spelling. Different values have different spellings, and equal ones have one.
    pub fn spelt(&self) -> String {
        match self {
            Edn::Nil => "nil".to_owned(),
            Edn::Flag(flag) => flag.to_string(),
            Edn::Integer(number) => number.to_string(),
            Edn::Other(text) => text.clone(),
            Edn::Text(text) => format!("{text:?}"),
            Edn::Keyword(name) => format!(":{name}"),
            Edn::Vector(values) => format!("[{}]", values.iter().map(Edn::spelt).collect::<Vec<_>>().join(" ")),
            Edn::Set(values) => format!("#{{{}}}", values.iter().map(Edn::spelt).collect::<Vec<_>>().join(" ")),
            Edn::Map(entries) => {
                let entries = entries.iter().map(|(key, value)| format!("{} {}", key.spelt(), value.spelt()));
                format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
            }
        }
    }

    /// The value as a label, which differs from the labels of all other values.
    pub(crate) fn label(&self) -> Label {
        match self {
            Edn::Text(text) => Label::Text(text.clone()),
            other => Label::Other(other.spelt()),
        }
    }

    /// The name of a keyword, without colon.
    pub(crate) fn keyword(&self) -> Option<&str> {
        match self {
            Edn::Keyword(name) => Some(name),
            _ => None,
        }
    }
}

/// Below this every whole number is a floating-point number of its own.
const EXACT: f64 = (1u64 << 53) as f64;

/// Decimal numbers of so many digits are different floating-point numbers.
const EXACT_DIGITS: usize = 15;

/// Deeper nesting than this is refused.
const DEEPEST: usize = 64;

/// Reads values from text, one after another.
pub(super) struct Reader<'a> {
    text: &'a [u8],
    at: usize,
    /// Whether the text is JSON: then colons and commas only separate, and `null` is nil.
    is_json: bool,
    /// The line being read, from 1.
    pub line: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(text: &'a [u8]) -> Reader<'a> {
        Reader { text, at: 0, is_json: false, line: 1 }
    }

    pub(crate) fn json(text: &'a [u8]) -> Reader<'a> {
        Reader { is_json: true, ..Reader::new(text) }
    }

    /// Skips white space and comments; returns whether a value follows.
    pub(crate) fn has_more(&mut self) -> Result<bool, FormatError> {
        self.blank(0)?;
        Ok(self.at < self.text.len())
    }

    /// What has not been read yet.
    pub(crate) fn rest(&self) -> &'a [u8] {
        &self.text[self.at..]
    }

    /// Steps into a map, past a record's tag. Returns whether there was one; if not, nothing is read.
    pub(crate) fn enter_map(&mut self) -> Result<bool, FormatError> {
        self.blank(0)?;
        let (at, line) = (self.at, self.line);
        if self.text.get(self.at) == Some(&b'#') {
            self.at += 1;
            self.word();
            self.blank(0)?;
        }
        let enters = self.text.get(self.at) == Some(&b'{') && self.text.get(at..at + 2) != Some(b"#{");
        if enters {
            self.at += 1;
        } else {
            (self.at, self.line) = (at, line);
        }
        Ok(enters)
    }

    /// The next key of the map entered, if it is a keyword or a text; an empty name for any other. `None` at its end.
    pub(crate) fn key(&mut self) -> Result<Option<Cow<'a, str>>, FormatError> {
        self.blank(0)?;
        if self.text.get(self.at) == Some(&b'}') {
            self.at += 1;
            return Ok(None);
        }
        self.name().map(|name| Some(name.unwrap_or_default()))
    }

    /// The next value, if it is a keyword or a text. It is read in any case.
    pub(crate) fn name(&mut self) -> Result<Option<Cow<'a, str>>, FormatError> {
        self.blank(0)?;
        // Nearly all are plain, and need no copy.
        if let (Some(b':'), false) = (self.text.get(self.at), self.is_json) {
            self.at += 1;
            return Ok(Some(String::from_utf8_lossy(self.word())));
        }
        if self.text.get(self.at) == Some(&b'"') {
            let begin = self.at + 1;
            let length = self.text[begin..].iter().take_while(|byte| byte.is_ascii_alphanumeric()).count();
            if self.text.get(begin + length) == Some(&b'"') {
                self.at = begin + length + 1;
                return Ok(Some(String::from_utf8_lossy(&self.text[begin..begin + length])));
            }
        }
        Ok(match self.value(0)? {
            Edn::Keyword(name) | Edn::Text(name) => Some(Cow::Owned(name)),
            _ => None,
        })
    }

    /// The next value; `None` at the end of the text.
    pub(crate) fn next(&mut self) -> Result<Option<Edn>, FormatError> {
        self.blank(0)?;
        if self.at == self.text.len() { Ok(None) } else { self.value(0).map(Some) }
    }

    /// Calls `take` at the beginning of each value of a history, whose values come one after another or all in one vector.
    pub(crate) fn each(
        &mut self,
        mut take: impl FnMut(&mut Reader<'a>) -> Result<(), FormatError>,
    ) -> Result<(), FormatError> {
        let within = self.enter()?;
        let begun = self.line;
        while self.has_more()? {
            if within && matches!(self.text[self.at], b']' | b')') {
                self.at += 1;
                return if self.has_more()? { self.error("something follows the history") } else { Ok(()) };
            }
            take(self)?;
        }
        if within {
            return Err(FormatError::new(begun, "the history begins with a bracket here, which is never closed"));
        }
        Ok(())
    }

    /// Steps into a vector or list. Returns whether there was one.
    pub(crate) fn enter(&mut self) -> Result<bool, FormatError> {
        self.blank(0)?;
        let enters = matches!(self.text.get(self.at), Some(b'[' | b'('));
        self.at += usize::from(enters);
        Ok(enters)
    }

    /// The next value, which must be there.
    pub(crate) fn need(&mut self) -> Result<Edn, FormatError> {
        self.value(0)
    }

    fn error<T>(&self, reason: impl Into<String>) -> Result<T, FormatError> {
        Err(FormatError::new(self.line, reason))
    }

    fn step(&mut self) -> Option<u8> {
        let byte = *self.text.get(self.at)?;
        self.at += 1;
        self.line += usize::from(byte == b'\n');
        Some(byte)
    }

    /// Skips white space, commas, comments and discarded values.
    fn blank(&mut self, depth: usize) -> Result<(), FormatError> {
        loop {
            match self.text.get(self.at) {
                Some(byte) if byte.is_ascii_whitespace() || *byte == b',' || *byte == b':' && self.is_json => {
                    self.step();
                }
                Some(b';') if !self.is_json => {
                    while self.text.get(self.at).is_some_and(|byte| *byte != b'\n') {
                        self.at += 1;
                    }
                }
                Some(b'#') if self.text.get(self.at + 1) == Some(&b'_') => {
                    self.at += 2;
                    self.value(depth + 1)?;
                }
                _ => return Ok(()),
            }
        }
    }

    fn value(&mut self, depth: usize) -> Result<Edn, FormatError> {
        if depth > DEEPEST {
            return self.error("values are nested too deeply");
        }
        self.blank(depth)?;
        match self.text.get(self.at) {
            None => self.error("the text ends in the middle of a value"),
            Some(b'"') => self.text(),
            Some(b'[' | b'(') => self.sequence(depth).map(Edn::Vector),
            Some(b'{') => {
                let entries = self.sequence(depth)?;
                if entries.len() % 2 == 1 {
                    return self.error("a map has a key without a value");
                }
                let mut entries = entries.into_iter();
                let pair = || Some((entries.next()?, entries.next()?));
                let mut entries: Vec<(Edn, Edn)> = std::iter::from_fn(pair).collect();
                entries.cold_sort();
                Ok(Edn::Map(entries))
            }
            Some(b'#') if self.text.get(self.at + 1) == Some(&b'{') => {
                self.at += 1;
                let mut elements = self.sequence(depth)?;
                elements.cold_sort();
                Ok(Edn::Set(elements))
            }
            // `##NaN`, and `#'name`, which is a variable's name.
            Some(b'#') if matches!(self.text.get(self.at + 1), Some(b'#' | b'\'')) => {
                Ok(Edn::Other(String::from_utf8_lossy(self.word()).into_owned()))
            }
            // Old Clojures print `#<Exception java.net.ConnectException: refused>`, which nothing can read.
            Some(b'#') if self.text.get(self.at + 1) == Some(&b'<') => {
                let length = self.rest().iter().take_while(|byte| !matches!(byte, b'>' | b'\n')).count();
                let object = String::from_utf8_lossy(&self.rest()[..length]).into_owned();
                self.at += length + usize::from(self.text.get(self.at + length) == Some(&b'>'));
                Ok(Edn::Other(object))
            }
            Some(b'#') => {
                self.at += 1;
                let tag = String::from_utf8_lossy(self.word()).into_owned();
                Ok(match self.value(depth + 1)? {
                    // A record's tag adds nothing to its shape.
                    record @ (Edn::Vector(_) | Edn::Set(_) | Edn::Map(_)) => record,
                    value => Edn::Other(format!("#{tag} {}", value.spelt())),
                })
            }
            // A character, which may be a bracket.
            Some(b'\\') => {
                let begin = self.at;
                self.at = (begin + 2).min(self.text.len());
                self.word();
                Ok(Edn::Other(String::from_utf8_lossy(&self.text[begin..self.at]).into_owned()))
            }
            Some(b']' | b')' | b'}') => self.error("a closing bracket without an opening one"),
            Some(b';') => self.error("a `;` where a value should be"),
            Some(_) => self.atom(),
        }
    }

    fn sequence(&mut self, depth: usize) -> Result<Vec<Edn>, FormatError> {
        let (opened, line) = (self.step(), self.line);
        let closing = match opened {
            Some(b'[') => b']',
            Some(b'(') => b')',
            _ => b'}',
        };
        // Most are pairs, and a long history has millions.
        let mut values = Vec::with_capacity(2);
        loop {
            self.blank(depth)?;
            match self.text.get(self.at) {
                Some(byte) if *byte == closing => {
                    self.at += 1;
                    return Ok(values);
                }
                None => return Err(FormatError::new(line, "a bracket is opened here and never closed")),
                Some(_) => values.push(self.value(depth + 1)?),
            }
        }
    }

    fn text(&mut self) -> Result<Edn, FormatError> {
        let line = self.line;
        self.step();
        let mut bytes = Vec::new();
        loop {
            match self.step() {
                Some(b'"') => break,
                Some(b'\\') => match self.step() {
                    Some(b'n') => bytes.push(b'\n'),
                    Some(b't') => bytes.push(b'\t'),
                    Some(b'r') => bytes.push(b'\r'),
                    Some(byte @ (b'"' | b'\\' | b'/')) => bytes.push(byte),
                    Some(b'u') => {
                        let letter = self.escaped().ok_or_else(|| {
                            FormatError::new(line, "a string has a `\\u` without the four digits of a letter")
                        })?;
                        bytes.extend(letter.encode_utf8(&mut [0; 4]).as_bytes());
                    }
                    // Other escapes only need to stay distinct from each other.
                    Some(byte) => bytes.extend([b'\\', byte]),
                    None => return Err(FormatError::new(line, "a string is opened here and never closed")),
                },
                Some(byte) => bytes.push(byte),
                None => return Err(FormatError::new(line, "a string is opened here and never closed")),
            }
        }
        match String::from_utf8(bytes) {
            Ok(text) => Ok(Edn::Text(text)),
            Err(_) => Err(FormatError::new(line, "a string is not valid UTF-8")),
        }
    }

    /// The letter of a `\u00e9`, whose `\u` has been read. Letters beyond 16 bits are two of them, as in UTF-16.
    fn escaped(&mut self) -> Option<char> {
        let digits = |text: &[u8]| {
            let digits = text.get(..4).filter(|digits| digits.iter().all(u8::is_ascii_hexdigit))?;
            u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
        };
        let first = digits(self.rest())?;
        self.at += 4;
        let second = self.rest().strip_prefix(b"\\u").and_then(digits);
        let second = second.filter(|_| (0xd800..0xdc00).contains(&first));
        self.at += if second.is_some() { 6 } else { 0 };
        char::decode_utf16([first].into_iter().chain(second)).next()?.ok()
    }

    fn word(&mut self) -> &'a [u8] {
        let begin = self.at;
        let ends =
            |byte: &u8| byte.is_ascii_whitespace() || b",;\"[](){}".contains(byte) || self.is_json && *byte == b':';
        while self.text.get(self.at).is_some_and(|byte| !ends(byte)) {
            self.at += 1;
        }
        &self.text[begin..self.at]
    }

    fn atom(&mut self) -> Result<Edn, FormatError> {
        let Ok(word) = std::str::from_utf8(self.word()) else {
            return self.error("a word is not valid UTF-8");
        };
        let number = word.strip_prefix('+').unwrap_or(word);
        let numeric = number.trim_start_matches('-').starts_with(|first: char| first.is_ascii_digit());
        Ok(match word {
            "nil" => Edn::Nil,
            "null" if self.is_json => Edn::Nil,
            "true" => Edn::Flag(true),
            "false" => Edn::Flag(false),
            _ if numeric => {
                let number = number.strip_suffix('N').unwrap_or(number);
                number.parse().map_or_else(|_| self.fraction(number), Edn::Integer)
            }
            _ => match word.strip_prefix(':') {
                Some(name) => Edn::Keyword(name.to_owned()),
                None => Edn::Other(word.to_owned()),
            },
        })
    }

    /// A number that is no small whole one. `0.10` is `0.1`, and in JSON `1.0` is `1`.
    fn fraction(&self, number: &str) -> Edn {
        let digits = number.split(['e', 'E']).next().unwrap_or(number).trim_end_matches('0');
        let is_exact = digits.bytes().filter(u8::is_ascii_digit).count() <= EXACT_DIGITS;
        let is_decimal = number.contains(['.', 'e', 'E']) && is_exact;
        match number.parse::<f64>() {
            Ok(value) if is_decimal && self.is_json && value.fract() == 0.0 && value.abs() < EXACT => {
                Edn::Integer(value as i64)
            }
            Ok(value) if is_decimal && value.is_finite() => Edn::Other(format!("{value:?}")),
            _ => Edn::Other(number.to_owned()),
        }
    }
}
