//! Initial register values as given on the command line: `0`, `"text"`, `7=0` or `"x y"="text"`.

use super::{literal_id, literal_number};
use schism_checks::history::ColumnarHistory;
use schism_checks::history::columnar::{InternTable, InternedValue};
use std::collections::BTreeMap;
use std::fmt;

/// The value that a key holds before the first operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialValue {
    /// The key, or `None` for every key that has no initial value of its own.
    pub key: Option<InternedValue>,
    /// The initial value.
    pub value: InternedValue,
}

/// An error in the given initial values.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InitialValueError {
    /// Text follows a complete value.
    #[error("unexpected `{rest}` after the value in `{text}`")]
    TrailingInput {
        /// The whole input.
        text: String,
        /// The part after the value.
        rest: String,
    },
    /// The given text starts with a quote, but not with a complete string.
    #[error("unterminated string in `{0}`")]
    UnterminatedString(String),
    /// The key or the value is empty.
    #[error("a value is missing")]
    MissingValue,
    /// The key or the value is nil.
    #[error("nil is not a valid initial value: keys are absent by default")]
    Nil,
    /// The given word is not a value of any type.
    #[error(
        "expected an integer, true, false or a keyword, found `{0}`; write a string in double quotes, as in '\"{0}\"'"
    )]
    InvalidWord(String),
    /// The given key does not occur in the history.
    #[error("no operation accesses the key {0}")]
    UnknownKey(InternedValue),
    /// The given key was named twice.
    #[error("the key {0} has two initial values")]
    RepeatedKey(InternedValue),
    /// Several values have no key.
    #[error("more than one default initial value was given")]
    RepeatedDefault,
}

impl fmt::Display for InitialValue {
    /// Formats the value in the syntax that [`InitialValue::parse`] accepts.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let format_interned = |interned: &InternedValue| match interned {
            InternedValue::Text(text) => serde_json::Value::from(text.as_str()).to_string(),
            InternedValue::Other(spelling) => spelling.clone(),
        };
        match &self.key {
            Some(key) => write!(f, "{}={}", format_interned(key), format_interned(&self.value)),
            None => f.write_str(&format_interned(&self.value)),
        }
    }
}

impl InitialValue {
    /// Parses `VALUE` or `KEY=VALUE`. Each part is an integer, `true`, `false`, a keyword such as `:a`, or a
    /// double-quoted string.
    ///
    /// # Errors
    /// Returns an error if `text` does not match this syntax.
    pub fn parse(text: &str) -> Result<InitialValue, InitialValueError> {
        let (first, rest) = parse_scalar(text.trim())?;
        if rest.is_empty() {
            return Ok(InitialValue {
                key: None,
                value: first,
            });
        }

        let trailing = |rest: &str| InitialValueError::TrailingInput {
            text: text.to_owned(),
            rest: rest.to_owned(),
        };
        let value_text = rest.strip_prefix('=').ok_or_else(|| trailing(rest))?;
        let (value, after_value) = parse_scalar(value_text)?;
        if !after_value.is_empty() {
            return Err(trailing(after_value));
        }
        Ok(InitialValue {
            key: Some(first),
            value,
        })
    }

    /// Adds initial values to a history. A value for a specific key overrides the value for all keys.
    ///
    /// # Errors
    /// Returns an error if a key is given two values or does not occur in the history.
    pub fn apply(initial_values: &[InitialValue], columns: &mut ColumnarHistory) -> Result<(), InitialValueError> {
        let mut used_keys = columns.keys.clone();
        used_keys.sort_unstable();
        used_keys.dedup();

        let mut by_key = values_by_key(initial_values, &used_keys, &mut columns.interned)?;

        // A value without a key is the default for all other keys.
        let mut defaults = initial_values.iter().filter(|initial| initial.key.is_none());
        if let Some(initial) = defaults.next() {
            let value = value_id(&mut columns.interned, &initial.value);
            for key in used_keys {
                by_key.entry(key).or_insert(value);
            }
        }
        if defaults.next().is_some() {
            return Err(InitialValueError::RepeatedDefault);
        }

        columns.add_initial_values(&by_key.into_iter().collect::<Vec<_>>());
        Ok(())
    }
}

