//! Integration tests of the classroom command and of its lessons' claims.

mod cases;
mod hostile;
mod lessons;
mod proposals;

#[allow(dead_code, reason = "each crate's tests use only some of the helpers")]
#[path = "../../../crates/cli/tests/cli/test_dir.rs"]
mod test_dir;

/// The path of the binary under test.
const PROGRAM: &str = env!("CARGO_BIN_EXE_schism-classroom");
