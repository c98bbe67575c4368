//! Tests that a user cannot tell the launcher from the complete executable.

use crate::test_dir::{SMALL, TestDir};
use schism_commands::launcher::{build_executable, complete_executable};
use std::path::Path;
use std::process::Command;

/// Asserts that both executables print the same and exit with `code`.
fn assert_executables_agree(dir: &TestDir, commands: &[(&str, i32)]) {
    let launcher = build_executable("schism-launcher").unwrap_or_else(|error| panic!("{}", error.into_message()));
    for (arguments, code) in commands {
        let run = |program: &Path| {
            let output = Command::new(program).args(arguments.split(' ')).current_dir(dir.path("")).output().unwrap();
            let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
            assert_eq!(output.status.code(), Some(*code), "{} {arguments}: {out}{err}", program.display());
            format!("$ schism {arguments}\n{out}[stderr]\n{err}")
        };
        let expected = run(complete_executable());
        snapbox::assert_data_eq!(run(&launcher), snapbox::Data::text(expected).raw());
    }
}

/// If this test fails, update `crates/commands/src/catalogue.rs`.
#[test]
fn catalogue_lists_every_subcommand_and_system() {
    let dir = TestDir::new();
    // The error for this file names every system, including the injected bugs.
    dir.write("typo.toml", &format!("{SMALL}[expect.raff]\nsafety = \"holds\"\nbecause = \"It should.\"\n"));
    let commands = [
        ("--help", 0),
        ("run --help", 0),
        ("list", 0),
        ("cours", 64),
        ("run small.toml --system raft-amnesio", 64),
        ("run typo.toml", 65),
    ];
    assert_executables_agree(&dir, &commands);
}

#[test]
fn launcher_hands_over_before_any_output() {
    let dir = TestDir::new();
    std::fs::create_dir(dir.path("recordings")).unwrap();
    for (name, system) in [("a", "raft"), ("b", "raft-rs")] {
        dir.run(&format!("run brief.toml --system {system} --out recordings/{name}.toml"));
    }
    dir.write("program.toml", &format!("{SMALL}[program]\nnodes = \"no-such-program\"\n"));
    let commands = [
        ("--format json lesson list", 0),
        ("help fuzz", 0),
        ("replay recordings", 0),
        ("export recordings/b.toml --to jepsen", 0),
        ("run small.toml --system missing.toml", 65),
        ("run program.toml", 64),
    ];
    assert_executables_agree(&dir, &commands);
}
