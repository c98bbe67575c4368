//! The format of the files in `lessons/models/`, which hold the descriptions and constant bounds of each lesson's
//! model.
//!
//! The code relies on these files, so they are separate from those in `lessons/`, which students copy and edit.
//!
//! Assumptions and variant descriptions may contain placeholders. `{name}` is a parameter or one of the model's derived
//! values, `{1000*name}` and `{1000/name}` convert its unit, and `{name:.1}` rounds it.

use serde::Deserialize;
use std::collections::BTreeMap;
use toml::Value;

/// The contents of a file in `lessons/models/`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, bound(deserialize = "'de: 'static"))]
pub struct ModelDescription {
    /// The variants, naive ones first.
    pub(super) variants: Vec<LessonVariant>,
    /// The conditions under which the predictions apply.
    pub(super) assumptions: Vec<String>,
    /// The effects that are modelled by a constant instead of being simulated.
    pub(super) modelled: Vec<String>,
    /// The minimum and maximum of each parameter whose range does not depend on others.
    pub(super) bounds: BTreeMap<&'static str, (f64, f64)>,
}

/// One design of the system that a lesson studies.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LessonVariant {
    /// The name used on the command line.
    pub name: &'static str,
    /// A one-line description, with placeholders.
    pub(super) description: String,
    /// Whether this is a naive design, which is expected to fail.
    #[serde(default)]
    pub naive: bool,
}

/// Converts a TOML integer or float to `f64`.
pub(super) fn as_number(value: &Value) -> Option<f64> {
    value.as_float().or(value.as_integer().map(|integer| integer as f64))
}

/// Replaces the placeholders in `text`.
///
/// # Panics
/// Panics if a placeholder is malformed or unknown. A test renders every embedded file.
pub(super) fn fill_placeholders(text: &str, values: &toml::Table) -> String {
    let mut parts = text.split('{');
    let mut rendered = parts.next().unwrap_or_default().to_string();
    for part in parts {
        let Some((placeholder, rest)) = part.split_once('}') else {
            panic!("invalid placeholder in `{text}`");
        };
        let Some(value) = evaluate_placeholder(placeholder, values) else {
            panic!("invalid placeholder in `{text}`");
        };
        rendered += &value;
        rendered += rest;
    }
    rendered
}

fn evaluate_placeholder(placeholder: &str, values: &toml::Table) -> Option<String> {
    if let Some(Value::String(text)) = values.get(placeholder) {
        return Some(text.clone());
    }

    let (term, decimals) = placeholder.split_once(":.").unwrap_or((placeholder, ""));
    let named = |name: &str| values.get(name).and_then(as_number);
    let value = match (term.split_once('*'), term.split_once('/')) {
        (Some((factor, name)), _) => factor.parse::<f64>().ok()? * named(name)?,
        (_, Some((dividend, name))) => dividend.parse::<f64>().ok()? / named(name)?,
        _ => named(term)?,
    };

    if decimals.is_empty() {
        return Some(value.to_string());
    }
    let decimals: usize = decimals.parse().ok()?;
    Some(format!("{value:.decimals$}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_converted_and_rounded() {
        let values = "rate = 70.0\nretries = 3\nside = 'east'".parse().unwrap();
        let text = "{rate}/s, {1000/rate:.1} ms apart, {2*retries} tries in the {side}";
        assert_eq!(
            fill_placeholders(text, &values),
            "70/s, 14.3 ms apart, 6 tries in the east"
        );

        for invalid in ["rat", "x*rate", "rate:.x"] {
            assert_eq!(evaluate_placeholder(invalid, &values), None, "{invalid}");
        }
    }
}
