//! Tests of Maelstrom compatibility: forwarding with the original sender, built-in services and real-time nodes.

use super::{PARTITION, THREE_NODES, failed_checks, parse_scenario, run_program, write_python_program};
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

/// Runs a Python program on three nodes, with two seconds of operations.
fn run_in_real_time(service: NodeService, code: &str) -> CompletedRun {
    let text = THREE_NODES.replace("duration_ms = 4000", "duration_ms = 2000");
    let text = text.replace("operations = 120", "operations = 40\ndelete = 2");
    let dir = tempfile::tempdir().expect("cannot create the directory");
    let file = dir.path().join("node.py");
    std::fs::write(&file, code).expect("cannot write the file");
    let command = format!("python3 '{}'", file.display());
    let program = program_system::from_command(&command, service, ClockMode::RealTime).expect("invalid command line");
    run(&parse_scenario(&text), program, 1, &RunOptions::default()).expect("the run failed")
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
    let run_with = |echo: &str| run_in_real_time(NodeService::Echo, &MAELSTROM_ECHO.replace("ECHO", echo));
    let correct = run_with("body[\"echo\"]");
    assert!(!failed_checks(&correct).contains(&CheckName::Service), "{:?}", correct.outcome.violations);
    let labels: Vec<_> = correct.trace.events.iter().filter_map(|event| correct.trace.labels.get(event)).collect();
    assert!(labels.contains(&"heartbeat") && labels.contains(&"echo_ok"), "the node's messages are delivered");
    assert!(failed_checks(&run_with("\"hello\"")).contains(&CheckName::Service));
}

/// The start of a Maelstrom node that asserts what Maelstrom guarantees. During `init`, it calls a service without a
/// `msg_id`, and `n0` waits for a message from each peer.
const STRICT_SETUP: &str = r#"
import json, sys, time

def receive(*kinds):
    message = json.loads(sys.stdin.readline())
    if message["body"]["type"] == "hello":
        greeted.append(message["src"])
        return receive(*kinds) if kinds else None
    assert message["body"]["type"] in kinds, message
    return message

def send(dest, **body):
    print(json.dumps({"src": name, "dest": dest, "body": body}), flush=True)

def reply(request, **body):
    assert request["src"][0] == "c" and request["dest"] == name, request
    send(request["src"], **{"type": request["body"]["type"] + "_ok", "in_reply_to": request["body"]["msg_id"], **body})

greeted = []
init = receive("init")
name = init["body"]["node_id"]
assert init["body"]["node_ids"] == ["n0", "n1", "n2"]
send("lin-kv", type="write", key=name, value=1)
receive("write_ok")
if name != "n0":
    send("n0", type="hello", msg_id="not a number")
while name == "n0" and len(greeted) < 2:
    receive()
reply(init)
"#;

#[test]
fn maelstrom_setup_completes_before_simulated_time_starts() {
    let code = r#"
topology = receive("topology")
assert topology["body"]["topology"] == {"n0": ["n2", "n1"], "n1": ["n0"], "n2": ["n0"]}
# This outlasts the scripted operations.
time.sleep(3)
reply(topology)
while True:
    request = receive("read", "broadcast")
    reply(request, messages=None) if request["body"]["type"] == "read" else reply(request)
"#;
    let run = run_in_real_time(NodeService::Broadcast, &format!("{STRICT_SETUP}{code}"));
    assert!(!failed_checks(&run).contains(&CheckName::Panic), "{}", diagnostics(&run));
    assert!(run.outcome.acked > 0, "{}", diagnostics(&run));
}

#[test]
fn maelstrom_node_must_accept_init() {
    let code = STRICT_SETUP.replace("reply(init)", "reply(init, type='error', code=10)\nsys.stdin.read()");
    let run = run_in_real_time(NodeService::Echo, &code);
    assert!(diagnostics(&run).contains("a message that is not `init_ok`"), "{}", diagnostics(&run));
}

#[test]
fn maelstrom_store_receives_only_requests_that_maelstrom_sends() {
    let code = r#"
while True:
    request = receive("read", "write", "cas")
    numbers = {field: value for field, value in request["body"].items() if field != "type"}
    assert set(numbers) <= {"msg_id", "key", "value", "from", "to"}, request
    assert all(0 <= value < 2**31 for value in numbers.values()), request
    reply(request) if request["body"]["type"] == "write" else reply(request, type="error", code=20)
"#;
    let run = run_in_real_time(NodeService::LinKv, &format!("{STRICT_SETUP}{code}"));
    assert!(!failed_checks(&run).contains(&CheckName::Panic), "{}", diagnostics(&run));
}
