//! Programs in other languages as nodes: what they may do, what happens to what they do wrong, and that the machine has no
//! say in the verdict. The tests need Python and Node; those that need more are ignored.

mod attribute;
mod course;
mod maelstrom;
#[cfg(target_os = "linux")]
mod processes;
#[cfg(target_os = "linux")]
mod sandbox;

use schism::check::{Certificate, CheckName};
use schism::run::System;
use schism::run::{Options, ReasonKind, Run, RunError, Verdict, run};
use schism::scenario::Scenario;
use schism_nodes::{Service, program_for};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// Three nodes in two data centres, for a few seconds, with a place for faults.
const BRIEF: &str = r#"
version = 1
name = "brief"
title = "Three nodes for a few seconds"

[[sites]]
name = "east"
nodes = 2
clients = 2

[[sites]]
name = "west"
nodes = 1
clients = 1

[timing]
tick_ms = 5
duration_ms = 4000
heartbeat_ms = 100
election_min_ms = 300
election_max_ms = 600
attempt_timeout_ms = 300
operation_timeout_ms = 900

[latency]
local_ms = 5
wan_ms = 10

[workload]
operations = 120
start_ms = 1000
keys = 2
"#;

const CUT: &str = r#"
[[faults]]
at_ms = 2000
for_ms = 1500
fault = "partition"
groups = [["east"], ["west"]]
"#;

const ONE_NODE: &str = r#"
version = 1
name = "one-node"
title = "One node, which goes down"

[[sites]]
name = "here"
nodes = 1
clients = 3

[timing]
duration_ms = 3000
heartbeat_ms = 40
election_min_ms = 100
election_max_ms = 200

[workload]
operations = 90
start_ms = 300
keys = 6
delete = 0
"#;

fn scenario(text: &str) -> Scenario {
    Scenario::parse("a test", text).unwrap_or_else(|error| panic!("{}", error.plain()))
}

fn made(text: &str, command: &str, service: Service, seed: u64) -> Result<Run, RunError> {
    run(&scenario(text), program_for(service, command), seed, &Options::default())
}

fn example(file: &str) -> String {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/nodes").join(file).display().to_string()
}

/// A folder with a program in Python, which finds the library beside it, and its command line.
fn python(code: &str) -> (TempDir, String) {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::copy(example("python/node.py"), folder.path().join("node.py")).expect("the library is there");
    let file = folder.path().join("program.py");
    let header = "import itertools, os, sys, time\nfrom node import Error, Node\nnode = Node()\n";
    std::fs::write(&file, format!("{header}{code}\n")).expect("a file");
    (folder, format!("python3 '{}'", file.display()))
}

fn checks(run: &Run) -> Vec<CheckName> {
    run.outcome.violations.iter().map(|violation| violation.check).collect()
}

#[test]
fn raft_in_python_passes_what_two_primaries_do_not() {
    let text = format!("{BRIEF}{CUT}");
    let of = |file: &str| made(&text, &format!("python3 '{}'", example(file)), Service::LinKv, 3).expect("it runs");
    let raft = of("python/raft.py");
    assert_eq!(raft.outcome.verdict, Verdict::Pass, "{:?} {:?}", raft.outcome.violations, raft.outcome.inconclusive);
    let words: Vec<_> = raft.trace.events.iter().filter_map(|event| raft.trace.labels.of(event)).collect();
    assert!(words.contains(&"request_vote") && words.contains(&"leader"), "its own words are kept");
    let naive = of("python/dual_primary.py");
    let found = checks(&naive);
    assert!(found.contains(&CheckName::SplitBrain) && found.contains(&CheckName::LostWrite), "{found:?}");
    assert!(naive.reasons.is_empty(), "{:?}", naive.reasons);
}

/// The script's reads and writes only stand for what the clients of other services ask.
#[test]
fn a_history_is_exported_of_the_store_alone() {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join("brief.toml"), BRIEF).expect("a file");
    let schism = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_schism-nodes"));
        let output = command.args(words).current_dir(folder.path()).output().expect("it starts");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).split_whitespace().collect::<Vec<_>>().join(" "))
    };
    let export = |service: &str, file: &str, form: &str| {
        let system = format!("{service}:python3 '{}'", example(file));
        schism(&["export", "brief.toml", "--system", &system, "--seed", "1", "--to", form, "--out", "history"])
    };
    assert_eq!(export("nodes", "python/raft.py", "jepsen").0, Some(0));
    assert_eq!(schism(&["check", "history"]).0, Some(0));
    for form in ["jepsen", "json", "porcupine"] {
        let (code, told) = export("nodes/txn-list-append", "python/transactions.py", form);
        assert!(code == Some(64) && told.contains("is no key-value store"), "{form}: {told}");
    }
    assert_eq!(export("nodes/echo", "python/echo.py", "perfetto").0, Some(0));
}

