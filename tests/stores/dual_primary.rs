//! Tests that `dual-primary` is linearizable without faults, and suffers a split-brain during long partitions.

use schism_checks::CheckName;
use schism_faults::schedule::MessageChaos;
use schism_kv::DUAL_PRIMARY;
use schism_run::{CompletedRun, LivenessResult, RunOptions, run};
use schism_scenario::Scenario;
use schism_trace::{EventKind, HostId, KeyScope, Role};

const TWO_SITES: &str = "{ name = 'a', nodes = 3, clients = 3 }, { name = 'b', nodes = 2, clients = 3 }";
const WITH_WITNESS: &str = "{ name = 'a', nodes = 2, clients = 3 }, { name = 'b', nodes = 2, clients = 3 }, \
                            { name = 'c', nodes = 1, witness = true }";
const LONG_PARTITION: &str = "{ fault = 'partition', at_ms = 2500, for_ms = 4000, groups = [['a'], ['b']] }";

/// Message loss, reordering and duplication that never cause a long silence.
const UNRELIABLE_NETWORK: MessageChaos = MessageChaos {
    loss_ppm: 10_000,
    reorder_ppm: 30_000,
    reorder_ms: 60,
    duplicate_ppm: 20_000,
    jitter_ms: 2,
};

fn scenario(sites: &str, faults: &str) -> Scenario {
    let text = format!(
        "version = 1
        name = 'dual-primary'
        title = 'Two primaries'
        sites = [{sites}]
        latency = {{ local_ms = 4, wan_ms = 12 }}
        timing = {{ tick_ms = 4, duration_ms = 8000 }}
        workload = {{ operations = 500, start_ms = 500, keys = 6, delete = 1, cas = 2 }}
        faults = [{faults}]"
    );
    Scenario::parse("dual-primary", &text).unwrap()
}

/// Runs a seed, and asserts that the clients are served and the replicas converge after the faults.
fn run_to_recovery(scenario: &Scenario, seed: u64) -> CompletedRun {
    let run = run(scenario, DUAL_PRIMARY, seed, &RunOptions::default()).unwrap();

    let violations = &run.outcome.violations;
    assert_eq!(run.outcome.liveness, LivenessResult::Ok, "seed {seed}: {violations:?}");
    assert_eq!(run.outcome.converged, Some(true), "seed {seed}: {violations:?}");
    run
}

/// Like [`run_to_recovery`], but also asserts that the run is linearizable and loses no writes.
fn run_safely(scenario: &Scenario, seed: u64) -> CompletedRun {
    let run = run_to_recovery(scenario, seed);

    let violations = &run.outcome.violations;
    assert_eq!(run.outcome.linearizable, Some(true), "seed {seed}: {violations:?}");
    assert_eq!(run.outcome.lost_acked_writes, 0, "seed {seed}: {violations:?}");
    run
}

/// The node that holds a shard in a term.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Holder {
    term: u64,
    node: HostId,
}

/// Returns the latest holder of both shards.
fn holders(run: &CompletedRun) -> [Holder; 2] {
    [0, 1].map(KeyScope::Shard).map(|shard| {
        let roles = run.trace.events.iter().filter_map(|event| match event.kind {
            EventKind::Role {
                role: Role::Leader,
                scope,
                term,
            } if scope == shard => Some(Holder { term, node: event.host }),
            _ => None,
        });
        roles.max().unwrap()
    })
}

/// Asserts that runs without scheduled faults are linearizable, alternating between two deployments.
fn assert_linearizable_without_faults(seeds: std::ops::Range<u64>, messages: MessageChaos) {
    for (seed, sites) in seeds.zip([TWO_SITES, WITH_WITNESS].into_iter().cycle()) {
        let mut scenario = scenario(sites, "");
        scenario.settings.messages = messages;

        let run = run_safely(&scenario, seed);

        let operations = &run.history.operations;
        let acked = operations.iter().filter(|operation| operation.outcome().is_some());
        let acked_fraction = acked.count() as f64 / operations.len() as f64;
        assert!(acked_fraction > 0.97, "seed {seed}: {acked_fraction}");
        assert_eq!(
            holders(&run).map(|holder| holder.term),
            [0, 0],
            "seed {seed}: expected no takeover"
        );
    }
}

#[test]
fn is_linearizable_without_faults() {
    assert_linearizable_without_faults(0..60, MessageChaos::default());
}

#[test]
fn is_linearizable_with_lost_reordered_and_duplicated_messages() {
    assert_linearizable_without_faults(60..200, UNRELIABLE_NETWORK);
}

#[test]
fn long_partition_always_causes_split_brain() {
    for seed in 0..20 {
        let run = run_to_recovery(&scenario(TWO_SITES, LONG_PARTITION), seed);

        assert_eq!(run.outcome.linearizable, Some(false), "seed {seed}");
        assert!(
            run.outcome.violates(CheckName::SplitBrain),
            "seed {seed}: no certificate"
        );
        assert_eq!(
            holders(&run).map(|holder| holder.node),
            [HostId(1), HostId(4)],
            "seed {seed}: shards should be handed back"
        );
    }
}

#[test]
fn witness_without_quorum_does_not_prevent_split_brain() {
    for seed in 0..20 {
        let run = run_to_recovery(&scenario(WITH_WITNESS, LONG_PARTITION), seed);
        assert!(
            run.outcome.violates(CheckName::SplitBrain),
            "seed {seed}: no certificate"
        );
    }
}

#[test]
fn short_partition_is_harmless() {
    let partition = "{ fault = 'partition', at_ms = 2500, for_ms = 800, groups = [['a'], ['b']] }";
    for seed in 0..20 {
        run_safely(&scenario(TWO_SITES, partition), seed);
    }
}

#[test]
fn holder_crash_loses_no_writes() {
    let crash = "{ fault = 'crash', at_ms = 2500, for_ms = 3000, target = 'n1' }";
    for seed in 0..20 {
        let run = run_safely(&scenario(TWO_SITES, crash), seed);

        let [holder, _] = holders(&run);
        assert_eq!(holder.term, 2, "seed {seed}: expected a takeover and a handback");
        assert_eq!(holder.node, HostId(1), "seed {seed}");
    }
}

#[test]
fn holder_pause_is_harmless() {
    let pause = "{ fault = 'pause', at_ms = 2500, for_ms = 3000, target = 'n1' }";
    for seed in 0..20 {
        run_safely(&scenario(TWO_SITES, pause), seed);
    }
}
