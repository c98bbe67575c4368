//! Tests of the guarantees of each replication policy.

use crate::runs::{assert_clean, new_role, run_cluster, use_short_nemesis};
use schism_checks::CheckName;
use schism_designs::primary_backup::{PrimaryBackupCluster, ReplicationPolicy};
use schism_faults::kinds::{DiskErrors, FaultKindId, Isolate, PowerLoss};
use schism_faults::schedule::{Fault, MessageChaos};
use schism_run::CompletedRun;
use schism_run::systems::Deployment;
use schism_scenario::{Scenario, load};
use schism_trace::rng::seed_range::SeedRange;
use schism_trace::{EventKind, Role};

/// Returns an eight-second scenario with two sites and no faults.
fn fault_free_scenario() -> Scenario {
    let mut scenario = load("failover").unwrap();
    scenario.faults.clear();
    scenario.settings.expect.clear();
    scenario.settings.timing.tick_ms = 4;
    scenario.settings.timing.duration_ms = 8000;
    scenario.settings.latency.local_ms = 4;
    scenario.settings.latency.wan_ms = 12;
    scenario.workload.operations = 500;
    scenario.workload.start_ms = 500;
    scenario
}

/// Returns a twenty-second version of the named scenario whose nemesis omits the fault kinds in `without`.
fn nemesis_scenario(name: &str, without: &[FaultKindId]) -> Scenario {
    let mut scenario = load(name).unwrap();
    scenario.settings.expect.clear();
    scenario
        .faults
        .retain(|fault| fault.end_ms().is_some_and(|end| end <= 20_000));

    let mut kinds = scenario.nemesis.take().unwrap().kinds;
    kinds.retain(|kind| !without.contains(kind));
    use_short_nemesis(&mut scenario, kinds);
    scenario
}

fn run(scenario: &Scenario, policy: ReplicationPolicy, seed: u64) -> CompletedRun {
    let deployment = Deployment::new(&scenario.settings);
    let cluster = PrimaryBackupCluster::new(&deployment, policy);
    run_cluster(scenario, &format!("{policy:?}"), cluster, seed)
}

fn is_safe(run: &CompletedRun) -> bool {
    !run.outcome
        .violations
        .iter()
        .any(|violation| violation.check.is_safety())
}

const POLICIES: [ReplicationPolicy; 3] = [
    ReplicationPolicy::Asynchronous,
    ReplicationPolicy::Synchronous,
    ReplicationPolicy::Lease,
];

#[test]
fn healthy_cluster_is_linearizable_without_failover() {
    let quiet = fault_free_scenario();
    let mut lossy = fault_free_scenario();
    lossy.settings.messages = MessageChaos {
        loss_ppm: 10_000,
        reorder_ppm: 30_000,
        reorder_ms: 60,
        duplicate_ppm: 20_000,
        jitter_ms: 2,
    };

    for policy in POLICIES {
        for seed in SeedRange::from_env(6).unwrap().iter() {
            let scenario = if seed % 2 == 0 { &quiet } else { &lossy };
            let run = run(scenario, policy, seed);
            assert_clean(&run);
            assert_eq!(run.outcome.leader_changes, 0, "{policy:?}, seed {seed}");

            // A synchronous primary is delayed by every lost message.
            let min_acked = if policy == ReplicationPolicy::Synchronous {
                250
            } else {
                485
            };
            assert!(
                run.outcome.acked >= min_acked,
                "{policy:?}, seed {seed}: {} of 500",
                run.outcome.acked
            );
        }
    }
}

#[test]
fn seed_determines_the_run() {
    for policy in POLICIES {
        let digest = || run(&nemesis_scenario("chaos", &[]), policy, 3).outcome.digest;
        assert_eq!(digest(), digest(), "{policy:?}");
    }
}

#[test]
fn lease_and_sync_are_safe_under_message_link_and_process_faults() {
    let chaos = nemesis_scenario("chaos", &[]);
    for seed in SeedRange::from_env(5).unwrap().iter() {
        assert_clean(&run(&chaos, ReplicationPolicy::Lease, seed));
        assert_clean(&run(&chaos, ReplicationPolicy::Synchronous, seed));
    }
}

