//! Tests of the guarantees and limits of overlapping quorums.

use crate::runs::{assert_clean, assert_passes, run_cluster, run_seed, use_short_nemesis};
use schism_checks::{CheckName, Verdict};
use schism_designs::QUORUM;
use schism_designs::quorum::{QuorumCluster, QuorumRules};
use schism_faults::kinds::{FaultKindId, Isolate};
use schism_faults::schedule::Fault;
use schism_faults::topology::TargetRole;
use schism_run::systems::Deployment;
use schism_run::{CompletedRun, RunOptions, UnmetRequirement, execute, generate};
use schism_scenario::{Scenario, load};
use schism_trace::rng::seed_range::SeedRange;

fn assert_no_violation(scenario: &Scenario, seed: u64) -> CompletedRun {
    let run = run_seed(scenario, QUORUM, seed);
    assert_clean(&run);
    run
}

/// Loads a scenario and replaces every compare-and-swap with a write.
fn without_cas(name: &str) -> Scenario {
    let mut scenario = load(name).unwrap();
    scenario.settings.expect.clear();
    scenario.workload.put += scenario.workload.cas;
    scenario.workload.cas = 0;
    scenario
}

/// Returns a 20-second version of the scenario whose nemesis injects the given fault kinds.
fn with_nemesis(name: &str, kinds: &[FaultKindId]) -> Scenario {
    let mut scenario = without_cas(name);
    scenario.faults.clear();
    use_short_nemesis(&mut scenario, kinds.to_vec());
    scenario
}

#[test]
fn single_node_runs_without_peers() {
    let mut scenario = without_cas("concurrent-cas");
    scenario.settings.sites.truncate(1);
    scenario.settings.sites[0].nodes = 1;
    scenario.settings.names = Default::default();

    assert_passes(&run_seed(&scenario, QUORUM, 0).outcome);
}

#[test]
fn conflicting_swaps_lose_writes_but_are_no_split_brain() {
    let run = run_seed(&load("concurrent-cas").unwrap(), QUORUM, 0);

    assert_eq!(run.outcome.most_specific_failure(), Some(CheckName::LostWrite));
    assert_eq!(
        run.outcome.properties.0[&CheckName::SplitBrain].name(),
        "not_applicable"
    );
}

/// Every node of this system serves clients, so it cannot run a scenario with a witness as that is written.
#[test]
fn witness_that_serves_makes_the_run_inconclusive() {
    let text = "version = 1
        name = 'witness'
        title = 'A pair with a witness'
        sites = [{ name = 'pair', nodes = 2, clients = 2 }, { name = 'third', nodes = 1, witness = true }]
        timing = { duration_ms = 6000 }
        workload = { operations = 100, cas = 0 }";
    let run = run_seed(&Scenario::parse("witness", text).unwrap(), QUORUM, 0);

    assert_eq!(run.outcome.verdict, Verdict::Inconclusive);
    assert_eq!(run.outcome.unmet_requirements, [UnmetRequirement::WitnessSupported]);
}

#[test]
fn reads_and_writes_are_linearizable_without_faults() {
    let scenario = without_cas("concurrent-cas");
    for seed in SeedRange::from_env(5).unwrap().iter() {
        let run = assert_no_violation(&scenario, seed);
        assert!(
            run.outcome.acked * 100 >= run.history.operations.len() as u64 * 95,
            "{}",
            run.outcome.acked
        );
    }
}

#[test]
fn reads_and_writes_are_linearizable_under_network_process_and_clock_faults() {
    let network_and_process_faults = [
        FaultKindId::Partition,
        FaultKindId::OneWay,
        FaultKindId::MajoritiesRing,
        FaultKindId::Bridge,
        FaultKindId::Flapping,
        FaultKindId::Hold,
        FaultKindId::Crash,
        FaultKindId::Pause,
    ];
    let disk_and_clock_faults = [
        FaultKindId::Partition,
        FaultKindId::Crash,
        FaultKindId::SlowDisk,
        FaultKindId::DiskErrors,
        FaultKindId::FullDisk,
        FaultKindId::PowerLoss,
        FaultKindId::Clock,
    ];

    for seed in SeedRange::from_env(5).unwrap().iter() {
        assert_no_violation(&with_nemesis("chaos", &network_and_process_faults), seed);
        assert_no_violation(&with_nemesis("power-loss", &disk_and_clock_faults), seed);
    }
}

