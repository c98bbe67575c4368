//! Tests of the course in `examples/course/`: the solutions pass, the incorrect programs fail, and every invalid
//! submission is reported with a specific `state`.

use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tempfile::TempDir;

/// One node for one second, which is enough to exercise a program's first events.
pub(crate) const ONE_SECOND: &str = r#"
version = 1
name = "second"
title = "One node for a second"

[[sites]]
name = "here"
nodes = 1
clients = 1

[timing]
duration_ms = 900
heartbeat_ms = 40
election_min_ms = 100
election_max_ms = 200

[workload]
operations = 20
start_ms = 300
keys = 1
"#;

pub(crate) const ONE_STEP: &str = r#"
version = 1
title = "One step"

[[steps]]
name = "echo"
title = "Echo"
service = "echo"
build = "Answer."

[[steps.trials]]
name = "second"
scenario = "second.toml"
faults = "Nothing."
points = 3
practice = "0..2"
held_out = 2
"#;

pub(crate) const PYTHON_MANIFEST: (&str, &str) = ("nodes.toml", "node = \"python3 node.py\"\n");

pub(crate) const ECHO: &str = r#"
import json, sys
for line in sys.stdin:
    event = json.loads(line)
    body = event.get("body", {})
    if body.get("type") == "echo":
        answer = {"type": "echo_ok", "echo": body["echo"], "in_reply_to": body["msg_id"]}
        print(json.dumps({"dest": event["src"], "body": answer}))
    print('{"done":true}', flush=True)
"#;

pub(crate) fn example_course() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/course")
}

/// Returns the command that grades a directory without a salt.
pub(crate) fn grade_command(course: &Path, dir: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_schism-nodes"));
    command.args(["course", "grade"]).arg(dir).arg("--course").arg(course).env_remove("SCHISM_COURSE_SALT");
    // The grader writes its reports below the working directory.
    command.current_dir(env!("CARGO_TARGET_TMPDIR"));
    command
}

fn run_grader(course: &Path, dir: &Path, extra_args: &[&str]) -> Output {
    grade_command(course, dir).args(extra_args).output().expect("cannot start the command")
}

/// Returns the trial records and the student records of the JSON output.
pub(crate) fn parse_records(output: &Output) -> (Vec<Value>, Vec<Value>) {
    let text = String::from_utf8_lossy(&output.stdout);
    let all = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("invalid JSON line"));
    let (trials, others): (Vec<_>, Vec<_>) = all.partition(|line| line["kind"] == "trial");
    (trials, others.into_iter().filter(|line| line["kind"] == "student").collect())
}

pub(crate) fn grade_records(course: &Path, dir: &Path, extra_args: &[&str]) -> (Vec<Value>, Vec<Value>) {
    let output = run_grader(course, dir, &[extra_args, &["--format", "json"]].concat());
    let (trials, students) = parse_records(&output);
    assert!(!students.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
    (trials, students)
}

/// Writes a one-step course to a temporary directory.
pub(crate) fn one_step_course() -> TempDir {
    let dir = tempfile::tempdir().expect("cannot create the directory");
    std::fs::write(dir.path().join("course.toml"), ONE_STEP).expect("cannot write the file");
    std::fs::write(dir.path().join("second.toml"), ONE_SECOND).expect("cannot write the file");
    dir
}

/// Creates a student's submission in the class directory.
pub(crate) fn submit(class: &Path, student: &str, files: &[(&str, &str)]) {
    std::fs::create_dir_all(class.join(student)).expect("cannot create the directory");
    for (name, text) in files {
        std::fs::write(class.join(student).join(name), text).expect("cannot write the file");
    }
}

/// Returns a copy of the example course with one seed in each seed set.
fn shortened_course() -> TempDir {
    let dir = tempfile::tempdir().expect("cannot create the directory");
    let text = std::fs::read_to_string(example_course().join("course.toml")).expect("cannot read the file");
    let sims = example_course().join("sims").display().to_string();
    let lines = text.lines().map(|line| match line.split(" = ").next() {
        Some("practice") => "practice = \"0..1\"".to_owned(),
        Some("held_out") => "held_out = 1".to_owned(),
        _ => line.replace("\"sims/", &format!("\"{sims}/")),
    });
    std::fs::write(dir.path().join("course.toml"), lines.collect::<Vec<_>>().join("\n"))
        .expect("cannot write the file");
    dir
}

/// Returns a class directory with one submission for each incorrect program of `step`. Each submission includes the
/// solution modules that the program imports.
fn incorrect_submissions(step: &str) -> TempDir {
    let class = tempfile::tempdir().expect("cannot create the directory");
    let programs = |dir: &Path| {
        let entries = std::fs::read_dir(dir).expect("cannot read the directory").flatten();
        entries.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|extension| extension == "py"))
    };
    for program in programs(&example_course().join("wrong").join(step)) {
        let file = program.file_name().expect("the path has no file name").to_string_lossy().into_owned();
        let student = class.path().join(file.trim_end_matches(".py"));
        for dir in ["wrong/step", "solutions"] {
            std::fs::create_dir_all(student.join(dir)).expect("cannot create the directory");
        }
        std::fs::copy(&program, student.join("wrong/step").join(&file)).expect("cannot write the file");
        for module in programs(&example_course().join("solutions")) {
            std::fs::copy(
                &module,
                student.join("solutions").join(module.file_name().expect("the path has no file name")),
            )
            .expect("cannot write the file");
        }
        std::fs::write(student.join("nodes.toml"), format!("node = \"python3 wrong/step/{file}\"\n"))
            .expect("cannot write the file");
    }
    class
}

