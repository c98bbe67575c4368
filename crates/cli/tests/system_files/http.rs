//! The HTTP client, parameters and files, with the store in `http_store.py`.

use super::{assert_prints, edit, write_files};
use crate::exit;
use schism_scenario::ScenarioError;
use schism_system_file::SystemFile;
use tempfile::TempDir;

const SCENARIO: &str = r#"
version = 1
name = "calm"
title = "Two nodes without faults"
sites = [{ name = "here", nodes = 2, clients = 3 }]
timing = { duration_ms = 2500, attempt_timeout_ms = 500, heartbeat_ms = 50, election_min_ms = 200, election_max_ms = 300 }
workload = { operations = 80, start_ms = 300, keys = 2, get = 4, put = 2, delete = 1, cas = 3 }
"#;

const SYSTEM: &str = "store/http_store.toml";

/// Creates a directory with the scenario in `calm.toml` and the store in `store/`.
fn write_store() -> TempDir {
    let server = include_str!("http_store.py");
    let system = include_str!("http_store.toml");
    write_files(&[
        ("calm.toml", SCENARIO),
        ("store/http_store.py", server),
        (SYSTEM, system),
    ])
}

#[track_caller]
fn assert_run(dir: &TempDir, options: &str, code: i32, expected: &str) {
    assert_prints(
        dir,
        &format!("run calm.toml --system {SYSTEM} {options}"),
        code,
        expected,
    );
}

