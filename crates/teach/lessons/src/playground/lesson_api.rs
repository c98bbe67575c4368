//! Lessons for the browser, as JSON for the page to render.
//!
//! Until the student has answered, responses reveal neither the lesson's claims nor the correct choices.

use super::error::RequestError;
use crate::lessons::case_study::all_cases;
use crate::lessons::lesson_slides::LessonPresentation;
use crate::lessons::lesson_text::{RelatedLesson, grade_answers, score, student_seed};
use crate::lessons::slider::Slider;
use crate::lessons::{LessonFile, VariantComparison, builtin_lessons, compare_sequentially, find_lesson};
use crate::report::lesson_view::{LessonPrompt, LessonRunsView, Solution};
use crate::report::student_submission::{Submission, parse_student_id};
use crate::report::terminal_text::split_paragraphs;
use schism_playground::engine::{JsonSeed, RequestMonitor, build_target};
use schism_playground::lesson_page::render_offline_page;
use schism_report::command_name;
use schism_report::html::viewer_data::to_compressed_json;
use schism_report::json_lines::to_json_line;
use schism_report::slides::DeckError;
use serde::{Deserialize, Serialize};

/// The lesson and seed that a request refers to.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub(crate) struct LessonRequest {
    /// The name of the lesson.
    lesson: String,
    /// The student ID. It determines the seed and enables a submission.
    student: Option<String>,
    /// The seed to use if there is no student ID.
    #[cfg_attr(test, ts(as = "Option<schism_typescript::Foreign<_>>"))]
    seed: Option<JsonSeed>,
}

/// A request for a lesson's results. It has no student ID, because a student must answer first.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
#[serde(deny_unknown_fields)]
pub(crate) struct ResultsRequest {
    /// The name of the lesson.
    lesson: String,
    #[cfg_attr(test, ts(as = "Option<schism_typescript::Foreign<_>>"))]
    seed: Option<JsonSeed>,
    /// Changes to the lesson's parameters.
    #[serde(default)]
    #[cfg_attr(test, ts(as = "Option<std::collections::BTreeMap<String, f64>>", optional))]
    set: toml::Table,
}

/// The seed used if a request has neither a student ID nor a seed. Matches the chapters in `docs/lessons/`.
pub(super) const DEFAULT_SEED: u64 = 7;

impl LessonRequest {
    /// Returns the lesson, instantiated for the seed, and the seed.
    fn load(&self) -> Result<(LessonFile, u64), RequestError> {
        let Some(lesson_file) = find_lesson(&self.lesson) else {
            let name = self.lesson.clone();
            return Err(RequestError::UnknownLesson { name });
        };
        let seed = self.seed()?;
        Ok((lesson_file.with_shuffled_choices(seed), seed))
    }

    fn seed(&self) -> Result<u64, RequestError> {
        match (&self.student, &self.seed) {
            (Some(id), None) => Ok(student_seed(&parse_student_id(id)?, &self.lesson)),
            (None, Some(seed)) => Ok(seed.to_u64()?),
            (None, None) => Ok(DEFAULT_SEED),
            (Some(_), Some(_)) => Err(RequestError::StudentAndSeed),
        }
    }
}

/// What determines the digest of a response's runs.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct RunIdentity {
    /// A string, because JavaScript integers are exact only up to 2^53.
    seed: String,
    /// The build target of the engine.
    target: &'static str,
}

impl RunIdentity {
    pub(super) fn new(seed: u64) -> RunIdentity {
        RunIdentity {
            seed: seed.to_string(),
            target: build_target(),
        }
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct LessonList<'a> {
    lessons: Vec<LessonSummary<'a>>,
    cases: Vec<CaseSummary<'a>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct LessonSummary<'a> {
    name: &'a str,
    title: &'a str,
    questions: usize,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct CaseSummary<'a> {
    name: &'a str,
    title: &'a str,
    minutes: u32,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct LessonResponse<'a> {
    #[serde(flatten)]
    prompt: LessonPrompt<'a>,
    #[serde(flatten)]
    identity: RunIdentity,
    student: Option<&'a str>,
    /// The slides before the first question.
    presentation: LessonPresentation,
}

impl<'a> LessonResponse<'a> {
    /// Creates the response from the runs of at least the [`LessonFile::introductory_variants`].
    fn new(
        lesson_file: &'a LessonFile,
        comparison: &VariantComparison,
        student: Option<&'a str>,
    ) -> Result<LessonResponse<'a>, DeckError> {
        Ok(LessonResponse {
            prompt: LessonPrompt::new(lesson_file, comparison),
            identity: RunIdentity::new(comparison.seed),
            student,
            presentation: lesson_file.present_introduction(comparison)?,
        })
    }
}

/// Everything that follows a lesson's questions.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct ResultsResponse<'a> {
    /// One solution per question, or none if the request changes parameters.
    solutions: Vec<Solution>,
    /// The paragraphs of the takeaway.
    takeaway: Vec<String>,
    see_also: &'a [RelatedLesson],
    sliders: &'a [Slider],
    #[serde(flatten)]
    runs: LessonRunsView<'a>,
    #[serde(flatten)]
    identity: RunIdentity,
    /// The command that shows these results, without the `--set` options of the sliders.
    command: String,
    /// All slides.
    presentation: LessonPresentation,
}

impl<'a> ResultsResponse<'a> {
    /// Creates the response from the runs of all variants.
    fn new(
        lesson_file: &'a LessonFile,
        comparison: &'a VariantComparison,
        command: String,
    ) -> Result<ResultsResponse<'a>, DeckError> {
        let explained = lesson_file.explain(comparison);
        let solution = |question| Solution::new(question, &comparison.claims);

