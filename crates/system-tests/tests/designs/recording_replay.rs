//! Tests that the stored recordings of injected bugs still replay with the same verdict.

use schism_core::run::{RunOptions, Verdict, execute};
use schism_core::scenario::load_recording;
use schism_engines::systems::OMNIPAXOS;

#[test]
fn recordings_replay_with_recorded_verdict() {
    schism_engines::systems::register_systems();
    for name in ["chaos-raft-amnesia-14-shrunk", "refused-after-append"] {
        let recording = load_recording(format!("tests/designs/recordings/{name}.toml")).unwrap();
        let system = recording.system.parse().unwrap();
        let outcome = execute(&recording.spec, system, &RunOptions::default())
            .unwrap()
            .outcome;

        assert_eq!(outcome.verdict, recording.verdict.verdict, "{name}");
        assert_eq!(outcome.failed_checks(), recording.verdict.checks, "{name}");
    }
}

/// The recorded violation needs omnipaxos 0.2.3.
#[test]
fn decided_index_does_not_move_backwards() {
    let recording = load_recording("tests/designs/recordings/decided-index-goes-back.toml").unwrap();
    let outcome = execute(&recording.spec, OMNIPAXOS, &RunOptions::default())
        .unwrap()
        .outcome;
    assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.violations);
}
