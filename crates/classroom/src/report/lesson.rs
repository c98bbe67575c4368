//! A lesson before an answer and after it. The serialised forms are what the scripts of the pages read.

use super::drawn::Chart;
use super::text::{lettered, paragraphs, table, verdict, wrapped};
use crate::stories::claim::Claim;
use crate::stories::lesson::{grade, score};
use crate::stories::question::{Judged, Question};
use crate::stories::{Comparison, StoryFile, StoryRun};
use schism::report::lives::Lives;
use schism::trace::digest::Digest;
use schism_viewer::style::{Style, WIDTH, hang, wrap};
use serde::Serialize;

/// A lesson up to its questions. It contains neither the claims nor the solutions.
#[derive(Debug, Serialize)]
pub(crate) struct Prompt<'a> {
    name: &'a str,
    title: &'a str,
    version: u32,
    setting: Vec<String>,
    /// The evidence of the variant that an engineer on call would look at.
    pub evidence: Vec<Chart>,
    /// The questions, in order.
    pub questions: Vec<OpenQuestion<'a>>,
}

/// A question without its solution.
#[derive(Debug, Serialize)]
pub(crate) struct OpenQuestion<'a> {
    ask: &'a str,
    /// The unit of the number that is asked for; empty for a choice.
    unit: &'static str,
    /// The texts of the choices; none if a number is asked for.
    choices: Vec<&'a str>,
}

impl OpenQuestion<'_> {
    fn new(question: &Question) -> OpenQuestion<'_> {
        let choices = question.choices.iter().map(|choice| choice.text.as_str()).collect();
        OpenQuestion { ask: &question.ask, unit: question.unit(), choices }
    }
}

impl<'a> Prompt<'a> {
    /// The prompt of a story. `compared` must include the variant whose evidence is shown.
    pub(crate) fn new(story: &'a StoryFile, compared: &Comparison) -> Prompt<'a> {
        let shown = compared.runs.iter().filter(|run| run.setup.variant == story.lesson.evidence);
        Prompt {
            name: &story.name,
            title: &story.title,
            version: story.lesson.version,
            setting: paragraphs(&story.lesson.setting),
            evidence: shown.flat_map(|run| &run.observed.evidence).map(Chart::of).collect(),
            questions: story.lesson.questions.iter().map(OpenQuestion::new).collect(),
        }
    }

    /// The evidence and the questions for a terminal, which shows the setting before anything runs.
    pub(crate) fn text(&self) -> String {
        let tables = self.evidence.iter().map(|chart| format!("\n{}\n", table(&chart.table)));
        let questions = (1..).zip(&self.questions).map(|(number, OpenQuestion { ask, choices, .. })| {
            format!("\n{}\n{}", wrap(&format!("{number}. {ask}"), WIDTH, 3), lettered(choices, ""))
        });
        tables.chain(questions).collect()
    }
}

/// A graded answer, with the solutions and the moral.
#[derive(Debug, Serialize)]
pub(crate) struct Review<'a> {
    #[serde(skip)]
    questions: &'a [Question],
    name: &'a str,
    /// The grade of each question.
    pub judged: Vec<Judged>,
    /// The number of right answers.
    pub score: usize,
    /// For each question, the reasons of its choices.
    reasons: Vec<Vec<&'a str>>,
    /// For each question that asks for a number, its claim and variant.
    asked_about: Vec<Option<(&'a str, &'a str)>>,
    assumptions: Vec<String>,
    modelled: &'a [String],
    moral: Vec<String>,
    /// The scenario whose run is shown as a film.
    film: Option<&'a str>,
    /// The digest of all runs.
    pub digest: Digest,
}

impl<'a> Review<'a> {
    /// Grades one answer per question by the runs of all variants. Without an answer it has only the solutions.
    pub(crate) fn new(story: &'a StoryFile, compared: &Comparison, answer: Option<&[String]>) -> Review<'a> {
        let questions = &story.lesson.questions;
        let judged = grade(&story.lesson, answer.unwrap_or(&vec![String::new(); questions.len()]), &compared.claims);
        let reasons = |question: &'a Question| question.choices.iter().map(|choice| choice.because.as_str()).collect();
        let about = |question: &'a Question| question.number().map(|(claim, variant, _)| (claim, variant));
        Review {
            questions,
            name: &story.name,
            score: score(&judged),
            judged,
            reasons: questions.iter().map(reasons).collect(),
            asked_about: questions.iter().map(about).collect(),
            assumptions: story.model.assumptions(),
            modelled: story.model.modelled(),
            moral: paragraphs(&story.lesson.moral),
            film: story.lesson.film.as_deref(),
            digest: compared.digest(),
        }
    }

    /// The grades with their reasons, and the moral, for a terminal.
    pub(crate) fn text(&self, style: Style) -> String {
        let mut text = String::new();
        for (index, Judged { answer, right, solution, because, .. }) in self.judged.iter().enumerate() {
            let given = format!("{answer} {}", self.questions[index].unit());
            let said = if answer.is_empty() {
                format!("It is {solution}.")
            } else {
                verdict(given.trim(), *right, solution, style)
            };
            text += &format!("\n{}. {said}\n", index + 1);
            if !because.is_empty() {
                text += &format!("{}\n", hang("   ", because, 3));
            }
            text += &lettered(&self.reasons[index], answer);
        }
        text + &wrapped(&self.moral)
    }
}

/// The runs of all variants, as pages draw them.
#[derive(Debug, Serialize)]
pub(crate) struct Runs<'a> {
    claims: &'a [Claim],
    variants: Vec<VariantRun>,
    /// When the longest run ends, in simulated microseconds.
    until_us: u64,
}

#[derive(Debug, Serialize)]
struct VariantRun {
    name: &'static str,
    what: String,
    naive: bool,
    evidence: Vec<Chart>,
    lives: Lives,
}

impl<'a> Runs<'a> {
    /// The runs of a comparison.
    ///
    /// # Panics
    /// If they are not runs of this story.
    pub(crate) fn new(story: &StoryFile, compared: &'a Comparison) -> Runs<'a> {
        let shown = |run: &StoryRun| {
            let variant = story.model.variant(run.setup.variant).expect("it was run");
            let evidence = run.observed.evidence.iter().map(Chart::of).collect();
            let lives = Lives::of(&run.observed.lives);
            VariantRun { name: variant.name, what: story.model.what(variant), naive: variant.naive, evidence, lives }
        };
        let until_s = compared.runs.iter().map(|run| run.observed.simulated_s).fold(0.0, f64::max);
        let variants = compared.runs.iter().map(shown).collect();
        Runs { claims: &compared.claims, variants, until_us: (until_s * 1e6) as u64 }
    }
}
