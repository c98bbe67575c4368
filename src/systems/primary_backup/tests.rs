//! What each policy keeps and loses.

use super::{Policy, PrimaryBackupCluster};
use crate::check::CheckName;
use crate::fault::generate::Nemesis;
use crate::fault::kinds::{DiskErrors, Isolate, PowerLoss};
use crate::fault::model::{Chaos, Fault, FaultKind, Target};
use crate::rng::seeds::Seeds;
use crate::run::{Options, Run, Subject, Verdict, deployment, plan, run_subject};
use crate::scenario::{Scenario, load};
use crate::systems::Cluster;
use crate::trace::{Role, What};

/// Eight seconds of two sites, in which nothing happens.
fn quiet() -> Scenario {
    let mut scenario = load("failover").unwrap();
    scenario.faults.clear();
    scenario.expect.clear();
    scenario.timing.tick_ms = 4;
    scenario.timing.duration_ms = 8000;
    scenario.latency.local_ms = 4;
    scenario.latency.wan_ms = 12;
    scenario.workload.operations = 500;
    scenario.workload.start_ms = 500;
    scenario
}

/// Twenty seconds of everything, with these kinds of fault.
fn chaos(name: &str, without: &[&str]) -> Scenario {
    let mut scenario = load(name).unwrap();
    scenario.expect.clear();
    scenario.timing.duration_ms = 20_000;
    scenario.workload.operations = 1600;
    scenario.faults.retain(|fault| fault.ends_ms().is_some_and(|end| end <= 20_000));
    let kinds = scenario.nemesis.take().unwrap().kinds;
    let kinds = kinds.into_iter().filter(|kind| !without.contains(&kind.as_str())).collect();
    let (start_ms, until_ms, min_ms, max_ms) = (3000, 17_000, 500, 4000);
    scenario.nemesis = Some(Nemesis { start_ms, until_ms, min_ms, max_ms, kinds, ..Nemesis::default() });
    scenario
}

fn fault(at_ms: u64, for_ms: u64, kind: FaultKind) -> Fault {
    Fault { at_ms, for_ms: Some(for_ms), kind, when: None }
}

fn n1() -> Target {
    Target("n1".to_owned())
}

fn run(scenario: &Scenario, policy: Policy, seed: u64) -> Run {
    let deployment = deployment(scenario, &plan(scenario, seed));
    let cluster: Box<dyn Cluster> = Box::new(PrimaryBackupCluster::new(&deployment, policy));
    let subject = Subject { name: format!("{policy:?}"), cluster: cluster.into(), object: None };
    run_subject(scenario, &subject, seed, &Options::default()).unwrap()
}

fn is_safe(run: &Run) -> bool {
    !run.outcome.violations.iter().any(|violation| violation.check.is_safety())
}

/// No check fails, and every client is served again.
fn assert_clean(run: &Run) {
    let (seed, system) = (run.outcome.seed, &run.outcome.system);
    assert_ne!(run.outcome.verdict, Verdict::Violation, "{system}, seed {seed}: {:?}", run.outcome.violations);
    assert!(run.outcome.converged, "{system}, seed {seed}");
}

const POLICIES: [Policy; 3] = [Policy::Asynchronous, Policy::Synchronous, Policy::Lease];

#[test]
fn in_health_each_is_linearizable_and_nobody_takes_over() {
    let (quiet, mut rough) = (quiet(), quiet());
    rough.messages =
        Chaos { loss_ppm: 10_000, reorder_ppm: 30_000, reorder_ms: 60, duplicate_ppm: 20_000, jitter_ms: 2 };
    for policy in POLICIES {
        for seed in Seeds::from_environment(6).unwrap().iter() {
            let run = run(if seed % 2 == 0 { &quiet } else { &rough }, policy, seed);
            assert_clean(&run);
            assert_eq!(run.outcome.leader_changes, 0, "{policy:?}, seed {seed}");
            // A primary that waits for every backup also waits for every lost message.
            let least = if policy == Policy::Synchronous { 250 } else { 485 };
            assert!(run.outcome.acked >= least, "{policy:?}, seed {seed}: {} of 500", run.outcome.acked);
        }
    }
}

