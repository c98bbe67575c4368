//! A parser for JSON and for the subset of [EDN](https://github.com/edn-format/edn) that histories use.
//!
//! Every JSON value is also an EDN value. Other EDN syntax is skipped correctly.

use super::FormatError;
use schism_checks::history::columnar::InternedValue;
use schism_checks::history::text_escaping::escape_control_chars;
use std::borrow::Cow;
use std::fmt;
use tiny_sort::stable::sort;

/// An EDN or JSON value. Lists are represented as vectors, since EDN treats them as equal.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edn {
    /// `nil` or `null`.
    #[default]
    Nil,
    /// `true` or `false`.
    Bool(bool),
    /// An integer.
    Integer(i64),
    /// Any other value in its source form: a symbol, character, tagged value, decimal or oversized integer. Decimals
    /// have no trailing zeros.
    Other(String),
    /// A string, such as `"text"`.
    Text(String),
    /// A keyword such as `:name`, stored without the colon.
    Keyword(String),
    /// A vector or list, such as `[1 2]` or `(1 2)`.
    Vector(Vec<Edn>),
    /// A set, such as `#{1 2}`. The elements are sorted.
    Set(Vec<Edn>),
    /// A map, such as `{:a 1}`. The entries are sorted.
    Map(Vec<(Edn, Edn)>),
}

impl Edn {
    /// Returns the value for the keyword or string key `name`, if this is a map.
    pub fn get(&self, name: &str) -> Option<&Edn> {
        let Edn::Map(entries) = self else { return None };
        entries
            .iter()
            .find(|(key, _)| key.name() == Some(name))
            .map(|(_, value)| value)
    }

    /// Returns the contents of a keyword or string. JSON uses `"append"` where EDN uses `:append`.
    pub fn name(&self) -> Option<&str> {
        match self {
            Edn::Keyword(name) | Edn::Text(name) => Some(name),
            _ => None,
        }
    }

    /// Returns `true` for a vector, set or map.
    pub(crate) fn is_collection(&self) -> bool {
        matches!(self, Edn::Vector(_) | Edn::Set(_) | Edn::Map(_))
    }

    /// Formats the value as canonical EDN. Two values have the same output if and only if they are equal.
    pub fn to_edn_string(&self) -> String {
        self.to_string()
    }

    /// Formats the value for an error message, truncated to 60 characters.
    pub(crate) fn abbreviate(&self) -> String {
        let text = self.to_edn_string();
        match text.char_indices().nth(60) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text,
        }
    }

    /// Converts the value to the form in which it is interned. The conversion keeps distinct values distinct.
    pub(crate) fn to_interned(&self) -> InternedValue {
        match self {
            Edn::Text(text) => InternedValue::Text(text.clone()),
            other => InternedValue::Other(other.to_edn_string()),
        }
    }

    /// Returns the name of a keyword, without the colon.
    pub(crate) fn keyword(&self) -> Option<&str> {
        match self {
            Edn::Keyword(name) => Some(name),
            _ => None,
        }
    }
}

impl fmt::Display for Edn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Edn::Nil => f.write_str("nil"),
            Edn::Bool(flag) => write!(f, "{flag}"),
            Edn::Integer(number) => write!(f, "{number}"),
            Edn::Other(text) => f.write_str(text),
            Edn::Text(text) => f.write_str(&format_string(text)),
            Edn::Keyword(name) => write!(f, ":{name}"),
            Edn::Vector(values) => write_sequence(f, "[", values, "]"),
            Edn::Set(values) => write_sequence(f, "#{", values, "}"),
            Edn::Map(entries) => {
                f.write_str("{")?;
                for (index, (key, value)) in entries.iter().enumerate() {
                    let separator = if index == 0 { "" } else { ", " };
                    write!(f, "{separator}{key} {value}")?;
                }
                f.write_str("}")
            }
        }
    }
}

fn write_sequence(f: &mut fmt::Formatter<'_>, opening: &str, values: &[Edn], closing: &str) -> fmt::Result {
    f.write_str(opening)?;
    for (index, value) in values.iter().enumerate() {
        let separator = if index == 0 { "" } else { " " };
        write!(f, "{separator}{value}")?;
    }
    f.write_str(closing)
}