#[test]
fn raft_in_javascript_passes_too() {
    let command = format!("node '{}'", example("javascript/register.mjs"));
    let run = made(ONE_NODE, &command, Service::LinKv, 3).expect("it runs");
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{:?} {:?}", run.outcome.violations, run.outcome.inconclusive);
}

/// Runs a compiler with these arguments and source files of the examples, and then the echo that it has built.
fn assert_compiled_echo_passes(compiler: &str, arguments: &[&str], sources: [&str; 2], command: &str) {
    let status = Command::new(compiler).args(arguments).args(sources.map(example)).status();
    assert!(status.unwrap_or_else(|error| panic!("install `{compiler}`: {error}")).success());
    let run = made(BRIEF, command, Service::Echo, 1).expect("it runs");
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{command}: {:?}", run.outcome.inconclusive);
}

#[test]
#[ignore = "needs Go"]
fn an_echo_in_go_passes() {
    let folder = tempfile::tempdir().expect("a folder");
    let out = folder.path().join("echo").display().to_string();
    assert_compiled_echo_passes("go", &["build", "-o", &out], ["go/echo.go", "go/node.go"], &format!("'{out}'"));
}

#[test]
#[ignore = "needs a JDK"]
fn an_echo_in_java_passes() {
    let folder = tempfile::tempdir().expect("a folder");
    let out = folder.path().display().to_string();
    let command = format!("java -cp '{out}' Echo");
    assert_compiled_echo_passes("javac", &["-d", &out], ["java/Echo.java", "java/Node.java"], &command);
}

/// A store on one node, which saves what it is told, and syncs or not.
fn store(sync: &str) -> (TempDir, String) {
    python(&format!(
        r#"
@node.on_init
def start():
    node.role("primary")

@node.on("write")
def write(message):
    body = message["body"]
    node.disk[str(body["key"])] = body["value"]
    node.save(str(body["key"]), body["value"])
    {sync}
    node.reply(message, type="write_ok")

@node.on("cas")
def cas(message):
    body = message["body"]
    found = node.disk.get(str(body["key"]))
    if found != body["from"]:
        raise Error(Error.PRECONDITION_FAILED, found=found)
    body["value"] = body["to"]
    node.save(str(body["key"]), body["value"])
    node.disk[str(body["key"])] = body["value"]
    {sync}
    node.reply(message, type="cas_ok")

@node.on("read")
def read(message):
    node.reply(message, type="read_ok", value=node.disk.get(str(message["body"]["key"])))

node.run()"#
    ))
}

#[test]
fn what_is_saved_survives_a_kill_and_what_is_synced_a_loss_of_power() {
    let fault = |name: &str| {
        format!("{ONE_NODE}\n[[faults]]\nat_ms = 1500\nfor_ms = 500\nfault = \"{name}\"\ntarget = \"n1\"\n")
    };
    let verdict = |sync: &str, name: &str| {
        let (_folder, command) = store(sync);
        let run = made(&fault(name), &command, Service::LinKv, 1).expect("it runs");
        assert!(
            run.outcome.violations.is_empty() || checks(&run).contains(&CheckName::LostWrite),
            "{:?}",
            checks(&run)
        );
        (run.outcome.verdict, run.outcome.inconclusive.join("; "))
    };
    assert_eq!(verdict("node.sync()", "power_loss"), (Verdict::Pass, String::new()));
    assert_eq!(verdict("pass", "kill"), (Verdict::Pass, String::new()));
    assert_eq!(verdict("pass", "power_loss").0, Verdict::Violation);
}

