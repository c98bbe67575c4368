//! Tests of external programs under `#[schism::test]`. Tests that are expected to fail are marked `#[ignore]`, and
//! other tests run them as subprocesses.

use schism::node_program::{NodeService, System, program, program_with_service};
use std::process::Command;

#[schism::test(scenario = "tests/nodes/two-sites.toml", seeds = 2)]
fn single_primary_passes() -> System {
    program("python3 ../../examples/course/solutions/primary.py")
}

#[schism::test(scenario = "tests/nodes/two-sites.toml", seeds = 2, isolation = "thread")]
#[ignore = "expected to fail; run by the tests below"]
fn dual_primary() -> System {
    program("python3 ../../examples/nodes/python/dual_primary.py")
}

#[schism::test(scenario = "tests/nodes/two-sites.toml", seeds = 2)]
#[ignore = "expected to fail; run by the tests below"]
fn echo_as_unique_ids() -> System {
    program_with_service(NodeService::UniqueIds, "python3 ../../examples/nodes/python/echo.py")
}

#[schism::test(scenario = "tests/nodes/two-sites.toml", seeds = 2)]
#[ignore = "expected to fail; run by the tests below"]
fn not_installed() -> System {
    program("no-such-program raft.py")
}

/// Runs one of the failing tests as `cargo test` would, and returns its report.
fn failure_report(name: &str, variables: &[(&str, &str)]) -> String {
    let mut process = Command::new(std::env::current_exe().unwrap());
    process.args(["--include-ignored", "--exact", &format!("test_attribute::{name}")]);
    for variable in ["SEED", "SEEDS", "REPLAY", "SAVE", "HTML", "SHRINK", "JOBS"] {
        process.env_remove(format!("SCHISM_{variable}"));
    }

    let output = process
        .env_remove("NEXTEST")
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    assert!(!output.status.success(), "{name} passed unexpectedly");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn failing_program_is_shrunk_and_replayed() {
    let report = failure_report("dual_primary", &[("SCHISM_SHRINK", "8"), ("SCHISM_HTML", "1")]);
    let value_after = |label: &str| {
        let line = report
            .lines()
            .find_map(|line| line.strip_prefix(label))
            .unwrap_or_else(|| panic!("{report}"));
        line.trim().to_owned()
    };

    assert!(
        report.contains("dual_primary failed with seed 0 (1 of 2): split_brain"),
        "{report}"
    );
    assert!(value_after("minimized to ").contains(" of 40 operations"), "{report}");
    assert!(report.contains("\n> client "), "{report}");

    let html_path = value_after("report:    ");
    let html = std::fs::read_to_string(&html_path).unwrap();
    assert!(html.contains("data-verdict=\"violation\""));
    std::fs::remove_file(html_path).unwrap();

    let command = value_after("minimized:");
    assert!(
        command.contains("cargo test -p schism-system-tests --test nodes"),
        "{command}"
    );

    // The command starts with the environment variable that selects the replay.
    let variable = command.split(' ').next().and_then(|word| word.split_once('=')).unwrap();
    let replayed = failure_report("dual_primary", &[variable]);
    assert!(replayed.contains(" failed on replay of "), "{replayed}");
    assert!(replayed.contains("split_brain"), "{replayed}");
}

#[test]
fn unusable_program_is_reported_with_the_reason() {
    let missing = failure_report("not_installed", &[]).replace('\n', " ");
    assert!(missing.contains("n2: program `no-such-program` not found"), "{missing}");

    let wrong_service = failure_report("echo_as_unique_ids", &[("SCHISM_SHRINK", "0")]);
    assert!(
        wrong_service.contains("failed with seed 0 (1 of 2): liveness"),
        "{wrong_service}"
    );
}
