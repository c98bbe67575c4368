//! Tests that the stored recordings of injected bugs still replay with the same verdict.

use schism_core::run::{RunOptions, Verdict, run};
use schism_core::scenario::load;
use schism_engines::systems::OMNIPAXOS;

#[test]
fn recordings_replay_with_recorded_verdict() {
    schism_engines::systems::register_systems();
    for name in ["chaos-raft-amnesia-14-shrunk", "refused-after-append"] {
        let scenario = load(&format!("{}/tests/recordings/{name}.toml", env!("CARGO_MANIFEST_DIR"))).unwrap();
        let explicit = scenario.explicit.as_ref().unwrap();
        let system = explicit.system.parse().unwrap();
        let outcome = run(&scenario, system, explicit.seed, &RunOptions::default()).unwrap().outcome;
        let recorded = (explicit.verdict.verdict, explicit.verdict.checks.clone());
        assert_eq!((outcome.verdict, outcome.failed_checks()), recorded, "{name}");
    }
}

/// The recorded violation needs omnipaxos 0.2.3.
#[test]
fn decided_index_does_not_move_backwards() {
    let scenario = load("tests/recordings/decided-index-goes-back.toml").unwrap();
    let seed = scenario.explicit.as_ref().unwrap().seed;
    let outcome = run(&scenario, OMNIPAXOS, seed, &RunOptions::default()).unwrap().outcome;
    assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.violations);
}
