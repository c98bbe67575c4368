//! A lesson's questions, their possible answers, and the grading of one answer.

use schism_lesson_models::predictions::{CheckedClaim, Prediction};
use schism_lesson_models::text_template::TextValues;
use schism_lesson_models::validation_error::ValidationError;
use schism_trace::rng;
use serde::{Deserialize, Serialize};

/// The domain separator for the hashes that shuffle choices.
const SHUFFLE_DOMAIN: u64 = u64::from_le_bytes(*b"choices ");

/// A question of a lesson: either multiple choice (`choices`) or numeric (the measurement of `claim` for `variant`).
/// If a question has both, the correct choice is the one whose `value` is measured.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Question {
    /// The text of the question.
    pub prompt: String,
    /// The claim whose measurement answers the question.
    pub claim: Option<String>,
    /// The variant whose run is measured.
    pub variant: Option<String>,
    /// The allowed error of an answer, in the claim's unit.
    pub tolerance: Option<f64>,
    /// The worked solution of a numeric question, which is shown after the answer.
    pub explanation: Option<String>,
    /// Sample answers, which a test grades against actual runs.
    pub answers: Option<SampleAnswers>,
    /// The claim's unit, which is set after parsing.
    #[serde(skip)]
    unit: &'static str,
    /// The position in the file, starting at 1, which is set after parsing.
    #[serde(skip)]
    pub(super) number: usize,
    /// The success criteria for simulated choices. The correct choice must meet all of them, and every other choice
    /// must fail at least one.
    #[serde(default)]
    pub criteria: Vec<SuccessCriterion>,
    /// The choices, of which exactly one is correct.
    #[serde(default)]
    pub choices: Vec<AnswerChoice>,
}

/// Sample answers to a numeric question.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SampleAnswers {
    /// Answers that a student can derive from the lesson's text, exactly or with an acceptable approximation.
    pub correct: Vec<f64>,
    /// Answers that result from the mistakes that the lesson addresses.
    pub wrong: Vec<f64>,
}

/// One choice of a multiple-choice question.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AnswerChoice {
    /// The text of the choice.
    pub text: String,
    /// The reason why the choice is correct or wrong, shown after the student answers.
    pub explanation: String,
    /// Whether this is the correct choice.
    #[serde(default)]
    pub correct: bool,
    /// The measurement that makes this choice correct, if the question has a claim.
    pub value: Option<f64>,
    /// The simulation that tests this choice, if the question has criteria.
    pub simulation: Option<ChoiceSimulation>,
    /// The reason why this choice cannot be simulated. Required if the question has criteria and the choice has no
    /// simulation.
    pub not_simulated: Option<String>,
    /// One line for each run of the simulation, if the lesson was edited.
    #[serde(skip)]
    pub(super) run_summaries: Vec<String>,
}

/// The variant and parameters that simulate a choice.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChoiceSimulation {
    /// The variant to run.
    pub variant: String,
    /// Overrides of the lesson's parameters. In a lesson file, a value may be a placeholder, such as `"{2 * cores}"`.
    #[serde(default)]
    pub parameters: toml::Table,
}

/// A bound on a measurement that the correct choice must meet.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SuccessCriterion {
    /// Overrides of the lesson's parameters that apply to every choice.
    #[serde(default)]
    pub parameters: toml::Table,
    /// The name of the measurement.
    pub claim: String,
    /// The minimum passing value, in the claim's unit.
    pub at_least: Option<f64>,
    /// The maximum passing value, in the claim's unit.
    pub at_most: Option<f64>,
}

/// The result of grading one answer.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct GradedAnswer {
    /// The student's answer.
    pub answer: String,
    /// Whether the answer is correct.
    pub is_correct: bool,
    /// Whether the answer is a number that differs from the solution, but is within the question's tolerance.
    pub is_approximate: bool,
    /// The correct answer: a letter (possibly several, for a modified lesson) or a quantity. A measurement that
    /// differs from its prediction is marked as a sample, as in `about 75 % (this run: 71.6 %)`.
    pub solution: String,
    /// The measurement that answers the question, if it has one.
    pub measured: Option<f64>,
    /// The explanation that is shown to the student.
    pub explanation: String,
    /// The text of the selected choice, whose letter depends on the seed.
    #[serde(skip)]
    pub chosen: Option<String>,
}

