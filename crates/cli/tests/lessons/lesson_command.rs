//! Tests of what `lesson` prints for the built-in lessons.

use crate::exit;
use crate::runs::{run_lesson, selected_lessons};
use crate::test_dir::{TestDir, assert_contains, assert_omits};
use schism_lessons::lessons::{LessonFile, VariantComparison};
use std::process::Command;

/// Asserts that the command, given answers, reports the digest of `comparison`.
fn assert_digest_is_the_same(dir: &TestDir, file: &LessonFile, comparison: &VariantComparison) {
    let args = format!(
        "lesson {} --seed {} --answer {} --format json",
        file.name,
        comparison.seed,
        file.lesson.example_answers()
    );
    let summary = dir.run_expecting(exit::OK, &args).last();
    assert_eq!(summary["digest"], comparison.digest().to_string(), "{}", file.name);
}

/// Asserts that the command, given no answers, prints none of the solutions that follow from `comparison`.
fn assert_solutions_are_hidden(dir: &TestDir, file: &LessonFile, comparison: &VariantComparison) {
    let explained = file.explain(comparison);
    for format in ["text", "json"] {
        let args = format!("lesson {} --seed {} --format {format}", file.name, comparison.seed);
        let output = dir.run_expecting(exit::OK, &args);

        let choices = explained.questions.iter().flat_map(|question| &question.choices);
        let mut solutions: Vec<&str> = choices.map(|choice| choice.explanation.as_str()).collect();
        solutions.push(&explained.takeaway);
        for text in solutions {
            let start: String = text.chars().take(30).collect();
            assert!(!output.out.contains(&start), "{} {format} reveals `{start}`", file.name);
        }

        assert_omits(&output.out, "claims hold");
        assert_omits(&output.out, "\"claims\"");
        assert_omits(&output.out, "\"is_correct\"");
    }
}

#[test]
fn another_process_has_the_same_digest_and_hides_solutions_until_answered() {
    let dir = TestDir::new();
    for file in selected_lessons() {
        let comparison = run_lesson(&file, 5);
        assert_digest_is_the_same(&dir, &file, &comparison);
        assert_solutions_are_hidden(&dir, &file, &comparison);
    }

    let revealed = dir.run_expecting(exit::OK, "lesson retry-storm --seed 5 --reveal");
    assert_contains(&revealed.out, "claims hold");
}

/// The background and a progress message are printed before the simulation starts, so that the user has something to
/// read.
#[cfg(unix)]
#[test]
fn background_is_printed_before_the_simulation() {
    for (name, before, after) in [
        ("retry-storm", "garbage", "1. The stall is over"),
        ("dns-is-slow", "Is it an attack", "You have 30 minutes"),
    ] {
        let shell_command = format!("{} lesson {name} 2>&1 < /dev/null", env!("CARGO_BIN_EXE_schism"));
        let output = Command::new("sh").args(["-c", &shell_command]).output().unwrap();
        let message = String::from_utf8(output.stdout).unwrap();

        let offsets = [before, "Simulating ...", after]
            .map(|part| message.find(part).unwrap_or_else(|| panic!("{part}: {message}")));
        assert!(offsets.is_sorted(), "{message}");
    }
}

#[test]
fn invalid_arguments_report_allowed_values() {
    let dir = TestDir::new();
    for (args, code, expected) in [
        ("lesson retry-strom", exit::BAD_INPUT, "`retry-storm`?"),
        (
            "lesson retry-storm --answer 1",
            exit::USAGE,
            "expected 3 answers, found 1",
        ),
        ("lesson retry-storm --answer 1,z,a", exit::USAGE, "allowed: A, B, C, D"),
        (
            "lesson retry-storm --answer 150,a,a",
            exit::USAGE,
            "`150` is out of range; allowed: 0 to 100",
        ),
        (
            "lesson dns-outage --answer=-27,a",
            exit::USAGE,
            "allowed: 0 or more queries",
        ),
        (
            "lesson retry-storm --student ../x --answer 1,a",
            exit::USAGE,
            "expected 1 to 64",
        ),
        (
            "lesson retry-storm --html page.html --student ada",
            exit::USAGE,
            "cannot be used with",
        ),
        (
            "lesson retry-storm --ask 1",
            exit::USAGE,
            "`retry-storm` is a lesson and does not accept --ask; answer with --answer 50,A,A",
        ),
        ("lesson", exit::USAGE, "Usage"),
    ] {
        let output = dir.run_expecting(code, args);
        assert!(output.err.contains(expected), "{args}: {}", output.err);
    }
}

#[test]
fn lesson_is_written_as_a_story_or_as_slides() {
    let dir = TestDir::new();
    for (option, entry) in [("--html", "#lesson/offline.mjs"), ("--slides", "#slides/main.mjs")] {
        let write = || {
            dir.run_expecting(exit::OK, &format!("lesson raft-election {option} page.html"));
            std::fs::read_to_string(dir.path("page.html")).unwrap()
        };
        let page = write();
        assert!(page.contains(&format!("import \"{entry}\"")), "{option}");
        assert!(page == write(), "{option} is not deterministic");
    }
}

#[test]
fn related_lessons_are_printed_and_must_exist() {
    let dir = TestDir::new();
    let text = include_str!("../../../teach/lessons/lessons/one-request.toml");
    let output = dir.run_expecting(exit::OK, "lesson one-request --reveal");
    let (_, related) = output.out.split_once("See also:").unwrap();
    assert!(related.contains("lesson tcp-states"), "{related}");

    dir.write("mine.toml", &text.replace("\"tcp-states\"", "\"tcp-state\""));
    let output = dir.run_expecting(exit::BAD_INPUT, "lesson mine.toml");
    assert!(output.err.contains("did you mean `tcp-states`?"), "{}", output.err);
}

#[test]
fn revealed_lesson_is_also_written_as_a_page() {
    let dir = TestDir::new();
    let output = dir.run_expecting(exit::OK, "lesson raft-election --reveal --html page.html");

    assert!(output.out.contains("The answer is"), "{}", output.out);
    assert!(dir.path("page.html").exists());
}
