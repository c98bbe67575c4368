//! What overlapping quorums guarantee, and what they do not.

use super::{QuorumCluster, Rules};
use crate::check::CheckName;
use crate::fault::generate::Nemesis;
use crate::fault::kinds::Isolate;
use crate::fault::model::{Fault, Target};
use crate::fault::topology::TargetRole;
use crate::rng::seeds::Seeds;
use crate::run::System;
use crate::run::{Options, Run, Subject, Verdict, deployment, plan, run, run_subject};
use crate::scenario::{Scenario, load};
use crate::systems::Cluster;

fn assert_clean(scenario: &Scenario, seed: u64) -> Run {
    let run = run(scenario, System::QUORUM, seed, &Options::default()).unwrap();
    assert_ne!(run.outcome.verdict, Verdict::Violation, "seed {seed}: {:?}", run.outcome.violations);
    assert!(run.outcome.converged, "seed {seed}");
    run
}

/// The scenario with writes instead of every cas.
fn without_cas(name: &str) -> Scenario {
    let mut scenario = load(name).unwrap();
    scenario.expect.clear();
    scenario.workload.put += std::mem::take(&mut scenario.workload.cas);
    scenario
}

/// Twenty seconds of the faults of a scenario.
fn chaos(name: &str, kinds: &[&str]) -> Scenario {
    let mut scenario = without_cas(name);
    scenario.timing.duration_ms = 20_000;
    scenario.workload.operations = 1600;
    scenario.faults.clear();
    let kinds = kinds.iter().map(|kind| (*kind).to_owned()).collect();
    let (start_ms, until_ms, min_ms, max_ms) = (3000, 17_000, 500, 4000);
    scenario.nemesis = Some(Nemesis { start_ms, until_ms, min_ms, max_ms, kinds, ..Nemesis::default() });
    scenario
}

#[test]
fn reads_and_writes_are_linearizable_in_health() {
    let scenario = without_cas("concurrent-cas");
    for seed in Seeds::from_environment(5).unwrap().iter() {
        let run = assert_clean(&scenario, seed);
        assert!(run.outcome.acked * 100 >= run.history.operations.len() as u64 * 95, "{}", run.outcome.acked);
    }
}

#[test]
fn reads_and_writes_are_linearizable_whatever_happens_to_links_processes_and_clocks() {
    let links = ["partition", "one_way", "majorities_ring", "bridge", "flapping", "hold", "kill", "pause"];
    let power = ["partition", "kill", "slow_disk", "disk_errors", "full_disk", "power_loss", "clock"];
    for seed in Seeds::from_environment(5).unwrap().iter() {
        assert_clean(&chaos("chaos", &links), seed);
        assert_clean(&chaos("power-loss", &power), seed);
    }
}

#[test]
fn two_swaps_of_one_value_may_both_be_acknowledged() {
    let scenario = load("concurrent-cas").unwrap();
    for seed in 0..5 {
        let run = run(&scenario, System::QUORUM, seed, &Options::default()).unwrap();
        assert!(run.outcome.violates(CheckName::Linearizability), "seed {seed}");
    }
}

#[test]
fn a_seed_determines_a_run() {
    let scenario = chaos("chaos", &["partition", "kill"]);
    let digest = || run(&scenario, System::QUORUM, 3, &Options::default()).unwrap().outcome.digest;
    assert_eq!(digest(), digest());
}

/// A nemesis draws faults on leaders and members, which this system has not. They do nothing, and say nothing against the others.
#[test]
fn a_run_counts_if_only_some_of_the_drawn_faults_could_not_act() {
    let ran = |scenario: &Scenario| run(scenario, System::QUORUM, 3, &Options::default()).unwrap();
    let mut scenario = load("registers").unwrap();
    scenario.nemesis.as_mut().unwrap().kinds.push("membership".to_owned());
    let run = ran(&scenario);
    assert!(run.plan.faults().iter().any(|fault| fault.kind.names(TargetRole::Leader)), "it draws one on a leader");
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{:?}", run.outcome.inconclusive);
    assert_eq!(ran(&run.recording()).outcome.verdict, Verdict::Pass, "recorded");

    let named = Isolate { target: Target("@leader".to_owned()), from_clients: false };
    let harmless = Fault {
        at_ms: 10_000,
        for_ms: Some(2000),
        kind: Isolate { target: Target("n1".to_owned()), from_clients: false }.into(),
        when: None,
    };
    assert_eq!(
        ran(&Scenario { faults: vec![harmless], ..scenario.clone() }).outcome.verdict,
        Verdict::Pass,
        "n1 is there"
    );
    let faults = vec![Fault { at_ms: 2000, for_ms: Some(500), kind: named.into(), when: None }];
    assert_eq!(
        ran(&Scenario { faults, ..scenario.clone() }).outcome.verdict,
        Verdict::Inconclusive,
        "it was asked for"
    );

    scenario.nemesis.as_mut().unwrap().kinds = vec!["membership".to_owned()];
    assert_eq!(ran(&scenario).outcome.verdict, Verdict::Inconclusive, "nothing could act");
}

/// A read that returns what it found at a minority, as Cassandra may be told to (CASSANDRA-14635). In these runs no client reads an
/// older value afterwards.
#[test]
fn a_read_that_awaits_no_repair_is_noticed_before_it_does_harm() {
    let scenario = load("registers").unwrap();
    let failed = |awaits_repair, seed| {
        let deployment = deployment(&scenario, &plan(&scenario, seed));
        let cluster: Box<dyn Cluster> = Box::new(QuorumCluster::with_rules(&deployment, Rules { awaits_repair }));
        let subject = Subject { name: "quorum".to_owned(), cluster: cluster.into(), object: None };
        run_subject(&scenario, &subject, seed, &Options::default()).unwrap().outcome.failed_checks()
    };
    let seed = (0..10).find(|seed| failed(false, *seed) == ["version_quorum"]).expect("one of ten seeds shows it");
    assert!(failed(true, seed).is_empty());
}
