//! Tests that an invalid scenario or recording produces an error that points to the line and states what is allowed.

use schism_scenario::{Recording, RunInput, Scenario, load, load_recording};

/// A valid scenario that the tests break one line at a time.
const VALID: &str = include_str!("scenario_errors/lesson.toml");
/// The same for a recording.
const VALID_RECORDING: &str = include_str!("scenario_errors/recording.toml");

const SYSTEMS: [&str; 2] = ["raft", "dual-primary"];

/// Replaces `from` with `to` in `valid`, which is the text of `file`, and returns the resulting error as plain text.
fn error_in_file(file: &str, valid: &str, from: &str, to: &str) -> String {
    assert_eq!(valid.matches(from).count(), 1, "`{from}` should occur exactly once");
    let text = valid.replacen(from, to, 1);
    match RunInput::parse(file, &text, Some(&SYSTEMS)) {
        Ok(_) => panic!("`{to}` was accepted"),
        Err(error) => error.to_plain_text(),
    }
}

/// Replaces `from` with `to` in the valid scenario and returns the resulting error as plain text.
fn error_after_replacing(from: &str, to: &str) -> String {
    error_in_file("lesson.toml", VALID, from, to)
}

#[test]
fn valid_file_is_accepted() {
    RunInput::parse("lesson.toml", VALID, Some(&SYSTEMS)).unwrap();
    RunInput::parse("recording.toml", VALID_RECORDING, Some(&SYSTEMS)).unwrap();
}

/// Returns what `snapshot` should contain. Each of its `replace [FROM, TO]` lines introduces one mistake into `valid`,
/// and is followed by its error. To add a case, add such a line and run the test with `SNAPSHOTS=overwrite`.
fn describe_mistakes(file: &str, valid: &str, snapshot: &str) -> String {
    let cases = snapshot.lines().filter_map(|line| line.strip_prefix("replace "));
    let error = |case: &str| {
        let [from, to]: [String; 2] = serde_json::from_str(case).unwrap();
        format!("replace {case}\n{}\n", error_in_file(file, valid, &from, &to))
    };
    let errors: Vec<String> = cases.map(error).collect();
    errors.join("\n")
}

#[test]
fn errors_show_location_and_allowed_values() {
    let errors = describe_mistakes("lesson.toml", VALID, include_str!("scenario_errors/mistakes.txt"));
    snapbox::assert_data_eq!(errors, snapbox::file!["scenario_errors/mistakes.txt"].raw());
}

#[test]
fn errors_in_a_recording_show_location_and_allowed_values() {
    let snapshot = include_str!("scenario_errors/recording_mistakes.txt");
    let errors = describe_mistakes("recording.toml", VALID_RECORDING, snapshot);
    snapbox::assert_data_eq!(errors, snapbox::file!["scenario_errors/recording_mistakes.txt"].raw());
}

#[test]
fn line_endings_change_neither_errors_nor_values() {
    let error = |ending| {
        let lines: Vec<&str> = VALID.lines().collect();
        let text = lines.join(ending).replace("version = 1", "version = 3");
        Scenario::parse("lesson.toml", &text).unwrap_err().to_plain_text()
    };
    assert_eq!(error("\r\n"), error("\n"));

    let text = VALID_RECORDING.replace("\"A lesson\"", "'''\r\nA lesson'''\r\ndescription = '''a\r\nb'''");
    let recording = Recording::parse("recording.toml", &text).unwrap();
    assert_eq!(recording.spec.settings.description, "a\nb");
}

#[test]
fn parser_accepts_any_system_name() {
    for valid in [VALID, VALID_RECORDING] {
        RunInput::parse("lesson.toml", &valid.replace("[expect.raft]", "[expect.rafd]"), None).unwrap();
    }
}

#[test]
fn file_is_loaded_by_path() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("lesson.toml");

    std::fs::write(&path, VALID_RECORDING).unwrap();
    assert_eq!(load_recording(&path).unwrap().spec.settings.name, "lesson");
    assert_eq!(
        load(path.to_str().unwrap()).unwrap_err().problem,
        "the file is a recording"
    );

    std::fs::write(&path, VALID).unwrap();
    assert_eq!(load(path.to_str().unwrap()).unwrap().settings.name, "lesson");
    assert_eq!(
        load_recording(&path).unwrap_err().problem,
        "the file is not a recording"
    );
}

