//! Tests of the guarantees and limits of overlapping quorums.

use schism_core::check::CheckName;
use schism_core::fault::kinds::{FaultKindId, Isolate};
use schism_core::fault::nemesis::Nemesis;
use schism_core::fault::schedule::{Fault, Target};
use schism_core::fault::topology::TargetRole;
use schism_core::rng::seed_range::SeedRange;
use schism_core::run::{CompletedRun, RunOptions, RunTarget, Verdict, execute, execute_target, run};
use schism_core::scenario::{Scenario, load};
use schism_core::systems::{Cluster, Deployment};
use schism_engines::systems::QUORUM;
use schism_engines::systems::quorum::{QuorumCluster, QuorumRules};

fn assert_no_violation(scenario: &Scenario, seed: u64) -> CompletedRun {
    let run = run(scenario, QUORUM, seed, &RunOptions::default()).unwrap();
    assert_ne!(
        run.outcome.verdict,
        Verdict::Violation,
        "seed {seed}: {:?}",
        run.outcome.violations
    );
    assert_eq!(run.outcome.converged, Some(true), "seed {seed}");
    run
}

/// Loads a scenario and replaces every compare-and-swap with a write.
fn without_cas(name: &str) -> Scenario {
    let mut scenario = load(name).unwrap();
    scenario.settings.expect.clear();
    scenario.workload.put += std::mem::take(&mut scenario.workload.cas);
    scenario
}

/// Returns a 20-second version of the scenario whose nemesis injects the given fault kinds.
fn with_nemesis(name: &str, kinds: &[FaultKindId]) -> Scenario {
    let mut scenario = without_cas(name);
    scenario.settings.timing.duration_ms = 20_000;
    scenario.workload.operations = 1600;
    scenario.faults.clear();
    let kinds = kinds.to_vec();
    let (start_ms, until_ms, min_ms, max_ms) = (3000, 17_000, 500, 4000);
    scenario.nemesis = Some(Nemesis {
        start_ms,
        until_ms,
        min_ms,
        max_ms,
        kinds,
        ..Nemesis::default()
    });
    scenario
}

#[test]
fn single_node_runs_without_peers() {
    let mut scenario = without_cas("concurrent-cas");
    scenario.settings.sites.truncate(1);
    (scenario.settings.sites[0].nodes, scenario.settings.names) = (1, Default::default());
    assert_eq!(
        run(&scenario, QUORUM, 0, &RunOptions::default())
            .unwrap()
            .outcome
            .verdict,
        Verdict::Pass
    );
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
    let links = [
        FaultKindId::Partition,
        FaultKindId::OneWay,
        FaultKindId::MajoritiesRing,
        FaultKindId::Bridge,
        FaultKindId::Flapping,
        FaultKindId::Hold,
        FaultKindId::Crash,
        FaultKindId::Pause,
    ];
    let power = [
        FaultKindId::Partition,
        FaultKindId::Crash,
        FaultKindId::SlowDisk,
        FaultKindId::DiskErrors,
        FaultKindId::FullDisk,
        FaultKindId::PowerLoss,
        FaultKindId::Clock,
    ];
    for seed in SeedRange::from_env(5).unwrap().iter() {
        assert_no_violation(&with_nemesis("chaos", &links), seed);
        assert_no_violation(&with_nemesis("power-loss", &power), seed);
    }
}

#[test]
fn conflicting_cas_operations_can_both_succeed() {
    let scenario = load("concurrent-cas").unwrap();
    for seed in 0..5 {
        let run = run(&scenario, QUORUM, seed, &RunOptions::default()).unwrap();
        assert!(run.outcome.violates(CheckName::Linearizability), "seed {seed}");
    }
}

#[test]
fn runs_are_deterministic() {
    let scenario = with_nemesis("chaos", &[FaultKindId::Partition, FaultKindId::Crash]);
    let digest = || {
        run(&scenario, QUORUM, 3, &RunOptions::default())
            .unwrap()
            .outcome
            .digest
    };
    assert_eq!(digest(), digest());
}

/// The nemesis generates leader and membership faults, which do not apply to this system. They have no effect and must
/// not invalidate the other faults.
#[test]
fn run_is_conclusive_if_some_generated_faults_take_effect() {
    let run_scenario = |scenario: &Scenario| run(scenario, QUORUM, 3, &RunOptions::default()).unwrap();
    let mut scenario = load("registers").unwrap();
    scenario.nemesis.as_mut().unwrap().kinds.push(FaultKindId::Membership);
    let run = run_scenario(&scenario);
    assert!(
        run.plan
            .faults()
            .iter()
            .any(|fault| fault.kind.targets_role(TargetRole::Leader)),
        "expected a fault on the leader"
    );
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{:?}", run.outcome.inconclusive);

    let replayed = execute(&run.to_recording().spec, QUORUM, &RunOptions::default()).unwrap();
    assert_eq!(replayed.outcome.verdict, Verdict::Pass, "replay of the recording");

    let leader_isolation = Isolate {
        target: Target("@leader".to_owned()),
        from_clients: false,
    };
    let harmless = Fault::new(
        10_000,
        Some(2000),
        Isolate {
            target: Target("n1".to_owned()),
            from_clients: false,
        },
    );
    assert_eq!(
        run_scenario(&Scenario {
            faults: vec![harmless],
            ..scenario.clone()
        })
        .outcome
        .verdict,
        Verdict::Pass,
        "n1 exists"
    );
    let faults = vec![Fault::new(2000, Some(500), leader_isolation)];
    assert_eq!(
        run_scenario(&Scenario {
            faults,
            ..scenario.clone()
        })
        .outcome
        .verdict,
        Verdict::Inconclusive,
        "an explicitly scheduled fault had no effect"
    );

    scenario.nemesis.as_mut().unwrap().kinds = vec![FaultKindId::Membership];
    assert_eq!(
        run_scenario(&scenario).outcome.verdict,
        Verdict::Inconclusive,
        "no fault could take effect"
    );
}

/// With non-blocking read repair, a read can return a value that only a minority of replicas has stored. Cassandra can
/// be configured this way (CASSANDRA-14635). The bug must be detected even in a run in which no client later reads an
/// older value.
#[test]
fn non_blocking_read_repair_is_detected_before_a_stale_read() {
    let scenario = load("registers").unwrap();
    let failed = |awaits_repair, seed| {
        let deployment = Deployment::new(&scenario.settings);
        let cluster: Box<dyn Cluster> = Box::new(QuorumCluster::with_rules(&deployment, QuorumRules { awaits_repair }));
        let target = RunTarget {
            name: "quorum".to_owned(),
            cluster: cluster.into(),
            checker: None,
        };
        execute_target(&scenario.generate(seed).unwrap(), &target, &RunOptions::default())
            .unwrap()
            .outcome
            .failed_checks()
    };
    let seed = (0..10)
        .find(|seed| failed(false, *seed) == [CheckName::VersionQuorum])
        .expect("one of ten seeds should expose the bug");
    assert!(failed(true, seed).is_empty());
}
