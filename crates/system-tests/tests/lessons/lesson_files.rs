//! Tests that the built-in lesson files are valid, and of the errors in edited ones.

use schism_lessons::lessons::lesson_registry::{LESSONS, find_builtin_lesson};
use schism_lessons::lessons::{LessonFile, find_lesson};

fn error_after_edit(from: &str, to: &str) -> String {
    let text = find_builtin_lesson("retry-storm").unwrap().text;
    assert!(text.contains(from), "the lesson does not contain `{from}`");
    LessonFile::parse("own.toml", &text.replacen(from, to, 1))
        .unwrap_err()
        .to_plain_text()
}

#[test]
fn builtin_lessons_are_valid_and_match_their_file_names() {
    for builtin in LESSONS {
        let lesson_file = find_lesson(builtin.name).unwrap();
        assert_eq!(lesson_file.name, builtin.name);
        assert!(lesson_file.lesson.skipped.is_empty(), "{}", builtin.name);
        assert_ne!(
            lesson_file.perturbed.parameters(),
            lesson_file.model.parameters(),
            "{}: nothing is perturbed",
            builtin.name
        );
    }

    assert!(find_lesson("no-such-lesson").is_none());
}

#[test]
fn builtin_texts_have_no_unfilled_placeholders() {
    for builtin in LESSONS {
        let lesson_file = find_lesson(builtin.name).unwrap();
        let mut texts = lesson_file.model.assumptions();
        for variant in lesson_file.model.variants() {
            texts.push(lesson_file.model.describe_variant(variant));
        }
        assert!(texts.iter().all(|text| !text.contains(['{', '}'])), "{texts:?}");
    }
}

#[test]
fn each_numeric_parameter_has_either_a_constant_or_a_derived_bound() {
    for builtin in LESSONS {
        let lesson_file = find_lesson(builtin.name).unwrap();
        let constant_bounds = &lesson_file.model.description().bounds;
        for (name, value) in lesson_file.model.parameters() {
            let is_derived = lesson_file.model.bounds().iter().any(|(bounded, _)| *bounded == name);
            let is_constant = constant_bounds.contains_key(&*name);
            let has_exactly_one_bound = is_derived != is_constant;
            assert!(
                value.is_str() || has_exactly_one_bound,
                "{}: bounds of {name}",
                builtin.name
            );
        }
    }
}

#[test]
fn invalid_placeholder_is_reported_with_its_line() {
    let text = find_builtin_lesson("retry-storm").unwrap().text;
    for (from, to, remedy) in [
        ("{stall_at_s}", "{stal_at_s}", "did you mean `stall_at_s`?"),
        ("{stall_at_s}", "{measured_after}", "is shown before the runs"),
        (
            "{predicted_backlog:",
            "{predicted_backlg:",
            "did you mean `predicted_backlog`?",
        ),
        ("(retries + 1)", "(retrys + 1)", "did you mean `retries`?"),
        (
            "backlog when the stall ends",
            "queue",
            "`backlog when the stall ends` of `immediate`",
        ),
    ] {
        let line = text.lines().position(|line| line.contains(from)).unwrap() + 1;
        let message = error_after_edit(from, to);
        assert!(message.starts_with(&format!("own.toml:{line}:")), "{line}: {message}");
        assert!(message.contains(remedy), "{message}");
    }
}

#[test]
fn parse_errors_give_location_and_allowed_values() {
    for (from, to, expected) in [
        ("stall_s = ", "stal_s = ", "did you mean `stall_s`?"),
        ("stall_s = 2.0", "stall_s = \"two\"", "`stall_s` is in seconds"),
        ("stall_s = 2.0", "stall_s = -1.0", "`stall_s` is -1\n"),
        ("latency_ms = 20", "latency_ms = 18446744073709551615", "help: "),
        (
            "model = \"retry-storm\"",
            "model = \"retry-strom\"",
            "did you mean `retry-storm`?",
        ),
        ("version = 1", "version = 2", "unsupported format version 2"),
        ("correct = true\n", "", "must be correct"),
    ] {
        let message = error_after_edit(from, to);
        assert!(message.starts_with("own.toml:"), "{message}");
        assert!(message.contains(expected), "{expected} in:\n{message}");
    }
}

#[test]
fn invalid_simulations_are_rejected() {
    // Each case replaces `from` with `to` in a valid lesson, whose correct choice simulates `budget`.
    for (from, to, expected) in [
        ("simulation = { variant = \"budget\" }", "", "has no simulation"),
        (
            "simulation = { variant = \"budget\" }",
            "not_simulated = \"it is obvious\"",
            "has no simulation",
        ),
        (
            "simulation = { variant = \"budget\" }",
            "simulation = { variant = \"bugdet\" }",
            "did you mean `budget`?",
        ),
        (
            "simulation = { variant = \"budget\" }",
            "simulation = { variant = \"budget\" }\nnot_simulated = \"it is obvious\"",
            "has both",
        ),
        ("\"{retries + 2}\"", "500", "`retries` is 500"),
        ("{ retries =", "{ retrys =", "unknown parameter `retrys`"),
        ("at_least = 95.0\n", "", "has no bound"),
    ] {
        let message = error_after_edit(from, to);
        assert!(message.starts_with("own.toml:"), "{message}");
        assert!(message.contains(expected), "{expected} in:\n{message}");
    }
}
