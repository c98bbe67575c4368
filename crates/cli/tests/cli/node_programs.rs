//! Tests of the commands on external programs as nodes. They need Python.

#[cfg(target_os = "linux")]
mod process_lifecycle;

use super::test_dir::{CommandOutput, TestDir, assert_contains, collapse_whitespace};
use crate::exit;
use schism_scenario::Recording;

const THREE_NODES: &str = include_str!("../../../system-tests/tests/nodes/three-nodes.toml");
const PARTITION: &str = include_str!("../../../system-tests/tests/nodes/partition.toml");

fn example_path(file: &str) -> String {
    format!("{}/../../examples/nodes/{file}", env!("CARGO_MANIFEST_DIR"))
}

/// Runs a command for `system`, asserts its exit code, and returns its output as one line.
fn run_with_system(dir: &TestDir, arguments: &str, system: &str, exit_code: i32) -> String {
    let CommandOutput { code, out, err } = dir
        .command(arguments)
        .args(["--system", system])
        .output()
        .unwrap()
        .into();
    assert_eq!(code, exit_code, "{arguments} --system {system}: {out}{err}");
    collapse_whitespace(&format!("{out} {err}"))
}

/// Only key-value histories can be exported. For other services, the reads and writes in the history are just
/// placeholders for the real requests.
#[test]
fn only_key_value_histories_can_be_exported() {
    let dir = TestDir::new();
    dir.write("nodes.toml", THREE_NODES);
    let export = |service: &str, file: &str, format: &str, exit_code| {
        let system = format!("{service}:python3 '{}'", example_path(file));
        run_with_system(
            &dir,
            &format!("export nodes.toml --seed 1 --to {format} --out history"),
            &system,
            exit_code,
        )
    };

    export("nodes", "../course/solutions/snapshots.py", "jepsen", exit::OK);
    dir.run_expecting(exit::OK, "check history");

    for format in ["jepsen", "json", "porcupine"] {
        let error = export("nodes/echo", "python/echo.py", format, exit::USAGE);
        assert!(error.contains("is not a key-value store"), "{format}: {error}");
    }
    export("nodes/echo", "python/echo.py", "perfetto", exit::OK);
}

#[test]
fn unsupported_workload_is_a_usage_error_that_mentions_maelstrom() {
    for workload in ["kafka", "txn-list-append", "txn-rw-register"] {
        let error = run_with_system(
            &TestDir::new(),
            "run chaos",
            &format!("nodes/{workload}:true"),
            exit::USAGE,
        );
        assert!(error.contains("Maelstrom"), "{workload}: {error}");
    }
}

