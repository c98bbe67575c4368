//! Tests that a recording replays and that the command reports what has changed.

use super::test_dir::{BRIEF, CommandOutput, TestDir, assert_contains, assert_mentions};
use crate::exit;
#[cfg(unix)]
use std::process::Command;

const RECORDED: &str = "kept.toml";

/// Returns a directory with a recorded violation and its trace.
fn dir_with_recording() -> TestDir {
    let dir = TestDir::new();
    let output = dir.run_expecting(exit::VIOLATION, "run brief.toml --system dual-primary --seed 3");
    let file = dir.recorded("target/schism/brief-dual-primary-3");
    assert_contains(&output.out, &format!("schism replay {file}"));

    std::fs::rename(dir.path(&file), dir.path(RECORDED)).unwrap();
    std::fs::rename(dir.path(&file.replace(".toml", ".trace")), dir.path("kept.trace")).unwrap();
    dir
}

/// Replays the recording, and asserts the exit code and the `result` field.
#[track_caller]
fn replay_expecting(dir: &TestDir, code: i32, result: &str) -> CommandOutput {
    let output = dir.run_expecting(code, &format!("replay {RECORDED} --format json"));
    assert_eq!(output.last()["result"], result, "{}", output.out);
    output
}

/// Returns the text of a recording with a digest that matches no run, as if another build had made it.
pub(crate) fn with_other_digest(text: &str) -> String {
    let digest = text.split("digest = \"").nth(1).unwrap().split('"').next().unwrap();
    text.replace(digest, &"0".repeat(32))
}

#[test]
fn running_a_recording_replays_it() {
    // The recording is of a violation by dual-primary with seed 3.
    let dir = dir_with_recording();
    let replayed = dir.run(&format!("replay {RECORDED} --timeline"));
    assert_eq!(replayed.code, exit::VIOLATION, "{}", replayed.out);
    assert_contains(&replayed.out, "\ntime  ");

    // `SCHISM_SEED` does not override a recording's seed.
    let run = dir
        .command(&format!("run {RECORDED} --timeline"))
        .env("SCHISM_SEED", "5")
        .output()
        .unwrap();
    assert_eq!(CommandOutput::from(run).out, replayed.out);

    let shown = dir.run_expecting(
        exit::VIOLATION,
        &format!("replay {RECORDED} --html page.html --check-determinism"),
    );
    assert_mentions(&shown.out, "same digest in a fresh process");
    assert!(dir.read("page.html").contains("schism replay kept.toml"));
    let recordings = dir.path("target/schism").read_dir().unwrap().count();
    assert_eq!(recordings, 0, "a recording should not be recorded again");
}

#[test]
fn run_with_another_system_and_seed_states_what_was_recorded() {
    let dir = dir_with_recording();
    let other = dir.run_expecting(exit::OK, &format!("run {RECORDED} --system raft --seed 4"));
    let expected =
        "now passes (recorded: linearizability, lost_write, split_brain with dual-primary, seed 3, on turmoil)";
    assert!(other.out.ends_with(&format!("{expected}\n")), "{}", other.out);
}

#[test]
fn compare_uses_the_recorded_seed() {
    let dir = dir_with_recording();
    let compared = dir.run(&format!("compare {RECORDED} --format json"));
    assert_eq!(compared.last()["seed"], 3, "every command should use the recorded seed");
}

#[test]
fn different_runs_with_same_name_and_seed_get_different_files() {
    let dir = TestDir::new();
    dir.write("other.toml", &BRIEF.replace("operations = 240", "operations = 200"));
    for scenario in ["brief.toml", "other.toml", "brief.toml"] {
        dir.run_expecting(exit::VIOLATION, &format!("run {scenario} --system dual-primary"));
    }
    let sweep = dir.run("sweep other.toml --system dual-primary --seeds 1");

    let output = dir.run("replay target/schism --format json");
    assert_eq!(output.code, exit::OK, "{}{}", sweep.out, output.out);
    assert_eq!(output.last()["identical"], 2, "{}{}", sweep.out, output.out);
}