/// Interns the initial values that name a key, and returns their IDs by key. `used_keys` must be sorted.
fn values_by_key(
    initial_values: &[InitialValue],
    used_keys: &[u32],
    table: &mut InternTable,
) -> Result<BTreeMap<u32, u64>, InitialValueError> {
    let mut by_key: BTreeMap<u32, u64> = BTreeMap::new();
    for initial in initial_values {
        let Some(name) = &initial.key else { continue };
        let is_used = |key: &u32| used_keys.binary_search(key).is_ok();
        let Some(key) = key_id(table, name).filter(is_used) else {
            return Err(InitialValueError::UnknownKey(name.clone()));
        };

        let value = value_id(table, &initial.value);
        let earlier = by_key.insert(key, value);
        if earlier.is_some() {
            return Err(InitialValueError::RepeatedKey(name.clone()));
        }
    }
    Ok(by_key)
}

fn key_id(table: &InternTable, name: &InternedValue) -> Option<u32> {
    if let Some(id) = literal_id(name) {
        return Some(id);
    }
    let (id, _) = table.keys.iter().find(|(_, known)| *known == name)?;
    Some(*id)
}

fn value_id(table: &mut InternTable, interned: &InternedValue) -> u64 {
    literal_number(interned).unwrap_or_else(|| table.intern_value(interned.clone()))
}

/// Parses the scalar at the start of `text` and returns it with the remaining input.
fn parse_scalar(text: &str) -> Result<(InternedValue, &str), InitialValueError> {
    if text.starts_with('"') {
        let mut values = serde_json::Deserializer::from_str(text).into_iter::<String>();
        return match values.next() {
            Some(Ok(value)) => Ok((InternedValue::Text(value), &text[values.byte_offset()..])),
            _ => Err(InitialValueError::UnterminatedString(text.to_owned())),
        };
    }

    let (word, rest) = text.split_at(text.find('=').unwrap_or(text.len()));
    match word {
        "" => Err(InitialValueError::MissingValue),
        "nil" | "null" => Err(InitialValueError::Nil),
        _ if is_integer(word) || is_keyword(word) || matches!(word, "true" | "false") => {
            Ok((InternedValue::Other(word.to_owned()), rest))
        }
        _ => Err(InitialValueError::InvalidWord(word.to_owned())),
    }
}

/// Returns `true` if `word` is the canonical decimal form of an integer.
fn is_integer(word: &str) -> bool {
    let digits = word.strip_prefix('-').unwrap_or(word);
    let starts_nonzero = digits.starts_with(|first: char| matches!(first, '1'..='9'));
    word == "0" || (starts_nonzero && digits.bytes().all(|byte| byte.is_ascii_digit()))
}

fn is_keyword(word: &str) -> bool {
    let is_allowed = |letter: char| letter.is_alphanumeric() || "-_.?!/".contains(letter);
    word.strip_prefix(':')
        .is_some_and(|name| !name.is_empty() && name.chars().all(is_allowed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_typed_values() {
        let other = |literal: &str| InternedValue::Other(literal.to_owned());
        let text = |content: &str| InternedValue::Text(content.to_owned());
        let parsed = |input: &str| InitialValue::parse(input).map(|initial| (initial.key, initial.value));

        assert_eq!(parsed("0"), Ok((None, other("0"))));
        assert_eq!(parsed("-3"), Ok((None, other("-3"))));
        assert_eq!(parsed("\"5\""), Ok((None, text("5"))));
        assert_eq!(parsed("\"a=b\""), Ok((None, text("a=b"))));
        assert_eq!(parsed("7=:idle"), Ok((Some(other("7")), other(":idle"))));
        assert_eq!(parsed("\"x y\"=\"z\""), Ok((Some(text("x y")), text("z"))));
    }

    #[test]
    fn rejects_invalid_input() {
        for invalid in [
            "", "zero", "1.5", "007", "-0", "nil", "7=", "=7", "\"x", "\"x\"y", "1=2=3", "5 6", ":", "- 3",
        ] {
            InitialValue::parse(invalid).expect_err(invalid);
        }
    }

    #[test]
    fn displays_values_as_written() {
        for written in ["0", "-3", "\"5\"", "\"a b\"", "7=:idle", "\"x\"=\"z\""] {
            assert_eq!(InitialValue::parse(written).unwrap().to_string(), written);
        }
    }
}
