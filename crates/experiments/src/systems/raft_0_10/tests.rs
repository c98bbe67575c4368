//! What the design promises, under real runs.

use crate::museum;
use crate::systems;
use crate::systems::planted::Bug;
use crate::systems::transplants;
use schism::check::CheckName;
use schism::run::System;
use schism::run::{Options, Run, Verdict, run};
use schism::scenario::{Situation, load};
use schism::trace::{MessageKind, Role, What};

fn ran(scenario: &str, system: System, seed: u64) -> Run {
    run(&load(scenario).expect("it is embedded"), system, seed, &Options::default()).expect("it runs")
}

fn planted(bug: Bug) -> System {
    transplants::system("raft-0.10", bug)
}

#[test]
fn a_cut_and_a_death_lose_nothing_and_a_run_replays() {
    for scenario in ["split-brain", "power-loss"] {
        let outcome = ran(scenario, systems::RAFT_0_10, 3).outcome;
        assert_eq!(outcome.verdict, Verdict::Pass, "{scenario}: {:?}", outcome.violations);
        assert!(outcome.acked > 0 && outcome.converged, "{scenario}");
    }
    let [one, again] = [(); 2].map(|()| ran("failover", systems::RAFT_0_10, 5).outcome);
    assert_eq!((one.verdict, one.digest), (Verdict::Pass, again.digest), "{:?}", one.violations);
    assert!(one.acked > 0 && one.converged);
}

#[test]
fn it_records_all_that_rafts_checks_read() {
    let run = ran("every-fault", systems::RAFT_0_10, ZOO_WITH_MEMBERS);
    assert_eq!(run.outcome.failed_checks(), Vec::<String>::new());
    assert_eq!(run.outcome.inapplicable, Vec::<CheckName>::new());
    let has = |wanted: fn(&What) -> bool| run.trace.events.iter().any(|event| wanted(&event.what));
    assert!(has(|what| matches!(what, What::Vote { committed: true, .. })));
    assert!(has(|what| matches!(what, What::Role { role: Role::Primary, .. })));
    assert!(has(|what| matches!(what, What::Append { at, .. } if at.leader.0 > 0)), "entries have their leaders");
    assert!(has(|what| matches!(what, What::Commit { .. })) && has(|what| matches!(what, What::Purge { .. })));
    assert!(has(|what| matches!(what, What::SnapshotBuilt { payload: Some(_), .. })));
    assert!(has(|what| matches!(what, What::SnapshotInstalled { .. })));
    assert!(has(|what| matches!(what, What::Send { class: MessageKind::Heartbeat, .. })));
    assert!(has(|what| matches!(what, What::Members { joint, .. } if !joint.is_empty())));
    assert!(run.outcome.situations.contains_key(&Situation::MembersChanged), "{:?}", run.outcome.situations);
}

/// A seed of `every-fault` whose schedule changes the members.
const ZOO_WITH_MEMBERS: u64 = 2;

#[test]
fn entries_that_are_acknowledged_before_they_are_synced_are_missed_and_a_sound_node_keeps_them() {
    let checks = |system, seed| ran("power-loss", system, seed).outcome.failed_checks();
    let hasty = planted(Bug::AcknowledgedBeforeSync);
    let seed = (0..20).find(|seed| checks(hasty, *seed).contains(&CheckName::LogDurability.name().to_owned()));
    let seed = seed.expect("under one of twenty seeds the power goes between the two");
    assert_eq!(checks(systems::RAFT_0_10, seed), Vec::<String>::new());
}

/// The power of a leader goes between sending an entry and syncing it.
#[test]
fn a_leader_that_is_restored_may_give_one_place_in_its_log_to_two_entries() {
    let exhibit = museum::exhibit("restored-leader").expect("there is such an exhibit");
    let recorded = exhibit.recorded();
    let outcome = |system| run(&exhibit.scenario, system, recorded.seed, &Options::default()).expect("it runs").outcome;
    let restored = outcome(systems::RAFT_0_10_RESTORED);
    let failed = restored.failed_checks();
    assert!(recorded.verdict.checks.iter().all(|check| failed.contains(check)), "{failed:?}");
    let certificates: Vec<_> = restored.violations.iter().map(|found| found.certificate.sentence.as_str()).collect();
    assert!(certificates.contains(&exhibit.label.certificate.trim()), "{certificates:?}");
    assert_eq!(outcome(systems::RAFT_0_10).failed_checks(), Vec::<String>::new());
}
