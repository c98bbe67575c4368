//! Replays the recordings of past failures in `sims/regressions`.

use std::process::Command;

/// A recording captures the behaviour at the time it was saved, so a commit that changes the behaviour must update the
/// recording.
#[test]
#[cfg_attr(
    not(target_pointer_width = "64"),
    ignore = "needs 64-bit pointers, on which the digests depend"
)]
fn committed_recordings_replay_identically() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_schism-kv"));
    // With an invalid `CARGO`, a recording of another package's system fails instead of starting a build.
    let output = command
        .args(["replay", "sims/regressions", "--format", "json"])
        .env("CARGO", "")
        .output()
        .unwrap();

    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{out}{err}");

    let lines = out
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
    let changed = lines
        .filter(|line| line.get("result").is_some_and(|result| result != "identical"))
        .count();
    assert!(
        changed == 0,
        "the verdicts are unchanged, but {changed} of the recordings diverged: \
         see `cargo run -- replay sims/regressions`.\n\
         If `cargo test --test stores` passes and the change is intended, add --update to that command."
    );
    assert!(
        out.contains(r#""result":"identical""#),
        "no recording was replayed: {out}"
    );
}