#[test]
fn what_a_program_does_wrong_is_named_with_its_line() {
    let cases = [
        ("node.on('read')(lambda message: 1 / 0)\nnode.run()", "exit status 1"),
        ("node.on('read')(lambda message: 1 / 0)\nnode.run()", "ZeroDivisionError"),
        ("node.on('read')(lambda message: print('hello'))\nnode.run()", "is not JSON"),
        ("node.on('read')(lambda message: print('hello'))\nnode.run()", "`hello`"),
        (
            "node.on('read')(lambda message: node.send('n9', type='x'))\nnode.run()",
            "`n9`, which is no node, client or service",
        ),
        (
            "node.on('read')(lambda message: node.reply(message, type='read_ok', value='a'))\nnode.run()",
            "has a `value` of another form",
        ),
        ("node.on('read')(lambda message: [node.log('x') for _ in range(20000)])\nnode.run()", "more than 10000 lines"),
        ("node.on('read')(lambda message: node.log('x' * 5000000))\nnode.run()", "more than 4 MiB"),
        (
            "node.on('a')(lambda message: node.send(node.id, type='a'))\nnode.on('read')(node._handlers['a'])\nnode.run()",
            "to itself without end",
        ),
        ("print('{\"dset\": 1}', flush=True)\nnode.run()", "unknown field `dset`"),
        (
            "print('{\"src\": \"n9\", \"dest\": \"n1\", \"body\": {\"type\": \"x\"}}')\nnode.run()",
            "sends as `n9`, which is neither a node nor a client",
        ),
    ];
    // Each second of it is another start of the program.
    let short = ONE_NODE.replace("duration_ms = 3000", "duration_ms = 900");
    let mut seen = std::collections::BTreeMap::new();
    for (code, expected) in cases {
        let sentence = seen.entry(code).or_insert_with(|| {
            let (_folder, command) = python(code);
            let run = made(&short, &command, Service::LinKv, 1).expect("it runs");
            let panic = run.outcome.violations.iter().find(|found| found.check == CheckName::Panic);
            panic.map(|found| found.certificate.sentence.clone()).unwrap_or_default()
        });
        assert!(sentence.contains(expected), "{code}: {sentence}");
    }
}

#[test]
fn a_node_that_answers_otherwise_is_told_so_with_the_first_difference() {
    let answers = "node.on('echo')(lambda message: node.reply(message, type='echo_ok', echo=message['body']['echo'], at=time.time_ns()))\nnode.run()";
    // However much it says before.
    let says_much = "for _ in range(17):\n    print('{\"log\": \"' + 'x' * 3_000_000 + '\"}', flush=True)\n";
    for code in [answers.to_owned(), format!("{says_much}{answers}")] {
        let (_folder, command) = python(&code);
        let run = made(ONE_NODE, &command, Service::Echo, 1).expect("it runs");
        let reason = run.reasons.iter().find(|reason| reason.what == ReasonKind::Repetition).expect("it is told so");
        assert!(reason.why.contains("n1 answers the same events differently: event 2"), "{}", reason.why);
        assert_eq!(run.outcome.verdict, Verdict::Inconclusive);
    }
}

/// Replicas that tell each other what they have seen.
const GOSSIP: &str = "
seen = {}
@node.on_init
def start():
    node.after(100, 'gossip', gossip)
def gossip():
    node.broadcast(type='gossip', seen=seen)
    node.after(100, 'gossip', gossip)
@node.on('gossip')
def merge(message):
    for key, value in message['body']['seen'].items():
        seen[key] = max(seen.get(key, 0), value)
";

/// Sets, and a counter, as such replicas keep them.
const BROADCAST: &str = "
@node.on('broadcast')
def put(message):
    seen[str(message['body']['message'])] = message['body']['message']
    node.reply(message, type='broadcast_ok')
@node.on('read')
def read(message):
    node.reply(message, type='read_ok', messages=list(seen.values()))
node.run()";
const SET: &str = "
@node.on('add')
def put(message):
    seen[str(message['body']['element'])] = message['body']['element']
    node.reply(message, type='add_ok')
@node.on('read')
def read(message):
    node.reply(message, type='read_ok', value=list(seen.values()))
node.run()";
const COUNTER: &str = "
@node.on('add')
def add(message):
    mine = seen.get(node.id, 0) + message['body']['delta']
    seen[node.id] = mine
    node.reply(message, type='add_ok')
@node.on('read')
def read(message):
    node.reply(message, type='read_ok', value=sum(seen.values()))
node.run()";

/// A counter that may shrink: its parts are merged by how often they were changed, and not by which is larger.
fn shrinking_counter() -> String {
    let merge = GOSSIP.replace("max(seen.get(key, 0), value)", "max(seen.get(key, [0, 0]), value)");
    let add = COUNTER.replace("seen.get(node.id, 0) + message['body']['delta']", "next_sum(message['body']['delta'])");
    let sum = add.replace("sum(seen.values())", "sum(value for _, value in seen.values())");
    format!(
        "def next_sum(delta):\n    count, value = seen.get(node.id, [0, 0])\n    return [count + 1, value + delta]\n{merge}{sum}"
    )
}