/// The answers to a question that are graded as correct. The page grades with these, without the engine.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum AcceptedAnswers {
    /// One of these choices.
    Letters { letters: Vec<String> },
    /// A number within these inclusive bounds.
    Range { min: f64, max: f64 },
    /// No answer, because the run has not measured the quantity.
    Nothing,
}

impl AcceptedAnswers {
    fn contains(&self, answer: &str) -> bool {
        match self {
            AcceptedAnswers::Letters { letters } => letters.iter().any(|letter| letter == answer),
            AcceptedAnswers::Range { min, max } => answer.parse().is_ok_and(|number| (*min..=*max).contains(&number)),
            AcceptedAnswers::Nothing => false,
        }
    }
}

/// Shuffles a question's choices deterministically for `seed`, so that every letter is equally likely to be correct.
/// Authors can then order the choices in a file for readability.
pub(super) fn shuffle<T>(choices: &mut Vec<T>, seed: u64, question: usize) {
    let sort_key = |number: usize| rng::hash(seed, &[SHUFFLE_DOMAIN, question as u64, number as u64]);
    let mut keyed: Vec<(u64, T)> = choices
        .drain(..)
        .enumerate()
        .map(|(number, choice)| (sort_key(number), choice))
        .collect();
    keyed.sort_by_key(|(sort_key, _)| *sort_key);
    choices.extend(keyed.into_iter().map(|(_, choice)| choice));
}

impl SuccessCriterion {
    /// Returns whether a measurement meets the criterion. NaN never does.
    pub fn is_met(&self, measured: f64) -> bool {
        measured >= self.at_least.unwrap_or(f64::NEG_INFINITY) && measured <= self.at_most.unwrap_or(f64::INFINITY)
    }
}

impl Question {
    /// Returns the claim, variant and tolerance of a numeric question.
    pub fn as_numeric(&self) -> Option<(&str, &str, f64)> {
        Some((self.claim.as_deref()?, self.variant.as_deref()?, self.tolerance?))
    }

