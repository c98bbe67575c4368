//! Integration tests of the classroom command and of its lessons' claims.

mod case_study_cli;
mod game_address;
mod lessons;
mod malicious_submissions;
mod proposed_parameter_changes;

#[allow(dead_code, reason = "each crate's tests use only some of the helpers")]
#[path = "../../../crates/commands/tests/cli/test_dir.rs"]
mod test_dir;

use schism_commands::launcher::complete_executable as program;
