//! The core commands on the store and adapter in `fake_store.py`.

use super::fake_store::write_store;
use super::{assert_prints, edit};
use crate::exit;
use std::io::Write;
use std::time::Duration;

const SCENARIO: &str = r#"
version = 1
name = "calm"
title = "One server without faults"
sites = [{ name = "here", nodes = 1, clients = 1 }]
timing = { duration_ms = 1500, attempt_timeout_ms = 500 }
workload = { operations = 20, start_ms = 500, keys = 1, get = 1, put = 1, delete = 0, cas = 0 }
"#;

const SYSTEM: &str = "--system store/fake.toml";

fn with_pause_at(at_ms: u64) -> String {
    format!("{SCENARIO}faults = [{{ fault = 'pause', target = '@leader', at_ms = {at_ms}, for_ms = 100 }}]")
}

#[test]
fn correct_store_passes_and_is_deterministic() {
    let dir = write_store("none", "", SCENARIO);
    let output = assert_prints(
        &dir,
        &format!("sweep calm.toml {SYSTEM} --seeds 1 --format json"),
        exit::OK,
        r#""acked":20,"#,
    );
    assert!(output.contains(r#""compared":1"#), "{output}");
    assert!(output.contains(r#""differing":[]"#), "{output}");
}

#[test]
fn broken_store_fails_shrinks_and_replays_until_its_script_changes() {
    let dir = write_store("loses-writes", "", SCENARIO);
    // Lose every write instead of every third.
    edit(&dir, "store/fake_store.py", "and number % 3 == 0", "and True");

    let reproduce = format!("replay failure.toml {SYSTEM}");
    assert_prints(
        &dir,
        &format!("run calm.toml {SYSTEM} --out failure.toml"),
        exit::VIOLATION,
        &reproduce,
    );

    // The recording can be used only with its own system file, which must be named explicitly.
    for command in ["replay", "shrink", "sweep"] {
        assert_prints(
            &dir,
            &format!("{command} failure.toml"),
            exit::USAGE,
            &format!("in that file, pass {SYSTEM}"),
        );
    }
    assert_prints(
        &dir,
        "shrink failure.toml --system raft",
        exit::USAGE,
        "is a recording of store/fake.toml",
    );

    let shrink = format!("shrink failure.toml {SYSTEM} --budget 16 --jobs 1 --out small.toml --format json");
    let shrunk: serde_json::Value = serde_json::from_str(&assert_prints(&dir, &shrink, exit::OK, "")).unwrap();
    assert!(shrunk["operations_after"].as_u64().unwrap() < 10, "{shrunk}");

    let replay = format!("replay small.toml {SYSTEM}");
    assert_prints(&dir, &replay, exit::VIOLATION, "identical: all events");

    // Fix the bug.
    edit(&dir, "store/fake_store.py", "and True", "and False");
    let output = assert_prints(
        &dir,
        &replay,
        exit::OK,
        "store/fake_store.py differs from the recorded file",
    );
    assert!(!output.contains("not deterministic"), "{output}");
    assert_eq!(output.matches("recorded file").count(), 1, "{output}");
}

#[test]
fn log_shows_locks_and_queues_in_their_own_terms() {
    let canaries = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/canaries");
    let dir = write_store(
        "none",
        "",
        &SCENARIO
            .replace("clients = 1", "clients = 3")
            .replace("keys = 1", "keys = 2"),
    );

    for (system, expected) in [
        (
            "lock",
            ["acquire <- n1: true", "acquire <- n1: false", "release <- n1: true"],
        ),
        (
            "queue",
            ["enqueue 1 <- n1: ok", "dequeue <- n1: 1", "dequeue <- n1: null"],
        ),
    ] {
        let log = assert_prints(
            &dir,
            &format!("run calm.toml --system {canaries}/{system}.toml --log"),
            exit::OK,
            "",
        );
        assert!(expected.iter().all(|text| log.contains(text)), "{log}");
        assert!(!log.contains(" k0"), "the log should name no keys: {log}");
    }
}

#[test]
fn expectation_of_the_system_file_applies() {
    let dir = write_store("loses-writes", "", SCENARIO);
    edit(
        &dir,
        "store/fake.toml",
        "[protocol]",
        "expect.calm = { safety = 'violated', because = 'A bug.' }\n[protocol]",
    );

    assert_prints(
        &dir,
        "compare calm.toml --systems store/fake.toml",
        exit::OK,
        "safety violation, as expected",
    );
}

#[test]
fn fault_finds_the_leader_once_the_cluster_is_ready() {
    let run = format!("run calm.toml {SYSTEM}");
    let dir = write_store("loses-writes", "", &with_pause_at(1000));
    assert_prints(&dir, &run, exit::VIOLATION, "1 pause");

    std::fs::write(dir.path().join("calm.toml"), with_pause_at(10)).unwrap();
    assert_prints(&dir, &run, exit::VIOLATION, "1 pause");

    edit(&dir, "store/fake_store.py", r#""ready": True"#, r#""ready": False"#);
    assert_prints(
        &dir,
        &run,
        exit::HARNESS,
        "did not become ready within 60 s: n1: it reports that it is not ready",
    );
}

#[test]
fn status_that_takes_seconds_is_accepted() {
    let dir = write_store("none", "", SCENARIO);
    edit(
        &dir,
        "store/fake_store.py",
        "return self.server.status()",
        "return time.sleep(3) or self.server.status()",
    );
    assert_prints(&dir, &format!("run calm.toml {SYSTEM} --log"), exit::OK, "leader");
}

#[test]
fn limit_of_the_simulator_stops_every_command_without_a_verdict() {
    let dir = write_store("none", "import signal; signal.raise_signal(signal.SIGTSTP)", SCENARIO);
    for command in ["run", "shrink", "sweep --seeds 2"] {
        let output = assert_prints(
            &dir,
            &format!("{command} calm.toml {SYSTEM}"),
            exit::HARNESS,
            "does not support job control",
        );
        assert_eq!(output.matches("cannot simulate").count(), 1, "{output}");
    }

    assert_prints(
        &dir,
        &format!("sweep calm.toml {SYSTEM}"),
        exit::HARNESS,
        "giving up after 20 seeds",
    );
}

#[test]
fn runs_that_differ_are_a_limit() {
    let prelude = "import xmlrpc.client as rpc; rpc.Transport.user_agent = str(len(open(__file__ + '.log').read()))";
    let dir = write_store("none", prelude, SCENARIO);
    let mut log = std::fs::File::create(dir.path().join("store/fake_store.py.log")).unwrap();

    let sweep = format!("sweep calm.toml {SYSTEM} --seeds 1");
    std::thread::scope(|scope| {
        let sweep = scope.spawn(|| assert_prints(&dir, &sweep, exit::HARNESS, "two runs differ, which is a limit"));
        // The messages contain the length of a file that keeps growing.
        while !sweep.is_finished() {
            log.write_all(b".").unwrap();
            std::thread::sleep(Duration::from_millis(1));
        }
    });
}

#[test]
fn system_that_does_not_work_is_an_error() {
    let run = format!("run calm.toml {SYSTEM}");
    let longer_scenario = SCENARIO.replace("duration_ms = 1500", "duration_ms = 3000");
    for (bug, prelude, message) in [
        (
            "cannot-start",
            "",
            "n1 could not start: `python3` ended with exit status: 1; its last output: the log is corrupt",
        ),
        (
            "none",
            // When started without arguments, the script imports a missing module.
            "import sys; sys.argv[1:] or __import__('fake')",
            "dependencies with: pip install fake-client==1.0",
        ),
        (
            "none",
            "import os, sys; sys.argv[1:] or os.mkfifo('/tmp/pipe')",
            "the simulator refused mknod",
        ),
        ("hangs", "", "did not respond to \"ping\""),
    ] {
        let dir = write_store(bug, prelude, &longer_scenario);
        assert_prints(&dir, &run, exit::HARNESS, message);
    }
}

#[test]
fn single_server_rejects_scenarios_with_several_nodes() {
    let dir = write_store("none", "", SCENARIO);
    assert_prints(
        &dir,
        &format!("run split-brain {SYSTEM}"),
        exit::BAD_INPUT,
        "is a single server",
    );
    assert_prints(
        &dir,
        &format!("sweep service --enumerate nodes=2 {SYSTEM}"),
        exit::BAD_INPUT,
        "is a single server",
    );
}

#[test]
fn missing_program_and_unknown_field_are_errors() {
    let run = format!("run calm.toml {SYSTEM}");
    let dir = write_store("none", "", SCENARIO);

    edit(
        &dir,
        "store/fake.toml",
        r#"{ command = ["python3""#,
        r#"{ command = ["absent""#,
    );
    assert_prints(
        &dir,
        &run,
        exit::HARNESS,
        "program `absent` not found or not executable; to install it: install python3",
    );

    edit(&dir, "store/fake.toml", "title", "titel");
    assert_prints(
        &dir,
        &run,
        exit::BAD_INPUT,
        "error: store/fake.toml:4:1: unknown field `titel`",
    );
}

#[test]
fn operations_that_the_adapter_lacks_are_replaced() {
    let dir = write_store(
        "none",
        "",
        &SCENARIO.replace("delete = 0, cas = 0", "delete = 1, cas = 1"),
    );
    let run = format!("run calm.toml {SYSTEM} --log");

    let log = assert_prints(&dir, &run, exit::OK, " delete k0");
    assert!(log.contains(" cas k0"), "{log}");

    edit(&dir, "store/fake_store.py", "def cas(", "def unused(");
    let log = assert_prints(&dir, &run, exit::OK, " delete k0");
    assert!(!log.contains(" cas k0"), "{log}");
}

#[test]
fn read_without_a_value_is_an_error_of_the_adapter() {
    let dir = write_store("none", "", SCENARIO);
    let omit_values = "import schism_adapter
    handle = schism_adapter._Server.handle
    schism_adapter._Server.handle = lambda self, request: {} if request['f'] == 'get' else handle(self, request)
    serve(Client, Client)";
    edit(&dir, "store/fake_store.py", "serve(Client, Client)", omit_values);

    assert_prints(
        &dir,
        &format!("run calm.toml {SYSTEM}"),
        exit::HARNESS,
        "responded `ok` without a valid `value`",
    );
}
