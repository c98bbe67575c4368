//! Tests that injected bugs are detected within a few seeds and that the correct systems pass the same seeds.

use crate::runs::{assert_passes, run_seed};
use schism_checks::{CheckName, Verdict};
use schism_designs::LEASE;
use schism_designs::injected_bugs::Bug;
use schism_faults::kinds::{Crash, DiskErrors};
use schism_faults::schedule::{Fault, Target};
use schism_faults::trigger::{Trigger, TriggerEvent};
use schism_kv::RAFT;
use schism_run::{RunOptions, RunOutcome, System, execute, generate};
use schism_scenario::{load, load_input};
use schism_sim::executor::process_table::StorageFailure;
use schism_trace::HostId;

/// The scenario used by `benches/injected-bugs`.
const SCENARIO: &str = "every-fault";
/// The page that describes the bugs.
const PAGE: &str = include_str!("../../../../docs/results/injected-bugs.md");

#[test]
fn obvious_bug_is_detected_and_correct_system_passes() {
    let scenario = load(SCENARIO).unwrap().prefer_fast();

    let buggy = Bug::EarlyTakeover.system();
    let detects = |seed| {
        run_seed(&scenario, buggy, seed)
            .outcome
            .violates(CheckName::LeaseExclusivity)
    };
    assert!((0..6).any(detects));

    for seed in 0..6 {
        assert_passes(&run_seed(&scenario, RAFT, seed).outcome);
    }
}

/// Durability probes reveal what a power loss would discard without injecting one.
#[test]
fn correct_store_passes_durability_probes_without_faults() {
    let mut scenario = load(SCENARIO).unwrap().prefer_fast();
    scenario.nemesis = None;
    scenario.settings.timing.duration_ms = 5000;
    scenario.workload.operations = 600;

    assert_eq!(run_seed(&scenario, RAFT, 0).outcome.failed_checks(), []);
}

fn recording_path(name: &str) -> String {
    format!("{}/tests/designs/recordings/{name}.toml", env!("CARGO_MANIFEST_DIR"))
}

/// Runs a scenario or a recording in the fast simulator.
fn run_input(input: &str, system: System, seed: u64) -> RunOutcome {
    let mut spec = generate(load_input(input, None).unwrap(), system, seed).unwrap();
    spec.settings.prefer_fast();
    execute(&spec, system, &RunOptions::default()).unwrap().outcome
}

/// Asserts that `bug` violates linearizability or liveness in this run, and that the system without it passes.
fn assert_client_visible(bug: Bug, scenario: &str, seed: u64) {
    let buggy = run_input(scenario, bug.system(), seed);
    assert_eq!(buggy.verdict, Verdict::Violation, "{bug} under {scenario}");
    let failed = buggy.failed_checks();
    let is_client_visible = failed.contains(&CheckName::Linearizability) || failed.contains(&CheckName::Liveness);
    assert!(is_client_visible, "{failed:?}");

    let correct = run_input(scenario, LEASE, seed);
    assert_eq!(correct.failed_checks(), [], "{scenario} without {bug}");
}

/// Uses fixed fault schedules to check that some bugs affect clients, because random seeds rarely expose them.
#[test]
fn rarely_triggered_bugs_are_client_visible() {
    for bug in [Bug::ReleasedByAnyone, Bug::OwnGrantGivenAway] {
        assert_client_visible(bug, &recording_path(bug.name()), 0);
    }
    assert_client_visible(Bug::GrantForgotten, "rolling-restart", 0);
}

/// Each schedule is named after the mistake that it would expose.
#[test]
fn correct_store_passes_schedules_that_expose_rare_bugs() {
    for (name, seed) in [
        ("appended-members-forgotten", 0),
        ("value-cache-kept", 0),
        ("old-members-dropped", 1),
        ("refused-after-append", 1),
    ] {
        let outcome = run_input(&recording_path(name), RAFT, seed);
        assert_eq!(outcome.failed_checks(), [], "{name}");
    }
    assert_eq!(run_input("clock-drift", RAFT, 0).failed_checks(), []);
}

/// `every-fault` rarely triggers this bug.
#[test]
fn wall_clock_bug_is_detected_by_its_documented_scenario() {
    let bug = Bug::LeaseByWallClock;
    assert_client_visible(bug, "clock-set-back", 0);
    assert!(PAGE.contains(&format!("sweep clock-set-back --system bug:{bug}")));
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
        assert!(row.starts_with(&format!("| `{bug}` | ")), "{row}");
        assert!(row.contains(bug.description()), "{row}");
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
    let run = run_seed(&scenario, RAFT, seed);
    assert!(!run.outcome.violates(CheckName::LogDurability));

    let exits: Vec<_> = run.exits.iter().map(|exit| (exit.host, exit.storage_failure)).collect();
    assert_eq!(exits, [(HostId(3), Some(StorageFailure::DiskFailed))]);
}
