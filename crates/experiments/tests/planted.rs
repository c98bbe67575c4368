//! A small hunt for planted bugs: one a layer, few seeds; and the system without a bug.

use schism::check::CheckName;
use schism::fault::aim::{Aim, Moment};
use schism::fault::kinds::{DiskErrors, Kill};
use schism::fault::model::{Fault, Target};
use schism::rng::seeds::Seeds;
use schism::run::System;
use schism::run::{Options, Verdict, run};
use schism::scenario::{Scenario, load};
use schism_experiments::systems::planted::Bug;

/// The scenario in which `bugs --hunt` looks for them.
const SCENARIO: &str = "every-fault";

#[test]
fn plain_bugs_are_found_within_a_few_seeds_and_the_clean_system_passes_them() {
    let scenario = load(SCENARIO).unwrap().prefer_fast();
    let ran = |system, seed| run(&scenario, system, seed, &Options::default()).unwrap().outcome;
    for (bug, check) in [
        (Bug::VoteNotSynced, CheckName::Monotonic),
        (Bug::AcknowledgedBeforeSync, CheckName::LogDurability),
        (Bug::SnapshotWithoutSessions, CheckName::ExactlyOnce),
        (Bug::ReplyToWrongRequest, CheckName::CommitQuorum),
        (Bug::VoteIgnoresLog, CheckName::Monotonic),
        (Bug::SessionsExpireByClock, CheckName::ExactlyOnce),
        (Bug::ReadWithoutReadIndex, CheckName::ReadIndex),
        (Bug::AcknowledgedBeforeCommit, CheckName::Linearizability),
        (Bug::EarlyTakeover, CheckName::LeaseExclusivity),
    ] {
        let shows = |seed| ran(bug.system(), seed).violates(check);
        assert!((0..6).any(shows), "{check:?} does not find {bug} in 6 seeds");
    }
    for seed in 0..6 {
        let outcome = ran(System::RAFT, seed);
        assert_eq!(outcome.verdict, Verdict::Pass, "seed {seed}: {:?} {:?}", outcome.violations, outcome.inconclusive);
    }
}

/// What a planted bug breaks ends the node, before an engine gets what would make it panic.
#[test]
fn a_planted_bug_makes_no_engine_panic() {
    schism_experiments::systems::register();
    let scenario = load(SCENARIO).unwrap().prefer_fast();
    for (system, seed) in [
        ("purge-past-snapshot", 0),
        ("reply-to-wrong-request", 0),
        ("truncated-frame-accepted", 0),
        ("vote-ignores-log", 0),
        ("raft-rs-amnesia", 0),
        ("raft-rs-blank-start", 14),
    ] {
        let outcome = run(&scenario, system.parse().unwrap(), seed, &Options::default()).unwrap().outcome;
        for panic in outcome.violations.iter().filter(|violation| violation.check == CheckName::Panic) {
            let said = &panic.certificate.sentence;
            let mut places = said.split(" s: ").skip(1).chain(said.split("also at ").skip(1));
            assert!(
                places.all(|place| ["src/", "crates/"].iter().any(|own| place.starts_with(own))),
                "{system}, seed {seed}: {said}"
            );
        }
    }
}

/// What a power loss would take, and what a client at the primary would read, is known without a power loss.
#[test]
fn what_a_disk_would_lose_shows_without_a_fault() {
    let mut scenario = load(SCENARIO).unwrap().prefer_fast();
    scenario.nemesis = None;
    (scenario.timing.duration_ms, scenario.workload.operations) = (5000, 600);
    let checks = |bug: Option<Bug>| {
        let system = bug.map_or(System::RAFT, |bug| bug.system());
        run(&scenario, system, 0, &Options::default()).unwrap().outcome.failed_checks()
    };
    assert_eq!(checks(None), [""; 0]);
    assert_eq!(checks(Some(Bug::VoteRewrittenInPlace)), ["monotonic"]);
    assert_eq!(checks(Some(Bug::AcknowledgedBeforeSync)), ["log_durability"]);
}

