//! A run and the replay of its recording are the same run, for every kind of system and every source of faults.

use crate::{Defect, Model, service};
use proptest::prelude::*;
use proptest::sample::subsequence;
use proptest::test_runner::{RngSeed, TestRunner, contextualize_config};
use schism::run::{RunOptions, RunTarget, System, create_target, run_target};
use schism::scenario::Scenario;
use std::sync::Once;

const DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/canaries");
const KINDS: &[&str] =
    &["partition", "latency", "hold", "messages", "crash", "pause", "clock", "power_loss", "disk_errors", "slow_disk"];

/// Returns short scenarios with generated faults, triggered faults and patterns.
fn scenarios() -> impl Strategy<Value = String> {
    let patterns = subsequence(&["random_sequence", "power_loss_during_write", "crash_during_request"], 0..=2);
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
fn assert_replays(cases: u32, create: impl Fn(&Scenario, u64) -> RunTarget) {
    let config = ProptestConfig { cases, rng_seed: RngSeed::Fixed(0), max_shrink_iters: 20, ..Default::default() };
    let config = ProptestConfig { failure_persistence: None, ..contextualize_config(config) };
    let result = TestRunner::new(config).run(&(scenarios(), 0..1_000_000u64), |(text, seed)| {
        let run = |text: &str| {
            let scenario = Scenario::parse("generated", text).unwrap();
            run_target(&scenario, &create(&scenario, seed), seed, &RunOptions::default()).unwrap()
        };
        let original = run(&text);
        let replayed = run(&original.to_recording().to_toml());
        prop_assert_eq!(original.trace.events.iter().zip(&replayed.trace.events).find(|(a, b)| a != b), None);
        prop_assert_eq!(original.outcome.digest, replayed.outcome.digest);
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error}"));
}

fn assert_system_replays(cases: u32, name: &str) {
    static REGISTRATION: Once = Once::new();
    REGISTRATION.call_once(|| {
        schism_engines::systems::register_systems();
        schism_node_protocol::register_program_systems();
        schism_system_file::register_systems();
    });
    let system = System::from_trusted_name(name).unwrap();
    assert_replays(cases, |scenario, seed| create_target(scenario, system, seed));
}

#[test]
fn built_in_systems() {
    assert_system_replays(30, "raft");
    assert_system_replays(30, "dual-primary");
}

#[test]
fn service_in_process() {
    assert_replays(20, |scenario, _| service::create(scenario, Model::KeyValue, Defect::None));
}

#[test]
fn node_program() {
    assert_system_replays(4, &format!("nodes:python3 -BES '{DIR}/node.py' None"));
}

#[test]
fn maelstrom_program() {
    let program = format!("{DIR}/../../../node-protocol/tests/nodes/gossip.py");
    assert_system_replays(3, &format!("maelstrom/broadcast:python3 -BES '{program}'"));
}

/// The server exits after a disk error, which a pattern can observe in the same millisecond.
#[test]
fn system_file() {
    assert_system_replays(12, &format!("{DIR}/http.toml"));
}

#[test]
fn system_file_with_adapter() {
    assert_system_replays(3, &format!("{DIR}/kv.toml"));
}
