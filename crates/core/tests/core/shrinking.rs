//! Tests of the shrinker on real runs.

use schism_core::check::CheckName;
use schism_core::run::{RunOptions, run};
use schism_core::scenario::{Scenario, load};
use schism_core::shrink::{InProcessOracle, ShrinkLimits, shrink};
use schism_kv::DUAL_PRIMARY;

#[test]
fn probes_that_a_certificate_cites_become_operations_with_small_values() {
    // Without a script, only the probes during a partition that never ends can conflict.
    let mut scenario = load("split-brain").unwrap().prefer_fast().to_explicit("dual-primary", 7);
    scenario.workload.keys = 1;
    let explicit = scenario.explicit.as_mut().unwrap();
    explicit.schedule[0].for_ms = None;
    explicit.script.clear();

    let oracle = InProcessOracle { system: DUAL_PRIMARY, options: RunOptions::default() };
    let limits = ShrinkLimits { jobs: 1, simulated_ms: 500_000 };
    let shrunk = shrink(&scenario, CheckName::SplitBrain.name(), &oracle, &limits).unwrap();

    let recording = Scenario::parse("shrunk", &shrunk.scenario.to_toml()).unwrap();
    let replayed = run(&recording, DUAL_PRIMARY, 7, &oracle.options).unwrap();
    assert_eq!(replayed.outcome.most_specific_failure(), Some(CheckName::SplitBrain));

    let script = &replayed.plan.load.script;
    for id in &replayed.outcome.violations[0].certificate.operations {
        let listed = script.iter().find(|op| op.id == *id).expect("the file should list each cited operation");
        assert!(listed.op.written_value().unwrap() <= script.len() as u64, "{script:?}");
    }
}
