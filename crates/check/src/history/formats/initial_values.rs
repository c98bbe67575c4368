//! Initial register values as given on the command line: `0`, `"text"`, `7=0` or `"x y"="text"`.

use super::literal_number;
use crate::history::ColumnarHistory;
use crate::history::columnar::{InternTable, InternedValue};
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
#[error("{0}")]
pub struct InitialValueError(pub String);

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
        let Some(value) = rest.strip_prefix('=') else {
            return Err(InitialValueError(format!(
                "unexpected `{rest}` after the value in `{text}`"
            )));
        };
        match parse_scalar(value)? {
            (value, "") => Ok(InitialValue {
                key: Some(first),
                value,
            }),
            (_, rest) => Err(InitialValueError(format!(
                "unexpected `{rest}` after the value in `{text}`"
            ))),
        }
    }

    /// Adds initial values to a history. A value for a specific key overrides the value for all keys.
    ///
    /// # Errors
    /// Returns an error if a key is given two values or does not occur in the history.
    pub fn apply(initial_values: &[InitialValue], columns: &mut ColumnarHistory) -> Result<(), InitialValueError> {
        let mut keys = columns.keys.clone();
        keys.sort_unstable();
        keys.dedup();
        let mut by_key: BTreeMap<u32, u64> = BTreeMap::new();
        for (initial, interned) in initial_values
            .iter()
            .filter_map(|initial| Some((initial, initial.key.as_ref()?)))
        {
            let key = literal_number(interned)
                .and_then(|number| u32::try_from(number).ok())
                .filter(|key| *key < 1 << 31);
            let interned_key = || {
                columns
                    .interned
                    .keys
                    .iter()
                    .find(|(_, known)| *known == interned)
                    .map(|(key, _)| *key)
            };
            let Some(key) = key.or_else(interned_key).filter(|key| keys.binary_search(key).is_ok()) else {
                return Err(InitialValueError(format!("no operation accesses the key {interned}")));
            };
            let value = value_id(&mut columns.interned, &initial.value);
            if by_key.insert(key, value).is_some() {
                return Err(InitialValueError(format!("the key {interned} has two initial values")));
            }
        }
        let mut defaults = initial_values.iter().filter(|initial| initial.key.is_none());
        if let Some(initial) = defaults.next() {
            let value = value_id(&mut columns.interned, &initial.value);
            keys.iter().for_each(|key| {
                by_key.entry(*key).or_insert(value);
            });
        }
        if defaults.next().is_some() {
            return Err(InitialValueError(
                "more than one default initial value was given".to_owned(),
            ));
        }
        columns.add_initial_values(&by_key.into_iter().collect::<Vec<_>>());
        Ok(())
    }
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
            _ => Err(InitialValueError(format!("unterminated string in `{text}`"))),
        };
    }
    let (word, rest) = text.split_at(text.find('=').unwrap_or(text.len()));
    let digits = word.strip_prefix('-').unwrap_or(word);
    let is_integer = digits == "0" && word == digits
        || digits.starts_with(|first: char| matches!(first, '1'..='9'))
            && digits.bytes().all(|byte| byte.is_ascii_digit());
    let is_keyword = word.strip_prefix(':').is_some_and(|name| {
        !name.is_empty()
            && name
                .chars()
                .all(|letter| letter.is_alphanumeric() || "-_.?!/".contains(letter))
    });
    match word {
        "" => Err(InitialValueError("a value is missing".to_owned())),
        "nil" | "null" => Err(InitialValueError(
            "nil is not a valid initial value: keys are absent by default".to_owned(),
        )),
        _ if is_integer || is_keyword || matches!(word, "true" | "false") => {
            Ok((InternedValue::Other(word.to_owned()), rest))
        }
        _ => Err(InitialValueError(format!(
            "expected an integer, true, false or a keyword, found `{word}`; write a string in double quotes, as \
             in '\"{word}\"'"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_typed_values_and_rejects_invalid_input() {
        let other = |text: &str| InternedValue::Other(text.to_owned());
        let text = |text: &str| InternedValue::Text(text.to_owned());
        let parsed = |text: &str| InitialValue::parse(text).map(|initial| (initial.key, initial.value));
        assert_eq!(parsed("0"), Ok((None, other("0"))));
        assert_eq!(parsed("-3"), Ok((None, other("-3"))));
        assert_eq!(parsed("\"5\""), Ok((None, text("5"))));
        assert_eq!(parsed("\"a=b\""), Ok((None, text("a=b"))));
        assert_eq!(parsed("7=:idle"), Ok((Some(other("7")), other(":idle"))));
        assert_eq!(parsed("\"x y\"=\"z\""), Ok((Some(text("x y")), text("z"))));
        for invalid in [
            "", "zero", "1.5", "007", "-0", "nil", "7=", "=7", "\"x", "\"x\"y", "1=2=3", "5 6", ":", "- 3",
        ] {
            InitialValue::parse(invalid).expect_err(invalid);
        }
        for written in ["0", "-3", "\"5\"", "\"a b\"", "7=:idle", "\"x\"=\"z\""] {
            assert_eq!(InitialValue::parse(written).unwrap().to_string(), written);
        }
    }
}
