//! A lesson's text and questions, and the grading of answers.
//!
//! The text comes from the lesson file. A question is either multiple choice or numeric. The answer to a numeric
//! question is measured in a run. The explanations and the takeaway keep their placeholders until
//! [`LessonFile::explain`](super::LessonFile::explain) has the measurements.

use super::choice_simulation;
use super::lesson_registry::{find_builtin_lesson, lesson_names};
use super::network_layout::NetworkLayout;
use super::question::{AnswerChoice, GradedAnswer, Question, shuffle};
use super::slide_text::{LessonSlide, fill_slide};
use super::variant_comparison::VariantComparison;
use schism_lesson_models::model_trait::LessonModel;
use schism_lesson_models::predictions::{CheckedClaim, Prediction, unknown_claim_error};
use schism_lesson_models::text_template::TextValues;
use schism_lesson_models::validation_error::ValidationError;
use schism_run::RunError;
use schism_scenario::name_suggestions::allowed_names_help;
use schism_trace::rng;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The text and questions of a lesson.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LessonText {
    /// The lesson's version. Increment it whenever a change alters the meaning of an existing answer.
    pub version: u32,
    /// The background that is shown before the questions, after any introductory slides. It must not reveal an answer.
    #[serde(default)]
    pub background: String,
    /// The variant whose evidence is shown.
    pub evidence: String,
    /// The takeaway, which is shown at the end.
    pub takeaway: String,
    /// The lessons that are suggested after the takeaway.
    #[serde(default)]
    pub see_also: Vec<RelatedLesson>,
    /// The title of the picture of each variant that the slides show.
    #[serde(default)]
    pub runs: BTreeMap<String, String>,
    /// The picture of a lesson that is not about a cluster.
    pub network: Option<NetworkLayout>,
    /// The slides. Those before the first question introduce the lesson. The others keep their placeholders until
    /// they are presented.
    #[serde(default)]
    pub slides: Vec<LessonSlide>,
    /// The questions, in order.
    pub questions: Vec<Question>,
    /// The questions that do not apply to this file's parameters, by their number in the file.
    #[serde(skip)]
    pub skipped: BTreeMap<usize, SkipReason>,
    /// Whether the file differs from the built-in lesson, whose answer key is tested.
    #[serde(skip)]
    pub(super) is_edited: bool,
}

/// A link from one lesson to another.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(deny_unknown_fields)]
pub struct RelatedLesson {
    /// The name of a built-in lesson.
    pub lesson: String,
    /// What it is about, in a few words.
    pub topic: String,
}

/// The reason why a question of an edited lesson is not asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display)]
pub enum SkipReason {
    /// A condition leaves out the whole prompt.
    #[strum(to_string = "the situation that it describes does not arise")]
    FalsePremise,
    /// The model makes no prediction for the question's claim.
    #[strum(to_string = "the lesson cannot predict its result")]
    Unpredictable,
    /// No choice has the predicted value, or the simulation of a choice is invalid.
    #[strum(to_string = "its choices do not apply")]
    InvalidChoices,
    /// The simulations do not distinguish the choices.
    #[strum(to_string = "either all of its choices work or none does")]
    EqualChoices,
}

/// Each choice needs a letter.
const MAX_CHOICES: usize = 26;

impl LessonText {
    /// Checks that every question is well-formed and has an answer.
    ///
    /// # Errors
    /// Returns an error if a question is invalid, or if the lesson names an unknown variant or lesson.
    pub(crate) fn validate(&self, model: &dyn LessonModel) -> Result<(), ValidationError> {
        let in_layout = self.network.iter().flat_map(NetworkLayout::named_variants);
        for variant in self.runs.keys().chain([&self.evidence]).chain(in_layout) {
            if model.variant(variant).is_none() {
                let help = format!("allowed: {}", model.variant_names().join(", "));
                return Err(ValidationError::new(format!("unknown variant `{variant}`"), help));
            }
        }

        for RelatedLesson { lesson, .. } in &self.see_also {
            if find_builtin_lesson(lesson).is_none() {
                let help = allowed_names_help(lesson, lesson_names());
                return Err(ValidationError::new(format!("unknown lesson `{lesson}`"), help));
            }
        }

        if self.questions.is_empty() && self.skipped.is_empty() {
            return Err(ValidationError::new(
                "the lesson has no questions",
                "write `[[lesson.questions]]`",
            ));
        }

        for question in &self.questions {
            validate_question(question, model).map_err(|ValidationError { problem, help }| {
                ValidationError::new(format!("question {}: {problem}", question.number), help)
            })?;
        }
        Ok(())
    }

