//! End-to-end tests of the store on openraft 0.10.

use crate::systems;
use crate::systems::injected_bug_ports;
use crate::systems::injected_bugs::Bug;
use crate::upstream;
use schism::check::CheckName;
use schism::run::System;
use schism::run::{CompletedRun, RunOptions, Verdict, run};
use schism::scenario::{CoveragePoint, load};
use schism::trace::{EventKind, MessageKind, Role};

fn run_scenario(scenario: &str, system: System, seed: u64) -> CompletedRun {
    run(&load(scenario).expect("the scenario should be embedded"), system, seed, &RunOptions::default())
        .expect("the run should be valid")
}

fn system_with(bug: Bug) -> System {
    injected_bug_ports::system("raft-0.10", bug)
}

#[test]
fn partitions_and_crashes_lose_no_writes_and_runs_replay() {
    for scenario in ["split-brain", "power-loss"] {
        let outcome = run_scenario(scenario, systems::RAFT_0_10, 3).outcome;
        assert_eq!(outcome.verdict, Verdict::Pass, "{scenario}: {:?}", outcome.violations);
        assert!(outcome.acked > 0 && outcome.converged, "{scenario}");
    }
    let [first, second] = [(); 2].map(|()| run_scenario("failover", systems::RAFT_0_10, 5).outcome);
    assert_eq!((first.verdict, first.digest), (Verdict::Pass, second.digest), "{:?}", first.violations);
    assert!(first.acked > 0 && first.converged);
}

#[test]
fn records_every_event_needed_by_raft_checks() {
    let run = run_scenario("every-fault", systems::RAFT_0_10, MEMBERSHIP_CHANGE_SEED);
    assert_eq!(run.outcome.failed_checks(), Vec::<String>::new());
    assert_eq!(run.outcome.inapplicable, Vec::<CheckName>::new());
    let has = |predicate: fn(&EventKind) -> bool| run.trace.events.iter().any(|event| predicate(&event.kind));
    assert!(has(|kind| matches!(kind, EventKind::Vote { committed: true, .. })));
    assert!(has(|kind| matches!(kind, EventKind::Role { role: Role::Leader, .. })));
    assert!(
        has(|kind| matches!(kind, EventKind::Append { at, .. } if at.leader.0 > 0)),
        "entries should record their leader"
    );
    assert!(
        has(|kind| matches!(kind, EventKind::Commit { .. })) && has(|kind| matches!(kind, EventKind::Purge { .. }))
    );
    assert!(has(|kind| matches!(kind, EventKind::SnapshotBuilt { payload: Some(_), .. })));
    assert!(has(|kind| matches!(kind, EventKind::SnapshotInstalled { .. })));
    assert!(has(|kind| matches!(kind, EventKind::Send { class: MessageKind::Heartbeat, .. })));
    assert!(has(|kind| matches!(kind, EventKind::Members { joint, .. } if !joint.is_empty())));
    assert!(run.outcome.coverage.contains_key(&CoveragePoint::MembersChanged), "{:?}", run.outcome.coverage);
}

/// A seed of `every-fault` whose schedule includes a membership change.
const MEMBERSHIP_CHANGE_SEED: u64 = 2;

#[test]
fn acknowledging_before_sync_violates_log_durability() {
    let checks = |system, seed| run_scenario("power-loss", system, seed).outcome.failed_checks();
    let buggy = system_with(Bug::AcknowledgedBeforeSync);
    let seed = (0..20).find(|seed| checks(buggy, *seed).contains(&CheckName::LogDurability.name().to_owned()));
    let seed = seed.expect("one of 20 seeds should lose power between acknowledgement and sync");
    assert_eq!(checks(systems::RAFT_0_10, seed), Vec::<String>::new());
}

/// The leader loses power after sending an entry and before syncing it.
#[test]
fn restored_leader_can_reuse_a_log_index() {
    let reproduction = upstream::find_reproduction("restored-leader").expect("the reproduction should exist");
    let recorded = reproduction.recording();
    let outcome = |system| {
        run(&reproduction.scenario, system, recorded.seed, &RunOptions::default())
            .expect("the run should be valid")
            .outcome
    };
    let restored = outcome(systems::RAFT_0_10_RESTORED);
    let failed = restored.failed_checks();
    assert!(recorded.verdict.checks.iter().all(|check| failed.contains(check)), "{failed:?}");
    let certificates: Vec<_> =
        restored.violations.iter().map(|violation| violation.certificate.explanation.as_str()).collect();
    assert!(certificates.contains(&reproduction.bug.certificate.trim()), "{certificates:?}");
    assert_eq!(outcome(systems::RAFT_0_10).failed_checks(), Vec::<String>::new());
}
