//! Starts the runs of these tests, and asserts their verdicts.

use schism_checks::Verdict;
use schism_faults::kinds::FaultKindId;
use schism_faults::nemesis::Nemesis;
use schism_run::systems::Cluster;
use schism_run::{CompletedRun, RunOptions, RunOutcome, RunTarget, System, execute_target, run};
use schism_scenario::Scenario;
use schism_trace::{EventKind, Role};
use std::sync::Arc;

pub(crate) fn run_seed(scenario: &Scenario, system: System, seed: u64) -> CompletedRun {
    run(scenario, system, seed, &RunOptions::default()).expect("the run should be valid")
}

/// Runs a cluster that is not a registered system.
pub(crate) fn run_cluster(scenario: &Scenario, name: &str, cluster: impl Cluster + 'static, seed: u64) -> CompletedRun {
    let target = RunTarget {
        name: name.to_owned(),
        cluster: Arc::new(cluster),
    };
    let spec = scenario.generate(seed).unwrap();
    execute_target(&spec, &target, &RunOptions::default()).unwrap()
}

/// Makes `scenario` last twenty seconds, with a nemesis that injects faults of the given `kinds`.
pub(crate) fn use_short_nemesis(scenario: &mut Scenario, kinds: Vec<FaultKindId>) {
    scenario.settings.timing.duration_ms = 20_000;
    scenario.workload.operations = 1600;
    scenario.nemesis = Some(Nemesis {
        start_ms: 3000,
        until_ms: 17_000,
        min_ms: 500,
        max_ms: 4000,
        kinds,
        ..Nemesis::default()
    });
}

#[track_caller]
pub(crate) fn assert_passes(outcome: &RunOutcome) {
    let RunOutcome { system, seed, .. } = outcome;
    assert_eq!(
        outcome.verdict,
        Verdict::Pass,
        "{system}, seed {seed}: {:?} {:?}",
        outcome.violations,
        outcome.inconclusive
    );
}

/// Asserts that no check failed and that the nodes converged.
#[track_caller]
pub(crate) fn assert_clean(run: &CompletedRun) {
    let RunOutcome { system, seed, .. } = &run.outcome;
    assert_ne!(
        run.outcome.verdict,
        Verdict::Violation,
        "{system}, seed {seed}: {:?}",
        run.outcome.violations
    );
    assert_eq!(run.outcome.converged, Some(true), "{system}, seed {seed}");
}

/// Returns the role that a node takes in `event`, if any.
pub(crate) fn new_role(event: EventKind) -> Option<Role> {
    match event {
        EventKind::Role { role, .. } => Some(role),
        _ => None,
    }
}
