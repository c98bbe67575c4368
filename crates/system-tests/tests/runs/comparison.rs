//! Tests of comparisons, and of the expectations of a scenario.

use crate::fixtures::{SPLIT_BRAIN, failing_run, passing_run, scenario};
use schism_checks::history::OperationStatus;
use schism_checks::{Certificate, CheckName, Verdict, Violation};
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_report::compare::{CompletionStatus, SystemComparison, compare_runs, unmet_expectations};
use schism_run::generator::generate_for_all;
use schism_run::{LivenessResult, OperationCounts, RunOptions, RunOutcome, SiteAvailability, System, run};
use schism_scenario::{ExpectedSafety, Scenario, SweepTolerance, SystemExpectation, load};
use std::time::Duration;

/// Compares a passing run with a copy in which operations 115, 167 and 190 have an unknown outcome.
fn compare_with_unknown_outcomes(violations: Vec<Violation>) -> SystemComparison {
    let mut changed = passing_run();
    let operations = changed.history.operations.iter_mut();
    for operation in operations.filter(|operation| [115, 167, 190].contains(&operation.id)) {
        operation.status = OperationStatus::Info;
    }
    changed.outcome.violations = violations;

    compare_runs(vec![passing_run(), changed])
}

#[test]
fn first_differences_have_the_lowest_ids() {
    // The two runs differ only in operations 115, 167 and 190, whose outcome is unknown in the second. The certificate
    // cites the last two of them, and operation 164, which has the same result in both runs.
    let certificate = Certificate {
        operations: vec![164, 167, 190],
        ..Certificate::default()
    };
    let comparison = compare_with_unknown_outcomes(vec![Violation {
        check: CheckName::SplitBrain,
        certificate,
    }]);

    let availability_difference = comparison.first_availability_difference.unwrap();
    assert_eq!(availability_difference.operation, 115);
    assert_eq!(availability_difference.client, 0);

    let results: Vec<_> = availability_difference
        .results
        .iter()
        .map(|result| (result.status, result.by.as_deref()))
        .collect();
    assert_eq!(
        results,
        [(CompletionStatus::Ok, Some("n1")), (CompletionStatus::Info, None)]
    );

    assert_eq!(comparison.first_safety_difference.unwrap().operation, 167);
}

#[test]
fn latency_is_not_a_difference() {
    let mut slower = passing_run();
    for operation in &mut slower.history.operations {
        operation.end += Duration::from_nanos(1);
    }

    let comparison = compare_runs(vec![passing_run(), slower]);
    assert_eq!(comparison.first_availability_difference, None);
    assert_eq!(comparison.first_safety_difference, None);
}

#[test]
fn different_results_without_a_violation_are_not_unsafe() {
    assert_eq!(compare_with_unknown_outcomes(Vec::new()).first_safety_difference, None);
}