    /// Returns a copy in which the texts that are shown before the runs are filled in.
    pub(super) fn filled(&self, values: &TextValues) -> Result<LessonText, ValidationError> {
        let mut lesson = self.clone();
        lesson.background = values.fill(&self.background)?.text;

        for (number, question) in (1..).zip(&mut lesson.questions) {
            question.number = number;
            question.fill(values)?;
        }

        for title in lesson.runs.values_mut() {
            *title = values.fill(title)?.text;
        }
        for slide in &mut lesson.slides[..self.introductory_slides().len()] {
            fill_slide(slide, values)?;
        }
        Ok(lesson)
    }

    /// Returns the slides before the first question.
    pub(super) fn introductory_slides(&self) -> &[LessonSlide] {
        let count = self.slides.iter().take_while(|slide| slide.question.is_none()).count();
        &self.slides[..count]
    }

    /// Returns the text before the questions for a reader without pictures: a paragraph for each introductory slide,
    /// and then the background.
    pub fn introduction(&self) -> String {
        let mut text = String::new();
        for slide in self.introductory_slides() {
            if let Some(title) = &slide.title
                && !slide.text.is_empty()
            {
                text += &format!("{title}. {}\n\n", slide.text);
            }
        }
        text + &self.background
    }

    /// Returns the background, the takeaway, the narration, and every prompt, choice and explanation.
    pub fn texts(&self) -> Vec<&str> {
        let mut texts = vec![self.background.as_str(), &self.takeaway];
        for slide in &self.slides {
            texts.extend(slide.title.as_deref());
            texts.push(&slide.text);
        }
        for question in &self.questions {
            texts.push(&question.prompt);
            texts.extend(question.explanation.as_deref());
            for choice in &question.choices {
                texts.extend([choice.text.as_str(), &choice.explanation]);
            }
        }
        texts
    }

    /// Skips the questions that do not apply to `model`. `defaults` is the same text, filled in for `default_model`.
    /// A question that is invalid for both models is kept, so that validation reports it.
    pub(super) fn skip_unanswerable(
        &mut self,
        model: &dyn LessonModel,
        defaults: &LessonText,
        default_model: &dyn LessonModel,
    ) {
        let predictions = model.predict();

        for (question, default) in std::mem::take(&mut self.questions).into_iter().zip(&defaults.questions) {
            let has_lost_its_answer =
                validate_question(&question, model).is_err() && validate_question(default, default_model).is_ok();

            let reason = if question.prompt.trim().is_empty() {
                SkipReason::FalsePremise
            } else if !has_lost_its_answer {
                self.questions.push(question);
                continue;
            } else if question.measurement().is_some() && question.find_prediction(&predictions).is_none() {
                SkipReason::Unpredictable
            } else {
                SkipReason::InvalidChoices
            };
            self.skipped.insert(question.number, reason);
        }
    }

    /// Returns whether `other` accepts the same answers, as a translation does.
    #[cfg(feature = "cli")]
    pub(crate) fn has_same_solutions(&self, other: &LessonText) -> bool {
        let is_same_choice = |(a, b): (&AnswerChoice, &AnswerChoice)| {
            a.correct == b.correct && a.value == b.value && a.simulation == b.simulation
        };
        let is_same_question = |(a, b): (&Question, &Question)| {
            a.measurement() == b.measurement()
                && a.tolerance == b.tolerance
                && a.criteria == b.criteria
                && a.choices.len() == b.choices.len()
                && a.choices.iter().zip(&b.choices).all(is_same_choice)
        };
        self.questions.len() == other.questions.len()
            && self.questions.iter().zip(&other.questions).all(is_same_question)
    }

    /// Returns whether the correct choices must be determined with [`LessonText::compute_answer_key`].
    pub(crate) fn needs_answer_key(&self) -> bool {
        self.is_edited
    }

    /// Determines the correct choices of a modified lesson by running them, unless `comparison` has their runs.
    ///
    /// A question is skipped if all of its choices are correct or all are wrong.
    ///
    /// # Errors
    /// Returns an error if a simulation cannot be run; see [`schism_run::run`].
    pub fn compute_answer_key(
        &mut self,
        model: &dyn LessonModel,
        comparison: &VariantComparison,
    ) -> Result<(), RunError> {
        for mut question in std::mem::take(&mut self.questions) {
            let is_answerable = question.criteria.is_empty()
                || choice_simulation::mark_correct_choices(model, &mut question, comparison)?;

            if is_answerable {
                self.questions.push(question);
            } else {
                self.skipped.insert(question.number, SkipReason::EqualChoices);
            }
        }
        Ok(())
    }

