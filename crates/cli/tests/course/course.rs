//! Tests of the course in `examples/course/`: the solutions pass, the incorrect programs fail, and every invalid
//! submission is reported with a specific `state`.

use crate::exit;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::LazyLock;
use tempfile::TempDir;

/// One node for one second, which is enough to exercise a program's first events.
pub(crate) const ONE_SECOND: &str = include_str!("../../../system-tests/tests/nodes/one-second.toml");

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

/// Returns the command that grades a directory without a salt, in the sandbox if this machine has one.
pub(crate) fn grade_command(course: &Path, dir: &Path) -> Command {
    static HAS_SANDBOX: LazyLock<bool> = LazyLock::new(|| {
        let mut doctor = Command::new(env!("CARGO_BIN_EXE_schism"));
        doctor.args(["doctor", "grader"]).output().unwrap().status.success()
    });

    let mut command = default_grade_command(course, dir);
    if !*HAS_SANDBOX {
        command.arg("--no-sandbox");
    }
    command
}

/// Like [`grade_command`], but leaves it to the grader to insist on its sandbox.
pub(crate) fn default_grade_command(course: &Path, dir: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_schism"));
    command
        .args(["course", "grade"])
        .arg(dir)
        .arg("--course")
        .arg(course)
        .env_remove("SCHISM_COURSE_SALT");
    // The grader writes its reports below the working directory.
    command.current_dir(env!("CARGO_TARGET_TMPDIR"));
    command
}

fn run_grader(course: &Path, dir: &Path, extra_args: &[&str]) -> Output {
    grade_command(course, dir)
        .args(extra_args)
        .output()
        .expect("cannot start the command")
}

/// The lines of the grader's JSON output, by kind.
pub(crate) struct Records {
    pub trials: Vec<Value>,
    pub students: Vec<Value>,
}

pub(crate) fn parse_records(output: &Output) -> Records {
    let text = String::from_utf8_lossy(&output.stdout);
    let all = text
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).expect("invalid JSON line"));
    let (trials, others): (Vec<_>, Vec<_>) = all.partition(|line| line["kind"] == "trial");
    let students = others.into_iter().filter(|line| line["kind"] == "student").collect();
    Records { trials, students }
}

pub(crate) fn grade_records(course: &Path, dir: &Path, extra_args: &[&str]) -> Records {
    let output = run_grader(course, dir, &[extra_args, &["--format", "json"]].concat());
    let records = parse_records(&output);
    assert!(
        !records.students.is_empty(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    records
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

/// A trial of the example course.
struct Trial {
    step: String,
    name: String,
    /// A course that has only this trial and its held-out seeds, so that grading can stop at the first lost points.
    course: TempDir,
}

fn example_trials() -> Vec<Trial> {
    let course: toml::Table = std::fs::read_to_string(example_course().join("course.toml"))
        .unwrap()
        .parse()
        .unwrap();

    let mut trials = Vec::new();
    for step in course["steps"].as_array().unwrap() {
        for trial in step["trials"].as_array().unwrap() {
            trials.push(Trial::isolate(course.clone(), step.clone(), trial.clone()));
        }
    }
    trials
}

impl Trial {
    /// Writes a copy of `course` that has only this trial of this step.
    fn isolate(mut course: toml::Table, mut step: toml::Value, mut trial: toml::Value) -> Trial {
        let text = |value: &toml::Value| value.as_str().unwrap().to_owned();
        let isolated = Trial {
            step: text(&step["name"]),
            name: text(&trial["name"]),
            course: TempDir::new().unwrap(),
        };

        let scenario = example_course().join(text(&trial["scenario"]));
        trial["scenario"] = scenario.display().to_string().into();
        trial["practice"] = "".into();
        step["trials"] = vec![trial].into();
        course["steps"] = vec![step].into();

        std::fs::write(isolated.course.path().join("course.toml"), course.to_string()).unwrap();
        isolated
    }

    /// Grades a submission under the held-out seeds of salt `number`. Returns the reason and message of a failure.
    fn failure(&self, submission: &Path, number: u32) -> Option<String> {
        let mut command = grade_command(self.course.path(), submission);
        command.args(["--format", "json", "--reveal", "--jobs", "1"]);
        let output = command
            .env("SCHISM_COURSE_SALT", format!("class-salt-{number:010}"))
            .output()
            .unwrap();

        let rows = parse_records(&output).trials;
        let row = rows.iter().find(|row| row["part"] == "held_out");
        let row = row.unwrap_or_else(|| panic!("{}", String::from_utf8_lossy(&output.stderr)));
        if row["state"] == "passed" {
            return None;
        }

        // An incorrect program must fail because of its bug, not because it is broken.
        assert!(row["state"] == "failed" || row["state"] == "inconclusive", "{row}");
        assert!(!row["message"].to_string().contains("Traceback"), "{row}");
        Some(format!("{}: {}", row["reason"], row["message"]))
    }
}

pub(crate) fn python_files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir)
        .expect("cannot read the directory")
        .flatten()
        .map(|entry| entry.path());
    let mut files: Vec<_> = paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "py"))
        .collect();
    files.sort();
    files
}