#[test]
fn lease_and_sync_are_safe_under_power_loss_and_disk_faults() {
    let chaos = nemesis_scenario(
        "power-loss",
        &[
            FaultKindId::Clock,
            FaultKindId::Isolate,
            FaultKindId::OneWay,
            FaultKindId::Pause,
        ],
    );

    let mut power_losses = 0;
    for seed in 0..20 {
        let lease = run(&chaos, ReplicationPolicy::Lease, seed);
        power_losses += lease.outcome.counters.power_losses;
        assert_clean(&lease);
        assert_clean(&run(&chaos, ReplicationPolicy::Synchronous, seed));
    }
    assert!(power_losses >= 10, "{power_losses}");
}

#[test]
fn cluster_wide_power_loss_loses_no_acknowledged_write() {
    let power_loss = |target: &str| PowerLoss::new(target).with_torn_writes(true);
    let mut blackout = fault_free_scenario();
    blackout.faults = vec![
        Fault::new(4000, Some(700), power_loss("east.nodes")),
        Fault::new(4000, Some(900), power_loss("west.nodes")),
    ];

    for seed in 0..5 {
        for policy in POLICIES {
            assert_clean(&run(&blackout, policy, seed));
        }
    }
}

#[test]
fn node_restarts_after_a_disk_failure() {
    let disk_errors = DiskErrors::new("n1");
    let mut broken = fault_free_scenario();
    let at_ms = 3000;
    let for_ms = Some(1500);
    broken.faults = vec![Fault::new(at_ms, for_ms, disk_errors)];
    let seed = 1;

    for policy in POLICIES {
        let run = run(&broken, policy, seed);
        assert_clean(&run);

        let starts_of_n1 = run
            .trace
            .events
            .iter()
            .filter(|event| event.host.0 == 1 && event.kind == EventKind::Start)
            .count();
        assert!(starts_of_n1 >= 2, "{policy:?}: {starts_of_n1}");
    }
}

#[test]
fn asynchronous_replication_loses_unreplicated_writes() {
    let failover = load("failover").unwrap();
    for seed in 0..3 {
        let lossy = run(&failover, ReplicationPolicy::Asynchronous, seed);
        assert!(lossy.outcome.violates(CheckName::LostWrite), "seed {seed}");
        assert_clean(&run(&failover, ReplicationPolicy::Synchronous, seed));
        assert_clean(&run(&failover, ReplicationPolicy::Lease, seed));
    }
}

#[test]
fn partition_causes_split_brain_unless_a_lease_is_required() {
    let partition = load("split-brain").unwrap();
    for seed in 0..3 {
        let forked = run(&partition, ReplicationPolicy::Asynchronous, seed);
        assert!(forked.outcome.violates(CheckName::SplitBrain), "seed {seed}");
        assert_clean(&run(&partition, ReplicationPolicy::Lease, seed));
    }
}

#[test]
fn lease_is_unsafe_under_clock_drift() {
    let drift = load("clock-drift").unwrap();
    for seed in 0..3 {
        assert!(!is_safe(&run(&drift, ReplicationPolicy::Lease, seed)), "seed {seed}");
        assert_clean(&run(&drift, ReplicationPolicy::Synchronous, seed));

        let mut without_drift = drift.clone();
        without_drift.faults.remove(0);
        assert_clean(&run(&without_drift, ReplicationPolicy::Lease, seed));
    }
}

#[test]
fn unrenewed_lease_expires_before_the_next_starts() {
    let isolate_primary = Isolate::new("n1");
    let mut isolation = fault_free_scenario();
    isolation.faults = vec![Fault::new(2500, Some(4000), isolate_primary)];

    let run = run(&isolation, ReplicationPolicy::Lease, 4);
    assert_clean(&run);
    assert!(run.outcome.leader_changes >= 1);
    assert_eq!(run.outcome.leader_overlap_s, 0.0);

    let mut at_n1 = run.trace.events.iter().filter(|event| event.host.0 == 1);
    let has_stepped_down = at_n1.any(|event| new_role(event.kind) == Some(Role::Follower));
    assert!(has_stepped_down, "n1 steps down on its own when its lease expires");
}

#[test]
fn single_node_is_its_own_majority() {
    let mut scenario = fault_free_scenario();
    scenario.settings.sites.truncate(1);
    scenario.settings.sites[0].nodes = 1;

    let run = run(&scenario, ReplicationPolicy::Lease, 0);

    assert!(run.outcome.violations.is_empty(), "{:?}", run.outcome.violations);
    assert!(run.outcome.acked >= 485, "{} of 500", run.outcome.acked);
}
