//! Tests that the choices that are marked as correct are those whose simulations meet the criteria.

use crate::runs::{run_lesson, selected_lessons};
use crate::test_dir::assert_contains;
use schism_lessons::lessons::choice_simulation::simulate_choice;
use schism_lessons::lessons::lesson_registry::find_builtin_lesson;
use schism_lessons::lessons::lesson_text::grade_answers;
use schism_lessons::lessons::question::{AnswerChoice, Question, find_choice_letter};
use schism_lessons::lessons::{LessonFile, find_lesson};
use schism_trace::rng::seed_range::SeedRange;

/// Checks the answer key by simulating each choice. Returns an error message for each choice whose `correct` flag
/// disagrees with the simulation, or whose question has no criteria.
fn answer_key_errors(file: &LessonFile, seed: u64) -> Vec<String> {
    // A question with a measurement has no answer key.
    let questions = file
        .lesson
        .questions
        .iter()
        .filter(|question| question.measurement().is_none());

    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for question in questions {
            for choice in &question.choices {
                threads.push(scope.spawn(move || choice_error(file, question, choice, seed)));
            }
        }

        threads
            .into_iter()
            .filter_map(|thread| thread.join().unwrap())
            .collect()
    })
}

fn choice_error(file: &LessonFile, question: &Question, choice: &AnswerChoice, seed: u64) -> Option<String> {
    let wrong = |reason: &str| {
        Some(format!(
            "{}: `{}`, marked {}: {reason}",
            file.name, choice.text, choice.correct
        ))
    };
    if question.criteria.is_empty() {
        return wrong("the question has no criteria");
    }

    // Parsing guarantees that a choice without a simulation states a reason.
    let result = simulate_choice(&*file.model, question, choice, seed).unwrap()?;
    let passes = result.iter().all(|result| result.met);
    if passes == choice.correct {
        None
    } else {
        wrong(&format!("{result:?}"))
    }
}

#[test]
fn answer_keys_match_the_simulations() {
    for file in selected_lessons() {
        for seed in SeedRange::from_env(1).unwrap().iter() {
            let wrong = answer_key_errors(&file, seed);
            assert!(wrong.is_empty(), "seed {seed}: {wrong:#?}");
        }
    }
}

/// `answer_key_errors` must report a choice that is marked wrong but meets the criteria, and a choice that is marked
/// correct but does not meet them.
#[test]
fn incorrect_answer_key_is_detected() {
    let seed = 11;
    for (name, from, to, misgraded_choice) in [
        // With three voters in the east and two in the west, adding a sixth voter does not give the west a quorum.
        (
            "split-brain",
            "east_with_witness = 2, west",
            "east_with_witness = 3, west",
            "2 in the east and 1 in the third site",
        ),
        // If the database can process all audit records concurrently, a bigger pool fixes the problem.
        (
            "pool-exhaustion",
            "slow_concurrency = 30",
            "slow_concurrency = 250",
            "Give the pool more connections",
        ),
        // A short backlog is served before any client times out, whatever the retry policy.
        ("retry-storm", "stall_s = 2.0", "stall_s = 0.4", "Exponential backoff"),
    ] {
        let text = find_builtin_lesson(name).unwrap().text;
        assert!(text.contains(from), "{name} does not contain `{from}`");
        let file = LessonFile::parse("own.toml", &text.replace(from, to)).unwrap();
        let errors = answer_key_errors(&file, seed);
        assert!(
            errors.iter().any(|error| error.contains(misgraded_choice)),
            "{name}: {misgraded_choice} in {errors:#?}"
        );
    }
}

/// Changing a lesson's parameters may change which choice is correct. The measurement then replaces its explanation.
#[test]
fn modified_lesson_gets_its_answer_key_from_simulation() {
    const CHOICE_QUESTION: usize = 1;

    let seed = 7;
    let change = "slow_concurrency = 400".parse().unwrap();
    let changed = find_lesson("pool-exhaustion")
        .unwrap()
        .with_parameters(&change)
        .unwrap();
    let mut file = changed.with_shuffled_choices(seed);
    let comparison = run_lesson(&file, seed);
    file.lesson.compute_answer_key(&*file.model, &comparison).unwrap();

    let lesson = file.explain(&comparison);
    assert_contains(&lesson.background, "400 of them");

    // With this concurrency, a bigger pool becomes a correct choice.
    let bigger_pool = find_choice_letter(&lesson.questions[CHOICE_QUESTION].choices, |choice| {
        choice.text.starts_with("Give the pool more")
    });
    let graded = grade_answers(&lesson, &["50".into(), bigger_pool], &[]).remove(CHOICE_QUESTION);
    assert!(graded.is_correct, "{graded:?}");
    assert_eq!(graded.explanation, "Run: Fast calls served in time: 100.0 %. Good.");
}