        Ok(ResultsResponse {
            solutions: explained.questions.iter().map(solution).collect(),
            takeaway: split_paragraphs(&explained.takeaway),
            see_also: &lesson_file.lesson.see_also,
            sliders: &lesson_file.sliders,
            runs: LessonRunsView::new(lesson_file, comparison),
            identity: RunIdentity::new(comparison.seed),
            command,
            presentation: lesson_file.present(comparison)?,
        })
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct AnswerResponse<'a> {
    #[serde(flatten)]
    results: ResultsResponse<'a>,
    /// The number of correct answers.
    score: usize,
    /// Set if the request has a student ID.
    file: Option<SubmissionFile>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct SubmissionFile {
    name: String,
    text: String,
}

/// The responses that the page of a lesson needs, which a file contains instead of an engine.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct RecordedLesson<'a> {
    lesson: LessonResponse<'a>,
    results: ResultsResponse<'a>,
}

impl<'a> RecordedLesson<'a> {
    /// Records the responses for the runs of all variants. `command` shows these runs in a terminal, once the page has
    /// added the sliders' values.
    ///
    /// # Errors
    /// Returns an error if a slide is malformed.
    pub(crate) fn new(
        lesson_file: &'a LessonFile,
        comparison: &'a VariantComparison,
        command: String,
    ) -> Result<RecordedLesson<'a>, DeckError> {
        Ok(RecordedLesson {
            lesson: LessonResponse::new(lesson_file, comparison, None)?,
            results: ResultsResponse::new(lesson_file, comparison, command)?,
        })
    }

    /// Returns a sentence about each slide that is left out.
    pub(crate) fn notices(&self) -> &[String] {
        &self.results.presentation.notices
    }

    /// Renders the lesson's page as a file that works offline.
    pub(crate) fn to_html(&self) -> String {
        render_offline_page(&self.results.presentation.title, &to_compressed_json(self))
    }
}

/// Returns the lessons and case studies in teaching order, as JSON.
pub(super) fn list() -> String {
    let lesson_files = builtin_lessons();
    let lessons = lesson_files.iter().map(|file| LessonSummary {
        name: &file.name,
        title: &file.title,
        questions: file.lesson.questions.len(),
    });

    let case_studies = all_cases();
    let cases = case_studies.iter().map(|case| CaseSummary {
        name: &case.name,
        title: &case.title,
        minutes: case.minutes,
    });

    let response = LessonList {
        lessons: lessons.collect(),
        cases: cases.collect(),
    };
    to_json_line("lessons", response)
}

/// Returns a lesson's introduction, evidence and questions, running only the variants that they show.
///
/// # Errors
/// Returns an error if the lesson, student ID or seed is invalid, or if the run is cancelled.
pub(super) fn questions(request: &LessonRequest, monitor: RequestMonitor<'_>) -> Result<String, RequestError> {
    let (lesson_file, seed) = request.load()?;
    let comparison = compare_sequentially(&*lesson_file.model, lesson_file.introductory_variants(), seed, monitor)?;

    let response = LessonResponse::new(&lesson_file, &comparison, request.student.as_deref())?;
    Ok(to_json_line("lesson", response))
}

/// Runs all variants, and returns everything that follows the questions.
///
/// # Errors
/// Returns an error if the lesson, the seed or a parameter is invalid, or if the run is cancelled.
pub(super) fn results(request: ResultsRequest, monitor: RequestMonitor<'_>) -> Result<String, RequestError> {
    let ResultsRequest { lesson, seed, set } = request;
    let student = None;
    let (mut lesson_file, seed) = LessonRequest { lesson, student, seed }.load()?;
    if !set.is_empty() {
        lesson_file = lesson_file.with_parameters(&set)?;
    }

    let comparison = compare_sequentially(&*lesson_file.model, lesson_file.model.variants(), seed, monitor)?;
    let mut response = ResultsResponse::new(&lesson_file, &comparison, reveal_command(&lesson_file, seed))?;
    // Other parameters can have other answers. Finding them would need a run for each choice.
    if !set.is_empty() {
        response.solutions.clear();
    }
    Ok(to_json_line("results", response))
}

fn reveal_command(lesson_file: &LessonFile, seed: u64) -> String {
    format!("{} lesson {} --seed {seed} --reveal", command_name(), lesson_file.name)
}

/// Runs all variants and grades `answer`.
///
/// # Errors
/// Returns an error in the same cases as [`questions`], and if the answer does not match the questions.
pub(super) fn grade(
    request: &LessonRequest,
    answer: &[String],
    monitor: RequestMonitor<'_>,
) -> Result<String, RequestError> {
    let (lesson_file, seed) = request.load()?;
    let normalized_answer = lesson_file.lesson.parse_answers(&answer.join(","))?;
    let comparison = compare_sequentially(&*lesson_file.model, lesson_file.model.variants(), seed, monitor)?;
    let grades = grade_answers(&lesson_file.lesson, &normalized_answer, &comparison.claims);

    let submission_file = request.student.as_ref().map(|id| {
        let submission = Submission::new(&lesson_file, id, seed, normalized_answer, comparison.digest());
        SubmissionFile {
            name: submission.file_name(),
            text: submission.to_json(),
        }
    });

    let response = AnswerResponse {
        results: ResultsResponse::new(&lesson_file, &comparison, reveal_command(&lesson_file, seed))?,
        score: score(&grades),
        file: submission_file,
    };
    Ok(to_json_line("answered", response))
}
