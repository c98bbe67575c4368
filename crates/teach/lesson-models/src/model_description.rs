//! The format of the files in `descriptions/`, which hold the descriptions and constant bounds of each lesson's
//! model.
//!
//! The code relies on these files, so they are separate from those in `lessons/`, which students copy and edit.
//!
//! Assumptions and variant descriptions may contain [placeholders](crate::text_template) for the parameters and the
//! model's derived values.

use schism_scenario::normalize_line_endings;
use serde::Deserialize;
use std::collections::BTreeMap;
use toml::Value;

/// The contents of a file in `descriptions/`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, bound(deserialize = "'de: 'static"))]
pub struct ModelDescription {
    /// The variants, naive ones first.
    pub(crate) variants: Vec<LessonVariant>,
    /// The conditions under which the predictions apply.
    pub(crate) assumptions: Vec<String>,
    /// The effects that are modelled by a constant instead of being simulated.
    pub(crate) modelled: Vec<String>,
    /// The minimum and maximum of each parameter whose range does not depend on others.
    pub bounds: BTreeMap<&'static str, (f64, f64)>,
    /// The reason for each range that depends on other parameters, as a clause of an error message.
    #[serde(default)]
    pub bound_reasons: BTreeMap<&'static str, String>,
}

/// One design of the system that a lesson studies.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LessonVariant {
    /// The name used on the command line.
    pub name: &'static str,
    /// A one-line description, with placeholders.
    pub(crate) description: String,
    /// Whether this is a naive design, which is expected to fail.
    #[serde(default)]
    pub naive: bool,
}

/// Converts a TOML integer or float to `f64`.
pub fn as_number(value: &Value) -> Option<f64> {
    value.as_float().or(value.as_integer().map(|integer| integer as f64))
}

/// Implements [`HasModelDescription`](crate::model_trait::HasModelDescription) with the file of the named lesson.
macro_rules! describe_model {
    ($model:ident, $name:literal) => {
        impl $crate::model_trait::HasModelDescription for $model {
            fn description(&self) -> &'static $crate::model_description::ModelDescription {
                use std::sync::LazyLock;
                use $crate::model_description::ModelDescription;

                const TEXT: &str = include_str!(concat!(
                    env!("CARGO_MANIFEST_DIR"),
                    "/descriptions/",
                    $name,
                    ".toml"
                ));
                static PARSED: LazyLock<ModelDescription> = LazyLock::new(|| ModelDescription::parse($name, TEXT));
                &PARSED
            }
        }
    };
}
pub(crate) use describe_model;

impl ModelDescription {
    /// Parses the built-in description of the lesson `name`.
    pub(crate) fn parse(name: &str, text: &str) -> ModelDescription {
        toml::from_str(normalize_line_endings(text).leak()).expect(name)
    }
}
