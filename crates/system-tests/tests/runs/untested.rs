//! Tests that a pass names the checks and the kinds of fault that it has not tested.

use crate::fixtures::passing_run;
use schism_checks::{CheckName, Verdict};
use schism_faults::kinds::{FaultKindId, PowerLoss};
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_property_tests::{FIRST_LEADER, ScenarioBuilder, check_schedules, is_safe_and_recovers};
use schism_run::{PropertyStatus, PropertyTable, RunOptions, RunOutcome, System, execute, run};
use schism_scenario::{Scenario, load};
use schism_search::tally::Untested;

const CLUSTER: &str = r#"
version = 1
name = "untested"
title = "Three nodes"
sim = "fast"
sites = [{ name = "here", nodes = 3, clients = 3 }]
timing = { duration_ms = 6000, heartbeat_ms = 100, election_min_ms = 300, election_max_ms = 600 }
workload = { operations = 100, start_ms = 500, keys = 2 }
"#;

#[track_caller]
fn passing_outcome(faults: &str, system: System) -> RunOutcome {
    let scenario = Scenario::parse("untested", &format!("{CLUSTER}{faults}")).unwrap();
    let outcome = run(&scenario, system, 1, &RunOptions::default()).unwrap().outcome;
    assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.inconclusive);
    outcome
}

#[test]
fn leader_completeness_holds_only_after_a_re_election() {
    let status_after_crash = |target: &str| {
        let faults = format!("faults = [{{ fault = 'crash', target = '{target}', at_ms = 2000, for_ms = 2000 }}]");
        passing_outcome(&faults, RAFT).properties.0[&CheckName::LeaderCompleteness].clone()
    };

    assert!(matches!(
        status_after_crash("@follower"),
        PropertyStatus::NoEvidence { .. }
    ));
    assert!(matches!(status_after_crash("@leader"), PropertyStatus::Held { .. }));
}

#[test]
fn unsupported_kind_prevents_a_pass_unless_a_built_in_scenario_names_it() {
    let nemesis = "[nemesis]
        faults = 4
        kinds = ['crash', 'slow_disk']
        start_ms = 1000
        until_ms = 3000
        min_ms = 100
        max_ms = 200
        failover_ms = 1000";
    // Dual-primary does not use its disk.
    let mut scenario = Scenario::parse("untested", &format!("{CLUSTER}{nemesis}")).unwrap();
    let outcome = |scenario: &Scenario| run(scenario, DUAL_PRIMARY, 1, &RunOptions::default()).unwrap().outcome;
    assert_eq!(outcome(&scenario).verdict, Verdict::Inconclusive);

    // The name alone does not make the kinds those of a built-in scenario.
    scenario.settings.name = "chaos".into();
    assert_eq!(outcome(&scenario).verdict, Verdict::Inconclusive);

    let mut spec = scenario.generate(1).unwrap();
    spec.requirements = load("power-loss").unwrap().generate(1).unwrap().requirements;
    spec.requirements.coverage.clear();
    let built_in = execute(&spec, DUAL_PRIMARY, &RunOptions::default()).unwrap().outcome;
    assert_eq!(built_in.verdict, Verdict::Pass, "{:?}", built_in.inconclusive);
    let untested = built_in.untested_faults;

    assert_eq!(untested.len(), 1, "{untested:?}");
    assert!(
        untested[&FaultKindId::SlowDisk].contains("no node synced its host's disk"),
        "{untested:?}"
    );
}

#[test]
fn required_raft_state_must_be_reported() {
    let required = "requires_raft_state = true";
    passing_outcome(required, RAFT);

    let scenario = Scenario::parse("untested", &format!("{CLUSTER}{required}")).unwrap();
    let outcome = run(&scenario, DUAL_PRIMARY, 1, &RunOptions::default()).unwrap().outcome;
    assert_eq!(outcome.verdict, Verdict::Inconclusive);
}

#[test]
fn storage_quota_must_apply_to_the_system() {
    let scenario = Scenario::parse("untested", &format!("{CLUSTER}disk_bytes = 4096")).unwrap();
    let outcome = run(&scenario, RAFT, 1, &RunOptions::default()).unwrap().outcome;
    assert_eq!(outcome.verdict, Verdict::Inconclusive);
}