/// Like a student's submission, the solutions include a copy of the node library. That copy must be up to date.
#[test]
fn solutions_contain_the_current_node_library() {
    let read = |file: &str| std::fs::read_to_string(example_course().join(file)).expect("cannot read the file");
    assert_eq!(read("solutions/node.py"), read("../nodes/python/node.py"), "copy the library to the solutions again");
}

#[test]
fn first_two_solutions_pass_and_incorrect_programs_fail() {
    let course = shortened_course();
    let steps = ["--step", "primary", "--step", "elections"];
    let (trials, students) = grade_records(course.path(), &example_course().join("solutions"), &steps);
    assert_eq!((&students[0]["points"], &students[0]["max_points"]), (&20.into(), &20.into()), "{trials:?}");
    for (step, caught) in [("primary", &["all_primaries", "takeover"][..]), ("elections", &["fixed_leader"])] {
        let (_, students) = grade_records(course.path(), incorrect_submissions(step).path(), &["--step", step]);
        assert_eq!(students.len(), 3, "expected three incorrect programs for {step}");
        for student in students.iter().filter(|student| caught.iter().any(|name| student["student"] == *name)) {
            assert!(student["points"].as_u64() < student["max_points"].as_u64(), "{student}");
        }
    }
}

/// Grades all solutions and incorrect programs under all seeds. Set `SCHISM_COURSE=log` to grade only that step.
#[test]
#[ignore = "takes twenty minutes on two cores"]
fn solutions_get_full_marks_and_incorrect_programs_do_not() {
    let only = std::env::var("SCHISM_COURSE").ok();
    let all = ["primary", "elections", "log", "persistence", "snapshots"];
    let steps: Vec<&str> = all.into_iter().filter(|step| only.as_ref().is_none_or(|only| only == step)).collect();
    assert!(!steps.is_empty(), "SCHISM_COURSE must be unset or one of {all:?}");
    let dir = tempfile::tempdir().expect("cannot create the directory");
    let salt = dir.path().join("salt");
    std::fs::write(&salt, "a salt for tests\n").expect("cannot write the file");
    let salted = ["--salt-file", salt.to_str().expect("invalid UTF-8")];
    for step in steps {
        let step_args = [&salted[..], &["--step", step]].concat();
        let (trials, students) = grade_records(&example_course(), &example_course().join("solutions"), &step_args);
        let failed: Vec<_> = trials.iter().filter(|trial| trial["state"] != "passed").collect();
        assert!(failed.is_empty() && students[0]["points"] == 20, "{step}: {failed:?}");
        let (trials, students) = grade_records(&example_course(), incorrect_submissions(step).path(), &step_args);
        assert_eq!(students.len(), 3, "expected three incorrect programs for {step}");
        for student in &students {
            let fails_in = |seed_set: &str| {
                trials.iter().any(|trial| {
                    trial["student"] == student["student"] && trial["part"] == seed_set && trial["state"] == "failed"
                })
            };
            assert!(fails_in("practice") && fails_in("held_out"), "{step}: {student} was not caught");
        }
    }
}

