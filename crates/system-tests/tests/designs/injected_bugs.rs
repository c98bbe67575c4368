//! Tests that injected bugs are detected within a few seeds and that the correct systems pass the same seeds.

use crate::runs::{assert_passes, run_seed};
use schism_checks::{CheckName, Verdict};
use schism_designs::injected_bugs::Bug;
use schism_faults::kinds::{Crash, DiskErrors};
use schism_faults::schedule::{Fault, Target};
use schism_faults::trigger::{Trigger, TriggerEvent};
use schism_kv::RAFT;
use schism_run::{RunOptions, execute, generate};
use schism_scenario::{load, load_input};

/// The scenario used by `benches/injected-bugs`.
const SCENARIO: &str = "every-fault";
/// The page that describes the bugs.
const PAGE: &str = include_str!("../../../../docs/results/injected-bugs.md");

#[test]
fn obvious_bugs_are_detected_and_correct_system_passes() {
    let scenario = load(SCENARIO).unwrap().prefer_fast();

    for (bug, check) in [
        (Bug::VoteNotSynced, CheckName::Monotonic),
        (Bug::RaftAmnesia, CheckName::StorageContract),
        (Bug::BlankStart, CheckName::LogDurability),
        (Bug::AcknowledgedBeforeSync, CheckName::LogDurability),
        (Bug::SnapshotWithoutSessions, CheckName::ExactlyOnce),
        (Bug::ReplyToWrongRequest, CheckName::CommitQuorum),
        (Bug::VoteIgnoresLog, CheckName::LeaderCompleteness),
        (Bug::SessionsExpireByClock, CheckName::ExactlyOnce),
        (Bug::ReadWithoutReadIndex, CheckName::ReadIndex),
        (Bug::AcknowledgedBeforeCommit, CheckName::Linearizability),
        (Bug::EarlyTakeover, CheckName::LeaseExclusivity),
    ] {
        let detects = |seed| run_seed(&scenario, bug.system(), seed).outcome.violates(check);
        assert!((0..6).any(detects), "{check:?} did not detect {bug} in 6 seeds");
    }

    for seed in 0..6 {
        assert_passes(&run_seed(&scenario, RAFT, seed).outcome);
    }
}

#[test]
fn retry_that_is_applied_again_is_named_as_a_repeated_write() {
    let scenario = load("chaos").unwrap().prefer_fast();
    let outcome = run_seed(&scenario, Bug::RetryAppliedAgain.system(), 3).outcome;

    let mut findings = outcome
        .violations
        .iter()
        .map(|violation| violation.certificate.to_string());
    assert!(findings.any(|finding| finding.contains("took effect twice")));
    assert!(!outcome.violates(CheckName::LostWrite));
}

/// Returns `true` if every source location in the description of a panic is in this repository.
fn names_only_own_code(description: &str) -> bool {
    let first_locations = description.split(" s: ").skip(1);
    let other_locations = description.split("also at ").skip(1);
    first_locations
        .chain(other_locations)
        .all(|location| location.starts_with("src/") || location.starts_with("crates/"))
}

/// A node with an injected bug stops itself before the engine receives input that would make it panic. Once a bug has
/// destroyed committed entries, one of openraft's debug assertions can still be the first to notice.
#[test]
fn injected_bugs_do_not_panic_the_engine() {
    schism_designs::register_systems();
    let scenario = load(SCENARIO).unwrap().prefer_fast();

    for (system, seed) in [
        ("purge-past-snapshot", 0),
        ("reply-to-wrong-request", 0),
        ("truncated-frame-accepted", 1),
        ("vote-ignores-log", 1),
        ("commit-past-match", 0),
        ("log-cache-kept", 28),
    ] {
        let buggy = format!("bug:{system}").parse().unwrap();
        let outcome = run_seed(&scenario, buggy, seed).outcome;

        for violation in &outcome.violations {
            if violation.check == CheckName::Panic {
                let message = violation.certificate.to_string();
                assert!(names_only_own_code(&message), "{system}, seed {seed}: {message}");
            }
        }
    }
}

/// Durability probes reveal what a power loss would discard without injecting one.
#[test]
fn durability_bugs_are_detected_without_faults() {
    let mut scenario = load(SCENARIO).unwrap().prefer_fast();
    scenario.nemesis = None;
    scenario.settings.timing.duration_ms = 5000;
    scenario.workload.operations = 600;

    let checks = |system| run_seed(&scenario, system, 0).outcome.failed_checks();
    assert_eq!(checks(RAFT), []);
    assert_eq!(checks(Bug::VoteRewrittenInPlace.system()), [CheckName::Monotonic]);
    assert_eq!(checks(Bug::AcknowledgedBeforeSync.system()), [CheckName::LogDurability]);
}

/// Asserts that `bug` violates linearizability or liveness in this run, and that the base system passes.
fn assert_client_visible(bug: Bug, scenario: &str, seed: u64) {
    let mut spec = generate(load_input(scenario, None).unwrap(), bug.system(), seed).unwrap();
    spec.settings.prefer_fast();

    let outcome = |system| execute(&spec, system, &RunOptions::default()).unwrap().outcome;
    let buggy = outcome(bug.system());
    assert_eq!(buggy.verdict, Verdict::Violation, "{bug} under {scenario}");
    let failed = buggy.failed_checks();
    let is_client_visible = failed.contains(&CheckName::Linearizability) || failed.contains(&CheckName::Liveness);
    assert!(is_client_visible, "{failed:?}");

    let correct = outcome(bug.info().base.system());
    assert_eq!(correct.failed_checks(), [], "{scenario} without {bug}");
}