#[test]
fn unreadable_empty_or_misspelled_file_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("lesson.toml");

    let invalid_utf8 = b"\xff";
    std::fs::write(&path, invalid_utf8).unwrap();
    assert!(
        load(path.to_str().unwrap())
            .unwrap_err()
            .to_plain_text()
            .contains("cannot read")
    );

    std::fs::write(&path, "").unwrap();
    assert_eq!(load(path.to_str().unwrap()).unwrap_err().problem, "the file is empty");

    for mistake in ["lesson", "leson.toml"] {
        let help = load(dir.path().join(mistake).to_str().unwrap())
            .unwrap_err()
            .help
            .unwrap();
        assert!(help.starts_with("did you mean"), "{help}");
        assert!(help.ends_with("lesson.toml`?"), "{help}");
    }
}

#[test]
fn errors_state_the_exceeded_limit() {
    let assert_error = |original: &str, replacement: &str, expected: &str| {
        let error = error_after_replacing(original, replacement);
        assert!(error.contains(expected), "{error}");
    };

    let long_name = format!("name = \"{}\"\n", "e".repeat(65));
    assert_error("name = \"east\"\n", &long_name, "invalid site name");

    let long_title = format!("title = \"{}\"", "a".repeat(201));
    assert_error(
        "title = \"A lesson\"",
        &long_title,
        "title is too long (201 characters)",
    );

    let crash = "fault = \"crash\"\ntarget = \"n2\"";
    let many_hosts = format!("fault = \"hold\"\na = [{}]\nb = [\"n2\"]", "\"n1\",".repeat(100));
    assert_error(crash, &many_hosts, "100 names for 7 hosts");

    let many_kinds = format!(
        "fault = \"messages\"\nloss_ppm = 1\nkinds = [{}]",
        "\"vote\",".repeat(100)
    );
    assert_error(crash, &many_kinds, "100 message kinds");
}

#[test]
fn number_of_faults_is_limited() {
    let fault = "[[faults]]\nat_ms = 6000\nfault = \"crash\"\ntarget = \"n2\"\n";
    let error = error_after_replacing(fault, &fault.repeat(2_000));

    assert!(error.contains("too many faults (2001)"), "{error}");
    assert!(error.contains("allowed: 2000"), "{error}");
}

#[test]
fn number_of_link_changes_is_limited() {
    // Flapping every millisecond is allowed for 14 seconds, but not for two minutes.
    let flapping = "fault = \"flapping\"\ngroups = [[\"n1\"], [\"n2\"]]\ndown_ms = 1\nup_ms = 1";
    let text = VALID.replacen("fault = \"crash\"\ntarget = \"n2\"", flapping, 1);
    Scenario::parse("lesson.toml", &text).unwrap();

    let longer = text.replacen("duration_ms = 20000\n", "duration_ms = 120000\n", 1);
    let error = Scenario::parse("lesson.toml", &longer).unwrap_err().to_plain_text();
    assert!(
        error.contains("flapping faults would change the link state too many times (120002)"),
        "{error}"
    );
    assert!(error.contains("allowed: 100000"), "{error}");
}

#[test]
fn oversized_file_is_rejected_before_parsing() {
    let text = format!("{VALID}\nstory = [{}]", "1,".repeat(1_500_000));
    let error = Scenario::parse("lesson.toml", &text).unwrap_err().to_plain_text();
    assert!(error.contains("allowed: 16777216 bytes, 1500000 values"), "{error}");
}

#[test]
fn overlong_line_is_omitted_from_error() {
    let error = error_after_replacing(
        "title = \"A lesson\"",
        &format!("title = \"{}\"", "a".repeat(1_000_000)),
    );
    assert_eq!(
        error,
        "lesson.toml:3:9: title is too long (1000000 characters)\n\
         help: allowed: up to 200 characters; put longer text in `description`"
    );
}

#[test]
fn terminal_escapes_are_not_printed() {
    let error = error_after_replacing("name = \"east\"\n", "name = \"e\\u001b]0;st\"\n # \u{1b}[2J\n");
    assert!(!error.contains('\u{1b}'), "{error:?}");
}

#[test]
fn help_for_an_unknown_system_names_each_other_system_once() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("scenario.toml");
    let text = include_str!("../../../../sims/split-brain.toml").replace("[expect.raft]", "[expect.omnipaxos]");
    std::fs::write(&path, text).unwrap();

    let error = schism_scenario::load_input(path.to_str().unwrap(), Some(&["raft", "dual-primary"])).unwrap_err();

    assert_eq!(error.problem, "unknown system `omnipaxos`");
    let help = error.help.unwrap();
    assert_eq!(help.matches("dual-primary").count(), 1, "{help}");
}