#[test]
fn replay_and_resume_notice_a_changed_program() {
    let dir = TestDir::new();
    dir.write(
        "one.toml",
        include_str!("../../../system-tests/tests/nodes/one-node.toml"),
    );
    std::fs::copy(example_path("python/node.py"), dir.path("node.py")).unwrap();

    let program = include_str!("../../../../examples/nodes/python/echo.py");
    let correct = r#"message["body"]["echo"]"#;
    // Rewrites the program to respond with the Python expression `echo`, and then runs a command with it.
    let run = |echo: &str, arguments, exit_code, expected| {
        dir.write("echo.py", &program.replace(correct, echo));
        let output = run_with_system(&dir, arguments, "nodes/echo:python3 echo.py", exit_code);
        assert!(output.contains(expected), "{output}");
    };

    // A recorded violation passes once the program is fixed.
    run("'wrong'", "run one.toml --out run.toml", exit::VIOLATION, "violation");
    run(correct, "replay run.toml", exit::OK, "20 of 20 other schedules passed");

    // The report's command reproduces a replay with another seed.
    run(
        "'wrong'",
        "replay run.toml --seed 5 --html run.html",
        exit::VIOLATION,
        "violation",
    );
    let page = std::fs::read_to_string(dir.path("run.html")).unwrap();
    assert!(!page.contains("--system nodes/"), "the system should be quoted");
    assert!(page.contains(" --seed 5 --sim "));

    // A sweep cannot be resumed with a changed program.
    run(correct, "sweep one.toml --seeds 1 --out log.jsonl", exit::OK, "1 seed");
    run(
        "'wrong'",
        "sweep one.toml --seeds 2 --out log.jsonl --resume",
        exit::BAD_INPUT,
        "echo.py",
    );

    let nondeterministic = format!("{correct}, at=__import__('time').time_ns()");
    run(&nondeterministic, "replay run.toml", exit::HARNESS, "echo.py differs");
}

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod maelstrom {
    use super::*;

    use std::os::unix::fs::PermissionsExt;

    /// Returns a directory with the Python executable `node` and the scenario `nodes.toml`.
    fn project(code: &str, scenario: &str) -> TestDir {
        let dir = TestDir::new();
        dir.write("nodes.toml", scenario);
        dir.write("node", &format!("#!/usr/bin/env python3\n{code}"));
        std::fs::set_permissions(dir.path("node"), PermissionsExt::from_mode(0o755)).unwrap();
        dir
    }

    #[test]
    fn correct_program_passes_and_broken_one_shrinks_and_replays() {
        let gossip = include_str!("../../../system-tests/tests/nodes/gossip.py");
        let dir = project(gossip, &format!("{THREE_NODES}{PARTITION}"));
        run_with_system(
            &dir,
            "sweep nodes.toml --seeds 2 --expect pass",
            "maelstrom/broadcast:python3 node",
            exit::OK,
        );

        // `--send-once` makes the program incorrect.
        run_with_system(
            &dir,
            "shrink nodes.toml --out shrunk.toml",
            "maelstrom/broadcast:./node --send-once",
            exit::OK,
        );
        let shrunk = Recording::parse("shrunk.toml", &dir.read("shrunk.toml")).unwrap();
        assert!(shrunk.spec.script.len() < 10);

        let replayed = dir.run_expecting(exit::VIOLATION, "replay shrunk.toml");
        assert_contains(&replayed.out, "identical: all events");
    }

    #[test]
    fn program_that_cannot_run_gets_no_verdict() {
        let dir = project("import sys\nfor line in sys.stdin:\n    print(line)", THREE_NODES);
        for (command, exit_code, expected) in [
            ("./missing", 64, "no such executable file"),
            ("python3 missing.py", 64, "exited with status 2 at `init`; stderr:"),
            ("./node", 64, "flushes standard output"),
            ("sh -c 'kill -TSTP $$'", 70, "does not support job control"),
        ] {
            let output = run_with_system(&dir, "run nodes.toml", &format!("maelstrom/echo:{command}"), exit_code);
            assert!(output.contains(expected), "{command}: {output}");
        }
    }
}

/// Maelstrom kills its nodes, so a node need not handle the end of its input.
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
#[test]
fn running_maelstrom_node_never_reads_the_end_of_its_input() {
    const ECHO: &str = r#"
import json, sys
for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    reply = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"], "echo": body.get("echo")}
    print(json.dumps({"dest": request["src"], "body": reply}), flush=True)
    print("responded", file=sys.stderr, flush=True)
    if "invalid" in sys.argv and body["type"] == "echo":
        print("not a message", flush=True)
print("end of input", file=sys.stderr, flush=True)
"#;
    let dir = TestDir::new();
    dir.write("nodes.toml", THREE_NODES);
    dir.write("echo.py", ECHO);

    for (mode, exit_code) in [("valid", exit::OK), ("invalid", exit::VIOLATION)] {
        let mut command = dir.command("run nodes.toml");
        command.args(["--system", &format!("maelstrom/echo:python3 echo.py {mode}")]);
        command.env("SCHISM_PROCESS_LOG", "output");
        let CommandOutput { code, out, err } = command.output().unwrap().into();

        assert_eq!(code, exit_code, "{out}{err}");
        assert_contains(&err, "responded");
        assert!(!err.contains("end of input"), "{err}");
    }
}

#[test]
fn run_reports_the_messages_between_servers_per_operation() {
    // Each request causes one message to each of the two other nodes, and one exchange with a service.
    const ECHO: &str = r#"
from node import Node
node = Node()

@node.on("echo")
def echo(message):
    for peer in node.ids:
        if peer != node.id:
            node.send(peer, type="notice")
    reply = lambda _: node.reply(message, type="echo_ok", echo=message["body"]["echo"])
    node.call("lin-tso", reply, type="ts")

@node.on("notice")
def notice(message):
    pass

node.run()
"#;
    let dir = TestDir::new();
    dir.write("nodes.toml", THREE_NODES);
    dir.write("echo.py", ECHO);
    dir.write("node.py", include_str!("../../../../examples/nodes/python/node.py"));
    let run = |arguments| run_with_system(&dir, arguments, "nodes/echo:python3 echo.py", exit::OK);

    assert_contains(&run("run nodes.toml"), "4.00 per operation between servers");

    let outcome: serde_json::Value = serde_json::from_str(&run("run nodes.toml --format json")).unwrap();
    let messages = &outcome["server_messages"];
    assert_eq!(messages["per_operation"], 4.0, "{messages}");
    assert!(
        messages["operations"].as_u64() >= outcome["acked"].as_u64(),
        "{outcome}"
    );
}
