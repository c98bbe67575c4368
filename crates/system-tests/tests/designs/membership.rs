//! Tests of raft-rs with replaced machines and learners.

use crate::runs::{assert_passes, run_seed};
use schism_checks::CheckName;
use schism_designs::RAFT_RS;
use schism_faults::kinds::Membership;
use schism_run::CompletedRun;
use schism_scenario::{Scenario, load};
use schism_trace::{EventKind, HostId};

/// Returns a scenario whose faults remove n1 to n3 at 3 s, partition them, and wipe their disks, in this order.
fn retired_site() -> Scenario {
    load("../../sims/assumptions/founded-twice.toml").unwrap()
}

fn passing_run(mut scenario: Scenario) -> CompletedRun {
    scenario.settings.bootstrap = None;
    let run = run_seed(&scenario, RAFT_RS, 0);
    assert_passes(&run.outcome);
    run
}

#[test]
fn nodes_with_new_disks_found_a_cluster_only_if_they_are_told_to() {
    passing_run(retired_site());

    let founded_twice = run_seed(&retired_site(), RAFT_RS, 0);
    assert!(founded_twice.outcome.violates(CheckName::SplitBrain));
}

#[test]
fn nodes_with_new_disks_hold_elections_once_they_have_rejoined() {
    let mut scenario = retired_site();
    scenario.settings.timing.duration_ms = 16_000;
    scenario.faults[0].for_ms = Some(5000);
    scenario.faults[1].at_ms = 11_000;
    scenario.faults.sort_by_key(|fault| fault.at_ms);

    let run = passing_run(scenario);
    let last_leader = run
        .history
        .operations
        .iter()
        .rev()
        .find_map(|operation| operation.acknowledger())
        .unwrap();
    assert!(last_leader.node <= HostId(3));
}

#[test]
fn voters_can_become_learners() {
    let mut scenario = retired_site();
    scenario.faults.truncate(1);
    scenario.faults[0].kind = Membership::from_voters(vec!["old.nodes".into()])
        .with_learners(vec!["n5".into()])
        .into();

    let events = passing_run(scenario).trace.events;
    let members = events.iter().rev().find_map(|event| match event.kind {
        EventKind::Members { voters, learners, .. } => Some(format!("{voters} | {learners}")),
        _ => None,
    });
    assert_eq!(members.unwrap(), "n1, n2, n3 | n5");
    assert!(events.iter().any(|event| event.kind == EventKind::VotersChanged));
}
