//! Tests of `lesson` with a file that a student has edited.

use crate::exit;
use crate::test_dir::{TestDir, assert_contains, assert_omits};
use schism_lessons::lessons::lesson_registry::find_builtin_lesson;

#[test]
fn edited_split_brain_lesson_describes_its_own_runs() {
    let dir = TestDir::new();
    let text = find_builtin_lesson("split-brain").unwrap().text;
    for (change, expected, contradiction) in [
        ("west = 4", "4 servers in the west", "Both systems had two leaders"),
        ("west = 1", "1 server in the west", "1 servers"),
        ("partition_s = 0.5", "standby never took over", "Ana loses 14C"),
        (
            "partition_s = 1.5",
            "depends on exact timing",
            "Both systems had two leaders",
        ),
        ("partition_s = 2.5", "Ana loses 14C", "It cannot commit"),
        (
            "partition_s = 7",
            "Run with witness_side = \"west\": Served in time, west",
            "Good. Served in time, west",
        ),
    ] {
        let (name, _) = change.split_once(" = ").unwrap();
        // The comment sign disables the previous value.
        dir.write(
            "own.toml",
            &text.replacen(&format!("\n{name} = "), &format!("\n{change} #"), 1),
        );

        let output = dir.run_expecting(exit::OK, "lesson own.toml --seed 7 --reveal").out;
        let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_contains(&output, expected);
        assert_omits(&output, contradiction);
    }
}

#[test]
fn custom_lesson_runs_by_path() {
    let dir = TestDir::new();
    let text = find_builtin_lesson("retry-storm").unwrap().text;
    dir.write("own.toml", &text.replace("stall_s = 2.0", "stall_s = 1.5"));
    let custom = dir
        .run_expecting(exit::OK, "lesson own.toml --reveal --format json")
        .last();
    assert_ne!(
        custom["digest"],
        dir.run_expecting(exit::OK, "lesson retry-storm --reveal --format json")
            .last()["digest"]
    );

    let answered = dir.run_expecting(exit::OK, "lesson own.toml --answer 0,a,a").out;
    assert!(
        answered.contains("To see all measurements:\n  schism lesson own.toml --seed 0 --reveal"),
        "{answered}"
    );
}

#[test]
fn invalid_parameter_of_custom_lesson_is_reported_with_its_line() {
    let dir = TestDir::new();
    let text = find_builtin_lesson("retry-storm").unwrap().text;
    dir.write("own.toml", &text.replace("stall_s = 2.0", "stall_s = \"2 s\""));
    let line = text.lines().position(|line| line == "stall_s = 2.0").unwrap() + 1;
    let output = dir.run_expecting(exit::BAD_INPUT, "lesson own.toml");
    assert_contains(&output.err, &format!("own.toml:{line}:"));
}

#[test]
fn question_without_an_answer_under_modified_parameters_is_skipped() {
    let dir = TestDir::new();
    let head_of_line = find_builtin_lesson("head-of-line").unwrap().text;
    dir.write("own.toml", &head_of_line.replace("work_ms = 1000.0", "work_ms = 30.0"));
    let output = dir.run_expecting(exit::OK, "lesson own.toml");
    assert_contains(&output.out, "question 3 is skipped");
}

#[test]
fn scenario_is_rejected_as_a_lesson() {
    let dir = TestDir::new();
    let (_, scenario_text) = schism_scenario::built_in_sources()[0];
    dir.write("scenario.toml", scenario_text);
    let output = dir.run_expecting(exit::BAD_INPUT, "lesson scenario.toml");
    assert_contains(&output.err, "scenario.toml is not a lesson file");
}

#[test]
fn edited_lesson_names_the_slides_that_it_leaves_out() {
    let dir = TestDir::new();
    let text = include_str!("../../../teach/lessons/lessons/raft-figure-8.toml");
    dir.write(
        "mine.toml",
        &text.replace("current_term_copies = 3", "current_term_copies = 2"),
    );

    let output = dir.run_expecting(exit::OK, "lesson mine.toml --html page.html");
    assert_contains(&output.out, "slide 12 is left out");
    assert!(dir.path("page.html").exists());
}
