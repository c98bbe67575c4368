//! Snapshot tests of command output.
//!
//! Each file in `tests/transcripts/` lists commands on lines that start with `$ schism`. Each command is followed by
//! its expected output and exit code. `[..]` matches any text within a line, and `...` matches any number of lines. Run
//! `SNAPSHOTS=overwrite cargo test -p schism-cli` to update the expected output.

use super::test_dir::{CommandOutput, TestDir};
use std::path::Path;

/// Runs the commands of a transcript in order, and compares the result with the file.
#[track_caller]
pub(crate) fn assert_transcript(dir: &TestDir, name: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/transcripts/{name}.txt"));
    let expected = std::fs::read_to_string(&path).unwrap();

    let mut actual = Vec::new();
    for line in expected.lines().filter(|line| line.starts_with("$ schism")) {
        let arguments = line.splitn(3, ' ').nth(2).unwrap_or_default();
        let CommandOutput { code, out, err } = dir.command(arguments).env("LC_ALL", "C").output().unwrap().into();
        let err = if err.is_empty() {
            err
        } else {
            format!("[stderr]\n{err}")
        };
        actual.push(format!("{line}\n{out}{err}[exit {code}]\n"));
    }

    assert!(!actual.is_empty(), "{} has no commands", path.display());
    snapbox::assert_data_eq!(actual.join("\n"), snapbox::Data::read_from(&path, None));
}