    /// Returns the unit of a numeric question, or an empty string for a multiple-choice question.
    pub fn unit(&self) -> &'static str {
        self.unit
    }

    /// Returns the claim and variant whose measurement answers the question, if it has them.
    pub fn measurement(&self) -> Option<(&str, &str)> {
        Some((self.claim.as_deref()?, self.variant.as_deref()?))
    }

    /// Returns the prediction of [`Question::measurement`].
    pub(super) fn find_prediction<'p>(&self, predictions: &'p [Prediction]) -> Option<&'p Prediction> {
        predictions
            .iter()
            .find(|prediction| self.measurement() == Some((prediction.claim, prediction.variant)))
    }

    /// Returns the result of [`Question::measurement`].
    pub(super) fn find_claim<'c>(&self, claims: &'c [CheckedClaim]) -> Option<&'c CheckedClaim> {
        claims
            .iter()
            .find(|claim| self.measurement() == Some((&claim.name, &claim.variant)))
    }

    /// Fills in the prompt, the choices and the parameters of their simulations.
    pub(super) fn fill(&mut self, values: &TextValues) -> Result<(), ValidationError> {
        self.prompt = values.fill(&self.prompt)?.text;

        for choice in &mut self.choices {
            choice.text = values.fill(&choice.text)?.text;
            if let Some(simulation) = &mut choice.simulation {
                values.fill_parameters(&mut simulation.parameters)?;
            }
        }

        for criterion in &mut self.criteria {
            values.fill_parameters(&mut criterion.parameters)?;
        }
        Ok(())
    }

    /// Copies the unit from the question's prediction, or marks the predicted choice for reports that have no run.
    pub(super) fn apply_prediction(&mut self, predictions: &[Prediction]) {
        let Some(prediction) = self.find_prediction(predictions) else {
            return;
        };
        if self.choices.is_empty() {
            self.unit = prediction.unit;
        }
        for choice in &mut self.choices {
            choice.correct = choice.value == Some(prediction.value);
        }
    }

    /// Parses and normalizes one answer.
    ///
    /// # Errors
    /// Returns an error if the text is not the letter of a choice or, for a numeric question, not a number in range.
    /// Every quantity must be at least 0, and a percentage at most 100.
    pub fn parse_answer(&self, text: &str) -> Result<String, ValidationError> {
        if self.choices.is_empty() {
            let number = self.parse_number(&text.trim().to_lowercase())?;
            return Ok(number.to_string());
        }

        let index = parse_choice(text, self.choices.len())?;
        Ok(choice_letter(index).to_string())
    }

    /// Parses the answer to a numeric question, with or without its unit.
    fn parse_number(&self, text: &str) -> Result<f64, ValidationError> {
        let help = match self.unit {
            "%" => "allowed: 0 to 100, such as 12.5".to_string(),
            "" => "allowed: 0 or more, such as 12.5".to_string(),
            unit => format!("allowed: 0 or more {unit}, such as 12.5"),
        };

        let bare = text.strip_suffix(self.unit).unwrap_or(text).trim();
        let number = match bare.parse::<f64>() {
            Ok(number) if number.is_finite() => number,
            _ => return Err(ValidationError::new(format!("`{text}` is not a number"), help)),
        };

        let max = if self.unit == "%" { 100.0 } else { f64::MAX };
        if !(0.0..=max).contains(&number) {
            return Err(ValidationError::new(format!("`{text}` is out of range"), help));
        }
        Ok(number)
    }

    /// Returns the correct answers. A number must be within the question's tolerance of the measurement, or between the
    /// measurement and a prediction that holds.
    pub(crate) fn accepted_answers(&self, claims: &[CheckedClaim]) -> AcceptedAnswers {
        let claim = self.find_claim(claims);
        let measured = claim.and_then(|claim| claim.measured);
        match (self.as_numeric(), measured) {
            (Some((_, _, tolerance)), Some(measured)) => {
                // A student who computes the expected value must not lose the point to an unusual sample.
                let expected = claim.and_then(expected_value).unwrap_or(measured);
                AcceptedAnswers::Range {
                    min: (measured - tolerance).min(expected),
                    max: (measured + tolerance).max(expected),
                }
            }
            (Some(_), None) => AcceptedAnswers::Nothing,
            (None, _) => AcceptedAnswers::Letters {
                letters: self.correct_letters(measured),
            },
        }
    }

    /// Returns the letters of the correct choices. A choice with a value is correct if that value was measured.
    fn correct_letters(&self, measured: Option<f64>) -> Vec<String> {
        let is_solution = |choice: &AnswerChoice| match choice.value {
            Some(value) => measured == Some(value),
            None => choice.correct,
        };
        let lettered_choices = ('A'..).map(String::from).zip(&self.choices);
        lettered_choices
            .filter(|(_, choice)| is_solution(choice))
            .map(|(letter, _)| letter)
            .collect()
    }

    pub(crate) fn grade(&self, answer: &str, claims: &[CheckedClaim]) -> GradedAnswer {
        let claim = self.find_claim(claims);
        let is_correct = self.accepted_answers(claims).contains(answer);
        match self.as_numeric() {
            Some(_) => self.grade_number(answer, claim, is_correct),
            None => self.grade_choice(answer, claim, is_correct),
        }
    }

    fn grade_choice(&self, answer: &str, claim: Option<&CheckedClaim>, is_correct: bool) -> GradedAnswer {
        let measured = claim.and_then(|claim| claim.measured);
        let chosen = ('A'..)
            .map(String::from)
            .zip(&self.choices)
            .find(|(letter, _)| letter == answer)
            .map(|(_, choice)| choice);

        GradedAnswer {
            answer: answer.to_string(),
            is_correct,
            is_approximate: false,
            solution: self.correct_letters(measured).join(" or "),
            measured,
            explanation: chosen.map_or(String::new(), |choice| choice.explanation.clone()),
            chosen: chosen.map(|choice| choice.text.clone()),
        }
    }

    fn grade_number(&self, answer: &str, claim: Option<&CheckedClaim>, is_correct: bool) -> GradedAnswer {
        let measured = claim.and_then(|claim| claim.measured);
        let expected = claim.and_then(expected_value);
        let unit = claim.map_or("", |claim| claim.unit.as_str());
        let format_value = |value: f64| format!("{} {unit}", round_to_tenth(value)).trim_end().to_owned();

        let solution = match (measured.map(format_value), expected) {
            (None, _) => "not measured".into(),
            (Some(measured), None) => format!("{measured} in this run"),
            (Some(measured), Some(expected)) if measured == format_value(expected) => measured,
            (Some(measured), Some(expected)) => {
                // A decimal place would suggest a precision that a sample does not have.
                let rounded = if expected < 10.0 { expected } else { expected.round() };
                format!("about {} (this run: {measured})", format_value(rounded))
            }
        };

        let given = answer.parse().ok().map(round_to_tenth);
        let is_approximate = is_correct && given != measured.map(round_to_tenth) && given != expected;

        let explanation = self.explanation.clone().unwrap_or_default();
        GradedAnswer {
            answer: answer.to_string(),
            is_correct,
            is_approximate,
            solution,
            measured,
            explanation,
            chosen: None,
        }
    }
}