#[test]
fn each_invalid_submission_is_reported_with_its_state() {
    let (course, dir) = (one_step_course(), tempfile::tempdir().expect("cannot create the directory"));
    let class = dir.path();
    submit(class, "good", &[PYTHON_MANIFEST, ("node.py", ECHO)]);
    submit(class, "crashes", &[PYTHON_MANIFEST, ("node.py", "raise SystemExit(3)")]);
    submit(class, "no-json", &[PYTHON_MANIFEST, ("node.py", "print('hello', flush=True)\ninput()\ninput()")]);
    submit(class, "floods", &[PYTHON_MANIFEST, ("node.py", "while True: print('{\"log\":\"x\"}')")]);
    submit(class, "no-program", &[("nodes.toml", "node = \"no-such-program\"\n")]);
    submit(class, "no-step", &[("nodes.toml", "[steps]\nother = \"x\"\n")]);
    submit(class, "misspelt", &[("nodes.toml", "\nnoed = \"x\"\n")]);
    submit(class, "huge", &[("nodes.toml", &"# \n".repeat(50_000))]);
    submit(class, "nothing", &[("readme.txt", "I had no time")]);
    std::fs::create_dir_all(class.join("folder/nodes.toml")).expect("cannot create the directory");
    #[cfg(unix)]
    {
        submit(class, "borrowed", &[]);
        std::os::unix::fs::symlink(class.join("good/nodes.toml"), class.join("borrowed/nodes.toml"))
            .expect("cannot create the link");
        std::os::unix::fs::symlink(class.join("good"), class.join("friend")).expect("cannot create the link");
    }
    let (trials, _) = grade_records(course.path(), class, &[]);
    let states: BTreeMap<&str, (&str, &str)> = trials
        .iter()
        .map(|trial| {
            let text = |field: &str| trial[field].as_str().unwrap_or_default();
            (text("student"), (text("state"), text("message")))
        })
        .collect();
    let mut expected = vec![
        ("good", "passed", ""),
        ("crashes", "does_not_start", "exited with status 3"),
        ("no-json", "failed", "is not JSON"),
        ("floods", "failed", "more than 10000 lines"),
        ("no-program", "does_not_start", "program `no-such-program` not found"),
        ("no-step", "not_handed_in", "no program for the step `echo`"),
        ("misspelt", "unreadable", "line 2: unknown field `noed`"),
        ("huge", "too_large", "larger than 64 KiB"),
        ("nothing", "missing", "nodes.toml not found"),
        ("folder", "unreadable", "is not a regular file"),
    ];
    if cfg!(unix) {
        expected.extend([
            ("borrowed", "link", "nodes.toml is a symbolic link"),
            ("friend", "link", "directory is a symbolic"),
        ]);
    }
    assert_eq!(states.len(), expected.len(), "{states:?}");
    for (student, state, message) in expected {
        let found = states[student];
        assert!(found.0 == state && found.1.contains(message), "{student}: {found:?}");
    }
}

#[test]
fn looping_program_times_out_only_once() {
    let (course, class) = (one_step_course(), tempfile::tempdir().expect("cannot create the directory"));
    let loops = [PYTHON_MANIFEST, ("node.py", "while True: pass")];
    submit(class.path(), "loops", &loops);
    let salt = course.path().join("salt");
    std::fs::write(&salt, "12345678").expect("cannot write the file");
    let mut command = grade_command(course.path(), Path::new("loops"));
    command.args(["--format", "json", "--jobs", "1"]);
    command.arg("--salt-file").arg(&salt).current_dir(class.path()).env("SCHISM_NODES_TIMEOUT", "1");
    let (trials, _) = parse_records(&command.output().expect("cannot start the command"));
    let states: Vec<_> = trials.iter().map(|trial| (trial["state"].as_str(), trial["run"].as_u64())).collect();
    assert_eq!(states, [(Some("no_response"), Some(1)), (Some("not_run"), Some(0))]);
}

