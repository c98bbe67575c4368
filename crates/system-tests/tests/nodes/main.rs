//! Tests of external programs as nodes: the protocol features, the handling of faulty programs, and the independence of
//! verdicts from the machine. They need Python and Node.js. Tests that need other tools are ignored by default.

mod maelstrom_compatibility;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod maelstrom_programs;
mod proved_claims;
mod raft_reports;
mod storage;
mod test_attribute;
mod untested_requests;

use schism_checks::{CheckName, Verdict};
use schism_commands::report::text_timeline::render_timeline;
use schism_kv::RAFT;
use schism_node_protocol::{NodeService, program_with_service};
use schism_report::TerminalStyle;
use schism_run::{CompletedRun, RunError, RunOptions, System, UnmetRequirement, run};
use schism_scenario::Scenario;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// One node for one second, which is enough to exercise a program's first events.
const ONE_SECOND: &str = include_str!("one-second.toml");

/// Three nodes in two data centres for a few seconds. Faults can be appended.
const THREE_NODES: &str = include_str!("three-nodes.toml");

const PARTITION: &str = include_str!("partition.toml");

const ONE_NODE: &str = include_str!("one-node.toml");

fn parse_scenario(text: &str) -> Scenario {
    Scenario::parse("a test", text).unwrap_or_else(|error| panic!("{}", error.to_plain_text()))
}

fn run_program(text: &str, command: &str, service: NodeService, seed: u64) -> Result<CompletedRun, RunError> {
    run(
        &parse_scenario(text),
        program_with_service(service, command),
        seed,
        &RunOptions::default(),
    )
}

/// The path of a complete Raft, for [`example_path`].
const COURSE_RAFT: &str = "../course/solutions/snapshots.py";

fn example_path(file: &str) -> String {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../examples/nodes")
        .join(file)
        .display()
        .to_string()
}

/// Writes a Python program and the node library to a temporary directory. Returns the directory and the command line.
fn write_python_program(code: &str) -> (TempDir, String) {
    let dir = tempfile::tempdir().expect("cannot create the directory");
    std::fs::copy(example_path("python/node.py"), dir.path().join("node.py")).expect("cannot copy the node library");
    let file = dir.path().join("program.py");
    let header = "import itertools, os, sys, time\nfrom node import Error, Node\nnode = Node()\n";
    std::fs::write(&file, format!("{header}{code}\n")).expect("cannot write the file");
    (dir, format!("python3 '{}'", file.display()))
}

fn failed_checks(run: &CompletedRun) -> Vec<CheckName> {
    run.outcome.violations.iter().map(|violation| violation.check).collect()
}

fn diagnostics(run: &CompletedRun) -> String {
    format!("{:?} {:?}", run.outcome.violations, run.outcome.inconclusive)
}

#[track_caller]
fn assert_passes(run: &CompletedRun) {
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{}", diagnostics(run));
}

#[test]
fn python_raft_passes_where_dual_primary_fails() {
    let text = format!("{THREE_NODES}{PARTITION}");
    let seed = 3;
    let run_file = |file: &str| {
        let command = format!("python3 '{}'", example_path(file));
        run_program(&text, &command, NodeService::LinKv, seed).expect("the run failed")
    };

    let raft = run_file(COURSE_RAFT);
    assert_passes(&raft);

    // The program's message types and roles appear as labels.
    let labels: Vec<_> = raft
        .trace
        .events
        .iter()
        .filter_map(|event| raft.trace.labels.get(event))
        .collect();
    assert!(labels.contains(&"request_vote"));
    assert!(labels.contains(&"leader"));

    let dual_primary = run_file("python/dual_primary.py");
    let failed = failed_checks(&dual_primary);
    assert!(failed.contains(&CheckName::SplitBrain), "{failed:?}");
    assert!(failed.contains(&CheckName::LostWrite), "{failed:?}");
    assert!(dual_primary.reasons.is_empty(), "{:?}", dual_primary.reasons);
}

