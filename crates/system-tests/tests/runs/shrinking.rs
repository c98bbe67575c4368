//! Tests of the shrinker on real runs.

use schism_checks::CheckName;
use schism_kv::{DUAL_PRIMARY, RAFT_LOCAL_READS};
use schism_run::{RunOptions, System};
use schism_scenario::shrink::{Failure, ShrinkLimits};
use schism_scenario::{Recording, RunSpec, Scenario, load};
use schism_search::runner::InProcessRunner;
use schism_search::shrink::Shrinker;

#[test]
fn probes_that_expose_a_split_brain_become_operations() {
    // Without a script, only the probes during a partition that never ends can conflict.
    let mut spec = load("split-brain").unwrap().prefer_fast().generate(7).unwrap();
    spec.workload.keys = 1;
    spec.faults[0].for_ms = None;
    spec.script.clear();

    assert_cited_operations_are_listed(&spec, DUAL_PRIMARY, CheckName::SplitBrain);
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
    let mut spec = Scenario::parse("stale-read", text).unwrap().generate(7).unwrap();
    spec.script.clear();

    assert_cited_operations_are_listed(&spec, RAFT_LOCAL_READS, CheckName::Linearizability);
}

/// Shrinks a run, and checks that the file lists the operations of its certificate, with small values.
fn assert_cited_operations_are_listed(spec: &RunSpec, system: System, check: CheckName) {
    let runner = InProcessRunner {
        system,
        options: RunOptions::default(),
    };
    let limits = ShrinkLimits {
        jobs: 1,
        simulated_ms: 500_000,
    };
    let shrinker = Shrinker::new(&runner, system.name(), spec).unwrap();
    let shrunk = shrinker.minimize(Failure::Check(check), &limits).unwrap();

    let recording = Recording::parse("shrunk", &shrunk.recording.to_toml()).unwrap();
    let replayed = runner.execute(&recording.spec).unwrap();
    assert_eq!(replayed.outcome.most_specific_failure(), Some(check));

    let script = &replayed.plan.load.script;
    for id in &replayed.outcome.violations[0].certificate.operations {
        let listed = script
            .iter()
            .find(|op| op.id == *id)
            .expect("the file should list each cited operation");
        if let Some(value) = listed.op.written_value() {
            assert!(
                value <= script.len() as u64,
                "values should not exceed the number of operations: {script:?}"
            );
        }
    }
}
