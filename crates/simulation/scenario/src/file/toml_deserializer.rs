//! Deserializes parsed TOML, with errors that keep their structure.
//!
//! The deserializer of the `toml` crate reduces an error to a message, which is not enough to suggest a name.

use serde::de::value::MapAccessDeserializer;
use serde::de::{self, Deserialize, DeserializeSeed, Error as _, Expected, IntoDeserializer, Unexpected, Visitor};
use std::fmt;
use std::ops::Range;
use toml::Spanned;
use toml::de::{DeArray, DeString, DeTable, DeValue};

/// A mismatch between a TOML value and the type that it is read as.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct TypeError {
    pub message: String,
    pub kind: TypeErrorKind,
    /// The byte range of the innermost key or value that contains the error, unless that is the outermost value.
    pub span: Option<Range<usize>>,
}

#[derive(Debug)]
pub(crate) enum TypeErrorKind {
    /// The name of a field or variant is not one of the allowed names.
    UnknownName(String, &'static [&'static str]),
    /// Like `UnknownName`, for a variant whose field the message does not name yet.
    UnknownVariant(String, &'static [&'static str]),
    MissingField(&'static str),
    NotAList,
    /// A string, such as `"5s"`, in place of a number.
    QuotedNumber,
    Other,
}

impl TypeError {
    /// Adds the innermost field to the message about an unknown variant.
    fn in_field(mut self, field: &str) -> TypeError {
        if let TypeErrorKind::UnknownVariant(name, allowed) = self.kind {
            self.message += &format!(" for `{field}`");
            self.kind = TypeErrorKind::UnknownName(name, allowed);
        }
        self
    }
}

/// Describes one of Rust's numeric types for a reader who does not know them.
fn describe_number(rust_type: &str) -> Option<&'static str> {
    match rust_type {
        "u8" => Some("an integer from 0 to 255"),
        "u16" => Some("an integer from 0 to 65535"),
        "u32" => Some("an integer from 0 to 4294967295"),
        "u64" | "usize" => Some("a non-negative integer"),
        "i32" | "i64" => Some("an integer"),
        "f64" => Some("a number"),
        _ => None,
    }
}

/// Returns the error for a value that is not what was `expected`.
fn mismatch(problem: &str, found: Unexpected, expected: &dyn Expected) -> TypeError {
    let expected = expected.to_string();
    let number = describe_number(&expected);
    let kind = match (number, found) {
        (Some(_), Unexpected::Str(_)) => TypeErrorKind::QuotedNumber,
        _ => TypeErrorKind::Other,
    };
    TypeError {
        message: format!("{problem}: {found}, expected {}", number.unwrap_or(&expected)),
        kind,
        span: None,
    }
}

impl de::Error for TypeError {
    fn invalid_type(found: Unexpected, expected: &dyn Expected) -> TypeError {
        mismatch("invalid type", found, expected)
    }

    fn invalid_value(found: Unexpected, expected: &dyn Expected) -> TypeError {
        mismatch("invalid value", found, expected)
    }

    fn custom<T: fmt::Display>(message: T) -> TypeError {
        TypeError {
            message: message.to_string(),
            kind: TypeErrorKind::Other,
            span: None,
        }
    }

    fn unknown_field(name: &str, allowed: &'static [&'static str]) -> TypeError {
        let kind = TypeErrorKind::UnknownName(name.to_owned(), allowed);
        TypeError {
            message: format!("unknown field `{name}`"),
            kind,
            span: None,
        }
    }

    fn unknown_variant(name: &str, allowed: &'static [&'static str]) -> TypeError {
        TypeError {
            message: format!("unknown value `{name}`"),
            kind: TypeErrorKind::UnknownVariant(name.to_owned(), allowed),
            span: None,
        }
    }

    fn missing_field(name: &'static str) -> TypeError {
        TypeError {
            message: format!("missing field `{name}`"),
            kind: TypeErrorKind::MissingField(name),
            span: None,
        }
    }
}

/// A deserializer for a value or a key. It reads a date or time as a string.
pub(crate) struct ValueDeserializer<'i>(pub Spanned<DeValue<'i>>);

/// Deserializes an element, a key or a value. An error without a location gets that of `child`.
fn deserialize_child<'de, S: DeserializeSeed<'de>>(
    seed: S,
    child: Spanned<DeValue<'_>>,
) -> Result<S::Value, TypeError> {
    let span = child.span();
    seed.deserialize(ValueDeserializer(child)).map_err(|error| TypeError {
        span: error.span.or(Some(span)),
        ..error
    })
}

/// The remaining elements of an array.
struct Elements<'i>(<DeArray<'i> as IntoIterator>::IntoIter);

