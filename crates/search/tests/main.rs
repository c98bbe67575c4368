//! The integration tests of this crate, built as one binary.

mod launcher;
mod subcommands;
#[allow(dead_code, reason = "each crate's tests use only part of this module")]
#[path = "../../commands/tests/cli/test_dir.rs"]
mod test_dir;
#[path = "../../commands/tests/cli/transcript.rs"]
mod transcript;

use schism_commands::launcher::complete_executable as program;