#[test]
fn correct_store_passes_with_redirects_and_is_deterministic() {
    let sweep = format!("sweep calm.toml --system {SYSTEM} --seeds 1 --format json");
    let output = assert_prints(&write_store(), &sweep, exit::OK, r#""failed":0,"unknown":0,"#);
    assert!(output.contains(r#""compared":1"#), "{output}");
    assert!(output.contains(r#""differing":[]"#), "{output}");
}

#[test]
fn wrong_responses_are_violations() {
    let dir = write_store();
    assert_run(&dir, "--set bug=blind-cas", exit::VIOLATION, "linearizability");
    assert_run(
        &dir,
        "--set bug=garbage",
        exit::VIOLATION,
        r#"{"value": "garbage"}}`, which no client wrote"#,
    );
}

#[test]
fn request_sends_its_own_headers_with_those_of_the_protocol() {
    let dir = write_store();
    edit(
        &dir,
        SYSTEM,
        r#""expected": {expected}, "value": {value}}'"#,
        r#""value": {value}}', headers = { If-Match = '"{expected}"' }"#,
    );
    assert_run(&dir, "", exit::OK, "pass");
    // The bug has an effect only on a compare-and-set that has the protocol's token.
    assert_run(&dir, "--set bug=blind-cas", exit::VIOLATION, "linearizability");
}

#[test]
fn only_a_listed_status_is_definite() {
    let dir = write_store();
    assert_run(&dir, "--set bug=error-after-write", exit::OK, "pass");

    edit(&dir, SYSTEM, "headers", "refused = [500]\nheaders");
    assert_run(
        &dir,
        "--set bug=error-after-write",
        exit::VIOLATION,
        "remove its response from `refused`",
    );
}

#[test]
fn accepted_write_has_an_unknown_outcome_unless_its_status_is_listed() {
    let dir = write_store();
    assert_run(&dir, "--set bug=accepts-and-drops", exit::OK, "pass");

    edit(&dir, SYSTEM, "put = {", "put = { ok = [200, 202],");
    assert_run(&dir, "--set bug=accepts-and-drops", exit::VIOLATION, "linearizability");
}

#[test]
fn redirect_refuses_a_write_only_if_it_sends_it_to_another_node() {
    let dir = write_store();
    let bug = "--set bug=found-after-write";
    // The follower responds with 301, and the leader with 302 to some writes that it has applied.
    assert_run(&dir, &format!("{bug} --log"), exit::OK, "<- n2: refused (try n1)");

    edit(&dir, SYSTEM, "headers", "refused = [302]\nheaders");
    assert_run(&dir, bug, exit::VIOLATION, "violation");
}

#[test]
fn late_refusal_is_not_hidden_by_a_retry() {
    let dir = write_store();
    let bug = "--set bug=late-error-after-put";
    edit(&dir, SYSTEM, "headers", "refused = [500]\nheaders");
    // No other client can read the value before the retry has succeeded.
    edit(&dir, "calm.toml", "clients = 3", "clients = 1");
    assert_run(&dir, bug, exit::OK, "pass");

    edit(&dir, "calm.toml", "duration_ms", "late_refusal_ms = 300, duration_ms");
    assert_run(&dir, bug, exit::OK, "pass");

    edit(&dir, "calm.toml", "late_refusal_ms = 300", "late_refusal_ms = 50");
    assert_run(&dir, bug, exit::VIOLATION, "violation");
}

#[test]
fn requests_that_do_not_fit_the_store_are_explained() {
    let dir = write_store();
    assert_run(
        &dir,
        "--set token=wrong",
        exit::HARNESS,
        r#"/get returned 401 Unauthorized with the body `{"error": "no token"}`"#,
    );

    // The edits accumulate. First, the pointer to the value in a response is wrong.
    edit(&dir, SYSTEM, "/item/value", "/item/typo");
    assert_run(&dir, "", exit::HARNESS, "which has no field `/item/typo`");

    // If that field is optional, every key appears to be absent.
    edit(&dir, SYSTEM, r#"typo""#, r#"typo", optional = true"#);
    assert_run(
        &dir,
        "",
        exit::VIOLATION,
        "the description of the system may be at fault",
    );

    // The pointer is missing.
    edit(&dir, SYSTEM, r#", value = "/item/typo", optional = true"#, "");
    assert_run(&dir, "", exit::HARNESS, "`get` needs a JSON pointer");

    // The port is wrong.
    edit(&dir, SYSTEM, "{node}/", "{node}:81/");
    assert_run(&dir, "", exit::HARNESS, ":81/get failed: ");

    // The command names the script without an interpreter.
    edit(&dir, SYSTEM, r#""python3", "-I", "-S", "#, "");
    assert_run(&dir, "", exit::BAD_INPUT, "write `./http_store.py`");

    // The command is a string.
    edit(
        &dir,
        SYSTEM,
        r#"["http_store.py", "{address}", "{first}"]"#,
        r#""./server -v""#,
    );
    assert_run(&dir, "", exit::BAD_INPUT, "write a list, such as command = ");
}

#[test]
fn files_are_written_only_before_the_first_start_on_a_disk() {
    let dir = write_store();
    let add_fault = |fault| {
        let faults = format!("faults = [{{ {fault}, target = 'n1', at_ms = 1200, for_ms = 100 }}]");
        std::fs::write(dir.path().join("calm.toml"), format!("{SCENARIO}{faults}")).unwrap();
    };

    add_fault("fault = 'crash'");
    assert_run(&dir, "", exit::OK, "pass");

    // Without its file, the server would never start again.
    add_fault("fault = 'wipe'");
    assert_prints(
        &dir,
        &format!("run calm.toml --system {SYSTEM} --format json"),
        exit::VIOLATION,
        r#""liveness":"ok""#,
    );
}

#[test]
fn parameters_are_part_of_the_name_in_every_command() {
    let dir = write_store();
    let broken = format!("{SYSTEM}:bug=blind-cas");
    assert_run(
        &dir,
        "--set bug=blind-cas --out failure.toml",
        exit::VIOLATION,
        &format!("replay failure.toml --system '{broken}'"),
    );
    assert_prints(
        &dir,
        &format!("replay failure.toml --system {SYSTEM} --set bug=blind-cas"),
        exit::VIOLATION,
        "identical",
    );
    assert_prints(
        &dir,
        &format!("replay failure.toml --system {SYSTEM}"),
        exit::OK,
        "pass",
    );

    assert_prints(
        &dir,
        &format!("sweep calm.toml --system {SYSTEM} --set bug=blind-cas --seeds 1"),
        exit::VIOLATION,
        &broken,
    );
    assert_prints(
        &dir,
        &format!("compare calm.toml --systems raft,{SYSTEM},{broken}"),
        exit::VIOLATION,
        "linearizable yes yes no",
    );
    assert_prints(
        &dir,
        &format!("fuzz calm.toml --system {broken} --until-failure --jobs 1"),
        exit::VIOLATION,
        "seed 0: ",
    );
}

#[test]
fn invalid_parameters_are_rejected() {
    let dir = write_store();
    assert_run(&dir, "--set bugs=garbage", exit::BAD_INPUT, "did you mean `bug`?");
    assert_run(&dir, "--set bug", exit::USAGE, "expected NAME=VALUE");
    assert_prints(
        &dir,
        "run calm.toml --system raft --set bug=garbage",
        exit::USAGE,
        "only a system file has parameters",
    );
}

#[test]
fn fuzzer_stops_at_a_program_that_cannot_start() {
    let dir = write_store();
    edit(&dir, SYSTEM, "http_store.py", "absent.py");
    let output = assert_prints(
        &dir,
        &format!("fuzz --system {SYSTEM}"),
        exit::HARNESS,
        "can't open file",
    );
    assert_eq!(output.matches("could not start").count(), 1, "{output}");
}

/// The example of the guide, from `cargo test`.
#[schism::test(seeds = 2)]
fn replicated_python_store_is_linearizable() -> Result<SystemFile, ScenarioError> {
    SystemFile::load("../../examples/python-kv/system.toml")
}
