//! Tests that a failure of the grader or its machine gives an error, and never a grade.

use crate::course::{ECHO, PYTHON_MANIFEST, default_grade_command, one_step_course, parse_records, submit};
use crate::exit;
use std::process::Output;
use tempfile::tempdir;

#[track_caller]
fn assert_no_grade(output: &Output, explanation: &str) {
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(exit::HARNESS), "{output:?}");
    assert!(stderr.contains(explanation), "{stderr}");

    let records = parse_records(output);
    assert!(records.trials.is_empty(), "{output:?}");
    assert!(records.students.is_empty(), "{output:?}");
}

#[test]
fn no_program_starts_without_the_sandbox_unless_that_is_allowed() {
    let course = one_step_course();
    let class = tempdir().unwrap();
    let manifest = ("nodes.toml", "node = \"/bin/sh -c ': > started'\"\n");
    submit(class.path(), "ada", &[manifest]);
    let started = class.path().join("ada/started");

    // The sandbox needs programs from the PATH.
    let mut command = default_grade_command(course.path(), class.path());
    command.args(["--format", "json"]).env("PATH", course.path());
    assert_no_grade(&command.output().unwrap(), "--no-sandbox");
    assert!(!started.exists());

    let trials = parse_records(&command.arg("--no-sandbox").output().unwrap()).trials;
    assert_eq!(trials[0]["sandboxed"], false);
    assert!(started.exists());
}

#[test]
fn missing_interpreter_is_not_the_students_fault() {
    let course = one_step_course();
    let class = tempdir().unwrap();
    submit(class.path(), "ada", &[PYTHON_MANIFEST, ("node.py", ECHO)]);
    let results = course.path().join("results.json");

    let mut command = default_grade_command(course.path(), &class.path().join("ada"));
    command.args(["--no-sandbox", "--format", "json", "--gradescope"]);
    command.arg(&results).env("PATH", course.path());

    assert_no_grade(&command.output().unwrap(), "`python3` not found");
    assert!(!results.exists());
}

#[test]
fn process_that_cannot_be_restarted_is_not_taken_for_a_hang() {
    let course = one_step_course();
    let class = tempdir().unwrap();
    // The link serves for the check that the program starts, and is gone before the first run.
    let program = format!("import os\nos.remove('python')\n{ECHO}");
    let manifest = ("nodes.toml", "node = \"./python python3 node.py\"\n");
    submit(class.path(), "ada", &[manifest, ("node.py", &program)]);
    std::os::unix::fs::symlink("/usr/bin/env", class.path().join("ada/python")).unwrap();

    let mut command = default_grade_command(course.path(), class.path());
    command.args(["--no-sandbox", "--format", "json"]);
    assert_no_grade(&command.output().unwrap(), "ada has no grade");
}

#[test]
fn hang_in_the_determinism_check_is_the_programs() {
    let course = one_step_course();
    let class = tempdir().unwrap();
    // The first process shows that the program starts, the second serves a run, and the third replays that.
    let hang = "import time\nif open('starts', 'a').tell() == 2: time.sleep(60)\nopen('starts', 'a').write('x')";
    let program = format!("{hang}\n{ECHO}");
    submit(class.path(), "ada", &[PYTHON_MANIFEST, ("node.py", &program)]);

    let mut command = default_grade_command(course.path(), class.path());
    command.args(["--no-sandbox", "--format", "json", "--jobs", "1"]);
    let output = command.env("SCHISM_NODES_TIMEOUT", "1").output().unwrap();
    assert_eq!(output.status.code(), Some(exit::VIOLATION), "{output:?}");
    assert_eq!(parse_records(&output).trials[0]["state"], "no_response");
}

#[test]
fn rest_of_the_class_is_graded_after_a_grader_has_exited() {
    let course = one_step_course();
    let class = tempdir().unwrap();
    let ends_grader = format!("import os\nos.kill(os.getppid(), 9)\n{ECHO}");
    submit(class.path(), "ada", &[PYTHON_MANIFEST, ("node.py", &ends_grader)]);
    submit(class.path(), "bob", &[PYTHON_MANIFEST, ("node.py", ECHO)]);

    let mut command = default_grade_command(course.path(), class.path());
    let output = command.args(["--no-sandbox", "--format", "json"]).output().unwrap();
    assert_eq!(output.status.code(), Some(exit::HARNESS), "{output:?}");

    let students = parse_records(&output).students;
    assert_eq!(students.len(), 1, "{students:?}");
    assert_eq!(students[0]["student"], "bob");
    assert_eq!(students[0]["points"], 3);
}
