//! Tests of unmodified Maelstrom programs, which run as simulated processes.

use super::{THREE_NODES, assert_passes, diagnostics, failed_checks, parse_scenario};
use schism_checks::{CheckName, Verdict};
use schism_node_protocol::{NodeProtocol, NodeService, program_system};
use schism_report::explanation::Explanation;
use schism_run::{CompletedRun, RunOptions, RunOutcome, run};
use schism_trace::{EventKind, HostId};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use tempfile::TempDir;

/// A directory with the executable `node` and the scenario `brief.toml`.
struct Project(TempDir);

impl Project {
    fn new(interpreter: &str, code: &str, scenario: &str) -> Project {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("brief.toml"), scenario).unwrap();
        fs::write(dir.path().join("node"), format!("#!/usr/bin/env {interpreter}\n{code}")).unwrap();
        fs::set_permissions(dir.path().join("node"), Permissions::from_mode(0o755)).unwrap();
        Project(dir)
    }

    fn run(&self, service: NodeService) -> CompletedRun {
        let scenario = parse_scenario(&fs::read_to_string(self.0.path().join("brief.toml")).unwrap());
        let command = format!("'{}'", self.0.path().join("node").display());
        let program = program_system::from_command(&command, service, NodeProtocol::Maelstrom).unwrap();
        run(&scenario, program, 1, &RunOptions::default()).unwrap()
    }
}

/// Returns [`THREE_NODES`] with a fault on `n1` during the third second.
fn with_fault(fault: &str) -> String {
    format!("{THREE_NODES}[[faults]]\nat_ms = 2000\nfor_ms = 1000\ntarget = 'n1'\n{fault}")
}

/// A broadcast node in Python. A thread gossips the messages that its neighbours may not have.
const GOSSIP: &str = include_str!("gossip.py");

#[test]
fn pause_stops_every_thread() {
    let run = Project::new("python3", GOSSIP, &with_fault("fault = 'pause'")).run(NodeService::Broadcast);
    assert_passes(&run);

    let sends_in_second = |second: u64| {
        let mut events = run
            .trace
            .events
            .iter()
            .filter(|event| event.time.since_start().as_secs() == second);
        events.any(|event| event.host == HostId(1) && matches!(event.kind, EventKind::Send { .. }))
    };
    assert!(sends_in_second(0));
    assert!(sends_in_second(1));
    assert!(!sends_in_second(2), "n1 is paused");
    assert!(sends_in_second(3));
}

/// An ID generator in JavaScript that responds from a timer.
const UNIQUE_IDS: &str = r#"
let counter = 0;
require("readline").createInterface({ input: process.stdin }).on("line", (line) => {
  const { src, dest, body } = JSON.parse(line);
  setTimeout(() => {
    const reply = { type: body.type + "_ok", in_reply_to: body.msg_id, id: ID };
    console.log(JSON.stringify({ src: dest, dest: src, body: reply }));
  }, 10 * Math.random());
});
"#;

