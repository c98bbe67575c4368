//! Tests of a student's path through a course: the starter directory, the layout of submissions, the replacement of
//! inconclusive seeds, and the feedback with its links and commands.

use crate::course::{
    ECHO, ONE_SECOND, ONE_STEP, PYTHON_MANIFEST, Records, grade_command, grade_records, one_step_course, parse_records,
    submit,
};
use crate::exit;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output};
use tempfile::{TempDir, tempdir};

/// Returns the one-step course with one fault, which lasts from 300 ms to 800 ms.
fn course_with_fault(fault: &str) -> TempDir {
    let course = one_step_course();
    let scenario = format!("{ONE_SECOND}\n[[faults]]\nat_ms = 300\nfor_ms = 500\n{fault}");
    fs::write(course.path().join("second.toml"), scenario).unwrap();
    course
}

fn duplication_fault(ppm: u32) -> String {
    format!("fault = \"messages\"\nfrom = [\"here\"]\nto = [\"here\"]\nduplicate_ppm = {ppm}")
}

/// Returns a class directory in which each student has one Python program.
fn class_of(programs: &[(&str, &str)]) -> TempDir {
    let class = tempdir().unwrap();
    for (student, program) in programs {
        submit(class.path(), student, &[PYTHON_MANIFEST, ("node.py", program)]);
    }
    class
}

fn wrong_echo() -> String {
    ECHO.replace("body[\"echo\"]", "\"echo\"")
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs a line as a user who pastes it into a shell in `dir`.
fn paste(line: &str, dir: &Path) -> Output {
    Command::new("sh")
        .args(["-c", line])
        .current_dir(dir)
        .env_remove("SCHISM_COURSE_SALT")
        .output()
        .unwrap()
}

/// Returns the line that follows the first line with `label`.
fn line_after<'a>(text: &'a str, label: &str) -> &'a str {
    let mut lines = text.lines().skip_while(|line| line.trim() != label);
    lines.nth(1).unwrap_or_else(|| panic!("no `{label}` in {text}")).trim()
}

#[test]
fn seed_whose_fault_has_no_effect_is_redrawn() {
    // Duplicates are so rare that some seeds have none.
    let duplicate_ppm = 20_000;
    let course = course_with_fault(&duplication_fault(duplicate_ppm));
    let class = class_of(&[("good", ECHO)]);
    let salt = course.path().join("salt");
    fs::write(&salt, "a salt for tests").unwrap();
    let grade_with_jobs = |jobs| {
        grade_records(
            course.path(),
            class.path(),
            &["--salt-file", salt.to_str().unwrap(), "--jobs", jobs],
        )
    };

    let Records { trials, students } = grade_with_jobs("1");
    let full_marks = 6;
    assert_eq!(students[0]["points"], full_marks, "{trials:?}");
    assert!(
        trials.iter().all(|trial| trial["redrawn"].as_u64() > Some(0)),
        "{trials:?}"
    );

    assert_eq!(grade_with_jobs("2").trials, trials);
}

#[test]
fn redrawing_earns_no_points_without_a_conclusive_pass() {
    struct Redrawn(u64);

    let assert_fails = |fault: &str, program: &str, reason: &str, Redrawn(redrawn): Redrawn| {
        let course = course_with_fault(fault);
        let class = class_of(&[("ada", program)]);
        let trials = grade_records(course.path(), class.path(), &["--jobs", "1"]).trials;
        assert_eq!(trials[0]["points"], 0, "{trials:?}");
        assert_eq!(trials[0]["reason"], reason, "{trials:?}");
        assert_eq!(trials[0]["redrawn"], redrawn, "{trials:?}");
    };

    // One duplicate in a million has no effect under any seed. A correct program is given new seeds in vain, and an
    // incorrect one fails at once.
    let rare = duplication_fault(1);
    assert_fails(&rare, ECHO, "inconclusive", Redrawn(9));
    assert_fails(&rare, &wrong_echo(), "service", Redrawn(0));

    let refuses_until = |ms: &str| {
        let refusal = format!("if event['now_ms'] < {ms}: answer.update(type='error', code=10)\n        print(json");
        ECHO.replace("print(json", &refusal)
    };
    let forever_ms = "1e9";
    let fault_end_ms = "800";
    assert_fails(&rare, &refuses_until(forever_ms), "unserved", Redrawn(0));
    assert_fails(&rare, &refuses_until(fault_end_ms), "inconclusive", Redrawn(2));

    // The program never reports a leader. Without any role, a node that acknowledges a write would count as one.
    let report = "print(json.dumps({'role': 'follower', 'term': 1}))";
    let follower = ECHO.replace("body = event", &format!("{report}\n    body = event"));
    assert_fails(
        "fault = \"pause\"\ntarget = \"@leader\"",
        &follower,
        "inconclusive",
        Redrawn(0),
    );
}