/// Returns a submission with an incorrect program and the solutions that it imports.
pub(crate) fn incorrect_submission(program: &Path) -> TempDir {
    let dir = tempfile::tempdir().expect("cannot create the directory");
    for module in python_files(&example_course().join("solutions")) {
        std::fs::copy(&module, dir.path().join(module.file_name().unwrap())).expect("cannot write the file");
    }
    std::fs::copy(program, dir.path().join("main.py")).expect("cannot write the file");
    std::fs::write(dir.path().join("nodes.toml"), "node = \"python3 main.py\"\n").expect("cannot write the file");
    dir
}

/// Returns the program in `second_solution/` after these replacements. It is a second, model-written solution, which
/// differs from the first in most design choices. It ignores the settings in `init`.
pub(crate) fn second_solution(replacements: &[[String; 2]]) -> TempDir {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/course/second_solution");
    let dir = TempDir::new().unwrap();

    let mut unmatched: Vec<_> = replacements.iter().collect();
    for file in std::fs::read_dir(source).unwrap().map(Result::unwrap) {
        let mut text = std::fs::read_to_string(file.path()).unwrap();
        unmatched.retain(|[from, _]| !text.contains(from));
        for [from, to] in replacements {
            text = text.replace(from, to);
        }
        std::fs::write(dir.path().join(file.file_name()), text).unwrap();
    }
    assert!(unmatched.is_empty(), "the source does not contain {unmatched:?}");

    std::fs::copy(
        example_course().join("../nodes/javascript/node.mjs"),
        dir.path().join("node.mjs"),
    )
    .unwrap();
    dir
}

/// Like a student's submission, the solutions include a copy of the node library. That copy must be up to date.
#[test]
fn solutions_contain_the_current_node_library() {
    let read = |file: &str| std::fs::read_to_string(example_course().join(file)).expect("cannot read the file");
    assert_eq!(
        read("solutions/node.py"),
        read("../nodes/python/node.py"),
        "copy the library to the solutions again"
    );
}

#[test]
fn solutions_pass_the_trials_that_name_the_bugs_of_incorrect_programs() {
    let salt = 0;
    let trials = example_trials();
    for (step, trial, program, expected) in [
        ("primary", "first-node-cut", "takeover", "split_brain"),
        ("elections", "late-votes", "counts_old_votes", "section 5.2"),
        ("log", "divergent-logs", "longest_log_wins", "section 5.4.1"),
        ("log", "figure-8", "commits_old_terms", "section 5.4.2"),
        ("persistence", "voter-restart", "vote_not_saved", "votedFor"),
    ] {
        let trial = trials
            .iter()
            .find(|known| known.step == step && known.name == trial)
            .unwrap();

        assert_eq!(trial.failure(&example_course().join("solutions"), salt), None, "{step}");

        let submission = incorrect_submission(&example_course().join(format!("wrong/{step}/{program}.py")));
        let failure = trial.failure(submission.path(), salt);
        assert!(
            failure.as_ref().is_some_and(|failure| failure.contains(expected)),
            "{program}: {failure:?}"
        );
    }
}

/// Returns the numbers of the salts, of which there are `SCHISM_COURSE_SALTS`, and the trials. If `SCHISM_COURSE` is
/// set, returns only the trials of that step.
fn selected_salts_and_trials() -> (Range<u32>, Vec<Trial>) {
    let salts = std::env::var("SCHISM_COURSE_SALTS").map_or(2, |count| count.parse().unwrap_or(0));
    assert!(salts > 0, "SCHISM_COURSE_SALTS must be a positive number");

    let mut trials = example_trials();
    if let Ok(step) = std::env::var("SCHISM_COURSE") {
        trials.retain(|trial| trial.step == step);
    }
    assert!(!trials.is_empty(), "SCHISM_COURSE must be unset or the name of a step");

    (0..salts, trials)
}

