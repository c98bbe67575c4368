//! Tests that each assumption in the README is needed: its scenario fails, and passes once the assumption holds.

use crate::run_expecting;
use schism_checks::{CheckName, Verdict};
use schism_faults::kinds::FaultKind;
use schism_kv::{RAFT, RAFT_LOCAL_READS};
use schism_run::System;
use schism_scenario::{Scenario, load};

/// Asserts that the scenario `name` violates `check`, and that no node panics. Returns the scenario.
#[track_caller]
fn assert_violates(name: &str, system: System, check: CheckName) -> Scenario {
    let scenario = load(&format!("../../sims/assumptions/{name}.toml")).unwrap();
    let outcome = run_expecting(Verdict::Violation, &scenario, system).outcome;

    assert!(outcome.violates(check), "{:?}", outcome.failed_checks());
    assert!(!outcome.violates(CheckName::Panic), "{:?}", outcome.failed_checks());
    scenario
}

#[test]
fn cluster_must_be_founded_once() {
    let mut scenario = assert_violates("founded-twice", RAFT, CheckName::SplitBrain);

    scenario.settings.bootstrap = None;
    run_expecting(Verdict::Pass, &scenario, RAFT);
}

#[test]
fn disks_must_perform_their_syncs() {
    let mut scenario = assert_violates("ignored-syncs", RAFT, CheckName::LogDurability);

    scenario
        .faults
        .retain(|fault| !matches!(fault.kind, FaultKind::LostSync(_)));
    run_expecting(Verdict::Pass, &scenario, RAFT);
}

#[test]
fn nodes_must_follow_the_protocol() {
    let scenario = assert_violates("unconfirmed-reads", RAFT_LOCAL_READS, CheckName::Linearizability);
    run_expecting(Verdict::Pass, &scenario, RAFT);
}

#[test]
fn majority_must_keep_its_disks() {
    let mut scenario = assert_violates("majority-wiped", RAFT, CheckName::Liveness);

    scenario.settings.expect.clear();
    run_expecting(Verdict::Inconclusive, &scenario, RAFT);

    scenario.faults.pop();
    run_expecting(Verdict::Pass, &scenario, RAFT);
}
