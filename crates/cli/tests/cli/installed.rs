//! The program works outside a checkout, and its hints can be pasted where they are printed.

use super::folder::{Folder, Ran};
use super::transcript::assert_transcript;

#[test]
fn a_copy_in_an_empty_directory_names_installed_programs() {
    let folder = Folder::installed();
    assert_transcript(&folder, "installed");
    let ran = folder.run("run split-brain --system dual-primary --sim fast");
    let hint = ran.out.lines().find_map(|line| line.strip_prefix("again: schism ")).unwrap();
    assert!(folder.run(hint).out.contains("\nidentical: "), "{hint}");
}

#[test]
fn cargo_commands_are_named_only_under_cargo_in_a_checkout() {
    let folder = Folder::checkout();
    assert_transcript(&folder, "checkout");
    let direct = Ran::from(folder.command("lesson list").env_remove("CARGO").output().unwrap());
    assert!(direct.err.contains("\n  schism-classroom lesson list\n"), "{}", direct.err);
}