#[test]
fn services_that_are_no_store_are_judged_by_models_of_their_own() {
    let silent = GOSSIP.replace("node.broadcast(type='gossip', seen=seen)", "pass");
    let ids = |id: &str| {
        format!(
            "count = itertools.count()\nnode.on('generate')(lambda message: node.reply(message, type='generate_ok', id={id}))\nnode.run()"
        )
    };
    let echo = |answer: &str| {
        format!("node.on('echo')(lambda message: node.reply(message, type='echo_ok', echo={answer}))\nnode.run()")
    };
    let cases = [
        (Service::Echo, echo("message['body']['echo']"), true),
        (Service::Echo, echo("'Please echo 7'"), false),
        (Service::UniqueIds, ids("f'{node.id}-{next(count)}'"), true),
        (Service::UniqueIds, ids("next(count)"), false),
        (Service::Broadcast, format!("{GOSSIP}{BROADCAST}"), true),
        (Service::Broadcast, format!("{silent}{BROADCAST}"), false),
        (Service::GCounter, format!("{GOSSIP}{COUNTER}"), true),
        (Service::GCounter, format!("{silent}{COUNTER}"), false),
        (Service::GSet, format!("{GOSSIP}{SET}"), true),
        (Service::GSet, format!("{silent}{SET}"), false),
        (Service::PnCounter, shrinking_counter(), true),
        (Service::PnCounter, format!("{GOSSIP}{COUNTER}"), false),
    ];
    for (service, code, is_right) in cases {
        let (_folder, command) = python(&code);
        let run = made(BRIEF, &command, service, 2).expect("it runs");
        assert!(run.reasons.is_empty(), "{service:?}: {:?}", run.reasons);
        let found = checks(&run);
        assert_eq!(found.is_empty(), is_right, "{service:?}: {:?}\n{code}", run.outcome.violations);
        assert!(is_right || found.contains(&CheckName::Service), "{found:?}");
    }
}

/// A replica that answers reads from its own state lags behind, which is a fault or not: it depends on what was promised.
#[test]
fn transactions_are_held_to_what_the_scenario_promises() {
    let found = |file: &str, promised: &str| {
        let command = format!("python3 '{}'", example(file));
        let text = format!("{BRIEF}{promised}{CUT}");
        let run = made(&text, &command, Service::TxnListAppend, 3).expect("it runs");
        assert!(run.reasons.is_empty(), "{file}: {:?}", run.reasons);
        run.outcome.violations
    };
    assert_eq!(found("python/transactions.py", ""), []);
    assert_eq!(found("python/transactions_local_reads.py", "consistency = \"serializable\"\n"), []);
    let stale = found("python/transactions_local_reads.py", "");
    assert_eq!(stale.iter().map(|violation| violation.check).collect::<Vec<_>>(), [CheckName::Transactions]);
    let Certificate { sentence, operations, .. } = &stale[0].certificate;
    assert!(sentence.contains("G-single-realtime") && sentence.contains(" without "), "{sentence}");
    assert!(operations.len() >= 2, "{operations:?}");
}

/// A clock that drifts rounds what is left of a timer, and that once came to a wait of no time, for ever.
#[test]
fn timers_go_off_whatever_the_clock_does() {
    let (_folder, command) = python(
        "def tick():\n    node.after(7, 'tick', tick)\nnode.on_init(tick)\n\
         node.on('echo')(lambda message: node.reply(message, type='echo_ok', echo=message['body']['echo']))\nnode.run()",
    );
    let drift = "\n[[faults]]\nat_ms = 500\nfor_ms = 2000\nfault = \"clock\"\ntarget = \"n1\"\ndrift_ppm = 33_333\n";
    let run = made(&format!("{ONE_NODE}{drift}"), &command, Service::Echo, 1).expect("it runs");
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{:?}", run.outcome.inconclusive);
}

#[test]
fn a_program_that_is_not_there_is_named() {
    let error = made(ONE_NODE, "no-such-program raft.py", Service::LinKv, 1).expect_err("there is none");
    assert!(error.to_string().contains("there is no program `no-such-program` on this machine"), "{error}");
}

/// What a browser asks the playground for goes through `parse`, as does every name in a file of its own.
#[test]
fn only_who_may_start_programs_can_name_one() {
    schism_nodes::register();
    let name = "nodes:python3 raft.py";
    assert!(name.parse::<System>().is_err());
    assert_eq!(System::named(name).map(System::name), Ok(name));
    assert_eq!(System::named("raft"), Ok(System::RAFT));
    assert!(System::named("nodes/lists:x").unwrap_err().to_string().contains("the services are lin-kv"));
}
