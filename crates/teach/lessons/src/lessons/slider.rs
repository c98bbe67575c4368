//! The `[[sliders]]` of a lesson file: the parameters that a reader is invited to change.
//!
//! Parsing does not check that the model accepts the whole range, because that depends on the other parameters. A
//! property test checks it for the built-in lessons.

use schism_lesson_models::model_description::as_number;
use schism_lesson_models::validation_error::ValidationError;
use schism_scenario::name_suggestions::allowed_names_help;
use schism_scenario::{ScenarioError, TomlDocument};
use serde::{Deserialize, Serialize};
use toml::de::DeTable;

/// More sliders do not fit below a picture.
const MAX_SLIDERS: usize = 3;

/// A numeric parameter, and the range in which a reader may change it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(deny_unknown_fields)]
pub struct Slider {
    /// The name of the parameter.
    pub parameter: String,
    /// A few words that describe the parameter.
    pub label: String,
    /// The unit of the values, or an empty string for a count.
    #[serde(default)]
    pub unit: String,
    /// The lowest value.
    pub min: f64,
    /// The highest value, which is a whole number of steps above `min`.
    pub max: f64,
    /// The distance between two positions of the slider.
    pub step: f64,
    /// The parameter's current value, which is set after parsing. It may have been changed to lie outside the range.
    #[serde(skip_deserializing)]
    pub value: f64,
}

/// An invalid field of a slider.
struct SliderError {
    field: &'static str,
    cause: ValidationError,
}

impl SliderError {
    fn new(field: &'static str, problem: String, help: impl Into<String>) -> SliderError {
        let cause = ValidationError::new(problem, help);
        SliderError { field, cause }
    }
}

/// Reads `[[sliders]]`. `parameters` are the lesson's current parameters, and `defaults` those of the built-in lesson.
pub(super) fn parse_sliders(
    document: TomlDocument<'_>,
    root: &DeTable<'_>,
    parameters: &toml::Table,
    defaults: &toml::Table,
) -> Result<Vec<Slider>, ScenarioError> {
    let Some(list) = root.get("sliders") else {
        return Ok(Vec::new());
    };
    let Some(entries) = list.get_ref().as_array() else {
        return Err(document.error(list.span(), "expected a list of tables", "write `[[sliders]]`"));
    };

    let mut sliders = Vec::new();
    for entry in entries.iter() {
        if sliders.len() == MAX_SLIDERS {
            let problem = format!("the lesson has {} sliders", entries.len());
            return Err(document.error(entry.span(), problem, format!("keep at most {MAX_SLIDERS}")));
        }

        let locate = |SliderError { field, cause }| {
            let span = entry.get_ref().get(field).unwrap_or(entry).span();
            document.error(span, cause.problem, cause.help)
        };
        let mut slider: Slider = document.deserialize(entry)?;
        slider.value = slider.find_value(parameters).map_err(locate)?;
        slider.validate(&sliders, defaults).map_err(locate)?;
        sliders.push(slider);
    }
    Ok(sliders)
}

impl Slider {
    fn find_value(&self, parameters: &toml::Table) -> Result<f64, SliderError> {
        let name = &self.parameter;
        parameters.get(name).and_then(as_number).ok_or_else(|| {
            let numeric = parameters.iter().filter(|(_, value)| as_number(value).is_some());
            let names: Vec<&str> = numeric.map(|(name, _)| name.as_str()).collect();
            let problem = format!("`{name}` is not a numeric parameter");
            SliderError::new("parameter", problem, allowed_names_help(name, names))
        })
    }

    fn validate(&self, earlier: &[Slider], defaults: &toml::Table) -> Result<(), SliderError> {
        let Slider { min, max, step, .. } = *self;
        let name = &self.parameter;

        if earlier.iter().any(|other| other.parameter == *name) {
            let problem = format!("`{name}` has two sliders");
            return Err(SliderError::new("parameter", problem, "remove one of them"));
        }

        let is_integer = defaults.get(name).is_some_and(toml::Value::is_integer);
        for (field, number) in [("min", min), ("max", max), ("step", step)] {
            let problem = format!("`{field}` is {number}");
            if !number.is_finite() {
                return Err(SliderError::new(field, problem, "write a finite number"));
            }
            if is_integer && number.fract() != 0.0 {
                let help = format!("write a whole number, because `{name}` is one");
                return Err(SliderError::new(field, problem, help));
            }
        }

        if max <= min {
            let help = format!("write a number above `min`, which is {min}");
            return Err(SliderError::new("max", format!("`max` is {max}"), help));
        }

        // Decimal fractions such as 0.1 are not exact.
        let steps = (max - min) / step;
        let divides_range = step > 0.0 && steps.round() >= 1.0 && (steps - steps.round()).abs() < 1e-6;
        if !divides_range {
            let help = format!("write a positive number that divides the range from {min} to {max} into equal steps");
            return Err(SliderError::new("step", format!("`step` is {step}"), help));
        }

        // A user who changes a parameter does not have to adapt its slider.
        let range = min..=max;
        if !range.contains(&self.value) && !range.contains(&self.find_value(defaults)?) {
            let field = if self.value < min { "min" } else { "max" };
            let problem = format!("the range from {min} to {max} does not contain the value of `{name}`");
            return Err(SliderError::new(field, problem, format!("extend it to {}", self.value)));
        }
        Ok(())
    }
}
