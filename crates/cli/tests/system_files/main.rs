//! The commands on system files, with Python servers as simulated processes. These tests need Python and user namespaces.
#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

mod adapter;
mod debugging;
mod durability;
#[path = "../cli/exit.rs"]
mod exit;
mod fake_store;
mod hosts;
mod http;
mod minimal_store;
mod operator;
mod process_failures;
mod replays;
mod search;
mod sentinel;
mod unsupported_calls;
mod verdicts;
mod wall_clock;

use std::process::Command;
use tempfile::TempDir;

/// Returns a `schism` command that runs in `dir`.
fn command(dir: &TempDir, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_schism"));
    command.current_dir(dir.path()).args(arguments.split_whitespace());
    command
        .env_remove("SCHISM_SEED")
        .env_remove("SCHISM_LOG")
        .env_remove("CI");
    command
}

/// Runs a command, and asserts its exit code and that it prints `expected`. Returns its output on one line.
#[track_caller]
fn assert_prints(dir: &TempDir, arguments: &str, code: i32, expected: &str) -> String {
    let output = command(dir, arguments).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    // Whether progress is reported depends on the speed of the machine.
    let lines = text.lines().filter(|line| !line.starts_with("progress: "));
    let line = lines.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ");

    assert_eq!(
        output.status.code(),
        Some(code),
        "{arguments}: {}\n{text}",
        output.status
    );
    assert!(
        line.contains(expected),
        "{arguments}: `{expected}` is missing from\n{text}"
    );
    line
}

fn edit(dir: &TempDir, file: &str, from: &str, to: &str) {
    let path = dir.path().join(file);
    let text = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, text.replace(from, to)).unwrap();
}

/// Creates a directory with these files, each given by its relative path and its contents.
fn write_files(files: &[(&str, &str)]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    dir
}