/// Returns the descriptions of the expectations of `scenario` that `outcome` does not meet.
fn unmet(scenario: &Scenario, outcome: &RunOutcome) -> String {
    let unmet = unmet_expectations(&scenario.settings, outcome);
    unmet.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

/// Returns the scenario with a changed expectation for Raft.
fn expecting_of_raft(change: impl FnOnce(&mut SystemExpectation)) -> Scenario {
    let mut scenario = scenario();
    change(scenario.settings.expect.get_mut("raft").unwrap());
    scenario
}

#[test]
fn built_in_expectations_are_met() {
    assert!(SPLIT_BRAIN.as_expected, "{:?}", SPLIT_BRAIN.unexpected);
    assert_eq!(unmet(&scenario(), &passing_run().outcome), "");
}

#[test]
fn unexpected_violation_is_reported() {
    let mut scenario = scenario();
    let outcome = failing_run().outcome;

    scenario
        .settings
        .expect
        .insert("dual-primary".into(), SystemExpectation::default());
    assert!(unmet(&scenario, &outcome).contains("was expected to be safe, but: n1 (term 0) acknowledged"));

    scenario.settings.expect.remove("dual-primary");
    assert!(unmet(&scenario, &outcome).starts_with("dual-primary, split_brain: n1"));
}

#[test]
fn unexpected_safety_is_reported() {
    let scenario = expecting_of_raft(|raft| raft.safety = ExpectedSafety::Violated);
    assert!(unmet(&scenario, &passing_run().outcome).contains("was expected to violate safety"));
}

#[test]
fn unexpected_liveness_result_is_reported() {
    let mut outcome = passing_run().outcome;

    let scenario = expecting_of_raft(|raft| raft.live = Some(false));
    assert!(unmet(&scenario, &outcome).contains("was not expected to recover"));

    let scenario = expecting_of_raft(|raft| raft.live = None);
    outcome.liveness = LivenessResult::Failed;
    assert!(unmet(&scenario, &outcome).contains("was expected to recover"));
}

#[test]
fn unexpected_result_for_a_connected_majority_is_reported() {
    let stranding = expecting_of_raft(|raft| raft.strands_majority = true);
    let mut outcome = passing_run().outcome;
    assert!(unmet(&stranding, &outcome).contains("despite a connected majority"));

    let certificate = Certificate {
        finding: "n1 and n2 were connected".into(),
        ..Certificate::default()
    };
    outcome.violations.push(Violation {
        check: CheckName::ConnectedMajority,
        certificate,
    });

    assert_eq!(unmet(&stranding, &outcome), "");
    assert!(unmet(&scenario(), &outcome).contains("available during faults, but: n1 and n2"));
}

#[test]
fn availability_outside_its_bounds_is_reported() {
    let scenario = scenario();
    let mut outcome = passing_run().outcome;
    let availability = |site: &str, served_in_time| SiteAvailability {
        site: site.into(),
        during: "faults".into(),
        from_ms: 6000,
        until_ms: 18_000,
        served: OperationCounts {
            offered: 200,
            served_in_time,
            late: 0,
            unserved: 200 - served_in_time,
        },
    };

    // The scenario expects at least 60 % (120 of 200) in the east, and at most 5 % (10 of 200) in the west.
    outcome.availability = vec![availability("east", 119), availability("west", 11)];
    let both = unmet(&scenario, &outcome);
    assert!(both.contains("at least 60.0 % of the operations at east"), "{both}");
    assert!(both.contains("at most 5.0 % of the operations at west"), "{both}");

    outcome.availability = vec![availability("east", 120), availability("west", 10)];
    assert_eq!(unmet(&scenario, &outcome), "");

    outcome.availability.retain(|row| row.site != "west");
    assert!(unmet(&scenario, &outcome).contains("no operation was offered at west"));
}

#[test]
fn tolerance_applies_to_systems_that_inherit_expectations() {
    // `raft-rs` inherits from `raft`, which is found only if the system is registered.
    System::register([schism_designs::RAFT_RS]);
    let mut scenario = scenario();
    let mut outcome = RunOutcome {
        system: "raft-rs".into(),
        ..passing_run().outcome
    };

    outcome.violations.push(Violation {
        check: CheckName::ConnectedMajority,
        certificate: Certificate::default(),
    });
    assert_eq!(unmet_expectations(&scenario.settings, &outcome).len(), 1);

    let known = SweepTolerance {
        unavailable_percent: 5,
        inconclusive_percent: 0,
        because: "Known.".into(),
    };
    scenario.settings.expect.get_mut("raft").unwrap().tolerate = Some(known);
    assert!(unmet_expectations(&scenario.settings, &outcome).is_empty());
}

#[test]
fn unavailable_reconfiguration_is_unexpected_but_safe() {
    let mut outcome = passing_run().outcome;
    outcome.violations.push(Violation {
        check: CheckName::Reconfiguration,
        certificate: Certificate::default(),
    });

    assert_eq!(outcome.safety_violations().count(), 0);
    assert!(
        unmet_expectations(&scenario().settings, &outcome)[0]
            .description
            .contains("while its members change")
    );
}

#[test]
fn inconclusive_run_is_not_as_expected() {
    let mut runs = SPLIT_BRAIN.runs.clone();
    runs[0].outcome.verdict = Verdict::Inconclusive;
    runs[0].outcome.inconclusive = vec!["too few operations".into()];

    let comparison = compare_runs(runs);
    assert!(!comparison.as_expected);
    assert!(comparison.unexpected.is_empty());
    assert_eq!(comparison.inconclusive, ["raft: too few operations"]);
}

#[test]
fn adaptive_run_does_not_depend_on_the_order_of_the_systems() {
    let mut scenario = load("service").unwrap().prefer_fast();
    scenario.workload.operations = 100;
    let input = scenario.into();

    // Only the faults of triggers and patterns depend on the order, because they react to the first system.
    for seed in 0..4 {
        let spec = |systems: [System; 2]| generate_for_all(&input, &systems, seed).unwrap();
        assert_eq!(spec([RAFT, DUAL_PRIMARY]), spec([DUAL_PRIMARY, RAFT]));
    }
}

#[test]
fn fault_that_never_ends_is_measured_until_the_end_of_the_workload() {
    let text = "version = 1
        name = 'endless'
        title = 'One partition ends, and another does not'
        sites = [{ name = 'a', nodes = 2, clients = 1 }, { name = 'b', nodes = 1, clients = 1 }]
        timing = { duration_ms = 12000 }
        workload = { operations = 200 }
        faults = [
            { fault = 'partition', groups = [['n2'], ['n3']], at_ms = 3000, for_ms = 2000 },
            { fault = 'partition', groups = [['a'], ['b']], at_ms = 6000 },
        ]";
    let scenario = Scenario::parse("endless", text).unwrap().prefer_fast();
    let outcome = run(&scenario, RAFT, 0, &RunOptions::default()).unwrap().outcome;

    let mut entries = outcome.availability.iter();
    let cut_off = entries.find(|entry| entry.site == "b" && entry.during == "faults");
    let cut_off = cut_off.unwrap();
    assert_eq!((cut_off.from_ms, cut_off.until_ms), (3000, 12000));
    assert!(cut_off.served.served_in_time < cut_off.served.offered / 2);

    assert!(outcome.outages[0].after_ms.is_some());
    assert_eq!(outcome.outages[1].after_ms, None);
}
