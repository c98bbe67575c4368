//! The units of the numbers in files. The name of such a field ends with its unit, which errors spell out.

use std::ops::Range;

/// Each suffix and its unit. The first that matches applies.
const UNITS: [(&str, &str); 10] = [
    ("mbit_per_s", "megabits per second"),
    ("per_s", "units per second"),
    ("s", "seconds"),
    ("ms", "milliseconds"),
    ("us", "microseconds"),
    ("ppm", "parts per million"),
    ("percent", "percent"),
    ("bytes", "bytes"),
    ("kb", "kilobytes"),
    ("km", "kilometres"),
];

/// Returns the unit of `field`, if it has one.
pub fn unit_of(field: &str) -> Option<&'static str> {
    let is_suffix = |suffix: &str| {
        let stem = field.strip_suffix(suffix);
        stem.is_some_and(|stem| stem.is_empty() || stem.ends_with('_'))
    };
    let (_, unit) = UNITS.iter().find(|(suffix, _)| is_suffix(suffix))?;
    Some(unit)
}

/// Appends the unit of `field`, if it has one, to the text of an error about its value.
pub fn mention_unit(message: String, field: &str) -> String {
    match unit_of(field) {
        Some(unit) => format!("{message}; `{field}` is in {unit}"),
        None => message,
    }
}

/// Like [`mention_unit`], for an error that marks `span` of a TOML `text`.
pub fn mention_unit_at(message: String, text: &str, span: Range<usize>) -> String {
    match field_at(text, span) {
        Some(field) => mention_unit(message, field),
        None => message,
    }
}

/// Returns the field whose value `span` marks. This reads the text, because a value such as `5s` is not valid TOML.
fn field_at(text: &str, span: Range<usize>) -> Option<&str> {
    // An error about a whole list marks its key.
    let assigned = text.get(span.end..)?.trim_start_matches(' ').strip_prefix('=');
    if let Some(value) = assigned {
        let is_list = value.trim_start().starts_with('[');
        return if is_list { text.get(span) } else { None };
    }

    let (before_equals, value_start) = text.get(..span.start)?.rsplit_once('=')?;
    let is_in_list = value_start.trim_start().starts_with('[') && !value_start.contains(']');
    let is_in_scalar = !value_start.contains([',', '\n', '{', '}']);
    if !is_in_list && !is_in_scalar {
        return None;
    }

    let is_outside_name = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    before_equals.trim_end().rsplit(is_outside_name).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_is_a_whole_word_at_the_end() {
        assert_eq!(unit_of("ms"), Some("milliseconds"));
        assert_eq!(unit_of("calls_per_s"), Some("units per second"));
        assert_eq!(unit_of("nodes"), None);
    }

    #[test]
    fn span_belongs_only_to_its_own_field() {
        let text = "fault = { at_ms = 1, loss = 33, range_ms = [7, 8] }\n[next]";
        let field_of = |part: &str| {
            let start = text.find(part).unwrap();
            field_at(text, start..start + part.len())
        };

        assert_eq!(field_of("1"), Some("at_ms"));
        assert_eq!(field_of("8"), Some("range_ms"));
        assert_eq!(field_of("range_ms"), Some("range_ms"));
        assert_eq!(field_of("loss"), None);
        assert_eq!(field_of("next"), None);
    }
}
