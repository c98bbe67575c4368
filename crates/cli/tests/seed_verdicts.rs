//! Tests that the same seeds give the same verdict through `sweep`, `fuzz`, shards, a resumed log and
//! `#[schism::test]`.

use schism::run::System;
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
fn raft_memory() -> System {
    schism_kv::RAFT_MEMORY
}

#[schism::test(scenario = "tests/scenarios/few-faults.toml", isolation = "thread")]
#[ignore = "run as a subprocess by the other tests"]
fn dual_primary() -> System {
    schism_kv::DUAL_PRIMARY
}

/// Runs a command in `dir`, and returns its exit code and the counts of its summary.
fn schism(dir: &Path, arguments: &[&str], options: &str) -> (i32, [u64; 3]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_schism"));
    command
        .current_dir(dir)
        .args(arguments)
        .args(options.split_whitespace())
        .args(["--format", "json"]);
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let summary: Value = serde_json::from_str(text.lines().last().unwrap_or_else(|| panic!("{output:?}"))).unwrap();
    (
        output.status.code().unwrap(),
        ["seeds", "inconclusive", "replaced"].map(|name| summary[name].as_u64().unwrap()),
    )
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
    let results = ["1 passed", " failed with seed ", " is inconclusive: "];
    let code = results
        .iter()
        .position(|result| text.contains(result))
        .unwrap_or_else(|| panic!("{text}"));
    (code as i32, text.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Asserts that all entry points agree on `seeds`. Returns the exit code and the number of replaced seeds.
fn common_verdict(system: &str, seeds: &str) -> (i32, u64) {
    let dir = tempfile::tempdir().unwrap();
    let (dir, options) = (
        dir.path(),
        format!("--system {system} --seeds {seeds} --determinism-samples 0"),
    );
    let sweep = |more: &str| schism(dir, &["sweep", SCENARIO], &format!("{options} {more}"));
    let read = |name: &str| std::fs::read_to_string(dir.join(name)).unwrap();
    let expected @ (code, [ran, inconclusive, replaced]) = sweep("--jobs 1 --out whole.jsonl");
    assert_eq!(
        schism(dir, &["fuzz", SCENARIO], &format!("{options} --jobs 3")),
        expected,
        "fuzz of {seeds}"
    );

    sweep("--shard 1/2 --out 1.jsonl");
    sweep("--shard 2/2 --out 2.jsonl");
    assert_eq!(
        schism(dir, &["sweep", "merge"], "2.jsonl 1.jsonl --out merged.jsonl"),
        expected,
        "shards of {seeds}"
    );
    assert_eq!(read("merged.jsonl"), read("whole.jsonl"));

    // The last line is that of a replacement, if there is one.
    std::fs::write(
        dir.join("cut.jsonl"),
        read("whole.jsonl").trim_end().rsplit_once('\n').unwrap().0.to_owned() + "\n",
    )
    .unwrap();
    assert_ne!(
        schism(dir, &["sweep", "merge"], "cut.jsonl").0,
        0,
        "a seed of {seeds} is missing"
    );
    assert_eq!(sweep("--out cut.jsonl --resume"), expected, "resumed sweep of {seeds}");
    assert_eq!(read("cut.jsonl"), read("whole.jsonl"));

    let (test_code, text) = run_test(system, seeds);
    assert_eq!(test_code, code, "{seeds}: {text}");
    let counts = format!("{inconclusive} of {ran} seeds were inconclusive");
    assert!(
        code == 1 || inconclusive == 0 || text.contains(&counts),
        "{counts}: {text}"
    );
    (code, replaced)
}

#[test]
fn entry_points_agree_on_seeds_that_are_inconclusive_by_chance() {
    // One replaced seed is allowed among so few, and two are not. If the runs of `raft` change, choose other ranges.
    assert_eq!(common_verdict("raft", "6..10"), (0, 1));
    assert_eq!(common_verdict("raft", "0..4"), (2, 2));
}

#[test]
fn entry_points_agree_on_a_known_limitation() {
    let (code, replaced) = common_verdict("raft-memory", "0..9");
    assert!(code == 0 && replaced > 1, "exit code {code}, {replaced} replaced");
}

#[test]
fn entry_points_agree_on_a_violation() {
    assert_eq!(common_verdict("dual-primary", "0..4").0, 1);
}
