//! Checks a model's parameters against their bounds, and explains a rejection.
//!
//! A derived bound is a formula in [`LessonModel::bounds`], which does not declare the parameters that it uses. They
//! are found by experiment: a bound depends on a parameter if it moves when that parameter does. The suggested values
//! are found in the same way, so each of them is known to be accepted.

use crate::model_description::as_number;
use crate::model_trait::{LessonModel, ParameterBound};
use crate::validation_error::ValidationError;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The precision of a suggested value.
const SIGNIFICANT_DIGITS: i32 = 3;

/// The relative error at which the search for the edge of the accepted values stops.
const EDGE_PRECISION: f64 = 1e-9;

/// The factors by which a parameter is varied to see whether a bound depends on it. They are large, because many
/// bounds are rounded to whole numbers.
const PROBING_FACTORS: [f64; 2] = [0.75, 1.5];

/// The factors by which a rejected value is varied to find an accepted one.
const SEARCH_FACTORS: [f64; 4] = [0.25, 0.5, 2.0, 4.0];

/// A value that a model does not accept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectedParameter {
    /// The parameter to correct. If several conflict, it is one that was changed.
    pub name: String,
    /// The conflict and its remedy.
    pub error: ValidationError,
}

/// Checks that every parameter of `model` is within its bounds. `original` has the parameters before the user's changes.
///
/// # Errors
/// Returns an error for the first bound that is violated.
pub fn check_bounds(model: &dyn LessonModel, original: &toml::Table) -> Result<(), RejectedParameter> {
    for (name, value) in model.parameters() {
        if value.as_float().is_some_and(|number| !number.is_finite()) {
            let error = ValidationError::new(format!("`{name}` is {value}"), "write a finite number");
            return Err(RejectedParameter { name, error });
        }
    }

    if let Some((name, allowed)) = violated_constant_bound(model) {
        let problem = format!("`{name}` is {}", value_of(model, name));
        let help = format!("allowed: {} to {}", allowed.start(), allowed.end());
        return Err(RejectedParameter {
            name: name.to_owned(),
            error: ValidationError::new(problem, help),
        });
    }

    let mut bounds = model.bounds().into_iter().enumerate();
    let Some((index, (bounded, allowed))) = bounds.find(|(_, bound)| is_violated(model, bound)) else {
        return Ok(());
    };
    let conflict = Conflict {
        model,
        original,
        index,
        bounded,
        allowed,
    };
    Err(conflict.explain())
}

fn value_of(model: &dyn LessonModel, name: &str) -> f64 {
    as_number(&model.parameters()[name]).expect("only numbers have bounds")
}

fn is_violated(model: &dyn LessonModel, (name, allowed): &ParameterBound) -> bool {
    !allowed.contains(&value_of(model, name))
}

fn violated_constant_bound(model: &dyn LessonModel) -> Option<ParameterBound> {
    let bounds = model.description().bounds.iter();
    bounds
        .map(|(&name, &(min, max))| (name, min..=max))
        .find(|bound| is_violated(model, bound))
}

/// A parameter that is outside of a derived bound.
struct Conflict<'a> {
    model: &'a dyn LessonModel,
    original: &'a toml::Table,
    /// The position of the bound in [`LessonModel::bounds`].
    index: usize,
    bounded: &'static str,
    allowed: RangeInclusive<f64>,
}

