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

#[test]
fn key_value_history_is_exported() {
    let dir = TestDir::new();
    dir.write("nodes.toml", THREE_NODES);
    let system = format!("nodes:python3 '{}'", example_path("../course/solutions/snapshots.py"));

    run_with_system(
        &dir,
        "export nodes.toml --seed 1 --to jepsen --out history",
        &system,
        exit::OK,
    );
    dir.run_expecting(exit::OK, "check history");
}

/// Returns the canary that implements `service`, with `defect`.
fn canary(service: &str, defect: &str) -> String {
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/canaries/node.py");
    format!("nodes/{service}:python3 -B '{program}' {defect} {service}")
}

#[test]
fn exported_history_of_another_model_has_the_verdict_of_its_run() {
    let dir = TestDir::new();
    dir.write("nodes.toml", THREE_NODES);

    for (service, format, update, options) in [
        ("counter", "jepsen", ":f :add, :value 1,", "--model counter"),
        ("set", "json", r#""f":"add""#, "--model set"),
        ("log", "jepsen", ":f :append", "--model log"),
        ("queue", "json", r#""f":"enqueue""#, "--model queue"),
        ("g-set", "jepsen", ":final? true", "--consistency eventual"),
        ("g-counter", "json", r#""final?":true"#, "--consistency eventual"),
    ] {
        for (defect, exit_code) in [("None", exit::OK), ("DroppedItem", exit::VIOLATION)] {
            let export = format!("export nodes.toml --to {format} --out history");
            run_with_system(&dir, &export, &canary(service, defect), exit::OK);

            assert_contains(&dir.read("history"), update);
            dir.run_expecting(exit_code, &format!("check history {options}"));
        }
    }

    let error = run_with_system(
        &dir,
        "export nodes.toml --to porcupine",
        &canary("set", "None"),
        exit::USAGE,
    );
    assert_contains(&error, "is not a key-value store");
}

#[test]
fn recording_and_shrunk_run_show_the_requests_that_were_sent() {
    let dir = TestDir::new();
    dir.write("nodes.toml", THREE_NODES);
    let system = canary("queue", "DroppedItem");

    let report = run_with_system(&dir, "run nodes.toml --out failure.toml", &system, exit::VIOLATION);
    assert_contains(&report, " enqueue ");
    assert_contains(&report, "replay failure.toml --system ");
    assert_contains(&dir.read("failure.toml"), "], # dequeue\n");

    let summary = run_with_system(
        &dir,
        "shrink failure.toml --out small.toml --budget 20",
        &system,
        exit::OK,
    );
    assert!(!summary.contains("put k"), "{summary}");
    assert_contains(&dir.read("small.toml"), "], # enqueue ");
}

#[test]
fn file_starts_no_program_unless_the_command_line_names_it() {
    let dir = TestDir::new();
    dir.run_expecting(exit::VIOLATION, "run brief.toml --system dual-primary --out own.toml");
    let recording = dir.read("own.toml");
    let slides = include_str!("../class/slides.toml");

    for system in ["nodes:touch started", "maelstrom/echo:touch started", "etcd"] {
        let with_system = |text: &str| text.replace("system = \"dual-primary\"", &format!("system = \"{system}\""));
        dir.write("received.toml", &with_system(&recording));
        dir.write("slides.toml", &with_system(slides));

        for command in [
            "run received.toml",
            "replay received.toml",
            "replay received.toml --at 1s",
            "replay received.toml received.toml",
            "shrink received.toml",
            "sweep received.toml",
            "fuzz received.toml",
            "export received.toml --to json",
            "present slides.toml --html slides.html",
        ] {
            let output = dir.run_expecting(exit::USAGE, command);
            assert_contains(&collapse_whitespace(&(output.out + &output.err)), "pass --system");
        }
    }
    assert!(!dir.path("started").exists());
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
fn memory_limit_is_refused_because_it_would_have_no_effect() {
    let dir = TestDir::new();
    dir.write("nodes.toml", THREE_NODES);
    let sweep = "sweep nodes.toml --seeds 1 --memory 500";
    let error = run_with_system(&dir, sweep, &canary("set", "None"), exit::USAGE);
    assert_contains(&error, "--memory cannot limit");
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
        let broken = "maelstrom/broadcast:./node --send-once";
        run_with_system(&dir, "shrink nodes.toml --out shrunk.toml", broken, exit::OK);
        let shrunk = Recording::parse("shrunk.toml", &dir.read("shrunk.toml")).unwrap();
        assert!(shrunk.spec.script.len() < 10);

        let replayed = run_with_system(&dir, "replay shrunk.toml", broken, exit::VIOLATION);
        assert_contains(&replayed, "identical: all events");
    }

    #[test]
    fn program_that_cannot_run_gets_no_verdict() {
        let dir = project("import sys\nfor line in sys.stdin:\n    print(line)", THREE_NODES);
        for (command, exit_code, expected) in [
            ("./missing", 64, "no such executable file"),
            ("python3 missing.py", 64, "exited with status 2 at `init`; stderr:"),
            ("./node", 64, "flushes standard output"),
            ("sh -c 'mkfifo /tmp/pipe'", 70, "the simulator refused mknod"),
            ("nice sh -c 'exit 1'", 64, "the simulator approximated setpriority"),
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
