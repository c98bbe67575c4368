//! Support for tests that are expected to fail. Such a test is marked `#[ignore]`, and another test in the same binary
//! runs it and checks the failure.

use std::process::Command;

/// Runs an ignored test of this binary, asserts that it reports a failing seed, and returns its output.
pub fn failure(test: &str) -> String {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--ignored", "--exact", test]);
    for variable in ["CI", "SCHISM_SEED", "SCHISM_SEEDS", "SCHISM_JOBS", "SCHISM_REPLAY"] {
        command.env_remove(variable);
    }
    // Skip shrinking, because only the failure matters.
    command.env("SCHISM_SHRINK", "0");

    let output = command.output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout).into_owned();

    assert!(
        !output.status.success(),
        "`{test}` passed unexpectedly:\n{report}\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(report.contains(&format!("{test} failed with seed")), "{report}");
    report
}
