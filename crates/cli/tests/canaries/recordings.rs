//! A run and the replay of its recording are the same run, for every kind of system and every source of faults.

use crate::{Defect, Model, service};
use proptest::prelude::*;
use proptest::sample::subsequence;
use proptest::test_runner::{RngSeed, TestRunner, contextualize_config};
use schism_run::{RunOptions, RunTarget, System, execute_target};
use schism_scenario::{Recording, RunSettings, RunSpec, Scenario};
use std::sync::Once;

const DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/canaries");
const KINDS: &[&str] = &[
    "partition",
    "latency",
    "hold",
    "messages",
    "crash",
    "pause",
    "clock",
    "power_loss",
    "disk_errors",
    "slow_disk",
];

/// A disk fault ends the process in the millisecond of an event for which a sequence may be waiting. If the sequence
/// took its next step at once, about one run in ten would differ from its replay.
const DISK_FAULT_SEQUENCES: &str = r#"
version = 1
name = "sequences"
title = "Random sequences of disk faults"
sim = "fast"
sites = [{ name = "here", nodes = 1, clients = 3 }]
timing = { duration_ms = 15000, heartbeat_ms = 20, election_min_ms = 60, election_max_ms = 120 }
workload = { operations = 150, start_ms = 0 }
[nemesis]
faults = 0
start_ms = 200
until_ms = 14000
min_ms = 1
max_ms = 500
kinds = ["power_loss", "disk_errors"]
patterns = ["random_sequence"]
"#;

/// Returns short scenarios with generated faults, triggered faults and patterns.
fn scenarios() -> impl Strategy<Value = String> {
    let patterns = subsequence(
        &["random_sequence", "power_loss_during_write", "crash_during_request"],
        0..=2,
    );
    let simulator = prop_oneof![Just("fast"), Just("turmoil")];

    (subsequence(KINDS, 1..=4), patterns, simulator, 1..4).prop_map(|(kinds, patterns, simulator, faults)| {
        format!(
            r#"version = 1
            name = "generated"
            title = "Generated"
            sim = "{simulator}"
            sites = [{{ name = "east", nodes = 2, clients = 2 }}, {{ name = "west", nodes = 1, clients = 1 }}]
            timing = {{ duration_ms = 4000, heartbeat_ms = 50, election_min_ms = 150, election_max_ms = 300 }}
            workload = {{ operations = 120, start_ms = 100, keys = 2 }}
            messages = {{ loss_ppm = 5000, jitter_ms = 3 }}
            [nemesis]
            faults = {faults}
            triggered_percent = 50
            start_ms = 200
            until_ms = 3800
            min_ms = 1
            max_ms = 400
            kinds = {kinds:?}
            patterns = {patterns:?}"#
        )
    })
}

/// Checks `cases` generated runs of the system that `create` returns. `PROPTEST_CASES` overrides the number.
fn assert_replays(cases: u32, scenarios: impl Strategy<Value = String>, create: impl Fn(&RunSettings) -> RunTarget) {
    let config = ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(0),
        max_shrink_iters: 20,
        ..Default::default()
    };
    // Apply the environment's overrides, but never write a file of failures.
    let config = ProptestConfig {
        failure_persistence: None,
        ..contextualize_config(config)
    };

    let result = TestRunner::new(config).run(&(scenarios, 0..1_000_000u64), |(text, seed)| {
        let run = |spec: &RunSpec| execute_target(spec, &create(&spec.settings), &RunOptions::default()).unwrap();
        let scenario = Scenario::parse("generated", &text).unwrap();
        let original = run(&scenario.generate(seed).unwrap());

        let recording = Recording::parse("recorded", &original.to_recording().to_toml()).unwrap();
        let replayed = run(&recording.spec);

        let mut event_pairs = original.trace.events.iter().zip(&replayed.trace.events);
        let first_difference = event_pairs.find(|(a, b)| a != b);
        prop_assert_eq!(first_difference, None);
        prop_assert_eq!(original.outcome.digest, replayed.outcome.digest);
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error}"));
}

/// Returns the function that creates the system called `name`.
fn system(name: &str) -> impl Fn(&RunSettings) -> RunTarget {
    static REGISTRATION: Once = Once::new();
    REGISTRATION.call_once(|| {
        schism_designs::register_systems();
        schism_node_protocol::register_program_systems();
        schism_system_file::register_systems();
    });

    let system = System::from_trusted_name(name).unwrap();
    move |settings| system.instantiate(settings)
}

#[test]
fn built_in_systems() {
    assert_replays(30, scenarios(), system("raft"));
    assert_replays(30, scenarios(), system("dual-primary"));
}

#[test]
fn sequences_that_react_to_the_end_of_a_process() {
    assert_replays(50, Just(DISK_FAULT_SEQUENCES.to_owned()), system("raft"));
}

#[test]
fn service_in_process() {
    assert_replays(20, scenarios(), |settings| {
        service::create(settings, Model::KeyValue, Defect::None)
    });
}

#[test]
fn node_program() {
    assert_replays(
        4,
        scenarios(),
        system(&format!("nodes:python3 -BES '{DIR}/node.py' None")),
    );
}

#[test]
fn maelstrom_program() {
    let program = format!("{DIR}/../../../system-tests/tests/nodes/gossip.py");
    assert_replays(
        3,
        scenarios(),
        system(&format!("maelstrom/broadcast:python3 -BES '{program}'")),
    );
}

#[test]
fn system_file() {
    assert_replays(12, scenarios(), system(&format!("{DIR}/http.toml")));
}

#[test]
fn system_file_with_adapter() {
    assert_replays(3, scenarios(), system(&format!("{DIR}/kv.toml")));
}
