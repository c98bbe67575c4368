//! Evidence that must not be overlooked, and failures that must not be blamed on the store in `verdicts.py`.

use super::{assert_prints, edit, exit, write_files};
use tempfile::TempDir;

const SYSTEM: &str = r#"
version = 1
parameters = { mode = "correct" }

[[process]]
command = ["python3", "-S", "verdicts.py", "{mode}", "{address}"]

[protocol]
kind = "http"
get = { url = "http://{address}/{key}" }
put = { url = "http://{address}/{key}={value}", body = "" }
refused = [503]
"#;

/// Creates a directory with the store, and a scenario with the given faults.
pub(super) fn write_store(faults: &str) -> TempDir {
    let scenario = format!(
        r#"version = 1
        name = "short"
        title = "Three nodes"
        sites = [{{ name = "here", nodes = 3, clients = 3 }}]
        timing = {{ duration_ms = 3000, attempt_timeout_ms = 400, heartbeat_ms = 50, election_min_ms = 200, election_max_ms = 300 }}
        workload = {{ operations = 90, start_ms = 0, keys = 2, get = 1, put = 30, cas = 0 }}
        faults = [{faults}]"#
    );
    write_files(&[
        ("short.toml", &scenario),
        ("store.toml", SYSTEM),
        ("verdicts.py", include_str!("verdicts.py")),
    ])
}

#[track_caller]
pub(super) fn assert_run(dir: &TempDir, mode: &str, code: i32, expected: &str) -> String {
    assert_prints(
        dir,
        &format!("run short.toml --system store.toml --set mode={mode}"),
        code,
        expected,
    )
}

#[test]
fn scenario_starts_when_the_cluster_is_ready() {
    let dir = write_store("");
    assert_run(&dir, "slow-start", 0, "90 in all: 90 served");
    assert_run(&dir, "never-ready", 70, "on n1: waiting for a licence");

    edit(&dir, "store.toml", "version = 1", "version = 1\nwarm_up = false");
    assert_run(&dir, "never-ready", 1, "violated liveness");
}

#[test]
fn exit_and_crash_of_a_child_fail_the_run_unless_they_are_expected() {
    let dir = write_store("");
    edit(&dir, "short.toml", "get = 1,", "get = 0,");
    assert_run(&dir, "exit", 1, "add 3 to `expected_exits`");

    edit(&dir, "store.toml", "[protocol]", "expected_exits = [3]\n[protocol]");
    assert_run(&dir, "exit", 0, "exit n1 at");
    assert_run(&dir, "child-crash", 1, "SIGABRT");
    assert_run(&dir, "child-exception", 1, "ZeroDivisionError");
    assert_run(&dir, "failed-helper", 0, "held");
}

#[test]
fn exit_code_127_means_a_missing_command_only_if_the_output_says_so() {
    let dir = write_store("");
    edit(&dir, "short.toml", "get = 1,", "get = 0,");
    edit(&dir, "verdicts.py", "sys.exit(3)", "sys.exit(127)");
    assert_run(&dir, "exit", 1, "add 127 to `expected_exits`");

    edit(
        &dir,
        "verdicts.py",
        "sys.exit(127)",
        "os.execlp('sh', 'sh', '-c', 'missing-command')",
    );
    assert_run(&dir, "exit", 70, "could not start");
}

#[test]
fn report_of_a_pass_lists_the_refused_calls() {
    let dir = write_store("");
    edit(
        &dir,
        "verdicts.py",
        "log.seek(0)",
        "log.seek(0)\nos.system('mkfifo pipe')",
    );
    assert_run(&dir, "correct", 0, "simulator refused mknod");
}

/// Creates a directory with a store whose members can change, and a scenario that removes n3 and adds it again.
fn write_store_with_removal(other_faults: &str) -> TempDir {
    let removal = "{ fault = 'membership', voters = ['n1', 'n2'], at_ms = 100, for_ms = 400 }";
    let dir = write_store(&format!("{removal}, {other_faults}"));

    let commands = "[commands]\nremove_member.command = ['true']\nadd_member.command = ['sleep', '0']\n[protocol]";
    edit(&dir, "store.toml", "[protocol]", commands);
    edit(&dir, "short.toml", "get = 1,", "get = 30,");
    dir
}