#[test]
fn a_seed_determines_a_run() {
    for policy in POLICIES {
        let digest = || run(&chaos("chaos", &[]), policy, 3).outcome.digest;
        assert_eq!(digest(), digest(), "{policy:?}");
    }
}

#[test]
fn with_a_lease_or_all_backups_nothing_is_lost_in_any_chaos_of_messages_links_and_processes() {
    let chaos = chaos("chaos", &[]);
    for seed in Seeds::from_environment(5).unwrap().iter() {
        assert_clean(&run(&chaos, Policy::Lease, seed));
        assert_clean(&run(&chaos, Policy::Synchronous, seed));
    }
}

#[test]
fn nor_when_the_power_goes_and_disks_fail() {
    let chaos = chaos("power-loss", &["clock", "isolate", "one_way", "pause"]);
    let mut power_losses = 0;
    for seed in 0..20 {
        let lease = run(&chaos, Policy::Lease, seed);
        power_losses += lease.outcome.counters.power_losses;
        assert_clean(&lease);
        assert_clean(&run(&chaos, Policy::Synchronous, seed));
    }
    assert!(power_losses >= 10, "{power_losses}");
}

#[test]
fn everybody_losing_power_at_once_costs_nothing_that_was_acknowledged() {
    let mut dark = quiet();
    let target = || Target("east.nodes".to_owned());
    dark.faults = vec![
        fault(4000, 700, PowerLoss { target: target(), torn: true, at_operation: None, from_seek: false }.into()),
        fault(
            4000,
            900,
            PowerLoss { target: Target("west.nodes".into()), torn: true, at_operation: None, from_seek: false }.into(),
        ),
    ];
    for seed in 0..5 {
        for policy in POLICIES {
            assert_clean(&run(&dark, policy, seed));
        }
    }
}

#[test]
fn a_disk_that_fails_stops_its_node_for_a_while_and_no_longer() {
    let mut broken = quiet();
    broken.faults = vec![fault(3000, 1500, DiskErrors { target: n1(), at_operation: None }.into())];
    for policy in POLICIES {
        let run = run(&broken, policy, 1);
        assert_clean(&run);
        let starts = run.trace.events.iter().filter(|event| event.host.0 == 1 && event.what == What::Start).count();
        assert!(starts >= 2, "{policy:?}: {starts}");
    }
}

#[test]
fn asynchronous_replication_loses_what_was_not_shipped() {
    let failover = load("failover").unwrap();
    for seed in 0..3 {
        let lossy = run(&failover, Policy::Asynchronous, seed);
        assert!(lossy.outcome.violates(CheckName::LostWrite), "seed {seed}");
        assert_clean(&run(&failover, Policy::Synchronous, seed));
        assert_clean(&run(&failover, Policy::Lease, seed));
    }
}

#[test]
fn a_primary_that_was_cut_off_forks_from_its_successor_unless_it_needs_a_majority() {
    let cut = load("split-brain").unwrap();
    for seed in 0..3 {
        let forked = run(&cut, Policy::Asynchronous, seed);
        assert!(forked.outcome.violates(CheckName::SplitBrain), "seed {seed}");
        assert_clean(&run(&cut, Policy::Lease, seed));
    }
}

#[test]
fn a_lease_is_worth_as_much_as_the_slowest_clock() {
    let drift = load("clock-drift").unwrap();
    for seed in 0..3 {
        assert!(!is_safe(&run(&drift, Policy::Lease, seed)), "seed {seed}");
        assert_clean(&run(&drift, Policy::Synchronous, seed));
        let mut right = drift.clone();
        right.faults.remove(0);
        assert_clean(&run(&right, Policy::Lease, seed));
    }
}

#[test]
fn a_lease_that_nobody_renews_is_over_before_another_begins() {
    let mut cut = quiet();
    cut.faults = vec![fault(2500, 4000, Isolate { target: n1(), from_clients: false }.into())];
    let run = run(&cut, Policy::Lease, 4);
    assert_clean(&run);
    assert!(run.outcome.leader_changes >= 1);
    assert_eq!(run.outcome.acting_primaries_overlap_s, 0.0);
    let lapses = run
        .trace
        .events
        .iter()
        .filter(|event| event.host.0 == 1 && matches!(event.what, What::Role { role: Role::Backup, .. }));
    assert!(lapses.count() >= 1, "n1 knows by itself that its lease is over");
}