#[test]
fn trial_that_never_reaches_its_situation_is_neither_passed_nor_failed() {
    let course = one_step_course();
    let scenario = format!("coverage = [\"message_duplicated\"]\n{ONE_SECOND}");
    fs::write(course.path().join("second.toml"), scenario).unwrap();
    let class = class_of(&[("ada", ECHO)]);

    let mut command = grade_command(course.path(), class.path());
    let output = command.args(["--format", "json", "--jobs", "1"]).output().unwrap();
    let row = &parse_records(&output).trials[0];
    assert_eq!(row["state"], "inconclusive", "{row}");
    assert_eq!(row["points"], 0, "{row}");
    assert_eq!(output.status.code(), Some(exit::INCONCLUSIVE));
}

#[test]
fn empty_seed_set_earns_no_points() {
    let course = one_step_course();
    let class = class_of(&[("ada", &wrong_echo())]);
    for (seeds, none) in [("\"0..2\"", "\"\""), ("held_out = 2", "held_out = 0")] {
        fs::write(course.path().join("course.toml"), ONE_STEP.replace(seeds, none)).unwrap();
        let mut command = grade_command(course.path(), class.path());
        let text = stdout(&command.env("SCHISM_COURSE_SALT", "a salt for tests").output().unwrap());
        assert!(text.contains("ada: 0 of 3 points"), "{text}");
    }
}

/// A program that lowers its reported term at 500 ms, and responds incorrectly from then on.
fn forgets_its_term() -> String {
    let report = "is_late = event['now_ms'] > 500\n    \
                  print(json.dumps({'raft': {'role': 'follower', 'term': 1 if is_late else 2, 'voted_for': None}}))";
    ECHO.replace("body = event", &format!("{report}\n    body = event"))
        .replace("body[\"echo\"]", "'wrong' if is_late else body['echo']")
}

#[test]
fn feedback_names_the_rule_and_its_command_minimizes_the_run() {
    let student = "Zoë O'Neil, whose directory has a long name #1";
    let course = course_with_fault(&duplication_fault(200_000));
    let class = class_of(&[(student, &forgets_its_term())]);

    // Links and commands must stay intact despite this name, an ASCII locale and a narrow terminal.
    let mut command = grade_command(course.path(), Path::new("."));
    command
        .current_dir(class.path())
        .env("LC_ALL", "C")
        .env("COLUMNS", "20");
    let feedback = stdout(&command.output().unwrap());
    assert!(feedback.contains("seed 0, monotonic: "), "{feedback}");
    assert!(feedback.contains("Clients saw service: "), "{feedback}");

    let reports = class.path().canonicalize().unwrap().join("target/schism/course");
    let assert_links_to = |text: &str, file: &str| {
        let directory = "Zo%C3%AB%20O%27Neil%2C%20whose%20directory%20has%20a%20long%20name%20%231";
        let link = line_after(text, "View the run:");
        let start = format!("file://{}/{directory}/{file}#view=raft&t=0.", reports.display());
        assert!(link.starts_with(&start), "{link}");
        assert!(link.ends_with("&node=n1"), "{link}");
        assert!(reports.join(student).join(file).is_file());
    };
    assert_links_to(&feedback, "echo-second.html");

    // The bug does not depend on the fault, so minimizing removes the fault.
    let minimize_command = line_after(&feedback, "Minimize the run:");
    let output = paste(minimize_command, class.path());
    let minimized = stdout(&output);
    assert_eq!(output.status.code(), Some(exit::VIOLATION), "{output:?}");
    assert!(minimized.contains("Original:  1 fault"), "{minimized}");
    assert!(minimized.contains("Minimized: 0 faults"), "{minimized}");
    assert!(minimized.contains("seed 0, monotonic: "), "{minimized}");
    assert_links_to(&minimized, "echo-second-0.html");
    assert_eq!(
        stdout(&command.output().unwrap()),
        feedback,
        "the reports must not count as a submission"
    );

    // Seed 77 is not a practice seed, so its report is private.
    let held_out_command = minimize_command.replace("--seed 0", "--seed 77 --budget 0");
    let held_out = stdout(&paste(&held_out_command, class.path()));
    assert!(line_after(&held_out, "View the run:").contains("/course-private/"));

    fs::write(class.path().join(student).join("node.py"), ECHO).unwrap();
    let fixed = paste(minimize_command, class.path());
    assert_eq!(fixed.status.code(), Some(exit::OK));
    assert_eq!(stdout(&fixed), "The seed passes.\n");
}

