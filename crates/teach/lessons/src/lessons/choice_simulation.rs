//! Simulates the choices of a multiple-choice question and checks them against its success criteria.
//!
//! Marking a choice as wrong is a claim about the system, just as a prediction is, so it is tested. A choice names the
//! variant or parameter values that it corresponds to, and its question lists the success criteria. A test then runs
//! every choice. The correct choice must meet all criteria, and each wrong choice must fail at least one. In a lesson
//! with modified parameters, the runs determine which choices are correct.

use super::question::{AnswerChoice, ChoiceSimulation, Question, SuccessCriterion};
use super::variant_comparison::{VariantComparison, VariantRun, run_variant};
use rayon::prelude::*;
use schism_lesson_models::model_description::LessonVariant;
use schism_lesson_models::model_trait::LessonModel;
use schism_lesson_models::predictions::{
    Measurement, Prediction, boolean_statement, claim_names, claim_unit, format_quantity, is_predicted, measured_value,
};
use schism_lesson_models::validation_error::ValidationError;
use schism_run::RunError;
use schism_scenario::name_suggestions::allowed_names_help;
use serde::Serialize;

/// The result of checking one success criterion.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct CriterionResult {
    /// The name of the measurement.
    pub claim: String,
    /// The value in the claim's unit, or `None` if it was not measured.
    pub measured: Option<f64>,
    /// Whether the value meets the criterion.
    pub met: bool,
}

impl CriterionResult {
    /// Describes the measurement and whether it meets the criterion. `unit` is the claim's unit.
    pub(crate) fn describe(&self, unit: &str) -> String {
        let finding = match (self.measured, boolean_statement(&self.claim)) {
            (None, _) => format!("{}: not measured", self.claim),
            // Rounded to zero, this value would seem to meet a criterion that requires zero.
            (Some(value), None) if unit == "%" && value > 0.0 && value < 0.05 => {
                format!("{}: between 0 and 0.1 %", self.claim)
            }
            (Some(value), None) => format!("{}: {}", self.claim, format_quantity(value, unit).trim_end()),
            (Some(0.0), Some(statement)) => format!("no {statement}"),
            (Some(_), Some(statement)) => statement.to_owned(),
        };
        let verdict = if self.met { "Good." } else { "Not good enough." };
        format!("{}. {verdict}", capitalize(&finding))
    }
}

/// Capitalizes the first word, unless it is a name such as `n1`.
pub(super) fn capitalize(text: &str) -> String {
    if text.chars().nth(1).is_some_and(|second| second.is_ascii_digit()) {
        return text.into();
    }

    let mut chars = text.chars();
    match chars.next() {
        Some(first) => first.to_uppercase().chain(chars).collect(),
        None => String::new(),
    }
}

/// Checks that each choice of a question either can be simulated or states why it cannot.
///
/// # Errors
/// Returns an error if a choice does neither, or if a criterion or simulation is invalid.
pub fn validate_simulations(model: &dyn LessonModel, question: &Question) -> Result<(), ValidationError> {
    if question.criteria.is_empty() {
        if question.choices.iter().any(|choice| choice.simulation.is_some()) {
            return Err(ValidationError::new(
                "a choice has a `simulation`, but the question has no criteria",
                "add `criteria`",
            ));
        }
        return Ok(());
    }

    let predictions = model.predict();
    for criterion in &question.criteria {
        validate_criterion(criterion, &predictions)?;
    }
    for choice in &question.choices {
        validate_choice(model, choice, &question.criteria)?;
    }
    Ok(())
}

fn validate_criterion(criterion: &SuccessCriterion, predictions: &[Prediction]) -> Result<(), ValidationError> {
    let claim = &criterion.claim;
    if !is_predicted(predictions, claim) {
        let help = allowed_names_help(claim, claim_names(predictions));
        return Err(ValidationError::new(format!("unknown claim `{claim}`"), help));
    }

    if criterion.at_least.is_none() && criterion.at_most.is_none() {
        let problem = format!("the criterion for `{claim}` has no bound");
        return Err(ValidationError::new(problem, "set `at_least` or `at_most`"));
    }
    Ok(())
}

/// Checks that a choice has a simulation that the model can run. Only a wrong choice may give a reason instead.
fn validate_choice(
    model: &dyn LessonModel,
    choice: &AnswerChoice,
    criteria: &[SuccessCriterion],
) -> Result<(), ValidationError> {
    if choice.simulation.is_some() && choice.not_simulated.is_some() {
        let problem = format!("choice `{}` has both `simulation` and `not_simulated`", choice.text);
        return Err(ValidationError::new(problem, "remove one of them"));
    }

    let is_exempt = !choice.correct && choice.not_simulated.is_some();
    if is_exempt {
        return Ok(());
    }

    let Some(simulation) = &choice.simulation else {
        let help = "set `simulation`; for a wrong choice that cannot be simulated, give the reason in `not_simulated`";
        return Err(ValidationError::new(
            format!("choice `{}` has no simulation", choice.text),
            help,
        ));
    };

    if model.variant(&simulation.variant).is_none() {
        let help = allowed_names_help(&simulation.variant, model.variant_names());
        return Err(ValidationError::new(
            format!("unknown variant `{}`", simulation.variant),
            help,
        ));
    }

    // The model must accept the parameters of every run that the choice needs.
    for criterion in criteria {
        model.with_parameters(&merged_overrides(simulation, criterion))?;
    }
    Ok(())
}

/// Merges the parameter overrides of a criterion and a choice. The choice takes precedence.
fn merged_overrides(simulation: &ChoiceSimulation, criterion: &SuccessCriterion) -> toml::Table {
    let mut overrides = criterion.parameters.clone();
    overrides.extend(simulation.parameters.clone());
    overrides
}