/// Returns the prediction of `claim` as it is shown, unless the run contradicts it.
fn expected_value(claim: &CheckedClaim) -> Option<f64> {
    claim.holds.then(|| round_to_tenth(claim.predicted))
}

fn round_to_tenth(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}

/// Parses a choice letter of either case, and returns its zero-based index. `choices` is the number of choices.
///
/// # Errors
/// Returns an error if `text` is not the letter of a choice.
pub(crate) fn parse_choice(text: &str, choices: usize) -> Result<usize, ValidationError> {
    let text = text.trim();
    let letters: Vec<String> = (0..choices).map(|index| choice_letter(index).to_string()).collect();
    let invalid = || {
        ValidationError::new(
            format!("`{text}` is not a choice"),
            format!("allowed: {}", letters.join(", ")),
        )
    };
    let index = letters.iter().position(|letter| letter.eq_ignore_ascii_case(text));
    index.ok_or_else(invalid)
}

/// Returns the letter of the first choice that matches `predicate`.
///
/// # Panics
/// Panics if no choice matches.
pub fn find_choice_letter<T>(choices: &[T], predicate: impl Fn(&T) -> bool) -> String {
    let index = choices
        .iter()
        .position(predicate)
        .expect("a choice matches the predicate");
    choice_letter(index).to_string()
}

/// Returns the letter of the choice with the given zero-based index.
///
/// # Panics
/// Panics if `index` is 26 or more.
pub fn choice_letter(index: usize) -> char {
    ('A'..='Z').nth(index).expect("a question has at most 26 choices")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shuffle_is_deterministic_and_uniform() {
        let shuffled = |seed, question| {
            let mut choices = vec![0, 1, 2, 3];
            shuffle(&mut choices, seed, question);
            choices
        };

        assert_eq!(shuffled(7, 1), shuffled(7, 1));
        assert!((0..9).any(|question| shuffled(7, question) != shuffled(7, 0)));

        for position in 0..4 {
            let count = (0..4000).filter(|seed| shuffled(*seed, 1)[position] == 2).count();
            assert!((880..1120).contains(&count), "{count} of 4000 at {position}");
        }
    }

    #[test]
    fn criterion_bounds_are_inclusive() {
        let criterion = |at_least, at_most| SuccessCriterion {
            parameters: toml::Table::new(),
            claim: "served".into(),
            at_least,
            at_most,
        };

        assert!(criterion(Some(95.0), None).is_met(95.0));
        assert!(!criterion(Some(95.0), None).is_met(94.9));
        assert!(criterion(None, Some(1.0)).is_met(0.0));
        assert!(!criterion(None, Some(1.0)).is_met(1.1));
        assert!(!criterion(Some(0.0), None).is_met(f64::NAN));
        assert!(!criterion(None, Some(0.0)).is_met(f64::NAN));
    }

    #[test]
    fn choice_letter_is_parsed_to_an_index() {
        let choice_count = 2;
        assert_eq!(parse_choice(" b", choice_count), Ok(1));
        assert!(parse_choice("c", choice_count).unwrap_err().help.contains("A, B"));
    }
}
