//! Predictions, measurements and their comparison.
//!
//! A prediction is a function of the lesson's parameters alone and never sees a run. It is matched with a measurement
//! by name. A prediction without a measurement does not hold, so a claim cannot pass merely because nothing checked it.

use crate::validation_error::ValidationError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The allowed difference between a measurement and its prediction.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Tolerance {
    /// A fraction of the predicted value: 0.15 is 15 %.
    Relative(f64),
    /// An absolute difference, in the claim's unit.
    Absolute(f64),
}

/// A value that a lesson predicts for one variant before it runs.
#[derive(Debug, Clone, PartialEq)]
pub struct Prediction {
    /// The name of the predicted quantity, shared by all variants.
    pub claim: &'static str,
    /// The name of the variant.
    pub variant: &'static str,
    /// The predicted value.
    pub value: f64,
    /// The unit of the value; `%` for proportions.
    pub unit: &'static str,
    /// The allowed difference between the measurement and the value.
    pub tolerance: Tolerance,
    /// The formula or reasoning, as shown to students.
    pub rationale: String,
}

/// A measured value, which is matched with the prediction for the same claim and variant.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Measurement {
    /// The name of the measured quantity.
    pub claim: &'static str,
    /// The value, in the unit of the prediction.
    pub value: f64,
}

impl Measurement {
    pub(crate) fn new(claim: &'static str, value: f64) -> Measurement {
        Measurement { claim, value }
    }
}

/// A prediction paired with its measurement.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct CheckedClaim {
    /// The name of the quantity.
    pub name: String,
    /// The statement of a yes/no claim, or `None` for a numeric claim.
    pub statement: Option<String>,
    /// The name of the variant.
    pub variant: String,
    /// The value predicted from the parameters.
    pub predicted: f64,
    /// The measured value. If it is `None`, the claim does not hold.
    pub measured: Option<f64>,
    /// The unit of both values; `%` for proportions.
    pub unit: String,
    /// The allowed difference between the values, in that unit.
    pub tolerance: f64,
    /// Whether the measurement is within the tolerance of the prediction.
    pub holds: bool,
    /// The formula or reasoning behind the prediction.
    pub rationale: String,
}

/// The claim that separates a lesson's naive variants from the fixed ones.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DecidingClaim {
    /// The name of the claim. Among the variants that measure this claim, every naive variant scores worse than every
    /// fixed one.
    pub claim: String,
    /// Whether a higher value is better.
    pub more_is_better: bool,
}

/// Checks the predictions for `variant` against the measurements of its run.
pub fn check_predictions(predictions: &[Prediction], variant: &str, measured: &[Measurement]) -> Vec<CheckedClaim> {
    predictions
        .iter()
        .filter(|prediction| prediction.variant == variant)
        .map(|prediction| prediction.check(measured_value(measured, prediction.claim)))
        .collect()
}

/// Returns the value that was measured for `claim`.
pub fn measured_value(measured: &[Measurement], claim: &str) -> Option<f64> {
    let measurement = measured.iter().find(|measurement| measurement.claim == claim)?;
    Some(measurement.value)
}

/// Returns the unit of `claim`, or `None` if it is not predicted.
pub fn claim_unit(predictions: &[Prediction], claim: &str) -> Option<&'static str> {
    let prediction = predictions.iter().find(|prediction| prediction.claim == claim)?;
    Some(prediction.unit)
}

/// Returns whether any variant has a prediction for `claim`.
pub fn is_predicted(predictions: &[Prediction], claim: &str) -> bool {
    predictions.iter().any(|prediction| prediction.claim == claim)
}

/// Returns the statement of a yes/no claim, or `None` for a numeric claim.
pub fn boolean_statement(claim: &str) -> Option<&str> {
    Some(claim.strip_suffix(" (1: yes)")?.trim_end_matches(" certified"))
}

/// Formats a value and its unit, showing three significant digits but at most two decimal places.
pub fn format_quantity(value: f64, unit: &str) -> String {
    let decimals = match value.abs() {
        size if size >= 99.95 => 0,
        size if size >= 9.995 => 1,
        _ => 2,
    };
    // Percentages always have one decimal.
    let decimals = if unit == "%" { 1 } else { decimals };
    format!("{value:.decimals$} {unit}")
}

/// Returns the sorted, distinct names of the predicted claims.
pub fn claim_names(predictions: &[Prediction]) -> Vec<&'static str> {
    let names: BTreeSet<_> = predictions.iter().map(|prediction| prediction.claim).collect();
    names.into_iter().collect()
}

