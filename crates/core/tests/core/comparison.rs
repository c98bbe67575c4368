//! Tests of comparisons, and of the expectations of a scenario.

use crate::fixtures::{SPLIT_BRAIN, passing_run, scenario};
use schism_core::check::CheckName;
use schism_core::check::{Certificate, Violation};
use schism_core::compare::{CompletionStatus, compare_runs, unmet_expectations};
use schism_core::history::OperationStatus;
use schism_core::plan::generate_for_all;
use schism_core::run::{CompletedRun, LivenessResult, RunOutcome, System, SystemComparison, Verdict};
use schism_core::run::{OperationCounts, SiteAvailability};
use schism_core::scenario::{ExpectedSafety, Scenario, SweepTolerance, SystemExpectation, load};
use schism_kv::{DUAL_PRIMARY, RAFT};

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
    // Operation 164 has the same result in both runs.
    let certificate = Certificate {
        operations: vec![164, 167, 190],
        ..Certificate::default()
    };
    let comparison = compare_with_unknown_outcomes(vec![Violation {
        check: CheckName::SplitBrain,
        certificate,
    }]);
    let available = comparison.first_availability_difference.unwrap();
    assert_eq!((available.operation, available.client), (115, 0));
    let results: Vec<_> = available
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
    slower
        .history
        .operations
        .iter_mut()
        .for_each(|operation| operation.end_ns += 1);
    let comparison = compare_runs(vec![passing_run(), slower]);
    assert_eq!(comparison.first_availability_difference, None);
    assert_eq!(comparison.first_safety_difference, None);
}

#[test]
fn different_results_without_a_violation_are_not_unsafe() {
    assert_eq!(compare_with_unknown_outcomes(Vec::new()).first_safety_difference, None);
}

#[test]
fn each_kind_of_unmet_expectation_is_reported() {
    assert!(SPLIT_BRAIN.as_expected, "{:?}", SPLIT_BRAIN.unexpected);
    let (mut scenario, mut runs) = (scenario(), SPLIT_BRAIN.runs.clone());
    let unmet = |scenario: &Scenario, run: &CompletedRun| {
        let unmet = unmet_expectations(&scenario.settings, &run.outcome);
        unmet.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
    };
    assert_eq!(unmet(&scenario, &runs[0]), "");

    scenario
        .settings
        .expect
        .insert("dual-primary".into(), SystemExpectation::default());
    assert!(unmet(&scenario, &runs[1]).contains("was expected to be safe, but: n1 (term 0) acknowledged"));
    scenario.settings.expect.remove("dual-primary");
    assert!(
        unmet(&scenario, &runs[1]).contains("was expected to be safe"),
        "safety is the default"
    );

    let raft = scenario.settings.expect.get_mut("raft").unwrap();
    raft.safety = ExpectedSafety::Violated;
    assert!(unmet(&scenario, &runs[0]).contains("was expected to violate safety"));
    scenario.settings.expect.get_mut("raft").unwrap().safety = ExpectedSafety::Holds;
    scenario.settings.expect.get_mut("raft").unwrap().live = Some(false);
    assert!(unmet(&scenario, &runs[0]).contains("was not expected to recover"));
    scenario.settings.expect.get_mut("raft").unwrap().live = None;
    runs[0].outcome.liveness = LivenessResult::Failed;
    assert!(unmet(&scenario, &runs[0]).contains("was expected to recover"));
    runs[0].outcome.liveness = LivenessResult::Ok;
    scenario.settings.expect.get_mut("raft").unwrap().strands_majority = true;
    assert!(unmet(&scenario, &runs[0]).contains("despite a connected majority"));
    let certificate = Certificate {
        finding: "n1 and n2 were connected".into(),
        ..Certificate::default()
    };
    runs[0].outcome.violations.push(Violation {
        check: CheckName::ConnectedMajority,
        certificate,
    });
    assert_eq!(unmet(&scenario, &runs[0]), "");
    scenario.settings.expect.get_mut("raft").unwrap().strands_majority = false;
    assert!(unmet(&scenario, &runs[0]).contains("available during faults, but: n1 and n2"));
    runs[0].outcome.violations.clear();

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
    runs[0].outcome.availability = vec![availability("east", 119), availability("west", 11)];
    let both = unmet(&scenario, &runs[0]);
    assert!(
        both.contains("at least 60.0 % of the operations at east")
            && both.contains("at most 5.0 % of the operations at west"),
        "{both}"
    );
    runs[0].outcome.availability = vec![availability("east", 120), availability("west", 10)];
    assert_eq!(unmet(&scenario, &runs[0]), "");
    runs[0].outcome.availability.pop();
    assert!(unmet(&scenario, &runs[0]).contains("no operation was offered at west"));
}

#[test]
fn tolerance_applies_to_systems_that_inherit_expectations() {
    System::register([schism_kv::RAFT_MEMORY]);
    let mut scenario = scenario();
    let mut outcome = RunOutcome {
        system: "raft-memory".into(),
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
    assert!(!comparison.as_expected && comparison.unexpected.is_empty());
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
