//! Tests `schism-openraft` in both directions: a correct store passes, and each of its bugs is reported with its cause.

#![cfg(all(target_os = "linux", target_env = "gnu"))]

#[cfg_attr(
    not(target_arch = "x86_64"),
    expect(dead_code, reason = "only `threads` uses the flushers")
)]
mod flushers;
mod generated_cases;
mod log_places;
mod own_network;
mod store;
mod syncs;
#[cfg(target_arch = "x86_64")]
mod threads;

use std::process::Command;
use store::Bug;

/// The variable that selects the bug of an ignored test.
const BUG_VAR: &str = "INJECTED_BUG";

fn injected_bug() -> Option<Bug> {
    Some(std::env::var(BUG_VAR).ok()?.parse().unwrap())
}

/// Returns the command that runs an ignored test of this executable with `bug`, and does not minimize its failure.
fn test_command(test: &str, bug: Bug) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--ignored", "--exact", test])
        .env(BUG_VAR, bug.to_string());
    command.env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1");
    command.env("PROPTEST_MAX_SHRINK_ITERS", "0").env("SCHISM_SHRINK", "0");
    // The tests themselves run in parallel.
    command.env("SCHISM_JOBS", "1");
    command
}

/// Checks that `command` fails with a report that has all `phrases`, and returns that report on one line.
#[track_caller]
fn assert_reports(command: &mut Command, phrases: &[&str]) -> String {
    let output = command.output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(!output.status.success(), "{report}");
    assert_contains(&report, phrases)
}

/// Checks that `command` passes with a summary that has all `phrases`, and returns that summary on one line.
#[track_caller]
fn assert_passes(command: &mut Command, phrases: &[&str]) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    assert_contains(&String::from_utf8_lossy(&output.stderr), phrases)
}

#[track_caller]
fn assert_contains(text: &str, phrases: &[&str]) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for phrase in phrases {
        assert!(line.contains(phrase), "`{phrase}` is not in this output:\n{text}");
    }
    line
}

/// Returns the part of `text` between `start` and the next `end`.
fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).expect(text);
    rest.split_once(end).expect(text).0
}