impl<'de> de::SeqAccess<'de> for Elements<'_> {
    type Error = TypeError;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, TypeError> {
        let Some(element) = self.0.next() else { return Ok(None) };
        deserialize_child(seed, element).map(Some)
    }
}

fn visit_array<'de, V: Visitor<'de>>(array: DeArray<'_>, visitor: V) -> Result<V::Value, TypeError> {
    let length = array.len();
    let mut elements = Elements(array.into_iter());
    let value = visitor.visit_seq(&mut elements)?;

    // The visitor of a pair, such as a range, stops after two elements.
    let surplus = elements.0.count();
    if surplus > 0 {
        let expected = length - surplus;
        return Err(TypeError::custom(format!(
            "expected {expected} elements, found {length}"
        )));
    }
    Ok(value)
}

/// The entries of a table.
struct Entries<'i> {
    remaining: <DeTable<'i> as IntoIterator>::IntoIter,
    /// The entry of which only the key has been read.
    current: Option<(DeString<'i>, Spanned<DeValue<'i>>)>,
}

impl<'i> Entries<'i> {
    fn new(table: DeTable<'i>) -> Entries<'i> {
        Entries {
            remaining: table.into_iter(),
            current: None,
        }
    }
}

impl<'de> de::MapAccess<'de> for Entries<'_> {
    type Error = TypeError;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, TypeError> {
        let Some((key, value)) = self.remaining.next() else {
            return Ok(None);
        };
        self.current = Some((key.get_ref().clone(), value));

        let key = Spanned::new(key.span(), DeValue::String(key.into_inner()));
        deserialize_child(seed, key).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, TypeError> {
        let (key, value) = self.current.take().expect("a key should precede each value");
        deserialize_child(seed, value).map_err(|error| error.in_field(&key))
    }
}

impl<'de> de::Deserializer<'de> for ValueDeserializer<'_> {
    type Error = TypeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypeError> {
        match self.0.into_inner() {
            DeValue::String(text) => visitor.visit_str(&text),
            DeValue::Integer(number) => match i64::from_str_radix(number.as_str(), number.radix()) {
                Ok(number) => visitor.visit_i64(number),
                Err(_) => u64::from_str_radix(number.as_str(), number.radix())
                    .map_err(|_| TypeError::custom("the integer does not fit in 64 bits"))
                    .and_then(|number| visitor.visit_u64(number)),
            },
            DeValue::Float(number) => number
                .as_str()
                .parse()
                .map_err(TypeError::custom)
                .and_then(|number| visitor.visit_f64(number)),
            DeValue::Boolean(value) => visitor.visit_bool(value),
            DeValue::Datetime(time) => visitor.visit_str(&time.to_string()),
            DeValue::Array(array) => visit_array(array, visitor),
            DeValue::Table(table) => visitor.visit_map(Entries::new(table)),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypeError> {
        let is_list = self.0.get_ref().is_array();
        let result = self.deserialize_any(visitor);
        result.map_err(|error| {
            if is_list {
                error
            } else {
                TypeError {
                    kind: TypeErrorKind::NotAList,
                    ..error
                }
            }
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypeError> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, TypeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, TypeError> {
        match self.0.into_inner() {
            DeValue::String(name) => visitor.visit_enum(name.as_ref().into_deserializer()),
            DeValue::Table(table) if table.len() == 1 => {
                visitor.visit_enum(MapAccessDeserializer::new(Entries::new(table)))
            }
            _ => Err(TypeError::custom("expected a string, or a table with one entry")),
        }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct tuple tuple_struct
        map struct identifier ignored_any
    }
}

/// Deserializes a value that is either a number or a table. Unlike an untagged enum, this keeps an error within the
/// table, and its location.
///
/// # Errors
/// Returns an error that says what is `expected` if the value is neither.
pub fn number_or_table<'de, D: de::Deserializer<'de>, N: Deserialize<'de>, T: Deserialize<'de>, R>(
    deserializer: D,
    expected: &'static str,
    from_number: fn(N) -> R,
    from_table: fn(T) -> R,
) -> Result<R, D::Error> {
    deserializer.deserialize_any(NumberOrTable {
        expected,
        from_number,
        from_table,
    })
}

struct NumberOrTable<N, T, R> {
    expected: &'static str,
    from_number: fn(N) -> R,
    from_table: fn(T) -> R,
}

impl<'de, N: Deserialize<'de>, T: Deserialize<'de>, R> Visitor<'de> for NumberOrTable<N, T, R> {
    type Value = R;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.expected)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<R, E> {
        N::deserialize(number.into_deserializer()).map(self.from_number)
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<R, E> {
        N::deserialize(number.into_deserializer()).map(self.from_number)
    }

    fn visit_map<A: de::MapAccess<'de>>(self, table: A) -> Result<R, A::Error> {
        T::deserialize(MapAccessDeserializer::new(table)).map(self.from_table)
    }
}
