//! View models of a lesson before and after it is answered. The pages' scripts read their serialized forms.

use super::terminal_text::{
    Grade, format_choices, format_diagram, format_grade, format_table, split_paragraphs, wrap_paragraphs,
};
use crate::lessons::lesson_text::{RelatedLesson, grade_answers, score};
use crate::lessons::question::{AcceptedAnswers, GradedAnswer, Question};
use crate::lessons::{LessonFile, VariantComparison, VariantRun};
use schism_lesson_models::evidence_tables::EvidenceTable;
use schism_lesson_models::network_diagram::NetworkDiagram;
use schism_lesson_models::predictions::CheckedClaim;
use schism_report::command_name;
use schism_report::terminal_style::{LINE_WIDTH, TerminalStyle, wrap_text, wrap_with_prefix};
use schism_trace::digest::Digest;
use serde::Serialize;

/// The introduction, evidence and questions of a lesson, without claims or solutions.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct LessonPrompt<'a> {
    name: &'a str,
    title: &'a str,
    version: u32,
    background: Vec<String>,
    /// The evidence that an on-call engineer would see.
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub evidence: Vec<EvidenceTable>,
    /// For the terminal, which has no pictures.
    #[serde(skip)]
    diagrams: Vec<NetworkDiagram>,
    /// The questions, in order.
    pub questions: Vec<OpenQuestion<'a>>,
}

/// A question without its solution.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct OpenQuestion<'a> {
    prompt: &'a str,
    /// The unit of a numeric answer. Empty for a multiple-choice question.
    unit: &'static str,
    /// The choices. Empty for a numeric question.
    choices: Vec<&'a str>,
}

impl OpenQuestion<'_> {
    fn new(question: &Question) -> OpenQuestion<'_> {
        let choices = question.choices.iter().map(|choice| choice.text.as_str()).collect();
        OpenQuestion {
            prompt: &question.prompt,
            unit: question.unit(),
            choices,
        }
    }
}

impl<'a> LessonPrompt<'a> {
    /// Creates the prompt for a lesson. `comparison` must include the variant that provides the evidence.
    pub(crate) fn new(lesson_file: &'a LessonFile, comparison: &VariantComparison) -> LessonPrompt<'a> {
        let shown = comparison
            .runs
            .iter()
            .filter(|run| run.setup.variant == lesson_file.lesson.evidence);
        LessonPrompt {
            name: &lesson_file.name,
            title: &lesson_file.title,
            version: lesson_file.lesson.version,
            background: split_paragraphs(&lesson_file.lesson.background),
            evidence: shown.flat_map(|run| run.results.evidence.clone()).collect(),
            diagrams: lesson_file.model.diagrams(),
            questions: lesson_file.lesson.questions.iter().map(OpenQuestion::new).collect(),
        }
    }

    /// Formats the evidence, diagrams and questions for the terminal. The introduction is printed earlier, before the runs.
    pub(crate) fn to_text(&self) -> String {
        let mut text = String::new();
        for table in &self.evidence {
            text += &format!("\n{}\n", format_table(table));
        }
        for diagram in &self.diagrams {
            text += &format!("\n{}\n", format_diagram(diagram));
        }
        for (number, question) in (1..).zip(&self.questions) {
            let prompt = wrap_text(&format!("{number}. {}", question.prompt), LINE_WIDTH, 3);
            text += &format!("\n{prompt}\n{}", format_choices(&question.choices));
        }
        text
    }
}

/// The graded answers to a lesson, with the solutions and the takeaway, for the terminal.
#[derive(Debug)]
pub(crate) struct LessonReview<'a> {
    questions: &'a [Question],
    /// The grade of each question.
    pub grades: Vec<GradedAnswer>,
    /// The number of correct answers.
    pub score: usize,
    /// For each question, the explanation of each choice.
    reasons: Vec<Vec<String>>,
    /// The paragraphs of the takeaway.
    pub takeaway: Vec<String>,
    see_also: &'a [RelatedLesson],
    /// The digest of all runs.
    pub digest: Digest,
}

