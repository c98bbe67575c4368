//! Tests that a Raft witness votes, never serves, and hands the leadership over.

use schism_checks::Verdict;
use schism_kv::RAFT;
use schism_run::{RunOptions, run};
use schism_scenario::Scenario;
use schism_trace::{Event, EventKind, HostId, Role};

const WITNESS: HostId = HostId(3);

/// The leader crashes for good, so no request succeeds without the witness's vote.
const SCENARIO: &str = "version = 1
    name = 'witness'
    title = 'The leader of a pair with a witness crashes'
    sites = [{ name = 'pair', nodes = 2, clients = 3 }, { name = 'third', nodes = 1, witness = true }]
    latency = { local_ms = 5, wan_ms = 5 }
    timing = { tick_ms = 5, duration_ms = 8000, heartbeat_ms = 100, election_min_ms = 300, election_max_ms = 600 }
    workload = { operations = 150, start_ms = 200, keys = 3 }
    faults = [{ fault = 'crash', target = 'n1', at_ms = 2000 }]";

fn is_election(event: &&Event) -> bool {
    matches!(event.kind, EventKind::Role { role: Role::Leader, .. })
}

#[test]
fn elected_witness_hands_over_and_serves_nothing() {
    let scenario = Scenario::parse("witness", SCENARIO).unwrap();

    let mut witness_elections = 0;
    for seed in 0..8 {
        let run = run(&scenario, RAFT, seed, &RunOptions::default()).unwrap();
        assert_eq!(run.outcome.verdict, Verdict::Pass, "seed {seed}: {:?}", run.outcome);

        let mut acknowledgers = run.history.operations.iter().filter_map(|op| op.acknowledger());
        assert!(acknowledgers.all(|by| by.node != WITNESS), "seed {seed}");

        let elections = run.trace.events.iter().filter(is_election);
        let leaders: Vec<HostId> = elections.map(|event| event.host).collect();
        assert_eq!(leaders.last(), Some(&HostId(2)), "seed {seed}");
        witness_elections += leaders.iter().filter(|leader| **leader == WITNESS).count();
    }
    assert!(witness_elections > 0, "the witness was never elected");
}