    /// Shuffles the choices of each question, deterministically for `seed`.
    pub(super) fn shuffled(mut self, seed: u64) -> LessonText {
        for (number, question) in self.questions.iter_mut().enumerate() {
            shuffle(&mut question.choices, seed, number);
        }
        self
    }

    /// Parses comma-separated answers (letters and numbers), one per question.
    ///
    /// # Errors
    /// Returns an error if the number of answers is wrong or an answer is not valid for its question.
    pub fn parse_answers(&self, text: &str) -> Result<Vec<String>, ValidationError> {
        let parts: Vec<String> = text.split(',').map(|part| part.trim().to_lowercase()).collect();
        if parts.len() != self.questions.len() {
            let help = format!("example: {}", self.example_answers());
            return Err(ValidationError::new(
                format!("expected {} answers, found {}", self.questions.len(), parts.len()),
                help,
            ));
        }

        self.questions
            .iter()
            .zip(parts)
            .map(|(question, part)| question.parse_answer(&part))
            .collect()
    }

    /// Returns an example of well-formed answers.
    pub fn example_answers(&self) -> String {
        let example = |question: &Question| if question.choices.is_empty() { "50" } else { "A" };
        self.questions.iter().map(example).collect::<Vec<_>>().join(",")
    }
}

/// Checks that a question is well-formed and has an answer under `model`.
fn validate_question(question: &Question, model: &dyn LessonModel) -> Result<(), ValidationError> {
    let invalid = |problem: &str, help: &str| Err(ValidationError::new(problem, help));
    let is_numeric = question.as_numeric().is_some();

    if question.explanation.is_some() != is_numeric {
        let help = "set `explanation` on a numeric question, or on each choice of a multiple-choice question";
        return invalid("missing or misplaced explanation", help);
    }

    let predictions = model.predict();
    let prediction = question.find_prediction(&predictions);
    if question.measurement().is_some() && prediction.is_none() {
        return Err(unknown_claim_error(&predictions));
    }

    if is_numeric {
        if !question.choices.is_empty() {
            return invalid("a numeric question cannot have choices", "split it into two questions");
        }
    } else {
        if question.answers.is_some() {
            return invalid("`answers` is only allowed on a numeric question", "remove `answers`");
        }
        validate_choices(&question.choices, prediction)?;
    }

    choice_simulation::validate_simulations(model, question)
}

/// Checks that exactly one choice is correct. If the question has a `prediction`, that is the choice with the predicted
/// value. Otherwise, it is marked in the file.
fn validate_choices(choices: &[AnswerChoice], prediction: Option<&Prediction>) -> Result<(), ValidationError> {
    let is_well_formed = |choice: &AnswerChoice| match prediction {
        Some(_) => choice.value.is_some() && !choice.correct,
        None => choice.value.is_none(),
    };
    if !choices.iter().all(is_well_formed) {
        let help = "set `claim` and `variant` with a `value` for every choice, or else `correct = true` for one choice";
        return Err(ValidationError::new("missing or misplaced `value`", help));
    }

    let correct_choices = choices.iter().filter(|choice| match prediction {
        Some(prediction) => choice.value == Some(prediction.value),
        None => choice.correct,
    });
    if correct_choices.count() != 1 || choices.len() > MAX_CHOICES {
        let help = "set `claim`, `variant` and `tolerance`, or `choices` with exactly one `correct = true`";
        return Err(ValidationError::new("exactly one choice must be correct", help));
    }
    Ok(())
}

/// Grades the answers to all questions against the measured claims.
pub fn grade_answers(lesson: &LessonText, answer: &[String], claims: &[CheckedClaim]) -> Vec<GradedAnswer> {
    lesson
        .questions
        .iter()
        .zip(answer)
        .map(|(question, answer)| question.grade(answer, claims))
        .collect()
}

/// Returns the number of correct answers.
pub(crate) fn score(graded: &[GradedAnswer]) -> usize {
    graded.iter().filter(|graded| graded.is_correct).count()
}

/// Derives the seed of a student's run. The seed changes the order of the choices and the details of the run, but not
/// the solutions.
pub fn student_seed(student: &str, lesson: &str) -> u64 {
    rng::hash_bytes(rng::hash_bytes(0, lesson.as_bytes()), student.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_differ_by_student_and_lesson() {
        assert_ne!(student_seed("ada", "retry-storm"), student_seed("bob", "retry-storm"));
        assert_ne!(student_seed("ada", "retry-storm"), student_seed("ada", "dns-outage"));
    }
}
