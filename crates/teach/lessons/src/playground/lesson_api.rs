//! Lessons for the browser, as JSON for the page to render.
//!
//! Until the student has answered, responses reveal neither the lesson's claims nor the correct choices.

use super::error::RequestError;
use crate::lessons::case_study::all_cases;
use crate::lessons::lesson_slides::LessonPresentation;
use crate::lessons::lesson_text::student_seed;
use crate::lessons::{LessonFile, builtin_lessons, compare_sequentially, find_lesson};
use crate::report::lesson_view::{LessonPrompt, LessonReview, LessonRunsView};
use crate::report::student_submission::{Submission, parse_student_id};
use schism_playground::engine::{JsonSeed, build_target};
use schism_report::command_name;
use schism_report::json_lines::to_json_line;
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

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct AnswerResponse<'a> {
    #[serde(flatten)]
    review: LessonReview<'a>,
    #[serde(flatten)]
    runs: LessonRunsView<'a>,
    #[serde(flatten)]
    identity: RunIdentity,
    command: String,
    file: Option<SubmissionFile>,
    presentation: LessonPresentation,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct SubmissionFile {
    name: String,
    text: String,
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
pub(super) fn questions(request: &LessonRequest, should_continue: &dyn Fn() -> bool) -> Result<String, RequestError> {
    let (lesson_file, seed) = request.load()?;
    let comparison = compare_sequentially(
        &*lesson_file.model,
        lesson_file.introductory_variants(),
        seed,
        should_continue,
    )?;

    let response = LessonResponse {
        prompt: LessonPrompt::new(&lesson_file, &comparison),
        identity: RunIdentity::new(seed),
        student: request.student.as_deref(),
        presentation: lesson_file.present_introduction(&comparison)?,
    };
    Ok(to_json_line("lesson", response))
}

/// Runs all variants and grades `answer`.
///
/// # Errors
/// Returns an error in the same cases as [`questions`], and if the answer does not match the questions.
pub(super) fn grade(
    request: &LessonRequest,
    answer: &[String],
    should_continue: &dyn Fn() -> bool,
) -> Result<String, RequestError> {
    let (lesson_file, seed) = request.load()?;
    let normalized_answer = lesson_file.lesson.parse_answers(&answer.join(","))?;
    let comparison = compare_sequentially(&*lesson_file.model, lesson_file.model.variants(), seed, should_continue)?;
    let review = LessonReview::new(&lesson_file, &comparison, Some(&normalized_answer));

    let seed_option = match &request.student {
        Some(id) => format!("--student {id}"),
        None => format!("--seed {seed}"),
    };
    let command = format!(
        "{} lesson {} {seed_option} --answer {}",
        command_name(),
        lesson_file.name,
        normalized_answer.join(",")
    );

    let submission_file = request.student.as_ref().map(|id| {
        let submission = Submission::new(&lesson_file, id, seed, normalized_answer, review.digest);
        SubmissionFile {
            name: submission.file_name(),
            text: submission.to_json(),
        }
    });

    let response = AnswerResponse {
        review,
        runs: LessonRunsView::new(&lesson_file, &comparison),
        identity: RunIdentity::new(seed),
        command,
        file: submission_file,
        presentation: lesson_file.present(&comparison)?,
    };
    Ok(to_json_line("answered", response))
}
