//! End-to-end tests of the command line: exit codes, JSON lines and recordings.

mod check;
mod contract;
mod determinism;
mod html_report;
mod installed;
mod line_width;
mod malicious_input;
mod models;
mod readme;
mod replay;
mod replay_batch;
mod shrink;
mod sweep;
mod test_dir;
mod transcript;

/// The binary under test.
const PROGRAM: &str = env!("CARGO_BIN_EXE_schism");