/// The client stays with n1. Only a final probe reaches the other primary, after the partition has healed.
#[test]
fn final_probe_does_not_test_a_second_leader() {
    let text = "version = 1
        name = 'one-client'
        title = 'One sticky client'
        sites = [{ name = 'here', nodes = 3, clients = 1 }]
        timing = { duration_ms = 12000 }
        workload = { operations = 80, cas = 0, clients.sticky = true }
        faults = [{ fault = 'partition', groups = [['n1'], ['n2', 'n3']], at_ms = 3000, for_ms = 7000 }]";
    let command = format!("python3 '{}'", example_path("python/dual_primary.py"));
    let run = run_program(text, &command, NodeService::LinKv, 0).expect("the run failed");

    assert_eq!(run.outcome.verdict, Verdict::Inconclusive);
    assert_eq!(run.outcome.unmet_requirements, [UnmetRequirement::LeaderReached]);
}

#[test]
fn javascript_register_passes() {
    let command = format!("node '{}'", example_path("javascript/register.mjs"));
    let run = run_program(ONE_NODE, &command, NodeService::LinKv, 3).expect("the run failed");
    assert_passes(&run);
}

/// Compiles the given example sources and asserts that the resulting echo node passes.
fn assert_compiled_echo_passes(compiler: &str, arguments: &[&str], sources: [&str; 2], command: &str) {
    let status = Command::new(compiler)
        .args(arguments)
        .args(sources.map(example_path))
        .status()
        .unwrap_or_else(|error| panic!("install `{compiler}`: {error}"));
    assert!(status.success());

    let run = run_program(THREE_NODES, command, NodeService::Echo, 1).expect("the run failed");
    assert_passes(&run);
}

#[test]
#[ignore = "needs Go"]
fn go_echo_passes() {
    let dir = tempfile::tempdir().expect("cannot create the directory");
    let out = dir.path().join("echo").display().to_string();
    assert_compiled_echo_passes(
        "go",
        &["build", "-o", &out],
        ["go/echo.go", "go/node.go"],
        &format!("'{out}'"),
    );
}

#[test]
#[ignore = "needs a JDK"]
fn java_echo_passes() {
    let dir = tempfile::tempdir().expect("cannot create the directory");
    let out = dir.path().display().to_string();
    let command = format!("java -cp '{out}' Echo");
    assert_compiled_echo_passes("javac", &["-d", &out], ["java/Echo.java", "java/Node.java"], &command);
}

#[test]
fn timeline_names_roles_as_the_program_does_whatever_its_command_line() {
    let timeline = |role: &str, argument: &str| {
        let code = format!("node.on_init(lambda: node.role('{role}'))\nnode.run()");
        let (_dir, command) = write_python_program(&code);
        let command = format!("{command} {argument}");
        let run = run_program(ONE_SECOND, &command, NodeService::LinKv, 1).expect("the run failed");
        render_timeline(&[run], TerminalStyle::PLAIN)
    };

    let leader = timeline("leader", "no_primary");
    assert!(leader.contains("L leader") && !leader.contains("backup"), "{leader}");

    let primary = timeline("primary", "other");
    assert!(primary.contains("P primary"), "{primary}");
}