#[test]
fn leader_may_sync_in_the_output_in_which_it_commits() {
    let submission = incorrect_submission(&example_course().join("wrong/persistence/leader_does_not_sync.py"));
    let trials = example_trials();
    let power = trials
        .iter()
        .find(|trial| trial.step == "persistence" && trial.name == "power")
        .unwrap();

    let failure = power.failure(submission.path(), 0).unwrap();
    assert!(failure.contains("log_durability"), "{failure}");

    let main = submission.path().join("main.py");
    let late_sync = "    def advance_commit(self):\n        super().sync()\n        super().advance_commit()\n\nrun(";
    let source = std::fs::read_to_string(&main).unwrap();
    std::fs::write(&main, source.replace("run(", late_sync)).unwrap();
    assert_eq!(power.failure(submission.path(), 0), None);
}

#[test]
#[ignore = "takes half a minute per salt"]
fn solutions_get_full_marks_under_every_salt() {
    assert_full_marks(&example_course().join("solutions"));
}

#[test]
#[ignore = "takes a minute per salt"]
fn second_solution_gets_full_marks_under_every_salt() {
    assert_full_marks(second_solution(&[]).path());
}

/// Asserts that `solutions` pass the selected trials with the practice seeds, and with the held-out seeds of each salt.
fn assert_full_marks(solutions: &Path) {
    let (salts, trials) = selected_salts_and_trials();
    let steps: BTreeSet<&str> = trials.iter().map(|trial| trial.step.as_str()).collect();
    let arguments: Vec<&str> = steps.into_iter().flat_map(|step| ["--step", step]).collect();
    let practice = grade_records(&example_course(), solutions, &arguments).trials;

    let mut failures: Vec<_> = practice
        .iter()
        .filter(|row| row["state"] != "passed")
        .map(Value::to_string)
        .collect();
    for salt in salts {
        for trial in &trials {
            if let Some(failure) = trial.failure(solutions, salt) {
                failures.push(format!("salt {salt}, {} {}: {failure}", trial.step, trial.name));
            }
        }
    }

    assert!(failures.is_empty(), "{failures:#?}");
}

/// The practice seeds are left out, because they would give the same result under every salt.
#[test]
#[ignore = "takes a minute or two per salt"]
fn incorrect_programs_lose_points_under_every_salt() {
    let (salts, trials) = selected_salts_and_trials();
    let mut missed = Vec::new();
    for step_trials in trials.chunk_by(|a, b| a.step == b.step) {
        let step = &step_trials[0].step;
        for program in python_files(&example_course().join("wrong").join(step)) {
            let submission = incorrect_submission(&program);
            let mut trial_order: Vec<_> = step_trials.iter().collect();
            for salt in salts.clone() {
                let first_failing = trial_order
                    .iter()
                    .position(|trial| trial.failure(submission.path(), salt).is_some());
                match first_failing {
                    // Move this trial to the front, so that it is tried first under the next salt.
                    Some(index) => trial_order[..=index].rotate_right(1),
                    None => missed.push(format!("{} under salt {salt}", program.display())),
                }
            }
        }
    }
    assert!(missed.is_empty(), "{missed:#?}");
}

/// Creates one valid submission, and one with each kind of problem.
fn submit_invalid_class(class: &Path) {
    submit(class, "good", &[PYTHON_MANIFEST, ("node.py", ECHO)]);
    submit(class, "crashes", &[PYTHON_MANIFEST, ("node.py", "raise SystemExit(3)")]);
    submit(
        class,
        "no-json",
        &[
            PYTHON_MANIFEST,
            ("node.py", "print('hello', flush=True)\ninput()\ninput()"),
        ],
    );
    submit(
        class,
        "floods",
        &[PYTHON_MANIFEST, ("node.py", "while True: print('{\"log\":\"x\"}')")],
    );

    submit(class, "no-program", &[("nodes.toml", "node = \"no-such-program\"\n")]);
    submit(class, "no-step", &[("nodes.toml", "[steps]\nother = \"x\"\n")]);
    submit(class, "misspelt", &[("nodes.toml", "\nnoed = \"x\"\n")]);
    submit(
        class,
        "misspelt-step",
        &[("nodes.toml", "node = \"x\"\n[steps]\nehco = \"y\"\n")],
    );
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
}