/// In a run with the bug a client or the service suffers, and without it no check fails.
fn does_harm(bug: Bug, scenario: &str, seed: u64) {
    let scenario = load(scenario).unwrap().prefer_fast();
    let outcome = |system| run(&scenario, system, seed, &Options::default()).unwrap().outcome;
    let harmed = outcome(bug.system());
    assert_eq!(harmed.verdict, Verdict::Violation, "{bug} under {}", scenario.name);
    let failed = harmed.failed_checks();
    assert!(["linearizability", "liveness"].iter().any(|check| failed.iter().any(|name| name == check)), "{failed:?}");
    let sound = outcome(bug.species().base.system());
    assert_eq!(sound.failed_checks(), [""; 0], "{} without {bug}", scenario.name);
}

/// Bugs that random seeds missed when they were planted are no harmless ones: runs that were made for them show it.
#[test]
fn what_random_seeds_miss_does_harm() {
    for bug in [
        Bug::AppendedMembersForgotten,
        Bug::ValueCacheKept,
        Bug::ReleasedByAnyone,
        Bug::OldMembersDropped,
        Bug::OwnGrantGivenAway,
    ] {
        does_harm(bug, &format!("{}/tests/runs/{bug}.toml", env!("CARGO_MANIFEST_DIR")), 0);
    }
    does_harm(Bug::GrantForgotten, "rolling-restart", 0);
}

/// What `every-fault` has no moment for shows under the scenario that the bug's entry names.
#[test]
fn what_the_zoo_does_not_find_another_scenario_does() {
    for (name, bug, seed) in [
        ("clock-drift", Bug::LeaseRead, 0),
        ("clock-drift", Bug::LeaseFromAnswer, 0),
        ("clock-set-back", Bug::LeaseByWallClock, 0),
    ] {
        does_harm(bug, name, seed);
        let hides = bug.species().hides.expect("it says why");
        assert!(hides.contains(&format!("sweep {name} --system {bug}")), "{hides}");
    }
}

/// What a torn write leaves, what is durable first, and which snapshot counts: the moments at which the power goes there.
#[test]
fn power_losses_strike_where_a_disk_gets_something_new() {
    let scenario = load("power-loss").unwrap().prefer_fast();
    for (bug, seed, check) in [
        (Bug::WrittenBehindTorn, 4, CheckName::LogDurability),
        (Bug::HeaderBeforeRows, 5, CheckName::Liveness),
        (Bug::OlderSnapshotKept, 3, CheckName::LogDurability),
    ] {
        let outcome = |system| run(&scenario, system, seed, &Options::default()).unwrap().outcome;
        assert!(outcome(bug.system()).violates(check), "{bug}");
        assert_eq!(outcome(System::RAFT).failed_checks(), [""; 0], "{bug}");
        let hides = bug.species().hides.expect("it says why");
        assert!(hides.contains(&format!("sweep power-loss --system {bug}")), "{hides}");
    }
}

/// In these runs no client sees harm. What nodes tell of their leases and their states shows the bug.
#[test]
fn leases_and_states_are_compared_before_a_client_sees_harm() {
    let scenario = load("every-fault").unwrap().prefer_fast();
    for (bug, seed, check) in [
        (Bug::GrantForgotten, 1, "lease_exclusivity"),
        (Bug::RenewedFromAnswer, 0, "lease_exclusivity"),
        (Bug::OwnGrantGivenAway, 9, "lease_exclusivity"),
        (Bug::ReleasedByAnyone, 0, "lease_exclusivity"),
        (Bug::LateDuplicateApplied, 0, "snapshot_agreement"),
        (Bug::SnapshotBehindItsLabel, 34, "snapshot_agreement"),
    ] {
        let found = run(&scenario, bug.system(), seed, &Options::default()).unwrap().outcome;
        assert_eq!(found.failed_checks(), [check], "{bug}");
    }
}

/// A leader that starts again and does not know how much was committed serves a stale read here; the system `raft` waits.
#[test]
fn a_leader_that_restarts_reads_only_what_it_has_applied_again() {
    let scenario = load("tests/runs/zoo-read-after-restart-1939-shrunk.toml").unwrap().prefer_fast();
    let verdict = |system| run(&scenario, system, 1939, &Options::default()).unwrap().outcome.failed_checks();
    assert!(verdict(Bug::ReadAfterRestart.system()).contains(&"linearizability".to_string()));
    assert!(verdict(System::RAFT).is_empty());
}