#[test]
fn conflicting_cas_operations_can_both_succeed() {
    let scenario = load("concurrent-cas").unwrap();
    for seed in 0..5 {
        let run = run_seed(&scenario, QUORUM, seed);
        assert!(run.outcome.violates(CheckName::Linearizability), "seed {seed}");
    }
}

#[test]
fn runs_are_deterministic() {
    let scenario = with_nemesis("chaos", &[FaultKindId::Partition, FaultKindId::Crash]);
    let digest = || run_seed(&scenario, QUORUM, 3).outcome.digest;
    assert_eq!(digest(), digest());
}

fn registers_with_membership_faults() -> Scenario {
    let mut scenario = load("registers").unwrap();
    scenario.nemesis.as_mut().unwrap().kinds.push(FaultKindId::Membership);
    scenario
}

/// Runs `scenario` as if the user had named none of the kinds of its nemesis.
fn run_with_optional_kinds(scenario: &Scenario) -> CompletedRun {
    let mut spec = generate(scenario.clone(), QUORUM, 3).unwrap();
    spec.requirements.named_kinds.clear();
    execute(&spec, QUORUM, &RunOptions::default()).unwrap()
}

/// The nemesis generates leader and membership faults, which do not apply to this system. They have no effect and must
/// not invalidate the other faults.
#[test]
fn run_is_conclusive_if_some_generated_faults_take_effect() {
    let run = run_with_optional_kinds(&registers_with_membership_faults());

    let faults = run.plan.faults();
    let has_leader_fault = faults.iter().any(|fault| fault.kind.targets_role(TargetRole::Leader));
    assert!(has_leader_fault, "expected a fault on the leader");
    assert_passes(&run.outcome);

    let replayed = execute(&run.to_recording().spec, QUORUM, &RunOptions::default()).unwrap();
    assert_eq!(replayed.outcome.verdict, Verdict::Pass, "replay of the recording");
}

#[test]
fn run_is_inconclusive_if_a_scheduled_fault_has_no_effect() {
    let isolate = |target: &str| Isolate::new(target);
    let mut scenario = registers_with_membership_faults();

    scenario.faults = vec![Fault::new(10_000, Some(2000), isolate("n1"))];
    assert_passes(&run_with_optional_kinds(&scenario).outcome);

    scenario.faults = vec![Fault::new(2000, Some(500), isolate("@leader"))];
    assert_eq!(
        run_with_optional_kinds(&scenario).outcome.verdict,
        Verdict::Inconclusive
    );
}

#[test]
fn run_is_inconclusive_if_no_generated_fault_takes_effect() {
    let mut scenario = load("registers").unwrap();
    scenario.nemesis.as_mut().unwrap().kinds = vec![FaultKindId::Membership];

    assert_eq!(run_seed(&scenario, QUORUM, 3).outcome.verdict, Verdict::Inconclusive);
}

/// With non-blocking read repair, a read can return a value that only a minority of replicas has stored. Cassandra can
/// be configured this way (CASSANDRA-14635). The bug must be detected even in a run in which no client later reads an
/// older value.
#[test]
fn non_blocking_read_repair_is_detected_before_a_stale_read() {
    let scenario = load("registers").unwrap();
    let deployment = Deployment::new(&scenario.settings);
    let failed_checks = |rules, seed| {
        let cluster = QuorumCluster::with_rules(&deployment, rules);
        run_cluster(&scenario, "quorum", cluster, seed).outcome.failed_checks()
    };

    let non_blocking = QuorumRules { awaits_repair: false };
    let seed = (0..10)
        .find(|seed| failed_checks(non_blocking, *seed) == [CheckName::VersionQuorum])
        .expect("one of ten seeds should expose the bug");

    let blocking = QuorumRules { awaits_repair: true };
    assert!(failed_checks(blocking, seed).is_empty());
}