impl<'a> LessonReview<'a> {
    /// Grades one answer per question against the runs of all variants. If `answer` is `None`, the review contains only
    /// the solutions.
    pub(crate) fn new(
        lesson_file: &'a LessonFile,
        comparison: &VariantComparison,
        answer: Option<&[String]>,
    ) -> LessonReview<'a> {
        let questions = &lesson_file.lesson.questions;
        let blank_answers = vec![String::new(); questions.len()];
        let answers = answer.unwrap_or(&blank_answers);
        let explained = lesson_file.explain(comparison);
        let grades = grade_answers(&explained, answers, &comparison.claims);

        LessonReview {
            questions,
            score: score(&grades),
            grades,
            reasons: explained.questions.iter().map(choice_explanations).collect(),
            takeaway: split_paragraphs(&explained.takeaway),
            see_also: &lesson_file.lesson.see_also,
            digest: comparison.digest(),
        }
    }

    /// Formats the grades, explanations, takeaway and related lessons.
    pub(crate) fn to_text(&self, style: TerminalStyle) -> String {
        let mut text = String::new();
        for (index, graded) in self.grades.iter().enumerate() {
            let summary = if graded.answer.is_empty() {
                format!("The answer is {}.", graded.solution)
            } else {
                let given = format!("{} {}", graded.answer, self.questions[index].unit());
                format_grade(given.trim(), Grade::from_answer(graded), &graded.solution, style)
            };
            text += &format!("\n{}. {summary}\n", index + 1);

            text += &match &self.reasons[index][..] {
                [] => wrap_with_prefix("   ", &graded.explanation, 3) + "\n",
                reasons => format_choices(reasons),
            };
        }

        text += &wrap_paragraphs(&self.takeaway);
        if !self.see_also.is_empty() {
            text += "\nSee also:\n";
        }
        for RelatedLesson { lesson, topic } in self.see_also {
            text += &format!("  {topic}: {} lesson {lesson}\n", command_name());
        }
        text
    }
}

fn choice_explanations(question: &Question) -> Vec<String> {
    let choices = question.choices.iter();
    choices.map(|choice| choice.explanation.clone()).collect()
}

/// The correct answer to a question and its explanation, for the page.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct Solution {
    accepted: AcceptedAnswers,
    /// The letters of the correct choices, or the measured value.
    text: String,
    /// The worked solution of a numeric question.
    explanation: Option<String>,
    /// The explanation of each choice.
    reasons: Vec<String>,
}

impl Solution {
    /// Creates the solution of `question`, whose explanations must have been filled in for `claims`.
    pub(crate) fn new(question: &Question, claims: &[CheckedClaim]) -> Solution {
        Solution {
            accepted: question.accepted_answers(claims),
            text: question.grade("", claims).solution,
            explanation: question.explanation.clone(),
            reasons: choice_explanations(question),
        }
    }
}

/// The claims, assumptions and evidence behind a lesson's conclusion.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct LessonRunsView<'a> {
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    claims: &'a [CheckedClaim],
    variants: Vec<VariantRunView<'a>>,
    assumptions: Vec<String>,
    modelled: &'a [String],
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    digest: Digest,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct VariantRunView<'a> {
    name: &'static str,
    description: String,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<Vec<EvidenceTable>>"))]
    evidence: &'a [EvidenceTable],
}

impl<'a> LessonRunsView<'a> {
    /// Creates the view of `comparison`.
    ///
    /// # Panics
    /// Panics if `comparison` contains a variant that the lesson does not have.
    pub(crate) fn new(lesson_file: &'a LessonFile, comparison: &'a VariantComparison) -> LessonRunsView<'a> {
        let model = &lesson_file.model;
        let to_view = |run: &'a VariantRun| {
            let variant = model
                .variant(run.setup.variant)
                .expect("the variant belongs to this lesson");
            VariantRunView {
                name: variant.name,
                description: model.describe_variant(variant),
                evidence: &run.results.evidence,
            }
        };

        LessonRunsView {
            claims: &comparison.claims,
            variants: comparison.runs.iter().map(to_view).collect(),
            assumptions: model.assumptions(),
            modelled: model.modelled_effects(),
            digest: comparison.digest(),
        }
    }
}