#[test]
fn requested_reads_at_leaders_need_a_log() {
    let mut scenario = Scenario::parse("untested", CLUSTER).unwrap();
    scenario.workload.reads_at_leaders = true;
    let verdict = |scenario: &Scenario, system| {
        run(scenario, system, 1, &RunOptions::default())
            .unwrap()
            .outcome
            .verdict
    };
    assert_eq!(verdict(&scenario, RAFT), Verdict::Pass);
    assert_eq!(verdict(&scenario, DUAL_PRIMARY), Verdict::Inconclusive);

    // This scenario sets the field for all systems.
    scenario.settings.name = "swarm".into();
    assert_eq!(verdict(&scenario, DUAL_PRIMARY), Verdict::Pass);
}

/// Returns an outcome that has tested neither of two checks, and neither of two kinds of fault.
fn untested_outcome(seed: u64) -> RunOutcome {
    let reason = format!("seed {seed}");
    let status = PropertyStatus::NoEvidence { reason: reason.clone() };
    RunOutcome {
        seed,
        properties: PropertyTable([(CheckName::CatchUp, status.clone()), (CheckName::ReadIndex, status)].into()),
        fault_kinds: [FaultKindId::Crash].into(),
        untested_faults: [(FaultKindId::Crash, reason.clone()), (FaultKindId::Pause, reason)].into(),
        ..passing_run().outcome
    }
}

#[test]
fn one_seed_is_enough_to_test_an_item_in_any_order() {
    // Each seed leaves the checks `catch_up` and `read_index`, and the faults `crash` and `pause`, untested, with the
    // reason "seed N". Only seed 1 is changed to test `crash` and `read_index`.
    let mut outcomes = [0, 1, 2].map(untested_outcome);
    outcomes[1].untested_faults.remove(&FaultKindId::Crash);
    outcomes[1].properties.0.insert(
        CheckName::ReadIndex,
        PropertyStatus::Held {
            count: 1,
            unit: "read".into(),
        },
    );

    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let mut untested = Untested::default();
        for seed in order {
            untested.add(&outcomes[seed]);
        }

        // The other two items remain, with the reason of the lowest seed.
        assert_eq!(untested.describe_checks(), ["catch_up: seed 0"], "{order:?}");
        assert_eq!(untested.describe_faults(), ["pause: seed 0"], "{order:?}");
    }
}

#[test]
fn run_that_ends_early_tests_no_fault() {
    let mut untested = Untested::default();
    untested.add(&untested_outcome(0));
    untested.add(&RunOutcome {
        ended_early: true,
        untested_faults: [].into(),
        ..untested_outcome(1)
    });

    assert_eq!(untested.describe_faults(), ["crash, pause: seed 0"]);
}

#[test]
fn kinds_with_one_reason_share_a_line_that_names_each_once() {
    let faults = "faults = [
        { fault = 'crash', target = 'n1', at_ms = 1000, for_ms = 1000 },
        { fault = 'slow_disk', target = 'n2', extra_ms = 5, at_ms = 3000, for_ms = 100, origin = 'background' },
        { fault = 'full_disk', target = 'n3', at_ms = 3000, for_ms = 100, origin = 'background' },
    ]";
    let mut untested = Untested::default();
    untested.add(&passing_outcome(faults, DUAL_PRIMARY));

    let lines = untested.describe_faults();
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(
        lines[0].starts_with("full_disk, slow_disk: no node synced"),
        "{lines:?}"
    );
}

#[test]
fn fixed_schedules_do_not_pass_if_most_are_inconclusive() {
    let power_loss_at = |operation| {
        let mut scenario = ScenarioBuilder::new(3);
        scenario.inject(200..450, PowerLoss::new(FIRST_LEADER).at_operation(operation));
        scenario.to_schedule(0)
    };
    let reached = power_loss_at(1);
    let missed = power_loss_at(100_000);

    let mut schedules = vec![reached, missed.clone()];
    check_schedules(&schedules, &RAFT, is_safe_and_recovers).unwrap();

    schedules.extend([missed.clone(), missed]);
    let failure = check_schedules(&schedules, &RAFT, is_safe_and_recovers).unwrap_err();
    let message = format!("{failure:?}");
    assert!(
        message.starts_with("no case fails, but only 1 of 4 are conclusive; case 4 is inconclusive: "),
        "{message}"
    );
}
