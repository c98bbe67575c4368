//! A store that has only `GET` and `SET`, and keeps its data at a fixed path.

use crate::{assert_prints, command, edit, exit, write_files};
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use tempfile::TempDir;

const SYSTEM: &str = r#"version = 1
data_dir = "/var/lib/schism-test/store/"
single_node = true
parameters = { reaction = "error", bug = "none" }
protocol = { kind = "redis", port = 6379, missing_operations = ["cas", "delete"] }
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

pub(super) const RUN: &str = "run outage.toml --system system.toml";

pub(super) fn project() -> TempDir {
    write_files(&[
        ("system.toml", SYSTEM),
        ("outage.toml", SCENARIO),
        ("store.py", include_str!("minimal_store.py")),
    ])
}

/// Returns a project whose system file does not say that the store lacks any operation.
fn project_without_declaration() -> TempDir {
    let dir = project();
    edit(&dir, "system.toml", r#""cas", "delete""#, "");
    dir
}

#[test]
fn operation_that_the_store_turns_out_to_lack_prevents_a_pass() {
    let dir = project_without_declaration();
    // The clients need neither a restart nor many requests to find that out.
    edit(&dir, "outage.toml", "faults =", "# faults =");
    edit(&dir, "outage.toml", "operations = 90", "operations = 24");
    for reaction in [
        "error", "loading", "nil", "ok", "number", "list", "text", "silence", "close",
    ] {
        let run = format!("{RUN}:reaction={reaction}");
        let output = assert_prints(&dir, &run, exit::INCONCLUSIVE, "`missing_operations`");
        assert!(output.contains("clients sent SET instead"), "{output}");
        assert!(output.contains("clients sent GET instead"), "{output}");
    }
}

#[test]
fn store_may_lack_an_operation_that_is_declared_as_missing_or_not_used() {
    assert_prints(&project(), RUN, exit::OK, "not tested cas: the system does not have it");

    let dir = project_without_declaration();
    edit(&dir, "outage.toml", "delete = 1, cas = 1", "cas = 0");
    assert_prints(&dir, RUN, exit::OK, "pass");
}

#[test]
fn operation_is_not_replaced_by_one_that_the_workload_leaves_out() {
    let dir = project();
    edit(&dir, "outage.toml", "delete = 1, cas = 1", "put = 0, cas = 10");
    assert_prints(&dir, RUN, exit::INCONCLUSIVE, "cas was not tested");
}

#[test]
fn listed_operation_is_never_replaced_in_a_pass() {
    let dir = project();
    let script = "script = [{ at_ms = 200, op = 'put k0=1' }, { at_ms = 2500, op = 'delete k0' }]";
    edit(&dir, "outage.toml", "delete = 1, cas = 1", script);
    assert_prints(&dir, RUN, exit::INCONCLUSIVE, "delete was not tested");
}

#[test]
fn expectations_of_the_scenario_and_the_system_file_must_agree() {
    let dir = project();
    let own = "expect.outage = { safety = 'may_break', because = 'It is a cache.' }\nsingle_node";
    edit(&dir, "system.toml", "single_node", own);
    let other = "expect.'system.toml' = { because = 'It syncs.' }\nfaults";
    edit(&dir, "outage.toml", "faults", other);
    assert_prints(&dir, RUN, exit::BAD_INPUT, "expect different results");
}

#[test]
fn delete_without_an_effect_is_not_taken_for_a_missing_command() {
    assert_prints(
        &project_without_declaration(),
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
    // The first process exits at once.
    edit(&dir, "system.toml", "env =", "expected_exits = [3], env =");
    let exit_once = "if not os.path.exists('log'):\n    open('log', 'w')\n    sys.exit(3)\nlog = ";
    edit(&dir, "store.py", "log = ", exit_once);
    assert_prints(&dir, "real outage.toml --system system.toml", exit::OK, "pass");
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