/// Held-out seeds earn separate points and are not revealed to the student.
#[test]
fn held_out_seeds_are_graded_but_not_revealed() {
    let (course, class) = (one_step_course(), tempfile::tempdir().expect("cannot create the directory"));
    // The salt must not be in the program's environment.
    let echo = format!("import os\nassert 'SCHISM_COURSE_SALT' not in os.environ\n{ECHO}");
    submit(class.path(), "good", &[PYTHON_MANIFEST, ("node.py", &echo)]);
    submit(class.path(), "bad", &[PYTHON_MANIFEST, ("node.py", &ECHO.replace("body[\"echo\"]", "\"echo\""))]);
    let run = |extra_args: &[&str]| {
        let mut command = grade_command(course.path(), Path::new("."));
        command.args(extra_args).current_dir(class.path()).env("SCHISM_COURSE_SALT", "no student knows");
        command.output().expect("cannot start the command")
    };
    let first = run(&["--format", "json"]);
    let (trials, students) = parse_records(&first);
    let points: Vec<_> = students.iter().map(|student| (&student["points"], &student["max_points"])).collect();
    assert_eq!(points, [(&0.into(), &6.into()), (&6.into(), &6.into())], "{trials:?}");
    let seeds: Vec<_> = trials.iter().map(|trial| (trial["part"].as_str(), trial.get("seed").is_some())).collect();
    let (practice, held_out) = (Some("practice"), Some("held_out"));
    assert_eq!(seeds, [(practice, true), (held_out, false), (practice, false), (held_out, false)]);
    assert!(trials[1].get("message").is_none() && trials[1]["reason"] == "service", "{}", trials[1]);
    let revealed = parse_records(&run(&["--format", "json", "--reveal"])).0;
    assert!(revealed[1]["seed"].as_u64().is_some_and(|seed| seed > 1), "{}", revealed[1]);
    // The grade depends only on the code, the seeds and the salt.
    assert_eq!(run(&["--format", "json", "--jobs", "1"]).stdout, first.stdout);
    let csv = String::from_utf8(run(&["--csv"]).stdout).expect("invalid UTF-8");
    assert!(csv.starts_with("student,step,trial,part,state,points,max_points") && csv.lines().count() == 5, "{csv}");
}

#[test]
fn grades_are_exported_for_gradescope_and_junit() {
    let (course, class) = (one_step_course(), tempfile::tempdir().expect("cannot create the directory"));
    submit(class.path(), "good", &[PYTHON_MANIFEST, ("node.py", ECHO)]);
    let file = |name: &str| class.path().join(name).display().to_string();
    let (results, xml) = (file("results.json"), file("junit.xml"));
    let output = run_grader(course.path(), &class.path().join("good"), &["--gradescope", &results, "--junit", &xml]);
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(stdout.contains("good: 3 of 3 points") && stdout.contains("Only the practice seeds were run"), "{stdout}");
    let results: Value = serde_json::from_str(&std::fs::read_to_string(results).expect("cannot read the output file"))
        .expect("invalid JSON");
    assert_eq!((&results["tests"][0]["score"], &results["tests"][0]["max_score"]), (&3.into(), &3.into()));
    let xml = std::fs::read_to_string(xml).expect("cannot read the output file");
    assert!(xml.contains(r#"<testsuite name="good" tests="1""#), "{xml}");
    let usage = run_grader(course.path(), class.path(), &["--salt-file", &file("no-such-file")]);
    assert_eq!(usage.status.code(), Some(65));
    let usage = run_grader(course.path(), class.path(), &["--step", "ehco"]);
    assert!(usage.status.code() == Some(64) && String::from_utf8_lossy(&usage.stderr).contains("echo"));
    let no_course = run_grader(&class.path().join("good"), class.path(), &[]);
    assert!(no_course.status.code() == Some(65) && String::from_utf8_lossy(&no_course.stderr).contains("--course"));
}

#[test]
fn reports_do_not_overwrite_inputs_and_maximal_points_are_rejected() {
    let (course, class) = (one_step_course(), tempfile::tempdir().unwrap());
    submit(class.path(), "ada", &[PYTHON_MANIFEST, ("node.py", ECHO)]);
    let in_course = ["course.toml", "second.toml"].map(|name| course.path().join(name));
    for input in in_course.into_iter().chain(["ada/nodes.toml", "ada/node.py"].map(|name| class.path().join(name))) {
        let output = run_grader(course.path(), class.path(), &["--junit", input.to_str().unwrap()]);
        assert_eq!(output.status.code(), Some(64), "{}", input.display());
    }
    std::fs::write(course.path().join("course.toml"), ONE_STEP.replace("points = 3", "points = 4294967295")).unwrap();
    assert_eq!(run_grader(course.path(), class.path(), &[]).status.code(), Some(65));
}