#[test]
fn broken_program_is_explained_once() {
    // Two steps, each with practice and held-out seeds, give four rows per student.
    let course = one_step_course();
    let second_step = ONE_STEP[ONE_STEP.find("[[steps]]").unwrap()..].replace("name = \"echo\"", "name = \"again\"");
    fs::write(course.path().join("course.toml"), format!("{ONE_STEP}{second_step}")).unwrap();

    let class = class_of(&[
        (
            "print",
            &ECHO.replace("answer = ", "print('got', body)\n        answer = "),
        ),
        ("syntax", "def f(:"),
        ("exception", &ECHO.replace("body[\"msg_id\"]", "body[\"id\"]")),
    ]);
    submit(
        class.path(),
        "interpreter",
        &[("nodes.toml", "node = \"python9 a.py\"\nsteps.again = \"python9 b.py\"")],
    );

    let remedies = [
        ("print", "standard error"),
        ("syntax", "SyntaxError"),
        ("exception", "KeyError"),
        ("interpreter", "not found"),
    ];
    for (student, remedy) in remedies {
        let mut command = grade_command(course.path(), &class.path().join(student));
        let text = stdout(&command.env("SCHISM_COURSE_SALT", "a salt for tests").output().unwrap());
        let unwrapped = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(unwrapped.matches(remedy).count(), 1, "{text}");
        assert!(text.lines().count() <= 20, "{text}");
        assert!(text.contains("3 more rows with the same result"), "{text}");
    }
}

#[test]
fn traceback_keeps_its_lines() {
    let class = class_of(&[("ada", &ECHO.replace("body[\"msg_id\"]", "body[\"id\"]"))]);
    let text = stdout(&grade_command(one_step_course().path(), class.path()).output().unwrap());

    let frame = line_after(&text, "| Traceback (most recent call last):");
    assert!(frame.starts_with("|   File "), "{text}");
    assert!(line_after(&text, frame).ends_with("body[\"id\"]}"), "{text}");
    assert!(text.contains("msg_id:"), "{text}");
}

#[test]
fn seeds_take_the_varied_settings_in_turn() {
    let course = one_step_course();
    let manifest = format!("{ONE_STEP}vary = {{ snapshot_entries = [7, 9], entries_per_message = [3] }}");
    fs::write(course.path().join("course.toml"), manifest).unwrap();

    let exit = "if event.get('settings') == dict(snapshot_entries=9, entries_per_message=3): sys.exit(1)";
    let class = class_of(&[(
        "ada",
        &ECHO.replace("body = event", &format!("{exit}\n    body = event")),
    )]);

    let trials = grade_records(course.path(), class.path(), &[]).trials;
    assert_eq!(trials[0]["seed"], 1, "{trials:?}");
}

#[test]
fn built_in_course_is_graded_outside_the_repository() {
    let class = class_of(&[("ada", ECHO)]);
    let command = format!(
        "'{}' course grade ada --trial calm --no-sandbox",
        env!("CARGO_BIN_EXE_schism")
    );
    let output = paste(&command, class.path());
    assert!(stdout(&output).contains("ada: 0 of 2 points"), "{output:?}");
}

#[test]
fn reports_reveal_no_held_out_seed_and_stay_out_of_other_submissions() {
    let course = one_step_course();
    let class = class_of(&[("ada", &wrong_echo()), ("bob", &wrong_echo())]);
    let ada = class.path().join("ada");
    let elsewhere = tempdir().unwrap();

    // Grades `dir` from within ada's directory. Returns the student and part of each row that has a report.
    let rows_with_report = |dir: &str, student_count: usize| {
        let mut command = grade_command(course.path(), Path::new(dir));
        command
            .args(["--reveal", "--format", "json"])
            .env("SCHISM_COURSE_SALT", "a salt for tests");
        let trials = parse_records(&command.current_dir(&ada).output().unwrap()).trials;
        assert!(trials.iter().all(|trial| trial["reproduce"].is_string()), "{trials:?}");
        assert_eq!(
            trials.len(),
            2 * student_count,
            "each student has a practice and a held-out row"
        );
        trials
            .iter()
            .filter(|trial| trial["report"].is_string())
            .map(|trial| json!([trial["student"], trial["part"]]))
            .collect::<Value>()
    };

    // A link must not redirect the reports.
    symlink(elsewhere.path(), ada.join("target")).unwrap();
    assert_eq!(rows_with_report(".", 1), json!([]));
    assert_eq!(fs::read_dir(elsewhere.path()).unwrap().count(), 0);

    fs::remove_file(ada.join("target")).unwrap();
    // No report on bob may be written inside ada's directory.
    assert_eq!(rows_with_report("../bob", 1), json!([]));
    assert_eq!(rows_with_report("..", 2), json!([["ada", "practice"]]));
    assert!(!ada.join("target/schism/course/bob").exists());
}

