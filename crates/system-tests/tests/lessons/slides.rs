//! Tests that the slides of the lessons agree with their runs.

use schism_lesson_models::text_template::UNAVAILABLE;
use schism_lessons::lessons::lesson_registry::find_builtin_lesson;
use schism_lessons::lessons::lesson_slides::LessonPresentation;
use schism_lessons::lessons::{LessonFile, builtin_lessons, compare_variants, find_lesson};
use schism_report::slides::DeckError;

const SEED: u64 = 7;

fn present_with(file: &LessonFile, parameters: toml::Table) -> LessonPresentation {
    let mut source = find_builtin_lesson(&file.name).unwrap().text.to_owned();
    for (name, value) in parameters {
        // The comment sign disables the previous value.
        source = source.replacen(&format!("\n{name} = "), &format!("\n{name} = {value} #"), 1);
    }
    present(&LessonFile::parse("own.toml", &source).unwrap(), SEED).unwrap()
}

fn present(file: &LessonFile, seed: u64) -> Result<LessonPresentation, DeckError> {
    file.present(&compare_variants(&*file.model, file.model.variants(), seed)?)
}

/// Asserts that the file's own conditions, rather than the runs, have ruled out the slides that are missing.
fn assert_not_contradicted(presentation: LessonPresentation) {
    for notice in presentation.notices {
        assert!(
            notice.contains("with these parameters"),
            "{}: {notice}",
            presentation.title
        );
    }
    for slide in presentation.slides {
        assert!(!slide.slide.text.contains(UNAVAILABLE), "{slide:?}");
    }
}

fn present_edited(from: &str, to: &str) -> Result<LessonPresentation, DeckError> {
    let source = find_builtin_lesson("raft-intro").unwrap().text.replacen(from, to, 1);
    present(&LessonFile::parse("own.toml", &source)?, SEED)
}

#[test]
fn builtin_slides_hold_with_default_and_perturbed_parameters() {
    for file in builtin_lessons() {
        for seed in [1, 2, SEED] {
            let notices = present(&file, seed).unwrap().notices;
            assert!(notices.is_empty(), "{}, seed {seed}: {notices:?}", file.name);
        }
        assert_not_contradicted(present_with(&file, file.perturbed.parameters()));
    }
}

#[test]
fn builtin_slides_follow_other_parameters() {
    for (lesson, parameter, values) in [
        ("raft-election", "gap_ms", "0 99 100 145"),
        ("raft-replication", "reachable_followers", "0 2 4"),
        ("raft-log-repair", "candidate", "2 3 4 6 7"),
        ("raft-figure-8", "current_term_copies", "4"),
        ("split-brain", "west", "1 3 7"),
        ("split-brain", "east_with_witness", "1"),
        ("split-brain", "witness_side", "'west'"),
        ("split-brain", "partition_s", "0.4 1.5 3 7 30"),
    ] {
        let file = find_lesson(lesson).unwrap();
        for value in values.split(' ') {
            assert_not_contradicted(present_with(&file, format!("{parameter} = {value}").parse().unwrap()));
        }
    }
}

#[test]
fn contradicted_slide_is_left_out_with_a_notice() {
    let LessonPresentation { slides, notices, .. } = present_edited("nodes\" = 3", "nodes\" = 4").unwrap();

    assert!(
        notices[0].contains("slide 1 is left out: the run contradicts it"),
        "{notices:?}"
    );
    assert!(slides[0].slide.heading.starts_with("One node, the leader"));
}

#[test]
fn malformed_slide_is_an_error_in_the_file() {
    for (from, to, expected) in [
        (
            "question = 1",
            "question = 9",
            "slide 9: the lesson has no multiple-choice question 9",
        ),
        ("question = 1", "question = 'first'", "the number of a question"),
        (".votes(n1)", ".vote(n1)", "slide 3: unknown fact"),
        ("\nmore-down =", "\nall-down =", "unknown variant `all-down`"),
    ] {
        let message = present_edited(from, to).err().unwrap().to_string();
        assert!(
            message.starts_with("own.toml:") && message.contains(expected),
            "{message}"
        );
    }
}