#[test]
fn each_invalid_submission_is_reported_with_its_state() {
    let course = one_step_course();
    let class = tempfile::tempdir().expect("cannot create the directory");
    submit_invalid_class(class.path());

    let trials = grade_records(course.path(), class.path(), &[]).trials;
    let rows: BTreeMap<&str, &Value> = trials
        .iter()
        .map(|trial| (trial["student"].as_str().unwrap(), trial))
        .collect();

    let mut expected = vec![
        ("good", "passed", ""),
        ("crashes", "does_not_start", "exited with status 3"),
        ("no-json", "failed", "is not JSON"),
        ("floods", "failed", "more than 10000 lines"),
        ("no-program", "does_not_start", "program `no-such-program` not found"),
        ("no-step", "not_handed_in", "no program for the step `echo`"),
        ("misspelt", "unreadable", "line 2: unknown field `noed`"),
        ("misspelt-step", "unreadable", "line 3: unknown step `ehco`"),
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

    assert_eq!(rows.len(), expected.len(), "{rows:?}");
    for (student, state, message) in expected {
        let row = rows[student];
        assert_eq!(row["state"], state, "{row}");
        assert!(row["message"].as_str().unwrap_or_default().contains(message), "{row}");
    }
}

#[test]
fn looping_program_times_out_only_once() {
    let course = one_step_course();
    let class = tempfile::tempdir().expect("cannot create the directory");
    let loops = [PYTHON_MANIFEST, ("node.py", "while True: pass")];
    submit(class.path(), "loops", &loops);
    let salt = course.path().join("salt");
    std::fs::write(&salt, "12345678").expect("cannot write the file");

    let mut command = grade_command(course.path(), Path::new("loops"));
    command.args(["--format", "json", "--jobs", "1"]);
    command
        .arg("--salt-file")
        .arg(&salt)
        .current_dir(class.path())
        .env("SCHISM_NODES_TIMEOUT", "1");
    let trials = parse_records(&command.output().expect("cannot start the command")).trials;

    // `run` is the number of seeds that ran. After the first timeout, all others are skipped.
    let [practice, held_out] = &trials[..] else {
        panic!("{trials:?}")
    };
    assert_eq!(practice["state"], "no_response");
    assert_eq!(practice["run"], 1);
    assert_eq!(held_out["state"], "not_run");
    assert_eq!(held_out["run"], 0);
}

/// Returns a class in which `good` has a correct program and `bad` an incorrect one.
fn good_and_bad_class() -> TempDir {
    let class = tempfile::tempdir().expect("cannot create the directory");

    // The salt must not be in the program's environment.
    let echo = format!("import os\nassert 'SCHISM_COURSE_SALT' not in os.environ\n{ECHO}");
    submit(class.path(), "good", &[PYTHON_MANIFEST, ("node.py", &echo)]);
    submit(
        class.path(),
        "bad",
        &[
            PYTHON_MANIFEST,
            ("node.py", &ECHO.replace("body[\"echo\"]", "\"echo\"")),
        ],
    );
    class
}

/// Grades `class` with a salt, which adds the held-out seeds.
fn grade_with_salt(course: &TempDir, class: &TempDir, extra_args: &[&str]) -> std::process::Output {
    let mut command = grade_command(course.path(), Path::new("."));
    command
        .args(extra_args)
        .current_dir(class.path())
        .env("SCHISM_COURSE_SALT", "no student knows");
    command.output().expect("cannot start the command")
}

#[test]
fn held_out_seeds_earn_separate_points() {
    let course = one_step_course();
    let class = good_and_bad_class();
    let run = |extra_args: &[&str]| grade_with_salt(&course, &class, extra_args);

    // The only trial gives three points for the practice seeds 0 and 1, and three for the held-out seeds.
    let first = run(&["--format", "json"]);
    let Records { trials, students } = parse_records(&first);
    let [bad, good] = &students[..] else {
        panic!("{students:?}")
    };
    assert_eq!(bad["points"], 0, "{trials:?}");
    assert_eq!(bad["max_points"], 6);
    assert_eq!(good["points"], 6, "{trials:?}");
    assert_eq!(good["max_points"], 6);

    // The grade depends only on the code, the seeds and the salt.
    assert_eq!(run(&["--format", "json", "--jobs", "1"]).stdout, first.stdout);

    let csv = String::from_utf8(run(&["--csv"]).stdout).expect("invalid UTF-8");
    assert!(
        csv.starts_with("student,step,trial,part,state,points,max_points"),
        "{csv}"
    );
    assert_eq!(csv.lines().count(), 5, "{csv}");
}

#[test]
fn held_out_seeds_are_revealed_only_on_request() {
    const BAD_HELD_OUT_ROW: usize = 1;
    const LAST_PRACTICE_SEED: u64 = 1;

    let course = one_step_course();
    let class = good_and_bad_class();
    let grade_trials = |extra_args: &[&str]| parse_records(&grade_with_salt(&course, &class, extra_args)).trials;

    // The first two rows are the failures of `bad`. Only the one with practice seeds has details.
    let trials = grade_trials(&["--format", "json"]);
    let parts: Vec<&str> = trials.iter().map(|trial| trial["part"].as_str().unwrap()).collect();
    assert_eq!(parts, ["practice", "held_out", "practice", "held_out"]);
    let has_seed: Vec<bool> = trials.iter().map(|trial| trial.get("seed").is_some()).collect();
    assert_eq!(has_seed, [true, false, false, false]);

    let hidden = &trials[BAD_HELD_OUT_ROW];
    assert!(hidden.get("message").is_none(), "{hidden}");
    assert_eq!(hidden["reason"], "service", "{hidden}");

    let revealed = &grade_trials(&["--format", "json", "--reveal"])[BAD_HELD_OUT_ROW];
    assert!(
        revealed["seed"].as_u64().is_some_and(|seed| seed > LAST_PRACTICE_SEED),
        "{revealed}"
    );
}

#[test]
fn grades_are_exported_for_gradescope_and_junit() {
    let course = one_step_course();
    let class = tempfile::tempdir().expect("cannot create the directory");
    submit(class.path(), "good", &[PYTHON_MANIFEST, ("node.py", ECHO)]);
    let file = |name: &str| class.path().join(name).display().to_string();
    let results_path = file("results.json");
    let xml_path = file("junit.xml");

    let output = run_grader(
        course.path(),
        &class.path().join("good"),
        &["--gradescope", &results_path, "--junit", &xml_path],
    );
    assert_eq!(
        output.status.code(),
        Some(exit::OK),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(stdout.contains("good: 3 of 3 points"), "{stdout}");
    assert!(stdout.contains("Only the practice seeds were run"), "{stdout}");

    let results_text = std::fs::read_to_string(results_path).expect("cannot read the output file");
    let results: Value = serde_json::from_str(&results_text).expect("invalid JSON");
    assert_eq!(results["tests"][0]["score"], 3);
    assert_eq!(results["tests"][0]["max_score"], 3);

    let xml = std::fs::read_to_string(xml_path).expect("cannot read the output file");
    assert!(xml.contains(r#"<testsuite name="good" tests="1""#), "{xml}");
}

#[test]
fn invalid_arguments_are_rejected() {
    let course = one_step_course();
    let class = tempfile::tempdir().expect("cannot create the directory");
    submit(class.path(), "good", &[PYTHON_MANIFEST, ("node.py", ECHO)]);

    let missing = class.path().join("no-such-file").display().to_string();
    let no_salt = run_grader(course.path(), class.path(), &["--salt-file", &missing]);
    assert_eq!(no_salt.status.code(), Some(exit::BAD_INPUT));

    // The errors name the course's step `echo` and its trial `second`.
    let usage = run_grader(course.path(), class.path(), &["--step", "ehco"]);
    assert_eq!(usage.status.code(), Some(exit::USAGE));
    assert!(String::from_utf8_lossy(&usage.stderr).contains("echo"));

    let usage = run_grader(course.path(), class.path(), &["--trial", "secnod"]);
    assert_eq!(usage.status.code(), Some(exit::USAGE));
    assert!(String::from_utf8_lossy(&usage.stderr).contains("second"));

    let no_course = run_grader(&class.path().join("good"), class.path(), &[]);
    assert_eq!(no_course.status.code(), Some(exit::BAD_INPUT));
    assert!(String::from_utf8_lossy(&no_course.stderr).contains("--course"));
}

#[test]
fn reports_do_not_overwrite_inputs() {
    let course = one_step_course();
    let class = tempfile::tempdir().unwrap();
    submit(class.path(), "ada", &[PYTHON_MANIFEST, ("node.py", ECHO)]);

    for input in [
        course.path().join("course.toml"),
        course.path().join("second.toml"),
        class.path().join("ada/nodes.toml"),
        class.path().join("ada/node.py"),
    ] {
        let output = run_grader(course.path(), class.path(), &["--junit", input.to_str().unwrap()]);
        assert_eq!(output.status.code(), Some(exit::USAGE), "{}", input.display());
    }
}

#[test]
fn maximal_points_are_rejected() {
    let course = one_step_course();
    let class = tempfile::tempdir().unwrap();
    submit(class.path(), "ada", &[PYTHON_MANIFEST, ("node.py", ECHO)]);

    std::fs::write(
        course.path().join("course.toml"),
        ONE_STEP.replace("points = 3", "points = 4294967295"),
    )
    .unwrap();
    assert_eq!(
        run_grader(course.path(), class.path(), &[]).status.code(),
        Some(exit::BAD_INPUT)
    );
}
