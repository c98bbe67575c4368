//! Lessons for the browser, as JSON for the page to render.
//!
//! Until the student has answered, responses reveal neither the lesson's claims nor the correct choices.

use super::build_target;
use super::run_config::JsonSeed;
use crate::lessons::case_study::{CaseStudy, all_cases};
use crate::lessons::lesson_registry::lesson_names;
use crate::lessons::lesson_text::student_seed;
use crate::lessons::{LessonFile, builtin_lessons, compare_sequentially, find_lesson};
use crate::report::lesson_view::{LessonPrompt, LessonReview, LessonRunsView};
use crate::report::raft_replay::render_replays;
use crate::report::student_submission::{Submission, parse_student_id};
use schism_core::report::json_lines::to_json_line;
use schism_viewer::command_name;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::error::Error;

/// The lesson and seed that a request refers to.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct LessonRequest {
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
    fn load(&self) -> Result<(LessonFile, u64), String> {
        let unknown = || {
            format!(
                "unknown lesson `{}`; expected one of {}",
                self.lesson,
                lesson_names().join(", ")
            )
        };
        let (lesson_file, seed) = (find_lesson(&self.lesson).ok_or_else(unknown)?, self.seed()?);
        Ok((lesson_file.with_shuffled_choices(seed), seed))
    }

    fn seed(&self) -> Result<u64, String> {
        match (&self.student, &self.seed) {
            (Some(id), None) => Ok(student_seed(&parse_student_id(id)?, &self.lesson)),
            (None, Some(seed)) => seed.to_u64(),
            (None, None) => Ok(DEFAULT_SEED),
            (Some(_), Some(_)) => Err("the student ID determines the seed; specify only one of the two".into()),
        }
    }
}

/// Builds a JSON response from the fields of `view` and `extra_fields`, the seed and the build target.
pub(super) fn build_response(kind: &str, seed: u64, view: impl Serialize, extra_fields: impl Serialize) -> String {
    // Send the seed as a string, because JavaScript integers are exact only up to 2^53.
    to_json_line(
        kind,
        FlattenedPair {
            view,
            more: FlattenedPair {
                view: extra_fields,
                more: json!({"seed": seed.to_string(), "target": build_target()}),
            },
        },
    )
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
    let (lessons, cases): (Vec<_>, Vec<_>) = (
        builtin_lessons().iter().map(lesson).collect(),
        all_cases().iter().map(case).collect(),
    );
    to_json_line("lessons", json!({"lessons": lessons, "cases": cases}))
}

/// Returns a lesson's evidence and questions, running only the variant that provides the evidence.
///
/// # Errors
/// Returns an error if the lesson, student ID or seed is invalid, or if the run is cancelled.
pub(super) fn questions(request: &LessonRequest, should_continue: &dyn Fn() -> bool) -> Result<String, Box<dyn Error>> {
    let (lesson_file, seed) = request.load()?;
    let comparison = compare_sequentially(
        &*lesson_file.model,
        lesson_file.model.variant(&lesson_file.lesson.evidence),
        seed,
        should_continue,
    )?;
    Ok(build_response(
        "lesson",
        seed,
        LessonPrompt::new(&lesson_file, &comparison),
        json!({"student": request.student, "replays": render_replays(&lesson_file, seed, false)?}),
    ))
}

/// Runs all variants and grades `answer`.
///
/// # Errors
/// Returns an error in the same cases as [`questions`], and if the answer does not match the questions.
pub(super) fn grade(
    request: &LessonRequest,
    answer: &[String],
    should_continue: &dyn Fn() -> bool,
) -> Result<String, Box<dyn Error>> {
    let (lesson_file, seed) = request.load()?;
    let answer = lesson_file.lesson.parse_answers(&answer.join(","))?;
    let comparison = compare_sequentially(&*lesson_file.model, lesson_file.model.variants(), seed, should_continue)?;
    let review = LessonReview::new(&lesson_file, &comparison, Some(&answer));
    let seed_option = request
        .student
        .as_ref()
        .map_or(format!("--seed {seed}"), |id| format!("--student {id}"));
    let command = format!(
        "{} lesson {} {seed_option} --answer {}",
        command_name(),
        lesson_file.name,
        answer.join(",")
    );
    let file = request
        .student
        .as_ref()
        .map(|id| Submission::new(&lesson_file, id, seed, answer, review.digest));
    let file = file.map(|file| json!({"name": file.file_name(), "text": file.to_json()}));
    let view = FlattenedPair {
        view: review,
        more: LessonRunsView::new(&lesson_file, &comparison),
    };
    Ok(build_response(
        "answered",
        seed,
        view,
        json!({"command": command, "file": file, "replays": render_replays(&lesson_file, seed, true)?}),
    ))
}

#[cfg(test)]
mod tests {
    use crate::lessons::lesson_text::student_seed;
    use crate::lessons::question::find_choice_letter;
    use crate::playground::tests::send;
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
            let mut lesson = send(&json!({"request": "lesson", "lesson": lesson_file.name}));
            assert_eq!(lesson["kind"], "lesson", "{lesson}");
            // The viewer's script is not part of the lesson. A browser test checks where its run ends.
            lesson["replays"].take();
            let text = lesson.to_string();
            let reasons = lesson_file
                .lesson
                .questions
                .iter()
                .flat_map(|question| &question.choices);
            let secrets = reasons
                .map(|choice| &choice.explanation)
                .chain([&lesson_file.lesson.takeaway]);
            for secret in secrets {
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

    #[test]
    fn answer_is_graded_and_yields_a_submission() {
        let letter = |seed, is_right| {
            let lesson_file = crate::lessons::find_lesson("pool-exhaustion")
                .unwrap()
                .with_shuffled_choices(seed);
            find_choice_letter(&lesson_file.lesson.questions[1].choices, |choice| {
                choice.correct == is_right
            })
        };
        let right = letter(student_seed("ada", "pool-exhaustion"), true);
        let run = json!({"request": "answer", "lesson": "pool-exhaustion", "student": "ada", "answer": ["44", right]});
        let graded = send(&run);
        assert_eq!(
            (&graded["kind"], &graded["score"]),
            (&json!("answered"), &json!(2)),
            "{graded}"
        );
        assert!(
            graded["claims"]
                .as_array()
                .unwrap()
                .iter()
                .all(|claim| claim["holds"] == true)
        );
        let file: Submission = serde_json::from_str(graded["file"]["text"].as_str().unwrap()).unwrap();
        assert_eq!(
            (file.checksum, graded["file"]["name"].as_str()),
            (file.compute_checksum(), Some(&*file.file_name()))
        );
        assert_eq!(json!(file.digest), graded["digest"]);
        let anonymous = send(
            &json!({"request": "answer", "lesson": "pool-exhaustion", "seed": "7", "answer": ["50", letter(7, false)]}),
        );
        assert_eq!((&anonymous["score"], &anonymous["file"]), (&json!(0), &Value::Null));
    }

    #[test]
    fn invalid_lesson_requests_return_error_messages() {
        let error_message = |request: Value| {
            let answer = send(&request);
            assert_eq!(answer["kind"], "refused", "{answer}");
            answer["message"].as_str().unwrap().to_owned()
        };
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
