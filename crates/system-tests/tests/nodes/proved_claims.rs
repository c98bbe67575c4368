//! Tests that a lost write, a split-brain or convergence is reported only with proof, and a shared term always.

use super::{assert_passes, diagnostics, failed_checks, run_program, write_python_program};
use schism_checks::CheckName;
use schism_node_protocol::NodeService;
use schism_run::CompletedRun;
use schism_scenario::CoveragePoint;

const SCENARIO: &str = "version = 1
name = 'claims'
title = 'Three nodes without faults'
sites = [
    { name = 'a', nodes = 1, clients = 1 },
    { name = 'b', nodes = 1, clients = 1 },
    { name = 'c', nodes = 1, clients = 1 },
]
timing = { duration_ms = 3000 }
workload = { operations = 90, start_ms = 100, keys = 2, get = 1, put = 1, cas = 0 }";

/// n1 stores the data, and the other nodes forward requests to it, unless `MODE` says otherwise.
const STORE: &str = "
data, cache = {}, {}

def execute(body):
    if body['type'] == 'read':
        return {'type': 'read_ok', 'value': data.get(body['key'])}
    if body['type'] == 'cas':
        if data.get(body['key']) != body['from']:
            return {'type': 'error', 'code': 22, 'found': data.get(body['key'])}
        data[body['key']] = body['to']
        return {'type': 'cas_ok'}
    if MODE != 'drops-writes' or body['value'] % 2 == 0 or body['value'] > 1000:
        data[body['key']] = body['value']
    return {'type': 'write_ok'}

def serve(message):
    body = message['body']
    slot = (body['key'], node.now // 700)
    is_cached = MODE == 'caches' and body['type'] == 'read'

    def respond(response):
        if is_cached:
            cache[slot] = response
        node.reply(message, **response)

    if node.id == 'n1' or MODE == 'leaderless':
        node.reply(message, **execute(body))
    elif is_cached and slot in cache:
        respond(cache[slot])
    else:
        node.call('n1', lambda reply: respond(reply['body']['response']), type='forward', request=body)

node.on('read')(serve)
node.on('write')(serve)
node.on('cas')(serve)
node.on('forward')(lambda message: node.reply(message, type='done', response=execute(message['body']['request'])))

@node.on_init
def report_role():
    if MODE == 'one-term' or MODE == 'one-leader' and node.id == 'n1':
        node.role('leader', 3)

node.run()";

fn run_store(mode: &str) -> CompletedRun {
    let (_dir, command) = write_python_program(&format!("MODE = '{mode}'{STORE}"));
    // Without a restart, only a cas tells a dropped write from a cached read.
    let scenario = match mode {
        "drops-writes" => SCENARIO.replace("cas = 0", "cas = 2"),
        _ => SCENARIO.to_owned(),
    };
    run_program(&scenario, &command, NodeService::LinKv, 0).unwrap()
}

fn status(run: &CompletedRun, check: CheckName) -> &'static str {
    run.outcome.properties.0[&check].name()
}

#[test]
fn cached_read_is_no_lost_write_but_a_dropped_write_is() {
    let cached = run_store("caches");
    assert_eq!(
        cached.outcome.most_specific_failure(),
        Some(CheckName::Linearizability),
        "{}",
        diagnostics(&cached)
    );

    assert_eq!(
        status(&cached, CheckName::SplitBrain),
        "held",
        "forwarding shows that n1 leads"
    );

    assert_eq!(status(&cached, CheckName::LostWrite), "not_observable");

    let dropped = run_store("drops-writes");
    assert_eq!(
        dropped.outcome.most_specific_failure(),
        Some(CheckName::LostWrite),
        "{}",
        diagnostics(&dropped)
    );
}

#[test]
fn nodes_that_all_accept_writes_have_no_split_brain() {
    let run = run_store("leaderless");
    assert!(failed_checks(&run).contains(&CheckName::Linearizability));
    assert_eq!(status(&run, CheckName::SplitBrain), "not_observable");
}

#[test]
fn only_a_node_that_is_shown_to_lead_hits_the_points_about_leaders() {
    // The writes are so far apart that each node is idle when the next one acknowledges.
    let scenario = SCENARIO
        .replace("duration_ms = 3000", "duration_ms = 40000")
        .replace("put = 1", "put = 3");
    for (mode, paused, leader_pauses) in [("forwards", "n1", 1), ("forwards", "n2", 0), ("leaderless", "n1", 0)] {
        let fault = format!("{{ fault = 'pause', target = '{paused}', at_ms = 20000, for_ms = 1000 }}");
        let (_dir, command) = write_python_program(&format!("MODE = '{mode}'{STORE}"));
        let run = run_program(
            &format!("{scenario}\nfaults = [{fault}]"),
            &command,
            NodeService::LinKv,
            0,
        )
        .unwrap();

        let coverage = &run.outcome.coverage;
        assert_eq!(coverage[&CoveragePoint::LeaderReplaced], 0, "{mode}");
        assert_eq!(coverage[&CoveragePoint::LeaderPaused], leader_pauses, "{mode} {paused}");
    }
}

#[test]
fn reported_terms_are_checked_and_forwarded_reads_show_no_convergence() {
    let correct = run_store("one-leader");
    assert_passes(&correct);
    assert_eq!(status(&correct, CheckName::ElectionSafety), "held");
    assert_eq!(status(&correct, CheckName::Convergence), "not_observable");
    assert_eq!(status(&correct, CheckName::ConnectedMajority), "not_applicable");

    assert_eq!(failed_checks(&run_store("one-term")), [CheckName::ElectionSafety]);
}
