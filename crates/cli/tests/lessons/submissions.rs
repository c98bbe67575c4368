//! Tests that answer lessons as a student would, and grade the submissions.

use crate::exit;
use crate::test_dir::{TestDir, assert_contains};
use schism_lessons::lessons::find_lesson;
use schism_lessons::lessons::lesson_text::student_seed;
use schism_lessons::lessons::question::{Question, find_choice_letter};

/// The kind of choice with which a student answers every multiple-choice question.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Choices {
    Correct,
    Wrong,
}

/// Builds a student's answers. Every numeric question is answered with `number`. The choices are shuffled per student,
/// so their letters depend on `student`.
pub(crate) fn student_answers(lesson: &str, student: &str, number: &str, choices: Choices) -> String {
    let file = find_lesson(lesson)
        .unwrap()
        .with_shuffled_choices(student_seed(student, lesson));

    let is_correct = choices == Choices::Correct;
    let answer = |question: &Question| match question.as_numeric() {
        Some(_) => number.to_string(),
        None => find_choice_letter(&question.choices, |choice| choice.correct == is_correct),
    };
    file.lesson.questions.iter().map(answer).collect::<Vec<_>>().join(",")
}

#[test]
fn answering_prints_only_the_results() {
    let answers = student_answers("latency-not-bandwidth", "ada", "4800", Choices::Wrong);
    let arguments = format!("lesson latency-not-bandwidth --student ada --answer {answers}");
    let output = TestDir::new().run_expecting(exit::OK, &arguments).out;
    assert!(
        output.starts_with("\nResults\n\n1. 4800 ms: within tolerance. The answer is "),
        "{output}"
    );

    // Every explanation has the letter of its choice, including that of the wrong answer.
    let (_, explanations) = output.split_once("incorrect. The answer is ").unwrap();
    let letters: String = explanations
        .lines()
        .filter_map(|line| line.strip_prefix("   ")?.split_once(") "))
        .map(|(letter, _)| letter)
        .collect();
    assert!(letters.starts_with("ABC"), "{output}");
}

/// Edits the submissions in `class`, and adds further files. The comments name the expected states.
fn tamper_with_submissions(dir: &TestDir) {
    let file = |student: &str| format!("class/{student}-retry-storm.json");
    let read = |student: &str| dir.read(file(student));

    // `ok`: a byte order mark, other line endings and a neutral file name are harmless.
    dir.write(&file("bob"), &format!("\u{feff}{}", read("bob").replace('\n', "\r\n")));
    std::fs::rename(dir.path(&file("zoe")), dir.path("class/homework.json")).unwrap();

    // `edited`: eve corrects her number.
    dir.write(&file("eve"), &read("eve").replace("\"99\"", "\"0\""));
    // `wrong_version`.
    dir.write(
        &file("old"),
        &read("old").replace("\"lesson_version\": 4", "\"lesson_version\": 0"),
    );
    // `duplicate`, which counts for both copies.
    std::fs::create_dir(dir.path("class/late")).unwrap();
    dir.write("class/late/two-retry-storm.json", &read("two"));
    // `renamed`: mal hands in ada's file.
    dir.write(&file("mal"), &read("ada"));
    // `unreadable`.
    dir.write("class/notes.json", "{}");
}

#[test]
fn submission_saved_as_utf16_is_graded() {
    let dir = TestDir::new();
    let answers = student_answers("pool-exhaustion", "ada", "23", Choices::Correct);
    let submit = format!("lesson pool-exhaustion --student ada --out class --answer {answers}");
    dir.run_expecting(exit::OK, &submit);

    let file = "class/ada-pool-exhaustion.json";
    let text = format!("\u{feff}{}", std::fs::read_to_string(dir.path(file)).unwrap());
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(dir.path(file), utf16).unwrap();

    let output = dir.run_expecting(exit::OK, "lesson grade class --csv --html class.html");
    assert_contains(&output.out, "ada,pool-exhaustion,2,2,");
    assert_eq!(output.out.lines().count(), 2, "{}", output.out);
}

#[test]
fn grading_reports_scores_and_tampered_submissions() {
    let dir = TestDir::new();
    let submit = |student: &str, answers: &str| {
        dir.run_expecting(
            exit::OK,
            &format!("lesson retry-storm --student {student} --out class --answer {answers}"),
        );
    };
    // The lesson has a numeric question, for which 0 is correct, and two with choices.
    let ada = student_answers("retry-storm", "ada", "0", Choices::Correct);
    let bob = student_answers("retry-storm", "bob", "0", Choices::Wrong);
    submit("ada", &ada);
    submit("bob", &bob);
    submit("eve", &student_answers("retry-storm", "eve", "99", Choices::Correct));
    submit("old", &student_answers("retry-storm", "old", "0", Choices::Correct));
    submit("two", &student_answers("retry-storm", "two", "0", Choices::Correct));
    submit("zoe", &ada);

    let again = dir.run_expecting(
        exit::USAGE,
        "lesson retry-storm --student ada --out class --answer 0,a,a",
    );
    assert_contains(&again.err, "already exists and is not overwritten");

    tamper_with_submissions(&dir);

    let output = dir.run_expecting(exit::VIOLATION, "lesson grade class --format json");
    let summary = output.last();
    for (state, count) in [
        ("files", 9),
        ("ok", 3),
        ("edited", 1),
        ("renamed", 1),
        ("duplicate", 2),
        ("wrong_version", 1),
        ("unreadable", 1),
    ] {
        assert_eq!(summary[state], count, "{state} in {}", output.out);
    }

    let csv = dir.run_expecting(exit::VIOLATION, "lesson grade class --csv");
    assert!(
        csv.out
            .starts_with("student,lesson,score,max_score,answer,state,reason,file\n"),
        "{}",
        csv.out
    );
    assert_contains(
        &csv.out,
        &format!("ada,retry-storm,3,3,\"{ada}\",ok,,ada-retry-storm.json"),
    );
    assert_contains(&csv.out, &format!("bob,retry-storm,1,3,\"{bob}\",ok,"));

    dir.run_expecting(exit::BAD_INPUT, "lesson grade nowhere");
}
