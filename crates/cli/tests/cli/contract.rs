//! Exit codes and JSON lines are what `docs/COMMANDS.md` says.

use super::folder::{BRIEF, Folder, Ran, missing};
use super::transcript::assert_transcript;

#[test]
fn every_line_has_its_schema_and_its_promised_fields_and_the_summary_is_last() {
    let folder = Folder::new();
    let kinds = |arguments: &str| {
        let ran = folder.run(arguments);
        let lines = ran.lines();
        for line in &lines {
            assert_eq!(line["schema"], 1, "{arguments}");
            assert_eq!(missing(line), Vec::<String>::new(), "{arguments}: {line}");
        }
        lines.iter().map(|line| line["kind"].as_str().unwrap().to_string()).collect::<Vec<_>>()
    };
    assert_eq!(kinds("list --format json").pop().unwrap(), "list");
    assert_eq!(kinds("list --faults --format json").pop().unwrap(), "faults");
    assert_eq!(kinds("run brief.toml --format json"), ["outcome"]);
    assert_eq!(kinds("compare brief.toml --format json"), ["outcome", "outcome", "comparison"]);
    let swept = kinds("sweep brief.toml --system dual-primary --seeds 2 --format json --out log.jsonl");
    assert_eq!(swept, ["failure", "failure", "sweep"]);
    let logged = kinds("sweep merge log.jsonl --format json");
    assert_eq!(logged, ["outcome", "failure", "outcome", "failure", "sweep"]);
    let recorded = folder.recorded("target/schism/brief-dual-primary-0");
    assert_eq!(kinds(&format!("replay {recorded} --format json")), ["outcome", "replay"]);
    assert_eq!(kinds("shrink small.toml --system dual-primary --format json"), ["shrink"]);
    assert_eq!(kinds("replay target/schism --format json").pop().unwrap(), "replays");
    folder.write("one.jsonl", "{\"key\":1,\"op\":\"get\",\"out\":7,\"start\":0,\"end\":9,\"status\":\"ok\"}\n");
    assert_eq!(kinds("check one.jsonl --format json"), ["check"]);
    assert_eq!(kinds("check one.jsonl one.jsonl --format json"), ["check", "check", "checks"]);
}

#[test]
fn a_missing_field_would_be_noticed() {
    let line = serde_json::json!({ "schema": 1, "kind": "list" });
    assert_eq!(missing(&line), ["scenarios"]);
}

#[test]
fn the_exit_code_says_how_it_went() {
    let folder = Folder::new();
    folder.write("broken.toml", "version = 1\nname = 5\n");
    folder.write("future.toml", &BRIEF.replace("version = 1", "version = 99"));
    let unexpected = BRIEF.replace("safety = \"split_brain\"", "safety = \"holds\"");
    folder.write("unexpected.toml", &unexpected);
    assert_transcript(&folder, "errors");
    for (code, arguments) in [
        (0, "--version"),
        (0, "run brief.toml"),
        (1, "run brief.toml --system dual-primary --no-record"),
        (0, "compare brief.toml"),
        (1, "compare unexpected.toml"),
        (64, ""),
    ] {
        let ran = folder.run(arguments);
        assert_eq!(ran.code, code, "schism {arguments}\n{}{}", ran.out, ran.err);
        assert_eq!(ran.err.is_empty(), code < 64, "schism {arguments}: {}", ran.err);
    }
}

#[test]
fn a_seed_may_come_from_a_variable_and_a_flag_wins() {
    let folder = Folder::new();
    let seed = |arguments: &str| {
        let output = folder.command(arguments).env("SCHISM_SEED", "0x11").output().unwrap();
        Ran::from(output).last()["seed"].clone()
    };
    assert_eq!(seed("run brief.toml --format json"), 17);
    assert_eq!(seed("run brief.toml --format json --seed 3"), 3);
    let output = folder.command("run brief.toml").env("SCHISM_SEED", "many").output().unwrap();
    assert_eq!(output.status.code(), Some(64));
}

#[test]
fn off_a_terminal_there_is_no_colour_and_ascii_on_request() {
    let folder = Folder::new();
    let ran = folder.run("compare brief.toml --ascii");
    assert!(ran.out.is_ascii() && !ran.out.contains('\x1b'), "{}", ran.out);
    assert!(ran.out.lines().all(|line| line.len() <= 80), "{}", ran.out);
    let table = ran.out.lines().take_while(|line| !line.starts_with("time")).count() - 1;
    assert!(table <= 16, "a README has room for 16 lines: {}", ran.out);
    assert_transcript(&folder, "compare");
}

#[test]
fn nothing_is_saved_into_the_source_tree_in_ci() {
    let folder = Folder::new();
    let output = folder.command("run brief.toml --save").env("CI", "1").output().unwrap();
    assert_eq!(output.status.code(), Some(64));
    assert!(!folder.path("sims").exists());
    assert_eq!(folder.run("run brief.toml --save").code, 0);
    let saved = folder.recorded("sims/regressions/brief-raft-0");
    assert!(folder.path(&saved.replace(".toml", ".trace")).exists());
}

#[test]
fn logs_go_to_stderr_and_only_when_asked() {
    let folder = Folder::new();
    let quiet = folder.run("run brief.toml --format json");
    assert_eq!(quiet.err, "");
    let output = folder.command("run brief.toml --format json").env("SCHISM_LOG", "openraft=info").output().unwrap();
    assert!(!output.stderr.is_empty());
    assert_eq!(String::from_utf8(output.stdout).unwrap(), quiet.out, "logs must not change a run");
}