/// Returns the error for a pair of claim and variant that is not one of `predictions`.
pub fn unknown_claim_error(predictions: &[Prediction]) -> ValidationError {
    let known: BTreeSet<_> = predictions
        .iter()
        .map(|known| format!("`{}` of `{}`", known.claim, known.variant))
        .collect();
    let known: Vec<_> = known.into_iter().collect();
    ValidationError::new("unknown claim or variant", format!("allowed: {}", known.join(", ")))
}

/// A lesson's predictions, in display order.
#[derive(Debug, Default)]
pub struct Predictions(pub(crate) Vec<Prediction>);

impl Predictions {
    /// Appends a prediction.
    pub(crate) fn add(
        &mut self,
        claim: &'static str,
        variant: &'static str,
        (value, unit): (f64, &'static str),
        tolerance: Tolerance,
        rationale: impl Into<String>,
    ) {
        self.0.push(Prediction {
            claim,
            variant,
            value,
            unit,
            tolerance,
            rationale: rationale.into(),
        });
    }

    /// Appends the prediction of a whole number, which must be met exactly.
    pub(crate) fn add_exact(&mut self, claim: &'static str, variant: &'static str, value: u64, rationale: &str) {
        self.add(claim, variant, (value as f64, ""), Tolerance::Absolute(0.0), rationale);
    }
}

impl Prediction {
    /// Returns the tolerance as an absolute difference, in the prediction's unit.
    pub(crate) fn absolute_tolerance(&self) -> f64 {
        match self.tolerance {
            Tolerance::Relative(fraction) => fraction * self.value.abs(),
            Tolerance::Absolute(width) => width,
        }
    }

    fn check(&self, measured: Option<f64>) -> CheckedClaim {
        let tolerance = self.absolute_tolerance();
        CheckedClaim {
            name: self.claim.to_string(),
            statement: boolean_statement(self.claim).map(String::from),
            variant: self.variant.to_string(),
            predicted: self.value,
            measured,
            unit: self.unit.to_string(),
            tolerance,
            // Comparisons with NaN are false, so a claim about the mean of an empty sample never holds.
            holds: measured.is_some_and(|measured| (measured - self.value).abs() <= tolerance),
            rationale: self.rationale.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prediction(value: f64, tolerance: Tolerance) -> Prediction {
        Prediction {
            claim: "served",
            variant: "naive",
            value,
            unit: "%",
            tolerance,
            rationale: String::new(),
        }
    }

    fn holds(prediction: &Prediction, measured: f64) -> bool {
        let measured = [Measurement::new("served", measured)];
        let claims = check_predictions(std::slice::from_ref(prediction), "naive", &measured);
        claims[0].holds
    }

    #[test]
    fn tolerance_is_relative_or_absolute() {
        let relative = prediction(200.0, Tolerance::Relative(0.15));
        assert!(holds(&relative, 230.0));
        assert!(holds(&relative, 170.0));
        assert!(!holds(&relative, 231.0));
        assert!(!holds(&relative, 169.0));

        let absolute = prediction(0.0, Tolerance::Absolute(5.0));
        assert!(holds(&absolute, 5.0));
        assert!(!holds(&absolute, 5.1));
        assert!(!holds(&absolute, f64::NAN), "the mean of an empty sample must not hold");
    }

    #[test]
    fn unmeasured_claim_does_not_hold() {
        let claims = check_predictions(&[prediction(1.0, Tolerance::Absolute(9.0))], "naive", &[]);
        assert_eq!(claims.len(), 1);
        assert!(!claims[0].holds);
        assert_eq!(claims[0].measured, None);
    }

    #[test]
    fn quantities_have_three_digits() {
        let shown = [0.0, 0.1234, 9.996, 12.34, 123.4].map(|value| format_quantity(value, "s"));
        assert_eq!(shown, ["0.00 s", "0.12 s", "10.0 s", "12.3 s", "123 s"]);
        assert_eq!(format_quantity(97.62, "%"), "97.6 %");
    }

    #[test]
    fn claim_applies_only_to_its_variant() {
        let fixed = Prediction {
            variant: "fixed",
            ..prediction(1.0, Tolerance::Absolute(1.0))
        };
        assert!(check_predictions(&[fixed], "naive", &[Measurement::new("served", 1.0)]).is_empty());
    }
}