/// Formats `text` as an EDN string on one line.
pub(super) fn format_string(text: &str) -> String {
    let escaped = text
        .replace('\\', r"\\")
        .replace('"', r#"\""#)
        .replace('\n', r"\n")
        .replace('\r', r"\r")
        .replace('\t', r"\t");
    format!("\"{}\"", escape_control_chars(&escaped))
}

/// Formats the name of an operation as a keyword, or as a string if it is not a plain word. JSON allows any name.
pub(super) fn format_name(name: &str) -> String {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-_.?!".contains(character);
    if name.starts_with(|first: char| first.is_ascii_alphabetic()) && name.chars().all(is_plain) {
        format!(":{name}")
    } else {
        format_string(name)
    }
}

/// The bound below which `f64` represents every integer exactly.
const MAX_EXACT_INTEGER: f64 = (1u64 << 53) as f64;

/// The maximum number of digits that a decimal may have while still being guaranteed a distinct `f64` value.
const MAX_EXACT_DIGITS: usize = 15;

/// The maximum nesting depth.
const MAX_DEPTH: usize = 64;

/// The maximum number of elements in one value, at all depths. An element can take 32 times as much memory as text, and
/// the checks copy single values.
const MAX_ELEMENTS: usize = 2_000_000;

/// A streaming parser for EDN or JSON values.
#[derive(Clone)]
pub(super) struct EdnReader<'a> {
    text: &'a [u8],
    offset: usize,
    /// Whether the input is JSON, in which colons are separators and `null` is nil.
    is_json: bool,
    /// The number of elements that have been read since the start of the outermost value.
    elements: usize,
    /// The current line number, starting at 1.
    pub line: usize,
}

impl<'a> EdnReader<'a> {
    pub(crate) fn new(text: &'a [u8]) -> EdnReader<'a> {
        EdnReader {
            text,
            offset: 0,
            is_json: false,
            elements: 0,
            line: 1,
        }
    }

    pub(crate) fn json(text: &'a [u8]) -> EdnReader<'a> {
        EdnReader {
            is_json: true,
            ..EdnReader::new(text)
        }
    }

    pub(crate) fn is_json(&self) -> bool {
        self.is_json
    }

    /// Skips whitespace and comments, and returns `true` if any input remains.
    pub(crate) fn has_more(&mut self) -> Result<bool, FormatError> {
        self.skip_whitespace(0)?;
        Ok(self.offset < self.text.len())
    }

    /// Returns the unread input.
    pub(crate) fn rest(&self) -> &'a [u8] {
        &self.text[self.offset..]
    }

    /// Consumes the opening brace of a map and any record tag before it. Returns `false` and consumes nothing if the
    /// next value is not a map.
    pub(crate) fn enter_map(&mut self) -> Result<bool, FormatError> {
        self.skip_whitespace(0)?;
        let start = self.clone();
        let is_set = self.rest().starts_with(b"#{");
        if self.peek() == Some(b'#') {
            self.offset += 1;
            self.token();
            self.skip_whitespace(0)?;
        }

        if is_set || self.peek() != Some(b'{') {
            *self = start;
            return Ok(false);
        }
        self.offset += 1;
        Ok(true)
    }

    /// Enters the first map of a history, which may be enclosed in a vector. Returns `false` if there is none.
    pub(crate) fn enter_first_map(&mut self) -> bool {
        self.enter_vector().and_then(|_| self.enter_map()) == Ok(true)
    }

    /// Reads the next key of the current map, or returns `None` at its end. A key that is neither a keyword nor a
    /// string yields an empty name.
    pub(crate) fn read_key(&mut self) -> Result<Option<Cow<'a, str>>, FormatError> {
        self.skip_whitespace(0)?;
        if self.peek() == Some(b'}') {
            self.offset += 1;
            return Ok(None);
        }
        self.read_name().map(|name| Some(name.unwrap_or_default()))
    }

    /// Consumes the next value and returns its contents if it is a keyword or string.
    pub(crate) fn read_name(&mut self) -> Result<Option<Cow<'a, str>>, FormatError> {
        let depth = 0;
        self.skip_whitespace(depth)?;

