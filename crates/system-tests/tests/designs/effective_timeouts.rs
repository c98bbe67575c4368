//! Tests that openraft and raft-rs interpret the timeouts of a scenario alike.

use crate::runs::{assert_passes, new_role, run_seed};
use schism_designs::RAFT_RS;
use schism_kv::RAFT;
use schism_run::{CompletedRun, System};
use schism_scenario::{Scenario, load};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, MessageKind, Role};
use std::time::Duration;

/// A cluster that is idle until its leader crashes at 4 s. A follower's timeout is 1800 to 2400 ms.
const SCENARIO: &str = r#"
    version = 1
    name = "crash"
    title = "The leader crashes"
    sim = "fast"
    sites = [{ name = "here", nodes = 3, clients = 2 }]
    timing = { duration_ms = 9000, heartbeat_ms = 100, election_min_ms = 600, election_max_ms = 1200 }
    workload = { operations = 40, start_ms = 4000, keys = 2 }
    required_leader = "n1"
    faults = [{ fault = "crash", target = "n1", at_ms = 4000, for_ms = 5000 }]
"#;

const CRASH_TIME: ScenarioTime = ScenarioTime::from_secs(4);

fn run_crash(system: System, seed: u64) -> CompletedRun {
    let scenario = Scenario::parse("crash", SCENARIO).unwrap();
    let run = run_seed(&scenario, system, seed);
    assert_passes(&run.outcome);
    run
}

/// Returns the time from the leader's crash until a follower starts an election.
fn detection_delay(system: System, seed: u64) -> Duration {
    let events = run_crash(system, seed).trace.events;
    let election = events
        .iter()
        .filter(|event| event.host != HostId(1) && event.time > CRASH_TIME)
        .find(|event| matches!(new_role(event.kind), Some(Role::Candidate | Role::Leader)))
        .expect("a follower should start an election");
    election.time - CRASH_TIME
}

fn mean_detection_delay(system: System) -> Duration {
    let seeds = 8;
    let total: Duration = (0..seeds).map(|seed| detection_delay(system, seed)).sum();
    total / seeds as u32
}

#[test]
fn engines_detect_a_crashed_leader_after_the_same_time() {
    let expected = mean_detection_delay(RAFT);
    let actual = mean_detection_delay(RAFT_RS);
    assert!(
        actual.abs_diff(expected) <= expected / 8,
        "{actual:?}, not {expected:?}"
    );
}

#[test]
fn raft_engines_send_heartbeats_at_the_same_rate() {
    for system in [RAFT, RAFT_RS] {
        let events = run_crash(system, 0).trace.events;
        let idle = events
            .iter()
            .filter(|event| (ScenarioTime::from_secs(1)..CRASH_TIME).contains(&event.time));
        let heartbeats = idle.filter(|event| match event.kind {
            EventKind::Send {
                to: HostId(2), class, ..
            } => [MessageKind::Heartbeat, MessageKind::AppendEntries].contains(&class),
            _ => false,
        });

        let count = heartbeats.count();
        assert!((29..=31).contains(&count), "{system} sent {count} heartbeats in 3 s");
    }
}

#[test]
fn engines_replace_a_leader_that_reaches_only_one_follower() {
    let mut scenario = load("partial-partition").unwrap().prefer_fast();
    scenario.workload.operations = 200;

    for system in [RAFT, RAFT_RS] {
        let outcome = run_seed(&scenario, system, 0).outcome;
        assert_passes(&outcome);
        assert!(
            outcome.outages[0].during_ms > 1200,
            "{system} should have had to fail over"
        );
    }
}
