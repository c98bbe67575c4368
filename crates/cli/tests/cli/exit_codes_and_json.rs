//! Tests that exit codes and JSON lines match `docs/reference/command-line.md`.

use super::test_dir::{BRIEF, CommandOutput, TestDir, assert_contains, assert_omits, missing_fields};
use super::transcript::assert_transcript;
use crate::exit;

#[test]
fn json_lines_have_schema_and_documented_fields_and_summary_is_last() {
    let dir = TestDir::new();
    // Runs a command, checks the schema and fields of each line, and returns the kinds of the lines.
    let kinds = |arguments: &str| {
        let output = dir.run(arguments);
        let lines = output.lines();
        for line in &lines {
            assert_eq!(line["schema"], 1, "{arguments}");
            assert_eq!(missing_fields(line), Vec::<String>::new(), "{arguments}: {line}");
        }
        lines
            .iter()
            .map(|line| line["kind"].as_str().unwrap().to_string())
            .collect::<Vec<_>>()
    };

    assert_eq!(kinds("list --format json").pop().unwrap(), "list");
    assert_eq!(kinds("list --faults --format json").pop().unwrap(), "faults");
    assert_eq!(kinds("present --html class.html --format json"), ["presentation"]);
    assert_eq!(kinds("run brief.toml --format json"), ["outcome"]);
    assert_eq!(
        kinds("compare brief.toml --format json"),
        ["outcome", "outcome", "comparison"]
    );

    let swept = kinds("sweep brief.toml --system dual-primary --seeds 2 --format json --out log.jsonl");
    assert_eq!(swept, ["failure", "failure", "sweep"]);
    let logged = kinds("sweep merge log.jsonl --format json");
    assert_eq!(logged, ["outcome", "failure", "outcome", "failure", "sweep"]);

    let recorded = dir.recorded("target/schism/brief-dual-primary-0");
    assert_eq!(
        kinds(&format!("replay {recorded} --format json")),
        ["outcome", "replay"]
    );
    assert_eq!(
        kinds("shrink small.toml --system dual-primary --format json"),
        ["shrink"]
    );
    assert_eq!(kinds("replay target/schism --format json").pop().unwrap(), "replays");
}

#[test]
fn missing_field_is_detected() {
    let line = serde_json::json!({ "schema": 1, "kind": "list" });
    assert_eq!(missing_fields(&line), ["scenarios", "systems"]);
}

#[test]
fn errors_match_their_transcript() {
    let dir = TestDir::new();
    // The commands in the transcript use the invalid files `broken.toml` and `future.toml`.
    dir.write("broken.toml", "version = 1\nname = 5\n");
    dir.write("future.toml", &BRIEF.replace("version = 1", "version = 99"));
    assert_transcript(&dir, "errors");
}

#[test]
fn exit_code_reflects_result() {
    let dir = TestDir::new();
    let unexpected = BRIEF.replace("safety = \"split_brain\"", "safety = \"holds\"");
    dir.write("unexpected.toml", &unexpected);

    for (code, arguments) in [
        (exit::OK, "--version"),
        (exit::OK, "run brief.toml"),
        (exit::VIOLATION, "run brief.toml --system dual-primary --no-record"),
        // `brief.toml` expects the split-brain of dual-primary, and `unexpected.toml` does not.
        (exit::OK, "compare brief.toml"),
        (exit::VIOLATION, "compare unexpected.toml"),
        (exit::USAGE, ""),
        (exit::USAGE, "table designs.toml"),
    ] {
        let output = dir.run(arguments);
        assert_eq!(output.code, code, "schism {arguments}\n{}{}", output.out, output.err);
        let has_result = code != exit::USAGE;
        assert_eq!(output.err.is_empty(), has_result, "schism {arguments}: {}", output.err);
    }
}

#[test]
fn scenario_expectations_name_known_systems() {
    schism_designs::register_systems();
    for (name, text) in schism_scenario::built_in_sources() {
        schism_scenario::RunInput::parse(name, text, Some(&schism_run::System::names())).unwrap();
    }
}

#[test]
fn seed_option_overrides_environment_variable() {
    let dir = TestDir::new();
    let seed = |arguments: &str| {
        let output = dir.command(arguments).env("SCHISM_SEED", "0x11").output().unwrap();
        CommandOutput::from(output).last()["seed"].clone()
    };

    assert_eq!(seed("run brief.toml --format json"), 17);
    assert_eq!(seed("run brief.toml --format json --seed 3"), 3);

    let output = dir
        .command("run brief.toml")
        .env("SCHISM_SEED", "many")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(exit::USAGE));
}

#[test]
fn piped_output_has_no_colour_and_honours_ascii() {
    let dir = TestDir::new();
    let output = dir.run("compare brief.toml --ascii");
    assert!(output.out.is_ascii(), "{}", output.out);
    assert!(!output.out.contains('\x1b'), "{}", output.out);
    assert!(output.out.lines().all(|line| line.len() <= 80), "{}", output.out);

    let table = output.out.lines().take_while(|line| !line.starts_with("time")).count() - 1;
    assert!(
        table <= 16,
        "the table should fit in 16 lines for the README: {}",
        output.out
    );

    assert_transcript(&dir, "compare");
}

#[test]
fn save_is_rejected_in_ci() {
    let dir = TestDir::new();
    let output = dir.command("run brief.toml --save").env("CI", "1").output().unwrap();
    assert_eq!(output.status.code(), Some(exit::USAGE));
    assert!(!dir.path("sims").exists());

    dir.run_expecting(exit::OK, "run brief.toml --save");
    let saved = dir.recorded("sims/regressions/brief-raft-0");
    assert!(dir.path(&saved.replace(".toml", ".trace")).exists());
}

#[test]
fn logs_go_to_stderr_only_when_enabled() {
    let dir = TestDir::new();
    let quiet = dir.run("run brief.toml --format json");
    assert_eq!(quiet.err, "");

    let output = dir
        .command("run brief.toml --format json")
        .env("SCHISM_LOG", "openraft=info")
        .output()
        .unwrap();
    assert!(!output.stderr.is_empty());
    assert_eq!(
        String::from_utf8(output.stdout).unwrap(),
        quiet.out,
        "logs must not change a run"
    );
}

#[test]
fn latency_that_prevents_replication_is_reported_before_the_run() {
    let dir = TestDir::new();
    let wan_ms = 80;
    let run_with_heartbeat = |heartbeat_ms: u64, system: &str| {
        let scenario = format!(
            r#"version = 1
            name = "far"
            title = "Two distant sites"
            sites = [{{ name = "a", nodes = 1, clients = 2 }}, {{ name = "b", nodes = 1 }}]
            latency = {{ wan_ms = {wan_ms} }}
            timing = {{ duration_ms = 5000, heartbeat_ms = {heartbeat_ms} }}
            workload = {{ operations = 10, keys = 2 }}"#
        );
        dir.write("far.toml", &scenario);
        dir.run(&format!("run far.toml --system {system} --sim fast --no-record"))
    };

    let too_slow = run_with_heartbeat(35, "raft");
    assert_eq!(too_slow.code, exit::VIOLATION);
    assert_contains(&too_slow.err, "`heartbeat_ms`");

    // The warning suggests 320 ms, but 200 ms suffices too. `lease` is not affected.
    for (heartbeat_ms, system) in [(320, "raft"), (200, "raft"), (35, "lease")] {
        let output = run_with_heartbeat(heartbeat_ms, system);
        assert_eq!(output.code, exit::OK, "{system} with {heartbeat_ms} ms");
        assert_omits(&output.err, "`heartbeat_ms`");
    }
}
