//! The command as a class uses it, and what its lessons claim.

mod cases;
mod hostile;
mod proposals;
mod stories;

#[allow(dead_code, reason = "the tests of each crate use a part")]
#[path = "../../../crates/cli/tests/cli/folder.rs"]
mod folder;

/// What is run.
const PROGRAM: &str = env!("CARGO_BIN_EXE_schism-classroom");
