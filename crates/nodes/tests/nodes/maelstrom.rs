//! What nodes may do because Maelstrom's may: speak for others, refuse a cas, ask services, and go by their own clock.

use super::{BRIEF, CUT, ONE_NODE, checks, made, python, scenario};
use schism::check::CheckName;
use schism::run::{Options, Run, Verdict, run};
use schism_nodes::{Pace, Service, system};

fn told(run: &Run) -> String {
    format!("{:?} {:?}", run.outcome.violations, run.outcome.inconclusive)
}

/// Every node hands what it is asked on to the first, in the name of who asked: so that one answers the client itself.
const HANDS_ON: &str = r#"
def at_first(handler):
    def handle(message):
        if node.id == node.ids[0]:
            handler(message)
        else:
            node._out.append({"src": message["src"], "dest": node.ids[0], "body": message["body"]})
    return handle
"#;

#[test]
fn a_message_goes_out_in_the_name_that_the_program_gives() {
    let (_folder, command) = python(&format!(
        r#"{HANDS_ON}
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
    let run = made(&format!("{BRIEF}cas = 0\n"), &command, Service::LinKv, 3).expect("it runs");
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{}", told(&run));
    assert_eq!(run.outcome.acks_by_node["n1"], 120, "{:?}", run.outcome.acks_by_node);
}

/// Code 22 says what the store holds, or does not: it is no refusal to serve.
#[test]
fn a_cas_that_is_refused_is_served() {
    let (_folder, command) = python(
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
    let run = made(&format!("{ONE_NODE}get = 1\nput = 1\ncas = 12\n"), &command, Service::LinKv, 3).expect("it runs");
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{}", told(&run));
    assert_eq!((run.outcome.acked, run.outcome.failed), (90, 0));
}

/// Nodes that keep nothing themselves, and ask a service: the store is as good as that is.
#[test]
fn the_services_keep_what_they_promise_and_no_more() {
    let of = |service: &str| {
        let (_folder, command) = python(&format!(
            r#"
def ask(message):
    body = {{name: value for name, value in message["body"].items() if name not in ("msg_id", "op")}}
    def answer(told):
        node.reply(message, **{{name: value for name, value in told["body"].items() if name != "in_reply_to"}})
    node.call("{service}", answer, **body)

for kind in ("read", "write", "cas"):
    node.on(kind)(ask)
node.run()"#
        ));
        made(&format!("{BRIEF}{CUT}"), &command, Service::LinKv, 3).expect("it runs")
    };
    let sound = of("lin-kv");
    assert_eq!(sound.outcome.verdict, Verdict::Pass, "{}", told(&sound));
    assert_eq!(of("lin-kv").outcome.digest, sound.outcome.digest, "a run with services repeats");
    for service in ["seq-kv", "lww-kv"] {
        assert!(checks(&of(service)).contains(&CheckName::Linearizability), "{service}");
    }
}

#[test]
fn a_workload_without_a_checker_is_a_usage_error_that_points_to_maelstrom() {
    for workload in ["kafka", "txn-rw-register"] {
        let system = format!("nodes/{workload}:true");
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_schism-nodes"));
        let output = command.args(["run", "chaos", "--system", &system]).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(64) && error.contains("Maelstrom"), "{system}: {error}");
    }
}

/// An echo as it is written for Maelstrom: a thread of its own says something whenever it wants.
const OF_MAELSTROM: &str = r#"
import json, sys, threading, time

lock, own = threading.Lock(), {}

def say(dest, body):
    with lock:
        print(json.dumps({"src": own["id"], "dest": dest, "body": body}), flush=True)

def ticks():
    while True:
        time.sleep(0.05)
        for other in own["others"]:
            say(other, {"type": "heartbeat"})

for line in sys.stdin:
    message = json.loads(line)
    body, src = message["body"], message["src"]
    if body["type"] == "init":
        own["id"], own["others"] = body["node_id"], [name for name in body["node_ids"] if name != body["node_id"]]
        say(src, {"type": "init_ok", "in_reply_to": body["msg_id"]})
        threading.Thread(target=ticks, daemon=True).start()
    elif body["type"] == "echo":
        say(src, {"type": "echo_ok", "in_reply_to": body["msg_id"], "echo": ECHO})
"#;

/// Takes as long as it simulates. Nothing here goes by how much was served in time.
#[test]
fn a_node_of_maelstrom_runs_in_real_time_and_is_judged_as_others_are() {
    let text = BRIEF.replace("duration_ms = 4000", "duration_ms = 2000").replace("operations = 120", "operations = 40");
    let of = |echo: &str| {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("node.py");
        std::fs::write(&file, OF_MAELSTROM.replace("ECHO", echo)).expect("a file");
        let command = format!("python3 '{}'", file.display());
        let program = system::system(&command, Service::Echo, Pace::RealTime).expect("a command");
        run(&scenario(&text), program, 1, &Options::default()).expect("it runs")
    };
    let right = of("body[\"echo\"]");
    assert!(!checks(&right).contains(&CheckName::Service), "{:?}", right.outcome.violations);
    let words: Vec<_> = right.trace.events.iter().filter_map(|event| right.trace.labels.of(event)).collect();
    assert!(words.contains(&"heartbeat") && words.contains(&"echo_ok"), "what it says is carried");
    assert!(checks(&of("\"hello\"")).contains(&CheckName::Service));
}
