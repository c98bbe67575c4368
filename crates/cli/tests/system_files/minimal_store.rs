//! A store that has only `GET` and `SET`, and keeps its data at a fixed path.

use crate::{assert_prints, command, edit, exit, write_files};
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use tempfile::TempDir;

const SYSTEM: &str = r#"version = 1
data_dir = "/var/lib/schism-test/store/"
single_node = true
parameters = { reaction = "error", bug = "none" }
protocol = { kind = "redis", port = 6379 }
process = [{ command = ["python3", "-S", "store.py", "{reaction}", "{bug}"], env = { DATA = "{data}" } }]
"#;

const SCENARIO: &str = r#"version = 1
name = "outage"
title = "One outage"
sites = [{ name = "local", nodes = 1, clients = 3 }]
timing = { duration_ms = 3000 }
workload = { operations = 90, start_ms = 100, keys = 6, delete = 1, cas = 1 }
faults = [{ fault = "power_loss", target = "n1", at_ms = 1500, for_ms = 200 }]
"#;

const RUN: &str = "run outage.toml --system system.toml";

fn project() -> TempDir {
    write_files(&[
        ("system.toml", SYSTEM),
        ("outage.toml", SCENARIO),
        ("store.py", include_str!("minimal_store.py")),
    ])
}

#[test]
fn any_reaction_to_other_commands_passes_and_is_reported() {
    let dir = project();
    for reaction in [
        "error", "loading", "nil", "ok", "number", "list", "text", "silence", "close",
    ] {
        let output = assert_prints(
            &dir,
            &format!("{RUN}:reaction={reaction}"),
            exit::OK,
            "not tested roles:",
        );
        assert!(output.contains("cas: clients sent SET instead"), "{output}");
        assert!(output.contains("delete: clients sent GET instead"), "{output}");
    }
    assert_prints(
        &dir,
        "sweep outage.toml --system system.toml --seeds 2",
        exit::OK,
        "not tested cas:",
    );
}

#[test]
fn delete_without_an_effect_is_not_taken_for_a_missing_command() {
    assert_prints(
        &project(),
        &format!("{RUN}:bug=no-delete"),
        exit::VIOLATION,
        "linearizability",
    );
}

#[test]
fn missing_sync_at_a_fixed_path_is_found_and_replayed() {
    let dir = project();
    assert_prints(
        &dir,
        &format!("{RUN}:bug=no-sync --out lost.toml"),
        exit::VIOLATION,
        "lost",
    );
    assert_prints(
        &dir,
        "replay lost.toml --system system.toml:bug=no-sync",
        exit::VIOLATION,
        "identical",
    );
}

#[test]
fn unusable_data_path_is_rejected_with_its_line() {
    for (path, problem) in [
        ("data", "must be an absolute path"),
        ("/var/../etc", "must be an absolute path"),
        ("/data/{node}", "cannot have placeholders"),
        ("/", "would hide /bin"),
        ("/usr/.", "would hide /usr/bin"),
        ("/proc/store", "cannot be in /proc"),
    ] {
        let dir = project();
        edit(&dir, "system.toml", "/var/lib/schism-test/store/", path);
        let output = assert_prints(&dir, RUN, exit::BAD_INPUT, problem);
        assert!(output.contains("system.toml:2"), "{output}");
    }
}

#[test]
#[ignore = "needs user namespaces and /dev/net/tun"]
fn store_runs_on_the_wall_clock() {
    let dir = project();
    edit(&dir, "outage.toml", "power_loss", "crash");
    assert_prints(
        &dir,
        "real outage.toml --system system.toml",
        exit::OK,
        "not tested cas:",
    );
}

#[test]
fn slow_warm_up_in_a_sweep_says_what_it_is_waiting_for() {
    let dir = project();
    let never_listens = "import time\nwhile True:\n    sum(range(10**6))\n    time.sleep(0.001)\n";
    std::fs::write(dir.path().join("store.py"), never_listens).unwrap();

    let mut sweep = command(&dir, "sweep service --system system.toml --seeds 1");
    let mut sweep = sweep.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let stderr = BufReader::new(sweep.stderr.take().unwrap());
    let mut missing = vec!["waiting for the run that measures the latency", "waiting for n1: it "];
    for line in stderr.lines().map(Result::unwrap) {
        missing.retain(|text| !line.contains(text));
        if missing.is_empty() {
            break;
        }
    }
    sweep.kill().unwrap();
    sweep.wait().unwrap();

    assert!(missing.is_empty(), "{missing:?}");
}