#[test]
fn removal_explains_an_exit_only_until_the_node_has_joined_again() {
    let dir = write_store_with_removal("");
    assert_run(&dir, "exit-after-2", 1, "no fault explains it");

    edit(&dir, "store.toml", "'0'", "'2'");
    assert_run(&dir, "exit-after-2", 0, "exit n3 at");
}

#[test]
fn fault_after_the_node_has_joined_does_not_make_its_removal_explain_an_exit() {
    let dir = write_store_with_removal("{ fault = 'crash', target = 'n2', at_ms = 2000, for_ms = 100 }");
    assert_run(&dir, "exit-after-2", 1, "no fault explains it");
}

#[test]
fn wipe_or_interrupted_join_explains_an_exit_only_for_the_recovery_time() {
    let wiped = write_store("{ fault = 'wipe', target = 'n3', at_ms = 100, for_ms = 400 }");
    edit(&wiped, "short.toml", "get = 1,", "get = 30,");
    let interrupted = write_store_with_removal("{ fault = 'crash', target = 'n2', at_ms = 600, for_ms = 100 }");

    for dir in [wiped, interrupted] {
        edit(&dir, "short.toml", "duration_ms = 3000", "duration_ms = 10000");
        assert_run(&dir, "exit-after-2", 0, "exit n3 at");
        assert_run(&dir, "exit-after-8", 1, "no fault explains it");
    }
}

#[test]
fn failed_write_counts_as_a_fault_although_the_store_never_syncs() {
    let dir = write_store("{ fault = 'full_disk', target = 'n1', at_ms = 1000, for_ms = 400 }");
    edit(&dir, "short.toml", "get = 1,", "get = 30,");
    assert_run(&dir, "correct", 0, "fault_coverage");
}

#[test]
fn ignored_sync_explains_no_exit_without_a_power_loss() {
    let dir = write_store("{ fault = 'lost_sync', target = 'n3', at_ms = 100, for_ms = 400 }");
    assert_run(&dir, "exit-after-2", 1, "no fault explains it");
}

#[test]
fn every_node_must_respond_after_the_faults() {
    let dir = write_store("{ fault = 'crash', target = 'n2', at_ms = 1000, for_ms = 100 }");
    edit(&dir, "short.toml", "get = 1,", "get = 30,");
    assert_run(&dir, "correct", 0, "not observable convergence");
    assert_run(&dir, "dead", 1, "n2 does not serve");
    assert_run(&dir, "refused-call", 70, "the simulator refused copy_file_range");
}

#[test]
fn every_kind_of_write_must_succeed_again() {
    let dir = write_store("{ fault = 'crash', target = 'n1', at_ms = 1000, for_ms = 100 }");
    edit(&dir, "short.toml", "get = 1,", "get = 30, delete = 30,");
    edit(
        &dir,
        "store.toml",
        "refused",
        "delete = { url = 'http://{address}/{key}' }\nrefused",
    );

    assert_run(&dir, "correct", 0, "held");
    assert_run(&dir, "no-deletes", 1, "no delete that is sent to it succeeds");
    assert_run(&dir, "unreadable-key", 1, "violated liveness");
}

#[test]
fn node_that_served_only_reads_or_writes_must_have_a_role_again() {
    let dir = write_store("{ fault = 'crash', target = 'n3', at_ms = 1000, for_ms = 100 }");
    std::fs::write(dir.path().join("verdicts.py"), include_str!("split_roles.py")).unwrap();
    edit(&dir, "short.toml", "get = 1,", "get = 30,");
    edit(&dir, "store.toml", "[503]", "[307, 503]");

    for mode in ["same", "redirects", "PUT"] {
        assert_run(&dir, mode, 0, "held");
    }
    assert_run(&dir, "nothing", 1, "it acknowledged reads before");
}

#[test]
fn stop_lets_a_program_shut_down_until_the_fault_ends() {
    let dir = write_store("{ fault = 'stop', target = 'n1', at_ms = 1000, for_ms = 500 }");
    edit(&dir, "short.toml", "get = 1, put = 30", "get = 30, put = 5");
    assert_run(&dir, "correct", 0, "during stop at 1 s");
    assert_run(&dir, "flush-on-stop", 0, "during stop at 1 s");
    assert_run(&dir, "abort-on-stop", 1, "SIGABRT");

    edit(&dir, "short.toml", "for_ms = 500", "for_ms = 50");
    assert_run(&dir, "flush-on-stop", 1, "lost_write");
}

