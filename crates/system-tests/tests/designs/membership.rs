//! Tests of raft-rs with replaced machines and learners.

use crate::runs::{assert_passes, run_seed};
use schism_checks::CheckName;
use schism_checks::leader_tenures::tenures;
use schism_designs::RAFT_RS;
use schism_faults::kinds::Membership;
use schism_property_tests::{Failure, check_property};
use schism_run::CompletedRun;
use schism_scenario::CoveragePoint;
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

/// The voters have just restarted, so none of them would ignore a request for its vote.
#[test]
fn election_timeout_does_not_make_a_learner_campaign() {
    let text = r#"version = 1
        name = "learner-timeout"
        title = "A learner's timer expires"
        sites = [{ name = "here", nodes = 3, clients = 1 }]
        timing = { duration_ms = 12000 }
        faults = [
          { at_ms = 1000, for_ms = 8000, fault = "membership", voters = ["n1", "n2"], learners = ["n3"] },
          { at_ms = 4000, for_ms = 500, fault = "crash", target = "n1" },
          { at_ms = 4000, for_ms = 500, fault = "crash", target = "n2" },
          { at_ms = 4550, fault = "election_timeout", target = "n3" },
        ]"#;
    let run = run_seed(&Scenario::parse("learner-timeout", text).unwrap(), RAFT_RS, 0);

    assert!(run.outcome.violations.is_empty(), "{:?}", run.outcome.violations);
    assert!(tenures(&run.trace).iter().all(|tenure| tenure.node != HostId(3)));
}

#[test]
fn raft_rs_is_safe_and_recovers_in_generated_cases() -> Result<(), Failure> {
    // This store ignores the settings for sessions and for its journal, and restarts without exiting.
    let unreachable = [
        CoveragePoint::SessionExpired,
        CoveragePoint::JournalCompacted,
        CoveragePoint::NodeStoppedByFailedDisk,
    ];
    check_property(file!(), &RAFT_RS, 500)?.without(&unreachable).check()
}
