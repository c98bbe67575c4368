//! Tests of replaying a directory of recordings.

use super::replay::with_other_digest;
use super::test_dir::{CommandOutput, TestDir, assert_mentions};
use super::transcript::assert_transcript;
use crate::exit;

const SAVED_STEM: &str = "sims/regressions/small-dual-primary-3";

/// Returns a directory with one saved recording and several copies of it. Each copy diverges on replay, has been
/// changed, or is unreadable.
fn dir_with_recordings() -> (TestDir, String) {
    let dir = TestDir::new();
    dir.run_expecting(exit::VIOLATION, "run small.toml --system dual-primary --seed 3 --save");
    let saved = dir.recorded(SAVED_STEM);
    let text = dir.read(&saved);

    dir.write("sims/regressions/diverged.toml", &with_other_digest(&text));

    // With one leader too many, the recorded leaders are ignored.
    let changed = text
        .replace("for_ms = 2000", "for_ms = 20")
        .replace("leaders = [", "leaders = ['',");
    dir.write("sims/regressions/changed.toml", &changed);

    dir.write("sims/regressions/half.toml", &text[..text.len() / 2]);
    dir.write("sims/regressions/unreadable.toml", "version = 99\n");
    (dir, saved)
}

fn results(output: &CommandOutput) -> Vec<(String, String)> {
    let lines = output.lines();
    let lines = lines.iter().filter(|line| line["kind"] == "replay");
    let text = |value: &serde_json::Value| value.as_str().unwrap().rsplit('/').next().unwrap().to_string();
    lines.map(|line| (text(&line["file"]), text(&line["result"]))).collect()
}

#[test]
fn replay_under_another_leader_does_not_pass() {
    let (dir, original) = dir_with_recordings();
    dir.write(
        "shorter.toml",
        &dir.read(&original).replace("for_ms = 2000", "for_ms = 20"),
    );
    let output = dir.run_expecting(exit::INCONCLUSIVE, "replay shorter.toml");
    assert_mentions(&output.out, "did not reach the recorded situation");
}

#[test]
fn each_recording_in_directory_is_classified() {
    // Beside the original are copies with a shorter fault, another digest and half the text, and a future version.
    let (dir, original) = dir_with_recordings();
    let output = dir.run_expecting(exit::VIOLATION, "replay sims/regressions --format json");
    let expected = [
        ("changed.toml", "passes"),
        ("diverged.toml", "diverged"),
        ("half.toml", "unreadable"),
        (original.rsplit('/').next().unwrap(), "identical"),
        ("unreadable.toml", "unreadable"),
    ];
    assert_eq!(
        results(&output),
        expected.map(|(file, result)| (file.to_string(), result.to_string()))
    );

    let summary = output.last();
    assert_eq!(summary["kind"], "replays");
    assert_eq!(summary["files"], 5);
    assert_transcript(&dir, "replay-directory");
}

#[test]
fn exit_code_of_several_recordings_follows_from_their_verdicts() {
    let (dir, original) = dir_with_recordings();
    let fixed = "sims/regressions/changed.toml";
    dir.run_expecting(exit::VIOLATION, &format!("replay {original} {original}"));
    dir.run_expecting(exit::OK, &format!("replay {fixed} {fixed}"));

    // Only the violation that the scenario expects is accepted.
    for (safety, code) in [("split_brain", exit::OK), ("holds", exit::VIOLATION)] {
        let expectation = format!("[expect.dual-primary]\nsafety = '{safety}'\nbecause = 'By design.'\n");
        dir.write("expected.toml", &(dir.read(&original) + &expectation));
        dir.run_expecting(code, "replay expected.toml expected.toml");
    }

    // Neither an unreadable file nor an inconclusive replay counts as a pass.
    dir.run_expecting(exit::BAD_INPUT, &format!("replay {fixed} sims/regressions/half.toml"));
    dir.write(
        "shorter.toml",
        &dir.read(&original).replace("for_ms = 2000", "for_ms = 20"),
    );
    dir.run_expecting(exit::INCONCLUSIVE, &format!("replay {fixed} shorter.toml"));
}

#[test]
fn several_recordings_replay_under_another_system_but_are_not_updated() {
    let dir = TestDir::new();
    dir.run_expecting(exit::OK, "run small.toml --system raft --seed 3 --out raft.toml");
    let replay = "replay raft.toml raft.toml --system dual-primary";
    dir.run_expecting(exit::VIOLATION, replay);
    dir.run_expecting(exit::BAD_INPUT, &format!("{replay} --update"));
}

#[test]
fn directory_without_recordings_fails() {
    let dir = TestDir::new();
    std::fs::create_dir(dir.path("empty")).unwrap();
    assert_transcript(&dir, "replay-empty");
}

#[test]
fn update_rewrites_only_diverged_recordings_and_never_in_ci() {
    // `diverged.toml` is the original with another digest. `changed.toml` now passes, and two files are unreadable.
    let (dir, original) = dir_with_recordings();
    let changed = dir.read("sims/regressions/changed.toml");

    let output = dir
        .command("replay sims/regressions --update")
        .env("CI", "1")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(exit::USAGE));

    let replayed = dir.run("replay sims/regressions --update --format json");
    assert_eq!(replayed.code, exit::VIOLATION, "{}", replayed.out);
    assert_eq!(replayed.last()["updated"], 1, "{}", replayed.out);
    assert_eq!(dir.read("sims/regressions/changed.toml"), changed);
    assert_eq!(dir.read("sims/regressions/diverged.toml"), dir.read(original));

    for file in ["changed", "half", "unreadable"] {
        std::fs::remove_file(dir.path(&format!("sims/regressions/{file}.toml"))).unwrap();
    }
    let replayed = dir.run("replay sims/regressions --format json");
    assert_eq!(replayed.last()["identical"], 2, "{}", replayed.out);
}

/// A recording captures the behaviour at the time it was saved, so a commit that changes the behaviour must update the
/// recording.
#[cfg(target_pointer_width = "64")]
#[test]
fn committed_recordings_of_other_designs_replay_identically() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../system-tests/tests/designs/regressions");
    let output = TestDir::new().run(&format!("replay {dir} --format json"));
    let others: Vec<_> = results(&output)
        .into_iter()
        .filter(|(_, result)| result != "identical")
        .collect();
    assert_eq!(
        others,
        [],
        "to update them, run: cargo run -- replay crates/system-tests/tests/designs/regressions --update"
    );
    assert_eq!(output.code, exit::OK, "{}", output.err);
}
