//! Tests of `lesson` with parameters that are changed by `--set` or in a copy of the file.

use crate::exit;
use crate::test_dir::{TestDir, assert_contains, assert_omits};
use schism_lessons::lessons::lesson_registry::find_builtin_lesson;

#[test]
fn edited_split_brain_lesson_describes_its_own_runs() {
    let dir = TestDir::new();
    for (change, expected, contradiction) in [
        ("west=4", "4 servers in the west", "Both systems had two leaders"),
        ("west=1", "1 server in the west", "1 servers"),
        ("partition_s=0.5", "standby never took over", "Ana loses 14C"),
        (
            "partition_s=1.5",
            "depends on exact timing",
            "Both systems had two leaders",
        ),
        ("partition_s=2.5", "Ana loses 14C", "It cannot commit"),
        (
            "partition_s=7",
            "Run with witness_side = \"west\": Served in time, west",
            "Good. Served in time, west",
        ),
    ] {
        let command = format!("lesson split-brain --set {change} --seed 7 --reveal");
        let output = dir.run_expecting(exit::OK, &command).out;
        let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_contains(&output, expected);
        assert_omits(&output, contradiction);
    }
}

#[test]
fn only_a_copy_with_the_built_in_solutions_gives_a_submission() {
    let dir = TestDir::new();
    let text = find_builtin_lesson("pool-exhaustion").unwrap().text;

    dir.write("own.toml", &text.replacen("\ntolerance = ", "\ntolerance = 1", 1));
    let output = dir.run_expecting(exit::USAGE, "lesson own.toml --student ada");
    assert_contains(&output.err, "other solutions");

    // The existing submission ends the command once the copy has been accepted, before any simulation.
    dir.write("own.toml", &text.replacen("\ntitle = \"", "\ntitle = \"Our ", 1));
    dir.write("ada-pool-exhaustion.json", "");
    let output = dir.run_expecting(exit::USAGE, "lesson own.toml --student ada");
    assert_contains(&output.err, "already exists");
}

#[test]
fn set_is_the_same_as_an_edited_file() {
    let dir = TestDir::new();
    let text = find_builtin_lesson("split-brain").unwrap().text;
    let text = text.replacen("\nwest = 2", "\nwest = 4", 1);
    let text = text.replacen("\nwitness_side = \"east\"", "\nwitness_side = \"west\"", 1);
    dir.write(
        "own.toml",
        &text.replacen("\npartition_s = 8.0", "\npartition_s = 9.0", 1),
    );

    let reveal = |lesson: &str| {
        let command = format!("lesson {lesson} --reveal --format json");
        dir.run_expecting(exit::OK, &command).out
    };
    let edited = reveal("own.toml");
    assert_ne!(edited, reveal("split-brain"));

    // A whole number may be written in either form, and the last value of a parameter counts.
    let options = "--set west=1 --set west=4.0 --set partition_s=9 --set witness_side=west";
    assert_eq!(edited, reveal(&format!("split-brain {options}")));
}

#[test]
fn printed_commands_repeat_the_changes() {
    let dir = TestDir::new();
    let lesson = "lesson consistency-or-availability --set west=1";

    let asked = dir.run_expecting(exit::OK, lesson).out;
    assert_contains(&asked, &format!("{lesson} --seed 0 --answer 50,50,A"));

    let answered = dir.run_expecting(exit::OK, &format!("{lesson} --answer 50,50,A")).out;
    assert_contains(&answered, &format!("{lesson} --seed 0 --reveal"));
    assert_contains(&answered, "west=1  1 to 5  Servers in the west");
    assert_contains(&answered, "such as `--set east=5`");
}

#[test]
fn invalid_set_is_rejected_with_a_remedy() {
    let dir = TestDir::new();
    for (options, code, expected) in [
        ("--set west", exit::USAGE, "expected NAME=VALUE"),
        ("--set west=3 --student ada", exit::USAGE, "--student"),
        ("--set wets=3", exit::BAD_INPUT, "did you mean `west`?"),
        ("--set west=2.5", exit::BAD_INPUT, "`west` is 2.5"),
        ("--set west=8", exit::BAD_INPUT, "allowed: 1 to 7"),
        ("--set partition_s=nan", exit::BAD_INPUT, "write a finite number"),
    ] {
        let output = dir.run_expecting(code, &format!("lesson split-brain {options}"));
        assert_contains(&output.err, expected);
    }

    let output = dir.run_expecting(exit::USAGE, "lesson dns-is-slow --set west=3");
    assert_contains(&output.err, "does not accept --set");
}

#[test]
fn invalid_parameter_of_custom_lesson_is_reported_with_its_line() {
    let dir = TestDir::new();
    let text = find_builtin_lesson("split-brain").unwrap().text;
    dir.write("own.toml", &text.replace("partition_s = 8.0", "partition_s = \"8 s\""));
    let line = text.lines().position(|line| line == "partition_s = 8.0").unwrap() + 1;
    let output = dir.run_expecting(exit::BAD_INPUT, "lesson own.toml");
    assert_contains(&output.err, &format!("own.toml:{line}:"));
}

#[test]
fn question_without_an_answer_under_modified_parameters_is_skipped() {
    let dir = TestDir::new();
    let output = dir.run_expecting(exit::OK, "lesson consistency-or-availability --set west=3");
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
    let command = "lesson split-brain --set partition_s=0.5 --slides page.html";
    let output = dir.run_expecting(exit::OK, command);
    assert_contains(&output.out, "slide 5 is left out");
    assert!(dir.path("page.html").exists());
}