#[test]
fn crashes_and_clock_faults_expose_duplicate_ids() {
    // `id` is the JavaScript expression with which a node generates an ID. In it, `dest` is the node's name.
    let run_with = |id: &str, fault: &str| {
        Project::new("node", &UNIQUE_IDS.replace("ID", id), &with_fault(fault)).run(NodeService::UniqueIds)
    };
    let crash = "fault = 'crash'";
    let clock = "fault = 'clock'\noffset_ms = -1000";

    let random = || run_with("require('crypto').randomUUID()", crash);
    let correct = random();
    assert_passes(&correct);
    assert_eq!(random().outcome.digest, correct.outcome.digest);

    // A crash resets the counter.
    assert_eq!(
        failed_checks(&run_with("dest + ' ' + counter++", crash)),
        [CheckName::Service]
    );

    // This ID is the node, a sequence number, and the time in units of 512 ms. The sequence number starts again
    // whenever that time changes, so IDs repeat if the clock jumps back, but not after a crash.
    let timestamp =
        "[dest, (counter = (Date.now() >> 9) == this.last ? counter + 1 : 0), (this.last = Date.now() >> 9)]";
    assert_eq!(run_with(timestamp, crash).outcome.verdict, Verdict::Pass);
    assert_eq!(failed_checks(&run_with(timestamp, clock)), [CheckName::Service]);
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

fn run_after_setup(service: NodeService, code: &str, scenario: &str) -> CompletedRun {
    Project::new("python3", &format!("{STRICT_SETUP}{code}"), scenario).run(service)
}

#[test]
fn requests_wait_for_the_setup() {
    // `receive` raises an exception, which is reported as a panic, if the next message has another type. That would
    // happen if a client's request arrived before the reply to `topology`.
    let code = r#"
topology = receive("topology")
assert topology["body"]["topology"] == {"n0": ["n2", "n1"], "n1": ["n0"], "n2": ["n0"]}
# The clients start meanwhile.
time.sleep(1.5)
send("lin-kv", type="read", key=name)
receive("read_ok")
reply(topology)
while True:
    request = receive("read", "broadcast")
    reply(request, messages=None) if request["body"]["type"] == "read" else reply(request)
"#;

    let run = run_after_setup(NodeService::Broadcast, code, THREE_NODES);

    assert!(
        !failed_checks(&run).contains(&CheckName::Panic),
        "{}",
        diagnostics(&run)
    );
    assert!(run.outcome.acked > 0, "{}", diagnostics(&run));
}

#[test]
fn node_must_accept_init() {
    let run_with = |reply: &str| {
        let code = STRICT_SETUP.replace("reply(init)", &format!("{reply}\nsys.stdin.read()"));
        Project::new("python3", &code, THREE_NODES).run(NodeService::Echo)
    };

    let refused = diagnostics(&run_with("reply(init, type='error', code=10)"));
    assert!(refused.contains("a message that is not `init_ok`"), "{refused}");

    let ignored = run_with("send(init['src'], type='init_ok')");
    assert_ne!(ignored.outcome.verdict, Verdict::Pass, "{}", diagnostics(&ignored));
    assert!(
        diagnostics(&ignored).contains("n1 did not respond to `init`"),
        "{}",
        diagnostics(&ignored)
    );
}

#[test]
fn store_receives_only_requests_that_maelstrom_sends() {
    let code = r#"
while True:
    request = receive("read", "write", "cas")
    numbers = {field: value for field, value in request["body"].items() if field != "type"}
    assert set(numbers) <= {"msg_id", "key", "value", "from", "to"}, request
    assert all(0 <= value < 2**31 for value in numbers.values()), request
    reply(request) if request["body"]["type"] == "write" else reply(request, type="error", code=20)
"#;

    let run = run_after_setup(NodeService::LinKv, code, &format!("{THREE_NODES}delete = 2\n"));

    assert!(run.outcome.acked > 0, "{}", diagnostics(&run));
    assert!(
        !failed_checks(&run).contains(&CheckName::Panic),
        "{}",
        diagnostics(&run)
    );
}

#[test]
fn busy_polling_does_not_stall_the_simulation() {
    let code = r#"
import select
while True:
    polls = 0
    while not select.select([sys.stdin], [], [], 0)[0]:
        polls += 1
        assert polls < 5000, "this is more than one poll per millisecond"
    request = receive("echo")
    reply(request, echo=request["body"]["echo"])
"#;

    let run = run_after_setup(NodeService::Echo, code, THREE_NODES);
    assert_passes(&run);
}

#[test]
fn exit_and_invalid_output_are_panics() {
    let flood = r#"sys.stdout.write('{"dest":"c10000","body":{}}\n' * 100_001)"#;
    for (code, expected) in [
        ("sys.exit('out of ideas')", r"ms; stderr:\nout of ideas"),
        (
            "print('listening', flush=True)",
            "is not JSON (write diagnostics to standard error): `listening`",
        ),
        ("print('x' * 5_000_000)", "wrote a line of more than 4 MiB"),
        (flood, "wrote more than 100000 lines"),
    ] {
        let code = format!("if name == 'n0':\n    {code}\nsys.stdin.read()");
        let run = run_after_setup(NodeService::Echo, &code, THREE_NODES);

        assert!(
            failed_checks(&run).contains(&CheckName::Panic),
            "{code}: {}",
            diagnostics(&run)
        );
        assert!(diagnostics(&run).contains(expected), "{code}: {}", diagnostics(&run));
    }
}

#[test]
fn twelve_nodes_are_listed_in_numerical_order() {
    let check_topology = r#"
        if body["type"] == "topology":
            assert list(body["topology"]) == [f"n{number}" for number in range(12)]"#;
    let code = GOSSIP.replace("\n        if body[\"type\"] == \"topology\":", check_topology);
    assert_ne!(code, GOSSIP);
    let scenario = THREE_NODES.replace("nodes = 2", "nodes = 11");

    let run = Project::new("python3", &code, &scenario).run(NodeService::Broadcast);
    assert_passes(&run);

    let json = serde_json::to_string(&run.outcome).unwrap();
    let positions = (1..=12).map(|number| json.find(&format!("\"n{number}\":")).unwrap());
    assert!(positions.is_sorted(), "{json}");
    let parsed: RunOutcome = serde_json::from_str(&json).unwrap();
    assert_eq!(parsed.acks_by_node, run.outcome.acks_by_node);
}

/// A set whose replicas exchange their elements only when a client reads, after they have responded.
const READ_REPAIR: &str = r#"
import json, sys
elements = set()
for message in map(json.loads, sys.stdin):
    body = message["body"]
    def send(dest, **fields):
        print(json.dumps({"src": message["dest"], "dest": dest, "body": fields}), flush=True)
    if body["type"] == "pull":
        send(message["src"], type="push", elements=list(elements))
    elif body["type"] == "push":
        elements.update(body["elements"])
    else:
        nodes = body["node_ids"] if body["type"] == "init" else nodes
        elements.update([body["element"]] if body["type"] == "add" else [])
        send(message["src"], type=body["type"] + "_ok", in_reply_to=body["msg_id"], value=list(elements))
        for node in nodes if body["type"] == "read" else []:
            send(node, type="pull")
"#;

#[test]
fn first_read_after_the_quiet_period_counts() {
    let scenario = r#"
        version = 1
        name = "late-add"
        title = "No read follows the add before the quiet period"
        sites = [{ name = "dc", nodes = 2, clients = 1 }]
        timing = { duration_ms = 2000 }
        workload = { keys = 4, start_ms = 500, script = [{ at_ms = 1000, client = 0, op = "put k0=1" }] }
    "#;
    let run = Project::new("python3", READ_REPAIR, scenario).run(NodeService::GSet);

    assert_eq!(
        run.final_reads.len(),
        2,
        "each replica is read once, however many keys the script has"
    );
    assert_eq!(
        run.outcome.violations[0].certificate.to_string(),
        "the replicas did not converge: the final reads at n1 and n2 differ; at n2, the acknowledged add of 1 is missing"
    );
}

#[test]
fn explanation_shortens_long_reads_and_omits_terms() {
    let unreplicated = READ_REPAIR.replace(r#"send(node, type="pull")"#, "pass");
    let run = Project::new("python3", &unreplicated, THREE_NODES).run(NodeService::GSet);

    let steps = Explanation::from_run(&run).unwrap().steps;
    let texts: Vec<&str> = steps.iter().map(|step| step.text.as_str()).collect();
    assert!(texts.contains(&"acknowledges probe read"), "{texts:?}");
    assert!(texts.iter().any(|text| text.contains("...")), "{texts:?}");
}
