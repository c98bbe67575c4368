//! Tests that a failing run shrinks, still fails, and replays from its file in a fresh process.

#[cfg(unix)]
use super::test_dir::CommandOutput;
use super::test_dir::{TestDir, assert_contains, assert_mentions};
use super::transcript::assert_transcript;
use crate::exit;

const RECORDED_STEM: &str = "target/schism/small-dual-primary-3";
const SHRUNK_STEM: &str = "target/schism/small-dual-primary-3-shrunk";

#[test]
fn recorded_split_brain_shrinks_and_replays_identically() {
    let dir = TestDir::new();
    let output = dir.run("run small.toml --system dual-primary --seed 3");
    let recorded = dir.recorded(RECORDED_STEM);
    assert_contains(&output.out, &format!("minimize: schism shrink {recorded}"));

    let line = dir
        .run_expecting(exit::OK, &format!("shrink {recorded} --format json --jobs 2"))
        .last();
    let shrunk = dir.recorded(SHRUNK_STEM);
    assert_eq!(line["kind"], "shrink");
    assert_eq!(line["check"], "split_brain");
    assert_eq!(line["file"], shrunk);
    assert_eq!(line["finished"], true);

    let after = |field: &str| line[format!("{field}_after")].as_u64().unwrap();
    assert_eq!(after("faults"), 1, "{line}");
    assert_eq!(after("message_faults"), 0, "{line}");
    assert!(after("operations") <= 6, "{line}");
    assert_eq!(after("nodes"), 2, "{line}");
    assert_eq!(line["nodes_before"], 3, "{line}");
    assert_eq!(line["necessity"][0]["needed"], true, "{line}");

    let replayed = dir.run(&format!("replay {shrunk} --format json"));
    assert_eq!(replayed.code, exit::VIOLATION, "{}", replayed.out);
    assert_eq!(replayed.last()["result"], "identical", "{}", replayed.out);
    assert_eq!(replayed.lines()[0]["violations"][0]["check"], "split_brain");

    let trace = std::fs::metadata(dir.path(&shrunk.replace(".toml", ".trace"))).unwrap();
    assert!(
        trace.len() < 16_384,
        "the trace should be small, but has {} bytes",
        trace.len()
    );

    // Shrinking from the scenario with a different number of jobs gives a byte-identical file.
    dir.run_expecting(
        exit::OK,
        "shrink small.toml --system dual-primary --seed 3 --jobs 1 --out other.toml",
    );
    assert_eq!(dir.read("other.toml"), dir.read(shrunk));
}

#[test]
fn report_lists_remaining_faults_and_their_necessity() {
    let dir = TestDir::new();
    assert_transcript(&dir, "shrink");
    let file = dir.read(dir.recorded(SHRUNK_STEM));
    for removed in ["nemesis", "[expect", "[[faults]]", "pause"] {
        assert!(!file.contains(removed), "{removed} should have been removed: {file}");
    }
}

#[test]
fn exit_code_reports_whether_there_was_a_failure_to_shrink() {
    let dir = TestDir::new();
    assert_transcript(&dir, "shrink-errors");

    dir.run_expecting(exit::VIOLATION, "run small.toml --system dual-primary --seed 3");
    let recorded = dir.recorded(RECORDED_STEM);
    dir.run_expecting(exit::USAGE, &format!("shrink {recorded} --system raft"));

    let healed = dir.read(&recorded).replace("for_ms = 2000", "for_ms = 20");
    dir.write(&recorded, &healed);
    let output = dir.run_expecting(exit::INCONCLUSIVE, &format!("shrink {recorded}"));
    assert_mentions(&output.out, "`replay` names");
}

#[test]
fn save_writes_recording_and_trace_except_in_ci() {
    let dir = TestDir::new();
    let arguments = "shrink small.toml --system dual-primary --seed 3 --save";
    let output = dir.command(arguments).env("CI", "1").output().unwrap();
    assert_eq!(output.status.code(), Some(exit::USAGE));
    assert!(!dir.path("sims").exists());

    dir.run_expecting(exit::OK, arguments);
    let saved = dir.recorded("sims/regressions/small-dual-primary-3-shrunk");
    assert!(dir.path(&saved.replace(".toml", ".trace")).exists());
}

#[cfg(unix)]
#[test]
fn interrupted_shrink_writes_a_recording_that_replays() {
    use std::io::Write;
    use std::process::{Command, Stdio};

    let dir = TestDir::new();
    let mkfifo = Command::new("mkfifo").arg(dir.path("pipe")).status().unwrap();
    assert!(mkfifo.success());
    let mut command = dir.command("shrink pipe --system dual-primary --seed 3 --out best.toml");
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

    // Opening the pipe waits for the command to open it, which it does after installing its signal handlers.
    let mut pipe = std::fs::File::options().write(true).open(dir.path("pipe")).unwrap();
    let kill = Command::new("sh")
        .args(["-c", &format!("kill -INT {}", child.id())])
        .status()
        .unwrap();
    assert!(kill.success());
    pipe.write_all(dir.read("small.toml").as_bytes()).unwrap();
    drop(pipe);

    let output = CommandOutput::from(child.wait_with_output().unwrap());
    assert_eq!(output.code, exit::OK, "{}{}", output.out, output.err);
    assert!(
        output.out.contains("interrupted before"),
        "{}{}",
        output.out,
        output.err
    );

    let replayed = dir.run("replay best.toml --format json");
    assert_eq!(replayed.code, exit::VIOLATION, "{}", replayed.out);
    assert_eq!(replayed.last()["result"], "identical", "{}", replayed.out);
}
