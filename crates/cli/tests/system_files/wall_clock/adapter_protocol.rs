//! End-to-end tests of the adapter protocol, using the store and adapter in `fake_store.py`.

use super::{assert_fails, command, process_tree, stderr_text};
use crate::exit;
use crate::fake_store::write_store;
use serde_json::Value;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const SCENARIO: &str = r#"
version = 1
name = "calm"
title = "One server without faults"
sites = [{ name = "here", nodes = 1, clients = 3 }]
timing = { duration_ms = 3000, attempt_timeout_ms = 500 }
workload = { operations = 120, start_ms = 100, keys = 2, get = 4, put = 3, delete = 1, cas = 2 }
"#;

/// Returns a command that runs the fake store on the wall clock.
fn prepare(bug: &str, prelude: &str, scenario: &str) -> (Command, TempDir) {
    let dir = write_store(bug, prelude, scenario);
    let command = command(&dir, "real calm.toml --system store/fake.toml --seed 1 --format json");
    (command, dir)
}

fn run(bug: &str, prelude: &str, scenario: &str) -> Output {
    let (mut command, _dir) = prepare(bug, prelude, scenario);
    command.output().unwrap()
}

fn parse_outcome(output: &Output) -> Value {
    let line = output.stdout.split(|byte| *byte == b'\n').next().unwrap();
    serde_json::from_slice(line).unwrap_or_else(|error| panic!("{error}: {}", stderr_text(output)))
}

fn outcome(bug: &str) -> Value {
    parse_outcome(&run(bug, "", SCENARIO))
}

/// Returns the scenario with a recovery deadline of 4 s.
fn with_short_deadline() -> String {
    SCENARIO.replace(
        "duration_ms",
        "election_min_ms = 300, election_max_ms = 400, duration_ms",
    )
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn correct_store_passes_and_lossy_store_fails() {
    let correct = outcome("none");
    assert_eq!(correct["verdict"], "pass");
    assert!(
        correct["system_version"].as_str().unwrap().starts_with("Python 3."),
        "{correct}"
    );

    let broken = outcome("loses-writes");
    assert_eq!(broken["verdict"], "violation", "{broken}");
    assert_eq!(broken["linearizable"], false, "{broken}");
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn value_that_no_client_writes_is_a_violation() {
    let invalid = outcome("returns-text");
    assert_eq!(invalid["violations"][0]["check"], "valid_response", "{invalid}");
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn late_responses_are_indeterminate_and_not_violations() {
    let late = outcome("responds-late");
    assert_eq!(late["verdict"], "pass", "{late}");
    assert!(late["unknown"].as_u64().unwrap() > 0, "{late}");
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn failed_adapter_ends_the_run_without_a_verdict() {
    let cases = [
        ("exits", "", "ValueError: a bug in the adapter"),
        ("hangs", "", "did not respond to \"ping\""),
        ("prints-garbage", "", "printed `garbage`"),
        (
            "none",
            "import fake_client",
            "'fake_client' Install its dependencies with: pip install fake-client==1.0",
        ),
    ];

    for (bug, prelude, message) in cases {
        let output = run(bug, prelude, SCENARIO);
        assert_fails(&output, exit::HARNESS, message);
        assert!(!String::from_utf8_lossy(&output.stdout).contains("verdict"), "{bug}");
    }
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn node_that_cannot_start_is_reported_with_its_error() {
    let scenario = with_short_deadline() + "faults = [{ fault = 'crash', target = 'n1', at_ms = 2000, for_ms = 100 }]";
    let error = "`python3` ended with exit status: 1; its last output: the log is corrupt";
    for verb in ["start", "restart"] {
        let output = run(&format!("cannot-{verb}"), "", &scenario);
        assert_fails(&output, exit::HARNESS, &format!("n1 could not {verb}: {error}"));
    }
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn missed_recovery_deadline_is_a_violation_unless_the_run_was_suspended() {
    let undisturbed = parse_outcome(&run("stops-responding", "", &with_short_deadline()));
    assert_eq!(undisturbed["violations"][0]["check"], "liveness", "{undisturbed}");

    let (mut command, _dir) = prepare("stops-responding", "", &with_short_deadline());
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // The store creates this file in its data directory, which only its own processes have mounted.
    let is_serving = |id: u32| Path::new(&format!("/proc/{id}/cwd/serving")).exists();
    while !process_tree(child.id()).iter().any(|process| is_serving(process.id)) && child.try_wait().unwrap().is_none()
    {
        std::thread::sleep(Duration::from_millis(10));
    }

    // Once the store is serving, suspend the whole run for longer than the deadline of 4 s.
    let ids: Vec<String> = process_tree(child.id())
        .iter()
        .map(|process| process.id.to_string())
        .collect();
    let signal = |name| assert!(Command::new("kill").arg(name).args(&ids).status().unwrap().success());
    signal("-STOP");
    std::thread::sleep(Duration::from_secs(7));
    signal("-CONT");

    let output = child.wait_with_output().unwrap();
    let outcome = parse_outcome(&output);
    assert_eq!(output.status.code(), Some(exit::INCONCLUSIVE), "{outcome}");
    assert_eq!(outcome["overloaded"], true, "{outcome}");
}
