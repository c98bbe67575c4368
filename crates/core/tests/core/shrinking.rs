//! Tests of the shrinker on real runs.

use schism_core::check::CheckName;
use schism_core::run::{RunOptions, System, run};
use schism_core::scenario::{Scenario, load};
use schism_core::shrink::{InProcessOracle, ShrinkLimits, shrink};
use schism_kv::{DUAL_PRIMARY, RAFT_LOCAL_READS};

#[test]
fn probes_that_expose_a_split_brain_become_operations() {
    // Without a script, only the probes during a partition that never ends can conflict.
    let mut scenario = load("split-brain").unwrap().prefer_fast().to_explicit("dual-primary", 7);
    scenario.workload.keys = 1;
    let explicit = scenario.explicit.as_mut().unwrap();
    explicit.schedule[0].for_ms = None;
    explicit.script.clear();

    assert_cited_operations_are_listed(&scenario, DUAL_PRIMARY, CheckName::SplitBrain);
}

#[test]
fn probes_that_expose_a_stale_read_become_operations() {
    // The client reads from its own followers first, and then from the leader.
    let text = r#"
        version = 1
        name = "stale-read"
        title = "The final reads reach a follower before the commit index does"
        sites = [{ name = "east", nodes = 1, clients = 0 }, { name = "west", nodes = 2, clients = 1 }]
        latency = { local_ms = 5, wan_ms = 5 }
        timing = { tick_ms = 5, duration_ms = 40, heartbeat_ms = 50, election_min_ms = 100, election_max_ms = 160 }
        workload = { operations = 1, start_ms = 0, keys = 1 }
    "#;
    let mut scenario = Scenario::parse("stale-read", text).unwrap().to_explicit("raft-local-reads", 7);
    scenario.explicit.as_mut().unwrap().script.clear();

    assert_cited_operations_are_listed(&scenario, RAFT_LOCAL_READS, CheckName::Linearizability);
}

/// Shrinks a run with seed 7, and checks that the file lists the operations of its certificate, with small values.
fn assert_cited_operations_are_listed(scenario: &Scenario, system: System, check: CheckName) {
    let oracle = InProcessOracle { system, options: RunOptions::default() };
    let limits = ShrinkLimits { jobs: 1, simulated_ms: 500_000 };
    let shrunk = shrink(scenario, check.name(), &oracle, &limits).unwrap();

    let recording = Scenario::parse("shrunk", &shrunk.scenario.to_toml()).unwrap();
    let replayed = run(&recording, system, 7, &oracle.options).unwrap();
    assert_eq!(replayed.outcome.most_specific_failure(), Some(check));

    let script = &replayed.plan.load.script;
    for id in &replayed.outcome.violations[0].certificate.operations {
        let listed = script.iter().find(|op| op.id == *id).expect("the file should list each cited operation");
        assert!(listed.op.written_value() <= Some(script.len() as u64), "{script:?}");
    }
}