#[test]
fn submissions_may_be_nested_one_level_deep() {
    let course = one_step_course();
    let class = tempdir().unwrap();
    let nested = [
        // One submission, beside directories that are ignored.
        "ada/raft",
        "ada/__MACOSX",
        "ada/.backup",
        // Two submissions.
        "bob/old",
        "bob/new",
        // Nested too deeply.
        "cy/a/b",
        // Not students.
        "__MACOSX/ada",
        ".git/x",
    ];
    for path in nested {
        submit(class.path(), path, &[PYTHON_MANIFEST, ("node.py", ECHO)]);
    }
    for dir in ["ada/notes", "dee"] {
        fs::create_dir(class.path().join(dir)).unwrap();
    }
    symlink("../ada/raft", class.path().join("dee/raft")).unwrap();

    let states = |dir: &Path, args: &[&str]| -> Value {
        grade_records(course.path(), dir, args)
            .trials
            .iter()
            .map(|trial| json!([trial["student"], trial["state"]]))
            .collect()
    };
    let expected = json!([
        ["ada", "passed"],
        ["bob", "ambiguous"],
        ["cy", "missing"],
        ["dee", "link"]
    ]);
    assert_eq!(states(class.path(), &[]), expected);

    let results = course.path().join("results.json");
    assert_eq!(
        states(&class.path().join("ada"), &["--gradescope", results.to_str().unwrap()]),
        json!([["ada", "passed"]])
    );
}

/// Creates a starter directory of the built-in course outside the repository, and follows the printed instructions.
fn assert_starter_is_graded(language: &str) -> TempDir {
    let home = tempdir().unwrap();
    let mut init = Command::new(env!("CARGO_BIN_EXE_schism"));
    init.args(["course", "init", "my raft", "--lang", language])
        .current_dir(&home);
    let instructions = stdout(&init.output().unwrap());

    let copy = home.path().join("my raft/course");
    let without_submission = stdout(&grade_command(&copy, &copy).output().unwrap());
    assert!(
        without_submission.contains("not graded: missing"),
        "every scenario of the copied course must load"
    );

    // Keep the test short, and independent of the course's trials.
    let course = ONE_STEP
        .replace("name = \"echo\"", "name = \"primary\"")
        .replace("service = \"echo\"", "");
    fs::write(copy.join("course.toml"), course).unwrap();
    fs::write(copy.join("second.toml"), ONE_SECOND).unwrap();

    // The instructions end with the commands that grade the starter, which serves no requests yet.
    let (_, commands) = instructions.split_once("step:\n").expect(&instructions);
    let output = paste(&format!("{} --no-sandbox", commands.trim_end()), home.path());
    assert!(stdout(&output).contains("unserved: none of the"), "{output:?}");

    // A second `init` is refused, and keeps the edited course.
    assert_eq!(init.output().unwrap().status.code(), Some(exit::USAGE));
    assert!(
        fs::read_to_string(copy.join("course.toml"))
            .unwrap()
            .contains("One step"),
        "a file was overwritten"
    );
    home
}

#[test]
fn python_starter_has_the_reference_and_no_solution() {
    let home = assert_starter_is_graded("python");
    let files = stdout(&paste(
        "find . -type f ! -name '*.toml' ! -name '*.pyc' | LC_ALL=C sort",
        &home.path().join("my raft"),
    ));
    assert_eq!(files, "./README.md\n./main.py\n./node.py\n");

    let readme = fs::read_to_string(home.path().join("my raft/README.md")).unwrap();
    for text in [
        "`read_ok`",
        "`write_ok`",
        "`cas_ok`",
        "`leader_ok`",
        "### Errors",
        "## Actions",
        "report_raft",
        "Step `log`",
    ] {
        assert!(readme.contains(text), "{text}");
    }
    assert_eq!(
        readme.matches("](").count(),
        readme.matches("](http").count(),
        "a link has no target"
    );
    assert!(!readme.contains("cargo run"), "a command works only in the repository");
}

#[test]
fn javascript_starter_is_graded() {
    assert_starter_is_graded("javascript");
}

#[test]
#[ignore = "needs Go and a JDK"]
fn compiled_starters_are_graded() {
    assert_starter_is_graded("go");
    assert_starter_is_graded("java");
}
