//! Lessons for the browser, as JSON for the page to render.
//!
//! Until the student has answered, responses reveal neither the lesson's claims nor the correct choices.

use super::error::RequestError;
use crate::lessons::case_study::{CaseStudy, all_cases};
use crate::lessons::lesson_text::student_seed;
use crate::lessons::{LessonFile, builtin_lessons, compare_sequentially, find_lesson};
use crate::report::lesson_view::{LessonPrompt, LessonReview, LessonRunsView};
use crate::report::student_submission::{Submission, parse_student_id};
use schism_core::report::json_lines::to_json_line;
use schism_playground::engine::{JsonSeed, build_target};
use schism_viewer::command_name;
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

#[cfg(test)]
mod tests {
    use crate::lessons::lesson_text::student_seed;
    use crate::lessons::question::find_choice_letter;
    use crate::playground::tests::{error_message, send};
    use crate::report::student_submission::Submission;
    use serde_json::{Value, json};

    #[test]
    fn list_contains_every_lesson_and_case() {
        let list = send(&json!({"request": "lessons"}));
        assert_eq!(
            list["lessons"].as_array().unwrap().len(),
            crate::lessons::lesson_registry::lesson_names().len()
        );
        assert_eq!(list["lessons"][0]["name"], "split-brain");
        assert_eq!(
            list["cases"].as_array().unwrap().len(),
            crate::lessons::case_study::case_names().len()
        );
    }

    #[test]
    fn solutions_are_not_revealed_before_answering() {
        for lesson_file in crate::lessons::builtin_lessons() {
            let lesson = send(&json!({"request": "lesson", "lesson": lesson_file.name}));
            assert_eq!(lesson["kind"], "lesson", "{lesson}");

            // A browser test decodes the runs, and checks where they end.
            for slide in lesson["presentation"]["slides"].as_array().unwrap() {
                assert!(slide["question"].is_null() && slide["notes"] == "", "{slide}");
            }
            let text = lesson.to_string();

            let choices = lesson_file
                .lesson
                .questions
                .iter()
                .flat_map(|question| &question.choices);
            let secrets = choices
                .map(|choice| &choice.explanation)
                .chain([&lesson_file.lesson.takeaway]);
            for secret in secrets {
                // Search for the secret as JSON escapes it, without the enclosing quotes.
                let secret = json!(secret.trim()).to_string();
                assert!(
                    !text.contains(secret.trim_matches('"')),
                    "{}: {secret}",
                    lesson_file.name
                );
            }

            for key in ["is_correct", "claims", "explanation", "takeaway"] {
                assert!(!text.contains(&format!("\"{key}\":")), "{}: {key}", lesson_file.name);
            }
        }
    }

    /// Returns the choices of the second question of `pool-exhaustion`. Its first question asks for a number.
    fn choices(seed: u64) -> Vec<crate::lessons::question::AnswerChoice> {
        let lesson_file = crate::lessons::find_lesson("pool-exhaustion")
            .unwrap()
            .with_shuffled_choices(seed);
        lesson_file.lesson.questions[1].choices.clone()
    }

    #[test]
    fn answer_is_graded_and_yields_a_submission() {
        // 44 is a correct answer to the first question.
        let ada_seed = student_seed("ada", "pool-exhaustion");
        let right = find_choice_letter(&choices(ada_seed), |choice| choice.correct);
        let run = json!({"request": "answer", "lesson": "pool-exhaustion", "student": "ada", "answer": ["44", right]});
        let graded = send(&run);
        assert_eq!(graded["kind"], "answered", "{graded}");
        assert_eq!(graded["score"], 2, "{graded}");
        for claim in graded["claims"].as_array().unwrap() {
            assert_eq!(claim["holds"], true, "{claim}");
        }

        let file: Submission = serde_json::from_str(graded["file"]["text"].as_str().unwrap()).unwrap();
        assert_eq!(file.checksum, file.compute_checksum());
        assert_eq!(graded["file"]["name"], file.file_name());
        assert_eq!(json!(file.digest), graded["digest"]);
    }

    #[test]
    fn wrong_answer_without_student_id_yields_no_points_and_no_submission() {
        let wrong = find_choice_letter(&choices(7), |choice| !choice.correct);
        let run = json!({"request": "answer", "lesson": "pool-exhaustion", "seed": "7", "answer": ["50", wrong]});
        let anonymous = send(&run);
        assert_eq!(anonymous["score"], 0);
        assert_eq!(anonymous["file"], Value::Null);
    }

    #[test]
    fn invalid_lesson_requests_return_error_messages() {
        assert!(error_message(json!({"request": "lesson", "lesson": "retry-strom"})).contains("retry-storm"));
        assert!(
            error_message(json!({"request": "lesson", "lesson": "retry-storm", "student": "../ada"})).contains("64")
        );

        let both = json!({"request": "lesson", "lesson": "retry-storm", "student": "ada", "seed": 1});
        assert!(error_message(both).contains("one of the two"));

        let answer = |answer: Value| json!({"request": "answer", "lesson": "pool-exhaustion", "answer": answer});
        assert!(error_message(answer(json!(["150", "a"]))).contains("allowed: 0 to 100"));
        assert!(error_message(answer(json!(["1"]))).contains("expected 2 answers"));
    }
}
