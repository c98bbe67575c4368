//! Tests that a node cannot pass by refusing or ignoring requests, and that it need not use its links to pass.

use super::{BROADCAST, GOSSIP, ONE_NODE, THREE_NODES, failed_checks, run_program, write_python_program};
use schism_checks::{CheckName, Verdict};
use schism_node_protocol::NodeService;
use schism_report::compare::compare_runs;
use schism_report::violation_text::describe_system_difference;
use schism_run::CompletedRun;

fn run_code(scenario: &str, service: NodeService, code: &str) -> CompletedRun {
    let (_dir, command) = write_python_program(code);
    run_program(scenario, &command, service, 3).expect("the run failed")
}

/// Runs a single-node store whose `cas` handler starts with the Python statement `prelude`.
fn run_store(prelude: &str) -> CompletedRun {
    let code = format!(
        r#"
store = {{}}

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
    found = store.get(body["key"])
    {prelude}
    if found is None:
        raise Error(Error.KEY_DOES_NOT_EXIST)
    if found != body["from"]:
        raise Error(Error.PRECONDITION_FAILED)
    store[body["key"]] = body["to"]
    node.reply(message, type="cas_ok")

node.run()"#
    );

    run_code(
        &format!("{ONE_NODE}get = 1\nput = 5\ncas = 4\n"),
        NodeService::LinKv,
        &code,
    )
}

fn has_reason(outcome: &schism_run::RunOutcome, start: &str) -> bool {
    outcome.inconclusive.iter().any(|reason| reason.starts_with(start))
}

#[test]
fn setting_that_the_program_does_not_receive_is_inconclusive() {
    let reasons = |field: &str| {
        let code = "node.on('echo')(lambda m: node.reply(m, type='echo_ok', echo=m['body']['echo']))\nnode.run()";
        let run = run_code(&format!("{field}\n{ONE_NODE}"), NodeService::Echo, code);
        run.outcome.inconclusive.join("; ")
    };

    assert_eq!(reasons("entries_per_message = 2"), "");
    assert!(reasons("pre_vote = false").starts_with("pre_vote was not tested"));
}

#[test]
fn cas_errors_are_checked_against_the_stored_value() {
    let correct = run_store("").outcome;
    assert_eq!(correct.verdict, Verdict::Pass);
    assert_eq!(correct.acked, 90, "a mismatch counts as acknowledged");

    for prelude in [
        "if found is not None: raise Error(22)",
        "if found is not None: raise Error(20)",
        "if found is not None and body['from'] is None: raise Error(20)",
        "if found is None: raise Error(22)",
    ] {
        assert!(
            failed_checks(&run_store(prelude)).contains(&CheckName::Linearizability),
            "{prelude}"
        );
    }
}

#[test]
fn store_whose_cas_never_succeeds_does_not_pass() {
    for (prelude, verdict) in [
        ("raise Error(10)", Verdict::Inconclusive),
        ("if found == body['from']: raise Error(13)", Verdict::Violation),
    ] {
        let outcome = run_store(prelude).outcome;
        assert_eq!(outcome.verdict, verdict, "{prelude}");
        assert!(
            has_reason(&outcome, "no value-replacing `cas` request succeeded"),
            "{prelude}"
        );
    }
}

#[test]
fn store_whose_cas_only_creates_keys_is_inconclusive() {
    let outcome = run_store(
        "if body['from'] is not None: raise Error(30)
    if found is None: store[body['key']] = body['to']; return node.reply(message, type='cas_ok')",
    )
    .outcome;
    assert_eq!(outcome.inconclusive.len(), 1);
    assert!(has_reason(&outcome, "no value-replacing `cas` request succeeded"));
}

#[test]
fn every_node_must_answer_a_final_read() {
    // Runs a correct broadcast, except that n2 ignores a read whenever the Python `condition` holds.
    let run_ignoring_reads_if = |condition: &str| {
        let read = format!("def read(message):\n    if node.id == 'n2' and {condition}: return\n");
        let code = format!(
            "skips = iter(range(9))\n{GOSSIP}{}",
            BROADCAST.replace("def read(message):\n", &read)
        );
        run_code(THREE_NODES, NodeService::Broadcast, &code).outcome
    };

    // The final reads take place after 5000 ms.
    let silent = run_ignoring_reads_if("node.now > 5000");
    let explanations: Vec<_> = silent
        .violations
        .iter()
        .map(|violation| violation.certificate.to_string())
        .collect();
    assert!(
        explanations.contains(&"n2 did not respond to its final read".to_owned()),
        "{explanations:?}"
    );

    // `skips` is exhausted after nine reads, and n2 then answers.
    let late = run_ignoring_reads_if("node.now > 5000 and next(skips, None) is not None");
    assert_eq!(
        late.verdict,
        Verdict::Pass,
        "the final read is repeated at the same node: {:?}",
        late.inconclusive
    );
}

#[test]
fn workload_without_an_answered_read_does_not_pass() {
    // Liveness is not required, because the fault never ends.
    let scenario =
        format!("{ONE_NODE}get = 1\n[[faults]]\nat_ms = 500\nfault = \"clock\"\ntarget = \"n1\"\noffset_ms = 9\n");
    let code = "
@node.on('add')
def add(message):
    node.reply(message, type='add_ok')
@node.on('read')
def read(message):
    raise Error(Error.NOT_SUPPORTED)
node.run()";

    let outcome = run_code(&scenario, NodeService::GCounter, code).outcome;

    assert_eq!(outcome.verdict, Verdict::Inconclusive);
    assert!(has_reason(&outcome, "no `read` request succeeded"), "{outcome:?}");
}

#[test]
fn comparison_shows_the_request_that_one_node_refused() {
    let run_with = |handler: &str| {
        let code = format!("@node.on('echo')\ndef echo(message):\n    {handler}\nnode.run()");
        run_code(ONE_NODE, NodeService::Echo, &code)
    };

    let answers = run_with("node.reply(message, type='echo_ok', echo=message['body']['echo'])");
    let comparison = compare_runs(vec![answers, run_with("raise Error(10)")]);

    let text = describe_system_difference(&comparison.first_availability_difference.unwrap());
    assert!(text.contains(r#"echo "Please echo"#), "{text}");
    assert!(text.contains(" ok at n1"), "{text}");
}

#[test]
fn node_that_needs_no_peers_passes_under_link_faults() {
    let code = "count = itertools.count()
node.on('generate')(lambda message: node.reply(message, type='generate_ok', id=[node.id, next(count)]))
node.run()";

    for fault in [
        "fault = 'partition'\ngroups = [['n1'], ['n2', 'n3']]",
        "fault = 'messages'\nfrom = ['n1']\nto = ['n2']\nloss_ppm = 500000",
    ] {
        let scenario = format!("{THREE_NODES}[[faults]]\nat_ms = 2000\nfor_ms = 1500\n{fault}");
        let outcome = run_code(&scenario, NodeService::UniqueIds, code).outcome;
        assert_eq!(outcome.verdict, Verdict::Pass, "{fault}: {:?}", outcome.inconclusive);
    }
}
