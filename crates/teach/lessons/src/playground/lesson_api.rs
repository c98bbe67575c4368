//! Lessons for the browser, as JSON for the page to render.
//!
//! Until the student has answered, responses reveal neither the lesson's claims nor the correct choices.

use super::error::RequestError;
use crate::lessons::case_study::{CaseStudy, all_cases};
use crate::lessons::lesson_text::student_seed;
use crate::lessons::{LessonFile, builtin_lessons, compare_sequentially, find_lesson};
use crate::report::lesson_view::{LessonPrompt, LessonReview, LessonRunsView};
use crate::report::student_submission::{Submission, parse_student_id};
use schism_playground::engine::{JsonSeed, build_target};
use schism_report::command_name;
use schism_report::json_lines::to_json_line;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The lesson and seed that a request refers to.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(super) struct LessonRequest {
    /// The name of the lesson.
    lesson: String,
    /// The student ID. It determines the seed and enables a submission.
    student: Option<String>,
    /// The seed to use if there is no student ID.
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

/// Builds a JSON response from the fields of `view` and `extra_fields`, the seed and the build target.
pub(super) fn build_response(kind: &str, seed: u64, view: impl Serialize, extra_fields: impl Serialize) -> String {
    // Send the seed as a string, because JavaScript integers are exact only up to 2^53.
    let common_fields = json!({"seed": seed.to_string(), "target": build_target()});
    let more = FlattenedPair {
        view: extra_fields,
        more: common_fields,
    };
    to_json_line(kind, FlattenedPair { view, more })
}

/// Two objects serialized as one.
#[derive(Serialize)]
struct FlattenedPair<A, B> {
    #[serde(flatten)]
    view: A,
    #[serde(flatten)]
    more: B,
}

/// Returns the lessons and case studies in teaching order, as JSON.
pub(super) fn list() -> String {
    let lesson =
        |item: &LessonFile| json!({"name": item.name, "title": item.title, "questions": item.lesson.questions.len()});
    let case = |item: &CaseStudy| json!({"name": item.name, "title": item.title, "minutes": item.minutes});

    let lessons: Vec<_> = builtin_lessons().iter().map(lesson).collect();
    let cases: Vec<_> = all_cases().iter().map(case).collect();
    to_json_line("lessons", json!({"lessons": lessons, "cases": cases}))
}

/// Returns a lesson's introduction, evidence and questions, running only the variants that they show.
///
/// # Errors
/// Returns an error if the lesson, student ID or seed is invalid, or if the run is cancelled.
pub(super) fn questions(request: &LessonRequest, should_continue: &dyn Fn() -> bool) -> Result<String, RequestError> {
    let (lesson_file, seed) = request.load()?;
    let comparison = compare_sequentially(
        &*lesson_file.model,
        lesson_file.model.variant(&lesson_file.lesson.evidence),
        seed,
        should_continue,
    )?;

    let view = LessonPrompt::new(&lesson_file, &comparison);
    let presentation = lesson_file.present_introduction(seed)?;
    let extra_fields = json!({"student": request.student, "presentation": presentation});
    Ok(build_response("lesson", seed, view, extra_fields))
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
        json!({"name": submission.file_name(), "text": submission.to_json()})
    });

    let view = FlattenedPair {
        view: review,
        more: LessonRunsView::new(&lesson_file, &comparison),
    };
    let presentation = lesson_file.present(seed)?;
    let extra_fields = json!({"command": command, "file": submission_file, "presentation": presentation});
    Ok(build_response("answered", seed, view, extra_fields))
}