impl Conflict<'_> {
    fn explain(&self) -> RejectedParameter {
        let parameters = self.model.parameters();
        let mut involved = vec![self.bounded];
        let others = parameters
            .keys()
            .map(String::as_str)
            .filter(|name| *name != self.bounded);
        involved.extend(others.filter(|name| self.depends_on(name)));

        // Of the remaining parameters, only the bounded one is offered as a way out.
        let was_changed = |name: &&str| parameters.get(*name) != self.original.get(*name);
        let mut to_correct: Vec<&str> = involved.iter().copied().filter(was_changed).collect();
        if !to_correct.contains(&self.bounded) {
            to_correct.push(self.bounded);
        }
        let blamed = to_correct[0];

        let mut problem = format!("`{blamed}` is {}", value_of(self.model, blamed));
        let conflicting: Vec<String> = involved
            .iter()
            .filter(|name| **name != blamed)
            .map(|name| format!("`{name}` = {}", value_of(self.model, name)))
            .collect();
        if !conflicting.is_empty() {
            problem += &format!(", which conflicts with {}", conflicting.join(", "));
        }
        if let Some(reason) = self.model.description().bound_reasons.get(self.bounded) {
            problem += &format!(": {reason}");
        }

        let remedies: Vec<String> = to_correct.iter().filter_map(|name| self.remedy(name)).collect();
        let help = if remedies.is_empty() {
            "no change of a single value resolves this; move the values closer to the original ones".to_owned()
        } else {
            format!("set {}", remedies.join(", or "))
        };

        RejectedParameter {
            name: blamed.to_owned(),
            error: ValidationError::new(problem, help),
        }
    }

    /// Returns the end of `allowed` that the bounded parameter is beyond.
    fn violated_end(&self, allowed: &RangeInclusive<f64>) -> f64 {
        if value_of(self.model, self.bounded) < *self.allowed.start() {
            *allowed.start()
        } else {
            *allowed.end()
        }
    }

    /// Returns whether the violated end of the bound moves with the parameter `name`.
    fn depends_on(&self, name: &str) -> bool {
        let Some(value) = as_number(&self.model.parameters()[name]) else {
            return false;
        };

        let scaled = PROBING_FACTORS.map(|factor| value * factor);
        let probes = scaled.into_iter().chain(self.original_value(name));
        probes.filter_map(|probe| self.with_value(name, probe)).any(|model| {
            let bounds = model.bounds();
            let moved_end = bounds.get(self.index).map(|(_, allowed)| self.violated_end(allowed));
            moved_end != Some(self.violated_end(&self.allowed))
        })
    }

    /// Describes the smallest change of `name` with which all parameters are accepted, if there is one.
    fn remedy(&self, name: &str) -> Option<String> {
        let given = value_of(self.model, name);

        let mut candidates: Vec<f64> = self.original_value(name).into_iter().collect();
        if name == self.bounded {
            let end = self.violated_end(&self.allowed);
            candidates.extend([end, end.floor(), end.ceil()]);
        }
        // If several parameters were changed, the original value may conflict too.
        candidates.extend(SEARCH_FACTORS.map(|factor| self.representable(name, given * factor)));
        let mut accepted = candidates.into_iter().find(|value| self.accepts(name, *value))?;

        let mut rejected = given;
        while (accepted - rejected).abs() > EDGE_PRECISION * accepted.abs().max(1.0) {
            let middle = self.representable(name, accepted.midpoint(rejected));
            if middle == accepted || middle == rejected {
                break;
            }

            if self.accepts(name, middle) {
                accepted = middle;
            } else {
                rejected = middle;
            }
        }

        // One of the two roundings lies outside of the range, unless the edge is itself a round number.
        let mut rounded = round_both_ways(accepted);
        rounded.sort_by(|a, b| (a - given).abs().total_cmp(&(b - given).abs()));
        let edge = rounded.into_iter().find(|value| self.accepts(name, *value));

        let direction = if accepted > given { "at least" } else { "at most" };
        Some(format!("`{name}` to {direction} {}", edge.unwrap_or(accepted)))
    }

    fn original_value(&self, name: &str) -> Option<f64> {
        self.original.get(name).and_then(as_number)
    }

    /// Rounds `value` if the parameter `name` is an integer.
    fn representable(&self, name: &str, value: f64) -> f64 {
        if self.model.parameters()[name].is_integer() {
            value.round()
        } else {
            value
        }
    }

    fn accepts(&self, name: &str, value: f64) -> bool {
        if value != self.representable(name, value) {
            return false;
        }
        let Some(model) = self.with_value(name, value) else {
            return false;
        };
        !model.bounds().iter().any(|bound| is_violated(&*model, bound))
    }

    /// Returns the model with one parameter replaced, unless it is then invalid to compute the derived bounds.
    fn with_value(&self, name: &str, value: f64) -> Option<Arc<dyn LessonModel>> {
        let mut change = toml::Table::new();
        change.insert(name.to_owned(), self.representable(name, value).into());

        let model = self.model.with_unchecked_parameters(&change).ok()?;
        violated_constant_bound(&*model).is_none().then_some(model)
    }
}

/// Rounds `value` down and up to [`SIGNIFICANT_DIGITS`], but never to less than a whole number.
fn round_both_ways(value: f64) -> [f64; 2] {
    if value == 0.0 {
        return [0.0, 0.0];
    }

    let integer_digits = value.abs().log10().floor() as i32 + 1;
    let scale = 10_f64.powi((SIGNIFICANT_DIGITS - integer_digits).max(0));
    [(value * scale).floor() / scale, (value * scale).ceil() / scale]
}