/// The measurements of a variant under one set of parameters.
struct ChoiceRun {
    parameters: toml::Table,
    measured: Vec<Measurement>,
}

/// Runs a variant at most once for each set of parameters.
struct RunCache<'a> {
    model: &'a dyn LessonModel,
    variant: &'static LessonVariant,
    seed: u64,
    runs: Vec<ChoiceRun>,
}

impl RunCache<'_> {
    /// Returns the value that is measured for `claim` under `overrides`.
    fn measure(&mut self, overrides: &toml::Table, claim: &str) -> Result<Option<f64>, RunError> {
        let model = self
            .model
            .with_parameters(overrides)
            .expect("choices are validated when the file is parsed");
        let parameters = model.parameters();
        if let Some(cached) = self.runs.iter().find(|run| run.parameters == parameters) {
            return Ok(measured_value(&cached.measured, claim));
        }

        let run = run_variant(&*model, model.setup(self.variant, self.seed))?;
        let measured = run.results.measured;
        let value = measured_value(&measured, claim);
        self.runs.push(ChoiceRun { parameters, measured });
        Ok(value)
    }
}

/// Simulates a choice against its question's criteria, stopping at the first that fails. Returns `None` if the choice
/// has no simulation. Criteria with the same parameters share one run.
///
/// # Errors
/// Returns an error if the simulation cannot be run; see [`schism_run::run`].
///
/// # Panics
/// Panics if the choice has not been validated or the lesson's code panics.
pub fn simulate_choice(
    model: &dyn LessonModel,
    question: &Question,
    choice: &AnswerChoice,
    seed: u64,
) -> Result<Option<Vec<CriterionResult>>, RunError> {
    simulate_reusing(model, question, choice, seed, &[])
}

/// Like [`simulate_choice`], but does not repeat the `finished` runs of `model` with `seed`.
fn simulate_reusing(
    model: &dyn LessonModel,
    question: &Question,
    choice: &AnswerChoice,
    seed: u64,
    finished: &[VariantRun],
) -> Result<Option<Vec<CriterionResult>>, RunError> {
    let Some(simulation) = &choice.simulation else {
        return Ok(None);
    };
    let variant = model
        .variant(&simulation.variant)
        .expect("choices are validated when the file is parsed");

    let reusable = finished.iter().filter(|run| run.setup.variant == variant.name);
    let runs = reusable.map(|run| ChoiceRun {
        parameters: model.parameters(),
        measured: run.results.measured.clone(),
    });
    let mut cache = RunCache {
        model,
        variant,
        seed,
        runs: runs.collect(),
    };
    let mut results = Vec::new();
    for criterion in &question.criteria {
        let overrides = merged_overrides(simulation, criterion);
        let measured = cache.measure(&overrides, &criterion.claim)?;
        let met = measured.is_some_and(|measured| criterion.is_met(measured));
        results.push(CriterionResult {
            claim: criterion.claim.clone(),
            measured,
            met,
        });
        if !met {
            break;
        }
    }
    Ok(Some(results))
}

/// Marks each choice as correct or wrong according to its simulation, and records the measurements. An explanation
/// that was written for the opposite result is removed. Several choices may be correct. The runs of
/// `comparison`, which must be those of `model`, are not repeated.
///
/// Returns `true` if the simulated choices include both a correct and a wrong one.
///
/// # Errors
/// Returns an error if a simulation cannot be run.
///
/// # Panics
/// Panics if a choice has not been validated or the lesson's code panics.
pub fn mark_correct_choices(
    model: &dyn LessonModel,
    question: &mut Question,
    comparison: &VariantComparison,
) -> Result<bool, RunError> {
    let simulate = |choice| simulate_reusing(model, question, choice, comparison.seed, &comparison.runs);
    let outcomes: Vec<_> = question.choices.par_iter().map(simulate).collect();

    let predictions = model.predict();
    for (choice, outcome) in question.choices.iter_mut().zip(outcomes) {
        let Some(results) = outcome? else { continue };
        let is_correct = results.iter().all(|result| result.met);
        if is_correct != choice.correct {
            choice.explanation.clear();
        }

        choice.correct = is_correct;
        choice.run_summaries = describe_runs(&question.criteria, &results, &predictions);
    }

    let simulated = || question.choices.iter().filter(|choice| choice.simulation.is_some());
    let has_correct = simulated().any(|choice| choice.correct);
    let has_wrong = simulated().any(|choice| !choice.correct);
    Ok(has_correct && has_wrong)
}

/// Returns one line for each run: the parameters that its criteria set, and its results.
fn describe_runs(
    criteria: &[SuccessCriterion],
    results: &[CriterionResult],
    predictions: &[Prediction],
) -> Vec<String> {
    let mut runs: Vec<(&toml::Table, String)> = Vec::new();
    for (SuccessCriterion { parameters, .. }, result) in criteria.iter().zip(results) {
        let finding = result.describe(claim_unit(predictions, &result.claim).unwrap_or(""));

        match runs.iter_mut().find(|(known, _)| *known == parameters) {
            Some((_, line)) => *line += &format!(" {finding}"),
            None => runs.push((parameters, format!("{}: {finding}", run_label(parameters)))),
        }
    }
    runs.into_iter().map(|(_, line)| line).collect()
}

fn run_label(parameters: &toml::Table) -> String {
    if parameters.is_empty() {
        return "Run".into();
    }

    let settings: Vec<_> = parameters
        .iter()
        .map(|(name, value)| format!("{name} = {value}"))
        .collect();
    format!("Run with {}", settings.join(", "))
}
