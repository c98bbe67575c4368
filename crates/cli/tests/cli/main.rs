//! The command as its users run it: exit codes, JSON lines, recorded files.

mod check;
mod contract;
mod determinism;
mod folder;
mod hostile;
mod installed;
mod lines;
mod models;
mod page;
mod readme;
mod replay;
mod replays;
mod shrink;
mod sweep;
mod transcript;

/// What is run.
const PROGRAM: &str = env!("CARGO_BIN_EXE_schism");
