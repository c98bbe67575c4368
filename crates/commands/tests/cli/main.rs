//! End-to-end tests of the command line: exit codes, JSON lines and recordings. See also `extended.rs`.

mod determinism_check;
mod exit_codes_and_json;
mod fuzz;
mod readme_transcript;
mod replay;
mod replay_batch;
mod shrink;
#[allow(dead_code, reason = "two test binaries share this module")]
mod test_dir;
#[allow(dead_code, reason = "two test binaries share this module")]
mod transcript;

/// Returns the executable under test. These tests must use only what the launcher contains, or it would compile the rest.
fn program() -> &'static std::path::Path {
    env!("CARGO_BIN_EXE_schism-launcher").as_ref()
}
