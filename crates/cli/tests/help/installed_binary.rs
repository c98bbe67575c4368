//! Tests that the binary works outside a checkout, and that the commands it suggests can be run as printed.

use super::test_dir::{CommandOutput, TestDir, assert_mentions};
use super::transcript::assert_transcript;

#[test]
fn help_and_errors_need_no_checkout_and_no_build() {
    let dir = TestDir::installed();
    assert_transcript(&dir, "installed");

    let output = dir.run("run split-brain --system dual-primary --sim fast");
    let hint = output
        .out
        .lines()
        .find_map(|line| line.strip_prefix("reproduce: schism "))
        .unwrap();
    assert!(dir.run(hint).out.contains("\nidentical: "), "{hint}");
}

#[test]
fn cargo_commands_are_suggested_only_under_cargo_in_checkout() {
    let dir = TestDir::checkout();
    assert_transcript(&dir, "checkout");

    let direct = CommandOutput::from(dir.command("list").env_remove("CARGO").output().unwrap());
    assert_mentions(&direct.out, "`schism lesson list`");
}
