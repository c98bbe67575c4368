//! Tests of Maelstrom compatibility: forwarding with the original sender, failed cas, built-in services and real-time
//! nodes.

use super::{ONE_NODE, PARTITION, THREE_NODES, failed_checks, parse_scenario, run_program, write_python_program};
use schism::check::CheckName;
use schism::run::{CompletedRun, RunOptions, Verdict, run};
use schism_nodes::{ClockMode, NodeService, program_system};

fn diagnostics(run: &CompletedRun) -> String {
    format!("{:?} {:?}", run.outcome.violations, run.outcome.inconclusive)
}

/// A program that forwards every request to the first node. It keeps the client as the sender, so the first node
/// responds directly to the client.
const FORWARD_TO_FIRST: &str = r#"
def at_first(handler):
    def handle(message):
        if node.id == node.ids[0]:
            handler(message)
        else:
            node._out.append({"src": message["src"], "dest": node.ids[0], "body": message["body"]})
    return handle
"#;

#[test]
fn messages_keep_the_sender_that_the_program_specifies() {
    let (_dir, command) = write_python_program(&format!(
        r#"{FORWARD_TO_FIRST}
store = {{}}

@node.on("read")
@at_first
def read(message):
    node.reply(message, type="read_ok", value=store.get(message["body"]["key"]))

@node.on("write")
@at_first
def write(message):
    store[message["body"]["key"]] = message["body"]["value"]
    node.reply(message, type="write_ok")

node.run()"#
    ));
    let run = run_program(&format!("{THREE_NODES}cas = 0\n"), &command, NodeService::LinKv, 3).expect("the run failed");
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{}", diagnostics(&run));
    assert_eq!(run.outcome.acks_by_node["n1"], 120, "{:?}", run.outcome.acks_by_node);
}

/// Error code 22 means that the cas was executed and its comparison failed, so the operation counts as served.
#[test]
fn cas_mismatch_counts_as_acknowledged() {
    let (_dir, command) = write_python_program(
        r#"
store = {}

@node.on("read")
def read(message):
    node.reply(message, type="read_ok", value=store.get(message["body"]["key"]))

@node.on("write")
def write(message):
    store[message["body"]["key"]] = message["body"]["value"]
    node.reply(message, type="write_ok")

@node.on("cas")
def cas(message):
    body = message["body"]
    if body["key"] not in store:
        raise Error(Error.KEY_DOES_NOT_EXIST)
    if store[body["key"]] != body["from"]:
        raise Error(Error.PRECONDITION_FAILED, "it holds something else")
    store[body["key"]] = body["to"]
    node.reply(message, type="cas_ok")

node.run()"#,
    );
    let run = run_program(&format!("{ONE_NODE}get = 1\nput = 1\ncas = 12\n"), &command, NodeService::LinKv, 3)
        .expect("the run failed");
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{}", diagnostics(&run));
    assert_eq!((run.outcome.acked, run.outcome.failed), (90, 0));
}

/// Stateless nodes that proxy to a built-in service have exactly that service's consistency.
#[test]
fn builtin_services_provide_exactly_their_consistency() {
    let run_with = |service: &str| {
        let (_dir, command) = write_python_program(&format!(
            r#"
def forward(message):
    body = {{name: value for name, value in message["body"].items() if name not in ("msg_id", "op")}}
    def on_response(response):
        node.reply(message, **{{name: value for name, value in response["body"].items() if name != "in_reply_to"}})
    node.call("{service}", on_response, **body)

for kind in ("read", "write", "cas"):
    node.on(kind)(forward)
node.run()"#
        ));
        run_program(&format!("{THREE_NODES}{PARTITION}"), &command, NodeService::LinKv, 3).expect("the run failed")
    };
    let linearizable = run_with("lin-kv");
    assert_eq!(linearizable.outcome.verdict, Verdict::Pass, "{}", diagnostics(&linearizable));
    assert_eq!(
        run_with("lin-kv").outcome.digest,
        linearizable.outcome.digest,
        "runs with built-in services are deterministic"
    );
    for service in ["seq-kv", "lww-kv"] {
        assert!(failed_checks(&run_with(service)).contains(&CheckName::Linearizability), "{service}");
    }
}

#[test]
fn unsupported_workload_is_a_usage_error_that_mentions_maelstrom() {
    for workload in ["kafka", "txn-rw-register"] {
        let system = format!("nodes/{workload}:true");
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_schism-nodes"));
        let output = command.args(["run", "chaos", "--system", &system]).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(64) && error.contains("Maelstrom"), "{system}: {error}");
    }
}

/// A Maelstrom echo node with a background thread that sends heartbeats.
const MAELSTROM_ECHO: &str = r#"
import json, sys, threading, time

lock, own = threading.Lock(), {}

def send(dest, body):
    with lock:
        print(json.dumps({"src": own["id"], "dest": dest, "body": body}), flush=True)

def ticks():
    while True:
        time.sleep(0.05)
        for other in own["others"]:
            send(other, {"type": "heartbeat"})

for line in sys.stdin:
    message = json.loads(line)
    body, src = message["body"], message["src"]
    if body["type"] == "init":
        own["id"], own["others"] = body["node_id"], [name for name in body["node_ids"] if name != body["node_id"]]
        send(src, {"type": "init_ok", "in_reply_to": body["msg_id"]})
        threading.Thread(target=ticks, daemon=True).start()
    elif body["type"] == "echo":
        send(src, {"type": "echo_ok", "in_reply_to": body["msg_id"], "echo": ECHO})
"#;

/// Runs in real time. No assertion depends on how many requests were served in time.
#[test]
fn maelstrom_node_runs_in_real_time_and_is_checked() {
    let text =
        THREE_NODES.replace("duration_ms = 4000", "duration_ms = 2000").replace("operations = 120", "operations = 40");
    let run_with = |echo: &str| {
        let dir = tempfile::tempdir().expect("cannot create the directory");
        let file = dir.path().join("node.py");
        std::fs::write(&file, MAELSTROM_ECHO.replace("ECHO", echo)).expect("cannot write the file");
        let command = format!("python3 '{}'", file.display());
        let program = program_system::from_command(&command, NodeService::Echo, ClockMode::RealTime)
            .expect("invalid command line");
        run(&parse_scenario(&text), program, 1, &RunOptions::default()).expect("the run failed")
    };
    let correct = run_with("body[\"echo\"]");
    assert!(!failed_checks(&correct).contains(&CheckName::Service), "{:?}", correct.outcome.violations);
    let labels: Vec<_> = correct.trace.events.iter().filter_map(|event| correct.trace.labels.get(event)).collect();
    assert!(labels.contains(&"heartbeat") && labels.contains(&"echo_ok"), "the node's messages are delivered");
    assert!(failed_checks(&run_with("\"hello\"")).contains(&CheckName::Service));
}