#[test]
fn replaying_a_pass_exits_with_zero() {
    let dir = TestDir::new();
    dir.run_expecting(exit::OK, "run brief.toml --seed 3 --out pass.toml");
    let output = dir.run_expecting(exit::OK, "replay pass.toml");
    assert_mentions(&output.out, "identical");
}

/// Edits the recording so that the partition lasts `ms` milliseconds.
fn set_partition_duration(dir: &TestDir, ms: u64) {
    let text = dir.read(RECORDED);
    // Edit only the explicit schedule, which precedes the script.
    let offset = text.find("schedule = [").unwrap();
    let (before, explicit) = text.split_at(offset);
    let changed = explicit.replacen("3000, for_ms = 3000", &format!("3000, for_ms = {ms}"), 1);
    let changed = changed.replacen("for_ms = 3000", &format!("for_ms = {ms}"), 1);
    assert_ne!(changed, explicit, "{}", explicit.lines().take(4).collect::<String>());
    dir.write(RECORDED, &format!("{before}{changed}"));
}

#[test]
fn diverged_replay_names_first_differing_event() {
    let dir = dir_with_recording();
    set_partition_duration(&dir, 2990);

    let output = replay_expecting(&dir, exit::VIOLATION, "diverged");
    let event = output.last()["first_diverging_event"].as_str().unwrap().to_string();
    assert!(event.starts_with("event "), "{event}");
    assert!(event.contains(" differs: expected `"), "{event}");
    assert!(event.contains("`, found `"), "{event}");

    let output = dir.run(&format!("replay {RECORDED}"));
    assert_mentions(&output.out, &event);

    std::fs::remove_file(dir.path("kept.trace")).unwrap();
    let output = replay_expecting(&dir, exit::VIOLATION, "diverged");
    assert!(output.last()["first_diverging_event"].is_null());
}

#[test]
fn mismatched_trace_shows_both_events() {
    let dir = dir_with_recording();

    // Pair the recording with another seed's trace and a digest that matches no run.
    dir.run_expecting(exit::VIOLATION, "run brief.toml --system dual-primary --seed 4");
    let other = dir
        .recorded("target/schism/brief-dual-primary-4")
        .replace(".toml", ".trace");
    std::fs::copy(dir.path(&other), dir.path("kept.trace")).unwrap();
    dir.write(RECORDED, &with_other_digest(&dir.read(RECORDED)));

    // The text has the form "... differs: expected `EVENT`, found `EVENT`", and each event has a time in seconds.
    let summary = dir.run(&format!("replay {RECORDED} --format json")).last();
    let message = summary["first_diverging_event"].as_str().unwrap();
    let (_, both_events) = message.split_once(" differs: expected `").expect(message);
    let (recorded_event, replayed_event) = both_events.split_once("`, found `").expect(message);
    assert!(recorded_event.contains(" s "), "{message}");
    assert!(replayed_event.contains(" s "), "{message}");
    assert_ne!(recorded_event, replayed_event.trim_end_matches('`'), "{message}");
}

#[test]
fn corrupt_trace_is_rejected() {
    let dir = dir_with_recording();
    dir.write(RECORDED, &with_other_digest(&dir.read(RECORDED)));
    std::fs::write(dir.path("kept.trace"), b"schism-trace 3\nnothing").unwrap();

    let output = dir.run_expecting(exit::BAD_INPUT, &format!("replay {RECORDED}"));
    assert_contains(&output.err, "kept.trace");
    assert_contains(&output.err, "remove");
}

#[test]
fn vanished_violation_is_inconclusive_if_same_build_recorded_it() {
    let dir = dir_with_recording();
    set_partition_duration(&dir, 100);
    replay_expecting(&dir, exit::INCONCLUSIVE, "inconclusive");

    // Only the trace identifies the build.
    std::fs::remove_file(dir.path("kept.trace")).unwrap();
    replay_expecting(&dir, exit::OK, "passes");
}

