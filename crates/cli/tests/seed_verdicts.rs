//! Tests that the same seeds give the same verdict through `sweep`, `fuzz`, shards, a resumed log and
//! `#[schism::test]`.

#[path = "cli/exit.rs"]
mod exit;

use schism_run::System;
use serde_json::Value;
use std::path::Path;
use std::process::Command;

const SCENARIO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scenarios/few-faults.toml");

#[schism::test(scenario = "tests/scenarios/few-faults.toml", isolation = "thread")]
#[ignore = "run as a subprocess by the other tests"]
fn raft() -> System {
    schism_kv::RAFT
}

#[schism::test(scenario = "tests/scenarios/few-faults.toml", isolation = "thread")]
#[ignore = "run as a subprocess by the other tests"]
fn raft_rs() -> System {
    schism_designs::RAFT_RS
}

#[schism::test(scenario = "tests/scenarios/few-faults.toml", isolation = "thread")]
#[ignore = "run as a subprocess by the other tests"]
fn dual_primary() -> System {
    schism_kv::DUAL_PRIMARY
}

/// The exit code of a sweep, and the counts of its summary.
#[derive(Debug, PartialEq)]
struct SweepResult {
    code: i32,
    seeds: u64,
    inconclusive: u64,
    replaced: u64,
}

/// Runs a command in `dir`.
fn schism(dir: &Path, arguments: &[&str], options: &str) -> SweepResult {
    let mut command = Command::new(env!("CARGO_BIN_EXE_schism"));
    command
        .current_dir(dir)
        .args(arguments)
        .args(options.split_whitespace())
        .args(["--format", "json"]);
    let output = command.output().unwrap();

    let text = String::from_utf8_lossy(&output.stdout);
    let summary: Value = serde_json::from_str(text.lines().last().unwrap_or_else(|| panic!("{output:?}"))).unwrap();
    SweepResult {
        code: output.status.code().unwrap(),
        seeds: summary["seeds"].as_u64().unwrap(),
        inconclusive: summary["inconclusive"].as_u64().unwrap(),
        replaced: summary["replaced"].as_u64().unwrap(),
    }
}

/// Runs the test of `system`, and returns the exit code that corresponds to its result, and its output.
fn run_test(system: &str, seeds: &str) -> (i32, String) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--ignored", "--exact", &system.replace('-', "_")])
        .env_remove("SCHISM_SEED");
    let output = command
        .envs([("SCHISM_SEEDS", seeds), ("SCHISM_JOBS", "2"), ("SCHISM_SHRINK", "0")])
        .output()
        .unwrap();

    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let code = if text.contains("1 passed") {
        exit::OK
    } else if text.contains(" failed with seed ") {
        exit::VIOLATION
    } else if text.contains(" is inconclusive: ") {
        exit::INCONCLUSIVE
    } else {
        panic!("{text}")
    };
    (code, text.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Asserts that all entry points agree on `seeds`, and returns their result.
fn common_verdict(system: &str, seeds: &str) -> SweepResult {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let options = format!("--system {system} --seeds {seeds} --determinism-samples 0");
    let sweep = |more: &str| schism(dir, &["sweep", SCENARIO], &format!("{options} {more}"));
    let read = |name: &str| std::fs::read_to_string(dir.join(name)).unwrap();

    let expected = sweep("--jobs 1 --out whole.jsonl");
    let fuzzed = schism(dir, &["fuzz", SCENARIO], &format!("{options} --jobs 3"));
    assert_eq!(fuzzed, expected, "fuzz of {seeds}");

    sweep("--shard 1/2 --out 1.jsonl");
    sweep("--shard 2/2 --out 2.jsonl");
    let merged = schism(dir, &["sweep", "merge"], "2.jsonl 1.jsonl --out merged.jsonl");
    assert_eq!(merged, expected, "shards of {seeds}");
    assert_eq!(read("merged.jsonl"), read("whole.jsonl"));

    // Without its last seed, which may be the replacement of an inconclusive one, the log is incomplete until resumed.
    let log = read("whole.jsonl");
    let (without_last_line, _) = log.trim_end().rsplit_once('\n').unwrap();
    std::fs::write(dir.join("cut.jsonl"), format!("{without_last_line}\n")).unwrap();
    let incomplete = schism(dir, &["sweep", "merge"], "cut.jsonl");
    assert_ne!(incomplete.code, exit::OK, "a seed of {seeds} is missing");

    let resumed = sweep("--out cut.jsonl --resume");
    assert_eq!(resumed, expected, "resumed sweep of {seeds}");
    assert_eq!(read("cut.jsonl"), read("whole.jsonl"));

    let (test_code, text) = run_test(system, seeds);
    assert_eq!(test_code, expected.code, "{seeds}: {text}");
    let is_violation = expected.code == exit::VIOLATION;
    if !is_violation && expected.inconclusive > 0 {
        let counts = format!(
            "{} of {} seeds were inconclusive",
            expected.inconclusive, expected.seeds
        );
        assert!(text.contains(&counts), "{counts}: {text}");
    }
    expected
}

#[test]
fn entry_points_agree_on_seeds_that_are_inconclusive_by_chance() {
    // One replaced seed is allowed among so few, and two are not. If the runs of `raft` change, choose other ranges.
    let passing = common_verdict("raft", "6..10");
    assert_eq!(passing.code, exit::OK);
    assert_eq!(passing.replaced, 1);

    let inconclusive = common_verdict("raft", "0..4");
    assert_eq!(inconclusive.code, exit::INCONCLUSIVE);
    assert_eq!(inconclusive.replaced, 2);
}

#[test]
fn entry_points_agree_on_a_known_limitation() {
    let result = common_verdict("raft-rs", "0..9");
    assert_eq!(result.code, exit::OK, "{result:?}");
    assert!(result.replaced > 1, "{result:?}");
}

#[test]
fn entry_points_agree_on_a_violation() {
    assert_eq!(common_verdict("dual-primary", "0..4").code, exit::VIOLATION);
}
