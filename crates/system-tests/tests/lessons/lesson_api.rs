//! Tests of the playground's requests about lessons.

use crate::ENGINE;
use crate::requests::{error_message, send};
use schism_lesson_models::raft_script::classroom_systems;
use schism_lessons::lessons::case_study::all_cases;
use schism_lessons::lessons::lesson_registry::LESSONS;
use schism_lessons::lessons::lesson_text::student_seed;
use schism_lessons::lessons::question::{AnswerChoice, find_choice_letter};
use schism_lessons::lessons::{builtin_lessons, find_lesson};
use schism_lessons::report::student_submission::Submission;
use schism_playground::engine::{EngineRequest, RequestMonitor, RunProgress};
use schism_run::System;
use serde_json::{Value, json};
use std::cell::RefCell;

/// `schism-playground` has its own list of the names, because it does not contain the systems.
#[test]
fn catalogue_lists_the_systems_of_the_extension() {
    let names: Vec<&str> = classroom_systems().into_iter().map(System::name).collect();
    assert_eq!(send(&json!({"request": "catalogue"}))["systems"], json!(names));
}

#[test]
fn list_contains_every_lesson_and_case() {
    let list = send(&json!({"request": "lessons"}));
    assert_eq!(list["lessons"].as_array().unwrap().len(), LESSONS.len());
    assert_eq!(list["lessons"][0]["name"], "split-brain");
    assert_eq!(list["cases"].as_array().unwrap().len(), all_cases().len());
}

#[test]
fn solutions_are_not_revealed_before_answering() {
    for lesson_file in builtin_lessons() {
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

        for key in ["accepted", "claims", "explanation", "takeaway"] {
            assert!(!text.contains(&format!("\"{key}\":")), "{}: {key}", lesson_file.name);
        }
    }
}

/// Returns the choices of the second question of `pool-exhaustion`. Its first question asks for a number.
fn choices(seed: u64) -> Vec<AnswerChoice> {
    let lesson_file = find_lesson("pool-exhaustion").unwrap().with_shuffled_choices(seed);
    lesson_file.lesson.questions[1].choices.clone()
}

#[test]
fn answer_is_graded_and_yields_a_submission() {
    // 44 is a correct answer to the first question.
    let ada_seed = student_seed("ada", "pool-exhaustion");
    let right = find_choice_letter(&choices(ada_seed), |choice| choice.correct);
    let run = json!({"request": "answer", "lesson": "pool-exhaustion", "student": "ada", "answer": ["23", right]});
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
fn solutions_accept_exactly_the_answers_that_score() {
    let results = send(&json!({"request": "results", "lesson": "pool-exhaustion"}));
    let range = &results["solutions"][0]["accepted"];
    let letter = &results["solutions"][1]["accepted"]["letters"][0];
    let max = range["max"].as_f64().unwrap();

    for (number, score) in [(max, 2), (max + 0.01, 1)] {
        let answer = json!([number.to_string(), letter]);
        let graded = send(&json!({"request": "answer", "lesson": "pool-exhaustion", "answer": answer}));
        assert_eq!(graded["score"], score, "{answer}");
    }
}

#[test]
fn changed_parameter_gives_another_run_without_solutions() {
    let original = send(&json!({"request": "results", "lesson": "retry-storm"}));
    let slider = &original["sliders"][0];
    let set = json!({slider["parameter"].as_str().unwrap(): slider["min"]});
    let changed = send(&json!({"request": "results", "lesson": "retry-storm", "set": set}));

    assert_eq!(changed["sliders"][0]["value"], slider["min"]);
    assert_ne!(changed["digest"], original["digest"]);
    assert_eq!(changed["solutions"], json!([]));
}

#[test]
fn cancelled_request_reports_the_runs_so_far_and_stops() {
    let request = json!({"request": "results", "lesson": "retry-storm"});
    let request = EngineRequest::parse(request.to_string()).unwrap();
    let reports = RefCell::new(Vec::new());
    let monitor = RequestMonitor {
        should_continue: &|| reports.borrow().len() < 2,
        on_progress: &|progress| reports.borrow_mut().push(progress),
    };

    let response: Value = serde_json::from_str(&ENGINE.handle_monitored(&request, monitor)).unwrap();

    assert_eq!(response["kind"], "refused");
    let total = find_lesson("retry-storm").unwrap().model.variants().len();
    assert_eq!(*reports.borrow(), [0, 1].map(|done| RunProgress { done, total }));
}

#[test]
fn invalid_lesson_requests_return_error_messages() {
    assert!(error_message(json!({"request": "lesson", "lesson": "retry-strom"})).contains("retry-storm"));
    assert!(error_message(json!({"request": "lesson", "lesson": "retry-storm", "student": "../ada"})).contains("64"));

    // A student's results need answers.
    let unanswered = json!({"request": "results", "lesson": "retry-storm", "student": "ada"});
    assert!(error_message(unanswered).contains("unknown field `student`"));
    let misspelled = json!({"request": "results", "lesson": "retry-storm", "set": {"stal_s": 1}});
    assert!(error_message(misspelled).contains("stall_s"));

    let both = json!({"request": "lesson", "lesson": "retry-storm", "student": "ada", "seed": 1});
    assert!(error_message(both).contains("one of the two"));

    let answer = |answer: Value| json!({"request": "answer", "lesson": "pool-exhaustion", "answer": answer});
    assert!(error_message(answer(json!(["150", "a"]))).contains("allowed: 0 to 100"));
    assert!(error_message(answer(json!(["1"]))).contains("expected 2 answers"));
}
