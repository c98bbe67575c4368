//! Integration tests of the classroom command and of its lessons' claims.

mod case_study_cli;
mod class_address;
mod lessons;
mod malicious_submissions;
mod proposed_parameter_changes;

#[allow(dead_code, reason = "each crate's tests use only some of the helpers")]
#[path = "../../../crates/cli/tests/cli/test_dir.rs"]
mod test_dir;

/// The path of the binary under test.
const PROGRAM: &str = env!("CARGO_BIN_EXE_schism-classroom");