        // Fast path: almost all names have no escapes and can be borrowed.
        if self.peek() == Some(b':') && !self.is_json {
            self.offset += 1;
            return Ok(Some(String::from_utf8_lossy(self.token())));
        }
        if self.peek() == Some(b'"') {
            let start = self.offset + 1;
            let length = self.text[start..]
                .iter()
                .take_while(|byte| byte.is_ascii_alphanumeric())
                .count();
            let end = start + length;
            if self.text.get(end) == Some(&b'"') {
                self.offset = end + 1;
                return Ok(Some(String::from_utf8_lossy(&self.text[start..end])));
            }
        }

        Ok(match self.value(depth)? {
            Edn::Keyword(name) | Edn::Text(name) => Some(Cow::Owned(name)),
            _ => None,
        })
    }

    /// Reads the next value, or returns `None` at the end of the input.
    pub(crate) fn next(&mut self) -> Result<Option<Edn>, FormatError> {
        self.skip_whitespace(0)?;
        if self.offset == self.text.len() {
            Ok(None)
        } else {
            self.value(0).map(Some)
        }
    }

    /// Calls `visit` at the start of each top-level value. The values may be enclosed in a single vector.
    pub(crate) fn for_each_value(
        &mut self,
        mut visit: impl FnMut(&mut EdnReader<'a>) -> Result<(), FormatError>,
    ) -> Result<(), FormatError> {
        let is_enclosed = self.enter_vector()?;
        let start_line = self.line;

        while self.has_more()? {
            if is_enclosed && matches!(self.text[self.offset], b']' | b')') {
                self.offset += 1;
                return if self.has_more()? {
                    self.error("unexpected input after the end of the history")
                } else {
                    Ok(())
                };
            }
            visit(self)?;
        }

        if is_enclosed {
            return Err(FormatError::new(
                start_line,
                "the history's opening bracket is never closed",
            ));
        }
        Ok(())
    }

    /// Consumes the opening bracket of a vector or list. Returns `false` if there is none.
    pub(crate) fn enter_vector(&mut self) -> Result<bool, FormatError> {
        self.skip_whitespace(0)?;
        let enters = matches!(self.peek(), Some(b'[' | b'('));
        if enters {
            self.offset += 1;
        }
        Ok(enters)
    }

    /// Reads the next value. The end of the input is an error.
    pub(crate) fn read_value(&mut self) -> Result<Edn, FormatError> {
        self.value(0)
    }

    fn error<T>(&self, reason: &str) -> Result<T, FormatError> {
        Err(FormatError::new(self.line, reason))
    }

    fn peek(&self) -> Option<u8> {
        self.text.get(self.offset).copied()
    }

    fn next_byte(&mut self) -> Option<u8> {
        let byte = self.peek()?;
        self.offset += 1;
        if byte == b'\n' {
            self.line += 1;
        }
        Some(byte)
    }

    /// Skips whitespace, commas, comments and discarded values.
    fn skip_whitespace(&mut self, depth: usize) -> Result<(), FormatError> {
        loop {
            match self.peek() {
                Some(byte) if byte.is_ascii_whitespace() || byte == b',' || (byte == b':' && self.is_json) => {
                    self.next_byte();
                }
                Some(b';') if !self.is_json => {
                    while self.peek().is_some_and(|byte| byte != b'\n') {
                        self.offset += 1;
                    }
                }
                Some(b'#') if self.text.get(self.offset + 1) == Some(&b'_') => {
                    self.offset += 2;
                    self.value(depth + 1)?;
                }
                _ => return Ok(()),
            }
        }
    }

    /// Reads the next value, which is nested in `depth` others.
    fn value(&mut self, depth: usize) -> Result<Edn, FormatError> {
        if depth > MAX_DEPTH {
            return self.error("values are nested too deeply");
        }
        self.elements = if depth == 0 { 0 } else { self.elements + 1 };
        if self.elements > MAX_ELEMENTS {
            return self.error(&format!("a value has more than {MAX_ELEMENTS} elements"));
        }
        self.skip_whitespace(depth)?;

        match self.rest() {
            [] => self.error("unexpected end of input in the middle of a value"),
            [b'"', ..] => self.string(),
            [b'[' | b'(', ..] => self.sequence(depth).map(Edn::Vector),
            [b'{', ..] => self.map(depth),
            [b'#', b'{', ..] => self.set(depth),
            // `##NaN`, or a var such as `#'name`.
            [b'#', b'#' | b'\'', ..] => Ok(Edn::Other(String::from_utf8_lossy(self.token()).into_owned())),
            [b'#', b'<', ..] => Ok(self.unreadable_object()),
            [b'#', ..] => self.tagged_value(depth),
            [b'\\', ..] => Ok(self.character()),
            [b']' | b')' | b'}', ..] => self.error("unmatched closing bracket"),
            [b';', ..] => self.error("expected a value, found `;`"),
            _ => self.atom(),
        }
    }

    fn map(&mut self, depth: usize) -> Result<Edn, FormatError> {
        let mut values = self.sequence(depth)?.into_iter();
        let mut entries = Vec::with_capacity(values.len() / 2);
        while let Some(key) = values.next() {
            let Some(value) = values.next() else {
                return self.error("a map has a key without a value");
            };
            entries.push((key, value));
        }

        sort(&mut entries);
        Ok(Edn::Map(entries))
    }

    fn set(&mut self, depth: usize) -> Result<Edn, FormatError> {
        self.offset += 1;
        let mut elements = self.sequence(depth)?;
        sort(&mut elements);
        Ok(Edn::Set(elements))
    }

    /// Reads an object as old versions of Clojure print it, such as `#<Exception java.net.ConnectException: refused>`.
    fn unreadable_object(&mut self) -> Edn {
        let length = self
            .rest()
            .iter()
            .take_while(|byte| !matches!(byte, b'>' | b'\n'))
            .count();
        let object = String::from_utf8_lossy(&self.rest()[..length]).into_owned();

        self.offset += length;
        if self.peek() == Some(b'>') {
            self.offset += 1;
        }
        Edn::Other(object)
    }

    fn tagged_value(&mut self, depth: usize) -> Result<Edn, FormatError> {
        self.offset += 1;
        let tag = String::from_utf8_lossy(self.token()).into_owned();
        Ok(match self.value(depth + 1)? {
            // Ignore the tag of a record.
            record @ (Edn::Vector(_) | Edn::Set(_) | Edn::Map(_)) => record,
            value => Edn::Other(format!("#{tag} {}", value.to_edn_string())),
        })
    }

    /// Reads a character literal, which may be a bracket.
    fn character(&mut self) -> Edn {
        let start = self.offset;
        self.offset = (start + 2).min(self.text.len());
        self.token();
        Edn::Other(String::from_utf8_lossy(&self.text[start..self.offset]).into_owned())
    }

    /// Reads the values between the bracket at the current offset and its closing bracket.
    fn sequence(&mut self, depth: usize) -> Result<Vec<Edn>, FormatError> {
        let opened = self.next_byte();
        let line = self.line;
        let closing = match opened {
            Some(b'[') => b']',
            Some(b'(') => b')',
            _ => b'}',
        };

        // Most sequences are pairs, and a long history has millions of them.
        let mut values = Vec::with_capacity(2);
        loop {
            self.skip_whitespace(depth)?;
            match self.peek() {
                Some(byte) if byte == closing => {
                    self.offset += 1;
                    values.shrink_to_fit();
                    return Ok(values);
                }
                None => {
                    return Err(FormatError::new(
                        line,
                        "the bracket opened on this line is never closed",
                    ));
                }
                Some(_) => values.push(self.value(depth + 1)?),
            }
        }
    }

    /// Reads the string whose opening quote is at the current offset.
    fn string(&mut self) -> Result<Edn, FormatError> {
        let line = self.line;
        self.next_byte();

        let mut bytes = Vec::new();
        loop {
            match self.next_byte() {
                Some(b'"') => break,
                Some(b'\\') => match self.next_byte() {
                    Some(b'n') => bytes.push(b'\n'),
                    Some(b't') => bytes.push(b'\t'),
                    Some(b'r') => bytes.push(b'\r'),
                    Some(b'b') => bytes.push(b'\x08'),
                    Some(b'f') => bytes.push(b'\x0c'),
                    Some(byte @ (b'"' | b'\\' | b'/')) => bytes.push(byte),
                    Some(b'u') => {
                        let character = self.unicode_escape().ok_or_else(|| {
                            FormatError::new(line, "invalid `\\u` escape: expected four digits in hexadecimal")
                        })?;
                        bytes.extend(character.encode_utf8(&mut [0; 4]).as_bytes());
                    }
                    // Other escapes only need to stay distinct from each other.
                    Some(byte) => bytes.extend([b'\\', byte]),
                    None => return Err(FormatError::new(line, "the string opened on this line is never closed")),
                },
                Some(byte) => bytes.push(byte),
                None => return Err(FormatError::new(line, "the string opened on this line is never closed")),
            }
        }

        match String::from_utf8(bytes) {
            Ok(text) => Ok(Edn::Text(text)),
            Err(_) => Err(FormatError::new(line, "a string is not valid UTF-8")),
        }
    }

    /// Decodes an escape such as `\u00e9` after its `\u` prefix. Characters beyond 16 bits are UTF-16 surrogate pairs.
    fn unicode_escape(&mut self) -> Option<char> {
        const HIGH_SURROGATES: std::ops::Range<u16> = 0xd800..0xdc00;

        let first = self.code_unit()?;
        if !HIGH_SURROGATES.contains(&first) || !self.rest().starts_with(b"\\u") {
            return char::from_u32(first.into());
        }

        self.offset += 2;
        let second = self.code_unit()?;
        char::decode_utf16([first, second]).next()?.ok()
    }

    /// Reads four hexadecimal digits.
    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.rest().get(..4)?;
        if !digits.iter().all(u8::is_ascii_hexdigit) {
            return None;
        }

        self.offset += 4;
        u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    }

    fn token(&mut self) -> &'a [u8] {
        let start = self.offset;
        let ends = |byte: &u8| match byte {
            b',' | b';' | b'"' | b'[' | b']' | b'(' | b')' | b'{' | b'}' => true,
            b':' => self.is_json,
            _ => byte.is_ascii_whitespace(),
        };
        while self.text.get(self.offset).is_some_and(|byte| !ends(byte)) {
            self.offset += 1;
        }
        &self.text[start..self.offset]
    }

    /// Reads a value that is a single token: a constant, a number, a keyword or a symbol.
    fn atom(&mut self) -> Result<Edn, FormatError> {
        let Ok(token) = std::str::from_utf8(self.token()) else {
            return self.error("a token is not valid UTF-8");
        };
        let number = token.strip_prefix('+').unwrap_or(token);
        let is_number = number
            .trim_start_matches('-')
            .starts_with(|first: char| first.is_ascii_digit());

        Ok(match token {
            "nil" => Edn::Nil,
            "null" if self.is_json => Edn::Nil,
            "true" => Edn::Bool(true),
            "false" => Edn::Bool(false),
            _ if is_number => {
                // The suffix `N` marks an integer of arbitrary precision.
                let number = number.strip_suffix('N').unwrap_or(number);
                number.parse().map_or_else(|_| self.decimal(number), Edn::Integer)
            }
            _ => match token.strip_prefix(':') {
                Some(name) => Edn::Keyword(name.to_owned()),
                None => Edn::Other(token.to_owned()),
            },
        })
    }

    /// Normalizes a number that is not an `i64` literal: `0.10` becomes `0.1`, and in JSON `1.0` becomes `1`.
    fn decimal(&self, number: &str) -> Edn {
        let digits = number.split(['e', 'E']).next().unwrap_or(number).trim_end_matches('0');
        let is_exact = digits.bytes().filter(u8::is_ascii_digit).count() <= MAX_EXACT_DIGITS;
        let is_decimal = number.contains(['.', 'e', 'E']) && is_exact;

        match number.parse::<f64>() {
            Ok(value) if is_decimal && self.is_json && value.fract() == 0.0 && value.abs() < MAX_EXACT_INTEGER => {
                Edn::Integer(value as i64)
            }
            Ok(value) if is_decimal && value.is_finite() => Edn::Other(format!("{value:?}")),
            _ => Edn::Other(number.to_owned()),
        }
    }
}