#[test]
fn majority_must_serve_under_a_fault_that_never_ends() {
    let dir = write_store("{ fault = 'crash', target = 'n1', at_ms = 2500 }");
    edit(&dir, "short.toml", "get = 1,", "get = 30,");
    assert_run(&dir, "correct", 1, "although they could reach a connected majority");

    edit(&dir, "store.toml", "version = 1", "version = 1\nfailover = false");
    assert_run(&dir, "correct", 0, "the system does not promise failover");
}

#[test]
fn split_brain_is_certified_without_roles() {
    let dir = write_store("");
    assert_run(&dir, "independent", 1, "neither knew of the other's operation");

    let output = assert_run(&dir, "forgetful", 1, "linearizability");
    assert!(!output.contains("neither knew"));
}

#[test]
fn warm_up_tries_a_node_that_starts_late() {
    assert_run(
        &write_store(""),
        "late-second-owner",
        1,
        "GET http://10.0.0.3/k0 returned 404",
    );
}

#[test]
fn system_file_and_its_programs_are_protected_from_mistakes() {
    let dir = write_store("");
    assert_run(&dir, "correct --html verdicts.py", 64, "would overwrite");

    edit(
        &dir,
        "store.toml",
        "version = 1",
        "version = 1\nexpect.short.availability = [{ site = 'here', at_least = 7.0 }]",
    );
    assert_run(&dir, "correct", 65, "store.toml:3:");
}

#[test]
fn minimized_exit_is_saved_as_a_regression() {
    let dir = write_store("");
    assert_prints(
        &dir,
        "shrink short.toml --system store.toml --set mode=exit-after-1 --budget 1 --jobs 1 --save",
        0,
        "sims/regressions",
    );

    let replay = "replay sims/regressions --system store.toml:mode=exit-after-1 --format json";
    assert_prints(&dir, replay, 1, r#""result":"identical""#);
}

#[test]
fn unsupported_cluster_size_is_invalid_input() {
    let dir = write_store("");
    edit(&dir, "store.toml", "version = 1", "version = 1\nsingle_node = true");

    assert_prints(
        &dir,
        "sweep service --enumerate nodes=2 --system store.toml",
        65,
        "is a single server",
    );
}

#[test]
fn sweep_continues_after_a_seed_reaches_a_limit_of_the_simulator() {
    let dir = write_store("");
    edit(&dir, "short.toml", "nodes = 3", "nodes = 1");
    edit(&dir, "short.toml", "get = 1,", "get = 30,");
    // Job control is not simulated. Of the two seeds, only the first uses it.
    edit(
        &dir,
        "verdicts.py",
        "log.seek(0)",
        "log.seek(0)\nif os.urandom(1)[0] % 2: os.system('kill -TSTP $$')",
    );

    for (mode, code) in [("correct", 70), ("forgetful", 1)] {
        let sweep = format!("sweep short.toml --system store.toml --set mode={mode} --seeds 1..3 --jobs 1");
        let output = assert_prints(&dir, &format!("{sweep} --format json"), code, r#""no_verdict":1,"#);
        assert!(output.contains(r#""seeds":2,"#), "{output}");
    }
}

#[test]
fn system_file_declares_the_names_of_its_roles() {
    let system =
        include_str!("../canaries/redis.toml").replace("failover", "role_names = 'primary_and_backup'\nfailover");
    let scenario = "version = 1
        name = 'calm'
        title = 'No faults'
        sites = [{ name = 'dc', nodes = 2, clients = 1 }]
        timing = { duration_ms = 2000 }
        workload = { operations = 10, start_ms = 100 }";
    let dir = write_files(&[
        ("calm.toml", scenario),
        ("system.toml", &system),
        ("adapter.py", include_str!("../canaries/adapter.py")),
        ("server.py", include_str!("../canaries/server.py")),
        ("store.py", include_str!("../canaries/store.py")),
    ]);

    assert_prints(
        &dir,
        "run calm.toml --system system.toml --timeline",
        exit::OK,
        "(P primary . backup)",
    );
}
