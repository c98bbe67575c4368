//! End-to-end tests of the command line: exit codes, JSON lines and recordings.

mod check_and_export;
mod check_models;
mod determinism_check;
mod exit_codes_and_json;
mod html_report;
mod installed_binary;
mod line_width;
mod malicious_input;
mod maximal_integers;
mod overwrite_guard;
mod readme_transcript;
mod replay;
mod replay_batch;
mod shrink;
mod sweep;
mod test_dir;
mod transcript;

/// Returns the executable under test. These tests must use only what the launcher contains, or it would compile the rest.
fn program() -> &'static std::path::Path {
    env!("CARGO_BIN_EXE_schism-launcher").as_ref()
}
