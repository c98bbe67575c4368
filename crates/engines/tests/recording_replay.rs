//! Tests that the stored recordings of injected bugs still replay with the same verdict.

use schism::run::{RunOptions, run};
use schism::scenario::load;

#[test]
fn recordings_replay_with_recorded_verdict() {
    schism_engines::systems::register_systems();
    for name in ["chaos-raft-amnesia-14-shrunk", "read-after-restart-1939-shrunk"] {
        let scenario = load(&format!("{}/tests/recording_replay/{name}.toml", env!("CARGO_MANIFEST_DIR"))).unwrap();
        let explicit = scenario.explicit.as_ref().unwrap();
        let system = explicit.system.parse().unwrap();
        let outcome = run(&scenario, system, explicit.seed, &RunOptions::default()).unwrap().outcome;
        let recorded = (explicit.verdict.verdict.as_str(), explicit.verdict.checks.clone());
        assert_eq!((outcome.verdict.name(), outcome.failed_checks()), recorded, "{name}");
    }
}