#[test]
fn different_failed_checks_are_a_different_violation() {
    let dir = dir_with_recording();
    let text = dir.read(RECORDED);
    let (before, explicit) = text.split_at(text.find("[explicit]").unwrap());
    let other = explicit.replacen("\"split_brain\"", "\"election_safety\"", 1);
    assert_ne!(other, explicit);
    dir.write(RECORDED, &with_other_digest(&format!("{before}{other}")));
    std::fs::remove_file(dir.path("kept.trace")).unwrap();

    replay_expecting(&dir, exit::VIOLATION, "different_violation");
}

#[test]
fn integers_may_have_any_radix() {
    let dir = dir_with_recording();
    let text = dir.read(RECORDED);
    let (before, after) = text.split_once("\nseed = ").unwrap();
    let (seed, after) = after.split_once('\n').unwrap();
    let (schedule, script) = after.split_once("\n  [10, ").unwrap();
    let seed: u64 = seed.parse().unwrap();
    dir.write(
        RECORDED,
        &format!("{before}\nseed = {seed:#b}\n{schedule}\n  [0xa, {script}"),
    );

    replay_expecting(&dir, exit::VIOLATION, "identical");
}

/// The documented `git bisect` command finds the commit that broke a run, and skips commits that do not build or cannot
/// check the run.
#[cfg(unix)]
#[test]
fn git_bisect_works_with_replay_exit_codes() {
    let dir = dir_with_recording();
    let run = |program: &str, arguments: &[&str]| {
        let output = Command::new(program)
            .current_dir(dir.path("."))
            .args(arguments)
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "{program} {arguments:?}: {text}{}",
            String::from_utf8_lossy(&output.stderr)
        );
        text
    };

    run("git", &["init", "--quiet"]);
    run("git", &["config", "user.name", "a"]);
    run("git", &["config", "user.email", "a@example.org"]);

    // Each commit has a script that stands for the executable. Its arguments determine the result of the replay.
    let schism = env!("CARGO_BIN_EXE_schism");
    let good = "--system raft";
    let unusable = "--check-steps x";
    let bad = "--system dual-primary";
    for (number, arguments) in [good, good, unusable, bad, bad].iter().enumerate() {
        dir.write(
            "schism",
            &format!("#!/bin/sh\n# {number}\nexec '{schism}' \"$@\" {arguments}\n"),
        );
        run("chmod", &["+x", "schism"]);
        run("git", &["add", "schism"]);
        run("git", &["commit", "--quiet", "-m", &format!("commit {number}")]);
    }

    // Take the command from the documentation, without its build step.
    let doc = include_str!("../../../../docs/reference/command-line.md");
    let line = doc.lines().find(|line| line.contains("git bisect run")).unwrap().trim();
    let line = line
        .replace("cargo build --locked --package schism-cli", "true")
        .replace("target/debug/schism", "./schism");

    run("git", &["bisect", "start", "HEAD", "HEAD~4"]);
    let bisect_output = run("sh", &["-c", &format!("{line} || true")]);

    // The skipped commit lies between the last good and the first bad one.
    assert!(
        bisect_output.contains("commit 3") || bisect_output.contains("only 'skip'ped commits left"),
        "{bisect_output}"
    );
    assert!(!bisect_output.contains("commit 1 is the first bad"), "{bisect_output}");
}

#[test]
fn trace_does_not_replace_another_kind_of_file() {
    let dir = dir_with_recording();
    dir.write("notes.trace", "the output of strace");
    let output = dir.run(&format!("replay {RECORDED} --out notes.toml"));
    assert_mentions(&output.err, "notes.trace is not a trace");
    assert_eq!(dir.read("notes.trace"), "the output of strace");
}
