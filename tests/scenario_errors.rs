//! A bad scenario file gets an error that points at the line and says what is allowed.

use schism::scenario::{Scenario, load};

/// A sound file, to be spoilt one line at a time.
const GOOD: &str = include_str!("scenario_errors/lesson.toml");

const SYSTEMS: [&str; 2] = ["raft", "dual-primary"];

/// The plain text of the error that the file gets once `from` is replaced by `to`.
fn spoilt(from: &str, to: &str) -> String {
    assert_eq!(GOOD.matches(from).count(), 1, "`{from}` must be in the file once");
    let text = GOOD.replacen(from, to, 1);
    match Scenario::parse_for("lesson.toml", &text, Some(&SYSTEMS)) {
        Ok(_) => panic!("`{to}` was accepted"),
        Err(error) => error.plain(),
    }
}

#[test]
fn the_sound_file_is_accepted() {
    Scenario::parse_for("lesson.toml", GOOD, Some(&SYSTEMS)).unwrap();
}

/// Each `replace [FROM, TO]` line of the snapshot is one mistake, and the error follows it. To add a case, add such a line and
/// run the test with `SNAPSHOTS=overwrite`.
#[test]
fn every_mistake_points_at_its_line_and_says_what_is_allowed() {
    let cases = include_str!("scenario_errors/mistakes.txt").lines().filter_map(|line| line.strip_prefix("replace "));
    let error = |case: &str| {
        let [from, to]: [String; 2] = serde_json::from_str(case).unwrap();
        format!("replace {case}\n{}\n", spoilt(&from, &to))
    };
    let errors: Vec<String> = cases.map(error).collect();
    snapbox::assert_data_eq!(errors.join("\n"), snapbox::file!["scenario_errors/mistakes.txt"].raw());
}

#[test]
fn the_format_itself_knows_no_system() {
    Scenario::parse("lesson.toml", &GOOD.replace("[expect.raft]", "[expect.rafd]")).unwrap();
}

#[test]
fn a_file_is_loaded_by_its_path() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("lesson.toml");
    std::fs::write(&path, GOOD).unwrap();
    assert_eq!(load(path.to_str().unwrap()).unwrap().name, "lesson");
    std::fs::write(&path, b"\xff").unwrap();
    assert!(load(path.to_str().unwrap()).unwrap_err().plain().contains("cannot be read"));
}

#[test]
fn every_count_has_a_bound_and_says_which() {
    for (from, to, part) in [
        ("name = \"east\"\n", &format!("name = \"{}\"\n", "e".repeat(65)), "is no name for a site"),
        ("title = \"A lesson\"", &format!("title = \"{}\"", "a".repeat(201)), "a title of 201 characters"),
        (
            "fault = \"kill\"\ntarget = \"n2\"",
            &format!("fault = \"hold\"\na = [{}]\nb = [\"n2\"]", "\"n1\",".repeat(100)),
            "100 names for 7 hosts",
        ),
        (
            "fault = \"kill\"\ntarget = \"n2\"",
            &format!("fault = \"messages\"\nloss_ppm = 1\nkinds = [{}]", "\"vote\",".repeat(100)),
            "100 kinds of message",
        ),
    ] {
        let error = spoilt(from, to);
        assert!(error.contains(part), "{error}");
    }
    let fault = "[[faults]]\nat_ms = 6000\nfault = \"kill\"\ntarget = \"n2\"\n";
    let error = spoilt(fault, &fault.repeat(2_000));
    assert!(error.contains("2001 faults are too many") && error.contains("allowed: 2000"), "{error}");
    // Fourteen seconds of flapping at every millisecond may be run, two minutes may not.
    let flapping = "fault = \"flapping\"\ngroups = [[\"n1\"], [\"n2\"]]\ndown_ms = 1\nup_ms = 1";
    let text = GOOD.replacen("fault = \"kill\"\ntarget = \"n2\"", flapping, 1);
    Scenario::parse("lesson.toml", &text).unwrap();
    let longer = text.replacen("duration_ms = 20000\n", "duration_ms = 120000\n", 1);
    let error = Scenario::parse("lesson.toml", &longer).unwrap_err().plain();
    assert!(error.contains("links go up or down 120002 times") && error.contains("allowed: 100000"), "{error}");
}

#[test]
fn a_file_with_too_much_in_it_is_refused_before_it_is_read() {
    let text = format!("{GOOD}\nstory = [{}]", "1,".repeat(1_500_000));
    let error = Scenario::parse("lesson.toml", &text).unwrap_err().plain();
    assert!(error.contains("allowed: 16777216 bytes, 1500000 values"), "{error}");
}

#[test]
fn a_line_that_nobody_could_read_is_not_shown() {
    let error = spoilt("title = \"A lesson\"", &format!("title = \"{}\"", "a".repeat(1_000_000)));
    assert_eq!(error, "lesson.toml:3:9: a title of 1000000 characters\nhelp: allowed: 200; `story` may be long");
}

#[test]
fn what_would_act_on_a_terminal_is_not_shown_as_it_is() {
    let error = spoilt("name = \"east\"\n", "name = \"e\\u001b]0;st\"\n # \u{1b}[2J\n");
    assert!(!error.contains('\u{1b}'), "{error:?}");
}
