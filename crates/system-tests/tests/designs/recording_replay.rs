//! Tests that the stored recordings still replay with the same verdict.

use schism_run::{RunOptions, execute};
use schism_scenario::load_recording;

#[test]
fn recordings_replay_with_recorded_verdict() {
    schism_designs::register_systems();
    for name in ["early-takeover-shrunk", "refused-after-append"] {
        let recording = load_recording(format!("tests/designs/recordings/{name}.toml")).unwrap();
        let system = recording.system.parse().unwrap();
        let outcome = execute(&recording.spec, system, &RunOptions::default())
            .unwrap()
            .outcome;

        assert_eq!(outcome.verdict, recording.verdict.verdict, "{name}");
        assert_eq!(outcome.failed_checks(), recording.verdict.checks, "{name}");
    }
}