/// Writes a single-node store that saves every write and then executes the Python statement in `sync`.
fn single_node_store(sync: &str) -> (TempDir, String) {
    write_python_program(&format!(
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
fn saved_data_survives_a_crash_and_synced_data_a_power_loss() {
    const SYNC: &str = "node.sync()";
    const NO_SYNC: &str = "pass";

    let seed = 1;
    let run_with = |sync: &str, fault: &str| {
        let scenario =
            format!("{ONE_NODE}\n[[faults]]\nat_ms = 1500\nfor_ms = 500\nfault = \"{fault}\"\ntarget = \"n1\"\n");
        let (_dir, command) = single_node_store(sync);
        run_program(&scenario, &command, NodeService::LinKv, seed).expect("the run failed")
    };

    for (sync, fault) in [(SYNC, "power_loss"), (NO_SYNC, "crash")] {
        let run = run_with(sync, fault);
        assert_passes(&run);
        assert!(run.outcome.violations.is_empty(), "{}", diagnostics(&run));
        assert!(run.outcome.inconclusive.is_empty(), "{}", diagnostics(&run));
    }

    let unsynced = run_with(NO_SYNC, "power_loss");
    assert_eq!(unsynced.outcome.verdict, Verdict::Violation);
    let failed = failed_checks(&unsynced);
    assert!(failed.contains(&CheckName::LostWrite), "{failed:?}");
}

/// Runs a node with this Python code, and asserts that it is reported as a panic with each of the `expected` texts.
#[track_caller]
fn assert_panic_message(code: &str, expected: &[&str]) {
    // Keep the run short, because the program is restarted every second.
    let short = ONE_NODE
        .replace("duration_ms = 3000", "duration_ms = 900")
        .replace("max_ms = 200", "max_ms = 101");
    let short = short.replace(
        "[timing]",
        "[timing]\nattempt_timeout_ms = 100\noperation_timeout_ms = 100",
    );

    let (_dir, command) = write_python_program(&format!("{code}\nnode.run()"));
    let seed = 1;
    let run = run_program(&short, &command, NodeService::LinKv, seed).expect("the run failed");

    let panic = run
        .outcome
        .violations
        .iter()
        .find(|violation| violation.check == CheckName::Panic);
    let message = panic.expect(code).certificate.to_string();
    for text in expected {
        assert!(message.contains(text), "{code}: {message}");
    }
}

#[test]
fn program_errors_are_reported_with_the_offending_line() {
    let on_read = |expression: &str| format!("node.on('read')(lambda message: {expression})");

    assert_panic_message(&on_read("1 / 0"), &["exited with status 1", "ZeroDivisionError"]);
    assert_panic_message(&on_read("print('hello')"), &["is not JSON", "`hello`"]);
    assert_panic_message(
        &on_read("node.send('n9', type='x')"),
        &["`n9`, which is not a node, client or service"],
    );
    assert_panic_message(
        &on_read("node.reply(message, type='read_ok', value='a')"),
        &[r#"has an invalid `value` (invalid type: string "a", expected a non-negative integer)"#],
    );

    assert_panic_message(
        &on_read("[node.log('x') for _ in range(20000)]"),
        &["more than 10000 lines"],
    );
    assert_panic_message(&on_read("node.log('x' * 5000000)"), &["more than 4 MiB"]);
    assert_panic_message(
        "node.on('a')(lambda message: node.send(node.id, type='a'))\nnode.on('read')(node._handlers['a'])",
        &["to itself in an endless loop"],
    );

    assert_panic_message(r#"print('{"dset": 1}', flush=True)"#, &["unknown field `dset`"]);
    assert_panic_message(
        r#"print('{"src": "n9", "dest": "n1", "body": {"type": "x"}}')"#,
        &["sent a message with `src` set to `n9`, which is neither a node nor a client"],
    );
}

#[test]
fn nondeterministic_node_is_reported_with_the_first_difference() {
    // The response to the first `echo`, which is event 2 after `init`, includes the real time as `at`.
    let responder = "node.on('echo')(lambda message: \
        node.reply(message, type='echo_ok', echo=message['body']['echo'], at=time.time_ns()))\nnode.run()";
    // The difference must be found even after a large amount of output.
    let large_output = "for _ in range(17):\n    print('{\"log\": \"' + 'x' * 3_000_000 + '\"}', flush=True)\n";

    let seed = 1;
    for code in [responder.to_owned(), format!("{large_output}{responder}")] {
        let (_dir, command) = write_python_program(&code);
        let run = run_program(ONE_NODE, &command, NodeService::Echo, seed).expect("the run failed");

        let reason = run
            .reasons
            .iter()
            .find(|reason| reason.requirement == UnmetRequirement::Determinism)
            .expect("nondeterminism was not reported");
        assert!(
            reason
                .message
                .contains("n1 is nondeterministic: it responded to event 2"),
            "{}",
            reason.message
        );
        assert!(
            reason.message.contains(r#""at":"#),
            "the output is quoted as written: {}",
            reason.message
        );
        assert_eq!(run.outcome.verdict, Verdict::Inconclusive);
    }
}

/// Replicas that gossip their state to each other.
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

/// Request handlers for gossiping sets and counters.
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

/// Returns the source code of a counter that supports decrements. To allow them, it merges entries by version instead
/// of by value.
fn pn_counter() -> String {
    let merge = GOSSIP.replace("max(seen.get(key, 0), value)", "max(seen.get(key, [0, 0]), value)");
    let add = COUNTER.replace(
        "seen.get(node.id, 0) + message['body']['delta']",
        "next_sum(message['body']['delta'])",
    );
    let sum = add.replace("sum(seen.values())", "sum(value for _, value in seen.values())");
    format!(
        "def next_sum(delta):
    count, value = seen.get(node.id, [0, 0])
    return [count + 1, value + delta]
{merge}{sum}"
    )
}

/// Asserts that the Python code `correct` passes the checks of `service`, and that its model rejects `faulty`.
#[track_caller]
fn assert_model_distinguishes(service: NodeService, correct: &str, faulty: &str, check: CheckName) {
    let run_code = |code| {
        let (_dir, command) = write_python_program(code);
        let run = run_program(THREE_NODES, &command, service, 2).expect("the run failed");
        assert!(run.reasons.is_empty(), "{service:?}: {:?}", run.reasons);
        run
    };

    let violations = run_code(correct).outcome.violations;
    assert!(violations.is_empty(), "{service:?}: {violations:?}");

    let failed = failed_checks(&run_code(faulty));
    assert!(failed.contains(&check), "{service:?}: {failed:?}");
}

#[test]
fn echo_model_rejects_a_fixed_response() {
    let echo = |response: &str| {
        format!("node.on('echo')(lambda message: node.reply(message, type='echo_ok', echo={response}))\nnode.run()")
    };
    assert_model_distinguishes(
        NodeService::Echo,
        &echo("message['body']['echo']"),
        &echo("'Please echo 7'"),
        CheckName::Service,
    );
}

#[test]
fn unique_ids_model_rejects_a_counter_without_the_node_name() {
    let ids = |id: &str| {
        format!(
            "count = itertools.count()\n\
             node.on('generate')(lambda message: node.reply(message, type='generate_ok', id={id}))\nnode.run()"
        )
    };
    assert_model_distinguishes(
        NodeService::UniqueIds,
        &ids("f'{node.id}-{next(count)}'"),
        &ids("next(count)"),
        CheckName::Service,
    );
}

#[test]
fn convergent_models_reject_nodes_that_do_not_gossip() {
    let without_gossip = GOSSIP.replace("node.broadcast(type='gossip', seen=seen)", "pass");
    for (service, handlers) in [
        (NodeService::Broadcast, BROADCAST),
        (NodeService::GCounter, COUNTER),
        (NodeService::GSet, SET),
    ] {
        assert_model_distinguishes(
            service,
            &format!("{GOSSIP}{handlers}"),
            &format!("{without_gossip}{handlers}"),
            CheckName::Convergence,
        );
    }
}

#[test]
fn pn_counter_model_rejects_a_grow_only_counter() {
    let grow_only_counter = format!("{GOSSIP}{COUNTER}");
    assert_model_distinguishes(
        NodeService::PnCounter,
        &pn_counter(),
        &grow_only_counter,
        CheckName::LostWrite,
    );
}

/// Regression test: with clock drift, the remaining time of a timer could round to zero and loop forever.
#[test]
fn timers_fire_under_clock_drift() {
    let (_dir, command) = write_python_program(
        "def tick():\n    node.after(7, 'tick', tick)\nnode.on_init(tick)\n\
         node.on('echo')(lambda message: node.reply(message, type='echo_ok', echo=message['body']['echo']))\n\
         node.run()",
    );
    let drift = "\n[[faults]]\nat_ms = 500\nfor_ms = 2000\nfault = \"clock\"\ntarget = \"n1\"\ndrift_ppm = 33_333\n";

    let run = run_program(&format!("{ONE_NODE}{drift}"), &command, NodeService::Echo, 1).expect("the run failed");
    assert_passes(&run);
}

#[test]
fn missing_program_is_named_in_the_error() {
    let error = run_program(ONE_NODE, "no-such-program raft.py", NodeService::LinKv, 1)
        .expect_err("the program does not exist");
    assert!(
        error.to_string().contains("program `no-such-program` not found"),
        "{error}"
    );
}

/// Parsing a system name must not be able to start programs, because `parse` also handles untrusted names from
/// playground requests and files.
#[test]
fn parsing_a_system_name_rejects_external_programs() {
    schism_node_protocol::register_program_systems();
    let name = "nodes:python3 raft.py";
    assert!(name.parse::<System>().is_err());
    assert_eq!(System::from_trusted_name(name).map(System::name), Ok(name));

    System::register([RAFT]);
    assert_eq!(System::from_trusted_name("raft"), Ok(RAFT));
    assert!(
        System::from_trusted_name("nodes/lists:x")
            .unwrap_err()
            .to_string()
            .contains("expected one of lin-kv")
    );
}