/// Uses hand-written fault schedules to check that some bugs affect clients. Random seeds initially failed to expose
/// these bugs.
#[test]
fn rarely_triggered_bugs_are_client_visible() {
    for (bug, seed) in [
        (Bug::AppendedMembersForgotten, 0),
        (Bug::ValueCacheKept, 0),
        (Bug::ReleasedByAnyone, 0),
        (Bug::OldMembersDropped, 1),
        (Bug::OwnGrantGivenAway, 0),
        (Bug::RefusedAfterAppend, 1),
    ] {
        let recording = format!("{}/tests/designs/recordings/{bug}.toml", env!("CARGO_MANIFEST_DIR"));
        assert_client_visible(bug, &recording, seed);
    }
    assert_client_visible(Bug::GrantForgotten, "rolling-restart", 0);
}

/// Bugs that `every-fault` does not trigger are detected by the scenario that the documentation names.
#[test]
fn clock_bugs_are_detected_by_their_documented_scenario() {
    for (name, bug) in [
        ("clock-drift", Bug::LeaseRead),
        ("clock-drift", Bug::LeaseFromAnswer),
        ("clock-set-back", Bug::LeaseByWallClock),
    ] {
        assert_client_visible(bug, name, 0);
        assert!(PAGE.contains(&format!("sweep {name} --system bug:{bug}")), "{bug}");
    }
}

#[test]
fn power_loss_scenario_detects_a_snapshot_that_replaces_a_newer_one() {
    let scenario = load("power-loss").unwrap().prefer_fast();
    let bug = Bug::OlderSnapshotKept;
    let outcome = run_seed(&scenario, bug.system(), 17).outcome;
    assert!(outcome.violates(CheckName::LogDurability));
    assert!(PAGE.contains(&format!("sweep power-loss --system bug:{bug}")));
}

#[test]
fn correct_store_survives_power_losses_that_expose_storage_bugs() {
    let scenario = load("power-loss").unwrap().prefer_fast();

    // These seeds tear a journal record, interrupt a compaction, and install a snapshot while another is being written.
    for seed in [0, 4, 17] {
        assert_eq!(
            run_seed(&scenario, RAFT, seed).outcome.failed_checks(),
            [],
            "seed {seed}"
        );
    }
}

/// These runs have no client-visible anomaly. Only the recorded leases and states reveal the bug.
#[test]
fn lease_and_state_checks_detect_bugs_invisible_to_clients() {
    let scenario = load("every-fault").unwrap().prefer_fast();
    for (bug, seed, check) in [
        (Bug::GrantForgotten, 1, CheckName::LeaseExclusivity),
        (Bug::RenewedFromAnswer, 0, CheckName::LeaseExclusivity),
        (Bug::OwnGrantGivenAway, 9, CheckName::LeaseExclusivity),
        (Bug::ReleasedByAnyone, 3, CheckName::LeaseExclusivity),
        (Bug::LateDuplicateApplied, 0, CheckName::SnapshotAgreement),
        (Bug::SnapshotBehindItsLabel, 0, CheckName::SnapshotAgreement),
    ] {
        let outcome = run_seed(&scenario, bug.system(), seed).outcome;
        assert_eq!(outcome.failed_checks(), [check], "{bug}");
    }
}

#[test]
fn documentation_describes_every_bug_and_links_to_a_real_one() {
    let rows: Vec<&str> = PAGE
        .lines()
        .filter(|line| line.starts_with("| `") && line.contains("](https://"))
        .collect();
    assert_eq!(rows.len(), Bug::ALL.len());

    for (row, bug) in rows.iter().zip(Bug::ALL) {
        let info = bug.info();
        assert!(
            row.starts_with(&format!("| `{bug}` | {} | ", info.base.system())),
            "{row}"
        );
        assert!(row.contains(info.description), "{row}");
    }
}

/// A single disk error can be timed to hit the installation of a snapshot.
///
/// A small snapshot is installed in the same simulation step in which it arrives, so the fault must be triggered
/// earlier, when the snapshot is sent. Snapshots sent while the receiver is down do not trigger the fault.
#[test]
fn single_disk_error_hits_snapshot_installation() {
    let mut scenario = load("every-fault").unwrap().prefer_fast();
    scenario.nemesis = None;
    scenario.settings.timing.duration_ms = 12_000;

    // n3 is down from 3 s to 7 s, and then needs a snapshot. `@there` is the receiver of that snapshot, whose next
    // disk operation fails.
    let crash = Crash {
        target: Target("n3".into()),
    };
    let disk_errors = DiskErrors::new(Target("@there".into())).at_operation(1);
    scenario.faults = vec![
        Fault::new(3000, Some(4000), crash),
        Fault {
            when: Some(Trigger {
                event: TriggerEvent::SnapshotSent,
                delay_ms: 0,
            }),
            ..Fault::new(3500, Some(600), disk_errors)
        },
    ];

    let seed = 2;
    let correct = run_seed(&scenario, RAFT, seed).outcome;
    assert!(!correct.violates(CheckName::LogDurability));

    let buggy = run_seed(&scenario, Bug::FailedInstallTaken.system(), seed).outcome;
    assert!(buggy.violates(CheckName::LogDurability));
}