/// Node 1 is down for a while, and later all nodes are, so that what each forgets nobody remembers.
fn with_all_nodes_down() -> Scenario {
    let mut scenario = load("split-brain").unwrap().prefer_fast();
    let kill = |at_ms, node: &str| {
        let kind = Kill { target: Target(node.into()) }.into();
        Fault { at_ms, for_ms: Some(4_000), kind, when: None }
    };
    let all = ["n1", "n2", "n3", "n4", "n5"].map(|node| kill(9_000, node));
    scenario.faults = std::iter::once(kill(3_000, "n1")).chain(all).collect();
    (scenario.timing.duration_ms, scenario.workload.operations) = (16_000, 400);
    scenario
}

/// Nodes that lost their votes elect a leader of term 1 again, below the leader of term 2 that they had elected when the
/// first leader died.
#[test]
fn nodes_that_forget_their_votes_violate_election_safety() {
    let scenario = with_all_nodes_down();
    for seed in 0..3 {
        let checks = |system| run(&scenario, system, seed, &Options::default()).unwrap().outcome.failed_checks();
        let forgetful = checks(Bug::RaftAmnesia.system());
        assert!(forgetful.contains(&"election_safety".to_string()), "seed {seed}: {forgetful:?}");
        assert!(checks(System::RAFT).is_empty(), "seed {seed}: the same kills with intact disks");
    }
}

/// The page says of each bug what the list says, and has the measurements between.
#[test]
fn the_page_tells_of_each_bug_what_the_list_does() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/BUGS.md")).unwrap();
    let rows: Vec<&str> = page.lines().filter(|line| line.starts_with("| `") && line.contains("](https://")).collect();
    assert_eq!(rows.len(), Bug::tuned().count());
    for (row, bug) in rows.iter().zip(Bug::tuned()) {
        let species = bug.species();
        let (layer, (place, address)) = (species.layer.name(), species.seen);
        assert!(
            row.starts_with(&format!("| `{bug}` | {} | {layer} | {} | ", species.base.system(), species.does)),
            "{row}"
        );
        assert!(row.ends_with(&format!(" | [{place}]({address}) |")), "{row}");
    }
}

#[test]
fn the_fence_closes_a_race_that_breaks_log_matching() {
    let scenario = load("deposed-leader").unwrap().prefer_fast();
    let breaks = |system, seed| {
        let run = run(&scenario, system, seed, &Options::default()).unwrap();
        run.outcome.violates(CheckName::LogMatching)
    };
    // These take the course, as two of five seeds do. `sweep deposed-leader --system raft-unfenced` finds others.
    let taken = [3, 4, 5];
    for seed in taken {
        let unfenced = Bug::RaftUnfenced.system();
        assert!(breaks(unfenced, seed), "openraft without the fence breaks log matching under seed {seed}");
    }
    for seed in Seeds::from_environment(4).unwrap().iter().chain(taken) {
        assert!(!breaks(System::RAFT, seed), "seed {seed}");
    }
}

/// A small snapshot is installed in the step in which it arrives, so a fault has to be there before. What the leader sends while the
/// node is dead is on its way to nobody.
#[test]
fn a_single_error_of_a_disk_hits_the_installation_of_a_snapshot() {
    let mut scenario = load("every-fault").unwrap().prefer_fast();
    scenario.nemesis = None;
    scenario.timing.duration_ms = 12_000;
    let away = Kill { target: Target("n3".into()) }.into();
    let fails = DiskErrors { target: Target("@there".into()), at_operation: Some(1) };
    scenario.faults = vec![
        Fault { at_ms: 3000, for_ms: Some(4000), kind: away, when: None },
        Fault {
            at_ms: 3500,
            for_ms: Some(600),
            kind: fails.into(),
            when: Some(Aim { event: Moment::SnapshotSent, delay_ms: 0 }),
        },
    ];
    let verdicts = [System::RAFT, Bug::FailedInstallTaken.system()].map(|system| {
        let outcome = run(&scenario, system, 2, &Options::default()).unwrap().outcome;
        outcome.violations.iter().any(|found| found.check == CheckName::LogDurability)
    });
    assert_eq!(verdicts, [false, true]);
}
