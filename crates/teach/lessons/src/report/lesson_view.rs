//! View models of a lesson before and after it is answered. The pages' scripts read their serialized forms.

use super::evidence_chart::EvidenceChart;
use super::terminal_text::{
    Grade, format_choices, format_diagram, format_grade, format_table, split_paragraphs, wrap_paragraphs,
};
use crate::lessons::lesson_text::{grade_answers, score};
use crate::lessons::question::{GradedAnswer, Question};
use crate::lessons::{LessonFile, VariantComparison, VariantRun};
use schism_lesson_models::network_diagram::NetworkDiagram;
use schism_lesson_models::predictions::CheckedClaim;
use schism_report::request_span_encoding::RequestSpanTable;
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
    pub evidence: Vec<EvidenceChart>,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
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
            evidence: shown
                .flat_map(|run| &run.results.evidence)
                .map(EvidenceChart::from_table)
                .collect(),
            diagrams: lesson_file.model.diagrams(),
            questions: lesson_file.lesson.questions.iter().map(OpenQuestion::new).collect(),
        }
    }

    /// Formats the evidence, diagrams and questions for the terminal. The introduction is printed earlier, before the runs.
    pub(crate) fn to_text(&self) -> String {
        let mut text = String::new();
        for chart in &self.evidence {
            text += &format!("\n{}\n", format_table(&chart.table));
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

/// The graded answers to a lesson, with the solutions and the takeaway.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct LessonReview<'a> {
    #[serde(skip)]
    questions: &'a [Question],
    name: &'a str,
    /// The grade of each question.
    pub grades: Vec<GradedAnswer>,
    /// The number of correct answers.
    pub score: usize,
    /// For each question, the explanation of each choice.
    reasons: Vec<Vec<String>>,
    /// For each numeric question, the claim and variant that it refers to.
    asked_about: Vec<Option<(&'a str, &'a str)>>,
    assumptions: Vec<String>,
    modelled: &'a [String],
    /// The paragraphs of the takeaway.
    pub takeaway: Vec<String>,
    /// The digest of all runs.
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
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

        let choice_explanations = |question: &Question| {
            question
                .choices
                .iter()
                .map(|choice| choice.explanation.clone())
                .collect()
        };
        let claim_and_variant =
            |question: &'a Question| question.as_numeric().map(|(claim, variant, _)| (claim, variant));

        LessonReview {
            questions,
            name: &lesson_file.name,
            score: score(&grades),
            grades,
            reasons: explained.questions.iter().map(choice_explanations).collect(),
            asked_about: questions.iter().map(claim_and_variant).collect(),
            assumptions: lesson_file.model.assumptions(),
            modelled: lesson_file.model.modelled_effects(),
            takeaway: split_paragraphs(&explained.takeaway),
            digest: comparison.digest(),
        }
    }

    /// Formats the grades, explanations and takeaway for the terminal.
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

        text + &wrap_paragraphs(&self.takeaway)
    }
}

/// The claims and runs of all variants, as rendered by the pages.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct LessonRunsView<'a> {
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    claims: &'a [CheckedClaim],
    variants: Vec<VariantRunView>,
    /// The end of the longest run, in simulated microseconds.
    until_us: u64,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct VariantRunView {
    name: &'static str,
    description: String,
    naive: bool,
    evidence: Vec<EvidenceChart>,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    spans: RequestSpanTable,
}

impl<'a> LessonRunsView<'a> {
    /// Creates the view of `comparison`.
    ///
    /// # Panics
    /// Panics if `comparison` contains a variant that the lesson does not have.
    pub(crate) fn new(lesson_file: &LessonFile, comparison: &'a VariantComparison) -> LessonRunsView<'a> {
        let to_view = |run: &VariantRun| {
            let variant = lesson_file
                .model
                .variant(run.setup.variant)
                .expect("the variant belongs to this lesson");
            let evidence = run.results.evidence.iter().map(EvidenceChart::from_table).collect();
            let requests = RequestSpanTable::from_requests(
                run.results.traces.requests.iter().map(|request| request.to_timeline()),
            );
            VariantRunView {
                name: variant.name,
                description: lesson_file.model.describe_variant(variant),
                naive: variant.naive,
                evidence,
                spans: requests,
            }
        };

        let until_s = comparison
            .runs
            .iter()
            .map(|run| run.results.simulated_s)
            .fold(0.0, f64::max);
        let variants = comparison.runs.iter().map(to_view).collect();

        LessonRunsView {
            claims: &comparison.claims,
            variants,
            until_us: (until_s * 1e6) as u64,
        }
    }
}
