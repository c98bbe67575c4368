//! The values that the text of a lesson file may refer to: those of its model, and its tables `[claims]` and
//! `[derived]`.
//!
//! An entry `NAME` of `[claims]` defines `predicted_NAME` and `measured_NAME`. Measurements are available only to the
//! texts that are shown after the runs.

use super::variant_comparison::VariantRun;
use schism_lesson_models::model_trait::LessonModel;
use schism_lesson_models::predictions::{Prediction, measured_value, unknown_claim_error};
use schism_lesson_models::text_template::{TemplateError, TextValues};
use schism_scenario::{ScenarioError, TomlDocument};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The fields whose text is shown after the runs.
const FIELDS_WITH_MEASUREMENTS: [&str; 2] = ["explanation", "takeaway"];

/// Stands in for every measurement while a text is validated.
const ANY_MEASUREMENT: Option<f64> = Some(1.0);

/// The entries of a table, in the order of the file.
type Entries<T> = Vec<(String, Spanned<T>)>;

/// One claim about one variant.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct ClaimReference {
    claim: String,
    variant: String,
}

impl ClaimReference {
    fn predicted_value(&self, predictions: &[Prediction]) -> Option<f64> {
        let prediction = predictions
            .iter()
            .find(|known| known.claim == self.claim && known.variant == self.variant)?;
        Some(prediction.value)
    }
}

/// The names that a lesson file defines.
pub(super) struct ValueDefinitions {
    claims: Entries<ClaimReference>,
    formulas: Entries<String>,
}

impl ValueDefinitions {
    /// Reads `[claims]` and `[derived]`. Each claim must be one of `predictions`.
    pub(super) fn parse(
        document: TomlDocument<'_>,
        root: &DeTable<'_>,
        predictions: &[Prediction],
    ) -> Result<ValueDefinitions, ScenarioError> {
        let claims: Entries<ClaimReference> = parse_entries(document, root, "claims")?;
        for (_, reference) in &claims {
            if reference.get_ref().predicted_value(predictions).is_none() {
                let error = unknown_claim_error(predictions);
                return Err(document.error(reference.span(), error.problem, error.help));
            }
        }

        let formulas = parse_entries(document, root, "derived")?;
        Ok(ValueDefinitions { claims, formulas })
    }
}

fn parse_entries<T: DeserializeOwned>(
    document: TomlDocument<'_>,
    root: &DeTable<'_>,
    field: &str,
) -> Result<Entries<T>, ScenarioError> {
    let Some(value) = root.get(field) else {
        return Ok(Vec::new());
    };
    let Some(table) = value.get_ref().as_table() else {
        return Err(document.error(value.span(), "expected a table", format!("write `[{field}]`")));
    };

    let mut entries = Vec::new();
    for (name, value) in table.iter() {
        let parsed = Spanned::new(value.span(), document.deserialize(value)?);
        entries.push((name.get_ref().to_string(), parsed));
    }

    entries.sort_by_key(|(_, value)| value.span().start);
    Ok(entries)
}

/// The values for the text of one lesson file.
#[derive(Debug, Clone)]
pub struct LessonValues {
    /// The parameters, derived values and predictions.
    pub before_runs: TextValues,
    claims: Entries<ClaimReference>,
}

impl LessonValues {
    /// Computes the values for `model`. A formula may use those above it in the file.
    pub(super) fn new(
        document: TomlDocument<'_>,
        model: &dyn LessonModel,
        ValueDefinitions { claims, formulas }: &ValueDefinitions,
    ) -> Result<LessonValues, ScenarioError> {
        let mut values = model.text_values();

        let predictions = model.predict();
        for (name, reference) in claims {
            let predicted = reference.get_ref().predicted_value(&predictions);
            values.insert(format!("predicted_{name}"), predicted.unwrap_or(f64::NAN));
        }

        for (name, formula) in formulas {
            if values.contains(name) {
                return Err(document.error(formula.span(), format!("`{name}` is already defined"), "rename it"));
            }

            let value = values
                .evaluate_number(formula.get_ref())
                .map_err(|error| document.error(formula.span(), error.problem, error.help))?;
            values.insert(name, value);
        }

        Ok(LessonValues {
            before_runs: values,
            claims: claims.clone(),
        })
    }

    /// Returns all values, including the measurements of `runs`.
    pub fn after_runs(&self, runs: &[VariantRun]) -> TextValues {
        self.with_measurements(|reference| {
            let run = runs.iter().find(|run| run.setup.variant == reference.variant)?;
            measured_value(&run.results.measured, &reference.claim)
        })
    }

    fn with_measurements(&self, measure: impl Fn(&ClaimReference) -> Option<f64>) -> TextValues {
        let mut values = self.before_runs.clone();
        for (name, reference) in &self.claims {
            let measured = measure(reference.get_ref());
            values.insert(format!("measured_{name}"), measured.unwrap_or(f64::NAN));
        }
        values
    }

    /// Checks the tags of every string within `value`, which is the content of `field`.
    pub(super) fn validate_texts(
        &self,
        document: TomlDocument<'_>,
        field: &str,
        value: &Spanned<DeValue<'_>>,
    ) -> Result<(), ScenarioError> {
        match value.get_ref() {
            DeValue::Table(table) => table
                .iter()
                .try_for_each(|(field, value)| self.validate_texts(document, field.get_ref(), value)),
            // The slides from the first question on are shown after the runs.
            DeValue::Array(slides) if field == "slides" => {
                let count = slides
                    .iter()
                    .take_while(|slide| slide.get_ref().get("question").is_none());
                let (introduction, results) = slides.split_at(count.count());
                let after_runs = LessonValues {
                    before_runs: self.with_measurements(|_| ANY_MEASUREMENT),
                    claims: Vec::new(),
                };

                for slide in introduction {
                    self.validate_texts(document, field, slide)?;
                }
                results
                    .iter()
                    .try_for_each(|slide| after_runs.validate_texts(document, field, slide))
            }
            DeValue::Array(items) => items
                .iter()
                .try_for_each(|item| self.validate_texts(document, field, item)),
            DeValue::String(text) => self.validate_text(field, text).map_err(|TemplateError { tag, cause }| {
                // A text may have many lines, so point to the tag itself.
                let mut span = value.span();
                if let Some(offset) = document.text[span.clone()].find(&tag) {
                    span.start += offset;
                    span.end = span.start + tag.len();
                }
                document.error(span, cause.problem, cause.help)
            }),
            _ => Ok(()),
        }
    }

    fn validate_text(&self, field: &str, text: &str) -> Result<(), TemplateError> {
        self.with_measurements(|_| ANY_MEASUREMENT).fill(text)?;

        if !FIELDS_WITH_MEASUREMENTS.contains(&field)
            && let Err(mut error) = self.before_runs.fill(text)
        {
            error.cause.help = format!("`{field}` is shown before the runs; use `predicted_` instead of `measured_`");
            return Err(error);
        }
        Ok(())
    }
}
