//! The format of the files in `lessons/models/`, which hold the descriptions and constant bounds of each lesson's
//! model.
//!
//! The code relies on these files, so they are separate from those in `lessons/`, which students copy and edit.
//!
//! Assumptions and variant descriptions may contain [placeholders](super::text_template) for the parameters and the
//! model's derived values.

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
    pub bounds: BTreeMap<&'static str, (f64, f64)>,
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
