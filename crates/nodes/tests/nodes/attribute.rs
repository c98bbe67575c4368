//! Programs in other languages under `#[schism::test]`. Those that must fail are ignored, and run from here as processes of their
//! own.

use schism::run::System;
use schism_nodes::{Service, program, program_for};
use std::process::Command;

#[schism::test(scenario = "tests/nodes/two-sites.toml", seeds = 2)]
fn one_primary() -> System {
    program("python3 ../../examples/course/solutions/primary.py")
}

#[schism::test(scenario = "tests/nodes/two-sites.toml", seeds = 2, isolation = "thread")]
#[ignore = "fails, and is run by the tests below"]
fn two_primaries() -> System {
    program("python3 ../../examples/nodes/python/dual_primary.py")
}

#[schism::test(scenario = "tests/nodes/two-sites.toml", seeds = 2)]
#[ignore = "fails, and is run by the tests below"]
fn an_echo_that_is_asked_for_ids() -> System {
    program_for(Service::UniqueIds, "python3 ../../examples/nodes/python/echo.py")
}

#[schism::test(scenario = "tests/nodes/two-sites.toml", seeds = 2)]
#[ignore = "fails, and is run by the tests below"]
fn not_installed() -> System {
    program("no-such-program raft.py")
}

/// Runs one of the failing tests as `cargo test` would, and returns its report.
fn complaint(name: &str, variables: &[(&str, &str)]) -> String {
    let mut process = Command::new(std::env::current_exe().unwrap());
    process.args(["--include-ignored", "--exact", &format!("attribute::{name}")]);
    for variable in ["SEED", "SEEDS", "REPLAY", "SAVE", "HTML", "SHRINK", "JOBS"] {
        process.env_remove(format!("SCHISM_{variable}"));
    }
    let output = process.env_remove("NEXTEST").envs(variables.iter().copied()).output().unwrap();
    assert!(!output.status.success(), "{name} passes");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_failing_program_is_shrunk_and_replayed() {
    let wrong = complaint("two_primaries", &[("SCHISM_SHRINK", "8"), ("SCHISM_HTML", "1")]);
    let after = |label: &str| {
        let line = wrong.lines().find_map(|line| line.strip_prefix(label)).unwrap_or_else(|| panic!("{wrong}"));
        line.trim().to_owned()
    };
    assert!(wrong.contains("two_primaries fails under seed 0 (1 of 2 tried): split_brain"), "{wrong}");
    assert!(after("it takes ").contains(" of 40 operations") && wrong.contains("\n> client "), "{wrong}");
    let page = after("page:    ");
    assert!(std::fs::read_to_string(&page).unwrap().contains("data-verdict=\"violation\""));
    std::fs::remove_file(page).unwrap();
    let command = after("smaller:");
    assert!(command.contains("cargo test -p schism-nodes --test nodes"), "{command}");
    let (name, value) = command.split(' ').next().and_then(|word| word.split_once('=')).unwrap();
    let again = complaint("two_primaries", &[(name, value)]);
    assert!(again.contains(" fails as ") && again.contains("split_brain"), "{again}");
}

#[test]
fn a_program_that_cannot_be_asked_is_told_why() {
    let missing = complaint("not_installed", &[]);
    assert!(missing.contains("n2: there is no program `no-such-program`"), "{missing}");
    let other = complaint("an_echo_that_is_asked_for_ids", &[("SCHISM_SHRINK", "0")]);
    assert!(other.contains("fails under seed 0 (1 of 2 tried): liveness"), "{other}");
}
